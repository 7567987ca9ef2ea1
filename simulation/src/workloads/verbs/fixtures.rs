//! The names, initial objects and request builders of the workload `verbs`.
use crate::evidence::api_calls::{PathTarget, parse_path};
use crate::harness::api_client::ApiRequest;
use crate::workloads::worker::WorkloadClient;
use serde_json::{Value, json};

/// The namespace that restricted users may access, and one that they may not. Neither is deleted.
pub(crate) const VERBS_NAMESPACE: &str = "verbs";
pub(super) const FORBIDDEN_NAMESPACE: &str = "beside";
/// The restricted user and service account. A RoleBinding gives them access to ConfigMaps.
pub(super) const USER: &str = "bob";
pub(super) const ACCOUNT: &str = "runner";

/// The field managers. Each written value starts with its manager's name and a colon.
pub(crate) const MANAGERS: [&str; 5] = ["ann", "ben", "cat", "dan", "eve"];
/// The first two apply, the others update.
const APPLIERS: usize = 2;
/// The prefix of the values and audit ids of dry runs.
pub(crate) const DRY: &str = "dry";

pub(super) const MAPS: &str = "/api/v1/namespaces/verbs/configmaps";
pub(super) const SERVICE: &str = "/api/v1/namespaces/verbs/services/balancer";
pub(super) const SCALED: &str = "/apis/apps/v1/namespaces/verbs/deployments/scaled";
const KEYS: [&str; 4] = ["k0", "k1", "k2", "k3"];
const NAMES: u64 = 4;

pub(super) fn map(worker: &mut WorkloadClient) -> String {
    format!("m{}", worker.random.below(NAMES))
}

pub(super) fn applier(worker: &mut WorkloadClient) -> &'static str {
    worker.random.pick::<&'static str>(&MANAGERS[..APPLIERS])
}

pub(super) fn updater(worker: &mut WorkloadClient) -> &'static str {
    worker.random.pick::<&'static str>(&MANAGERS[APPLIERS..])
}

/// Returns one to three keys with values that name their manager.
pub(super) fn data(worker: &mut WorkloadClient, manager: &str) -> Value {
    let mut data = json!({});
    for _ in 0..worker.random.between(1, 3) {
        data[*worker.random.pick(&KEYS)] =
            format!("{manager}:{}", worker.random.below(1_000_000)).into();
    }
    data
}

/// Builds a ConfigMap with random data and a random label `half`.
pub(super) fn body(worker: &mut WorkloadClient, manager: &str, meta: Value) -> Value {
    let mut meta = meta;
    meta["labels"] = json!({"half": *worker.random.pick(&["left", "right"])});
    json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data(worker, manager),
    })
}

/// Builds a request that accepts JSON or protobuf at random. Lists use JSON, because this client
/// cannot decode protobuf lists.
pub(super) fn new_request(
    worker: &mut WorkloadClient,
    method: &str,
    path: &str,
    body: Value,
) -> ApiRequest {
    let accept =
        *worker.random.pick(&["", "application/json", "application/vnd.kubernetes.protobuf"]);
    let accept = if matches!(parse_path(path), PathTarget::All { .. }) && method != "POST" {
        ""
    } else {
        accept
    };
    let content_type = "application/json".into();
    ApiRequest {
        method: method.into(),
        path: path.into(),
        content_type,
        accept: accept.into(),
        body,
        ..ApiRequest::default()
    }
}

/// Creates the workload's initial objects, unless they exist.
pub(super) async fn set_up(worker: &mut WorkloadClient) {
    for name in [VERBS_NAMESPACE, FORBIDDEN_NAMESPACE] {
        worker.namespace(name).await;
    }
    let roles = "/apis/rbac.authorization.k8s.io/v1/namespaces/verbs";
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["*"]}]);
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role",
        "metadata": {"name": "maps"},
        "rules": rules,
    });
    worker.ask("POST", &format!("{roles}/roles"), role).await;
    let subjects = json!([{"kind": "User", "name": USER, "apiGroup": "rbac.authorization.k8s.io"},
        {"kind": "ServiceAccount", "name": ACCOUNT, "namespace": VERBS_NAMESPACE}]);
    let reference =
        json!({"kind": "Role", "name": "maps", "apiGroup": "rbac.authorization.k8s.io"});
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
        "metadata": {"name": "maps"},
        "subjects": subjects, "roleRef": reference,
    });
    worker.ask("POST", &format!("{roles}/rolebindings"), binding).await;
    let account =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": ACCOUNT}});
    worker.ask("POST", "/api/v1/namespaces/verbs/serviceaccounts", account).await;
    let service = json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"name": "balancer"},
        "spec": {
            "type": "LoadBalancer", "loadBalancerClass": "example.com/none",
            "ports": [{"port": 80}],
        },
    });
    worker.ask("POST", "/api/v1/namespaces/verbs/services", service).await;
    let container = json!({"name": "c", "image": "registry.example/web:1", "command": ["run"],
        "resources": {"requests": {"cpu": "1m"}}});
    let template =
        json!({"metadata": {"labels": {"app": "scaled"}}, "spec": {"containers": [container]}});
    let spec = json!({
        "replicas": 1,
        "selector": {"matchLabels": {"app": "scaled"}},
        "template": template,
    });
    let set = json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "scaled"},
        "spec": spec,
    });
    worker.ask("POST", "/apis/apps/v1/namespaces/verbs/deployments", set).await;
}
