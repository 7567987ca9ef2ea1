//! Maps and objects. Their entries are ordered by key, so that every evaluation is the same.
use super::comparison::compare;
use super::{BuiltMap, Map, Text, Value, depth_around};
use crate::error::Error;
use crate::meter::Meter;
use crate::schema::{Form, Schema};
use serde_json::Value as Json;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::rc::Rc;
use std::sync::Arc;

/// The cost of a map apart from its entries.
const MAP_COST: usize = 3;

/// The value of an entry, which is converted only if it is read.
pub(crate) enum Unread<'a> {
    Json(&'a str, &'a Json, Option<&'a dyn Schema>),
    Built(Value<'a>),
}

impl<'a> Map<'a> {
    /// The caller has charged for the memory of `entries`.
    pub(crate) fn build(
        mut entries: Vec<(Value<'a>, Value<'a>)>,
        type_name: Option<Arc<str>>,
        meter: &mut Meter,
    ) -> Result<Value<'a>, Error> {
        meter.allocate(MAP_COST)?;
        for (key, _) in &entries {
            if !matches!(key, Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::String(_)) {
                return Err(Error::failed(format!("unsupported key type: {}", key.type_name())));
            }
            meter.charge(1 + key.size_bytes() as u64 / 10)?;
        }

        entries.sort_by(|(left, _), (right, _)| order_keys(left, right));
        entries.shrink_to_fit();
        if let Some(pair) =
            entries.windows(2).find(|pair| order_keys(&pair[0].0, &pair[1].0).is_eq())
        {
            let key = crate::standard::text(&pair[0].0, meter)?;
            return Err(Error::failed(format!("insert failed: key {key} already exists")));
        }

        let depth = depth_around(entries.iter().map(|(_, value)| value))?;
        Ok(Value::Map(Self::Built(Rc::new(BuiltMap { entries, type_name, depth }))))
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Json(fields, _) => fields.len(),
            Self::Built(built) => built.entries.len(),
        }
    }

    /// Finds an entry as an expression does. In an object, `key` is an escaped name.
    pub(crate) fn find(
        &self,
        key: &Value<'_>,
        meter: &mut Meter,
    ) -> Result<Option<Unread<'a>>, Error> {
        match (self, key) {
            (Self::Json(_, Some(schema)), Value::String(name)) if schema.form() == Form::Object => {
                meter.charge(name.len() as u64 / 30)?;
                let found = self.find_unescaped(&Value::String(Text::Borrowed(&unescape(name))));
                Ok(found.filter(|found| !matches!(found, Unread::Json(_, Json::Null, _))))
            }
            _ => {
                meter.charge_scan(key.size_bytes())?;
                Ok(self.find_unescaped(key))
            }
        }
    }

    pub(super) fn get_unescaped(
        &self,
        name: &str,
        meter: &mut Meter,
    ) -> Result<Option<Value<'a>>, Error> {
        meter.charge_scan(name.len())?;
        let found = self.find_unescaped(&Value::String(Text::Borrowed(name)));
        found.map(|found| found.read(meter)).transpose()
    }

    pub(super) fn find_unescaped(&self, key: &Value<'_>) -> Option<Unread<'a>> {
        match self {
            Self::Json(fields, schema) => {
                let (name, json) = fields.get_key_value(key.as_str().ok()?)?;
                Some(Unread::Json(name, json, *schema))
            }
            Self::Built(built) => {
                let at =
                    built.entries.binary_search_by(|(known, _)| order_keys(known, key)).ok()?;
                Some(Unread::Built(built.entries[at].1.clone()))
            }
        }
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (Value<'a>, Unread<'a>)> {
        let (fields, schema, built) = match self {
            Self::Json(fields, schema) => (Some(*fields), *schema, &[][..]),
            Self::Built(built) => (None, None, &built.entries[..]),
        };
        let fields = fields.into_iter().flatten().map(move |(name, json)| {
            (Value::String(Text::Borrowed(name)), Unread::Json(name, json, schema))
        });
        fields.chain(built.iter().map(|(key, value)| (key.clone(), Unread::Built(value.clone()))))
    }
}

impl<'a> Unread<'a> {
    pub(crate) fn read(self, meter: &mut Meter) -> Result<Value<'a>, Error> {
        match self {
            Self::Json(name, json, parent) => {
                meter.charge_scan(name.len())?;
                Value::with_schema(json, parent.and_then(|parent| parent.field(name)), meter)
            }
            Self::Built(value) => Ok(value),
        }
    }
}

/// The property that an identifier stands for, such as `a-b` for `a__dash__b`.
pub(crate) fn unescape(name: &str) -> Cow<'_, str> {
    const ESCAPES: [(&str, &str); 4] =
        [("__underscores__", "__"), ("__dot__", "."), ("__dash__", "-"), ("__slash__", "/")];
    const RESERVED: [&str; 21] = [
        "true",
        "false",
        "null",
        "in",
        "as",
        "break",
        "const",
        "continue",
        "else",
        "for",
        "function",
        "if",
        "import",
        "let",
        "loop",
        "package",
        "namespace",
        "return",
        "var",
        "void",
        "while",
    ];
    if !name.contains('_') {
        return name.into();
    }
    let word = name.strip_prefix("__").and_then(|rest| rest.strip_suffix("__"));
    if let Some(word) = word.filter(|word| RESERVED.contains(word)) {
        return word.into();
    }

    let mut plain = String::new();
    let mut rest = name;
    while let Some(at) = rest.find('_') {
        plain += &rest[..at];
        rest = &rest[at..];
        let escape = ESCAPES.iter().find(|(escape, _)| rest.starts_with(escape));
        let (escape, meaning) = escape.unwrap_or(&("_", "_"));
        plain += meaning;
        rest = &rest[escape.len()..];
    }
    (plain + rest).into()
}

/// Orders bools before numbers, and numbers before strings. Other values equal no key.
fn order_keys(left: &Value<'_>, right: &Value<'_>) -> Ordering {
    let rank = |key: &Value<'_>| match key {
        Value::Bool(_) => 0,
        Value::Int(_) | Value::Uint(_) | Value::Double(_) => 1,
        Value::String(_) => 2,
        _ => 3,
    };
    rank(left).cmp(&rank(right)).then_with(|| compare(left, right).unwrap_or(Ordering::Less))
}
