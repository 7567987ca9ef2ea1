//! Lists and watches one collection of the API (client-go: `Reflector`).
pub use crate::cluster_api::{ApiReply, ClusterApi};
use crate::error::ApiError;
use crate::limits::{
    EVENT_BYTES_MAX, PAGE_ITEMS_MAX, PAGE_SHRINK_FACTOR, RESPONSE_BYTES_MAX, RETRY_FIRST, RETRY_MAX,
};
use crate::patience::{Patience, open};
use crate::refusal::RefusedToken;
use futures::TryStreamExt as _;
use https::body::{Buffer, pieces};
use hyper::header::CONTENT_ENCODING;
use model::backoff::doubling;
use model::json::memory;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// The field of an object that is too deep to decode, or has too many values. It has only its name
/// and its version.
pub const UNREADABLE: &str = "rutter.dev/unreadable";

/// Returns the status code and the whole body of a response.
///
/// # Errors
/// If the server is silent for too long, or the response is incomplete or too large.
pub async fn fetch(
    api: &dyn ClusterApi,
    path: &str,
    body: Option<Value>,
) -> Result<(u16, Vec<u8>), ApiError> {
    fetch_at_most(api, path, body, RESPONSE_BYTES_MAX).await
}

/// As [`fetch`], for a response whose size other users of the cluster control.
///
/// # Errors
/// If the server is silent for too long, or the response is incomplete or exceeds `bytes_max`.
pub async fn fetch_at_most(
    api: &dyn ClusterApi,
    path: &str,
    body: Option<Value>,
    bytes_max: usize,
) -> Result<(u16, Vec<u8>), ApiError> {
    let mut retries = api.patience().retries();
    loop {
        let (code, chunks) = open(api, path, body.clone()).await?;
        let result = api.patience().read_body(path, chunks, bytes_max).await;
        let has_broken_off = result.as_ref().is_err_and(ApiError::is_broken_connection);
        if !has_broken_off || !retries.wait(None).await {
            return Ok((code, result?));
        }
    }
}

/// Converts the response of a real connection, and decompresses it if it has gzip. A refusal loses
/// the request's token.
pub fn reply(response: hyper::Response<hyper::body::Incoming>) -> ApiReply {
    let (head, body) = response.into_parts();
    let code = head.status.as_u16();
    let chunks = Box::pin(pieces(body).map_err(|error| std::io::Error::other(error).into()));
    let (code, chunks): ApiReply = match head.headers.get(CONTENT_ENCODING) {
        Some(encoding) if encoding.as_bytes().eq_ignore_ascii_case(b"gzip") => {
            (code, crate::gzip::decompress(chunks))
        }
        _ => (code, chunks),
    };
    let Some(token) = RefusedToken::of(&head.extensions) else { return (code, chunks) };

    // The token may lie across two chunks.
    let redacted = async move {
        let body = Patience::Foreign.read_body("a refusal", chunks, RESPONSE_BYTES_MAX).await?;
        Ok(token.redact(&body).into())
    };
    (code, Box::pin(futures::stream::once(redacted)))
}

pub enum CollectionChange<'a> {
    /// All objects. They are parsed one at a time, so that a long list needs little memory.
    Listed(&'a mut dyn Iterator<Item = Value>),
    Written(&'a Value),
    Deleted(&'a Value),
}

#[derive(Deserialize)]
struct Page {
    metadata: Metadata,
    items: Vec<Box<RawValue>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    resource_version: String,
    r#continue: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WatchEvent {
    r#type: String,
    #[serde(deserialize_with = "deep_value")]
    object: Value,
}

/// An object may nest deeper than `serde_json` allows.
fn deep_value<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Value, D::Error> {
    Ok(decode(<&RawValue>::deserialize(input)?))
}

fn decode(object: &RawValue) -> Value {
    let text = object.get();
    let decoded = memory::check(text.as_bytes()).and_then(|()| model::json::decode(text));
    decoded.unwrap_or_else(|_| {
        let mut names = serde_json::Map::new();
        for name in ["namespace", "name", "resourceVersion"] {
            let field = model::object::raw::get(text.as_bytes(), &["metadata", name]);
            let value = field.and_then(|field| memory::parse(field).ok());
            names.extend(value.map(|value| (name.into(), value)));
        }
        serde_json::json!({"metadata": names, UNREADABLE: true})
    })
}

/// The object of an event of the type `ERROR`.
#[derive(Default, Deserialize)]
struct Status {
    message: String,
}

type ChangeHandler<'a> = &'a (dyn Fn(CollectionChange<'_>) + Sync);

/// Reports the objects at `path` and their changes, and never returns. `path` ends with `?` or `&`.
pub async fn follow(api: &dyn ClusterApi, path: &str, handle: ChangeHandler<'_>) {
    let mut revision = None;
    let mut pause = RETRY_FIRST;
    loop {
        let began = rt::now();
        let result = resume(api, path, &mut revision, handle).await;
        if let Err(error) = result {
            tracing::warn!(path, %error, "watch failed, will retry: the last objects stay in use");
        }
        pause = if rt::now().since(began) > RETRY_MAX {
            RETRY_FIRST
        } else {
            doubling(pause, 1, RETRY_MAX)
        };
        rt::sleep(pause).await;
    }
}

/// Lists if there is no `revision`, and then watches until the connection ends.
///
/// # Errors
/// If a request fails. `revision` is then `None` unless the watch can continue from it.
pub async fn resume(
    api: &dyn ClusterApi,
    path: &str,
    revision: &mut Option<String>,
    handle: ChangeHandler<'_>,
) -> Result<(), ApiError> {
    let from = match revision {
        Some(revision) => revision,
        None => revision.insert(list(api, path, handle).await?),
    };
    let path = format!("{path}watch=1&allowWatchBookmarks=true&resourceVersion={from}");
    let (code, mut chunks) = open(api, &path, None).await?;
    if code != 200 {
        if !matches!(code, 401 | 403 | 429 | 503) {
            *revision = None;
        }
        return Err(ApiError::WatchRefused { code });
    }
    let mut line = Buffer::new(EVENT_BYTES_MAX);
    while let Some(chunk) = chunks.try_next().await? {
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            line.push(piece)?;
            if !piece.ends_with(b"\n") {
                continue;
            }
            // A malformed event has no type, so the watch fails below and the caller lists again.
            let event: WatchEvent = serde_json::from_slice(&line.take()).unwrap_or_default();
            match event.r#type.as_str() {
                "ADDED" | "MODIFIED" => handle(CollectionChange::Written(&event.object)),
                "DELETED" => handle(CollectionChange::Deleted(&event.object)),
                "BOOKMARK" => {}
                _ => {
                    *revision = None;
                    let status: Status = serde_json::from_value(event.object).unwrap_or_default();
                    return Err(ApiError::WatchEnded { message: status.message });
                }
            }
            *revision = Some(Metadata::deserialize(&event.object["metadata"])?.resource_version);
        }
    }
    Ok(())
}

/// Returns the revision of the list. Only a complete list is reported: a part would look as if the
/// other objects were deleted.
///
/// # Errors
/// If a request fails, or a page breaks off although it has only one object.
pub async fn list(
    api: &dyn ClusterApi,
    path: &str,
    handle: ChangeHandler<'_>,
) -> Result<String, ApiError> {
    let mut items = Vec::new();
    let mut from = String::new();
    let mut limit = PAGE_ITEMS_MAX;
    let revision = loop {
        let path = format!("{path}limit={limit}{from}");
        let (code, chunks) = open(api, &path, None).await?;
        let body = match api.patience().read_body(&path, chunks, RESPONSE_BYTES_MAX).await {
            // kube-apiserver ends a response after a minute, so a slow link needs small pages.
            Err(error) if limit > 1 => {
                tracing::debug!(path, %error, "a page broke off, will ask for a smaller one");
                limit = limit.div_ceil(PAGE_SHRINK_FACTOR);
                continue;
            }
            body => body?,
        };
        if code != 200 {
            let body = String::from_utf8_lossy(&body).into();
            return Err(ApiError::ListRefused { code, body });
        }
        let page: Page = serde_json::from_slice(&body)?;
        items.extend(page.items);
        match page.metadata.r#continue.as_str() {
            "" => break page.metadata.resource_version,
            token => from = format!("&continue={}", utf8_percent_encode(token, NON_ALPHANUMERIC)),
        }
    };

    let mut objects = items.into_iter().map(|item| decode(&item));
    handle(CollectionChange::Listed(&mut objects));
    Ok(revision)
}
