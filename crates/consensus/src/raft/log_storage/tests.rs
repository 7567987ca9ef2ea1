//! Runs openraft's storage test suite on this log storage and the state machine.
use super::LogStorage;
use crate::config::Tuning;
use crate::raft::runtime::Runtime;
use crate::raft::state_machine::{SnapshotStore, StateMachine};
use crate::raft::types::Types;
use crate::snapshot::checkpoint::Checkpoints;
use crate::state::MemberState;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{AsyncRuntime, StorageError};
use std::sync::Arc;
use store::disk::memory::MemoryDisk;
use store::log::Options;

struct Builder;

impl StoreBuilder<Types, LogStorage, StateMachine, ()> for Builder {
    async fn build(&self) -> Result<((), LogStorage, StateMachine), StorageError<Types>> {
        let disk = Arc::new(MemoryDisk::default());
        let log = store::log::Log::open(disk.clone(), Options::default()).expect("a new log opens");
        let history = store::history::History::open(log.reader().clone()).expect("opens");
        let snapshots = SnapshotStore::new(Checkpoints::new(disk, None), log.clone(), history, Tuning::default());
        let shared = Arc::new(MemberState::default());
        let machine = StateMachine::open(shared.clone(), snapshots.clone()).expect("a new machine opens");
        Ok(((), LogStorage::new(log, snapshots, Tuning::default(), shared), machine))
    }
}

#[test]
fn passes_the_suite_of_openraft() {
    Runtime::run(Suite::test_all(Builder)).expect("the suite passes");
}
