//! Tests of MutatingAdmissionPolicies and their bindings.
use super::{created, fields};
use serde_json::{Value, json};

fn matching(operation: &str) -> Value {
    json!({"resourceRules": [{
        "operations": [operation], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"],
    }]})
}

#[test]
fn a_mutation_has_the_expression_of_its_patch_type() {
    let patch = json!({"expression": "[]"});
    for (mutation, wanted) in [
        (json!({"patchType": "JSONPatch", "jsonPatch": patch}), &[][..]),
        (json!({"patchType": "JSONPatch", "jsonPatch": {}}), &["jsonPatch.expression"]),
        (json!({"patchType": "Other"}), &["patchType"]),
        (
            json!({"patchType": "ApplyConfiguration", "jsonPatch": patch}),
            &["applyConfiguration", "jsonPatch"],
        ),
    ] {
        let spec = json!({
            "matchConstraints": matching("CREATE"), "reinvocationPolicy": "Never",
            "mutations": [mutation],
        });
        let policy = json!({"metadata": {"name": "p"}, "spec": spec});
        let wanted: Vec<_> =
            wanted.iter().map(|field| format!("spec.mutations[0].{field}")).collect();
        assert_eq!(fields(created("MutatingAdmissionPolicy", policy)), wanted);
    }
}

#[test]
fn a_binding_cannot_match_deletions() {
    let spec = json!({"policyName": "p", "matchResources": matching("DELETE")});
    let binding = json!({"metadata": {"name": "b"}, "spec": spec});
    assert_eq!(
        fields(created("MutatingAdmissionPolicyBinding", binding)),
        ["spec.matchResources.resourceRules.operations"]
    );
}
