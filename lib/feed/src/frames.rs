//! Encodes the messages for a node.
use bytes::Bytes;
use messages::ToNode;
use model::object::key::Key;

pub fn json(message: &ToNode) -> Bytes {
    serde_json::to_vec(message).expect("a message has a JSON form").into()
}

/// Encodes `ToNode::Set` around the object's bytes without parsing them. Resource names need no
/// escaping.
pub fn set(resource: &str, object: &[u8]) -> Bytes {
    [br#"{"set":{"resource":""#, resource.as_bytes(), br#"","object":"#, object, b"}}"]
        .concat()
        .into()
}

pub fn gone(resource: &str, key: &Key) -> Bytes {
    let namespace = key.namespace.to_string();
    let name = key.name.to_string();
    json(&ToNode::Gone { resource: resource.into(), namespace, name })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::value::RawValue;

    #[test]
    fn a_set_frame_equals_the_serialized_message() {
        let object = RawValue::from_string(r#"{"a":[1,"x"]}"#.into()).expect("JSON");
        let written = set("pods", object.get().as_bytes());
        assert_eq!(written, json(&ToNode::Set { resource: "pods".into(), object }));
    }
}
