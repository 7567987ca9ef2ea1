//! Lists and watches one collection of the API (client-go: `Reflector`).
use super::api_client::{ApiError, ClusterApi, fetch};
use super::limits::{API_TIMEOUT, RETRY_FIRST, RETRY_MAX};
use api::typed::AnyObject;
use api::typed::meta_v1::ObjectMeta;
use futures::TryStreamExt as _;
use model::backoff::doubling;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

pub(super) enum CollectionChange<'a> {
    /// All objects. They are parsed one at a time, so that a long list needs little memory.
    Listed(&'a mut dyn Iterator<Item = Value>),
    Written(&'a Value),
    Deleted(&'a Value),
}

#[derive(Deserialize)]
struct ObjectList<'a> {
    metadata: Value,
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WatchEvent {
    r#type: String,
    object: Value,
}

/// The object of an event of the type `ERROR`.
#[derive(Default, Deserialize)]
struct Status {
    message: String,
}

type ChangeHandler<'a> = &'a (dyn Fn(CollectionChange<'_>) + Sync);

/// Reports the objects at `path` and their changes, and never returns. `path` ends with `?` or `&`.
pub(super) async fn follow(api: &dyn ClusterApi, path: &str, handle: ChangeHandler<'_>) {
    let (mut revision, mut pause) = (None, RETRY_FIRST);
    loop {
        let began = rt::now();
        let result = resume(api, path, &mut revision, handle).await;
        if let Err(error) = result {
            tracing::warn!(
                path, %error,
                "watch failed, will retry: the last configuration stays in use"
            );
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
async fn resume(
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
    let (code, mut chunks) = rt::timeout(API_TIMEOUT, api.request(&path, None))
        .await
        .ok_or(ApiError::WatchTimeout)??;
    if code != 200 {
        *revision = None;
        return Err(ApiError::WatchRefused { code });
    }
    let mut line = Vec::new();
    while let Some(chunk) = chunks.try_next().await? {
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(piece);
            if !piece.ends_with(b"\n") {
                continue;
            }
            let event: WatchEvent =
                serde_json::from_slice(&std::mem::take(&mut line)).unwrap_or_default();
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
            let metadata = AnyObject::new(&event.object).metadata();
            *revision = Some(metadata.resource_version().to_owned());
        }
    }
    Ok(())
}

/// Returns the revision of the list.
async fn list(
    api: &dyn ClusterApi,
    path: &str,
    handle: ChangeHandler<'_>,
) -> Result<String, ApiError> {
    let (code, body) = fetch(api, path, None).await?;
    if code != 200 {
        return Err(ApiError::ListRefused { code, body: String::from_utf8_lossy(&body).into() });
    }
    let list: ObjectList<'_> = serde_json::from_slice(&body)?;
    handle(CollectionChange::Listed(
        &mut list.items.iter().filter_map(|item| serde_json::from_str(item.get()).ok()),
    ));
    Ok(ObjectMeta::new(&list.metadata).resource_version().to_owned())
}
