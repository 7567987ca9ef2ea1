//! NodeRestriction for Events, which Kubernetes lacks: a node may not write in the name of another
//! node, or change an Event that it has not reported.
use super::labels::is_exempt;
use super::violation::{ANY_EVENT, NodeViolation};
use crate::typed::core_v1::Event;
use model::object::reader::ObjectReader;
use serde_json::Value;

/// Checks that `node` may write the Event `new` in place of `old`.
///
/// # Errors
/// If the Event is not the node's own, unless a label on its Node allows that.
pub fn check(
    cluster: &dyn ObjectReader,
    node: &str,
    old: Option<&Value>,
    new: &Value,
) -> Result<(), NodeViolation> {
    let violation = if old.is_some_and(|old| reporter(old) != Some(node)) {
        NodeViolation::ChangesForeignEvent { node: node.into() }
    } else if reporter(new).is_some_and(|reporter| reporter != node) {
        NodeViolation::ReportsForeignEvent { node: node.into() }
    } else {
        return Ok(());
    };
    if is_exempt(cluster, node, ANY_EVENT) { Ok(()) } else { Err(violation) }
}

/// The host that an Event names as its source.
#[must_use]
pub fn reporter(event: &Value) -> Option<&str> {
    let event = Event::new(event);
    [event.source().host(), event.reporting_instance()].into_iter().find(|name| !name.is_empty())
}
