//! Tests that the work for a CustomResourceDefinition, or for an object that a custom resource
//! owns, does not grow with the schemas in the cluster.
use crate::cluster::work::measure;
use crate::cluster::{Cluster, all};
use api::kinds::apiextensions::custom_resource_definition::names::{self, AcceptedNames};
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use serde_json::{Value, json};

/// Bytes of each large schema. Decoding one of them allocates more than any measured step may.
const SCHEMA_BYTES: usize = 300_000;

fn definition(cluster: &Cluster, plural: &str, kind: &str, schema_bytes: usize) -> Value {
    let schema = json!({"type": "object", "description": "x".repeat(schema_bytes)});
    let version = json!({
        "name": "v1", "served": true, "storage": true,
        "schema": {"openAPIV3Schema": schema},
    });
    let mut definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.rutter.dev")},
        "spec": {
            "group": "rutter.dev", "scope": "Namespaced", "versions": [version],
            "names": {"plural": plural, "kind": kind},
        },
    });
    let taken = AcceptedNames::of_others(&cluster.view(), &definition);
    names::update_status(&mut definition, &taken, cluster.now());
    definition
}

/// A cluster with the kinds `Boat0` to `Boat2`, and the `Boat2` named `b`.
fn with_large_definitions() -> Cluster {
    let mut cluster = Cluster::new(0);
    for number in 0..3 {
        let plural = format!("boats{number}");
        let kind = format!("Boat{number}");
        cluster.create(DEFINITIONS, definition(&cluster, &plural, &kind, SCHEMA_BYTES));
    }
    let metadata = json!({"name": "b", "namespace": "default"});
    let boat = json!({"apiVersion": "rutter.dev/v1", "kind": "Boat2", "metadata": metadata});
    cluster.create("boats2.rutter.dev", boat);
    cluster.settle();
    cluster
}

fn create_dependent(cluster: &mut Cluster) {
    let uid = cluster.view().get("boats2.rutter.dev", "default", "b").expect("the owner").uid;
    let owner = json!({
        "apiVersion": "rutter.dev/v1", "kind": "Boat2", "name": "b", "uid": uid.to_string(),
    });
    let metadata = json!({"name": "m", "namespace": "default", "ownerReferences": [owner]});
    cluster.create(
        "configmaps",
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}),
    );
    cluster.run_controllers();
}

#[test]
fn a_new_definition_decodes_no_other_schema() {
    let mut cluster = with_large_definitions();
    measure(SCHEMA_BYTES, || {
        cluster.create(DEFINITIONS, definition(&cluster, "ships", "Ship", 0));
        cluster.run_controllers();
    });
}

#[test]
fn a_custom_owner_and_a_new_leader_decode_no_schema() {
    let mut cluster = with_large_definitions();
    measure(SCHEMA_BYTES, || create_dependent(&mut cluster));

    let view = cluster.view();
    let controller = all().iter().find(|one| one.name == "definition").expect("the controller");
    assert_eq!(measure(SCHEMA_BYTES, || (controller.all)(&view)).0, []);

    cluster.delete("boats2.rutter.dev", "default", "b", "");
    cluster.settle();
    assert_eq!(cluster.get("configmaps", "default", "m"), None);
}

#[test]
fn a_definition_whose_kind_conflicts_does_not_hide_the_owners_of_that_kind() {
    let mut cluster = with_large_definitions();
    cluster.create(DEFINITIONS, definition(&cluster, "arks", "Boat2", 0));
    create_dependent(&mut cluster);
    assert!(cluster.get("configmaps", "default", "m").is_some());
}

#[test]
fn the_kinds_of_a_definition_are_built_without_decoding_its_schema() {
    let view = with_large_definitions().view();
    let definition = view.get(DEFINITIONS, "", "boats0.rutter.dev").expect("the definition");
    let (kinds, _) = measure(SCHEMA_BYTES / 4, || api::kinds::custom::from_object(definition));
    assert_eq!(&*kinds[0].kind, "Boat0");
}

#[test]
fn a_pattern_is_compiled_once_for_each_schema() {
    let lint = |count: usize| {
        let field = json!({"type": "string", "pattern": "^[a-z]{1,500}$"});
        let fields: Value =
            (0..count).map(|number| (format!("f{number}"), field.clone())).collect();
        let schema = json!({"type": "object", "properties": fields});
        let mut errors = api::validation::errors::FieldErrors::default();
        measure(usize::MAX, || api::schema::structural::lint(&schema, false, "", &mut errors)).1
    };
    assert!(lint(20) < 3 * lint(1), "{} and {} bytes", lint(20), lint(1));
}
