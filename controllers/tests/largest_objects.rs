//! Tests of legal objects that are as large as they can be, or ask for as much as they can. The
//! work of each decision must be bounded, and the log must accept its commands.
use crate::cluster::jobs::{JOBS, job};
use crate::cluster::work::measure;
use crate::cluster::{Cluster, all, daemon_set, deployment, pod, replica_set, stateful_set};
use crate::ingress::{INGRESSES, table};
use model::command::Outcome;
use model::limits::{COMMAND_WRITES_MAX, ENTRY_BYTES_MAX};
use model::object::key::Key;
use model::record::write_size;
use serde_json::{Value, json};
use std::assert_matches;
use store::context::Context;

/// The bytes that one decision may allocate. Decoding the largest object takes a tenth of them.
const WORK_BYTES_MAX: usize = 400 * 1024 * 1024;
const SETS: &str = "statefulsets.apps";
const SLICES: &str = "endpointslices.discovery.k8s.io";
const CLAIMS: &str = "persistentvolumeclaims";

/// Makes and applies one decision of `controller` about an object in `default`.
fn decide(cluster: &mut Cluster, controller: &str, resource: &str, name: &str) {
    let controller = all().iter().find(|one| one.name == controller).expect("the controller");
    let view = cluster.view();
    let key = Key::new(resource, "default", name);
    let context = Context::at(&view, cluster.now());
    let (decision, _) = measure(WORK_BYTES_MAX, || controller.decision(context, &key));
    for command in decision.commands {
        let bytes: usize = command.writes.iter().map(write_size).sum();
        assert!(command.writes.len() <= COMMAND_WRITES_MAX && bytes < ENTRY_BYTES_MAX);
        assert_matches!(cluster.submit(command.writes, ""), Outcome::Done { .. });
    }
}

fn count(cluster: &Cluster, resource: &str) -> usize {
    cluster.view().count(resource, Some("default"))
}

fn object(api_version: &str, kind: &str, spec: Value) -> Value {
    let mut object = json!({
        "apiVersion": api_version, "kind": kind,
        "metadata": {"name": "web", "namespace": "default"},
    });
    object["spec"] = spec;
    object
}

fn many(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

/// Labels of about a megabyte.
fn large_labels() -> Value {
    (0..8_000).map(|number| (format!("l{number:059}"), "v".repeat(60))).collect()
}

fn parallel_set() -> Value {
    let mut set = stateful_set("web", i32::MAX as u64);
    set["spec"]["podManagementPolicy"] = "Parallel".into();
    set
}

#[test]
fn two_billion_replicas_are_created_in_bursts() {
    let most = i32::MAX as u64;
    let mut large = daemon_set("web");
    large["spec"]["template"]["spec"]["containers"][0]["args"] = json!(["x".repeat(1_400_000)]);
    for (controller, resource, object, created) in [
        ("deployment", "deployments.apps", deployment("web", most), "replicasets.apps"),
        ("replica_set", "replicasets.apps", replica_set("web", most), "pods"),
        ("stateful_set", SETS, parallel_set(), "pods"),
        ("daemon_set", "daemonsets.apps", large, "pods"),
    ] {
        let mut cluster = Cluster::new(20);
        cluster.create(resource, object);
        decide(&mut cluster, controller, resource, "web");
        assert!((1..=500).contains(&count(&cluster, created)), "{controller}");
    }
}

#[test]
fn a_stateful_set_stops_at_the_first_pod_that_it_cannot_create() {
    let mut cluster = Cluster::new(0);
    let mut rejected = parallel_set();
    rejected["spec"]["template"]["spec"]["priorityClassName"] = "missing".into();
    cluster.create(SETS, rejected);
    let mut misnamed = parallel_set();
    let long_name = "a".repeat(60);
    misnamed["metadata"]["name"] = long_name.as_str().into();
    cluster.create(SETS, misnamed);
    for name in ["web", "web", &long_name, &long_name] {
        decide(&mut cluster, "stateful_set", SETS, name);
    }
    assert_eq!((count(&cluster, "pods"), count(&cluster, "events")), (0, 2));

    cluster.update(SETS, "default", "web", |set| set["spec"] = parallel_set()["spec"].take());
    cluster.delete("namespaces", "", "default", "");
    decide(&mut cluster, "stateful_set", SETS, "web");
    assert_eq!(count(&cluster, "pods"), 0);
}

#[test]
fn thousands_of_claims_of_one_pod_are_created_in_bursts() {
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}});
    let mut cluster = Cluster::new(0);
    let mut set = parallel_set();
    set["spec"]["volumeClaimTemplates"] =
        many(5_000, |number| json!({"metadata": {"name": format!("c{number}")}, "spec": spec}));
    cluster.create(SETS, set);
    decide(&mut cluster, "stateful_set", SETS, "web");
    assert_eq!((count(&cluster, CLAIMS), count(&cluster, "pods")), (500, 0));

    let mut cluster = Cluster::new(0);
    let mut pod = pod("web", json!({}));
    let source = json!({"volumeClaimTemplate": {"spec": spec}});
    pod["spec"]["volumes"] =
        many(4_100, |number| json!({"name": format!("v{number}"), "ephemeral": source}));
    cluster.create("pods", pod);
    decide(&mut cluster, "ephemeral_volume", "pods", "web");
    assert!(count(&cluster, CLAIMS) > 0);
}

#[test]
fn a_job_with_two_billion_indexes_keeps_them_as_ranges() {
    let rule = json!({"succeededIndexes": format!("0-{}", i32::MAX - 1)});
    let mut large = job(json!({
        "completionMode": "Indexed", "completions": i32::MAX, "parallelism": 100_000,
        "successPolicy": {"rules": vec![rule; 20]},
    }));
    large["status"]["completedIndexes"] = format!("1-{}", i32::MAX - 2).into();
    let mut cluster = Cluster::new(0);
    cluster.create(JOBS, large);
    for _ in 0..2 {
        decide(&mut cluster, "job", JOBS, "w");
    }
    assert_eq!(crate::cluster::jobs::indexes(&cluster), ["0", "2147483646"]);
}

/// A Service with 15,000 ports, and 200 pods. `number` gives each pod its port named `p`.
fn with_many_ports(target: Value, number: fn(usize) -> usize) -> Cluster {
    let mut cluster = Cluster::new(0);
    for at in 0..200 {
        let mut pod = pod(&format!("p{at}"), json!({"app": "web"}));
        pod["spec"]["containers"][0]["ports"] = json!([{"name": "p", "containerPort": number(at)}]);
        pod["status"] = json!({"phase": "Running", "podIP": format!("10.244.0.{at}")});
        cluster.create("pods", pod);
    }
    let ports =
        many(15_000, |at| json!({"name": format!("p{at}"), "port": at + 1, "targetPort": target}));
    let spec = json!({"clusterIP": "None", "selector": {"app": "web"}, "ports": ports});
    cluster.create("services", object("v1", "Service", spec));
    cluster
}

#[test]
fn the_ports_of_a_service_are_not_resolved_for_each_pod() {
    let mut cluster = with_many_ports(80.into(), |_| 80);
    decide(&mut cluster, "endpoint_slice", "services", "web");
    decide(&mut cluster, "endpoints", "services", "web");
    assert_eq!((count(&cluster, SLICES), count(&cluster, "endpoints")), (2, 1));
}

#[test]
fn pods_with_different_ports_get_their_slices_in_bursts() {
    let mut cluster = with_many_ports("p".into(), |at| at + 1);
    decide(&mut cluster, "endpoint_slice", "services", "web");
    assert!((1..10).contains(&count(&cluster, SLICES)));
    decide(&mut cluster, "endpoints", "services", "web");
    assert_eq!(cluster.list("events", "default")[0]["reason"], "FailedEncode");
}

#[test]
fn endpoints_with_thousands_of_subsets_are_mirrored_in_bursts() {
    let mut cluster = Cluster::new(0);
    cluster.create("services", object("v1", "Service", json!({})));
    let subset =
        |at: usize| json!({"addresses": [{"ip": "10.0.0.1"}], "ports": [{"port": at + 1}]});
    let metadata = json!({"name": "web", "namespace": "default", "labels": large_labels()});
    let endpoints = json!({
        "apiVersion": "v1", "kind": "Endpoints", "metadata": metadata,
        "subsets": many(5_000, subset),
    });
    cluster.create("endpoints", endpoints);
    decide(&mut cluster, "endpoint_slice_mirroring", "endpoints", "web");
    assert!((1..10).contains(&count(&cluster, SLICES)));
}

#[test]
fn an_object_with_thousands_of_owners_in_another_namespace_is_collected() {
    let mut cluster = Cluster::new(0);
    let mut owner = object("v1", "ConfigMap", Value::Null);
    owner["metadata"]["namespace"] = "kube-system".into();
    cluster.create("configmaps", owner);
    let uid = cluster.view().get("configmaps", "kube-system", "web").expect("the owner").uid;
    let reference =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "web", "uid": uid.to_string()});
    let mut dependent = object("v1", "Secret", Value::Null);
    dependent["metadata"]["ownerReferences"] = vec![reference; 14_000].into();
    cluster.create("secrets", dependent);
    decide(&mut cluster, "garbage", "secrets", "web");
    assert_eq!((count(&cluster, "secrets"), count(&cluster, "events")), (0, 1));
}

#[test]
fn a_quota_with_thousands_of_names_is_counted() {
    let mut cluster = Cluster::new(0);
    let hard: Value = (0..15_000).map(|number| (format!("count/r{number}.a.dev"), "1")).collect();
    cluster.create("resourcequotas", object("v1", "ResourceQuota", json!({"hard": hard})));
    decide(&mut cluster, "resource_quota", "resourcequotas", "web");
    let quota = cluster.get("resourcequotas", "default", "web").expect("the quota");
    assert_eq!(quota["status"]["used"]["count/r0.a.dev"], "0");
}

#[test]
fn a_namespace_with_megabytes_of_finalizers_is_emptied() {
    let mut cluster = Cluster::new(0);
    for name in ["a", "b"] {
        let mut held = object("v1", "Secret", Value::Null);
        held["metadata"]["name"] = name.into();
        held["metadata"]["finalizers"] =
            many(4_000, |number| format!("{name}.{}/f{number}", "d".repeat(200)).into());
        cluster.create("secrets", held);
    }
    cluster.delete("namespaces", "", "default", "");
    cluster.run_controllers();
    assert!(cluster.view().list("secrets", None).all(|secret| secret.facet.deleting.is_some()));
}

#[test]
fn a_service_is_not_decoded_for_each_path_of_an_ingress() {
    let mut cluster = Cluster::new(1);
    let ports = many(15_000, |at| json!({"name": format!("p{at}"), "port": at + 1}));
    cluster.create("services", object("v1", "Service", json!({"ports": ports})));
    let paths = many(1_000, |at| {
        let backend = json!({"service": {"name": "web", "port": {"number": at + 1}}});
        json!({"path": format!("/{at}"), "pathType": "Prefix", "backend": backend})
    });
    let spec = json!({"rules": [{"host": "a.example", "http": {"paths": paths}}]});
    cluster.create(INGRESSES, object("networking.k8s.io/v1", "Ingress", spec));

    // All controllers together stay within the limit of one decision.
    measure(WORK_BYTES_MAX, || cluster.run_controllers());
    assert_eq!(table(&cluster).backends.len(), 1_000);
}
