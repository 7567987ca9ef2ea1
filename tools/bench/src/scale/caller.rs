//! An API client that outlasts elections and overload: it stays with one member, and repeats a
//! failed request at the next one.
#![expect(clippy::disallowed_methods, reason = "a measurement must not copy each piece")]
use super::limits::{REQUEST_MAX, RETRY_PAUSE};
use super::objects::NewObject;
use bytes::Bytes;
use cli::client::{ApiClient, Connection};
use cli::failure::Failure;
use http_body_util::BodyExt as _;
use hyper::Method;
use serde_json::Value;
use std::sync::Arc;

pub(super) struct Caller {
    members: Arc<[ApiClient]>,
    current: usize,
    connection: Option<Connection>,
    has_printed: bool,
}

impl Caller {
    /// Begins with the member of the index `first`, modulo their number.
    pub(super) fn new(members: &Arc<[ApiClient]>, first: usize) -> Self {
        Self { members: members.clone(), current: first, connection: None, has_printed: false }
    }

    /// An object that exists counts as created, because an earlier attempt may have succeeded.
    pub(super) async fn create(&mut self, (path, object): &NewObject) -> Result<(), Failure> {
        self.request(Method::POST, path, Some(object), Some(409)).await.map(drop)
    }

    pub(super) async fn delete(&mut self, path: &str) -> Result<(), Failure> {
        self.request(Method::DELETE, path, None, Some(404)).await.map(drop)
    }

    pub(super) async fn patch(&mut self, path: &str, patch: &Value) -> Result<Value, Failure> {
        self.request(Method::PATCH, path, Some(patch), None).await
    }

    /// Returns the `Status` if the object does not exist.
    pub(super) async fn get(&mut self, path: &str) -> Result<Value, Failure> {
        self.request(Method::GET, path, None, Some(404)).await
    }

    /// Reads a response of any size and drops it.
    pub(super) async fn download(&mut self, path: &str) {
        while !self.stream(path, |_| ()).await {}
    }

    /// Passes the pieces of one response to `on_data`. Returns whether the response was complete.
    pub(super) async fn stream(&mut self, path: &str, mut on_data: impl FnMut(&[u8])) -> bool {
        let reading = async {
            let mut connection = self.take_connection().await.ok()?;
            let response = connection.open(Method::GET, path, None).await.ok()?;
            let mut body = Some(response).filter(|response| response.status() == 200)?.into_body();
            while let Some(frame) = body.frame().await {
                on_data(&frame.ok()?.into_data().unwrap_or_default());
            }
            Some(connection)
        };
        self.connection = reading.await;
        if self.connection.is_none() {
            self.change_member().await;
        }
        self.connection.is_some()
    }

    /// Fails only if the request itself is wrong. The status `accepted` is no failure.
    async fn request(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        accepted: Option<u16>,
    ) -> Result<Value, Failure> {
        let body = body.map(|body| Bytes::from(body.to_string()));
        loop {
            let attempt = rt::timeout(REQUEST_MAX, self.attempt(&method, path, body.clone()));
            let problem = match attempt.await {
                Some(Ok((status, answer))) if status < 300 || Some(status) == accepted => {
                    return Ok(answer);
                }
                Some(Ok((409 | 429 | 500..=504, answer))) => answer["message"].to_string(),
                Some(Ok((status, answer))) => {
                    let what =
                        format!("{method} {path} got status {status}: {}", answer["message"]);
                    return Err(Failure::new(what, "keep the members' logs with --logs"));
                }
                Some(Err(failure)) => failure.what,
                None => format!("no answer in {} s", REQUEST_MAX.as_secs()),
            };
            if !std::mem::replace(&mut self.has_printed, true) {
                eprintln!("{method} {path} failed, will retry: {problem}");
            }
            self.change_member().await;
        }
    }

    async fn attempt(
        &mut self,
        method: &Method,
        path: &str,
        body: Option<Bytes>,
    ) -> Result<(u16, Value), Failure> {
        let content_type = match *method {
            Method::PATCH => "application/merge-patch+json",
            _ => "application/json",
        };
        let mut connection = self.take_connection().await?;
        let (status, answer) =
            connection.call_with(method.clone(), path, body, content_type).await?;
        self.connection = Some(connection);
        Ok((status, serde_json::from_slice(&answer).unwrap_or_default()))
    }

    async fn take_connection(&mut self) -> Result<Connection, Failure> {
        match self.connection.take().filter(|connection| !connection.is_closed()) {
            Some(connection) => Ok(connection),
            None => self.members[self.current % self.members.len()].connect().await,
        }
    }

    async fn change_member(&mut self) {
        self.connection = None;
        self.current += 1;
        rt::sleep(RETRY_PAUSE).await;
    }
}
