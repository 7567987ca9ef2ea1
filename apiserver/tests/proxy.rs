//! The pod, service and node proxies, and port-forward over WebSocket channels, against a fake
//! node.
#![expect(clippy::disallowed_methods, reason = "the test reads its own bodies")]

use crate::serve::{Reply, ask};
use apiserver::http::request::Duplex;
use apiserver::interfaces::nodes::Nodes;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use futures::future::BoxFuture;
use futures::{FutureExt as _, SinkExt as _, StreamExt as _};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use messages::{PodStream, StreamKind};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::io::AsyncWriteExt as _;
use tokio_tungstenite::tungstenite::Message;

/// Each pod port is a web server that echoes its request, with TLS on 8443. Port 7 echoes raw
/// bytes, and port 1 is closed on the pod's address.
struct WebNode;

impl Nodes for WebNode {
    fn metrics(
        &self,
        node: &str,
        path: &str,
    ) -> BoxFuture<'static, Result<Bytes, api::status::Status>> {
        futures::future::ok(format!("{path} of {node}").into()).boxed()
    }

    fn open(
        &self,
        _: &str,
        stream: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, api::status::Status>> {
        async move {
            let (ours, mut theirs) = tokio::io::duplex(64 * 1024);
            let (StreamKind::Forward { port, .. } | StreamKind::Proxy { port }) = stream.what
            else {
                theirs.write_all(format!("{:?}", stream.what).as_bytes()).await.expect("written");
                return Ok(Box::new(ours) as Box<dyn Duplex>);
            };
            if stream.what == (StreamKind::Proxy { port: 1 }) {
                return Err(api::status::Status::internal("connection refused"));
            }
            rt::spawn("web", async move {
                if port == 7 {
                    let (mut read, mut write) = tokio::io::split(theirs);
                    let _ = tokio::io::copy(&mut read, &mut write).await;
                } else if port == 9 {
                    let _ = theirs.shutdown().await;
                } else if port == 8443 {
                    let Ok(theirs) = acceptor().accept(theirs).await else { return };
                    let service = hyper::service::service_fn(move |request| {
                        answer(stream.pod.clone(), port, request)
                    });
                    let _ = hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(theirs), service)
                        .await;
                } else {
                    let service = hyper::service::service_fn(move |request| {
                        answer(stream.pod.clone(), port, request)
                    });
                    let _ = hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(theirs), service)
                        .await;
                }
            });
            Ok(Box::new(ours) as Box<dyn Duplex>)
        }
        .boxed()
    }
}

/// Uses a self-signed certificate.
fn acceptor() -> tokio_rustls::TlsAcceptor {
    let key = rcgen::KeyPair::generate().expect("a key");
    let params = rcgen::CertificateParams::new(vec!["elsewhere".to_owned()]).expect("names");
    let certificate = params.self_signed(&key).expect("a certificate").der().clone();
    let key = rustls_pki_types::PrivateKeyDer::try_from(key.serialize_der()).expect("a key");
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(https::ring_provider()))
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .expect("an identity");
    Arc::new(config).into()
}

async fn answer(
    pod: String,
    port: u16,
    request: hyper::Request<Incoming>,
) -> Result<hyper::Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.expect("a body").to_bytes();
    let secret = ["authorization", "impersonate-user", "x-remote-user"]
        .iter()
        .any(|name| head.headers.contains_key(*name));
    let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
    let forwarded =
        ["uri", "host", "proto", "for"].map(|name| header(&format!("x-forwarded-{name}")));
    let echo = json!({
        "pod": pod, "port": port, "method": head.method.as_str(), "uri": head.uri.to_string(),
        "body": String::from_utf8_lossy(&body), "x": header("x-own"), "secret": secret,
        "protocols": header("sec-websocket-protocol"), "forwarded": forwarded,
    });
    let echo = if head.uri.path() == "/page" {
        r#"<a href="/x">x</a>"#.to_owned()
    } else {
        echo.to_string()
    };
    let response = hyper::Response::builder().header("X-Pod", "yes").header("Connection", "close");
    let response = match head.uri.path() {
        "/missing" => response.status(404),
        "/elsewhere" => response.status(302).header("Location", "/there"),
        "/page" => response
            .header("Content-Type", "text/html; charset=utf-8")
            .header("Service-Worker-Allowed", "/")
            .header("Access-Control-Allow-Origin", "*"),
        _ => response,
    };
    Ok(response.body(Full::from(echo)).expect("a response"))
}

const NAMESPACE: &str = "/api/v1/namespaces/default";

fn no_files(_: &hyper::Method, _: &str, _: &hyper::HeaderMap) -> Option<hyper::Response<Bytes>> {
    None
}

async fn server() -> ApiServer {
    let api = ApiServer::new(ServerConfig {
        nodes: Some(Arc::new(WebNode)),
        console: Some(no_files),
        ..ServerConfig::new(consensus::Member::standalone())
    });
    apiserver::bootstrap::bootstrap(&api, 6443).await.expect("a cluster is founded");
    let pod = json!({"metadata": {"name": "p"}, "spec": {"nodeName": "n1", "containers": [
        {"name": "c", "image": "i", "ports": [{"containerPort": 8080}]}]}});
    made(ask(&api, "POST", &format!("{NAMESPACE}/pods"), &[], pod.to_string()).await);
    let merge = ["Content-Type: application/merge-patch+json"];
    let running = ask(
        &api,
        "PATCH",
        &format!("{NAMESPACE}/pods/p/status"),
        &merge,
        r#"{"status": {"phase": "Running"}}"#,
    )
    .await;
    assert_eq!(running.code, 200, "{}", running.body);
    let ports = json!([
        {"name": "http", "port": 80, "targetPort": 8081},
        {"name": "other", "port": 81, "targetPort": 8082},
        {"name": "secret", "port": 443, "targetPort": 8443},
    ]);
    let service =
        json!({"metadata": {"name": "web"}, "spec": {"selector": {"a": "b"}, "ports": ports}});
    made(ask(&api, "POST", &format!("{NAMESPACE}/services"), &[], service.to_string()).await);
    let slice = json!({
        "metadata": {"name": "web-1", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "endpoints": [{
            "addresses": ["10.0.0.1"],
            "conditions": {"ready": true},
            "targetRef": {"kind": "Pod", "name": "p", "namespace": "default"},
        }],
        "ports": [
            {"name": "http", "port": 8081, "protocol": "TCP"},
            {"name": "other", "port": 8082, "protocol": "TCP"},
            {"name": "secret", "port": 8443, "protocol": "TCP"},
        ],
    });
    let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    made(ask(&api, "POST", slices, &[], slice.to_string()).await);
    api
}

fn made(reply: Reply) {
    assert_eq!(reply.code, 201, "{}", reply.body);
}

#[tokio::test]
async fn requests_reach_the_selected_port() {
    let api = server().await;
    let table = [
        ("pods/p/proxy/", 8080, "/"),
        ("pods/p:9000/proxy/a/b%2Fc?x=1", 9000, "/a/b%2Fc?x=1"),
        ("pods/http:p:9000/proxy/", 9000, "/"),
        ("services/web:http/proxy/a", 8081, "/a"),
        ("services/web:81/proxy/", 8082, "/"),
        ("services/http:web:other/proxy/", 8082, "/"),
        ("pods/https:p:8443/proxy/a?x=1", 8443, "/a?x=1"),
        ("services/https:web:secret/proxy/", 8443, "/"),
    ];
    for (path, port, uri) in table {
        let reply = ask(&api, "GET", &format!("{NAMESPACE}/{path}"), &[], "").await;
        assert_eq!(reply.code, 200, "{path}: {}", reply.body);
        let echo: Value = reply.json();
        assert_eq!(
            (echo["port"].as_u64(), echo["uri"].as_str(), &echo["pod"]),
            (Some(port), Some(uri), &json!("p")),
            "{path}"
        );
        assert_eq!(reply.headers["x-pod"], "yes");
        assert!(!reply.headers.contains_key("connection"), "a hop-by-hop header is not forwarded");
    }
    for method in ["POST", "PUT", "DELETE", "PATCH", "OPTIONS"] {
        let headers = ["X-Own: mine", "Authorization: Bearer secret", "X-Remote-User: admin"];
        let echo = ask(&api, method, &format!("{NAMESPACE}/pods/p/proxy/do"), &headers, "words")
            .await
            .json();
        assert_eq!(
            (&echo["method"], &echo["body"], &echo["x"], &echo["secret"]),
            (&json!(method), &json!("words"), &json!("mine"), &json!(false))
        );
    }
}

#[tokio::test]
async fn the_page_of_a_pod_does_not_share_the_consoles_origin() {
    let page =
        ask(&server().await, "GET", &format!("{NAMESPACE}/pods/p/proxy/page"), &[], "").await;
    let policy = page.headers["content-security-policy"].to_str().expect("text");
    assert!(policy.starts_with("sandbox") && !policy.contains("allow-same-origin"), "{policy}");
    assert_eq!(page.headers["x-content-type-options"], "nosniff");
    assert!(!page.headers.contains_key("service-worker-allowed"));
}

#[tokio::test]
async fn a_page_behind_kubectl_proxy_is_not_sandboxed() {
    let path = format!("{NAMESPACE}/pods/p/proxy/page");
    let headers = ["X-Forwarded-For: ::1"];
    let page = ask(&server().await, "GET", &path, &headers, "").await;
    assert_eq!(page.code, 200, "{}", page.body);
    assert!(!page.headers.contains_key("content-security-policy"));
}

#[tokio::test]
async fn a_closed_port_is_unavailable() {
    let reply = ask(&server().await, "GET", &format!("{NAMESPACE}/pods/p:1/proxy/"), &[], "").await;
    assert_eq!(reply.code, 503, "{}", reply.body);
    assert!(reply.body.contains("error trying to reach service: "), "{}", reply.body);
}

#[tokio::test]
async fn a_pod_gets_forwarding_headers_and_no_credentials() {
    let api = server().await;
    made(
        ask(&api, "POST", "/api/v1/namespaces", &[], r#"{"metadata": {"name": "proxy-1"}}"#).await,
    );
    let pods = "/api/v1/namespaces/proxy-1/pods";
    let pod = json!({
        "metadata": {"name": "proxy"},
        "spec": {"nodeName": "n1", "containers": [{"name": "c", "image": "i"}]},
    });
    made(ask(&api, "POST", pods, &[], pod.to_string()).await);
    let merge = ["Content-Type: application/merge-patch+json"];
    let running = ask(
        &api,
        "PATCH",
        &format!("{pods}/proxy/status"),
        &merge,
        r#"{"status": {"phase": "Running"}}"#,
    )
    .await;
    assert_eq!(running.code, 200, "{}", running.body);
    let headers = [
        "Host: api:6443",
        "Sec-WebSocket-Protocol: chat, base64url.bearer.authorization.k8s.io.YWJj, other",
    ];
    let echo =
        ask(&api, "GET", &format!("{pods}/proxy/proxy/proxy/a%2Fb/"), &headers, "").await.json();
    assert_eq!(
        (&echo["uri"], &echo["protocols"]),
        (&json!("/proxy/a%2Fb/"), &json!("chat, other"))
    );
    let uri = format!("{pods}/proxy/proxy/proxy/a%2Fb/");
    assert_eq!(echo["forwarded"], json!([uri, "api:6443", "https", null]));
    let page = ask(&api, "GET", &format!("{pods}/proxy/proxy/page"), &headers, "").await;
    assert_eq!(page.body, format!(r#"<a href="{pods}/proxy/proxy/x">x</a>"#));
    assert!(
        !page.headers.contains_key("content-length")
            && !page.headers.contains_key("access-control-allow-origin")
    );
}

#[tokio::test]
async fn responses_are_passed_on_unchanged() {
    let api = server().await;
    let get = async |path: &str| ask(&api, "GET", &format!("{NAMESPACE}/{path}"), &[], "").await;
    assert_eq!(get("pods/p/proxy/missing").await.code, 404);
    let moved = get("pods/p/proxy/elsewhere").await;
    assert_eq!(
        (moved.code, moved.headers["location"].to_str().expect("text")),
        (302, "/api/v1/namespaces/default/pods/p/proxy/there")
    );
    let slash = get("services/web:http/proxy?a=b").await;
    assert_eq!(
        (slash.code, slash.headers["location"].to_str().expect("text")),
        (301, "/api/v1/namespaces/default/services/web:http/proxy/?a=b")
    );
    for (path, code, want) in [
        ("pods/none/proxy/", 404, "pods \"none\" not found"),
        ("services/none/proxy/", 404, "services \"none\" not found"),
        ("services/web/proxy/", 503, "no service port \"\" found"),
        ("services/web:82/proxy/", 503, "no service port \"82\" found"),
        ("services/kubernetes:https/proxy/", 503, "no endpoints available"),
        ("pods/p:x/proxy/", 400, "invalid pod request"),
        ("pods/p:9/proxy/", 503, "error trying to reach service"),
        ("pods/https:p:8080/proxy/", 503, "error trying to reach service"),
    ] {
        let reply = get(path).await;
        let message = reply.json()["message"].as_str().unwrap_or_default().to_owned();
        assert_eq!((reply.code, message.contains(want)), (code, true), "{path}: {message}");
    }
}

#[tokio::test]
async fn kubelet_paths_are_served_or_rejected() {
    let api = server().await;
    let node = json!({"metadata": {"name": "n1"}});
    made(ask(&api, "POST", "/api/v1/nodes", &[], node.to_string()).await);
    let get = async |path: &str| ask(&api, "GET", &format!("/api/v1/nodes/{path}"), &[], "").await;
    let reply = get("n1/proxy/healthz").await;
    assert_eq!(reply.code, 503, "the node has not reported yet: {}", reply.body);
    let merge = ["Content-Type: application/merge-patch+json"];
    let ready = r#"{"status": {"conditions": [{"type": "Ready", "status": "True"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10270}}}}"#;
    assert_eq!(ask(&api, "PATCH", "/api/v1/nodes/n1/status", &merge, ready).await.code, 200);
    for (path, code, says) in [
        ("n1/proxy/healthz", 200, "ok"),
        ("n1:10250/proxy/healthz", 200, "ok"),
        ("https:n1:10250/proxy/pods", 200, r#""kind":"PodList""#),
        ("n1/proxy/pods", 200, r#""name":"p""#),
        ("n1/proxy/runningpods/", 200, r#""name":"p""#),
        (
            "n1/proxy/containerLogs/default/p/c?tailLines=3&container=other",
            200,
            "tail_lines: Some(3)",
        ),
        ("n1/proxy/containerLogs/default/p/none", 400, "container none is not valid for pod p"),
        ("n1/proxy/containerLogs/default/q/c", 404, "pods \\\"q\\\" not found"),
        ("n1/proxy/stats/summary?only_cpu_and_memory=true", 200, "/stats/summary of n1"),
        ("n1:10270/proxy/metrics/cadvisor", 200, "/metrics/cadvisor of n1"),
        ("n1/proxy/configz", 404, "does not serve"),
        ("n1:80/proxy/pods", 503, "error trying to reach service"),
        ("n2/proxy/pods", 404, "nodes \\\"n2\\\" not found"),
    ] {
        let reply = get(path).await;
        assert!(
            reply.code == code && reply.body.contains(says),
            "{path}: {} {}",
            reply.code,
            reply.body
        );
    }
    assert_eq!(
        ask(&api, "POST", "/api/v1/nodes/n1/proxy/run/default/p/c", &[], "").await.code,
        405
    );
}

#[tokio::test]
async fn port_forward_works_over_channels() {
    let api = server().await;
    let request = |query: &str| {
        let request = hyper::Request::builder()
            .uri(format!("{NAMESPACE}/pods/p/portforward{query}"))
            .header("Upgrade", "websocket")
            .header("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
            .header("Sec-WebSocket-Protocol", "v4.channel.k8s.io");
        let (head, ()) = request.body(()).expect("a request").into_parts();
        let user = Some(api::user::UserInfo::new("admin", &["system:masters"]));
        apiserver::http::request::Request {
            method: head.method,
            uri: head.uri,
            headers: head.headers,
            body: Bytes::new(),
            user,
            from: None,
        }
    };
    for bad in ["", "?ports=0", "?ports=x", "?ports=70000"] {
        assert_eq!(api.handle(request(bad)).await.code, 400, "{bad}");
    }
    let response = api.handle(request("?ports=7&ports=9")).await;
    assert_eq!(
        (response.code.as_u16(), &response.headers["sec-websocket-protocol"]),
        (101, &"v4.channel.k8s.io".parse().expect("text"))
    );
    let apiserver::http::request::Content::Upgrade(run) = response.content else {
        panic!("it is an upgrade")
    };
    let (near, far) = tokio::io::duplex(64 * 1024);
    rt::spawn("server", run(Box::new(far)));
    let role = tokio_tungstenite::tungstenite::protocol::Role::Client;
    let mut client = tokio_tungstenite::WebSocketStream::from_raw_socket(near, role, None).await;
    client.send(Message::Binary(b"\x00hello".to_vec().into())).await.expect("sent");
    let mut heard = Vec::new();
    while heard.len() < 5 {
        match client.next().await.expect("more").expect("a message") {
            Message::Binary(bytes) => heard.push(bytes.to_vec()),
            other => panic!("{other:?}"),
        }
    }
    heard.sort();
    assert_eq!(
        heard,
        [&b"\x00\x07\x00"[..], b"\x00hello", b"\x01\x07\x00", b"\x02\x09\x00", b"\x03\x09\x00"]
    );
}
