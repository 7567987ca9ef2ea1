//! Runs the command that a container names for the time before its volumes are copied.
//!
//! The command is a variable of the container, which nobody can add to a running pod. It runs
//! through the API's exec, so admission and the audit log see it.
use crate::client::ApiClient;
use crate::failure::Failure;
use api::unstructured::{items, text};
use bytes::Bytes;
use futures::StreamExt as _;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::time::Duration;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::protocol::Role;

const VARIABLE: &str = "RUTTER_BACKUP_COMMAND";
/// The time for all commands of one namespace, so that a tenant cannot stall the others' backups.
pub(super) const NAMESPACE_WAIT: Duration = Duration::from_mins(30);
/// The channels of the protocol `v4.channel.k8s.io`.
const STANDARD_ERROR: u8 = 2;
const STATUS: u8 = 3;

/// Runs the commands of a running pod's containers, one after the other.
pub(super) async fn run_all(
    target: &ApiClient,
    pod: &Value,
    time_left: &mut Duration,
) -> Result<(), Failure> {
    for container in items(pod, "/spec/containers") {
        if !items(container, "env").iter().any(|variable| variable["name"] == VARIABLE) {
            continue;
        }
        let began = rt::now();
        let result = rt::timeout(*time_left, run(target, pod, text(container, "name"))).await;
        *time_left = time_left.saturating_sub(rt::now().since(began));
        let late = || Err("the commands of its namespace have taken 30 minutes".into());
        result.unwrap_or_else(late).map_err(|reason| {
            let what =
                format!("${VARIABLE} of pod {} has failed: {reason}", text(pod, "/metadata/name"));
            Failure::new(what, "correct that command, and run the backup again")
        })?;
    }
    Ok(())
}

async fn run(target: &ApiClient, pod: &Value, container: &str) -> Result<(), String> {
    let [namespace, name] = ["namespace", "name"].map(|key| text(&pod["metadata"], key));
    let script = format!("eval \"${VARIABLE}\" >/dev/null");
    let path = format!(
        "/api/v1/namespaces/{namespace}/pods/{name}/exec?container={container}&stderr=true&\
         command=/bin/sh&command=-c&command={}",
        utf8_percent_encode(&script, NON_ALPHANUMERIC)
    );
    let request = Request::get(path)
        .header("connection", "Upgrade")
        .header("upgrade", "websocket")
        .header("sec-websocket-version", "13")
        .header("sec-websocket-key", generate_key())
        .header("sec-websocket-protocol", "v4.channel.k8s.io")
        .body(Bytes::new())
        .map_err(|error| error.to_string())?;
    let mut connection = target.connect().await.map_err(|failure| failure.what)?;
    let response = connection.forward(&request).await.map_err(|failure| failure.what)?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(format!("its exec was refused with {}", response.status()));
    }

    let stream = hyper::upgrade::on(response).await.map_err(|error| error.to_string())?;
    let mut socket =
        WebSocketStream::from_raw_socket(TokioIo::new(stream), Role::Client, None).await;
    let mut last_error = None;
    while let Some(message) = socket.next().await {
        match message.map_err(|error| error.to_string())?.into_data().split_first() {
            Some((&STANDARD_ERROR, bytes)) => {
                let lines = String::from_utf8_lossy(bytes);
                last_error = lines.trim().lines().last().map(str::to_owned).or(last_error);
            }
            Some((&STATUS, bytes)) if !bytes.is_empty() => {
                let status: Value = serde_json::from_slice(bytes).unwrap_or_default();
                if status["status"] == "Success" {
                    return Ok(());
                }
                return Err(last_error.unwrap_or_else(|| text(&status, "message").into()));
            }
            _ => {}
        }
    }
    Err("its connection has ended early".into())
}
