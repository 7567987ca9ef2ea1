//! Clients that change a Deployment under a quota while a webhook adds sidecars and another refuses
//! some pods. They switch on a third webhook that sees every write of controllers and nodes. A
//! fourth never answers, and must delay only its own namespace. The first two also see the binds.
use super::quotas::delete_bare_pods;
use super::worker::{Workload, WorkloadClient};
use crate::adapters::webhook::{GUARD, REFUSED_LABEL, SIDECAR, UNBOUND_POD};
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: crate::scenario::WEBHOOKS_WORKLOAD,
    description: "change a Deployment and its quota while admission webhooks change and refuse \
        its pods",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

/// The namespace whose pods get sidecars.
pub(crate) const SIDECARS: &str = "sidecars";
/// The namespace, and the name, of the webhook that never answers.
pub(crate) const UNANSWERED: &str = "unanswered";

const CONFIGURATIONS: &str = "/apis/admissionregistration.k8s.io/v1";
const NAMESPACE_PATH: &str = "/api/v1/namespaces/sidecars";
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/sidecars/deployments/web";
const QUOTA: &str = "/api/v1/namespaces/sidecars/resourcequotas/limit";

async fn act(worker: &mut WorkloadClient) {
    let random = &mut worker.random;
    let (method, path, body) = match random.below(40) {
        0..=15 => ("PATCH", DEPLOYMENT.into(), json!({"spec": {"replicas": random.below(6)}})),
        16..=21 => {
            let refused = random.chance(300).then_some("yes");
            let labels = json!({"version": random.below(2).to_string(), REFUSED_LABEL: refused});
            (
                "PATCH",
                DEPLOYMENT.into(),
                json!({"spec": {"template": {"metadata": {"labels": labels}}}}),
            )
        }
        22..=25 => {
            let hard = json!({"requests.cpu": format!("{}m", random.between(30, 150))});
            ("PATCH", QUOTA.into(), json!({"spec": {"hard": hard}}))
        }
        26..=28 => {
            let name = if random.chance(500) { UNBOUND_POD } else { "bare" };
            let pod = json!({
                "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": pod_spec(),
            });
            ("POST", format!("{NAMESPACE_PATH}/pods"), pod)
        }
        29..=33 => ("DELETE", format!("{NAMESPACE_PATH}/pods"), Value::Null),
        34..=36 => {
            return configure(worker, "Validating", sees_controllers()).await.unwrap_or_default();
        }
        37 => {
            ("DELETE", format!("{CONFIGURATIONS}/validatingwebhookconfigurations/all"), Value::Null)
        }
        38 if random.chance(300) => {
            let path = format!("{CONFIGURATIONS}/mutatingwebhookconfigurations/{SIDECAR}");
            ("DELETE", path, Value::Null)
        }
        _ => return configure(worker, "Mutating", adds_sidecars()).await.unwrap_or_default(),
    };
    if matches!(worker.ask(method, &path, body).await, Some((404, _))) && method == "PATCH" {
        set_up(worker).await;
    }
}

/// Each step needs those before it.
async fn set_up(worker: &mut WorkloadClient) -> Option<()> {
    configure(worker, "Mutating", adds_sidecars()).await?;
    let pods = |name, service, namespace| {
        webhook(name, service, Some(namespace), rule(&["CREATE"], &["pods", "pods/binding"]))
    };
    configure(worker, "Validating", pods(GUARD, GUARD, SIDECARS)).await?;
    configure(worker, "Validating", pods(UNANSWERED, UNANSWERED, UNANSWERED)).await?;
    worker.namespace(SIDECARS).await?;
    worker.namespace(UNANSWERED).await?;

    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "limit"}, "spec": {"hard": {"requests.cpu": "90m"}},
    });
    create(worker, &format!("{NAMESPACE_PATH}/resourcequotas"), quota).await?;
    for namespace in [UNANSWERED, SIDECARS] {
        let labels = json!({"app": "web"});
        let deployment = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
            "spec": {
                "replicas": 2, "selector": {"matchLabels": labels},
                "progressDeadlineSeconds": i32::MAX,
                "template": {"metadata": {"labels": labels}, "spec": pod_spec()},
            },
        });
        let path = format!("/apis/apps/v1/namespaces/{namespace}/deployments");
        create(worker, &path, deployment).await?;
    }
    Some(())
}

/// Returns `Some` if the object exists afterwards.
async fn create(worker: &mut WorkloadClient, path: &str, object: Value) -> Option<()> {
    matches!(worker.ask("POST", path, object).await?.0, 201 | 409).then_some(())
}

async fn configure(worker: &mut WorkloadClient, pass: &str, webhook: Value) -> Option<()> {
    let name = webhook["name"].as_str()?.split('.').next();
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": format!("{pass}WebhookConfiguration"),
        "metadata": {"name": name}, "webhooks": [webhook],
    });
    let path = format!("{CONFIGURATIONS}/{}webhookconfigurations", pass.to_lowercase());
    create(worker, &path, configuration).await
}

fn adds_sidecars() -> Value {
    let mut webhook =
        webhook(SIDECAR, SIDECAR, Some(SIDECARS), rule(&["CREATE"], &["pods", "pods/binding"]));
    webhook["rules"] = json!([webhook["rules"][0], rule(&["CREATE", "UPDATE"], &["replicasets"])]);
    webhook
}

/// The other workloads' clients do not expect a webhook's errors.
fn sees_controllers() -> Value {
    let mut webhook = webhook("all", GUARD, None, rule(&["*"], &["*", "*/scale"]));
    let expression = "['system:serviceaccount:kube-system:', 'system:kube-controller', \
        'system:node:'].exists(prefix, request.userInfo.username.startsWith(prefix))";
    webhook["matchConditions"] = json!([{"name": "author", "expression": expression}]);
    webhook
}

fn rule(operations: &[&str], resources: &[&str]) -> Value {
    json!({
        "operations": operations, "apiGroups": ["*"], "apiVersions": ["*"], "resources": resources,
    })
}

fn webhook(name: &str, service: &str, namespace: Option<&str>, rule: Value) -> Value {
    let selector =
        namespace.map(|name| json!({"matchLabels": {"kubernetes.io/metadata.name": name}}));
    json!({
        "name": format!("{name}.example.com"),
        "clientConfig": {"service": {"namespace": "webhooks", "name": service}},
        "rules": [rule], "namespaceSelector": selector, "failurePolicy": "Fail",
        "timeoutSeconds": 4, "sideEffects": "None", "admissionReviewVersions": ["v1"],
    })
}

fn pod_spec() -> Value {
    let container = json!({
        "name": "c", "image": "registry.example/web:1", "command": ["run"],
        "resources": {"requests": {"cpu": "10m"}},
    });
    json!({"terminationGracePeriodSeconds": 1, "containers": [container]})
}

/// Raises the quota, removes the refused label and deletes the pod without an owner. The webhooks
/// stay. Returns true when this is complete.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    if !end_pauses(worker).await {
        return false;
    }
    let hard = json!({"spec": {"hard": {"requests.cpu": "100"}}});
    match worker.ask("PATCH", QUOTA, hard).await {
        Some((200, _)) => {}
        // A set-up that was interrupted has made the namespace, which may have pods by now.
        Some((404, _)) if worker.harness.scenario.has_workload(WORKLOAD.name) => {}
        response => return matches!(response, Some((404, _))),
    }
    let labels = json!({"spec": {"template": {"metadata": {"labels": {REFUSED_LABEL: null}}}}});
    matches!(worker.ask("PATCH", DEPLOYMENT, labels).await, Some((200 | 404, _)))
        && delete_bare_pods(worker, NAMESPACE_PATH).await
}

/// The check of convergence does not know every write that the third webhook may have refused, and
/// that is repeated after a pause. A change of its configuration ends those pauses.
async fn end_pauses(worker: &mut WorkloadClient) -> bool {
    let path = format!("{CONFIGURATIONS}/validatingwebhookconfigurations/all");
    match worker.ask("GET", &path, Value::Null).await {
        Some((200, all)) if all["metadata"]["labels"].is_null() => {}
        response => return matches!(response, Some((200 | 404, _))),
    }
    // Calls from the time of the faults end within their timeout.
    rt::sleep(std::time::Duration::from_secs(5)).await;
    let change = json!({"metadata": {"labels": {"phase": "recovery"}}});
    matches!(worker.ask("PATCH", &path, change).await, Some((200, _)))
}
