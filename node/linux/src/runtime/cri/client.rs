//! The gRPC client for a CRI socket: unary calls, timeouts and error conversion.
use super::messages as cri;
use crate::limits::{CRI_MESSAGE_MAX, CRI_WAIT};
use node::runtime::RuntimeError;
use std::path::Path;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

pub(super) struct CriClient {
    channel: Channel,
}

impl CriClient {
    /// Creates a channel that connects and reconnects lazily.
    pub(super) fn open(socket: &Path) -> Result<Self, RuntimeError> {
        let endpoint =
            Endpoint::from_shared(format!("unix://{}", socket.display())).map_err(|error| {
                RuntimeError::Failed(format!(
                    "invalid CRI socket path {}: {error}",
                    socket.display()
                ))
            })?;
        Ok(Self { channel: endpoint.connect_lazy() })
    }

    pub(super) async fn container_status(
        &self,
        id: &str,
    ) -> Result<cri::ContainerStatus, RuntimeError> {
        let request = cri::ContainerRequest { container_id: id.to_owned() };
        let response: cri::ContainerStatusResponse =
            self.call(method!("ContainerStatus"), request).await?;
        response.status.ok_or_else(|| RuntimeError::NotFound(format!("{id} not found")))
    }

    /// Calls a method by its full gRPC path.
    pub(super) async fn call<M, R>(
        &self,
        method: &'static str,
        message: M,
    ) -> Result<R, RuntimeError>
    where
        M: prost::Message + Default + 'static,
        R: prost::Message + Default + 'static,
    {
        self.call_within(CRI_WAIT, method, message).await
    }

    pub(super) async fn call_within<M, R>(
        &self,
        wait: Duration,
        method: &'static str,
        message: M,
    ) -> Result<R, RuntimeError>
    where
        M: prost::Message + Default + 'static,
        R: prost::Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(CRI_MESSAGE_MAX);
        let call = async {
            grpc.ready().await.map_err(|error| {
                Status::unavailable(format!(
                    "cannot connect to the container runtime: {}",
                    error_chain(&error)
                ))
            })?;
            node::grpc::unary(&mut grpc, Request::new(message), PathAndQuery::from_static(method))
                .await
        };
        let name = method.rsplit('/').next().unwrap_or(method);
        match rt::timeout(wait, call).await {
            None => Err(RuntimeError::Failed(format!(
                "{name}: timed out after {} ms",
                wait.as_millis()
            ))),
            Some(Err(status)) => Err(to_runtime_error(name, &status)),
            Some(Ok(response)) => Ok(response),
        }
    }
}

fn to_runtime_error(name: &str, status: &Status) -> RuntimeError {
    let text = format!("{name}: {}", status.message());
    match status.code() {
        Code::NotFound => RuntimeError::NotFound(text),
        Code::InvalidArgument => RuntimeError::Config(text),
        Code::FailedPrecondition => RuntimeError::State(text),
        _ => RuntimeError::Failed(text),
    }
}

/// The error with its causes.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text = format!("{text}: {inner}");
        cause = inner.source();
    }
    text
}
