//! Decodes protobuf bodies to JSON, using the field table (`schema::structure`). `encode` does the
//! reverse.
//!
//! The envelope is `k8s\0` and a `runtime.Unknown` {1 typeMeta {1 apiVersion, 2 kind}, 2 raw}.
//! Messages are proto2. Kubernetes always writes non-pointer scalars, so a zero is dropped unless
//! the table marks it as significant.
use crate::codec::protobuf::envelope::{MAGIC, SCHEMA, is_marker, of_kind};
use crate::codec::protobuf::wire::{DecodeError, Payload, WireField, items};
use crate::format::base64;
use crate::quantity;
use crate::schema::structure::{Message, MessageField, Shape, Type, message};
use crate::status::Status;
use model::json::memory::{self, MAP_BYTES, VALUE_BYTES};
use model::limits::{DECODED_DOCUMENT_BYTES_MAX, PROTOBUF_DEPTH_MAX, PROTOBUF_VALUES_MAX};
use serde_json::{Map, Value};

pub mod encode;
pub(crate) mod envelope;
mod plan;
pub(crate) mod reverse_writer;
mod tree;
mod wire;

/// Decodes the object in a protobuf body, including apiVersion and kind.
///
/// # Errors
/// 400 if the envelope is missing, the kind is unknown or the message is malformed.
pub fn parse(bytes: &[u8]) -> Result<Value, Status> {
    let Unknown { api_version, kind, raw } = decode_envelope(bytes)?;
    let message = of_kind(&api_version, &kind).ok_or_else(|| {
        malformed(&format!("no kind {kind:?} is known in version {api_version:?}"))
    })?;
    let mut fields = decode_fields(message, raw)?;
    fields.insert("apiVersion".into(), api_version.into());
    fields.insert("kind".into(), kind.into());
    Ok(Value::Object(fields))
}

fn malformed(why: &str) -> Status {
    Status::bad_request(format!("the protobuf body cannot be read: {why}"))
}

fn decode_fields(message: &'static Message, raw: &[u8]) -> Result<Map<String, Value>, Status> {
    let mut decoder = Decoder { values: 0, decoded_bytes: 0 };
    decoder.message(message, raw, PROTOBUF_DEPTH_MAX).map_err(|error| malformed(error.text()))
}

/// A decoded `runtime.Unknown`.
struct Unknown<'a> {
    api_version: String,
    kind: String,
    raw: &'a [u8],
}

fn decode_envelope(bytes: &[u8]) -> Result<Unknown<'_>, Status> {
    let envelope =
        bytes.strip_prefix(MAGIC).ok_or_else(|| malformed("it does not begin with k8s"))?;
    let mut api_version = String::new();
    let mut kind = String::new();
    let mut raw = &[][..];
    for item in items(envelope) {
        match item.map_err(|error| malformed(error.text()))? {
            WireField { number: 1, payload: Payload::Bytes(inner) } => {
                for item in items(inner) {
                    match item.map_err(|error| malformed(error.text()))? {
                        WireField { number: 1, payload: Payload::Bytes(text) } => {
                            api_version = String::from_utf8_lossy(text).into_owned()
                        }
                        WireField { number: 2, payload: Payload::Bytes(text) } => {
                            kind = String::from_utf8_lossy(text).into_owned()
                        }
                        _ => {}
                    }
                }
            }
            WireField { number: 2, payload: Payload::Bytes(inner) } => raw = inner,
            _ => {}
        }
    }
    Ok(Unknown { api_version, kind, raw })
}

struct Decoder {
    /// The number of values decoded so far. It is limited, because a small body can expand to many
    /// values.
    values: usize,
    /// The estimated memory of those values, including JSON that is embedded in a field.
    decoded_bytes: usize,
}

impl Decoder {
    /// Counts memory that the result needs.
    fn count_memory(&mut self, bytes: usize) -> Result<(), DecodeError> {
        self.decoded_bytes += bytes;
        if self.decoded_bytes > DECODED_DOCUMENT_BYTES_MAX {
            return Err(DecodeError::Memory);
        }
        Ok(())
    }

    /// Decodes {1 raw}, which holds JSON text.
    fn any(&mut self, bytes: &[u8]) -> Result<Option<Value>, DecodeError> {
        let mut raw = &[][..];
        for item in items(bytes) {
            if let WireField { number: 1, payload: Payload::Bytes(inner) } = item? {
                raw = inner;
            }
        }
        if raw.is_empty() {
            return Ok(None);
        }
        self.count_memory(memory::estimate(raw))?;
        serde_json::from_slice(raw).map(Some).map_err(|_| DecodeError::Json)
    }

    fn message(
        &mut self,
        message: &'static Message,
        bytes: &[u8],
        left: usize,
    ) -> Result<Map<String, Value>, DecodeError> {
        let left = left.checked_sub(1).ok_or(DecodeError::Depth)?;
        let mut fields = Map::new();
        for item in items(bytes) {
            let WireField { number, payload } = item?;
            let Some(field) = message.fields.iter().find(|field| field.number == number) else {
                continue;
            };
            self.values += 1;
            if self.values > PROTOBUF_VALUES_MAX {
                return Err(DecodeError::TooMany);
            }
            match field.shape {
                Shape::One => self.one(field, payload, &mut fields, left)?,
                Shape::List => self.list(field, payload, &mut fields, left)?,
                Shape::Map => self.entry(field, payload, &mut fields, left)?,
            }
            self.count_memory(VALUE_BYTES)?;
        }
        if !fields.is_empty() {
            self.count_memory(MAP_BYTES - VALUE_BYTES)?;
        }
        Ok(fields)
    }

    fn one(
        &mut self,
        field: &'static MessageField,
        payload: Payload<'_>,
        fields: &mut Map<String, Value>,
        left: usize,
    ) -> Result<(), DecodeError> {
        if let (true, Some(inner), Payload::Bytes(bytes)) =
            (field.name.is_empty(), field.message(), payload)
        {
            fields.extend(self.message(inner, bytes, left)?);
            return Ok(());
        }
        let value = match self.value(field.kind, payload, left)? {
            Some(value) => value,
            None if is_marker(field) => Value::Object(Map::new()),
            None => return Ok(()),
        };
        if field.keeps_zero || !is_zero(field, &value) {
            fields.insert(field.name.into(), value);
        }
        Ok(())
    }

    fn list(
        &mut self,
        field: &'static MessageField,
        payload: Payload<'_>,
        fields: &mut Map<String, Value>,
        left: usize,
    ) -> Result<(), DecodeError> {
        let mut found = Vec::new();
        match (field.kind, payload) {
            // Repeated numbers may be packed.
            (Type::Int32 | Type::Int64 | Type::Bool, Payload::Bytes(packed)) => {
                for number in wire::varints(packed) {
                    self.values += 1;
                    self.count_memory(VALUE_BYTES)?;
                    found.extend(self.value(field.kind, Payload::Number(number?), left)?);
                }
                if self.values > PROTOBUF_VALUES_MAX {
                    return Err(DecodeError::TooMany);
                }
            }
            // Keep an empty item as null.
            (kind, payload) => found.push(self.value(kind, payload, left)?.unwrap_or_default()),
        }
        let list = fields.entry(field.name).or_insert_with(|| Value::Array(Vec::new()));
        if let Value::Array(list) = list {
            list.extend(found);
        }
        Ok(())
    }

    /// A map is a list of messages {1 key, 2 value}.
    fn entry(
        &mut self,
        field: &'static MessageField,
        payload: Payload<'_>,
        fields: &mut Map<String, Value>,
        left: usize,
    ) -> Result<(), DecodeError> {
        let Payload::Bytes(bytes) = payload else { return Err(DecodeError::Type) };
        let mut key = String::new();
        let mut value = None;
        for item in items(bytes) {
            match item? {
                WireField { number: 1, payload: Payload::Bytes(text) } => key = text_of(text)?,
                WireField { number: 2, payload } => {
                    value = self.value(field.kind, payload, left)?
                }
                _ => {}
            }
        }
        let value = match value {
            Some(value) => value,
            None => self.value(field.kind, Payload::Bytes(&[]), left)?.unwrap_or_default(),
        };
        if !fields.contains_key(field.name) {
            self.count_memory(MAP_BYTES)?;
        }
        let map = fields.entry(field.name).or_insert_with(|| Value::Object(Map::new()));
        if let Value::Object(map) = map {
            map.insert(key, value);
        }
        Ok(())
    }

    /// Decodes one value. Returns `None` for a value that means unset, such as a zero time.
    fn value(
        &mut self,
        kind: Type,
        payload: Payload<'_>,
        left: usize,
    ) -> Result<Option<Value>, DecodeError> {
        Ok(Some(match (kind, payload) {
            (Type::Bool, Payload::Number(number)) => Value::Bool(number != 0),
            // Negative numbers are written as 64 bits in two's complement.
            (Type::Int32 | Type::Int64, Payload::Number(number)) => {
                Value::from(number.cast_signed())
            }
            (Type::Double, Payload::Fixed(bits)) => Value::from(f64::from_bits(bits)),
            (Type::String | Type::Duration, Payload::Bytes(text)) => Value::String(text_of(text)?),
            (Type::Bytes, Payload::Bytes(bytes)) => Value::String(base64::encode(bytes)),
            (Type::Message(name), Payload::Bytes(bytes)) => {
                let inner = message(name).ok_or(DecodeError::Type)?;
                Value::Object(self.message(inner, bytes, left)?)
            }
            (Type::Quantity, Payload::Bytes(bytes)) => {
                let text = first_text(bytes)?;
                Value::String(quantity::canonical(&text).unwrap_or(if text.is_empty() {
                    "0".into()
                } else {
                    text
                }))
            }
            (Type::IntOrString, Payload::Bytes(bytes)) => int_or_string(bytes)?,
            (Type::Time, Payload::Bytes(bytes)) => return time(bytes, false),
            (Type::MicroTime, Payload::Bytes(bytes)) => return time(bytes, true),
            (Type::Any, Payload::Bytes(bytes)) => return self.any(bytes),
            (Type::Strings, Payload::Bytes(bytes)) => {
                let mut list = Vec::new();
                for item in items(bytes) {
                    if let WireField { number: 1, payload: Payload::Bytes(text) } = item? {
                        self.count_memory(VALUE_BYTES)?;
                        list.push(Value::String(text_of(text)?));
                    }
                }
                Value::Array(list)
            }
            (Type::SchemaOr(other), Payload::Bytes(bytes)) => self.schema_or(other, bytes, left)?,
            _ => return Err(DecodeError::Type),
        }))
    }

    /// JSONSchemaPropsOrArray {1 schema, 2 schemas}, OrBool {1 allows, 2 schema}, OrStringArray {1
    /// schema, 2 strings}.
    fn schema_or(&mut self, other: &str, bytes: &[u8], left: usize) -> Result<Value, DecodeError> {
        let schema = message(SCHEMA).ok_or(DecodeError::Type)?;
        let mut one = None;
        let mut list = Vec::new();
        let mut allows = false;
        for item in items(bytes) {
            match (other, item?) {
                ("bool", WireField { number: 1, payload: Payload::Number(flag) }) => {
                    allows = flag != 0
                }
                ("bool", WireField { number: 2, payload: Payload::Bytes(inner) })
                | (_, WireField { number: 1, payload: Payload::Bytes(inner) }) => {
                    one = Some(self.message(schema, inner, left)?)
                }
                ("array", WireField { number: 2, payload: Payload::Bytes(inner) }) => {
                    list.push(Value::Object(self.message(schema, inner, left)?));
                }
                ("strings", WireField { number: 2, payload: Payload::Bytes(text) }) => {
                    list.push(Value::String(text_of(text)?))
                }
                _ => {}
            }
        }
        Ok(match one {
            Some(schema) => Value::Object(schema),
            None if other == "bool" => Value::Bool(allows),
            None => Value::Array(list),
        })
    }
}

fn is_zero(field: &MessageField, value: &Value) -> bool {
    match value {
        // The value was sent as non-empty JSON text. For example, a schema's default may be 0.
        _ if field.kind == Type::Any => false,
        // `additionalProperties: false` differs from unset.
        Value::Bool(flag) => !flag && field.kind == Type::Bool,
        // A zero `targetPort` means unset. Every other IntOrString is a pointer, so its zero is
        // significant.
        Value::Number(number) => {
            number.as_f64() == Some(0.0)
                && (field.kind != Type::IntOrString || field.name == "targetPort")
        }
        Value::String(text) => text.is_empty() && field.kind != Type::IntOrString,
        _ => false,
    }
}

fn text_of(bytes: &[u8]) -> Result<String, DecodeError> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|_| DecodeError::Text)
}

fn first_text(bytes: &[u8]) -> Result<String, DecodeError> {
    let mut text = String::new();
    for item in items(bytes) {
        if let WireField { number: 1, payload: Payload::Bytes(inner) } = item? {
            text = text_of(inner)?;
        }
    }
    Ok(text)
}

fn int_or_string(bytes: &[u8]) -> Result<Value, DecodeError> {
    let mut is_text = false;
    let mut number = 0;
    let mut text = String::new();
    for item in items(bytes) {
        match item? {
            WireField { number: 1, payload: Payload::Number(kind) } => is_text = kind == 1,
            WireField { number: 2, payload: Payload::Number(value) } => {
                number = value.cast_signed()
            }
            WireField { number: 3, payload: Payload::Bytes(value) } => text = text_of(value)?,
            _ => {}
        }
    }
    Ok(if is_text { Value::String(text) } else { Value::from(number) })
}

/// Decodes {1 seconds, 2 nanos}. An empty message means unset.
fn time(bytes: &[u8], micro: bool) -> Result<Option<Value>, DecodeError> {
    let mut seconds = 0;
    let mut nanos = 0;
    for item in items(bytes) {
        match item? {
            WireField { number: 1, payload: Payload::Number(value) } => {
                seconds = value.cast_signed()
            }
            WireField { number: 2, payload: Payload::Number(value) } => nanos = value.cast_signed(),
            _ => {}
        }
    }
    if bytes.is_empty() {
        return Ok(None);
    }
    let stamp = jiff::Timestamp::from_second(seconds).map_err(|_| DecodeError::Time)?;
    let mut text = stamp.to_string();
    if micro {
        text = format!(
            "{}.{:06}Z",
            text.trim_end_matches('Z'),
            nanos.rem_euclid(1_000_000_000) / 1_000
        );
    }
    Ok(Some(Value::String(text)))
}

/// Decodes an envelope as the named message, so that tests can use messages that are not kinds.
#[cfg(test)]
fn read_as(name: &str, bytes: &[u8]) -> Result<Value, Status> {
    let message = message(name).ok_or_else(|| malformed("unknown"))?;
    decode_fields(message, decode_envelope(bytes)?.raw).map(Value::Object)
}

#[cfg(test)]
mod tests;
