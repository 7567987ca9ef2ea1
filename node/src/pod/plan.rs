//! Computes a pod's next actions from its spec, its observed state and the time (kubelet:
//! `computePodActions`). Pure.
//!
//! # How it works
//!
//! [`plan`] remembers nothing. It compares what should run with what does, and returns only the
//! actions that can start *now*. The agent runs them, observes the pod again, and asks for the next
//! plan. So a restarted agent continues wherever the last one has stopped.
//!
//! A pod that should run gets its volumes, then a sandbox, then its init containers one by one, and
//! then its main containers. A pod that should end is taken down in the opposite order. [`stage`]
//! decides between the two.
//!
//! # What must stay true
//!
//! - An action that is running is not planned again. Only a stop is repeated, to shorten its grace
//!   period.
//! - A pod that should end gets no new volumes, sandbox or container.
//! - The readiness of a container is probed until it exits.
//! - An action that only waits for a time, such as the end of a back-off, sets [`Plan::wake_at`].
//!
//! # Example
//!
//! ```
//! use model::revision::Millis;
//! use node::pod::observed::Observed;
//! use node::pod::plan::{Action, plan};
//! use node::pod::spec::Pod;
//!
//! let object = serde_json::json!({
//!     "metadata": {"namespace": "default", "name": "web", "uid": "1"},
//!     "spec": {"containers": [{"name": "server", "image": "nginx"}]},
//! });
//! let pod = Pod::read(&object).expect("the pod is valid");
//! let now = Millis(1_000);
//!
//! let mut observed = Observed::default();
//! assert_eq!(plan(&pod, &observed, now).actions, [Action::Volumes]);
//!
//! observed.volumes_ready = true;
//! assert_eq!(plan(&pod, &observed, now).actions, [Action::RunSandbox { attempt: 0 }]);
//! ```
use super::action_key::ActionKey;
use super::backoff;
use super::eviction::DataRemoval;
use super::observed::{ContainerRun, ContainerState, ImageState, Observed};
use super::probe::{self, ProbeKind};
use super::resources::{Limits, container_limits};
use super::round::{self, Round};
use super::spec::{Container, Pod};
use crate::limits::STOP_GRACE_MIN;
use api::typed::PodPhase;
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;
use std::time::Duration;

/// One step of a plan. A running action is recorded in `Observed::busy` or `Observed::stopping`, so
/// it never starts twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Set up the pod's volumes.
    Volumes,
    /// Unmount the volumes of a pod that has ended, so that another node can have them, and no
    /// Secret stays. Its logs stay.
    ReleaseVolumes,
    /// Create a sandbox, after stopping earlier ones and releasing their network.
    RunSandbox {
        attempt: u32,
    },
    /// Make the image of a container or a volume (`volume/NAME`) present, following its pull
    /// policy.
    Image {
        container: String,
    },
    /// Create and start a container.
    Start {
        container: String,
        counts: RunCounts,
    },
    /// Remove a container that an interrupted start or an old run left behind.
    Discard {
        id: String,
    },
    Probe {
        container: String,
        id: String,
        kind: ProbeKind,
    },
    /// Run the container's preStop hook for at most `grace`.
    PreStop {
        container: String,
        id: String,
        grace: Duration,
        reason: String,
    },
    /// Send the stop signal, and SIGKILL after `grace`. `reason` is the message of the Event, and
    /// is empty if `PreStop` has recorded it.
    Stop {
        container: String,
        id: String,
        grace: Duration,
        reason: String,
    },
    /// Change the CPU and memory limits of a running container.
    Resize {
        id: String,
        limits: Limits,
    },
    StopSandbox {
        id: String,
    },
    /// Remove an older sandbox that has no containers any more.
    RemoveSandbox {
        id: String,
    },
    /// Remove the same as `Remove`, but keep reporting the pod's status.
    RemoveData,
    /// Remove the sandboxes, volumes and logs of a stopped pod.
    Remove,
}

/// The numbers of a new run of a container. [`ContainerRun`] describes them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunCounts {
    pub attempt: u32,
    pub level: u32,
    pub round: u32,
}

impl Action {
    /// Returns the key in `Observed::busy` while the action runs. A stop is recorded in
    /// `Observed::stopping` instead.
    #[must_use]
    pub fn busy_key(&self) -> Option<ActionKey> {
        Some(match self {
            Self::Volumes | Self::ReleaseVolumes => ActionKey::Volumes,
            Self::RunSandbox { .. } | Self::StopSandbox { .. } => ActionKey::Sandbox,
            Self::Image { container } => ActionKey::Image(container.clone()),
            Self::Start { container, .. } => ActionKey::Start(container.clone()),
            Self::Discard { id } | Self::RemoveSandbox { id } => ActionKey::Discard(id.clone()),
            Self::Probe { container, kind, .. } => ActionKey::Probe(container.clone(), *kind),
            Self::RemoveData | Self::Remove => ActionKey::Remove,
            Self::Resize { id, .. } => ActionKey::Resize(id.clone()),
            Self::PreStop { id, .. } => ActionKey::PreStop(id.clone()),
            Self::Stop { .. } => return None,
        })
    }

    /// Returns the action's name in logs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Volumes => "set up volumes",
            Self::ReleaseVolumes => "release volumes",
            Self::RunSandbox { .. } => "run sandbox",
            Self::Image { .. } => "ensure image",
            Self::Start { .. } => "start container",
            Self::Discard { .. } => "remove container",
            Self::Probe { .. } => "probe",
            Self::PreStop { .. } => "run preStop hook",
            Self::Stop { .. } => "stop container",
            Self::Resize { .. } => "resize container",
            Self::StopSandbox { .. } => "stop sandbox",
            Self::RemoveSandbox { .. } => "remove sandbox",
            Self::RemoveData => "remove data",
            Self::Remove => "remove pod",
        }
    }

    /// Returns the name of the action's container, or `None` if the action concerns the whole pod.
    #[must_use]
    pub fn container<'a>(&'a self, observed: &'a Observed) -> Option<&'a str> {
        match self {
            Self::Image { container }
            | Self::Start { container, .. }
            | Self::Probe { container, .. }
            | Self::PreStop { container, .. }
            | Self::Stop { container, .. } => Some(container),
            Self::Discard { id } | Self::Resize { id, .. } => {
                let mut containers = observed.containers.iter();
                let found = containers.find(|(_, runs)| runs.iter().any(|run| run.id == *id));
                found.map(|(name, _)| name.as_str())
            }
            Self::Volumes
            | Self::ReleaseVolumes
            | Self::RunSandbox { .. }
            | Self::StopSandbox { .. }
            | Self::RemoveSandbox { .. }
            | Self::RemoveData
            | Self::Remove => None,
        }
    }
}

/// What the agent must do next for one pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub actions: Vec<Action>,
    /// The time at which to plan again, even if nothing changes.
    pub wake_at: Option<Millis>,
}

impl Plan {
    fn wake(&mut self, when: Millis) {
        self.wake_at = Some(self.wake_at.map_or(when, |earlier| earlier.min(when)));
    }
}

/// Whether a pod should run, or why it should stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The pod should run.
    Run,
    /// All containers have exited and will not restart.
    Done { failed: bool },
    /// The pod has exceeded `activeDeadlineSeconds`.
    DeadlineExceeded,
    /// The node ends the pod: it uses too much, or the machine shuts down.
    Evicted,
    /// Deletion has begun.
    Terminating,
}

/// Returns the pod's stage at `now`. A pod that has completed before its eviction or its deadline
/// keeps its own result.
#[must_use]
pub fn stage(pod: &Pod, observed: &Observed, now: Millis) -> Stage {
    if pod.metadata.deletion_timestamp.is_some() {
        return Stage::Terminating;
    }
    if let Some(failed) = terminal_phase(pod) {
        return Stage::Done { failed };
    }
    let done = Round::of(pod, observed).completion;
    let done = done.map(|(failed, finished)| (failed, observed.timestamps.monotonic(finished)));
    if let Some(eviction) = &observed.evicted
        && done.is_none_or(|(_, finished)| finished >= eviction.at)
    {
        return Stage::Evicted;
    }
    match (done, deadline(pod, observed).filter(|deadline| now >= *deadline)) {
        // Sidecars may still be stopping at the deadline. A pod whose other containers exited in
        // time is done.
        (Some((failed, finished)), Some(deadline)) if finished < deadline => Stage::Done { failed },
        (_, Some(_)) => Stage::DeadlineExceeded,
        (Some((failed, _)), None) => Stage::Done { failed },
        (None, None) => Stage::Run,
    }
}

/// Returns whether the stored phase is `Failed`, or `None` if it is not terminal. A terminal phase
/// never changes, whatever the runtime shows.
#[must_use]
pub fn terminal_phase(pod: &Pod) -> Option<bool> {
    let phase = pod.status().phase();
    phase.is_terminal().then_some(phase == PodPhase::Failed)
}

fn deadline(pod: &Pod, observed: &Observed) -> Option<Millis> {
    let seconds = pod.spec.active_deadline_seconds?;
    let start = observed.timestamps.monotonic(pod.status().start_time().millis()?);
    Some(start + Duration::from_secs(seconds))
}

/// Returns the actions to start now, and the time at which to plan again. The pod's [`Stage`]
/// decides whether the actions bring it up or take it down, and how much of it is removed.
///
/// `due_now` says whether an action is neither running nor in a back-off. During a back-off, it
/// also makes the plan wake at its end.
#[must_use]
pub fn plan(pod: &Pod, observed: &Observed, now: Millis) -> Plan {
    let mut plan = Plan::default();
    // Any other action would race with a running removal.
    if observed.is_busy(&ActionKey::Remove) {
        return plan;
    }
    let stage = stage(pod, observed, now);
    // Probes go on whatever the pod waits for, so the status shows which containers still serve.
    for (name, run) in observed.running() {
        if let Some(container) = pod.container(name) {
            plan_probes(observed, container, run, stage, now, &mut plan);
        }
    }
    match stage {
        // An evicted pod gives up its data as soon as its containers have exited. It does not wait
        // until its status is stored, because the members may share the full disk.
        _ if stage != Stage::Run && can_remove_data(observed) => {
            if due_now(&ActionKey::Remove, observed, now, &mut plan) {
                plan.actions.push(Action::RemoveData);
            }
        }
        // A deleted pod is removed completely. In the three stages below, the object stays, and so
        // the pod is only stopped.
        Stage::Terminating => {
            let has_stopped = terminate_pod(pod, observed, now, &mut plan);
            if has_stopped && due_now(&ActionKey::Remove, observed, now, &mut plan) {
                plan.actions.push(Action::Remove);
            }
        }
        Stage::DeadlineExceeded | Stage::Evicted => {
            terminate_pod(pod, observed, now, &mut plan);
        }
        Stage::Done { .. } => {
            let has_stopped = terminate_pod(pod, observed, now, &mut plan);
            let has_volumes = observed.uses_plugins
                || (observed.may_have_volumes && !injected(Bug::FinishedPodKeepsVolumes));
            // The volumes are released so that another node can have them. That waits until the
            // final phase is stored, because until then a restarted agent could run the pod again.
            let may_release = has_stopped && has_volumes && terminal_phase(pod).is_some();
            if may_release && due_now(&ActionKey::Volumes, observed, now, &mut plan) {
                plan.actions.push(Action::ReleaseVolumes);
            }
        }
        Stage::Run => {
            if let Some(deadline) = deadline(pod, observed) {
                plan.wake(deadline);
            }
            run_pod(pod, observed, now, &mut plan);
            // Old runs and their sandboxes are removed, so that a crash loop cannot fill the disk.
            for attempts in observed.containers.values() {
                discard_old(attempts, observed, now, &mut plan);
            }
            for id in &observed.empty_sandboxes {
                if due_now(&ActionKey::Discard(id.clone()), observed, now, &mut plan) {
                    plan.actions.push(Action::RemoveSandbox { id: id.clone() });
                }
            }
        }
    }
    assert!(
        stage == Stage::Run || !plan.actions.iter().any(brings_pod_up),
        "a pod that should end gets no new volumes, sandbox or container"
    );
    plan
}

/// Returns whether the action gives the pod something that only a running pod needs.
fn brings_pod_up(action: &Action) -> bool {
    matches!(action, Action::Volumes | Action::RunSandbox { .. } | Action::Start { .. })
}

/// Returns whether the pod's data should be removed, and no container or action still uses it.
fn can_remove_data(observed: &Observed) -> bool {
    matches!(observed.data_removal, DataRemoval::Wanted | DataRemoval::Begun)
        && !observed.active()
        && !observed.is_busy(&ActionKey::Sandbox)
        && !observed.is_busy(&ActionKey::Volumes)
}

/// Stops the pod. Returns true once all containers and the sandbox have stopped. One grace period
/// covers the whole pod: sidecars stop in reverse order after the other containers, or when the
/// grace period is over.
fn terminate_pod(pod: &Pod, observed: &Observed, now: Millis, plan: &mut Plan) -> bool {
    // Find the end of the grace period. An eviction can shorten it. A shutdown can also delay its
    // beginning, so that Services stop sending connections to the pod first.
    let since = observed.terminating_since.unwrap_or(now);
    let kill_at = match &observed.evicted {
        Some(eviction) if now < eviction.stop_at => {
            plan.wake(eviction.stop_at);
            return false;
        }
        Some(eviction) => eviction.kill_at.min(since.max(eviction.stop_at) + pod.grace_period()),
        None => since + pod.grace_period(),
    };

    // Only the containers of the highest rank get the stop signal now, because they may need the
    // sidecars until they exit.
    let running: Vec<_> = observed.running().collect();
    let first = running.iter().map(|(name, _)| stop_rank(pod, name)).max();
    for (name, attempt) in &running {
        let may_signal = Some(stop_rank(pod, name)) == first;
        stop_container(
            pod,
            observed,
            (name, attempt),
            &StopOptions { kill_at, may_signal, reason: None },
            now,
            plan,
        );
    }

    // The sandbox goes last. A start that is still under way must end first, because it could
    // create something after the pod counts as stopped.
    let starting = observed.is_starting_a_container()
        || observed.is_busy(&ActionKey::Sandbox)
        || observed.is_busy(&ActionKey::Volumes);
    if !running.is_empty() || starting {
        model::mark!("pod-terminated-while-starting", if starting);
        return false;
    }
    match &observed.sandbox {
        // A dead sandbox holds its address until it is stopped.
        Some(sandbox) if sandbox.ready || sandbox.needs_stop || !sandbox.ips.is_empty() => {
            if !observed.is_busy(&ActionKey::Sandbox)
                && due_now(&ActionKey::StopSandbox, observed, now, plan)
            {
                plan.actions.push(Action::StopSandbox { id: sandbox.id.clone() });
            }
            false
        }
        _ => true,
    }
}

/// Returns the container's place in the order of stopping, in which the highest goes first. A
/// sidecar has its position among the init containers, and all other containers come before them.
fn stop_rank(pod: &Pod, name: &str) -> usize {
    let is_this_sidecar = |init: &Container| init.name == name && init.is_sidecar();
    pod.spec.init_containers.iter().position(is_this_sidecar).unwrap_or(usize::MAX)
}

/// The parameters for stopping a container.
struct StopOptions<'a> {
    kill_at: Millis,
    /// False: the stop signal waits until other containers have exited. The preStop hook does not
    /// wait.
    may_signal: bool,
    /// Why the container will be restarted, as the end of a sentence that begins with its name.
    reason: Option<&'a str>,
}

/// Stops a container: first its preStop hook, then the signal. A running stop is repeated only to
/// shorten its grace period.
fn stop_container(
    pod: &Pod,
    observed: &Observed,
    (name, attempt): (&str, &ContainerRun),
    by: &StopOptions,
    now: Millis,
    plan: &mut Plan,
) {
    let container = name.to_owned();
    let id = attempt.id.clone();

    let reason = match by.reason {
        Some(reason) => format!("Container {name} {reason}"),
        None => format!("Stopping container {name}"),
    };

    // The hook and the signal share one grace period, which began with the hook.
    let hooked = observed.pre_stops.get(&id);
    let kill_at = hooked.map_or(by.kill_at, |planned| by.kill_at.min(*planned));
    if now < kill_at && !observed.stopping.contains_key(&id) {
        let hook =
            pod.container(name).is_some_and(|container| container.lifecycle.pre_stop.is_some());
        if hook && hooked.is_none() {
            plan.actions.push(Action::PreStop { container, id, grace: kill_at.since(now), reason });
            return plan.wake(kill_at);
        }
        if !by.may_signal || observed.is_busy(&ActionKey::PreStop(id.clone())) {
            return plan.wake(kill_at);
        }
    }
    let grace = kill_at.since(now).max(STOP_GRACE_MIN);
    let requested = observed.stopping.get(&id).is_some_and(|planned| *planned <= now + grace);
    if !requested && due_now(&ActionKey::Stop(id.clone()), observed, now, plan) {
        let reason = if hooked.is_some() { String::new() } else { reason };
        plan.actions.push(Action::Stop { container, id, grace, reason });
    }
}

/// Plans the due probes of a running container. A stopping container gets only its readiness probe.
fn plan_probes(
    observed: &Observed,
    container: &Container,
    attempt: &ContainerRun,
    stage: Stage,
    now: Millis,
    plan: &mut Plan,
) {
    let ContainerState::Running { since } = attempt.state else { return };
    let probes = observed.probes.get(&container.name).filter(|probes| probes.id == attempt.id);
    if observed.awaits_post_start(container) {
        return;
    }
    // A pod without its volumes restarts no container, so a failure now would stop it much later.
    let may_restart = stage == Stage::Run
        && observed.volumes_ready
        && probe::failed_probe(container, probes).is_none();
    let since = observed.timestamps.monotonic(since);
    let (due, wake) = probe::schedule(container, probes, since, now);
    if let Some(when) = wake {
        plan.wake(when);
    }
    for kind in due.into_iter().filter(|kind| may_restart || *kind == ProbeKind::Readiness) {
        if !observed.is_busy(&ActionKey::Probe(container.name.clone(), kind)) {
            plan.actions.push(Action::Probe {
                container: container.name.clone(),
                id: attempt.id.clone(),
                kind,
            });
        }
    }
}

/// Plans the first step that the pod lacks: volumes, sandbox, init containers, main containers.
fn run_pod(pod: &Pod, observed: &Observed, now: Millis, plan: &mut Plan) {
    if !observed.volumes_ready {
        // All images of volumes are pulled at the same time, and the setup needs all of them.
        let mut has_images = true;
        for volume in pod.spec.volumes.iter().filter(|volume| volume.image.is_some()) {
            has_images &= ensure_image(observed, &format!("volume/{}", volume.name), now, plan);
        }
        if has_images && due_now(&ActionKey::Volumes, observed, now, plan) {
            plan.actions.push(Action::Volumes);
        }
        return;
    }
    let Some(sandbox) = observed.sandbox.as_ref().filter(|sandbox| sandbox.ready) else {
        let lost = observed.sandbox.as_ref();
        let due =
            lost.map_or(Millis::EPOCH, |lost| backoff::sandbox_due(lost, &observed.timestamps));
        if now < due {
            plan.wake(due);
        } else if due_now(&ActionKey::Sandbox, observed, now, plan) {
            let attempt = observed.sandbox.as_ref().map_or(0, |sandbox| sandbox.attempt + 1);
            model::mark!("lost-sandbox-replaced", if attempt > 0);
            plan.actions.push(Action::RunSandbox { attempt });
        }
        return;
    };
    let current = Current { sandbox: &sandbox.id, round: Round::of(pod, observed) };

    // Ephemeral containers do not wait, so that a user can debug an init container that hangs.
    for container in &pod.spec.ephemeral_containers {
        sync_container(pod, observed, container, current, now, plan);
    }
    if !end_previous_round(pod, observed, current.round, now, plan) {
        return;
    }
    if !run_init_containers(pod, observed, current, now, plan) {
        return;
    }

    // Containers start together, except that a postStart hook holds back those after it. Service
    // meshes use that to start their proxy before the application.
    let mut is_held_back = false;
    for container in &pod.spec.containers {
        let planned = plan.actions.len();
        if !is_held_back || observed.newest(&container.name).is_some_and(ContainerRun::is_running) {
            sync_container(pod, observed, container, current, now, plan);
        }
        is_held_back |= container.lifecycle.post_start.is_some()
            && is_starting(observed, &container.name, &plan.actions[planned..]);
    }
}

/// Returns whether the container's pull or start is running, or is among its `planned` actions.
fn is_starting(observed: &Observed, name: &str, planned: &[Action]) -> bool {
    observed.is_busy(&ActionKey::Image(name.into()))
        || observed.is_busy(&ActionKey::Start(name.into()))
        || planned
            .iter()
            .any(|action| matches!(action, Action::Image { .. } | Action::Start { .. }))
}

/// The sandbox and the round in which containers start.
#[derive(Clone, Copy)]
struct Current<'a> {
    sandbox: &'a str,
    round: Round<'a>,
}

impl Current<'_> {
    fn has(self, run: &ContainerRun) -> bool {
        run.sandbox == self.sandbox && run.round == self.round.number
    }
}

/// Stops the containers, without hooks or grace period, if a rule restarts them all. Returns true
/// once they have exited and the back-off of the container with that rule is over.
fn end_previous_round(
    pod: &Pod,
    observed: &Observed,
    round: Round<'_>,
    now: Millis,
    plan: &mut Plan,
) -> bool {
    let Some((trigger, exit)) = round.trigger else { return true };
    let mut ended = true;
    for container in round::containers(pod) {
        ended &= !observed.is_busy(&ActionKey::Start(container.name.clone()));
        if let Some(run) = observed.newest(&container.name).filter(|run| run.is_running()) {
            let by = StopOptions { kill_at: now, may_signal: true, reason: None };
            stop_container(pod, observed, (&container.name, run), &by, now, plan);
            ended = false;
        }
    }

    let due = backoff::restart_due(trigger, exit, &observed.timestamps);
    if now < due {
        plan.wake(due);
    }
    ended && due <= now
}

/// Runs init containers in order. Returns true once all have completed and all sidecars have
/// started.
fn run_init_containers(
    pod: &Pod,
    observed: &Observed,
    current: Current<'_>,
    now: Millis,
    plan: &mut Plan,
) -> bool {
    // Once a main container exists, the initialization is over. A sidecar that restarts then holds
    // nothing back.
    let begun = pod
        .spec
        .containers
        .iter()
        .any(|main| observed.newest(&main.name).is_some_and(|attempt| current.has(attempt)));
    for container in &pod.spec.init_containers {
        let newest = observed.newest(&container.name);
        if container.is_sidecar() {
            sync_container(pod, observed, container, current, now, plan);
            if !observed.has_started(container) && !begun {
                return false;
            }
            continue;
        }
        let done = newest.is_some_and(|attempt| {
            current.has(attempt) && attempt.exit().is_some_and(|exit| exit.code == 0)
        });
        if !done && !begun {
            sync_container(pod, observed, container, current, now, plan);
            return false;
        }
    }
    true
}

/// Starts, probes, resizes or restarts one container, following its restart policy. The state of
/// its newest run decides. A restart takes two plans: one stops the container, and a later one
/// finds it exited and starts it.
///
/// `current` has the sandbox and the round in which the container should run. A new round begins
/// when a rule restarts all containers of the pod. Of a run's counts, `attempt` is the restart
/// count, and `level` is the number of consecutive exits, which determines the back-off.
fn sync_container(
    pod: &Pod,
    observed: &Observed,
    container: &Container,
    current: Current<'_>,
    now: Millis,
    plan: &mut Plan,
) {
    let round = current.round.number;
    let times = &observed.timestamps;
    let Some(newest) = observed.newest(&container.name) else {
        let counts = RunCounts { attempt: 0, level: 0, round };
        return start_container(observed, container, counts, now, plan);
    };
    let has_new_image = backoff::has_new_image(container, newest);
    // An init container that must complete is not interrupted for a new image.
    let must_complete = is_init_container(pod, container) && !container.is_sidecar();
    match &newest.state {
        // If no start is running, one was interrupted. Its container is removed, and a later plan
        // starts afresh.
        ContainerState::Created => {
            let starting = observed.is_busy(&ActionKey::Start(container.name.clone()));
            if !starting && due_now(&ActionKey::Discard(newest.id.clone()), observed, now, plan) {
                model::mark!("half-started-container-discarded");
                plan.actions.push(Action::Discard { id: newest.id.clone() });
            }
        }
        // A reason to stop the container comes before a resize, because the next run gets the new
        // resources anyway.
        ContainerState::Running { .. } => {
            let probes =
                observed.probes.get(&container.name).filter(|probes| probes.id == newest.id);
            if let Some((reason, grace)) = probe::failed_probe(container, probes) {
                model::mark!("container-stopped-by-probe");
                let grace = grace.unwrap_or_else(|| pod.grace_period());
                let by =
                    StopOptions { kill_at: now + grace, may_signal: true, reason: Some(&reason) };
                stop_container(pod, observed, (&container.name, newest), &by, now, plan);
            } else if has_new_image && !must_complete {
                let kill_at = now + pod.grace_period();
                let reason = Some("definition changed, will be restarted");
                let by = StopOptions { kill_at, may_signal: true, reason };
                stop_container(pod, observed, (&container.name, newest), &by, now, plan);
            } else {
                resize(pod, observed, container, newest, now, plan);
            }
        }
        // A rule restarts all containers, whatever their policies. Only a container whose exit
        // matches such a rule gets a longer back-off.
        ContainerState::Exited(exit) if current.round.replaces(pod, container, newest) => {
            let level = match round::restarts_all(container, exit) {
                true => backoff::level_after(newest, exit, times),
                false => newest.level,
            };
            let counts = RunCounts { attempt: newest.attempt + 1, level, round };
            start_container(observed, container, counts, now, plan);
        }
        ContainerState::Exited(exit) => {
            let has_new_sandbox = newest.sandbox != current.sandbox;
            let policy_restarts = backoff::runs_again(pod, observed, container, exit);
            // The back-off slows down a container that keeps failing in the same way. With a new
            // sandbox or image, it gets its next try at once.
            let at_once = policy_restarts && (has_new_sandbox || has_new_image);
            let due = if at_once { now } else { backoff::restart_due(newest, exit, times) };
            // An init container prepares the sandbox, so it runs in a new one even after a success.
            let again = policy_restarts
                || (has_new_sandbox
                    && is_init_container(pod, container)
                    && !injected(Bug::InitNotRepeated));
            if again && due <= now {
                model::mark!("container-restarted-in-new-sandbox", if has_new_sandbox);
                model::mark!("completed-init-container-repeated", if !policy_restarts);
                let level =
                    if has_new_image { 0 } else { backoff::level_after(newest, exit, times) };
                let counts = RunCounts { attempt: newest.attempt + 1, level, round };
                start_container(observed, container, counts, now, plan);
            } else if again {
                plan.wake(due);
            }
        }
    }
}

/// Applies changed CPU and memory to a running container. Restarts the container if its resize
/// policy requires that.
fn resize(
    pod: &Pod,
    observed: &Observed,
    container: &Container,
    attempt: &ContainerRun,
    now: Millis,
    plan: &mut Plan,
) {
    let desired = container_limits(pod, container);
    let Some(current) = attempt.limits.filter(|current| *current != desired) else { return };
    let memory = current.memory_bytes != desired.memory_bytes;
    let cpu = (current.cpu_shares, current.cpu_quota) != (desired.cpu_shares, desired.cpu_quota);
    let restarts = container.resize_policy.iter().any(|policy| {
        let changed =
            (memory && policy.resource_name == "memory") || (cpu && policy.resource_name == "cpu");
        changed && policy.restart_policy == "RestartContainer"
    });
    if restarts {
        let kill_at = now + pod.grace_period();
        let by = StopOptions { kill_at, may_signal: true, reason: Some("resize requires restart") };
        stop_container(pod, observed, (&container.name, attempt), &by, now, plan);
    } else if due_now(&ActionKey::Resize(attempt.id.clone()), observed, now, plan) {
        plan.actions.push(Action::Resize { id: attempt.id.clone(), limits: desired });
    }
}

/// Returns whether the container is an init container. Those run again in a new sandbox.
fn is_init_container(pod: &Pod, container: &Container) -> bool {
    pod.spec.init_containers.iter().any(|init| init.name == container.name)
}

/// Plans the start of a container, or first the check of its image.
fn start_container(
    observed: &Observed,
    container: &Container,
    counts: RunCounts,
    now: Millis,
    plan: &mut Plan,
) {
    let name = &container.name;
    let key = ActionKey::Start(name.clone());
    if observed.is_busy(&key) && !injected(Bug::ContainerStartedTwice) {
        return;
    }
    if let Some(failure) = observed.failure(&key) {
        let due = backoff::retry_due(&key, failure);
        if now < due {
            return plan.wake(due);
        }
    }
    // A container that started during a refresh of the volumes could get new variables and old
    // files.
    if ensure_image(observed, name, now, plan) && !observed.is_busy(&ActionKey::Volumes) {
        plan.actions.push(Action::Start { container: name.clone(), counts });
    }
}

/// Returns whether the image of a container or volume is present. Otherwise plans a pull, after any
/// back-off.
fn ensure_image(observed: &Observed, name: &str, now: Millis, plan: &mut Plan) -> bool {
    if observed.is_busy(&ActionKey::Image(name.to_owned())) {
        return false;
    }
    match observed.images.get(name) {
        Some(ImageState::Present { .. }) => return true,
        Some(ImageState::Failed(failure)) if now < backoff::pull_due(failure) => {
            plan.wake(backoff::pull_due(failure));
            // The status changes from `ErrImagePull` to `ImagePullBackOff` at this time.
            let back_off_at = failure.at + crate::limits::ERROR_SHOWN;
            if now < back_off_at {
                plan.wake(back_off_at);
            }
        }
        _ => plan.actions.push(Action::Image { container: name.to_owned() }),
    }
    false
}

/// Returns whether the action may start now: it is not running and not in back-off. During a
/// back-off, it makes the plan wake at its end.
fn due_now(key: &ActionKey, observed: &Observed, now: Millis, plan: &mut Plan) -> bool {
    if observed.is_busy(key) {
        return false;
    }
    match observed.failure(key).map(|failure| backoff::retry_due(key, failure)) {
        Some(_) if *key == ActionKey::Remove && injected(Bug::RemovalBackoffSkipped) => true,
        Some(due) if now < due => {
            model::mark!("pod-removal-waits-for-backoff", if *key == ActionKey::Remove);
            plan.wake(due);
            false
        }
        _ => true,
    }
}

/// Removes exited containers beyond those that are kept for their logs.
fn discard_old(attempts: &[ContainerRun], observed: &Observed, now: Millis, plan: &mut Plan) {
    let old = attempts.len().saturating_sub(crate::limits::ATTEMPTS_KEPT);
    for attempt in attempts.iter().take(old) {
        if attempt.exit().is_some()
            && due_now(&ActionKey::Discard(attempt.id.clone()), observed, now, plan)
        {
            plan.actions.push(Action::Discard { id: attempt.id.clone() });
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
