//! Tests of field ownership, partly recorded from Kubernetes.
use super::*;
use crate::kinds::builtin;

fn kind(plural: &str) -> &'static crate::kind::Kind {
    builtin().iter().find(|kind| &*kind.plural == plural).expect("a built-in kind")
}

fn writer<'a>(name: &'a str, api_version: &'a str) -> FieldManager<'a> {
    FieldManager { name, api_version, subresource: "", time: "2026-11-25T00:00:00Z", force: false }
}

fn owned(object: &Value, manager: &str) -> Value {
    let entries = object["metadata"]["managedFields"].as_array().into_iter().flatten();
    entries
        .filter(|entry| entry["manager"] == manager)
        .map(|entry| entry["fieldsV1"].clone())
        .next()
        .unwrap_or_default()
}

fn deployment(replicas: u32) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "d"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"a": "b"}},
            "template": {
                "metadata": {"labels": {"a": "b"}},
                "spec": {
                    "containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 80}]}]
                },
            },
        },
    })
}

#[test]
fn appliers_conflict_and_force_as_recorded() {
    let schema = SchemaPath::of(kind("deployments"));
    let first = apply(schema, None, &deployment(1), writer("m1", "apps/v1")).expect("applies");
    let ports =
        json!({"k:{\"containerPort\":80,\"protocol\":\"TCP\"}": {".": {}, "f:containerPort": {}}});
    let template = json!({
        "f:metadata": {"f:labels": {"f:a": {}}},
        "f:spec": {
            "f:containers": {
                "k:{\"name\":\"c\"}": {".": {}, "f:image": {}, "f:name": {}, "f:ports": ports}
            }
        },
    });
    let m1 = json!({"f:spec": {"f:replicas": {}, "f:selector": {}, "f:template": template}});
    assert_eq!(owned(&first, "m1"), m1);
    let refused = apply(schema, Some(&first), &deployment(3), writer("m2", "apps/v1"))
        .expect_err("it is m1's");
    assert_eq!(
        (refused.code, refused.message.as_str()),
        (409, "Apply failed with 1 conflict: conflict with \"m1\": .spec.replicas")
    );
    assert_eq!(
        (refused.causes[0].reason.as_str(), refused.causes[0].field.as_str()),
        ("FieldManagerConflict", ".spec.replicas")
    );
    let forced = FieldManager { force: true, ..writer("m2", "apps/v1") };
    let second = apply(schema, Some(&first), &deployment(3), forced).expect("by force");
    assert_eq!(second["spec"]["replicas"], 3);
    assert_eq!(owned(&second, "m2"), m1);
    assert_eq!(owned(&second, "m1"), json!({"f:spec": {"f:selector": {}, "f:template": template}}));
    let again =
        apply(schema, Some(&second), &deployment(3), FieldManager { time: "later", ..forced })
            .expect("applies");
    assert_eq!(again, second, "a no-op keeps the timestamp");
}

#[test]
fn updates_own_fields_as_recorded() {
    let schema = SchemaPath::of(kind("configmaps"));
    let object = |data: Value, labels: Option<Value>| {
        let mut object = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "c0", "uid": "u"},
            "data": data,
        });
        if let Some(labels) = labels {
            object["metadata"]["labels"] = labels;
        }
        object
    };
    let step = |old: Option<&Value>, mut new: Value| {
        record_update(schema, old, &mut new, writer("unknown", "v1"));
        new
    };
    let made = step(None, object(json!({"k": "v"}), Some(json!({"l": "0"}))));
    assert_eq!(
        owned(&made, "unknown"),
        json!({"f:data": {".": {}, "f:k": {}}, "f:metadata": {"f:labels": {".": {}, "f:l": {}}}})
    );
    let put = step(Some(&made), object(json!({"k": "w"}), None));
    assert_eq!(owned(&put, "unknown"), json!({"f:data": {".": {}, "f:k": {}}}));
    let patched = step(Some(&put), object(json!({"k": "w", "x": "y"}), None));
    assert_eq!(owned(&patched, "unknown"), json!({"f:data": {".": {}, "f:k": {}, "f:x": {}}}));
    let merged = step(Some(&patched), object(json!({"k": "w"}), None));
    assert_eq!(owned(&merged, "unknown"), json!({"f:data": {".": {}, "f:k": {}}}));
    let mut cleared = merged.clone();
    cleared["metadata"]["managedFields"] = json!([{}]);
    let cleared = step(Some(&merged), cleared);
    assert!(cleared["metadata"].get("managedFields").is_none(), "{cleared}");
}

#[test]
fn apply_removes_omitted_fields_unless_another_manager_owns_them() {
    let schema = SchemaPath::of(kind("configmaps"));
    let config = |data: Value| {
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "c"},
            "data": data,
        })
    };
    let one = apply(schema, None, &config(json!({"a": "1", "b": "1"})), writer("one", "v1"))
        .expect("applies");
    let two =
        apply(schema, Some(&one), &config(json!({"b": "1"})), writer("two", "v1")).expect("agrees");
    let less = apply(schema, Some(&two), &config(json!({})), writer("one", "v1")).expect("applies");
    assert_eq!(less["data"], json!({"b": "1"}), "two still wants b");
    let none =
        apply(schema, Some(&less), &config(json!({})), writer("two", "v1")).expect("applies");
    assert_eq!(none["data"], json!({}), "the write path drops the empty map");
    // An apply does not remove fields that an update wrote.
    let mut by_hand = config(json!({"a": "1", "h": "1"}));
    record_update(schema, Some(&one), &mut by_hand, writer("kubectl-edit", "v1"));
    let after = apply(schema, Some(&by_hand), &config(json!({"a": "1"})), writer("one", "v1"))
        .expect("applies");
    assert_eq!(after["data"], json!({"a": "1", "h": "1"}));
    let refused = apply(schema, Some(&after), &config(json!({"h": "2"})), writer("one", "v1"))
        .expect_err("another manager owns h");
    assert_eq!(
        refused.message,
        "Apply failed with 1 conflict: conflict with \"kubectl-edit\" using v1: .data.h"
    );
}

#[test]
fn items_of_lists_are_owned_one_by_one() {
    let schema = SchemaPath::of(kind("services"));
    let ports = |ports: Value| {
        json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"name": "s"},
            "spec": {"ports": ports},
        })
    };
    let web = json!({"name": "web", "port": 80});
    let dns = json!({"name": "dns", "port": 53, "protocol": "UDP"});
    let one = apply(schema, None, &ports(json!([web])), writer("one", "v1")).expect("applies");
    let two =
        apply(schema, Some(&one), &ports(json!([dns])), writer("two", "v1")).expect("applies");
    assert_eq!(
        two["spec"]["ports"],
        json!([dns, web])
            .as_array()
            .map(|all| {
                let mut all = all.clone();
                all.sort_by_key(|port| {
                    two["spec"]["ports"]
                        .as_array()
                        .and_then(|ports| ports.iter().position(|other| other == port))
                });
                Value::Array(all)
            })
            .expect("a list")
    );
    assert_eq!(two["spec"]["ports"].as_array().map(Vec::len), Some(2));
    let removed =
        apply(schema, Some(&two), &ports(json!([])), writer("one", "v1")).expect("applies");
    assert_eq!(removed["spec"]["ports"], json!([dns]));
    // Applying an empty list again changes nothing, not even a timestamp.
    let none = apply(schema, None, &ports(json!([])), writer("one", "v1")).expect("applies");
    let later = FieldManager { time: "2026-11-26T00:00:00Z", ..writer("one", "v1") };
    assert_eq!(apply(schema, Some(&none), &ports(json!([])), later).expect("applies"), none);
    // This item has no port, but its defaulted protocol is a key.
    assert_eq!(check(schema, &ports(json!([{"name": "x"}]))), Ok(()));
    // A required key defaults to its zero, which validation refuses.
    let nameless = json!({"spec": {"containers": [{"image": "i"}]}});
    assert_eq!(check(SchemaPath::of(kind("pods")), &nameless), Ok(()));
}

#[test]
fn fields_from_before_the_first_apply_are_kept() {
    let schema = SchemaPath::of(kind("configmaps"));
    let live = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "c", "uid": "u"},
        "data": {"a": "1"},
    });
    let config = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "c"},
        "data": {"b": "2"},
    });
    let new = apply(schema, Some(&live), &config, writer("one", "v1")).expect("applies");
    assert_eq!(new["data"], json!({"a": "1", "b": "2"}));
    assert_eq!(owned(&new, "before-first-apply"), json!({"f:data": {"f:a": {}}}));
}

#[test]
fn the_oldest_update_managers_are_merged() {
    let schema = SchemaPath::of(kind("configmaps"));
    let mut object = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "c"},
        "data": {"u0": "1"},
    });
    record_update(
        schema,
        None,
        &mut object,
        FieldManager { time: "2026-11-25T00:00:00Z", ..writer("u0", "v1") },
    );
    for turn in 1..14 {
        let name = format!("u{turn}");
        let time = format!("2026-11-25T00:00:{turn:02}Z");
        let mut new = object.clone();
        new["data"][&name] = "1".into();
        record_update(
            schema,
            Some(&object),
            &mut new,
            FieldManager { time: &time, ..writer(&name, "v1") },
        );
        object = new;
    }
    let entries = object["metadata"]["managedFields"].as_array().expect("managers");
    assert_eq!(entries.len(), 10);
    assert_eq!(
        owned(&object, "ancient-changes")["f:data"].as_object().map(serde_json::Map::len),
        Some(6),
        "their names and the map itself: {object}"
    );
}

#[test]
fn malformed_managed_fields_are_tolerated() {
    let mut deep = json!({});
    for _ in 0..100 {
        deep = json!({"f:a": deep});
    }
    for fields in [
        json!(null),
        json!(7),
        json!({"x": {}}),
        json!({"k:nonsense": {}}),
        json!({"f:a": 1}),
        deep,
    ] {
        let read = FieldSet::read(&fields);
        assert_eq!(FieldSet::read(&read.to_value()), read);
    }
}

#[test]
fn a_long_set_keeps_its_order_and_the_first_duplicate() {
    let schema = crate::schema::structure::message(crate::schema::structure::OBJECT_META)
        .map(super::schema_path::SchemaPath::Message);
    let named = |names: Vec<String>| json!({"finalizers": names});
    let many = |from: u32| (from..from + 20_000).map(|number| format!("example.com/{number}"));
    let live = named(many(0).collect());
    let config = named(many(10_000).chain(many(10_000)).collect());
    let merged = super::merge::merge(schema.expect("metadata is known"), &live, &config);
    assert_eq!(merged, named(many(0).chain(many(20_000).take(10_000)).collect()));
}

#[test]
fn the_items_that_repeat_a_key_stay_until_an_apply_names_that_key() {
    let schema = SchemaPath::of(kind("pods"));
    let pod = |variables: &str| {
        let variable = |text: &str| json!({"name": &text[..1], "value": &text[1..]});
        let env = Vec::from_iter(variables.split(' ').map(variable));
        json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "env": env}]}})
    };
    let mut live = None;
    for (manager, applied, stored) in [
        ("folder", "A1 B1 A2 C1", "A1 B1 A2 C1"),
        ("folder", "A1 B1 A3", "A1 B1 A3"),
        ("other", "D1", "A1 B1 A3 D1"),
        ("folder", "A4 B1", "A4 B1 D1"),
        ("folder", "A1 A2 B1", "A1 A2 B1 D1"),
        ("folder", "B1", "B1 D1"),
    ] {
        let new = apply(schema, live.as_ref(), &pod(applied), writer(manager, "v1"));
        let new = new.expect("no field has two values");
        assert_eq!(new["spec"], pod(stored)["spec"], "{applied}");
        live = Some(new);
    }
}

#[test]
fn removing_the_last_label_keeps_the_metadata() {
    let schema = SchemaPath::of(kind("configmaps"));
    let config = |meta: Value| {
        json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": meta,
            "data": {"k": "v"},
        })
    };
    let labelled = config(json!({"name": "c", "labels": {"a": "b"}}));
    let mut live = apply(schema, None, &labelled, writer("m", "v1")).expect("applies");
    live["metadata"]["uid"] = "u".into();
    let new = apply(schema, Some(&live), &config(json!({"name": "c"})), writer("m", "v1"))
        .expect("applies");
    let meta = &new["metadata"];
    assert_eq!((&meta["name"], &meta["uid"], meta.get("labels")), (&json!("c"), &json!("u"), None));
    assert_eq!(owned(&new, "m"), json!({"f:data": {"f:k": {}}}));
}
