//! Tests of the writes that no client sends.
use crate::writes::{WriteError, create, update};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::{Millis, Revision};
use serde_json::{Value, json};

fn pod() -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "p", "namespace": "d", "finalizers": ["example.com/a"]},
        "spec": {
            "containers": [{"name": "c", "image": "i"}],
            "volumes": [{"name": "v", "emptyDir": {}}],
        },
    })
}

fn with(mut object: Value, path: &str, value: Value) -> Value {
    crate::unstructured::set(&mut object, &path.split('.').collect::<Vec<_>>(), value);
    object
}

/// Stores `value` without any check, as an earlier version did.
fn stored(value: &Value) -> Object {
    let body = crate::kinds::body("pods", value).expect("an object");
    body.join(Key::new("pods", "d", "p"), Uid(1), Millis(0), Revision(1))
}

fn refusal<T>(result: Result<T, WriteError>) -> String {
    result.err().map(|error| error.to_string()).unwrap_or_default()
}

/// A field, an invalid value, and a part of the error.
fn invalid_fields() -> Vec<(&'static str, Value, &'static str)> {
    let two_sources = json!([{"name": "v", "emptyDir": {}, "hostPath": {"path": "/"}}]);
    vec![
        ("spec.volumes", two_sources, "may not specify more than 1 volume type"),
        ("spec.volumes", json!([{"name": "v", "hostPath": ["/"]}]), "cannot unmarshal array"),
        ("spec.hostPID", json!("true"), "cannot unmarshal string"),
        ("spec.HostPID", json!(true), "unknown field"),
        ("spec.containers", Value::Null, "spec.containers: Required value"),
        ("spec", json!("text"), "cannot unmarshal string"),
        ("metadata.labels", json!({"a b": "c"}), "metadata.labels"),
        ("metadata.labels", json!({"a": 1}), "cannot unmarshal number"),
        ("metadata.annotations", json!({"a b": "c"}), "metadata.annotations"),
        ("metadata.finalizers", json!(["example.com/a", "a b"]), "metadata.finalizers"),
        ("metadata.ownerReferences", json!([{"name": "o"}]), "metadata.ownerReferences"),
    ]
}

#[test]
fn an_invalid_field_is_refused_in_a_new_object_and_in_an_update() {
    assert_eq!(refusal(create("pods", &pod())), "");
    for (path, value, expected) in invalid_fields() {
        let invalid = with(pod(), path, value);
        let created = refusal(create("pods", &invalid));
        assert!(created.contains(expected), "create with {path}: {created:?}");
        // Only a template can bring wrong types and unknown fields, and only into a new object.
        if expected.starts_with("cannot unmarshal") || expected == "unknown field" {
            continue;
        }
        let updated = refusal(update(&stored(&pod()), &invalid));
        assert!(updated.contains(expected), "update of {path}: {updated:?}");
    }
}

#[test]
fn an_invalid_status_is_refused() {
    let new = with(pod(), "status.podIPs", json!([{"ip": "here"}]));
    assert!(refusal(update(&stored(&pod()), &new)).contains("status.podIPs[0]"));
}

#[test]
fn a_pod_cannot_get_another_apparmor_profile_while_its_status_stays() {
    let name = "container.apparmor.security.beta.kubernetes.io/c";
    let new = with(pod(), "metadata.annotations", json!({name: "unconfined"}));
    assert!(refusal(update(&stored(&pod()), &new)).contains(name));

    let new = with(pod(), "metadata.annotations", json!({"example.com/note": "a"}));
    assert_eq!(refusal(update(&stored(&pod()), &new)), "");
}

#[test]
fn an_invalid_stored_object_gets_a_status_loses_finalizers_and_is_deleted() {
    for (path, value, _) in invalid_fields() {
        let old = with(pod(), path, value);
        for (changed, value) in [
            ("status.phase", json!("Failed")),
            ("metadata.finalizers", Value::Null),
            ("metadata.deletionTimestamp", json!("2030-01-01T00:00:00Z")),
        ] {
            let new = with(old.clone(), changed, value);
            assert_eq!(refusal(update(&stored(&old), &new)), "", "{changed} with invalid {path}");
        }
    }
}

#[test]
fn an_old_error_does_not_excuse_a_new_one() {
    let old = with(pod(), "metadata.labels", json!({"a b": "c"}));
    let valid = with(old.clone(), "metadata.labels.d", json!("e"));
    assert_eq!(refusal(update(&stored(&old), &valid)), "");

    let invalid = with(old.clone(), "metadata.labels.d", json!("e f"));
    let message = refusal(update(&stored(&old), &invalid));
    assert!(message.contains("\"e f\"") && !message.contains("\"a b\""), "{message}");
}

#[test]
fn an_endpoint_may_be_a_loopback_address_but_not_a_link_local_one() {
    let endpoints = |ip: &str| {
        json!({
            "apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "e", "namespace": "d"},
            "subsets": [{"addresses": [{"ip": ip}]}],
        })
    };
    assert_eq!(refusal(create("endpoints", &endpoints("127.0.0.1"))), "");
    assert!(refusal(create("endpoints", &endpoints("169.254.169.254"))).contains("link-local"));
}
