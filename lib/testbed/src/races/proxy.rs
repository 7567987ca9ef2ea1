//! Stands between a controller and its cluster, counts its requests, and injects one fault.
use super::fault::{Activity, Fault, FaultKind};
use crate::cluster::{RunningCluster, connector, not_started};
use crate::error::TestError;
use crate::limits::{BURST_PAUSE, DELAY, HELD_PIECES_MAX};
use api::status::{Reason, Status};
use bytes::Bytes;
use client::{ApiConnector, ApiError};
use control::single::offline::Member;
use futures::{FutureExt as _, StreamExt as _};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::{Method, Request};
use loopback::forwarding::{ProxyBody, ProxyResponse, refusal, whole};
use loopback::{LoopbackListener, TemporaryFile};
use model::revision::Revision;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

/// The controller's name in the log.
pub(super) const USER: &str = "controller";

pub(super) struct FaultProxy {
    upstream: ApiConnector,
    member: Member,
    fault: Option<Fault>,
    pub(super) state: Mutex<ProxyState>,
    /// Signals that the controller must be killed.
    pub(super) crash: Notify,
}

#[derive(Default)]
pub(super) struct ProxyState {
    pub(super) activity: Activity,
    /// The last revision before the fault, and when the fault began.
    pub(super) injected: Option<(Revision, rt::Instant)>,
    /// When the present process of the controller last opened a watch.
    pub(super) last_watch: Option<rt::Instant>,
    /// Until then, the controller waits for something that the proxy holds.
    pub(super) held_until: Option<rt::Instant>,
    /// Whether changes on watches count. Before the test's command, they are the first lists.
    pub(super) counts_changes: bool,
    last_changes: BTreeMap<String, rt::Instant>,
    /// The watches of the fault's resource cannot resume from a revision before this one.
    oldest: Revision,
    /// Until then, lists that allow old data get it.
    stale_until: Option<rt::Instant>,
}

impl FaultProxy {
    /// Returns the proxy, and the controller's kubeconfig.
    pub(super) async fn start(
        running: &RunningCluster,
        fault: Option<Fault>,
    ) -> Result<(Arc<Self>, TemporaryFile), TestError> {
        let own = TemporaryFile::new(&running.cluster.kubeconfig(USER).map_err(not_started)?)?;
        let proxy = Arc::new(Self {
            upstream: connector(&own)?,
            member: running.cluster.member.clone(),
            fault,
            state: Mutex::default(),
            crash: Notify::new(),
        });
        let listener = LoopbackListener::bind().await.map_err(not_started)?;
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": USER,
            "clusters": [{"name": USER, "cluster": listener.cluster("")}],
            "users": [{"name": USER, "user": listener.user()}],
            "contexts": [{"name": USER, "context": {"cluster": USER, "user": USER}}],
        });
        let served = proxy.clone();
        let answer = move |request: Request<Bytes>| served.clone().answer(request).boxed();
        running.tasks.spawn("proxy", listener.serve(move || answer.clone()));
        Ok((proxy, TemporaryFile::new(&config.to_string())?))
    }

    async fn answer(self: Arc<Self>, request: Request<Bytes>) -> Result<ProxyResponse, Status> {
        let Some(resource) = resource_of(request.uri().path()) else {
            return self.forward(&request).await;
        };
        let is_watch = parameter(&request, "watch")
            .is_some_and(|value| !matches!(value, "0" | "false" | "False"));
        match *request.method() {
            Method::POST => self.write("create", resource, &request).await,
            Method::PUT => self.write("update", resource, &request).await,
            Method::PATCH => self.write("patch", resource, &request).await,
            Method::DELETE => self.write("delete", resource, &request).await,
            _ if is_watch => self.watch(resource, &request).await,
            _ => self.read(request).await,
        }
    }

    /// Sends the request to the cluster, as the user of the controller.
    async fn forward(&self, request: &Request<Bytes>) -> Result<ProxyResponse, Status> {
        let unavailable = |error: ApiError| Status::unavailable(error.to_string());
        let mut connection = self.upstream.connect().await.map_err(unavailable)?;
        let mut head = Request::builder().method(request.method().clone());
        for (name, value) in request.headers() {
            head = head.header(name, value);
        }
        let sent = connection.send(head, &request.uri().to_string(), request.body().clone()).await;
        Ok(sent.map_err(unavailable)?.map(ProxyBody::new))
    }

    /// Counts an operation, and returns the fault if its turn has come.
    fn count(&self, verb: &str, resource: String) -> Option<FaultKind> {
        let operation = (verb.to_owned(), resource);
        let mut state = self.state.lock();
        let count = state.activity.counts.entry(operation.clone()).or_default();
        *count += 1;
        let fault = self
            .fault
            .as_ref()
            .filter(|it| it.operation == operation && it.occurrence == *count)?;
        state.injected = Some((self.member.view().revision(), rt::now()));
        Some(fault.kind)
    }

    /// The beginning of the fault, if it has begun and has this kind.
    fn injected(&self, kind: FaultKind) -> Option<(Revision, rt::Instant)> {
        self.fault.as_ref().filter(|fault| fault.kind == kind).and(self.state.lock().injected)
    }

    fn hold_until(&self, time: rt::Instant) -> impl Future<Output = ()> + use<> {
        let mut state = self.state.lock();
        state.held_until = state.held_until.max(Some(time));
        rt::sleep_until(time)
    }

    async fn write(
        &self,
        verb: &str,
        resource: String,
        request: &Request<Bytes>,
    ) -> Result<ProxyResponse, Status> {
        let fault = self.count(verb, resource);
        match fault {
            Some(FaultKind::Refused) => return Err(Status::internal("etcdserver: leader changed")),
            Some(FaultKind::Late) => self.hold_until(rt::now().after(DELAY)).await,
            _ => {}
        }
        let response = self.forward(request).await;
        match fault {
            Some(FaultKind::Lost) => {
                Err(Status::new(504, Reason::Timeout, "the request did not complete in time"))
            }
            Some(FaultKind::Crash | FaultKind::Stale) => {
                self.crash.notify_one();
                std::future::pending().await
            }
            _ => response,
        }
    }

    /// Only `resourceVersion=0` allows an old answer.
    async fn read(&self, mut request: Request<Bytes>) -> Result<ProxyResponse, Status> {
        if parameter(&request, "resourceVersion") == Some("0") {
            self.state.lock().activity.allows_old_data = true;
            if let Some((before, _)) = self.injected(FaultKind::Stale)
                && rt::now() < *self.state.lock().stale_until.get_or_insert(rt::now().after(DELAY))
            {
                let past = format!("/asof/{before}{}", request.uri()).parse();
                *request.uri_mut() =
                    past.map_err(|_| Status::bad_request("the path is too long"))?;
            }
        }
        self.forward(&request).await
    }

    async fn watch(
        self: Arc<Self>,
        resource: String,
        request: &Request<Bytes>,
    ) -> Result<ProxyResponse, Status> {
        let opened = rt::now();
        self.state.lock().last_watch = Some(opened);
        let from = parameter(request, "resourceVersion").and_then(|text| text.parse().ok());
        if self.is_target(&resource)
            && parameter(request, "sendInitialEvents") != Some("true")
            && from.is_some_and(|from| (1..self.state.lock().oldest.0).contains(&from))
        {
            let status = Status::new(410, Reason::Expired, "too old resource version");
            let event = format!("{}\n", json!({"type": "ERROR", "object": status.to_value()}));
            let mut response = refusal(status).map(|_| whole(event.into()));
            *response.status_mut() = hyper::StatusCode::OK;
            return Ok(response);
        }

        Ok(self.forward(request).await?.map(|body| {
            let pieces = https::body::pieces(body).map(move |piece| {
                let piece = piece.map(Frame::data);
                self.clone().passes(resource.clone(), opened).map(|passes| passes.then_some(piece))
            });
            let pieces =
                pieces.buffered(HELD_PIECES_MAX).scan((), |(), piece| std::future::ready(piece));
            ProxyBody::new(StreamBody::new(pieces))
        }))
    }

    fn is_target(&self, resource: &str) -> bool {
        self.fault.as_ref().is_some_and(|fault| fault.operation.1 == resource)
    }

    /// Delays a piece of a watch that began at `opened`. Returns false if the watch ends instead.
    async fn passes(self: Arc<Self>, resource: String, opened: rt::Instant) -> bool {
        let now = rt::now();
        let is_burst = {
            let mut state = self.state.lock();
            state.counts_changes
                && state
                    .last_changes
                    .insert(resource.clone(), now)
                    .is_none_or(|last| now.since(last) > BURST_PAUSE)
        };
        if is_burst {
            self.count("watch", resource.clone());
        }

        let stale_until = self.state.lock().stale_until;
        if let Some(until) = stale_until {
            self.hold_until(until).await;
        } else if self.is_target(&resource) && self.injected(FaultKind::Lag).is_some() {
            self.hold_until(now.after(DELAY)).await;
        } else if self.is_target(&resource)
            && let Some((_, began)) = self.injected(FaultKind::Expired)
            && opened <= began
        {
            self.hold_until(began.after(DELAY)).await;
            self.state.lock().oldest = self.member.view().revision();
            return false;
        }
        true
    }
}

fn parameter<'a>(request: &'a Request<Bytes>, name: &str) -> Option<&'a str> {
    request.uri().query()?.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// The plural, with its subresource. `None` for requests that get no faults.
fn resource_of(path: &str) -> Option<String> {
    let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
    let (["api", _, rest @ ..] | ["apis", _, _, rest @ ..]) = &segments[..] else { return None };
    let rest = match rest {
        ["namespaces", _, next, ..] if !matches!(*next, "status" | "finalize") => &rest[2..],
        rest => rest,
    };
    match rest {
        [] | ["events" | "leases", ..] => None,
        [plural, _, subresource, ..] => Some(format!("{plural}/{subresource}")),
        [plural, ..] => Some((*plural).into()),
    }
}
