//! Test support: a standalone in-memory API server, called directly or served over HTTPS.
#![allow(dead_code, reason = "each test uses its part")]
pub mod clock;

use api::user::UserInfo;
use apiserver::http::request::{Content, Duplex, Request};
use apiserver::interfaces::nodes::Nodes;
use apiserver::listener::{HttpServer, ServerIdentity};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use hyper::{HeaderMap, Method};
use messages::{PodStream, StreamKind};
use parking_lot::Mutex;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// A bootstrapped server without sockets.
pub async fn standalone() -> ApiServer {
    let server = ApiServer::new(ServerConfig::new(consensus::Member::standalone()));
    apiserver::bootstrap::bootstrap(&server, 6443).await.expect("a cluster is founded");
    server
}

/// A fake node: logs are two lines, exec echoes its arguments and stdin, and ports echo their
/// input.
struct EchoNode {
    opened: Arc<Mutex<Vec<PodStream>>>,
}

impl Nodes for EchoNode {
    fn metrics(
        &self,
        node: &str,
        path: &str,
    ) -> BoxFuture<'static, Result<bytes::Bytes, api::status::Status>> {
        futures::future::ok(format!("{path} of {node}").into()).boxed()
    }

    fn open(
        &self,
        node: &str,
        stream: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, api::status::Status>> {
        self.opened.lock().push(stream.clone());
        let node = node.to_owned();
        async move {
            if node != "n1" {
                return Err(api::status::Status::unavailable(format!(
                    "node {node:?} has no session"
                )));
            }
            let (ours, mut theirs) = tokio::io::duplex(64 * 1024);
            rt::spawn("echo", async move {
                match stream.what {
                    StreamKind::Logs { .. } => {
                        theirs.write_all(b"one\ntwo\n").await.expect("written")
                    }
                    StreamKind::Exec { command, stdin, .. } => {
                        echo(&mut theirs, command, stdin).await
                    }
                    StreamKind::Forward { .. } | StreamKind::Proxy { .. } => {
                        let (mut read, mut write) = tokio::io::split(theirs);
                        let _ = tokio::io::copy(&mut read, &mut write).await;
                        let _ = write.shutdown().await;
                    }
                    StreamKind::Attach { .. } => {}
                }
            });
            Ok(Box::new(ours) as Box<dyn Duplex>)
        }
        .boxed()
    }
}

async fn frame(stream: &mut tokio::io::DuplexStream, channel: u8, bytes: &[u8]) {
    let mut frame = vec![channel];
    frame.extend_from_slice(&u32::try_from(bytes.len()).expect("short").to_be_bytes());
    frame.extend_from_slice(bytes);
    stream.write_all(&frame).await.expect("written");
}

/// Echoes the arguments, then stdin. Exits with 7 if the command is `fail`.
async fn echo(stream: &mut tokio::io::DuplexStream, command: Vec<String>, stdin: bool) {
    if command.len() > 1 {
        frame(stream, 1, format!("{}\n", command[1..].join(" ")).as_bytes()).await;
    }
    if stdin {
        echo_stdin(stream).await;
    }
    let code = if command[0] == "fail" { 7 } else { 0 };
    frame(stream, 3, format!("{{\"code\": {code}, \"error\": \"\"}}").as_bytes()).await;
}

/// Copies stdin to stdout until stdin is closed.
async fn echo_stdin(stream: &mut tokio::io::DuplexStream) {
    loop {
        let channel = stream.read_u8().await.expect("a channel");
        let length = stream.read_u32().await.expect("a length");
        let mut bytes = vec![0; length as usize];
        stream.read_exact(&mut bytes).await.expect("a frame");
        match channel {
            255 => break,
            0 => frame(stream, 1, &bytes).await,
            _ => {}
        }
    }
}

/// A server with one node that echoes, and a pod `p` that runs on it.
pub async fn with_pod() -> (ApiServer, Arc<Mutex<Vec<PodStream>>>) {
    let opened = Arc::new(Mutex::new(Vec::new()));
    let nodes: Arc<dyn Nodes> = Arc::new(EchoNode { opened: opened.clone() });
    let api = ApiServer::new(ServerConfig {
        nodes: Some(nodes),
        ..ServerConfig::new(consensus::Member::standalone())
    });
    apiserver::bootstrap::bootstrap(&api, 6443).await.expect("founded");
    let pod =
        r#"{"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}"#;
    let pods = "/api/v1/namespaces/default/pods";
    assert_eq!(ask(&api, "POST", pods, &[], pod).await.code, 201);
    let binding = r#"{"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n1"}}"#;
    let bound = ask(&api, "POST", &format!("{pods}/p/binding"), &[], binding).await;
    assert_eq!(bound.code, 201, "{}", bound.body);
    let again = ask(&api, "POST", &format!("{pods}/p/binding"), &[], binding).await;
    assert_eq!(again.code, 409, "{}", again.body);
    let merge = ["Content-Type: application/merge-patch+json"];
    let running = ask(
        &api,
        "PATCH",
        &format!("{pods}/p/status"),
        &merge,
        r#"{"status": {"phase": "Running"}}"#,
    )
    .await;
    assert_eq!(running.code, 200, "{}", running.body);
    (api, opened)
}

/// A complete response.
#[derive(Debug)]
pub struct Reply {
    pub code: u16,
    pub headers: HeaderMap,
    pub body: String,
}

impl Reply {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|why| panic!("{why}: {}", self.body))
    }
}

/// Sends a request as the administrator. Headers are `name: value` lines.
pub async fn ask(
    server: &ApiServer,
    method: &str,
    path: &str,
    headers: &[&str],
    body: impl Into<bytes::Bytes>,
) -> Reply {
    ask_as(server, Some(UserInfo::new("admin", &["system:masters"])), method, path, headers, body)
        .await
}

/// Sends a request as `user`, or unauthenticated.
pub async fn ask_as(
    server: &ApiServer,
    user: Option<UserInfo>,
    method: &str,
    path: &str,
    headers: &[&str],
    body: impl Into<bytes::Bytes>,
) -> Reply {
    let mut map = HeaderMap::new();
    for line in headers {
        let (name, value) = line.split_once(": ").expect("a header line");
        let name = hyper::header::HeaderName::from_bytes(name.as_bytes()).expect("a header name");
        map.append(
            name,
            hyper::header::HeaderValue::from_bytes(value.as_bytes()).expect("a header value"),
        );
    }
    let request = Request {
        method: Method::from_bytes(method.as_bytes()).expect("a method"),
        uri: path.parse().expect("a path"),
        headers: map,
        body: body.into(),
        user,
        from: None,
    };
    let (code, headers, body) = read_response(server.handle(request).await).await;
    Reply { code, headers, body: String::from_utf8(body).expect("text") }
}

/// Code, headers and all bytes of a response.
pub async fn read_response(
    response: apiserver::http::request::Response,
) -> (u16, HeaderMap, Vec<u8>) {
    let body = match response.content {
        Content::Whole(bytes) => bytes.to_vec(),
        Content::Chunks(chunks) => {
            chunks
                .fold(Vec::new(), |mut all, chunk| async move {
                    all.extend_from_slice(&chunk);
                    all
                })
                .await
        }
        Content::Relayed(chunks) => {
            let chunks = chunks.map(|chunk| chunk.expect("the body is complete"));
            chunks.collect::<Vec<_>>().await.concat()
        }
        Content::Upgrade(_) => Vec::new(),
    };
    (response.code.as_u16(), response.headers, body)
}

/// A server over HTTPS, and the kubeconfig of its admin.
pub struct Https {
    pub server: HttpServer,
    pub kubeconfig: PathBuf,
    pub directory: tempfile::TempDir,
}

pub async fn https(api: ApiServer) -> Https {
    let directory = tempfile::tempdir().expect("a directory");
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    authority.distinguished_name.push(DnType::CommonName, "test authority");
    let authority_key = KeyPair::generate().expect("a key");
    let authority_pem = authority.self_signed(&authority_key).expect("a certificate").pem();
    let issuer = Issuer::new(authority, authority_key);
    let server_key = KeyPair::generate().expect("a key");
    let mut params = CertificateParams::new(vec!["localhost".to_owned(), "127.0.0.1".to_owned()])
        .expect("names");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let chain = params.signed_by(&server_key, &issuer).expect("a certificate").pem();
    let client_key = KeyPair::generate().expect("a key");
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "admin");
    params.distinguished_name.push(DnType::OrganizationName, "system:masters");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let client = params.signed_by(&client_key, &issuer).expect("a certificate").pem();
    let identity = ServerIdentity {
        chain: chain.into_bytes(),
        key: server_key.serialize_pem().into_bytes(),
        client_authority: authority_pem.clone().into_bytes(),
    };
    let address = "127.0.0.1:0".parse().expect("an address");
    let server = HttpServer::start(address, &identity, api).await.expect("it listens");
    let kubeconfig = directory.path().join("kubeconfig");
    for (name, text) in [
        ("ca.pem", &authority_pem),
        ("client.pem", &client),
        ("client.key", &client_key.serialize_pem()),
    ] {
        std::fs::write(directory.path().join(name), text).expect("written");
    }
    write_kubeconfig(&kubeconfig, directory.path(), server.address().port());
    Https { server, kubeconfig, directory }
}

fn write_kubeconfig(file: &Path, directory: &Path, port: u16) {
    let at = directory.display();
    let text = format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: test\n\
         clusters: [{{name: test, cluster: {{server: 'https://127.0.0.1:{port}', \
         certificate-authority: {at}/ca.pem}}}},\n\
         {{name: past, cluster: {{server: 'https://127.0.0.1:{port}/asof/-0s', \
         certificate-authority: {at}/ca.pem}}}}]\n\
         users: [{{name: admin, user: {{client-certificate: {at}/client.pem, client-key: \
         {at}/client.key}}}}]\n\
         contexts: [{{name: test, context: {{cluster: test, user: admin}}}}, {{name: past, \
         context: {{cluster: past, user: admin}}}}]\n"
    );
    std::fs::write(file, text).expect("written");
}

/// Sends JSON. A `PATCH` is a JSON patch if `body` is a list, and a merge patch otherwise.
pub async fn send(server: &ApiServer, method: &str, path: &str, body: Value) -> Reply {
    let kind = match method {
        "PATCH" if body.is_array() => "Content-Type: application/json-patch+json",
        "PATCH" => "Content-Type: application/merge-patch+json",
        _ => "Content-Type: application/json",
    };
    ask(server, method, path, &[kind], body.to_string()).await
}

pub fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"]
        .as_str()
        .and_then(|text| text.parse().ok())
        .expect("a revision")
}
