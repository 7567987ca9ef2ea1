//! Audit logging (audit.k8s.io/v1): sends a JSON line to the sink for each request that the policy
//! selects.
//!
//! The Raft log already records writes; this adds reads and exec sessions. A full sink either
//! delays new requests or drops events and counts them.
mod arguments;
mod event;

use crate::encoding::negotiation;
use crate::http::request::{Chunks, Content, Response, Upgrade};
use crate::limits::AUDIT_OBJECT_BYTES_MAX;
use crate::request::context::RequestContext;
use crate::request::info;
use crate::state::ServerState;
use api::audit::{Level, Stage};
use bytes::Bytes;
use event::AuditEvent;
use futures::StreamExt;
use hyper::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

/// Begins the annotations that contain a webhook's patch. They need the level `Request`.
pub(crate) const PATCH_ANNOTATION_PREFIX: &str = "patch.webhook.admission.k8s.io/";
/// A successful response up to this size is checked for being a Status.
const STATUS_BYTES_MAX: usize = 4_096;
/// Marks an event whose objects were too large, as Kubernetes' truncating backend does.
const TRUNCATED: &str = "audit.k8s.io/truncated";

/// Emits the RequestReceived event.
pub(crate) fn request_received(state: &ServerState, context: &RequestContext) {
    if !context.is_repeated {
        emit(state, context, Stage::RequestReceived, 0, None);
    }
}

/// Waits until the sink has capacity, if the request is audited.
pub(crate) async fn wait_for_sink(state: &ServerState, context: &RequestContext) {
    let sink =
        state.config.audit.as_ref().filter(|_| is_audited(state, context)).map(|audit| &audit.sink);
    if let Some(waiting) = sink.and_then(|sink| sink.wait_for_capacity()) {
        waiting.await;
    }
}

/// Whether the policy logs any stage of the request.
fn is_audited(state: &ServerState, context: &RequestContext) -> bool {
    let stages = [Stage::RequestReceived, Stage::ResponseStarted, Stage::ResponseComplete];
    let policy = state.config.audit.as_ref().map(|audit| &audit.policy);
    policy.is_some_and(|policy| {
        stages.iter().any(|stage| policy.level(&context.facts(), *stage) != Level::None)
    })
}

/// Emits ResponseComplete. For a streaming response, emits ResponseStarted now and ResponseComplete
/// when the stream ends.
#[must_use]
pub(crate) fn record_response(
    state: &Arc<ServerState>,
    context: RequestContext,
    mut response: Response,
) -> Response {
    if !is_audited(state, &context) {
        return response;
    }
    let code = response.code.as_u16();
    response.content = match response.content {
        Content::Whole(bytes) => {
            let media = response
                .headers
                .get(CONTENT_TYPE)
                .and_then(|media| media.to_str().ok())
                .unwrap_or_default();
            emit(state, &context, Stage::ResponseComplete, code, Some((media, &bytes)));
            Content::Whole(bytes)
        }
        Content::Chunks(chunks) => {
            emit(state, &context, Stage::ResponseStarted, code, None);
            let end = CompletionGuard { state: state.clone(), context, code };
            let wrapped: Chunks = Box::pin(chunks.map(move |chunk| {
                let _ = &end;
                chunk
            }));
            Content::Chunks(wrapped)
        }
        Content::Relayed(chunks) => {
            emit(state, &context, Stage::ResponseStarted, code, None);
            let end = CompletionGuard { state: state.clone(), context, code };
            Content::Relayed(Box::pin(chunks.inspect(move |_| {
                let _held_until_the_end = &end;
            })))
        }
        Content::Upgrade(run) => {
            emit(state, &context, Stage::ResponseStarted, code, None);
            let end = CompletionGuard { state: state.clone(), context, code };
            let wrapped: Upgrade = Box::new(move |stream| {
                Box::pin(async move {
                    run(stream).await;
                    drop(end);
                })
            });
            Content::Upgrade(wrapped)
        }
    };
    response
}

/// Emits ResponseComplete for one object of a transaction, as if it had been a request.
pub(crate) fn record_part(state: &ServerState, context: &RequestContext, code: u16) {
    emit(state, context, Stage::ResponseComplete, code, None);
}

/// Emits the Panic event.
pub(crate) fn record_panic(state: &ServerState, context: &RequestContext) {
    emit(state, context, Stage::Panic, 500, None);
}

/// Emits ResponseComplete when a streaming response is dropped.
struct CompletionGuard {
    state: Arc<ServerState>,
    context: RequestContext,
    code: u16,
}

impl Drop for CompletionGuard {
    fn drop(&mut self) {
        emit(&self.state, &self.context, Stage::ResponseComplete, self.code, None);
    }
}

fn emit(
    state: &ServerState,
    context: &RequestContext,
    stage: Stage,
    code: u16,
    response_body: Option<(&str, &Bytes)>,
) {
    let Some(audit) = &state.config.audit else { return };
    let level = audit.policy.level(&context.facts(), stage);
    if level == Level::None {
        return;
    }
    // The bodies of a request about Secrets have their values, and the file is not encrypted.
    let is_secret = context.target.as_ref().is_some_and(|target| {
        let may_contain_secrets = target.group == api::history::GROUP && context.verb == "create";
        may_contain_secrets
            || target.group.is_empty() && crate::encryption::applies_to(&target.resource)
    });
    let is_yaml_call = context.target.is_none() && context.uri().contains(info::YAML_PREFIX);
    let level = if is_secret || is_yaml_call { Level::Metadata } else { level };
    let annotations = context.admission.annotations();
    let mut event = AuditEvent::new(context, stage, level, code);
    // A rule gets the whole URL, as in Kubernetes. Without one, nobody has asked for arguments.
    if audit.policy.level_by_rules(&context.facts(), stage) == Level::None {
        event.request_uri = arguments::redact(context.uri()).into();
    }
    for (key, value) in &annotations {
        if level >= Level::Request || !key.starts_with(PATCH_ANNOTATION_PREFIX) {
            event.annotations.entry(key).or_insert(value);
        }
    }
    if stage != Stage::RequestReceived {
        complete_object_ref(&mut event, context);
    }
    if let Some((media, bytes)) = response_body {
        copy_status(&mut event, code, media, bytes);
    }
    if let Some(status) = event.response_status.as_mut()
        && is_secret
    {
        // The error about an invalid patch quotes the whole object.
        status.status_fields.retain(|field, _| matches!(*field, "status" | "reason"));
    }
    if level >= Level::Request && stage != Stage::RequestReceived {
        event.request_object = object(&mut event, context.content_type(), &context.body);
    }
    if let (Level::RequestResponse, Some((media, bytes))) = (level, response_body) {
        event.response_object = object(&mut event, Some(media), bytes);
    }
    state.metrics.count_audit_event(audit.sink.take(event.line()));
}

/// Fills the fields of `objectRef` that the URL lacks (name, uid, resource version) from the
/// request body.
fn complete_object_ref(event: &mut AuditEvent<'_>, context: &RequestContext) {
    let writes = matches!(context.verb, "create" | "update");
    // The body of an unauthorized request was never read.
    let Some(reference) = event.object_ref.as_mut().filter(|_| writes && context.rule.is_some())
    else {
        return;
    };
    let Some(named) = body_identity(context) else { return };
    let parts = [
        (&mut reference.namespace, named.namespace),
        (&mut reference.name, named.name),
        (&mut reference.uid, named.uid),
        (&mut reference.resource_version, named.resource_version),
    ];
    for (known, value) in parts.into_iter().filter(|(known, _)| known.is_empty()) {
        *known = value.unwrap_or_default().into();
    }
}

/// The metadata fields that identify an object.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ObjectIdentity {
    namespace: Option<String>,
    name: Option<String>,
    uid: Option<String>,
    resource_version: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    metadata: ObjectIdentity,
}

/// Decodes only the metadata of a JSON body. Other formats are decoded completely.
fn body_identity(context: &RequestContext) -> Option<ObjectIdentity> {
    if let (negotiation::BodyFormat::Json, true) =
        (body_format(context.content_type()), context.body.len() <= AUDIT_OBJECT_BYTES_MAX)
        && let Ok(found) = serde_json::from_slice::<Metadata>(&context.body)
    {
        return Some(found.metadata);
    }
    let object = decode_body(context.content_type(), &context.body)?;
    let text = |field: &str| object["metadata"][field].as_str().map(str::to_owned);
    Some(ObjectIdentity {
        namespace: text("namespace"),
        name: text("name"),
        uid: text("uid"),
        resource_version: text("resourceVersion"),
    })
}

/// Copies a Status response into the event, at every audit level.
fn copy_status(event: &mut AuditEvent<'_>, code: u16, media: &str, bytes: &Bytes) {
    let mark: &[u8] = b"Status";
    if code < 400
        && (bytes.len() > STATUS_BYTES_MAX
            || !bytes.windows(mark.len()).any(|window| window == mark))
    {
        return;
    }
    let Some(mut response_body) = decode_body(Some(media), bytes) else { return };
    if response_body["kind"] != "Status" || response_body["apiVersion"] != "v1" {
        return;
    }
    let Some(response) = &mut event.response_status else { return };
    for field in ["status", "message", "reason", "details"] {
        let value = response_body[field].take();
        if !value.is_null() {
            response.status_fields.insert(field, value);
        }
    }
}

/// Decodes a body for the event. A body that is too large is omitted and the event is marked as
/// truncated.
fn object(event: &mut AuditEvent<'_>, media: Option<&str>, bytes: &Bytes) -> Option<Value> {
    if bytes.len() > AUDIT_OBJECT_BYTES_MAX {
        event.annotations.insert(TRUNCATED, "true");
    }
    decode_body(media, bytes)
}

/// Returns `None` for a body that is empty, too large or invalid.
fn decode_body(media: Option<&str>, bytes: &Bytes) -> Option<Value> {
    if bytes.is_empty() || bytes.len() > AUDIT_OBJECT_BYTES_MAX {
        return None;
    }
    crate::resource::decode::value(body_format(media), bytes).ok()
}

/// Unlike content negotiation, this also accepts the media types of patches.
fn body_format(media: Option<&str>) -> negotiation::BodyFormat {
    match negotiation::media(media) {
        "application/vnd.kubernetes.protobuf" => negotiation::BodyFormat::Protobuf,
        media if media.ends_with("yaml") => negotiation::BodyFormat::Yaml,
        _ => negotiation::BodyFormat::Json,
    }
}
