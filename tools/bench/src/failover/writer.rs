//! A writer of the failover benchmark: creates objects, increments its own counter, and records the
//! responses. A write without a response counts as unknown until a later response resolves it.
use crate::failover::settings::{NAMESPACE, REQUEST_WAIT, RETRY};
use crate::operation::{collection, config_map};
use bytes::Bytes;
use cli::client::{ApiClient, Connection};
use hyper::Method;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};

/// Every n-th write increments the counter.
const COUNT_EVERY: u64 = 4;

/// The results of one writer.
#[derive(Default)]
pub(super) struct WriterResults {
    /// The objects acknowledged with 201, and when.
    pub(super) created: Vec<(String, rt::Instant)>,
    /// Objects whose response was lost and that a retry found to exist.
    pub(super) resolved: Vec<String>,
    pub(super) counter: Counter,
    /// Responses that violate consistency, such as a conflict without a competing write.
    pub(super) impossible: Vec<String>,
}

/// An object that exactly one writer increments.
#[derive(Default)]
pub(super) struct Counter {
    pub(super) name: String,
    /// The value that was acknowledged last.
    pub(super) acknowledged: u64,
    /// Increments since then whose response was lost.
    pub(super) unknown: u64,
}

pub(super) struct Writer<'a> {
    pub(super) members: &'a [ApiClient],
    pub(super) number: usize,
    pub(super) size: usize,
    pub(super) stop: &'a AtomicBool,
}

impl Writer<'_> {
    pub(super) async fn run(self) -> WriterResults {
        let mut results = WriterResults::default();
        results.counter.name = format!("count-{}", self.number);
        let mut connection = FailoverConnection {
            members: self.members,
            at: self.number % self.members.len(),
            connection: None,
        };
        let mut iteration = 0;
        while !self.stop.load(Ordering::Relaxed) {
            iteration += 1;
            if iteration % COUNT_EVERY == 0 {
                increment(&mut connection, &mut results).await;
            } else {
                let name = format!("f-{}-{iteration}", self.number);
                create(&mut connection, &name, self.size, self.stop, &mut results).await;
            }
        }
        results
    }
}

/// A connection that moves to the next member after a failure.
struct FailoverConnection<'a> {
    members: &'a [ApiClient],
    at: usize,
    connection: Option<Connection>,
}

impl FailoverConnection<'_> {
    /// Sends one request; `None` if the response was lost.
    async fn send(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Bytes>,
    ) -> Option<(u16, Value)> {
        let request = async {
            if self.connection.is_none() {
                self.connection = self.members[self.at].connect().await.ok();
            }
            self.connection.as_mut()?.call(method, path, body).await.ok()
        };
        let answer = rt::timeout(REQUEST_WAIT, request).await.flatten();
        if answer.as_ref().is_none_or(|(status, _)| *status >= 500) {
            self.connection = None;
            self.at = (self.at + 1) % self.members.len();
            rt::sleep(RETRY).await;
        }
        answer.map(|(status, bytes)| (status, serde_json::from_slice(&bytes).unwrap_or_default()))
    }
}

/// Creates an object, retrying until it exists.
async fn create(
    connection: &mut FailoverConnection<'_>,
    name: &str,
    size: usize,
    stop: &AtomicBool,
    results: &mut WriterResults,
) {
    let mut lost = false;
    while !stop.load(Ordering::Relaxed) {
        match connection
            .send(Method::POST, &collection(NAMESPACE), Some(config_map(name, size, 0)))
            .await
        {
            Some((201, _)) => return results.created.push((name.to_owned(), rt::now())),
            // An earlier attempt succeeded, but its response was lost.
            Some((409, _)) if lost => return results.resolved.push(name.to_owned()),
            Some((409, _)) => {
                return results.impossible.push(format!("{name} existed before it was created"));
            }
            // 503 means that the write was not applied. After other errors it may have been.
            Some((503, _)) => {}
            _ => lost = true,
        }
    }
}

/// Reads the counter and writes it back plus one.
async fn increment(connection: &mut FailoverConnection<'_>, results: &mut WriterResults) {
    let counter = &mut results.counter;
    let path = format!("{}/{}", collection(NAMESPACE), counter.name);
    let Some((status, found)) = connection.send(Method::GET, &path, None).await else { return };
    let value = match status {
        200 => value(&found),
        404 => 0,
        _ => return,
    };
    // A read must include every acknowledged increment, and at most all attempted ones.
    if value < counter.acknowledged || value > counter.acknowledged + counter.unknown {
        let low = counter.acknowledged;
        let high = counter.acknowledged + counter.unknown;
        results.impossible.push(format!("{} reads {value}, not {low} to {high}", counter.name));
        return;
    }
    let fresh = counter.unknown == 0;
    let next = value + 1;
    let mut body = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": counter.name},
        "data": {"value": next.to_string()},
    });
    let (method, url) = if status == 404 {
        (Method::POST, collection(NAMESPACE))
    } else {
        body["metadata"]["resourceVersion"] = found["metadata"]["resourceVersion"].clone();
        (Method::PUT, path)
    };
    match connection.send(method, &url, Some(body.to_string().into())).await {
        Some((200 | 201, _)) => {
            counter.acknowledged = next;
            counter.unknown = 0;
        }
        // Only this writer changes the counter, so a delayed earlier attempt caused the conflict.
        Some((409, _)) if !fresh => {}
        Some((409, _)) => results
            .impossible
            .push(format!("{} had a conflict without a competing write", counter.name)),
        Some((503, _)) => {}
        _ => counter.unknown += 1,
    }
}

/// The counter's value in an object.
pub(super) fn value(object: &Value) -> u64 {
    object
        .pointer("/data/value")
        .and_then(Value::as_str)
        .and_then(|text| text.parse().ok())
        .unwrap_or(0)
}
