//! A unary gRPC call to a program that may answer anything: a pod, a CSI driver or a CRI runtime.
use futures::FutureExt as _;
use std::panic::AssertUnwindSafe;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

/// Makes the call on a client that is ready.
///
/// # Errors
/// The server's status, or `Internal` for a malformed answer.
pub async fn unary<M, R>(
    grpc: &mut Grpc<impl GrpcService<Body, ResponseBody = Body>>,
    request: Request<M>,
    path: PathAndQuery,
) -> Result<R, Status>
where
    M: prost::Message + 'static,
    R: prost::Message + Default + 'static,
{
    let call = grpc.unary(request, path, ProstCodec::<M, R>::default());
    // tonic 0.14 panics if the header `grpc-status-details-bin` is not base64.
    let answer = AssertUnwindSafe(call).catch_unwind().await;
    Ok(answer.map_err(|_| Status::internal("the status of the answer is malformed"))??.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Poll};
    use tonic::codegen::{Service, http};

    struct MalformedServer;

    impl Service<http::Request<Body>> for MalformedServer {
        type Response = http::Response<Body>;
        type Error = http::Error;
        type Future = std::future::Ready<Result<Self::Response, http::Error>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), http::Error>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: http::Request<Body>) -> Self::Future {
            let answer = http::Response::builder().header("grpc-status", "2");
            std::future::ready(answer.header("grpc-status-details-bin", "!").body(Body::empty()))
        }
    }

    #[tokio::test]
    async fn a_malformed_status_is_an_error() {
        let (mut grpc, path) = (Grpc::new(MalformedServer), PathAndQuery::from_static("/a/b"));
        let answer = unary::<(), ()>(&mut grpc, Request::new(()), path).await;
        assert_eq!(answer.map_err(|status| status.code()), Err(tonic::Code::Internal));
    }
}
