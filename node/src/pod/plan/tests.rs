//! Table tests of the plan.
use super::*;
use crate::pod::eviction::{Eviction, EvictionCause};
use crate::pod::observed::{Exit, Failure, ObservedSandbox};
use serde_json::{Value, json};
use std::assert_matches;

fn pod(spec: Value) -> Pod {
    Pod::read(&json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"}, "spec": spec}))
        .expect("a pod")
}

fn one() -> Pod {
    pod(json!({"containers": [{"name": "a", "image": "i"}]}))
}

fn up() -> Observed {
    let sandbox = ObservedSandbox {
        needs_stop: false,
        id: "s".into(),
        attempt: 0,
        ready: true,
        ips: vec!["10.0.0.2".into()],
        created: Millis(0),
    };
    Observed { sandbox: Some(sandbox), volumes_ready: true, ..Observed::default() }
}

fn attempt(name: &str, number: u32, level: u32, state: ContainerState) -> ContainerRun {
    ContainerRun {
        id: format!("{name}{number}"),
        sandbox: "s".into(),
        attempt: number,
        level,
        round: 0,
        image: String::new(),
        image_id: "i@x".into(),
        limits: None,
        resources: serde_json::Value::Null,
        user: serde_json::Value::Null,
        state,
    }
}

pub(crate) fn exited(code: i32, finished: u64) -> ContainerState {
    ContainerState::Exited(Exit {
        code,
        signal: 0,
        reason: "Error".into(),
        message: String::new(),
        started: Millis(0),
        finished: Millis(finished),
    })
}

fn with(mut observed: Observed, name: &str, attempts: Vec<ContainerRun>) -> Observed {
    observed.images.insert(name.into(), ImageState::Present { id: "i@x".into() });
    observed.containers.insert(name.into(), attempts);
    observed
}

fn start(name: &str, attempt: u32, level: u32) -> Action {
    Action::Start { container: name.into(), counts: RunCounts { attempt, level, round: 0 } }
}

#[test]
fn a_new_pod_gets_volumes_then_a_sandbox_then_images_then_containers() {
    let pod = one();
    let mut observed = Observed::default();
    assert_eq!(plan(&pod, &observed, Millis(0)).actions, [Action::Volumes]);
    observed.busy.insert(ActionKey::Volumes);
    assert_eq!(plan(&pod, &observed, Millis(0)), Plan::default());
    observed = Observed { volumes_ready: true, ..Observed::default() };
    assert_eq!(plan(&pod, &observed, Millis(0)).actions, [Action::RunSandbox { attempt: 0 }]);
    observed = up();
    assert_eq!(plan(&pod, &observed, Millis(0)).actions, [Action::Image { container: "a".into() }]);
    observed.images.insert("a".into(), ImageState::Present { id: "x".into() });
    assert_eq!(plan(&pod, &observed, Millis(0)).actions, [start("a", 0, 0)]);
    observed =
        with(up(), "a", vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(0) })]);
    assert_eq!(plan(&pod, &observed, Millis(0)), Plan::default());
}

#[test]
fn restarts_follow_the_policy_and_the_back_off() {
    for (policy, code, restarts) in [
        ("Always", 0, true),
        ("Always", 1, true),
        ("OnFailure", 0, false),
        ("OnFailure", 1, true),
        ("Never", 0, false),
        ("Never", 1, false),
    ] {
        let pod = pod(json!({"restartPolicy": policy, "containers": [{"name": "a"}]}));
        let observed = with(up(), "a", vec![attempt("a", 1, 1, exited(code, 1_000))]);
        let early = plan(&pod, &observed, Millis(10_999));
        let late = plan(&pod, &observed, Millis(11_000));
        if restarts {
            assert_eq!(
                early,
                Plan { actions: vec![], wake_at: Some(Millis(11_000)) },
                "{policy} {code}"
            );
            assert_eq!(late.actions, [start("a", 2, 2)], "{policy} {code}");
        } else {
            assert_eq!(late.actions, [Action::StopSandbox { id: "s".into() }], "{policy} {code}");
            assert_eq!(stage(&pod, &observed, Millis(0)), Stage::Done { failed: code != 0 });
        }
    }
}

#[test]
fn init_containers_run_in_order_and_sidecars_keep_running() {
    let pod = pod(json!({
        "initContainers": [
            {"name": "x"},
            {"name": "side", "restartPolicy": "Always"},
            {"name": "y"},
        ],
        "containers": [{"name": "a"}],
    }));
    let mut observed = up();
    for name in ["x", "side", "y", "a"] {
        observed.images.insert(name.into(), ImageState::Present { id: "i".into() });
    }
    assert_eq!(plan(&pod, &observed, Millis(0)).actions, [start("x", 0, 0)]);
    observed =
        with(observed, "x", vec![attempt("x", 0, 0, ContainerState::Running { since: Millis(0) })]);
    assert_eq!(plan(&pod, &observed, Millis(0)).actions, []);
    observed = with(observed, "x", vec![attempt("x", 0, 0, exited(3, 5))]);
    assert_eq!(plan(&pod, &observed, Millis(5)).actions, [start("x", 1, 1)]);
    observed = with(observed, "x", vec![attempt("x", 1, 1, exited(0, 6))]);
    assert_eq!(plan(&pod, &observed, Millis(6)).actions, [start("side", 0, 0)]);
    observed = with(
        observed,
        "side",
        vec![attempt("side", 0, 0, ContainerState::Running { since: Millis(7) })],
    );
    assert_eq!(plan(&pod, &observed, Millis(7)).actions, [start("y", 0, 0)]);
    observed = with(observed, "y", vec![attempt("y", 0, 0, exited(0, 8))]);
    assert_eq!(plan(&pod, &observed, Millis(8)).actions, [start("a", 0, 0)]);
    observed =
        with(observed, "a", vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(9) })]);
    observed = with(observed, "side", vec![attempt("side", 0, 0, exited(1, 10))]);
    assert_eq!(plan(&pod, &observed, Millis(10)).actions, [start("side", 1, 1)]);
}

#[test]
fn a_failed_init_container_fails_a_pod_that_never_restarts() {
    let pod = pod(json!({
        "restartPolicy": "Never",
        "initContainers": [{"name": "x"}],
        "containers": [{"name": "a"}],
    }));
    let observed = with(up(), "x", vec![attempt("x", 0, 0, exited(3, 5))]);
    assert_eq!(stage(&pod, &observed, Millis(6)), Stage::Done { failed: true });
}

#[test]
fn an_init_container_that_fails_in_a_new_sandbox_fails_a_pod_that_never_restarts() {
    let pod = pod(json!({
        "restartPolicy": "Never",
        "initContainers": [{"name": "x"}],
        "containers": [{"name": "a"}, {"name": "b"}],
    }));
    let failed_again = with(up(), "x", vec![attempt("x", 1, 0, exited(3, 5))]);
    for state in [ContainerState::Created, exited(0, 2), exited(137, 2)] {
        let earlier = ContainerRun { sandbox: "lost".into(), ..attempt("a", 0, 0, state) };
        let observed = with(failed_again.clone(), "a", vec![earlier]);
        assert_eq!(stage(&pod, &observed, Millis(6)), Stage::Done { failed: true });
    }

    // A main container in the same sandbox shows that the init container had succeeded.
    let running = attempt("a", 0, 0, ContainerState::Running { since: Millis(4) });
    assert_eq!(stage(&pod, &with(failed_again, "a", vec![running]), Millis(6)), Stage::Run);
}

#[test]
fn deletion_stops_containers_gracefully_then_removes_the_pod() {
    let mut pod = one();
    pod.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
    pod.metadata.deletion_grace_period_seconds = Some(5);
    let mut observed =
        with(up(), "a", vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(0) })]);
    let actions = plan(&pod, &observed, Millis(100)).actions;
    assert_matches!(&actions[..],
            [Action::Stop { id, grace, .. }] if *grace == Duration::from_secs(5) && id == "a0",
        "{actions:?}");
    observed.stopping.insert("a0".into(), Millis(5_100));
    assert_eq!(plan(&pod, &observed, Millis(200)).actions, []);
    pod.metadata.deletion_grace_period_seconds = Some(0);
    let actions = plan(&pod, &observed, Millis(200)).actions;
    assert_matches!(
        &actions[..],
        [Action::Stop { grace: STOP_GRACE_MIN, .. }],
        "a shorter grace period takes effect: {actions:?}"
    );
    observed = with(up(), "a", vec![attempt("a", 0, 0, exited(143, 300))]);
    assert_eq!(
        plan(&pod, &observed, Millis(300)).actions,
        [Action::StopSandbox { id: "s".into() }]
    );
    observed.sandbox.as_mut().expect("there").ready = false;
    assert_eq!(
        plan(&pod, &observed, Millis(300)).actions,
        [Action::StopSandbox { id: "s".into() }],
        "it holds its address"
    );
    observed.sandbox.as_mut().expect("there").ips.clear();
    assert_eq!(plan(&pod, &observed, Millis(300)).actions, [Action::Remove]);
    observed.busy.insert(ActionKey::Remove);
    assert_eq!(plan(&pod, &observed, Millis(300)).actions, []);
}

#[test]
fn a_failed_stop_or_removal_is_retried_after_a_back_off() {
    let mut pod = one();
    pod.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
    let stopped = Observed {
        sandbox: Some(ObservedSandbox { id: "s".into(), ..ObservedSandbox::default() }),
        ..up()
    };
    let runs =
        with(up(), "a", vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(0) })]);
    for (mut observed, key) in [
        (stopped, ActionKey::Remove),
        (up(), ActionKey::StopSandbox),
        (runs, ActionKey::Stop("a0".into())),
    ] {
        assert_eq!(plan(&pod, &observed, Millis(1_000)).actions.len(), 1, "{key}");
        observed.fail(
            key.clone(),
            "FailedKillPod",
            "the disk does not answer".into(),
            Millis(1_000),
        );
        let waits = plan(&pod, &observed, Millis(1_001));
        assert_eq!((waits.actions.len(), waits.wake_at), (0, Some(Millis(2_000))), "{key}");
        assert_eq!(plan(&pod, &observed, Millis(2_000)).actions.len(), 1, "{key}");
    }
}

#[test]
fn deletion_waits_for_a_starting_container() {
    let mut pod = one();
    pod.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
    let mut observed = up();
    observed.busy.insert(ActionKey::Start("a".into()));
    assert_eq!(plan(&pod, &observed, Millis(0)).actions, []);
}

#[test]
fn a_failed_pull_or_start_is_retried_after_a_back_off() {
    let pod = one();
    let mut observed = up();
    let failure = Failure {
        reason: "ErrImagePull".into(),
        message: "no".into(),
        at: Millis(1_000),
        count: 2,
    };
    observed.images.insert("a".into(), ImageState::Failed(failure));
    assert_eq!(
        plan(&pod, &observed, Millis(1_500)),
        Plan { actions: vec![], wake_at: Some(Millis(3_000)) }
    );
    assert_eq!(
        plan(&pod, &observed, Millis(20_999)),
        Plan { actions: vec![], wake_at: Some(Millis(21_000)) }
    );
    assert_eq!(
        plan(&pod, &observed, Millis(21_000)).actions,
        [Action::Image { container: "a".into() }]
    );
    observed.images.insert("a".into(), ImageState::Present { id: "x".into() });
    observed.fail(
        ActionKey::Start("a".into()),
        "CreateContainerConfigError",
        "no map".into(),
        Millis(1_000),
    );
    assert_eq!(
        plan(&pod, &observed, Millis(1_500)),
        Plan { actions: vec![], wake_at: Some(Millis(2_000)) }
    );
    assert_eq!(plan(&pod, &observed, Millis(2_000)).actions, [start("a", 0, 0)]);
}

#[test]
fn a_dead_sandbox_is_replaced_and_its_containers_restart() {
    let pod = one();
    let mut observed = with(up(), "a", vec![attempt("a", 4, 4, exited(255, 10))]);
    observed.sandbox.as_mut().expect("there").ready = false;
    assert_eq!(plan(&pod, &observed, Millis(1_000)).actions, [Action::RunSandbox { attempt: 1 }]);
    observed.sandbox = Some(ObservedSandbox {
        needs_stop: false,
        id: "s2".into(),
        attempt: 1,
        ready: true,
        ips: vec![],
        created: Millis(11),
    });
    assert_eq!(
        plan(&pod, &observed, Millis(11)).actions,
        [start("a", 5, 5)],
        "without a back-off: the machine failed, not the container"
    );
    observed = with(
        observed,
        "a",
        vec![attempt("a", 5, 5, ContainerState::Running { since: Millis(12) })],
    );
    observed.empty_sandboxes = vec!["s".into()];
    assert_eq!(
        plan(&pod, &observed, Millis(12)).actions,
        [Action::RemoveSandbox { id: "s".into() }]
    );
}

#[test]
fn an_unhealthy_container_is_stopped_and_an_old_run_removed() {
    let pod = pod(json!({
        "containers": [{
            "name": "a",
            "livenessProbe": {"tcpSocket": {"port": 1}, "failureThreshold": 1},
        }]
    }));
    let mut observed = with(
        up(),
        "a",
        vec![
            attempt("a", 0, 0, exited(1, 1)),
            attempt("a", 1, 1, exited(1, 2)),
            attempt("a", 2, 2, ContainerState::Running { since: Millis(3) }),
        ],
    );
    let actions = plan(&pod, &observed, Millis(3)).actions;
    assert_eq!(
        actions[0],
        Action::Probe { container: "a".into(), id: "a2".into(), kind: ProbeKind::Liveness }
    );
    assert_eq!(actions[1], Action::Discard { id: "a0".into() });
    let probe = pod.spec.containers[0].liveness_probe.clone().expect("there");
    probe::record(&probe, &mut observed.probes_mut("a", "a2").liveness, false, Millis(4));
    assert_matches!(&plan(&pod, &observed, Millis(5)).actions[0],
        Action::Stop { id, reason, .. } if id == "a2" && reason.contains("failed liveness"));
}

#[test]
fn active_deadline_seconds_stops_a_pod() {
    let mut pod = pod(json!({"activeDeadlineSeconds": 5, "containers": [{"name": "a"}]}));
    pod.status = json!({"startTime": "1970-01-01T00:00:10Z"});
    let observed = with(
        up(),
        "a",
        vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(10_000) })],
    );
    assert_eq!(
        plan(&pod, &observed, Millis(14_999)),
        Plan { actions: vec![], wake_at: Some(Millis(15_000)) }
    );
    assert_matches!(plan(&pod, &observed, Millis(15_000)).actions[..], [Action::Stop { .. }]);
}

#[test]
fn the_replacement_of_dead_sandboxes_backs_off() {
    let pod = one();
    for (attempt, wait) in [(0, 1_000), (1, 2_000), (3, 8_000), (20, 60_000)] {
        let mut observed = up();
        observed.sandbox = Some(ObservedSandbox {
            needs_stop: false,
            id: "s".into(),
            attempt,
            ready: false,
            ips: vec![],
            created: Millis(5_000),
        });
        assert_eq!(
            plan(&pod, &observed, Millis(5_000 + wait - 1)),
            Plan { actions: vec![], wake_at: Some(Millis(5_000 + wait)) }
        );
        assert_eq!(
            plan(&pod, &observed, Millis(5_000 + wait)).actions,
            [Action::RunSandbox { attempt: attempt + 1 }]
        );
    }
}

#[test]
fn a_hook_that_uses_up_the_grace_period_still_leaves_time_between_the_signals() {
    let mut pod = pod(
        json!({"containers": [{"name": "a", "lifecycle": {"preStop": {"sleep": {"seconds": 9}}}}]}),
    );
    pod.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
    pod.metadata.deletion_grace_period_seconds = Some(5);
    let mut observed =
        with(up(), "a", vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(0) })]);
    observed.terminating_since = Some(Millis(100));
    let first = plan(&pod, &observed, Millis(100));
    assert_matches!(&first.actions[..],
            [Action::PreStop { grace, .. }] if *grace == Duration::from_secs(5),
        "{first:?}");
    observed.pre_stops.insert("a0".into(), Millis(5_100));
    observed.busy.insert(ActionKey::PreStop("a0".into()));
    assert_eq!(
        plan(&pod, &observed, Millis(5_099)),
        Plan { actions: vec![], wake_at: Some(Millis(5_100)) }
    );
    let container = "a".into();
    let id = "a0".into();
    let stop = Action::Stop { container, id, grace: STOP_GRACE_MIN, reason: String::new() };
    assert_eq!(plan(&pod, &observed, Millis(5_100)).actions, [stop]);
    observed.busy.clear();
    let early = plan(&pod, &observed, Millis(1_100)).actions;
    assert_matches!(&early[..], [Action::Stop { grace, .. }] if *grace == Duration::from_secs(4),
        "the rest of the grace period: {early:?}");
}

#[test]
fn sidecars_stop_last_and_in_reverse_order_within_one_grace_period() {
    let mut pod = pod(json!({
        "initContainers": [
            {"name": "x", "restartPolicy": "Always"},
            {"name": "y", "restartPolicy": "Always"},
        ],
        "containers": [{"name": "a"}],
    }));
    pod.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
    pod.metadata.deletion_grace_period_seconds = Some(10);
    let mut observed = up();
    observed.terminating_since = Some(Millis(0));
    for name in ["x", "y", "a"] {
        observed = with(
            observed,
            name,
            vec![attempt(name, 0, 0, ContainerState::Running { since: Millis(0) })],
        );
    }
    let stopped = |observed: &Observed, now| -> Vec<(String, u128)> {
        let stop = |action| match action {
            Action::Stop { container, grace, .. } => (container, grace.as_millis()),
            other => panic!("{other:?}"),
        };
        plan(&pod, observed, Millis(now)).actions.into_iter().map(stop).collect()
    };
    assert_eq!(stopped(&observed, 1_000), [("a".to_owned(), 9_000)]);
    let late =
        [("a", 2_000), ("x", 2_000), ("y", 2_000)].map(|(name, grace)| (name.to_owned(), grace));
    assert_eq!(stopped(&observed, 10_000), late, "the grace period is over for all");
    observed = with(observed, "a", vec![attempt("a", 0, 0, exited(0, 3_000))]);
    assert_eq!(stopped(&observed, 3_000), [("y".to_owned(), 7_000)]);
    observed = with(observed, "y", vec![attempt("y", 0, 0, exited(0, 4_000))]);
    assert_eq!(stopped(&observed, 4_000), [("x".to_owned(), 6_000)]);
}

#[test]
fn a_probe_has_its_own_grace_period_and_readiness_is_probed_while_stopping() {
    let mut pod = pod(json!({
        "containers": [{
            "name": "a",
            "readinessProbe": {"tcpSocket": {"port": 1}},
            "livenessProbe": {
                "tcpSocket": {"port": 1},
                "failureThreshold": 1, "terminationGracePeriodSeconds": 3,
            },
        }]
    }));
    let mut observed =
        with(up(), "a", vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(0) })]);
    let probe = pod.spec.containers[0].liveness_probe.clone().expect("there");
    probe::record(&probe, &mut observed.probes_mut("a", "a0").liveness, false, Millis(0));
    let readiness =
        Action::Probe { container: "a".into(), id: "a0".into(), kind: ProbeKind::Readiness };
    let failed_probe = plan(&pod, &observed, Millis(20_000)).actions;
    assert_matches!(&failed_probe[..],
            [
                ask,
                Action::Stop { grace, .. },
            ] if *grace == Duration::from_secs(3) && *ask == readiness,
        "{failed_probe:?}");
    pod.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
    let ending = plan(&pod, &observed, Millis(20_000)).actions;
    assert_matches!(&ending[..],
            [
                ask,
                Action::Stop { grace, .. },
            ] if *grace == Duration::from_secs(30) && *ask == readiness,
        "{ending:?}");
}

#[test]
fn a_pod_that_completed_before_its_deadline_succeeds() {
    let mut pod = pod(json!({
        "activeDeadlineSeconds": 5, "restartPolicy": "Never",
        "containers": [{"name": "a"}],
    }));
    pod.status = json!({"startTime": "1970-01-01T00:00:10Z"});
    for (finished, expected) in
        [(14_999, Stage::Done { failed: false }), (15_000, Stage::DeadlineExceeded)]
    {
        let observed = with(up(), "a", vec![attempt("a", 0, 0, exited(0, finished))]);
        assert_eq!(stage(&pod, &observed, Millis(16_000)), expected, "{finished}");
    }
}

#[test]
fn an_ephemeral_container_runs_once_and_does_not_affect_the_phase() {
    let pod = pod(json!({
        "restartPolicy": "Never",
        "initContainers": [{"name": "x"}],
        "containers": [{"name": "a"}],
        "ephemeralContainers": [{"name": "debug"}],
    }));
    let mut observed =
        with(up(), "x", vec![attempt("x", 0, 0, ContainerState::Running { since: Millis(0) })]);
    observed.images.insert("debug".into(), ImageState::Present { id: "i".into() });
    assert_eq!(
        plan(&pod, &observed, Millis(0)).actions,
        [start("debug", 0, 0)],
        "it does not wait for init containers"
    );
    observed = with(observed, "x", vec![attempt("x", 0, 0, exited(0, 1))]);
    observed =
        with(observed, "a", vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(2) })]);
    observed = with(observed, "debug", vec![attempt("debug", 0, 0, exited(1, 3))]);
    assert_eq!(
        plan(&pod, &observed, Millis(100_000)),
        Plan::default(),
        "it is not restarted, and the pod goes on"
    );
    observed = with(
        observed,
        "debug",
        vec![attempt("debug", 0, 0, ContainerState::Running { since: Millis(3) })],
    );
    observed = with(observed, "a", vec![attempt("a", 0, 0, exited(0, 4))]);
    assert_eq!(stage(&pod, &observed, Millis(5)), Stage::Done { failed: false });
    assert_matches!(&plan(&pod, &observed, Millis(5)).actions[..],
        [Action::Stop { id, .. }] if id == "debug0");
}

#[test]
fn a_running_container_is_resized_or_restarted_by_its_resize_policy() {
    let resources = json!({"limits": {"cpu": "200m", "memory": "64Mi"}});
    let spec = |policy: &str| {
        let policy = json!([{"resourceName": "memory", "restartPolicy": policy}]);
        pod(json!({"containers": [{"name": "a", "resources": resources, "resizePolicy": policy}]}))
    };
    let desired = Limits { cpu_shares: 204, cpu_quota: Some(20_000), memory_bytes: Some(64 << 20) };
    let current = |limits| {
        with(
            up(),
            "a",
            vec![ContainerRun {
                limits,
                ..attempt("a", 0, 0, ContainerState::Running { since: Millis(0) })
            }],
        )
    };
    assert_eq!(plan(&spec("NotRequired"), &current(Some(desired)), Millis(0)), Plan::default());
    let small = current(Some(Limits { memory_bytes: Some(32 << 20), ..desired }));
    let resize = Action::Resize { id: "a0".into(), limits: desired };
    assert_eq!(
        plan(&spec("NotRequired"), &small, Millis(0)).actions,
        std::slice::from_ref(&resize)
    );
    assert_matches!(
        &plan(&spec("RestartContainer"), &small, Millis(0)).actions[..],
        [Action::Stop { .. }]
    );
    let slow = current(Some(Limits { cpu_quota: None, ..desired }));
    assert_eq!(
        plan(&spec("RestartContainer"), &slow, Millis(0)).actions,
        [resize],
        "the policy is about memory only"
    );
}

#[test]
fn an_image_volume_is_pulled_before_the_volumes_are_set_up() {
    let pod = pod(json!({
        "containers": [{"name": "a"}],
        "volumes": [{"name": "v", "image": {"reference": "i"}}],
    }));
    let mut observed = Observed::default();
    assert_eq!(
        plan(&pod, &observed, Millis(0)).actions,
        [Action::Image { container: "volume/v".into() }]
    );
    let failure =
        Failure { reason: "ErrImagePull".into(), message: String::new(), at: Millis(0), count: 1 };
    observed.images.insert("volume/v".into(), ImageState::Failed(failure));
    assert!(
        plan(&pod, &observed, Millis(9_999)).actions.is_empty(),
        "it waits after a failed pull"
    );
    observed.images.insert("volume/v".into(), ImageState::Present { id: "x".into() });
    assert_eq!(plan(&pod, &observed, Millis(0)).actions, [Action::Volumes]);
}

#[test]
fn an_evicted_pod_stops_at_once_and_never_restarts() {
    let pod = one();
    let mut observed =
        with(up(), "a", vec![attempt("a", 0, 0, ContainerState::Running { since: Millis(0) })]);
    observed.evicted =
        Some(Eviction::immediate(EvictionCause::StorageLimit, "too much".into(), Millis(0)));
    let stop = &plan(&pod, &observed, Millis(0)).actions[0];
    assert_matches!(stop, Action::Stop { grace: STOP_GRACE_MIN, .. });
    observed = Observed {
        evicted: observed.evicted,
        ..with(up(), "a", vec![attempt("a", 0, 0, exited(0, 5))])
    };
    assert_eq!(
        plan(&pod, &observed, Millis(900_000)).actions,
        [Action::StopSandbox { id: "s".into() }]
    );
}

#[test]
fn no_container_starts_while_the_volumes_are_refreshed() {
    let mut observed = with(up(), "a", Vec::new());
    assert_eq!(plan(&one(), &observed, Millis(0)).actions, [start("a", 0, 0)]);
    observed.busy.insert(ActionKey::Volumes);
    assert_eq!(plan(&one(), &observed, Millis(0)).actions, []);
}

fn pod_that_restarts_all() -> Pod {
    let rules = json!([{
        "action": "RestartAllContainers",
        "exitCodes": {"operator": "NotIn", "values": [0]},
    }]);
    pod(json!({
        "restartPolicy": "Never",
        "initContainers": [
            {"name": "x"},
            {"name": "side", "restartPolicy": "Always", "restartPolicyRules": rules},
        ],
        "containers": [{"name": "a"}],
    }))
}

#[test]
fn a_rule_restarts_all_containers_once_and_in_order() {
    let pod = pod_that_restarts_all();
    let running = ContainerState::Running { since: Millis(0) };
    let again = |name: &str, state| vec![ContainerRun { round: 1, ..attempt(name, 1, 0, state) }];
    let restart = |name: &str, level| Action::Start {
        container: name.into(),
        counts: RunCounts { attempt: 1, level, round: 1 },
    };
    let actions = |observed: &Observed| plan(&pod, observed, Millis(20_000)).actions;

    let mut observed = with(up(), "x", vec![attempt("x", 0, 0, exited(0, 1))]);
    observed = with(observed, "side", vec![attempt("side", 0, 1, exited(42, 5))]);
    observed = with(observed, "a", vec![attempt("a", 0, 0, running.clone())]);
    assert_matches!(&actions(&observed)[..], [Action::Stop { id, .. }] if id == "a0");
    observed = with(observed, "a", vec![attempt("a", 0, 0, exited(137, 6))]);
    let back_off = Plan { actions: vec![], wake_at: Some(Millis(10_005)) };
    assert_eq!(plan(&pod, &observed, Millis(6)), back_off);
    assert_eq!(actions(&observed), [restart("x", 0)]);

    observed = with(observed, "x", again("x", running.clone()));
    assert_eq!(actions(&observed), []);
    observed = with(observed, "x", again("x", exited(1, 7)));
    assert_eq!(stage(&pod, &observed, Millis(7)), Stage::Done { failed: true });
    observed = with(observed, "x", again("x", exited(0, 7)));
    assert_eq!(actions(&observed), [restart("side", 2)]);
    observed = with(observed, "side", again("side", running.clone()));
    assert_eq!(actions(&observed), [restart("a", 0)]);
    observed = with(observed, "a", again("a", running));
    assert_eq!(actions(&observed), []);
}

#[test]
fn a_sidecar_that_is_stopped_after_the_pod_has_completed_restarts_nothing() {
    let mut observed = with(up(), "x", vec![attempt("x", 0, 0, exited(0, 1))]);
    observed = with(observed, "a", vec![attempt("a", 0, 0, exited(0, 5))]);
    observed = with(observed, "side", vec![attempt("side", 0, 0, exited(143, 6))]);
    assert_eq!(
        stage(&pod_that_restarts_all(), &observed, Millis(7)),
        Stage::Done { failed: false }
    );
}

#[test]
fn a_running_init_container_is_resized() {
    let init = json!({"name": "x", "resources": {"limits": {"cpu": "1"}}});
    let pod = pod(json!({"initContainers": [init], "containers": [{"name": "a"}]}));
    let run = attempt("x", 0, 0, ContainerState::Running { since: Millis(0) });
    let observed = with(up(), "x", vec![ContainerRun { limits: Some(Limits::default()), ..run }]);
    let limits = container_limits(&pod, &pod.spec.init_containers[0]);
    assert_eq!(
        plan(&pod, &observed, Millis(0)).actions,
        [Action::Resize { id: "x0".into(), limits }]
    );
}

#[test]
fn a_new_image_replaces_a_running_container_and_ends_its_back_off() {
    let old = |state| ContainerRun { image: "old".into(), ..attempt("a", 4, 4, state) };
    let running = with(up(), "a", vec![old(ContainerState::Running { since: Millis(0) })]);
    let actions = plan(&one(), &running, Millis(9)).actions;
    assert_matches!(actions[..], [Action::Stop { .. }], "{actions:?}");
    let once = pod(json!({"restartPolicy": "Never", "containers": [{"name": "a", "image": "i"}]}));
    assert_eq!(plan(&once, &running, Millis(9)).actions, actions);

    let mut stopped = with(up(), "a", vec![old(exited(1, 5))]);
    assert_eq!(plan(&one(), &stopped, Millis(9)).actions, [start("a", 5, 0)]);
    // Under the policy Never, only a container that the agent has stopped gets the new image.
    assert_eq!(stage(&once, &stopped, Millis(9)), Stage::Done { failed: true });
    backoff::note_stop(&once, &mut stopped, "a");
    assert_eq!(plan(&once, &stopped, Millis(9)).actions, [start("a", 5, 0)]);
}

#[test]
fn a_restarted_sidecar_must_pass_its_startup_probe_again() {
    let probe = json!({"tcpSocket": {"port": 1}, "initialDelaySeconds": 9});
    let side = json!({"name": "side", "restartPolicy": "Always", "startupProbe": probe});
    let pod = pod(json!({"initContainers": [side], "containers": [{"name": "a"}]}));
    let run = attempt("side", 1, 1, ContainerState::Running { since: Millis(0) });
    let mut observed = with(up(), "side", vec![run]);
    for (passed, actions) in [("side0", 0), ("side1", 1)] {
        observed.probes_mut("side", passed).startup.verdict = Some(true);
        assert_eq!(plan(&pod, &observed, Millis(1)).actions.len(), actions, "{passed}");
    }
}

#[test]
fn readiness_is_probed_while_the_volumes_cannot_be_set_up_again() {
    let pod = pod(json!({"containers": [{"name": "a", "readinessProbe": {"tcpSocket": {}}}]}));
    let run = attempt("a", 0, 0, ContainerState::Running { since: Millis(0) });
    let observed = Observed { volumes_ready: false, ..with(up(), "a", vec![run]) };
    let actions = plan(&pod, &observed, Millis(1)).actions;
    assert_matches!(actions[..], [Action::Probe { .. }, Action::Volumes], "{actions:?}");
}

#[test]
fn a_sandbox_that_keeps_failing_is_retried_every_ten_seconds() {
    let mut observed = Observed { sandbox: None, ..up() };
    observed.failures.insert(ActionKey::Sandbox, Failure { count: 99, ..Failure::default() });
    assert_eq!(plan(&one(), &observed, Millis(1)).wake_at, Some(Millis(10_000)));
}
