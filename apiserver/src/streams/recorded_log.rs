//! `pods/log` of a recording, with the last lines of failed containers (`api::container_logs`).
use crate::http::request::Response;
use api::container_logs::RecordedLog;
use api::status::Status;
use messages::StreamKind;
use model::object::Object;
use model::revision::Millis;
use std::time::Duration;
use store::view::View;

/// Answers with the recorded lines, and warns that there were others. `options` is of the kind
/// `Logs`.
///
/// # Errors
/// 400 if that run of the container is not recorded, or could not be read.
pub(super) fn serve(view: &View, pod: &Object, options: StreamKind) -> Result<Response, Status> {
    let StreamKind::Logs {
        container,
        previous,
        timestamps,
        tail_lines,
        since_seconds,
        since_time,
        limit_bytes,
        follow: _,
    } = options
    else {
        unreachable!("only a request for a log has come here");
    };
    let Some(log) = RecordedLog::find(view, pod, &container, previous) else {
        let reason = if view.recording().is_some_and(|recording| !recording.has_container_logs) {
            "it was made without --container-logs"
        } else {
            "it has only the output of runs that have failed or are not ready"
        };
        let message = format!("the recording lacks this log of container {container}: {reason}");
        return Err(Status::bad_request(message));
    };
    let time = log.time.rfc3339();
    if let Some(error) = log.error {
        return Err(Status::bad_request(format!("at {time}, this log could not be read: {error}")));
    }

    let age = since_seconds.map(|seconds| view.time() - Duration::from_secs(seconds));
    let since = age.or(since_time.map(Millis)).unwrap_or_default();
    let mut lines = Vec::new();
    for line in log.lines.split_inclusive('\n') {
        let (stamp, text) = line.split_once(' ').unwrap_or(("", line));
        if Millis::parse(stamp).is_none_or(|printed| printed >= since) {
            lines.push(if timestamps { line } else { text });
        }
    }
    let most = |limit: Option<u64>| limit.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX);
    let mut body = lines[lines.len().saturating_sub(most(tail_lines))..].concat().into_bytes();
    body.truncate(most(limit_bytes));
    Ok(Response::text(200, body).warn(&[format!("A recording has only the last lines at {time}.")]))
}
