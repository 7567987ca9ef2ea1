//! Connects the production code of an API client to the simulated members.
use super::api_client::{ApiClient, ApiRequest};
use crate::world::trace::Node;
use client::ApiError;
use client::reflector::{ApiReply, ClusterApi};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use serde_json::Value;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

pub(crate) type ClientFactory = Arc<dyn Fn(Node) -> ApiClient + Send + Sync>;

/// The API of the simulated cluster. As in production, each request has its own connection and goes
/// to the next member.
pub(super) struct SimulatedApi {
    pub(super) node: Node,
    pub(super) clients: ClientFactory,
    /// The user of the client certificate, as in `ApiRequest::user`.
    pub(super) user: String,
    /// A silent response ends after this time.
    pub(super) silence_max: Duration,
    pub(super) requests: AtomicU8,
}

impl ClusterApi for SimulatedApi {
    fn request<'a>(
        &'a self,
        path: &'a str,
        body: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        Box::pin(async move {
            let mut client = (self.clients)(self.node);
            for _ in 0..self.requests.fetch_add(1, Ordering::Relaxed) {
                client.turn();
            }
            let request = ApiRequest {
                method: if body.is_some() { "POST" } else { "GET" }.into(),
                path: path.into(),
                content_type: "application/json".into(),
                body: body.unwrap_or_default(),
                user: self.user.clone(),
                ..ApiRequest::default()
            };
            let (code, receiver) = client
                .open(&request)
                .await
                .ok_or_else(|| io::Error::other("the connection failed"))?;
            let silence_max = self.silence_max;
            let chunks = futures::stream::try_unfold(
                (client, receiver),
                move |(client, mut receiver)| async move {
                    let frame = rt::timeout(silence_max, receiver.frame())
                        .await
                        .ok_or_else(|| io::Error::other("the member is silent"))?;
                    Ok(frame.map_err(io::Error::other)?.map(|frame| (frame, (client, receiver))))
                },
            );
            Ok((code, chunks.boxed()))
        })
    }
}
