//! Encodes an AdmissionReview and checks the webhook's answer, in the versions v1 and v1beta1
//! (Kubernetes' `webhook/request/admissionreview.go`).
use crate::extension::client::CallError;
use crate::extension::webhook_client::PostError;
use crate::limits::{ADMISSION_REMARKS_MAX, WEBHOOK_MESSAGE_BYTES_MAX};
use api::admission::attributes::Attributes;
use api::format::base64;
use api::status::{Cause, CauseReason, Reason, Status};
use bytes::Bytes;
use model::object::Uid;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

const V1: &str = "admission.k8s.io/v1";
const V1BETA1: &str = "admission.k8s.io/v1beta1";
const KIND: &str = "AdmissionReview";
pub(crate) const JSON_PATCH: &str = "JSONPatch";

/// The reasons of a Status and of its causes that clients know. A webhook's other reasons are
/// dropped.
const REASONS: &str = "AlreadyExists BadRequest Conflict Expired Forbidden Gone InternalError \
    Invalid MethodNotAllowed NotAcceptable NotFound RequestEntityTooLarge ServerTimeout \
    ServiceUnavailable Timeout TooManyRequests Unauthorized UnsupportedMediaType \
    FieldValueDuplicate FieldValueForbidden FieldValueInvalid FieldValueNotFound \
    FieldValueNotSupported FieldValueRequired FieldValueTooLong FieldValueTooMany \
    FieldValueTypeInvalid";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Mutating,
    Validating,
}

/// One question to one webhook.
pub(crate) struct Review {
    api_version: &'static str,
    uid: String,
}

/// The checked `response` of an AdmissionReview.
pub(crate) struct Answer {
    /// A list of JSON Patch operations that is not empty.
    pub patch: Option<Value>,
    pub denial: Option<Status>,
    pub warnings: Vec<String>,
    pub annotations: BTreeMap<String, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Sent<'a> {
    kind: &'static str,
    api_version: &'static str,
    request: SentRequest<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SentRequest<'a> {
    uid: &'a str,
    #[serde(flatten)]
    attributes: Value,
    object: &'a Value,
    old_object: &'a Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Received {
    kind: Option<String>,
    api_version: Option<String>,
    response: Option<ReceivedResponse>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ReceivedResponse {
    uid: Option<String>,
    allowed: Option<bool>,
    status: Option<Value>,
    patch: Option<GoBytes>,
    patch_type: Option<String>,
    warnings: Option<Vec<String>>,
    audit_annotations: Option<BTreeMap<String, String>>,
}

/// Go decodes a `[]byte` from both forms, and some libraries send the second.
#[derive(Deserialize)]
#[serde(untagged)]
enum GoBytes {
    Base64(String),
    Numbers(Vec<u8>),
}

/// Why a webhook has given no usable answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReviewError {
    #[error("could not get REST client: {0}")]
    Client(#[source] Arc<CallError>),
    #[error("webhook does not accept known AdmissionReview versions (v1, v1beta1)")]
    Versions,
    #[error("{}", PostError::Overloaded)]
    Overloaded,
    #[error("failed to call webhook: {0}")]
    Post(#[from] PostError),
    #[error("received invalid webhook response: {0}")]
    Json(#[source] serde_json::Error),
    /// The response breaks a rule, which the text names.
    #[error("received invalid webhook response: {0}")]
    Invalid(String),
    #[error("received undecodable patch in webhook response: {0}")]
    Patch(#[source] serde_json::Error),
}

impl Review {
    /// Uses the first of the webhook's `versions` that is known.
    pub(crate) fn new(versions: &[String]) -> Result<Self, ReviewError> {
        let known = versions.iter().find_map(|version| match version.as_str() {
            "v1" => Some(V1),
            "v1beta1" => Some(V1BETA1),
            _ => None,
        });
        let api_version = known.ok_or(ReviewError::Versions)?;
        Ok(Self { api_version, uid: Uid(rt::unique()).to_string() })
    }

    pub(crate) fn encode(&self, attributes: &Attributes) -> Bytes {
        let request = SentRequest {
            uid: &self.uid,
            attributes: attributes.request(),
            object: &attributes.object,
            old_object: &attributes.old_object,
        };
        let sent = Sent { kind: KIND, api_version: self.api_version, request };
        serde_json::to_vec(&sent).expect("all keys are strings").into()
    }

    /// Decodes the answer of the webhook `name`. The error says why it is not valid.
    pub(crate) fn decode(
        &self,
        body: &[u8],
        name: &str,
        phase: Phase,
    ) -> Result<Answer, ReviewError> {
        let invalid = |reason: &str| ReviewError::Invalid(reason.into());
        let received: Received = serde_json::from_slice(body).map_err(ReviewError::Json)?;
        let mut response =
            received.response.ok_or_else(|| invalid("webhook response was absent"))?;
        let patch = match response.patch.take() {
            None => Vec::new(),
            Some(GoBytes::Numbers(bytes)) => bytes,
            Some(GoBytes::Base64(text)) => {
                base64::decode(&text).ok_or_else(|| invalid("response.patch is not base64"))?
            }
        };
        // Kubernetes checks nothing of this in v1beta1.
        if self.api_version == V1 {
            self.check_uid(&response)?;
            check_type(received.api_version, received.kind)?;
            check_patch_type(&patch, response.patch_type.as_deref(), phase)?;
        }

        let allowed = response.allowed == Some(true);
        let has_patch = allowed && phase == Phase::Mutating && !patch.is_empty();
        Ok(Answer {
            patch: if has_patch { decode_patch(&patch)? } else { None },
            denial: (!allowed).then(|| denial(name, &response.status.unwrap_or_default())),
            warnings: response.warnings.unwrap_or_default(),
            annotations: response.audit_annotations.unwrap_or_default(),
        })
    }

    fn check_uid(&self, response: &ReceivedResponse) -> Result<(), ReviewError> {
        match response.uid.as_deref().unwrap_or_default() {
            uid if uid == self.uid => Ok(()),
            uid => Err(ReviewError::Invalid(format!(
                "expected response.uid={:?}, got {uid:?}",
                self.uid
            ))),
        }
    }
}

/// Cuts a text that a webhook chose.
pub(crate) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(WEBHOOK_MESSAGE_BYTES_MAX)]
}

fn check_type(api_version: Option<String>, kind: Option<String>) -> Result<(), ReviewError> {
    let api_version = api_version.unwrap_or_default();
    let kind = kind.unwrap_or_default();
    if api_version == V1 && kind == KIND {
        return Ok(());
    }
    let slash = if api_version.contains('/') { "" } else { "/" };
    Err(ReviewError::Invalid(format!(
        "expected webhook response of {V1}, Kind={KIND}, got {slash}{api_version}, Kind={kind}"
    )))
}

fn check_patch_type(
    patch: &[u8],
    patch_type: Option<&str>,
    phase: Phase,
) -> Result<(), ReviewError> {
    Err(ReviewError::Invalid(match (phase, patch.is_empty(), patch_type) {
        (_, true, None) | (Phase::Mutating, false, Some(JSON_PATCH)) => return Ok(()),
        (Phase::Validating, false, _) => "validating webhook may not return response.patch".into(),
        (Phase::Validating, ..) => "validating webhook may not return response.patchType".into(),
        (_, false, None) => "webhook returned response.patch but not response.patchType".into(),
        (_, true, Some(_)) => "webhook returned response.patchType but not response.patch".into(),
        (_, _, Some(other)) => format!("webhook returned invalid response.patchType of {other:?}"),
    }))
}

fn decode_patch(patch: &[u8]) -> Result<Option<Value>, ReviewError> {
    let operations: Option<Vec<serde_json::Map<String, Value>>> =
        model::json::memory::parse(patch).map_err(ReviewError::Patch)?;
    Ok(operations.filter(|list| !list.is_empty()).map(Value::from))
}

/// The error for the client, from the `status` of a response that does not allow the request.
fn denial(name: &str, status: &Value) -> Status {
    let text = |value: &Value| shortened(value.as_str().unwrap_or_default()).to_owned();
    let denied = format!("admission webhook {name:?} denied the request");
    let explanations = [text(&status["message"]), text(&status["reason"])];
    let message = match explanations.iter().find(|text| !text.is_empty()) {
        Some(explanation) => format!("{denied}: {explanation}"),
        None => format!("{denied} without explanation"),
    };
    let code = status["code"].as_u64().and_then(|code| u16::try_from(code).ok());
    let code = code.filter(|code| (400..600).contains(code)).unwrap_or(400);

    let details = &status["details"];
    let reason = Reason::from_text(known_reason(&status["reason"]));
    let mut denial = Status::new(code, reason, message).about(
        &text(&details["group"]),
        &text(&details["kind"]),
        &text(&details["name"]),
    );
    let causes = details["causes"].as_array().into_iter().flatten().map(|cause| Cause {
        reason: CauseReason::from_text(known_reason(&cause["reason"])),
        message: text(&cause["message"]),
        field: text(&cause["field"]),
    });
    denial.causes = causes.take(ADMISSION_REMARKS_MAX).collect();
    let retry = details["retryAfterSeconds"].as_u64().and_then(|seconds| seconds.try_into().ok());
    denial.retry_after_seconds = retry.unwrap_or_default();
    denial
}

/// Returns the text of `reason` if it is in `REASONS`, and otherwise an empty text.
fn known_reason(reason: &Value) -> &'static str {
    REASONS.split(' ').find(|known| reason == known).unwrap_or_default()
}
