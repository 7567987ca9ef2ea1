//! Encodes watch events as JSON lines or length-prefixed protobuf. Watchers with the same format
//! share the result through `encoded_events`.
use crate::encoding::encoded_events::EncodedEvents;
use crate::encoding::negotiation::{MetaVersion, ResponseFormat};
use crate::http::request::json_line;
use crate::resource::ResourceRequest;
use crate::resource::object::{
    IncludeObject, ProtobufEncoder, VersionEncoder, partial_metadata, row,
};
use api::codec::protobuf::encode::{self, Encoder};
use api::kind::Kind;
use api::status::Status;
use bytes::Bytes;
use model::object::Object;
use model::revision::{Millis, Revision};
use serde_json::{Value, json};
use std::sync::Arc;

/// Marks the bookmark after the initial events (KEP-3157).
const INITIAL_EVENTS_END: &str = "k8s.io/initial-events-end";

/// The encoder of one watcher.
pub(super) struct EventEncoder {
    format: ResponseFormat,
    kind: Arc<Kind>,
    version: VersionEncoder,
    protobuf: Option<ProtobufEncoder>,
    include: IncludeObject,
    cache: Arc<EncodedEvents>,
    /// A table's columns are sent with the first frame only.
    columns_sent: bool,
    /// Under `/asof/`, the time to which ages are relative.
    moment: Option<Millis>,
}

impl EventEncoder {
    /// Returns the encoder for the request's format.
    ///
    /// # Errors
    /// 400 for an unknown `includeObject`, 500 if the kind does not support the negotiated format.
    pub(super) fn of(request: &ResourceRequest) -> Result<Self, Status> {
        let format = request.format;
        let kind = request.kind.clone();
        let include = IncludeObject::of(request)?;
        let protobuf =
            matches!(format, ResponseFormat::Protobuf | ResponseFormat::MetadataProtobuf)
                .then(|| ProtobufEncoder::of(request));
        let name = format!(
            "{format:?} {include:?} {} {} {} {}",
            kind.api_version(),
            kind.resource,
            kind.plural,
            kind.defined
        );
        Ok(Self {
            format,
            version: VersionEncoder::new(&kind),
            kind,
            protobuf: protobuf.transpose()?,
            include,
            cache: request.state.encoded_events.for_format(name),
            columns_sent: false,
            moment: request.past.as_ref().map(|past| past.time()),
        })
    }

    /// Encodes one of the initial events.
    pub(super) fn object(&mut self, buffer: &mut Vec<u8>, event_type: &str, object: &Object) {
        if let Some(protobuf) = &self.protobuf
            && let Ok(item) = protobuf.item(object)
        {
            return protobuf.item_event(buffer, event_type, &item);
        }
        let columns_sent = std::mem::replace(&mut self.columns_sent, true);
        self.write(buffer, event_type, object, columns_sent);
    }

    /// Encodes an event through the shared cache. Each revision changes one object, so revision and
    /// event type identify the event.
    pub(super) fn event(&mut self, event_type: &'static str, object: &Object) -> Bytes {
        let columns_sent = std::mem::replace(&mut self.columns_sent, true);
        let make = |columns_sent| {
            let mut buffer = Vec::with_capacity(object.bytes.len() + FRAME_BYTES);
            self.write(&mut buffer, event_type, object, columns_sent);
            Bytes::from(buffer)
        };
        match self.format {
            ResponseFormat::Table(_) if !columns_sent => make(false),
            // A row shows ages, so watchers share it only within the same second.
            ResponseFormat::Table(_) => {
                self.cache.get((object.revision, event_type, rt::wall().0 / 1_000), || make(true))
            }
            _ => self.cache.get((object.revision, event_type, 0), || make(columns_sent)),
        }
    }

    /// Appends one event in the watcher's format.
    fn write(&self, buffer: &mut Vec<u8>, event_type: &str, object: &Object, columns_sent: bool) {
        if let Some(protobuf) = &self.protobuf {
            return append_protobuf(buffer, event_type, protobuf.object(object));
        }
        buffer.extend_from_slice(b"{\"type\":\"");
        buffer.extend_from_slice(event_type.as_bytes());
        buffer.extend_from_slice(b"\",\"object\":");
        match self.format {
            ResponseFormat::Metadata(version) => {
                buffer.extend_from_slice(&json_line(&partial_metadata(version, &object.value())))
            }
            ResponseFormat::Table(version) => {
                let now = self.moment.unwrap_or_else(rt::wall);
                let row = row(&self.version, version, self.include, object, now);
                let table = self.table(version, object.revision, &row, columns_sent);
                buffer.extend_from_slice(&json_line(&table));
            }
            _ => buffer.extend_from_slice(&self.version.bytes(object)),
        }
        if buffer.last() == Some(&b'\n') {
            buffer.pop();
        }
        buffer.extend_from_slice(b"}\n");
    }

    fn table(
        &self,
        version: MetaVersion,
        revision: Revision,
        row: &Value,
        columns_sent: bool,
    ) -> Value {
        let columns = if columns_sent { Value::Null } else { api::table::columns(&self.kind) };
        json!({
            "kind": "Table", "apiVersion": version.api_version(),
            "metadata": {"resourceVersion": revision.to_string()},
            "columnDefinitions": columns, "rows": [row],
        })
    }

    /// Appends a BOOKMARK event. `initial` marks the one that ends the initial events.
    pub(super) fn bookmark(&self, buffer: &mut Vec<u8>, revision: Revision, initial: bool) {
        let mut meta = json!({"resourceVersion": revision.to_string(), "creationTimestamp": null});
        if initial {
            meta["annotations"] = json!({INITIAL_EVENTS_END: "true"});
        }
        if let Some(protobuf) = &self.protobuf {
            return append_protobuf(
                buffer,
                "BOOKMARK",
                protobuf.json(json!({ "metadata": meta }).to_string().as_bytes()),
            );
        }
        let whole = json!({
            "kind": &*self.kind.kind, "apiVersion": self.kind.api_version(), "metadata": meta,
        });
        let object = match self.format {
            ResponseFormat::Metadata(version) => partial_metadata(version, &whole),
            // A Table has no annotations, so a row carries the mark, whatever `includeObject` says.
            ResponseFormat::Table(version) if initial => {
                let cells = api::table::cells(&self.kind, &whole, rt::wall());
                let shown = match self.include {
                    IncludeObject::Object => whole,
                    _ => partial_metadata(version, &whole),
                };
                let row = json!({"cells": cells, "object": shown});
                self.table(version, revision, &row, self.columns_sent)
            }
            ResponseFormat::Table(version) => json!({
                "kind": "Table", "apiVersion": version.api_version(), "metadata": meta, "rows": [],
            }),
            _ => whole,
        };
        buffer.extend_from_slice(&json_line(&json!({"type": "BOOKMARK", "object": object})));
    }

    /// Appends an ERROR event with `status`.
    pub(super) fn error(&self, buffer: &mut Vec<u8>, status: &Status) {
        if self.protobuf.is_some() {
            return append_protobuf_error(buffer, status);
        }
        let status = api::status::ordered_json(&status.to_value());
        buffer.extend(format!("{{\"type\":\"ERROR\",\"object\":{status}}}\n").bytes());
    }
}

/// Approximate size of an event without its object.
const FRAME_BYTES: usize = 64;

/// Appends one protobuf event. Encoding a stored object should never fail. If it does, the client
/// gets an ERROR event in its place, and so knows that it has missed a change.
fn append_protobuf(buffer: &mut Vec<u8>, event_type: &str, envelope: Result<Vec<u8>, Status>) {
    match envelope {
        Ok(envelope) => encode::event(buffer, event_type, &envelope),
        Err(error) => {
            tracing::error!(%error, "cannot encode an object as protobuf; watchers get an error");
            append_protobuf_error(buffer, &error);
        }
    }
}

fn append_protobuf_error(buffer: &mut Vec<u8>, status: &Status) {
    let encoder = Encoder::of_kind("v1", "Status").expect("Status is a built-in kind");
    let envelope = encoder.object("v1", "Status", status.to_value().to_string().as_bytes());
    encode::event(buffer, "ERROR", &envelope.expect("a Status has only fields of its schema"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_cannot_be_encoded_becomes_an_error() {
        let mut buffer = Vec::new();
        append_protobuf(&mut buffer, "ADDED", Err(Status::internal("the reason")));
        let text = String::from_utf8_lossy(&buffer);
        assert!(text.contains("ERROR") && text.contains("the reason"), "{text}");
    }
}
