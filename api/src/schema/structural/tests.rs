//! Tests of pruning, defaulting and validation with a structural schema.
use super::Structural;
use crate::validation::errors::FieldErrors;
use serde_json::{Value, json};

fn schema() -> Structural {
    let source = json!({
        "type": "object",
        "required": ["spec"],
        "properties": {
            "spec": {
                "type": "object",
                "required": ["name"],
                "properties": {
                    "name": {"type": "string", "pattern": "^[a-z]+$", "maxLength": 8},
                    "masts": {"type": "integer", "minimum": 1, "maximum": 7, "default": 2},
                    "rig": {"type": "string", "enum": ["sloop", "ketch"]},
                    "sails": {
                        "type": "array", "x-kubernetes-list-type": "map",
                        "x-kubernetes-list-map-keys": ["id"],
                        "items": {
                            "type": "object",
                            "properties": {
                                "id": {"type": "string"},
                                "area": {"type": "number", "default": 10},
                            },
                        },
                    },
                    "port": {"x-kubernetes-int-or-string": true},
                    "crew": {
                        "type": "object",
                        "additionalProperties": {
                            "type": "object",
                            "properties": {"rank": {"type": "string", "default": "hand"}},
                        },
                    },
                    "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
                    "none": {"type": "string", "nullable": true},
                },
            }
        },
    });
    let definition = json!({"spec": {"versions": [{}, {"schema": {"openAPIV3Schema": source}}]}});
    Structural::new(definition.to_string().into(), 1)
}

fn errors(value: &Value) -> Vec<String> {
    let mut errors = FieldErrors::default();
    schema().check(value, None, &mut errors);
    errors.causes.into_iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect()
}

#[test]
fn unknown_fields_are_pruned() {
    let mut value = json!({
        "apiVersion": "a/v1", "kind": "K",
        "metadata": {"name": "x"},
        "top": 1,
        "spec": {
            "name": "a", "mast": 1,
            "sails": [{"id": "m", "colour": "red"}],
            "crew": {"ann": {"rank": "mate", "age": 9}},
            "free": {"any": {"thing": 1}},
        },
    });
    let removed = schema().prune(&mut value);
    assert_eq!(removed, ["spec.crew.ann.age", "spec.mast", "spec.sails[0].colour", "top"]);
    assert_eq!(value["spec"]["free"]["any"]["thing"], 1);
    assert!(schema().prune(&mut value).is_empty());
}

#[test]
fn defaulting_fills_missing_fields_and_is_idempotent() {
    let mut value = json!({
        "spec": {
            "name": "a", "masts": null, "none": null,
            "sails": [{"id": "m"}],
            "crew": {"ann": {}},
        }
    });
    schema().default(&mut value);
    let want = json!({
        "spec": {
            "name": "a", "masts": 2, "none": null,
            "sails": [{"id": "m", "area": 10}],
            "crew": {"ann": {"rank": "hand"}},
        }
    });
    assert_eq!(value, want);
    schema().default(&mut value);
    assert_eq!(value, want);
    assert_eq!(errors(&value), [""; 0]);
}

#[test]
fn validation_errors_have_kubernetes_messages() {
    let messages = |spec: Value| errors(&json!({ "spec": spec }));
    assert_eq!(errors(&json!({})), ["spec: Required value"]);
    assert_eq!(messages(json!({})), ["spec.name: Required value"]);
    assert_eq!(
        messages(json!({"name": "a", "masts": "two"})),
        ["spec.masts: Invalid value: \"string\": spec.masts in body must be of type integer: \
             \"string\""]
    );
    assert_eq!(
        messages(json!({"name": "a", "masts": 0})),
        ["spec.masts: Invalid value: 0: spec.masts in body should be greater than or equal to 1"]
    );
    assert_eq!(
        messages(json!({"name": "A"})),
        ["spec.name: Invalid value: \"A\": spec.name in body should match '^[a-z]+$'"]
    );
    assert_eq!(
        messages(json!({"name": "a", "rig": "brig"})),
        ["spec.rig: Unsupported value: \"brig\": supported values: \"sloop\", \"ketch\""]
    );
    assert_eq!(
        messages(json!({"name": "a", "sails": [{"id": "m"}, {"id": "m"}]})),
        ["spec.sails[1]: Duplicate value: {\"id\":\"m\"}"]
    );
    assert_eq!(messages(json!({"name": "a", "port": "http"})), [""; 0]);
    assert_eq!(messages(json!({"name": "a", "port": true})).len(), 1);
}

#[test]
fn a_pattern_without_a_result_refuses_the_value_even_below_not() {
    let schema = json!({"type": "string", "not": {"pattern": "((a{1000}){1000}){1000}"}});
    let node = super::node::read(&schema, "", &mut FieldErrors::default());
    let mut errors = FieldErrors::default();
    super::check::validate(&node, &json!("a"), None, "name", &mut errors);
    let last = errors.causes.last().expect("the value is refused");
    assert!(last.message.contains("cannot be checked against its pattern"));
}

#[test]
fn patterns_are_not_matched_on_a_thread_that_serves_other_requests() {
    let field = json!({"type": "string", "pattern": "^a$"});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"s": field}}});
    let names = json!({"kind": "T", "plural": "ts"});
    let definition = json!({
        "metadata": {"name": "ts.example.com"},
        "spec": {
            "group": "example.com", "scope": "Cluster", "names": names,
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
        "status": {
            "acceptedNames": names, "conditions": [{"type": "Established", "status": "True"}],
        },
    });
    let kind = &crate::kinds::custom::from_crd(&definition)[0];
    let new = json!({"metadata": {"name": "t"}, "s": "b"});
    let change = crate::validation::Change {
        rules: Default::default(),
        old: None,
        new: &new,
        subresource: "",
    };

    let inline = cel::Effort::inline();
    assert!(crate::validation::check(kind, change, &inline).is_ok() && inline.is_exhausted());
    let refusal = crate::validation::check(kind, change, &cel::Effort::unlimited());
    assert!(refusal.is_err_and(|status| status.message.contains("^a$")));
}
