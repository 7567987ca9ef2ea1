//! One gRPC call on the Unix socket of a CSI driver or its registrar.
use crate::limits::VOLUME_PLUGIN_ANSWER_MAX;
use nix::fcntl::OFlag;
use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Request, Status};

/// Connects for each call, so a driver may restart at any time.
pub(super) async fn call<M, R>(
    socket: &Path,
    (service, method): (&str, &str),
    message: M,
    wait: Duration,
) -> Result<R, Status>
where
    M: prost::Message + Default + 'static,
    R: prost::Message + Default + 'static,
{
    let unavailable = |error: &dyn std::error::Error| {
        let cause = std::iter::successors(Some(error), |error| error.source()).last();
        let cause = cause.map(ToString::to_string).unwrap_or_default();
        Status::unavailable(format!("cannot connect to {}: {cause}", socket.display()))
    };
    // The path may be longer than the address of a socket.
    let handle = File::options().read(true).custom_flags(OFlag::O_PATH.bits()).open(socket);
    let handle = handle.map_err(|error| unavailable(&error))?;
    let endpoint = Endpoint::from_shared(format!("unix:///proc/self/fd/{}", handle.as_raw_fd()));
    let endpoint = endpoint.map_err(|error| unavailable(&error))?;
    let path = PathAndQuery::try_from(format!("/{service}/{method}"));
    let path = path.expect("the names of services and methods are valid in a path");

    let call = async {
        let channel = endpoint.connect().await.map_err(|error| unavailable(&error))?;
        let mut grpc = Grpc::new(channel).max_decoding_message_size(VOLUME_PLUGIN_ANSWER_MAX);
        grpc.ready().await.map_err(|error| unavailable(&error))?;
        let mut request = Request::new(message);
        request.set_timeout(wait);
        node::grpc::unary(&mut grpc, request, path).await
    };
    let late = || Status::deadline_exceeded(format!("no answer within {wait:?}"));
    rt::timeout(wait, call).await.ok_or_else(late)?
}

/// The code and the message.
pub(super) fn describe(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}
