//! What is to be done for one pod now: desired and observed in, actions out. Pure: it neither does nor remembers anything.
use super::backoff;
use super::observed::{ContainerRun, Image, Observed, State};
use super::probe::{self, Kind};
use super::resources::{Limits, limits};
use super::spec::{Container, Pod};
use crate::limits::STOP_GRACE_MIN;
use api::injected_bugs::{Bug, injected};
use api::revision::Millis;

/// One thing to be done. Each is named in `Seen::busy` or `Seen::stopping` while it is under way, so it is never begun twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make the pod's volumes.
    Volumes,
    /// Make a sandbox; those before it are ended first, their network included.
    RunSandbox {
        attempt: u32,
    },
    /// See that the image of a container, or of a volume (`volume/NAME`), is here, by its pull policy.
    Image {
        container: String,
    },
    /// Create and start a container.
    Start {
        container: String,
        attempt: u32,
        level: u32,
    },
    /// Take away what an interrupted start or an old attempt left.
    Discard {
        id: String,
    },
    Probe {
        container: String,
        id: String,
        kind: Kind,
    },
    /// Run the container's preStop hook for at most `grace` milliseconds.
    PreStop {
        container: String,
        id: String,
        grace: u64,
        why: String,
    },
    /// Send the stop signal, and SIGKILL after `grace` milliseconds. `why` is empty if `PreStop` has said it.
    Stop {
        container: String,
        id: String,
        grace: u64,
        why: String,
    },
    /// Change what a running container may use.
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
    /// Nothing runs any more: take everything of the pod away and say so.
    Remove,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub actions: Vec<Action>,
    /// Look again then, even if nothing happens.
    pub wake_at: Option<u64>,
}

impl Plan {
    fn wake(&mut self, when: u64) {
        self.wake_at = Some(self.wake_at.map_or(when, |earlier| earlier.min(when)));
    }
}

/// How a pod stands, as far as running it goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    /// To be run.
    Run,
    /// All its containers have ended for good.
    Done { failed: bool },
    /// It may run no longer (`activeDeadlineSeconds`).
    Late,
    /// It takes more of the node than it may.
    Evicted,
    /// Deletion has begun.
    Ending,
}

/// The pod's course at `now`.
#[must_use]
pub fn course(pod: &Pod, seen: &Observed, now: u64) -> Course {
    if pod.metadata.deletion_timestamp.is_some() {
        return Course::Ending;
    }
    if let Some(failed) = settled(pod) {
        return Course::Done { failed };
    }
    if seen.evicted.is_some() {
        return Course::Evicted;
    }
    let done = done(pod, seen);
    match (done, deadline(pod).filter(|deadline| now >= *deadline)) {
        // Sidecars may still be stopping when the deadline passes: what ended before it counts.
        (Some((failed, finished)), Some(deadline)) if finished < deadline => Course::Done { failed },
        (_, Some(_)) => Course::Late,
        (Some((failed, _)), None) => Course::Done { failed },
        (None, None) => Course::Run,
    }
}

/// Whether the pod has failed, and when its last container ended, if all have ended for good.
fn done(pod: &Pod, seen: &Observed) -> Option<(bool, u64)> {
    let last = |container: &Container| {
        let exit = seen.newest(&container.name).and_then(ContainerRun::exit);
        exit.filter(|exit| !backoff::again(pod, container, exit)).cloned()
    };
    let begun = pod.spec.containers.iter().any(|container| seen.newest(&container.name).is_some());
    let inits = pod.spec.init_containers.iter().filter(|container| !container.sidecar());
    let mut broken = inits.filter_map(last).filter(|exit| exit.code != 0);
    if let Some(exit) = broken.next().filter(|_| !begun) {
        return Some((true, exit.finished));
    }
    let ends = pod.spec.containers.iter().map(last).collect::<Option<Vec<_>>>()?;
    Some((ends.iter().any(|exit| exit.code != 0), ends.iter().map(|exit| exit.finished).max()?))
}

/// Whether the pod has failed, if the phase in the log is final. It stays so, whatever is still to be seen here.
#[must_use]
pub fn settled(pod: &Pod) -> Option<bool> {
    match pod.status.get("phase").and_then(serde_json::Value::as_str) {
        Some("Succeeded") => Some(false),
        Some("Failed") => Some(true),
        _ => None,
    }
}

fn deadline(pod: &Pod) -> Option<u64> {
    let seconds = pod.spec.active_deadline_seconds?;
    let start = pod.status.get("startTime").and_then(serde_json::Value::as_str).and_then(Millis::parse)?;
    Some(start.0.saturating_add(seconds.saturating_mul(1_000)))
}

/// What to do now, and when to look again.
#[must_use]
pub fn plan(pod: &Pod, seen: &Observed, now: u64) -> Plan {
    let mut plan = Plan::default();
    if seen.busy.contains("remove") {
        return plan;
    }
    match course(pod, seen, now) {
        Course::Ending => {
            if end(pod, seen, now, "the pod is being deleted", &mut plan) && due_now("remove", seen, now, &mut plan) {
                plan.actions.push(Action::Remove);
            }
        }
        Course::Late => _ = end(pod, seen, now, "the pod was active longer than its deadline", &mut plan),
        Course::Evicted => _ = end(pod, seen, now, "the pod is evicted", &mut plan),
        Course::Done { .. } => _ = end(pod, seen, now, "the pod's other containers have ended", &mut plan),
        Course::Run => {
            if let Some(deadline) = deadline(pod) {
                plan.wake(deadline);
            }
            run(pod, seen, now, &mut plan);
            for attempts in seen.containers.values() {
                discard_old(attempts, seen, now, &mut plan);
            }
            for id in &seen.empty_sandboxes {
                if due_now(&format!("discard/{id}"), seen, now, &mut plan) {
                    plan.actions.push(Action::RemoveSandbox { id: id.clone() });
                }
            }
        }
    }
    plan
}

/// Stops what runs; true once nothing runs and the sandbox is down. One grace period covers the whole pod: sidecars are stopped
/// after all other containers have ended, the last one first, or when the grace period is over.
fn end(pod: &Pod, seen: &Observed, now: u64, why: &str, plan: &mut Plan) -> bool {
    let grace = if seen.evicted.is_some() { 0 } else { pod.grace_seconds().saturating_mul(1_000) };
    let kill_at = seen.ending.unwrap_or(now).saturating_add(grace);
    let rank = |name: &str| {
        let sidecar = |init: &Container| init.name == name && init.sidecar();
        pod.spec.init_containers.iter().position(sidecar).unwrap_or(usize::MAX)
    };
    let running: Vec<_> = seen.running().collect();
    let first = running.iter().map(|(name, _)| rank(name)).max();
    for (name, attempt) in &running {
        if let Some(container) = pod.container(name) {
            ask(seen, container, attempt, true, now, plan);
        }
        let turn = Some(rank(name)) == first;
        stop(pod, seen, (name, attempt), &Stopping { kill_at, turn, why }, now, plan);
    }
    let starting = seen.busy.iter().any(|busy| busy.starts_with("start/") || busy == "sandbox" || busy == "volumes");
    if !running.is_empty() || starting {
        return false;
    }
    match &seen.sandbox {
        // One that was lost holds its address until it is stopped.
        Some(sandbox) if sandbox.ready || !sandbox.ips.is_empty() => {
            if !seen.busy.contains("sandbox") && due_now("end", seen, now, plan) {
                plan.actions.push(Action::StopSandbox { id: sandbox.id.clone() });
            }
            false
        }
        _ => true,
    }
}

/// How a container is to be stopped.
struct Stopping<'a> {
    kill_at: u64,
    /// False: others must end before its stop signal is sent. Its preStop hook does not wait.
    turn: bool,
    why: &'a str,
}

/// Stops a container: first its preStop hook, then the signal. Does nothing if it was asked already with no more grace than now.
fn stop(pod: &Pod, seen: &Observed, (name, attempt): (&str, &ContainerRun), by: &Stopping, now: u64, plan: &mut Plan) {
    let (container, id) = (name.to_owned(), attempt.id.clone());
    let hooked = seen.pre_stops.get(&id);
    let kill_at = hooked.map_or(by.kill_at, |planned| by.kill_at.min(*planned));
    if now < kill_at && !seen.stopping.contains_key(&id) {
        let hook = pod.container(name).is_some_and(|container| container.lifecycle.pre_stop.is_some());
        if hook && hooked.is_none() {
            plan.actions.push(Action::PreStop { container, id, grace: kill_at - now, why: by.why.into() });
            return plan.wake(kill_at);
        }
        if !by.turn || seen.busy.contains(&format!("hook/{id}")) {
            return plan.wake(kill_at);
        }
    }
    let grace = kill_at.saturating_sub(now).max(STOP_GRACE_MIN);
    let asked = seen.stopping.get(&id).is_some_and(|planned| *planned <= now.saturating_add(grace));
    if !asked && due_now(&format!("stop/{id}"), seen, now, plan) {
        let why = if hooked.is_some() { String::new() } else { by.why.into() };
        plan.actions.push(Action::Stop { container, id, grace, why });
    }
}

/// Asks the probes of a running container that are due. One that is being stopped is asked for its readiness only.
fn ask(seen: &Observed, container: &Container, attempt: &ContainerRun, stopping: bool, now: u64, plan: &mut Plan) {
    let State::Running { since } = attempt.state else { return };
    let probes = seen.probes.get(&container.name).filter(|probes| probes.id == attempt.id);
    let (due, wake) = probe::schedule(container, probes, since, now);
    wake.into_iter().for_each(|when| plan.wake(when));
    for kind in due.into_iter().filter(|kind| !stopping || *kind == Kind::Readiness) {
        if !seen.busy.contains(&format!("probe/{}/{}", container.name, kind.name())) {
            plan.actions.push(Action::Probe { container: container.name.clone(), id: attempt.id.clone(), kind });
        }
    }
}

fn run(pod: &Pod, seen: &Observed, now: u64, plan: &mut Plan) {
    if !seen.volumes_ready {
        let images = pod.spec.volumes.iter().filter(|volume| volume.image.is_some());
        let missing = images.filter(|volume| !image(seen, &format!("volume/{}", volume.name), now, plan));
        if missing.count() == 0 && due_now("volumes", seen, now, plan) {
            plan.actions.push(Action::Volumes);
        }
        return;
    }
    let Some(sandbox) = seen.sandbox.as_ref().filter(|sandbox| sandbox.ready) else {
        let due = seen.sandbox.as_ref().map_or(0, |lost| backoff::sandbox_due(lost, now));
        if now < due {
            plan.wake(due);
        } else if due_now("sandbox", seen, now, plan) {
            let attempt = seen.sandbox.as_ref().map_or(0, |sandbox| sandbox.attempt + 1);
            plan.actions.push(Action::RunSandbox { attempt });
        }
        return;
    };
    for container in &pod.spec.ephemeral_containers {
        keep(pod, seen, container, &sandbox.id, now, plan);
    }
    if !inits(pod, seen, &sandbox.id, now, plan) {
        return;
    }
    for container in &pod.spec.containers {
        keep(pod, seen, container, &sandbox.id, now, plan);
    }
}

/// Runs init containers in their order; true once all have done their part.
fn inits(pod: &Pod, seen: &Observed, sandbox: &str, now: u64, plan: &mut Plan) -> bool {
    let begun =
        pod.spec.containers.iter().any(|c| seen.newest(&c.name).is_some_and(|attempt| attempt.sandbox == sandbox));
    for container in &pod.spec.init_containers {
        let newest = seen.newest(&container.name);
        if container.sidecar() {
            keep(pod, seen, container, sandbox, now, plan);
            let up =
                newest.is_some_and(ContainerRun::runs) && probe::started(container, seen.probes.get(&container.name));
            if !up && !begun {
                return false;
            }
            continue;
        }
        let done = newest
            .is_some_and(|attempt| attempt.sandbox == sandbox && attempt.exit().is_some_and(|exit| exit.code == 0));
        if !done && !begun {
            keep(pod, seen, container, sandbox, now, plan);
            return false;
        }
    }
    true
}

/// Keeps one container going as its policy asks.
fn keep(pod: &Pod, seen: &Observed, container: &Container, sandbox: &str, now: u64, plan: &mut Plan) {
    let Some(newest) = seen.newest(&container.name) else {
        return start(seen, container, 0, 0, now, plan);
    };
    match &newest.state {
        State::Created => {
            let starting = seen.busy.contains(&format!("start/{}", container.name));
            if !starting && due_now(&format!("discard/{}", newest.id), seen, now, plan) {
                plan.actions.push(Action::Discard { id: newest.id.clone() });
            }
        }
        State::Running { .. } => {
            let probes = seen.probes.get(&container.name).filter(|probes| probes.id == newest.id);
            let sick = probe::sick(container, probes);
            ask(seen, container, newest, sick.is_some(), now, plan);
            if let Some((why, grace)) = sick {
                let grace = grace.unwrap_or_else(|| pod.grace_seconds()).saturating_mul(1_000);
                let by = Stopping { kill_at: now.saturating_add(grace), turn: true, why: &why };
                stop(pod, seen, (&container.name, newest), &by, now, plan);
            } else {
                resize(pod, seen, container, newest, now, plan);
            }
        }
        State::Exited(exit) => {
            let moved = newest.sandbox != sandbox;
            let again = backoff::again(pod, container, exit);
            let due = if moved && again { exit.finished } else { backoff::due(newest, exit) };
            let again = again || (moved && init_of(pod, container));
            if again && due <= now {
                start(seen, container, newest.attempt + 1, backoff::level_after(newest, exit), now, plan);
            } else if again {
                plan.wake(due);
            }
        }
    }
}

/// Gives a running container the CPU and memory that its spec says now. It is restarted where its resize policy asks for that.
fn resize(pod: &Pod, seen: &Observed, container: &Container, attempt: &ContainerRun, now: u64, plan: &mut Plan) {
    let wanted = limits(&container.resources);
    let Some(held) = attempt.limits.filter(|held| *held != wanted) else { return };
    let memory = held.memory_bytes != wanted.memory_bytes;
    let cpu = (held.cpu_shares, held.cpu_quota) != (wanted.cpu_shares, wanted.cpu_quota);
    let restarts = container.resize_policy.iter().any(|policy| {
        let changed = (memory && policy.resource_name == "memory") || (cpu && policy.resource_name == "cpu");
        changed && policy.restart_policy == "RestartContainer"
    });
    if restarts {
        let kill_at = now.saturating_add(pod.grace_seconds().saturating_mul(1_000));
        let by =
            Stopping { kill_at, turn: true, why: "its resources change, and its resize policy is RestartContainer" };
        stop(pod, seen, (&container.name, attempt), &by, now, plan);
    } else if due_now(&format!("resize/{}", attempt.id), seen, now, plan) {
        plan.actions.push(Action::Resize { id: attempt.id.clone(), limits: wanted });
    }
}

/// An init container that ended in an older sandbox runs once more in the new one.
fn init_of(pod: &Pod, container: &Container) -> bool {
    pod.spec.init_containers.iter().any(|init| init.name == container.name)
}

fn start(seen: &Observed, container: &Container, attempt: u32, level: u32, now: u64, plan: &mut Plan) {
    let name = &container.name;
    if seen.busy.contains(&format!("start/{name}")) && !injected(Bug::StartsTwice) {
        return;
    }
    if let Some(failure) = seen.failure(&format!("container/{name}")) {
        let due = backoff::make_due(failure);
        if now < due {
            return plan.wake(due);
        }
    }
    if image(seen, name, now, plan) {
        plan.actions.push(Action::Start { container: name.clone(), attempt, level });
    }
}

/// True if the image of a container or volume is here; if not, it is pulled when its time has come.
fn image(seen: &Observed, name: &str, now: u64, plan: &mut Plan) -> bool {
    if seen.busy.contains(&format!("image/{name}")) {
        return false;
    }
    match seen.images.get(name) {
        Some(Image::Here { .. }) => return true,
        Some(Image::Failed(failure)) if now < backoff::pull_due(failure) => {
            plan.wake(backoff::pull_due(failure));
            // The reason turns from "failed" to "waiting" after a moment: a status of its own.
            let turn = failure.at + crate::limits::ERROR_SHOWN;
            if now < turn {
                plan.wake(turn);
            }
        }
        _ => plan.actions.push(Action::Image { container: name.to_owned() }),
    }
    false
}

/// True if `what` is to be done now: it is not under way, and if it failed it has waited.
fn due_now(what: &str, seen: &Observed, now: u64, plan: &mut Plan) -> bool {
    if seen.busy.contains(what) {
        return false;
    }
    match seen.failure(what).map(backoff::make_due) {
        Some(due) if now < due => {
            plan.wake(due);
            false
        }
        _ => true,
    }
}

/// Older ended attempts than are kept for their logs go away.
fn discard_old(attempts: &[ContainerRun], seen: &Observed, now: u64, plan: &mut Plan) {
    let old = attempts.len().saturating_sub(crate::limits::ATTEMPTS_KEPT);
    for attempt in attempts.iter().take(old) {
        if attempt.exit().is_some() && due_now(&format!("discard/{}", attempt.id), seen, now, plan) {
            plan.actions.push(Action::Discard { id: attempt.id.clone() });
        }
    }
}

#[cfg(test)]
mod tests;
