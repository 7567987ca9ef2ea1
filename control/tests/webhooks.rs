//! The real controllers and API server on one member, with a webhook that adds sidecars.
use api::user::UserInfo;
use apiserver::extension::client::{
    CallError, ExtensionClient, ExtensionRequest, ExtensionResponse, Server,
};
use apiserver::http::request::{Content, Request};
use apiserver::node_access::NodeAccess;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use base64::Engine as _;
use consensus::Member;
use control::controller_manager;
use control::stop::Stop;
use futures::future::BoxFuture;
use hyper::StatusCode;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use parking_lot::Mutex;
use reconciler::Reconciler;
use serde_json::{Value, json};
use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use testing::eventually_async;

const WEB: &str = "/apis/apps/v1/namespaces/shop/deployments/web";

/// Adds a sidecar to pods and a label to other objects. It refuses a Scale above 3.
#[derive(Default)]
struct Webhook {
    is_down: AtomicBool,
    requests: Mutex<Vec<Value>>,
}

impl ExtensionClient for Webhook {
    fn send<'a>(
        &'a self,
        _: &'a Server,
        request: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>> {
        let mut review: Value = serde_json::from_slice(&request.body).expect("a review");
        let request = review["request"].take();
        let patch = match request["kind"]["kind"].as_str() {
            Some("Pod") => json!([
                {"op": "add", "path": "/spec/containers/-", "value": {"name": "p", "image": "p"}},
                {"op": "add", "path": "/spec/hostPID", "value": request["namespace"] == "guarded"},
            ]),
            Some("Node") => json!([{"op": "add", "path": "/metadata/labels", "value": {"a": "b"}}]),
            _ => json!([]),
        };
        review["response"] = json!({
            "uid": request["uid"], "patchType": "JSONPatch",
            "allowed": request["object"]["spec"]["replicas"].as_i64().unwrap_or(0) <= 3,
            "patch": base64::engine::general_purpose::STANDARD.encode(patch.to_string()),
        });
        self.requests.lock().push(request);

        let response = match self.is_down.load(SeqCst) {
            true => Err(CallError::Connection("connection refused".into())),
            false => Ok(ExtensionResponse::whole(StatusCode::OK, review.to_string().into())),
        };
        Box::pin(std::future::ready(response))
    }
}

struct Cluster {
    member: Member,
    api: ApiServer,
    webhook: Arc<Webhook>,
}

impl Cluster {
    /// The webhook sees `rule` in the namespaces with the label `inject`, of which `shop` is one.
    async fn new(rule: Value) -> Self {
        let member = Member::standalone();
        let webhook = Arc::new(Webhook::default());
        let config =
            ServerConfig { extensions: webhook.clone(), ..ServerConfig::new(member.clone()) };
        let cluster = Self { api: ApiServer::new(config), member, webhook };
        let member = cluster.member.clone();
        let api = cluster.api.clone();
        let controllers = Reconciler::builtin();
        let stop = Stop::default();
        rt::spawn(
            "decide",
            controller_manager::run(member, api, controllers, Default::default(), stop),
        );

        cluster.namespace("shop", json!({"inject": "yes"})).await;
        let webhook = json!({
            "name": "proxy.example.com", "clientConfig": {"url": "https://example.com/"},
            "rules": [rule], "namespaceSelector": {"matchLabels": {"inject": "yes"}},
            "sideEffects": "None", "admissionReviewVersions": ["v1"],
        });
        let path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
        cluster.create(path, json!({"metadata": {"name": "proxy"}, "webhooks": [webhook]})).await;
        cluster
    }

    async fn send(&self, method: &str, path: &str, body: Value) -> Value {
        let media =
            if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let request = Request {
            method: method.parse().expect("a method"),
            uri: path.parse().expect("a path"),
            headers: [(hyper::header::CONTENT_TYPE, media.parse().expect("a type"))]
                .into_iter()
                .collect(),
            body: body.to_string().into(),
            user: Some(UserInfo::cluster()),
            from: None,
        };
        let response = self.api.handle(request).await;
        let Content::Whole(body) = response.content else { panic!("{path} is streamed") };
        let body: Value = serde_json::from_slice(&body).expect("JSON");
        assert!(response.code.is_success(), "{path}: {body}");
        body
    }

    async fn create(&self, path: &str, object: Value) {
        self.send("POST", path, object).await;
    }

    async fn namespace(&self, name: &str, labels: Value) {
        self.create("/api/v1/namespaces", json!({"metadata": {"name": name, "labels": labels}}))
            .await;
        eventually_async("the default account", async || {
            self.list("serviceaccounts", name).len() == 1
        })
        .await;
    }

    async fn deploy(&self, namespace: &str, replicas: u64) {
        let labels = json!({"app": "web"});
        let pod = json!({"containers": [{"name": "web", "image": "w"}]});
        let spec = json!({
            "replicas": replicas, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        });
        let path = format!("/apis/apps/v1/namespaces/{namespace}/deployments");
        self.create(&path, json!({"metadata": {"name": "web"}, "spec": spec})).await;
    }

    fn list(&self, resource: &str, namespace: &str) -> Vec<Value> {
        self.member.view().list(resource, Some(namespace)).map(|object| object.value()).collect()
    }

    /// The messages of the Events with this reason, each with its count.
    fn events(&self, namespace: &str, reason: &str) -> Vec<String> {
        let events = self.list("events", namespace).into_iter();
        let events = events.filter(|event| event["reason"] == reason);
        events
            .map(|one| format!("{}x {}", one["count"], one["message"].as_str().unwrap_or("")))
            .collect()
    }

    fn requests(&self) -> Vec<Value> {
        self.webhook.requests.lock().clone()
    }
}

fn rule(operation: &str, resource: &str) -> Value {
    json!({
        "operations": [operation], "resources": [resource],
        "apiGroups": ["*"], "apiVersions": ["*"],
    })
}

#[tokio::test]
async fn sidecars_get_defaults_and_count_against_the_quota() {
    let cluster = Cluster::new(rule("CREATE", "pods")).await;
    let limits = json!([{"type": "Container", "defaultRequest": {"cpu": "100m"}}]);
    let range = json!({"metadata": {"name": "small"}, "spec": {"limits": limits}});
    cluster.create("/api/v1/namespaces/shop/limitranges", range).await;
    let quota = json!({"metadata": {"name": "q"}, "spec": {"hard": {"requests.cpu": "700m"}}});
    cluster.create("/api/v1/namespaces/shop/resourcequotas", quota).await;
    cluster.deploy("shop", 5).await;

    eventually_async("the full quota", async || !cluster.events("shop", "FailedCreate").is_empty())
        .await;
    let pods = cluster.list("pods", "shop");
    assert_eq!(pods.len(), 3);
    assert_eq!(cluster.list("resourcequotas", "shop")[0]["status"]["used"]["requests.cpu"], "600m");
    assert!(cluster.events("shop", "FailedCreate")[0].contains("requested: requests.cpu=200m"));
    let sidecar = &pods[0]["spec"]["containers"][1];
    assert_eq!(sidecar["imagePullPolicy"], "Always");
    assert_eq!(sidecar["volumeMounts"], pods[0]["spec"]["containers"][0]["volumeMounts"]);
    assert_eq!(pods[0]["status"]["qosClass"], "Burstable");
    let user = &cluster.requests()[0]["userInfo"]["username"];
    assert_eq!(user, "system:serviceaccount:kube-system:replicaset-controller");
}

#[tokio::test]
async fn a_webhook_that_is_down_gives_one_event_and_delays_no_other_namespace() {
    let cluster = Cluster::new(rule("CREATE", "pods")).await;
    cluster.webhook.is_down.store(true, SeqCst);
    cluster.deploy("shop", 100).await;
    cluster.namespace("plain", json!({})).await;
    cluster.deploy("plain", 3).await;
    eventually_async("the other pods", async || cluster.list("pods", "plain").len() == 3).await;
    eventually_async("two retries", async || cluster.requests().len() >= 3).await;

    let [event] = &cluster.events("shop", "FailedCreate")[..] else { panic!("not one Event") };
    assert!(event.starts_with("1x ") && event.contains("\"proxy.example.com\""), "{event}");
    assert!(cluster.list("pods", "shop").is_empty());
    assert!(cluster.requests().len() < 10, "each retry asks about one pod, after a pause");

    cluster.webhook.is_down.store(false, SeqCst);
    eventually_async("all pods", async || cluster.list("pods", "shop").len() == 100).await;
    let has_sidecar = |pod: &Value| pod["spec"]["containers"].as_array().map(Vec::len) == Some(2);
    assert!(cluster.list("pods", "shop").iter().all(has_sidecar));
}

#[tokio::test]
async fn pod_security_sees_what_a_webhook_adds() {
    let cluster = Cluster::new(rule("CREATE", "pods")).await;
    let labels = json!({"inject": "yes", "pod-security.kubernetes.io/enforce": "baseline"});
    cluster.namespace("guarded", labels).await;
    cluster.deploy("guarded", 1).await;

    eventually_async("the refusal", async || !cluster.events("guarded", "FailedCreate").is_empty())
        .await;
    let event = &cluster.events("guarded", "FailedCreate")[0];
    assert!(event.contains("hostPID=true") && event.contains("proxy.example.com"), "{event}");
    assert!(cluster.list("pods", "guarded").is_empty());
}

#[tokio::test]
async fn an_autoscaler_asks_about_the_subresource_scale() {
    let cluster = Cluster::new(rule("UPDATE", "deployments/scale")).await;
    cluster.deploy("shop", 1).await;
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    let spec = json!({"scaleTargetRef": target, "minReplicas": 4, "maxReplicas": 9});
    let path = "/apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers";
    cluster.create(path, json!({"metadata": {"name": "web"}, "spec": spec})).await;

    eventually_async("the refusal", async || !cluster.events("shop", "FailedRescale").is_empty())
        .await;
    assert_eq!(cluster.requests()[0]["object"]["kind"], "Scale");
    assert_eq!(cluster.send("GET", WEB, Value::Null).await["spec"]["replicas"], 1);

    cluster.send("PATCH", &format!("{path}/web"), json!({"spec": {"minReplicas": 3}})).await;
    eventually_async("three pods", async || cluster.list("pods", "shop").len() == 3).await;
}

#[tokio::test]
async fn a_node_that_registers_passes_the_webhooks() {
    let cluster = Cluster::new(rule("CREATE", "nodes")).await;
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}});
    let change = Change::Put(api::kinds::body("nodes", &node).expect("a body"));
    let write = Write { key: Key::new("nodes", "", "n1"), condition: Condition::Absent, change };
    let access = NodeAccess::new(&cluster.api);
    let view = cluster.member.view();

    let admitted = access.admit(&view, "n1", write.clone()).await.expect("it is admitted");
    assert_matches!(admitted.change, Change::Put(body) if body.facet.label("a") == Some("b"));
    assert_eq!(cluster.requests()[0]["userInfo"]["username"], "system:node:n1");

    cluster.webhook.is_down.store(true, SeqCst);
    let status = access.admit(&view, "n1", write).await.expect_err("the webhook is down");
    assert!(status.message.contains("proxy.example.com"), "{status:?}");
}
