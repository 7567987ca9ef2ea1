//! Tests of objects that a controller cannot write because they would exceed the size limit.
use crate::cluster::{Cluster, condition, deployment, node, replica_set};
use model::limits::OBJECT_BYTES_MAX;
use serde_json::{Value, json};

const DEPLOYMENTS: &str = "deployments.apps";
const SETS: &str = "replicasets.apps";

/// Adds an annotation at `pointer`, so that the object has exactly the maximum size.
fn pad(resource: &str, object: &mut Value, pointer: &str) {
    let annotate = |object: &mut Value, bytes| {
        let metadata = object.pointer_mut(pointer).expect("the metadata");
        metadata["annotations"]["padding"] = "x".repeat(bytes).into();
    };
    annotate(object, 0);
    let bytes = api::kinds::body(resource, object).expect("a small object").text.len();
    annotate(object, OBJECT_BYTES_MAX - bytes);
}

/// Returns the only Warning Event, which must have been recorded once.
fn only_warning(cluster: &Cluster) -> Value {
    let mut warnings = cluster.list("events", "default");
    warnings.retain(|event| event["type"] == "Warning");
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert_eq!(warnings[0]["count"], 1);
    warnings.remove(0)
}

fn assert_reports(event: &Value, reason: &str, about: &Value, action: &str) {
    assert_eq!(event["reason"], reason);
    assert_eq!(event["involvedObject"]["uid"], about["metadata"]["uid"]);
    let expected = format!("cannot {action}: an object may have at most {OBJECT_BYTES_MAX} bytes");
    assert!(event["message"].as_str().is_some_and(|text| text.contains(&expected)), "{event}");
}

#[test]
fn an_oversized_replica_set_is_reported_once_on_its_deployment() {
    let mut cluster = Cluster::new(1);
    let mut web = deployment("web", 1);
    pad(DEPLOYMENTS, &mut web, "/spec/template/metadata");
    cluster.create(DEPLOYMENTS, web);
    cluster.settle();

    let web = cluster.get(DEPLOYMENTS, "default", "web").expect("the Deployment");
    assert_reports(&only_warning(&cluster), "FailedEncode", &web, "create the ReplicaSet");
    let events = cluster.list("events", "default");
    assert!(events.iter().all(|event| event["reason"] != "ScalingReplicaSet"), "{events:?}");

    let revision = cluster.view().revision();
    cluster.advance(120);
    assert_eq!(cluster.view().revision(), revision, "retries write nothing");

    cluster.update(DEPLOYMENTS, "default", "web", |web| {
        web["spec"]["template"]["metadata"]["annotations"] = json!({});
    });
    cluster.settle();
    assert_eq!(cluster.active("default").len(), 1);
}

#[test]
fn an_oversized_pod_is_reported_as_a_replica_failure() {
    let mut cluster = Cluster::new(1);
    let mut set = replica_set("web", 1);
    // Defaulting adds fields to each container, so only the pod exceeds the limit.
    let containers = (0..50).map(|number| json!({"name": format!("c{number}"), "image": "one"}));
    set["spec"]["template"]["spec"]["containers"] = containers.collect();
    set["spec"]["template"]["spec"]["containers"][0]["args"] =
        json!(["x".repeat(OBJECT_BYTES_MAX - 4_000)]);
    cluster.create(SETS, set);
    cluster.settle();

    let set = cluster.get(SETS, "default", "web").expect("the ReplicaSet");
    assert_eq!(condition(&set, "ReplicaFailure"), ("True", "FailedCreate"));
    assert_reports(&only_warning(&cluster), "FailedCreate", &set, "create the Pod");
}

#[test]
fn an_oversized_node_does_not_block_the_pod_cidrs_of_other_nodes() {
    let mut cluster = Cluster::new(0);
    let mut large = node("large");
    pad("nodes", &mut large, "/metadata");
    cluster.create("nodes", large);
    cluster.create("nodes", node("small"));
    cluster.settle();

    let node = |name| cluster.get("nodes", "", name).expect("the node");
    assert!(node("small")["spec"]["podCIDR"].is_string());
    assert_reports(&only_warning(&cluster), "FailedEncode", &node("large"), "update the Node");
}
