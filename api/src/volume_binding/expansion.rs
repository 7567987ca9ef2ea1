//! The node's part of an expansion (KEP-284): a resizer or an operator has enlarged the volume, and
//! the claim shows the new size once a node has grown the file system.
use crate::typed::core_v1::{PersistentVolume, PersistentVolumeClaim};
use serde_json::Value;

const STORAGE: &str = "storage";
/// The resizer has not finished.
const RESIZING: &str = "Resizing";
/// The resizer has left the rest to a node.
const NODE_PENDING: &str = "FileSystemResizePending";

/// The size to which a node must grow the claim's volume now, as the volume writes it.
#[must_use]
pub fn pending<'a>(
    claim: PersistentVolumeClaim<'_>,
    volume: PersistentVolume<'a>,
) -> Option<&'a str> {
    let has = |kind: &str| claim.status().conditions().iter().any(|one| one.r#type() == kind);
    let capacity = volume.spec().capacity().get(STORAGE)?;
    let grown = capacity.quantity()?.exceeds(&claim.status().capacity().get(STORAGE)?.quantity()?);
    capacity.as_str().filter(|_| grown && (has(NODE_PENDING) || !has(RESIZING)))
}

/// Gives the claim its new size, and removes the marks of the expansion.
pub fn finish(claim: &mut Value, capacity: &str) {
    let status = PersistentVolumeClaim::FIELD.status();
    status.capacity().insert(claim, STORAGE, capacity);
    status.allocated_resource_statuses().remove(claim);
    let others = status.conditions().get(claim).iter();
    let others = others.filter(|one| ![RESIZING, NODE_PENDING].contains(&one.r#type()));
    let others = others.map(|one| one.json().clone()).collect();
    status.conditions().set_items(claim, others);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_node_expands_a_volume_after_its_resizer() {
        let volume = json!({"spec": {"capacity": {"storage": "2Gi"}}});
        let size = |claim: &Value| {
            pending(PersistentVolumeClaim::new(claim), PersistentVolume::new(&volume))
        };
        let mut claim = json!({"status": {"capacity": {"storage": "1Gi"}}});
        assert_eq!(size(&claim), Some("2Gi"), "an operator has enlarged a static volume");
        claim["status"]["conditions"] = json!([{"type": RESIZING}]);
        assert_eq!(size(&claim), None);
        claim["status"]["conditions"] = json!([{"type": RESIZING}, {"type": NODE_PENDING}]);
        claim["status"]["allocatedResourceStatuses"] = json!({"storage": "NodeResizePending"});
        assert_eq!(size(&claim), Some("2Gi"));

        finish(&mut claim, "2Gi");
        assert_eq!(claim, json!({"status": {"capacity": {"storage": "2Gi"}}}));
        assert_eq!(size(&claim), None);
    }
}
