//! Runs a request with large objects on a worker thread, and charges their memory to its client.
use super::dispatch::dispatch;
use crate::authorization::permit::Permit;
use crate::http::request::Response;
use crate::limits::{DECODED_BYTES_PER_QUEUE, INLINE_DECODED_BYTES_MAX};
use crate::request::handler::{Handler, Verb};
use crate::resource::ResourceRequest;
use api::status::Status;
use futures::FutureExt as _;
use model::json::memory;
use model::limits::{DECODED_DOCUMENT_BYTES_MAX, OBJECT_BYTES_MAX};
use tracing::Instrument as _;

/// The usual memory for a byte that was not examined.
const UNEXAMINED_BYTES: usize = 16;
/// Even a body of nothing but maps is small up to this size.
const SMALL_BODY_BYTES: usize = 4 * 1024;

/// Estimates the memory of the request's decoded objects. `None` if they are small.
pub(crate) fn decoded_bytes(request: &ResourceRequest, handler: Handler) -> Option<usize> {
    let stored = match (handler.verb(), &*request.target.name) {
        _ if !handler.uses_body() => return None,
        (Verb::Patch, _) if may_copy(&request.http.body) => return Some(DECODED_BYTES_PER_QUEUE),
        // These do not name their objects.
        (Verb::DeleteCollection, _) => OBJECT_BYTES_MAX,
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
        // A body above the limit is refused before it is decoded.
        bytes = bytes.max(estimate(body).min(DECODED_DOCUMENT_BYTES_MAX));
    }
    (bytes > INLINE_DECODED_BYTES_MAX).then_some(bytes)
}

/// The memory of a decoded body.
fn estimate(body: &[u8]) -> usize {
    if matches!(body.trim_ascii_start().first(), Some(b'{' | b'[')) {
        return memory::estimate(body);
    }
    // Only their decoders know the structure of YAML and protobuf. So a body that needs a worker
    // thread anyway counts as the worst case.
    let usual = body.len() * UNEXAMINED_BYTES;
    if usual > INLINE_DECODED_BYTES_MAX { body.len() * memory::EXPANSION_MAX } else { usual }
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
    permit: Permit,
    bytes: usize,
) -> Result<Response, Status> {
    let state = request.state.clone();
    let holder = request.holder.clone();
    let acquiring = state.workers.decoded_bytes.acquire(&holder, bytes).map(Ok);
    let memory = request.seat.receive(std::pin::pin!(acquiring)).await?;
    let serving = async move {
        let _memory = memory;
        dispatch(request, permit).await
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
