//! What containers, pods and claims ask for. It compares nothing.
use crate::kinds::core::pod::resources::{self, amounts};
use crate::quantity::Amounts;
use serde_json::Value;

/// What is asked for, and what may at most be used.
#[derive(Clone, Debug, Default)]
pub(super) struct Sides {
    pub(super) requests: Amounts,
    pub(super) limits: Amounts,
}

pub(super) fn of_container(container: &Value) -> Sides {
    let resources = &container["resources"];
    Sides { requests: amounts(&resources["requests"]), limits: amounts(&resources["limits"]) }
}

pub(super) fn of_claim(claim: &Value) -> Sides {
    Sides { requests: amounts(&claim["spec"]["resources"]["requests"]), limits: Amounts::new() }
}

/// Of a whole pod.
pub(super) fn of_pod(spec: &Value) -> Sides {
    Sides { requests: resources::requests(spec), limits: resources::limits(spec) }
}
