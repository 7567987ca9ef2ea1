//! No request stores an invalid object, and one from an earlier version can still be removed.
use crate::protobuf::get;
use crate::serve::{send, standalone};
use api::unstructured::set;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";
const POD: &str = "/api/v1/namespaces/default/pods/p";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

fn pod() -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "p", "namespace": "default", "finalizers": ["example.com/keep"]},
        "spec": {"containers": [{"name": "c", "image": "i"}]},
    })
}

/// Returns a server that has `pod` in its log, as version 0.1.0 could store it for a StatefulSet.
async fn server_with(pod: &Value) -> ApiServer {
    let member = consensus::Member::standalone();
    let server = ApiServer::new(ServerConfig::new(member.clone()));
    apiserver::bootstrap::bootstrap(&server, 6443).await.expect("a cluster is founded");
    let change = Change::Put(api::kinds::body("pods", pod).expect("an object"));
    let write =
        Write { key: Key::new("pods", "default", "p"), condition: Condition::Absent, change };
    member.submit(store::testing::command(1, vec![write])).await.expect("it is written");
    server
}

#[tokio::test]
async fn an_invalid_stored_pod_is_read_gets_a_status_loses_its_finalizers_and_is_deleted() {
    let two_sources = json!([{"name": "v", "emptyDir": {}, "hostPath": {"path": "/"}}]);
    let unusual = json!([{"name": "c", "unknown": 1, "resources": {"limits": {"cpu": 1}}}]);
    for (path, value) in [
        ("spec.volumes", two_sources),
        ("spec", json!("text")),
        ("spec", json!([1])),
        ("spec", Value::Null),
        ("spec.containers", json!("text")),
        ("spec.containers", json!([1, null, {"resources": 1, "ports": [1], "env": [1]}])),
        ("spec.containers", unusual),
        ("spec.volumes", json!([1, {"name": 1, "projected": {"sources": 1}}])),
        ("spec.securityContext", json!([0])),
        ("spec.tolerations", json!({"a": 1})),
        ("spec.activeDeadlineSeconds", json!(-1)),
        ("spec.terminationGracePeriodSeconds", json!(-1)),
        ("spec.nodeName", json!(1)),
        ("metadata.labels", json!({"not a name": 1})),
        ("metadata.annotations", json!({"not a name": []})),
        ("metadata.annotations", json!("text")),
        ("metadata.finalizers", json!(["not a name", 1])),
    ] {
        let case = format!("{path} = {value}");
        let mut pod = pod();
        set(&mut pod, &path.split('.').collect::<Vec<_>>(), value);
        let server = server_with(&pod).await;

        for (url, accept) in [POD, PODS].iter().flat_map(|url| [(url, TABLE), (url, PROTOBUF)]) {
            assert_eq!(get(&server, url, accept).await.code, 200, "{accept}: {case}");
        }
        let status = json!({"status": {"phase": "Failed"}});
        for (method, url, body, code) in [
            ("GET", POD.to_owned(), Value::Null, 200),
            ("PATCH", format!("{POD}/status"), status, 200),
            ("DELETE", POD.to_owned(), json!({}), 200),
            ("PATCH", POD.to_owned(), json!({"metadata": {"finalizers": null}}), 200),
            ("GET", POD.to_owned(), Value::Null, 404),
        ] {
            let reply = send(&server, method, &url, body).await;
            assert_eq!(reply.code, code, "{method} {url} with {case}: {}", reply.body);
        }
    }
}

#[tokio::test]
async fn a_binding_cannot_make_a_pod_invalid() {
    let server = standalone().await;
    assert_eq!(send(&server, "POST", PODS, pod()).await.code, 201);
    let app_armor = json!({"container.apparmor.security.beta.kubernetes.io/c": "unconfined"});
    for (path, value, code) in [
        ("target.name", json!("Not a name"), 422),
        ("metadata.labels", json!({"not a name": ""}), 422),
        ("metadata.annotations", json!({"not a name": ""}), 422),
        ("metadata.annotations", app_armor, 422),
        ("metadata.annotations", json!({"kubernetes.io/config.mirror": ""}), 422),
        ("metadata.annotations", json!({"example.com/note": ""}), 201),
    ] {
        let mut binding = json!({"metadata": {"name": "p"}, "target": {"name": "n1"}});
        set(&mut binding, &path.split('.').collect::<Vec<_>>(), value.clone());
        let reply = send(&server, "POST", &format!("{POD}/binding"), binding).await;
        assert_eq!(reply.code, code, "{path} = {value}: {}", reply.body);
    }
}

#[tokio::test]
async fn an_update_cannot_add_an_invalid_finalizer() {
    let server = standalone().await;
    assert_eq!(send(&server, "POST", PODS, pod()).await.code, 201);
    for finalizers in [json!(["not a name"]), json!(["orphan", "foregroundDeletion"])] {
        let patch = json!({"metadata": {"finalizers": finalizers}});
        assert_eq!(send(&server, "PATCH", POD, patch).await.code, 422, "{finalizers}");
    }
}
