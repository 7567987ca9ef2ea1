//! A checkpoint restores exactly the saved state, or nothing.
#![cfg(feature = "disk")]
use crate::random_log;

use model::object::Object;
use model::watch_event::EventType;
use proptest::prelude::*;
use std::path::Path;
use std::sync::Arc;
use store::apply::apply;
use store::checkpoint::Checkpoint;
use store::log::frame::ChainHash;
use store::state::State;
use store::view::View;

fn same(one: &View, other: &View) {
    assert_eq!(
        (one.index(), one.revision(), one.time(), one.hash()),
        (other.index(), other.revision(), other.time(), other.hash())
    );
    assert!(one.all().eq(other.all()));
}

fn open(path: &Path) -> (Checkpoint, Option<(State, ChainHash, Vec<u8>)>) {
    let mut checkpoint = Checkpoint::open(path).expect("opens");
    let loaded = checkpoint.load().expect("loads");
    (checkpoint, loaded)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 12,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn checkpoint_then_restore_is_the_identity(
        entries in random_log::entries(60),
        every in 1..20_usize,
    ) {
        let directory = tempfile::tempdir().expect("a directory");
        let mut state = State::default();
        let mut saved = State::default();
        let (mut checkpoint, loaded) = open(directory.path());
        prop_assert!(loaded.is_none());
        for (index, entry) in (1..).zip(&entries) {
            apply(&mut state, index, entry);
            if (index as usize).is_multiple_of(every) {
                checkpoint.save(&state, ChainHash([index as u8; 16]), b"note").expect("saves");
                saved = state.clone();
            }
            if (index as usize).is_multiple_of(3 * every) {
                drop(checkpoint);
                let (reopened, loaded) = open(directory.path());
                let (restored, chain, note) = loaded.expect("it was saved");
                same(&restored.view(), &saved.view());
                prop_assert_eq!(
                    (chain, note.as_slice()),
                    (ChainHash([index as u8; 16]), &b"note"[..])
                );
                checkpoint = reopened;
                state = restored;
            }
        }
        checkpoint.save(&state, ChainHash::default(), b"note").expect("saves");
        // Later entries give the same result, because the restored state recognises retries.
        drop(checkpoint);
        let (_, loaded) = open(directory.path());
        let (mut restored, ..) = loaded.expect("it was saved");
        for (index, entry) in (state.view().index() + 1..).zip(&entries) {
            prop_assert_eq!(
                apply(&mut state, index, entry).outcomes,
                apply(&mut restored, index, entry).outcomes
            );
        }
        same(&restored.view(), &state.view());
    }
}

fn many(count: u64, index: u64) -> State {
    let mut state = State::default();
    let value = |n: u64| {
        serde_json::json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": n.to_string()},
            "data": {"text": "x".repeat(900), "at": index},
        })
    };
    let writes = |range: std::ops::Range<u64>| {
        let write = |n: u64| model::command::Write {
            key: model::object::key::Key::new("configmaps", "default", &n.to_string()),
            condition: model::command::Condition::Absent,
            change: model::command::Change::Put(
                model::object::Body::new(&value(n), model::object::facet::Facet::default())
                    .expect("a body"),
            ),
        };
        range.map(write).collect()
    };
    for (index, first) in (index..).zip((0..count).step_by(1_000)) {
        let command =
            store::testing::command(index.into(), writes(first..count.min(first + 1_000)));
        let entry = model::command::Entry::new(model::revision::Millis(1), 1, vec![command]);
        let events = apply(&mut state, index, &entry).events;
        assert!(events.iter().all(|event| event.event_type == EventType::Added));
    }
    state
}

#[test]
fn a_large_save_in_several_batches_reads_back() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut checkpoint, _) = open(directory.path());
    let state = many(12_000, 1);
    checkpoint.save(&state, ChainHash::default(), b"note").expect("saves");
    drop(checkpoint);
    let (mut checkpoint, loaded) = open(directory.path());
    same(&loaded.expect("it was saved").0.view(), &state.view());
    checkpoint.clear().expect("clears");
    assert!(checkpoint.load().expect("loads").is_none());
    checkpoint.save(&state, ChainHash::default(), b"note").expect("saves");
    drop(checkpoint);
    assert!(open(directory.path()).1.is_some());
}

#[test]
fn damaged_files_give_an_error_or_the_right_state() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut checkpoint, _) = open(directory.path());
    let state = many(50, 1);
    checkpoint.save(&state, ChainHash::default(), b"note").expect("saves");
    drop(checkpoint);
    let wanted: Vec<Arc<Object>> = state.view().all().cloned().collect();
    let tables = std::fs::read_dir(directory.path()).expect("reads");
    let tables = tables
        .map(|entry| entry.expect("reads").path())
        .filter(|path| path.extension().is_some_and(|e| e == "sst"));
    let tables: Vec<_> = tables.collect();
    assert!(!tables.is_empty());
    for table in tables {
        let whole = std::fs::read(&table).expect("reads");
        for at in (0..whole.len()).step_by(whole.len() / 40 + 1) {
            let mut bad = whole.clone();
            bad[at] ^= 0x10;
            std::fs::write(&table, &bad).expect("writes");
            if let Ok(mut checkpoint) = Checkpoint::open(directory.path())
                && let Ok(Some((state, ..))) = checkpoint.load()
            {
                assert_eq!(state.view().all().cloned().collect::<Vec<_>>(), wanted, "byte {at}");
            }
            std::fs::write(&table, &whole).expect("writes");
        }
        std::fs::write(&table, b"nonsense").expect("writes");
    }
    let mut begun = Checkpoint::open_or_recreate(directory.path()).expect("opens a new log");
    assert!(!matches!(begun.load(), Ok(Some(_))));
}
