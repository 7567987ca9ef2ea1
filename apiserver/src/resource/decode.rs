//! Decodes request bodies from JSON, YAML or protobuf, and reports unknown and duplicate fields
//! (`fieldValidation`).
use crate::encoding::negotiation::{self, BodyFormat};
use crate::http::request::{Request, body_too_large};
use crate::limits::{PLAIN_BYTES_MAX, YAML_INLINE_BYTES_MAX};
use crate::request::options::FieldValidation;
use crate::resource::{ResourceRequest, metadata};
use api::codec::{json, protobuf, yaml};
use api::kind::Kind;
use api::schema::{self, structure};
use api::status::Status;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use hyper::header::CONTENT_TYPE;
use serde_json::Value;

/// A decoded body and the warnings for the client.
pub struct Decoded {
    pub value: Value,
    pub warnings: Vec<String>,
}

/// Decodes the body of a POST or PUT. The result has the `apiVersion` and `kind` of the URL.
///
/// # Errors
/// 415 for an unsupported media type. 400 for a malformed body or, under Strict, for unknown and
/// duplicate fields.
pub async fn object(
    request: &ResourceRequest,
    validation: FieldValidation,
) -> Result<Decoded, Status> {
    let format = negotiation::body_format(request.http.header(CONTENT_TYPE))?;
    let kind = request.kind.clone();
    let (value, field_errors) = decode_blocking(format, &request.http.body, move |bytes| {
        decode_object(&kind, format, bytes)
    })
    .await?;
    Ok(Decoded {
        value,
        warnings: apply_field_validation(&request.kind, validation, field_errors)?,
    })
}

/// Calls `read`, on a blocking thread if the body is large YAML: YAML costs a hundred times as much
/// as JSON.
///
/// # Errors
/// The error of `read`.
pub async fn decode_blocking<T: Send + 'static>(
    format: BodyFormat,
    body: &Bytes,
    read: impl FnOnce(&[u8]) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if format != BodyFormat::Yaml || body.len() <= YAML_INLINE_BYTES_MAX {
        return read(body);
    }
    let body = body.clone();
    let done = rt::blocking("yaml", move || read(&body)).await;
    done.unwrap_or_else(|_| {
        Err(Status::internal("decoding the request body was interrupted; retry"))
    })
}

/// Turns unknown and duplicate fields into warnings, an error or nothing, as `fieldValidation`
/// asks.
///
/// # Errors
/// 400 under Strict.
pub fn apply_field_validation(
    kind: &Kind,
    validation: FieldValidation,
    field_errors: Vec<String>,
) -> Result<Vec<String>, Status> {
    validate_fields(&kind.kind, &kind.version, validation, field_errors)
}

fn validate_fields(
    name: &str,
    version: &str,
    validation: FieldValidation,
    field_errors: Vec<String>,
) -> Result<Vec<String>, Status> {
    match validation {
        FieldValidation::Ignore => Ok(Vec::new()),
        FieldValidation::Warn => Ok(field_errors),
        FieldValidation::Strict if field_errors.is_empty() => Ok(field_errors),
        FieldValidation::Strict => {
            let detail = field_errors.join(", ");
            let message = format!(
                "{name} in version {version:?} cannot be handled as a {name}: strict decoding \
                 error: {detail}"
            );
            Err(Status::bad_request(message))
        }
    }
}

/// Decodes a body whose kind is not that of the URL: options, a Scale, a Binding. `name` is its
/// message in `schema::structure`. Returns `None` for an empty body.
///
/// # Errors
/// As `untyped`; 400 for a value of the wrong type or, under Strict, for unknown and duplicate
/// fields.
pub fn message(
    request: &Request,
    name: &str,
    validation: FieldValidation,
) -> Result<Option<Decoded>, Status> {
    let Some((mut value, duplicates)) = parse_small_object(request)? else { return Ok(None) };
    let mut field_errors = check_message_fields(name, &mut value)?;
    field_errors.extend(duplicates);
    let field_errors = json::in_document_order(&request.body, field_errors);
    let kind = name.rsplit('.').next().unwrap_or(name);
    Ok(Some(Decoded { value, warnings: validate_fields(kind, "v1", validation, field_errors)? }))
}

/// Decodes a small body without a schema. Returns `None` for an empty body.
///
/// # Errors
/// 413 if it is too large, 415 for an unsupported media type, 400 if it is malformed or not an
/// object.
pub fn untyped(request: &Request) -> Result<Option<Value>, Status> {
    Ok(parse_small_object(request)?.map(|(value, _)| value))
}

/// Limits a body that is not stored.
///
/// # Errors
/// 413.
pub fn check_small(request: &Request) -> Result<(), Status> {
    if request.body.len() > PLAIN_BYTES_MAX {
        return Err(body_too_large(PLAIN_BYTES_MAX));
    }
    Ok(())
}

fn parse_small_object(request: &Request) -> Result<Option<(Value, Vec<String>)>, Status> {
    if request.body.is_empty() {
        return Ok(None);
    }
    check_small(request)?;
    let (value, duplicates) =
        parse(negotiation::body_format(request.header(CONTENT_TYPE))?, &request.body)?;
    if !value.is_object() {
        return Err(Status::bad_request("the request body is not a JSON object"));
    }
    Ok(Some((value, duplicates)))
}

/// Parses a body without a schema.
///
/// # Errors
/// 400 if it is malformed.
pub fn value(format: BodyFormat, bytes: &[u8]) -> Result<Value, Status> {
    parse(format, bytes).map(|(value, _)| value)
}

/// Parses a body without a schema. Also returns its duplicate fields.
///
/// # Errors
/// 400 if it is malformed.
pub fn parse(format: BodyFormat, bytes: &[u8]) -> Result<(Value, Vec<String>), Status> {
    match format {
        BodyFormat::Json => json::parse(bytes).map(|parsed| (parsed.strict_errors(), parsed.value)),
        BodyFormat::Yaml => yaml::parse(bytes).map(|parsed| (parsed.strict_errors(), parsed.value)),
        BodyFormat::Protobuf => protobuf::parse(bytes).map(|value| (Vec::new(), value)),
    }
    .map(|(duplicates, value)| (value, duplicates))
}

/// Removes and returns the fields that the message `name` (`schema::structure`) does not have.
///
/// # Errors
/// 400 for a value of the wrong type.
pub fn check_message_fields(name: &str, value: &mut Value) -> Result<Vec<String>, Status> {
    let known = structure::message(name)
        .ok_or_else(|| Status::internal(format!("the schema has no message {name}")))?;
    let short = known.short();
    let wrong =
        |reason| format!("{short} in version \"v1\" cannot be handled as a {short}: {reason}");
    let unknown =
        schema::fields::check(known, value).map_err(|reason| Status::bad_request(wrong(reason)))?;
    Ok(unknown.into_iter().map(|path| format!("unknown field \"{path}\"")).collect())
}

/// Decodes an object of `kind`. Also returns its unknown and duplicate fields, in document order.
fn decode_object(
    kind: &Kind,
    format: BodyFormat,
    bytes: &[u8],
) -> Result<(Value, Vec<String>), Status> {
    let (mut value, duplicates) = parse(format, bytes).map_err(|mut status| {
        if status.code == 400 {
            status.message = unrecognized(kind, format, &status.message, bytes);
        }
        status
    })?;
    if let Some(found) = go_type_name(&value)
        && format == BodyFormat::Json
    {
        let reason = format!(
            "couldn't get version/kind; json parse error: json: cannot unmarshal {found} into Go \
             value of type struct \
             {{ APIVersion string \"json:\\\"apiVersion,omitempty\\\"\"; Kind string \
             \"json:\\\"kind,omitempty\\\"\" }}"
        );
        return Err(Status::bad_request(unrecognized(kind, format, &reason, bytes)));
    }
    metadata::check_type_meta(kind, &mut value)?;
    let mut field_errors = schema::check_fields(kind, &mut value)?;
    field_errors.extend(duplicates);
    if field_errors.len() > 1 {
        field_errors = json::in_document_order(bytes, field_errors);
    }
    Ok((value, field_errors))
}

/// How many bytes of a malformed body the error shows.
const EXCERPT_BYTES: usize = 30;

/// Kubernetes' message for a malformed body. It shows the first bytes, in hexadecimal unless they
/// start with `{`, and unless they may be a credential.
fn unrecognized(kind: &Kind, format: BodyFormat, reason: &str, bytes: &[u8]) -> String {
    let message =
        format!("the object provided is unrecognized (must be of type {}): {reason}", kind.kind);
    // YAML is a person's file, which may begin with anything, and its error names the line.
    if format == BodyFormat::Yaml || crate::encryption::applies_to(&kind.resource) {
        return message;
    }

    let head = &bytes[..bytes.len().min(EXCERPT_BYTES)];
    let mut excerpt = match head.first() {
        None => "<empty>".to_owned(),
        Some(b'{') => String::from_utf8_lossy(head).into_owned(),
        Some(_) => HEXLOWER.encode(head),
    };
    if bytes.len() > EXCERPT_BYTES {
        excerpt.push_str(" ...");
    }
    format!("{message} ({excerpt})")
}

/// Go's name for the type of a value. `None` for an object and for null, which counts as an empty
/// object.
pub(crate) fn go_type_name(value: &Value) -> Option<&'static str> {
    match value {
        Value::Null | Value::Object(_) => None,
        Value::Array(_) => Some("array"),
        Value::String(_) => Some("string"),
        Value::Number(_) => Some("number"),
        Value::Bool(_) => Some("bool"),
    }
}
