//! The gRPC client for a CRI socket: unary calls, timeouts and error conversion.
use super::messages as cri;
use crate::limits::{CRI_MESSAGE_MAX, CRI_WAIT};
use grpc::{Client, Code, Status};
use node::runtime::RuntimeError;
use std::path::Path;
use std::time::Duration;

pub(super) struct CriClient {
    client: Client,
}

impl CriClient {
    /// Creates a channel that connects and reconnects lazily.
    pub(super) fn open(socket: &Path) -> Self {
        let mut client = Client::unix(socket);
        client.answer_bytes_max = CRI_MESSAGE_MAX;
        Self { client }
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
        M: grpc::Message + Default + 'static,
        R: grpc::Message + Default + 'static,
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
        M: grpc::Message + Default + 'static,
        R: grpc::Message + Default + 'static,
    {
        self.send(wait, method, message).await?.map_err(|status| to_runtime_error(method, &status))
    }

    /// Like [`Self::call`], but returns `None` if the runtime is too old for the method.
    pub(super) async fn call_if_implemented<M, R>(
        &self,
        method: &'static str,
        message: M,
    ) -> Result<Option<R>, RuntimeError>
    where
        M: grpc::Message + Default + 'static,
        R: grpc::Message + Default + 'static,
    {
        match self.send(CRI_WAIT, method, message).await? {
            Ok(response) => Ok(Some(response)),
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => Err(to_runtime_error(method, &status)),
        }
    }

    /// The outer error is a timeout.
    async fn send<M, R>(
        &self,
        wait: Duration,
        method: &'static str,
        message: M,
    ) -> Result<Result<R, Status>, RuntimeError>
    where
        M: grpc::Message + Default + 'static,
        R: grpc::Message + Default + 'static,
    {
        rt::timeout(wait, self.client.call(method, &message)).await.ok_or_else(|| {
            let name = short_name(method);
            RuntimeError::Failed(format!("{name}: timed out after {} ms", wait.as_millis()))
        })
    }
}

fn short_name(method: &str) -> &str {
    method.rsplit('/').next().unwrap_or(method)
}

fn to_runtime_error(method: &str, status: &Status) -> RuntimeError {
    let text = format!("{}: {}", short_name(method), status.message());
    match status.code() {
        Code::NotFound => RuntimeError::NotFound(text),
        Code::InvalidArgument => RuntimeError::Config(text),
        Code::FailedPrecondition => RuntimeError::State(text),
        _ => RuntimeError::Failed(text),
    }
}
