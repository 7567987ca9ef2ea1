//! An HTTPS client that moves to the next member after a failure. It records requests and responses
//! in the same form as simulated clients.
use bytes::Bytes;
use cli::client::{ApiClient, Connection};
use http_body_util::BodyExt as _;
use hyper::Method;
use serde_json::Value;
use simulation::evidence::api_calls::{ApiCall, ApiCalls, Preconditions};
use simulation::evidence::{ApiWatch, ApiWatches, ReceivedEvent};
use simulation::world::clock::Timed;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const ANSWER_MAX: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// The records and stop flags shared by all clients.
#[derive(Default)]
pub(crate) struct Recording {
    pub(crate) speech: ApiCalls,
    pub(crate) watches: ApiWatches,
    /// Stops the clients.
    pub(crate) stop_clients: AtomicBool,
    /// Stops the watchers.
    pub(crate) stop_watchers: AtomicBool,
    /// Writes that each member has acknowledged.
    pub(crate) acknowledged: [AtomicU64; 3],
    /// Requests whose outcome is unknown.
    pub(crate) unknown: AtomicU64,
}

impl Recording {
    pub(crate) fn acknowledged(&self) -> [u64; 3] {
        [0, 1, 2].map(|member: usize| self.acknowledged[member].load(Ordering::SeqCst))
    }
}

pub(crate) struct Client {
    members: Arc<[ApiClient]>,
    turn: usize,
    pub(crate) number: usize,
    connection: Option<Connection>,
    pub(crate) record: Arc<Recording>,
}

impl Client {
    pub(crate) fn new(members: &Arc<[ApiClient]>, number: usize, record: &Arc<Recording>) -> Self {
        Self {
            members: members.clone(),
            turn: number,
            number,
            connection: None,
            record: record.clone(),
        }
    }

    /// Switches to the next member.
    pub(crate) fn switch_member(&mut self) {
        self.connection = None;
        self.turn += 1;
    }

    async fn connect(&mut self) -> Option<Connection> {
        match self.connection.take() {
            Some(connection) => Some(connection),
            None => self.members[self.turn % self.members.len()].connect().await.ok(),
        }
    }

    /// Sends one request and returns the code and body; `None` if the outcome is unknown.
    pub(crate) async fn ask(
        &mut self,
        method: &str,
        path: &str,
        body: Value,
    ) -> Option<(u16, Value)> {
        let name = body["metadata"]["name"].as_str().map(str::to_owned);
        let bytes = (!body.is_null()).then(|| Bytes::from(body.to_string()));
        let word = Method::from_bytes(method.as_bytes()).expect("a method");
        let begin = rt::now();
        let asking = rt::timeout(ANSWER_MAX, async {
            let mut connection = self.connect().await?;
            let (code, bytes) = connection.call(word, path, bytes).await.ok()?;
            Some((connection, code, serde_json::from_slice::<Value>(&bytes).ok()?))
        });
        let response = asking.await.flatten();
        let end = rt::now();
        let Some((connection, code, answer)) = response.filter(|(_, code, _)| *code < 500) else {
            self.record.unknown.fetch_add(1, Ordering::SeqCst);
            self.switch_member();
            return None;
        };
        self.connection = Some(connection);
        if method != "GET" && code < 300 {
            self.record.acknowledged[self.turn % self.members.len()].fetch_add(1, Ordering::SeqCst);
        }
        let method = method.to_owned();
        let path = path.to_owned();
        let by = String::new();
        let answered = answer.clone();
        self.record.speech.add(ApiCall {
            begin: begin.0,
            end: end.0,
            method,
            path,
            name,
            preconditions: Preconditions::of(&body),
            by,
            code,
            answer: answered,
        });
        Some((code, answer))
    }

    /// Lists a resource, then watches it and resumes after each disconnect, until the watchers are
    /// stopped.
    pub(crate) async fn watch(mut self, resource: &'static str) {
        let path = format!("/api/v1/{resource}");
        let from = loop {
            match self.ask("GET", &path, Value::Null).await {
                Some((200, list)) => break revision(&list),
                _ => rt::sleep(PAUSE).await,
            }
        };
        let number = self.record.watches.begin(ApiWatch { resource, from, ..ApiWatch::default() });
        let mut at = from;
        while !self.record.stop_watchers.load(Ordering::SeqCst) {
            let opened = rt::timeout(ANSWER_MAX, async {
                let mut connection = self.connect().await?;
                let path = format!("{path}?watch=1&allowWatchBookmarks=true&resourceVersion={at}");
                let response = connection.open(Method::GET, &path, None).await.ok()?;
                (response.status() == 200).then_some((connection, response.into_body()))
            });
            if let Some((_connection, body)) = opened.await.flatten() {
                self.record.watches.with(|all| all[number].connections += 1);
                self.follow(number, body, &mut at).await;
            }
            self.switch_member();
            rt::sleep(PAUSE).await;
        }
    }

    /// Reads one watch connection until it fails or is idle.
    async fn follow(&self, number: usize, mut body: hyper::body::Incoming, at: &mut u64) {
        let mut text = Vec::new();
        while let Some(Some(Ok(frame))) = rt::timeout(ANSWER_MAX, body.frame()).await {
            text.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
            while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = text.drain(..=end).collect();
                let Ok(event) = serde_json::from_slice::<Value>(&line) else { return };
                if event["type"] == "ERROR" {
                    let expired_at = (event["object"]["code"] == 410).then(|| rt::now().0);
                    self.record.watches.with(|all| all[number].expired_at = expired_at);
                    return;
                }
                let revision = revision(&event["object"]);
                *at = revision.max(*at);
                if event["type"] != "BOOKMARK" {
                    let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                    let seen = ReceivedEvent {
                        what: word(&event["type"]),
                        uid: word(&event["object"]["metadata"]["uid"]),
                        revision,
                    };
                    let seen = Timed { time: rt::now().0, value: seen };
                    self.record.watches.with(|all| all[number].seen.push(seen));
                }
            }
        }
    }
}

pub(crate) fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|word| word.parse().ok()).unwrap_or(0)
}
