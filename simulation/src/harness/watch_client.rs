//! An API client that lists and then watches, and resumes on any member after a disconnect. It
//! records the events that it receives.
use super::api_client::{ApiClient, ApiResponse};
use crate::evidence::{ApiWatch, ApiWatches, ReceivedEvent};
use crate::world::clock::{Timed, task_time};
use serde_json::Value;
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The client closes a connection that is idle for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct ApiWatcher {
    client: ApiClient,
    watches: ApiWatches,
    resource: &'static str,
    path: &'static str,
    label: Option<(&'static str, &'static str)>,
}

impl ApiWatcher {
    /// Creates a watcher of all pods, or of those with `label`.
    pub(crate) fn of_pods(
        client: ApiClient,
        watches: &ApiWatches,
        label: Option<(&'static str, &'static str)>,
    ) -> Self {
        Self { client, watches: watches.clone(), resource: "pods", path: "/api/v1/pods", label }
    }

    /// Watches until the run ends.
    pub(crate) async fn work(mut self) {
        loop {
            let Some(from) = self.list().await else {
                rt::sleep(RETRY_DELAY).await;
                continue;
            };
            let resource = self.resource;
            let label = self.label;
            let number = self.watches.begin(ApiWatch {
                resource,
                label,
                from,
                seen: Vec::new(),
                ..ApiWatch::default()
            });
            let mut at = from;
            while follow(&mut self.client, &self.watches, (number, self.path, label), &mut at, None)
                .await
            {
                rt::sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn list(&mut self) -> Option<u64> {
        match self.client.ask("GET", self.path, Value::Null).await {
            ApiResponse::Answer(200, list) => {
                list["metadata"]["resourceVersion"].as_str()?.parse().ok()
            }
            _ => None,
        }
    }
}

/// Watches over one connection, for `seconds` or until it breaks, and records the events in the
/// watch `number`. `at` is the revision after which it starts, and follows the events, so that the
/// caller can resume there. Returns false if the revision has expired, and the caller must list
/// again.
pub(crate) async fn follow(
    client: &mut ApiClient,
    watches: &ApiWatches,
    (number, path, label): (usize, &str, Option<(&str, &str)>),
    at: &mut u64,
    seconds: Option<u64>,
) -> bool {
    let selector =
        label.map(|(name, value)| format!("&labelSelector={name}%3D{value}")).unwrap_or_default();
    let seconds = seconds.map(|seconds| format!("&timeoutSeconds={seconds}")).unwrap_or_default();
    let path =
        format!("{path}?watch=1&allowWatchBookmarks=true&resourceVersion={at}{selector}{seconds}");
    let Some((code, mut receiver)) = client.stream(&path).await else { return true };
    if code != 200 {
        // A member without a majority closes the connection after its refusal. `turn` makes the
        // client use another member.
        client.turn();
        return true;
    }
    watches.with(|all| all[number].connections += 1);
    let mut text = Vec::new();
    // The server of an idle connection may be dead (client-go sends a ping after 30 seconds).
    while let Some(Ok(Some(piece))) = rt::timeout(IDLE_TIMEOUT, receiver.frame()).await {
        // Each event is one line, and a frame may end in the middle of one.
        text.extend_from_slice(&piece);
        while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = text.drain(..=end).collect();
            let Ok(event) = serde_json::from_slice::<Value>(&line) else { return true };
            if event["type"] == "ERROR" {
                let expired = event["object"]["code"] == 410;
                watches.with(|all| all[number].expired_at = expired.then(task_time));
                return !expired;
            }
            let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let meta = &event["object"]["metadata"];
            let revision: u64 = word(&meta["resourceVersion"]).parse().unwrap_or(0);
            // A bookmark only moves the position. All other events are recorded as they come, even
            // repeated ones, because the invariant must see what the server has really sent.
            *at = revision.max(*at);
            if event["type"] != "BOOKMARK" {
                let seen =
                    ReceivedEvent { what: word(&event["type"]), uid: word(&meta["uid"]), revision };
                watches.with(|all| all[number].seen.push(Timed::now(seen)));
            }
        }
    }

    // The next connection goes to another member, which must continue without a gap.
    client.turn();
    true
}
