//! Seals the Secrets of a command. Each write of a client passes here on its way to the log.
use crate::encryption::key::{EncryptionKey, is_exempt};
use crate::encryption::state::EncryptionState;
use crate::encryption::{Keys, applies_to, sealed_with};
use crate::limits::{KEY_POLL, KEY_WAIT_MAX};
use crate::state::ServerState;
use api::status::{Reason, Status};
use model::command::{Change, Write};
use model::object::Object;
use std::sync::Arc;
use store::view::View;

/// Returns `writes` with sealed Secrets, and the key that has sealed them, if any. A last write
/// then refuses the command if the active key has changed, so that a slow command cannot store a
/// Secret under a forgotten key.
///
/// # Errors
/// 503 if there is no key, 413 if a sealed Secret is too large.
pub(super) async fn seal_all(
    state: &ServerState,
    writes: &[Write],
) -> Result<(Vec<Write>, Keys), Status> {
    let mut view = state.member().view();
    let mut sealed = writes.to_vec();
    let used = Keys::default();
    if writes.iter().any(is_plain)
        && let Some(key) = active_key(state, &mut view).await?
    {
        for write in sealed.iter_mut().filter(|write| is_plain(write)) {
            seal(&key, write)?;
        }
        sealed.push(EncryptionState::unchanged(&view));
        used.set([key]);
    }
    Ok((sealed, used))
}

/// Opens the result of a write. Only a deletion can succeed without the key.
pub(super) fn shown(state: &ServerState, object: &Arc<Object>) -> Arc<Object> {
    let opened = state.config.keys.open(object);
    opened.unwrap_or_else(|_| crate::authorization::history::withheld(object))
}

/// Whether the write stores a Secret that must be sealed, and is not sealed yet.
fn is_plain(write: &Write) -> bool {
    let Some(body) = write.change.body() else { return false };
    applies_to(&write.key.resource)
        && sealed_with(&body.text).is_none()
        && !is_exempt(&write.key, &body.text)
}

fn seal(key: &EncryptionKey, write: &mut Write) -> Result<(), Status> {
    if let Change::Put(body) = &mut write.change {
        *body = key.seal(&write.key, body).map_err(|error| {
            Status::new(413, Reason::RequestEntityTooLarge, format!("after encryption, {error}"))
        })?;
    }
    Ok(())
}

/// Returns the active key of `view`, which it renews while there is none. Returns `None` for the
/// log of a test, which is only in memory and belongs to no cluster.
async fn active_key(
    state: &ServerState,
    view: &mut Arc<View>,
) -> Result<Option<Arc<EncryptionKey>>, Status> {
    let deadline = rt::now().after(KEY_WAIT_MAX);
    if state.member().is_standalone() && view.cluster_object(model::cluster::SELF).is_none() {
        return Ok(None);
    }

    // The leader makes the first key just after the cluster is founded.
    loop {
        if let Some(active) = EncryptionState::of(view).active() {
            let key =
                rt::timeout(deadline.since(rt::now()), state.config.keys.wait_for(&active.id));
            let lacks = || no_key(&format!("this member lacks the encryption key {}", active.id));
            return key.await.map(Some).ok_or_else(lacks);
        }
        if rt::now() >= deadline {
            return Err(no_key("the cluster has no encryption key yet"));
        }
        rt::sleep(KEY_POLL).await;
        *view = state.member().view();
    }
}

/// Returns the 503 for a Secret that cannot be sealed now.
pub(super) fn no_key(reason: &str) -> Status {
    let mut status =
        Status::unavailable(format!("the Secret is not stored: {reason}; see `rutter status`"));
    status.retry_after_seconds = 1;
    status
}
