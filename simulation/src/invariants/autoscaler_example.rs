//! Builds the evidence for the tests of the autoscaler's invariants.
use super::api_example::LogBuilder;
use crate::evidence::Evidence;
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use model::revision::Millis;
use serde_json::json;

/// An autoscaler with the bounds 2 and 4 scales a Deployment. Each step is a time in seconds and a
/// number of replicas.
pub(super) fn scaled(steps: [(u64, u64); 3]) -> Evidence {
    let log = steps.into_iter().fold(LogBuilder::default(), |log, (second, replicas)| {
        let metadata = json!({"namespace": "d", "name": "web"});
        let target = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
            "spec": {"replicas": replicas},
        });
        let autoscaler = json!({
            "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": metadata,
            "spec": {"minReplicas": 2, "maxReplicas": 4},
            "status": {"lastScaleTime": Millis(second * 1_000).rfc3339()},
        });
        log.put_all("autoscaler", 0, vec![("deployments.apps", target), (RESOURCE, autoscaler)])
    });
    log.build()
}
