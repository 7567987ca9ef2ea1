//! Converts a runtime listing into the observed state of a pod. Pure.
use crate::pod::action_key::ActionKey;
use crate::pod::eviction::DataRemoval;
use crate::pod::observed::{ContainerRun, ContainerState, Exit, Observed, ObservedSandbox};
use crate::pod::status::container_statuses;
use crate::runtime::{ContainerView, SandboxView, User};
use api::typed::core_v1::{
    ContainerStateTerminated, ContainerStatus, LinuxContainerUser, PodStatus,
};
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The sandbox of a run that is known only from the pod's status.
const NO_SANDBOX: &str = "";

/// Replaces the observed sandboxes and containers of a pod by those of a listing, because only the
/// runtime knows what really runs. A ready sandbox without its own address gets `host_ips`.
pub(crate) fn apply_listing(
    observed: &mut Observed,
    views: &[SandboxView],
    host_ips: Option<&[String]>,
) {
    // Containers start only in the newest sandbox. An older one can be removed once it is empty.
    observed.sandbox = views.iter().max_by_key(|view| view.attempt).map(|view| ObservedSandbox {
        id: view.id.clone(),
        attempt: view.attempt,
        ready: view.ready,
        needs_stop: view.needs_stop,
        ips: match host_ips {
            Some(ips) if view.ready && view.ips.is_empty() => ips.to_vec(),
            _ => view.ips.clone(),
        },
        created: view.created,
    });
    let newest = observed.sandbox.as_ref().map(|sandbox| sandbox.id.as_str());
    let empty =
        views.iter().filter(|view| view.containers.is_empty() && Some(view.id.as_str()) != newest);
    observed.empty_sandboxes = empty.map(|view| view.id.clone()).collect();

    // The runs of a container are collected from all sandboxes, so that its restart count and its
    // last exit survive a new sandbox.
    let mut containers: BTreeMap<String, Vec<ContainerRun>> = BTreeMap::new();
    for view in views {
        for container in &view.containers {
            containers
                .entry(container.name.clone())
                .or_default()
                .push(container_run(&view.id, container));
        }
    }
    // A lost run is in no listing. It stays for as long as the status shows it, which is until the
    // runtime has two later runs.
    for (name, runs) in &observed.containers {
        if let Some(lost) = runs.first().filter(|run| run.sandbox == NO_SANDBOX) {
            let listed = containers.entry(name.clone()).or_default();
            if listed.len() < 2 && listed.iter().all(|run| run.attempt > lost.attempt) {
                listed.push(lost.clone());
            }
        }
    }
    for attempts in containers.values_mut() {
        attempts.sort_by_key(|attempt| attempt.attempt);
    }

    // Only tests of the simulator switch this bug on: a container that has exited seems to run on.
    if injected(Bug::ExitNotNoticed) {
        let ran = |name: &str| {
            observed
                .containers
                .get(name)
                .and_then(|all| all.last())
                .is_some_and(ContainerRun::is_running)
        };
        containers
            .retain(|name, all| !(ran(name) && all.last().is_some_and(|last| !last.is_running())));
        for (name, all) in std::mem::take(&mut observed.containers) {
            containers.entry(name).or_insert(all);
        }
    }

    // The removal of a pod, or of an evicted pod's data, also removes its containers. The status
    // must still show how they ended, so the last observation stays.
    if observed.data_removal < DataRemoval::Begun && !observed.is_busy(&ActionKey::Remove) {
        observed.containers = containers;
    }

    // A container that has exited needs no record of its stop any more.
    let running: BTreeSet<String> =
        observed.running().map(|(_, attempt)| attempt.id.clone()).collect();
    observed.stopping.retain(|id, _| running.contains(id));
    observed.pre_stops.retain(|id, _| running.contains(id));
}

/// Restores probe results from the pod's status after an agent restart. Containers stay started and
/// ready until a probe fails (kubelet, with `ChangeContainerStatusOnKubeletRestart` off).
pub(crate) fn restore_probes(observed: &mut Observed, status: PodStatus<'_>) {
    for container in container_statuses(status) {
        let name = container.name();
        let id = container.container_id().split_once("://").map(|(_, id)| id);
        let Some(id) = id.filter(|id| {
            observed.newest(name).is_some_and(|newest| newest.is_running() && newest.id == *id)
        }) else {
            continue;
        };
        if !observed.probes.contains_key(name) {
            let probes = observed.probes_mut(name, id);
            probes.startup.verdict = container.started().filter(|started| *started);
            probes.readiness.verdict = container.ready().filter(|ready| *ready);
        }
    }
}

/// Adds the runs of the pod's status that the runtime has lost, as on a machine that was installed
/// again. Otherwise each container would start as if it had never run, whatever its restart policy.
/// The members would then refuse the pod's reports, because a final exit cannot be taken back.
///
/// `now` is the time of the wall clock.
pub(crate) fn restore_lost_runs(observed: &mut Observed, status: PodStatus<'_>, now: Millis) {
    // A pod that has ended runs nothing again, and keeps its stored status.
    if status.phase().is_terminal() {
        return;
    }
    for container in container_statuses(status).chain(status.ephemeral_container_statuses()) {
        if observed.newest(container.name()).is_none()
            && let Some(run) = lost_run(container, now)
        {
            model::mark!("lost-container-run-restored");
            observed.containers.insert(container.name().into(), vec![run]);
        }
    }
}

/// Returns the newest run that a status describes. It is in no sandbox, so an init container runs
/// again in the next one, as it does after a reboot.
fn lost_run(status: ContainerStatus<'_>, now: Millis) -> Option<ContainerRun> {
    let exit = match status.state().running().present() {
        // A kubelet gives this code and this reason to a container that it cannot find.
        Some(running) => Exit {
            code: 137,
            signal: 0,
            reason: "ContainerStatusUnknown".into(),
            message: "The container runtime no longer has this container".into(),
            started: running.started_at().millis().unwrap_or(now),
            finished: now,
        },
        None => {
            let ended = status.state().terminated().present();
            reported_exit(ended.or(status.last_state().terminated().present())?, now)?
        }
    };
    let id = status.container_id();
    Some(ContainerRun {
        id: id.split_once("://").map_or(id, |(_, id)| id).into(),
        sandbox: NO_SANDBOX.into(),
        attempt: status.restart_count().and_then(|count| count.try_into().ok()).unwrap_or(0),
        level: 0,
        round: 0,
        image: String::new(),
        image_id: status.image_id().into(),
        limits: None,
        resources: status.resources().json().clone(),
        user: status.user().json().clone(),
        state: ContainerState::Exited(exit),
    })
}

fn reported_exit(ended: ContainerStateTerminated<'_>, now: Millis) -> Option<Exit> {
    let finished = ended.finished_at().millis().unwrap_or(now);
    Some(Exit {
        code: ended.exit_code()?.try_into().ok()?,
        signal: ended.signal().and_then(|signal| signal.try_into().ok()).unwrap_or(0),
        reason: ended.reason().into(),
        message: ended.message().into(),
        started: ended.started_at().millis().unwrap_or(finished),
        finished,
    })
}

fn container_run(sandbox: &str, view: &ContainerView) -> ContainerRun {
    let state = match (view.started, &view.end) {
        (started, Some(end)) => ContainerState::Exited(Exit {
            code: end.code,
            signal: end.signal,
            reason: end.reason.clone(),
            message: end.message.clone(),
            started: started.unwrap_or(end.finished),
            finished: end.finished,
        }),
        (Some(since), None) => ContainerState::Running { since },
        (None, None) => ContainerState::Created,
    };
    ContainerRun {
        id: view.id.clone(),
        sandbox: sandbox.into(),
        attempt: view.attempt,
        level: view.level,
        round: view.round,
        image: view.image.clone(),
        image_id: view.image_id.clone(),
        limits: view.limits,
        resources: view.resources.clone(),
        user: view.user.as_ref().map_or(Value::Null, user),
        state,
    }
}

fn user(user: &User) -> Value {
    let mut linux = json!({"uid": user.uid, "gid": user.gid});
    if !user.groups.is_empty() {
        LinuxContainerUser::FIELD.supplemental_groups().set(&mut linux, user.groups.clone());
    }
    json!({"linux": linux})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::ContainerExit;
    use std::assert_matches;

    #[test]
    fn a_ready_container_stays_ready_when_the_agent_restarts() {
        let running = |name: &str| ContainerView {
            id: format!("{name}1"),
            name: name.into(),
            started: Some(Millis(5)),
            ..ContainerView::default()
        };
        let containers = ["a", "b", "c"].map(running).into();
        let mut observed = Observed::default();
        apply_listing(&mut observed, &[SandboxView { containers, ..SandboxView::default() }], None);
        let reported = |name: &str, id: &str, ready: bool| {
            json!({
                "name": name, "containerID": id, "started": true, "ready": ready,
            })
        };
        let reported = [
            reported("a", "rutter://a1", true),
            reported("b", "rutter://b1", false),
            reported("c", "rutter://c0", true),
        ];
        restore_probes(&mut observed, PodStatus::new(&json!({"containerStatuses": reported})));
        let verdicts = |name: &str| {
            observed
                .probes
                .get(name)
                .map(|probes| (probes.startup.verdict, probes.readiness.verdict))
        };
        assert_eq!(verdicts("a"), Some((Some(true), Some(true))));
        assert_eq!(verdicts("b"), Some((Some(true), None)));
        assert_eq!(verdicts("c"), None, "it was restarted since");
    }

    #[test]
    fn containers_stay_in_the_status_while_their_pod_is_being_removed() {
        let view =
            SandboxView { containers: vec![ContainerView::default()], ..SandboxView::default() };
        let mut observed = Observed::default();
        apply_listing(&mut observed, &[view], None);
        observed.busy.insert(ActionKey::Remove);
        apply_listing(&mut observed, &[], None);
        assert_eq!(observed.containers.len(), 1);
    }

    #[test]
    fn runs_of_all_sandboxes_are_ordered() {
        let container = |id: &str, attempt, started, end: Option<i32>| ContainerView {
            id: id.into(),
            name: "c".into(),
            attempt,
            started,
            end: end.map(|code| ContainerExit {
                code,
                finished: Millis(9),
                ..ContainerExit::default()
            }),
            ..ContainerView::default()
        };
        let view = |id: &str, attempt, ready, containers| SandboxView {
            id: id.into(),
            attempt,
            ready,
            containers,
            ..SandboxView::default()
        };
        let views = [
            view("s1", 1, true, vec![container("b", 1, Some(Millis(5)), None)]),
            view("s0", 0, false, vec![container("a", 0, Some(Millis(1)), Some(3))]),
        ];
        let mut observed = Observed::default();
        observed.stopping.insert("a".into(), Millis(4));
        apply_listing(&mut observed, &views, Some(&["192.0.2.1".into()]));
        assert_eq!(
            observed.sandbox.as_ref().map(|s| (s.id.as_str(), s.ips.clone())),
            Some(("s1", vec!["192.0.2.1".to_owned()]))
        );
        assert!(observed.empty_sandboxes.is_empty(), "the older sandbox still has a container");
        let ids: Vec<_> =
            observed.containers["c"].iter().map(|attempt| attempt.id.as_str()).collect();
        assert_eq!(ids, ["a", "b"]);
        assert!(observed.stopping.is_empty(), "an exited container is no longer stopping");
        assert_matches!(
            observed.newest("c").map(|newest| &newest.state),
            Some(ContainerState::Running { since: Millis(5) })
        );
        apply_listing(
            &mut observed,
            &[view("s1", 1, true, vec![]), view("s0", 0, false, vec![])],
            None,
        );
        assert_eq!(observed.empty_sandboxes, ["s0"]);
    }
}
