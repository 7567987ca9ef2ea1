//! openraft's suite for storage, over this log and the state machine.
use super::Log;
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

impl StoreBuilder<Types, Log, StateMachine, ()> for Builder {
    async fn build(&self) -> Result<((), Log, StateMachine), StorageError<Types>> {
        let disk = Arc::new(MemoryDisk::default());
        let log = store::log::Log::open(disk.clone(), Options::default()).expect("a new log opens");
        let history = store::history::History::open(log.reader().clone()).expect("opens");
        let shelf = SnapshotStore::new(Checkpoints::new(disk, None), log.clone(), history, Tuning::default());
        let room = Arc::new(MemberState::default());
        let machine = StateMachine::open(room.clone(), shelf.clone()).expect("a new machine opens");
        Ok(((), Log::new(log, shelf, Tuning::default(), room), machine))
    }
}

#[test]
fn passes_the_suite_of_openraft() {
    Runtime::run(Suite::test_all(Builder)).expect("the suite passes");
}
