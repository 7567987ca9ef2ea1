//! The writes and dry runs of the workload `verbs`.
use super::fixtures::{
    self, DRY, MAPS, SCALED, SERVICE, applier, body, data, map, new_request, updater,
};
use crate::harness::api_client::ApiRequest;
use crate::workloads::worker::WorkloadClient;
use serde_json::{Value, json};

const HOLD: &str = "sim.rutter.dev/hold";

pub(super) async fn create(worker: &mut WorkloadClient) {
    let manager = updater(worker);
    let name = map(worker);
    let mut meta = json!({"name": name});
    if worker.random.chance(300) {
        meta["finalizers"] = json!([HOLD]);
    }
    let body = body(worker, manager, meta);
    let request = new_request(worker, "POST", &format!("{MAPS}?fieldManager={manager}"), body);
    if matches!(worker.send(request).await, Some((404, _))) {
        fixtures::set_up(worker).await;
    }
}

/// Creates a ConfigMap with `generateName`. Most are deleted at once, the rest by
/// `delete_collection`.
pub(super) async fn create_generated(worker: &mut WorkloadClient) {
    let manager = updater(worker);
    let body = body(worker, manager, json!({"generateName": "some-"}));
    let made = new_request(worker, "POST", &format!("{MAPS}?fieldManager={manager}"), body);
    let Some((201, made)) = worker.send(made).await else { return };
    if worker.random.chance(800) {
        let path = format!("{MAPS}/{}", made["metadata"]["name"].as_str().unwrap_or_default());
        worker.ask("DELETE", &path, Value::Null).await;
    }
}

/// Sends a PUT, with or without preconditions.
pub(super) async fn update(worker: &mut WorkloadClient) {
    let manager = updater(worker);
    let name = map(worker);
    let path = format!("{MAPS}/{name}");
    let read = new_request(worker, "GET", &path, Value::Null);
    let Some((200, mut object)) = worker.send(read).await else { return };
    let changed = data(worker, manager);
    match worker.random.below(10) {
        0 => object = body(worker, manager, json!({"name": name})),
        // An update without a `resourceVersion` must not write back stale values, so it keeps only
        // the uid.
        1 | 2 => {
            object = json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"name": name, "uid": object["metadata"]["uid"]},
            })
        }
        // A wrong uid.
        3 => object["metadata"]["uid"] = "0b0b0b0b-0000-4000-8000-000000000000".into(),
        _ => {}
    }
    for (key, value) in changed.as_object().into_iter().flatten() {
        object["data"][key] = value.clone();
    }
    let put = new_request(worker, "PUT", &format!("{path}?fieldManager={manager}"), object);
    worker.send(put).await;
}

pub(super) async fn patch(worker: &mut WorkloadClient) {
    let manager = updater(worker);
    let name = map(worker);
    let data = data(worker, manager);
    let with_finalizer = worker.random.chance(250);
    let (kind, body) = match worker.random.below(3) {
        0 if with_finalizer => {
            ("json-patch+json", json!([{"op": "remove", "path": "/metadata/finalizers"}]))
        }
        0 => {
            let one = data.as_object().and_then(|data| data.iter().next());
            let one = one.map(
                |(key, value)| json!({"op": "add", "path": format!("/data/{key}"), "value": value}),
            );
            ("json-patch+json", json!([one]))
        }
        variant => {
            let kind = if variant == 1 { "merge-patch+json" } else { "strategic-merge-patch+json" };
            (
                kind,
                if with_finalizer {
                    json!({"metadata": {"finalizers": null}})
                } else {
                    json!({"data": data})
                },
            )
        }
    };
    let path = format!("{MAPS}/{name}?fieldManager={manager}");
    let request = ApiRequest {
        content_type: format!("application/{kind}"),
        ..new_request(worker, "PATCH", &path, body)
    };
    worker.send(request).await;
}

pub(super) async fn apply(worker: &mut WorkloadClient) {
    let manager = applier(worker);
    let name = map(worker);
    let force = worker.random.chance(400);
    let mut body = body(worker, manager, json!({"name": name}));
    if worker.random.chance(500) {
        // Omit the label, which gives up its ownership.
        body["metadata"] = json!({"name": name});
    }
    let path = format!("{MAPS}/{name}?fieldManager={manager}&force={force}");
    let request = ApiRequest {
        content_type: "application/apply-patch+yaml".into(),
        ..new_request(worker, "PATCH", &path, body)
    };
    if matches!(worker.send(request).await, Some((404, _))) {
        fixtures::set_up(worker).await;
    }
}

pub(super) async fn delete(worker: &mut WorkloadClient) {
    let path = format!("{MAPS}/{}", map(worker));
    let policy = *worker.random.pick(&["Background", "Foreground", "Orphan"]);
    let mut options =
        json!({"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": policy});
    if worker.random.chance(500) {
        let read = new_request(worker, "GET", &path, Value::Null);
        let Some((200, object)) = worker.send(read).await else { return };
        let meta = &object["metadata"];
        options["preconditions"] =
            json!({"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]});
    }
    let request = new_request(worker, "DELETE", &path, options);
    worker.send(request).await;
    // Usually remove the finalizers that block the deletion.
    if worker.random.chance(700) {
        worker.ask("PATCH", &path, json!({"metadata": {"finalizers": null}})).await;
    }
}

pub(super) async fn delete_collection(worker: &mut WorkloadClient) {
    let half = *worker.random.pick(&["left", "right"]);
    let request =
        new_request(worker, "DELETE", &format!("{MAPS}?labelSelector=half%3D{half}"), Value::Null);
    worker.send(request).await;
}

/// Sends a random write with `dryRun=All`.
pub(super) async fn dry_run(worker: &mut WorkloadClient) {
    let name = map(worker);
    let one = format!("{MAPS}/{name}?fieldManager={DRY}&dryRun=All");
    let body = body(worker, DRY, json!({"name": name}));
    let (method, path, kind) = match worker.random.below(6) {
        0 => ("POST", format!("{MAPS}?fieldManager={DRY}&dryRun=All"), "json"),
        1 => ("PUT", one, "json"),
        2 => ("PATCH", one, "merge-patch+json"),
        3 => ("PATCH", format!("{one}&force=true"), "apply-patch+yaml"),
        4 => ("DELETE", one, "json"),
        _ => ("DELETE", format!("{MAPS}?dryRun=All"), "json"),
    };
    let body = if method == "DELETE" { Value::Null } else { body };
    let audit_id = format!("{DRY}-{}-{}", worker.number, worker.random.below(1_000_000));
    let request = new_request(worker, method, &path, body);
    let request = ApiRequest { content_type: format!("application/{kind}"), audit_id, ..request };
    worker.send(request).await;
}

/// Patches the status of a Service, which no controller writes. The server must ignore the spec in
/// the patch.
pub(super) async fn status(worker: &mut WorkloadClient) {
    let ip = format!("192.0.2.{}", worker.random.between(1, 254));
    let status = json!({"loadBalancer": {"ingress": [{"ip": ip}]}});
    let body = json!({"status": status, "spec": {"sessionAffinity": "ClientIP"}});
    match worker.ask("PATCH", &format!("{SERVICE}/status"), body).await {
        Some((404, _)) => fixtures::set_up(worker).await,
        _ => _ = worker.ask("GET", &format!("{SERVICE}/status"), Value::Null).await,
    }
}

pub(super) async fn scale(worker: &mut WorkloadClient) {
    let path = format!("{SCALED}/scale");
    let replicas = worker.random.below(3);
    if worker.random.chance(500) {
        worker.ask("PATCH", &path, json!({"spec": {"replicas": replicas}})).await;
        return;
    }
    let Some((200, mut scale)) = worker.ask("GET", &path, Value::Null).await else { return };
    scale["spec"]["replicas"] = replicas.into();
    worker.ask("PUT", &path, scale).await;
}
