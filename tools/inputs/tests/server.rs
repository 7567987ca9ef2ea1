//! An API server with a node, a running pod and a tenant.
use api::kind::Kind;
use api::user::UserInfo;
use apiserver::http::request::{Content, Request};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use consensus::Member;
use futures::StreamExt as _;
use model::command::{Change, Command, CommandId, Condition, Write};
use model::object::key::Key;
use serde_json::{Value, json};

pub const ADMIN: &str = "admin";
/// May do everything in the namespace `default`, and write but not delete the other objects.
pub const TENANT: &str = "tenant";
pub const PODS: &str = "/api/v1/namespaces/default/pods";

pub struct Server {
    pub api: ApiServer,
    pub member: Member,
}

pub struct Reply {
    pub code: u16,
    pub body: Vec<u8>,
}

impl Reply {
    pub fn is_ok(&self) -> bool {
        self.code < 300
    }

    pub fn message(&self) -> String {
        let status = model::json::value(&self.body).unwrap_or_default();
        status["message"].as_str().unwrap_or_default().chars().take(300).collect()
    }
}

pub fn collection(kind: &Kind) -> String {
    let root = if kind.group.is_empty() { "api" } else { "apis" };
    let namespace = if kind.namespaced { "/namespaces/default" } else { "" };
    format!("/{root}/{}{namespace}/{}", kind.api_version(), kind.plural)
}

pub fn key(kind: &Kind, object: &Value) -> Key {
    let namespace = if kind.namespaced { "default" } else { "" };
    Key::new(&kind.resource, namespace, object["metadata"]["name"].as_str().unwrap_or_default())
}

impl Server {
    pub async fn new() -> Self {
        Self::with(ServerConfig::new(Member::standalone())).await
    }

    pub async fn with(config: ServerConfig) -> Self {
        let server = Self { member: config.member.clone(), api: ApiServer::new(config) };
        apiserver::bootstrap::bootstrap(&server.api, 6443).await.expect("a cluster is founded");

        let rbac = "/apis/rbac.authorization.k8s.io/v1";
        let rules =
            |verbs| json!({"rules": [{"apiGroups": ["*"], "resources": ["*"], "verbs": verbs}]});
        let binding = |kind| {
            json!({
                "roleRef": {"kind": kind, "name": "a"},
                "subjects": [{"kind": "User", "name": TENANT}],
            })
        };
        let ready = json!([{"type": "Ready", "status": "True"}]);
        let size = json!({"cpu": "8", "memory": "8Gi", "pods": "110"});
        let spec = json!({"nodeName": "a", "containers": [{"name": "c", "image": "i"}]});
        for (path, mut object) in [
            (
                format!("{rbac}/clusterroles"),
                rules(json!(["get", "list", "create", "update", "patch"])),
            ),
            (format!("{rbac}/clusterrolebindings"), binding("ClusterRole")),
            (format!("{rbac}/namespaces/default/roles"), rules(json!(["list", "delete"]))),
            (format!("{rbac}/namespaces/default/rolebindings"), binding("Role")),
            ("/api/v1/nodes".into(), json!({"status": {"allocatable": size, "conditions": ready}})),
            (PODS.into(), json!({"spec": spec})),
        ] {
            object["metadata"] = json!({"name": "a", "labels": {"a": "b"}});
            let reply = server.send(ADMIN, "POST", &path, &object).await;
            assert!(reply.is_ok(), "{}", reply.message());
        }
        let status = json!({"phase": "Running", "podIP": "10.244.0.2", "conditions": ready});
        let path = format!("{PODS}/a/status");
        assert!(server.send(ADMIN, "PATCH", &path, &json!({"status": status})).await.is_ok());
        server
    }

    /// Sends JSON, or a merge patch.
    pub async fn send(&self, user: &str, method: &str, path: &str, body: &Value) -> Reply {
        let media = if method == "PATCH" { "merge-patch+json" } else { "json" };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.ask(user, (method, path), media, body).await
    }

    /// `media` is the type of the body, or that of the response to a GET.
    pub async fn ask(
        &self,
        user: &str,
        (method, path): (&str, &str),
        media: &str,
        body: String,
    ) -> Reply {
        let group = match user {
            ADMIN => "system:masters",
            TENANT => "tenants",
            _ => "system:nodes",
        };
        let mut request = Request {
            method: method.parse().expect("a method"),
            uri: path.parse().expect("a path"),
            headers: Default::default(),
            body: body.into(),
            user: Some(UserInfo::new(user, &[group, "system:authenticated"])),
            from: None,
        };
        let header = if method == "GET" { "accept" } else { "content-type" };
        request.headers.insert(header, format!("application/{media}").parse().expect("a header"));
        request.headers.insert("user-agent", user.parse().expect("a header"));
        let response = self.api.handle(request).await;
        let body = match response.content {
            Content::Whole(bytes) => bytes.to_vec(),
            Content::Chunks(chunks) => chunks.collect::<Vec<_>>().await.concat(),
            Content::Relayed(chunks) => {
                let chunks = chunks.map(|chunk| chunk.expect("the body is complete"));
                chunks.collect::<Vec<_>>().await.concat()
            }
            Content::Upgrade(_) => Vec::new(),
        };
        Reply { code: response.code.as_u16(), body }
    }

    /// Removes an object without the API.
    pub async fn remove(&self, key: Key) {
        let writes = vec![Write { key, condition: Condition::Exists, change: Change::Delete }];
        let command = Command { id: CommandId(rt::unique()), writes, ..Command::default() };
        self.member.submit(command).await.expect("the log takes it");
    }
}
