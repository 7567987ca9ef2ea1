//! Chooses the view for a read: the present, a given revision, or a past time.
//!
//! `filters::confirmation` has already made the member's view as new as the request needs. So a
//! revision that the view lacks did not exist when the request began.
use crate::limits::REVISION_WAIT_MAX;
use crate::request::options::ResourceVersionMatch;
use crate::state::ServerState;
use api::as_of::AsOf;
use api::status::{Cause, CauseReason, Reason, Status};
use model::revision::{Millis, Revision};
use std::sync::Arc;
use std::time::Duration;
use store::history::query::{Point, Scope};
use store::view::View;

/// Returns the view that a read with this consistency must see.
///
/// # Errors
/// 504 for a future revision, 410 for one that is no longer retained.
pub async fn view(
    state: &ServerState,
    freshness: ResourceVersionMatch,
) -> Result<Arc<View>, Status> {
    match freshness {
        ResourceVersionMatch::Newest | ResourceVersionMatch::Any => Ok(state.member().view()),
        ResourceVersionMatch::NotBefore(revision) => not_before(state, revision).await,
        ResourceVersionMatch::Exactly(revision) => {
            let view = not_before(state, revision).await?;
            if view.revision() == revision {
                Ok(view)
            } else {
                at(state, revision).await?.ok_or_else(|| expired(state))
            }
        }
    }
}

/// A linearizable view: it includes every acknowledged write.
///
/// # Errors
/// 503 without a quorum.
pub async fn newest(state: &ServerState) -> Result<Arc<View>, Status> {
    state.member().linearizable().await.map_err(|error| Status::unavailable(error.to_string()))
}

/// 503 from a member whose view no majority has confirmed for `age`.
#[must_use]
pub fn stale(age: Duration) -> Status {
    Status::unavailable(format!(
        "no majority of the members has confirmed this member's view for {} s, so it may be out of \
         date: use another member, or run `rutter status`",
        age.as_secs()
    ))
}

/// A new view on which to base a command. The leader's own view is enough, because the command's
/// conditions detect stale data. It is not enough for an answer.
///
/// # Errors
/// 503 without a quorum.
pub async fn for_write(state: &ServerState) -> Result<Arc<View>, Status> {
    if state.member().leading().is_some() { Ok(state.member().view()) } else { newest(state).await }
}

/// The view at `moment`, which is exact only for the objects in `scopes`.
///
/// # Errors
/// 410 outside retention, 400 in the future.
pub async fn past(
    state: &ServerState,
    moment: &AsOf,
    scopes: Vec<Scope>,
) -> Result<Arc<View>, Status> {
    let now = state.member().now();
    let time = match *moment {
        AsOf::Revision(revision) => {
            let newest = state.member().view().revision();
            if newest.0 < revision {
                let message =
                    format!("revision {revision} is in the future: the newest is {newest}");
                return Err(Status::bad_request(message));
            }
            let found = scoped(state, Point::Revision(Revision(revision)), scopes).await?;
            return match found {
                Some(found) if revision > 0 => Ok(found),
                _ => Err(before_history(state, &format!("revision {revision}")).await),
            };
        }
        AsOf::At(time) => Millis(time),
        AsOf::Ago(ago) => Millis(now.0.saturating_sub(ago)),
    };
    if time > now {
        return Err(Status::bad_request(format!("{} is in the future", time.rfc3339())));
    }
    let found = scoped(state, Point::Time(time), scopes).await?;
    // The cluster did not exist before its first write, so an empty view would be misleading.
    match found.filter(|view| view.revision() > Revision(0)) {
        Some(found) => Ok(found),
        None => Err(before_history(state, &time.rfc3339()).await),
    }
}

/// 410 for a moment before the retained history. The message names the oldest revision.
async fn before_history(state: &ServerState, moment: &str) -> Status {
    let first = state.member().oldest().max(Revision(1));
    // The time only adds to the message, which is also true without it.
    let time = scoped(state, Point::Revision(first), Vec::new())
        .await
        .ok()
        .flatten()
        .map(|view| format!(", written at {}", view.time().rfc3339()));
    let mut time = time.unwrap_or_default();
    if !state.member().damaged_entries().is_empty() {
        time += "; later parts of this member's history are damaged";
    }
    Status::new(
        410,
        Reason::Expired,
        format!("{moment} is outside the retained history: the oldest revision is {first}{time}"),
    )
}

/// The view at `revision`, if it is still kept.
///
/// # Errors
/// 503 if the log cannot be read.
pub async fn at(state: &ServerState, revision: Revision) -> Result<Option<Arc<View>>, Status> {
    let present = state.member().view();
    if present.revision() == revision {
        return Ok(Some(present));
    }
    scoped(state, Point::Revision(revision), vec![Scope::default()]).await
}

/// Returns a view at `point` that is exact for `scopes`, or `None` if it is not retained. The kept
/// view of a paged list saves reading the log.
async fn scoped(
    state: &ServerState,
    point: Point,
    scopes: Vec<Scope>,
) -> Result<Option<Arc<View>>, Status> {
    if let Point::Revision(revision) = point
        && let Some(page) = state.page(revision)
    {
        return Ok(Some(page));
    }
    state.member().scoped_view(point, scopes).await.map_err(|error| Status::unavailable(error.0))
}

/// 410 for a revision that is not retained, or that the user may not read.
#[must_use]
pub fn expired(state: &ServerState) -> Status {
    model::mark!("list-revision-expired");
    let first = state.member().oldest();
    let retained = (first > Revision(0)).then(|| format!(" The history begins with {first}."));
    let message = format!(
        "The resourceVersion for the provided list is too old.{} A revision from more than five \
         minutes ago needs the permission to get moments.history.rutter.dev.",
        retained.unwrap_or_default()
    );
    Status::new(410, Reason::Expired, message)
}

/// Returns a view with at least `revision`. A follower waits a moment for it.
async fn not_before(state: &ServerState, revision: Revision) -> Result<Arc<View>, Status> {
    let view = state.member().view();
    if view.revision() >= revision {
        return Ok(view);
    }
    model::mark!("requested-revision-ahead-of-member");
    // The leader has every acknowledged write, so waiting would not help.
    let wait = if state.member().leading().is_some() { Duration::ZERO } else { REVISION_WAIT_MAX };
    let reached = rt::timeout(wait, state.member().reached(revision)).await;
    reached.ok_or_else(|| too_large(revision, state.member().view().revision()))
}

/// Returns Kubernetes' 504 for a revision that this member has not reached.
#[must_use]
pub fn too_large(requested: Revision, current: Revision) -> Status {
    let message = format!("Timeout: Too large resource version: {requested}, current: {current}");
    let mut status = Status::new(504, Reason::Timeout, message);
    let reason = CauseReason::ResourceVersionTooLarge;
    status.causes =
        vec![Cause { reason, message: "Too large resource version".into(), field: String::new() }];
    status.retry_after_seconds = 1;
    status
}
