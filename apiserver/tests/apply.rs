//! Server-side apply through the API: required fields, ownership of a Scale, and client-supplied
//! managed fields.

use crate::serve;
use crate::serve::{Reply, ask};
use serde_json::{Value, json};

const APPLY: [&str; 1] = ["Content-Type: application/apply-patch+yaml"];
const MERGE: [&str; 1] = ["Content-Type: application/merge-patch+json"];
const MAP: &str = "/api/v1/namespaces/default/configmaps/m";
const WEB: &str = "/apis/apps/v1/namespaces/default/deployments/web";

async fn apply(
    server: &apiserver::server::ApiServer,
    path: &str,
    manager: &str,
    body: &Value,
) -> Reply {
    ask(server, "PATCH", &format!("{path}?fieldManager={manager}"), &APPLY, body.to_string()).await
}

fn web(env: &Value) -> Value {
    let container = json!({"name": "c", "image": "i", "env": env});
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "spec": {
            "replicas": 1,
            "selector": {"matchLabels": {"a": "b"}},
            "template": {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container]}},
        },
    })
}

#[tokio::test]
async fn an_applied_object_needs_its_kind_and_unique_list_keys() {
    let server = serve::standalone().await;
    let one = json!([{"name": "A", "value": "1"}]);
    let twice = json!([{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]);
    let without = json!([{"value": "1"}]);
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"uid": "zz"}});
    for (path, body, code, returned) in [
        (
            WEB,
            web(&twice),
            500,
            concat!(
                r#"failed to create typed patch object (default/web; apps/v1, "#,
                r#"Kind=Deployment): .spec.template.spec.containers[name=\"c\"].env: duplicate "#,
                r#"entries for key [name=\"A\"]"#,
            ),
        ),
        (WEB, web(&without), 422, "env[0].name: Required value"),
        (WEB, web(&one), 201, ""),
        (WEB, web(&twice), 500, "duplicate entries"),
        (
            MAP,
            json!({"kind": "ConfigMap", "data": {"a": "b"}}),
            400,
            "Incorrect version specified in apply patch. Specified patch version: , expected: v1",
        ),
        (
            MAP,
            json!({"apiVersion": "v2", "kind": "ConfigMap"}),
            400,
            "Specified patch version: v2, expected: v1",
        ),
        (
            MAP,
            json!({"apiVersion": "v1", "kind": "ConfigMap", "x": 1}),
            500,
            "(default/m; /v1, Kind=ConfigMap): .x: field not declared in schema",
        ),
        (
            MAP,
            map,
            409,
            "uid mismatch: the provided object specified uid zz, and no existing object was found",
        ),
    ] {
        let reply = apply(&server, path, "a", &body).await;
        assert!(
            reply.code == code && reply.body.contains(returned),
            "{body}: {} {}",
            reply.code,
            reply.body
        );
    }
}

#[tokio::test]
async fn applying_a_scale_owns_the_replicas() {
    let server = serve::standalone().await;
    let scale = format!("{WEB}/scale");
    assert_eq!(apply(&server, WEB, "a", &web(&json!([]))).await.code, 201);
    let three = json!({"metadata": {"name": "web"}, "spec": {"replicas": 3}});
    let put =
        ask(&server, "PUT", &format!("{scale}?fieldManager=sc"), &[], three.to_string()).await;
    assert_eq!(put.code, 200, "{}", put.body);
    let two = json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 2}});
    let refused = apply(&server, &scale, "sa", &two).await;
    assert_eq!(refused.code, 409, "{}", refused.body);
    assert!(
        refused.body.contains(r#"conflict with \"sc\" with subresource \"scale\""#),
        "{}",
        refused.body
    );
    let forced = apply(&server, &scale, "sa&force=true", &two).await;
    assert_eq!(
        (forced.code, &forced.json()["spec"]["replicas"]),
        (200, &json!(2)),
        "{}",
        forced.body
    );
    let object = ask(&server, "GET", WEB, &[], "").await.json();
    let owners: Vec<&Value> =
        object["metadata"]["managedFields"].as_array().expect("managers").iter().collect();
    let of = |name: &str| owners.iter().find(|owner| owner["manager"] == name);
    assert_eq!(
        of("sa").map(|owner| &owner["fieldsV1"]),
        Some(&json!({"f:spec": {"f:replicas": {}}})),
        "{object}"
    );
    assert!(of("sc").is_none(), "a manager without fields is removed: {object}");
    assert!(
        object["spec"]["template"]["spec"]["containers"].is_array(),
        "other fields are unchanged"
    );
}

#[tokio::test]
async fn apply_restores_cleared_managed_fields() {
    let server = serve::standalone().await;
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "b"}});
    assert_eq!(apply(&server, MAP, "a", &map).await.code, 201);
    let moved = ask(&server, "PATCH", MAP, &MERGE, r#"{"metadata":{"uid":"123"}}"#).await;
    assert_eq!(moved.code, 422, "{}", moved.body);
    assert!(
        moved.body.contains("metadata.uid: Invalid value: \\\"123\\\": field is immutable"),
        "{}",
        moved.body
    );
    let cleared =
        ask(&server, "PATCH", MAP, &MERGE, r#"{"metadata":{"managedFields":[{}]}}"#).await;
    assert!(cleared.json()["metadata"]["managedFields"].is_null(), "{}", cleared.body);
    let updated =
        ask(&server, "PATCH", &format!("{MAP}?fieldManager=z"), &MERGE, r#"{"data":{"c":"d"}}"#)
            .await;
    assert!(updated.json()["metadata"]["managedFields"].is_null(), "{}", updated.body);
    let owners = apply(&server, MAP, "a", &map).await.json()["metadata"]["managedFields"].clone();
    let names: Vec<&Value> =
        owners.as_array().expect("managers").iter().map(|owner| &owner["manager"]).collect();
    assert_eq!(names, ["a", "before-first-apply"], "{owners}");
}

#[tokio::test]
async fn kubectl_migrates_from_client_side_to_server_side_apply() {
    const LAST: &str = "kubectl.kubernetes.io/last-applied-configuration";
    let server = serve::standalone().await;
    let config = |a: &str| {
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "m", "namespace": "default"},
            "data": {"a": a, "b": "1"},
        })
    };
    let mut made = config("1");
    made["metadata"]["annotations"] = json!({LAST: config("1").to_string()});
    let maps = "/api/v1/namespaces/default/configmaps";
    let path = format!("{maps}/m");
    let reply = ask(
        &server,
        "POST",
        &format!("{maps}?fieldManager=kubectl-client-side-apply"),
        &[],
        made.to_string(),
    )
    .await;
    assert_eq!(reply.code, 201, "{}", reply.body);
    // A different field manager gets a conflict.
    let other = apply(&server, &path, "other", &config("2")).await;
    assert_eq!(other.code, 409, "{}", other.body);
    let applied = apply(&server, &path, "kubectl", &config("2")).await;
    assert_eq!(
        (applied.code, &applied.json()["data"]["a"]),
        (200, &json!("2")),
        "{}",
        applied.body
    );
    let last = applied.json()["metadata"]["annotations"][LAST]
        .as_str()
        .map(str::to_owned)
        .expect("it is kept");
    assert_eq!(serde_json::from_str::<Value>(&last).expect("JSON"), config("2"));
    // A field that another manager has changed since then belongs to that manager.
    let changed = ask(
        &server,
        "PATCH",
        &format!("{path}?fieldManager=editor"),
        &MERGE,
        r#"{"data":{"a":"9"}}"#,
    )
    .await;
    assert_eq!(changed.code, 200, "{}", changed.body);
    let refused = apply(&server, &path, "kubectl", &config("3")).await;
    assert!(
        refused.code == 409 && refused.body.contains("editor") && !refused.body.contains(".data.b"),
        "{}",
        refused.body
    );
}

#[tokio::test]
async fn unreadable_managed_fields_are_not_adopted() {
    let server = serve::standalone().await;
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "b"}});
    assert_eq!(apply(&server, MAP, "a", &map).await.code, 201);
    let good = json!({
        "manager": "x", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1",
        "fieldsV1": {"f:data": {"f:a": {}}},
    });
    let without = |field: &str, value: Value| {
        let mut entry = good.clone();
        entry[field] = value;
        entry
    };
    for entry in [
        without("operation", "Foo".into()),
        without("apiVersion", "".into()),
        without("fieldsType", "Foo".into()),
        without("fieldsV1", json!({"data": {}})),
        without("fieldsV1", Value::Null),
    ] {
        let body = json!({"metadata": {"managedFields": [entry]}}).to_string();
        let reply = ask(&server, "PATCH", MAP, &MERGE, body.clone()).await;
        assert_eq!(reply.code, 200, "{body}: {}", reply.body);
        let owners = &reply.json()["metadata"]["managedFields"];
        assert!(
            owners.as_array().map(Vec::len) == Some(1) && owners[0]["manager"] == "a",
            "{body}: {owners}"
        );
    }
    let body = json!({"metadata": {"managedFields": [good]}}).to_string();
    let taken = ask(&server, "PATCH", MAP, &MERGE, body).await.json();
    assert_eq!(
        taken["metadata"]["managedFields"][0]["manager"], "x",
        "what can be read is believed: {taken}"
    );
    let cleared =
        ask(&server, "PATCH", MAP, &MERGE, r#"{"metadata": {"managedFields": [{}]}}"#).await.json();
    assert!(cleared["metadata"].get("managedFields").is_none(), "{cleared}");
}

#[tokio::test]
async fn concurrent_unconditional_writes_all_succeed() {
    let server = serve::standalone().await;
    let map = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "m"},
        "data": {"k": "v"},
    });
    let each = |number: usize| {
        let server = &server;
        let map = &map;
        async move {
            let applied = apply(server, MAP, &format!("m{number}"), map).await;
            let patched = ask(
                server,
                "PATCH",
                MAP,
                &MERGE,
                json!({"data": {format!("k{number}"): "v"}}).to_string(),
            )
            .await;
            (applied.code, patched.code)
        }
    };
    let codes = futures::future::join_all((0..64).map(each)).await;
    assert!(
        codes.iter().all(|(applied, patched)| matches!(applied, 200 | 201) && *patched == 200),
        "{codes:?}"
    );
    assert_eq!(
        codes.iter().filter(|(applied, _)| *applied == 201).count(),
        1,
        "one of them made it: {codes:?}"
    );
    let data = ask(&server, "GET", MAP, &[], "").await.json()["data"].clone();
    assert_eq!(data.as_object().map(serde_json::Map::len), Some(65), "{data}");
}

#[tokio::test]
async fn an_applied_zero_conflicts_with_another_manager_and_resets_the_field_with_force() {
    let server = serve::standalone().await;
    assert_eq!(apply(&server, WEB, "first", &web(&json!([]))).await.code, 201);
    let pod = "/spec/template/spec";
    for (parent, field, zero, other) in [
        ("/spec", "paused", json!(false), json!(true)),
        ("/spec", "minReadySeconds", json!(0), json!(5)),
        (pod, "hostPID", json!(false), json!(true)),
        (pod, "hostname", json!(""), json!("h")),
        (pod, "subdomain", Value::Null, json!("s")),
        (pod, "tolerations", json!([]), json!([{"key": "k"}])),
    ] {
        let path = format!("{parent}/{field}");
        let patch = json!([{"op": "add", "path": path, "value": other}]).to_string();
        let headers = ["Content-Type: application/json-patch+json"];
        assert_eq!(ask(&server, "PATCH", WEB, &headers, patch).await.code, 200, "{field}");

        let mut applied = web(&json!([]));
        applied.pointer_mut(parent).expect("present")[field] = zero;
        assert_eq!(apply(&server, WEB, "first", &applied).await.code, 409, "{field}");
        let forced = apply(&server, WEB, "first&force=true", &applied).await.json();
        assert_eq!(forced.pointer(&path), None, "{field}");
        let owned = forced["metadata"]["managedFields"][0]["fieldsV1"].to_string();
        assert!(owned.contains(&format!("f:{field}")), "{owned}");
        assert!(!owned.contains("f:env"), "an empty list with keys has no owner: {owned}");
        assert_eq!(apply(&server, WEB, "first", &applied).await.json(), forced, "{field}");
    }
}

#[tokio::test]
async fn an_applied_null_keeps_the_map_entries_of_other_managers() {
    let server = serve::standalone().await;
    let map = |data: Value| json!({"apiVersion": "v1", "kind": "ConfigMap", "data": data});
    apply(&server, MAP, "first", &map(json!({"a": "1"}))).await;
    apply(&server, MAP, "second", &map(json!({"b": "2"}))).await;
    let applied = apply(&server, MAP, "first", &map(Value::Null)).await.json();
    assert_eq!(applied["data"], json!({"b": "2"}));
}

#[tokio::test]
async fn an_applied_null_removes_an_object_and_keeps_its_parent() {
    let server = serve::standalone().await;
    let with = |hook: Value| {
        let mut deployment = web(&json!([]));
        let spec = &mut deployment["spec"]["template"]["spec"];
        spec["containers"][0]["lifecycle"] = json!({"preStop": hook});
        spec["imagePullSecrets"] = json!([{}]);
        deployment
    };
    let first = apply(&server, WEB, "first", &with(json!({"sleep": {"seconds": 1}}))).await;
    assert!(first.headers.contains_key("warning"), "the pull secret has no name");
    let applied = apply(&server, WEB, "first", &with(Value::Null)).await.json();
    assert_eq!(applied["spec"]["template"]["spec"]["containers"][0]["lifecycle"], json!({}));
}

#[tokio::test]
async fn an_applied_empty_object_stays_when_its_last_field_is_removed() {
    let server = serve::standalone().await;
    let with = |source: Value| {
        let mut deployment = web(&json!([]));
        let volumes = json!([{"name": "v", "downwardAPI": source}]);
        deployment["spec"]["template"]["spec"]["volumes"] = volumes;
        deployment
    };
    apply(&server, WEB, "first", &with(json!({"defaultMode": 256}))).await;
    let applied = apply(&server, WEB, "first", &with(json!({}))).await.json();
    let volume = &applied["spec"]["template"]["spec"]["volumes"][0];
    assert_eq!(volume["downwardAPI"], json!({"defaultMode": 420}));
}

#[tokio::test]
async fn a_load_balancer_that_stops_allocating_keeps_its_node_ports() {
    let server = serve::standalone().await;
    let service = |allocate: bool| {
        json!({"apiVersion": "v1", "kind": "Service", "spec": {
            "type": "LoadBalancer", "ports": [{"port": 80}],
            "allocateLoadBalancerNodePorts": allocate,
        }})
    };
    let path = "/api/v1/namespaces/default/services/s";
    let before = apply(&server, path, "first", &service(true)).await.json();
    let after = apply(&server, path, "first", &service(false)).await.json();
    assert!(before["spec"]["ports"][0]["nodePort"].is_number());
    assert_eq!(after["spec"]["ports"], before["spec"]["ports"]);
}

#[tokio::test]
async fn the_creator_of_a_service_does_not_own_its_families_and_a_dry_run_drops_node_ports() {
    let server = serve::standalone().await;
    let services = "/api/v1/namespaces/default/services";
    let service = |spec: Value| {
        json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"name": "s"},
            "spec": spec,
        })
    };
    let body = service(json!({"type": "NodePort", "ports": [{"port": 80}]})).to_string();
    let created = ask(&server, "POST", services, &[], body).await.json();
    assert_eq!(created["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"].get("."), None);

    let path = format!("{services}/s");
    let dual = service(json!({"ipFamilyPolicy": "PreferDualStack"}));
    assert_eq!(apply(&server, &path, "first", &dual).await.code, 200);
    let internal = service(json!({"type": "ClusterIP"}));
    let tried = apply(&server, &path, "first&force=true&dryRun=All", &internal).await.json();
    assert_eq!(tried["spec"]["ports"], json!([{"port": 80, "protocol": "TCP", "targetPort": 80}]));
    assert_eq!(tried["spec"]["ipFamilyPolicy"], "PreferDualStack");
}
