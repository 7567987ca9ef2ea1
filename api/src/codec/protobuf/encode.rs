//! Encodes JSON objects, lists and watch events as protobuf, like Kubernetes' generated code
//! (proto2, fields sorted by number, maps by key). Fields missing from the JSON are not written.
//!
//! A response is `k8s\0` and a `runtime.Unknown`. A watch frame is a length (4 bytes, big endian)
//! and a bare `meta/v1` WatchEvent, whose object has its own envelope.
use crate::codec::protobuf::envelope::{MAGIC, of_kind};
use crate::codec::protobuf::plan::{FieldPlan, FieldType, Plans, plans};
use crate::codec::protobuf::reverse_writer::ReverseWriter;
use crate::codec::protobuf::tree::{FieldValue, MessageFields, read};
use crate::format::base64;
use crate::schema::structure::Shape;
use crate::status::Status;

/// Encodes objects of one message type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Encoder {
    message: u16,
}

impl Encoder {
    /// Returns the encoder of the named message, or `None` if it is unknown.
    #[must_use]
    pub fn of(message: &str) -> Option<Self> {
        plans().find(message).map(|message| Self { message })
    }

    /// Returns the encoder of a kind, including kinds that are not stored: Scale, Status, reviews.
    #[must_use]
    pub fn of_kind(api_version: &str, kind: &str) -> Option<Self> {
        Self::of(of_kind(api_version, kind)?.name)
    }

    /// Returns the encoder of `PartialObjectMetadata`, which writes only the metadata of any
    /// object.
    #[must_use]
    pub fn metadata() -> Self {
        Self { message: Plans::metadata() }
    }

    /// Encodes `json` in an envelope with this version and kind.
    ///
    /// # Errors
    /// 500 if `json` is not a JSON object.
    pub fn object(self, api_version: &str, kind: &str, json: &[u8]) -> Result<Vec<u8>, Status> {
        let mut fields = read(json, self.message).map_err(encoding_error)?;
        let mut out = ReverseWriter::new(json.len() + ENVELOPE_BYTES);
        out.put(NO_CONTENT_TYPE);
        let start = out.written();
        message(&mut out, self.message, &mut fields);
        out.close(2, start);
        envelope(&mut out, api_version, kind);
        Ok(out.take())
    }

    /// Encodes `json` as one item of a list.
    ///
    /// # Errors
    /// 500 if `json` is not a JSON object.
    pub fn item(self, json: &[u8]) -> Result<Vec<u8>, Status> {
        let mut out = ReverseWriter::new(json.len());
        message(&mut out, self.message, &mut read(json, self.message).map_err(encoding_error)?);
        out.close(2, 0);
        Ok(out.take())
    }
}

/// The bytes before and after the items of a list, which have `length` bytes. `meta` is the JSON of
/// its ListMeta.
///
/// # Errors
/// 500 if `meta` is not a JSON object.
pub fn around_items(
    api_version: &str,
    kind: &str,
    meta: &[u8],
    length: usize,
) -> Result<(Vec<u8>, &'static [u8]), Status> {
    let mut out = ReverseWriter::new(ENVELOPE_BYTES);
    let list_meta = plans().list_meta;
    message(&mut out, list_meta, &mut read(meta, list_meta).map_err(encoding_error)?);
    out.close(1, 0);
    out.head(2, out.written() + length);
    envelope(&mut out, api_version, kind);
    Ok((out.take(), NO_CONTENT_TYPE))
}

/// Appends a watch frame with the event type and the object in `envelope`.
pub fn event(buffer: &mut Vec<u8>, what: &str, envelope: &[u8]) {
    frame(buffer, what, ReverseWriter::new(EVENT_BYTES), [envelope, &[]]);
}

/// Like `event` for a result of `Encoder::item`, which has the field number of `Unknown.raw`.
pub fn item_event(
    buffer: &mut Vec<u8>,
    what: &str,
    (api_version, kind): (&str, &str),
    item: &[u8],
) {
    let mut head = ReverseWriter::new(EVENT_BYTES + ENVELOPE_BYTES);
    envelope(&mut head, api_version, kind);
    frame(buffer, what, head, [item, NO_CONTENT_TYPE]);
}

/// The envelope is what `head` has, followed by `rest`. Only the headers are written backwards.
fn frame(buffer: &mut Vec<u8>, what: &str, mut head: ReverseWriter, rest: [&[u8]; 2]) {
    let rest_bytes = rest[0].len() + rest[1].len();
    head.head(1, head.written() + rest_bytes);
    head.head(2, head.written() + rest_bytes);
    head.text(1, what.as_bytes());
    let length = u32::try_from(head.written() + rest_bytes).unwrap_or(u32::MAX);
    for part in [&length.to_be_bytes(), &*head.take(), rest[0], rest[1]] {
        buffer.extend_from_slice(part);
    }
}

/// The approximate overhead of an envelope.
const ENVELOPE_BYTES: usize = 128;
/// The approximate overhead of a watch event.
const EVENT_BYTES: usize = 32;
/// Unknown's contentEncoding and contentType, both empty.
const NO_CONTENT_TYPE: &[u8] = &[0x1a, 0, 0x22, 0];

fn encoding_error(error: serde_json::Error) -> Status {
    Status::internal(format!("cannot encode the object as protobuf: {error}"))
}

fn envelope(out: &mut ReverseWriter, api_version: &str, kind: &str) {
    let mark = out.written();
    out.text(2, kind.as_bytes());
    out.text(1, api_version.as_bytes());
    out.close(1, mark);
    out.put(MAGIC);
}

fn message(out: &mut ReverseWriter, number: u16, fields: &mut MessageFields<'_>) {
    let plan = plans().get(number);
    fields.sort_by_key(|(at, _)| *at);
    for (at, node) in fields.iter_mut().rev() {
        field(out, plan.steps[usize::from(*at)], node);
    }
}

fn field(out: &mut ReverseWriter, step: FieldPlan, node: &mut FieldValue<'_>) {
    match (step.shape, node) {
        (Shape::List, FieldValue::List(items)) => {
            items.iter_mut().rev().for_each(|item| write_value(out, step.number, step.kind, item))
        }
        (Shape::Map, FieldValue::Map(entries)) => {
            entries.sort_by(|(a, _), (b, _)| a.cmp(b));
            for (key, value) in entries.iter_mut().rev() {
                let mark = out.written();
                write_value(out, 2, step.kind, value);
                out.text(1, key.as_bytes());
                out.close(step.number, mark);
            }
        }
        // Null is omitted, except as a list item.
        (Shape::One, FieldValue::Raw("null")) => {}
        (Shape::One, node) => write_value(out, step.number, step.kind, node),
        _ => {}
    }
}

fn write_value(out: &mut ReverseWriter, number: u32, kind: FieldType, node: &mut FieldValue<'_>) {
    let mark = out.written();
    match (kind, node) {
        (FieldType::Bool, FieldValue::Bool(flag)) => return out.number(number, u64::from(*flag)),
        (FieldType::Int, FieldValue::Int(value)) => {
            return out.number(number, value.cast_unsigned());
        }
        (FieldType::Double, FieldValue::Double(value)) => return out.double(number, *value),
        (FieldType::Text, FieldValue::Text(text)) => return out.text(number, text.as_bytes()),
        (FieldType::Bytes, FieldValue::Text(text)) => {
            return out.text(number, &base64::decode(text).unwrap_or_default());
        }
        (FieldType::Message(inner), FieldValue::Message(fields)) => message(out, inner, fields),
        (FieldType::Quantity, FieldValue::Text(text)) => out.text(1, text.as_bytes()),
        (FieldType::IntOrString, FieldValue::Int(value)) => int_or_string(out, 0, *value, ""),
        (FieldType::IntOrString, FieldValue::Text(text)) => int_or_string(out, 1, 0, text),
        (FieldType::Time, FieldValue::Text(text)) => time(out, text),
        (FieldType::Any, FieldValue::Raw("null")) => {}
        (FieldType::Any, FieldValue::Raw(text)) => out.text(1, text.as_bytes()),
        (FieldType::Strings, FieldValue::List(items)) => texts(out, 1, items),
        (FieldType::SchemaOrBool, FieldValue::Bool(flag)) => out.number(1, u64::from(*flag)),
        (FieldType::SchemaOrBool, FieldValue::Message(fields)) => {
            schema(out, 2, fields);
            out.number(1, 1);
        }
        (FieldType::SchemaOrArray | FieldType::SchemaOrStrings, FieldValue::Message(fields)) => {
            schema(out, 1, fields)
        }
        (FieldType::SchemaOrStrings, FieldValue::List(items)) => texts(out, 2, items),
        (FieldType::SchemaOrArray, FieldValue::List(items)) => {
            items
                .iter_mut()
                .rev()
                .for_each(|item| write_value(out, 2, FieldType::Message(plans().schema), item));
        }
        _ => return,
    }
    out.close(number, mark);
}

fn schema(out: &mut ReverseWriter, number: u32, fields: &mut MessageFields<'_>) {
    let mark = out.written();
    message(out, plans().schema, fields);
    out.close(number, mark);
}

fn texts(out: &mut ReverseWriter, number: u32, items: &mut [FieldValue<'_>]) {
    items.iter_mut().rev().for_each(|item| write_value(out, number, FieldType::Text, item));
}

/// Kubernetes always writes all three fields.
fn int_or_string(out: &mut ReverseWriter, which: u64, number: i64, text: &str) {
    out.text(3, text.as_bytes());
    out.number(2, number.cast_unsigned());
    out.number(1, which);
}

/// Writes both of {1 seconds, 2 nanos}, or nothing if the time is invalid.
fn time(out: &mut ReverseWriter, text: &str) {
    let Ok(stamp) = text.parse::<jiff::Timestamp>() else { return };
    let nanos = i64::from(stamp.subsec_nanosecond());
    out.number(2, nanos.rem_euclid(NANOS).cast_unsigned());
    out.number(1, (stamp.as_second() - i64::from(nanos < 0)).cast_unsigned());
}

const NANOS: i64 = 1_000_000_000;

#[cfg(test)]
mod tests;
