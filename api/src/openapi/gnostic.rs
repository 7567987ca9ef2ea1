//! Encodes the OpenAPI v2 document as protobuf (gnostic's `OpenAPIv2.proto`), using tables of JSON
//! names and field numbers. Only the fields in Rutter's document are supported.
use crate::codec::protobuf::reverse_writer::ReverseWriter;
use serde_json::Value;

/// How a field is encoded.
#[derive(Clone, Copy)]
enum Encoding {
    Text,
    Flag,
    Int,
    Double,
    Texts,
    /// {2 yaml}: any value as text; JSON is YAML.
    Any,
    Anys,
    One(&'static [GnosticField]),
    /// The value inside a wrapper message {1}: `TypeItem`, `ItemsItem`.
    Wrapped(&'static Encoding),
    /// {`at`: repeated {1 name, 2 value}}.
    Named(u32, &'static Encoding),
    /// {1 schema} or {2 boolean}.
    SchemaOrFlag,
    /// Nested `oneof` cases, by field number, outermost first.
    Case(&'static [u32], &'static Encoding),
    Parameters,
}

struct GnosticField {
    name: &'static str,
    number: u32,
    rule: Encoding,
}

const fn gnostic_field(name: &'static str, number: u32, rule: Encoding) -> GnosticField {
    GnosticField { name, number, rule }
}

/// Marks the field for vendor extensions (`x-...`), each encoded as {1 name, 2 Any}.
const VENDOR: &str = "x-";

static DOCUMENT: [GnosticField; 4] = [
    gnostic_field("swagger", 1, Encoding::Text),
    gnostic_field("info", 2, Encoding::One(&INFO)),
    gnostic_field("paths", 8, Encoding::Named(2, &Encoding::One(&PATH))),
    gnostic_field("definitions", 9, Encoding::Named(1, &Encoding::One(&SCHEMA))),
];
static INFO: [GnosticField; 2] =
    [gnostic_field("title", 1, Encoding::Text), gnostic_field("version", 2, Encoding::Text)];
static PATH: [GnosticField; 6] = [
    gnostic_field("get", 2, Encoding::One(&OPERATION)),
    gnostic_field("put", 3, Encoding::One(&OPERATION)),
    gnostic_field("post", 4, Encoding::One(&OPERATION)),
    gnostic_field("delete", 5, Encoding::One(&OPERATION)),
    gnostic_field("patch", 8, Encoding::One(&OPERATION)),
    gnostic_field("parameters", 9, Encoding::Parameters),
];
static OPERATION: [GnosticField; 9] = [
    gnostic_field("tags", 1, Encoding::Texts),
    gnostic_field("description", 3, Encoding::Text),
    gnostic_field("operationId", 5, Encoding::Text),
    gnostic_field("produces", 6, Encoding::Texts),
    gnostic_field("consumes", 7, Encoding::Texts),
    gnostic_field("parameters", 8, Encoding::Parameters),
    gnostic_field(
        "responses",
        9,
        Encoding::Named(1, &Encoding::Case(&[1], &Encoding::One(&RESPONSE))),
    ),
    gnostic_field("schemes", 10, Encoding::Texts),
    gnostic_field(VENDOR, 13, Encoding::Any),
];
static RESPONSE: [GnosticField; 2] = [
    gnostic_field("description", 1, Encoding::Text),
    gnostic_field("schema", 2, Encoding::Case(&[1], &Encoding::One(&SCHEMA))),
];
static BODY: [GnosticField; 5] = [
    gnostic_field("description", 1, Encoding::Text),
    gnostic_field("name", 2, Encoding::Text),
    gnostic_field("in", 3, Encoding::Text),
    gnostic_field("required", 4, Encoding::Flag),
    gnostic_field("schema", 5, Encoding::One(&SCHEMA)),
];
static QUERY: [GnosticField; 6] = [
    gnostic_field("required", 1, Encoding::Flag),
    gnostic_field("in", 2, Encoding::Text),
    gnostic_field("description", 3, Encoding::Text),
    gnostic_field("name", 4, Encoding::Text),
    gnostic_field("type", 6, Encoding::Text),
    gnostic_field("uniqueItems", 20, Encoding::Flag),
];
static PATH_PARAMETER: [GnosticField; 6] = [
    gnostic_field("required", 1, Encoding::Flag),
    gnostic_field("in", 2, Encoding::Text),
    gnostic_field("description", 3, Encoding::Text),
    gnostic_field("name", 4, Encoding::Text),
    gnostic_field("type", 5, Encoding::Text),
    gnostic_field("uniqueItems", 19, Encoding::Flag),
];
static SCHEMA: [GnosticField; 25] = [
    gnostic_field("$ref", 1, Encoding::Text),
    gnostic_field("format", 2, Encoding::Text),
    gnostic_field("title", 3, Encoding::Text),
    gnostic_field("description", 4, Encoding::Text),
    gnostic_field("default", 5, Encoding::Any),
    gnostic_field("multipleOf", 6, Encoding::Double),
    gnostic_field("maximum", 7, Encoding::Double),
    gnostic_field("exclusiveMaximum", 8, Encoding::Flag),
    gnostic_field("minimum", 9, Encoding::Double),
    gnostic_field("exclusiveMinimum", 10, Encoding::Flag),
    gnostic_field("maxLength", 11, Encoding::Int),
    gnostic_field("minLength", 12, Encoding::Int),
    gnostic_field("pattern", 13, Encoding::Text),
    gnostic_field("maxItems", 14, Encoding::Int),
    gnostic_field("minItems", 15, Encoding::Int),
    gnostic_field("uniqueItems", 16, Encoding::Flag),
    gnostic_field("maxProperties", 17, Encoding::Int),
    gnostic_field("minProperties", 18, Encoding::Int),
    gnostic_field("required", 19, Encoding::Texts),
    gnostic_field("enum", 20, Encoding::Anys),
    gnostic_field("additionalProperties", 21, Encoding::SchemaOrFlag),
    gnostic_field("type", 22, Encoding::Wrapped(&Encoding::Text)),
    gnostic_field("items", 23, Encoding::Wrapped(&Encoding::One(&SCHEMA))),
    gnostic_field("properties", 25, Encoding::Named(1, &Encoding::One(&SCHEMA))),
    gnostic_field(VENDOR, 31, Encoding::Any),
];

/// Encodes the v2 document.
pub(super) fn encode(document: &Value) -> Vec<u8> {
    let mut out = ReverseWriter::new(1 << 20);
    message(&mut out, &DOCUMENT, document);
    out.take()
}

fn message(out: &mut ReverseWriter, fields: &'static [GnosticField], value: &Value) {
    for gnostic_field in fields.iter().rev() {
        if gnostic_field.name == VENDOR {
            let known = value.as_object().into_iter().flatten().rev();
            for (name, value) in known.filter(|(name, _)| name.starts_with(VENDOR)) {
                let mark = out.written();
                write(out, 2, &gnostic_field.rule, value);
                out.text(1, name.as_bytes());
                out.close(gnostic_field.number, mark);
            }
        } else if let Some(value) = value.get(gnostic_field.name) {
            write(out, gnostic_field.number, &gnostic_field.rule, value);
        }
    }
}

fn write(out: &mut ReverseWriter, number: u32, rule: &Encoding, value: &Value) {
    let mark = out.written();
    match rule {
        Encoding::Text => return out.text(number, value.as_str().unwrap_or_default().as_bytes()),
        Encoding::Flag => return out.number(number, u64::from(value == &Value::Bool(true))),
        Encoding::Int => {
            return out.number(number, value.as_i64().unwrap_or_default().cast_unsigned());
        }
        Encoding::Double => return out.double(number, value.as_f64().unwrap_or_default()),
        Encoding::Any => out.text(2, value.to_string().as_bytes()),
        Encoding::One(fields) => message(out, fields, value),
        Encoding::Wrapped(inner) => write(out, 1, inner, value),
        Encoding::Case(path, inner) => case(out, path, inner, value),
        Encoding::SchemaOrFlag if value.is_boolean() => write(out, 2, &Encoding::Flag, value),
        Encoding::SchemaOrFlag => message_in(out, 1, &SCHEMA, value),
        Encoding::Named(at, inner) => {
            for (name, value) in value.as_object().into_iter().flatten().rev() {
                let mark = out.written();
                write(out, 2, inner, value);
                out.text(1, name.as_bytes());
                out.close(*at, mark);
            }
        }
        Encoding::Texts => {
            return items(value).for_each(|item| write(out, number, &Encoding::Text, item));
        }
        Encoding::Anys => {
            return items(value).for_each(|item| write(out, number, &Encoding::Any, item));
        }
        Encoding::Parameters => return items(value).for_each(|item| parameter(out, number, item)),
    }
    out.close(number, mark);
}

/// Iterates in reverse, because the output is written from back to front.
fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten().rev()
}

fn message_in(
    out: &mut ReverseWriter,
    number: u32,
    fields: &'static [GnosticField],
    value: &Value,
) {
    let mark = out.written();
    message(out, fields, value);
    out.close(number, mark);
}

fn case(out: &mut ReverseWriter, path: &[u32], rule: &Encoding, value: &Value) {
    match path {
        [] => {}
        [last] => write(out, *last, rule, value),
        [first, rest @ ..] => {
            let mark = out.written();
            case(out, rest, rule, value);
            out.close(*first, mark);
        }
    }
}

/// ParametersItem {1 Parameter {1 body | 2 NonBody {3 query | 4 path}}}.
fn parameter(out: &mut ReverseWriter, number: u32, value: &Value) {
    let mark = out.written();
    match value["in"].as_str() {
        Some("body") => case(out, &[1, 1], &Encoding::One(&BODY), value),
        Some("path") => case(out, &[1, 2, 4], &Encoding::One(&PATH_PARAMETER), value),
        _ => case(out, &[1, 2, 3], &Encoding::One(&QUERY), value),
    }
    out.close(number, mark);
}
