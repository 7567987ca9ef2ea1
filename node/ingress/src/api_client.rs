//! The proxy's access to the Kubernetes API.
use super::limits::CONNECT_TIMEOUT;
use client::reflector::{self, ApiReply, ClusterApi};
use client::{ApiConnector, ApiError, Kubeconfig};
use futures::future::BoxFuture;
use serde_json::Value;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A name in the certificate of every API server.
const SERVER_NAME: &str = "kubernetes.default.svc";

/// An HTTPS client with a pod's credentials. Requests are rare, so each has its own connection and
/// uses the next server.
pub(super) struct InClusterApi {
    /// `host:port`; never empty.
    pub(super) servers: Vec<String>,
    pub(super) next: AtomicUsize,
    /// The directory with `token` and `ca.crt`. The node replaces both.
    pub(super) credentials: PathBuf,
}

impl ClusterApi for InClusterApi {
    fn request<'a>(
        &'a self,
        path: &'a str,
        body: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        let server = &self.servers[self.next.fetch_add(1, Ordering::Relaxed) % self.servers.len()];
        Box::pin(async move {
            let mut config = Kubeconfig::in_pod(server, &self.credentials)?;
            config.server_name = Some(SERVER_NAME.into());
            let target = ApiConnector::new(config)?.with_http2();
            let late = || ApiError::Unreachable {
                server: server.clone(),
                source: std::io::ErrorKind::TimedOut.into(),
            };
            let mut connection =
                rt::timeout(CONNECT_TIMEOUT, target.connect()).await.ok_or_else(late)??;

            let request = hyper::Request::builder()
                .method(if body.is_some() { "POST" } else { "GET" })
                .header("content-type", "application/json")
                .header("user-agent", "rutter-ingress");
            let body = body.map(|body| body.to_string()).unwrap_or_default();
            connection.send(request, path, body.into()).await.map(reflector::reply)
        })
    }
}
