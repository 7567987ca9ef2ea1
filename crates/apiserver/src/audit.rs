//! Audit logging (audit.k8s.io/v1): sends a JSON line to the sink for each request that the policy selects.
//!
//! The Raft log already records writes; this adds reads and exec sessions. A full sink either delays new requests or
//! drops events and counts them.
mod event;
pub mod sink;

use crate::encoding::negotiation;
use crate::http::request::{Content, Pieces, Response, Upgrade};
use crate::limits::AUDIT_OBJECT_BYTES_MAX;
use crate::request::context::RequestContext;
use crate::state::ServerState;
use api::audit::{Level, Stage};
use bytes::Bytes;
use event::Event;
use futures::StreamExt;
use hyper::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

/// A successful response up to this size is checked for being a Status.
const STATUS_BYTES_MAX: usize = 4_096;
/// Marks an event whose objects were too large, as Kubernetes' truncating backend does.
const TRUNCATED: &str = "audit.k8s.io/truncated";

/// Emits the RequestReceived event.
pub fn received(room: &ServerState, trail: &RequestContext) {
    emit(room, trail, Stage::RequestReceived, 0, None);
}

/// Waits until the sink has capacity, if the request is audited.
pub async fn held(room: &ServerState, trail: &RequestContext) {
    let sink = room.parts.audit.as_ref().filter(|_| remembered(room, trail)).map(|audit| &audit.sink);
    if let Some(waiting) = sink.and_then(|sink| sink.room()) {
        waiting.await;
    }
}

/// Whether the policy logs any stage of the request.
fn remembered(room: &ServerState, trail: &RequestContext) -> bool {
    let stages = [Stage::RequestReceived, Stage::ResponseStarted, Stage::ResponseComplete];
    let policy = room.parts.audit.as_ref().map(|audit| &audit.policy);
    policy.is_some_and(|policy| stages.iter().any(|stage| policy.level(&trail.facts(), *stage) != Level::None))
}

/// Emits ResponseComplete. For a streaming response, emits ResponseStarted now and ResponseComplete when the stream
/// ends.
#[must_use]
pub fn answered(room: &Arc<ServerState>, trail: RequestContext, mut response: Response) -> Response {
    if !remembered(room, &trail) {
        return response;
    }
    let code = response.code.as_u16();
    response.content = match response.content {
        Content::Whole(bytes) => {
            let media = response.headers.get(CONTENT_TYPE).and_then(|media| media.to_str().ok()).unwrap_or_default();
            emit(room, &trail, Stage::ResponseComplete, code, Some((media, &bytes)));
            Content::Whole(bytes)
        }
        Content::Pieces(pieces) => {
            emit(room, &trail, Stage::ResponseStarted, code, None);
            let end = End { room: room.clone(), trail, code };
            let told: Pieces = Box::pin(pieces.map(move |piece| {
                let _ = &end;
                piece
            }));
            Content::Pieces(told)
        }
        Content::Upgrade(run) => {
            emit(room, &trail, Stage::ResponseStarted, code, None);
            let end = End { room: room.clone(), trail, code };
            let told: Upgrade = Box::new(move |stream| {
                Box::pin(async move {
                    run(stream).await;
                    drop(end);
                })
            });
            Content::Upgrade(told)
        }
    };
    response
}

/// Emits the Panic event.
pub fn panicked(room: &ServerState, trail: &RequestContext) {
    emit(room, trail, Stage::Panic, 500, None);
}

/// Emits ResponseComplete when a streaming response is dropped.
struct End {
    room: Arc<ServerState>,
    trail: RequestContext,
    code: u16,
}

impl Drop for End {
    fn drop(&mut self) {
        emit(&self.room, &self.trail, Stage::ResponseComplete, self.code, None);
    }
}

fn emit(room: &ServerState, trail: &RequestContext, stage: Stage, code: u16, answer: Option<(&str, &Bytes)>) {
    let Some(audit) = &room.parts.audit else { return };
    let level = audit.policy.level(&trail.facts(), stage);
    if level == Level::None {
        return;
    }
    let mut event = Event::new(trail, stage, level, code);
    if stage != Stage::RequestReceived {
        complete(&mut event, trail);
    }
    if let Some((media, bytes)) = answer {
        said(&mut event, code, media, bytes);
    }
    if level >= Level::Request && stage != Stage::RequestReceived {
        event.request_object = object(&mut event, trail.content_type(), &trail.body);
    }
    if let (Level::RequestResponse, Some((media, bytes))) = (level, answer) {
        event.response_object = object(&mut event, Some(media), bytes);
    }
    room.metrics.audited(audit.sink.take(event.line()));
}

/// Fills the fields of `objectRef` that the URL lacks (name, uid, resource version) from the request body.
fn complete(event: &mut Event<'_>, trail: &RequestContext) {
    let writes = matches!(trail.verb, "create" | "update");
    // The body of an unauthorized request was never read.
    let Some(reference) = event.object_ref.as_mut().filter(|_| writes && trail.rule.is_some()) else { return };
    let Some(named) = named(trail) else { return };
    let parts = [
        (&mut reference.namespace, named.namespace),
        (&mut reference.name, named.name),
        (&mut reference.uid, named.uid),
        (&mut reference.resource_version, named.resource_version),
    ];
    for (known, told) in parts.into_iter().filter(|(known, _)| known.is_empty()) {
        *known = told.unwrap_or_default().into();
    }
}

/// The metadata fields that identify an object.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Named {
    namespace: Option<String>,
    name: Option<String>,
    uid: Option<String>,
    resource_version: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    metadata: Named,
}

/// Decodes only the metadata of a JSON body. Other formats are decoded completely.
fn named(trail: &RequestContext) -> Option<Named> {
    if let (negotiation::Body::Json, true) = (form(trail.content_type()), trail.body.len() <= AUDIT_OBJECT_BYTES_MAX)
        && let Ok(found) = serde_json::from_slice::<Metadata>(&trail.body)
    {
        return Some(found.metadata);
    }
    let object = decoded(trail.content_type(), &trail.body)?;
    let text = |member: &str| object["metadata"][member].as_str().map(str::to_owned);
    Some(Named {
        namespace: text("namespace"),
        name: text("name"),
        uid: text("uid"),
        resource_version: text("resourceVersion"),
    })
}

/// Copies a Status response into the event, at every audit level.
fn said(event: &mut Event<'_>, code: u16, media: &str, bytes: &Bytes) {
    let mark: &[u8] = b"Status";
    if code < 400 && (bytes.len() > STATUS_BYTES_MAX || !bytes.windows(mark.len()).any(|window| window == mark)) {
        return;
    }
    let Some(mut answer) = decoded(Some(media), bytes) else { return };
    if answer["kind"] != "Status" || answer["apiVersion"] != "v1" {
        return;
    }
    let Some(response) = &mut event.response_status else { return };
    for member in ["status", "message", "reason", "details"] {
        let told = answer[member].take();
        if !told.is_null() {
            response.said.insert(member, told);
        }
    }
}

/// Decodes a body for the event. A body that is too large is omitted and the event is marked as truncated.
fn object(event: &mut Event<'_>, media: Option<&str>, bytes: &Bytes) -> Option<Value> {
    if bytes.len() > AUDIT_OBJECT_BYTES_MAX {
        event.annotations.insert(TRUNCATED, "true");
    }
    decoded(media, bytes)
}

/// Returns `None` for a body that is empty, too large or invalid.
fn decoded(media: Option<&str>, bytes: &Bytes) -> Option<Value> {
    if bytes.is_empty() || bytes.len() > AUDIT_OBJECT_BYTES_MAX {
        return None;
    }
    crate::encoding::decode::value(form(media), bytes).ok()
}

/// Unlike content negotiation, this also accepts the media types of patches.
fn form(media: Option<&str>) -> negotiation::Body {
    match negotiation::media(media) {
        "application/vnd.kubernetes.protobuf" => negotiation::Body::Protobuf,
        media if media.ends_with("yaml") => negotiation::Body::Yaml,
        _ => negotiation::Body::Json,
    }
}
