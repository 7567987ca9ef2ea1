//! The reasons why a member does not write a node's report, or issues no token to the node.
use api::status::Status;
use apiserver::authentication::agent::NodeRefusal;
use consensus::SubmitError;
use feed::rejection::Rejection;
use model::limits::{OBJECT_BYTES_MAX, OWN_NODE_BYTES_MAX};
use std::sync::Arc;

/// Why a report has failed. If the node waits for an answer, it receives the message.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ReportError {
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The certificate of the session no longer counts.
    #[error(transparent)]
    Certificate(#[from] NodeRefusal),
    #[error("a report may have at most {OBJECT_BYTES_MAX} bytes")]
    ReportTooLarge,
    #[error("the report is not valid JSON: {0}")]
    Malformed(#[source] Arc<serde_json::Error>),
    #[error("a node may give its Node at most {OWN_NODE_BYTES_MAX} bytes")]
    NodeTooLarge,
    #[error("the member cannot call admission webhooks yet")]
    AdmissionNotReady,
    /// A webhook or a policy has refused the write, or has failed.
    #[error(transparent)]
    Admission(Status),
    #[error("failed to fetch token: {0}")]
    Token(#[source] Status),
    #[error("too many write conflicts on this object; retry")]
    Conflicts,
    #[error("the node may have moved to another member")]
    Fenced,
    /// The retries are used up, and the log was unavailable for one of them or gave no outcome.
    #[error("cannot commit the report: {0}")]
    LogUnavailable(#[source] SubmitError),
    /// The command is too large or the disk is full, so the member has not retried.
    #[error("cannot commit the report: {0}")]
    LogRefused(#[source] SubmitError),
}
