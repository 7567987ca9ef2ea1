//! Why a recording cannot begin or go on.
use client::ApiError;
use consensus::SubmitError;

/// The log stays readable after each of these.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error(transparent)]
    Source(#[from] ApiError),
    #[error("this user may not list the pods that would be recorded")]
    Forbidden,
    #[error("the directory has the recording of another cluster")]
    OtherCluster,
    #[error("the directory has a recording of {}", .0.as_deref().unwrap_or("all namespaces"))]
    OtherNamespace(Option<String>),
    #[error("the source has no kind {0:?}")]
    UnknownKind(String),
    #[error("--conceal {0} names a field that its kind does not have")]
    UnknownField(String),
    /// It has the flags of that recording.
    #[error("the directory has a recording that was made with {0}")]
    OtherRules(String),
    #[error("the recording cannot be written: {}", reason(.0))]
    Log(#[from] SubmitError),
}

/// Leaves out the advice for the clients of a cluster.
fn reason(error: &SubmitError) -> &str {
    match error {
        SubmitError::NoSpace(_) => "there is no space for it",
        SubmitError::Unavailable(text)
        | SubmitError::Unknown(text)
        | SubmitError::TooLarge(text) => text,
    }
}
