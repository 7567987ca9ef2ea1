//! Allowed and forbidden requests of users that may access only the ConfigMaps of one namespace.
use super::fixtures::{
    self, ACCOUNT, FORBIDDEN_NAMESPACE, MAPS, SCALED, USER, body, map, new_request, updater,
};
use crate::harness::api_client::{ApiRequest, DEFAULT_USER};
use crate::workloads::worker::WorkloadClient;
use serde_json::{Value, json};

/// Requests a service account token, and uses it for one allowed and one forbidden request.
pub(super) async fn token(worker: &mut WorkloadClient) {
    let path = format!("/api/v1/namespaces/verbs/serviceaccounts/{ACCOUNT}/token");
    let request = json!({
        "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
        "spec": {"expirationSeconds": 600},
    });
    let token = match worker.ask("POST", &path, request).await {
        Some((201, answer)) => answer["status"]["token"].as_str().unwrap_or_default().to_owned(),
        Some((404, _)) => return fixtures::set_up(worker).await,
        _ => return,
    };
    let one = change(worker, MAPS);
    worker.send(ApiRequest { token: token.clone(), ..one }).await;
    let other = forbidden(worker);
    worker.send(ApiRequest { token, ..other }).await;
}

/// Sends an allowed request, as the user or as an administrator who impersonates the user.
pub(super) async fn send_allowed(worker: &mut WorkloadClient) {
    let request = change(worker, MAPS);
    let request = as_restricted_user(worker, request);
    worker.send(request).await;
}

/// Sends a forbidden request.
pub(super) async fn send_forbidden(worker: &mut WorkloadClient) {
    let request = forbidden(worker);
    let request = as_restricted_user(worker, request);
    worker.send(request).await;
}

fn as_restricted_user(worker: &mut WorkloadClient, request: ApiRequest) -> ApiRequest {
    if request.acts_as.is_empty() && worker.random.chance(400) {
        return ApiRequest { acts_as: USER.into(), ..request };
    }
    ApiRequest { user: USER.into(), ..request }
}

/// Builds a random read or write of the ConfigMaps at the path `maps`.
fn change(worker: &mut WorkloadClient, maps: &str) -> ApiRequest {
    let manager = updater(worker);
    let name = map(worker);
    let body = body(worker, manager, json!({"name": name}));
    let one = format!("{maps}/{name}");
    let by = format!("?fieldManager={manager}");
    let (method, path, body, kind) = match worker.random.below(6) {
        0 => ("POST", format!("{maps}{by}"), body, "json"),
        1 => ("PUT", format!("{one}{by}"), body, "json"),
        2 => ("PATCH", format!("{one}{by}"), json!({"data": body["data"]}), "merge-patch+json"),
        3 => ("DELETE", one, Value::Null, "json"),
        4 => ("GET", one, Value::Null, "json"),
        _ => ("GET", maps.to_owned(), Value::Null, "json"),
    };
    ApiRequest {
        content_type: format!("application/{kind}"),
        ..new_request(worker, method, &path, body)
    }
}

/// Builds a forbidden request: another namespace, another kind, privilege escalation or
/// impersonation.
fn forbidden(worker: &mut WorkloadClient) -> ApiRequest {
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let subjects = json!([{"kind": "User", "name": USER, "apiGroup": "rbac.authorization.k8s.io"}]);
    let reference = json!({
        "kind": "ClusterRole", "name": "cluster-admin", "apiGroup": "rbac.authorization.k8s.io",
    });
    let binding = |kind: &str| {
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind,
            "metadata": {"name": "more"},
            "subjects": subjects, "roleRef": reference,
        })
    };
    let named =
        |kind: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "taken"}});
    let (method, path, body) = match worker.random.below(11) {
        0..=2 => {
            return change(worker, &format!("/api/v1/namespaces/{FORBIDDEN_NAMESPACE}/configmaps"));
        }
        3 => {
            let request = change(worker, MAPS);
            // A forbidden impersonation fails even if the user may make the request itself.
            return ApiRequest { acts_as: DEFAULT_USER.into(), user: USER.into(), ..request };
        }
        4 => ("POST", "/api/v1/namespaces/verbs/secrets".into(), named("Secret")),
        5 => ("POST", "/api/v1/namespaces".into(), named("Namespace")),
        6 => ("POST", format!("{rbac}/namespaces/verbs/rolebindings"), binding("RoleBinding")),
        7 => ("POST", format!("{rbac}/clusterrolebindings"), binding("ClusterRoleBinding")),
        8 => ("DELETE", "/api/v1/nodes/n1".into(), Value::Null),
        9 => ("GET", "/api/v1/configmaps".into(), Value::Null),
        _ => (
            "PUT",
            format!("{SCALED}/scale"),
            json!({"metadata": {"name": "scaled"}, "spec": {"replicas": 9}}),
        ),
    };
    new_request(worker, method, &path, body)
}
