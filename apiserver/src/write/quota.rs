//! ResourceQuota admission. The command that writes an object also charges the quotas
//! (`api::quota`), so concurrent clients cannot exceed a quota together. The quota controller
//! releases usage.
use crate::resource::{ResourceRequest, metadata};
use crate::write::submit::submit;
use api::quota::{ChargedObject, RESOURCE, charge};
use api::status::Status;
use model::command::Write;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use rt::IgnoreError as _;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// Returns the writes that charge the namespace's quotas for replacing `old` with `new`.
///
/// # Errors
/// 403 that names the exceeded quota.
pub fn charges(
    request: &ResourceRequest,
    view: &View,
    old: Option<&Value>,
    new: &Value,
) -> Result<Vec<Write>, Status> {
    let namespace = request.target.namespace.as_str();
    if namespace.is_empty() {
        return Ok(Vec::new());
    }
    let quotas: Vec<Arc<Object>> = view.list(RESOURCE, Some(namespace)).cloned().collect();
    if quotas.is_empty() {
        return Ok(Vec::new());
    }
    let charged = ChargedObject { resource: &request.kind.resource, old, new };
    let list = |resource: &str| view.list(resource, Some(namespace)).cloned().collect();
    charge(&quotas, &[charged], &list).map_err(|reason| {
        Status::forbidden(
            &request.kind.group,
            &request.kind.plural,
            metadata::text(new, "name"),
            &reason,
        )
    })
}

/// Releases the usage of objects that were deleted since the last count, in a separate command.
/// Returns whether there was any.
///
/// # Errors
/// As `submit`.
pub async fn recount(request: &ResourceRequest, view: &View) -> Result<bool, Status> {
    let namespace = request.target.namespace.as_str();
    let quotas: Vec<Arc<Object>> = view.list(RESOURCE, Some(namespace)).cloned().collect();
    let list = |resource: &str| view.list(resource, Some(namespace)).cloned().collect();
    let writes = api::quota::recount(&quotas, &list);
    if writes.is_empty() {
        return Ok(false);
    }
    submit(request, view.revision(), writes)
        .await?
        .ignore_error("after a conflict, the caller reads the quotas again");
    Ok(true)
}

/// Splits the charges into those of the object's command and those submitted afterwards. The second
/// list is empty unless that bug is injected.
#[must_use]
pub fn split(charges: Vec<Write>) -> (Vec<Write>, Vec<Write>) {
    if injected(Bug::QuotaChargedLate) { (Vec::new(), charges) } else { (charges, Vec::new()) }
}

/// Returns the error for a write that has had `QUOTA_ATTEMPTS` conflicts on a quota.
#[must_use]
pub fn contended() -> Status {
    Status::unavailable("too many concurrent writes to this namespace's resource quotas; retry")
}
