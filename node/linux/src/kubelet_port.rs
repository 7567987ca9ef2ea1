//! The HTTPS port of a kubelet, with its metrics and `/healthz` only (kubelet:
//! `pkg/kubelet/server`). The member signs its certificate and reviews its clients.
//!
//! A client gets 401 without valid credentials, 403 without the permission, and 429 while too many
//! others are being checked. A refusal closes the connection, and so does a port that has never had
//! a certificate. Clients that have been allowed before have their own share of connections and
//! checks, because a hostile pod may have the same address.
mod access;
mod certificate;
mod member;

use crate::limits::{
    KUBELET_ACCEPT_PAUSE, KUBELET_CONNECTIONS_MAX, KUBELET_HANDSHAKE_WAIT, KUBELET_HEAD_BYTES_MAX,
    KUBELET_IDLE_MAX,
};
use crate::metrics::Metrics;
use crate::volume::layout::machine_has_kubelet;
use access::{Holder, Refusal, Reviews};
use bytes::Bytes;
use certificate::ServingCertificate;
use futures::future::BoxFuture;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE};
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use link::session::Session;
use member::Member;
use messages::{Credential, Subresource};
use node::kubelet_port::{KubeletPort, PageError};
use rt::fair::{Slot, Slots, address_holder};
use std::convert::Infallible;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

const DEFAULT_PORT: u16 = 10_250;
/// For an agent whose port is taken. They are above the ports of Kubernetes' other programs, and
/// the load balancer assigns none of them.
const SPARE_PORTS: RangeInclusive<u16> = 10_270..=10_333;
const TEXT: &str = "text/plain; charset=utf-8";

/// Listens on the `wanted` port, or on a spare one if that is taken. Returns `None` for port 0, or
/// if no port is free.
pub(crate) async fn listen(ip: &str, wanted: Option<u16>) -> Option<TcpListener> {
    let first = match wanted {
        Some(0) => return None,
        None if machine_has_kubelet() => None,
        _ => Some(wanted.unwrap_or(DEFAULT_PORT)),
    };
    let mut failure = None;
    for port in first.into_iter().chain(SPARE_PORTS) {
        match TcpListener::bind((ip, port)).await {
            Ok(listener) => {
                if first.is_none() {
                    tracing::warn!(
                        port,
                        "/var/lib/kubelet belongs to a kubelet, so port 10250 is left to it; if \
                         none runs, pass --kubelet-port 10250"
                    );
                } else if Some(port) != first {
                    let wanted = wanted.unwrap_or(DEFAULT_PORT);
                    tracing::warn!(wanted, port, "the kubelet port is taken; using another one");
                }
                return Some(listener);
            }
            Err(error) => failure = Some(error),
        }
    }
    let error = failure.map(tracing::field::display);
    tracing::warn!(ip, error, "cannot open the kubelet port; only nodes/proxy serves metrics");
    None
}

pub(crate) struct Server {
    metrics: Metrics,
    member: Member,
    reviews: Reviews,
}

/// The other end of a connection.
struct Client {
    address: IpAddr,
    /// The verified certificate (DER).
    certificate: Option<Vec<u8>>,
    /// The CAs (PEM) that the handshake trusted.
    authority: Option<String>,
    slot: Slot<Holder>,
}

impl KubeletPort for Server {
    fn page<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<String, PageError>> {
        Box::pin(self.metrics.page(path))
    }

    fn set_member(&self, session: Session) {
        self.member.set(session);
    }

    fn set_authority(&self, authority: String) {
        self.member.set_authority(authority);
    }
}

impl Server {
    pub(crate) fn new(metrics: Metrics) -> Self {
        Self { metrics, member: Member::default(), reviews: Reviews::default() }
    }

    /// Accepts connections until the future is dropped. `authority` (PEM) signs the certificates of
    /// clients.
    pub(crate) async fn run(self: Arc<Self>, listener: TcpListener, authority: String) {
        let certificate = Arc::new(ServingCertificate::new(authority));
        let slots = Slots::new(KUBELET_CONNECTIONS_MAX);
        loop {
            rt::sleep(KUBELET_ACCEPT_PAUSE).await;
            let (socket, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "the kubelet port cannot accept a client; will retry");
                    rt::sleep(Duration::from_secs(1)).await;
                    continue;
                }
            };
            let address = address_holder(peer.ip());
            let Some(slot) = slots.acquire_provisional(Holder::Address(address)) else { continue };
            let client = Client { address, certificate: None, authority: None, slot: slot.clone() };
            let server = self.clone();
            let certificate = certificate.clone();
            rt::spawn("kubelet connection", async move {
                if let Some(Err(error)) = slot.run(server.serve(socket, client, &certificate)).await
                {
                    tracing::debug!(%peer, %error, "a connection to the kubelet port failed");
                }
            });
        }
    }

    async fn serve(
        &self,
        socket: TcpStream,
        mut client: Client,
        certificate: &ServingCertificate,
    ) -> std::io::Result<()> {
        let handshake = async {
            let acceptor = certificate.acceptor(&self.member, socket.local_addr()?.ip()).await;
            let missing = || std::io::Error::other("the port has no certificate yet");
            let (acceptor, authority) = acceptor.ok_or_else(missing)?;
            client.authority = Some(authority);
            acceptor.accept(socket).await
        };
        let stream = rt::timeout(KUBELET_HANDSHAKE_WAIT, handshake).await;
        let stream = stream.ok_or(std::io::ErrorKind::TimedOut)??;
        let chain = stream.get_ref().1.peer_certificates();
        client.certificate = chain.and_then(<[_]>::first).map(|der| der.to_vec());

        let client = &client;
        let service = hyper::service::service_fn(|request| async move {
            Ok::<_, Infallible>(self.answer(client, request).await)
        });
        let mut builder = hyper::server::conn::http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(KUBELET_IDLE_MAX);
        builder.max_buf_size(KUBELET_HEAD_BYTES_MAX);
        builder.serve_connection(TokioIo::new(stream), service).await.map_err(std::io::Error::other)
    }

    async fn answer(&self, client: &Client, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let path = request.uri().path().trim_end_matches('/');
        let subresource = match path.split('/').nth(1) {
            Some("metrics") => Subresource::Metrics,
            Some("stats") => Subresource::Stats,
            Some("healthz") => Subresource::Healthz,
            _ => Subresource::Proxy,
        };
        let certificate = client.certificate.clone().map(Credential::Certificate);
        let is_retired =
            client.authority.as_deref().is_some_and(|trusted| self.member.has_retired(trusted));
        let checked = match certificate.or_else(|| bearer_token(&request)) {
            Some(Credential::Certificate(_)) if is_retired => Err(Refusal::Unauthenticated),
            Some(credential) => {
                self.reviews.check(&self.member, client.address, credential, subresource).await
            }
            None => Err(Refusal::Unauthenticated),
        };
        if let Err(refusal) = checked {
            return respond(refusal.code(), TEXT, refusal.to_string());
        }
        client.slot.reassign(Holder::Known);

        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return respond(405, TEXT, "the kubelet port serves only GET".into());
        }
        if path == "/healthz" {
            return respond(200, TEXT, "ok".into());
        }
        match self.metrics.page(path).await {
            Ok(page) if subresource == Subresource::Stats => respond(200, "application/json", page),
            Ok(page) => respond(200, "text/plain; version=0.0.4", page),
            Err(error) => respond(error.code(), TEXT, error.to_string()),
        }
    }
}

fn bearer_token(request: &Request<Incoming>) -> Option<Credential> {
    let (scheme, token) = request.headers().get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| Credential::Token(token.trim().to_owned()))
}

/// An error ends the connection, so the limits on connections also limit refused requests.
fn respond(code: u16, media_type: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::builder().status(code).header(CONTENT_TYPE, media_type);
    if code != 200 {
        response = response.header(CONNECTION, "close");
    }
    response.body(body.into()).expect("the status and the headers are valid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_taken_port_is_replaced_by_a_spare_one_and_port_0_stays_closed() {
        let port = |listener: &TcpListener| listener.local_addr().expect("an address").port();
        let other = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let spare = listen("127.0.0.1", Some(port(&other))).await.expect("a spare port");
        assert!(SPARE_PORTS.contains(&port(&spare)));
        assert!(listen("127.0.0.1", Some(0)).await.is_none());
    }
}
