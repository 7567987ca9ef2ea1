//! The interface to cluster administration under `/rutter/v1/<verb>`: status, members, tokens, the
//! log. `control` implements it. Requests are authorized before they arrive here: backups, the log
//! and the list of tokens by what they reveal, the others as URLs.
use api::status::Status;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use serde_json::Value;

/// One administrative request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Operation {
    /// The user name and user agent.
    pub actor: Box<str>,
    pub agent: Box<str>,
    /// The path after `/rutter/v1/`.
    pub verb: String,
    /// Whether it may change anything (POST).
    pub change: bool,
    /// The query's parameters, decoded, in order.
    pub query: Vec<(String, String)>,
    /// The body; null if there is none.
    pub body: Value,
}

pub enum OperationOutput {
    Value(Value),
    /// A stream of lines, used for the log.
    Lines(BoxStream<'static, Bytes>),
    /// Binary data, used for backups.
    Bytes(Bytes),
}

pub trait Operator: Send + Sync {
    /// Carries out an authorized operation.
    ///
    /// # Errors
    /// 404 for an unknown verb, or the operation's error.
    fn call(&self, operation: Operation) -> BoxFuture<'static, Result<OperationOutput, Status>>;
}
