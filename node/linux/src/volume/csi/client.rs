//! One gRPC call on the Unix socket of a CSI driver or its registrar.
use crate::limits::VOLUME_PLUGIN_ANSWER_MAX;
use grpc::{Client, Status};
use std::path::Path;
use std::time::Duration;

/// Connects for each call, so a driver may restart at any time.
pub(super) async fn call<M, R>(
    socket: &Path,
    (service, method): (&str, &str),
    message: M,
    wait: Duration,
) -> Result<R, Status>
where
    M: grpc::Message + Default + 'static,
    R: grpc::Message + Default + 'static,
{
    let mut client = Client::unix(socket);
    client.answer_bytes_max = VOLUME_PLUGIN_ANSWER_MAX;
    client.timeout = Some(wait);
    let path = format!("/{service}/{method}");
    let late = || Status::deadline_exceeded(format!("no answer within {wait:?}"));
    rt::timeout(wait, client.call(&path, &message)).await.ok_or_else(late)?
}

/// The code and the message.
pub(super) fn describe(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}
