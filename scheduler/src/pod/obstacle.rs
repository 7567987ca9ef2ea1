//! Properties of a pod that keep it pending, whichever nodes exist.
use super::PodInfo;
use crate::limits::{CLAIMS_MAX, POD_BYTES_MAX};
use model::limits::POD_TOPOLOGY_RULES_MAX;
use model::object::Object;

pub(crate) const TOO_LARGE: &str =
    "the pod is too close to the size limit of objects to be scheduled; make it smaller";

/// Whether a write of the scheduler might take the pod over the size limit.
pub(crate) fn is_too_large(pod: &Object) -> bool {
    pod.bytes.len() > POD_BYTES_MAX
}

/// Returns the message for a pod that cannot be scheduled.
pub(crate) fn find(pod: &PodInfo) -> Option<String> {
    let template = &pod.template;
    if is_too_large(&pod.object) {
        Some(TOO_LARGE.into())
    } else if template.has_resource_claims {
        Some(
            "Rutter does not allocate devices yet; create the pod without spec.resourceClaims"
                .into(),
        )
    } else if template.terms.len() + template.spread.len() > POD_TOPOLOGY_RULES_MAX {
        Some(format!(
            "a pod may have at most {POD_TOPOLOGY_RULES_MAX} pod affinity terms and spread \
             constraints"
        ))
    } else if pod.claims.len() > CLAIMS_MAX {
        Some(format!("a pod may have at most {CLAIMS_MAX} PersistentVolumeClaims"))
    } else {
        None
    }
}
