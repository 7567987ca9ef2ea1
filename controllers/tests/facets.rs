//! Controllers read pods from their facets. The results must equal those from the decoded pods,
//! also for objects of earlier versions, and the work must follow the change.
use crate::cluster::work::measure;
use crate::cluster::{Cluster, all, deployment, pod, replica_set};
use api::kinds::conditions::is_true;
use api::quota::Quota;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::context::Context;

const SLICES: &str = "endpointslices.discovery.k8s.io";
const BUDGETS: &str = "poddisruptionbudgets.policy";
const ZONE: &str = "topology.kubernetes.io/zone";

fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    let metadata = json!({"name": name, "namespace": "default"});
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
}

/// The Service, the budget and a quota for the pods with the label `app`.
fn dependents(app: &str) -> [(&'static str, Value); 3] {
    let ports = json!([{"name": "http", "port": 80, "targetPort": "http"}]);
    let service = json!({"clusterIP": "10.96.0.9", "selector": {"app": app}, "ports": ports});
    let budget = json!({"selector": {"matchLabels": {"app": app}}, "minAvailable": 1});
    let quota = json!({"hard": {"pods": "1k", "requests.cpu": "1k", "limits.memory": "1Ti"}});
    [
        ("services", object("v1", "Service", app, service)),
        (BUDGETS, object("policy/v1", "PodDisruptionBudget", app, budget)),
        ("resourcequotas", object("v1", "ResourceQuota", app, quota)),
    ]
}

/// Creates or replaces an object. If `is_old`, its facet is that of an earlier version.
fn put(cluster: &mut Cluster, resource: &str, value: &Value, is_old: bool) {
    let mut body = api::kinds::body(resource, value).expect("an object");
    let added = api::kinds::strategy_of(resource).internal_fields;
    let fields = &mut Arc::make_mut(&mut body.facet).fields;
    let is_known = |path| !is_old || added.iter().all(|field| field.path != path);
    *fields = fields.iter().filter(|(path, _)| is_known(*path)).collect();
    let key = Key::new(resource, "default", value["metadata"]["name"].as_str().expect("a name"));
    let exists = cluster.view().get_key(&key).is_some();
    let condition = if exists { Condition::Exists } else { Condition::Absent };
    cluster.submit(vec![Write { key, condition, change: Change::Put(body) }], "");
}

prop_compose! {
    fn any_pod()(
        (name, app, node) in (0..4, select(&["web", "web", "db"][..]), select(&["n1", "n2"][..])),
        (hostname, subdomain) in (select(&["", "h"][..]), select(&["", "web", "db"][..])),
        (port, protocol) in (select(&[8080, 9090][..]), select(&["TCP", "TCP", "UDP"][..])),
        (cpu, memory) in (select(&["1", "250m"][..]), select(&["1Gi", "1G"][..])),
        phase in select(&["Pending", "Running", "Running", "Failed"][..]),
        (ip, ready) in (prop::option::of(1..3), prop::option::of(select(&["True", "False"][..]))),
        is_terminating in prop::bool::weighted(0.2),
    ) -> Value {
        let mut pod = pod(&format!("p{name}"), json!({"app": app}));
        pod["spec"] = json!({
            "nodeName": node, "hostname": hostname, "subdomain": subdomain,
            "containers": [{
                "ports": [{"name": "http", "containerPort": port, "protocol": protocol}],
                "resources": {"requests": {"cpu": cpu}, "limits": {"memory": memory}},
            }],
        });
        let ready = ready.map(|status| json!({"type": "Ready", "status": status}));
        let ip = ip.map(|ip| format!("10.244.{name}.{ip}"));
        pod["status"] = json!({"phase": phase, "podIP": ip, "conditions": Vec::from_iter(ready)});
        if is_terminating {
            pod["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z".into();
        }
        pod
    }
}

/// Returns the items of a list, each with a label, as JSON.
fn labeled(label: &Value, list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().map(|item| json!([label, item]).to_string()).collect()
}

/// Returns the endpoints of the slices and the addresses of the Endpoints, from the decoded pods.
fn expected_endpoints(pods: &[&Value]) -> [BTreeSet<String>; 2] {
    let mut endpoints = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for pod in pods {
        let metadata = &pod["metadata"];
        let spec = &pod["spec"];
        let status = &pod["status"];
        if status["podIP"].is_null() || status["phase"] == "Failed" {
            continue;
        }
        let port = &spec["containers"][0]["ports"][0];
        let port = if port["protocol"] == "TCP" { &port["containerPort"] } else { &Value::Null };
        let serving = is_true(pod, "Ready");
        let terminating = !metadata["deletionTimestamp"].is_null();
        let target = json!({
            "kind": "Pod", "namespace": "default", "name": metadata["name"], "uid": metadata["uid"],
        });
        let mut endpoint = json!({"nodeName": spec["nodeName"], "targetRef": target});
        if spec["hostname"] == "h" && spec["subdomain"] == "web" {
            endpoint["hostname"] = "h".into();
        }

        let mut address = endpoint.clone();
        address["ip"] = status["podIP"].clone();
        if !terminating && !port.is_null() {
            addresses.insert(json!([[port, serving], address]).to_string());
        }
        endpoint["addresses"] = json!([status["podIP"]]);
        endpoint["conditions"] = json!({"serving": serving, "terminating": terminating});
        endpoint["conditions"]["ready"] = (serving && !terminating).into();
        if spec["nodeName"] == "n1" {
            endpoint["zone"] = "a".into();
        }
        endpoints.insert(json!([port, endpoint]).to_string());
    }
    [endpoints, addresses]
}

fn stored_endpoints(cluster: &Cluster) -> [BTreeSet<String>; 2] {
    let mut endpoints = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for slice in cluster.list(SLICES, "default") {
        endpoints.extend(labeled(&slice["ports"][0]["port"], &slice["endpoints"]));
    }
    let stored = cluster.get("endpoints", "default", "web").expect("the Endpoints");
    for subset in stored["subsets"].as_array().into_iter().flatten() {
        for (field, ready) in [("addresses", true), ("notReadyAddresses", false)] {
            addresses.extend(labeled(&json!([subset["ports"][0]["port"], ready]), &subset[field]));
        }
    }
    [endpoints, addresses]
}

fn check_against_decoded_pods(cluster: &Cluster) {
    let pods = cluster.list("pods", "default");
    let selected: Vec<_> =
        pods.iter().filter(|pod| pod["metadata"]["labels"]["app"] == "web").collect();
    assert_eq!(stored_endpoints(cluster), expected_endpoints(&selected));
    let view = cluster.view();
    for written in view.list(SLICES, None).chain(view.list("endpoints", None)) {
        let encoded = api::kinds::body(&written.key.resource, &written.value());
        assert_eq!(Ok(written.body()), encoded, "the JSON is canonical");
    }

    let healthy = selected
        .iter()
        .filter(|pod| is_true(pod, "Ready") && pod["metadata"]["deletionTimestamp"].is_null());
    let budget = cluster.get(BUDGETS, "default", "web").expect("the budget");
    assert_eq!(budget["status"]["currentHealthy"], healthy.count());
    assert_eq!(budget["status"]["expectedPods"], selected.len());

    let stored = cluster.get("resourcequotas", "default", "web").expect("the quota");
    let quota = Quota::read(&stored);
    for name in quota.hard.keys() {
        let usage = pods.iter().filter_map(|pod| quota.usage_of("pods", pod).remove(name));
        let used = stored["status"]["used"][name].as_str().expect("a quantity");
        let sum: i64 = usage.map(|amount| amount.thousandths()).sum();
        assert_eq!(api::quantity::thousandths(used), sum, "{name}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Each step copies one part of a random pod into the stored one, so that a controller that
    /// misses the change of that part fails.
    #[test]
    fn results_from_new_and_old_facets_equal_those_from_decoded_pods(
        are_dependents_old in any::<bool>(),
        steps in prop::collection::vec((
            any_pod(),
            select(&[
                "", "/metadata/labels", "/spec/subdomain", "/spec/containers", "/status/phase",
                "/status/podIP", "/status/conditions",
            ][..]),
            any::<bool>(),
        ), 1..40),
    ) {
        let mut cluster = Cluster::new(2);
        cluster.update("nodes", "", "n1", |node| node["metadata"]["labels"][ZONE] = "a".into());
        for (resource, value) in dependents("web") {
            put(&mut cluster, resource, &value, are_dependents_old);
        }
        for (random, part, is_old) in steps {
            let name = random["metadata"]["name"].as_str().expect("a name");
            let mut pod = cluster.get("pods", "default", name).unwrap_or_else(|| random.clone());
            *pod.pointer_mut(part).expect("a part") = random.pointer(part).expect("a part").clone();
            put(&mut cluster, "pods", &pod, is_old);
            cluster.run_controllers();
            check_against_decoded_pods(&cluster);
        }
    }
}

/// Two Deployments with a Service, a budget and a quota each.
fn with_deployments(replicas: u64, padding_bytes: usize) -> Cluster {
    let mut cluster = Cluster::new(2);
    for app in ["web", "db"] {
        let mut deployment = deployment(app, replicas);
        let container = &mut deployment["spec"]["template"]["spec"]["containers"][0];
        container["args"] = json!(["x".repeat(padding_bytes)]);
        container["resources"] = json!({"limits": {"cpu": "1", "memory": "1Gi"}});
        cluster.create("deployments.apps", deployment);
        for (resource, value) in dependents(app) {
            cluster.create(resource, value);
        }
    }
    cluster.settle();
    cluster
}

fn web_pod(cluster: &Cluster) -> String {
    let view = cluster.view();
    view.list_by_labels("pods", "default", &[("app", "web")])[0].key.name.to_string()
}

#[test]
fn a_status_that_changes_neither_readiness_nor_address_queues_no_controller() {
    let mut cluster = with_deployments(2, 0);
    let name = web_pod(&cluster);
    cluster.update("pods", "default", &name, |pod| pod["status"]["message"] = "hello".into());
    assert_eq!(cluster.run_only(|_| true), []);
}

#[test]
fn a_scaling_queues_only_the_budgets_of_its_pods() {
    let mut cluster = with_deployments(2, 0);
    cluster.update("deployments.apps", "default", "web", |web| web["spec"]["replicas"] = 3.into());
    assert_eq!(
        cluster.run_only(|name| name == "disruption"),
        [Key::new(BUDGETS, "default", "web")]
    );
}

#[test]
fn decisions_about_many_pods_decode_none_of_them() {
    const PODS: usize = 40;
    const POD_BYTES: usize = 100_000;
    let cluster = with_deployments(PODS as u64, POD_BYTES);
    let view = cluster.view();
    for name in ["endpoint_slice", "endpoints", "disruption", "resource_quota", "replica_set"] {
        let controller = all().iter().find(|one| one.name == name).expect("the controller");
        let key = (controller.all)(&view).remove(0);
        let decide = || controller.decision(Context::at(&view, cluster.now()), &key);
        let (_, bytes) = measure(usize::MAX, decide);
        assert!(bytes < PODS * POD_BYTES / 2, "{name} allocated {bytes} bytes");
    }
}

#[test]
fn an_old_replica_set_that_a_quota_rejected_is_retried() {
    let mut cluster = Cluster::new(1);
    let quota = object("v1", "ResourceQuota", "q", json!({"hard": {"pods": "0"}}));
    cluster.create("resourcequotas", quota);
    cluster.create("replicasets.apps", replica_set("web", 1));
    cluster.settle();
    let mut set = cluster.get("replicasets.apps", "default", "web").expect("the set");
    set["metadata"]["labels"] = json!({"version": "old"});
    put(&mut cluster, "replicasets.apps", &set, true);
    cluster.settle();

    cluster.update("resourcequotas", "default", "q", |quota| {
        quota["spec"]["hard"]["pods"] = "1".into()
    });
    cluster.settle();
    assert_eq!(cluster.active("default").len(), 1);
}
