//! Tests that defaults match recordings of kube-apiserver and are idempotent.
use crate::kinds;
use crate::kinds::registry::KindRegistry;
use serde_json::{Value, json};

fn filled(api_version: &str, kind: &str, mut value: Value) -> Value {
    let kinds = KindRegistry::new([]);
    let kind = kinds.by_api_version(api_version, kind).expect("built in");
    kinds::default(kind, &mut value);
    let once = value.clone();
    kinds::default(kind, &mut value);
    assert_eq!(value, once, "it is idempotent");
    value
}

#[test]
fn a_pod_is_defaulted() {
    let pod = filled(
        "v1",
        "Pod",
        json!({
            "metadata": {"name": "p"},
            "spec": {
                "containers": [{
                    "name": "c", "image": "i",
                    "livenessProbe": {"httpGet": {"port": 80}},
                    "resources": {"limits": {"cpu": "1"}},
                }],
                "volumes": [{"name": "v"}, {"name": "s", "secret": {"secretName": "x"}}],
            },
        }),
    );
    assert_eq!(
        pod["spec"],
        json!({
            "containers": [{
                "name": "c", "image": "i",
                "resources": {"limits": {"cpu": "1"}, "requests": {"cpu": "1"}},
                "terminationMessagePath": "/dev/termination-log",
                "terminationMessagePolicy": "File", "imagePullPolicy": "Always",
                "livenessProbe": {
                    "httpGet": {"port": 80, "path": "/", "scheme": "HTTP"},
                    "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1,
                    "failureThreshold": 3,
                },
            }],
            "volumes": [
                {"name": "v", "emptyDir": {}},
                {"name": "s", "secret": {"secretName": "x", "defaultMode": 420}},
            ],
            "restartPolicy": "Always", "terminationGracePeriodSeconds": 30,
            "dnsPolicy": "ClusterFirst", "securityContext": {},
            "schedulerName": "default-scheduler", "enableServiceLinks": true,
        })
    );
}

#[test]
fn pod_level_requests_default_to_those_of_the_containers() {
    let asks = json!({"requests": {"cpu": "500m"}});
    let pod = filled(
        "v1",
        "Pod",
        json!({"spec": {"resources": {"limits": {"cpu": "4", "memory": "1Gi"}},
        "containers": [{"name": "a", "resources": asks}, {"name": "b", "resources": asks}]}}),
    );
    assert_eq!(pod["spec"]["resources"]["requests"], json!({"cpu": "1", "memory": "1Gi"}));
}

#[test]
fn the_pull_policy_of_latest_images_is_always() {
    for (image, policy) in [
        ("i", "Always"),
        ("r:5000/i", "Always"),
        ("i:latest", "Always"),
        ("i:1", "IfNotPresent"),
        ("i@sha256:ab", "IfNotPresent"),
    ] {
        let pod = filled("v1", "Pod", json!({"spec": {"containers": [{"image": image}]}}));
        assert_eq!(pod["spec"]["containers"][0]["imagePullPolicy"], policy, "{image}");
    }
}

#[test]
fn a_service_is_defaulted() {
    let service =
        filled("v1", "Service", json!({"spec": {"selector": {"a": "b"}, "ports": [{"port": 80}]}}));
    assert_eq!(
        service["spec"],
        json!({
            "selector": {"a": "b"},
            "ports": [{"port": 80, "protocol": "TCP", "targetPort": 80}],
            "type": "ClusterIP", "sessionAffinity": "None", "internalTrafficPolicy": "Cluster",
        })
    );
}

#[test]
fn a_deployment_is_defaulted() {
    let deployment = filled(
        "apps/v1",
        "Deployment",
        json!({"spec": {"template": {"metadata": {"creationTimestamp": null}}}}),
    );
    let spec = &deployment["spec"];
    assert_eq!(
        (&spec["replicas"], &spec["revisionHistoryLimit"], &spec["progressDeadlineSeconds"]),
        (&json!(1), &json!(10), &json!(600))
    );
    assert_eq!(
        spec["strategy"],
        json!({
            "type": "RollingUpdate",
            "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"},
        })
    );
    assert_eq!(spec["template"]["spec"]["restartPolicy"], "Always");
    let recreate = filled(
        "apps/v1",
        "Deployment",
        json!({"spec": {"replicas": 0, "strategy": {"type": "Recreate"}}}),
    );
    assert_eq!(
        (&recreate["spec"]["replicas"], &recreate["spec"]["strategy"]),
        (&json!(0), &json!({"type": "Recreate"}))
    );
}

#[test]
fn every_kind_with_a_status_gets_one_on_create() {
    for kind in crate::kinds::builtin().iter().filter(|kind| kind.subresource("status").is_some()) {
        let mut value = json!({"metadata": {"name": "n"}});
        kinds::default(kind, &mut value);
        let status = value["status"].clone();
        assert!(status.is_object(), "{}", kind.kind);
        let complaints =
            crate::schema::check_fields(kind, &mut value).expect("the types are right");
        assert_eq!((complaints.len(), &value["status"]), (0, &status), "{}", kind.kind);
    }
    let set = filled("apps/v1", "StatefulSet", json!({"status": {"replicas": 3}}));
    assert_eq!(set["status"], json!({"availableReplicas": 0, "replicas": 3}));
}

#[test]
fn string_data_is_merged_into_data() {
    let secret = filled("v1", "Secret", json!({"stringData": {"a": "b"}, "data": {"c": "ZA=="}}));
    assert_eq!(secret, json!({"type": "Opaque", "data": {"a": "Yg==", "c": "ZA=="}}));
}

#[test]
fn malformed_objects_are_left_unchanged() {
    for kind in crate::kinds::builtin() {
        for mut value in [
            Value::Null,
            json!(7),
            json!([]),
            json!({"spec": 7, "webhooks": 1, "ports": {}, "data": 5, "stringData": {"a": "b"}}),
            json!({"spec": {"template": [], "ports": [1], "containers": [null], "volumes": ["x"]}}),
        ] {
            kinds::default(kind, &mut value);
        }
    }
}

#[test]
fn host_ports_are_defaulted_in_pods_but_not_in_templates() {
    let spec = json!({"hostNetwork": true, "containers": [{"ports": [{"containerPort": 80}]}]});
    let host_port = "/spec/containers/0/ports/0/hostPort";
    let pod = filled("v1", "Pod", json!({"spec": spec}));
    assert_eq!(pod.pointer(host_port), Some(&json!(80)));
    let set = filled("apps/v1", "DaemonSet", json!({"spec": {"template": {"spec": spec}}}));
    assert_eq!(set["spec"]["template"].pointer(host_port), None);
}

#[test]
fn a_stateful_set_gets_a_partition_only_without_a_type_or_with_rolling_update() {
    let partitioned = json!({"type": "RollingUpdate", "rollingUpdate": {"partition": 0}});
    for (given, wanted) in [
        (json!({}), &partitioned),
        (json!({"type": "RollingUpdate", "rollingUpdate": {}}), &partitioned),
        (json!({"type": "RollingUpdate"}), &json!({"type": "RollingUpdate"})),
    ] {
        let set = filled("apps/v1", "StatefulSet", json!({"spec": {"updateStrategy": given}}));
        assert_eq!(&set["spec"]["updateStrategy"], wanted);
    }
}

#[test]
fn defaults_match_kube_apiserver() {
    let pod = |volume: Value| json!({"spec": {"volumes": [volume]}});
    let claim = json!({"ephemeral": {"volumeClaimTemplate": {"spec": {}}}});
    for (version, kind, given, path, wanted) in [
        ("policy/v1", "PodDisruptionBudget", json!({}), "/spec/minAvailable", Value::Null),
        ("batch/v1", "Job", json!({}), "/spec/manualSelector", json!(false)),
        ("v1", "Node", json!({"spec": {"podCIDR": "a"}}), "/spec/podCIDRs", json!(["a"])),
        ("v1", "Node", json!({"spec": {"podCIDRs": ["a"]}}), "/spec/podCIDR", json!("a")),
        ("v1", "PersistentVolume", json!({"spec": {"rbd": {}}}), "/spec/rbd/pool", json!("rbd")),
        (
            "v1",
            "Pod",
            pod(json!({"image": {"reference": "i"}})),
            "/spec/volumes/0/image/pullPolicy",
            json!("Always"),
        ),
        (
            "v1",
            "Pod",
            pod(claim),
            "/spec/volumes/0/ephemeral/volumeClaimTemplate/spec/volumeMode",
            json!("Filesystem"),
        ),
        (
            "flowcontrol.apiserver.k8s.io/v1",
            "FlowSchema",
            json!({"spec": {"matchingPrecedence": 0}}),
            "/spec/matchingPrecedence",
            json!(1_000),
        ),
    ] {
        let found = filled(version, kind, given).pointer(path).cloned().unwrap_or_default();
        assert_eq!(found, wanted, "{kind} {path}");
    }
}

#[test]
fn a_template_stored_without_a_newer_default_stays_as_it_is_until_it_changes() {
    let kinds = KindRegistry::new([]);
    let kind = kinds.by_api_version("apps/v1", "Deployment").expect("built in");
    let stored = json!({"spec": {"containers": [{"name": "c"}]}});
    let old = filled("apps/v1", "Deployment", json!({"spec": {"template": stored}}));

    let mut scaled = old.clone();
    scaled["spec"]["replicas"] = 2.into();
    kinds::keep_stored_template(kind, stored.clone(), &old, &mut scaled);
    assert_eq!(scaled["spec"]["template"], stored);

    let mut changed = old.clone();
    changed["spec"]["template"]["spec"]["hostname"] = "h".into();
    kinds::keep_stored_template(kind, stored, &old, &mut changed);
    assert_eq!(changed["spec"]["template"]["spec"]["hostname"], "h");
}
