//! Converts between a provider's errors and the statuses of gRPC.
use crate::limits::CLOUD_STATUS_CHARS_MAX;
use crate::provider::CloudError;
use grpc::{Code, Status};

impl From<CloudError> for Status {
    fn from(error: CloudError) -> Self {
        match error {
            CloudError::Throttled(message) => Self::resource_exhausted(shortened(&message)),
            CloudError::Refused(message) => Self::failed_precondition(shortened(&message)),
            CloudError::Failed(message) => Self::internal(shortened(&message)),
        }
    }
}

pub(super) fn error_of(status: Status) -> CloudError {
    let message = match status.message() {
        "" => format!("gRPC status {}", i32::from(status.code())),
        message => shortened(message),
    };
    match status.code() {
        Code::ResourceExhausted => CloudError::Throttled(message),
        Code::InvalidArgument
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::Unimplemented => CloudError::Refused(message),
        _ => CloudError::Failed(message),
    }
}

/// Describes a failure by its innermost cause.
pub(super) fn failed(what: &str, error: &dyn std::error::Error) -> CloudError {
    CloudError::Failed(shortened(&format!("{what}: {}", https::root_cause(error))))
}

fn shortened(text: &str) -> String {
    text.chars().take(CLOUD_STATUS_CHARS_MAX).collect()
}
