//! Restart policies, and the exponential back-off of containers, pulls and other actions. Pure.
use super::action_key::ActionKey;
use super::observed::{ContainerRun, Exit, Failure, Observed, ObservedSandbox};
use super::spec::{Container, Pod, RestartPolicy};
use super::timestamps::Timestamps;
use crate::limits::{
    MAKE_WAIT_FIRST, MAKE_WAIT_MAX, PULL_WAIT_FIRST, PULL_WAIT_MAX, RESTART_BACKOFF_RESET,
    RESTART_WAIT_FIRST, RESTART_WAIT_MAX, SANDBOX_WAIT_MAX,
};
use model::backoff::doubling;
use model::revision::Millis;

/// Returns whether a container runs again after this exit. A run that was stopped for a new image
/// is replaced whatever the policy. Tekton ends its sidecars so.
#[must_use]
pub fn runs_again(pod: &Pod, observed: &Observed, container: &Container, exit: &Exit) -> bool {
    let outdated = observed.outdated_runs.get(&container.name);
    let mut runs = observed.containers.get(&container.name).into_iter().flatten();
    let is_outdated = runs.any(|run| outdated == Some(&run.id) && run.exit() == Some(exit));
    is_outdated || should_restart(pod, container, exit)
}

/// Returns whether the spec names another image than `run` has, if that is known.
#[must_use]
pub fn has_new_image(container: &Container, run: &ContainerRun) -> bool {
    !run.image.is_empty() && run.image != container.image
}

/// Notes that the agent begins to stop the container `name`, so that `runs_again` knows the reason.
pub fn note_stop(pod: &Pod, observed: &mut Observed, name: &str) {
    if let Some(container) = pod.spec.containers.iter().find(|container| container.name == name)
        && let Some(run) = observed.newest(name)
        && has_new_image(container, run)
    {
        observed.outdated_runs.insert(name.into(), run.id.clone());
    }
}

/// Returns whether an exited container restarts: by its own rules, its own policy, or the pod's.
/// Init containers run until they succeed. Ephemeral containers run once.
fn should_restart(pod: &Pod, container: &Container, exit: &Exit) -> bool {
    let is_among = |list: &[Container]| list.iter().any(|other| other.name == container.name);
    if is_among(&pod.spec.ephemeral_containers) {
        return false;
    }
    if container.restart_action(exit.code).is_some() {
        return true;
    }
    let inherited = match pod.spec.restart_policy {
        RestartPolicy::Always if is_among(&pod.spec.init_containers) => RestartPolicy::OnFailure,
        policy => policy,
    };
    match container.restart_policy.unwrap_or(inherited) {
        RestartPolicy::Always => true,
        RestartPolicy::OnFailure => exit.code != 0,
        RestartPolicy::Never => false,
    }
}

/// Returns the time of the next restart. The first is immediate; then the delay is 10 s and doubles
/// up to 300 s.
#[must_use]
pub fn restart_due(attempt: &ContainerRun, exit: &Exit, times: &Timestamps) -> Millis {
    let finished = times.monotonic(exit.finished);
    if resets_backoff(exit, times) || attempt.level == 0 {
        return finished;
    }
    finished + doubling(RESTART_WAIT_FIRST, attempt.level - 1, RESTART_WAIT_MAX)
}

/// Returns the back-off level of the next run.
#[must_use]
pub fn level_after(attempt: &ContainerRun, exit: &Exit, times: &Timestamps) -> u32 {
    if resets_backoff(exit, times) { 1 } else { attempt.level.saturating_add(1) }
}

fn resets_backoff(exit: &Exit, times: &Timestamps) -> bool {
    times.monotonic(exit.finished).since(times.monotonic(exit.started)) >= RESTART_BACKOFF_RESET
}

/// Returns the time at which a failed pull is retried.
#[must_use]
pub fn pull_due(failure: &Failure) -> Millis {
    failure.at + doubling(PULL_WAIT_FIRST, failure.count.saturating_sub(1), PULL_WAIT_MAX)
}

/// Returns the time at which any other failed action is retried.
#[must_use]
pub fn retry_due(action: &ActionKey, failure: &Failure) -> Millis {
    let longest = if *action == ActionKey::Sandbox { SANDBOX_WAIT_MAX } else { MAKE_WAIT_MAX };
    failure.at + doubling(MAKE_WAIT_FIRST, failure.count.saturating_sub(1), longest)
}

/// Returns the time at which a dead sandbox may be replaced. The delay counts from its creation and
/// doubles with each sandbox.
#[must_use]
pub fn sandbox_due(lost: &ObservedSandbox, times: &Timestamps) -> Millis {
    times.monotonic(lost.created) + doubling(MAKE_WAIT_FIRST, lost.attempt, MAKE_WAIT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::observed::ContainerState;
    use serde_json::json;

    #[test]
    fn back_off_doubles_from_ten_seconds_to_five_minutes_and_resets() {
        let exit = |ran: u64| Exit {
            code: 1,
            signal: 0,
            reason: "Error".into(),
            message: String::new(),
            started: Millis(0),
            finished: Millis(ran),
        };
        let attempt = |level| ContainerRun {
            id: "c".into(),
            sandbox: "s".into(),
            attempt: level,
            level,
            round: 0,
            image: String::new(),
            image_id: String::new(),
            limits: None,
            resources: serde_json::Value::Null,
            user: serde_json::Value::Null,
            state: ContainerState::Exited(exit(1)),
        };
        let times = Timestamps::default();
        let waits: Vec<_> =
            (0..9).map(|level| restart_due(&attempt(level), &exit(1), &times).0 - 1).collect();
        assert_eq!(waits, [0, 10_000, 20_000, 40_000, 80_000, 160_000, 300_000, 300_000, 300_000]);
        assert_eq!(restart_due(&attempt(8), &exit(600_000), &times), Millis(600_000));
        assert_eq!(
            (
                level_after(&attempt(8), &exit(600_000), &times),
                level_after(&attempt(8), &exit(5), &times)
            ),
            (1, 9)
        );
    }

    #[test]
    fn a_container_follows_its_rules_then_its_policy_then_the_pods() {
        let rules = json!([{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}]);
        let pod = json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {
                "restartPolicy": "Always",
                "initContainers": [
                    {"name": "init"},
                    {"name": "once", "restartPolicy": "Never"},
                    {"name": "side", "restartPolicy": "Always"},
                ],
                "containers": [
                    {"name": "main"},
                    {"name": "never", "restartPolicy": "Never"},
                    {"name": "ruled", "restartPolicy": "Never", "restartPolicyRules": rules},
                ],
                "ephemeralContainers": [{"name": "debug"}],
            },
        });
        let pod = Pod::read(&pod).expect("a pod");
        let exit = |code| Exit {
            code,
            signal: 0,
            reason: String::new(),
            message: String::new(),
            started: Millis(0),
            finished: Millis(0),
        };
        for (name, codes) in [
            ("init", vec![1, 42]),
            ("once", vec![]),
            ("side", vec![0, 1, 42]),
            ("main", vec![0, 1, 42]),
            ("never", vec![]),
            ("ruled", vec![42]),
            ("debug", vec![]),
        ] {
            let container = pod.container(name).expect("there");
            let restarted: Vec<i32> = [0, 1, 42]
                .into_iter()
                .filter(|code| should_restart(&pod, container, &exit(*code)))
                .collect();
            assert_eq!(restarted, codes, "{name}");
        }
    }
}
