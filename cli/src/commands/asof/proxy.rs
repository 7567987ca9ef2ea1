//! Passes a client's requests to the cluster, below `/asof/<revision>`.
//!
//! Some clients drop the path of their server's URL, as `kubectl proxy` does, so the moment is
//! added here. The cluster refuses writes and streams below that path, and the client has no
//! credential with which it could reach the cluster in another way.
use crate::client::{ApiClient, Connection};
use crate::failure::Failure;
use api::status::{Reason, Status};
use bytes::Bytes;
use futures::FutureExt as _;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use loopback::Answering;
use loopback::forwarding::{ProxyBody, ProxyResponse, relay};
use model::revision::Revision;
use percent_encoding::percent_decode_str;
use std::sync::Arc;
use tokio::sync::Mutex;

/// The first segments of the paths that have a past, or that show nothing of the cluster's state.
/// The metrics, the raw log and the status of the members are always those of the present.
const SERVED: [&str; 7] = ["api", "apis", "openapi", "version", "healthz", "livez", "readyz"];

/// Serves one connection of a client, over one connection to the cluster.
pub(super) struct PastProxy {
    cluster: ApiClient,
    revision: Revision,
    kept: Mutex<Option<Connection>>,
}

impl PastProxy {
    pub(super) fn handler(
        cluster: ApiClient,
        revision: Revision,
    ) -> impl Fn(Request<Bytes>) -> Answering {
        let proxy = Arc::new(Self { cluster, revision, kept: Mutex::new(None) });
        move |request| proxy.clone().answer(request).boxed()
    }

    async fn answer(self: Arc<Self>, mut request: Request<Bytes>) -> Result<ProxyResponse, Status> {
        let path = past_path(self.revision, request.method().is_safe(), request.uri().path())?;
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        let target = format!("{path}{query}").parse();
        *request.uri_mut() = target.map_err(|_| Status::bad_request("the path is not valid"))?;
        let client = hyper::upgrade::on(&mut request);

        let sent = self.send(&request).await;
        let mut response = sent.map_err(|failure| Status::unavailable(failure.to_string()))?;
        // A watch may use a WebSocket.
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            rt::spawn("asof stream", relay(client, hyper::upgrade::on(&mut response)));
        }
        Ok(response.map(ProxyBody::new))
    }

    /// The member may have closed the kept connection or stopped. No request changes anything, so
    /// it is then sent again, over a new connection.
    async fn send(&self, request: &Request<Bytes>) -> Result<Response<Incoming>, Failure> {
        let mut kept = self.kept.lock().await;
        if let Some(connection) = kept.as_mut()
            && let Ok(response) = connection.forward(request).await
        {
            return Ok(response);
        }
        kept.insert(self.cluster.connect().await?).forward(request).await
    }
}

/// Returns the path that the cluster gets. A client may name an earlier revision than `newest`
/// itself, as another `rutter asof` does.
fn past_path(newest: Revision, only_reads: bool, path: &str) -> Result<String, Status> {
    let mut segments = path.split('/').skip(1).peekable();
    let mut revision = newest.0;
    // A client may put its own `/asof/` behind that of its server's URL.
    while segments.next_if_eq(&"asof").is_some() {
        let named = segments.next().and_then(|text| text.parse().ok());
        revision = named.filter(|named| *named <= newest.0).ok_or_else(|| {
            Status::bad_request(format!(
                "`rutter asof` reads only revisions up to {newest}; name one of them, or run the \
                 command without `rutter asof`"
            ))
        })?;
    }
    let segments: Vec<&str> = segments.collect();

    // A proxy in front of the cluster may resolve such a segment, and so remove the moment.
    let goes_up = |segment: &&str| {
        percent_decode_str(segment).decode_utf8_lossy().split(['/', '\\']).any(|part| part == "..")
    };
    if segments.iter().any(goes_up) {
        return Err(Status::bad_request("the path has a segment `..`; remove it"));
    }
    let rest = segments.join("/");
    if !rest.is_empty() && !SERVED.contains(&segments[0]) {
        let problem =
            if only_reads { "has no past" } else { "is refused: the past cannot be changed" };
        let message = format!("/{rest} {problem}; run the command without `rutter asof`");
        return Err(Status::new(405, Reason::MethodNotAllowed, message));
    }
    Ok(format!("/asof/{revision}/{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_gets_a_revision_up_to_the_moment_or_is_refused() {
        for (path, expected) in [
            ("/api/v1/pods", Ok("/asof/7/api/v1/pods")),
            ("/asof/7/api/v1/pods/", Ok("/asof/7/api/v1/pods/")),
            ("/asof/7/asof/5/apis", Ok("/asof/5/apis")),
            ("/asof/7", Ok("/asof/7/")),
            ("/", Ok("/asof/7/")),
            ("/asof/8/api/v1/pods", Err(400)),
            ("/asof/7/asof/8/api", Err(400)),
            ("/asof/-0s/api/v1/pods", Err(400)),
            ("/api/../../../api/v1/pods", Err(400)),
            ("/api/%2e%2E%2F..%2f../api/v1/pods", Err(400)),
            ("/rutter/v1/log", Err(405)),
            ("//rutter/v1/log", Err(405)),
            ("/asof/7/%72utter/v1/log", Err(405)),
            ("/metrics", Err(405)),
        ] {
            let found = past_path(Revision(7), true, path).map_err(|status| status.code);
            assert_eq!(found, expected.map(str::to_owned), "{path}");
        }
    }
}
