//! Parses and validates exec and attach requests. `exec_websocket` and `exec_spdy` carry the
//! streams.
use super::node_frames::Stdin;
use super::pod_target::{check_connection, container, pod};
use crate::request::handler::Stream;
use crate::resource::ResourceRequest;
use api::status::Status;
use messages::StreamKind;
use model::object::Object;
use serde_json::Value;
use std::sync::Arc;

/// A validated exec or attach request.
pub(super) struct ExecRequest {
    pub(super) object: Arc<Object>,
    pub(super) pod: Value,
    pub(super) what: StreamKind,
    pub(super) stdin: Stdin,
    pub(super) stdout: bool,
    pub(super) stderr: bool,
    pub(super) tty: bool,
}

/// Reads the options of an exec or attach, and finds its container.
///
/// # Errors
/// 404 if the pod does not exist, 400 for invalid options or a completed pod, 403 if the node
/// runs only the commands of administrators.
pub(super) async fn parse(
    request: &ResourceRequest,
    stream: Stream,
) -> Result<ExecRequest, Status> {
    let (object, pod) = pod(request)?;
    check_connection(request, &pod)?;
    let query = &request.query;
    if matches!(pod["status"]["phase"].as_str(), Some("Succeeded" | "Failed")) {
        let phase = pod["status"]["phase"].as_str().unwrap_or_default();
        return Err(Status::bad_request(format!(
            "cannot exec into a container in a completed pod; current phase is {phase}"
        )));
    }
    let stdin = query.flag("stdin");
    let tty = query.flag("tty");
    // A terminal has a single output, so Kubernetes ignores `stderr`.
    let stdout = query.flag("stdout");
    let stderr = query.flag("stderr") && !tty;
    if !stdin && !stdout && !stderr {
        return Err(Status::bad_request("you must specify at least 1 of stdin, stdout, stderr"));
    }
    let container = container(request, &pod)?;
    let what = if stream == Stream::Exec {
        let command: Vec<String> = query.all("command").map(str::to_owned).collect();
        if command.is_empty() {
            return Err(Status::bad_request(
                "you must specify at least one command for the container",
            ));
        }
        StreamKind::Exec { container, command, stdin, tty }
    } else {
        StreamKind::Attach { container, stdin, tty }
    };
    let stdin = match (stdin, tty) {
        (false, _) => Stdin::Closed,
        (true, false) => Stdin::Pipe,
        (true, true) if query.flag("hangUp") => Stdin::TerminalWithHangUp,
        (true, true) => Stdin::Terminal,
    };
    Ok(ExecRequest { object, pod, what, stdin, stdout, stderr, tty })
}
