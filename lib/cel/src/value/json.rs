//! Converts between JSON and values (upstream: `UnstructuredToVal`).
use super::{List, Map, Text, Value};
use crate::error::Error;
use crate::meter::{Budget, Meter};
use crate::schema::{Form, Schema};
use crate::standard;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde_json::Value as Json;

/// The cost of a JSON object apart from its entries. Its first node takes 632 bytes.
const OBJECT_COST: usize = 10;

impl<'a> Value<'a> {
    /// Borrows `json`, in constant time. A number is an int if it was written as one.
    #[must_use]
    pub fn from_json(json: &'a Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => match number.as_i64() {
                Some(integer) => Self::Int(integer),
                None => Self::Double(number.as_f64().unwrap_or(f64::NAN)),
            },
            Json::String(text) => Self::String(Text::Borrowed(text)),
            Json::Array(items) => Self::List(List::Json(items, None)),
            Json::Object(fields) => Self::Map(Map::Json(fields, None)),
        }
    }

    /// Borrows `json`, with the types that `schema` gives it. Its parts are converted when read.
    ///
    /// # Errors
    /// If `json` is a string that does not have its format, or if `meter` is spent.
    pub fn with_schema(
        json: &'a Json,
        schema: Option<&'a dyn Schema>,
        meter: &mut Meter,
    ) -> Result<Self, Error> {
        match (json, schema) {
            (Json::Array(items), _) => Ok(Self::List(List::Json(items, schema))),
            (Json::Object(fields), _) => Ok(Self::Map(Map::Json(fields, schema))),
            (Json::Number(number), Some(schema)) if schema.form() == Form::Number => {
                Ok(Self::Double(number.as_f64().unwrap_or(f64::NAN)))
            }
            (Json::String(text), Some(schema)) => parse(text, schema, meter),
            _ => Ok(Self::from_json(json)),
        }
    }

    /// Copies the value, and charges its size. Bytes become base64, and times strings.
    ///
    /// # Errors
    /// If JSON cannot express a part of the value, or a limit is exceeded.
    pub fn to_json(&self, budget: &mut Budget<'_>) -> Result<Json, Error> {
        budget.measure(|meter| self.copy(meter))
    }

    pub(super) fn copy(&self, meter: &mut Meter) -> Result<Json, Error> {
        meter.allocate(1 + self.size_bytes() / 10)?;
        let unsupported = || Error::failed(format!("cannot convert {} to JSON", self.type_name()));
        Ok(match self {
            Self::Null | Self::Optional(None) => Json::Null,
            Self::Bool(value) => (*value).into(),
            Self::Int(number) => (*number).into(),
            Self::Uint(number) => (*number).into(),
            Self::Double(number) => {
                serde_json::Number::from_f64(*number).ok_or_else(unsupported)?.into()
            }
            Self::String(text) => (**text).into(),
            Self::Bytes(bytes) => STANDARD.encode(bytes).into(),
            Self::Duration(_) | Self::Timestamp(_) => standard::text(self, meter)?.into(),
            Self::Optional(Some(inner)) => inner.copy(meter)?,
            Self::List(list) => {
                let items = (0..list.len()).map(|at| list.get(at, meter)?.copy(meter));
                Json::Array(items.collect::<Result<_, _>>()?)
            }
            Self::Map(map) => {
                meter.allocate(OBJECT_COST)?;
                let mut fields = serde_json::Map::new();
                for (key, value) in map.entries() {
                    let Self::String(name) = key else { return Err(unsupported()) };
                    meter.allocate(1 + name.len() / 10)?;
                    fields.insert(name.to_string(), value.read(meter)?.copy(meter)?);
                }
                Json::Object(fields)
            }
            Self::Type(_) | Self::Opaque(_) => return Err(unsupported()),
        })
    }
}

fn parse<'a>(text: &'a str, schema: &dyn Schema, meter: &mut Meter) -> Result<Value<'a>, Error> {
    let convert = match schema.form() {
        Form::Duration => standard::duration,
        Form::Timestamp => standard::timestamp,
        Form::Bytes => {
            meter.allocate_bytes(text.len())?;
            let bytes = STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text));
            let invalid = |error| Error::failed(format!("Invalid byte formatted string: {error}"));
            return Ok(Value::Bytes(bytes.map_err(invalid)?.into()));
        }
        _ => return Ok(Value::String(Text::Borrowed(text))),
    };

    meter.charge(text.len() as u64 / 4)?;
    convert(&[Value::string(&schema.normalize(text).map_err(Error::failed)?)], meter)
}
