//! A client that asks for a forecast, makes the change, and waits until its pods are at rest. It
//! then stores the forecast in a ConfigMap, so that a test can compare it with the log.
//!
//! A forecast holds only if nothing else happens, so no drawn scenario has this workload.
use super::worker::{Workload, WorkloadClient, items, name};
use api::kinds::conditions::is_true;
use serde_json::{Value, json};
use std::time::Duration;

pub(crate) const WORKLOAD: Workload = Workload {
    name: "forecasts",
    description: "forecast a drain, a scaling, a rollout or the loss of n1, and then let it happen",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The length of one action. A scenario may stop n1 about 20 s before its end.
const ROUND: Duration = Duration::from_secs(100);
/// Pods that have not changed for this long are at rest.
const REST: Duration = Duration::from_secs(4);
/// How long the pods tolerate a lost node.
const TOLERATION: Duration = Duration::from_secs(10);

const CORE: &str = "/api/v1/namespaces/forecasts";
const APPS: &str = "/apis/apps/v1/namespaces/forecasts";
const BUDGETS: &str = "/apis/policy/v1/namespaces/forecasts/poddisruptionbudgets";

async fn act(worker: &mut WorkloadClient) {
    let began = rt::now();
    if worker.namespace("forecasts").await == Some(201) {
        create_workloads(worker).await;
    }
    // Only `large` can lack a node, so the order in which pods are scheduled does not matter.
    let large = worker.random.between(1, worker.nodes);
    scale(worker, "large", large).await;
    let budget = json!({"spec": {"maxUnavailable": worker.random.pick(&[0, 1, 1, 2])}});
    worker.ask("PATCH", &format!("{BUDGETS}/web"), budget).await;
    wait_for_rest(worker, None).await;

    match worker.random.below(5) {
        0 | 1 => drain(worker).await,
        2 => roll_out(worker).await,
        _ => {
            let name = *worker.random.pick(&["web", "large"]);
            let replicas = worker.random.between(1, 7);
            let spec = json!({"scale": {"object": format!("deploy/{name}"), "replicas": replicas}});
            let forecast = ask(worker, spec).await;
            scale(worker, name, replicas).await;
            record(worker, forecast, None).await;
        }
    }
    scale(worker, "large", large).await;
    wait_for_rest(worker, None).await;

    let forecast = ask(worker, json!({"lose": "n1"})).await;
    rt::sleep(ROUND.saturating_sub(rt::now().since(began))).await;
    let node = worker.ask("GET", "/api/v1/nodes/n1", Value::Null).await;
    if node.is_some_and(|(_, node)| !is_true(&node, "Ready")) {
        rt::sleep(controllers::limits::TAINT_DELAY + TOLERATION).await;
        record(worker, forecast, None).await;
    }
}

async fn drain(worker: &mut WorkloadClient) {
    let number = worker.random.between(1, worker.nodes);
    let node = format!("n{number}");
    let forecast = ask(worker, json!({"drain": node})).await;
    worker.cordon(number, true).await;
    record(worker, forecast, Some(&node)).await;
    worker.cordon(number, false).await;
}

async fn roll_out(worker: &mut WorkloadClient) {
    let mut web = workload("Deployment", "web", "1m");
    web["spec"]["replicas"] = worker.random.between(2, 6).into();
    web["spec"]["template"]["metadata"]["annotations"] =
        json!({"version": worker.random.below(1_000_000).to_string()});
    let forecast = ask(worker, json!({"apply": [web]})).await;
    worker.ask("PATCH", &format!("{APPS}/deployments/web"), web).await;
    record(worker, forecast, None).await;
}

async fn scale(worker: &mut WorkloadClient, name: &str, replicas: u64) {
    let patch = json!({"spec": {"replicas": replicas}});
    worker.ask("PATCH", &format!("{APPS}/deployments/{name}"), patch).await;
}

/// Returns the request's `spec` and the whole response, which may be an error.
async fn ask(worker: &mut WorkloadClient, spec: Value) -> Value {
    let path = "/apis/history.rutter.dev/v1/namespaces/forecasts/forecasts";
    let body = json!({"apiVersion": "history.rutter.dev/v1", "kind": "Forecast", "spec": spec});
    let response = worker.ask("POST", path, body).await.map(|(_, response)| response);
    json!({"spec": spec.to_string(), "response": json!(response).to_string()})
}

async fn record(worker: &mut WorkloadClient, forecast: Value, drained: Option<&str>) {
    wait_for_rest(worker, drained).await;
    let metadata = json!({"generateName": "forecast-"});
    let map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": forecast});
    worker.ask("POST", &format!("{CORE}/configmaps"), map).await;
}

/// Meanwhile it evicts the pods of the node `drained`, as kubectl does.
async fn wait_for_rest(worker: &mut WorkloadClient, drained: Option<&str>) {
    let mut before = Value::Null;
    while let Some((200, list)) = worker.ask("GET", &format!("{CORE}/pods"), Value::Null).await
        && list["items"] != before
    {
        let evicted = items(&list).filter(|pod| {
            drained.is_some_and(|node| pod["spec"]["nodeName"] == node)
                && pod["metadata"]["labels"]["app"] != "daemon"
        });
        for pod in evicted.map(name) {
            let body =
                json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
            worker.ask("POST", &format!("{CORE}/pods/{pod}/eviction"), body).await;
        }
        before = list["items"].clone();
        rt::sleep(REST).await;
    }
}

async fn create_workloads(worker: &mut WorkloadClient) {
    let node = worker.ask("GET", "/api/v1/nodes/n1", Value::Null).await.unwrap_or_default().1;
    let cpu = api::quantity::thousandths(api::unstructured::text(&node, "/status/allocatable/cpu"));
    let large = workload("Deployment", "large", &format!("{}m", cpu * 6 / 10));
    let mut web = workload("Deployment", "web", "1m");
    web["spec"]["replicas"] = 5.into();
    let mut db = workload("StatefulSet", "db", "1m");
    db["spec"]["replicas"] = 3.into();
    db["spec"]["podManagementPolicy"] = "Parallel".into();
    db["spec"]["volumeClaimTemplates"] = json!([{
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
    }]);

    let daemon = workload("DaemonSet", "daemon", "1m");
    for (plural, object) in
        [("deployments", large), ("deployments", web), ("statefulsets", db), ("daemonsets", daemon)]
    {
        worker.ask("POST", &format!("{APPS}/{plural}"), object).await;
    }
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web"},
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "web"}}},
    });
    worker.ask("POST", BUDGETS, budget).await;
}

fn workload(kind: &str, name: &str, cpu: &str) -> Value {
    let toleration = json!({
        "key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute",
        "tolerationSeconds": TOLERATION.as_secs(),
    });
    let container = json!({"name": "c", "image": "app:1", "resources": {"requests": {"cpu": cpu}}});
    let pod = json!({
        "terminationGracePeriodSeconds": 1, "tolerations": [toleration], "containers": [container],
    });
    json!({
        "apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name},
        "spec": {
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
        },
    })
}
