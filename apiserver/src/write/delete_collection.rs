//! DELETE of a collection: deletes the selected objects in batches, with one command for each
//! batch.
use crate::admission;
use crate::http::request::Response;
use crate::limits::{DELETE_BATCH, DELETE_BATCH_BYTES, WRITE_ATTEMPTS};
use crate::read::list::{page, respond};
use crate::read::selection::Selection;
use crate::request::options::{DeleteOptions, list_options};
use crate::resource::ResourceRequest;
use crate::state::consistency;
use crate::write::deletion;
use crate::write::submit::submit;
use api::admission::request::Operation;
use api::status::Status;
use model::object::Object;
use serde_json::json;
use std::sync::Arc;

/// Deletes the objects that the selectors match.
///
/// # Errors
/// As list and delete. Objects that were deleted before an error stay deleted.
pub async fn delete_collection(request: &ResourceRequest) -> Result<Response, Status> {
    let options = deletion::read_options(request)?;
    let list = list_options(&request.query, false)?;
    let mut selection = Selection::new(request, &list)?;
    // If only the response needs the conversion webhook, its failure must not prevent the deletion.
    let converter = if selection.has_custom_fields() { None } else { selection.converter.take() };
    // With a limit, only the page that a list would return is deleted.
    let listed = page(request, &list, &selection, &mut request.pace()).await;
    let (mut meta, mut objects) = listed.map(|page| (page.metadata(), page.objects))?;
    objects.truncate(list.limit.unwrap_or(usize::MAX));

    // Delete the objects in batches, because all of them may not fit into one command.
    let view = request.state.member().view();
    // A conflict in a batch would make webhooks see all of its objects again.
    let batches = if admission::is_dynamic(request, &view, Operation::Delete) {
        objects.chunks(1).collect()
    } else {
        batches(&objects, |object| object.bytes.len())
    };
    drop(view);
    for batch in batches {
        delete_batch(request, &options, batch).await?;
    }

    // Respond with the objects as they were listed.
    if let Some(converter) = converter
        && let Err(status) = converter.objects(&request.seat, &mut objects).await
    {
        let success = json!({"kind": "Status", "apiVersion": "v1", "status": "Success"});
        let warning = format!("the deleted objects cannot be shown: {}", status.message);
        return Ok(Response::value(200, &success).warn(&[warning]));
    }
    meta["resourceVersion"] = request.state.member().view().revision().to_string().into();
    respond(request, meta, objects).await
}

/// Splits the objects into batches that fit one command, even if every object must be rewritten
/// with a deletion timestamp.
fn batches<T>(objects: &[T], size: impl Fn(&T) -> usize) -> Vec<&[T]> {
    let mut batches = Vec::new();
    let mut rest = objects;
    while !rest.is_empty() {
        let mut count = 0;
        let mut bytes = 0;
        for object in rest.iter().take(DELETE_BATCH) {
            bytes += size(object);
            if count > 0 && bytes > DELETE_BATCH_BYTES {
                break;
            }
            count += 1;
        }
        let (batch, more) = rest.split_at(count);
        batches.push(batch);
        rest = more;
    }
    batches
}

/// Deletes a batch in one command. After a conflict, retries with the objects that still exist.
async fn delete_batch(
    request: &ResourceRequest,
    options: &DeleteOptions,
    batch: &[Arc<Object>],
) -> Result<(), Status> {
    for attempt in 1..=WRITE_ATTEMPTS {
        admission::check_attempt(request, attempt)?;
        let view = consistency::newest(&request.state).await?;
        let mut writes = Vec::with_capacity(batch.len());
        for object in batch {
            // Skip an object that was recreated under the same name.
            let Some(current) =
                view.get_key(&object.key).filter(|current| current.uid == object.uid)
            else {
                continue;
            };
            let outcome = deletion::plan(request, &view, options, current).await?;
            writes.extend(outcome.into_writes(request, current)?);
        }
        if writes.is_empty() || options.dry_run {
            return Ok(());
        }
        if submit(request, view.revision(), writes).await?.is_ok() {
            return Ok(());
        }
    }
    Err(request.conflict(crate::resource::MODIFIED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_cut_by_count_and_by_bytes() {
        let sizes = [
            vec![1; DELETE_BATCH + 1],
            vec![DELETE_BATCH_BYTES + 1, DELETE_BATCH_BYTES / 2, DELETE_BATCH_BYTES / 2, 1],
        ]
        .concat();
        let counts: Vec<usize> =
            batches(&sizes, |size| *size).iter().map(|batch| batch.len()).collect();
        assert_eq!(counts, [DELETE_BATCH, 1, 1, 2, 1]);
        assert!(batches(&[], |size: &usize| *size).is_empty());
    }
}
