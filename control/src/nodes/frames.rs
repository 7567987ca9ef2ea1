//! Encodes the messages for a node, and writes them to its stream.
use crate::limits::NODE_WRITE_BYTES;
use bytes::Bytes;
use link::error::LinkError;
use link::message::ToNode;
use link::session::Sender;
use model::object::key::Key;
use tokio::sync::mpsc;

pub(super) fn json(message: &ToNode) -> Bytes {
    serde_json::to_vec(message).expect("a message has a JSON form").into()
}

/// Encodes `ToNode::Set` around the object's bytes without parsing them. Resource names need no
/// escaping.
pub(super) fn set(resource: &str, object: &[u8]) -> Bytes {
    [br#"{"set":{"resource":""#, resource.as_bytes(), br#"","object":"#, object, b"}}"]
        .concat()
        .into()
}

pub(super) fn gone(resource: &str, key: &Key) -> Bytes {
    let (namespace, name) = (key.namespace.to_string(), key.name.to_string());
    json(&ToNode::Gone { resource: resource.into(), namespace, name })
}

/// Waits while the node's queue is full.
pub(super) async fn enqueue(outbox: &mpsc::Sender<Bytes>, frame: Bytes) -> Result<(), LinkError> {
    outbox.send(frame).await.map_err(|_| LinkError::Closed("the node has disconnected".into()))
}

/// Writes the frames of `queue` until the session fails.
pub(super) async fn send(mut sender: Sender, mut queue: mpsc::Receiver<Bytes>) -> LinkError {
    while let Some(first) = queue.recv().await {
        let (mut bytes, mut batch) = (first.len(), vec![first]);
        while bytes < NODE_WRITE_BYTES
            && let Ok(frame) = queue.try_recv()
        {
            bytes += frame.len();
            batch.push(frame);
        }
        if let Err(error) = sender.send_frames(&batch).await {
            return error;
        }
    }
    LinkError::Closed("the send queue is closed".into())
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
