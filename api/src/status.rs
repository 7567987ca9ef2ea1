//! Kubernetes' `Status`, the error response of the API. Reasons and codes are those of
//! `metav1.StatusReason`; clients depend on them.
mod order;
mod reason;

pub use order::ordered_json;
pub use reason::{CauseReason, Reason};
use serde_json::{Value, json};

/// An error for a client. It is boxed to keep `Result` small.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.message)]
pub struct Status(Box<StatusFields>);

/// The fields of a `Status`. `kind` is the plural resource, as in Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusFields {
    pub code: u16,
    pub reason: Reason,
    pub message: String,
    pub group: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
    pub causes: Vec<Cause>,
    pub retry_after_seconds: u32,
    /// `metadata.continue`: a token to resume a list whose token has expired.
    pub continuing: String,
    /// Write `details` even if empty, as Kubernetes does for generic server errors.
    pub detailed: bool,
}

/// One detail of a `Status`, such as one invalid field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    pub reason: CauseReason,
    pub message: String,
    pub field: String,
}

impl Cause {
    fn to_value(&self) -> Value {
        let mut cause = json!({"message": self.message});
        if self.reason != CauseReason::Unspecified {
            cause["reason"] = self.reason.as_str().into();
        }
        if !self.field.is_empty() {
            cause["field"] = self.field.as_str().into();
        }
        cause
    }
}

impl std::ops::Deref for Status {
    type Target = StatusFields;

    fn deref(&self) -> &StatusFields {
        &self.0
    }
}

impl std::ops::DerefMut for Status {
    fn deref_mut(&mut self) -> &mut StatusFields {
        &mut self.0
    }
}

impl Status {
    #[must_use]
    pub fn new(code: u16, reason: Reason, message: impl Into<String>) -> Self {
        Self(Box::new(StatusFields {
            code,
            reason,
            message: message.into(),
            group: String::new(),
            kind: String::new(),
            name: String::new(),
            uid: String::new(),
            causes: Vec::new(),
            retry_after_seconds: 0,
            continuing: String::new(),
            detailed: false,
        }))
    }

    /// Marks a generic server error, which names no object.
    #[must_use]
    pub fn detailed(mut self) -> Self {
        self.detailed = true;
        self
    }

    #[must_use]
    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, Reason::BadRequest, message)
    }

    #[must_use]
    pub fn not_found(group: &str, plural: &str, name: &str) -> Self {
        Self::new(
            404,
            Reason::NotFound,
            format!("{} \"{name}\" not found", qualified(group, plural)),
        )
        .about(group, plural, name)
    }

    #[must_use]
    pub fn already_exists(group: &str, plural: &str, name: &str) -> Self {
        Self::new(
            409,
            Reason::AlreadyExists,
            format!("{} \"{name}\" already exists", qualified(group, plural)),
        )
        .about(group, plural, name)
    }

    #[must_use]
    pub fn conflict(group: &str, plural: &str, name: &str, detail: &str) -> Self {
        let message = format!(
            "Operation cannot be fulfilled on {} \"{name}\": {detail}",
            qualified(group, plural)
        );
        Self::new(409, Reason::Conflict, message).about(group, plural, name)
    }

    #[must_use]
    pub fn forbidden(group: &str, plural: &str, name: &str, detail: &str) -> Self {
        let message = format!("{} \"{name}\" is forbidden: {detail}", qualified(group, plural));
        Self::new(403, Reason::Forbidden, message).about(group, plural, name)
    }

    #[must_use]
    pub fn unavailable(message: impl Into<String>) -> Self {
        let mut status = Self::new(503, Reason::ServiceUnavailable, message);
        status.retry_after_seconds = 1;
        status
    }

    #[must_use]
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(500, Reason::InternalError, message)
    }

    #[must_use]
    pub fn about(mut self, group: &str, plural: &str, name: &str) -> Self {
        self.group = group.into();
        self.kind = plural.into();
        self.name = name.into();
        self
    }

    #[must_use]
    pub fn to_value(&self) -> Value {
        let mut details = serde_json::Map::new();
        for (field, text) in
            [("group", &self.group), ("kind", &self.kind), ("name", &self.name), ("uid", &self.uid)]
        {
            if !text.is_empty() {
                details.insert(field.into(), text.as_str().into());
            }
        }
        if !self.causes.is_empty() {
            details.insert("causes".into(), self.causes.iter().map(Cause::to_value).collect());
        }
        if self.retry_after_seconds > 0 {
            details.insert("retryAfterSeconds".into(), self.retry_after_seconds.into());
        }
        let mut status = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": self.message, "code": self.code,
        });
        if self.reason != Reason::Unspecified {
            status["reason"] = self.reason.as_str().into();
        }
        if !self.continuing.is_empty() {
            status["metadata"]["continue"] = self.continuing.as_str().into();
        }
        if !details.is_empty() || self.detailed {
            status["details"] = Value::Object(details);
        }
        status
    }
}

/// `deployments.apps`, or the plural alone for the core group.
#[must_use]
pub fn qualified(group: &str, plural: &str) -> String {
    if group.is_empty() { plural.to_owned() } else { format!("{plural}.{group}") }
}
