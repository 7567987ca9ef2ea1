//! Runs one probe or lifecycle hook over HTTP, gRPC, TCP or exec (kubelet: `prober`). `pod::probe`
//! applies the thresholds.
mod grpc;

use crate::limits::PROBE_BODY_MAX;
use crate::pod::spec::{Container, Handler, HttpGet, Probe};
use crate::runtime::Runtime;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// Runs a probe once.
///
/// # Errors
/// The reason for the failure, as shown in the `Unhealthy` Event.
pub(crate) async fn run_probe(
    runtime: &dyn Runtime,
    container: &Container,
    id: &str,
    ip: &str,
    probe: &Probe,
    timeout: Duration,
) -> Result<(), String> {
    let attempt = async {
        match &probe.grpc {
            Some(action) => grpc::check_health(ip, action.port, &action.service).await,
            None => run_handler(runtime, container, id, ip, &probe.handler).await,
        }
    };
    match rt::timeout(timeout, attempt).await {
        Some(answer) => answer,
        None => Err(format!("no answer within {} s", timeout.as_secs())),
    }
}

/// Runs the handler of a hook or a probe.
///
/// # Errors
/// The reason for the failure.
pub(crate) async fn run_handler(
    runtime: &dyn Runtime,
    container: &Container,
    id: &str,
    ip: &str,
    handler: &Handler,
) -> Result<(), String> {
    if let Some(exec) = &handler.exec {
        let done =
            runtime.exec_sync(id, exec.command.clone()).await.map_err(|error| error.to_string())?;
        if done.code == 0 {
            return Ok(());
        }
        let output = if done.stdout.is_empty() { &done.stderr } else { &done.stdout };
        return Err(format!(
            "command exited with {}: {}",
            done.code,
            String::from_utf8_lossy(output).trim()
        ));
    }
    if let Some(get) = &handler.http_get {
        let port =
            get.port.resolve(container).ok_or("the probe's port is not one of the container's")?;
        return http_get(get, if get.host.is_empty() { ip } else { &get.host }, port).await;
    }
    if let Some(socket) = &handler.tcp_socket {
        let port = socket
            .port
            .resolve(container)
            .ok_or("the probe's port is not one of the container's")?;
        let host = if socket.host.is_empty() { ip } else { &socket.host };
        return runtime
            .probe_tcp(host, port)
            .await
            .map_err(|error| format!("dial tcp {host}:{port}: {error}"));
    }
    if let Some(sleep) = &handler.sleep {
        rt::sleep(Duration::from_secs(sleep.seconds)).await;
    }
    Ok(())
}

async fn http_get(get: &HttpGet, host: &str, port: u16) -> Result<(), String> {
    let path = if get.path.starts_with('/') { get.path.clone() } else { format!("/{}", get.path) };
    let scheme = if get.scheme.eq_ignore_ascii_case("https") { "https" } else { "http" };
    let shown = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let url = format!("{scheme}://{shown}:{port}{path}");
    let failed = |error: &dyn std::fmt::Display| format!("Get \"{url}\": {error}");
    let stream = TcpStream::connect((host, port)).await.map_err(|error| failed(&error))?;
    let request =
        build_request(get, path, &format!("{shown}:{port}")).map_err(|error| failed(&error))?;
    let code = if scheme == "https" {
        // Like the kubelet, accept any certificate: the address identifies the pod, and no secret
        // is sent.
        let stream = https::Tls::unverified().connect(host, stream).await;
        exchange(stream.map_err(|error| failed(&error))?, request).await
    } else {
        exchange(stream, request).await
    };
    match code.map_err(|error| failed(&error))? {
        200..=399 => Ok(()),
        code => Err(format!("HTTP probe failed with statuscode: {code}")),
    }
}

fn build_request(
    get: &HttpGet,
    path: String,
    authority: &str,
) -> Result<ProbeRequest, hyper::http::Error> {
    let mut request =
        hyper::Request::get(path).header("user-agent", "kube-probe/1.35").header("accept", "*/*");
    if !get.http_headers.iter().any(|header| header.name.eq_ignore_ascii_case("host")) {
        request = request.header("host", authority);
    }
    for header in &get.http_headers {
        request = request.header(&header.name, &header.value);
    }
    request.body(Empty::new())
}

type ProbeRequest = hyper::Request<Empty<Bytes>>;

/// Sends the request and returns the response's status code.
async fn exchange<S>(stream: S, request: ProbeRequest) -> Result<u16, hyper::Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut send, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The request sees any error of the connection.
    drop(rt::spawn("probe", connection));
    let response = send.send_request(request).await?;
    let code = response.status().as_u16();
    // Read the start of the body, so that the server is not interrupted while it writes a short
    // response.
    let _ = Limited::new(response.into_body(), PROBE_BODY_MAX).collect().await;
    Ok(code)
}
