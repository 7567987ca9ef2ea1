//! Encodes a list item by item, in turns with other lists. A JSON list concatenates the stored
//! bytes without decoding them. A long list is sent in chunks.
use crate::encoding::large_response::COMPRESSIBLE;
use crate::encoding::negotiation::ResponseFormat;
use crate::http::request::{Content, JSON, PROTOBUF, Response, YAML};
use crate::limits::holder::Holder;
use crate::limits::{CHUNK_BYTES, WHOLE_LIST_BYTES_MAX};
use crate::resource::ResourceRequest;
use crate::resource::object::{self, IncludeObject, ProtobufEncoder, VersionEncoder};
use api::codec::yaml;
use api::status::Status;
use bytes::Bytes;
use futures::stream;
use hyper::header::VARY;
use model::object::Object;
use rt::turns::Pace;
use serde_json::{Value, json};
use std::sync::Arc;

/// Encodes the objects as a list in the requested format. `meta` is the list's metadata, and `pace`
/// lets other requests run in between.
///
/// A list can be very large, so it is never built as one value. Each format encodes the text around
/// the items, and then one item at a time. For a long list, the three JSON formats do so while the
/// client reads. Protobuf and YAML encode all items first, because they can fail, and a response
/// that has begun can no longer become an error.
///
/// # Errors
/// 400 for an unknown `includeObject`, 500 if encoding fails.
pub async fn respond(
    request: &ResourceRequest,
    meta: Value,
    objects: Vec<Arc<Object>>,
    pace: Pace<Holder>,
) -> Result<Response, Status> {
    let kind = &request.kind;
    let version = VersionEncoder::of(request);
    let items = Items { objects: objects.into_iter(), pace };
    let mut response = match request.format {
        ResponseFormat::Json => {
            let api_version = json!(kind.api_version());
            let kind = json!(&*kind.list_kind);
            let empty = format!(
                r#"{{"kind":{kind},"apiVersion":{api_version},"metadata":{meta},"items":[]}}"#
            );

            // The early return leaves a long list uncompressed. Its items are only copied, so
            // compressing would cost ten times as much as sending.
            return Ok(items.json(&empty, "items", move |object| version.bytes(object)).await);
        }
        ResponseFormat::Table(meta_version) => {
            let include = IncludeObject::of(request)?;
            let now = object::table_time(request);
            let empty = object::table(request, meta_version, meta, &[]).to_string();
            let row = move |object: &Object| {
                to_bytes(&object::row(&version, meta_version, include, object, now))
            };
            items.json(&empty, "rows", row).await
        }
        ResponseFormat::Metadata(meta_version) => {
            let empty = json!({
                "kind": "PartialObjectMetadataList", "apiVersion": meta_version.api_version(),
                "metadata": meta, "items": [],
            });
            let item = move |object: &Object| to_bytes(&object::metadata(meta_version, object));
            items.json(&empty.to_string(), "items", item).await
        }
        ResponseFormat::Protobuf | ResponseFormat::MetadataProtobuf => {
            // The head contains the length of the items, so it is encoded after them.
            let encoder = ProtobufEncoder::of(request)?;
            let chunks = items.collect(|object| encoder.item(object)).await?;
            let (head, tail) = encoder.around_items(&meta, chunks.iter().map(Bytes::len).sum())?;
            Response::new(200, PROTOBUF, content(head.into(), chunks, tail.into()))
        }
        ResponseFormat::Yaml => {
            let start = if items.objects.len() == 0 { "items: []\n" } else { "items:\n" };
            let head = yaml::print(&json!({"apiVersion": kind.api_version()}))? + start;
            let tail = yaml::print(&json!({"kind": &*kind.list_kind, "metadata": meta}))?;
            // Printed below its key, an item has the indentation that it needs.
            let item = |object: &Object| {
                let list = yaml::print(&json!({"items": [version.value(object)]}))?;
                Ok(list.into_bytes().split_off(start.len()).into())
            };
            Response::new(200, YAML, content(head.into(), items.collect(item).await?, tail.into()))
        }
    };

    // This header lets `large_response` compress a long list.
    if matches!(response.content, Content::Chunks(_)) {
        response.headers.insert(VARY, COMPRESSIBLE);
    }
    Ok(response)
}

/// The objects that have not been encoded yet.
struct Items {
    objects: std::vec::IntoIter<Arc<Object>>,
    pace: Pace<Holder>,
}

impl Items {
    /// The JSON text `empty`, with the items in its empty array `field`. The items of a long list
    /// are encoded only when the client reads them.
    async fn json(
        mut self,
        empty: &str,
        field: &str,
        encode: impl Fn(&Object) -> Bytes + Send + Sync + 'static,
    ) -> Response {
        let array = format!("\"{field}\":[");
        let end = empty.rfind(&array).expect("the list has the array") + array.len();
        let mut head = empty.as_bytes()[..end].to_vec();
        let tail = format!("{}\n", &empty[end..]);
        let size = self.objects.as_slice().iter().try_fold(empty.len(), |size, object| {
            Some(size + object.bytes.len() + 1).filter(|size| *size <= WHOLE_LIST_BYTES_MAX)
        });
        if let Some(size) = size {
            head.reserve(size);
            self.append_json(&mut head, usize::MAX, &encode).await;
            head.extend_from_slice(tail.as_bytes());
            return Response::json(200, head);
        }

        let chunks = stream::unfold(Some((self, head, tail, encode)), |state| async move {
            let (mut items, mut chunk, tail, encode) = state?;
            chunk.reserve(CHUNK_BYTES + CHUNK_BYTES / 8);
            items.append_json(&mut chunk, CHUNK_BYTES, &encode).await;
            if items.objects.len() == 0 {
                chunk.extend_from_slice(tail.as_bytes());
                return Some((chunk.into(), None));
            }
            Some((chunk.into(), Some((items, Vec::new(), tail, encode))))
        });
        Response::new(200, JSON, Content::Chunks(Box::pin(chunks)))
    }

    /// Appends items until `buffer` has `size` bytes.
    async fn append_json(
        &mut self,
        buffer: &mut Vec<u8>,
        size: usize,
        encode: &impl Fn(&Object) -> Bytes,
    ) {
        while buffer.len() < size
            && let Some(object) = self.objects.next()
        {
            self.pace.step().await;
            buffer.extend_from_slice(&encode(&object));
            if self.objects.len() > 0 {
                buffer.push(b',');
            }
        }
    }

    /// Encodes all items before the response begins, for a format that needs their length or can
    /// fail.
    async fn collect(
        mut self,
        encode: impl Fn(&Object) -> Result<Bytes, Status>,
    ) -> Result<Vec<Bytes>, Status> {
        let mut items = Vec::with_capacity(self.objects.len());
        for object in self.objects {
            self.pace.step().await;
            items.push(encode(&object)?);
        }
        Ok(items)
    }
}

/// Joins encoded parts to one body, or to chunks if they are large. A chunk is joined when the
/// client reads it, so the next one can use the same memory.
fn content(head: Bytes, mut parts: Vec<Bytes>, tail: Bytes) -> Content {
    parts.insert(0, head);
    parts.push(tail);
    if parts.iter().map(Bytes::len).sum::<usize>() <= WHOLE_LIST_BYTES_MAX {
        return Content::Whole(parts.concat().into());
    }
    let mut parts = parts.into_iter();
    let next_chunk = move || {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 8);
        while chunk.len() < CHUNK_BYTES
            && let Some(part) = parts.next()
        {
            chunk.extend_from_slice(&part);
        }
        (!chunk.is_empty()).then(|| chunk.into())
    };
    Content::Chunks(Box::pin(stream::iter(std::iter::from_fn(next_chunk))))
}

fn to_bytes(value: &Value) -> Bytes {
    serde_json::to_vec(value).expect("the keys of a value are strings").into()
}
