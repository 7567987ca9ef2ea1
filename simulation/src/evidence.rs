//! The data that a run collects for the invariants: logs, API calls, watches, container runs, and
//! the result of the recovery phase.
//!
//! The evidence has two sides. One is what clients, watchers and machines have experienced. The
//! other is the committed log, which is applied once more after the run, and so gives the true
//! state at each revision. Most invariants examine that history, or compare the first side with it.
pub mod api_calls;
pub(crate) mod autoscaling;
pub mod commands;
pub mod counterexample;
pub(crate) mod counters;
pub mod incidents;
pub mod log;
pub mod log_calls;
pub mod member_logs;
pub(crate) mod placement;
pub(crate) mod pods;
mod recovery;
pub(crate) mod repairs;
pub(crate) mod scheduling;
pub mod storage;
pub mod versions;
pub mod violation;

use crate::adapters::cloud::CloudHistory;
use crate::adapters::machine::ContainerRun;
use crate::adapters::volume_plugin::MountEvent;
use crate::adapters::volumes::VolumeUse;
use crate::evidence::api_calls::ApiCall;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::log::LogEvidence;
use crate::scenario::size::Size;
use crate::world::clock::{Nanos, Timed};
use model::revision::{Millis, Revision};
use model::watch_event::WatchEvent;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// The process name under which the start and the end of the fault phase are recorded.
pub const FAULT_PHASE: &str = "faults";

/// Returns how long a converged cluster is observed, to check that it writes nothing. Without
/// controllers, this only gives the watchers time to catch up.
pub(crate) fn idle_period(size: Size) -> Duration {
    Duration::from_secs(if size.members_only() { 8 } else { 60 })
}

/// One watch of the API, over all its connections.
#[derive(Clone, Debug, Default)]
pub struct ApiWatch {
    pub resource: &'static str,
    /// Only objects with this label.
    pub label: Option<(&'static str, &'static str)>,
    /// Only objects of this namespace.
    pub namespace: Option<&'static str>,
    /// The revision after which the watch started.
    pub from: u64,
    pub seen: Vec<Timed<ReceivedEvent>>,
    pub connections: u32,
    /// The last revision received, in an event or a bookmark, when the client closed the watch.
    /// `None` if it stayed open.
    pub left: Option<u64>,
    /// When the watch ended with 410 Gone, if it did.
    pub expired_at: Option<Nanos>,
}

/// One event as a client read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedEvent {
    /// The type of the event: `ADDED`, `MODIFIED` or `DELETED`.
    pub what: String,
    pub uid: String,
    pub revision: u64,
}

/// Watches that several tasks write to.
#[derive(Clone, Default)]
pub struct ApiWatches(Arc<Mutex<Vec<ApiWatch>>>);

impl ApiWatches {
    /// Adds a watch and returns its index.
    pub fn begin(&self, watched: ApiWatch) -> usize {
        let mut all = self.lock();
        all.push(watched);
        all.len() - 1
    }

    /// Reads or changes the watches.
    pub fn with<T>(&self, body: impl FnOnce(&mut Vec<ApiWatch>) -> T) -> T {
        body(&mut self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<ApiWatch>> {
        self.0.lock()
    }
}

/// A process started, stopped or changed its Raft role.
#[derive(Clone, Debug)]
pub struct ProcessEvent {
    pub time: Nanos,
    /// The name of the process, such as `m1` or `n2`, or [`FAULT_PHASE`].
    pub process: String,
    pub what: Transition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transition {
    Up,
    Down,
    /// The member became leader in this term.
    Leads(u64),
    Follows,
}

/// What the invariant `recovery` judges.
#[derive(Clone, Debug, Default)]
pub struct RecoveryEvidence {
    pub time: Nanos,
    /// The number of recoveries. The other fields describe the last one.
    pub count: u64,
    /// The highest generation of the earlier ones.
    pub generation_before: u64,
    pub generation: u64,
    pub floor: u64,
    /// The highest revision that a member had published before the recovery.
    pub revision_before: u64,
    /// The revisions after the recovered state that the cluster had published.
    pub revisions_lost: u64,
    /// The watches that began at a revision from before the recovery.
    pub old_watches: Vec<ApiWatch>,
    /// The container runs that lost changes may have caused. They are not in `Evidence::lives`.
    pub lost_runs: Vec<ContainerRun>,
    /// The generations that each node had saved, in the order in which they were observed.
    pub saved_generations: Vec<(String, Vec<Timed<u64>>)>,
    /// The former members that were told of their removal, and those that still run.
    pub removed: u64,
    pub not_removed: Vec<String>,
}

/// What the invariant `service` judges. It is empty if no fault was permanent.
#[derive(Clone, Debug, Default)]
pub struct ServiceEvidence {
    /// The first request or check that failed during the permanent faults.
    pub error: Option<Timed<String>>,
    /// The nodes that no fault touches after the revision `from`.
    pub healthy_nodes: BTreeSet<String>,
    pub from: Revision,
}

/// What the frames between nodes and members have shown.
#[derive(Clone, Debug, Default)]
pub struct SessionEvidence {
    pub starts: Vec<SessionStart>,
    pub heard: Vec<HeardNode>,
}

/// The first `revision` that an agent got in a session, and the newest that it had `before`.
#[derive(Clone, Debug)]
pub struct SessionStart {
    pub time: Nanos,
    pub node: String,
    pub before: u64,
    pub revision: u64,
}

/// A member heard the node all the time while it applied these revisions.
#[derive(Clone, Debug)]
pub struct HeardNode {
    pub node: String,
    pub after: Revision,
    pub until: Revision,
}

/// A member served a request although its view was too old.
#[derive(Clone, Debug)]
pub struct StaleService {
    pub time: Nanos,
    pub member: String,
    pub path: String,
    /// The revision that another member had published `seconds` earlier.
    pub missing: Revision,
    pub seconds: u64,
}

/// What a running container has found at one moment after the faults.
#[derive(Clone, Debug, Default)]
pub struct PodCare {
    pub time: Nanos,
    /// The pod's `namespace/name`.
    pub pod: String,
    /// How long the container had run.
    pub age: Duration,
    pub has_valid_token: bool,
    pub has_current_files: bool,
    pub was_probed: bool,
}

/// All that the invariants know about one run.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    pub members: LogEvidence,
    /// The commands that changed something, in log order.
    pub commands: Vec<AppliedCommand>,
    pub watches: Vec<ApiWatch>,
    /// Some member has short retention or damaged history, or started from a snapshot, so a watch
    /// may expire.
    pub watches_may_expire: bool,
    /// A fault has moved a clock, so the log's time may go back.
    pub clocks_were_wrong: bool,
    /// A fault has moved a clock, or has replaced the key that signs tokens.
    pub tokens_may_expire: bool,
    /// A fault shuts the machine of a node down in order.
    pub has_shutdowns: bool,
    /// A fault or a rare branch may delay a call to the cloud, or the view from which it is made.
    pub cloud_calls_may_be_late: bool,
    pub stale_services: Vec<StaleService>,
    /// The answered API calls, ordered by the time of the response.
    pub api_calls: Vec<ApiCall>,
    pub lives: Vec<ContainerRun>,
    /// For each node, what its pods found in their PersistentVolumes.
    pub volume_uses: Vec<(String, Vec<VolumeUse>)>,
    pub mounts: Vec<MountEvent>,
    pub storage: storage::StorageEvidence,
    /// What has happened in the cloud; `None` if the scenario has none.
    pub cloud: Option<CloudHistory>,
    /// The changes of all processes, and also the start (`Up`) and the end (`Down`) of the fault
    /// phase.
    pub process_events: Vec<ProcessEvent>,
    /// The reason why the cluster did not converge in time, and since when that reason has held.
    pub convergence_error: Option<Timed<String>>,
    /// The commands that were written after the cluster had converged.
    pub idle_writes: Vec<Counterexample>,
    /// A decision that the leader has not made, although it had a minute without faults.
    pub missed_work: Option<Timed<String>>,
    /// The first member that called itself healthy during a long stall.
    pub hidden_stall: Option<Timed<String>>,
    /// The first leader that left a change of the voters half done, although it could commit.
    pub kept_joint_membership: Option<Timed<String>>,
    /// When the only member worked on write requests. `None` if that is not known on the log's
    /// clock.
    pub write_periods: Option<Vec<RangeInclusive<Millis>>>,
    pub service: ServiceEvidence,
    pub sessions: SessionEvidence,
    pub versions: versions::Versions,
    /// Statements about timers after the fault `wrong-clocks`, each with its truth.
    pub timers: Vec<(&'static str, Timed<bool>)>,
    pub pod_care: Vec<PodCare>,
    /// The number of workload requests that got a response.
    pub answered: u64,
    pub unanswered: u64,
    /// The facts about the last recovery; `None` if the cluster was not recovered.
    pub recovery: Option<RecoveryEvidence>,
    /// The members that have given way to the copy of a drill.
    pub stopped_by_copies: Vec<Timed<String>>,
}

impl Evidence {
    /// Calls `check` for each change that the controller with this name has made, in order.
    pub(crate) fn check_changes_by(
        &self,
        controller: &str,
        mut check: impl FnMut(&AppliedCommand, &WatchEvent) -> Result<(), String>,
    ) -> Result<(), Counterexample> {
        let actor = format!("system:controller:{controller}");
        for command in self.commands.iter().filter(|command| *command.actor == actor) {
            for event in &command.changes {
                check(command, event).at_revision(event.revision)?;
            }
        }
        Ok(())
    }

    /// Whether `event` certainly happened less than `seconds` after the timestamp `start`. That is
    /// never certain if a fault has moved a clock.
    pub(crate) fn is_early(&self, event: &WatchEvent, start: &Value, seconds: u64) -> bool {
        let Some(start) = start.as_str().and_then(Millis::parse) else { return false };
        !self.clocks_were_wrong && event.time < start + Duration::from_secs(seconds)
    }

    /// Returns when the fault phase began, or `None` if the run did not get that far.
    pub(crate) fn faults_began(&self) -> Option<Nanos> {
        let mut events = self.process_events.iter();
        let start =
            events.find(|event| event.process == FAULT_PHASE && event.what == Transition::Up);
        start.map(|event| event.time)
    }
}
