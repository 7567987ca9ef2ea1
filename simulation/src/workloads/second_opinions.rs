//! Clients that change something through one member, and at once ask all members about it. Other
//! clients stay with their member, so they rarely know more than it does.
//!
//! No condition in the log decides these questions, so a member can answer them wrongly from an old
//! view. The invariants `api_linearizable` and `api_fresh` judge the answers.
use super::verbs::VERBS_NAMESPACE;
use super::worker::{Workload, WorkloadClient};
use crate::harness::api_client::{ApiRequest, ApiResponse};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "second-opinions",
    description: "change objects and rights through one member, and ask all members for refusals, \
        dry runs, reviews and the past",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The server ignores this query parameter. It tells the invariant whose rights decide the answer.
pub(crate) const ACCOUNT_PARAMETER: &str = "dependsOnAccount";

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const ACCOUNTS: &str = "/api/v1/namespaces/verbs/serviceaccounts";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/verbs/leases";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/verbs";
/// The client leaves a member that takes longer, so that it reaches the majority during a fault.
const PATIENCE: Duration = Duration::from_secs(1);
/// A fault that begins in this pause leaves a member with a state that the next steps replace.
const PAUSE: Duration = Duration::from_secs(2);

async fn act(worker: &mut WorkloadClient) {
    // A round ends at its first change that fails. The next one has new objects.
    let name = format!("opinion-{:x}", worker.random.below(u64::MAX));
    if worker.random.chance(500) {
        replace_object(worker, &name).await;
    } else {
        revoke_access(worker, &name).await;
    }
}

/// Replaces a terminating, immutable ConfigMap by a new one of the same name.
async fn replace_object(worker: &mut WorkloadClient, name: &str) -> Option<()> {
    let path = format!("{MAPS}/{name}");
    let blocked = json!({
        "metadata": {"name": name, "finalizers": ["sim.rutter.dev/wait"]},
        "immutable": true,
    });
    change(worker, "POST", MAPS, blocked).await?;
    change(worker, "DELETE", &path, Value::Null).await?;
    rt::sleep(PAUSE).await;

    change(worker, "PATCH", &path, json!({"metadata": {"finalizers": null}})).await?;
    let object = change(worker, "POST", MAPS, json!({"metadata": {"name": name}})).await?;
    let page = change(worker, "GET", &format!("{MAPS}?limit=1"), Value::Null).await?;
    let token = page["metadata"]["continue"].as_str().unwrap_or_default();
    let revision = page["metadata"]["resourceVersion"].as_str()?;
    // The view is empty if all members have lost their power just now.
    let newest = Some(worker.harness.newest_view()).filter(|view| view.revision().0 > 0)?;
    let time = newest.time().rfc3339_micro();
    let dry_run = format!("{path}?dryRun=All");
    let same_uid = json!({"preconditions": {"uid": object["metadata"]["uid"]}});
    let questions = [
        ApiRequest::json("PUT", &path, object),
        ApiRequest::json("DELETE", &dry_run, same_uid),
        ApiRequest::json("PATCH", &dry_run, json!({"data": {"key": "value"}})),
        get(&format!("{MAPS}?limit=1&continue={token}")),
        get(&format!("{MAPS}?resourceVersion=0")),
        get(&format!("/asof/{revision}{MAPS}")),
        get(&format!("/asof/{time}{MAPS}")),
    ];
    ask_all(worker, &questions).await;

    change(worker, "DELETE", &path, Value::Null).await?;
    let questions = [
        ApiRequest::json("DELETE", &path, Value::Null),
        ApiRequest::json("PATCH", &dry_run, json!({"data": {"key": "value"}})),
    ];
    ask_all(worker, &questions).await;
    Some(())
}

/// Gives a new service account a right, and deletes both again.
async fn revoke_access(worker: &mut WorkloadClient, name: &str) -> Option<()> {
    // A refusal means that these two exist, or makes a later step fail.
    change(worker, "POST", "/api/v1/namespaces", json!({"metadata": {"name": VERBS_NAMESPACE}}))
        .await;
    let role = json!({"metadata": {"name": "opinions"}, "rules": [
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["list"]},
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["create"]},
    ]});
    change(worker, "POST", &format!("{RBAC}/roles"), role).await;
    change(worker, "GET", &format!("{RBAC}/roles/opinions"), Value::Null).await?;

    change(worker, "POST", ACCOUNTS, json!({"metadata": {"name": name}})).await?;
    let issued = change(worker, "POST", &format!("{ACCOUNTS}/{name}/token"), json!({})).await?;
    let binding = json!({
        "metadata": {"name": name},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "opinions"},
        "subjects": [{"kind": "ServiceAccount", "namespace": VERBS_NAMESPACE, "name": name}],
    });
    change(worker, "POST", &format!("{RBAC}/rolebindings"), binding).await?;
    let questions = access_questions(name, issued["status"]["token"].as_str()?);
    ask_all(worker, &questions).await;
    rt::sleep(PAUSE).await;

    change(worker, "DELETE", &format!("{RBAC}/rolebindings/{name}"), Value::Null).await?;
    change(worker, "DELETE", &format!("{ACCOUNTS}/{name}"), Value::Null).await?;
    ask_all(worker, &questions).await;
    Some(())
}

fn access_questions(name: &str, token: &str) -> [ApiRequest; 5] {
    let query = format!("?{ACCOUNT_PARAMETER}={name}");
    let post = |path: &str, spec| {
        ApiRequest::json("POST", &format!("{path}{query}"), json!({"spec": spec}))
    };
    let list = get(&format!("/api/v1/namespaces/{VERBS_NAMESPACE}/configmaps{query}"));
    let lease = json!({"metadata": {"generateName": "opinion-"}});
    let create = ApiRequest::json("POST", &format!("{LEASES}{query}"), lease);
    let access = json!({
        "user": format!("system:serviceaccount:{VERBS_NAMESPACE}:{name}"),
        "resourceAttributes": {
            "namespace": VERBS_NAMESPACE, "verb": "list", "resource": "configmaps",
        },
    });
    [
        ApiRequest { token: token.into(), ..list },
        ApiRequest { token: token.into(), ..create },
        post(&format!("{ACCOUNTS}/{name}/token"), json!({})),
        post("/apis/authentication.k8s.io/v1/tokenreviews", json!({"token": token})),
        post("/apis/authorization.k8s.io/v1/subjectaccessreviews", access),
    ]
}

fn get(path: &str) -> ApiRequest {
    ApiRequest::json("GET", path, Value::Null)
}

/// Tries one member after the other. Returns the first answer if it is a success.
async fn change(
    worker: &mut WorkloadClient,
    method: &str,
    path: &str,
    body: Value,
) -> Option<Value> {
    for _ in 0..worker.client.member_count() {
        match rt::timeout(PATIENCE, worker.client.ask(method, path, body.clone())).await {
            Some(ApiResponse::Answer(..300, answer)) => return Some(answer),
            Some(ApiResponse::Answer(..500, _)) => return None,
            // The client has already turned to the next member.
            Some(ApiResponse::Unknown) => {}
            Some(ApiResponse::Answer(..)) | None => worker.client.turn(),
        }
    }
    None
}

/// Sends each question to each member, all at the same time.
async fn ask_all(worker: &mut WorkloadClient, questions: &[ApiRequest]) {
    // The answer to a DELETE has no revision. A list shows the invariant what this client knows.
    change(worker, "GET", &format!("{MAPS}?limit=1"), Value::Null).await;

    let mut answers = Vec::new();
    for question in questions {
        for mut client in worker.client.for_each_member() {
            answers.push(async move { client.send(question.clone()).await });
        }
    }
    futures::future::join_all(answers).await;
}
