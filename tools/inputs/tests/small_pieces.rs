//! The memory of each reader follows the bytes that it has received, however they are divided.
use crate::allocator::measure;
use crate::network::{
    Authority, Connection, DATA, END_STREAM, Listening, answer_on, answering, begin_http2_review,
    first_http2_data, http2_frame, status_code, write_in_pieces,
};
use crate::server::{ADMIN, PODS, Server, TENANT};
use api::status::Status;
use api::user::UserInfo;
use apiserver::authentication::config;
use apiserver::http::request::{Content, Duplex, Request};
use apiserver::interfaces::nodes::Nodes;
use apiserver::state::ServerConfig;
use bytes::Bytes;
use client::ApiError;
use client::reflector::{self, ApiReply, ClusterApi};
use consensus::Member;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use messages::{PodStream, StreamKind};
use node_linux::image::registry::pull;
use node_linux::image::store::ImageStore;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::io::AsyncWriteExt as _;

/// The length of each body. A reader that keeps its pieces needs megabytes for it.
const BODY_BYTES: usize = 10_000;
/// What single bytes may cost more than one piece: a buffer that doubles, and noise.
const EXTRA_BYTES_MAX: usize = 3 * BODY_BYTES + 64 * 1024;
/// What a piece may cost while it waits in a queue: its entry, and an allocation.
const QUEUED_PIECE_BYTES_MAX: usize = 256;

/// Returns `value` as a body of `BODY_BYTES`, which ends with a line break.
fn padded(value: &Value) -> String {
    format!("{:width$}\n", value.to_string(), width = BODY_BYTES - 1)
}

/// Runs `read` with a body in one piece and in single bytes. Its argument is the size of a piece.
async fn compare(extra_bytes_max: usize, read: impl AsyncFn(usize)) {
    // The first run fills caches.
    read(usize::MAX).await;
    let whole = measure(read(usize::MAX)).await.1.peak;
    let divided = measure(read(1)).await.1.peak;
    assert!(
        divided <= whole + extra_bytes_max,
        "{BODY_BYTES} bytes need {whole} bytes of memory in one piece, and {divided} one by one"
    );
}

const REVIEW_HEAD: &str = "POST /apis/authentication.k8s.io/v1/selfsubjectreviews HTTP/1.1\r\n\
    Host: x\r\nContent-Type: application/json\r\n";

#[tokio::test]
async fn a_request_body_may_arrive_in_single_bytes() {
    let listening = Listening::new(&Server::new().await).await;
    let user = listening.user("nobody", "guests");
    compare(EXTRA_BYTES_MAX, async |piece_bytes| {
        let mut connection = listening.connect(&user).await;
        let head = format!("{REVIEW_HEAD}Content-Length: {BODY_BYTES}\r\n\r\n");
        connection.write_all(head.as_bytes()).await.expect("written");
        let body = padded(&json!({}));
        write_in_pieces(&mut connection, body.as_bytes(), piece_bytes).await.expect("written");
        assert_eq!(status_code(&mut connection).await, Some(201));
    })
    .await;
}

#[tokio::test]
async fn a_request_body_may_arrive_in_chunks_of_one_byte() {
    let listening = Listening::new(&Server::new().await).await;
    let user = listening.user("nobody", "guests");
    compare(EXTRA_BYTES_MAX, async |piece_bytes| {
        let mut connection = listening.connect(&user).await;
        let head = format!("{REVIEW_HEAD}Transfer-Encoding: chunked\r\n\r\n");
        connection.write_all(head.as_bytes()).await.expect("written");
        for piece in padded(&json!({})).as_bytes().chunks(piece_bytes).chain([&[][..]]) {
            let chunk = [format!("{:x}\r\n", piece.len()).as_bytes(), piece, b"\r\n"].concat();
            write_in_pieces(&mut connection, &chunk, usize::MAX).await.expect("written");
        }
        assert_eq!(status_code(&mut connection).await, Some(201));
    })
    .await;
}

#[tokio::test]
async fn a_request_body_may_arrive_in_data_frames_of_one_byte() {
    let listening = Listening::new(&Server::new().await).await;
    let user = listening.user("nobody", "guests").with_protocol("h2");
    compare(EXTRA_BYTES_MAX, async |piece_bytes| {
        let mut connection = listening.connect(&user).await;
        begin_http2_review(&mut connection).await;
        for piece in padded(&json!({})).as_bytes().chunks(piece_bytes) {
            let frame = http2_frame(DATA, 0, piece);
            write_in_pieces(&mut connection, &frame, usize::MAX).await.expect("written");
        }
        let end = http2_frame(DATA, END_STREAM, &[]);
        write_in_pieces(&mut connection, &end, usize::MAX).await.expect("written");
        let answer = first_http2_data(&mut connection).await;
        assert!(answer.contains("nobody"), "{answer}");
    })
    .await;
}

#[tokio::test]
async fn a_manifest_may_arrive_in_single_bytes() {
    let directory = tempfile::tempdir().expect("a directory");
    let images = ImageStore::open(directory.path(), "/none".as_ref()).expect("it opens");
    let images = Arc::new(images.with_local_registries());
    compare(EXTRA_BYTES_MAX, async |piece_bytes| {
        let registry = answering(padded(&json!({"manifests": []})), piece_bytes, None).await;
        let error = pull(&images, &format!("{registry}/app:1"), None).await.expect_err("no image");
        assert!(error.to_string().contains(rt::process::architecture()), "{error}");
    })
    .await;
}

#[tokio::test]
async fn the_answer_of_an_admission_webhook_may_arrive_in_single_bytes() {
    let server = Server::new().await;
    let authority = Authority::new();
    let configurations = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    compare(EXTRA_BYTES_MAX, async |piece_bytes| {
        let answer = json!({"response": {"allowed": false, "status": {"message": "in pieces"}}});
        let address = answering(padded(&answer), piece_bytes, Some(authority.acceptor())).await;
        let bundle = api::format::base64::encode(authority.pem.as_bytes());
        let configuration = json!({"metadata": {"name": "a"}, "webhooks": [{
            "name": "a.example.com", "sideEffects": "None", "timeoutSeconds": 30,
            "clientConfig": {"url": format!("https://{address}"), "caBundle": bundle},
            "admissionReviewVersions": ["v1beta1"],
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"],
                "operations": ["DELETE"]}],
        }]});
        assert!(server.send(ADMIN, "POST", configurations, &configuration).await.is_ok());

        let reply = server.send(TENANT, "DELETE", &format!("{PODS}/a"), &Value::Null).await;
        assert!(reply.message().contains("in pieces"), "{}", reply.message());
        server.send(ADMIN, "DELETE", &format!("{configurations}/a"), &Value::Null).await;
    })
    .await;
}

/// The client of an OIDC issuer is the same.
#[tokio::test]
async fn the_answer_of_a_token_webhook_may_arrive_in_single_bytes() {
    let authority = Authority::new();
    let piece_sizes = [usize::MAX, 1];
    let mut servers = Vec::new();
    for piece_bytes in piece_sizes {
        let status = json!({"authenticated": true, "user": {"username": "in pieces"}});
        let version = "authentication.k8s.io/v1";
        let answer = json!({"apiVersion": version, "kind": "TokenReview", "status": status});
        let address = answering(padded(&answer), piece_bytes, Some(authority.acceptor())).await;
        let cluster = json!({"server": format!("https://{address}"), "certificate-authority": "a"});
        let file = json!({"clusters": [{"cluster": cluster}]}).to_string();
        let webhook = config::webhook(&file, &|_| Ok::<_, String>(authority.pem.clone()));
        let mut config = ServerConfig::new(Member::standalone());
        config.authentication.others.push(webhook.expect("the file is valid"));
        servers.push(Server::with(config).await);
    }

    // Each review has a new token, because the server caches the answers.
    let tokens = AtomicUsize::new(0);
    compare(EXTRA_BYTES_MAX, async |piece_bytes| {
        let server = &servers[usize::from(piece_bytes == piece_sizes[1])];
        let review = json!({"spec": {"token": tokens.fetch_add(1, Relaxed).to_string()}});
        let path = "/apis/authentication.k8s.io/v1/tokenreviews";
        let reply = String::from_utf8(server.send(ADMIN, "POST", path, &review).await.body);
        assert!(reply.as_ref().is_ok_and(|text| text.contains("in pieces")), "{reply:?}");
    })
    .await;
}

/// An API server without TLS, as the recorder and the ingress proxy see one.
struct PlainApi(SocketAddr);

impl ClusterApi for PlainApi {
    fn request<'a>(
        &'a self,
        path: &'a str,
        _: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        Box::pin(async move {
            let stream = https::dial("127.0.0.1", self.0.port(), None).await?;
            let sender = https::connect(stream, https::Protocol::Http1).await;
            let mut sender: https::Sender = sender.expect("it connects");
            let request = hyper::Request::get(path).body(Default::default())?;
            Ok(reflector::reply(sender.send(request).await.expect("a response")))
        })
    }
}

#[tokio::test]
async fn a_response_to_the_client_may_arrive_in_single_bytes() {
    compare(EXTRA_BYTES_MAX, async |piece_bytes| {
        let api = PlainApi(answering(padded(&json!({})), piece_bytes, None).await);
        let (_, body) = reflector::fetch(&api, "/", None).await.expect("a response");
        assert_eq!(body.len(), BODY_BYTES);
    })
    .await;
}

#[tokio::test]
async fn a_watch_event_may_arrive_in_single_bytes() {
    compare(EXTRA_BYTES_MAX, async |piece_bytes| {
        let event = json!({"type": "ADDED", "object": {"metadata": {"resourceVersion": "2"}}});
        let api = PlainApi(answering(padded(&event), piece_bytes, None).await);
        let mut revision = Some("1".to_owned());
        reflector::resume(&api, "/?", &mut revision, &|_| ()).await.expect("the watch ends");
        assert_eq!(revision.as_deref(), Some("2"));
    })
    .await;
}

#[tokio::test]
async fn a_watch_event_without_an_end_is_refused() {
    let api = PlainApi(answering(" ".repeat(40 << 20), 1 << 20, None).await);
    let mut revision = Some("1".to_owned());
    let (result, cost) = measure(reflector::resume(&api, "/?", &mut revision, &|_| ())).await;
    assert!(result.is_err() && cost.peak < 36 << 20, "{result:?} after {} bytes", cost.peak);
}

/// A pod that writes its log and its HTTP responses in pieces, and never reads a forwarded port.
struct SlowPod {
    piece_bytes: AtomicUsize,
}

impl Nodes for SlowPod {
    fn open(
        &self,
        _: &str,
        stream: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, Status>> {
        let piece_bytes = self.piece_bytes.load(Relaxed);
        let (near, far) = tokio::io::duplex(2 * BODY_BYTES);
        rt::spawn("pod", async move {
            let mut far: Connection = Box::new(far);
            let body = padded(&Value::Null);
            match stream.what {
                StreamKind::Logs { .. } => {
                    write_in_pieces(&mut far, body.as_bytes(), piece_bytes).await
                }
                StreamKind::Proxy { .. } => answer_on(far, body.as_bytes(), piece_bytes).await,
                _ => std::future::pending().await,
            }
        });
        futures::future::ok(Box::new(near) as Box<dyn Duplex>).boxed()
    }

    fn metrics(&self, _: &str, _: &str) -> BoxFuture<'static, Result<Bytes, Status>> {
        futures::future::err(Status::unavailable("this node has no metrics")).boxed()
    }
}

async fn with_slow_pod() -> (Server, Arc<SlowPod>) {
    let pod = Arc::new(SlowPod { piece_bytes: AtomicUsize::new(1) });
    let mut config = ServerConfig::new(Member::standalone());
    config.nodes = Some(pod.clone());
    (Server::with(config).await, pod)
}

async fn open_stream(
    server: &Server,
    subresource: &str,
    headers: &[(&'static str, &str)],
) -> Content {
    let mut request = Request {
        method: hyper::Method::GET,
        uri: format!("{PODS}/a/{subresource}").parse().expect("a path"),
        headers: Default::default(),
        body: Bytes::new(),
        user: Some(UserInfo::new(ADMIN, &["system:masters"])),
        from: None,
    };
    for (name, value) in headers {
        request.headers.insert(*name, value.parse().expect("a header"));
    }
    server.api.handle(request).await.content
}

/// Keeps all pieces of a response, as the send queue does while a client does not read.
async fn compare_queued_pieces(subresource: &str) {
    let (server, pod) = with_slow_pod().await;
    compare(BODY_BYTES * QUEUED_PIECE_BYTES_MAX, async |piece_bytes| {
        pod.piece_bytes.store(piece_bytes, Relaxed);
        let Content::Relayed(pieces) = open_stream(&server, subresource, &[]).await else {
            panic!("the response is not a stream");
        };
        let queue: Vec<Bytes> = pieces.map(|piece| piece.expect("a piece")).collect().await;
        assert_eq!(queue.iter().map(Bytes::len).sum::<usize>(), BODY_BYTES);
    })
    .await;
}

#[tokio::test]
async fn the_pieces_of_a_log_keep_no_buffers_alive() {
    compare_queued_pieces("log").await;
}

#[tokio::test]
async fn the_pieces_of_a_proxied_response_keep_no_buffers_alive() {
    compare_queued_pieces("proxy/").await;
}

const WEBSOCKET: [(&str, &str); 4] = [
    ("connection", "Upgrade"),
    ("upgrade", "websocket"),
    ("sec-websocket-version", "13"),
    ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
];
const SPDY: [(&str, &str); 3] = [
    ("connection", "Upgrade"),
    ("upgrade", "SPDY/3.1"),
    ("x-stream-protocol-version", "portforward.k8s.io"),
];

/// A binary message for channel 0, with a mask of zeros (RFC 6455, section 5.2).
fn websocket_message(bytes: usize) -> Vec<u8> {
    [&[0x82, 0xff][..], &(bytes as u64).to_be_bytes(), &[0; 4], &vec![0; bytes]].concat()
}

/// Sends `input` to a port-forward until the server stops reading, and checks the server's memory.
async fn check_port_forward(headers: &[(&'static str, &str)], input: &[u8]) {
    let (server, _) = with_slow_pod().await;
    let Content::Upgrade(run) = open_stream(&server, "portforward?ports=80", headers).await else {
        panic!("the connection is not upgraded");
    };
    let (near, far) = tokio::io::duplex(256 * 1024);
    let (mut answers, mut requests) = tokio::io::split(near);
    rt::spawn("client", async move { tokio::io::copy(&mut answers, &mut tokio::io::sink()).await });
    rt::spawn("port-forward", run(Box::new(far)));

    // All tasks run in this thread and without sockets, so they are blocked after these turns.
    let turns = async {
        for _ in 0..5_000 {
            tokio::task::yield_now().await;
        }
    };
    // The server may close the connection instead.
    let sending = requests.write_all(input).map(drop);
    let peak = measure(rt::race(sending, turns)).await.1.peak;
    assert!(peak < 8 << 20, "a port-forward holds {peak} bytes");
}

#[tokio::test]
async fn a_port_forward_queues_few_bytes_of_websocket_messages() {
    check_port_forward(&WEBSOCKET, &websocket_message(1 << 20).repeat(40)).await;
}

#[tokio::test]
async fn a_port_forward_holds_few_bytes_of_a_huge_websocket_message() {
    let mut message = websocket_message(15 << 20);
    check_port_forward(&WEBSOCKET, &message).await;
    let tunnel = [("sec-websocket-protocol", "SPDY/3.1+portforward.k8s.io")];
    let data = https::spdy::data(1, &vec![0; (15 << 20) - 8], false);
    message.truncate(message.len() - data.len());
    message.extend_from_slice(&data);
    check_port_forward(&[&WEBSOCKET[..], &tunnel].concat(), &message).await;
}

#[tokio::test]
async fn a_port_forward_queues_few_bytes_of_spdy_frames() {
    let headers = [("streamtype", "data"), ("port", "80"), ("requestid", "0")];
    let open = https::spdy::FrameWriter::default().open(1, &headers);
    let data = https::spdy::data(1, &vec![0; 1 << 20], false).repeat(40);
    check_port_forward(&SPDY, &[&open[..], &data].concat()).await;
    let huge = https::spdy::data(1, &vec![0; 15 << 20], false);
    check_port_forward(&SPDY, &[open, huge].concat()).await;
}

#[tokio::test]
async fn a_port_forward_keeps_few_bytes_for_error_streams() {
    let mut writer = https::spdy::FrameWriter::default();
    let mut input = Vec::new();
    for stream in 0..1_000 {
        let id = format!("{stream}{}", "0".repeat(15_000));
        input.extend(writer.open(stream, &[("streamtype", "error"), ("requestid", &id)]));
    }
    // Data for an unknown stream is dropped. It only keeps the client sending meanwhile.
    input.extend(https::spdy::data(9_999, &[0; 1_024], false).repeat(1_024));
    check_port_forward(&SPDY, &input).await;
}
