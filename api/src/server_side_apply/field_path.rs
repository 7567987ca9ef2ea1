//! The path of one field, as people read and write it: `spec.containers[name=web].image`.
//!
//! A name with special characters is quoted (`data["app.yaml"]`), and an item of a set is named by
//! its value (`metadata.finalizers[=example.com/cleanup]`).
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The characters that end an unquoted field name.
const AFTER_NAME: &[char] = &['.', '[', ']', '"'];
/// The characters that end an unquoted key or value between brackets.
const AFTER_KEY: &[char] = &['=', ',', '[', ']', '"'];

/// The default is the path of the whole object.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct FieldPath(pub(super) Vec<FieldStep>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FieldStep {
    Field(Arc<str>),
    /// A list's item, by the names and texts of its key fields, ordered by name.
    Keys(Arc<[(String, String)]>),
    /// A set's item, by its text.
    Value(Arc<str>),
}

impl FieldPath {
    /// Returns the path through these fields.
    #[must_use]
    pub fn of(names: &[&str]) -> Self {
        Self(names.iter().map(|name| FieldStep::Field((*name).into())).collect())
    }

    /// Whether this field is `prefix`, or lies in it. The prefix may omit quotes and list items:
    /// `data.app.yaml` and `spec.containers.image` match as people expect.
    #[must_use]
    pub fn starts_with(&self, prefix: &Self) -> bool {
        prefix.after(self).is_some_and(<[FieldStep]>::is_empty)
    }

    /// Whether a change of this field can change `wanted`, because either lies in the other.
    #[must_use]
    pub fn overlaps(&self, wanted: &Self) -> bool {
        wanted.after(self).is_some()
    }

    /// Returns the steps that are left at the end of `exact`, or `None` if the paths diverge.
    fn after(&self, exact: &Self) -> Option<&[FieldStep]> {
        let mut left = &self.0[..];
        for step in &exact.0 {
            let used = match (step, left.first()) {
                (_, None) => break,
                (FieldStep::Field(name), _) => steps_spelling(name, left)?,
                (_, Some(FieldStep::Field(_))) => 0,
                (FieldStep::Keys(all), Some(FieldStep::Keys(some))) => {
                    some.iter().all(|key| all.contains(key)).then_some(1)?
                }
                (step, Some(wanted)) => (step == wanted).then_some(1)?,
            };
            left = &left[used..];
        }
        Some(left)
    }

    /// Returns the field's value, if `object` has it.
    #[must_use]
    pub fn get<'v>(&self, object: &'v Value) -> Option<&'v Value> {
        self.0.iter().try_fold(object, |value, step| match step {
            FieldStep::Field(name) => value.get(&**name),
            _ => value.get(step.position(value)?),
        })
    }

    /// Whether `object` has a field for which `starts_with` accepts this prefix.
    #[must_use]
    pub fn occurs_in(&self, object: &Value) -> bool {
        occurs(&self.0, object)
    }

    /// Sets the field, or removes it if `new` is `None`. Missing objects and lists on the path are
    /// created, and a new item is appended. Returns `false`, and changes nothing, if the path leads
    /// through a missing item or a value of another type.
    #[must_use]
    pub fn set(&self, object: &mut Value, new: Option<Value>) -> bool {
        let Some((last, parents)) = self.0.split_last() else {
            *object = new.unwrap_or_default();
            return true;
        };
        if new.is_none() && self.get(object).is_none() {
            return true;
        }

        let mut parent = object;
        for (at, step) in parents.iter().enumerate() {
            let can_create =
                || parents[at..].iter().all(|step| matches!(step, FieldStep::Field(_)));
            parent = match (step, step.position(parent)) {
                (FieldStep::Field(name), _) => {
                    let is_missing = parent.get(&**name).is_none_or(Value::is_null);
                    if !(parent.is_object() || parent.is_null()) || is_missing && !can_create() {
                        return false;
                    }
                    &mut parent[&**name]
                }
                (_, Some(position)) => &mut parent[position],
                (_, None) => return false,
            };
        }
        last.set(parent, new)
    }
}

impl FieldStep {
    /// Returns the index of this item in `list`.
    pub(super) fn position(&self, list: &Value) -> Option<usize> {
        list.as_array()?.iter().position(|item| match self {
            Self::Field(_) => false,
            Self::Value(wanted) => *text_of(item) == **wanted,
            Self::Keys(keys) => keys
                .iter()
                .all(|(name, wanted)| item.get(name).is_some_and(|key| text_of(key) == *wanted)),
        })
    }

    fn set(&self, parent: &mut Value, new: Option<Value>) -> bool {
        if parent.is_null() {
            *parent = if matches!(self, Self::Field(_)) { json!({}) } else { json!([]) };
        }
        match (self, self.position(parent), parent, new) {
            (Self::Field(name), _, Value::Object(fields), Some(new)) => {
                fields.insert(name.to_string(), new);
            }
            (Self::Field(name), _, Value::Object(fields), None) => {
                fields.remove(&**name);
            }
            (Self::Field(_), ..) => return false,
            (_, Some(at), Value::Array(items), Some(new)) => items[at] = new,
            (_, Some(at), Value::Array(items), None) => {
                items.remove(at);
            }
            (_, None, Value::Array(items), new) => items.extend(new),
            _ => return false,
        }
        true
    }
}

fn occurs(steps: &[FieldStep], value: &Value) -> bool {
    match (steps.first(), value) {
        (None, _) => true,
        (Some(FieldStep::Field(_)), Value::Object(fields)) => fields.iter().any(|(name, value)| {
            steps_spelling(name, steps).is_some_and(|used| occurs(&steps[used..], value))
        }),
        (Some(FieldStep::Field(_)), Value::Array(items)) => {
            items.iter().any(|item| occurs(steps, item))
        }
        (Some(step), _) => step.position(value).is_some_and(|at| occurs(&steps[1..], &value[at])),
    }
}

/// A string without its quotes, or else JSON.
pub(super) fn text_of(value: &Value) -> Cow<'_, str> {
    value.as_str().map_or_else(|| value.to_string().into(), Cow::Borrowed)
}

/// Returns how many of the first steps, joined by dots, are `name`.
fn steps_spelling(mut name: &str, steps: &[FieldStep]) -> Option<usize> {
    for (at, step) in steps.iter().enumerate() {
        let FieldStep::Field(part) = step else { break };
        match name.strip_prefix(&**part)? {
            "" => return Some(at + 1),
            rest => name = rest.strip_prefix('.')?,
        }
    }
    None
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, step) in self.0.iter().enumerate() {
            match step {
                FieldStep::Field(name) => match quote(name, AFTER_NAME) {
                    Cow::Owned(quoted) => write!(f, "[{quoted}]")?,
                    Cow::Borrowed(_) if at == 0 => f.write_str(name)?,
                    Cow::Borrowed(_) => write!(f, ".{name}")?,
                },
                FieldStep::Value(value) => write!(f, "[={}]", quote(value, AFTER_KEY))?,
                FieldStep::Keys(keys) => {
                    let pair = |(name, value): &(String, String)| {
                        format!("{}={}", quote(name, AFTER_KEY), quote(value, AFTER_KEY))
                    };
                    write!(f, "[{}]", keys.iter().map(pair).collect::<Vec<_>>().join(","))?;
                }
            }
        }
        Ok(())
    }
}

fn quote<'t>(text: &'t str, special: &[char]) -> Cow<'t, str> {
    let is_plain = |letter: char| letter.is_ascii_graphic() && !special.contains(&letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.into();
    }
    Value::from(text).to_string().into()
}

/// A text that is not a field path.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a field; write a path such as data.MODE or spec.containers[name=web].image")]
pub struct InvalidFieldPath(String);

impl FromStr for FieldPath {
    type Err = InvalidFieldPath;

    fn from_str(text: &str) -> Result<Self, InvalidFieldPath> {
        let dotted = if text.is_empty() || text.starts_with(['.', '[']) { "" } else { "." };
        let dotted = format!("{dotted}{text}");
        let mut rest = dotted.as_str();
        let mut steps = Vec::new();
        while !rest.is_empty() {
            let step =
                read_step(&mut rest).filter(|_| steps.len() < model::json::depth::LEVELS_MAX);
            steps.push(step.ok_or_else(|| InvalidFieldPath(text.into()))?);
        }
        Ok(Self(steps))
    }
}

fn read_step(rest: &mut &str) -> Option<FieldStep> {
    if skip(rest, ".") {
        return Some(FieldStep::Field(read_word(rest, AFTER_NAME)?.into()));
    }
    if skip(rest, "[=") {
        let value = read_word(rest, AFTER_KEY)?;
        return skip(rest, "]").then(|| FieldStep::Value(value.into()));
    }

    *rest = rest.strip_prefix('[')?;
    let is_quoted = rest.starts_with('"');
    let mut name = read_word(rest, AFTER_KEY)?;
    if is_quoted && skip(rest, "]") {
        return Some(FieldStep::Field(name.into()));
    }
    let mut keys = Vec::new();
    loop {
        *rest = rest.strip_prefix('=')?;
        keys.push((name, read_word(rest, AFTER_KEY)?));
        if skip(rest, "]") {
            keys.sort();
            return Some(FieldStep::Keys(keys.into()));
        }
        *rest = rest.strip_prefix(',')?;
        name = read_word(rest, AFTER_KEY)?;
    }
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

fn read_word(rest: &mut &str, ends: &[char]) -> Option<String> {
    if rest.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let word = strings.next()?.ok()?;
        *rest = &rest[strings.byte_offset()..];
        return Some(word);
    }
    let (word, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
    *rest = after;
    (!word.is_empty()).then(|| word.into())
}

impl From<FieldPath> for String {
    fn from(path: FieldPath) -> Self {
        path.to_string()
    }
}

impl TryFrom<String> for FieldPath {
    type Error = InvalidFieldPath;

    fn try_from(text: String) -> Result<Self, InvalidFieldPath> {
        text.parse()
    }
}
