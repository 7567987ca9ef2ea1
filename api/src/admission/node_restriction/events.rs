//! NodeRestriction for Events, which Kubernetes lacks: a node may not write in the name of another
//! node, or change an Event that it has not reported.
use super::labels::is_exempt;
use crate::typed::core_v1::Event;
use model::object::reader::ObjectReader;
use serde_json::Value;

/// The label of a Node that may write any Event.
const ANY_EVENT: &str = "node-restriction.kubernetes.io/any-event";

/// The reason why `node` may not write the Event `new` in place of `old`, over HTTPS or link.
#[must_use]
pub fn check(
    cluster: &dyn ObjectReader,
    node: &str,
    old: Option<&Value>,
    new: &Value,
) -> Option<String> {
    let action = if old.is_some_and(|old| reporter(old) != Some(node)) {
        "change an Event that it has not reported"
    } else if reporter(new).is_some_and(|reporter| reporter != node) {
        "report an Event from another host"
    } else {
        return None;
    };
    (!is_exempt(cluster, node, ANY_EVENT)).then(|| {
        format!("node {node:?} may not {action}; the label {ANY_EVENT}=true on its Node allows it")
    })
}

/// The host that an Event names as its source.
#[must_use]
pub fn reporter(event: &Value) -> Option<&str> {
    let event = Event::new(event);
    [event.source().host(), event.reporting_instance()].into_iter().find(|name| !name.is_empty())
}
