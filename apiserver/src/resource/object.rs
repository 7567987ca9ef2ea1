//! Encodes objects in the requested version and format: JSON, YAML, protobuf, Table or metadata
//! only. Stored JSON is sent unchanged when possible.
use crate::encoding::item_cache::ItemCache;
use crate::encoding::negotiation::{MetaVersion, ResponseFormat, error_format};
use crate::http::request::{Content, Response, YAML};
use crate::resource::ResourceRequest;
use api::codec::protobuf::encode::{self, Encoder};
use api::kind::{Kind, Schema};
use api::status::Status;
use bytes::Bytes;
use model::object::Object;
use model::revision::Millis;
use serde_json::{Value, json};
use std::sync::Arc;

/// Converts stored objects to the requested API version.
#[derive(Clone)]
pub struct VersionEncoder {
    kind: Arc<Kind>,
    /// The JSON prefix of an object that is stored in this version.
    head: Bytes,
}

impl VersionEncoder {
    #[must_use]
    pub fn of(request: &ResourceRequest) -> Self {
        Self::new(&request.kind)
    }

    #[must_use]
    pub fn new(kind: &Arc<Kind>) -> Self {
        let head = format!("{{\"apiVersion\":{},", Value::from(kind.api_version()));
        Self { kind: kind.clone(), head: head.into() }
    }

    /// The stored bytes, converted only if the object has another version or is older than its
    /// schema.
    #[must_use]
    pub fn bytes(&self, object: &Object) -> Bytes {
        if self.needs_no_conversion(object) {
            return object.bytes.clone();
        }
        serde_json::to_vec(&self.value(object)).unwrap_or_default().into()
    }

    /// Decodes a stored object in the requested version. Stored objects are not rewritten for a new
    /// schema, so those of a custom kind are defaulted and pruned here.
    #[must_use]
    pub fn value(&self, object: &Object) -> Value {
        let value = object.value();
        if self.needs_no_conversion(object) {
            return value;
        }
        let mut value = api::kinds::from_storage(&self.kind, value);
        if let Schema::Custom(requested) = &self.kind.schema {
            // The defaults are those of the version in which the object is stored.
            let versions = self.kind.versions.as_ref();
            let stored = versions.and_then(|all| all.schemas.get(value["apiVersion"].as_str()?));
            stored.unwrap_or(requested).default(&mut value);
            requested.prune(&mut value);
        }
        value["apiVersion"] = self.kind.api_version().into();
        value
    }

    /// Whether the object is stored in this version and was written under its current schema.
    fn needs_no_conversion(&self, object: &Object) -> bool {
        object.revision.0 > self.kind.defined && object.bytes.starts_with(&self.head)
    }
}

#[must_use]
pub fn bytes(request: &ResourceRequest, object: &Object) -> Bytes {
    VersionEncoder::of(request).bytes(object)
}

#[must_use]
pub fn value(request: &ResourceRequest, object: &Object) -> Value {
    VersionEncoder::of(request).value(object)
}

/// Returns the `PartialObjectMetadata` of a stored object.
#[must_use]
pub fn metadata(meta_version: MetaVersion, object: &Object) -> Value {
    partial_metadata(meta_version, &object.value())
}

/// `PartialObjectMetadata` of a decoded object.
#[must_use]
pub fn partial_metadata(meta_version: MetaVersion, object: &Value) -> Value {
    let meta = object.get("metadata").cloned().unwrap_or_else(|| json!({}));
    json!({"kind": PARTIAL, "apiVersion": meta_version.api_version(), "metadata": meta})
}

/// A response with one object.
///
/// # Errors
/// 400 for an unknown `includeObject`.
pub fn respond(
    request: &ResourceRequest,
    code: u16,
    object: &Arc<Object>,
) -> Result<Response, Status> {
    match request.format {
        ResponseFormat::Json => Ok(Response::json(code, bytes(request, object))),
        ResponseFormat::Yaml => yaml(code, &value(request, object)),
        ResponseFormat::Protobuf | ResponseFormat::MetadataProtobuf => {
            Ok(Response::protobuf(code, ProtobufEncoder::of(request)?.object(object)?))
        }
        ResponseFormat::Metadata(version) => Ok(Response::value(code, &metadata(version, object))),
        ResponseFormat::Table(version) => {
            let include = IncludeObject::of(request)?;
            let row =
                row(&VersionEncoder::of(request), version, include, object, table_time(request));
            let meta = json!({"resourceVersion": object.revision.to_string()});
            Ok(Response::value(code, &table(request, version, meta, &[row])))
        }
    }
}

/// A response with a value that is not stored: the result of a dry run, a Scale, a review.
///
/// # Errors
/// 500 if encoding fails.
pub fn respond_value(
    request: &ResourceRequest,
    code: u16,
    value: &Value,
) -> Result<Response, Status> {
    respond_value_in(request.format, code, value)
}

/// As `respond_value`, in the given format.
///
/// # Errors
/// 500 if encoding fails.
pub fn respond_value_in(
    format: ResponseFormat,
    code: u16,
    value: &Value,
) -> Result<Response, Status> {
    match format {
        ResponseFormat::Metadata(version) => {
            Ok(Response::value(code, &partial_metadata(version, value)))
        }
        ResponseFormat::MetadataProtobuf => {
            let json = serde_json::to_vec(value).unwrap_or_default();
            Ok(Response::protobuf(code, Encoder::metadata().object(META_VERSION, PARTIAL, &json)?))
        }
        _ => respond_unconverted(format, code, value),
    }
}

/// A response that is never converted to a Table or to metadata, such as a Status.
///
/// # Errors
/// 500 if encoding fails.
pub fn respond_unconverted(
    format: ResponseFormat,
    code: u16,
    value: &Value,
) -> Result<Response, Status> {
    let protobuf = matches!(format, ResponseFormat::Protobuf | ResponseFormat::MetadataProtobuf);
    let api_version = value["apiVersion"].as_str().unwrap_or_default();
    let kind = value["kind"].as_str().unwrap_or_default();
    let printer = if protobuf { Encoder::of_kind(api_version, kind) } else { None };
    match printer {
        Some(printer) => {
            let json = serde_json::to_vec(value).unwrap_or_default();
            Ok(Response::protobuf(code, printer.object(api_version, kind, &json)?))
        }
        None if format == ResponseFormat::Yaml => yaml(code, value),
        None => Ok(Response::value(code, value)),
    }
}

/// An error response in a format that the client accepts.
#[must_use]
pub fn respond_error(accept: Option<&str>, status: Status) -> Response {
    let format = error_format(accept);
    if format == ResponseFormat::Json {
        return status.into();
    }
    let encoded = respond_unconverted(format, status.code, &status.to_value());
    let mut response = Response::from(status);
    if let Ok(encoded) = encoded {
        response.content = encoded.content;
        response.headers.extend(encoded.headers);
    }
    response
}

const META_VERSION: &str = "meta.k8s.io/v1";
const PARTIAL: &str = "PartialObjectMetadata";

/// Encodes objects, or only their metadata, as protobuf.
#[derive(Clone)]
pub struct ProtobufEncoder {
    printer: Encoder,
    version: VersionEncoder,
    api_version: String,
    kind: String,
    list_kind: String,
    /// The items that earlier lists have encoded. It is `None` if objects may be decrypted,
    /// redacted or converted on their way here.
    cache: Option<Arc<ItemCache>>,
}

impl ProtobufEncoder {
    /// Returns the encoder for the request's kind.
    ///
    /// # Errors
    /// 500 for a kind without a protobuf message. Content negotiation prevents this.
    pub fn of(request: &ResourceRequest) -> Result<Self, Status> {
        let kind = &request.kind;
        let version = VersionEncoder::of(request);
        let is_as_stored =
            !kind.custom() && kind.stored() && !crate::encryption::applies_to(&kind.resource);
        let cache = is_as_stored.then(|| request.state.listed_items.clone());
        if request.format == ResponseFormat::MetadataProtobuf {
            let api_version = META_VERSION.to_owned();
            let printer = Encoder::metadata();
            return Ok(Self {
                printer,
                version,
                api_version,
                kind: PARTIAL.into(),
                list_kind: format!("{PARTIAL}List"),
                cache,
            });
        }
        let printer = kind.message().and_then(Encoder::of);
        let printer = printer
            .ok_or_else(|| Status::internal(format!("{} has no protobuf form", kind.kind)))?;
        let api_version = kind.api_version();
        let list_kind = kind.list_kind.to_string();
        Ok(Self { printer, version, api_version, kind: kind.kind.to_string(), list_kind, cache })
    }

    /// Encodes a stored object.
    ///
    /// # Errors
    /// 500 if the object cannot be read.
    pub fn object(&self, object: &Object) -> Result<Vec<u8>, Status> {
        self.json(&self.version.bytes(object))
    }

    /// Encodes an object that is given as JSON.
    ///
    /// # Errors
    /// 500 if `json` is not an object.
    pub fn json(&self, json: &[u8]) -> Result<Vec<u8>, Status> {
        self.printer.object(&self.api_version, &self.kind, json)
    }

    /// One item of a list.
    ///
    /// # Errors
    /// 500 if the object cannot be read.
    pub fn item(&self, object: &Object) -> Result<Bytes, Status> {
        match &self.cache {
            Some(cache) if self.version.needs_no_conversion(object) => {
                cache.item(self.printer, object)
            }
            _ => Ok(self.printer.item(&self.version.bytes(object))?.into_boxed_slice().into()),
        }
    }

    /// Appends the watch event for a result of `item`.
    pub fn item_event(&self, buffer: &mut Vec<u8>, event_type: &str, item: &[u8]) {
        encode::item_event(buffer, event_type, (&self.api_version, &self.kind), item);
    }

    /// The bytes before and after the items of a list, which have `length` bytes.
    ///
    /// # Errors
    /// 500 if `meta` is not an object.
    pub fn around_items(
        &self,
        meta: &Value,
        length: usize,
    ) -> Result<(Vec<u8>, &'static [u8]), Status> {
        encode::around_items(
            &self.api_version,
            &self.list_kind,
            meta.to_string().as_bytes(),
            length,
        )
    }
}

/// Builds a response with a YAML body.
///
/// # Errors
/// 500 if the value has no YAML form.
pub fn yaml(code: u16, value: &Value) -> Result<Response, Status> {
    let text = api::codec::yaml::print(value)?;
    Ok(Response::new(code, YAML, Content::Whole(text.into())))
}

/// A Table of the request's kind.
#[must_use]
pub fn table(
    request: &ResourceRequest,
    meta_version: MetaVersion,
    meta: Value,
    rows: &[Value],
) -> Value {
    json!({
        "kind": "Table", "apiVersion": meta_version.api_version(), "metadata": meta,
        "columnDefinitions": api::table::columns(&request.kind), "rows": rows,
    })
}

/// The time to which the ages in a table are relative: now, or the moment of `/asof/`.
#[must_use]
pub fn table_time(request: &ResourceRequest) -> Millis {
    request.past.as_ref().map_or_else(rt::wall, |past| past.time())
}

/// The `includeObject` parameter: how much of the object a table row contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncludeObject {
    Nothing,
    Metadata,
    Object,
}

impl IncludeObject {
    /// Reads the parameter `includeObject`.
    ///
    /// # Errors
    /// 400 for an unknown value.
    pub fn of(request: &ResourceRequest) -> Result<Self, Status> {
        match request.query.get("includeObject").unwrap_or("Metadata") {
            "None" => Ok(Self::Nothing),
            "Metadata" => Ok(Self::Metadata),
            "Object" => Ok(Self::Object),
            other => Err(Status::bad_request(format!(
                "unrecognized includeObject value: {other:?}; must be None, Metadata or Object"
            ))),
        }
    }
}

/// One row of a table, as of `now`.
#[must_use]
pub fn row(
    version: &VersionEncoder,
    meta_version: MetaVersion,
    include: IncludeObject,
    object: &Object,
    now: Millis,
) -> Value {
    let value = version.value(object);
    let cells = api::table::cells(&version.kind, &value, now);
    let shown = match include {
        IncludeObject::Nothing => return json!({"cells": cells}),
        IncludeObject::Metadata => partial_metadata(meta_version, &value),
        IncludeObject::Object => value,
    };
    json!({"cells": cells, "object": shown})
}
