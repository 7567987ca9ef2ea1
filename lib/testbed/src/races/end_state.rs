//! Compares the objects at the end of two runs, apart from the names, uids, times, nodes and
//! addresses that the cluster has chosen. `ignore.rs` says what else is left out.
//!
//! Any value that looks like a uid or a time is left out too, unless it is equal in all runs
//! without faults and lies outside `metadata` and `status`. A finding prints `*` for such a value
//! or a generated name, and no value of a Secret. It calls an object `other` if the object has a
//! generated name and no owner, or if the runs without faults did not have it.
use super::ignore::{IgnoreRule, is_result, is_result_field, plural};
use crate::cluster::RunningCluster;
use api::format::base64;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::typed::AnyObject;
use api::typed::core_v1::{Namespace, Node, Pod, Secret, Service};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::{Millis, Revision};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The volume that admission adds to each pod has a random name.
const TOKEN_VOLUME: &str = "kube-api-access-";
/// The path of the number of objects in a group.
pub(super) const COUNT: &str = "(count)";

/// A group of objects, and the path of a field. An object with a fixed name is its own group.
pub(super) type Place = (String, String);
/// The sorted values of each field, of all objects in its group.
pub(super) type Fields = BTreeMap<Place, Vec<String>>;

#[derive(Clone, Default)]
pub(super) struct EndState {
    objects: Vec<Arc<Object>>,
    /// The scheduler's choice among these also appears in other objects, such as volumes.
    node_names: Vec<String>,
}

/// What the runs without faults have in common.
#[derive(Default)]
pub(super) struct Expectation {
    rules: Vec<IgnoreRule>,
    /// The keys that most runs have. All other names count as generated.
    fixed: BTreeSet<Key>,
    /// The names in those keys.
    fixed_names: BTreeSet<String>,
    /// The fields that are equal in all runs even if they look like a time or a uid, as a token in
    /// a Secret may. They are compared exactly.
    constant: BTreeSet<Place>,
    /// The values of most runs.
    fields: Fields,
    /// The fields without such a value, which are not compared.
    pub(super) random: BTreeSet<Place>,
    /// The fields in which some runs have differed from the others.
    pub(super) unsteady: BTreeSet<Place>,
}

pub(super) struct Difference {
    pub(super) place: Place,
    pub(super) found: Vec<String>,
    pub(super) expected: Vec<String>,
}

impl EndState {
    /// Returns the objects that are compared, as clients see them.
    pub(super) fn of(running: &RunningCluster) -> Self {
        let view = running.cluster.member.view();
        let results = view.all().filter(|object| is_compared(running, object));
        Self {
            objects: results.map(|object| running.cluster.open(object)).collect(),
            node_names: view
                .list(Node::RESOURCE, None)
                .map(|node| node.key.name.to_string())
                .collect(),
        }
    }

    /// Differs after each write to these objects, unless a rule covers the whole object.
    pub(super) fn version(&self, rules: &[IgnoreRule]) -> (usize, Option<Revision>) {
        let is_ignored = |key| rules.iter().any(|rule| rule.covers_object(key));
        let objects = self.objects.iter().filter(|object| !is_ignored(&object.key));
        (objects.clone().count(), objects.map(|object| object.revision).max())
    }

    /// Whether the rule leaves out any field of these objects.
    pub(super) fn is_covered_by(&self, rule: &IgnoreRule) -> bool {
        let has_field = |object: &Object| {
            flatten(object).keys().any(|path| rule.covers_field(&object.key, path))
        };
        self.objects.iter().any(|object| has_field(object))
    }

    /// Returns the names of the nodes, the uids of the objects, and the addresses of pods and
    /// Services.
    fn chosen_by_cluster(&self) -> BTreeSet<String> {
        let mut words = BTreeSet::from_iter(self.node_names.iter().cloned());
        for object in &self.objects {
            words.insert(object.uid.to_string());
            let chosen = match &*object.key.resource {
                Pod::RESOURCE => vec![
                    Pod::FIELD.status().pod_ip().decode(object),
                    Pod::FIELD.status().host_ip().decode(object),
                ],
                Service::RESOURCE => vec![Service::FIELD.spec().cluster_ip().decode(object)],
                _ => continue,
            };
            let texts = chosen.iter().filter_map(Value::as_str);
            words.extend(texts.filter(|text| text.parse::<IpAddr>().is_ok()).map(Into::into));
        }
        words
    }
}

/// Whether the object is a result. Those that the cluster starts with count too, because operators
/// change some, such as the ServiceAccount `default`. But its Nodes are written by their agents,
/// and the definitions of `--from` are large.
pub(super) fn is_compared(running: &RunningCluster, object: &Object) -> bool {
    match &*object.key.resource {
        Node::RESOURCE | DEFINITIONS => running.initial.get_key(&object.key).is_none(),
        _ => is_result(object),
    }
}

impl Expectation {
    pub(super) fn of(runs: &[EndState], rules: &[IgnoreRule]) -> Self {
        let is_majority = |count: usize| 2 * count > runs.len();
        let mut keys: BTreeMap<&Key, usize> = BTreeMap::new();
        for object in runs.iter().flat_map(|run| &run.objects) {
            let is_named = AnyObject::FIELD.metadata().generate_name().decode(object).is_null();
            *keys.entry(&object.key).or_default() += usize::from(is_named);
        }
        keys.retain(|_, count| is_majority(*count));
        let fixed_names = keys.keys().map(|key| key.name.to_string()).collect();
        let fixed = keys.into_keys().cloned().collect();
        let mut expectation = Self { rules: rules.to_vec(), fixed, fixed_names, ..Self::default() };

        expectation.constant = expectation.constant_places(runs);

        let all: Vec<Fields> = runs.iter().map(|run| expectation.fields_of(run)).collect();
        for place in all.iter().flat_map(Fields::keys) {
            let votes = |value| all.iter().filter(|run| run.get(place) == value).count();
            let Some(usual) =
                all.iter().map(|run| run.get(place)).find(|value| is_majority(votes(*value)))
            else {
                expectation.random.insert(place.clone());
                continue;
            };
            expectation.fields.extend(usual.map(|values| (place.clone(), values.clone())));
            if votes(usual) < runs.len() {
                expectation.unsteady.insert(place.clone());
            }
        }
        expectation
    }

    /// If the number of a group's objects differs, its fields are left out.
    pub(super) fn differences(&self, state: &EndState) -> Vec<Difference> {
        let found = self.fields_of(state);
        let mut places: BTreeSet<&Place> = self.fields.keys().chain(found.keys()).collect();
        let differs = |place: &Place| self.fields.get(place) != found.get(place);
        places.retain(|place| {
            differs(place)
                && !self.random.contains(place)
                && (place.1 == COUNT || !differs(&(place.0.clone(), COUNT.into())))
        });
        let difference = |place: &Place| {
            let [found, expected] =
                [&found, &self.fields].map(|all| all.get(place).cloned().unwrap_or_default());
            Difference { place: place.clone(), found, expected }
        };
        let mut all: Vec<_> = places.into_iter().map(difference).collect();
        all.sort_by_key(|one| (one.place.1 != COUNT, one.place.1.starts_with("metadata")));
        all
    }

    /// An object with a generated name is known by its owner.
    pub(super) fn group(&self, object: &Object) -> String {
        let key = &object.key;
        let plural = plural(key);
        // The name of a generated namespace would differ in each run.
        let has_fixed_namespace = self.fixed.contains(key)
            || self.fixed.contains(&Key::new(Namespace::RESOURCE, "", &key.namespace))
            || key.namespace.starts_with("kube-");
        let place = match &*key.namespace {
            "" | "default" => String::new(),
            namespace if has_fixed_namespace => format!(" in {namespace}"),
            _ => " in generated namespaces".into(),
        };
        match object.facet.owners.first() {
            _ if self.fixed.contains(key) => format!("{plural}/{}{place}", key.name),
            Some(owner) if self.fixed_names.contains(&*owner.name) => {
                format!("{plural} of {}{place}", owner.name)
            }
            _ => format!("other {plural}{place}"),
        }
    }

    /// Metadata and status are left out, because their times tell when something has happened.
    /// Those of `--from` are equal in all runs, but a correct operator may renew them after a
    /// fault.
    fn constant_places(&self, runs: &[EndState]) -> BTreeSet<Place> {
        let is_content =
            |(_, path): &Place| !path.starts_with("metadata.") && !path.starts_with("status.");
        let all = Vec::from_iter(runs.iter().map(|run| self.masked_fields(run, &is_content)));
        let places = all.first().into_iter().flatten().filter(|(place, values)| {
            is_content(place) && all.iter().all(|run| run.get(*place) == Some(*values))
        });
        places.map(|(place, _)| place.clone()).collect()
    }

    fn fields_of(&self, state: &EndState) -> Fields {
        self.masked_fields(state, &|place| self.constant.contains(place))
    }

    /// In the places that are exact, only what the cluster has chosen is masked. In the others, so
    /// is all that looks like a time or a uid.
    fn masked_fields(&self, state: &EndState, is_exact: &dyn Fn(&Place) -> bool) -> Fields {
        let is_fixed = |name: &&str| self.fixed_names.contains(*name);
        let names = state.objects.iter().map(|object| &*object.key.name);
        let chosen = state.chosen_by_cluster();
        let mut generated: BTreeSet<&str> = names.filter(|name| !is_fixed(name)).collect();
        generated.extend(chosen.iter().map(String::as_str));
        let is_generated = |word: &str| generated.contains(word);
        let looks_generated = |word: &str| {
            is_generated(word) || Uid::parse(word).is_some() || Millis::parse(word).is_some()
        };

        let mut all = Fields::new();
        for object in &state.objects {
            let group = self.group(object);
            for (path, value) in flatten(object) {
                if self.rules.iter().any(|rule| rule.covers_field(&object.key, &path)) {
                    continue;
                }
                let place = (group.clone(), mask(&path, &looks_generated));
                let value = if is_exact(&place) {
                    mask(&value, &is_generated)
                } else {
                    mask(&value, &looks_generated)
                };
                all.entry(place).or_default().push(value);
            }
        }
        for values in all.values_mut() {
            values.sort();
        }
        all
    }
}

/// The object's values by their paths. The items of a list are known by name or type if possible.
pub(super) fn flatten(object: &Object) -> BTreeMap<String, String> {
    let value = object.value();
    let is_secret = &*object.key.resource == Secret::RESOURCE;
    let mut found = BTreeMap::from([(COUNT.to_owned(), String::new())]);
    let mut open = vec![(String::new(), &value)];
    while let Some((path, value)) = open.pop() {
        match value {
            // `{}` often means "all", as in a selector or a rule of a NetworkPolicy. In a status it
            // is what remains of an operator's notes about its retries.
            Value::Object(fields) if fields.is_empty() => {
                if !path.starts_with(".status") && !path.starts_with(".metadata") {
                    found.insert(path[1..].into(), "{}".into());
                }
            }
            Value::Object(fields) => {
                let fields =
                    fields.iter().filter(|(name, _)| is_result_field(&object.key, &path, name));
                open.extend(fields.map(|(name, inner)| (format!("{path}.{name}"), inner)));
            }
            Value::Array(items) => {
                let mut used = BTreeSet::new();
                for (index, item) in items.iter().enumerate() {
                    match ["name", "type"].iter().find_map(|key| item[key].as_str()) {
                        Some(name) if name.starts_with(TOKEN_VOLUME) => {}
                        Some(name) if used.insert(name) => {
                            open.push((format!("{path}[{name}]"), item))
                        }
                        _ => open.push((format!("{path}[{index}]"), item)),
                    }
                }
            }
            Value::Null => {}
            // In base64, a generated name within the value could not be masked.
            Value::String(text) if is_secret && path.starts_with(".data.") => {
                let plain = base64::decode(text).and_then(|bytes| String::from_utf8(bytes).ok());
                found.insert(path[1..].into(), plain.unwrap_or_else(|| text.clone()));
            }
            Value::String(text) => {
                found.insert(path[1..].into(), text.clone());
            }
            other => {
                found.insert(path[1..].into(), other.to_string());
            }
        }
    }
    found
}

/// Whether the place is a value of a Secret.
pub(super) fn is_secret_value((group, path): &Place) -> bool {
    path.starts_with("data.") && group.split(['/', ' ']).any(|word| word == Secret::RESOURCE)
}

/// Replaces the text with `*` if it is masked, or else each of its words that is.
fn mask(text: &str, is_masked: &dyn Fn(&str) -> bool) -> String {
    if is_masked(text) {
        return "*".into();
    }
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '-';
    let mask_word = |piece: &str| match piece
        .trim_end_matches(|letter| is_separator(letter) || letter == '-')
    {
        word if is_masked(word) => piece.replacen(word, "*", 1),
        _ => piece.into(),
    };
    text.split_inclusive(is_separator).map(mask_word).collect()
}
