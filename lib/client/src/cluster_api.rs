//! The interface through which the reflector reaches a real or a simulated cluster.
use crate::error::ApiError;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use serde_json::Value;

/// The status code and the body of a response.
pub type ApiReply = (u16, BoxStream<'static, Result<Bytes, ApiError>>);

/// Sends requests to any API server of a cluster.
pub trait ClusterApi: Send + Sync {
    /// Sends a GET, or a POST if there is a body. The body of the response ends with an error if
    /// the server dies.
    fn request<'a>(
        &'a self,
        path: &'a str,
        body: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>>;

    /// How the reflector treats a server that is slow or busy.
    fn patience(&self) -> Patience {
        Patience::Member
    }
}

/// The kind of server behind a [`ClusterApi`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// Rutter's own members. A request fails soon and is not repeated, because the caller's next
    /// one goes to another member.
    Member,
    /// Any API server, which gets as much time as kubectl's requests can take. A request is
    /// repeated after [`ApiError::Busy`] and after a broken connection.
    ///
    /// The `ClusterApi` limits the wait for a response's head itself, because only it can leave
    /// out the time that a user needs to log in. Its limit is [`crate::FOREIGN_SILENCE_MAX`].
    Foreign,
}
