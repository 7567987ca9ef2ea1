//! The HTTP server of `rutter console`. Below a random path, it serves the console's files and
//! passes all other requests to the cluster, also streams and WebSockets.
use super::guard;
use super::upstream::Upstream;
use crate::client::Connection;
use api::status::{Reason, Status};
use bytes::Bytes;
use debugger::limits::EDIT_BYTES_MAX;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use loopback::forwarding::{
    ProxyBody, ProxyResponse, new_secret, next_connection, read_body, refusal, relay, whole,
};
use parking_lot::Mutex;
use rt::IgnoreError as _;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// How long a browser may take to start.
const TICKET_LIFETIME: Duration = Duration::from_secs(60);

pub(super) struct ConsoleProxy {
    upstream: Arc<Upstream>,
    /// The content of `session.json`.
    session: Bytes,
    /// The revision at which the page opens, or `None` for the present.
    revision: Option<u64>,
    /// The first segment of each path.
    secret: String,
    /// A second secret that redirects to the page once, and the time at which it expires.
    ticket: Mutex<Option<(String, rt::Instant)>>,
}

impl ConsoleProxy {
    pub(super) fn new(upstream: Arc<Upstream>, session: Bytes, revision: Option<u64>) -> Self {
        Self { upstream, session, revision, secret: new_secret(), ticket: Mutex::new(None) }
    }

    /// The path of the page. Its fragment selects the moment (`console/src/model/scope.ts`).
    pub(super) fn page(&self) -> String {
        let fragment = self.revision.map(|at| format!("#/?at={at}")).unwrap_or_default();
        format!("/{}/console/{fragment}", self.secret)
    }

    /// Returns a path that redirects to the page once, within `TICKET_LIFETIME`.
    pub(super) fn issue_ticket(&self) -> String {
        let ticket = new_secret();
        let path = format!("/{ticket}/");
        let expiry = rt::now().after(TICKET_LIFETIME);
        *self.ticket.lock() = Some((ticket, expiry));
        path
    }

    /// Serves connections forever.
    pub(super) async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            let socket = next_connection(&listener).await;
            rt::spawn("console connection", self.clone().serve(socket));
        }
    }

    async fn serve(self: Arc<Self>, socket: TcpStream) {
        socket.set_nodelay(true).ignore_error("a failure only costs latency");
        // Each connection of the browser has its own to the cluster.
        let kept = Arc::new(tokio::sync::Mutex::new(None::<Connection>));
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let proxy = self.clone();
            let kept = kept.clone();
            async move {
                let mut kept = kept.lock().await;
                let mut response = proxy.answer(&mut kept, request).await.unwrap_or_else(refusal);
                console::protect(response.headers_mut());
                Ok::<_, Infallible>(response)
            }
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new());
        let serving = builder.serve_connection(TokioIo::new(socket), service).with_upgrades();
        if let Err(error) = serving.await {
            tracing::debug!(%error, "a connection of the browser ended");
        }
    }

    async fn answer(
        &self,
        kept: &mut Option<Connection>,
        request: Request<Incoming>,
    ) -> Result<ProxyResponse, Status> {
        guard::check_sender(request.headers())?;
        let uri = request.uri().clone();
        let Some(path) = guard::strip_secret(uri.path(), &self.secret) else {
            return self.redeem_ticket(uri.path());
        };
        if let Some(file) = console::serve(request.method(), path, request.headers(), &self.session)
        {
            return Ok(file.map(whole));
        }

        guard::check_api_request(path, request.headers())?;
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let target = format!("{path}{query}").parse::<Uri>();
        let target = target.map_err(|_| Status::bad_request("the path is not valid"))?;
        self.forward(kept, request, target).await
    }

    fn redeem_ticket(&self, path: &str) -> Result<ProxyResponse, Status> {
        let mut ticket = self.ticket.lock();
        let redeemed = ticket.take_if(|(secret, expiry)| {
            guard::strip_secret(path, secret).is_some() && rt::now() < *expiry
        });
        if redeemed.is_none() {
            return Err(Status::new(
                404,
                Reason::NotFound,
                "open the URL that `rutter console` printed",
            ));
        }
        let location = HeaderValue::from_str(&self.page()).expect("the path is ASCII");
        let mut response = Response::new(whole(Bytes::new()));
        *response.status_mut() = StatusCode::FOUND;
        response.headers_mut().insert(header::LOCATION, location);
        Ok(response)
    }

    async fn forward(
        &self,
        kept: &mut Option<Connection>,
        mut request: Request<Incoming>,
        target: Uri,
    ) -> Result<ProxyResponse, Status> {
        let browser = hyper::upgrade::on(&mut request);
        let (head, body) = request.into_parts();
        // An edit has the largest body. The cluster applies the limit of each other request.
        let mut forwarded = Request::new(read_body(body, EDIT_BYTES_MAX).await?);
        *forwarded.headers_mut() = guard::request_headers(&head.headers);
        *forwarded.method_mut() = head.method;
        *forwarded.uri_mut() = target;

        let sent = self.upstream.send(kept, &forwarded).await;
        let mut response = sent.map_err(|failure| Status::unavailable(failure.to_string()))?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            rt::spawn("console stream", relay(browser, hyper::upgrade::on(&mut response)));
        }
        let headers = guard::response_headers(response.headers());
        *response.headers_mut() = headers;
        Ok(response.map(ProxyBody::new))
    }
}
