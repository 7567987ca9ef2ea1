//! Decodes chosen parts of canonical JSON, and skips the others, in one pass.
use crate::object::raw::{take_name, take_value};
use serde_json::{Map, Value};

/// A position before a value. Each method consumes that value, and returns `None` if it is not the
/// canonical JSON that the method expects.
pub struct JsonCursor<'a> {
    rest: &'a [u8],
}

impl<'a> JsonCursor<'a> {
    /// Starts before the value `json`.
    #[must_use]
    pub fn new(json: &'a [u8]) -> Self {
        Self { rest: json }
    }

    /// Returns the JSON of the value.
    pub fn skip(&mut self) -> Option<&'a [u8]> {
        take_value(&mut self.rest)
    }

    /// Decodes the whole value.
    pub fn decode(&mut self) -> Option<Value> {
        crate::json::value(self.skip()?)
    }

    /// Skips a field of `object`, so that the result lacks it.
    pub fn omit(&mut self) -> Option<Value> {
        self.skip().map(|_| Value::Null)
    }

    /// Builds an object from the results of `field`, which gets each name and must consume the
    /// field's value. A result of null is left out. Names that have escapes are not supported.
    pub fn object(
        &mut self,
        mut field: impl FnMut(&str, &mut Self) -> Option<Value>,
    ) -> Option<Value> {
        self.rest = self.rest.strip_prefix(b"{")?;
        let mut fields = Map::new();
        while let Some(name) = take_name(&mut self.rest) {
            let name = str::from_utf8(name).ok().filter(|name| !name.contains('\\'))?;
            let value = field(name, self)?;
            if !value.is_null() {
                fields.insert(name.to_owned(), value);
            }
        }
        self.rest = self.rest.strip_prefix(b"}")?;
        Some(Value::Object(fields))
    }

    /// Builds a list from the results of `item`, which must consume one item.
    pub fn list(&mut self, mut item: impl FnMut(&mut Self) -> Option<Value>) -> Option<Value> {
        self.rest = self.rest.strip_prefix(b"[")?;
        let mut items = Vec::new();
        while !self.rest.starts_with(b"]") {
            self.rest = self.rest.strip_prefix(b",").unwrap_or(self.rest);
            items.push(item(self)?);
        }
        self.rest = &self.rest[1..];
        Some(Value::Array(items))
    }

    /// Returns the result of `read`, and the JSON that it has consumed.
    pub fn with_json(
        &mut self,
        read: impl FnOnce(&mut Self) -> Option<Value>,
    ) -> Option<(Value, &'a [u8])> {
        let before = self.rest;
        let value = read(self)?;
        Some((value, &before[..before.len() - self.rest.len()]))
    }
}
