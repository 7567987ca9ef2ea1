//! The controllers of a real cluster, while the conversion webhook of a kind is down.
use crate::cluster::{Cluster, any_kubectl, text};
use serde_json::{Value, json};
use testing::eventually;

/// The version v2 is preferred, and cannot be read.
fn definition() -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let version = |name: &str| {
        let storage = name == "v1";
        json!({"name": name, "served": true, "storage": storage, "schema": schema})
    };
    let client = json!({"service": {"namespace": "default", "name": "missing"}});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "boats.sea.dev"},
        "spec": {
            "group": "sea.dev", "scope": "Namespaced", "names": {"plural": "boats", "kind": "Boat"},
            "versions": [version("v1"), version("v2")],
            "conversion": {
                "strategy": "Webhook",
                "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client},
            },
        },
    })
}

#[test]
fn a_dead_conversion_webhook_stops_neither_garbage_collection_nor_namespace_deletion() {
    let cluster = Cluster::start(15_143, &["--members", "1", "--nodes", "0"]);
    let kubectl = |line: &str| cluster.kubectl(&line.split(' ').collect::<Vec<_>>());
    let create = |object: Value| {
        let file = cluster.path("object.json");
        std::fs::write(&file, object.to_string()).expect("the file is written");
        kubectl(&format!(
            "create --validate=false -f {} -o jsonpath={{.metadata.uid}}",
            file.display()
        ))
    };
    let boat = |name: &str, owners: Value| {
        let metadata = json!({"name": name, "namespace": "sea", "ownerReferences": owners});
        create(json!({"apiVersion": "sea.dev/v1", "kind": "Boat", "metadata": metadata}))
    };
    let await_boats = |expected: &str| {
        let line = "get boats.v1.sea.dev -A -o jsonpath={.items[*].metadata.name}";
        eventually(expected, || kubectl(line) == expected);
    };
    kubectl("create namespace sea");
    create(definition());
    boat("last", json!([]));
    let failed = cluster.try_kubectl(&any_kubectl(), &["get", "boats.v2.sea.dev", "-A"]);
    assert!(text(&failed.stderr).contains("conversion webhook for sea.dev/v1"), "{failed:?}");

    for cascade in ["background", "foreground"] {
        let uid = boat("owner", json!([]));
        let owner = json!({
            "apiVersion": "sea.dev/v2", "kind": "Boat", "name": "owner", "uid": uid,
            "blockOwnerDeletion": true,
        });
        boat("dependent", json!([owner]));
        kubectl(&format!("-n sea delete boats.v1.sea.dev owner --cascade={cascade}"));
        await_boats("last");
    }
    kubectl("delete namespace sea");
    await_boats("");
    kubectl("delete crd boats.sea.dev");
}
