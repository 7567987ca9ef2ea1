//! Local APIServices, and what the other controllers do about aggregated API servers.
use crate::cluster::{Cluster, condition, namespace};
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::kinds::apiregistration::api_service::AGGREGATED_CONTENT;
use api::typed::apiregistration_v1::APIService;
use serde_json::{Value, json};

const SERVICES: &str = APIService::RESOURCE;

fn definition() -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "boats.a.dev"},
        "spec": {
            "group": "a.dev", "scope": "Namespaced", "names": {"plural": "boats", "kind": "Boat"},
            "versions": [{"name": "v1", "served": true}, {"name": "v2", "served": false}],
        },
    })
}

fn remote(group: &str) -> Value {
    json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
        "metadata": {"name": format!("v1.{group}")},
        "spec": {"group": group, "version": "v1", "service": {"namespace": "n", "name": "s"}},
    })
}

#[test]
fn each_builtin_and_each_served_custom_version_has_a_local_api_service() {
    let mut cluster = Cluster::new(0);
    cluster.create(DEFINITIONS, definition());
    cluster.delete(SERVICES, "", "v1.apps", "");
    cluster.settle();
    for name in ["v1.", "v1.apps", "v2.autoscaling", "v1.a.dev"] {
        let service = cluster.get(SERVICES, "", name).expect(name);
        assert_eq!(condition(&service, "Available"), ("True", "Local"), "{name}");
    }
    assert_eq!(cluster.get(SERVICES, "", "v2.a.dev"), None);

    cluster.delete(DEFINITIONS, "", "boats.a.dev", "");
    cluster.settle();
    assert_eq!(cluster.get(SERVICES, "", "v1.a.dev"), None);
}

#[test]
fn an_owner_that_an_aggregated_server_may_have_keeps_its_dependents() {
    let mut cluster = Cluster::new(0);
    cluster.create(SERVICES, remote("a.dev"));
    cluster.create(DEFINITIONS, definition());
    for (name, version, kind) in [
        ("hidden", "a.dev/v1", "Boat"),
        ("unknown", "a.dev/v1", "Ship"),
        ("local", "a.dev/v2", "Boat"),
    ] {
        let uid = "00000000-0000-0000-0000-000000000001";
        let owner = json!({"apiVersion": version, "kind": kind, "name": "b", "uid": uid});
        let metadata = json!({"namespace": "default", "name": name, "ownerReferences": [owner]});
        cluster
            .create("secrets", json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
    }
    cluster.settle();

    let secrets = cluster.list("secrets", "default");
    let names: Vec<_> = secrets.iter().map(|secret| &secret["metadata"]["name"]).collect();
    assert_eq!(names, ["hidden", "unknown"]);
    let service = cluster.get(SERVICES, "", "v1.a.dev").expect("it stays");
    assert_eq!(service["spec"], remote("a.dev")["spec"]);
}

#[test]
fn a_terminating_namespace_waits_for_servers_that_may_have_content() {
    let mut cluster = Cluster::new(0);
    let stays = |cluster: &mut Cluster, name: &str| {
        cluster.settle();
        cluster.get("namespaces", "", name).is_some()
    };
    let terminate = |cluster: &mut Cluster, name: &str| {
        cluster.create("namespaces", namespace(name));
        cluster.delete("namespaces", "", name, "");
        stays(cluster, name)
    };
    cluster.create(SERVICES, remote("custom.metrics.k8s.io"));
    assert!(!terminate(&mut cluster, "a"));

    cluster.create(SERVICES, remote("a.dev"));
    assert!(terminate(&mut cluster, "b") && terminate(&mut cluster, "c"));
    let failure = "NamespaceDeletionDiscoveryFailure";
    for status in ["True", "False"] {
        cluster.update("namespaces", "", "b", |b| {
            b["status"]["conditions"] = json!([
                {"type": AGGREGATED_CONTENT, "status": status}, {"type": failure, "status": status},
            ]);
        });
        assert_eq!(stays(&mut cluster, "b"), status == "True");
        let left = cluster.get("namespaces", "", "b");
        assert!(left.is_none_or(|b| condition(&b, failure).0 == "True"));
    }

    cluster.delete(SERVICES, "", "v1.a.dev", "");
    assert!(!stays(&mut cluster, "c"));
}
