//! Aggregated API servers that are down, slow or hostile. `tools/compat` has a real one.
use crate::serve::clock::{Clock, with_clock};
use crate::serve::{Reply, ask, ask_as};
use api::user::UserInfo;
use apiserver::aggregation;
use apiserver::authentication::front_proxy::FrontProxy;
use apiserver::extension::client::{
    CallError, ClientCertificate, ExtensionClient, ExtensionRequest, ExtensionResponse,
    ResponseBody, Server,
};
use apiserver::http::request::{Content, Request};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use futures::future::{BoxFuture, join, join_all};
use futures::{FutureExt as _, StreamExt as _, stream};
use hyper::header::{HeaderValue, LOCATION};
use hyper::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::assert_matches;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const BOATS: &str = "/apis/a.dev/v1/namespaces/default/boats";
const MERGE: &str = "Content-Type: application/merge-patch+json";
const AGGREGATED: &str =
    "Accept: application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// A server with the kind Boat. It answers other requests with their headers.
#[derive(Default)]
struct Remote(Mutex<RemoteState>);

#[derive(Default)]
struct RemoteState {
    hangs: bool,
    /// Replaces the discovery document.
    discovery: Option<Value>,
    /// The names of the boats in the namespace `old`. The boat `kept` cannot be deleted.
    boats: Vec<&'static str>,
    calls: usize,
}

impl ExtensionClient for Remote {
    fn send<'a>(
        &'a self,
        server: &'a Server,
        request: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>> {
        assert!(server.identity.is_some());
        let mut state = self.0.lock();
        state.calls += 1;
        if state.hangs {
            return futures::future::pending().boxed();
        }
        let path = request.path.split('?').next().unwrap_or_default();
        let body = match path.split('/').collect::<Vec<_>>()[1..] {
            ["apis", _, _] => state.discovery.clone().unwrap_or_else(|| {
                let boats = json!({
                    "name": "boats", "kind": "Boat", "namespaced": true,
                    "verbs": ["list", "delete"],
                });
                json!({"groupVersion": "a.dev/v1", "resources": [boats, {"name": "pods/load"}]})
            }),
            ["openapi", ..] => json!({"paths": {"/apis/a.dev/v1/boats": {}, "/api/v1/pods": {}}}),
            [.., "old", "boats"] => {
                let items = state.boats.iter().map(|name| json!({"metadata": {"name": name}}));
                json!({"items": items.collect::<Value>()})
            }
            [.., "old", "boats", name] if request.method == Method::DELETE => {
                state.boats.retain(|boat| *boat != name || *boat == "kept");
                json!({})
            }
            _ => {
                let line = |(name, value): (_, &HeaderValue)| {
                    let value = value.to_str().expect("text");
                    format!("{name}: {value}")
                };
                let headers: Vec<String> = request.headers.iter().map(line).collect();
                json!({"path": request.path, "headers": headers, "body": request.body.len()})
            }
        };
        let mut response = ExtensionResponse::whole(StatusCode::OK, body.to_string().into());
        if path.ends_with("/moved") {
            response.code = StatusCode::FOUND;
            response.headers.insert(LOCATION, HeaderValue::from_static("/api/v1/secrets"));
        }
        if path.ends_with("/broken") {
            let error = CallError::Connection(std::io::Error::other("reset").into());
            response.body = ResponseBody::Chunks(stream::iter([Err(error)]).boxed());
        }
        if path.ends_with("/log") {
            response.body = ResponseBody::Chunks(stream::pending().boxed());
        }
        futures::future::ok(response).boxed()
    }
}

struct Cluster {
    api: ApiServer,
    remote: Arc<Remote>,
    clock: Rc<Clock>,
}

impl Cluster {
    /// The APIService `v1.a.dev` exists, but its Service does not.
    async fn new(clock: Rc<Clock>) -> Self {
        let remote = Arc::new(Remote::default());
        let client = ClientCertificate { certificate: "certificate".into(), key: "key".into() };
        let api = ApiServer::new(ServerConfig {
            extensions: remote.clone(),
            front_proxy: Some(FrontProxy { client, authority_pem: "proxy CA".into() }),
            ..ServerConfig::new(consensus::Member::standalone())
        });
        apiserver::bootstrap::bootstrap(&api, 6443).await.expect("a cluster is founded");
        rt::spawn("aggregation", aggregation::run(api.clone()));
        let cluster = Self { api, remote, clock };
        cluster.register("a.dev", "v1").await;
        cluster
    }

    async fn available(clock: Rc<Clock>) -> Self {
        let cluster = Self::new(clock).await;
        let spec = json!({"type": "ExternalName", "externalName": "a.dev"});
        let service = json!({"metadata": {"name": "s"}, "spec": spec});
        cluster.send("POST", "/api/v1/namespaces/default/services", service).await;
        cluster.until_condition("v1.a.dev", "Passed").await;
        cluster
    }

    async fn register(&self, group: &str, version: &str) {
        let spec = json!({
            "group": group, "version": version, "service": {"namespace": "default", "name": "s"},
            "groupPriorityMinimum": 17_900, "versionPriority": 1,
        });
        let status = json!({"conditions": [{"type": "Available", "status": "True"}]});
        let metadata = json!({"name": format!("{version}.{group}")});
        let created = self
            .send("POST", SERVICES, json!({"metadata": metadata, "spec": spec, "status": status}))
            .await;
        assert_eq!(created["status"]["conditions"], Value::Null);
    }

    async fn send(&self, method: &str, path: &str, body: Value) -> Value {
        let headers: &[&str] = if method == "PATCH" { &[MERGE] } else { &[] };
        let reply = ask(&self.api, method, path, headers, body.to_string()).await;
        assert!(reply.code < 300, "{}", reply.body);
        reply.json()
    }

    async fn get(&self, path: &str, headers: &[&str]) -> Reply {
        ask(&self.api, "GET", path, headers, "").await
    }

    fn remote(&self) -> parking_lot::MutexGuard<'_, RemoteState> {
        self.remote.0.lock()
    }

    /// Lets time pass until the document at `path` contains `text`.
    async fn until(&self, path: &str, headers: &[&str], text: &str) -> Value {
        for _ in 0..1_000 {
            self.clock.yield_to_server().await;
            let reply = self.get(path, headers).await;
            if reply.body.contains(text) {
                return reply.json();
            }
            self.clock.advance(Duration::from_secs(1));
        }
        panic!("{text} is not in {}", self.get(path, headers).await.body)
    }

    /// Returns the message of the condition `Available`, once it has the reason.
    async fn until_condition(&self, name: &str, reason: &str) -> Value {
        let service = self.until(&format!("{SERVICES}/{name}"), &[], reason).await;
        service["status"]["conditions"][0]["message"].clone()
    }
}

#[test]
fn the_condition_says_why_a_server_is_unavailable() {
    with_clock(async |clock| {
        let cluster = Cluster::new(clock).await;
        let expect = async |reason: &str, message: &str| {
            assert_eq!(cluster.until_condition("v1.a.dev", reason).await, message);
        };
        expect("ServiceNotFound", r#"service/s in "default" is not present"#).await;
        let refused = cluster.get(BOATS, &[]).await;
        assert!(refused.code == 503 && refused.body.contains("v1.a.dev: ServiceNotFound"));
        let table =
            cluster.get(SERVICES, &["Accept: application/json;as=Table;g=meta.k8s.io;v=v1"]).await;
        let cells = &table.json()["rows"][0]["cells"];
        assert_eq!([&cells[1], &cells[2]], ["default/s", "False (ServiceNotFound)"]);

        let services = "/api/v1/namespaces/default/services";
        let on = |port: u16| {
            let ports = json!([{"name": "tls", "port": port}]);
            json!({"metadata": {"name": "s"}, "spec": {"ports": ports}})
        };
        cluster.send("POST", services, on(80)).await;
        expect("ServicePortError", r#"service/s in "default" is not listening on port 443"#).await;
        cluster.send("PATCH", &format!("{services}/s"), on(443)).await;
        expect("EndpointsNotFound", r#"cannot find endpointslices for service/s in "default""#)
            .await;

        let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
        let slice = |ready: bool| {
            json!({
                "metadata": {"name": "s", "labels": {"kubernetes.io/service-name": "s"}},
                "addressType": "IPv4", "ports": [{"name": "tls", "port": 1}],
                "endpoints": [{"addresses": ["192.0.2.1"], "conditions": {"ready": ready}}],
            })
        };
        cluster.send("POST", slices, slice(false)).await;
        let message =
            r#"endpointslices for service/s in "default" have no addresses with port name "tls""#;
        expect("MissingEndpoints", message).await;
        assert_eq!(cluster.remote().calls, 0);
        cluster.send("PATCH", &format!("{slices}/s"), slice(true)).await;
        expect("Passed", "all checks passed").await;

        for (group, version) in [("apps", "v1"), ("metrics.k8s.io", "v1beta1")] {
            cluster.register(group, version).await;
            cluster.until_condition(&format!("{version}.{group}"), r#""Local""#).await;
        }
        assert_eq!(
            cluster.get("/apis/apps/v1/deployments", &[]).await.json()["kind"],
            "DeploymentList"
        );
        let parts = json!({"metadata": {"name": "parts"}, "data": {"metrics": "off"}});
        cluster.send("POST", "/api/v1/namespaces/kube-system/configmaps", parts).await;
        cluster.until_condition("v1beta1.metrics.k8s.io", "Passed").await;
        let path = "/apis/metrics.k8s.io/v1beta1/nodes";
        assert_eq!(cluster.get(path, &[]).await.json()["path"], path);
    });
}

#[test]
fn a_server_gets_only_authorized_requests_and_the_user_that_was_authenticated() {
    with_clock(async |clock| {
        let cluster = Cluster::available(clock).await;
        let mut user = UserInfo { uid: "7".into(), ..UserInfo::new("ann", &["system:masters"]) };
        user.extra.insert("a.dev/key".into(), vec!["1".into()]);
        let forged = [
            "X-Remote-User: bob",
            "X-Remote-Group: forged",
            "X-Remote-Extra-Scopes: forged",
            "X_Remote_User: forged",
            "Authorization: Bearer forged",
        ];
        let path = format!("{BOATS}/b/sail/north?far=1");
        let echo = ask_as(&cluster.api, Some(user), "POST", &path, &forged, "four").await.json();
        assert_eq!((&echo["path"], &echo["body"]), (&json!(path), &json!(4)));
        let lines = echo["headers"].as_array().expect("a list").iter().filter_map(Value::as_str);
        let mut lines: Vec<&str> =
            lines.filter(|line| line.contains("remote") || line.contains("forged")).collect();
        lines.sort_unstable();
        let expected = [
            "x-remote-extra-a.dev%2fkey: 1",
            "x-remote-group: system:authenticated",
            "x-remote-group: system:masters",
            "x-remote-uid: 7",
            "x-remote-user: ann",
        ];
        assert_eq!(lines, expected);

        for (user, code) in
            [(UserInfo::new("bob", &[]), 403), (UserInfo::new(" ann", &["system:masters"]), 400)]
        {
            assert_eq!(ask_as(&cluster.api, Some(user), "GET", BOATS, &[], "").await.code, code);
        }
        for (path, code) in [
            (format!("{BOATS}/b/../../../other/boats"), 400),
            (format!("{BOATS}/b%2Fstatus"), 400),
            (format!("/asof/1{BOATS}"), 400),
            (format!("{BOATS}/moved"), 502),
            ("/apis/a.dev/v2/boats/b/sail/north".into(), 404),
            ("/apis/a.dev/v1/watch/namespaces/default/boats/b/exec".into(), 404),
            ("/apis/a.dev/v1/proxy/namespaces/default/boats/b".into(), 404),
        ] {
            assert_eq!(cluster.get(&path, &[]).await.code, code, "{path}");
        }
        // The server would take this for a watch, and not for a create.
        let watched = "/apis/a.dev/v1/watch/namespaces/default/boats";
        assert_eq!(ask(&cluster.api, "POST", watched, &[], "").await.code, 405);
    });
}

#[test]
fn a_server_that_hangs_or_is_malformed_delays_and_breaks_no_other_request() {
    with_clock(async |clock| {
        let cluster = Cluster::available(clock).await;
        let index = cluster.until("/openapi/v3", &[], "apis/a.dev/v1").await;
        let group = &cluster.until("/apis", &[AGGREGATED], "boats").await["items"][1];
        let version = &group["versions"][0];
        assert_eq!([&group["metadata"]["name"], &version["freshness"]], ["a.dev", "Current"]);
        assert_eq!(version["resources"][1]["subresources"][0]["subresource"], "load");

        cluster.remote().discovery = Some(json!({"groupVersion": "", "resources": [{"verbs": 7}]}));
        let stale = cluster.until("/apis", &[AGGREGATED], "Stale").await;
        assert_eq!(stale["items"][1]["versions"][0]["resources"], version["resources"]);

        // More requests than the member may have in flight, from one user, who is not exempt.
        cluster.remote().hangs = true;
        let ann = || Some(UserInfo::new("ann", &[]));
        let discovery = || ask_as(&cluster.api, ann(), "GET", "/apis/a.dev/v1", &[], "");
        let others = async {
            cluster.clock.yield_to_server().await;
            let url = index["paths"]["apis/a.dev/v1"]["serverRelativeURL"].as_str().expect("a URL");
            for path in ["/apis", "/apis/a.dev", url] {
                assert_eq!(
                    ask_as(&cluster.api, ann(), "GET", path, &[], "").await.code,
                    200,
                    "{path}"
                );
            }
            let message = cluster.until_condition("v1.a.dev", "FailedDiscoveryCheck").await;
            let url = "https://s.default.svc:443/apis/a.dev/v1";
            assert_eq!(
                message,
                format!("failing or missing response from {url}: context deadline exceeded")
            );
            assert_eq!(discovery().await.code, 503);
            cluster.clock.advance(Duration::from_secs(60));
        };
        let (replies, ()) = join(join_all((0..700).map(|_| discovery())), others).await;
        let count = |code: u16| replies.iter().filter(|reply| reply.code == code).count();
        assert_eq!((count(504), count(429)), (64, 636));

        cluster.send("DELETE", &format!("{SERVICES}/v1.a.dev"), json!({})).await;
        assert_eq!(cluster.get(BOATS, &[]).await.code, 404);
        for path in ["/apis", "/openapi/v3"] {
            assert!(!cluster.get(path, &[AGGREGATED]).await.body.contains("a.dev"), "{path}");
        }
    });
}

#[test]
fn a_terminating_namespace_says_why_a_server_still_has_its_objects() {
    with_clock(async |clock| {
        let cluster = Cluster::available(clock).await;
        let old = "/api/v1/namespaces/old";
        cluster.send("POST", "/api/v1/namespaces", json!({"metadata": {"name": "old"}})).await;
        cluster.remote().boats = vec!["a", "kept"];
        cluster.remote().hangs = true;
        cluster.send("DELETE", old, json!({})).await;
        cluster.until(old, &[], "Discovery failed for some groups, 1 failing").await;

        cluster.remote().hangs = false;
        cluster.until(old, &[], "boats.a.dev has resource instances").await;
        assert_eq!(cluster.remote().boats, ["kept"]);
        cluster.remote().boats.clear();
        let emptied = cluster.until(old, &[], "ContentRemoved").await;
        assert!(!emptied["status"]["conditions"].to_string().contains("True"));
    });
}

#[test]
fn the_config_map_of_an_older_cluster_gains_the_keys_of_the_front_proxy() {
    with_clock(async |clock| {
        let cluster = Cluster::new(clock).await;
        let maps = "/api/v1/namespaces/kube-system/configmaps";
        let name = "extension-apiserver-authentication";
        let old = json!({"metadata": {"name": name}, "data": {"client-ca-file": "CA, other CA"}});
        cluster.send("POST", maps, old).await;

        let ensure = async || {
            let ensured = apiserver::bootstrap::ensure_extension_authentication(&cluster.api, "CA");
            ensured.await.expect("it is written");
            cluster.get(&format!("{maps}/{name}"), &[]).await.json()
        };
        let new = ensure().await;
        assert_eq!(new["data"]["client-ca-file"], "CA, other CA");
        assert_eq!(new["data"]["requestheader-client-ca-file"], "proxy CA");
        assert_eq!(new["data"]["requestheader-allowed-names"], r#"["front-proxy-client"]"#);
        assert_eq!(ensure().await, new);
    });
}

#[test]
fn a_body_fails_if_its_server_breaks_or_the_member_stops() {
    with_clock(async |clock| {
        let cluster = Cluster::available(clock).await;
        let open = async |name: &str| {
            let request = Request {
                method: Method::GET,
                uri: format!("{BOATS}/{name}").parse().expect("a path"),
                headers: hyper::HeaderMap::new(),
                body: bytes::Bytes::new(),
                user: Some(UserInfo::new("ann", &["system:masters"])),
                from: None,
            };
            let response = cluster.api.handle(request).await;
            let Content::Relayed(body) = response.content else { panic!("{}", response.code) };
            body
        };
        assert_matches!(open("broken").await.next().await, Some(Err(_)));

        let mut log = open("a/log").await;
        assert!(log.next().now_or_never().is_none());
        cluster.api.end_streams();
        assert_matches!(log.next().await, Some(Err(_)));
    });
}
