//! `Transport` is the interface that carries encoded requests and responses between members.
use crate::types::MemberInfo;
use bytes::Bytes;
use futures::future::BoxFuture;

/// Carries requests to other members. `Member::serve` is the other end.
///
/// A request is delivered at most once; requests may overtake each other. The caller sets the time
/// limit, by dropping the future.
pub trait Transport: Send + Sync + 'static {
    /// Sends `request` to the member `to` and gives its answer.
    fn call(
        &self,
        to: &MemberInfo,
        class: RequestClass,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>>;
}

/// Groups the frequent requests. Those of one class may share a stream, but a request must not wait
/// for the bytes of another class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestClass {
    /// Entries and commit indexes for a follower.
    Append,
    /// Shows that the leader runs, and confirms reads.
    Heartbeat,
    /// Commands for the leader.
    Forward,
    /// Asks the leader for a read index.
    ReadIndex,
    /// Any other request. It shares no stream.
    Rare,
}

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The request certainly did not arrive.
    #[error("the member cannot be reached: {0}")]
    Unreachable(String),
    /// The request may have arrived.
    #[error("the member did not answer: {0}")]
    Broken(String),
}

/// The transport of a member that has no others.
pub struct NoTransport;

impl Transport for NoTransport {
    fn call(
        &self,
        to: &MemberInfo,
        _: RequestClass,
        _: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let error = format!("this member has no transport to {}", to.name);
        Box::pin(async { Err(TransportError::Unreachable(error)) })
    }
}
