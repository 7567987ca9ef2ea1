//! Encodes watch events as JSON lines or length-prefixed protobuf. Watchers with the same format share the result
//! through `encoded_events`.
use crate::encoding::negotiation::ResponseFormat;
use crate::encoding::object::{Include, ProtobufEncoder, VersionEncoder, partial, row};
use crate::http::request::text_of;
use crate::read::watch::encoded_events::EncodedEvents;
use crate::request::resource::ResourceRequest;
use api::codec::protobuf::encode::{self, Printer};
use api::kind::Kind;
use api::object::Object;
use api::revision::{Millis, Revision};
use api::status::Status;
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;

/// Marks the bookmark after the initial events (KEP-3157).
const INITIAL_EVENTS_END: &str = "k8s.io/initial-events-end";

/// The encoder of one watcher.
pub(super) struct Writer {
    form: ResponseFormat,
    kind: Arc<Kind>,
    version: VersionEncoder,
    envelopes: Option<ProtobufEncoder>,
    include: Include,
    frames: Arc<EncodedEvents>,
    /// A table's columns are sent with the first frame only.
    headed: bool,
    /// Under `/asof/`, the time to which ages are relative.
    moment: Option<Millis>,
}

impl Writer {
    /// # Errors
    /// 400 for an unknown `includeObject`, 500 if the kind does not support the negotiated format.
    pub(super) fn of(call: &ResourceRequest) -> Result<Self, Status> {
        let (form, kind, include) = (call.form, call.kind.clone(), Include::of(call)?);
        let envelopes = matches!(form, ResponseFormat::Protobuf | ResponseFormat::MetadataProtobuf)
            .then(|| ProtobufEncoder::of(call));
        let name =
            format!("{form:?} {include:?} {} {} {} {}", kind.api_version(), kind.resource, kind.plural, kind.defined);
        Ok(Self {
            form,
            version: VersionEncoder::new(&kind),
            kind,
            envelopes: envelopes.transpose()?,
            include,
            frames: call.room.forms.of(name),
            headed: false,
            moment: call.past.as_ref().map(|past| past.time()),
        })
    }

    /// Encodes one of the initial events.
    pub(super) fn object(&mut self, buffer: &mut Vec<u8>, what: &str, object: &Object) {
        let headed = std::mem::replace(&mut self.headed, true);
        self.write(buffer, what, object, headed);
    }

    /// Encodes an event through the shared cache. Each revision changes one object, so revision and event type identify
    /// the event.
    pub(super) fn event(&mut self, what: &'static str, object: &Object) -> Bytes {
        let headed = std::mem::replace(&mut self.headed, true);
        let make = |headed| {
            let mut buffer = Vec::with_capacity(object.bytes.len() + FRAME_BYTES);
            self.write(&mut buffer, what, object, headed);
            Bytes::from(buffer)
        };
        match self.form {
            ResponseFormat::Table if !headed => make(false),
            ResponseFormat::Table => self.frames.get((object.revision, what, rt::wall() / 1_000), || make(true)),
            _ => self.frames.get((object.revision, what, 0), || make(headed)),
        }
    }

    fn write(&self, buffer: &mut Vec<u8>, what: &str, object: &Object, headed: bool) {
        if let Some(envelopes) = &self.envelopes {
            return framed(buffer, what, envelopes.object(object));
        }
        buffer.extend_from_slice(b"{\"type\":\"");
        buffer.extend_from_slice(what.as_bytes());
        buffer.extend_from_slice(b"\",\"object\":");
        match self.form {
            ResponseFormat::Metadata => buffer.extend_from_slice(&text_of(&partial(&object.value()))),
            ResponseFormat::Table => {
                let now = self.moment.unwrap_or_else(|| Millis(rt::wall()));
                let rows = vec![row(&self.version, self.include, object, now)];
                self.table(buffer, object.revision, rows, headed);
            }
            _ => buffer.extend_from_slice(&self.version.bytes(object)),
        }
        if buffer.last() == Some(&b'\n') {
            buffer.pop();
        }
        buffer.extend_from_slice(b"}\n");
    }

    fn table(&self, buffer: &mut Vec<u8>, revision: Revision, rows: Vec<Value>, headed: bool) {
        let columns = if headed { Value::Null } else { api::table::columns(&self.kind) };
        let table = json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1",
            "metadata": {"resourceVersion": revision.to_string()}, "columnDefinitions": columns, "rows": rows});
        buffer.extend_from_slice(&text_of(&table));
    }

    pub(super) fn bookmark(&self, buffer: &mut Vec<u8>, revision: Revision, initial: bool) {
        let mut meta = json!({"resourceVersion": revision.to_string(), "creationTimestamp": null});
        if initial {
            meta["annotations"] = json!({INITIAL_EVENTS_END: "true"});
        }
        if let Some(envelopes) = &self.envelopes {
            return framed(buffer, "BOOKMARK", envelopes.json(json!({ "metadata": meta }).to_string().as_bytes()));
        }
        let object = match self.form {
            ResponseFormat::Metadata => {
                json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": meta})
            }
            ResponseFormat::Table => {
                json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": meta, "rows": []})
            }
            _ => json!({"kind": &*self.kind.kind, "apiVersion": self.kind.api_version(), "metadata": meta}),
        };
        buffer.extend_from_slice(&text_of(&json!({"type": "BOOKMARK", "object": object})));
    }

    pub(super) fn error(&self, buffer: &mut Vec<u8>, status: &Status) {
        let value = status.to_value();
        match Printer::of_kind("v1", "Status").filter(|_| self.envelopes.is_some()) {
            Some(printer) => framed(buffer, "ERROR", printer.object("v1", "Status", value.to_string().as_bytes())),
            None => buffer.extend_from_slice(&text_of(&json!({"type": "ERROR", "object": value}))),
        }
    }
}

/// Approximate size of an event without its object.
const FRAME_BYTES: usize = 64;

/// Appends one protobuf event. Encoding a stored object should never fail; if it does, the event is skipped.
fn framed(buffer: &mut Vec<u8>, what: &str, envelope: Result<Vec<u8>, Status>) {
    match envelope {
        Ok(envelope) => encode::event(buffer, what, &envelope),
        Err(why) => tracing::error!(%why, "cannot encode an object as protobuf; skipping its watch event"),
    }
}
