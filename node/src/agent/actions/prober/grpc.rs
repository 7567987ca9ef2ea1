//! The gRPC probe: one `grpc.health.v1.Health/Check` without TLS (KEP-2727).
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Code, Request};

/// `HealthCheckRequest` of the gRPC health checking protocol.
#[derive(Clone, PartialEq, prost::Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

/// `HealthCheckResponse` of the gRPC health checking protocol.
#[derive(Clone, PartialEq, prost::Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// `ServingStatus.SERVING`.
const SERVING: i32 = 1;
const METHOD: &str = "/grpc.health.v1.Health/Check";

/// Checks once whether `service` (empty: the whole server) is serving.
///
/// # Errors
/// The reason for the failure, as shown in the `Unhealthy` Event.
pub(super) async fn check_health(host: &str, port: u16, service: &str) -> Result<(), String> {
    let failed = |error: &dyn std::fmt::Display| format!("gRPC probe of {host}:{port}: {error}");
    let endpoint =
        Endpoint::from_shared(format!("http://{host}:{port}")).map_err(|error| failed(&error))?;
    let channel =
        endpoint.connect().await.map_err(|error| format!("dial tcp {host}:{port}: {error}"))?;
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.map_err(|error| failed(&error))?;
    let check = Request::new(HealthCheckRequest { service: service.to_owned() });
    let answer = crate::grpc::unary(&mut grpc, check, PathAndQuery::from_static(METHOD)).await;
    match answer.map(|answer: HealthCheckResponse| answer.status) {
        Ok(SERVING) => Ok(()),
        Ok(status) => Err(format!("service unhealthy (responded with status {status})")),
        Err(error) if error.code() == Code::Unimplemented => {
            Err("this server does not implement the grpc health protocol (grpc.health.v1.Health)"
                .into())
        }
        Err(error) => Err(failed(&error.message())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use http_body_util::{BodyExt, Full, StreamBody};
    use hyper::body::{Frame, Incoming};
    use hyper::service::service_fn;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use prost::Message as _;

    /// A gRPC health server: `ships` is serving, `unknown` is not found, other services are not
    /// serving.
    async fn answer(
        request: hyper::Request<Incoming>,
    ) -> Result<
        hyper::Response<impl hyper::body::Body<Data = Bytes, Error = std::convert::Infallible>>,
        hyper::Error,
    > {
        let right = request.uri().path() == METHOD;
        let body = request.into_body().collect().await?.to_bytes();
        let check = HealthCheckRequest::decode(&body[5..]).unwrap_or_default();
        let code = match (right, check.service.as_str()) {
            (false, _) => "12",
            (true, "unknown") => "5",
            (true, _) => "0",
        };
        let health =
            HealthCheckResponse { status: if check.service == "ships" { SERVING } else { 2 } }
                .encode_to_vec();
        let mut message = vec![0, 0, 0, 0, u8::try_from(health.len()).expect("short")];
        message.extend_from_slice(&health);
        let trailers = [("grpc-status".parse().expect("a name"), code.parse().expect("a value"))]
            .into_iter()
            .collect();
        let data = Full::new(Bytes::from(message)).into_data_stream();
        let frames = futures::StreamExt::map(data, |data| data.map(Frame::data));
        let frames = futures::StreamExt::chain(
            frames,
            futures::stream::iter([Ok(Frame::trailers(trailers))]),
        );
        Ok(hyper::Response::builder()
            .header("content-type", "application/grpc")
            .body(StreamBody::new(frames))
            .expect("a response"))
    }

    #[tokio::test]
    async fn a_grpc_probe_checks_the_named_service() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let port = listener.local_addr().expect("an address").port();
        drop(rt::spawn("server", async move {
            while let Ok((stream, _)) = listener.accept().await {
                let serving = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                    .serve_connection(TokioIo::new(stream), service_fn(answer));
                drop(rt::spawn("connection", serving));
            }
        }));
        assert_eq!(check_health("127.0.0.1", port, "ships").await, Ok(()));
        let unhealthy = check_health("127.0.0.1", port, "").await.expect_err("it does not serve");
        assert_eq!(unhealthy, "service unhealthy (responded with status 2)");
        assert!(check_health("127.0.0.1", port, "unknown").await.is_err());
        assert!(
            check_health("127.0.0.1", 1, "")
                .await
                .is_err_and(|error| error.starts_with("dial tcp 127.0.0.1:1"))
        );
    }
}
