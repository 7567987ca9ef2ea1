//! The audit event (audit.k8s.io/v1), serialized directly from the request context.
use crate::http::request::agent;
use crate::request::context::RequestContext;
use api::audit::{Level, Stage};
use api::user::UserInfo;
use bytes::Bytes;
use model::revision::Millis;
use serde::{Serialize, Serializer};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Annotations that record the authorization result.
const DECISION: &str = "authorization.k8s.io/decision";
const REASON: &str = "authorization.k8s.io/reason";

/// One line of the audit log.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AuditEvent<'a> {
    kind: &'static str,
    api_version: &'static str,
    level: &'static str,
    #[serde(rename = "auditID")]
    audit_id: &'a str,
    stage: &'static str,
    #[serde(rename = "requestURI")]
    pub(super) request_uri: Cow<'a, str>,
    verb: &'a str,
    user: AuditUser<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    impersonated_user: Option<AuditUser<'a>>,
    #[serde(rename = "sourceIPs", skip_serializing_if = "Option::is_none")]
    source_ips: Option<[IpAddr; 1]>,
    user_agent: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) object_ref: Option<ObjectReference<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) response_status: Option<ResponseStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) request_object: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) response_object: Option<Value>,
    request_received_timestamp: String,
    stage_timestamp: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) annotations: BTreeMap<&'a str, &'a str>,
}

/// The requested object. Empty fields are omitted.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ObjectReference<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    resource: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) namespace: Cow<'a, str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) name: Cow<'a, str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) uid: Cow<'a, str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    api_group: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    api_version: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) resource_version: Cow<'a, str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    subresource: &'a str,
}

/// The HTTP status code, and the other fields if the response is a Status.
#[derive(Serialize)]
pub(super) struct ResponseStatus {
    metadata: Empty,
    code: u16,
    #[serde(flatten)]
    pub(super) status_fields: BTreeMap<&'static str, Value>,
}

#[derive(Serialize)]
struct Empty {}

/// Serializes as Kubernetes' `UserInfo`; as `{}` for an unauthenticated request.
struct AuditUser<'a>(Option<&'a UserInfo>);

impl Serialize for AuditUser<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeMap as _;
        let mut map = serializer.serialize_map(None)?;
        let Some(user) = self.0 else { return map.end() };
        map.serialize_entry("username", &user.name)?;
        if !user.uid.is_empty() {
            map.serialize_entry("uid", &user.uid)?;
        }
        map.serialize_entry("groups", &user.groups)?;
        if !user.extra.is_empty() {
            map.serialize_entry("extra", &user.extra)?;
        }
        map.end()
    }
}

impl<'a> AuditEvent<'a> {
    /// Fills all fields except the request and response objects and the Status details.
    pub(super) fn new(context: &'a RequestContext, stage: Stage, level: Level, code: u16) -> Self {
        let ended = stage != Stage::RequestReceived;
        Self {
            kind: "Event",
            api_version: "audit.k8s.io/v1",
            level: level.text(),
            audit_id: &context.audit_id,
            stage: stage.text(),
            request_uri: context.uri().into(),
            verb: context.verb,
            user: AuditUser(context.user.as_ref()),
            impersonated_user: context.impersonated.as_ref().map(|user| AuditUser(Some(user))),
            source_ips: context.from.map(|from| [from]),
            user_agent: agent(context.agent.as_ref()),
            object_ref: context.target.as_ref().map(|target| ObjectReference {
                resource: &target.resource,
                namespace: Cow::Borrowed(&target.namespace),
                name: Cow::Borrowed(&target.name),
                uid: Cow::Borrowed(""),
                api_group: &target.group,
                api_version: &target.version,
                resource_version: Cow::Borrowed(""),
                subresource: &target.subresource,
            }),
            response_status: ended.then(|| ResponseStatus {
                metadata: Empty {},
                code,
                status_fields: BTreeMap::new(),
            }),
            request_object: None,
            response_object: None,
            request_received_timestamp: Millis(context.received).rfc3339_micro(),
            stage_timestamp: rt::wall().rfc3339_micro(),
            annotations: if ended { decision(context) } else { BTreeMap::new() },
        }
    }

    /// Serializes the event as JSON with a trailing newline.
    pub(super) fn line(&self) -> Bytes {
        let mut text = Vec::with_capacity(LINE_BYTES);
        serde_json::to_writer(&mut text, self).expect("strings and JSON values always serialize");
        text.push(b'\n');
        text.into()
    }
}

/// Typical size of an event.
const LINE_BYTES: usize = 1_024;

/// The authorization annotations. A request without an allowing rule counts as forbidden.
fn decision(context: &RequestContext) -> BTreeMap<&'static str, &str> {
    let (decision, reason) =
        context.rule.as_ref().map_or(("forbid", ""), |rule| ("allow", &**rule));
    BTreeMap::from([(DECISION, decision), (REASON, reason)])
}
