//! The labels by which the proxy's objects find its pods.
use api::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};
use model::object::Object;
use serde_json::{Value, json};

const NAME_LABEL: &str = "app.kubernetes.io/name";

pub(super) fn labels() -> Value {
    json!({NAME_LABEL: PROXY_NAME})
}

/// Whether the pod is one of the proxy's.
pub(super) fn is_pod(pod: &Object) -> bool {
    &*pod.key.namespace == PROXY_NAMESPACE && pod.facet.label(NAME_LABEL) == Some(PROXY_NAME)
}
