//! Compares server-side apply with a simple model in which content and ownership are sets of
//! fields. Several appliers and one updater write to a built-in kind and to a custom kind of the
//! same shape.
use api::kind::Kind;
use api::server_side_apply::field_set::FieldSet;
use api::server_side_apply::schema_path::SchemaPath;
use api::server_side_apply::{FieldManager, apply, record_update};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The JSON pointers of the modeled fields in one kind.
struct Shape {
    kind: Kind,
    /// Two strings.
    texts: [&'static str; 2],
    /// A map of strings.
    map: &'static str,
    /// A list keyed by name, whose items have two strings.
    items: &'static str,
    of_item: [&'static str; 2],
    /// A list of type `set`.
    set: &'static str,
    /// An atomic list.
    whole: &'static str,
    /// Builds the content of the atomic list.
    one: fn(&str) -> Value,
}

fn builtin() -> Shape {
    let kind = api::kinds::builtin()
        .iter()
        .find(|kind| &*kind.plural == "deployments")
        .expect("built in")
        .clone();
    Shape {
        kind,
        texts: ["/spec/template/spec/hostname", "/spec/template/spec/nodeName"],
        map: "/spec/template/metadata/labels",
        items: "/spec/template/spec/containers",
        of_item: ["image", "workingDir"],
        set: "/metadata/finalizers",
        whole: "/spec/template/spec/tolerations",
        one: |text| json!({"key": text}),
    }
}

fn custom() -> Shape {
    let text = json!({"type": "string"});
    let list = |more: Value| {
        let mut list = json!({"type": "array", "items": text});
        list.as_object_mut()
            .expect("an object")
            .extend(more.as_object().expect("an object").clone());
        list
    };
    let item = json!({"type": "object", "properties": {"name": text, "v": text, "w": text}});
    let keyed = json!({
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"],
        "items": item,
    });
    let spec = json!({
        "type": "object",
        "properties": {
            "a": text, "b": text, "items": list(keyed), "whole": list(json!({})),
            "m": {"type": "object", "additionalProperties": text},
            "set": list(json!({"x-kubernetes-list-type": "set"})),
        },
    });
    let definition = json!({
        "metadata": {"name": "boats.rutter.dev"},
        "spec": {
            "group": "rutter.dev", "scope": "Namespaced",
            "names": {"plural": "boats", "kind": "Boat"},
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
            }],
        },
    });
    let kind = api::kinds::custom::from_crd(&definition).remove(0);
    let texts = ["/spec/a", "/spec/b"];
    let one: fn(&str) -> Value = |text| json!(text);
    let map = "/spec/m";
    let items = "/spec/items";
    let of_item = ["v", "w"];
    Shape { kind, texts, map, items, of_item, set: "/spec/set", whole: "/spec/whole", one }
}

/// The model's fields and their values: `t0`, `t1`, `m:x`, `i:n` (an item), `i:n:0` (a string in
/// it), `s:x`, `w`.
type Fields = BTreeMap<String, String>;

/// Sets the value at a pointer, creating missing parents.
fn put(object: &mut Value, pointer: &str, value: Value) {
    let at = pointer[1..].split('/').fold(object, |at, part| &mut at[part]);
    *at = value;
}

fn push(object: &mut Value, pointer: &str, item: Value) {
    let at = pointer[1..].split('/').fold(object, |at, part| &mut at[part]);
    match at.as_array_mut() {
        Some(list) => list.push(item),
        None => *at = json!([item]),
    }
}

fn built(shape: &Shape, paths: &Fields) -> Value {
    let mut object = json!({
        "apiVersion": shape.kind.api_version(), "kind": &*shape.kind.kind,
        "metadata": {"name": "x"},
    });
    for (path, value) in paths {
        match path.split(':').collect::<Vec<_>>()[..] {
            ["t0"] => put(&mut object, shape.texts[0], json!(value)),
            ["t1"] => put(&mut object, shape.texts[1], json!(value)),
            ["m", key] => put(&mut object, &format!("{}/{key}", shape.map), json!(value)),
            ["s", item] => push(&mut object, shape.set, json!(item)),
            ["w"] => put(&mut object, shape.whole, json!([(shape.one)(value)])),
            ["i", name] => {
                let mut item = json!({"name": name});
                for (at, field) in shape.of_item.iter().enumerate() {
                    if let Some(value) = paths.get(&format!("i:{name}:{at}")) {
                        item[field] = json!(value);
                    }
                }
                push(&mut object, shape.items, item);
            }
            _ => {}
        }
    }
    object
}

fn read(shape: &Shape, object: &Value) -> Fields {
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let list = |pointer: &str| {
        object.pointer(pointer).and_then(Value::as_array).cloned().unwrap_or_default()
    };
    let mut paths = Fields::new();
    for (at, pointer) in shape.texts.iter().enumerate() {
        paths.extend(object.pointer(pointer).map(|value| (format!("t{at}"), text(value))));
    }
    let map = object.pointer(shape.map).and_then(Value::as_object).into_iter().flatten();
    paths.extend(map.map(|(key, value)| (format!("m:{key}"), text(value))));
    paths.extend(list(shape.set).iter().map(|item| (format!("s:{}", text(item)), String::new())));
    for item in list(shape.items) {
        let name = text(&item["name"]);
        for (at, field) in shape.of_item.iter().enumerate() {
            paths.extend(item.get(*field).map(|value| (format!("i:{name}:{at}"), text(value))));
        }
        assert!(
            paths.insert(format!("i:{name}"), String::new()).is_none(),
            "an item is there twice"
        );
    }
    let whole = list(shape.whole);
    paths.extend(whole.first().map(|item| ("w".to_owned(), text(item.get("key").unwrap_or(item)))));
    paths
}

/// Returns the model's fields in a `fieldsV1`.
fn owned(shape: &Shape, fields: &Value) -> BTreeSet<String> {
    assert_eq!(FieldSet::read(fields).to_value(), *fields, "it reads back");
    let at = |pointer: &str| {
        let path: String = pointer[1..].split('/').map(|part| format!("/f:{part}")).collect();
        fields.pointer(&path)
    };
    let below = |pointer: &str| at(pointer).and_then(Value::as_object).cloned().unwrap_or_default();
    let quoted = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
    let mut paths = BTreeSet::new();
    paths.extend(
        shape
            .texts
            .iter()
            .enumerate()
            .filter(|(_, path)| at(path).is_some())
            .map(|(n, _)| format!("t{n}")),
    );
    paths.extend(
        below(shape.map).keys().filter_map(|key| Some(format!("m:{}", key.strip_prefix("f:")?))),
    );
    let items = below(shape.set);
    let items = items.keys().filter_map(|key| key.strip_prefix("v:"));
    paths.extend(items.map(|item| format!("s:{}", quoted(item).as_str().expect("a text"))));
    paths.extend(at(shape.whole).map(|_| "w".to_owned()));
    for (key, below) in below(shape.items) {
        let Some(key) = key.strip_prefix("k:") else { continue };
        let name = quoted(key)["name"].as_str().expect("a name").to_owned();
        assert!(
            below.get(".").is_some() && below.get("f:name").is_some(),
            "who owns an item owns its name: {below}"
        );
        let texts = shape.of_item.iter().enumerate();
        paths.extend(
            texts
                .filter(|(_, field)| below.get(format!("f:{field}")).is_some())
                .map(|(at, _)| format!("i:{name}:{at}")),
        );
        paths.insert(format!("i:{name}"));
    }
    paths
}

/// The manager of the fields that existed before tracking began.
const BEFORE: &str = "before-first-apply";

/// The model.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    live: Fields,
    owned: BTreeMap<String, BTreeSet<String>>,
}

impl Model {
    fn others_own(&self, own: &str, path: &str) -> Vec<String> {
        let others = self.owned.iter().filter(|(name, paths)| *name != own && paths.contains(path));
        others.map(|(name, _)| name.clone()).collect()
    }

    /// Removes the changed fields from all managers except `own`.
    fn taken(&mut self, own: &str, changed: &BTreeSet<String>) {
        let live = self.live.clone();
        for (name, paths) in &mut self.owned {
            paths
                .retain(|path| live.contains_key(path) && (name == own || !changed.contains(path)));
        }
    }

    fn settle(&mut self) {
        self.owned.retain(|_, paths| !paths.is_empty());
    }

    /// On conflict, changes nothing and returns the conflicting managers, once per field.
    fn apply(&mut self, own: &str, config: &Fields, force: bool) -> Result<(), Vec<String>> {
        let mut after = self.clone();
        if after.owned.is_empty() {
            // The first applier must not become able to prune untracked fields.
            after.owned.insert(BEFORE.to_owned(), after.live.keys().cloned().collect());
        }
        after.applied(own, config, force)?;
        *self = after;
        Ok(())
    }

    fn applied(&mut self, own: &str, config: &Fields, force: bool) -> Result<(), Vec<String>> {
        let differs =
            |path: &&String| self.live.get(*path).is_some_and(|value| config[*path] != *value);
        let changed: BTreeSet<String> = config.keys().filter(differs).cloned().collect();
        let conflicts: Vec<String> =
            changed.iter().flat_map(|path| self.others_own(own, path)).collect();
        if !force && !conflicts.is_empty() {
            return Err(conflicts);
        }
        let last =
            self.owned.insert(own.to_owned(), config.keys().cloned().collect()).unwrap_or_default();
        self.live.extend(config.clone());
        for path in last.iter().filter(|path| !config.contains_key(*path)) {
            if self.others_own(own, path).is_empty() {
                // Removing an item removes its fields too.
                let inside = format!("{path}:");
                self.live.retain(|other, _| {
                    other != path && !(path.starts_with("i:") && other.starts_with(&inside))
                });
            }
        }
        self.taken(own, &changed);
        self.settle();
        Ok(())
    }

    fn update(&mut self, own: &str, path: &str, value: Option<&String>) {
        if self.live.get(path) == value {
            return;
        }
        match value {
            Some(value) => drop(self.live.insert(path.to_owned(), value.clone())),
            None => drop(self.live.remove(path)),
        }
        if self.owned.is_empty() {
            return;
        }
        self.owned.entry(own.to_owned()).or_default().insert(path.to_owned());
        self.taken(own, &BTreeSet::from([path.to_owned()]));
        self.settle();
    }
}

#[derive(Clone, Debug)]
enum Operation {
    Apply { own: usize, config: Fields, force: bool },
    Update { path: &'static str, value: Option<String> },
}

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    const ALL: [&str; 13] = [
        "t0", "t1", "m:x", "m:y", "i:n", "i:n:0", "i:n:1", "i:o", "i:o:0", "s:x", "s:y", "s:z", "w",
    ];
    let text = || prop_oneof![Just("x".to_owned()), Just("y".to_owned())];
    let config =
        proptest::collection::vec(proptest::option::of(text()), ALL.len()).prop_map(|values| {
            let applied: Fields = ALL
                .iter()
                .zip(values)
                .filter_map(|(path, value)| Some(((*path).to_owned(), value?)))
                .collect();
            let has = |path: &str| path.len() < 4 || applied.contains_key(&path[..3]);
            let bare =
                |path: &str| path.starts_with("s:") || (path.starts_with("i:") && path.len() == 3);
            let each = applied.iter().filter(|(path, _)| has(path));
            each.map(|(path, value)| {
                (path.clone(), if bare(path) { String::new() } else { value.clone() })
            })
            .collect()
        });
    let apply = (0..3_usize, config, any::<bool>())
        .prop_map(|(own, config, force)| Operation::Apply { own, config, force });
    let path = prop_oneof![Just("t0"), Just("t1"), Just("m:x"), Just("w")];
    let update = (path, proptest::option::of(text()))
        .prop_map(|(path, value)| Operation::Update { path, value });
    proptest::collection::vec(prop_oneof![3 => apply, 1 => update], 1..12)
}

fn writer<'a>(name: &'a str, version: &'a str, force: bool) -> FieldManager<'a> {
    FieldManager {
        name,
        api_version: version,
        subresource: "",
        time: "2026-01-01T00:00:00Z",
        force,
    }
}

/// Converts a real object to the model.
fn seen(shape: &Shape, object: &Value) -> Model {
    let managers = object["metadata"]["managedFields"].as_array().into_iter().flatten();
    let owned = managers.map(|entry| {
        assert_eq!(
            entry["operation"] == "Update",
            entry["manager"] == "updater" || entry["manager"] == BEFORE
        );
        (entry["manager"].as_str().expect("a name").to_owned(), owned(shape, &entry["fieldsV1"]))
    });
    let mut world = Model { live: read(shape, object), owned: owned.collect() };
    world.settle();
    world
}

fn follow(shape: &Shape, operations: Vec<Operation>) {
    let schema = SchemaPath::of(&shape.kind);
    let version = shape.kind.api_version();
    let mut model = Model::default();
    let mut live = built(shape, &Fields::new());
    for operation in operations {
        match &operation {
            Operation::Apply { own, config, force } => {
                let own = format!("m{own}");
                let done = apply(
                    schema,
                    Some(&live),
                    &built(shape, config),
                    writer(&own, &version, *force),
                );
                match (done, model.apply(&own, config, *force)) {
                    (Ok(new), Ok(())) => live = new,
                    (Err(status), Err(mut expected)) => {
                        assert_eq!(status.code, 409);
                        let named = |message: &str| {
                            message.split('"').nth(1).unwrap_or_default().to_owned()
                        };
                        let mut reported: Vec<String> =
                            status.causes.iter().map(|cause| named(&cause.message)).collect();
                        reported.sort();
                        expected.sort();
                        assert_eq!(reported, expected, "{operation:?}: {}", status.message);
                    }
                    (done, model) => panic!("{operation:?}: {done:?}, and by the model {model:?}"),
                }
            }
            Operation::Update { path: at, value } => {
                model.update("updater", at, value.as_ref());
                let mut new = built(shape, &model.live);
                new["metadata"]["managedFields"] = live["metadata"]["managedFields"].clone();
                record_update(schema, Some(&live), &mut new, writer("updater", &version, false));
                live = new;
            }
        }
        assert_eq!(seen(shape, &live), model, "after {operation:?}: {live}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300, failure_persistence: None, ..ProptestConfig::default()
    })]
    #[test]
    fn apply_on_a_built_in_kind_matches_the_model(operations in operations()) {
        follow(&builtin(), operations);
    }

    #[test]
    fn apply_on_a_custom_kind_matches_the_model(operations in operations()) {
        follow(&custom(), operations);
    }
}
