//! Table tests of the pod statuses that kubectl and controllers depend on.
use super::*;
use crate::pod::eviction::Eviction;
use crate::pod::eviction::EvictionCause;
use crate::pod::observed::{Failure, ObservedSandbox};
use crate::pod::plan::tests::exited;

fn pod(spec: Value) -> Pod {
    Pod::read(&json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"}, "spec": spec}))
        .expect("a pod")
}

fn up() -> Observed {
    let sandbox = ObservedSandbox {
        needs_stop: false,
        id: "s".into(),
        attempt: 0,
        ready: true,
        ips: vec!["10.244.200.2".into()],
        created: Millis(0),
    };
    Observed { sandbox: Some(sandbox), volumes_ready: true, ..Observed::default() }
}

fn attempt(number: u32, level: u32, state: ContainerState) -> ContainerRun {
    ContainerRun {
        id: format!("id{number}"),
        sandbox: "s".into(),
        attempt: number,
        level,
        round: 0,
        image: String::new(),
        image_id: "i@sha256:x".into(),
        limits: None,
        resources: json!({"requests": {"cpu": "1"}}),
        user: json!({"linux": {"uid": 7, "gid": 0}}),
        state,
    }
}

fn host() -> HostInfo {
    HostInfo { ips: vec!["192.0.2.1".into()], runtime: "rutter".into(), recursive_read_only: true }
}

fn ready_condition(status: &Value) -> &Value {
    status["conditions"]
        .as_array()
        .and_then(|all| all.iter().find(|c| c["type"] == "Ready"))
        .expect("a Ready condition")
}

#[test]
fn time_does_not_change_the_status_of_a_pod_that_has_ended_after_a_failed_pull() {
    let mut pod =
        pod(json!({"activeDeadlineSeconds": 1, "containers": [{"name": "a", "image": "i"}]}));
    let at = Millis(1_000);
    let failure = Failure { reason: "ErrImagePull".into(), message: "404".into(), at, count: 1 };
    let mut observed = up();
    observed.images.insert("a".into(), ImageState::Failed(failure));

    for now in [0, 1_001, 1_002] {
        pod.status = generate(&pod, &observed, None, &host(), Millis(now));
    }
    assert_eq!(pod.status["phase"], "Failed");
    assert_eq!(pod.status["containerStatuses"][0]["state"]["waiting"]["reason"], "ErrImagePull");
    assert_eq!(generate(&pod, &observed, None, &host(), Millis(600_000)), pod.status);
}

#[test]
fn the_phase_and_container_state_follow_the_observed_state() {
    let always = json!({"containers": [{"name": "a", "image": "i"}]});
    let never = json!({"restartPolicy": "Never", "containers": [{"name": "a", "image": "i"}]});
    let pull = |at| {
        ImageState::Failed(Failure {
            reason: "ErrImagePull".into(),
            message: "404".into(),
            at,
            count: 1,
        })
    };
    let mut failed = up();
    failed.images.insert("a".into(), pull(Millis(99_999)));
    let mut waits = up();
    waits.images.insert("a".into(), pull(Millis(0)));
    let mut config = up();
    config.fail(
        ActionKey::Start("a".into()),
        "CreateContainerConfigError",
        "configmap \"m\" not found".into(),
        Millis(0),
    );
    let runs = |attempts: Vec<ContainerRun>| Observed {
        containers: [("a".to_owned(), attempts)].into(),
        ..up()
    };
    let table = [
        (
            &always,
            Observed::default(),
            "Pending",
            "/state/waiting/reason",
            json!("ContainerCreating"),
        ),
        (&always, failed, "Pending", "/state/waiting/reason", json!("ErrImagePull")),
        (&always, waits, "Pending", "/state/waiting/reason", json!("ImagePullBackOff")),
        (&always, config, "Pending", "/state/waiting/reason", json!("CreateContainerConfigError")),
        (
            &always,
            runs(vec![attempt(0, 0, ContainerState::Running { since: Millis(1_000) })]),
            "Running",
            "/state/running/startedAt",
            json!("1970-01-01T00:00:01Z"),
        ),
        (
            &always,
            runs(vec![attempt(1, 1, exited(1, 99_000))]),
            "Running",
            "/state/waiting/reason",
            json!("CrashLoopBackOff"),
        ),
        (
            &always,
            runs(vec![attempt(1, 1, exited(1, 99_000))]),
            "Running",
            "/lastState/terminated/exitCode",
            json!(1),
        ),
        (
            &never,
            runs(vec![attempt(0, 0, exited(0, 1))]),
            "Succeeded",
            "/state/terminated/exitCode",
            json!(0),
        ),
        (
            &never,
            runs(vec![attempt(0, 0, exited(7, 1))]),
            "Failed",
            "/state/terminated/exitCode",
            json!(7),
        ),
    ];
    for (spec, observed, phase, pointer, value) in table {
        let status = generate(&pod(spec.clone()), &observed, None, &host(), Millis(100_000));
        assert_eq!(status["phase"], phase, "{status}");
        assert_eq!(status["containerStatuses"][0].pointer(pointer), Some(&value), "{status}");
    }
}

#[test]
fn a_running_pod_is_ready_and_keeps_its_timestamps() {
    let pod = pod(json!({"containers": [{"name": "a", "image": "i"}]}));
    let observed = Observed {
        containers: [(
            "a".to_owned(),
            vec![attempt(0, 0, ContainerState::Running { since: Millis(5_000) })],
        )]
        .into(),
        ..up()
    };
    let first = generate(&pod, &observed, None, &host(), Millis(6_000));
    assert_eq!(ready_condition(&first)["status"], "True");
    assert_eq!(
        (&first["podIP"], &first["hostIP"], &first["qosClass"]),
        (&json!("10.244.200.2"), &json!("192.0.2.1"), &json!("BestEffort"))
    );
    assert_eq!(first["containerStatuses"][0]["containerID"], "rutter://id0");
    let second = generate(&pod, &observed, Some(PodStatus::new(&first)), &host(), Millis(60_000));
    assert_eq!(first, second, "the status is stable");
}

#[test]
fn readiness_follows_probe_and_gate() {
    let mut pod = pod(json!({
        "readinessGates": [{"conditionType": "x.io/open"}],
        "containers": [{"name": "a", "image": "i", "readinessProbe": {"tcpSocket": {"port": 80}}}],
    }));
    let mut observed = Observed {
        containers: [(
            "a".to_owned(),
            vec![attempt(0, 0, ContainerState::Running { since: Millis(5_000) })],
        )]
        .into(),
        ..up()
    };
    let status = generate(&pod, &observed, None, &host(), Millis(6_000));
    assert_eq!(
        (ready_condition(&status)["status"].as_str(), ready_condition(&status)["reason"].as_str()),
        (Some("False"), Some("ContainersNotReady"))
    );
    observed.probes_mut("a", "id0").readiness.verdict = Some(true);
    let status = generate(&pod, &observed, None, &host(), Millis(6_000));
    assert_eq!(ready_condition(&status)["reason"], "ReadinessGatesNotReady");
    // The gate was closed when the status was last made.
    let before = json!({"conditions": [{"type": "x.io/open", "status": "False"}]});
    pod.status = json!({"conditions": [{"type": "x.io/open", "status": "True"}]});
    let status = generate(&pod, &observed, Some(PodStatus::new(&before)), &host(), Millis(6_000));
    assert_eq!(ready_condition(&status)["status"], "True");
    let gate = status["conditions"]
        .as_array()
        .and_then(|all| all.iter().find(|c| c["type"] == "x.io/open"));
    assert_eq!(gate, None, "the node does not write the gate's condition");
}

#[test]
fn containers_wait_with_pod_initializing_until_init_containers_complete() {
    let pod = pod(json!({
        "initContainers": [{"name": "x", "image": "i"}],
        "containers": [{"name": "a", "image": "i"}],
    }));
    let created = [("x".to_owned(), vec![attempt(0, 0, ContainerState::Created)])].into();
    let status =
        generate(&pod, &Observed { containers: created, ..up() }, None, &host(), Millis(0));
    assert_eq!(
        status["initContainerStatuses"][0]["state"]["waiting"]["reason"], "PodInitializing",
        "created, not started"
    );
    let status = generate(&pod, &up(), None, &host(), Millis(0));
    for list in ["initContainerStatuses", "containerStatuses"] {
        assert_eq!(status[list][0]["state"]["waiting"]["reason"], "PodInitializing", "{list}");
    }
    let initialized = status["conditions"]
        .as_array()
        .and_then(|all| all.iter().find(|c| c["type"] == "Initialized"))
        .expect("there");
    assert_eq!(
        (initialized["status"].as_str(), initialized["reason"].as_str()),
        (Some("False"), Some("ContainersNotInitialized"))
    );
}

#[test]
fn a_phase_is_terminal_only_when_no_container_runs() {
    let runs = || vec![attempt(0, 0, ContainerState::Running { since: Millis(1) })];
    let job = pod(json!({"restartPolicy": "Never", "containers": [{"name": "a"}],
        "initContainers": [{"name": "side", "restartPolicy": "Always"}]}));
    let mut observed = up();
    observed.containers =
        [("a".to_owned(), vec![attempt(0, 0, exited(0, 5))]), ("side".to_owned(), runs())].into();
    assert_eq!(
        generate(&job, &observed, None, &host(), Millis(9))["phase"],
        "Running",
        "the sidecar runs"
    );
    observed.containers.insert("side".into(), vec![attempt(0, 0, exited(7, 8))]);
    assert_eq!(
        generate(&job, &observed, None, &host(), Millis(9))["phase"],
        "Succeeded",
        "a sidecar's exit code does not count"
    );
    let mut late = pod(json!({"activeDeadlineSeconds": 5, "containers": [{"name": "a"}]}));
    late.status = json!({"startTime": "1970-01-01T00:00:10Z"});
    let mut observed = Observed { containers: [("a".to_owned(), runs())].into(), ..up() };
    let status = generate(&late, &observed, None, &host(), Millis(15_000));
    assert_eq!(
        (&status["phase"], status.get("reason")),
        (&json!("Running"), None),
        "the program has not ended"
    );
    observed.containers.insert("a".into(), vec![attempt(0, 0, exited(143, 15_100))]);
    let status = generate(&late, &observed, None, &host(), Millis(15_200));
    assert_eq!(
        (&status["phase"], &status["reason"]),
        (&json!("Failed"), &json!("DeadlineExceeded"))
    );
}

#[test]
fn a_terminated_pod_without_a_sandbox_keeps_its_status() {
    let mut pod = pod(json!({"containers": [{"name": "a", "image": "i"}]}));
    assert!(!is_frozen(&pod, &Observed::default()), "it has not begun");
    pod.status = json!({"phase": "Failed", "reason": "NodePorts"});
    assert!(is_frozen(&pod, &Observed::default()) && !is_frozen(&pod, &up()));
    let without_address = pod.status.clone();
    pod.status["podIP"] = json!("10.244.0.3");
    pod.status["podIPs"] = json!([{"ip": "10.244.0.3"}]);
    assert_eq!(
        frozen(&pod, None),
        without_address,
        "the machine was replaced before it had released the address"
    );
}

/// Returns a pod whose stored status is `Failed`, with this state of its only container.
fn failed_with(state: &Value) -> Pod {
    let mut pod = pod(json!({"containers": [{"name": "a", "image": "i"}]}));
    pod.status = json!({"phase": "Failed", "containerStatuses": [{"name": "a", "state": state}]});
    pod
}

#[test]
fn the_status_of_an_ended_pod_does_not_follow_an_older_report_that_is_stored() {
    let states = [
        json!({"waiting": {"reason": "ErrImagePull"}}),
        json!({"waiting": {"reason": "ImagePullBackOff"}}),
        json!({"terminated": {"exitCode": 143}}),
    ];
    let host = HostInfo::default();
    for first in states.iter().map(failed_with) {
        let with_sandbox = generate(&first, &up(), None, &host, Millis(0));
        let without_sandbox = frozen(&first, None);
        for later in states.iter().map(failed_with) {
            let before = Some(PodStatus::new(&with_sandbox));
            assert_eq!(generate(&later, &up(), before, &host, Millis(9)), with_sandbox);
            assert_eq!(frozen(&later, Some(PodStatus::new(&without_sandbox))), without_sandbox);
        }
    }
}

#[test]
fn a_removed_container_of_an_ended_pod_keeps_its_end() {
    let end = json!({"terminated": {"exitCode": 143}});
    let pod = failed_with(&end);
    let running = json!({"phase": "Running"});
    for before in [None, Some(PodStatus::new(&running))] {
        let status = generate(&pod, &up(), before, &HostInfo::default(), Millis(0));
        assert_eq!(status["containerStatuses"][0]["state"], end);
        assert_eq!(frozen(&pod, before), pod.status);
    }
}

#[test]
fn ephemeral_containers_have_their_own_list() {
    let pod =
        pod(json!({"containers": [{"name": "a"}], "ephemeralContainers": [{"name": "debug"}]}));
    let mut observed = Observed {
        containers: [(
            "a".to_owned(),
            vec![attempt(0, 0, ContainerState::Running { since: Millis(1) })],
        )]
        .into(),
        ..up()
    };
    let waits = generate(&pod, &observed, None, &host(), Millis(2));
    assert_eq!(
        waits["ephemeralContainerStatuses"][0]["state"]["waiting"]["reason"],
        "ContainerCreating"
    );
    assert_eq!(
        (&waits["phase"], &ready_condition(&waits)["status"]),
        (&json!("Running"), &json!("True"))
    );
    observed
        .containers
        .insert("debug".into(), vec![attempt(0, 0, ContainerState::Running { since: Millis(1) })]);
    let running = generate(&pod, &observed, None, &host(), Millis(3));
    assert_eq!(
        running["ephemeralContainerStatuses"][0]["ready"], false,
        "the kubelet never reports it as ready"
    );
    observed.containers.insert("debug".into(), vec![attempt(0, 0, exited(3, 5))]);
    let ended = generate(&pod, &observed, None, &host(), Millis(6));
    assert_eq!(ended["ephemeralContainerStatuses"][0]["state"]["terminated"]["exitCode"], 3);
}

#[test]
fn an_evicted_pod_keeps_its_reason() {
    let pod = pod(json!({"containers": [{"name": "a"}]}));
    let ended = Observed {
        containers: [("a".to_owned(), vec![attempt(0, 0, exited(137, 5))])].into(),
        ..up()
    };
    let first = generate(
        &pod,
        &Observed {
            evicted: Some(Eviction::immediate(
                EvictionCause::StorageLimit,
                "too much".into(),
                Millis(0),
            )),
            ..ended.clone()
        },
        None,
        &host(),
        Millis(9),
    );
    assert_eq!(
        (&first["phase"], &first["reason"], &first["message"]),
        (&json!("Failed"), &json!("Evicted"), &json!("too much"))
    );
    let again = generate(
        &Pod { status: first.clone(), ..pod },
        &ended,
        Some(PodStatus::new(&first)),
        &host(),
        Millis(9),
    );
    assert_eq!((&again["phase"], &again["message"]), (&json!("Failed"), &json!("too much")));
}

/// Status fields that this node does not write, and why.
const LEFT_OUT: [(&str, &str, &str); 9] = [
    ("PodStatus", "nominatedNodeName", "the scheduler writes it"),
    ("PodStatus", "resourceClaimStatuses", "a controller writes it"),
    ("PodStatus", "extendedResourceClaimStatus", "the scheduler writes it"),
    ("PodStatus", "nodeAllocatableResourceClaimStatuses", "the scheduler writes it"),
    ("PodStatus", "resize", "deprecated: conditions took its place"),
    ("PodStatus", "resources", "the resources of the pod itself do not change while it runs"),
    (
        "PodStatus",
        "allocatedResources",
        "the resources of the pod itself do not change while it runs",
    ),
    ("ContainerStatus", "allocatedResourcesStatus", "there are no device plug-ins"),
    ("VolumeMountStatus", "volumeStatus", "the digest of an image volume is not reported"),
];

/// The fields of a Kubernetes API type.
fn field_names(kind: &str) -> Vec<&'static str> {
    let fields = include_str!("../../../../api/data/fields.txt").lines();
    let kind = format!("api.core.v1.{kind}");
    let own = fields.skip_while(|line| line.split('\t').next() != Some(&kind)).skip(1);
    own.take_while(|line| line.starts_with('\t'))
        .filter_map(|line| line.split('\t').nth(2))
        .collect()
}

#[test]
fn each_status_field_is_written_or_left_out_for_a_reason() {
    let mut pod = pod(json!({
        "initContainers": [{"name": "x", "image": "i"}],
        "containers": [{
            "name": "a", "image": "i",
            "volumeMounts": [{"name": "v", "mountPath": "/v", "readOnly": true}],
            "lifecycle": {"stopSignal": "SIGINT"},
        }],
        "ephemeralContainers": [{"name": "debug", "image": "i"}],
    }));
    pod.metadata.generation = 3;
    let containers =
        [("a".to_owned(), vec![attempt(0, 0, ContainerState::Running { since: Millis(5_000) })])]
            .into();
    let observed = Observed {
        containers,
        evicted: Some(Eviction::immediate(
            EvictionCause::StorageLimit,
            "too much".into(),
            Millis(0),
        )),
        ..up()
    };
    let status = generate(&pod, &observed, None, &host(), Millis(6_000));
    assert!(
        status["conditions"]
            .as_array()
            .is_some_and(|all| all.iter().all(|one| one["observedGeneration"] == 3))
    );
    let container = &status["containerStatuses"][0];
    assert_eq!(container["allocatedResources"], json!({"cpu": "1"}));
    let mount = &container["volumeMounts"][0];
    let condition = ready_condition(&generate(&pod, &up(), None, &host(), Millis(0))).clone();
    for (kind, shown) in [
        ("PodStatus", &status),
        ("PodCondition", &condition),
        ("ContainerStatus", container),
        ("VolumeMountStatus", mount),
    ] {
        let field_names = field_names(kind);
        assert!(!field_names.is_empty(), "{kind}");
        for field in field_names {
            let left_out = LEFT_OUT.iter().any(|(of, name, _)| (*of, *name) == (kind, field));
            assert_eq!(shown.get(field).is_none(), left_out, "{kind}.{field}");
        }
    }
}

#[test]
fn a_pod_whose_containers_all_restart_has_not_ended() {
    let rules = json!([{
        "action": "RestartAllContainers",
        "exitCodes": {"operator": "In", "values": [42]},
    }]);
    let pod = pod(json!({
        "restartPolicy": "Never",
        "containers": [
            {"name": "a"},
            {"name": "b", "restartPolicy": "Never", "restartPolicyRules": rules},
        ],
    }));
    let mut observed = up();
    observed.containers.insert("a".into(), vec![attempt(0, 0, exited(137, 6))]);
    observed.containers.insert("b".into(), vec![attempt(1, 1, exited(42, 5))]);
    let status = generate(&pod, &observed, None, &host(), Millis(7));
    let status = PodStatus::new(&status);
    assert_eq!(status.phase(), PodPhase::Running);
    let reasons: Vec<_> =
        container_statuses(status).map(|one| one.state().waiting().reason()).collect();
    assert_eq!(reasons, ["RestartingAllContainers", "CrashLoopBackOff"]);
    let mut conditions = status.conditions().iter();
    assert!(
        conditions.any(|one| one.r#type() == ALL_CONTAINERS_RESTARTING && one.status().is_true())
    );
}

#[test]
fn a_rejected_pod_has_its_observed_generation() {
    let mut pod = pod(json!({"containers": [{"name": "c"}]}));
    pod.metadata.generation = 3;
    let cause = Rejection { reason: "OutOfcpu".into(), message: String::new() };
    assert_eq!(rejected(&pod, &cause, None, Millis(0))["observedGeneration"], 3);
}

#[test]
fn a_restart_counts_only_when_the_container_has_started() {
    let pod = pod(json!({"containers": [{"name": "a", "image": "i"}]}));
    for (state, count) in [(ContainerState::Created, 0), (exited(1, 2), 1)] {
        let mut observed = up();
        observed
            .containers
            .insert("a".into(), vec![attempt(0, 0, exited(1, 1)), attempt(1, 1, state)]);
        let status = generate(&pod, &observed, None, &host(), Millis(3));
        assert_eq!(status["containerStatuses"][0]["restartCount"], count);
    }
}

#[test]
fn a_pod_is_neither_pending_nor_ended_while_the_run_with_a_new_image_is_created() {
    let pod = pod(json!({"restartPolicy": "Never", "containers": [{"name": "a", "image": "i"}]}));
    let mut observed = up();
    let runs = vec![attempt(0, 0, exited(0, 5)), attempt(1, 0, ContainerState::Created)];
    observed.containers.insert("a".into(), runs);
    observed.outdated_runs.insert("a".into(), "id0".into());
    let status = generate(&pod, &observed, None, &host(), Millis(9));
    assert_eq!(status["phase"], "Running");
    assert!(status["containerStatuses"][0]["state"]["waiting"].is_object(), "{status}");
}

#[test]
fn a_failed_resize_is_no_longer_reported_when_it_is_taken_back() {
    let with_memory = |memory: &str| {
        pod(json!({"containers": [{"name": "a", "resources": {"limits": {"memory": memory}}}]}))
    };
    let original = with_memory("64Mi");
    let limits = Some(container_limits(&original, &original.spec.containers[0]));
    let running = attempt(0, 0, ContainerState::Running { since: Millis(0) });
    let mut observed = up();
    observed.containers.insert("a".into(), vec![ContainerRun { limits, ..running }]);
    observed.fail(ActionKey::Resize("id0".into()), "ResizeError", "in use".into(), Millis(0));

    let conditions = |pod: &Pod| resizing(pod, &observed, PodStatus::new(&Value::Null), Millis(1));
    assert_eq!(conditions(&with_memory("1Mi"))[0]["reason"], "Error");
    assert!(conditions(&original).is_empty());
}
