//! Compares the objects at the end of two runs, apart from generated names, uids, times and
//! addresses. Pure.
use api::typed::AnyObject;
use api::typed::core_v1::Pod;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::{Millis, Revision};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

/// These follow from other objects, or change all the time.
const IGNORED_RESOURCES: [&str; 8] = [
    api::admission::bind_review::RESOURCE,
    api::controller_memory::RESOURCE,
    "events",
    "leases.coordination.k8s.io",
    "endpoints",
    "endpointslices.discovery.k8s.io",
    "ipaddresses.networking.k8s.io",
    "controllerrevisions.apps",
];
/// These tell how a state was reached, or are chosen at random.
const IGNORED_FIELDS: [&str; 9] = [
    "managedFields",
    "resourceVersion",
    "generation",
    "observedGeneration",
    "nodePort",
    "nodeName",
    "containerStatuses",
    "initContainerStatuses",
    "ca.crt",
];
/// The volume that admission adds to each pod has a random name.
const TOKEN_VOLUME: &str = "kube-api-access-";
/// The path of the number of objects in a group.
pub(super) const COUNT: &str = "(count)";

/// A group of objects, and the path of a field. An object with a fixed name is its own group.
pub(super) type Place = (String, String);
/// The sorted values of each field, of all objects in its group.
pub(super) type Fields = BTreeMap<Place, Vec<String>>;

#[derive(Clone, Default)]
pub(super) struct EndState(Vec<Arc<Object>>);

/// What the runs without faults have in common.
#[derive(Default)]
pub(super) struct Expectation {
    /// The keys that most runs have. All other names count as generated.
    fixed: BTreeSet<Key>,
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

pub(super) fn is_compared(key: &Key) -> bool {
    !IGNORED_RESOURCES.contains(&&*key.resource)
}

impl EndState {
    /// The objects that were made after the cluster's own, which `initial` has.
    pub(super) fn of(view: &View, initial: &View) -> Self {
        let is_new = |object: &&Arc<Object>| {
            let is_default = matches!(
                (&*object.key.resource, &*object.key.name),
                ("serviceaccounts", "default") | ("configmaps", "kube-root-ca.crt")
            );
            is_compared(&object.key) && !is_default && initial.get_key(&object.key).is_none()
        };
        Self(view.all().filter(is_new).cloned().collect())
    }

    /// Differs after each write to these objects.
    pub(super) fn version(&self) -> (usize, Option<Revision>) {
        (self.0.len(), self.0.iter().map(|object| object.revision).max())
    }
}

impl Expectation {
    pub(super) fn of(runs: &[EndState]) -> Self {
        let is_majority = |count: usize| 2 * count > runs.len();
        let mut keys: BTreeMap<&Key, usize> = BTreeMap::new();
        for object in runs.iter().flat_map(|run| &run.0) {
            let is_named = AnyObject::FIELD.metadata().generate_name().decode(object).is_null();
            *keys.entry(&object.key).or_default() += usize::from(is_named);
        }
        keys.retain(|_, count| is_majority(*count));
        let mut expectation =
            Self { fixed: keys.into_keys().cloned().collect(), ..Self::default() };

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
        let plural = key.resource.split('.').next().unwrap_or_default();
        match object.facet.owners.first() {
            _ if self.fixed.contains(key) && matches!(&*key.namespace, "" | "default") => {
                format!("{plural}/{}", key.name)
            }
            _ if self.fixed.contains(key) => format!("{plural}/{} in {}", key.name, key.namespace),
            Some(owner) if self.fixed.iter().any(|fixed| *fixed.name == *owner.name) => {
                format!("{plural} of {}", owner.name)
            }
            _ => format!("other {plural}"),
        }
    }

    fn fields_of(&self, state: &EndState) -> Fields {
        let is_fixed = |name: &&str| self.fixed.iter().any(|fixed| *fixed.name == **name);
        let names = state.0.iter().map(|object| &*object.key.name);
        let generated: BTreeSet<&str> = names.filter(|name| !is_fixed(name)).collect();
        let mut all = Fields::new();
        for object in &state.0 {
            let group = self.group(object);
            for (path, value) in flatten(object) {
                let [path, value] = [path, value].map(|text| mask(&text, &generated));
                all.entry((group.clone(), path)).or_default().push(value);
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
    let mut value = object.value();
    if &*object.key.resource == Pod::RESOURCE {
        Pod::FIELD.status().conditions().remove(&mut value);
    }
    let mut found = BTreeMap::from([(COUNT.to_owned(), String::new())]);
    let mut open = vec![(String::new(), &value)];
    while let Some((path, value)) = open.pop() {
        match value {
            Value::Object(fields) => {
                let fields =
                    fields.iter().filter(|(name, _)| !IGNORED_FIELDS.contains(&name.as_str()));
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

fn mask(text: &str, generated: &BTreeSet<&str>) -> String {
    if Millis::parse(text).is_some()
        || text.parse::<std::net::IpAddr>().is_ok()
        || generated.contains(text)
    {
        return "*".into();
    }
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '-';
    let mask_word = |piece: &str| match piece
        .trim_end_matches(|letter| is_separator(letter) || letter == '-')
    {
        word if generated.contains(word) || Uid::parse(word).is_some() => {
            piece.replacen(word, "*", 1)
        }
        _ => piece.into(),
    };
    text.split_inclusive(is_separator).map(mask_word).collect()
}
