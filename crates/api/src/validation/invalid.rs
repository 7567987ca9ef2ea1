//! Turns field errors into Kubernetes' 422 Invalid status.
use crate::kind::Kind;
use crate::status::{Cause, Status};
pub use crate::validation::errors::FieldErrors;

impl FieldErrors {
    /// # Errors
    /// 422 if any error was recorded.
    pub fn refuse(self, kind: &Kind, name: &str) -> Result<(), Status> {
        if self.causes.is_empty() { Ok(()) } else { Err(invalid(kind, name, self.causes)) }
    }
}

/// Builds `Deployment.apps "x" is invalid: spec.selector: Required value`. Several causes are listed in brackets.
#[must_use]
pub fn invalid(kind: &Kind, name: &str, causes: Vec<Cause>) -> Status {
    let told: Vec<String> = causes.iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect();
    let told = if told.len() == 1 { told.concat() } else { format!("[{}]", told.join(", ")) };
    let full = if kind.group.is_empty() { kind.kind.to_string() } else { format!("{}.{}", kind.kind, kind.group) };
    let mut status = Status::new(422, "Invalid", format!("{full} \"{name}\" is invalid: {told}")).about(
        &kind.group,
        &kind.kind,
        name,
    );
    status.causes = causes;
    status
}
