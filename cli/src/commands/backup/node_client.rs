//! Sends the steps of `messages::volume_copy` to one node, through any member.
use crate::client::{ApiClient, Connection};
use crate::failure::Failure;
use bytes::Bytes;
use control::operator::request::OperatorRequest;
use hyper::Method;
use messages::volume_copy::{CopyStep, FileEntry};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// Longer than a member waits for a node, so this passes only if the member itself has died.
const STEP_WAIT: Duration = Duration::from_secs(240);
/// A step is repeated this often if its member fails, or is busy.
const ATTEMPTS: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Clones share their connections.
#[derive(Clone)]
pub(super) struct NodeClient {
    target: ApiClient,
    node: String,
    idle: Arc<Mutex<Vec<Connection>>>,
}

/// Returns a number for a new copy.
pub(super) fn new_copy() -> u32 {
    (rt::random() >> 32) as u32
}

impl NodeClient {
    pub(super) fn new(target: &ApiClient, node: &str) -> Self {
        Self { target: target.clone(), node: node.into(), idle: Arc::default() }
    }

    pub(super) async fn ask<T: DeserializeOwned>(&self, step: CopyStep) -> Result<T, Failure> {
        serde_json::from_slice(&self.send(step).await?).map_err(|error| self.invalid(&error))
    }

    /// The whole newest list of a copy.
    pub(super) async fn entries(&self, copy: u32) -> Result<Vec<FileEntry>, Failure> {
        let mut entries = Vec::new();
        loop {
            let page: Vec<FileEntry> =
                self.ask(CopyStep::Entries { copy, from: entries.len() }).await?;
            if page.is_empty() {
                return Ok(entries);
            }
            entries.extend(page);
        }
    }

    pub(super) async fn send(&self, step: CopyStep) -> Result<Bytes, Failure> {
        let request = OperatorRequest::CopyStep { node: self.node.clone(), step: json!(step) };
        let body = Bytes::from(json!(request.body()).to_string());
        let path = request.path();
        let mut attempt = 1;
        let (code, answer) = loop {
            let late = || Err(Failure::new("a member does not answer", "see `rutter status`"));
            let result = rt::timeout(STEP_WAIT, self.post(&path, body.clone())).await;
            match result.unwrap_or_else(late) {
                Err(_) | Ok((429, _)) if attempt < ATTEMPTS => attempt += 1,
                result => break result?,
            }
            rt::sleep(RETRY_PAUSE).await;
        };
        if code == 200 {
            return Ok(answer);
        }

        let status: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let message = status["message"].as_str().unwrap_or("the member gives no reason");
        let (what, own_remedy) = message.split_once("; ").unwrap_or((message, ""));
        let next = match code {
            401 | 403 => "use an administrator's kubeconfig",
            400 | 404 => "upgrade the members and the nodes",
            _ if own_remedy.is_empty() => "correct that, and run the command again",
            _ => own_remedy,
        };
        Err(Failure::new(what, next))
    }

    pub(super) fn invalid(&self, error: &dyn std::fmt::Display) -> Failure {
        let what = format!("the answer of node {} cannot be used: {error}", self.node);
        Failure::new(what, "use the same version of rutter as the nodes")
    }

    async fn post(&self, path: &str, body: Bytes) -> Result<(u16, Bytes), Failure> {
        let idle = self.idle.lock().pop().filter(|connection| !connection.is_closed());
        let mut connection = match idle {
            Some(connection) => connection,
            None => self.target.connect().await?,
        };
        let answer = connection.call(Method::POST, path, Some(body)).await?;
        self.idle.lock().push(connection);
        Ok(answer)
    }
}
