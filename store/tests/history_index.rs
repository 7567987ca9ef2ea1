//! Each answer of the history index equals that of the fold, whatever happened to the index.
use crate::random_log;

use model::cluster::{self, Cluster, Format};
use model::command::{Change, Command, Condition, Entry, Write};
use model::object::facet::Facet;
use model::object::key::Key;
use model::object::{Body, Object};
use model::record;
use model::revision::{Millis, Revision};
use proptest::prelude::*;
use serde_json::json;
use std::sync::Arc;
use store::apply::apply_entry;
use store::base_snapshot::BaseSnapshot;
use store::disk::memory::MemoryDisk;
use store::history::History;
use store::history::index::{IndexStore, Indexer, MemoryIndex, Progress};
use store::history::query::{Authors, ChangeQuery, Point, RecordedChange, Scope};
use store::limits::{INDEX_SETTLE_STEPS, PAGE_BYTES_MAX};
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options, Retention};
use store::log_replay::HistoryError;
use store::splicing::as_stored;
use store::state::State;
use store::testing::command;
use store::time_jumps::{TimeJump, TimeJumps};
use store::view::View;

const ACTORS: [&str; 4] = ["alice", "bob", "system:node:n1", "system:controller:job"];
const RESOURCES: [&str; 3] = ["pods", "events", "configmaps"];

/// A log with two histories, of which only `indexed` has an index.
struct Member {
    disk: MemoryDisk,
    log: Log,
    state: State,
    indexed: History,
    indexer: Indexer,
    store: Arc<dyn IndexStore>,
    /// The highest id of a command so far.
    commands: u128,
}

fn compare_watches(indexed: &History, all: &[RecordedChange]) {
    let scope = Scope::resource("pods", None);
    for after in all.iter().step_by(4).map(|change| change.event.revision) {
        let Some(batch) = indexed.indexed_events(&scope, after) else { continue };
        let wanted = all.iter().rev().map(|change| &change.event).filter(|event| {
            after < event.revision
                && event.revision <= batch.through
                && scope.contains(&event.object.key)
        });
        let parts = |one: &Arc<model::watch_event::WatchEvent>| {
            (one.event_type, one.object.clone(), one.before.clone())
        };
        assert!(batch.events.iter().map(parts).eq(wanted.map(parts)), "after {after}");
    }
}

impl Member {
    fn new(store: Arc<dyn IndexStore>) -> Self {
        let disk = MemoryDisk::default();
        let log = open(&disk);
        let mut indexed = History::open(log.reader().clone()).expect("opens");
        let indexer = indexed.attach_index(store.clone());
        let state = State::default();
        let mut member = Self { disk, log, state, indexed, indexer, store, commands: 1_000 };
        member.append(None);
        member
    }

    /// Starts again with the same store. The log has no entry in memory afterwards.
    fn restart(&mut self) {
        self.log.flush().expect("flushes");
        self.log = open(&self.disk);
        self.indexed = History::open(self.log.reader().clone()).expect("opens");
        self.indexer = self.indexed.attach_index(self.store.clone());
        self.indexed.note(&self.state, &[]);
        self.indexed.queue_for_index(&self.state, None);
    }

    fn append(&mut self, entry: Option<Entry>) {
        let view = self.state.view();
        let encode = |entry: &Entry| {
            let is_old = view.cluster_object(cluster::SELF).is_none();
            if is_old && let Some(record) = record::encode_version_1(entry) {
                return record;
            }
            record::encode(&Entry { commands: as_stored(&entry.commands, &view), ..entry.clone() })
        };
        let frame = Frame {
            index: self.log.reader().next(),
            term: 1,
            leader: 0,
            time: entry.as_ref().map_or(Millis(0), |entry| entry.time),
            kind: if entry.is_some() { Kind::Normal } else { Kind::Blank },
            flags: 0,
            payload: entry.as_ref().map(encode).unwrap_or_default(),
        };
        self.log.append(std::slice::from_ref(&frame)).expect("appends");
        let (commands, applied) =
            apply_entry(&mut self.state, frame.index, frame.record()).expect("applies");
        self.indexed.note(&self.state, &applied.events);
        self.indexed.queue_for_index(&self.state, Some((&commands, &applied)));
    }

    fn entry(&mut self, later: u64, commands: Vec<(usize, Vec<Write>)>) -> Entry {
        let commands = commands.into_iter().map(|(actor, writes)| {
            self.commands += 1;
            Command { actor: ACTORS[actor].into(), ..command(self.commands, writes) }
        });
        let commands = commands.collect();
        Entry::new(Millis(self.state.view().time().0 + later), 1, commands)
    }

    fn write(&mut self, writes: Vec<Write>) {
        let entry = self.entry(1_000, vec![(0, writes)]);
        self.append(Some(entry));
        self.log.flush().expect("flushes");
    }

    /// Creates or changes an object, or deletes it if `value` is 0. Most changes become splices.
    fn change(&self, (resource, namespace, name, value): Edit) -> Write {
        let key = Key::new(RESOURCES[resource], ["", "a", "b"][namespace], ["p", "q", "r"][name]);
        let object = json!({
            "apiVersion": "v1", "kind": "K", "metadata": {"name": &*key.name},
            "fixed": "x".repeat(120), "value": value,
        });
        let fields =
            [("type", ["Normal", "Warning"][usize::from(value % 2)])].into_iter().collect();
        let body = Body::new(&object, Facet { fields, ..Facet::default() }).expect("a body");
        let current = self.state.view().get_key(&key).map(|object| object.revision);
        let condition = current.map_or(Condition::Absent, Condition::Revision);
        Write {
            key,
            condition,
            change: if value == 0 { Change::Delete } else { Change::Put(body) },
        }
    }

    fn raise_format(&mut self) {
        let view = self.state.view();
        let cluster = Cluster { format: Format::MAX, ..view.cluster() };
        self.write(vec![cluster.write(view.cluster_object(cluster::SELF))]);
    }

    fn save_base(&self) {
        let base = BaseSnapshot { state: self.state.clone(), ..BaseSnapshot::default() };
        self.indexed.save_base(&base).expect("saves");
    }

    fn delete_old_segments(&self) {
        self.log.purge(self.log.reader().last().expect("entries"), None).expect("purges");
        self.log.flush().expect("flushes");
        let all = Retention { needed_from: u64::MAX, bytes_max: Some(0), since: None };
        self.indexed.delete_old_segments(&self.log, &all).expect("deletes");
    }

    fn run(&mut self, step: Step) {
        let view = self.state.view();
        match step {
            Step::Edit(later, commands) => {
                let commands = commands.into_iter().map(|(actor, edits)| {
                    (actor, edits.into_iter().map(|edit| self.change(edit)).collect())
                });
                let entry = self.entry(later, commands.collect());
                self.append(Some(entry));
            }
            Step::Random(entry) => self.append(Some(Entry { time: view.time(), ..entry })),
            Step::Blank => self.append(None),
            Step::Jump(to) => {
                let jump = TimeJump { from: view.time(), to: Millis(to) };
                let entry = self.entry(0, vec![(3, vec![TimeJumps::record(&view, jump)])]);
                self.append(Some(Entry { time: jump.to, sets_time: true, ..entry }));
            }
            Step::Recover(skipped) => {
                let write = cluster::write(&view.index().to_string(), json!({}), None);
                let entry = self.entry(1, vec![(3, vec![write.expect("a body")])]);
                self.append(Some(Entry { floor: Revision(view.revision().0 + skipped), ..entry }));
            }
            Step::RaiseFormat => self.raise_format(),
            Step::Flush => self.log.flush().expect("flushes"),
            Step::Index => drop(self.indexer.step().expect("indexes")),
            Step::Base if view.index() > 0 => self.save_base(),
            Step::Base => {}
            Step::Retention => self.delete_old_segments(),
            Step::Restart => self.restart(),
            Step::LoseIndex => {
                self.store.clear().expect("clears");
                self.restart();
            }
        }
    }

    fn catch_up(&mut self) {
        self.log.flush().expect("flushes");
        // The first round may finish entries that were taken earlier.
        for _ in 0..2 {
            while self.indexer.step().expect("indexes") == Progress::Behind {}
        }
    }

    fn folded(&self) -> History {
        let history = History::open(self.log.reader().clone()).expect("opens");
        history.note(&self.state, &[]);
        history
    }

    /// Compares the two histories. Returns how many of the views the index has answered.
    fn compare(&self) -> u64 {
        let indexed = &self.indexed;
        let folded = self.folded();
        // Cached states would take the place of the index.
        indexed.forget();
        let all =
            folded.changes(&ChangeQuery::newest(Scope::default(), usize::MAX)).expect("reads");
        compare_watches(indexed, &all);
        let revisions = all.iter().map(|change| change.event.revision.0).flat_map(|r| [r - 1, r]);
        let mut revisions: Vec<u64> = revisions.chain([0, u64::MAX]).collect();
        revisions.sort_unstable();
        revisions.dedup();
        let times = all
            .iter()
            .step_by(3)
            .flat_map(|change| [0, 1].map(|ms| Millis(change.event.time.0.saturating_sub(ms))));
        let points = (revisions.iter().map(|revision| Point::Revision(Revision(*revision))))
            .chain((0..=self.state.view().index() + 1).rev().map(Point::Index))
            .chain(times.map(Point::Time));

        let scopes = scopes();
        let before = indexed.index_status().answers;
        for (number, point) in points.enumerate() {
            let whole = folded.scoped_view(point, &[Scope::default()]);
            for scopes in [&scopes[..1], &scopes[1 + number % (scopes.len() - 2)..][..2]] {
                let found = indexed.scoped_view(point, scopes);
                assert_eq!(
                    visible(&found, scopes),
                    visible(&whole, scopes),
                    "{point:?} {scopes:?}"
                );
            }
        }
        let answers = indexed.index_status().answers - before;

        for (number, scope) in scopes.into_iter().enumerate() {
            let bound = |part: usize| Revision(revisions[revisions.len() * part / 8]);
            let after = bound(number % 3);
            let through = bound(7 - number % 2);
            let namespace = scope.namespace.as_deref();
            let [found, wanted] = [indexed, &folded]
                .map(|history| history.counts_by_minute(namespace, after, through).expect("reads"));
            assert_eq!(found.items, wanted.items);
            for query in queries(&ChangeQuery { after, through, ..ChangeQuery::newest(scope, 3) }) {
                let wanted = all.iter().filter(|one| query.matches(&one.event, &one.command));
                let wanted: Vec<_> = wanted.filter(|one| is_wanted(one)).map(summary).collect();
                let found: Vec<_> = pages(indexed, &query).iter().map(summary).collect();
                assert_eq!(found, wanted, "{query:?}");
            }
        }
        answers
    }
}

fn open(disk: &MemoryDisk) -> Log {
    let options = Options { segment_bytes: 4_096, ..Options::default() };
    Log::open(Arc::new(disk.clone()), options).expect("opens")
}

fn scopes() -> Vec<Scope> {
    vec![
        Scope::default(),
        Scope::object(&Key::new("pods", "a", "p")),
        Scope::object(&Key::new("events", "", "q")),
        Scope::resource("pods", Some("b")),
        Scope::resource("configmaps", None),
        Scope::namespace("a"),
        Scope { name: Some("r".into()), ..Scope::default() },
    ]
}

fn queries(query: &ChangeQuery) -> [ChangeQuery; 5] {
    let by = |authors| ChangeQuery { authors, ..query.clone() };
    [
        ChangeQuery { without_resources: &["events"], ..query.clone() },
        ChangeQuery { only_deletions: true, ..query.clone() },
        by(Authors::Clients),
        by(Authors::User(ACTORS[1].into())),
        by(Authors::User(ACTORS[2].into())),
    ]
}

fn is_wanted(change: &RecordedChange) -> bool {
    !change.event.revision.0.is_multiple_of(5)
}

fn summary(
    RecordedChange { event, command }: &RecordedChange,
) -> impl PartialEq + std::fmt::Debug + use<> {
    let objects = (event.object.clone(), event.before.clone());
    (event.revision, event.event_type, event.time, objects, command.clone())
}

/// Reads all pages of a search.
fn pages(history: &History, query: &ChangeQuery) -> Vec<RecordedChange> {
    let mut page = history.search(query, &is_wanted).expect("reads");
    if let Some(through) = page.unexamined {
        assert_eq!(page.items.len(), query.limit, "only the limit ends a small search");
        page.items.extend(pages(history, &ChangeQuery { through, ..query.clone() }));
    }
    page.items
}

type Visible = (Revision, u64, Millis, Vec<Arc<Object>>, Vec<Key>);

/// The position of a view, its objects in scope, and those among them that one owner has.
fn visible(
    view: &Result<Option<View>, HistoryError>,
    scopes: &[Scope],
) -> Result<Option<Visible>, ()> {
    let view = match view {
        Ok(Some(view)) => view,
        Ok(None) => return Ok(None),
        Err(HistoryError::NotRetained { .. }) => return Err(()),
        Err(error) => panic!("{error}"),
    };
    let is_in_scope =
        |object: &&Arc<Object>| scopes.iter().any(|scope| scope.contains(&object.key));
    let objects = view.all().filter(is_in_scope).cloned().collect();
    let owned = view.list_by_owner(model::object::Uid(9)).filter(is_in_scope);
    let owned = owned.map(|object| object.key.clone()).collect();
    Ok(Some((view.revision(), view.index(), view.time(), objects, owned)))
}

/// Resource, namespace, name and value.
type Edit = (usize, usize, usize, u8);

#[derive(Clone, Debug)]
enum Step {
    /// An entry after this many milliseconds, with the actor and the edits of each command.
    Edit(u64, Vec<(usize, Vec<Edit>)>),
    /// An entry with retried and refused commands.
    Random(Entry),
    Blank,
    Jump(u64),
    Recover(u64),
    RaiseFormat,
    Flush,
    Index,
    Base,
    Retention,
    Restart,
    LoseIndex,
}

fn step() -> impl Strategy<Value = Step> {
    let edit = (0..2_usize, 0..3_usize, 0..2_usize, 0..6_u8);
    let commands = prop::collection::vec((0..4_usize, prop::collection::vec(edit, 1..3)), 1..4);
    prop_oneof![
        24 => (prop_oneof![Just(0), 1..40_000_u64], commands)
            .prop_map(|(later, commands)| Step::Edit(later, commands)),
        6 => random_log::entries(2).prop_map(|mut entries| Step::Random(entries.remove(0))),
        2 => Just(Step::Blank),
        1 => (1..400_000_u64).prop_map(Step::Jump),
        1 => prop_oneof![Just(3), Just(1 << 54)].prop_map(Step::Recover),
        4 => Just(Step::RaiseFormat),
        12 => Just(Step::Flush),
        8 => Just(Step::Index),
        3 => Just(Step::Base),
        2 => Just(Step::Retention),
        2 => Just(Step::Restart),
        1 => Just(Step::LoseIndex),
    ]
}

/// A member whose index has 40 versions of one pod, and a few of other objects.
fn member_with_versions(store: Arc<dyn IndexStore>) -> Member {
    let mut member = Member::new(store);
    member.raise_format();
    for value in 1..=40 {
        let other = (usize::from(value % 3), 2, 1, value % 4);
        member.write(vec![member.change((0, 1, 0, value)), member.change(other)]);
    }
    member.catch_up();
    member
}

fn assert_index_answers(member: &Member) {
    let failures = member.indexed.index_status().failures;
    let answers = member.compare();
    let status = member.indexed.index_status();
    let (after, through) = status.revisions.expect("the index is ready");
    assert_eq!((through, status.failures), (member.state.view().revision(), failures));
    assert!(after == through || answers > 0, "the index has answered no read");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn each_indexed_answer_equals_that_of_the_fold(steps in prop::collection::vec(step(), 1..70)) {
        let mut member = Member::new(Arc::new(MemoryIndex::default()));
        member.write(vec![member.change((2, 1, 2, 1))]);
        for step in steps {
            member.run(step);
        }
        // The index may lag, or point into files that retention has deleted.
        member.compare();
        member.write(vec![member.change((2, 1, 2, 2))]);
        member.catch_up();
        assert_index_answers(&member);
    }
}

#[test]
fn an_index_of_another_log_is_rebuilt() {
    let store = member_with_versions(Arc::new(MemoryIndex::default())).store;
    let mut member = Member::new(store);
    for value in 1..60 {
        member.write(vec![member.change((1, 1, 1, value))]);
    }
    member.catch_up();
    assert_index_answers(&member);
}

#[test]
fn a_damaged_row_costs_no_answer_and_the_index_is_rebuilt() {
    let mut member = member_with_versions(Arc::new(MemoryIndex::default()));
    let mut rows = Vec::new();
    let mut damage = |key: &[u8], _: &[u8]| {
        rows.push((key.to_vec(), vec![0xff]));
        true
    };
    member.store.scan(b"v", b"v", &mut damage).expect("reads");
    member.store.write(rows).expect("writes");

    member.compare();
    assert!(member.indexed.index_status().failures > 0);
    assert!(member.indexer.step().is_err());
    member.catch_up();
    assert_index_answers(&member);
}

#[test]
fn damaged_entries_are_left_out_until_they_are_repaired() {
    let mut member = member_with_versions(Arc::new(MemoryIndex::default()));
    member.save_base();
    let based = member.state.view().revision();
    member.write(vec![member.change((0, 1, 0, 41))]);
    let intact = member.disk.contents();
    let mut files = intact.clone();
    let second = files.iter_mut().filter(|(name, _)| !name.starts_with("base")).nth(1);
    second.expect("a second segment").1[1_500] ^= 1;
    member.disk = MemoryDisk::from(files);
    member.run(Step::LoseIndex);

    assert!(member.indexer.step().is_err());
    for _ in 0..=INDEX_SETTLE_STEPS {
        member.catch_up();
    }
    assert_eq!(member.indexed.index_status().revisions, Some((based, based.next())));
    let query = ChangeQuery::newest(Scope::object(&Key::new("pods", "a", "p")), 100);
    let page = member.indexed.search(&query, &|_| true).expect("reads");
    let values: Vec<_> =
        page.items.iter().map(|one| one.event.object.value_at(&["value"])).collect();
    assert!(page.damage.is_some() && values.len() < 41);
    assert_eq!([values.first(), values.last()], [Some(&json!(41)), Some(&json!(1))]);
    // Only an answer that needs the damaged part fails.
    assert!(member.indexed.changes(&query).is_err_and(|error| error.damaged()));
    let newest = member.indexed.changes(&ChangeQuery { limit: 1, ..query }).expect("reads");
    assert_eq!(newest[0].event.object.value_at(&["value"]), json!(41));

    member.disk = MemoryDisk::from(intact);
    member.restart();
    member.catch_up();
    assert_eq!(member.indexed.index_status().revisions, Some((based, based.next())));
    for _ in 0..INDEX_SETTLE_STEPS {
        member.catch_up();
    }
    assert_eq!(member.indexed.index_status().revisions, Some((Revision(0), based.next())));
    assert_index_answers(&member);
}

/// Fetched entries replace a file in this way.
#[test]
fn entries_are_found_after_they_have_moved_within_their_files() {
    let mut member = member_with_versions(Arc::new(MemoryIndex::default()));
    let entries = member.log.reader().entries(0, u64::MAX, usize::MAX).expect("reads");
    let frames: Vec<Frame> = entries.into_iter().map(|(frame, _)| frame).collect();
    member.disk = MemoryDisk::default();
    member.log = open(&member.disk);
    member.log.append(&frames).expect("appends");

    let rows = mark(&*member.store);
    member.restart();
    member.catch_up();
    assert_eq!(count_rows(&*member.store), rows);
    assert_index_answers(&member);
}

#[test]
fn a_page_of_large_objects_ends_at_its_limit_of_bytes() {
    let mut member = Member::new(Arc::new(MemoryIndex::default()));
    let key = Key::new("configmaps", "a", "large");
    let object = json!({"apiVersion": "v1", "kind": "K", "metadata": {"name": "large"}});
    let body = Body::new(&object, Facet::default()).expect("a body");
    for number in 0..20 {
        let text = [&body.text[..], &vec![b' '; (1 << 20) + number]].concat().into();
        let condition = if number == 0 { Condition::Absent } else { Condition::Exists };
        let change = Change::Put(Body { text, ..body.clone() });
        member.write(vec![Write { key: key.clone(), condition, change }]);
    }
    member.catch_up();

    let query = ChangeQuery::newest(Scope::object(&key), 100);
    for history in [&member.indexed, &member.folded()] {
        let page = history.search(&query, &|_| true).expect("reads");
        assert_eq!(page.items.len(), PAGE_BYTES_MAX / (2 << 20) - 1);
        assert_eq!(page.unexamined, Some(Revision(20 - page.items.len() as u64)));
    }
    let beyond = ChangeQuery { after: Revision(u64::MAX), ..query };
    assert!(member.indexed.changes(&beyond).expect("reads").is_empty());
}

/// Adds a row that a rebuild would delete, and counts all rows.
fn mark(store: &dyn IndexStore) -> usize {
    store.write(vec![(b"z".to_vec(), Vec::new())]).expect("writes");
    count_rows(store)
}

fn count_rows(store: &dyn IndexStore) -> usize {
    let mut rows = 0;
    let mut count = |_: &[u8], _: &[u8]| {
        rows += 1;
        true
    };
    store.scan(b"", b"", &mut count).expect("reads");
    rows
}

fn assert_rows_expire(member: &mut Member) {
    let rows = count_rows(&*member.store);
    member.save_base();
    member.write(vec![member.change((0, 1, 0, 41))]);
    member.delete_old_segments();
    member.catch_up();
    assert!(count_rows(&*member.store) < rows / 3);
    assert_index_answers(member);
}

#[test]
fn rows_in_memory_expire_with_their_entries() {
    assert_rows_expire(&mut member_with_versions(Arc::new(MemoryIndex::default())));
}

#[cfg(feature = "disk")]
#[test]
fn an_index_in_rocksdb_is_continued_rebuilt_after_its_deletion_and_expired() {
    use store::history::index::RocksDbIndex;
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("index");
    let mut member = member_with_versions(Arc::new(RocksDbIndex::new(path.clone())));
    let rows = mark(&*member.store);
    member.store = Arc::new(RocksDbIndex::new(path.clone()));
    member.restart();
    member.catch_up();
    assert_eq!(count_rows(&*member.store), rows);
    assert_index_answers(&member);

    std::fs::remove_dir_all(&path).expect("deletes");
    member.compare();
    let whole_buffer = (b"z".to_vec(), vec![1; store::limits::INDEX_BUFFER_BYTES]);
    assert!(member.store.write(vec![whole_buffer]).is_err(), "the flush finds no directory");
    member.write(vec![member.change((1, 1, 1, 1))]);
    assert!(member.indexer.step().is_err());
    member.catch_up();
    assert!(path.join("CURRENT").exists());
    assert_index_answers(&member);

    assert_rows_expire(&mut member);
}

/// Keys of two letters collide often. The long ones have the prefix that RocksDB's filters use.
#[cfg(feature = "disk")]
fn row_key() -> impl Strategy<Value = Vec<u8>> {
    let letters = proptest::collection::vec(0..2_u8, 0..4);
    (0..3_usize, letters).prop_map(|(kind, end)| [vec![1; [1, 8, 16][kind]], end].concat())
}

#[cfg(feature = "disk")]
proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn an_index_in_rocksdb_has_the_same_rows_as_one_in_memory(
        batches in proptest::collection::vec(
            (proptest::collection::btree_map(row_key(), any::<[u8; 2]>(), 1..12), any::<bool>()),
            1..8,
        ),
        starts in proptest::collection::vec((row_key(), 0..20_usize), 20),
    ) {
        use store::history::index::RocksDbIndex;
        let directory = tempfile::tempdir().expect("a directory");
        let new = || RocksDbIndex::new(directory.path().join("index"));
        let mut rocks_db = new();
        let memory = MemoryIndex::default();
        for (batch, reopens) in batches {
            if reopens {
                rocks_db = new();
            }
            rocks_db.open().expect("opens");
            let stores: [&dyn IndexStore; 2] = [&rocks_db, &memory];
            for store in stores {
                let rows = batch.iter().map(|(key, value)| (key.clone(), value.to_vec()));
                store.write(rows.collect()).expect("writes");
            }
            for (from, length) in &starts {
                let [found, expected] = stores.map(|store| {
                    let mut rows = Vec::new();
                    let mut visit = |key: &[u8], value: &[u8]| {
                        rows.push((key.to_vec(), value.to_vec()));
                        true
                    };
                    store.scan(&from[..from.len().min(*length)], from, &mut visit).expect("reads");
                    rows
                });
                prop_assert_eq!(found, expected);
            }
        }
    }
}
