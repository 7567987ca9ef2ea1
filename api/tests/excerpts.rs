//! Property: a write through a pod's excerpt stores the same bytes and facet as one through the
//! whole pod.
use api::kind::Kind;
use api::kinds::{self, excerpt, excerpt::Ownership};
use api::server_side_apply::schema_path::SchemaPath;
use api::server_side_apply::{FieldManager, record_update};
use model::limits::OBJECT_BYTES_MAX;
use model::object::key::Key;
use model::object::{BodyError, Object, Uid};
use model::revision::{Millis, Revision};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Value, json};
use std::assert_matches;

fn kind() -> &'static Kind {
    kinds::builtin().iter().find(|kind| &*kind.resource == "pods").expect("pods are built in")
}

fn stored(pod: &Value) -> Object {
    let body = kinds::body("pods", pod).expect("a pod");
    body.join(Key::new("pods", "ns", "p"), Uid(7), Millis(0), Revision(1))
}

fn plain_pod() -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "ns", "name": "p"},
        "spec": {"containers": [{"name": "c", "image": "i"}]},
    })
}

/// Applies a merge patch as the manager with this number. Higher numbers write later.
fn patched(old: &Value, patch: &Value, manager: usize, subresource: &str) -> Value {
    let mut new = api::patch::merge::apply(old, patch).expect("a merge patch");
    let name = format!("m{manager}");
    let time = format!("2026-01-01T00:00:{manager:02}Z");
    let writer =
        FieldManager { name: &name, api_version: "v1", subresource, time: &time, force: false };
    record_update(SchemaPath::of(kind()), Some(old), &mut new, writer);
    new
}

/// Pods whose parts come from several managers, or that have no managers.
fn pods() -> impl Strategy<Value = Value> {
    let container = json!({
        "name": "c", "image": "i", "env": [{"name": "A", "value": "\"}],\\"}],
        "ports": [{"name": "http", "containerPort": 80}],
        "resources": {"limits": {"cpu": "1", "memory": "1Gi"}},
    });
    let mut sidecar = container.clone();
    sidecar["restartPolicy"] = "Always".into();
    let parts = vec![
        json!({"spec": {"containers": [container]}}),
        json!({"spec": {"initContainers": [sidecar], "overhead": {"cpu": "10m"}}}),
        json!({"spec": {"nodeName": "n1", "hostNetwork": true, "serviceAccountName": "a"}}),
        json!({"spec": {"hostname": "h", "subdomain": "s"}, "metadata": {"labels": {"a": "0"}}}),
        json!({"spec": {"volumes": [{"name": "v", "emptyDir": {}}]}}),
        json!({"spec": {"tolerations": [{"operator": "Exists"}]}}),
        json!({"spec": {"resources": {"requests": {"cpu": "3"}}}}),
        json!({"metadata": {"annotations": {"f:spec": "{\"f:0\":{}}"}, "finalizers": ["a/b"]}}),
    ];
    (subsequence(parts, 0..=8), any::<bool>()).prop_map(|(parts, is_tracked)| {
        let mut pod = plain_pod();
        if is_tracked {
            let writer = FieldManager {
                name: "m",
                api_version: "v1",
                subresource: "",
                time: "",
                force: false,
            };
            record_update(SchemaPath::of(kind()), None, &mut pod, writer);
        }
        for (manager, part) in parts.iter().enumerate() {
            pod = patched(&pod, part, manager, "");
        }
        kinds::default(kind(), &mut pod);
        pod
    })
}

fn status_patches() -> impl Strategy<Value = Value> {
    let ready = |status| json!({"status": {"conditions": [{"type": "Ready", "status": status}]}});
    select(vec![
        ready("True"),
        ready("False"),
        json!({"status": {"phase": "Running", "podIP": "10.0.0.1"}}),
        json!({"status": {"phase": "Failed", "message": "\"},\"spec\":{"}}),
        json!({"status": {"containerStatuses": [{"name": "c", "restartCount": 2}]}}),
        json!({"status": {"nominatedNodeName": "n2"}}),
        json!({"status": null}),
        json!({"metadata": {"labels": {"a": "1", "b": "2"}}}),
        json!({"metadata": {"labels": null, "annotations": null}}),
    ])
}

proptest! {
    #[test]
    fn recording_a_patch_in_an_excerpt_equals_recording_it_in_the_pod(
        pod in pods(),
        patches in proptest::collection::vec((status_patches(), 0..12_usize), 1..8),
    ) {
        let mut pod = stored(&pod);
        for (patch, manager) in patches {
            let old = pod.value();
            let whole = patched(&old, &patch, manager, "status");
            let managers = old["metadata"]["managedFields"].as_array().map_or(0, Vec::len);
            let read = excerpt::read(&pod, Ownership::Recorded);
            prop_assert_eq!(read.is_some(), managers < 10);
            if let Some((old, remainder)) = read {
                let body = remainder.body(patched(&old, &patch, manager, "status"));
                prop_assert_eq!(body, kinds::body("pods", &whole));
            }
            pod = stored(&whole);
        }
    }

    #[test]
    fn an_excerpt_without_managers_keeps_the_stored_ones(pod in pods(), patch in status_patches()) {
        let pod = stored(&pod);
        let patched = |old: &Value| api::patch::merge::apply(old, &patch).expect("a merge patch");
        let (old, remainder) = excerpt::read(&pod, Ownership::Unchanged).expect("an excerpt");
        prop_assert_eq!(remainder.body(patched(&old)), kinds::body("pods", &patched(&pod.value())));
    }
}

#[test]
fn the_size_limit_counts_the_parts_that_an_excerpt_lacks() {
    let mut pod = plain_pod();
    let half = "x".repeat(OBJECT_BYTES_MAX / 2);
    pod["spec"]["containers"][0]["args"] = json!([half]);
    let pod = stored(&pod);
    let (mut new, remainder) = excerpt::read(&pod, Ownership::Unchanged).expect("an excerpt");
    assert_eq!(new["spec"], json!({"containers": [{"name": "c"}]}));

    new["status"] = json!({"message": half});
    assert_matches!(remainder.body(new), Err(BodyError::TooLarge(_)));
}
