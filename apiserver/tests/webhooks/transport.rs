//! The real `ExtensionClient`: Services, URLs, certificates and kept connections.
#![expect(clippy::disallowed_methods, reason = "the test reads its own bodies")]
use super::*;
use api::status::Status;
use apiserver::extension::https_client::HttpsExtensionClient;
use apiserver::http::request::Duplex;
use apiserver::interfaces::nodes::Nodes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use messages::{PodStream, StreamKind};
use std::sync::atomic::{AtomicUsize, Ordering};

/// A TLS server that allows every request, and the node `n1` that runs it as the pod `p`.
#[derive(Clone)]
struct WebhookServer {
    acceptor: tokio_rustls::TlsAcceptor,
    ca_bundle: String,
    connections: Arc<AtomicUsize>,
    /// The next request ends its connection without an answer.
    drops: Arc<AtomicUsize>,
}

impl WebhookServer {
    fn new() -> Self {
        let names = ["hook.default.svc".to_owned(), "127.0.0.1".to_owned()];
        let own = rcgen::generate_simple_self_signed(names).expect("a certificate");
        let key = own.signing_key.serialize_der().try_into().expect("a key");
        let provider = Arc::new(https::ring_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key)
            .expect("an identity");
        Self {
            acceptor: Arc::new(config).into(),
            ca_bundle: base64::engine::general_purpose::STANDARD.encode(own.cert.pem()),
            connections: Arc::default(),
            drops: Arc::default(),
        }
    }

    fn serve(&self, stream: impl Duplex + 'static) {
        self.connections.fetch_add(1, Ordering::SeqCst);
        let handshake = self.acceptor.accept(stream);
        let drops = self.drops.clone();
        let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
            let drops = drops.swap(0, Ordering::SeqCst) > 0;
            async move {
                let body = request.into_body().collect().await.expect("a body").to_bytes();
                let (_, answer) = answer(&serde_json::from_slice(&body).expect("JSON"), json!({}));
                if drops {
                    Err("dropped")
                } else {
                    Ok(hyper::Response::new(Full::<Bytes>::from(answer)))
                }
            }
        });
        drop(rt::spawn("webhook", async move {
            // A client that does not trust the certificate ends the handshake.
            let Ok(stream) = handshake.await else { return };
            let serving = hyper::server::conn::http1::Builder::new();
            // The tests check what the client sees.
            let _ = serving.serve_connection(TokioIo::new(stream), service).await;
        }));
    }

    async fn listen(&self) -> u16 {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let server = self.clone();
        drop(rt::spawn("listener", async move {
            while let Ok((stream, _)) = listener.accept().await {
                server.serve(stream);
            }
        }));
        port
    }
}

impl Nodes for WebhookServer {
    fn open(
        &self,
        node: &str,
        to: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, Status>> {
        if (node, to.pod.as_str(), to.what) != ("n1", "p", StreamKind::Proxy { port: 8443 }) {
            return ready(Err(Status::unavailable("connection refused"))).boxed();
        }
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        self.serve(theirs);
        ready(Ok(Box::new(ours) as Box<dyn Duplex>)).boxed()
    }

    fn metrics(&self, _: &str, _: &str) -> BoxFuture<'static, Result<Bytes, Status>> {
        unreachable!("no test reads metrics")
    }
}

const SERVICES: &str = "/api/v1/namespaces/default/services";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";

/// A cluster that uses the real client, with a webhook for ConfigMaps.
async fn cluster(server: &WebhookServer, client_config: Value) -> Cluster {
    let member = Member::standalone();
    let client = HttpsExtensionClient::new(member.clone(), Some(Arc::new(server.clone())));
    let config = ServerConfig { extensions: Arc::new(client), ..ServerConfig::new(member.clone()) };
    let api = ApiServer::new(config);
    apiserver::bootstrap::bootstrap(&api, 6443).await.expect("a cluster is founded");
    let fields = json!({"clientConfig": client_config, "rules": rules("configmaps")});
    configure(&api, VALIDATING, "hook", fields).await;
    Cluster { api, member, keys: Default::default(), outside: Arc::default() }
}

/// The error of a create that asks the webhook; empty if it succeeds.
async fn error(cluster: &Cluster) -> String {
    let reply = cluster.send("POST", &format!("{MAPS}?dryRun=All"), map("a")).await;
    let text = message(&reply);
    assert!(reply.code == 201 || text.contains(r#"webhook "hook.example.com""#), "{text}");
    text
}

fn endpoint(pod: &str, ready: bool) -> Value {
    let target = json!({"kind": "Pod", "name": pod});
    json!({"addresses": ["10.0.0.1"], "conditions": {"ready": ready}, "targetRef": target})
}

#[tokio::test]
async fn a_service_is_reached_through_the_node_of_a_ready_pod_on_one_connection() {
    let server = WebhookServer::new();
    let service = json!({"namespace": "default", "name": "hook"});
    let cluster = cluster(&server, json!({"service": service, "caBundle": server.ca_bundle})).await;
    assert!(error(&cluster).await.ends_with(r#"service "hook" not found"#));

    let ports = json!([{"name": "other", "port": 80}, {"name": "tls", "port": 443}]);
    let service = json!({"metadata": {"name": "hook"}, "spec": {"ports": ports}});
    cluster.must("POST", SERVICES, service).await;
    for name in ["p", "dead"] {
        let mut pod = pod(name);
        pod["spec"]["nodeName"] = "n1".into();
        cluster.must("POST", PODS, pod).await;
    }
    let slice = json!({
        "metadata": {"name": "s", "labels": {"kubernetes.io/service-name": "hook"}},
        "addressType": "IPv4", "endpoints": [endpoint("p", false)],
        "ports": [{"name": "other", "port": 8080}, {"name": "tls", "port": 8443}],
    });
    cluster.must("POST", SLICES, slice).await;
    assert!(error(&cluster).await.ends_with(r#"no endpoints available for service "hook""#));

    let set = async |endpoints: Value| {
        cluster.must("PATCH", &format!("{SLICES}/s"), json!({"endpoints": endpoints})).await
    };
    set(json!([endpoint("p", true)])).await;
    for _ in 0..3 {
        assert_eq!(error(&cluster).await, "");
    }
    assert_eq!(server.connections.load(Ordering::SeqCst), 1);
    server.drops.store(1, Ordering::SeqCst);
    assert_eq!(error(&cluster).await, "", "a kept connection that fails is replaced");

    set(json!([endpoint("dead", true), endpoint("p", true)])).await;
    for _ in 0..12 {
        assert_eq!(error(&cluster).await, "");
    }
    set(json!([endpoint("dead", true)])).await;
    assert!(error(&cluster).await.ends_with("pod dead: connection refused"));
}

#[tokio::test]
async fn an_external_name_is_resolved_and_the_certificate_must_name_the_service() {
    let server = WebhookServer::new();
    let port = server.listen().await;
    for (name, expected) in [("hook", ""), ("other", "certificate not valid for name")] {
        let service = json!({"namespace": "default", "name": name, "port": port});
        let config = json!({"service": service, "caBundle": server.ca_bundle});
        let cluster = cluster(&server, config).await;
        let spec = json!({"type": "ExternalName", "externalName": "localhost"});
        cluster.must("POST", SERVICES, json!({"metadata": {"name": name}, "spec": spec})).await;
        let error = error(&cluster).await;
        assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{error}");
    }
}

#[tokio::test]
async fn a_url_needs_a_trusted_certificate_and_an_allowed_address() {
    let server = WebhookServer::new();
    let url = format!("https://127.0.0.1:{}/path", server.listen().await);
    let cases = [
        (url.as_str(), server.ca_bundle.as_str(), ""),
        (&url, &WebhookServer::new().ca_bundle, "tls: invalid peer certificate"),
        (&url, "", "tls: invalid peer certificate"),
        (&url, "Cg==", "unable to load root certificates"),
        ("https://169.254.169.254/", &server.ca_bundle, "addresses are not allowed"),
    ];
    for (url, ca_bundle, expected) in cases {
        let error =
            error(&cluster(&server, json!({"url": url, "caBundle": ca_bundle})).await).await;
        assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{error}");
    }
}
