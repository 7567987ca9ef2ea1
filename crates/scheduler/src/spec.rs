//! What the scheduler reads of decoded pods and nodes. A missing member reads as empty.
use api::object::Object;
pub(crate) use api::scheduling::{HostPort, host_ports};
use serde_json::Value;

pub(crate) fn text<'a>(value: &'a Value, member: &str) -> &'a str {
    value.get(member).and_then(Value::as_str).unwrap_or("")
}

pub(crate) fn list<'a>(value: &'a Value, member: &str) -> &'a [Value] {
    value.get(member).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Whether `needle` stands in the object's bytes: decides, without decoding, that a pod has none of a rare member.
pub(crate) fn mentions(object: &Object, needle: &str) -> bool {
    std::str::from_utf8(&object.bytes).is_ok_and(|text| text.contains(needle))
}
