//! Runs openraft's storage test suite on this log storage and the state machine, and tests how they
//! work together.
use super::LogStorage;
use crate::config::Tuning;
use crate::limits::COMMIT_FLUSH_DELAY;
use crate::raft::state_machine::{SnapshotStore, StateMachine};
use crate::snapshot::checkpoint::Checkpoints;
use crate::state::{Health, MemberState};
use crate::types::runtime::Runtime;
use crate::types::{Entry, Membership, Payload, Types, log_id};
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{AsyncRuntime, StorageError};
use std::assert_matches;
use std::sync::Arc;
use store::disk::Disk;
use store::disk::memory::MemoryDisk;
use store::log::Options;
use store::log::error::LogError;

struct Builder;

impl StoreBuilder<Types, LogStorage, StateMachine, ()> for Builder {
    async fn build(&self) -> Result<((), LogStorage, StateMachine), StorageError<Types>> {
        let (log, machine) = open(Arc::default(), Options::default());
        Ok(((), log, machine))
    }
}

fn open(disk: Arc<MemoryDisk>, options: Options) -> (LogStorage, StateMachine) {
    let log = store::log::Log::open(disk.clone(), options).expect("a new log opens");
    let history = store::history::History::open(log.reader().clone()).expect("opens");
    let snapshots =
        SnapshotStore::new(Checkpoints::new(disk, None), log.clone(), history, Tuning::default());
    let shared = Arc::new(MemberState::default());
    let machine =
        StateMachine::open(shared.clone(), snapshots.clone()).expect("a new machine opens");
    (LogStorage::new(log, snapshots, Tuning::default(), shared), machine)
}

#[test]
fn passes_the_suite_of_openraft() {
    Runtime::run(Suite::test_all(Builder)).expect("the suite passes");
}

async fn member_with(terms: &[u64], committed: usize) -> (LogStorage, StateMachine) {
    let ((), log, mut machine) = Builder.build().await.expect("builds");
    fill(&log, &mut machine, terms, committed).await;
    (log, machine)
}

/// Appends blank entries without a flush, and applies the first `committed` of them.
async fn fill(log: &LogStorage, machine: &mut StateMachine, terms: &[u64], committed: usize) {
    let entries = || {
        (0..)
            .zip(terms)
            .map(|(index, term)| Entry { log_id: log_id(*term, index), payload: Payload::Blank })
    };
    log.store().append(&entries().map(super::frame_of).collect::<Vec<_>>()).expect("appends");
    let committed: Vec<_> = entries().take(committed).map(|entry| Ok((entry, None))).collect();
    machine.apply(futures::stream::iter(committed)).await.expect("applies");
}

#[tokio::test]
async fn a_checkpoint_is_never_ahead_of_the_durable_log() {
    let (log, mut machine) = member_with(&[1, 1, 1], 3).await;
    assert!(log.store().dirty());
    machine.get_snapshot_builder().await.build_snapshot().await.expect("builds");
    assert!(
        !log.store().dirty(),
        "a power loss would leave a gap between the log and the checkpoint"
    );
}

#[tokio::test]
async fn no_checkpoint_is_built_if_the_hash_of_the_log_cannot_be_read() {
    let (log, mut machine) = member_with(&[1, 1, 1], 3).await;
    log.store().purge(super::position_of(log_id(2, 9)), None).expect("purges");
    log.store().flush().expect("flushes");
    assert!(log.store().reader().chain_at(2).is_err());
    assert!(machine.get_snapshot_builder().await.build_snapshot().await.is_err());
}

#[tokio::test]
async fn uncommitted_entries_are_not_history_after_a_snapshot_is_installed() {
    let (_leader_log, mut leader) = member_with(&[1, 1, 2, 2], 4).await;
    let sent = leader.get_snapshot_builder().await.build_snapshot().await.expect("builds");
    let (log, mut deposed) = member_with(&[1, 1, 1], 2).await;
    deposed.install_snapshot(&sent.meta, sent.snapshot.clone()).await.expect("installs");
    assert_eq!(log.store().reader().entry(2), Err(LogError::NotRetained { index: 2 }));
    assert_eq!(log.store().reader().chain_at(3), Ok(Some(sent.snapshot.chain)));
}

#[tokio::test]
async fn a_commit_index_is_written_without_a_further_append() {
    let (mut log, _machine) = member_with(&[1, 1], 2).await;
    for index in 0..2 {
        log.save_committed(Some(log_id(1, index))).await.expect("saves");
        assert!(log.store().dirty());
        let written = async {
            while log.store().dirty() {
                rt::sleep(COMMIT_FLUSH_DELAY / 10).await;
            }
        };
        rt::timeout(COMMIT_FLUSH_DELAY * 30, written).await.expect("a flush");
    }
}

/// The log is so short that it is read on the test's thread, where the mark is observed.
#[tokio::test]
async fn damage_found_by_replication_stops_the_member_only_if_the_entry_is_not_applied() {
    let _marks = model::marks::ExpectedMarks::new(&["replication-met-damaged-entries"]);
    let disk = Arc::new(MemoryDisk::default());
    let (mut log, mut machine) =
        open(disk.clone(), Options { cache_bytes: 0, ..Options::default() });
    fill(&log, &mut machine, &[1, 1, 1], 3).await;
    // Blank entries have no size, so only an entry with a payload evicts them from the cache.
    let payload = Payload::Membership(Membership::default());
    let unapplied = super::frame_of(Entry { log_id: log_id(1, 3), payload });
    log.store().append(&[unapplied]).expect("appends");
    log.store().flush().expect("flushes");
    assert_eq!(log.limited_get_log_entries(2, 4).await.expect("reads").len(), 2);

    for (name, bytes) in disk.contents() {
        disk.truncate(&name, 0).expect("truncates");
        disk.append(&name, &vec![0xff; bytes.len()]).expect("overwrites");
    }

    // Entry 2 is the last applied one, so a snapshot can replace it.
    let sent = log.limited_get_log_entries(2, 4).await.expect("an error would stop Raft");
    assert!(sent.is_empty(), "{sent:?}");
    assert_eq!(log.shared.health(), Health::Healthy);

    log.limited_get_log_entries(3, 4).await.expect_err("the member itself needs entry 3");
    assert_matches!(log.shared.health(), Health::Damaged(_), "{:?}", log.shared.health());
}
