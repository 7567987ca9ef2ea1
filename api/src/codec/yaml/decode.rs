//! Fills a struct from a document. serde's own errors quote values and unknown keys, which may be
//! passwords. These name only the fields that the struct declares, and the line.
use super::error::{YamlCause, YamlError};
use super::field_lines::FieldLines;
use model::field_path;
use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer};
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, Expected, MapAccess, SeqAccess,
    Unexpected, Visitor,
};
use serde_json::Value;
use std::fmt::Display;

/// Turns `value` into a `T`. `text` is the document that it comes from, and only gives the line.
///
/// # Errors
/// For the first field that is missing, unknown or of a wrong type.
pub fn decode<T: DeserializeOwned>(text: &str, value: &Value) -> Result<T, YamlError> {
    T::deserialize(FieldDecoder(value)).map_err(|misfit| {
        let mut path = String::new();
        let mut shown = String::new();
        for step in misfit.steps.iter().rev() {
            (path, shown) = match step {
                PathStep::Item(at) => (field_path::item(&path, *at), field_path::item(&shown, *at)),
                PathStep::Field(name) => {
                    (field_path::member(&path, name), field_path::member(&shown, name))
                }
                PathStep::Key(key) => {
                    (field_path::member(&path, key), field_path::member(&shown, "*"))
                }
            };
        }
        let subject = if shown.is_empty() { "the document".into() } else { format!("`{shown}`") };
        let line = FieldLines::new(text).line(&path);
        YamlError::new(YamlCause::Field, line, format!("{subject} {}", misfit.problem))
    })
}

#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
struct Misfit {
    /// The rest of a sentence whose subject is the field.
    problem: String,
    /// The path, from the field to the document.
    steps: Vec<PathStep>,
}

#[derive(Debug)]
enum PathStep {
    Item(usize),
    /// A name that the struct declares.
    Field(&'static str),
    /// A name that the user has chosen.
    Key(String),
}

impl Misfit {
    fn new(problem: String) -> Self {
        Self { problem, steps: Vec::new() }
    }

    fn within(mut self, step: PathStep) -> Self {
        self.steps.push(step);
        self
    }
}

impl de::Error for Misfit {
    fn custom<T: Display>(_quotes_the_value: T) -> Self {
        Self::new("has a value that is not valid; correct it".into())
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let expected = in_plain_words(expected);
        let found = match found {
            Unexpected::Bool(_) => "true or false",
            Unexpected::Unsigned(_) | Unexpected::Signed(_) => "a number",
            Unexpected::Float(_) => "a number with a fraction",
            Unexpected::Str(_) => "a text",
            Unexpected::Seq => "a list",
            Unexpected::Map => "a map",
            _ => "empty",
        };
        let needs_quotes = expected == "a text" && !["a list", "a map", "empty"].contains(&found);
        let remedy = if needs_quotes { "put it in quotes" } else { "correct it" };
        Self::new(format!("must be {expected}, but is {found}; {remedy}"))
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::new(format!("must be {} within its range; correct it", in_plain_words(expected)))
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Self {
        Self::new(format!("must be one of {}", expected.join(", ")))
    }

    fn unknown_field(_: &str, expected: &'static [&'static str]) -> Self {
        Self::new(format!("is an unknown field; the fields here are {}", expected.join(", ")))
    }

    fn missing_field(field: &'static str) -> Self {
        Self::new(format!("has no `{field}`; add it"))
    }

    fn duplicate_field(field: &'static str) -> Self {
        Self::new(format!("has `{field}` under two names; remove one"))
    }
}

/// serde describes what it expects with the names of Rust's types.
fn in_plain_words(expected: &dyn Expected) -> String {
    let described = expected.to_string();
    let plain = match described.as_str() {
        "a string" | "path string" => "a text",
        "a boolean" => "true or false",
        "a sequence" => "a list",
        "u8" | "u16" | "u32" | "u64" | "usize" | "i32" | "i64" => "a whole number",
        "f32" | "f64" => "a number",
        other if other.starts_with("struct ") => "a map",
        other if other.starts_with("enum ") => "a text",
        _ => return described,
    };
    plain.into()
}

struct FieldDecoder<'v>(&'v Value);

struct Items<'v>(std::iter::Enumerate<std::slice::Iter<'v, Value>>);

struct Entries<'v> {
    rest: serde_json::map::Iter<'v>,
    /// The entry whose key has been read.
    current: Option<(&'v String, &'v Value)>,
    declared: &'static [&'static str],
}

impl<'v> Deserializer<'v> for FieldDecoder<'v> {
    type Error = Misfit;

    fn deserialize_any<V: Visitor<'v>>(self, visitor: V) -> Result<V::Value, Misfit> {
        match self.0 {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Number(number) => match (number.as_i64(), number.as_f64()) {
                (Some(whole), _) => visitor.visit_i64(whole),
                (None, float) => visitor.visit_f64(float.expect("each number fits a float")),
            },
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Array(items) => visitor.visit_seq(Items(items.iter().enumerate())),
            Value::Object(fields) => visitor.visit_map(Entries::new(fields, &[])),
        }
    }

    fn deserialize_option<V: Visitor<'v>>(self, visitor: V) -> Result<V::Value, Misfit> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'v>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Misfit> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'v>>(
        self,
        _: &'static str,
        declared: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Misfit> {
        match self.0 {
            Value::Object(fields) => visitor.visit_map(Entries::new(fields, declared)),
            // serde would take the items as the fields, in their order.
            Value::Array(_) => Err(de::Error::invalid_type(Unexpected::Seq, &visitor)),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'v>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Misfit> {
        match self.0 {
            Value::String(text) => visitor.visit_enum(BorrowedStrDeserializer::new(text)),
            Value::Object(fields) if fields.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(Entries::new(fields, variants)))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    serde::forward_to_deserialize_any! {
        <W: Visitor<'v>>
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct map identifier ignored_any
    }
}

impl<'v> SeqAccess<'v> for Items<'v> {
    type Error = Misfit;

    fn next_element_seed<S: DeserializeSeed<'v>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Misfit> {
        let Some((index, item)) = self.0.next() else { return Ok(None) };
        seed.deserialize(FieldDecoder(item))
            .map(Some)
            .map_err(|error| error.within(PathStep::Item(index)))
    }
}

impl<'v> Entries<'v> {
    fn new(fields: &'v serde_json::Map<String, Value>, declared: &'static [&'static str]) -> Self {
        Self { rest: fields.iter(), current: None, declared }
    }

    fn step(&self, key: &str) -> PathStep {
        let declared = self.declared.iter().find(|name| **name == key);
        declared.map_or_else(|| PathStep::Key(key.to_owned()), |name| PathStep::Field(name))
    }
}

impl<'v> MapAccess<'v> for Entries<'v> {
    type Error = Misfit;

    fn next_key_seed<S: DeserializeSeed<'v>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Misfit> {
        self.current = self.rest.next();
        let Some((key, _)) = self.current else { return Ok(None) };
        let decoded = seed.deserialize(BorrowedStrDeserializer::<Misfit>::new(key));
        decoded.map(Some).map_err(|error| error.within(self.step(key)))
    }

    fn next_value_seed<S: DeserializeSeed<'v>>(&mut self, seed: S) -> Result<S::Value, Misfit> {
        let (key, value) = self.current.take().expect("serde reads a key before its value");
        seed.deserialize(FieldDecoder(value)).map_err(|error| error.within(self.step(key)))
    }
}
