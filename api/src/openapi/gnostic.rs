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

const fn member(name: &'static str, number: u32, rule: Encoding) -> GnosticField {
    GnosticField { name, number, rule }
}

/// Marks the field for vendor extensions (`x-...`), each encoded as {1 name, 2 Any}.
const VENDOR: &str = "x-";

static DOCUMENT: [GnosticField; 4] = [
    member("swagger", 1, Encoding::Text),
    member("info", 2, Encoding::One(&INFO)),
    member("paths", 8, Encoding::Named(2, &Encoding::One(&PATH))),
    member("definitions", 9, Encoding::Named(1, &Encoding::One(&SCHEMA))),
];
static INFO: [GnosticField; 2] =
    [member("title", 1, Encoding::Text), member("version", 2, Encoding::Text)];
static PATH: [GnosticField; 6] = [
    member("get", 2, Encoding::One(&OPERATION)),
    member("put", 3, Encoding::One(&OPERATION)),
    member("post", 4, Encoding::One(&OPERATION)),
    member("delete", 5, Encoding::One(&OPERATION)),
    member("patch", 8, Encoding::One(&OPERATION)),
    member("parameters", 9, Encoding::Parameters),
];
static OPERATION: [GnosticField; 9] = [
    member("tags", 1, Encoding::Texts),
    member("description", 3, Encoding::Text),
    member("operationId", 5, Encoding::Text),
    member("produces", 6, Encoding::Texts),
    member("consumes", 7, Encoding::Texts),
    member("parameters", 8, Encoding::Parameters),
    member("responses", 9, Encoding::Named(1, &Encoding::Case(&[1], &Encoding::One(&RESPONSE)))),
    member("schemes", 10, Encoding::Texts),
    member(VENDOR, 13, Encoding::Any),
];
static RESPONSE: [GnosticField; 2] = [
    member("description", 1, Encoding::Text),
    member("schema", 2, Encoding::Case(&[1], &Encoding::One(&SCHEMA))),
];
static BODY: [GnosticField; 5] = [
    member("description", 1, Encoding::Text),
    member("name", 2, Encoding::Text),
    member("in", 3, Encoding::Text),
    member("required", 4, Encoding::Flag),
    member("schema", 5, Encoding::One(&SCHEMA)),
];
static QUERY: [GnosticField; 6] = [
    member("required", 1, Encoding::Flag),
    member("in", 2, Encoding::Text),
    member("description", 3, Encoding::Text),
    member("name", 4, Encoding::Text),
    member("type", 6, Encoding::Text),
    member("uniqueItems", 20, Encoding::Flag),
];
static PATH_PARAMETER: [GnosticField; 6] = [
    member("required", 1, Encoding::Flag),
    member("in", 2, Encoding::Text),
    member("description", 3, Encoding::Text),
    member("name", 4, Encoding::Text),
    member("type", 5, Encoding::Text),
    member("uniqueItems", 19, Encoding::Flag),
];
static SCHEMA: [GnosticField; 25] = [
    member("$ref", 1, Encoding::Text),
    member("format", 2, Encoding::Text),
    member("title", 3, Encoding::Text),
    member("description", 4, Encoding::Text),
    member("default", 5, Encoding::Any),
    member("multipleOf", 6, Encoding::Double),
    member("maximum", 7, Encoding::Double),
    member("exclusiveMaximum", 8, Encoding::Flag),
    member("minimum", 9, Encoding::Double),
    member("exclusiveMinimum", 10, Encoding::Flag),
    member("maxLength", 11, Encoding::Int),
    member("minLength", 12, Encoding::Int),
    member("pattern", 13, Encoding::Text),
    member("maxItems", 14, Encoding::Int),
    member("minItems", 15, Encoding::Int),
    member("uniqueItems", 16, Encoding::Flag),
    member("maxProperties", 17, Encoding::Int),
    member("minProperties", 18, Encoding::Int),
    member("required", 19, Encoding::Texts),
    member("enum", 20, Encoding::Anys),
    member("additionalProperties", 21, Encoding::SchemaOrFlag),
    member("type", 22, Encoding::Wrapped(&Encoding::Text)),
    member("items", 23, Encoding::Wrapped(&Encoding::One(&SCHEMA))),
    member("properties", 25, Encoding::Named(1, &Encoding::One(&SCHEMA))),
    member(VENDOR, 31, Encoding::Any),
];

/// Encodes the v2 document.
pub(super) fn encode(document: &Value) -> Vec<u8> {
    let mut out = ReverseWriter::new(1 << 20);
    message(&mut out, &DOCUMENT, document);
    out.take()
}

fn message(out: &mut ReverseWriter, members: &'static [GnosticField], value: &Value) {
    for member in members.iter().rev() {
        if member.name == VENDOR {
            let known = value.as_object().into_iter().flatten().rev();
            for (name, value) in known.filter(|(name, _)| name.starts_with(VENDOR)) {
                let mark = out.written();
                write(out, 2, &member.rule, value);
                out.text(1, name.as_bytes());
                out.close(member.number, mark);
            }
        } else if let Some(value) = value.get(member.name) {
            write(out, member.number, &member.rule, value);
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
        Encoding::One(members) => message(out, members, value),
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
    members: &'static [GnosticField],
    value: &Value,
) {
    let mark = out.written();
    message(out, members, value);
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
