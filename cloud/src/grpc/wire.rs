//! The messages and the status of a unary call (gRPC: `PROTOCOL-HTTP2.md`).
//!
//! tonic is not used: it panics on a malformed `grpc-status-details-bin`, and reports a proxy's
//! HTTP status with the codes that promise that a call had no effect.
use crate::limits::{CLOUD_GRPC_BYTES_MAX, CLOUD_STATUS_CHARS_MAX};
use crate::provider::CloudError;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Collected, Limited};
use hyper::HeaderMap;
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use prost::Message;

pub(super) const MEDIA_TYPE: &str = "application/grpc";
const STATUS: &str = "grpc-status";
const MESSAGE: &str = "grpc-message";

const OK: u16 = 0;
const INVALID_ARGUMENT: u16 = 3;
const PERMISSION_DENIED: u16 = 7;
const RESOURCE_EXHAUSTED: u16 = 8;
const FAILED_PRECONDITION: u16 = 9;
const UNIMPLEMENTED: u16 = 12;
const INTERNAL: u16 = 13;

/// Returns a body: the flag for no compression, the length, and the message.
pub(super) fn encode(message: &impl Message) -> Bytes {
    let message = message.encode_to_vec();
    let length = u32::try_from(message.len()).expect("a message is smaller than 4 GiB");
    [&[0], &length.to_be_bytes()[..], &message].concat().into()
}

/// Reads a body with its trailers.
pub(super) async fn read(body: Incoming) -> Result<Collected<Bytes>, CloudError> {
    let read = Limited::new(body, CLOUD_GRPC_BYTES_MAX).collect().await;
    read.map_err(|error| failed("cannot read the message", &*error))
}

/// Decodes a body, which must be exactly one message.
pub(super) fn decode<M: Message + Default>(body: &[u8]) -> Result<M, CloudError> {
    let malformed = || CloudError::Failed("the body is not one uncompressed gRPC message".into());
    let body = body.strip_prefix(&[0]).ok_or_else(malformed)?;
    let (length, message) = body.split_first_chunk().ok_or_else(malformed)?;
    if u32::try_from(message.len()) != Ok(u32::from_be_bytes(*length)) {
        return Err(malformed());
    }
    M::decode(message).map_err(|error| failed("malformed message", &error))
}

/// Returns the trailers that report `error`, or success.
pub(super) fn trailers(error: Option<&CloudError>) -> HeaderMap {
    let (code, message) = match error {
        None => (OK, ""),
        Some(CloudError::Throttled(message)) => (RESOURCE_EXHAUSTED, message.as_str()),
        Some(CloudError::Refused(message)) => (FAILED_PRECONDITION, message.as_str()),
        Some(CloudError::Failed(message)) => (INTERNAL, message.as_str()),
    };
    let message = utf8_percent_encode(&shortened(message), NON_ALPHANUMERIC).to_string();

    let mut trailers = HeaderMap::new();
    trailers.insert(STATUS, code.into());
    trailers.insert(MESSAGE, message.parse().expect("an encoded text is a valid header"));
    trailers
}

/// Returns the result that `trailers` report.
pub(super) fn status(trailers: &HeaderMap) -> Result<(), CloudError> {
    let code = trailers.get(STATUS).and_then(|code| code.to_str().ok()?.parse().ok());
    let code = code.ok_or_else(|| CloudError::Failed("the reply has no gRPC status".into()))?;
    let message = match trailers.get(MESSAGE).filter(|message| !message.is_empty()) {
        Some(message) => shortened(&percent_decode(message.as_bytes()).decode_utf8_lossy()),
        None => format!("gRPC status {code}"),
    };
    match code {
        OK => Ok(()),
        RESOURCE_EXHAUSTED => Err(CloudError::Throttled(message)),
        INVALID_ARGUMENT | PERMISSION_DENIED | FAILED_PRECONDITION | UNIMPLEMENTED => {
            Err(CloudError::Refused(message))
        }
        _ => Err(CloudError::Failed(message)),
    }
}

/// Describes a failure by its innermost cause.
pub(super) fn failed(what: &str, error: &dyn std::error::Error) -> CloudError {
    let cause = std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error);
    CloudError::Failed(shortened(&format!("{what}: {cause}")))
}

fn shortened(text: &str) -> String {
    text.chars().take(CLOUD_STATUS_CHARS_MAX).collect()
}
