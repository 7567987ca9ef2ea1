//! Property: a status patch of a pod has the same result whether the server decodes only an excerpt
//! or the whole pod.
use crate::serve::{Reply, ask, standalone};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";

/// Valid and invalid patches, each with its type and manager.
fn patches() -> impl Strategy<Value = Vec<(Value, &'static str, &'static str)>> {
    let state = |list: &str, name: &str, state: Value| {
        let container = json!({"name": name, "state": state});
        json!({"status": {list: [container]}})
    };
    let manager = json!({"operation": "Update", "fieldsV1": {"f:spec": {}}});
    let exited = json!({"terminated": {"exitCode": 1}});
    let running = json!({"running": {}});
    let patch = select(vec![
        state("containerStatuses", "c", exited.clone()),
        state("containerStatuses", "c", running.clone()),
        state("initContainerStatuses", "sidecar", exited),
        state("initContainerStatuses", "sidecar", running),
        json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
        json!({"status": {"phase": "Succeeded", "unknown": 1}}),
        json!({"status": {"qosClass": "BestEffort"}}),
        json!({"status": {"phase": 7}}),
        json!({"status": null}),
        json!({"metadata": {"labels": {"a": null, "b": "2"}, "finalizers": ["a/b"]}}),
        json!({"metadata": {"managedFields": [manager]}}),
    ]);
    let types = select(vec!["merge-patch", "strategic-merge-patch"]);
    proptest::collection::vec((patch, types, select(vec!["one", "other"])), 1..12)
}

/// The reply without what differs between two servers.
fn comparable(reply: &Reply) -> (u16, usize, Value) {
    let mut value = reply.json();
    if reply.code != 200 {
        value["message"] = value["message"].as_str().map(str::len).into();
        value["details"] = Value::Null;
    }
    value["metadata"]["uid"] = Value::Null;
    value["metadata"]["creationTimestamp"] = Value::Null;
    if let Some(managers) = value["metadata"]["managedFields"].as_array_mut() {
        for manager in managers.iter_mut() {
            manager["time"] = Value::Null;
        }
        managers.sort_by_key(Value::to_string);
    }
    (reply.code, reply.headers.get_all("warning").iter().count(), value)
}

async fn replies(patches: &[(Value, &str, &str)]) -> Vec<(u16, usize, Value)> {
    let server = standalone().await;
    let resources = json!({"requests": {"cpu": "1"}});
    let pod = json!({"metadata": {"name": "p", "labels": {"a": "1"}}, "spec": {
        "restartPolicy": "Never", "automountServiceAccountToken": false,
        "initContainers": [{"name": "sidecar", "image": "i", "restartPolicy": "Always"}],
        "containers": [{"name": "c", "image": "i", "args": ["a"], "resources": resources}],
        "volumes": [{"name": "v", "emptyDir": {}}],
    }});
    assert_eq!(ask(&server, "POST", PODS, &[], pod.to_string()).await.code, 201);

    let mut replies = Vec::new();
    for (patch, patch_type, manager) in patches {
        let path = format!("{PODS}/p/status?fieldManager={manager}");
        let header = format!("Content-Type: application/{patch_type}+json");
        let reply = ask(&server, "PATCH", &path, &[&header], patch.to_string()).await;
        let (code, warnings, mut value) = comparable(&reply);
        if code != 200 && *patch_type == "strategic-merge-patch" {
            // The message may quote the patch.
            value["message"] = Value::Null;
        }
        replies.push((code, warnings, value));
    }
    replies
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn a_status_patch_of_an_excerpt_equals_that_of_the_whole_pod(patches in patches()) {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        // A patch that names another field needs the whole pod.
        let mut of_whole = patches.clone();
        for (patch, ..) in &mut of_whole {
            patch["kind"] = "Pod".into();
        }
        prop_assert_eq!(runtime.block_on(replies(&patches)), runtime.block_on(replies(&of_whole)));
    }
}
