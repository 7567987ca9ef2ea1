//! Turns field errors into Kubernetes' 422 Invalid status.
use crate::kind::Kind;
use crate::status::{Cause, Reason, Status};
use crate::validation::errors::FieldErrors;

impl FieldErrors {
    /// Ends the validation of the object `name`.
    ///
    /// # Errors
    /// 422 if any error was recorded.
    pub fn into_result(self, kind: &Kind, name: &str) -> Result<(), Status> {
        if self.causes.is_empty() { Ok(()) } else { Err(invalid(kind, name, self.causes)) }
    }
}

/// Builds `Deployment.apps "x" is invalid: spec.selector: Required value`. Several causes are
/// listed in brackets.
#[must_use]
pub fn invalid(kind: &Kind, name: &str, causes: Vec<Cause>) -> Status {
    let messages: Vec<String> =
        causes.iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect();
    let messages =
        if messages.len() == 1 { messages.concat() } else { format!("[{}]", messages.join(", ")) };
    let full = if kind.group.is_empty() {
        kind.kind.to_string()
    } else {
        format!("{}.{}", kind.kind, kind.group)
    };
    let mut status =
        Status::new(422, Reason::Invalid, format!("{full} \"{name}\" is invalid: {messages}"))
            .about(&kind.group, &kind.kind, name);
    status.causes = causes;
    status
}
