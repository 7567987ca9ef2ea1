//! The benchmark's user: a service account with minimal permissions, so that the results include
//! token authentication and RBAC.
use cli::client::ApiClient;
use cli::failure::Failure;
use hyper::Method;
use serde_json::{Value, json};

const NAME: &str = "bench";
/// Longer than any run.
const TOKEN_SECONDS: u64 = 24 * 60 * 60;

/// Creates the account, its role and its binding, and returns a token.
pub(crate) async fn create(admin: &ApiClient, namespace: &str) -> Result<String, Failure> {
    let mut connection = admin.connect().await?;
    let core = format!("/api/v1/namespaces/{namespace}");
    let rbac = format!("/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}");
    let accounts = format!("{core}/serviceaccounts");
    let verbs = ["get", "list", "watch", "create", "update", "patch", "delete"];
    let rules = json!([{
        "apiGroups": [""],
        "resources": ["configmaps", "pods", "pods/status"],
        "verbs": verbs,
    }]);
    let reference = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": NAME});
    let subject = json!({"kind": "ServiceAccount", "name": NAME, "namespace": namespace});
    let objects = [
        (accounts.clone(), json!({"metadata": {"name": NAME}})),
        (format!("{rbac}/roles"), json!({"metadata": {"name": NAME}, "rules": rules})),
        (
            format!("{rbac}/rolebindings"),
            json!({"metadata": {"name": NAME}, "roleRef": reference, "subjects": [subject]}),
        ),
    ];
    for (path, object) in &objects {
        connection.json(Method::POST, path, Some(object)).await?;
    }
    let request = json!({"spec": {"expirationSeconds": TOKEN_SECONDS}});
    let granted =
        connection.json(Method::POST, &format!("{accounts}/{NAME}/token"), Some(&request)).await?;
    let token = granted.pointer("/status/token").and_then(Value::as_str);
    token.map(str::to_owned).ok_or_else(|| {
        Failure::new(
            "the server returned no token",
            "check that the kubeconfig points to a Kubernetes API server",
        )
    })
}
