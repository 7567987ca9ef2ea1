//! The three real ingress proxies: their contract, and the behaviour that needs sockets.
#![expect(clippy::disallowed_methods, reason = "the test reads its own bodies")]
use bytes::Bytes;
use contracts::ingress::{IngressFixture, add_route, apply};
use futures::channel::mpsc;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use node_ingress::IngressProxy;
use node_ingress::certificate::TlsCertificate;
use node_ingress::config::{ListenAddresses, ProxyConfig};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use testing::{Need, require};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

type TestBody = BoxBody<Bytes, hyper::Error>;

const CONNECTIONS_MAX: u32 = 128;

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

struct RealProxy {
    proxy: Box<dyn IngressProxy>,
    name: &'static str,
    dir: PathBuf,
    listen: ListenAddresses,
    endpoints: [SocketAddr; 3],
    /// The idle connection of each client. Clients with odd numbers use TLS.
    connections: RefCell<BTreeMap<usize, http1::SendRequest<TestBody>>>,
}

#[tokio::test]
async fn embedded() {
    check("builtin", 18_710).await;
}

#[tokio::test]
async fn haproxy() {
    check("haproxy", 18_720).await;
}

#[tokio::test]
async fn nginx() {
    check("nginx", 18_730).await;
}

async fn check(name: &'static str, port: u16) {
    if name != "builtin" && !require(&[Need::Program(name)]) {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let listen = ListenAddresses {
        http: ([127, 0, 0, 1], port).into(),
        https: ([127, 0, 0, 1], port + 1).into(),
        connections_max: CONNECTIONS_MAX,
    };
    let proxy =
        node_ingress::program::open_proxy(name, listen, dir.path()).expect("the proxy opens");
    let endpoints = [start_endpoint().await, start_endpoint().await, start_endpoint().await];
    let connections = RefCell::default();
    let real = RealProxy { proxy, name, dir: dir.path().into(), listen, endpoints, connections };
    contracts::ingress::check(&real).await;
    let mut config = ProxyConfig::default();
    let closed = ([127, 0, 0, 1], 1).into();
    add_route(&mut config, "", "/grpc", false, &endpoints[..1]);
    add_route(&mut config, "", "/retry", false, &[closed, endpoints[0]]);
    add_route(&mut config, "", "/crash", false, &[start_crashing_endpoint().await, endpoints[0]]);
    add_route(&mut config, "", "", false, &endpoints);
    add_route(&mut config, "secure.test", "", false, &endpoints);
    config.routes.get_mut("secure.test").expect("the host")[0].redirect = true;
    config.backends.get_mut("/grpc").expect("the backend").http2 = true;
    apply(&real, &config).await;
    let protocols = async {
        real.check_one_address_cannot_take_all_connections().await;
        // The new processes of HAProxy and NGINX have none of those connections.
        apply(&real, &config).await;
        real.check_headers().await;
        real.check_raw_requests().await;
        real.check_bodies_and_retries().await;
        real.check_only_safe_requests_are_repeated().await;
        real.check_slow_clients_do_not_delay_others().await;
        real.check_streams_survive_a_change(&config).await;
        // The embedded proxy needs no cluster IP, because each attempt uses the newest endpoints.
        if name == "builtin" {
            real.check_a_dead_machine_loses_no_request(config.clone()).await;
        } else {
            real.check_retries_with_a_cluster_ip(config.clone()).await;
        }
        real.check_graceful_stop().await;
    };
    rt::timeout(Duration::from_secs(180), protocols).await.expect("nothing hangs");
}

/// Whether more workers accept connections than the one for each processor that NGINX starts.
fn nginx_has_old_workers(dir: &Path) -> bool {
    // A process may end at any time.
    let read = |path: &str| std::fs::read_to_string(dir.join(path)).unwrap_or_default();
    let master = read("nginx/nginx.pid");
    let workers = read(&format!("/proc/{0}/task/{0}/children", master.trim()));
    let accepting = workers
        .split_whitespace()
        .filter(|pid| !read(&format!("/proc/{pid}/cmdline")).contains("shutting down"));
    let processors = read("/proc/cpuinfo");
    accepting.count() > processors.lines().filter(|line| line.starts_with("processor")).count()
}

fn body(bytes: impl Into<Bytes>) -> TestBody {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed()
}

fn request(target: &str, headers: &[(&str, &str)], content: Option<TestBody>) -> Request<TestBody> {
    let mut request =
        Request::builder().method(if content.is_some() { "POST" } else { "GET" }).uri(target);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(content.unwrap_or_else(|| body(""))).expect("a request")
}

async fn start_endpoint() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    rt::spawn("endpoint", async move {
        while let Ok((socket, _)) = listener.accept().await {
            rt::spawn("connection", async move {
                let server = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
                let service = hyper::service::service_fn(|request| echo(address, request));
                server.serve_connection_with_upgrades(TokioIo::new(socket), service).await
            });
        }
    });
    address
}

/// Starts an endpoint that reads a request and closes the connection.
async fn start_crashing_endpoint() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    rt::spawn("endpoint", async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let _ = socket.read_buf(&mut Vec::with_capacity(4_096)).await;
        }
    });
    address
}

/// Starts an endpoint that answers one request, and then acts like a machine that has died: its
/// connection stays open, and it answers no other, because the queue of its port is full.
fn start_dying_endpoint() -> SocketAddr {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let listener = socket.listen(0).expect("a listener");
    let address = listener.local_addr().expect("an address");
    rt::spawn("endpoint", async move {
        let (mut open, _) = listener.accept().await.expect("the proxy connects");
        let _queued = TcpStream::connect(address).await.expect("one connection fits");
        open.read_buf(&mut Vec::with_capacity(4_096)).await.expect("a request");
        let answer = format!("HTTP/1.1 200 OK\r\nendpoint: {address}\r\ncontent-length: 0\r\n\r\n");
        open.write_all(answer.as_bytes()).await.expect("the answer");
        std::future::pending::<()>().await;
    });
    address
}

/// Returns the request's headers with the prefix `got-`, and its body.
async fn echo(
    address: SocketAddr,
    request: Request<Incoming>,
) -> hyper::http::Result<Response<TestBody>> {
    let mut response = Response::builder()
        .header("endpoint", address.to_string())
        .header("target", request.uri().to_string());
    for (name, value) in request.headers() {
        response = response.header(format!("got-{name}"), value);
    }
    if request.headers().contains_key("upgrade") {
        rt::spawn("upgraded", async {
            let (mut reader, mut writer) =
                tokio::io::split(TokioIo::new(hyper::upgrade::on(request).await.ok()?));
            tokio::io::copy(&mut reader, &mut writer).await.ok()
        });
        let response =
            response.status(101).header("sec-websocket-accept", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        return response
            .header("connection", "upgrade")
            .header("upgrade", "websocket")
            .body(body(""));
    }
    response.body(match request.uri().path() {
        "/grpc" => {
            let status = HeaderMap::from_iter([("grpc-status".try_into()?, HeaderValue::from(0))]);
            request.into_body().with_trailers(std::future::ready(Some(Ok(status)))).boxed()
        }
        "/grpc/endless" => {
            let chunks =
                futures::stream::repeat_with(|| Ok(Frame::data(Bytes::from_static(&[0; 16_384]))));
            StreamBody::new(chunks).boxed()
        }
        "/slow" => {
            let parts =
                futures::StreamExt::then(futures::stream::iter([0, 1_300]), |millis| async move {
                    rt::sleep(Duration::from_millis(millis)).await;
                    Ok(Frame::data(Bytes::from("part")))
                });
            StreamBody::new(parts).boxed()
        }
        _ => body(request.collect().await.map(|all| all.to_bytes()).unwrap_or_default()),
    })
}

impl RealProxy {
    async fn tls(&self, host: &str, protocol: &str) -> tokio_rustls::client::TlsStream<TcpStream> {
        let socket = TcpStream::connect(self.listen.https).await.expect("the proxy listens");
        socket.set_nodelay(true).expect("an option");
        // Shared settings would resume a session, which shows the certificate of its beginning.
        https::Tls::new(https::Trust::Anyone, None)
            .expect("the settings are valid")
            .with_protocol(protocol)
            .connect(host, socket)
            .await
            .expect("a handshake")
    }

    async fn http1(&self, tls: bool) -> http1::SendRequest<TestBody> {
        let stream: Box<dyn Duplex> = match tls {
            true => Box::new(self.tls("web.test", "http/1.1").await),
            false => {
                Box::new(TcpStream::connect(self.listen.http).await.expect("the proxy listens"))
            }
        };
        let (sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.expect("a connection");
        rt::spawn("client", connection.with_upgrades());
        sender
    }

    /// Sends a request on a new connection: HTTP/2 for an `https` URL, or else HTTP/1.1 without
    /// TLS.
    async fn send(&self, mut request: Request<TestBody>) -> hyper::Result<Response<Incoming>> {
        if request.uri().scheme().is_none() {
            request.headers_mut().insert("host", HeaderValue::from_static("web.test:81"));
            return self.http1(false).await.send_request(request).await;
        }
        let stream = TokioIo::new(self.tls("web.test", "h2").await);
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        rt::spawn("client", connection);
        sender.send_request(request).await
    }

    async fn check_headers(&self) {
        let forged = "x-forwarded-for x-real-ip x-forwarded-proto x-forwarded-host forwarded \
            x-forwarded-port x-forwarded-prefix x-forwarded-scheme x-forwarded-ssl x-forwarded-uri \
            x-scheme x-original-url proxy x_forwarded_for x-forwarded_host x.real.ip";
        let forged = Vec::from_iter(forged.split(' ').map(|name| (name, "forged")));
        let connection = ("connection", "upgrade, x-forwarded-for");
        let plain = [("cookie", "a=1; b=2"), connection, ("upgrade", "h2c")];
        let split = [("cookie", "a=1"), ("cookie", "b=2")];
        for (origin, scheme, headers) in
            [("", "http", &plain[..]), ("https://web.test:81", "https", &split)]
        {
            let request = request(
                &format!("{origin}/a%2Fb//c?d=%20"),
                &[&forged[..], headers].concat(),
                None,
            );
            let response = self.send(request).await.expect("a response");
            assert!(response.headers().values().all(|value| value != "forged"), "{response:?}");
            for (name, expected) in [
                ("target", &["/a%2Fb//c?d=%20"][..]),
                ("got-host", &["web.test:81"]),
                ("got-x-forwarded-host", &["web.test:81"]),
                ("got-x-forwarded-for", &["127.0.0.1"]),
                ("got-x-real-ip", &["127.0.0.1"]),
                ("got-x-forwarded-proto", &[scheme]),
                ("got-x-forwarded-scheme", &[scheme]),
                ("got-x-forwarded-port", &["81"]),
                ("got-connection", &[]),
                ("got-cookie", &["a=1; b=2"]),
                ("got-forwarded", &[]),
                ("got-upgrade", &[]),
            ] {
                assert_eq!(
                    Vec::from_iter(response.headers().get_all(name)),
                    expected,
                    "{name}: {response:?}"
                );
            }
        }
        for (bytes, accepted) in [(20_000, true), (80_000, false)] {
            let response = self.send(request("/", &[("large", &"x".repeat(bytes))], None)).await;
            assert_eq!(
                response.is_ok_and(|response| response.status() == 200),
                accepted,
                "a header of {bytes} bytes"
            );
        }
    }

    /// Sends a request without TLS as it is, and returns the response in lower case.
    async fn exchange(&self, target: &str, host: &str) -> String {
        let mut socket = TcpStream::connect(self.listen.http).await.expect("the proxy listens");
        let request = format!("GET {target} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        socket.write_all(request.as_bytes()).await.expect("the request is sent");
        let mut response = String::new();
        socket.read_to_string(&mut response).await.expect("a response");
        response.to_ascii_lowercase()
    }

    async fn check_raw_requests(&self) {
        for (target, host, expected) in [
            ("/a%20b?c=d", "secure.test:81", "location: https://secure.test/a%20b?c=d\r\n"),
            ("/", "web.test", "got-x-forwarded-port: 80\r\n"),
        ] {
            let response = self.exchange(target, host).await;
            assert!(response.contains(expected), "{response}");
        }
        let response = self.exchange("http://web.test/", "secure.test").await;
        assert!(!response.contains("secure.test"), "the route is that of another host: {response}");
        let response = self.send(request("https://web.test/", &[], None)).await;
        assert_eq!(response.expect("a response").headers()["got-x-forwarded-port"], "443");
    }

    /// Another address opens more connections than the proxy accepts, and stalls on each.
    async fn check_one_address_cannot_take_all_connections(&self) {
        let unfinished_body = "POST / HTTP/1.1\r\nhost: web.test\r\ncontent-length: 9\r\n\r\n1";
        // NGINX limits only the time for a head.
        let unfinished_head = (self.name != "nginx").then_some("GET / HTTP/1.1\r\n");
        for sent in ["", unfinished_body].into_iter().chain(unfinished_head) {
            let mut stalled = Vec::new();
            for _ in 0..CONNECTIONS_MAX + 16 {
                let socket = TcpSocket::new_v4().expect("a socket");
                socket.bind(([127, 0, 0, 2], 0).into()).expect("a loopback address");
                // The proxy may already have refused the connection.
                if let Ok(mut socket) = socket.connect(self.listen.http).await {
                    let _ = socket.write_all(sent.as_bytes()).await;
                    stalled.push(socket);
                }
            }
            // The stalled connections would last for a minute or more.
            let response = rt::timeout(Duration::from_secs(45), self.exchange("/", "web.test"));
            let response = response.await.expect("another address is served");
            assert!(response.starts_with("http/1.1 200"), "after {sent:?}: {response}");
        }
    }

    /// One of the two endpoints refuses connections.
    async fn check_bodies_and_retries(&self) {
        let content = Bytes::from("0123456".repeat(300_000));
        for target in ["/retry", "https://web.test/retry"] {
            let unknown_length =
                StreamBody::new(futures::stream::iter([Ok(Frame::data(content.clone()))])).boxed();
            for sent in [body(content.clone()), unknown_length] {
                let response =
                    self.send(request(target, &[], Some(sent))).await.expect("a response");
                assert_eq!(response.status(), 200, "{target}");
                assert!(
                    response.collect().await.expect("a body").to_bytes() == content,
                    "{target}"
                );
            }
        }
    }

    async fn check_a_dead_machine_loses_no_request(&self, mut config: ProxyConfig) {
        let dying = start_dying_endpoint();
        add_route(&mut config, "dying.test", "", false, &[dying, self.endpoints[0]]);
        apply(self, &config).await;
        let mut answered = Vec::new();
        for _ in 0..8 {
            answered.push(self.get(0, "dying.test", "/").await.expect("an endpoint answers"));
        }
        assert_eq!(answered.iter().filter(|endpoint| **endpoint == dying).count(), 1);
    }

    async fn check_only_safe_requests_are_repeated(&self) {
        for (content, expected) in [(None, false), (Some(""), true)] {
            let mut failed = false;
            for _ in 0..12 {
                failed |= self
                    .send(request("/crash", &[], content.map(body)))
                    .await
                    .expect("a response")
                    .status()
                    != 200;
            }
            assert_eq!(failed, expected, "a GET goes to the other endpoint, and a POST does not");
        }
    }

    async fn check_retries_with_a_cluster_ip(&self, mut config: ProxyConfig) {
        let service = start_endpoint().await;
        let dead = Vec::from_iter((1..=9).map(|host| SocketAddr::from(([127, 0, 0, host], 1))));
        let live =
            [&self.endpoints[..], &[start_endpoint().await, start_endpoint().await]].concat();
        config.backends.values_mut().for_each(|backend| backend.cluster_address = Some(service));
        let cases = [
            ("/one-dead", &dead[..1], service, &[service][..]),
            ("/two-dead", &dead[..2], service, &[service]),
            ("/nine-dead", &dead, service, &[service]),
            ("/http2", &dead, service, &[service]),
            ("/first-dead", &[dead[0], live[0]], dead[1], &live[..1]),
            ("/last-dead", &[live[0], dead[0]], dead[1], &live[..1]),
            ("/live", &live, service, &live),
        ];
        for (path, endpoints, service, _) in cases {
            add_route(&mut config, "web.test", path, false, endpoints);
            let backend = config.backends.get_mut(&format!("web.test{path}")).expect("the backend");
            backend.cluster_address = Some(service);
            backend.http2 = path == "/http2";
        }
        apply(self, &config).await;
        for (path, _, _, expected) in cases {
            let mut client = self.http1(false).await;
            let mut answered = BTreeSet::new();
            for turn in 0..4 * expected.len().pow(2) {
                client.ready().await.expect("the connection stays open");
                let request =
                    request(path, &[("host", "web.test")], (turn % 4 < 2).then(|| body("sent")));
                let response = client.send_request(request).await.expect("a response");
                assert_eq!(response.status(), 200, "{path}");
                answered.insert(response.headers()["endpoint"].to_str().expect("text").to_owned());
                response.collect().await.expect("a body");
            }
            assert_eq!(answered, expected.iter().map(ToString::to_string).collect(), "{path}");
        }
        self.check_bodies_and_retries().await;
        self.check_only_safe_requests_are_repeated().await;
        self.check_streams_survive_a_change(&config).await;
    }

    /// Each client reads a part of an endless HTTP/2 response, and then stops reading.
    async fn check_slow_clients_do_not_delay_others(&self) {
        let mut stalled = Vec::new();
        for _ in 0..6 {
            let mut response = self
                .send(request("https://web.test/grpc/endless", &[], None))
                .await
                .expect("a response");
            for _ in 0..200 {
                response.frame().await.expect("a chunk").expect("no error");
            }
            stalled.push(response);
        }
    }

    /// A WebSocket and a bidirectional gRPC call exchange messages before and after a change.
    async fn check_streams_survive_a_change(&self, config: &ProxyConfig) {
        let handshake = [
            ("connection", "keep-alive, Upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
        ];
        let response = self.send(request("/", &handshake, None)).await.expect("a response");
        let mut socket =
            TokioIo::new(hyper::upgrade::on(response).await.expect("the upgrade succeeds"));
        let (messages, stream) = mpsc::unbounded();
        let send = |message: &'static str| {
            messages.unbounded_send(Ok(Frame::data(message.into()))).expect("it is open")
        };
        send("first");
        let headers = [("content-type", "application/grpc"), ("te", "trailers")];
        let call =
            request("https://web.test/grpc", &headers, Some(StreamBody::new(stream).boxed()));
        let mut call = self.send(call).await.expect("a response");
        assert_eq!(call.headers()["got-te"], "trailers");
        assert_eq!(
            call.frame().await.expect("a message").expect("no error").into_data().expect("data"),
            "first"
        );
        apply(self, config).await;
        socket.write_u32(7).await.expect("the WebSocket is open");
        assert_eq!(socket.read_u32().await.expect("an echo"), 7);
        send("second");
        drop(messages);
        let rest = call.collect().await.expect("the call ends");
        assert_eq!(rest.trailers().expect("trailers")["grpc-status"], "0");
        assert_eq!(rest.to_bytes(), "second");
    }

    async fn check_graceful_stop(&self) {
        let began = rt::now();
        let response = self.send(request("/slow", &[], None)).await.expect("a response");
        let received = rt::spawn("download", response.collect());
        self.proxy.stop().await;
        assert!(
            rt::now().since(began) >= Duration::from_millis(1_300),
            "stopping waits for the response"
        );
        assert_eq!(
            received.await.expect("no panic").expect("the whole body").to_bytes(),
            "partpart"
        );
        assert!(TcpStream::connect(self.listen.http).await.is_err());
    }
}

impl IngressFixture for RealProxy {
    fn proxy(&self) -> &dyn IngressProxy {
        &*self.proxy
    }

    fn endpoints(&self) -> [SocketAddr; 3] {
        self.endpoints
    }

    async fn get(&self, client: usize, host: &str, target: &str) -> Result<SocketAddr, u16> {
        let idle = self.connections.borrow_mut().remove(&client);
        let mut sender = match idle {
            Some(sender) => sender,
            None => self.http1(client % 2 == 1).await,
        };
        sender.ready().await.expect("the proxy does not close a connection without notice");
        let (head, body) = sender
            .send_request(request(target, &[("host", host)], None))
            .await
            .expect("a response")
            .into_parts();
        body.collect().await.expect("a body");
        // NGINX closes idle connections when it reloads.
        if self.name != "nginx"
            && head.status == 200
            && head.headers.get("connection").is_none_or(|value| value != "close")
        {
            self.connections.borrow_mut().insert(client, sender);
        }
        head.headers
            .get("endpoint")
            .and_then(|endpoint| endpoint.to_str().ok()?.parse().ok())
            .ok_or(head.status.as_u16())
    }

    async fn presents(&self, host: &str, certificate: &TlsCertificate) -> bool {
        let expected = CertificateDer::from_pem_slice(certificate.chain.as_bytes()).expect("PEM");
        self.tls(host, "http/1.1").await.get_ref().1.peer_certificates() == Some(&[expected])
    }

    async fn settle(&self) {
        self.connections.take();
        while self.name == "nginx" && nginx_has_old_workers(&self.dir) {
            rt::sleep(Duration::from_millis(20)).await;
        }
        if self.name != "builtin" {
            rt::sleep(Duration::from_millis(500)).await;
        }
    }
}
