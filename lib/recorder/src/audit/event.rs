//! Reads one line of an audit log (Kubernetes: `audit.k8s.io/v1`, `Event`).
use model::object::key::Key;
use model::revision::Millis;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

/// Why an audit log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error("line {line} is no audit event: {reason}")]
    Malformed { line: u64, reason: String },
    #[error("it has no audit events")]
    Empty,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Creation,
    Update,
    Deletion,
}

/// A successful request that may have changed an object.
#[derive(Clone, Debug)]
pub(super) struct WriteRequest {
    pub(super) id: String,
    /// The user whose rights were used, and the one who has acted as that user.
    pub(super) user: String,
    pub(super) impersonator: Option<String>,
    /// The product in the user agent.
    pub(super) program: String,
    pub(super) manager: String,
    pub(super) effect: Effect,
    pub(super) is_of_status: bool,
    pub(super) began: Millis,
    pub(super) ended: Millis,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    #[serde(rename = "auditID")]
    id: String,
    stage: String,
    verb: String,
    #[serde(rename = "requestURI")]
    uri: String,
    user: User,
    impersonated_user: Option<User>,
    #[serde(default)]
    user_agent: String,
    object_ref: Option<ObjectReference>,
    response_status: Option<ResponseStatus>,
    request_received_timestamp: String,
    stage_timestamp: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct User {
    username: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ObjectReference {
    api_group: String,
    resource: String,
    subresource: String,
    namespace: String,
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ResponseStatus {
    code: u16,
}

impl WriteRequest {
    pub(super) fn has_user_of(&self, other: &Self) -> bool {
        self.user == other.user && self.impersonator == other.impersonator
    }
}

/// Returns the write that an event describes, or `None` if it describes none.
pub(super) fn parse(line: &[u8]) -> Result<Option<(Key, WriteRequest)>, String> {
    let event: Event = serde_json::from_slice(line).map_err(|error| {
        let text = error.to_string();
        text.split(" at line ").next().unwrap_or_default().to_owned()
    })?;
    let time = |text: &str| Millis::parse(text).ok_or("its time is invalid");
    let began = time(&event.request_received_timestamp)?;
    let ended = time(&event.stage_timestamp)?;
    let (Some(effect), Some(object)) = (event.effect(), &event.object_ref) else { return Ok(None) };

    let program = event.user_agent.split('/').next().unwrap_or_default().to_owned();
    let (user, impersonator) = match &event.impersonated_user {
        Some(impersonated) => (&impersonated.username, Some(event.user.username.clone())),
        None => (&event.user.username, None),
    };
    let request = WriteRequest {
        id: event.id.clone(),
        user: user.clone(),
        impersonator,
        manager: event.parameter("fieldManager").unwrap_or_else(|| program.clone()),
        program,
        effect,
        is_of_status: object.subresource == "status",
        began,
        ended,
    };
    Ok((!request.user.is_empty()).then(|| (object.key(), request)))
}

impl Event {
    fn effect(&self) -> Option<Effect> {
        let code = self.response_status.as_ref()?.code;
        if self.stage != "ResponseComplete"
            || !(200..300).contains(&code)
            || self.parameter("dryRun").is_some()
        {
            return None;
        }
        match (&*self.verb, &*self.object_ref.as_ref()?.subresource) {
            ("delete" | "deletecollection", "") | ("create", "eviction") => Some(Effect::Deletion),
            ("create", "binding") => Some(Effect::Update),
            ("create", "") => Some(Effect::Creation),
            // An apply, and some updates, create a missing object.
            ("update" | "patch", "") if code == 201 => Some(Effect::Creation),
            ("update" | "patch", "proxy") => None,
            ("update" | "patch", _) => Some(Effect::Update),
            _ => None,
        }
    }

    fn parameter(&self, name: &str) -> Option<String> {
        let (_, query) = self.uri.split_once('?')?;
        let value = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
        let value = percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned();
        (!value.is_empty()).then_some(value)
    }
}

impl ObjectReference {
    fn key(&self) -> Key {
        let Self { api_group, resource, namespace, name, .. } = self;
        match (&**api_group, &**resource) {
            // The event has the name of a Namespace as its namespace too.
            ("", "namespaces") => Key::new(resource, "", name),
            ("" | "events.k8s.io", _) => Key::new(resource, namespace, name),
            _ => Key::new(&format!("{resource}.{api_group}"), namespace, name),
        }
    }
}
