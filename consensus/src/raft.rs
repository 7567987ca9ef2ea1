//! Starts openraft with log storage, state machine and network, starts the member's background
//! tasks, and reports its status.
pub(crate) mod entry;
pub(crate) mod flush;
pub(crate) mod log_storage;
pub(crate) mod network;
pub(crate) mod runtime;
pub(crate) mod state_machine;
pub(crate) mod timers;
pub(crate) mod types;
mod vote;

use crate::config::Tuning;
use crate::divergence;
use crate::divergence::marker;
use crate::history::entries::{LogLine, lines};
use crate::limits::{
    APPEND_ENTRIES_MAX, ELECTION_MS, HEARTBEAT_MS, MEMBERSHIP_WAIT_MAX, RETRY_PAUSE,
    SNAPSHOT_CHUNK_WAIT_MAX,
};
use crate::membership::{ChangeError, MembershipEntry, change, members_of};
use crate::raft::log_storage::LogStorage;
use crate::raft::network::Peers;
use crate::raft::state_machine::{Raft, SnapshotStore, StateMachine};
use crate::raft::types::{MemberInfo, Types};
use crate::read_index::{ReadIndexClient, Unavailable};
use crate::retention::RetentionTask;
use crate::rpc::codec::Request;
use crate::rpc::codec::{MembershipChange, Response};
use crate::rpc::server::RpcServer;
use crate::rpc::transport::Transport;
use crate::snapshot::checkpoint::{CheckpointStore, Checkpoints};
use crate::snapshot::rebuild::io_error;
use crate::state::{Health, Leadership, MemberState};
use crate::submit::Submitter;
use bytes::Bytes;
use model::revision::Revision;
use openraft::{Config, SnapshotPolicy};
use openraft_rt::{WatchReceiver, WatchSender};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use store::disk::Disk;
use store::history::History;
use store::log::error::LogError;
use store::view::StateHash;

/// The parts that a member needs to start.
pub struct Options {
    /// The member's identity. No other member may use its id, even after its removal.
    pub info: MemberInfo,
    /// The opened log, empty for a new member. Only this member may write to it.
    pub log: store::log::Log,
    /// The disk of the log. It also holds the checkpoints, unless `checkpoints` is set.
    pub disk: Arc<dyn Disk>,
    pub checkpoints: Option<Arc<dyn CheckpointStore>>,
    /// The transport to the other members.
    pub transport: Arc<dyn Transport>,
    /// Only simulations and tests change these values, except for the retention policy.
    pub tuning: Tuning,
}

/// The reason why a member does not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartError {
    /// Its log cannot be opened.
    Log(String),
    /// Durable data is lost. The member must not continue from this log.
    Lost(String),
    /// The member's state differs from the majority's. It must not serve again.
    Diverged(String),
    /// Raft refuses to start from this log.
    Raft(String),
}

impl std::fmt::Display for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Log(error) => write!(f, "the member's log cannot be opened: {error}"),
            Self::Lost(error) => f.write_str(error),
            Self::Diverged(error) => {
                write!(
                    f,
                    "this member's state was found to differ from the other members' {error}: it \
                     must not serve again"
                )
            }
            Self::Raft(error) => write!(f, "the member cannot start from its log: {error}"),
        }
    }
}

impl std::error::Error for StartError {}

/// A member's role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    /// The member has no vote: it is catching up, or has not joined yet.
    Learner,
    Stopped,
}

/// A member's role, progress and health.
#[derive(Clone, Debug)]
pub struct Status {
    pub id: u64,
    pub name: String,
    pub role: Role,
    pub term: u64,
    pub leader: Option<u64>,
    /// The last index in its log.
    pub last: u64,
    /// The log index that its view has reached.
    pub applied: u64,
    pub revision: Revision,
    /// A log index and the state hash there, the same on every member.
    pub hash: (u64, StateHash),
    pub health: Health,
}

/// The parts of a running member.
pub(crate) struct RaftNode {
    info: MemberInfo,
    pub(crate) shared: Arc<MemberState>,
    raft: Raft,
    log: LogStorage,
    snapshots: SnapshotStore,
    peers: Peers,
    pub(crate) submitter: Submitter,
    pub(crate) reader: ReadIndexClient,
    server: RpcServer,
}

/// openraft's settings. Leader restore stays off: with it, a leader that lost its unsynced tail
/// numbers new entries with ids that followers already hold, and members diverge without a sign.
pub(crate) fn config(tuning: &Tuning) -> Config {
    Config {
        cluster_name: "rutter".into(),
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: ELECTION_MS.0,
        election_timeout_max: ELECTION_MS.1,
        max_payload_entries: APPEND_ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(tuning.checkpoint_entries),
        max_in_snapshot_log_to_keep: tuning.entries_behind,
        install_snapshot_timeout: u64::try_from(SNAPSHOT_CHUNK_WAIT_MAX.as_millis())
            .unwrap_or(u64::MAX),
        enable_leader_restore: Some(false),
        enable_pre_vote: Some(true),
        // If a follower's disk lost acknowledged entries, the leader sends them again. Stopping the
        // leader would not help, because the next leader does not know what was acknowledged.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}

impl RaftNode {
    pub(crate) async fn start(options: Options) -> Result<Self, StartError> {
        let Options { info, log, disk, checkpoints, transport, tuning } = options;
        if let Some(error) =
            marker::read(&*disk).map_err(|error| StartError::Log(error.to_string()))?
        {
            return Err(StartError::Diverged(error));
        }
        let history = History::open(log.reader().clone()).map_err(io_error).map_err(start_error)?;
        let shared = Arc::new(
            MemberState::new(history.clone(), disk.clone(), tuning.ring_events).of(info.id),
        );
        let snapshots = SnapshotStore::new(
            Checkpoints::new(disk, checkpoints),
            log.clone(),
            history.clone(),
            tuning,
        );
        let machine = StateMachine::open(shared.clone(), snapshots.clone()).map_err(start_error)?;
        let inner = log.clone();
        let log = LogStorage::new(log, snapshots.clone(), tuning, shared.clone());
        let config =
            config(&tuning).validate().map_err(|error| StartError::Raft(error.to_string()))?;
        let peers = Peers::new(transport, shared.clone(), tuning.snapshot_part_bytes);
        let raft = Raft::new(info.id, Arc::new(config), peers.clone(), log.clone(), machine).await;
        let raft = raft.map_err(|error| match shared.health() {
            Health::Damaged(error) => StartError::Lost(error),
            _ => StartError::Raft(error.to_string()),
        })?;
        // Raft answers this call after it has published its metrics, so the membership is known
        // afterwards.
        raft.is_initialized().await.map_err(|error| StartError::Raft(error.to_string()))?;
        let submitter = Submitter::start(info.id, shared.clone(), raft.clone(), peers.clone());
        let reader = ReadIndexClient::start(info.id, shared.clone(), raft.clone(), peers.clone());
        rt::spawn(
            "leadership",
            track_leadership(info.id, shared.clone(), raft.clone(), peers.clone()),
        );
        let tick_pause = timers::TickPause::default();
        rt::spawn("timers", timers::run(raft.clone(), tick_pause.clone()));
        rt::spawn("health", stop_when_unhealthy(shared.clone(), raft.clone()));
        rt::spawn("compare", divergence::run(info.id, shared.clone(), raft.clone(), peers.clone()));
        let retention = RetentionTask {
            shared: shared.clone(),
            raft: raft.clone(),
            log: inner,
            history,
            snapshots: snapshots.clone(),
            keep: tuning.keep,
            entries_behind: tuning.entries_behind,
        };
        rt::spawn("keep", retention.run());
        let server = RpcServer {
            shared: shared.clone(),
            raft: raft.clone(),
            submitter: submitter.clone(),
            reader: reader.clone(),
            streams: Arc::default(),
            incoming: Arc::default(),
            tick_pause,
        };
        Ok(Self { info, shared, raft, log, snapshots, peers, submitter, reader, server })
    }

    /// Creates a cluster with this member as its only voter. Does nothing if the log already
    /// belongs to a cluster.
    pub(crate) async fn bootstrap(&self) -> Result<(), ChangeError> {
        let unknown = |error: String| ChangeError::Unknown(error);
        if self.raft.is_initialized().await.map_err(|error| unknown(error.to_string()))? {
            return Ok(());
        }
        let members = BTreeMap::from([(self.info.id, self.info.clone())]);
        self.raft.initialize(members).await.map_err(|error| unknown(error.to_string()))
    }

    pub(crate) async fn serve(&self, from: u64, frame: Bytes) -> Bytes {
        self.server.serve(from, frame).await
    }

    pub(crate) fn id(&self) -> u64 {
        self.info.id
    }

    pub(crate) fn members(&self) -> Vec<MembershipEntry> {
        members_of(self.raft.metrics().borrow_watched().membership_config.membership())
    }

    /// Carries out a membership change, or forwards it to the leader.
    pub(crate) async fn change(&self, wanted: MembershipChange) -> Result<u64, ChangeError> {
        let deadline = rt::now().after(MEMBERSHIP_WAIT_MAX);
        let mut leaderships = self.shared.leaderships();
        loop {
            let lead = *leaderships.borrow_and_update();
            if let Some(reason) = self.shared.unhealthy_reason() {
                return Err(ChangeError::Unavailable(reason));
            }
            let left = deadline.since(rt::now());
            let error = match lead.leader {
                _ if lead.here => match change(&self.raft, &self.shared, wanted.clone()).await {
                    Err(ChangeError::Unavailable(error)) => error,
                    done => return done,
                },
                None => "there is no leader".to_owned(),
                Some(leader) if leader == self.info.id => "the leader is not ready yet".to_owned(),
                Some(leader) => {
                    match self.peers.call_id(leader, &Request::Change(wanted.clone()), left).await {
                        Ok(Response::Changed { id }) => return Ok(id),
                        Ok(Response::Refused(error)) => return Err(ChangeError::Refused(error)),
                        Ok(Response::NotAccepted(error)) => error,
                        Ok(Response::Removed) => {
                            return Err(ChangeError::Unavailable("this member was removed".into()));
                        }
                        Ok(Response::Unknown(error)) => return Err(ChangeError::Unknown(error)),
                        Ok(_) => {
                            return Err(ChangeError::Unknown(
                                "the leader sent an unexpected response".into(),
                            ));
                        }
                        Err(error) if error.delivered() => {
                            return Err(ChangeError::Unknown(error.to_string()));
                        }
                        Err(error) => error.to_string(),
                    }
                }
            };
            let left = deadline.since(rt::now());
            if left.is_zero() {
                return Err(ChangeError::Unavailable(error));
            }
            let _ = rt::timeout(left.min(RETRY_PAUSE), leaderships.changed()).await;
        }
    }

    pub(crate) fn status(&self) -> Status {
        let (role, term, leader) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let role = match metrics.state {
                openraft::ServerState::Leader => Role::Leader,
                openraft::ServerState::Follower => Role::Follower,
                openraft::ServerState::Candidate => Role::Candidate,
                openraft::ServerState::Learner => Role::Learner,
                openraft::ServerState::Shutdown => Role::Stopped,
            };
            (role, metrics.current_term, metrics.current_leader)
        };
        let view = self.shared.published.view();
        let newest = self.shared.hashes.lock().unwrap_or_else(PoisonError::into_inner).newest();
        Status {
            id: self.info.id,
            name: self.info.name.clone(),
            role,
            term,
            leader,
            last: self.log.last().map_or(0, |last| last.index),
            applied: self.shared.applied.reached(),
            revision: view.revision(),
            hash: newest.unwrap_or((view.index(), view.hash())),
            health: self.shared.health(),
        }
    }

    /// The revision and the state hash after the entry at `index`, if that is one of the newest.
    pub(crate) fn state_at(&self, index: u64) -> Option<(Revision, StateHash)> {
        self.shared.hashes.lock().unwrap_or_else(PoisonError::into_inner).state_at(index)
    }

    /// Returns at most `LOG_LINES_MAX` entries from index `from` to `to` inclusive, including those
    /// that Raft has purged.
    pub(crate) fn log(&self, from: u64, to: u64) -> Result<Vec<LogLine>, Unavailable> {
        lines(self.log.store().reader(), from, to).map_err(|error| {
            self.shared.check_damage(&error);
            Unavailable(error.to_string())
        })
    }

    /// Writes a checkpoint of the applied state and waits until it is durable.
    pub(crate) async fn checkpoint(&self) -> Result<(), Unavailable> {
        let unavailable = |error: &dyn std::fmt::Display| Unavailable(error.to_string());
        let applied = self.shared.applied.reached();
        self.snapshots.request_checkpoint();
        self.raft.trigger().snapshot().await.map_err(|error| unavailable(&error))?;
        let made = self.raft.wait(Some(MEMBERSHIP_WAIT_MAX));
        let done = |metrics: &openraft::RaftMetrics<Types>| {
            metrics.snapshot.is_some_and(|made| made.index >= applied)
        };
        made.metrics(done, "a checkpoint").await.map(|_| ()).map_err(|error| unavailable(&error))
    }

    pub(crate) async fn stop(&self) {
        self.shared.mark_stopped();
        // Raft may have stopped already.
        let _ = self.raft.shutdown().await;
    }
}

/// Separates lost data from other errors, because an operator must treat them differently.
fn start_error(error: std::io::Error) -> StartError {
    let log = error.get_ref().and_then(|error| error.downcast_ref::<LogError>());
    let lost = log.map_or(error.kind() == std::io::ErrorKind::NotFound, LogError::lost);
    if lost { StartError::Lost(error.to_string()) } else { StartError::Log(error.to_string()) }
}

/// Copies the current leader and the membership from Raft's metrics, until Raft stops.
async fn track_leadership(me: u64, shared: Arc<MemberState>, raft: Raft, peers: Peers) {
    let mut metrics = raft.server_metrics();
    let mut applied_term = shared.applied_term.subscribe();
    loop {
        let now = {
            let metrics = metrics.borrow_and_update();
            peers.set_members(metrics.membership_config.membership());
            let term = metrics.vote.leader_id.term;
            let leads = metrics.state.is_leader() && metrics.current_leader == Some(me);
            let caught_up = *applied_term.borrow_and_update() == term;
            Leadership {
                term,
                leader: metrics.current_leader,
                here: leads && caught_up && shared.unhealthy_reason().is_none(),
            }
        };
        if now.leader != shared.leadership().leader {
            match now.leader {
                Some(leader_id) => {
                    tracing::info!(leader_id, term = now.term, "the cluster has a new leader")
                }
                None => tracing::info!(
                    term = now.term,
                    "no leader is known; writes wait for an election"
                ),
            }
        }
        shared.leadership.send_if_different(now);
        let changed = Box::pin(metrics.changed());
        let applied = Box::pin(applied_term.changed());
        if let futures::future::Either::Left((Err(_), _)) =
            futures::future::select(changed, applied).await
        {
            break;
        }
    }
    let end = raft.metrics().borrow_watched().running_state.clone();
    shared.leadership.send_if_modified(|leadership| {
        (leadership.leader, leadership.here) = (None, false);
        true
    });
    shared.mark_unhealthy(Health::Stopped(
        end.err().map_or_else(|| "Raft ended".to_owned(), |error| error.to_string()),
    ));
}

/// Stops Raft when the member becomes unhealthy, because it must then neither vote nor acknowledge
/// entries.
async fn stop_when_unhealthy(shared: Arc<MemberState>, raft: Raft) {
    let mut health_changes = shared.health_changes();
    while *health_changes.borrow_and_update() == Health::Healthy {
        if health_changes.changed().await.is_err() {
            return;
        }
    }
    // Raft may have stopped already.
    let _ = raft.shutdown().await;
}

#[cfg(test)]
mod tests;
