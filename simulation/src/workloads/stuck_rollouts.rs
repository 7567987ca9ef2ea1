//! A client whose Deployment spends most of its time in the middle of a rollout.
use super::steps::server_spec;
use super::worker::{Workload, WorkloadClient};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "stuck-rollouts",
    description: "pause, scale and roll back a Deployment whose new pods may never become ready; \
        relabel its pods; scale a StatefulSet whose pods fail",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const NAMESPACE: &str = "stuck-rollouts";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/stuck-rollouts/deployments";
const PODS: &str = "/api/v1/namespaces/stuck-rollouts/pods";
/// The Deployment's name, and the label `app` of its pods.
const NAME: &str = "stuck";
/// The version of the template whose pods never become ready.
const BROKEN: u64 = 0;

async fn act(worker: &mut WorkloadClient) {
    if worker.random.chance(200) {
        return fail_and_scale_stateful_set(worker).await;
    }
    let random = &mut worker.random;
    let change = match random.below(10) {
        0..=1 => json!({"template": template(random.below(3))}),
        2..=3 => json!({"replicas": random.below(5)}),
        4..=6 => json!({"paused": random.chance(400)}),
        7 => json!({"minReadySeconds": random.pick(&[0, 3])}),
        _ => {
            let change = json!({"metadata": {"labels": {"app": random.pick(&[NAME, "released"])}}});
            return worker.ask_about_any("PATCH", PODS, change).await;
        }
    };

    let strategy = match random.below(4) {
        0 => json!({"type": "Recreate"}),
        1 => json!({"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}),
        _ => json!({"rollingUpdate": {"maxSurge": 2, "maxUnavailable": random.below(2)}}),
    };
    let deployment = json!({"metadata": {"name": NAME}, "spec": {
        "replicas": 2, "selector": {"matchLabels": {"app": NAME}}, "template": template(1),
        "strategy": strategy, "progressDeadlineSeconds": 4, "revisionHistoryLimit": random.below(2),
    }});
    worker.change_or_create(NAMESPACE, DEPLOYMENTS, change, deployment).await;
}

/// Grows an ordered StatefulSet. When it has all its pods, makes them fail, and scales it down.
async fn fail_and_scale_stateful_set(worker: &mut WorkloadClient) {
    const OWN_NAMESPACE: &str = "failing-replicas";
    const REPLICAS: u64 = 4;
    let mut replicas = REPLICAS;
    if worker.harness.newest_view().count("pods", Some(OWN_NAMESPACE)) as u64 == REPLICAS {
        for ordinal in 0..REPLICAS {
            let pod = format!("/api/v1/namespaces/{OWN_NAMESPACE}/pods/{NAME}-{ordinal}");
            worker.ask("PATCH", &pod, json!({"spec": {"activeDeadlineSeconds": 1}})).await;
        }
        replicas = worker.random.below(2);
    }

    let sets = format!("/apis/apps/v1/namespaces/{OWN_NAMESPACE}/statefulsets");
    let set = json!({"metadata": {"name": NAME}, "spec": {
        "replicas": replicas, "selector": {"matchLabels": {"app": NAME}}, "template": template(1),
    }});
    worker.change_or_create(OWN_NAMESPACE, &sets, json!({"replicas": replicas}), set).await;
}

fn template(version: u64) -> Value {
    let mut spec = server_spec();
    let gates = json!([{"conditionType": "example.com/never"}]);
    spec["readinessGates"] = if version == BROKEN { gates } else { Value::Null };
    json!({"metadata": {"labels": {"app": NAME, "version": version.to_string()}}, "spec": spec})
}

/// Resumes the Deployment with a working template, and deletes the pods that it has released, which
/// may be broken. Returns whether that is done.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    if !worker.harness.scenario.has_workload(WORKLOAD.name) {
        return true;
    }
    let change = json!({"spec": {"paused": false, "template": template(1)}});
    let response = worker.ask("PATCH", &format!("{DEPLOYMENTS}/{NAME}"), change).await;
    let is_orphan = |pod: &model::object::Object| {
        pod.facet.owners.is_empty() || pod.facet.label("app") != Some(NAME)
    };
    matches!(response, Some((200 | 404, _))) && worker.delete_pods(NAMESPACE, is_orphan).await
}
