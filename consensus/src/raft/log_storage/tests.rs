//! Runs openraft's storage test suite on this log storage and the state machine, and tests how they
//! work together.
use super::LogStorage;
use crate::config::Tuning;
use crate::limits::COMMIT_FLUSH_DELAY;
use crate::raft::runtime::Runtime;
use crate::raft::state_machine::{SnapshotStore, StateMachine};
use crate::raft::types::{Entry, Payload, Types, log_id};
use crate::snapshot::checkpoint::Checkpoints;
use crate::state::MemberState;
use openraft::storage::{RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{AsyncRuntime, StorageError};
use std::sync::Arc;
use store::disk::memory::MemoryDisk;
use store::log::Options;
use store::log::error::LogError;

struct Builder;

impl StoreBuilder<Types, LogStorage, StateMachine, ()> for Builder {
    async fn build(&self) -> Result<((), LogStorage, StateMachine), StorageError<Types>> {
        let disk = Arc::new(MemoryDisk::default());
        let log = store::log::Log::open(disk.clone(), Options::default()).expect("a new log opens");
        let history = store::history::History::open(log.reader().clone()).expect("opens");
        let snapshots = SnapshotStore::new(
            Checkpoints::new(disk, None),
            log.clone(),
            history,
            Tuning::default(),
        );
        let shared = Arc::new(MemberState::default());
        let machine =
            StateMachine::open(shared.clone(), snapshots.clone()).expect("a new machine opens");
        Ok(((), LogStorage::new(log, snapshots, Tuning::default(), shared), machine))
    }
}

#[test]
fn passes_the_suite_of_openraft() {
    Runtime::run(Suite::test_all(Builder)).expect("the suite passes");
}

/// Appends blank entries without a flush, and applies the first `committed` of them.
async fn member_with(terms: &[u64], committed: usize) -> (LogStorage, StateMachine) {
    let ((), log, mut machine) = Builder.build().await.expect("builds");
    let entries = || {
        (0..)
            .zip(terms)
            .map(|(index, term)| Entry { log_id: log_id(*term, index), payload: Payload::Blank })
    };
    log.store().append(&entries().map(super::frame_of).collect::<Vec<_>>()).expect("appends");
    let committed: Vec<_> = entries().take(committed).map(|entry| Ok((entry, None))).collect();
    machine.apply(futures::stream::iter(committed)).await.expect("applies");
    (log, machine)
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
