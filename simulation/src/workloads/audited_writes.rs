//! A client whose simultaneous writes each have an audit id, so that `write_effects` finds their
//! commands in the log. Meanwhile it fills a cache from a watch with initial events (KEP-3157), and
//! `api_linearizable` judges that cache as a list.
use super::worker::{Workload, WorkloadClient, name};
use crate::evidence::api_calls::ApiCall;
use crate::harness::api_client::{ApiClient, ApiRequest};
use api::unstructured::text;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) const WORKLOAD: Workload = Workload {
    name: "audited-writes",
    description: "send all kinds of writes for one object at once, each with an audit id; fill \
        caches from watches with initial events",
    clients_max: 2,
    act: |worker| Box::pin(act(worker)),
};

/// The server ignores this query parameter. It tells the invariant the request's audit id.
pub(crate) const AUDIT_PARAMETER: &str = "auditId";

const NAMESPACE: &str = "audited";
const MAPS: &str = "/api/v1/namespaces/audited/configmaps";
const SELECTIONS: [(&str, &str); 3] = [
    (MAPS, "labelSelector=half%3Dleft"),
    (MAPS, "fieldSelector=metadata.name%3Dm0"),
    ("/api/v1/pods", "fieldSelector=spec.nodeName%3Dn1"),
];
const ROUNDS_PER_WATCH: u32 = 4;

async fn act(worker: &mut WorkloadClient) {
    worker.namespace(NAMESPACE).await;
    let (collection, selector) = *worker.random.pick(&SELECTIONS);
    let path = format!(
        "{collection}?{selector}&watch=1&sendInitialEvents=true&allowWatchBookmarks=true\
         &resourceVersionMatch=NotOlderThan&timeoutSeconds=1"
    );
    let member = worker.random.below(worker.client.member_count() as u64) as usize;
    let client = worker.client.for_each_member().nth(member).expect("the member exists");
    let (cache, ()) = futures::future::join(fill_cache(client, path), write_rounds(worker)).await;
    if let Some(cache) = cache {
        worker.harness.api_calls.add(ApiCall { end: rt::now().0, ..cache });
    }
}

async fn write_rounds(worker: &mut WorkloadClient) {
    for _ in 0..ROUNDS_PER_WATCH {
        let name = format!("m{}", worker.random.below(2));
        let response = worker.ask("GET", &format!("{MAPS}/{name}"), Value::Null).await;
        let Some((200 | 404, old)) = response else { return };
        let requests: Vec<_> = (0..3).map(|_| draw_write(worker, &name, &old)).collect();
        worker.send_together(requests).await;
    }
}

/// Draws a write that stores its own audit id, or a deletion. `old` gives the preconditions.
fn draw_write(worker: &mut WorkloadClient, name: &str, old: &Value) -> ApiRequest {
    // Random numbers alone could repeat after a `reseed`.
    let audit_id = format!("{}-{}-{:x}", worker.number, rt::now().0, worker.random.bits());
    let labels = json!({"half": *worker.random.pick(&["left", "right"])});
    let mut changed = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name, "labels": labels}, "data": {"stamp": audit_id},
    });
    let mut options = json!({"kind": "DeleteOptions"});
    let field = *worker.random.pick(&["uid", "resourceVersion"]);
    if old["metadata"][field].is_string() && worker.random.chance(600) {
        changed["metadata"][field] = old["metadata"][field].clone();
        options["preconditions"][field] = old["metadata"][field].clone();
    }

    let all = format!("{MAPS}?{AUDIT_PARAMETER}={audit_id}");
    let object = format!("{MAPS}/{name}?{AUDIT_PARAMETER}={audit_id}");
    let request = match worker.random.below(10) {
        0 => {
            // With a generated name, no conflict would hide a request that is served twice.
            changed["metadata"] = json!({"generateName": "new-", "labels": {"half": "left"}});
            ApiRequest::json("POST", &all, changed)
        }
        1..=2 => ApiRequest::json("PUT", &object, changed),
        3..=4 => ApiRequest::json("PATCH", &object, changed),
        5..=7 => ApiRequest {
            content_type: "application/apply-patch+yaml".into(),
            ..ApiRequest::json("PATCH", &format!("{object}&fieldManager=a&force=true"), changed)
        },
        8 => ApiRequest::json("DELETE", &object, options),
        _ => ApiRequest::json("DELETE", &format!("{all}&labelSelector=half%3Dleft"), Value::Null),
    };
    ApiRequest { audit_id, ..request }
}

/// Applies the events of a watch to an empty cache, and returns it as a list at the last revision.
/// Returns `None` if the connection fails, or if the watch ends within its initial events.
async fn fill_cache(mut client: ApiClient, path: String) -> Option<ApiCall> {
    let begin = rt::now().0;
    let (code, body) = client.bytes(&ApiRequest::json("GET", &path, Value::Null)).await?;
    let mut cache = BTreeMap::new();
    let mut revision = None;
    for line in body.split(|byte| *byte == b'\n') {
        // The last line is empty or incomplete.
        let Ok(event) = serde_json::from_slice::<Value>(line) else { break };
        let object = &event["object"];
        let key = (text(object, "/metadata/namespace").to_owned(), name(object).to_owned());
        match text(&event, "/type") {
            "ADDED" | "MODIFIED" => drop(cache.insert(key, object.clone())),
            "DELETED" => drop(cache.remove(&key)),
            "BOOKMARK" => {}
            _ => break,
        }
        // The first bookmark ends the initial events, which are not ordered by revision.
        if event["type"] == "BOOKMARK" || revision.is_some() {
            revision = Some(object["metadata"]["resourceVersion"].clone());
        }
    }

    let revision: Value = revision?;
    let items: Vec<Value> = cache.into_values().collect();
    let answer = json!({"metadata": {"resourceVersion": revision}, "items": items});
    Some(ApiCall { begin, method: "GET".into(), path, code, answer, ..ApiCall::default() })
}
