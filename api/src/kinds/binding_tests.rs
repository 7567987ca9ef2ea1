//! Compares the functions that work on canonical JSON with decoding, changing and encoding.
use crate::admission::pod_topology_labels::{LABELS, copy_from_node};
use crate::kinds::core::pod::{binding, conditions};
use crate::unstructured::{set, unset};
use model::command::Change;
use model::object::key::Key;
use model::object::{Object, Uid, edit, raw};
use model::revision::{Millis, Revision};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

/// The edited names, their neighbors in sorted order, and names whose escapes sort differently.
const NAMES: &[&str] = &[
    "a",
    "conditions",
    "nodeName",
    "node\"",
    "node\n",
    "nominatedNodeName",
    "name",
    "spec",
    "status",
    "type",
    "z\\",
    "é",
    LABELS[0],
    LABELS[1],
];

fn text() -> impl Strategy<Value = Value> {
    select(&["", "PodScheduled", "\\", "\"}],{", "\",\"nodeName\":\""][..]).prop_map(Value::from)
}

fn object(values: impl Strategy<Value = Value>) -> impl Strategy<Value = Value> {
    btree_map(select(NAMES), values, 0..5).prop_map(|fields| json!(fields))
}

fn value() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        text(),
        select(vec![json!(null), json!(true), json!(-1.5), json!({"type": "PodScheduled"})])
    ];
    scalar.prop_recursive(3, 16, 4, |inner| {
        prop_oneof![vec(inner.clone(), 0..4).prop_map(Value::from), object(inner)]
    })
}

fn stored(resource: &str, kind: &str, mut value: Value) -> Object {
    value["apiVersion"] = "v1".into();
    value["kind"] = kind.into();
    value["metadata"]["name"] = "x".into();
    let body = crate::kinds::body(resource, &value).expect("an object");
    body.join(Key::new(resource, "", "x"), Uid(1), Millis(1), Revision(2))
}

proptest! {
    #[test]
    fn a_bind_in_place_equals_decoding_changing_and_encoding(
        (mut pod, metadata) in (object(value()), object(value())),
        parts in vec(proptest::option::of(object(value())), 2),
        old_conditions in proptest::option::of(vec(value(), 0..4)),
        (labels, node_labels) in (proptest::option::of(object(text())), object(text())),
        generation in proptest::option::of(1..20),
    ) {
        pod["metadata"] = metadata;
        for (path, part) in [
            (&["spec"][..], parts[0].clone()),
            (&["status"], parts[1].clone()),
            (&["status", "conditions"], old_conditions.map(Value::from)),
            (&["metadata", "labels"], labels),
            (&["metadata", "generation"], generation.map(Value::from)),
        ] {
            part.into_iter().for_each(|part| set(&mut pod, path, part));
        }
        let pod = stored("pods", "Pod", pod);
        let node = stored("nodes", "Node", json!({"metadata": {"labels": node_labels}}));
        let mut expected = pod.value();
        set(&mut expected, &["spec", "nodeName"], "x");
        copy_from_node(&mut expected, &node);
        unset(&mut expected, &["status", "nominatedNodeName"]);
        conditions::mark_scheduled(&mut expected, Millis(7_000));
        let write = binding::bind(&pod, &node, Millis(7_000)).expect("a write");
        prop_assert_eq!(
            write.change,
            Change::Put(crate::kinds::body("pods", &expected).expect("a pod"))
        );
    }

    #[test]
    fn raw_slices_equal_the_decoded_values(
        value in object(value()),
        path in vec(select(&NAMES[..3]), 0..3),
    ) {
        let json = value.to_string().into_bytes();
        let expected =
            path.iter().try_fold(&value, |value, step| value.get(step)).map(Value::to_string);
        prop_assert_eq!(raw::get(&json, &path), expected.as_deref().map(str::as_bytes));
        let values = value
            .as_object()
            .into_iter()
            .flatten()
            .map(|(_, value)| value.to_string().into_bytes());
        prop_assert!(values.eq(raw::fields(&json).map(|(_, value)| value)));
        for end in 1..json.len() {
            prop_assert_eq!(edit::apply(&json[..end], &[]), None);
        }
    }
}
