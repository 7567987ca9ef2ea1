//! Clients of one HorizontalPodAutoscaler, whose Deployment serves a constant load.
use super::worker::{Workload, WorkloadClient, items, name};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "metrics",
    description: "read usage, change the bounds and the target of a HorizontalPodAutoscaler, and \
        scale its busy Deployment by hand",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
pub(crate) const AUTOSCALERS: &str =
    "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers";
/// Usage changes slowly, so more requests would only cost time.
const PAUSE: Duration = Duration::from_secs(2);

/// The Deployment `busy`. Each pod requests 10 millicores, and together they use 30.
pub(crate) fn deployment() -> Value {
    let container = json!({
        "name": "c", "image": "registry.example/web:1",
        "command": ["serve", "30"],
        "resources": {"requests": {"cpu": "10m"}},
    });
    let labels = json!({"app": "busy"});
    let template = json!({
        "metadata": {"labels": labels},
        "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]},
    });
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "busy"},
        "spec": {"selector": {"matchLabels": labels}, "template": template}})
}

/// The autoscaler of `busy`, with a target CPU utilization and a stabilization window for scaling
/// down.
pub(crate) fn autoscaler(percent: u64, max: u64, window_seconds: u64) -> Value {
    let cpu =
        json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}});
    json!({
        "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "busy"},
        "spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "busy"},
            "maxReplicas": max,
            "metrics": [{"type": "Resource", "resource": cpu}],
            "behavior": {"scaleDown": {"stabilizationWindowSeconds": window_seconds}},
        },
    })
}

async fn act(worker: &mut WorkloadClient) {
    let path = format!("{AUTOSCALERS}/busy");
    let random = &mut worker.random;
    let mut drawn =
        autoscaler(random.between(70, 250), random.between(2, 4), *random.pick(&[0, 60]));
    drawn["spec"]["minReplicas"] = random.between(1, 2).into();
    let by_hand = json!({"spec": {"replicas": random.between(1, 5)}});
    match (worker.ask("GET", &path, Value::Null).await, worker.random.below(10)) {
        (Some((404, _)), _) => {
            worker.ask("POST", DEPLOYMENTS, deployment()).await;
            worker.ask("POST", AUTOSCALERS, drawn).await
        }
        (_, 0..=1) => worker.ask("PATCH", &path, json!({"spec": drawn["spec"]})).await,
        (_, 2) => worker.ask("PATCH", &format!("{DEPLOYMENTS}/busy"), by_hand).await,
        (_, 3..=5) => worker.ask("GET", "/apis/metrics.k8s.io/v1beta1/nodes", Value::Null).await,
        _ => {
            worker
                .ask("GET", "/apis/metrics.k8s.io/v1beta1/namespaces/default/pods", Value::Null)
                .await
        }
    };
    rt::sleep(PAUSE).await;
}

/// Deletes all autoscalers, including those of a backup. A stabilization window could otherwise end
/// after the cluster has converged.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    let list =
        worker.ask("GET", "/apis/autoscaling/v2/horizontalpodautoscalers", Value::Null).await;
    let Some((200, list)) = list else { return false };
    for item in items(&list) {
        let namespace = item["metadata"]["namespace"].as_str().unwrap_or_default();
        let path = format!(
            "/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers/{}",
            name(item)
        );
        if !matches!(worker.ask("DELETE", &path, Value::Null).await, Some((200 | 404, _))) {
            return false;
        }
    }
    true
}
