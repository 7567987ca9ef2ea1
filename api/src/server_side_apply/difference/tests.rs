//! Tests of differences and field paths.
use super::*;
use crate::kinds::registry::KindRegistry;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde_json::json;

fn of_pods(old: &Value, new: &Value) -> Vec<FieldChange> {
    difference(SchemaPath::of(KindRegistry::new([]).by_name("pod").expect("built in")), old, new)
}

fn path(text: &str) -> FieldPath {
    text.parse().expect("a path")
}

#[test]
fn fields_are_named_as_people_write_them() {
    let container = |container: Value| json!({"spec": {"containers": [container]}});
    let env = |names: &[&str]| {
        let variables: Vec<_> = names.iter().map(|name| json!({"name": name})).collect();
        container(json!({"name": "c", "env": variables}))
    };
    let port = |name| json!([{"containerPort": 80, "protocol": "TCP", "name": name}]);
    let bare = container(json!({"name": "c"}));
    for (old, new, want) in [
        (&bare, &container(json!({"name": "c", "image": "i"})), "spec.containers[name=c].image"),
        (&bare, &env(&["A"]), "spec.containers[name=c].env[name=A]"),
        (&bare, &env(&[]), ""),
        (&env(&["A", "B"]), &env(&["B", "A"]), "spec.containers[name=c].env"),
        (&env(&["A"]), &env(&["A", "A"]), "spec.containers[name=c].env"),
        (
            &bare,
            &container(json!({"name": "c", "livenessProbe": {"periodSeconds": 1}})),
            "spec.containers[name=c].livenessProbe",
        ),
        (
            &container(json!({"name": "c", "ports": port("a")})),
            &container(json!({"name": "c", "ports": port("b")})),
            "spec.containers[name=c].ports[containerPort=80,protocol=TCP].name",
        ),
        (
            &json!({"metadata": {}}),
            &json!({"metadata": {"labels": {"a.b/c": "1"}, "finalizers": ["d.e/f"]}}),
            r#"metadata.finalizers[=d.e/f] metadata.labels["a.b/c"]"#,
        ),
    ] {
        let paths: Vec<_> = of_pods(old, new).iter().map(|one| one.path.to_string()).collect();
        assert_eq!(paths.join(" "), want);
    }
}

#[test]
fn a_prefix_may_omit_quotes_and_items() {
    let ports =
        json!({"ports": [{"port": 80, "protocol": "TCP", "name": "a"}], "data": {"a.b": 1}});
    let name = "ports[port=80,protocol=TCP].name";
    for (field, prefix, matches) in [
        (name, "ports.name", true),
        (name, ".ports[port=80]", true),
        (name, "ports[port=81]", false),
        (name, "ports.image", false),
        (r#"data["a.b"]"#, "data.a.b", true),
        (r#"data["a.b"]"#, "data.a", false),
    ] {
        assert_eq!(path(field).starts_with(&path(prefix)), matches, "{field} {prefix}");
        assert_eq!(path(prefix).occurs_in(&ports), matches, "{prefix}");
    }
    assert!(path("a").overlaps(&path("a.b")) && !path("a").starts_with(&path("a.b")));
    for invalid in ["a..b", "a[", "a[0]", "a[b=]", "a[\"b", "a]", "."] {
        assert!(invalid.parse::<FieldPath>().is_err(), "{invalid}");
    }
}

#[test]
fn a_field_below_a_missing_item_is_not_set() {
    let mut object = json!({"a": 1});
    for text in ["b.c[name=d].e", "a.b"] {
        assert!(!path(text).set(&mut object, Some(json!(2))));
        assert!(path(text).set(&mut object, None));
        assert_eq!(object, json!({"a": 1}));
    }
}

fn pod() -> impl Strategy<Value = Value> {
    let word = || "[ab.=,\"\\] \u{e9}]{0,2}";
    let container = (word(), word(), vec(word(), 0..2))
        .prop_map(|(name, image, args)| json!({"name": name, "image": image, "args": args}));
    (btree_map(word(), word(), 0..3), vec(word(), 0..3), vec(container, 0..3)).prop_map(
        |(labels, finalizers, containers)| {
            json!({
                "metadata": {"labels": labels, "finalizers": finalizers},
                "spec": {"containers": containers},
            })
        },
    )
}

/// `set` appends items, so their order is not restored.
fn sorted(mut pod: Value) -> Value {
    for list in ["/metadata/finalizers", "/spec/containers"] {
        let items = pod.pointer_mut(list).and_then(Value::as_array_mut).expect("a list");
        items.sort_by_key(Value::to_string);
    }
    pod
}

proptest! {
    #[test]
    fn the_changes_lead_from_the_old_object_to_the_new_one(old in pod(), new in pod()) {
        let mut changed = old.clone();
        for change in of_pods(&old, &new) {
            prop_assert_eq!(&path(&change.path.to_string()), &change.path);
            prop_assert_eq!(change.path.get(&old), change.old.as_ref());
            prop_assert_eq!(change.path.get(&new), change.new.as_ref());
            prop_assert!(change.path.set(&mut changed, change.new));
        }
        prop_assert_eq!(sorted(changed), sorted(new));
    }
}
