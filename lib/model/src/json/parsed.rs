//! A decoded JSON or YAML document and its duplicate fields. The last duplicate wins.
use crate::field_path::truncate;
use crate::limits::STRICT_ERRORS_MAX;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor,
};
use serde_json::value::RawValue;
use serde_json::{Map, Number, Value};
use std::fmt;

/// A decoded document, with what strict field validation needs to know about it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Parsed {
    /// Of duplicate fields, it has the last.
    pub value: Value,
    /// The paths of the first duplicate fields, in document order: `spec.ports[0].name`.
    pub duplicates: Vec<String>,
}

impl Parsed {
    /// Returns the strict decoding errors: `duplicate field "spec.replicas"`.
    #[must_use]
    pub fn strict_errors(&self) -> Vec<String> {
        self.duplicates.iter().map(|path| format!("duplicate field \"{path}\"")).collect()
    }
}

/// Deserializes JSON up to `levels` deep. `serde_json` stops at 128 levels, so deeper values get a
/// new deserializer.
pub struct DocumentSeed {
    /// The deepest nesting of objects and arrays that is accepted.
    pub levels: usize,
}

impl<'de> DeserializeSeed<'de> for DocumentSeed {
    type Value = Parsed;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Parsed, D::Error> {
        ValueSeed { levels: self.levels, until_restart: LEVELS_PER_DESERIALIZER }
            .deserialize(deserializer)
            .map(ValueSeed::into_document)
    }
}

/// The levels read with one deserializer; below the limit of `serde_json`.
const LEVELS_PER_DESERIALIZER: usize = 100;

/// A nested value. Its duplicates have relative paths: `.a[1].b`.
struct ParsedValue(Parsed);

/// Deserializes a nested value.
#[derive(Clone, Copy)]
struct ValueSeed {
    /// The remaining levels.
    levels: usize,
    /// The levels left until a new deserializer is needed.
    until_restart: usize,
}

impl ValueSeed {
    fn into_document(mut node: ParsedValue) -> Parsed {
        for path in &mut node.0.duplicates {
            if path.starts_with('.') {
                path.remove(0);
            }
        }
        node.0
    }

    /// Returns the seed for this value's children.
    fn inner<E: serde::de::Error>(self) -> Result<Self, E> {
        let levels = self.levels.checked_sub(1).ok_or_else(|| E::custom("exceeded max depth"))?;
        Ok(Self { levels, until_restart: self.until_restart.saturating_sub(1) })
    }
}

impl<'de> DeserializeSeed<'de> for ValueSeed {
    type Value = ParsedValue;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<ParsedValue, D::Error> {
        if self.until_restart != 0 {
            return deserializer.deserialize_any(self);
        }
        let rest = <&RawValue>::deserialize(deserializer)?;
        let mut deserializer = serde_json::Deserializer::from_str(rest.get());
        Self { until_restart: LEVELS_PER_DESERIALIZER, ..self }
            .deserialize(&mut deserializer)
            .map_err(D::Error::custom)
    }
}

fn leaf(value: Value) -> ParsedValue {
    ParsedValue(Parsed { value, duplicates: Vec::new() })
}

impl<'de> Visitor<'de> for ValueSeed {
    type Value = ParsedValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<ParsedValue, E> {
        Ok(leaf(Value::Bool(value)))
    }

    fn visit_i64<E>(self, value: i64) -> Result<ParsedValue, E> {
        Ok(leaf(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<ParsedValue, E> {
        Ok(leaf(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<ParsedValue, E> {
        Ok(leaf(Number::from_f64(value).map_or(Value::Null, Value::Number)))
    }

    fn visit_str<E>(self, value: &str) -> Result<ParsedValue, E> {
        Ok(leaf(value.into()))
    }

    fn visit_string<E>(self, value: String) -> Result<ParsedValue, E> {
        Ok(leaf(value.into()))
    }

    fn visit_unit<E>(self) -> Result<ParsedValue, E> {
        Ok(leaf(Value::Null))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<ParsedValue, A::Error> {
        let inner = self.inner()?;
        let mut items = Vec::new();
        let mut duplicates = Vec::new();
        while let Some(ParsedValue(item)) = list.next_element_seed(inner)? {
            let at = items.len();
            let capacity = STRICT_ERRORS_MAX - duplicates.len();
            duplicates.extend(
                item.duplicates
                    .into_iter()
                    .take(capacity)
                    .map(|path| truncate(format!("[{at}]{path}"))),
            );
            items.push(item.value);
        }
        Ok(ParsedValue(Parsed { value: Value::Array(items), duplicates }))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<ParsedValue, A::Error> {
        let inner = self.inner()?;
        let mut fields = Map::new();
        let mut duplicates = Vec::new();
        while let Some(name) = map.next_key::<String>()? {
            let ParsedValue(field) = map.next_value_seed(inner)?;
            let capacity = STRICT_ERRORS_MAX - duplicates.len();
            duplicates.extend(
                field
                    .duplicates
                    .into_iter()
                    .take(capacity)
                    .map(|path| truncate(format!(".{name}{path}"))),
            );
            if fields.contains_key(&name) && duplicates.len() < STRICT_ERRORS_MAX {
                duplicates.push(truncate(format!(".{name}")));
            }
            fields.insert(name, field.value);
        }
        Ok(ParsedValue(Parsed { value: Value::Object(fields), duplicates }))
    }
}
