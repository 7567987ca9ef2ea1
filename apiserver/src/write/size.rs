//! Limits the size to which a client may grow an object.
//!
//! With a single limit, a client could fill an object so that not even a deletion timestamp fits.
//! So there are reserves above the usual limit, for administrators and for objects that are being
//! deleted. `OBJECT_RESERVE_BYTES` lists them.
use crate::admission::node_restriction::restricted_node;
use crate::authorization::authorize_at;
use crate::resource::ResourceRequest;
use api::authorization::AuthorizationAttributes;
use api::status::{Reason, Status};
use model::command::Write;
use model::json::memory;
use model::limits::{OBJECT_BYTES_MAX, OBJECT_RESERVE_BYTES, OWN_NODE_BYTES_MAX};
use model::object::key::Key;
use store::view::View;

/// Checks the objects as they will be stored. A write that does not grow its object always passes.
///
/// # Errors
/// 413 with the limit.
pub(super) fn check(request: &ResourceRequest, writes: &[Write]) -> Result<(), Status> {
    for Write { key, change, .. } in writes {
        // Most objects are below the lowest limit, and need no further work.
        let Some(body) = change.body().filter(|body| body.text.len() > OWN_NODE_BYTES_MAX) else {
            continue;
        };
        let view = request.state.member().view();
        let bytes = body.text.len();
        let growth = bytes.saturating_sub(view.get_key(key).map_or(0, |old| old.body().text.len()));

        // Choose the limit. The reserve of an administrator is only for small changes.
        let is_node = restricted_node(&request.user).is_some();
        let is_privileged =
            growth <= OBJECT_RESERVE_BYTES / 4 && !is_node && is_administrator(request, &view, key);
        // The third reserve is missing here, because it is for controllers and the nodes' reports.
        let limit = match (body.facet.deleting.is_some(), is_privileged) {
            _ if is_node && key.namespace.is_empty() => OWN_NODE_BYTES_MAX,
            (false, false) => OBJECT_BYTES_MAX,
            (false, true) => OBJECT_BYTES_MAX + OBJECT_RESERVE_BYTES,
            (true, false) => OBJECT_BYTES_MAX + 2 * OBJECT_RESERVE_BYTES,
            (true, true) => OBJECT_BYTES_MAX + 4 * OBJECT_RESERVE_BYTES,
        };
        if growth > 0 && bytes > limit {
            let message = format!("an object may have at most {limit} bytes, but has {bytes}");
            return Err(Status::new(413, Reason::RequestEntityTooLarge, message));
        }
        if growth > 0 && body.facet.deleting.is_none() && !is_privileged {
            check_values(&view, key, &body.text)?;
        }
    }
    Ok(())
}

/// Keeps a series of small patches from building an object that no single request may have.
fn check_values(view: &View, key: &Key, text: &[u8]) -> Result<(), Status> {
    let Err(error) = memory::check(text) else { return Ok(()) };
    // An earlier version may have stored the object, and it must remain usable.
    if view.get_key(key).is_some_and(|old| memory::check(&old.body().text).is_err()) {
        return Ok(());
    }
    Err(Status::new(413, Reason::RequestEntityTooLarge, error.to_string()))
}

/// Whether the user may delete all objects of this resource.
fn is_administrator(request: &ResourceRequest, view: &View, key: &Key) -> bool {
    let (resource, group) = key.resource.split_once('.').unwrap_or((&key.resource, ""));
    let all = AuthorizationAttributes { verb: "delete", group, resource, ..Default::default() };
    authorize_at(&request.state, view, &request.user, &all).is_ok()
}
