//! Properties of every log: applying is deterministic, hash and indexes equal their rebuild, and
//! past views are unchanged.
use crate::random_log;
use std::assert_matches;

use model::command::{Change, Condition, Entry, Outcome, Write};
use model::object::facet::Facet;
use model::object::key::Key;
use model::object::{Body, Object, Uid};
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::apply::{Applied, apply};
use store::base_snapshot::BaseSnapshot;
use store::disk::memory::MemoryDisk;
use store::history::History;
use store::log::frame::{ChainHash, Frame};
use store::log::{Log, Options, Retention};
use store::log_replay::HistoryError;
use store::replay::{Lines, replay};
use store::snapshot;
use store::state::State;
use store::testing::ViewBuilder;
use store::view::View;

fn fold(entries: &[Entry]) -> (State, Vec<Applied>) {
    let mut state = State::default();
    let applied =
        (1..).zip(entries).map(|(index, entry)| apply(&mut state, index, entry)).collect();
    (state, applied)
}

fn objects(view: &View) -> Vec<Arc<Object>> {
    view.all().cloned().collect()
}

fn same(one: &View, other: &View) {
    assert_eq!(
        (one.index(), one.revision(), one.time(), one.hash()),
        (other.index(), other.revision(), other.time(), other.hash())
    );
    assert_eq!(objects(one), objects(other));
    assert!(one.resources().eq(other.resources()));
}

/// Each index gives the same result as a scan of all objects.
fn indexes_equal_rebuild(view: &View) {
    let all = objects(view);
    for resource in ["configmaps", "pods", "deployments.apps", "none"] {
        for namespace in [None, Some(""), Some("a"), Some("b"), Some("zz")] {
            let wanted: Vec<_> = all
                .iter()
                .filter(|o| {
                    &*o.key.resource == resource
                        && namespace.is_none_or(|namespace| &*o.key.namespace == namespace)
                })
                .cloned()
                .collect();
            assert_eq!(view.list(resource, namespace).cloned().collect::<Vec<_>>(), wanted);
            assert_eq!(view.count(resource, namespace), wanted.len());
            for (skip, object) in (1..).zip(&wanted) {
                let after = Some((&*object.key.namespace, &*object.key.name));
                let page: Vec<_> = view.list_after(resource, namespace, after).cloned().collect();
                assert_eq!(page, wanted[skip..], "the page after {object:?}");
            }
        }
        for labels in [&[][..], &[("node", "1")], &[("node", "2"), ("app", "p")]] {
            let has = |o: &&Arc<Object>| {
                labels.iter().all(|(key, value)| o.facet.label(key) == Some(value))
            };
            let wanted: Vec<_> = view.list(resource, Some("a")).filter(has).collect();
            assert_eq!(view.list_by_labels(resource, "a", labels), wanted);
        }
        for node in ["n0", "n1", "n2", "n3"] {
            let on = |o: &&Arc<Object>| {
                &*o.key.resource == resource && o.facet.field("spec.nodeName") == Some(node)
            };
            let wanted: Vec<_> = all.iter().filter(on).cloned().collect();
            assert_eq!(
                view.list_by_field(resource, "spec.nodeName", node).cloned().collect::<Vec<_>>(),
                wanted
            );
        }
    }
    for owner in [1, 2, 3, 9, 77] {
        let owned = |o: &&Arc<Object>| o.facet.owners.iter().any(|named| named.uid == owner);
        let wanted: Vec<_> = all.iter().filter(owned).cloned().collect();
        assert_eq!(view.list_by_owner(Uid(owner)).cloned().collect::<Vec<_>>(), wanted);
    }
    assert!(all.windows(2).all(|pair| pair[0].key < pair[1].key), "in order");
    assert!(all.iter().all(|object| view.get_key(&object.key) == Some(object)));
}

#[test]
fn objects_of_one_controller_share_their_equal_lists_also_after_a_restart() {
    let put = |name: &str, app: &str, condition| {
        let owner = json!({"uid": Uid(7).to_string(), "name": "set", "controller": true});
        let metadata = json!({"name": name, "labels": {"app": app}, "ownerReferences": [owner]});
        let value = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": app});
        let body = Body::new(&value, Facet::from_metadata(&metadata)).expect("a body");
        Write { key: Key::new("pods", "default", name), condition, change: Change::Put(body) }
    };
    let writes = [
        put("a", "web", Condition::Absent),
        put("b", "web", Condition::Absent),
        put("c", "web", Condition::Absent),
        put("c", "changed", Condition::Exists),
    ];
    let commands = (0..).zip(writes).map(|(id, write)| store::testing::command(id, vec![write]));
    let (state, _) = fold(&[Entry::new(Millis(1), 1, commands.collect())]);
    let mut bytes = Vec::new();
    snapshot::write(&state, ChainHash::default(), &mut bytes).expect("writes");
    let (restored, _) = snapshot::read(&mut &bytes[..]).expect("reads");

    for view in [state.view(), restored.view()] {
        let facet = |name| &view.get("pods", "default", name).expect("a pod").facet;
        let [a, b, c] = ["a", "b", "c"].map(facet);
        assert!(Arc::ptr_eq(&a.labels, &b.labels) && Arc::ptr_eq(&a.owners, &b.owners));
        assert!(Arc::ptr_eq(&a.owners, &c.owners));
        assert_eq!(c.label("app"), Some("changed"));
    }
}

fn log_of(entries: &[Entry], segment_bytes: u64) -> (MemoryDisk, Log) {
    let disk = MemoryDisk::default();
    let options = Options { segment_bytes, cache_bytes: 0, ..Options::default() };
    let log = Log::open(Arc::new(disk.clone()), options).expect("opens");
    for frames in random_log::frames(entries).chunks(3) {
        log.append(frames).expect("appends");
        log.flush().expect("flushes");
    }
    (disk, log)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn apply_twice_is_equal_and_revisions_are_dense(entries in random_log::entries(40)) {
        let (state, applied) = fold(&entries);
        let (again, applied_again) = fold(&entries);
        same(&state.view(), &again.view());
        let mut last = Revision(0);
        for (one, other) in applied.iter().zip(&applied_again) {
            prop_assert_eq!(&one.outcomes, &other.outcomes);
            for event in &one.events {
                prop_assert_eq!(event.revision, last.next());
                last = event.revision;
            }
        }
        prop_assert_eq!(state.view().revision(), last);
    }

    #[test]
    fn hash_and_indexes_equal_their_rebuild(entries in random_log::entries(40)) {
        let mut state = State::default();
        for (index, entry) in (1..).zip(&entries) {
            apply(&mut state, index, entry);
            prop_assert_eq!(state.view().hash(), state.view().rehash());
        }
        indexes_equal_rebuild(&state.view());
    }

    #[test]
    fn difference_of_views_equals_the_events_between(
        entries in random_log::entries(40),
        cut in 0..40_usize,
    ) {
        let cut = cut.min(entries.len());
        let (before, _) = fold(&entries[..cut]);
        let (after, applied) = fold(&entries);
        let mut net: BTreeMap<_, (Option<Arc<Object>>, Option<Arc<Object>>)> = BTreeMap::new();
        for event in applied[cut..].iter().flat_map(|applied| &applied.events) {
            let WatchEvent { event_type, object, before, .. } = &**event;
            let after = (*event_type != EventType::Deleted).then(|| object.clone());
            net.entry(object.key.clone()).or_insert_with(|| (before.clone(), None)).1 = after;
        }
        let net: Vec<_> = net.into_values().filter(|(before, after)| before != after).collect();
        let old = before.view();
        let new = after.view();
        let diff: Vec<_> =
            old.diff(&new).map(|(before, after)| (before.cloned(), after.cloned())).collect();
        prop_assert_eq!(diff, net);
    }

    #[test]
    fn snapshot_then_restore_is_the_identity(
        entries in random_log::entries(40),
        more in random_log::entries(10),
    ) {
        let (mut state, _) = fold(&entries);
        let mut bytes = Vec::new();
        snapshot::write(&state, ChainHash([3; 16]), &mut bytes).expect("writes");
        let (mut restored, chain) = snapshot::read(&mut &bytes[..]).expect("reads");
        prop_assert_eq!(chain, ChainHash([3; 16]));
        same(&state.view(), &restored.view());
        indexes_equal_rebuild(&restored.view());
        // Later entries give the same result, because the snapshot includes the stored outcomes.
        for (index, entry) in (state.view().index() + 1..).zip(entries.iter().chain(&more)) {
            let entry = Entry { time: Millis(9_000), ..entry.clone() };
            let outcomes: Vec<Outcome> = apply(&mut state, index, &entry).outcomes;
            prop_assert_eq!(outcomes, apply(&mut restored, index, &entry).outcomes);
        }
        same(&state.view(), &restored.view());
    }

    #[test]
    fn history_returns_the_original_views_and_events(
        entries in random_log::entries(60),
        based in any::<bool>(),
    ) {
        let (_disk, log) = log_of(&entries, 4_096);
        let history = History::open(log.reader().clone()).expect("opens");
        let mut state = State::default();
        let mut views = vec![state.view()];
        let mut events = Vec::new();
        history.note(&state, &[]);
        for (index, entry) in (1..).zip(&entries) {
            let applied = apply(&mut state, index, entry);
            history.note(&state, &applied.events);
            views.push(state.view());
            events.extend(applied.events);
        }
        if based {
            // From disk alone, as after a restart.
            let base = BaseSnapshot { state: state.clone(), ..BaseSnapshot::default() };
            history.save_base(&base).expect("saves");
        }
        let summary =
            |event: &Arc<WatchEvent>| (event.revision, event.event_type, event.object.clone());
        let fresh = History::open(log.reader().clone()).expect("opens");
        fresh.note(&state, &[]);
        for history in [&history, &fresh] {
            for revision in 0..=state.view().revision().0 {
                let mut wanted = std::collections::BTreeMap::new();
                for event in events.iter().filter(|event| event.revision.0 <= revision) {
                    let exists = event.event_type != model::watch_event::EventType::Deleted;
                    wanted.insert(&event.object.key, exists.then_some(&event.object));
                }
                let found = history.view_at(Revision(revision)).expect("reads").expect("is there");
                prop_assert_eq!((found.revision().0, found.hash()), (revision, found.rehash()));
                prop_assert_eq!(found.all().count(), wanted.values().flatten().count());
                prop_assert!(wanted.iter().all(|(key, object)| found.get_key(key) == *object));
                let mut walk = history.replay_after(Revision(revision)).expect("reads");
                let mut replayed = Vec::new();
                loop {
                    let (more, _) = walk.events(3).expect("reads");
                    if more.is_empty() {
                        break;
                    }
                    replayed.extend(more.iter().map(summary));
                }
                let rest = events.iter().filter(|event| event.revision.0 > revision);
                prop_assert_eq!(replayed, rest.map(summary).collect::<Vec<_>>());
            }
            for time in 999..1_000 + 3 * entries.len() as u64 {
                let wanted = views.iter().rfind(|view| view.time().0 <= time);
                let wanted = wanted.expect("the empty view precedes every time");
                let found = history.view_at_time(Millis(time)).expect("reads");
                prop_assert_eq!(
                    (found.revision(), found.hash()),
                    (wanted.revision(), wanted.hash())
                );
            }
            prop_assert!(history.view_at(state.view().revision().next()).expect("reads").is_none());
        }
    }

    #[test]
    fn replay_reproduces_state_and_chain(entries in random_log::entries(40)) {
        let (disk, log) = log_of(&entries, 4_096);
        let (state, applied) = fold(&entries);
        let replayed = replay(&log, None, &mut |_| false).expect("replays");
        same(&state.view(), &replayed.state.view());
        prop_assert_eq!(
            Some(replayed.chain), log.reader().chain_at(entries.len() as u64).expect("reads")
        );
        let log = store::replay::open(Arc::new(disk)).expect("opens");
        let lines: Result<Vec<_>, HistoryError> = Lines::of(&log).expect("reads").collect();
        let lines = lines.expect("reads");
        prop_assert_eq!(lines.len(), entries.len() + 1);
        for (line, applied) in lines[1..].iter().zip(&applied) {
            let ends = applied.events.first().zip(applied.events.last());
            let revisions = ends.map(|(first, last)| (first.revision, last.revision));
            prop_assert_eq!(line.revisions, revisions);
            let changes = line.commands.iter().map(|command| command.changes.len()).sum::<usize>();
            prop_assert_eq!(changes, applied.events.len());
        }
    }

    #[test]
    fn folding_from_a_base_equals_folding_all(
        entries in random_log::entries(40),
        at in any::<prop::sample::Index>(),
    ) {
        let (disk, log) = log_of(&entries, 2_048);
        let all = replay(&log, None, &mut |_| false).expect("replays");
        let at = at.index(entries.len()) as u64 + 1;
        let head = replay(&log, None, &mut |state| state.view().index() >= at).expect("replays");
        let history = History::open(log.reader().clone()).expect("opens");
        let base = BaseSnapshot { state: head.state, chain: head.chain, note: b"members".to_vec() };
        history.save_base(&base).expect("saves");
        log.purge(log.reader().last().expect("entries"), None).expect("purges");
        log.flush().expect("flushes");
        let everything = Retention { needed_from: u64::MAX, bytes_max: Some(0), since: None };
        let surplus = log.surplus(&Retention { needed_from: at + 1, ..everything });
        let before = log.bytes();
        let gone = history.delete_old_segments(&log, &everything).expect("retires");
        prop_assert_eq!(surplus.map_or(0, |(_, bytes)| bytes), before - log.bytes());
        prop_assert_eq!(gone > 0, surplus.is_some());
        let log = store::replay::open(Arc::new(disk)).expect("opens");
        prop_assert_eq!(log.reader().start(), surplus.map_or(0, |(start, _)| start));
        let begun = History::open(log.reader().clone()).expect("opens").beginning().expect("reads");
        prop_assert_eq!(begun.note.is_empty(), gone == 0);
        let again = replay(&log, Some(begun), &mut |_| false).expect("replays");
        same(&all.state.view(), &again.state.view());
        prop_assert_eq!(all.chain, again.chain);
    }

    #[test]
    fn bad_bytes_are_an_error_and_never_a_panic(
        entries in random_log::entries(6),
        at in any::<prop::sample::Index>(),
        bit in 0..8_u8,
    ) {
        let (state, _) = fold(&entries);
        let mut bytes = Vec::new();
        snapshot::write(&state, ChainHash::default(), &mut bytes).expect("writes");
        let at = at.index(bytes.len());
        prop_assert!(snapshot::read(&mut &bytes[..at]).is_err(), "a cut at {}", at);
        bytes[at] ^= 1 << bit;
        prop_assert!(snapshot::read(&mut &bytes[..]).is_err(), "bit {} of byte {}", bit, at);
    }
}

#[test]
fn a_changed_entry_breaks_the_chain_of_replay() {
    let frame = |index, payload: &'static [u8]| Frame {
        payload: payload.into(),
        index,
        ..random_log::frames(&[])[0].clone()
    };
    let disk = MemoryDisk::default();
    let log = Log::open(Arc::new(disk.clone()), Options::default()).expect("opens");
    log.append(&[frame(0, b"a"), frame(1, b"b")]).expect("appends");
    log.flush().expect("flushes");
    replay(&log, None, &mut |_| false).expect("whole");
    // An attacker replaces the first entry with that of another log, including its checksum.
    let other = MemoryDisk::default();
    let forged = Log::open(Arc::new(other.clone()), Options::default()).expect("opens");
    forged.append(&[frame(0, b"x"), frame(1, b"b")]).expect("appends");
    forged.flush().expect("flushes");
    let mut files = disk.contents();
    let forged = other.contents();
    let (name, bytes) = files.pop_first().expect("a segment");
    let first = bytes.windows(8).position(|w| w == [1, 0, 0, 0, 0, 0, 0, 0]).expect("some frame");
    assert!(first < bytes.len());
    // The first entry's frame is the 80 bytes that differ before the second entry's chain does.
    let start =
        bytes.iter().zip(&forged[&name]).position(|(a, b)| a != b).expect("they differ") / 16 * 16;
    let mut swapped = bytes.clone();
    swapped[start..start + 80].copy_from_slice(&forged[&name][start..start + 80]);
    files.insert(name, swapped);
    let log = Log::open(
        Arc::new(MemoryDisk::from(files)),
        Options { read_only: true, ..Options::default() },
    )
    .expect("opens");
    assert_matches!(replay(&log, None, &mut |_| false), Err(HistoryError::Chain { index: 1 }));
}

#[test]
fn history_before_the_retained_log_is_reported_as_not_retained() {
    let entries: Vec<Entry> = (0..400)
        .map(|n| {
            let value = serde_json::json!({
                "apiVersion": "v1", "kind": "X",
                "metadata": {"name": "x"},
                "n": n,
            });
            let body = model::object::Body::new(&value, model::object::facet::Facet::default())
                .expect("a body");
            let key = model::object::key::Key::new("xs", "", "x");
            let change = model::command::Change::Put(body);
            let condition = if n == 0 {
                model::command::Condition::Absent
            } else {
                model::command::Condition::Exists
            };
            let command =
                store::testing::command(n, vec![model::command::Write { key, condition, change }]);
            Entry::new(Millis(1_000), 1, vec![command])
        })
        .collect();
    let (_disk, log) = log_of(&entries, 8_192);
    let last = model::revision::Revision(400);
    let history = History::open(log.reader().clone()).expect("opens");
    let (state, _) = fold(&entries);
    history.note(&state, &[]);
    let keep = Retention { needed_from: u64::MAX, bytes_max: Some(20_000), since: None };
    let purged = log.reader().last().expect("entries");
    log.purge(purged, None).expect("purges");
    log.flush().expect("flushes");
    assert_eq!(
        history.delete_old_segments(&log, &keep).expect("retires"),
        0,
        "without a base snapshot no segment is deleted"
    );
    let (middle, _) = fold(&entries[..350]);
    history.save_base(&BaseSnapshot { state: middle, ..BaseSnapshot::default() }).expect("saves");
    assert!(history.delete_old_segments(&log, &keep).expect("retires") > 0);
    assert_eq!(
        history.view_at(Revision(360)).expect("reads").expect("there").revision(),
        Revision(360)
    );
    assert_eq!(history.view_at(last).expect("reads").expect("there").hash(), state.view().hash());
    assert_matches!(
        history.view_at(Revision(340)),
        Err(HistoryError::NotRetained { oldest: Revision(350) })
    );
    assert!(matches!(
        history.replay_after(Revision(10)),
        Err(HistoryError::NotRetained { oldest: Revision(350) })
    ));
}

#[test]
fn a_repeated_read_inside_an_entry_does_not_read_the_log_again() {
    let put = |name: &str| {
        let object =
            serde_json::json!({"apiVersion": "v1", "kind": "K", "metadata": {"name": name}});
        let body = model::object::Body::new(&object, Default::default()).expect("a body");
        let key = model::object::key::Key::new("k", "", name);
        let change = Change::Put(body);
        Write { key, condition: Condition::Absent, change }
    };
    let commands = vec![store::testing::command(1, vec![put("a"), put("b")])];
    let entries = [Entry::new(Millis(1), 1, commands)];
    let (disk, _) = log_of(&entries, 1 << 20);
    let log = Log::open(Arc::new(disk.clone()), Options::default()).expect("opens");
    let history = History::open(log.reader().clone()).expect("opens");
    history.note(&fold(&entries).0, &[]);

    let objects = || history.view_at(Revision(1)).expect("reads").map(|view| view.count("k", None));
    assert_eq!(objects(), Some(1));
    for name in disk.contents().keys() {
        store::disk::Disk::remove(&disk, name).expect("it exists");
    }
    assert_eq!(objects(), Some(1));
}

#[test]
fn the_index_of_selectors_follows_their_changes() {
    const BUDGETS: &str = "poddisruptionbudgets.policy";
    let mut builder = ViewBuilder::default();
    let mut put = |resource: &str, name: &str, labels: Value, selector: Value| {
        let metadata = json!({"namespace": "a", "name": name, "labels": labels});
        let value = json!({
            "apiVersion": "v1", "kind": "K", "metadata": metadata, "spec": {"selector": selector},
        });
        let body = Body::new(&value, Facet::from_metadata(&metadata)).expect("a body");
        let key = Key::new(resource, "a", name);
        let exists = builder.view().get_key(&key).is_some();
        let condition = if exists { Condition::Exists } else { Condition::Absent };
        builder.apply(Millis(0), vec![Write { key, condition, change: Change::Put(body) }]);

        let view = builder.view();
        let pod = view.get("pods", "a", "p").expect("it is written first");
        let found = view.list_selecting(resource, pod);
        found.iter().map(|one| &*one.key.name).collect::<Vec<_>>().join(" ")
    };

    let web = || json!({"app": "web"});
    let db = || json!({"app": "db"});
    put("pods", "p", json!({"app": "web", "matchLabels": "x"}), Value::Null);
    assert_eq!(put("services", "b", db(), web()), "b");
    assert_eq!(put("services", "a", web(), db()), "b");
    assert_eq!(put("services", "a", web(), json!({"matchLabels": "x"})), "a b");
    assert_eq!(put("services", "b", db(), db()), "a");
    assert_eq!(put(BUDGETS, "a", db(), json!({"matchLabels": db()})), "");
    assert_eq!(put(BUDGETS, "b", db(), json!({"matchLabels": web()})), "b");
    assert_eq!(put(BUDGETS, "c", db(), json!({"matchExpressions": [{"key": "app"}]})), "b c");
    assert_eq!(put(BUDGETS, "d", db(), json!({"matchLabels": {}})), "b c d");
}
