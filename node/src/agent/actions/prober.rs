//! Runs one probe or lifecycle hook over HTTP, gRPC, TCP or exec (kubelet: `prober`). `pod::probe`
//! applies the thresholds.
mod grpc;
mod http;

use crate::pod::budget::Budget;
use crate::pod::env;
use crate::pod::spec::{Container, Handler, HttpGet, PortName, Probe};
use crate::runtime::{Runtime, RuntimeError};
use std::collections::BTreeMap;
use std::time::Duration;

/// The running container that a probe or hook addresses.
#[derive(Clone, Copy)]
pub(crate) struct ProbeTarget<'a> {
    pub(crate) runtime: &'a dyn Runtime,
    pub(crate) container: &'a Container,
    pub(crate) id: &'a str,
    pub(crate) ip: &'a str,
}

/// Why a probe or hook has failed. The text appears in an Event.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProbeError {
    #[error("no answer within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("the port is not one of the container's")]
    UnknownPort,
    #[error("{0}")]
    TooLarge(String),
    /// As with a kubelet, only the Event of a probe shows the output, because that of a hook may
    /// contain secrets.
    #[error("command exited with {code}")]
    Exit { code: i32, output: String },
    #[error("dial tcp {host}:{port}: {source}")]
    Tcp { host: String, port: u16, source: std::io::Error },
    #[error("HTTP probe failed with statuscode: {0}")]
    Status(u16),
    #[error(transparent)]
    Http(#[from] http::RequestError),
    #[error("{0}")]
    Grpc(String),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
}

/// Runs a probe once. A probe that passes may return a warning.
pub(crate) async fn run_probe(
    target: ProbeTarget<'_>,
    probe: &Probe,
    timeout: Duration,
) -> Result<Option<String>, ProbeError> {
    if target.runtime.info().hollow {
        return Ok(None);
    }
    let attempt = async {
        if let Some(get) = &probe.handler.http_get {
            let response = target.get(get, "kube-probe").await?;
            return match response.code {
                200..=299 => Ok(None),
                300..=399 => Ok(Some(format!(
                    "Probe terminated redirects, Response body: {}",
                    response.body
                ))),
                code => Err(ProbeError::Status(code)),
            };
        }
        if let Some(action) = &probe.grpc {
            let health = grpc::check_health(target.ip, action.port, &action.service).await;
            health.map_err(ProbeError::Grpc)?;
        } else if let Some(exec) = &probe.handler.exec {
            target.exec(expand_literal_variables(&exec.command, target.container)?).await?;
        } else if let Some(socket) = &probe.handler.tcp_socket {
            target.connect(&socket.host, &socket.port).await?;
        }
        Ok(None)
    };
    rt::timeout(timeout, attempt).await.unwrap_or(Err(ProbeError::Timeout(timeout)))
}

/// Runs a lifecycle hook. As in the kubelet, any HTTP response is a success.
pub(crate) async fn run_hook(target: ProbeTarget<'_>, hook: &Handler) -> Result<(), ProbeError> {
    if target.runtime.info().hollow {
        return Ok(());
    }
    if let Some(exec) = &hook.exec {
        let result = target.exec(exec.command.clone()).await;
        if let Err(ProbeError::Exit { code, output }) = &result {
            tracing::info!(container = target.id, code, output, "the command of a hook failed");
        }
        result?;
    } else if let Some(get) = &hook.http_get {
        target.get(get, "kube-lifecycle").await?;
    } else if let Some(socket) = &hook.tcp_socket {
        target.connect(&socket.host, &socket.port).await?;
    } else if let Some(sleep) = &hook.sleep {
        rt::sleep(Duration::from_secs(sleep.seconds)).await;
    }
    Ok(())
}

impl ProbeTarget<'_> {
    async fn exec(self, command: Vec<String>) -> Result<(), ProbeError> {
        let done = self.runtime.exec_sync(self.id, command).await?;
        if done.code == 0 {
            return Ok(());
        }
        let output = [done.stdout, done.stderr].concat();
        Err(ProbeError::Exit { code: done.code, output: String::from_utf8_lossy(&output).into() })
    }

    async fn get(self, get: &HttpGet, agent: &str) -> Result<http::Response, ProbeError> {
        let port = get.port.resolve(self.container).ok_or(ProbeError::UnknownPort)?;
        let host = if get.host.is_empty() { self.ip } else { &get.host };
        Ok(http::get(get, host, port, agent).await?)
    }

    async fn connect(self, host: &str, port: &PortName) -> Result<(), ProbeError> {
        let port = port.resolve(self.container).ok_or(ProbeError::UnknownPort)?;
        let host = if host.is_empty() { self.ip } else { host };
        let connected = self.runtime.probe_tcp(host, port).await;
        connected.map_err(|source| ProbeError::Tcp { host: host.into(), port, source })
    }
}

/// Replaces `$(NAME)` by the `value` in the container's `env` (kubelet:
/// `ExpandContainerCommandOnlyStatic`).
fn expand_literal_variables(
    command: &[String],
    container: &Container,
) -> Result<Vec<String>, ProbeError> {
    let known: BTreeMap<_, _> = container
        .env
        .iter()
        .map(|variable| (variable.name.clone(), variable.value.clone()))
        .collect();
    let mut budget = Budget::new("the probe's command", crate::limits::PROBE_COMMAND_BYTES_MAX);
    command
        .iter()
        .map(|word| env::expand(word, &known, &mut budget).map_err(ProbeError::TooLarge))
        .collect()
}
