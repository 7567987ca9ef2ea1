//! Reads the frames of a protocol node's session. Frames about other objects than its pods and its
//! Node are skipped by their first bytes, and are neither buffered nor parsed.
use super::limits::READ_BYTES;
use messages::ToNode;
use messages::frame::HEAD_BYTES;
use messages::limits::FRAME_BYTES_MAX;
use serde::Deserialize;
use std::io;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};

const SET: &[u8] = br#"{"set":"#;
const GONE: &[u8] = br#"{"gone":"#;
const EDIT: &[u8] = br#"{"edit":"#;
const SET_POD: &[u8] = br#"{"set":{"resource":"pods","object":"#;
const SET_NODE: &[u8] = br#"{"set":{"resource":"nodes","object":"#;
const GONE_POD: &[u8] = br#"{"gone":{"resource":"pods","#;
/// The bytes that decide whether a frame is read.
const PREFIX_BYTES: usize = SET_NODE.len();

pub(super) enum Received {
    /// The JSON of the node's own Node.
    OwnNode(Vec<u8>),
    OwnPod(PodIdentity),
    /// Any message but `Set`. A `Gone` is about a pod.
    Message(ToNode),
    Skipped,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PodIdentity {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) deletion_timestamp: Option<String>,
}

#[derive(Deserialize)]
struct PodHead {
    metadata: PodIdentity,
}

pub(super) struct FrameReader<R>(BufReader<R>);

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(super) fn new(stream: R) -> Self {
        Self(BufReader::with_capacity(READ_BYTES, stream))
    }

    /// Returns the next frame and its size in bytes. This is not cancel-safe.
    pub(super) async fn next(&mut self) -> io::Result<(Received, usize)> {
        let length = self.0.read_u32().await? as usize;
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other(format!("a frame has {length} bytes")));
        }
        let mut prefix = [0; PREFIX_BYTES];
        let prefix = &mut prefix[..length.min(PREFIX_BYTES)];
        self.0.read_exact(prefix).await?;
        if !is_needed(prefix) {
            self.skip(length - prefix.len()).await?;
            return Ok((Received::Skipped, HEAD_BYTES + length));
        }

        let mut frame = vec![0; length];
        frame[..prefix.len()].copy_from_slice(prefix);
        self.0.read_exact(&mut frame[prefix.len()..]).await?;
        Ok((parse(&frame)?, HEAD_BYTES + length))
    }

    async fn skip(&mut self, mut left: usize) -> io::Result<()> {
        while left > 0 {
            let buffered = self.0.fill_buf().await?.len().min(left);
            if buffered == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.0.consume(buffered);
            left -= buffered;
        }
        Ok(())
    }
}

fn is_needed(prefix: &[u8]) -> bool {
    if [SET, EDIT, GONE].iter().any(|start| prefix.starts_with(start)) {
        return [SET_POD, SET_NODE, GONE_POD].iter().any(|own| prefix.starts_with(own));
    }
    prefix.starts_with(b"{")
}

fn parse(frame: &[u8]) -> serde_json::Result<Received> {
    let object = |prefix: &[u8]| frame.strip_prefix(prefix)?.strip_suffix(b"}}");
    if let Some(pod) = object(SET_POD) {
        return Ok(Received::OwnPod(serde_json::from_slice::<PodHead>(pod)?.metadata));
    }
    match object(SET_NODE) {
        Some(node) => Ok(Received::OwnNode(node.to_vec())),
        None => serde_json::from_slice(frame).map(Received::Message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn only_frames_about_the_node_and_its_pods_are_parsed() {
        let encode = |message: ToNode| serde_json::to_vec(&message).expect("encodes");
        let set = |resource: &str| {
            let object = json!({"metadata": {"namespace": "a", "name": "b", "uid": "c"}});
            let object = serde_json::value::to_raw_value(&object).expect("encodes");
            encode(ToNode::Set { resource: resource.into(), object })
        };
        let gone = |resource: &str| {
            let namespace = "a".into();
            let name = "b".into();
            encode(ToNode::Gone { resource: resource.into(), namespace, name })
        };
        let cases = [
            (set("services"), "skipped"),
            (vec![1; 3 * READ_BYTES], "skipped"),
            (set("pods"), "pod"),
            (gone("routes"), "skipped"),
            (set("nodes"), "node"),
            (gone("pods"), "message"),
            (encode(ToNode::Pong { sent: 1 }), "message"),
        ];
        let mut stream = Vec::new();
        for (frame, _) in &cases {
            stream.extend((frame.len() as u32).to_be_bytes());
            stream.extend(frame);
        }

        let mut reader = FrameReader::new(&stream[..]);
        for (frame, expected) in cases {
            let (received, bytes) = reader.next().await.expect("a frame");
            let found = match received {
                Received::OwnNode(_) => "node",
                Received::OwnPod(_) => "pod",
                Received::Message(_) => "message",
                Received::Skipped => "skipped",
            };
            assert_eq!((found, bytes), (expected, HEAD_BYTES + frame.len()));
        }
        assert!(reader.next().await.is_err());
    }
}
