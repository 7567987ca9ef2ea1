//! Watch fan-out: event latency and server cost for many watchers of one resource at a fixed rate
//! of changes.
#![expect(clippy::disallowed_methods, reason = "a measurement must not copy each piece")]
use super::measure::Measurement;
use super::operation::{collection, config_map};
use super::process;
use super::server_cpu::ServerCpu;
use bytes::Bytes;
use cli::client::{ApiClient, Connection};
use cli::failure::Failure;
use http_body_util::BodyExt;
use hyper::Method;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

pub(crate) struct WatchLoad {
    pub(crate) watchers: usize,
    /// Changes per second.
    pub(crate) rate: u64,
    pub(crate) seconds: u64,
    pub(crate) size: usize,
    pub(crate) namespace: String,
    pub(crate) pids: Vec<u32>,
}

/// How long to wait for events after the last change. The wait ends with the last event, so idle
/// time is not counted.
const TAIL: Duration = Duration::from_secs(3);
const TAIL_POLL: Duration = Duration::from_millis(5);
/// Timeout for opening a watch.
const OPEN_MAX: Duration = Duration::from_secs(10);
/// The JSON text that precedes the send time in each object.
const MARK: &[u8] = b"\"sent\":\"";

/// State shared by the watchers and the writer.
#[derive(Default)]
struct WatchProgress {
    stop: AtomicBool,
    received: AtomicU64,
}

/// How long the server's memory may settle after the last watch was opened.
const SETTLE: Duration = Duration::from_secs(2);

/// One round.
pub(crate) struct Round {
    /// The latency of each event, from sending the write to receiving the event.
    pub(crate) measured: Measurement,
    /// Server memory per idle watcher and its connection; `None` if the processes are unknown. Only
    /// meaningful in the first round, because later rounds reuse freed memory.
    pub(crate) resident_per_watcher: Option<u64>,
}

/// Opens the watches, leaves them idle for a moment, then makes the changes. `admin` may read the
/// server's metrics.
pub(crate) async fn run(
    target: &ApiClient,
    admin: &ApiClient,
    load: &WatchLoad,
) -> Result<Round, Failure> {
    let shared = Arc::new(WatchProgress::default());
    let mut watchers = Vec::new();
    // The writer has a connection of its own: watchers may take all streams of the shared ones.
    let mut writer = admin.connect().await?;
    let from = current_revision(&mut writer, &load.namespace).await?;
    let empty = resident(&load.pids);
    for _ in 0..load.watchers {
        let mut connection = target.connect().await?;
        let path = format!("{}?watch=true&resourceVersion={from}", collection(&load.namespace));
        let late = || {
            let what = format!("timed out opening watch {}", watchers.len() + 1);
            Failure::new(
                what,
                "an HTTP/2 connection carries a limited number of streams: give more --connections",
            )
        };
        let response = rt::timeout(OPEN_MAX, connection.open(Method::GET, &path, None))
            .await
            .ok_or_else(late)??;
        if !response.status().is_success() {
            let what = format!("a watch failed with HTTP status {}", response.status());
            return Err(Failure::new(what, "check that the server allows this many watchers"));
        }
        let shared = shared.clone();
        watchers.push(rt::spawn("watcher", async move {
            receive(connection, response.into_body(), &shared).await
        }));
    }
    rt::sleep(SETTLE).await;
    let full = resident(&load.pids);
    let each = |(empty, full): (u64, u64)| full.saturating_sub(empty) / load.watchers.max(1) as u64;
    let resident_per_watcher = empty.zip(full).map(each);
    let start = rt::now();
    let cost = ServerCpu::start(admin, &load.pids).await;
    let salt = rt::random();
    let mut total = Measurement::default();
    let mut sent = 0;
    for number in 0..load.rate * load.seconds {
        rt::sleep_until(start.after(Duration::from_nanos(number * 1_000_000_000 / load.rate)))
            .await;
        let body = stamped(&format!("w-{salt:x}-{number}"), load.size);
        let (status, body) =
            writer.call(Method::POST, &collection(&load.namespace), Some(body)).await?;
        if status < 300 {
            sent += load.watchers as u64;
        } else {
            total.errors += 1;
            total.error.get_or_insert_with(|| String::from_utf8_lossy(&body).into_owned());
        }
    }
    let written = rt::now();
    while shared.received.load(Ordering::Relaxed) < sent && rt::now().since(written) < TAIL {
        rt::sleep(TAIL_POLL).await;
    }
    total.elapsed_us = rt::now().since(start).as_micros() as u64;
    total.cpu_us = cost.used_us().await;
    shared.stop.store(true, Ordering::Relaxed);
    // One more change wakes each watcher, so that it sees the stop.
    let last = config_map(&format!("stop-{salt:x}"), 64, 0);
    writer.call(Method::POST, &collection(&load.namespace), Some(last)).await?;
    for each in watchers {
        total.add(each.await.unwrap_or_default());
    }
    let missing = sent.saturating_sub(total.operations());
    if missing > 0 {
        total.errors += missing;
        total.error.get_or_insert_with(|| format!("{missing} events did not arrive in time"));
    }
    Ok(Round { measured: total.checked("watch")?, resident_per_watcher })
}

/// Total resident bytes; `None` without processes.
fn resident(pids: &[u32]) -> Option<u64> {
    (!pids.is_empty()).then(|| pids.iter().map(|pid| process::resident(*pid)).sum())
}

/// The current revision. Watches that start there get no initial events.
async fn current_revision(connection: &mut Connection, namespace: &str) -> Result<String, Failure> {
    let list =
        connection.json(Method::GET, &format!("{}?limit=1", collection(namespace)), None).await?;
    let revision = list.pointer("/metadata/resourceVersion").and_then(serde_json::Value::as_str);
    revision.map(str::to_owned).ok_or_else(|| {
        Failure::new(
            "the list has no revision",
            "check that the kubeconfig points to a Kubernetes API server",
        )
    })
}

fn stamped(name: &str, size: usize) -> Bytes {
    let padding = "x".repeat(size.saturating_sub(160));
    let sent = rt::now().0.to_string();
    let metadata = json!({"name": name});
    json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata,
        "data": {"padding": padding, "sent": sent},
    })
    .to_string()
    .into()
}

async fn receive(
    _connection: Connection,
    mut body: hyper::body::Incoming,
    shared: &WatchProgress,
) -> Measurement {
    let mut measured = Measurement::default();
    let mut rest: Vec<u8> = Vec::new();
    while let Some(Ok(frame)) = body.frame().await {
        let now = rt::now().0;
        rest.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        let Some(end) = rest.iter().rposition(|byte| *byte == b'\n') else { continue };
        for line in rest[..end].split(|byte| *byte == b'\n') {
            if let Some(sent) = sent_at(line) {
                measured.latencies_us.push(now.saturating_sub(sent) / 1_000);
                shared.received.fetch_add(1, Ordering::Relaxed);
            }
        }
        rest.drain(..=end);
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
    }
    measured
}

fn sent_at(line: &[u8]) -> Option<u64> {
    let at = line.windows(MARK.len()).position(|window| window == MARK)? + MARK.len();
    let digits: Vec<u8> = line[at..].iter().copied().take_while(u8::is_ascii_digit).collect();
    std::str::from_utf8(&digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_send_time_is_parsed_from_an_event() {
        assert_eq!(super::sent_at(br#"{"object":{"data":{"sent":"123","x":"1"}}}"#), Some(123));
        assert_eq!(super::sent_at(b"{}"), None);
    }
}
