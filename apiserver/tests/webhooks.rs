//! Admission webhooks. Each webhook is a function behind a fake `ExtensionClient`; `transport`
//! tests the real one.
mod encryption;
mod failures;
mod mutation;
mod requests;
mod transport;

use crate::serve::{Reply, ask};
use api::audit::Policy;
use apiserver::extension::client::{
    CallError, ExtensionClient, ExtensionRequest, ExtensionResponse, Server,
};
use apiserver::interfaces::audit_sink::{AuditConfig, Sink};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use base64::Engine as _;
use bytes::Bytes;
use consensus::Member;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use hyper::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const PODS: &str = "/api/v1/namespaces/default/pods";
const MERGE: &str = "Content-Type: application/merge-patch+json";
const MUTATING: &str = "mutatingwebhookconfigurations";
const VALIDATING: &str = "validatingwebhookconfigurations";

/// Turns an AdmissionReview into a status code and a body.
type Handler = Arc<dyn Fn(Value) -> BoxFuture<'static, (u16, String)> + Send + Sync>;

#[derive(Default)]
struct Outside {
    handlers: Mutex<BTreeMap<String, Handler>>,
    /// The name of the webhook and the `request` of each call.
    calls: Mutex<Vec<(String, Value)>>,
    audit_event: Mutex<Bytes>,
}

impl ExtensionClient for Outside {
    fn send<'a>(
        &'a self,
        _: &'a Server,
        request: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>> {
        let name = request.path[1..].split('?').next().expect("a path").to_owned();
        let review: Value = serde_json::from_slice(&request.body).expect("a review is JSON");
        let handler = self.handlers.lock()[&name].clone();
        self.calls.lock().push((name, review["request"].clone()));
        Box::pin(async move {
            let (code, body) = handler(review).await;
            Ok(ExtensionResponse::whole(StatusCode::from_u16(code).expect("a code"), body.into()))
        })
    }
}

impl Sink for Outside {
    fn take(&self, line: Bytes) -> bool {
        *self.audit_event.lock() = line;
        true
    }
}

#[derive(Clone)]
struct Cluster {
    api: ApiServer,
    member: Member,
    keys: apiserver::encryption::Keys,
    outside: Arc<Outside>,
}

impl Cluster {
    async fn new() -> Self {
        let member = Member::standalone();
        let outside = Arc::new(Outside::default());
        let policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\n\
            rules: [{level: Request, verbs: [create]}, {level: Metadata}]";
        let policy = Arc::new(Policy::parse(policy).expect("a policy"));
        let keys = apiserver::encryption::Keys::default();
        let api = ApiServer::new(ServerConfig {
            keys: keys.clone(),
            extensions: outside.clone(),
            audit: Some(AuditConfig { policy, sink: outside.clone() }),
            ..ServerConfig::new(member.clone())
        });
        apiserver::bootstrap::bootstrap(&api, 6443).await.expect("a cluster is founded");
        Self { api, member, keys, outside }
    }

    /// Registers the webhook `NAME.example.com`, whose `response` is what `respond` returns for the
    /// `request`. It allows the request unless that says otherwise.
    async fn register(
        &self,
        kind: &str,
        name: &str,
        fields: Value,
        respond: impl Fn(&Value) -> Value + Send + Sync + 'static,
    ) {
        self.handle(name, move |review| {
            ready(answer(&review, respond(&review["request"]))).boxed()
        });
        configure(&self.api, kind, name, fields).await;
    }

    fn handle(
        &self,
        name: &str,
        handler: impl Fn(Value) -> BoxFuture<'static, (u16, String)> + Send + Sync + 'static,
    ) {
        self.outside.handlers.lock().insert(name.into(), Arc::new(handler));
    }

    async fn send(&self, method: &str, path: &str, body: Value) -> Reply {
        let headers: &[&str] = if method == "PATCH" { &[MERGE] } else { &[] };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        ask(&self.api, method, path, headers, body).await
    }

    /// Returns the body of a response that must be a success.
    async fn must(&self, method: &str, path: &str, body: Value) -> Value {
        let reply = self.send(method, path, body).await;
        assert!(reply.code < 300, "{method} {path}: {}", reply.body);
        reply.json()
    }

    /// The calls since the last look.
    fn calls(&self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.outside.calls.lock())
    }

    fn called(&self) -> Vec<String> {
        self.calls().into_iter().map(|(name, _)| name).collect()
    }

    fn audit_annotations(&self) -> Value {
        let event = self.outside.audit_event.lock();
        serde_json::from_slice::<Value>(&event).expect("an event")["annotations"].take()
    }
}

/// Stores a configuration with one webhook for all requests. `fields` replace its fields.
async fn configure(api: &ApiServer, kind: &str, name: &str, fields: Value) {
    let mut webhook = json!({
        "name": format!("{name}.example.com"),
        "clientConfig": {"url": format!("https://hooks.example.com/{name}")},
        "rules": rules("*/*"),
        "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 30,
    });
    extend(&mut webhook, fields);
    let body = json!({"metadata": {"name": name}, "webhooks": [webhook]}).to_string();
    let path = format!("/apis/admissionregistration.k8s.io/v1/{kind}");
    let reply = ask(api, "POST", &path, &[], body).await;
    assert_eq!(reply.code, 201, "{}", reply.body);
}

fn rules(resource: &str) -> Value {
    let all = ["*"];
    json!([{"operations": all, "apiGroups": all, "apiVersions": all, "resources": [resource]}])
}

fn answer(review: &Value, fields: Value) -> (u16, String) {
    let mut response = json!({"uid": review["request"]["uid"], "allowed": true});
    extend(&mut response, fields);
    let answer =
        json!({"apiVersion": review["apiVersion"], "kind": review["kind"], "response": response});
    (200, answer.to_string())
}

fn extend(object: &mut Value, fields: Value) {
    for (field, value) in fields.as_object().into_iter().flatten() {
        object[field] = value.clone();
    }
}

fn allow(_: &Value) -> Value {
    json!({})
}

fn deny(_: &Value) -> Value {
    json!({"allowed": false, "status": {"code": 403, "message": "no"}})
}

fn patch(operations: Value) -> Value {
    let patch = base64::engine::general_purpose::STANDARD.encode(operations.to_string());
    json!({"patchType": "JSONPatch", "patch": patch})
}

fn add(path: &str, value: Value) -> Value {
    patch(json!([{"op": "add", "path": path, "value": value}]))
}

fn map(name: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {"k": "v"}})
}

fn pod(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"containers": [{"name": "c", "image": "i"}]}})
}

fn message(reply: &Reply) -> String {
    reply.json()["message"].as_str().unwrap_or_default().to_owned()
}
