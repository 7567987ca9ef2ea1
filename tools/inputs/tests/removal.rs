//! Whatever a client can store, at the largest size or depth, can be read and removed.
use crate::server::{ADMIN, PODS, Server, TENANT, collection, key};
use inputs::samples;
use model::limits::OBJECT_BYTES_MAX;
use serde_json::json;

/// Makes the object as large as `user` can. The refusals say by how much it is too large.
async fn pad(server: &Server, user: &str, path: &str) {
    let mut bytes = OBJECT_BYTES_MAX + (56 << 10);
    for _ in 0..6 {
        let text = "a".repeat(bytes);
        let entry = json!({
            "manager": "a", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1",
            "fieldsV1": {format!("f:{text}"): {}},
        });
        let patch = match path.ends_with("/status") {
            true => json!({"status": {"message": text}}),
            false => json!({"metadata": {"managedFields": [entry]}}),
        };
        let reply = server.send(user, "PATCH", path, &patch).await;
        if reply.is_ok() {
            return assert!(reply.body.len() > bytes, "{path} has not kept the padding");
        }
        let message = reply.message();
        let numbers: Vec<usize> = message.split(' ').filter_map(|word| word.parse().ok()).collect();
        let (413, [limit, size]) = (reply.code, &numbers[..]) else { panic!("{path}: {message}") };
        bytes -= size - limit;
    }
    panic!("{path} has no largest size");
}

/// Returns the refusals of the administrator's steps. `user` pads the object before each of them.
async fn refusals(server: &Server, user: &str, path: &str, padded: &str) -> Vec<String> {
    let finalizers = |names: &[&str]| json!({"metadata": {"finalizers": names}});
    assert!(server.send(ADMIN, "PATCH", path, &finalizers(&["a.b/c", "a.b/d"])).await.is_ok());
    let mut steps = vec![("PATCH", "", json!({"metadata": {"labels": {"quarantine": "true"}}}))];
    if path.starts_with(PODS) {
        steps.push(("POST", "/eviction", json!({})));
    } else if path.starts_with("/api/v1/nodes/") {
        let taints = json!([{"key": "a", "effect": "NoExecute"}]);
        steps.push(("PATCH", "", json!({"spec": {"unschedulable": true, "taints": taints}})));
    }
    steps.push(("DELETE", "", json!({"propagationPolicy": "Foreground"})));
    steps.push(("PATCH", "", finalizers(&["a.b/c"])));

    let mut refusals = Vec::new();
    for (method, suffix, body) in steps {
        pad(server, user, padded).await;
        let reply = server.send(ADMIN, method, &format!("{path}{suffix}"), &body).await;
        if !reply.is_ok() {
            refusals.push(format!("{method} {path}{suffix} {body}: {}", reply.message()));
        }
    }
    assert!(server.send(ADMIN, "PATCH", path, &finalizers(&[])).await.is_ok());
    refusals
}

#[tokio::test]
async fn the_largest_object_of_each_kind_can_be_removed() {
    let mut failures = Vec::new();
    for sample in samples() {
        let server = Server::new().await;
        let path = collection(sample.kind);
        assert!(server.send(TENANT, "POST", &path, &sample.object).await.is_ok(), "{path}");
        let path = format!("{path}/{}", key(sample.kind, &sample.object).name);
        failures.extend(refusals(&server, TENANT, &path, &path).await);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn controllers_can_still_write_the_largest_object_after_an_administrator() {
    let server = Server::new().await;
    let path = format!("{PODS}/a");
    pad(&server, TENANT, &path).await;
    let label = json!({"metadata": {"labels": {"quarantine": "true"}}});
    assert!(server.send(ADMIN, "PATCH", &path, &label).await.is_ok());

    let pod = server.member.view().get("pods", "default", "a").cloned().expect("the pod");
    let mut value = pod.value();
    for (bytes, fits) in [(1_000, true), (10_000, false)] {
        value["status"]["message"] = "a".repeat(bytes).into();
        assert_eq!(api::kinds::replacement(&pod, &value).is_ok(), fits);
    }
}

#[tokio::test]
async fn a_node_cannot_keep_itself_or_its_pods_from_being_removed() {
    let server = Server::new().await;
    let user = "system:node:a";
    let pod = format!("{PODS}/a");
    let mut failures = Vec::new();
    for (path, padded) in
        [(&*pod, &*format!("{pod}/status")), ("/api/v1/nodes/a", "/api/v1/nodes/a")]
    {
        let finalizer = json!({"metadata": {"finalizers": ["a.b/c"]}});
        let reply = server.send(user, "PATCH", padded, &finalizer).await;
        if String::from_utf8_lossy(&reply.body).contains("a.b/c") {
            failures.push(format!("the node has added a finalizer to {path}"));
        }
        failures.extend(refusals(&server, user, path, padded).await);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn the_deepest_object_of_each_kind_can_be_read_and_removed() {
    let mut failures = Vec::new();
    let server = Server::new().await;
    for sample in samples() {
        let list = collection(sample.kind);
        let key = key(sample.kind, &sample.object);
        let path = format!("{list}/{}", key.name);
        for field in sample.fields.iter().filter(|field| field.can_nest()) {
            for levels in (490..520).rev().chain([200, 100]) {
                let mut object = sample.object.clone();
                field.nest(&mut object, levels);
                if server.send(TENANT, "POST", &list, &object).await.is_ok() {
                    break;
                }
            }
            if server.member.view().get_key(&key).is_none() {
                continue;
            }
            for (request, media, body) in [
                (("GET", &*list), "json", ""),
                (("GET", &*list), "yaml", ""),
                (("GET", &*list), "vnd.kubernetes.protobuf, */*", ""),
                (("GET", &*list), "json;as=Table;v=v1;g=meta.k8s.io", ""),
                (("PATCH", &*path), "merge-patch+json", r#"{"metadata": {"labels": {"q": "q"}}}"#),
                (("DELETE", &*path), "json", r#"{"propagationPolicy": "Foreground"}"#),
            ] {
                let reply = server.ask(ADMIN, request, media, body.into()).await;
                if !reply.is_ok() {
                    failures.push(format!(
                        "{request:?} {media} {}: {}",
                        field.name(),
                        reply.message()
                    ));
                }
            }
            server.remove(key.clone()).await;
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn the_largest_disruption_budget_does_not_prevent_an_eviction() {
    let server = Server::new().await;
    let budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
    let budget = json!({"metadata": {"name": "a"}, "spec": {"minAvailable": 0, "selector": {}}});
    assert!(server.send(TENANT, "POST", budgets, &budget).await.is_ok());
    let status = json!({"observedGeneration": 1, "disruptionsAllowed": 1, "currentHealthy": 1});
    let path = format!("{budgets}/a/status");
    assert!(server.send(ADMIN, "PATCH", &path, &json!({"status": status})).await.is_ok());
    pad(&server, TENANT, &format!("{budgets}/a")).await;

    let reply = server.send(ADMIN, "POST", &format!("{PODS}/a/eviction"), &json!({})).await;
    assert!(reply.is_ok(), "{}", reply.message());
}
