//! Logs written by earlier versions, kept for ever: each must replay to the revision, the state
//! hash and the hash chain that it had when it was written. A file here is never written again; a
//! new version of the record, the frame or the segment adds one.
use model::cluster::Format;
use model::command::{Change, Command, CommandId, Condition, Entry, Write};
use model::object::Body;
use model::object::key::Key;
use model::record;
use model::revision::{Millis, Revision};
use model::splice::{FacetChange, Piece, Splice};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use store::disk::memory::MemoryDisk;
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};
use store::replay::replay;

/// The format of each file, and the revision, state hash and hash chain after its last entry.
const GOLDEN: &[(Format, u64, &str, &str)] = &[
    (Format::V1, 6, "d9fe1d8d4ecf796c420eb424ad02c4b8", "8a5effbaa1f4269bcdf7c708cfb3b228"),
    (Format::V2, 1_002, "1c834f461cc4fab6ce4ec1a6ebdc122e", "550a2f7afea88a85c3fea2dc6b17ef4b"),
];

/// The name of a log's first segment.
const FIRST: &str = "segment-0000000000000001.log";

fn path_of(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/logs").join(name)
}

fn pod(name: &str, phase: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": name, "namespace": "default",
            "labels": {"app": "a"},
            "ownerReferences": [{
                "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r",
                "uid": "00000000-0000-0000-0000-000000000007", "controller": true,
            }],
        },
        "spec": {
            "nodeName": "n1",
            "containers": [{"name": "c", "image": "i", "resources": {"requests": {"cpu": "100m"}}}],
        },
        "status": {"phase": phase},
    })
}

fn put(condition: Condition, resource: &str, value: &Value) -> Write {
    let name = value["metadata"]["name"].as_str().expect("a name");
    let namespace = value["metadata"]["namespace"].as_str().unwrap_or_default();
    // Later versions add fields to a facet, which does not change the format.
    let mut facet = api::kinds::facet(resource, value);
    let added = api::kinds::strategy_of(resource).internal_fields;
    let is_original = |path| added.iter().all(|field| field.path != path);
    facet.fields = facet.fields.iter().filter(|(path, _)| is_original(*path)).collect();
    let body = Body::new(value, facet).expect("a body");
    Write { key: Key::new(resource, namespace, name), condition, change: Change::Put(body) }
}

/// Everything that an entry may hold: every condition, both changes, refusals, retries, many writes
/// at once, non-ASCII, an empty entry.
fn entries() -> Vec<Entry> {
    let map = |name: &str, text: &str| {
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {
                "name": name, "namespace": "default",
                "finalizers": ["a/b"],
                "deletionTimestamp": "2026-01-01T00:00:00Z", "generation": 3,
            },
            "data": {"k": text},
        })
    };
    let gone = |name: &str| Write {
        key: Key::new("pods", "default", name),
        condition: Condition::Exists,
        change: Change::Delete,
    };
    let commands = [
        vec![
            put(Condition::Absent, "pods", &pod("a", "Pending")),
            put(Condition::Absent, "pods", &pod("b", "Pending")),
        ],
        vec![put(Condition::Absent, "pods", &pod("a", "Running"))],
        vec![put(Condition::Revision(Revision(1)), "pods", &pod("a", "Running"))],
        vec![put(Condition::Revision(Revision(1)), "pods", &pod("a", "Failed"))],
        vec![],
        vec![put(Condition::Absent, "configmaps", &map("m", "väl\u{1F6A2}")), gone("b")],
        vec![put(Condition::Exists, "configmaps", &map("m", "väl\u{1F6A2}"))],
        vec![put(Condition::Exists, "configmaps", &map("m", ""))],
        vec![put(
            Condition::Absent,
            "nodes",
            &json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"},
            "status": {"allocatable": {"cpu": "2", "memory": "1Gi"}}}),
        )],
    ];
    let command = |(number, writes): (usize, Vec<Write>)| Command {
        // The last but one is a retry of the first.
        id: CommandId(if number == 7 { 1 } else { number as u128 + 1 }),
        actor: "admin".into(),
        agent: "golden".into(),
        cause: Revision(number as u64),
        read: Revision(number as u64),
        read_index: 0,
        note: if number == 0 { "why" } else { "" }.into(),
        writes,
    };
    let entry = |(number, command): (usize, Command)| {
        Entry::new(Millis(1_000 + number as u64), 1, vec![command])
    };
    commands.into_iter().enumerate().map(command).enumerate().map(entry).collect()
}

/// What version 2 adds. The splice is written out, because the search for one may change.
fn entries_v2() -> Vec<Entry> {
    let whole = put(Condition::Revision(Revision(3)), "pods", &pod("a", "Unknown"));
    let new = whole.change.body().expect("a put");
    let keep = u32::try_from(new.text.len() - r#"Unknown"}}"#.len()).expect("a short text");
    let splice = Splice {
        pieces: vec![
            Piece { from: 0, keep, insert: 7 },
            Piece { from: keep + 7, keep: 3, insert: 0 },
        ],
        inserted: "Unknown".into(),
        hole: new.hole,
        checksum: crc32c::crc32c(&new.text),
        facet: FacetChange { fields: Some(new.facet.fields.clone()), ..FacetChange::default() },
    };
    let damaged = Splice { checksum: 0, ..splice.clone() };
    let with = |change| Write { change, ..whole.clone() };
    let entry = |id: u64, writes| {
        let command = Command { read_index: id, ..store::testing::command(id.into(), writes) };
        Entry::new(Millis(2_000), 1, vec![command])
    };
    let create = |name| put(Condition::Absent, "pods", &pod(name, "Pending"));
    vec![
        entry(20, vec![with(Change::Check), create("c")]),
        entry(21, vec![with(Change::Splice(damaged.into()))]),
        entry(22, vec![with(Change::Splice(splice.into()))]),
        entry(23, vec![with(Change::Check), create("refused")]),
        Entry { floor: Revision(1_000), ..entry(24, vec![create("d")]) },
        Entry { sets_time: true, time: Millis(500), ..entry(25, vec![create("e")]) },
    ]
}

fn frames(format: Format) -> Vec<Frame> {
    let frame = |index, kind, time, payload| Frame {
        index,
        term: 1,
        leader: 1,
        time,
        kind,
        flags: 0,
        payload,
    };
    let mut frames = vec![
        frame(0, Kind::Membership, Millis(0), bytes::Bytes::from_static(b"members")),
        frame(1, Kind::Blank, Millis(0), bytes::Bytes::new()),
    ];
    let added = if format == Format::V1 { Vec::new() } else { entries_v2() };
    for (index, entry) in (2..).zip(entries().into_iter().chain(added)) {
        // A log may hold both versions in any order.
        let payload = if index == 3 || format == Format::V1 {
            record::encode_version_1(&entry).expect("encodes")
        } else {
            record::encode(&entry)
        };
        frames.push(frame(index, Kind::Normal, entry.time, payload));
    }
    frames
}

/// The log as this binary writes it.
fn written(format: Format) -> Vec<u8> {
    let disk = MemoryDisk::default();
    let log = Log::open(Arc::new(disk.clone()), Options { cluster: Some(7), ..Options::default() })
        .expect("opens");
    log.save_vote(b"a vote").expect("saves");
    log.append(&frames(format)).expect("appends");
    log.save_committed(log.reader().last()).expect("saves");
    log.flush().expect("flushes");
    let mut files = disk.contents();
    let (_, bytes) = files.pop_first().expect("a segment");
    assert!(files.is_empty());
    bytes
}

#[test]
fn every_golden_log_replays_to_its_recorded_state() {
    for (format, revision, hash, chain) in GOLDEN {
        let name = format!("v{format}.log");
        let bytes = std::fs::read(path_of(&name)).expect("a golden log is there");
        let disk = MemoryDisk::from(std::collections::BTreeMap::from([(FIRST.to_owned(), bytes)]));
        let log = Log::open(Arc::new(disk), Options { read_only: true, ..Options::default() })
            .expect("opens");
        assert_eq!(log.vote(), b"a vote", "{name}");
        assert_eq!(log.committed(), log.reader().last(), "{name}");
        let replayed = replay(&log, None, &mut |_| false).expect("replays");
        let view = replayed.state.view();
        let found = (view.revision().0, view.hash().to_string(), replayed.chain.to_string());
        assert_eq!(found, (*revision, (*hash).to_owned(), (*chain).to_owned()), "{name}");
        let pod = view.get("pods", "default", "a").expect("the pod is there");
        assert_eq!(
            (pod.facet.field("spec.nodeName"), pod.facet.amount("cpu")),
            (Some("n1"), 100),
            "{name}"
        );
    }
}

/// The golden logs are what this binary writes: a change of format is never made by accident.
#[test]
fn this_binary_writes_each_format_as_it_is_kept() {
    // Format 3 has the records of format 2. A format with other records needs a golden log.
    assert_eq!(Format::MAX, Format::V3);
    for (format, ..) in GOLDEN {
        let path = path_of(&format!("v{format}.log"));
        let bytes = written(*format);
        if !path.exists() {
            std::fs::write(&path, &bytes).expect("writes");
            panic!("{} has been written: fill in what it replays to, and keep it", path.display());
        }
        assert!(
            std::fs::read(path).expect("reads") == bytes,
            "format {format} has changed: add a new one instead, with a golden log"
        );
    }
}

/// Another version of zstd may write other bytes, so the file is only read. It is large enough to
/// have a dictionary.
#[test]
fn a_compressed_segment_is_read_as_it_was_written() {
    let disk = MemoryDisk::default();
    let log = Log::open(Arc::new(disk.clone()), Options::default()).expect("opens");
    let repeated = (0..400).zip(frames(Format::V2).into_iter().take(6).cycle());
    let entries: Vec<Frame> = repeated.map(|(index, frame)| Frame { index, ..frame }).collect();
    log.append(&entries).and_then(|()| log.seal()).and_then(|()| log.flush()).expect("writes");
    let plain = disk.contents().remove(FIRST).expect("a segment");
    assert!(plain.len() > 128 << 10, "{} bytes", plain.len());

    let path = path_of("v3-compressed.log");
    if !path.exists() {
        let history = store::history::History::open(log.reader().clone()).expect("opens");
        let file = history.next_uncompressed(Format::V3).expect("the segment is sealed");
        history.compress(file).expect("compresses");
        std::fs::write(&path, &disk.contents()[FIRST]).expect("writes");
        panic!("{} has been written: keep it", path.display());
    }
    let golden = [(FIRST.to_owned(), std::fs::read(path).expect("reads"))];
    let golden = MemoryDisk::from(std::collections::BTreeMap::from(golden));
    assert!(store::disk::compressed_file::read_content(&golden, FIRST, 0, usize::MAX) == Ok(plain));
}

/// Both files hold one state. Reading checks its hash.
#[test]
fn a_snapshot_of_each_version_is_read_and_written_as_the_newest() {
    let newest = std::fs::read(path_of("v3.snapshot")).expect("a golden snapshot is there");
    for name in ["v2.snapshot", "v3.snapshot"] {
        let bytes = std::fs::read(path_of(name)).expect("a golden snapshot is there");
        let (state, chain) = store::snapshot::read(&mut &bytes[..]).expect("reads");
        assert!(state.view().all().count() > 0);

        let mut written = Vec::new();
        store::snapshot::write(&state, chain, &mut written).expect("writes");
        assert!(written == newest, "{name}: the format has changed, so add a version");
    }
}
