//! A set of field paths, stored as a tree and serialized as `FieldsV1` (upstream: `fieldpath.Set`).
use model::json::memory;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// One element of a field path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathElement {
    /// A field: `f:name`.
    Field(String),
    /// A list's item by its keys, as JSON: `k:{"name":"c"}`.
    Key(String),
    /// A list's item by its value, as JSON: `v:"a"`.
    Value(String),
}

impl PathElement {
    fn text(&self) -> String {
        match self {
            Self::Field(name) => ["f:", name].concat(),
            Self::Key(keys) => ["k:", keys].concat(),
            Self::Value(value) => ["v:", value].concat(),
        }
    }

    fn read(text: &str) -> Option<Self> {
        let (what, rest) = text.split_once(':')?;
        match what {
            "f" => Some(Self::Field(rest.to_owned())),
            // Normalize the JSON, so that equal keys have equal text.
            "k" => Some(Self::Key(memory::parse::<Value>(rest.as_bytes()).ok()?.to_string())),
            "v" => Some(Self::Value(memory::parse::<Value>(rest.as_bytes()).ok()?.to_string())),
            _ => None,
        }
    }
}

/// The notation of conflict messages: `.spec.containers[name="c"].image`.
impl std::fmt::Display for PathElement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Field(name) => write!(f, ".{name}"),
            Self::Value(value) => write!(f, "[={value}]"),
            Self::Key(keys) => {
                let keys: Map<String, Value> = serde_json::from_str(keys).unwrap_or_default();
                let keys: Vec<String> =
                    keys.iter().map(|(name, value)| format!("{name}={value}")).collect();
                write!(f, "[{}]", keys.join(","))
            }
        }
    }
}

/// A tree node: `member` says whether its own path is in the set, `below` holds the longer paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSet {
    pub member: bool,
    pub below: BTreeMap<PathElement, Self>,
}

impl FieldSet {
    /// Bounds the recursion on sets that clients send. Server-side apply does not remove a deeper
    /// field that a manifest drops.
    const DEPTH_MAX: usize = 64;

    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.member && self.below.values().all(Self::is_empty)
    }

    /// Returns the child at `step`, creating it if needed.
    pub fn at(&mut self, step: PathElement) -> &mut Self {
        self.below.entry(step).or_default()
    }

    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        let mut all = self.clone();
        all.add(other.clone());
        all
    }

    /// Like `union`, without copies.
    pub fn add(&mut self, other: Self) {
        self.member |= other.member;
        if self.below.is_empty() {
            self.below = other.below;
            return;
        }
        for (step, below) in other.below {
            self.at(step).add(below);
        }
    }

    /// Whether `other` is a subset of this set.
    #[must_use]
    pub fn is_superset(&self, other: &Self) -> bool {
        let below = |(step, theirs): (&PathElement, &Self)| match self.below.get(step) {
            Some(mine) => mine.is_superset(theirs),
            None => theirs.is_empty(),
        };
        (self.member || !other.member) && other.below.iter().all(below)
    }

    /// Whether the sets have a path in common.
    #[must_use]
    pub fn intersects(&self, other: &Self) -> bool {
        let below = |(step, theirs): (&PathElement, &Self)| {
            self.below.get(step).is_some_and(|mine| mine.intersects(theirs))
        };
        (self.member && other.member) || other.below.iter().any(below)
    }

    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let both = self
            .below
            .iter()
            .filter_map(|(step, below)| Some((step, below, other.below.get(step)?)));
        let below = both.map(|(step, mine, theirs)| (step.clone(), mine.intersection(theirs)));
        Self {
            member: self.member && other.member,
            below: below.filter(|(_, set)| !set.is_empty()).collect(),
        }
    }

    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let below = self.below.iter().map(|(step, mine)| {
            let left = other
                .below
                .get(step)
                .map_or_else(|| mine.clone(), |theirs| mine.difference(theirs));
            (step.clone(), left)
        });
        Self {
            member: self.member && !other.member,
            below: below.filter(|(_, set)| !set.is_empty()).collect(),
        }
    }

    /// Returns all paths, in the notation of conflict messages.
    #[must_use]
    pub fn paths(&self) -> Vec<String> {
        let mut paths = Vec::new();
        self.paths_below("", &mut paths);
        paths
    }

    fn paths_below(&self, prefix: &str, paths: &mut Vec<String>) {
        if self.member && !prefix.is_empty() {
            paths.push(prefix.to_owned());
        }
        for (step, below) in &self.below {
            below.paths_below(&format!("{prefix}{step}"), paths);
        }
    }

    /// Serializes the set as `fieldsV1`.
    #[must_use]
    pub fn to_value(&self) -> Value {
        let mut fields = Map::new();
        if self.member && !self.below.is_empty() {
            fields.insert(".".into(), Value::Object(Map::new()));
        }
        fields.extend(self.below.iter().map(|(step, below)| (step.text(), below.to_value())));
        Value::Object(fields)
    }

    /// Parses `fieldsV1`, skipping invalid path elements.
    #[must_use]
    pub fn read(value: &Value) -> Self {
        let mut set = Self::read_below(value, 0);
        set.member = false;
        set
    }

    /// Whether `value` is valid `fieldsV1`.
    #[must_use]
    pub fn is_valid(value: &Value) -> bool {
        Self::is_valid_below(value, 0)
    }

    fn is_valid_below(value: &Value, depth: usize) -> bool {
        let step = |(text, below): (&String, &Value)| {
            text == "."
                || (PathElement::read(text).is_some() && Self::is_valid_below(below, depth + 1))
        };
        depth < Self::DEPTH_MAX && value.as_object().is_some_and(|fields| fields.iter().all(step))
    }

    fn read_below(value: &Value, depth: usize) -> Self {
        let whole = Self { member: true, below: BTreeMap::new() };
        let Some(fields) = value.as_object().filter(|_| depth < Self::DEPTH_MAX) else {
            return whole;
        };
        let steps = fields.iter().filter_map(|(text, below)| {
            Some((PathElement::read(text)?, Self::read_below(below, depth + 1)))
        });
        let below: BTreeMap<PathElement, Self> = steps.collect();
        Self { member: fields.contains_key(".") || below.is_empty(), below }
    }
}

/// The fields that differ between two objects.
#[derive(Debug, Default)]
pub(crate) struct Difference {
    pub(crate) added: FieldSet,
    pub(crate) modified: FieldSet,
    pub(crate) removed: FieldSet,
}

impl Difference {
    /// Returns the added and modified fields.
    pub(crate) fn set(&self) -> FieldSet {
        self.added.union(&self.modified)
    }

    /// Adds the differences found below `step`.
    pub(crate) fn put(&mut self, step: impl Fn() -> PathElement, below: Self) {
        let parts = [
            (&mut self.added, below.added),
            (&mut self.modified, below.modified),
            (&mut self.removed, below.removed),
        ];
        for (all, below) in parts {
            if !below.is_empty() {
                all.below.insert(step(), below);
            }
        }
    }
}
