//! The gRPC probe: one `grpc.health.v1.Health/Check` without TLS (KEP-2727).
use grpc::{Client, Code};

grpc::protobuf_messages! {
    /// `HealthCheckRequest` of the gRPC health checking protocol.
    struct HealthCheckRequest {
        #[1, string] service: String,
    }

    /// `HealthCheckResponse` of the gRPC health checking protocol.
    struct HealthCheckResponse {
        #[1, int32] status: i32,
    }
}

/// `ServingStatus.SERVING`.
const SERVING: i32 = 1;
const METHOD: &str = "/grpc.health.v1.Health/Check";

/// Checks once whether `service` (empty: the whole server) is serving.
///
/// # Errors
/// The reason for the failure, as shown in the `Unhealthy` Event.
pub(super) async fn check_health(host: &str, port: u16, service: &str) -> Result<(), String> {
    let client = Client::dial(host, port).await;
    let client = client.map_err(|error| format!("dial tcp {host}:{port}: {error}"))?;
    let answer = client.call(METHOD, &HealthCheckRequest { service: service.to_owned() }).await;
    match answer.map(|answer: HealthCheckResponse| answer.status) {
        Ok(SERVING) => Ok(()),
        Ok(status) => Err(format!("service unhealthy (responded with status {status})")),
        Err(error) if error.code() == Code::Unimplemented => {
            Err("this server does not implement the grpc health protocol (grpc.health.v1.Health)"
                .into())
        }
        Err(error) => Err(format!("gRPC probe of {host}:{port}: {}", error.message())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use grpc::{Handler, Message as _, Status};
    use std::sync::Arc;

    /// A gRPC health server: `ships` is serving, `unknown` is not found, other services are not
    /// serving.
    async fn answer(path: String, request: Bytes) -> Result<Vec<u8>, Status> {
        assert_eq!(path, METHOD);
        let status = match &*grpc::decode::<HealthCheckRequest>(request)?.service {
            "unknown" => return Err(Status::not_found("")),
            "ships" => SERVING,
            _ => 2,
        };
        Ok(HealthCheckResponse { status }.encode_to_vec())
    }

    #[tokio::test]
    async fn a_grpc_probe_checks_the_named_service() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let port = listener.local_addr().expect("an address").port();
        drop(rt::spawn("server", async move {
            while let Ok((stream, _)) = listener.accept().await {
                let handler: Handler = Arc::new(|path, body| Box::pin(answer(path.into(), body)));
                rt::spawn("connection", grpc::serve_connection(handler, Box::new(stream)));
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
