//! Finds and removes the values at a path such as `spec.list[].field`.
//!
//! `a|b` is either field, `[]` each item of a list, and `*` each value of a map. After the path,
//! `=A,B` selects only these texts, or only the objects in which one of these fields is set.
use model::field_path;
use serde_json::Value;

/// The places of an object that one line of the table concerns.
pub(super) struct Pattern {
    pub(super) steps: Vec<PatternStep>,
    /// If empty, every value that is set matches.
    pub(super) values: Vec<&'static str>,
}

#[derive(Clone)]
pub(super) enum PatternStep {
    Fields(Vec<&'static str>),
    ListItems,
    MapValues,
}

/// A value that matches a pattern.
pub(super) struct Use<'a> {
    pub(super) path: String,
    pub(super) value: &'a Value,
}

impl Pattern {
    pub(super) fn new(text: &'static str) -> Self {
        let (path, values) = text.split_once('=').unwrap_or((text, ""));
        let mut steps = Vec::new();
        for name in path.split('.') {
            let fields = |names: &'static str| PatternStep::Fields(names.split('|').collect());
            match name.strip_suffix("[]") {
                Some(list) => steps.extend([fields(list), PatternStep::ListItems]),
                None if name == "*" => steps.push(PatternStep::MapValues),
                None => steps.push(fields(name)),
            }
        }
        Self { steps, values: values.split_terminator(',').collect() }
    }

    /// Returns the same pattern for the part of an object at `path`.
    pub(super) fn below(&self, path: &'static str) -> Self {
        let mut steps = Self::new(path).steps;
        steps.extend_from_slice(&self.steps);
        Self { steps, values: self.values.clone() }
    }

    pub(super) fn uses<'a>(&self, object: &'a Value) -> Vec<Use<'a>> {
        let mut uses = Vec::new();
        self.find(&self.steps, object, &String::new, &mut uses);
        uses
    }

    /// Removes each matching value from the object or map that has it.
    pub(super) fn remove(&self, object: &mut Value) {
        self.remove_below(&self.steps, object);
    }

    /// `path` is a function, because nearly no object has a use, and needs no path.
    fn find<'a>(
        &self,
        steps: &[PatternStep],
        value: &'a Value,
        path: &dyn Fn() -> String,
        uses: &mut Vec<Use<'a>>,
    ) {
        let Some((step, rest)) = steps.split_first() else {
            if self.matches(value) {
                uses.push(Use { path: path(), value });
            }
            return;
        };
        match (step, value) {
            (PatternStep::Fields(names), Value::Object(fields)) => {
                for (name, field) in names.iter().filter_map(|name| fields.get_key_value(*name)) {
                    self.find(rest, field, &|| field_path::member(&path(), name), uses);
                }
            }
            (PatternStep::ListItems, Value::Array(items)) => {
                for (index, item) in items.iter().enumerate() {
                    self.find(rest, item, &|| field_path::item(&path(), index), uses);
                }
            }
            (PatternStep::MapValues, Value::Object(entries)) => {
                for (key, entry) in entries {
                    let path = || field_path::truncate(format!("{}[{key}]", path()));
                    self.find(rest, entry, &path, uses);
                }
            }
            _ => {}
        }
    }

    fn remove_below(&self, steps: &[PatternStep], value: &mut Value) {
        let Some((step, rest)) = steps.split_first() else { return };
        match value {
            Value::Object(fields) => fields.retain(|name, field| {
                if !step.selects(name) {
                    return true;
                }
                self.remove_below(rest, field);
                !(rest.is_empty() && self.matches(field))
            }),
            Value::Array(items) => {
                for item in items {
                    self.remove_below(rest, item);
                }
            }
            _ => {}
        }
    }

    fn matches(&self, value: &Value) -> bool {
        if self.values.is_empty() {
            return is_set(value);
        }
        match value {
            Value::String(text) => self.values.contains(&text.as_str()),
            _ => self.values.iter().any(|name| is_set(&value[*name]) && value[*name] != ""),
        }
    }
}

impl PatternStep {
    fn selects(&self, name: &str) -> bool {
        match self {
            Self::Fields(names) => names.contains(&name),
            Self::MapValues => true,
            Self::ListItems => false,
        }
    }
}

/// Kubernetes' types have a pointer or a list for a gated field, so `false` and zero are set too.
fn is_set(value: &Value) -> bool {
    !value.is_null() && !value.as_array().is_some_and(Vec::is_empty)
}
