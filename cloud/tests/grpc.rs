//! `rutter.cloud.v1` on the wire: `cloud.proto`, mutual TLS, and providers that are down, hang or
//! send malformed replies.
use bytes::Bytes;
use cloud::grpc::{self, CloudEndpoint, GrpcCloud, TlsFiles};
use cloud::messages::{Instance, Placement};
use cloud::provider::{CloudError, CloudProvider};
use http_body_util::{BodyExt as _, Full};
use hyper::{HeaderMap, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use pki::authority::{Authority, CertificateSubject};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::assert_matches;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use tokio::io::AsyncReadExt as _;

const PROTO: &str = include_str!("../src/cloud.proto");
const MESSAGES: &str = include_str!("../src/messages.rs");
const CALLS: &str = include_str!("../src/grpc/calls.rs");

fn between<'a>(line: &'a str, before: &str, after: char) -> Option<&'a str> {
    line.split_once(before)?.1.split(after).next()
}

/// Each field of the Rust messages in the syntax of protobuf, after the name of its message.
fn rust_fields() -> BTreeSet<String> {
    let mut fields = BTreeSet::new();
    let mut message = "";
    for line in MESSAGES.lines().chain(CALLS.lines()) {
        message = between(line, " struct ", ' ').unwrap_or(message);
        let Some(name) = between(line, "] ", ':') else { continue };
        let attribute = between(line, "#[", ']').and_then(|text| text.split_once(", "));
        let (tag, attribute) = attribute.expect("a tag and an encoding");
        let kind = match attribute.split(", ").next() {
            Some("message") => between(line, "<", '>'),
            _ if attribute.starts_with("btree_map = \"string, string\"") => {
                Some("map<string, string>")
            }
            scalar => scalar,
        };
        let repeated = if attribute.contains("repeated") { "repeated " } else { "" };
        fields.insert(format!("{message}: {repeated}{} {name} = {tag};", kind.expect("a type")));
    }
    fields
}

#[test]
fn the_proto_file_has_the_fields_and_calls_of_the_rust_code() {
    let mut fields = BTreeSet::new();
    let mut message = "";
    for line in PROTO.lines().filter(|line| !line.trim().starts_with("//")) {
        message = between(line, "message ", ' ').unwrap_or(message);
        if line.starts_with(' ') && line.contains(" = ") {
            fields.insert(format!("{message}: {}", line.trim()));
        }
    }
    assert!(fields.contains("Cloud: repeated Group groups = 3;"), "{fields:?}");
    assert_eq!(fields, rust_fields());

    let package = between(PROTO, "\npackage ", ';').expect("a package");
    let service = between(PROTO, "\nservice ", ' ').expect("a service");
    let service = format!("/{package}.{service}/");
    let calls = PROTO.lines().filter_map(|line| between(line, "  rpc ", '('));
    let constants = CALLS.lines().filter_map(|line| between(line, "&str = \"", '"'));
    let expected: Vec<&str> = [service.as_str()].into_iter().chain(calls).collect();
    assert_eq!(constants.collect::<Vec<_>>(), expected);
}

fn client(socket: &Path) -> GrpcCloud {
    GrpcCloud::new(CloudEndpoint::Unix(socket.into())).expect("a socket needs no files")
}

/// Answers every request at `socket` with this HTTP status, body and trailers.
fn answer(socket: &Path, status: u16, body: &[u8], trailers: &str) {
    let listener = grpc::listen(socket).expect("the directory is writable");
    let body = Bytes::copy_from_slice(body);
    let fields = trailers.split(',').filter_map(|field| field.split_once('='));
    let trailers: HeaderMap = fields
        .map(|(name, value)| (name.parse().expect("a name"), value.parse().expect("a value")))
        .collect();
    let service = hyper::service::service_fn(move |_| {
        let trailers = std::future::ready(Some(Ok(trailers.clone())));
        let body = Full::new(body.clone()).with_trailers(trailers);
        std::future::ready(Response::builder().status(status).body(body))
    });
    rt::spawn("provider", async move {
        while let Ok((stream, _)) = listener.accept().await {
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            rt::spawn("call", server.serve_connection(TokioIo::new(stream), service.clone()));
        }
    });
}

/// The body of a reply with `count` instances, with names as long as those of public clouds.
fn instance_list(count: usize) -> Vec<u8> {
    let instance = Instance {
        id: "i".repeat(250),
        node_name: "n".repeat(63),
        group: "g".repeat(40),
        placement: Some(Placement { zone: "z".repeat(63), ..Placement::default() }),
        external_addresses: vec!["a".repeat(39); 2],
        ..Instance::default()
    };
    let mut message = Vec::new();
    prost::encoding::message::encode(1, &instance, &mut message);
    let message = message.repeat(count);
    let length = u32::try_from(message.len()).expect("it fits").to_be_bytes();
    [&[0], &length[..], &message].concat()
}

#[tokio::test]
async fn only_a_grpc_status_throttles_or_refuses_and_a_malformed_reply_is_no_list() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().join("longer-than-the-address-of-a-socket".repeat(4));
    std::fs::create_dir(&dir).expect("a directory");
    let socket = dir.join("socket");
    let cloud = client(&socket);
    let down = cloud.list_instances("c").await;
    assert_matches!(&down, Err(CloudError::Failed(text)) if text.contains("connect"));

    let one = instance_list(1);
    let ok = "grpc-status=0";
    let cases: [(u16, &[u8], &str, &str); 16] = [
        (200, &instance_list(5_000), ok, "Ok(5000)"),
        (200, &instance_list(0), ok, "Ok(0)"),
        (200, &[], "grpc-status=8,grpc-message=slow%20down", "Throttled(\"slow down\")"),
        (200, &[], "grpc-status=12", "Refused(\"gRPC status 12\")"),
        (200, &[], "grpc-status=3,grpc-status-details-bin=!", "Refused"),
        (200, &one, "grpc-status=14,grpc-message=%ff", "Failed"),
        (200, &one, "other=0", "Failed(\"protocol error: missing grpc-status"),
        (200, &one, "grpc-status=ok", "Failed(\"gRPC status 2"),
        (403, &[], "other=0", "Failed(\"HTTP status 403"),
        (404, &one, ok, "Failed(\"HTTP status 404"),
        (200, &[], ok, "Failed(\"the body is not one"),
        (200, &one[..one.len() - 1], ok, "Failed(\"Unexpected EOF"),
        (200, &one.repeat(2), ok, "Failed(\"the body is not one"),
        (200, &[1, 0, 0, 0, 0], ok, "Failed(\"protocol error: received message with"),
        (200, &[0, 0, 0, 0, 1, 0xff], ok, "Failed(\"malformed message"),
        (200, &instance_list(10_000), ok, "Failed(\"Error, decoded message length too large"),
    ];
    for (status, body, trailers, expected) in cases {
        answer(&socket, status, body, trailers);
        let result = format!("{:?}", cloud.list_instances("c").await.map(|list| list.len()));
        assert!(result.contains(expected), "{trailers}: {result}, not {expected}");
    }
}

#[tokio::test]
async fn a_dropped_call_closes_its_connection_and_a_crash_fails_the_call() {
    let dir = tempfile::tempdir().expect("a directory");
    let socket = dir.path().join("socket");
    let listener = grpc::listen(&socket).expect("listens");
    let cloud = client(&socket);
    let read_request = async || {
        let (mut stream, _) = listener.accept().await.expect("a client");
        let mut request = Vec::new();
        while !request.ends_with(b"cluster") {
            request.push(stream.read_u8().await.expect("the request"));
        }
        stream
    };

    let call = async { panic!("the call ended: {:?}", cloud.describe("cluster").await) };
    let mut hanging = rt::race(call, read_request()).await;
    let mut rest = Vec::new();
    let closed = rt::timeout(std::time::Duration::from_secs(60), hanging.read_to_end(&mut rest));
    assert!(closed.await.is_some(), "the connection stays open");

    let crash = async { drop(read_request().await) };
    let (result, ()) = futures::future::join(cloud.describe("cluster"), crash).await;
    assert_matches!(result, Err(CloudError::Failed(_)));
}

/// Serves `provider` to the clients of `authority`, and returns the URL.
async fn serve_tls(authority: &Authority, provider: Arc<dyn CloudProvider>) -> String {
    let subject = CertificateSubject::ApiServer { names: vec!["127.0.0.1".into()] };
    let own = authority.issue(&subject, rt::wall()).expect("a certificate");
    let parse = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("PEM");
    let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).expect("PEM");
    let mut roots = rustls::RootCertStore::empty();
    roots.add(parse(&own.authority_pem)).expect("a CA");
    let ring = Arc::new(https::ring_provider());
    let clients =
        rustls::server::WebPkiClientVerifier::builder_with_provider(roots.into(), ring.clone())
            .build();
    let config = rustls::ServerConfig::builder_with_provider(ring)
        .with_safe_default_protocol_versions()
        .expect("ring has both versions")
        .with_client_cert_verifier(clients.expect("there is a CA"))
        .with_single_cert(vec![parse(&own.certificate_pem)], key);
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.expect("the key fits")));

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("https://{}", listener.local_addr().expect("an address"));
    rt::spawn("provider", async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(stream).await {
                grpc::serve_connection(provider.clone(), stream).await;
            }
        }
    });
    url
}

#[tokio::test]
async fn both_sides_of_mutual_tls_are_verified_and_new_files_are_used_at_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let socket = dir.path().join("socket");
    answer(&socket, 200, &[], "grpc-status=8,grpc-message=100%25 %C3%A9");
    let [trusted, other] =
        ["a", "b"].map(|name| Authority::generate(name, rt::wall()).expect("CA"));
    let url = serve_tls(&trusted, Arc::new(client(&socket))).await;

    let [authority, certificate, key] = ["ca", "cert", "key"].map(|name| dir.path().join(name));
    let files = TlsFiles { authority, certificate, key };
    let write = |of_server: &Authority, of_client: &Authority| {
        let subject = CertificateSubject::Client { user: "member".into(), groups: Vec::new() };
        let issue = |by: &Authority| by.issue(&subject, rt::wall()).expect("a certificate");
        let own = issue(of_client);
        std::fs::write(&files.authority, issue(of_server).authority_pem).expect("writes");
        std::fs::write(&files.certificate, own.certificate_pem).expect("writes");
        std::fs::write(&files.key, own.key_pem).expect("writes");
    };
    assert_eq!(CloudEndpoint::parse(&url, None), None, "TCP needs TLS");
    let endpoint = CloudEndpoint::parse(&url, Some(files.clone())).expect("an endpoint");
    assert!(GrpcCloud::new(endpoint.clone()).is_err(), "the files are missing");
    write(&trusted, &trusted);
    let cloud = GrpcCloud::new(endpoint).expect("the files are valid");

    assert_eq!(cloud.describe("c").await, Err(CloudError::Throttled("100% \u{e9}".into())));
    for (of_server, of_client) in [(&other, &trusted), (&trusted, &other)] {
        write(of_server, of_client);
        let result = cloud.describe("c").await;
        assert_matches!(result, Err(CloudError::Failed(_)));
    }
}
