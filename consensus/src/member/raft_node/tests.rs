//! Tests of one member: its settings, its restarts, and its behaviour when it is unhealthy.
use super::*;
use crate::config::Tuning;
use crate::member::start::{Options, config};
use crate::rpc::codec::{decode_response, encode_request};
use crate::rpc::transport::{NoTransport, Transport};
use crate::submit::SubmitError;
use model::command::{Command, Outcome};
use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering};
use store::disk::memory::MemoryDisk;
use store::disk::{Disk, DiskError};

#[test]
fn a_leader_is_never_restored_and_pre_vote_is_on() {
    let config = config(&Tuning::default()).validate().expect("valid");
    assert_eq!((config.enable_leader_restore, config.enable_pre_vote), (Some(false), Some(true)));
}

/// A disk that a test can switch to full.
struct FillableDisk {
    disk: MemoryDisk,
    full: Arc<AtomicBool>,
}

impl Disk for FillableDisk {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.disk.list()
    }
    fn create(&self, name: &str) -> Result<(), DiskError> {
        self.disk.create(name)
    }
    fn len(&self, name: &str) -> Result<u64, DiskError> {
        self.disk.len(name)
    }
    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        if self.full.load(Ordering::SeqCst) {
            Err(DiskError::Full)
        } else {
            self.disk.append(name, bytes)
        }
    }
    fn read_at(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        self.disk.read_at(name, offset, length)
    }
    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.disk.sync(name)
    }
    fn truncate(&self, name: &str, length: u64) -> Result<(), DiskError> {
        self.disk.truncate(name, length)
    }
    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.disk.rename(from, to)
    }
    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.disk.remove(name)
    }
}

fn command(id: u128) -> Command {
    store::testing::command(id, Vec::new())
}

async fn one(full: &Arc<AtomicBool>) -> RaftNode {
    let disk = Arc::new(FillableDisk { disk: MemoryDisk::default(), full: full.clone() });
    let log = store::log::Log::open(disk.clone(), store::log::Options::default()).expect("opens");
    let info = MemberInfo { id: 1, name: "m1".into(), ..MemberInfo::default() };
    let node = RaftNode::start(Options {
        info,
        log,
        disk,
        checkpoints: None,
        index: None,
        transport: Arc::new(NoTransport),
        raft_tasks: rt::Spawner::default(),
        tuning: Tuning::default(),
    })
    .await
    .expect("starts");
    node.bootstrap().await.expect("founds");
    let outcome = node.submitter.submit(command(1), Proposer::AnyLeader).await;
    assert_matches!(outcome, Ok(Outcome::Done { .. }));
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_full_disk_is_unhealthy_and_refuses_requests() {
    let full = Arc::default();
    let node = one(&full).await;
    full.store(true, Ordering::SeqCst);
    let outcome = node.submitter.submit(command(2), Proposer::AnyLeader).await;
    assert_matches!(
        outcome,
        Err(SubmitError::Unknown(_)),
        "the command was proposed but not acknowledged: {outcome:?}"
    );
    let Health::Disk(error) = node.status().health else { panic!("{:?}", node.status()) };
    assert!(error.contains("full"), "{error}");
    assert_matches!(
        node.submitter.submit(command(3), Proposer::AnyLeader).await,
        Err(SubmitError::Unavailable(_))
    );
    assert!(node.reader.linearizable().await.is_err());
    assert!(!node.shared.leadership().here);
    let response =
        decode_response(node.serve(2, encode_request(&Request::ReadIndex)).await).expect("a frame");
    assert_matches!(response, Response::Refused(_));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_differs_from_the_majority_stops_serving() {
    let node = one(&Arc::default()).await;
    let (index, hash) = node.status().hash;
    let result = |hash| encode_request(&Request::MajorityHash { index, hash });
    node.serve(2, result(hash.0)).await;
    assert_eq!(node.status().health, Health::Healthy);
    node.serve(2, result(hash.0 ^ 1)).await;
    assert_matches!(node.status().health, Health::Diverged { .. }, "{:?}", node.status());
    assert!(node.reader.linearizable().await.is_err());
    assert_matches!(
        node.submitter.submit(command(3), Proposer::AnyLeader).await,
        Err(SubmitError::Unavailable(_))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_command_is_refused_before_it_is_proposed() {
    let node = one(&Arc::default()).await;
    let mut large = command(2);
    large.note = "x".repeat(crate::limits::COMMAND_BYTES_MAX + 1).into();
    assert_matches!(
        node.submitter.submit(large, Proposer::AnyLeader).await,
        Err(SubmitError::TooLarge(_))
    );
}

/// Members that call each other directly.
#[derive(Default)]
struct Members {
    members: parking_lot::Mutex<BTreeMap<u64, Arc<RaftNode>>>,
}

struct DirectTransport(u64, Arc<Members>);

impl Transport for DirectTransport {
    fn call(
        &self,
        to: &MemberInfo,
        _: crate::RequestClass,
        request: Bytes,
    ) -> futures::future::BoxFuture<'static, Result<Bytes, crate::rpc::transport::TransportError>>
    {
        let there = self.1.members.lock().get(&to.id).cloned();
        let from = self.0;
        Box::pin(async move {
            let there = there
                .ok_or_else(|| crate::rpc::transport::TransportError::Unreachable("down".into()))?;
            Ok(there.serve(from, request).await)
        })
    }
}

async fn join(members: &Arc<Members>, id: u64, disk: MemoryDisk) -> Arc<RaftNode> {
    let disk = Arc::new(disk);
    let log = store::log::Log::open(disk.clone(), store::log::Options::default()).expect("opens");
    let info = MemberInfo { id, name: format!("m{id}"), ..MemberInfo::default() };
    let node = RaftNode::start(Options {
        info,
        log,
        disk,
        checkpoints: None,
        index: None,
        transport: Arc::new(DirectTransport(id, members.clone())),
        raft_tasks: rt::Spawner::default(),
        tuning: Tuning::default(),
    })
    .await;
    let node = Arc::new(node.expect("starts"));
    members.members.lock().insert(id, node.clone());
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_joins_by_snapshot_and_restarts_from_its_checkpoint() {
    let members = Arc::new(Members::default());
    let first = join(&members, 1, MemoryDisk::default()).await;
    first.bootstrap().await.expect("founds");
    for id in 1..=40 {
        assert!(first.submitter.submit(command(id), Proposer::AnyLeader).await.is_ok());
    }
    // Raft purges the entries before the checkpoint, so a new member needs the snapshot.
    let applied = first.shared.applied.reached();
    first.checkpoint().await.expect("it is made");
    let waiting = first.raft.wait(Some(std::time::Duration::from_secs(5)));
    first.raft.trigger().purge_log(applied).await.expect("Raft runs");
    waiting.metrics(|metrics| metrics.purged.is_some(), "a purge").await.expect("it is done");
    let disk = MemoryDisk::default();
    let second = join(&members, 2, disk.clone()).await;
    first.change(MembershipChange::Add(second.info.clone())).await.expect("joins");
    let view = second.reader.linearizable().await.expect("reads");
    assert_eq!(view.hash(), first.shared.published.view().hash());
    assert!(
        disk.contents().keys().any(|name| name.starts_with("checkpoint-")),
        "{:?}",
        disk.contents().keys()
    );
    // The snapshot includes the outcomes, so a retry gets the first one.
    let again = second.submitter.submit(command(7), Proposer::AnyLeader).await;
    assert_matches!(again, Ok(Outcome::Done { .. }));
    let before = second.status();
    second.stop().await;
    members.members.lock().remove(&2);
    let second = join(&members, 2, disk).await;
    assert!(second.shared.applied.reached() >= applied, "it starts from the checkpoint");
    let view = second.reader.linearizable().await.expect("reads");
    assert!(view.revision() >= before.revision);
    assert_eq!(view.hash(), first.shared.published.view().hash());
    assert_eq!(second.shared.highest_member(), 2);
    let chain = |node: &RaftNode| node.log.store().reader().chain_at(view.index()).expect("reads");
    assert_eq!(chain(&first), chain(&second));
}

/// After its checkpoints are deleted, the member rebuilds the same state from the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_its_checkpoint_rebuilds_the_state_from_the_log() {
    let members = Arc::new(Members::default());
    let disk = MemoryDisk::default();
    let first = join(&members, 1, disk.clone()).await;
    first.bootstrap().await.expect("founds");
    for id in 1..=40 {
        assert!(first.submitter.submit(command(id), Proposer::AnyLeader).await.is_ok());
    }
    let applied = first.shared.applied.reached();
    first.checkpoint().await.expect("it is made");
    let waiting = first.raft.wait(Some(std::time::Duration::from_secs(5)));
    first.raft.trigger().purge_log(applied).await.expect("Raft runs");
    waiting.metrics(|metrics| metrics.purged.is_some(), "a purge").await.expect("it is done");
    let before = first.status();
    first.stop().await;
    members.members.lock().remove(&1);
    drop(first);
    let lost: Vec<String> =
        disk.contents().into_keys().filter(|name| name.starts_with("checkpoint-")).collect();
    assert!(!lost.is_empty(), "there was one");
    for name in lost {
        disk.remove(&name).expect("removes");
    }
    let again = join(&members, 1, disk).await;
    let view = again.reader.linearizable().await.expect("reads");
    assert_eq!((view.revision(), view.hash()), (before.revision, before.hash.1));
    let retry = again.submitter.submit(command(7), Proposer::AnyLeader).await;
    assert_matches!(retry, Ok(Outcome::Done { .. }), "a retry finds its first outcome: {retry:?}");
}
