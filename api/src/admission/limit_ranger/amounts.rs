//! Reads the requests and limits of containers, pods and claims.
use crate::kinds::core::pod::resources::{self, amounts};
use crate::quantity::Amounts;
use serde_json::Value;

#[derive(Clone, Debug, Default)]
pub(super) struct ResourceRequirements {
    pub(super) requests: Amounts,
    pub(super) limits: Amounts,
}

pub(super) fn of_container(container: &Value) -> ResourceRequirements {
    let resources = &container["resources"];
    ResourceRequirements {
        requests: amounts(&resources["requests"]),
        limits: amounts(&resources["limits"]),
    }
}

pub(super) fn of_claim(claim: &Value) -> ResourceRequirements {
    ResourceRequirements {
        requests: amounts(&claim["spec"]["resources"]["requests"]),
        limits: Amounts::new(),
    }
}

/// Returns the totals of a pod.
pub(super) fn of_pod(spec: &Value) -> ResourceRequirements {
    ResourceRequirements { requests: resources::requests(spec), limits: resources::limits(spec) }
}
