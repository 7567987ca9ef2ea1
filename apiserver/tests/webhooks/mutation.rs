//! The order of mutating webhooks, and what they can and cannot change.
use super::*;
use crate::serve::ask_as;
use api::user::UserInfo;
use consensus::Logged;

#[tokio::test]
async fn a_sidecar_gets_defaults_and_a_token_and_the_note_names_its_webhook() {
    let cluster = Cluster::new().await;
    let sidecar = |_: &Value| add("/spec/containers/-", json!({"name": "s", "image": "i", "x": 1}));
    cluster.register(MUTATING, "a", json!({}), sidecar).await;
    cluster.register(MUTATING, "b", json!({}), |_| add("/metadata/name", json!("p"))).await;
    cluster
        .register(MUTATING, "c", json!({}), |_| add("/metadata/labels", json!({"a": "b"})))
        .await;

    let made = cluster.must("POST", PODS, pod("p")).await;
    let [main, sidecar] = &made["spec"]["containers"].as_array().expect("a list")[..] else {
        panic!("{made}")
    };
    assert_eq!(
        (&sidecar["terminationMessagePolicy"], &sidecar["x"]),
        (&json!("File"), &Value::Null)
    );
    assert_eq!(sidecar["volumeMounts"], main["volumeMounts"]);
    assert_eq!(made["spec"]["volumes"].as_array().map(Vec::len), Some(1));
    assert_eq!(made["spec"]["tolerations"].as_array().map(Vec::len), Some(2));

    let index = cluster.member.view().index();
    let line = cluster.member.log(index, index).expect("the log").remove(0);
    let Logged::Entry(entry) = &line.what else { panic!("{:?}", line.what) };
    let note = &entry.commands[0].note;
    assert!(note.contains("changed by webhook a.example.com, c.example.com"), "{note}");
}

#[tokio::test]
async fn a_webhook_is_invoked_again_once_if_it_asks_and_a_later_one_changed_the_object() {
    let cluster = Cluster::new().await;
    let again = || json!({"reinvocationPolicy": "IfNeeded"});
    let copy = |request: &Value| add("/data/copy", request["object"]["data"]["k"].clone());
    cluster.register(MUTATING, "a", again(), copy).await;
    cluster.register(MUTATING, "b", json!({}), allow).await;
    cluster.register(MUTATING, "c", again(), |_| add("/data/k", json!("new"))).await;

    let made = cluster.must("POST", MAPS, map("changed")).await;
    assert_eq!(made["data"], json!({"k": "new", "copy": "new"}));
    assert_eq!(cluster.called(), ["a", "b", "c", "a", "c"]);

    cluster.must("POST", MAPS, json!({"metadata": {"name": "same"}, "data": {"k": "new"}})).await;
    assert_eq!(cluster.called(), ["a", "b", "c"]);
}

#[tokio::test]
async fn selectors_see_the_changes_of_earlier_webhooks() {
    let cluster = Cluster::new().await;
    let selecting = json!({"objectSelector": {"matchLabels": {"a": "b"}}});
    cluster.register(MUTATING, "a", selecting.clone(), allow).await;
    cluster
        .register(MUTATING, "b", json!({}), |_| add("/metadata/labels", json!({"a": "b"})))
        .await;
    cluster.register(MUTATING, "c", selecting.clone(), allow).await;
    cluster.register(VALIDATING, "d", selecting, allow).await;
    cluster.must("POST", MAPS, map("a")).await;
    assert_eq!(cluster.called(), ["b", "c", "d"]);
}

#[tokio::test]
async fn a_webhook_changes_no_more_than_the_client_can() {
    let cluster = Cluster::new().await;
    let before = cluster.must("POST", PODS, pod("p")).await;
    let change = |_: &Value| {
        patch(json!([
            {"op": "add", "path": "/status/message", "value": "changed"},
            {"op": "add", "path": "/spec/containers/0/image", "value": "changed"},
            {"op": "add", "path": "/metadata/deletionTimestamp", "value": "2020-01-01T00:00:00Z"},
            {"op": "remove", "path": "/metadata/managedFields"},
        ]))
    };
    cluster.register(MUTATING, "change", json!({}), change).await;

    let status = cluster.must("PATCH", &format!("{PODS}/p/status"), json!({})).await;
    assert_eq!(
        (&status["status"]["message"], &status["spec"]),
        (&json!("changed"), &before["spec"])
    );
    let made = cluster.must("POST", PODS, pod("q")).await;
    let updated = cluster.must("PATCH", &format!("{PODS}/q"), json!({})).await;
    for pod in [made, updated] {
        assert_eq!(pod["spec"]["containers"][0]["image"], "changed");
        assert!(pod["status"]["message"].is_null() && pod["metadata"]["managedFields"].is_array());
        assert!(pod["metadata"]["deletionTimestamp"].is_null());
    }
}

#[tokio::test]
async fn the_client_does_not_own_the_fields_of_a_webhook() {
    let cluster = Cluster::new().await;
    cluster.must("POST", MAPS, map("a")).await;
    cluster.register(MUTATING, "add", json!({}), |_| add("/data/theirs", json!("1"))).await;
    let updated = cluster.must("PATCH", &format!("{MAPS}/a"), json!({"data": {"ours": "1"}})).await;
    let owned = updated["metadata"]["managedFields"].to_string();
    assert_eq!(updated["data"]["theirs"], "1");
    assert!(owned.contains("f:ours") && !owned.contains("f:theirs"), "{owned}");
}

#[tokio::test]
async fn a_webhook_may_name_the_object_of_a_post() {
    let cluster = Cluster::new().await;
    cluster.register(MUTATING, "name", json!({}), |_| add("/metadata/name", json!("n"))).await;
    let made = cluster.must("POST", MAPS, json!({"metadata": {"generateName": "g-"}})).await;
    assert_eq!(made["metadata"]["name"], "n");
}

#[tokio::test]
async fn a_webhook_cannot_escalate_a_role() {
    let cluster = Cluster::new().await;
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let ann = UserInfo::new("ann", &[]);
    let roles = format!("{rbac}/namespaces/default/roles");
    let binding = json!({
        "metadata": {"name": "ann"}, "subjects": [{"kind": "User", "name": "ann"}],
        "roleRef": {"kind": "Role", "name": "writer"},
    });
    let rule = json!({"apiGroups": ["*"], "resources": ["roles"], "verbs": ["create", "patch"]});
    cluster.must("POST", &roles, json!({"metadata": {"name": "writer"}, "rules": [rule]})).await;
    cluster.must("POST", &format!("{rbac}/namespaces/default/rolebindings"), binding).await;
    let all = |_: &Value| {
        add("/rules", json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]))
    };
    cluster.register(MUTATING, "all", json!({}), all).await;

    let empty = r#"{"metadata": {"name": "r"}}"#;
    let created = ask_as(&cluster.api, Some(ann.clone()), "POST", &roles, &[], empty).await;
    let writer = format!("{roles}/writer");
    let patched = ask_as(&cluster.api, Some(ann), "PATCH", &writer, &[MERGE], "{}").await;
    for reply in [created, patched] {
        assert!(message(&reply).contains("is attempting to grant RBAC"), "{}", reply.body);
    }
}

/// Registers a webhook for ConfigMaps that sends `request` before it allows the administrator's.
async fn interfere(cluster: &Cluster, request: fn(&Value) -> (&'static str, String, Value)) {
    let inner = cluster.clone();
    cluster.handle("slow", move |review| {
        let inner = inner.clone();
        Box::pin(async move {
            if review["request"]["options"]["fieldManager"] != "webhook" {
                let (method, path, body) = request(&review["request"]);
                inner.must(method, &format!("{path}?fieldManager=webhook"), body).await;
            }
            answer(&review, json!({}))
        })
    });
    configure(&cluster.api, VALIDATING, "slow", json!({"rules": rules("configmaps")})).await;
}

#[tokio::test]
async fn a_namespace_that_is_deleted_during_the_call_gets_no_object() {
    let cluster = Cluster::new().await;
    cluster.must("POST", "/api/v1/namespaces", json!({"metadata": {"name": "n"}})).await;
    interfere(&cluster, |_| ("DELETE", "/api/v1/namespaces/n".into(), Value::Null)).await;
    let reply = cluster.send("POST", "/api/v1/namespaces/n/configmaps", map("a")).await;
    assert!(message(&reply).ends_with("because it is being terminated"), "{}", reply.body);
}

#[tokio::test]
async fn a_write_that_always_conflicts_stops_asking() {
    let cluster = Cluster::new().await;
    cluster.must("POST", MAPS, map("a")).await;
    interfere(&cluster, |call| ("PATCH", format!("{MAPS}/a"), json!({"data": {"k": call["uid"]}})))
        .await;
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    for (method, path, body) in [
        ("PATCH", format!("{MAPS}/a"), label),
        ("DELETE", format!("{MAPS}/a"), Value::Null),
        ("DELETE", format!("{MAPS}?fieldSelector=metadata.name=a"), Value::Null),
    ] {
        assert_eq!(cluster.send(method, &path, body).await.code, 409, "{method} {path}");
        assert_eq!(cluster.calls().len(), 2 * 32, "{method} {path}");
    }
}

#[tokio::test]
async fn webhooks_change_and_refuse_each_object_of_a_transaction() {
    let cluster = Cluster::new().await;
    let of_maps = || json!({"rules": rules("configmaps")});
    let refuse_bad =
        |request: &Value| if request["name"] == "bad" { deny(request) } else { allow(request) };
    cluster.register(MUTATING, "add", of_maps(), |_| add("/data/theirs", json!("1"))).await;
    cluster.register(VALIDATING, "check", of_maps(), refuse_bad).await;
    let path = "/apis/history.rutter.dev/v1/namespaces/default/transactions";
    let apply = |names: [&str; 2]| {
        let mut objects = names.map(map);
        for object in &mut objects {
            extend(object, json!({"apiVersion": "v1", "kind": "ConfigMap"}));
        }
        json!({"spec": {"apply": objects}})
    };
    let first = format!("{MAPS}/a");

    cluster.must("POST", &format!("{path}?dryRun=All"), apply(["a", "b"])).await;
    let is_dry_run = |(_, request): &(String, Value)| request["dryRun"] == true;
    assert_eq!(cluster.calls().into_iter().filter(is_dry_run).count(), 4);

    let refused = cluster.send("POST", path, apply(["a", "bad"])).await;
    assert!(message(&refused).contains("configmap/bad is refused"), "{}", refused.body);
    assert_eq!(cluster.called(), ["add", "check", "add", "check"]);
    assert_eq!(cluster.send("GET", &first, Value::Null).await.code, 404);

    cluster.must("POST", path, apply(["a", "b"])).await;
    assert!(!cluster.calls().iter().any(is_dry_run));
    assert_eq!(cluster.must("GET", &first, Value::Null).await["data"]["theirs"], "1");
}
