//! Runs a request with large objects on a worker thread, and charges their memory to its client.
use super::dispatch::dispatch;
use crate::http::request::Response;
use crate::limits::{DECODED_BYTES_PER_QUEUE, INLINE_DECODED_BYTES_MAX};
use crate::request::resource::ResourceRequest;
use api::status::Status;
use futures::FutureExt as _;
use model::limits::OBJECT_BYTES_MAX;
use tracing::Instrument as _;

/// The memory of a decoded map, of another value, and of a byte that was not examined.
const MAP_BYTES: usize = 640;
const VALUE_BYTES: usize = 64;
const UNEXAMINED_BYTES: usize = 16;
/// Even a body of nothing but maps is small up to this size.
const SMALL_BODY_BYTES: usize = 4 * 1024;

/// Estimates the memory of the request's decoded objects. `None` if they are small.
pub(crate) fn decoded_bytes(request: &ResourceRequest, verb: &str) -> Option<usize> {
    let stored = match (verb, &*request.target.name) {
        ("get" | "list", _) => return None,
        ("patch", _) if may_copy(&request.http.body) => return Some(DECODED_BYTES_PER_QUEUE),
        // These do not name their objects.
        ("deletecollection", _) => OBJECT_BYTES_MAX,
        _ if &*request.kind.group == api::history::GROUP => OBJECT_BYTES_MAX,
        (_, "") => 0,
        (_, name) => {
            let view = request.state.member().view();
            let object = view.get(&request.kind.resource, &request.target.namespace, name);
            object.map_or(0, |object| object.bytes.len())
        }
    };
    let body = &request.http.body;
    let mut bytes = (stored + body.len()) * UNEXAMINED_BYTES;
    if body.len() > SMALL_BODY_BYTES {
        let count = |wanted| body.iter().filter(|byte| **byte == wanted).count();
        bytes = bytes.max(count(b'{') * MAP_BYTES + count(b',') * VALUE_BYTES);
    }
    (bytes > INLINE_DECODED_BYTES_MAX).then_some(bytes)
}

/// Whether `patch` may have the operation `copy` of JSON Patch, which can double the object.
fn may_copy(patch: &[u8]) -> bool {
    let is_sign = |text: &[u8]| matches!(text, b"copy\"" | br"\u006" | br"\u007");
    patch.trim_ascii_start().starts_with(b"[") && patch.windows(5).any(is_sign)
}

/// Waits for `bytes` of memory, and runs the handler.
///
/// # Errors
/// 429 if too many requests of this client wait, or the handler's error.
pub(crate) async fn serve(
    request: ResourceRequest,
    verb: &'static str,
    bytes: usize,
) -> Result<Response, Status> {
    let state = request.state.clone();
    let holder = request.holder.clone();
    let acquiring = state.workers.decoded_bytes.acquire(&holder, bytes).map(Ok);
    let memory = request.seat.receive(std::pin::pin!(acquiring)).await?;
    let serving = async move {
        let _memory = memory;
        dispatch(request, verb).await
    };
    state.workers.drive(&holder, serving.in_current_span().boxed()).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_recognised_in_each_spelling() {
        for (operation, copies) in
            [("copy", true), (r"\u0063opy", true), (r"cop\u0079", true), ("add", false)]
        {
            assert_eq!(may_copy(format!(r#" [{{"op": "{operation}"}}]"#).as_bytes()), copies);
        }
    }
}
