//! Reads, checks and applies the four patch types: JSON patch, merge patch, strategic merge patch
//! and apply.
use crate::encoding::negotiation::{BodyFormat, PatchType, media};
use crate::request::options::{FieldValidation, WriteOptions, invalid, write_options};
use crate::resource::{ResourceRequest, decode, metadata};
use api::codec::json;
use api::format::go;
use api::kind::Kind;
use api::schema::{self, structure};
use api::server_side_apply::schema_path::SchemaPath;
use api::status::{Cause, CauseReason, Reason, Status};
use hyper::header::CONTENT_TYPE;
use model::object::Object;
use serde_json::Value;

/// The patch types that custom kinds accept.
const CUSTOM_KIND_TYPES: &str =
    "application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml";

/// The parts of the stored object that the change of an update reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reads {
    WholeObject,
    StatusAndMetadata,
}

/// The body and the options of a PATCH.
pub struct PatchRequest {
    pub patch_type: PatchType,
    pub document: Value,
    pub options: WriteOptions,
    /// The duplicate fields of `document`.
    duplicates: Vec<String>,
}

impl PatchRequest {
    /// Whether the patch names a `resourceVersion`.
    #[must_use]
    pub fn is_conditional(&self) -> bool {
        match self.document.as_array() {
            Some(operations) => {
                operations.iter().any(|operation| operation["path"] == "/metadata/resourceVersion")
            }
            None => metadata::has_resource_version(&self.document),
        }
    }

    /// Returns the parts of the stored object that the patch needs. A JSON patch is a list, and its
    /// operations may read any field.
    pub(super) fn reads(&self) -> Reads {
        let is_part = |name: &String| matches!(name.as_str(), "metadata" | "status");
        match self.document.as_object() {
            Some(fields) if fields.keys().all(is_part) => Reads::StatusAndMetadata,
            _ => Reads::WholeObject,
        }
    }

    /// Patches `old`, the decoded form of `current`, and checks that the result is still the same
    /// object and fits the schema. Also returns the warnings about unknown and duplicate fields.
    pub(super) fn patch_object(
        &self,
        request: &ResourceRequest,
        current: &Object,
        old: &Value,
    ) -> Result<(Value, Vec<String>), Status> {
        let mut new = apply(&request.kind, self.patch_type, old, &self.document)?;
        metadata::check_type_meta(&request.kind, &mut new)?;
        metadata::set_namespace(request, &mut new)?;
        metadata::check_name(request, &new)?;
        metadata::check_uid_unchanged(request, current, &new)?;
        let unknown = schema::read_patched_fields(&request.kind, old, &mut new)
            .map_err(|error| self.invalid_result(request, current, &error))?;
        let mut field_errors = self.duplicates.clone();
        field_errors.extend(unknown.into_iter().map(|path| format!("unknown field \"{path}\"")));
        Ok((
            new,
            decode::apply_field_validation(&request.kind, self.options.validation, field_errors)?,
        ))
    }

    /// Returns the 422 for a patch whose result is not an object of its kind. It patches `current`
    /// again, because the message quotes the whole object, of which the caller may have only an
    /// excerpt.
    fn invalid_result(&self, request: &ResourceRequest, current: &Object, reason: &str) -> Status {
        let shown = if self.patch_type == PatchType::Strategic {
            go::format_value(&self.document)
        } else {
            let old = crate::resource::object::value(request, current);
            match apply(&request.kind, self.patch_type, &old, &self.document) {
                Ok(patched) => patched.to_string(),
                Err(status) => return status,
            }
        };
        let message = format!("Invalid value: {}: {reason}", go::quoted(&shown));
        let mut status =
            Status::new(422, Reason::Invalid, format!(" \"\" is invalid: patch: {message}"))
                .detailed();
        status.causes =
            vec![Cause { reason: CauseReason::FieldValueInvalid, message, field: "patch".into() }];
        status
    }

    /// Checks the configuration of a server-side apply and completes its name and namespace.
    /// Returns warnings about duplicate keys, and about the fields that a lenient apply drops.
    pub(super) fn check_configuration(
        &mut self,
        request: &ResourceRequest,
    ) -> Result<Vec<String>, Status> {
        let configuration = &mut self.document;
        let version = configuration["apiVersion"].as_str().unwrap_or_default();
        let expected = request.kind.api_version();
        if version != expected {
            let message = "Incorrect version specified in apply patch. Specified patch version: ";
            return Err(Status::bad_request(format!("{message}{version}, expected: {expected}")));
        }
        metadata::check_type_meta(&request.kind, configuration)?;
        metadata::set_namespace(request, configuration)?;
        let meta = metadata::fields_mut(&request.kind, configuration)?;
        if meta.get("managedFields").is_some_and(|fields| !fields.is_null()) {
            return Err(Status::bad_request("metadata.managedFields must be nil"));
        }
        meta.entry("name").or_insert_with(|| request.target.name.as_str().into());
        metadata::check_name(request, configuration)?;
        // The check normalizes its argument, but the applier also owns its zeros and nulls.
        let mut normalized = configuration.clone();
        let unknown = schema::unknown_fields(&request.kind, &mut normalized)?;

        // Kubernetes' apply ignores `fieldValidation` here. A lenient Transaction uses it to accept
        // what a create does, which includes two variables or ports of one name.
        if request.draft.is_some() && self.options.validation == FieldValidation::Warn {
            if !unknown.is_empty() {
                drop_unknown_fields(configuration, &normalized);
            }
            let warning = |path| format!("unknown field \"{path}\" is dropped");
            return Ok(unknown.into_iter().map(warning).collect());
        }
        if !unknown.is_empty() {
            return Err(undeclared_fields(request, &unknown));
        }
        api::server_side_apply::check(SchemaPath::of(&request.kind), configuration)
            .map_err(|error| schema_mismatch(request, &error))?;
        report_duplicates(&self.options, &self.duplicates, &request.http.body)
    }
}

/// Removes the fields that `normalized` lacks, apart from the zeros, which may be known ones. The
/// result of the apply is normalized again, so an unknown zero is not stored either.
fn drop_unknown_fields(configuration: &mut Value, normalized: &Value) {
    match configuration {
        Value::Object(fields) => fields.retain(|name, value| match normalized.get(name) {
            Some(known) => {
                drop_unknown_fields(value, known);
                true
            }
            None => is_zero(value),
        }),
        Value::Array(items) => {
            for (item, known) in items.iter_mut().zip(api::unstructured::elements(normalized)) {
                drop_unknown_fields(item, known);
            }
        }
        _ => {}
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Reads the patch and its options from the request.
///
/// # Errors
/// 415 for an unknown patch type, 400 for a malformed patch, 422 for invalid options.
pub async fn read(request: &ResourceRequest) -> Result<PatchRequest, Status> {
    let patch_type = read_type(request)?;
    let options = read_options(request, patch_type)?;

    // The configuration of an apply is YAML, which includes JSON.
    let form = if patch_type == PatchType::Apply { BodyFormat::Yaml } else { BodyFormat::Json };
    let decoded = decode::decode_blocking(form, &request.http.body, move |bytes| {
        decode_patch(patch_type, bytes)
    })
    .await?;
    let (patch, duplicates) = decoded;

    let fits = if patch_type == PatchType::Json { patch.is_array() } else { patch.is_object() };
    if fits {
        return Ok(PatchRequest { patch_type, document: patch, options, duplicates });
    }
    let want = if patch_type == PatchType::Json { "a list of operations" } else { "an object" };
    Err(Status::bad_request(format!("error decoding patch: it must be {want}")))
}

/// Returns the patch type that the header `Content-Type` names.
fn read_type(request: &ResourceRequest) -> Result<PatchType, Status> {
    let patch_type = match media(request.http.header(CONTENT_TYPE)) {
        "application/json-patch+json" => PatchType::Json,
        "application/merge-patch+json" => PatchType::Merge,
        // A custom kind has no merge keys for a strategic merge patch.
        "application/strategic-merge-patch+json" if !request.kind.custom() => PatchType::Strategic,
        "application/apply-patch+yaml" => PatchType::Apply,
        _ => return Err(unsupported_type(&request.kind)),
    };
    Ok(patch_type)
}

/// Returns the 415 for a patch type that `kind` does not accept.
fn unsupported_type(kind: &Kind) -> Status {
    if kind.custom() {
        let message = format!(
            "the body of the request was in an unknown format - accepted media types include: \
             {CUSTOM_KIND_TYPES}"
        );
        return Status::new(415, Reason::UnsupportedMediaType, message);
    }
    Status::new(415, Reason::UnsupportedMediaType, "415: Unsupported Media Type").detailed()
}

/// Reads the options of a patch. Only an apply can conflict with the owners of fields, so only it
/// may have `force`, and it must name its manager.
fn read_options(request: &ResourceRequest, patch_type: PatchType) -> Result<WriteOptions, Status> {
    let mut options = write_options("PatchOptions", &request.query)?;
    options.applies = patch_type == PatchType::Apply;
    if patch_type != PatchType::Apply && request.query.has("force") {
        return Err(invalid(
            "PatchOptions",
            "force",
            CauseReason::FieldValueForbidden,
            "Forbidden: may not be specified for non-apply patch",
        ));
    }
    if patch_type == PatchType::Apply && options.manager.is_empty() {
        return Err(invalid(
            "PatchOptions",
            "fieldManager",
            CauseReason::FieldValueRequired,
            "Required value: is required for apply patch",
        ));
    }
    Ok(options)
}

/// Applies a JSON patch, merge patch or strategic merge patch to `old`.
///
/// # Errors
/// 400 for a malformed patch, 422 for a patch that cannot be applied.
fn apply(kind: &Kind, patch_type: PatchType, old: &Value, patch: &Value) -> Result<Value, Status> {
    match (patch_type, kind.message().and_then(structure::message)) {
        (PatchType::Json, _) => api::patch::json::apply(old, patch),
        (PatchType::Strategic, Some(message)) => api::patch::strategic::apply(message, old, patch),
        _ => api::patch::merge::apply(old, patch),
    }
}

/// Parses a patch, and also returns its duplicate fields. The error for a wrong JSON type names
/// types of Go, because it has the text of Kubernetes' error.
fn decode_patch(patch_type: PatchType, bytes: &[u8]) -> Result<(Value, Vec<String>), Status> {
    let prefix = if patch_type == PatchType::Merge { "error decoding patch: " } else { "" };
    if patch_type == PatchType::Apply {
        return decode::parse(BodyFormat::Yaml, bytes);
    }
    let parsed =
        json::read(bytes).map_err(|reason| Status::bad_request(format!("{prefix}{reason}")))?;
    let (fits, found, requested) = match patch_type {
        PatchType::Json => {
            let found = if parsed.value.is_object() {
                Some("object")
            } else {
                decode::go_type_name(&parsed.value)
            };
            (parsed.value.is_array(), found, "jsonpatch.Patch")
        }
        _ => (
            parsed.value.is_object(),
            decode::go_type_name(&parsed.value),
            "map[string]interface {}",
        ),
    };
    if let Some(found) = found
        && !fits
    {
        let reason =
            format!("{prefix}json: cannot unmarshal {found} into Go value of type {requested}");
        return Err(Status::bad_request(reason));
    }
    let duplicates = parsed.strict_errors();
    Ok((parsed.value, duplicates))
}

/// Apply rejects unknown fields whatever `fieldValidation` says, because no manager could own them.
fn undeclared_fields(request: &ResourceRequest, unknown: &[String]) -> Status {
    let detail: Vec<String> =
        unknown.iter().map(|path| format!(".{path}: field not declared in schema")).collect();
    let detail = if detail.len() == 1 {
        detail.concat()
    } else {
        format!("errors:\n  {}", detail.join("\n  "))
    };
    schema_mismatch(request, &detail)
}

/// Returns the error for an applied configuration that does not match the schema.
fn schema_mismatch(request: &ResourceRequest, detail: &str) -> Status {
    let target = &request.target;
    let kind = &request.kind;
    let what = format!(
        "{}/{}; {}/{}, Kind={}",
        target.namespace, target.name, kind.group, kind.version, kind.kind
    );
    Status::new(
        500,
        Reason::Unspecified,
        format!("failed to create typed patch object ({what}): {detail}"),
    )
}

/// Reports duplicate keys of an applied configuration in the words of Kubernetes' YAML parser.
fn report_duplicates(
    options: &WriteOptions,
    duplicates: &[String],
    document: &[u8],
) -> Result<Vec<String>, Status> {
    if duplicates.is_empty() || options.validation == FieldValidation::Ignore {
        return Ok(Vec::new());
    }
    let lines: Vec<String> = api::codec::yaml::duplicate_keys(document)
        .into_iter()
        .map(|(line, key)| format!("  line {line}: key {key:?} already set in map"))
        .collect();
    let detail =
        format!("error converting YAML to JSON: yaml: unmarshal errors:\n{}", lines.join("\n"));
    match options.validation {
        FieldValidation::Strict => {
            Err(Status::bad_request(format!("error strict decoding YAML: {detail}")))
        }
        _ => Ok(vec![detail.replace('\n', " ")]),
    }
}
