//! `pods/log`: streams a container's log over HTTP or a WebSocket.
use super::pod_target::{container, open, pod, read_from_node};
use crate::http::request::{Content, Response, TEXT};
use crate::http::websocket::{self, Handshake};
use crate::limits::CHUNK_BYTES;
use crate::request::options::invalid;
use crate::resource::ResourceRequest;
use api::format::base64;
use api::status::{CauseReason, Status};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _};
use messages::StreamKind;
use model::revision::Millis;
use serde_json::Value;
use tokio::io::AsyncReadExt as _;
use tokio_tungstenite::tungstenite::Message;

const BASE64: &str = "base64.binary.k8s.io";
/// WebSocket subprotocols: raw bytes or base64.
const PROTOCOLS: [&str; 3] = ["", "binary.k8s.io", BASE64];

/// Streams a container's log.
///
/// # Errors
/// 400, 403 for an unsupported subprotocol, 404, 422 for invalid options, or the node's error.
pub(super) async fn log(request: &ResourceRequest) -> Result<Response, Status> {
    let (object, value) = pod(request)?;
    let query = &request.query;
    let since_time = query.get("sinceTime").map(|text| {
        let message = format!("Invalid value: {text:?}: must be an RFC 3339 time");
        Millis::parse(text).ok_or_else(|| {
            invalid("PodLogOptions", "sinceTime", CauseReason::FieldValueInvalid, &message)
        })
    });
    let since_seconds = query.signed("sinceSeconds")?;
    let since_time = since_time.transpose()?.map(|millis| millis.0);
    if since_seconds.is_some() && since_time.is_some() {
        let message = "Forbidden: at most one of `sinceTime` or `sinceSeconds` may be specified";
        return Err(invalid(
            "PodLogOptions",
            "sinceSeconds",
            CauseReason::FieldValueForbidden,
            message,
        ));
    }
    let tail = query.signed("tailLines")?;
    let bytes = query.signed("limitBytes")?;
    let bounds = [
        ("tailLines", tail, 0, "greater than or equal to 0"),
        ("limitBytes", bytes, 1, "greater than 0"),
        ("sinceSeconds", since_seconds, 1, "greater than 0"),
    ];
    for (name, bound, minimum, requirement) in bounds {
        if let Some(bound) = bound.filter(|bound| *bound < minimum) {
            let message = format!("Invalid value: {bound}: must be {requirement}");
            return Err(invalid("PodLogOptions", name, CauseReason::FieldValueInvalid, &message));
        }
    }
    let size = |number: Option<i64>| number.and_then(|number| u64::try_from(number).ok());
    if query.get("stream").is_some() {
        // Kubernetes' message when PodLogsQuerySplitStreams is off.
        return Err(invalid(
            "PodLogOptions",
            "stream",
            CauseReason::FieldValueForbidden,
            "Forbidden: may not be specified",
        ));
    }
    let container = container(request, &value)?;
    let what = StreamKind::Logs {
        container: container.clone(),
        follow: query.flag("follow"),
        previous: query.flag("previous"),
        timestamps: query.flag("timestamps"),
        tail_lines: size(tail),
        since_seconds: size(since_seconds),
        since_time,
        limit_bytes: size(bytes),
    };
    if request.state.config.is_recording {
        return super::recorded_log::serve(&request.view_for_read(), &object, what);
    }
    if value["spec"]["nodeName"].as_str().unwrap_or_default().is_empty() {
        // An unscheduled pod has no log.
        return Ok(Response::new(204, TEXT, Content::Whole(Bytes::new())));
    }
    let handshake = Handshake::of(&request.http);
    let protocol = handshake.as_ref().map(|handshake| handshake.choose(&PROTOCOLS)).transpose()?;
    let stream = open(request, &object, &value, what)
        .await
        .map_err(|error| with_container_state(error, &value, &container))?;
    let state = request.state.clone();
    let chunks = futures::stream::try_unfold(stream, move |mut stream| {
        let state = state.clone();
        async move {
            let mut buffer = BytesMut::with_capacity(CHUNK_BYTES / 8);
            if read_from_node(&state, stream.read_buf(&mut buffer)).await? == 0 {
                return Ok(None);
            }
            // The piece may wait for a slow client, and must not keep the whole buffer alive.
            Ok(Some((Bytes::copy_from_slice(&buffer), stream)))
        }
    });
    let (Some(handshake), Some(protocol)) = (handshake, protocol) else {
        return Ok(Response::new(200, TEXT, Content::Relayed(Box::pin(chunks))));
    };
    let message = move |bytes: Bytes| match protocol {
        BASE64 => Message::Text(base64::encode(&bytes).into()),
        _ => Message::Binary(bytes),
    };
    // An initial empty message signals that the stream is ready.
    let greeting = futures::stream::once(async { Ok(Bytes::new()) });
    let messages = greeting.chain(chunks).map_ok(message);
    Ok(handshake.accept(protocol, websocket::relay_only(messages.boxed())))
}

/// Corrects the node's "is waiting to start" error from the pod's status. The node says that of
/// every container that its runtime does not have, and only the status shows whether the container
/// has yet to start, and why, or has ended and was removed or lost.
fn with_container_state(mut error: Status, pod: &Value, container: &str) -> Status {
    const WAITS: &str = " is waiting to start: ";
    let Some(at) = error.message.find(WAITS) else { return error };
    let lists = ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"];
    let mut statuses = lists.iter().filter_map(|list| pod["status"][list].as_array()).flatten();
    let status = statuses.find(|status| status["name"] == container);
    let state = status.map_or(&Value::Null, |status| &status["state"]);
    let phase = pod["status"]["phase"].as_str().unwrap_or_default();

    let ending = match state["waiting"]["reason"].as_str() {
        // These are the kubelet's words, which some clients look for.
        Some("ErrImagePull") => format!("{WAITS}image can't be pulled"),
        Some("ImagePullBackOff") => format!("{WAITS}trying and failing to pull image"),
        Some(reason) => format!("{WAITS}{reason}"),
        None if state["terminated"].is_object() => {
            " is terminated, and its node has no log of it".to_owned()
        }
        None if matches!(phase, "Succeeded" | "Failed") => {
            " is not available, because the pod has ended".to_owned()
        }
        None => return error,
    };
    error.message.replace_range(at.., &ending);
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_log_of_a_waiting_container_reports_the_reason() {
        let message = |reason: &str, error: &str| {
            let status = json!([{"name": "c", "state": {"waiting": {"reason": reason}}}]);
            with_container_state(
                Status::bad_request(error),
                &json!({"status": {"containerStatuses": status}}),
                "c",
            )
            .message
            .clone()
        };
        let node = "container \"c\" in pod \"p\" is waiting to start: ContainerCreating";
        let expected =
            |reason: &str| format!("container \"c\" in pod \"p\" is waiting to start: {reason}");
        assert_eq!(message("ImagePullBackOff", node), expected("trying and failing to pull image"));
        assert_eq!(message("ErrImagePull", node), expected("image can't be pulled"));
        assert_eq!(
            message("CreateContainerConfigError", node),
            expected("CreateContainerConfigError")
        );
        assert_eq!(message("ErrImagePull", "another error"), "another error");
    }

    #[test]
    fn a_container_that_will_never_start_is_not_said_to_wait() {
        let message = |status: Value| {
            let node = "container \"c\" in pod \"p\" is waiting to start: ContainerCreating";
            let pod = json!({"status": status});
            with_container_state(Status::bad_request(node), &pod, "c").message.clone()
        };
        let lost = json!([{"name": "c", "state": {"terminated": {"exitCode": 137}}}]);
        for phase in ["Running", "Failed"] {
            assert_eq!(
                message(json!({"phase": phase, "containerStatuses": lost})),
                "container \"c\" in pod \"p\" is terminated, and its node has no log of it"
            );
        }
        // The node has rejected this pod, so its containers have no status.
        assert_eq!(
            message(json!({"phase": "Failed"})),
            "container \"c\" in pod \"p\" is not available, because the pod has ended"
        );
    }
}
