//! Serves unary calls.
use crate::codec::Encoded;
use bytes::Bytes;
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tonic::server::Grpc;
use tonic::{Request, Response, Status};

const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// Takes the path of a method and its encoded request, and returns the encoded response. If the
/// client cancels a call, its future is dropped.
pub type Handler =
    Arc<dyn Fn(&str, Bytes) -> BoxFuture<'static, Result<Vec<u8>, Status>> + Send + Sync>;

/// Accepts connections until the future is dropped. The socket's permissions decide who may call.
pub async fn serve(handler: Handler, listener: UnixListener) {
    accept(handler, listener, |stream| Box::new(stream)).await;
}

/// Like `serve`, for a service with one method whose clients may send invalid headers. The handler
/// always gets the path `/`.
pub async fn serve_one_method(handler: Handler, listener: UnixListener) {
    accept(handler, listener, crate::fixed_headers::wrap).await;
}

async fn accept(
    handler: Handler,
    listener: UnixListener,
    wrap: fn(UnixStream) -> Box<dyn https::Stream>,
) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                rt::spawn("gRPC connection", serve_connection(handler.clone(), wrap(stream)));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection, will retry");
                rt::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves one connection, whose client the caller has authenticated.
pub async fn serve_connection(handler: Handler, stream: Box<dyn https::Stream>) {
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        let handler = handler.clone();
        let uri = request.uri().clone();
        let method = tower::service_fn(move |message: Request<Bytes>| {
            handler(uri.path(), message.into_inner()).map_ok(Response::new)
        });
        async move { Ok::<_, Infallible>(Grpc::new(Encoded).unary(method, request).await) }
    });
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    if let Err(error) = server.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "a gRPC connection ended");
    }
}

/// Decodes the request that a handler has received.
///
/// # Errors
/// `InvalidArgument` if it is malformed.
pub fn decode<M: prost::Message + Default>(request: Bytes) -> Result<M, Status> {
    M::decode(request).map_err(|error| Status::invalid_argument(error.to_string()))
}
