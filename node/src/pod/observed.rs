//! The observed state of one pod on this node, which is the input of plan and status. Plain data.
use super::action_key::ActionKey;
use super::eviction::{DataRemoval, Eviction};
use super::probe::{self, Probes};
use super::resources::Limits;
use super::spec::Container;
use super::timestamps::Timestamps;
use model::revision::Millis;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A pod's sandboxes, containers, probe results and running actions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observed {
    /// The newest sandbox.
    pub sandbox: Option<ObservedSandbox>,
    /// Older sandboxes whose containers have all been removed.
    pub empty_sandboxes: Vec<String>,
    /// The runs of each container, oldest first, over all sandboxes of the pod.
    pub containers: BTreeMap<String, Vec<ContainerRun>>,
    /// By container: the state of its image for the next start.
    pub images: BTreeMap<String, ImageState>,
    pub volumes_ready: bool,
    /// The pod has volumes, and this agent has not released them since their last setup.
    pub may_have_volumes: bool,
    /// A plug-in may have mounted a volume for the pod, or has given it a device.
    pub uses_plugins: bool,
    pub failures: BTreeMap<ActionKey, Failure>,
    /// The probe states of each container's newest run.
    pub probes: BTreeMap<String, Probes>,
    /// Running actions.
    pub busy: BTreeSet<ActionKey>,
    /// The reason and message of a resize that does not fit. The old resources apply until it does.
    pub resize_pending: Option<(&'static str, String)>,
    /// The time at which termination and its grace period began.
    pub terminating_since: Option<Millis>,
    /// Containers whose preStop hook was started, and when their grace period ends.
    pub pre_stops: BTreeMap<String, Millis>,
    /// Containers that were asked to stop, and when they will be killed.
    pub stopping: BTreeMap<String, Millis>,
    /// For each container, the id of the last run that was stopped for a new image. As with a
    /// kubelet, a restart of the agent forgets this, and the restart policy then decides.
    pub outdated_runs: BTreeMap<String, String>,
    /// Why the node ends the pod.
    pub evicted: Option<Eviction>,
    pub data_removal: DataRemoval,
    /// The times of sandboxes and containers are timestamps of the wall clock. All others are
    /// monotonic.
    pub timestamps: Timestamps,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedSandbox {
    pub id: String,
    pub attempt: u32,
    pub ready: bool,
    /// The sandbox may hold an address, even if `ips` is empty.
    pub needs_stop: bool,
    pub ips: Vec<String>,
    pub created: Millis,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerRun {
    pub id: String,
    pub sandbox: String,
    /// Counts from 0. The newest run's number is the restart count.
    pub attempt: u32,
    /// The back-off level: consecutive exits before this run.
    pub level: u32,
    /// How often all containers of the pod were restarted before this run.
    pub round: u32,
    /// The image that the spec named at the start; empty if unknown.
    pub image: String,
    pub image_id: String,
    /// The current limits; `None` if the runtime sets no limits.
    pub limits: Option<Limits>,
    /// The resources and the user at the start, as in `ContainerStatus`; null if unknown.
    pub resources: Value,
    pub user: Value,
    pub state: ContainerState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerState {
    /// Created but not started: the start is in progress or was interrupted.
    Created,
    Running {
        since: Millis,
    },
    Exited(Exit),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    pub code: i32,
    pub signal: i32,
    /// The reason: `Completed`, `Error`, `OOMKilled`, `StartError` or `ContainerStatusUnknown`.
    pub reason: String,
    pub message: String,
    pub started: Millis,
    pub finished: Millis,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageState {
    Present { id: String },
    Failed(Failure),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// Kubernetes' reason, such as `ErrImagePull` or `CreateContainerConfigError`.
    pub reason: String,
    pub message: String,
    pub at: Millis,
    /// Consecutive failures.
    pub count: u32,
}

impl Observed {
    #[must_use]
    pub fn newest(&self, container: &str) -> Option<&ContainerRun> {
        self.containers.get(container).and_then(|attempts| attempts.last())
    }

    /// Returns all running containers, with their names.
    pub fn running(&self) -> impl Iterator<Item = (&str, &ContainerRun)> {
        self.containers
            .iter()
            .flat_map(|(name, attempts)| {
                attempts.iter().map(move |attempt| (name.as_str(), attempt))
            })
            .filter(|(_, attempt)| matches!(attempt.state, ContainerState::Running { .. }))
    }

    /// Returns the timestamps of the newest sandbox and of all containers.
    pub fn runtime_timestamps(&self) -> impl Iterator<Item = Millis> {
        let runs = self.containers.values().flatten().flat_map(|run| match &run.state {
            ContainerState::Created => [None, None],
            ContainerState::Running { since } => [Some(*since), None],
            ContainerState::Exited(exit) => [Some(exit.started), Some(exit.finished)],
        });
        runs.flatten().chain(self.sandbox.as_ref().map(|sandbox| sandbox.created))
    }

    /// Returns whether a container runs or is being started, so that the pod still uses its
    /// resources.
    #[must_use]
    pub fn active(&self) -> bool {
        self.running().next().is_some() || self.is_starting_a_container()
    }

    #[must_use]
    pub fn is_starting_a_container(&self) -> bool {
        self.busy.iter().any(|key| matches!(key, ActionKey::Start(_)))
    }

    /// Returns whether the container has a postStart hook, and its start has not ended.
    #[must_use]
    pub fn awaits_post_start(&self, container: &Container) -> bool {
        container.lifecycle.post_start.is_some()
            && self.is_busy(&ActionKey::Start(container.name.clone()))
    }

    /// Returns whether the container runs, and this run has passed its postStart hook and its
    /// startup probe.
    #[must_use]
    pub fn has_started(&self, container: &Container) -> bool {
        let Some(run) = self.newest(&container.name) else { return false };
        let probes = self.probes.get(&container.name).filter(|probes| probes.id == run.id);
        run.is_running() && !self.awaits_post_start(container) && probe::started(container, probes)
    }

    /// Returns whether the action is running.
    #[must_use]
    pub fn is_busy(&self, key: &ActionKey) -> bool {
        self.busy.contains(key)
    }

    #[must_use]
    pub fn failure(&self, key: &ActionKey) -> Option<&Failure> {
        self.failures.get(key)
    }

    /// Records that the action failed at `now`.
    pub fn fail(&mut self, key: ActionKey, reason: &str, message: String, now: Millis) {
        let count = self.failures.get(&key).map_or(0, |failure| failure.count) + 1;
        self.failures.insert(key, Failure { reason: reason.into(), message, at: now, count });
    }

    /// Returns the probe states of the run `id`. They are reset when the id changes.
    pub fn probes_mut(&mut self, container: &str, id: &str) -> &mut Probes {
        let probes = self.probes.entry(container.into()).or_default();
        if probes.id != id {
            *probes = Probes { id: id.into(), ..Probes::default() };
        }
        probes
    }
}

impl ContainerRun {
    #[must_use]
    pub fn exit(&self) -> Option<&Exit> {
        match &self.state {
            ContainerState::Exited(exit) => Some(exit),
            _ => None,
        }
    }

    #[must_use]
    pub fn is_running(&self) -> bool {
        matches!(self.state, ContainerState::Running { .. })
    }
}
