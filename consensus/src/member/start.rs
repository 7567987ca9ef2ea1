//! Starts openraft with its log storage, state machine and network, and the member's background
//! tasks.
use crate::config::Tuning;
use crate::history::fetch::Fetcher;
use crate::history::indexing;
use crate::history::maintenance::{Maintenance, Schedule};
use crate::limits::{APPEND_ENTRIES_MAX, HEARTBEAT_MS, LEADER_LEASE_MIN, SNAPSHOT_CHUNK_WAIT_MAX};
use crate::member::disk_alarm::AlarmTask;
use crate::member::raft_node::RaftNode;
use crate::member::rpc_server::RpcServer;
use crate::member::{divergence, freshness_check, raft_metrics, service_check, storage_metrics};
use crate::raft::elections::Elections;
use crate::raft::log_storage::LogStorage;
use crate::raft::network::Peers;
use crate::raft::role::{self, RoleWatch};
use crate::raft::state_machine::{Raft, SnapshotStore, StateMachine};
use crate::read_index::ReadIndexClient;
use crate::retention::RetentionTask;
use crate::rpc::transport::Transport;
use crate::snapshot::checkpoint::{CheckpointStore, Checkpoints};
use crate::snapshot::rebuild::io_error;
use crate::state::divergence_marker;
use crate::state::freshness::FreshnessTracker;
use crate::state::{Health, Leadership, MemberState};
use crate::submit::Submitter;
use crate::types::MemberInfo;
use futures::FutureExt as _;
use openraft::{Config, SnapshotPolicy};
use openraft_rt::{WatchReceiver, WatchSender};
use rt::IgnoreError as _;
use std::sync::Arc;
use store::disk::Disk;
use store::history::History;
use store::history::index::IndexStore;
use store::log::error::LogError;

/// The parts that a member needs to start.
#[derive(Clone)]
pub struct Options {
    /// The member's identity. No other member may use its id, even after its removal.
    pub info: MemberInfo,
    /// The opened log, empty for a new member. Only this member may write to it.
    pub log: store::log::Log,
    /// The disk of the log. It also holds the checkpoints, unless `checkpoints` is set.
    pub disk: Arc<dyn Disk>,
    /// A store that keeps the checkpoints instead of files on `disk`.
    pub checkpoints: Option<Arc<dyn CheckpointStore>>,
    /// The store of the history index. Without one, each read of the past folds the log.
    pub index: Option<Arc<dyn IndexStore>>,
    /// The transport to the other members.
    pub transport: Arc<dyn Transport>,
    /// Runs Raft and its heartbeats, and no work that takes long.
    pub raft_tasks: rt::Spawner,
    /// Only simulations and tests change these values, except for the retention policy and the
    /// election timeout.
    pub tuning: Tuning,
}

/// The reason why a member does not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// Its log cannot be opened.
    #[error("the member's log cannot be opened: {0}")]
    Log(String),
    /// Durable data is lost. The member must not continue from this log.
    #[error("{0}")]
    Lost(String),
    /// The member's state differs from the majority's. It must not serve again.
    #[error(
        "this member's state was found to differ from the other members' {0}: it must not serve \
         again"
    )]
    Diverged(String),
    /// The cluster has a format that this program cannot read.
    #[error("{0}")]
    Outdated(String),
    /// Raft refuses to start from this log.
    #[error("the member cannot start from its log: {0}")]
    Raft(String),
}

/// openraft's settings. Its election timeouts are only the leader's lease: see `Elections`.
pub(crate) fn config(tuning: &Tuning) -> Config {
    let lease_ms = LEADER_LEASE_MIN.max(2 * tuning.election_timeout).as_millis() as u64;
    Config {
        cluster_name: "rutter".into(),
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: lease_ms * 3 / 4,
        election_timeout_max: lease_ms,
        quorum_loss_probe_interval: Some(2 * lease_ms),
        enable_elect: false,
        // A read must not trust a lease, because followers end theirs early.
        enable_local_lease_read: Some(false),
        max_payload_entries: APPEND_ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(tuning.checkpoint_entries),
        max_in_snapshot_log_to_keep: tuning.entries_behind,
        install_snapshot_timeout: u64::try_from(SNAPSHOT_CHUNK_WAIT_MAX.as_millis())
            .unwrap_or(u64::MAX),
        // A restarted leader would campaign without a pre-vote.
        enable_leader_restore: Some(false),
        enable_pre_vote: Some(true),
        // If a follower's disk lost acknowledged entries, the leader sends them again. Stopping the
        // leader would not help, because the next leader does not know what was acknowledged.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}

/// Starts the linearizable reads, and the tasks that check with them whether the member serves.
fn start_reads(
    shared: &Arc<MemberState>,
    raft: &Raft,
    peers: &Peers,
    tuning: &Tuning,
) -> ReadIndexClient {
    let freshness = Arc::new(FreshnessTracker::new(tuning.election_timeout));
    rt::spawn("freshness", freshness_check::run(shared.clone(), raft.clone(), freshness.clone()));
    let reader =
        ReadIndexClient::start(shared.me, shared.clone(), raft.clone(), peers.clone(), freshness);
    let checking = service_check::run(shared.clone(), reader.clone(), peers.clone(), raft.clone());
    rt::spawn("service", checking);
    reader
}

impl RaftNode {
    /// Starts a member from its log: restores the state, starts Raft on it, and then starts the
    /// tasks that need Raft's handle.
    ///
    /// A member that is known to have diverged, or whose state has an unknown format, is refused
    /// before Raft runs, so it never votes.
    pub(crate) async fn start(options: Options) -> Result<Self, StartError> {
        let Options { info, log, disk, checkpoints, index, transport, raft_tasks, tuning } =
            options;
        check_divergence_marker(&*disk)?;

        // Restore the state from the newest checkpoint. The index is attached first, because
        // earlier clones of the history would lack it.
        let mut history =
            History::open(log.reader().clone()).map_err(io_error).map_err(start_error)?;
        let indexer = index.map(|store| history.attach_index(store));
        let shared = Arc::new(
            MemberState::new(history.clone(), disk.clone(), tuning.ring_events)
                .of(info.id)
                .limited_by(tuning.limits),
        );
        let snapshots =
            SnapshotStore::new(Checkpoints::new(disk, checkpoints), log.clone(), history, tuning);
        let machine = StateMachine::open(shared.clone(), snapshots.clone()).map_err(start_error)?;
        if let Health::Outdated(error) = shared.health() {
            return Err(StartError::Outdated(error));
        }

        // Give openraft its storage, its network and its state machine.
        let inner = log.clone();
        let log = LogStorage::new(log, snapshots.clone(), tuning, shared.clone());
        let config =
            config(&tuning).validate().map_err(|error| StartError::Raft(error.to_string()))?;
        let peers = Peers::new(transport, shared.clone(), tuning.snapshot_part_bytes);
        let raft = Raft::new(info.id, Arc::new(config), peers.clone(), log.clone(), machine);

        // openraft starts its tasks on the runtime of this call. That must be Raft's own thread, so
        // that load on the member delays no heartbeat.
        let raft = raft_tasks.spawn("raft start", raft).await;
        let raft = raft.map_err(|_| StartError::Raft("Raft's thread has stopped".into()))?;
        let raft = raft.map_err(|error| raft_error(&shared, &error))?;
        // Raft answers this call after it has published its metrics, so the membership is known
        // afterwards.
        raft.is_initialized().await.map_err(|error| StartError::Raft(error.to_string()))?;

        // Start the paths of writes and reads, and the tasks that follow and elect the leader.
        let submitter = Submitter::start(info.id, shared.clone(), raft.clone(), peers.clone());
        let reader = start_reads(&shared, &raft, &peers, &tuning);
        let role = role::watch(&raft, &raft_tasks);
        rt::spawn(
            "leadership",
            track_leadership(shared.clone(), raft.clone(), role.clone(), peers.clone()),
        );
        let elections = Elections::new(raft.clone(), role.clone(), tuning.election_timeout);
        raft_tasks.spawn("elections", elections.clone().run());
        let finishing = crate::membership::finish_interrupted_changes(raft.clone(), role.clone());
        rt::spawn("joint membership", finishing);

        // Start the tasks that look after the member's health and its files.
        rt::spawn("health", stop_when_unhealthy(shared.clone(), raft.clone()));
        let comparing = divergence::run(info.id, shared.clone(), raft.clone(), peers.clone());
        rt::spawn("compare states", comparing);
        if let Some(indexer) = indexer {
            rt::spawn("history index", indexing::run(shared.clone(), indexer));
        }
        let _metrics = [
            raft_metrics::register(info.id, &shared, &raft, &inner),
            start_storage_tasks(info.id, &shared, &raft, &peers, &snapshots).await,
        ];

        // The server passes the requests of other members to these parts.
        let server = RpcServer {
            shared: shared.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            submitter: submitter.clone(),
            reader: reader.clone(),
            streams: Arc::default(),
            incoming: Arc::default(),
            elections,
            log: inner,
            part_bytes: tuning.snapshot_part_bytes,
        };
        Ok(Self {
            info,
            shared,
            raft,
            role,
            log,
            snapshots,
            peers,
            submitter,
            reader,
            server,
            _metrics,
        })
    }
}

/// Starts retention, maintenance and the alarm for a full disk, and registers their metrics.
async fn start_storage_tasks(
    me: u64,
    shared: &Arc<MemberState>,
    raft: &Raft,
    peers: &Peers,
    snapshots: &SnapshotStore,
) -> rt::monitor::Registration {
    let SnapshotStore { log, history, tuning, .. } = snapshots.clone();
    shared.measure_disk(&log).await;
    let metrics = storage_metrics::register(shared, &log, snapshots);
    let maintenance = Maintenance {
        me,
        shared: shared.clone(),
        raft: raft.clone(),
        log: log.clone(),
        history: history.clone(),
        snapshots: snapshots.clone(),
        tuning,
        fetcher: Fetcher::new(peers.clone(), log.clone(), history),
        schedule: Schedule::new(&tuning),
    };
    rt::spawn("retention", RetentionTask::new(&maintenance).run(maintenance));

    let shared = shared.clone();
    let raft = raft.clone();
    let peers = peers.clone();
    rt::spawn("disk alarm", AlarmTask { me, shared, raft, peers, log }.run());
    metrics
}

fn check_divergence_marker(disk: &dyn Disk) -> Result<(), StartError> {
    let marker =
        divergence_marker::read(disk).map_err(|error| StartError::Log(error.to_string()))?;
    marker.map_or(Ok(()), |error| Err(StartError::Diverged(error)))
}

/// Explains why Raft did not start. The member's health has the exact cause if the log or the state
/// machine has failed.
fn raft_error(shared: &MemberState, error: &dyn std::fmt::Display) -> StartError {
    match shared.health() {
        Health::Damaged(error) => StartError::Lost(error),
        Health::Outdated(error) => StartError::Outdated(error),
        _ => StartError::Raft(error.to_string()),
    }
}

/// Separates lost data from other errors, because an operator must treat them differently.
fn start_error(error: std::io::Error) -> StartError {
    let log = error.get_ref().and_then(|error| error.downcast_ref::<LogError>());
    let lost = log.map_or(error.kind() == std::io::ErrorKind::NotFound, LogError::lost);
    if lost { StartError::Lost(error.to_string()) } else { StartError::Log(error.to_string()) }
}

/// Copies the current leader and the membership from Raft's metrics, until Raft stops.
///
/// This member counts as leading (`here`) only after it has applied an entry of its own term.
/// Before that, its view may lack writes that an earlier leader has acknowledged. So the task wakes
/// both for a new role and for a new applied term.
async fn track_leadership(
    shared: Arc<MemberState>,
    raft: Raft,
    mut metrics: RoleWatch,
    peers: Peers,
) {
    let mut applied_term = shared.applied_term.subscribe();
    loop {
        let now = {
            let metrics = metrics.borrow_and_update();
            peers.set_members(metrics.membership_config.membership());
            let term = metrics.vote.leader_id.term;
            let leads = metrics.state.is_leader() && metrics.current_leader == Some(shared.me);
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
                    shared.metrics.leader_changes.add(1);
                    tracing::info!(leader_id, term = now.term, "the cluster has a new leader")
                }
                None => tracing::info!(
                    term = now.term,
                    "no leader is known; writes wait for an election"
                ),
            }
        }
        shared.leadership.send_if_different(now);

        // Wait for either change. The race yields true only if Raft has stopped.
        let raft_stopped = metrics.changed().map(|changed| changed.is_err());
        if rt::race(raft_stopped, applied_term.changed().map(|_| false)).await {
            break;
        }
    }

    // Raft has stopped, so the view will never advance again. The member must neither name a leader
    // nor serve clients.
    let end = raft.metrics().borrow_watched().running_state.clone();
    shared.leadership.send_if_modified(|leadership| {
        leadership.leader = None;
        leadership.here = false;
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
    raft.shutdown().await.ignore_error("Raft may have stopped already");
}
