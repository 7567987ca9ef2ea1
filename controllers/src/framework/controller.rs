//! The interface of a controller: a name and three pure functions.
use crate::framework::objects::EncodeError;
use crate::framework::{allocations, quota, writes};
use crate::limits::ENCODING_RETRY_MILLIS;
use model::decision::Decision;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::WatchEvent;
use store::context::Context;
use store::view::View;

/// A controller. The caller keeps at most one decision for each key in flight, and makes the next
/// one on a view that includes the outcome. This replaces Kubernetes' expectations cache. After a
/// write conflict, the caller decides the key again.
#[derive(Clone, Copy, Debug)]
pub struct Controller {
    pub name: &'static str,
    /// Returns the keys that an event affects. The view includes the event. This runs for every
    /// event and must be cheap.
    pub keys: fn(&WatchEvent, &View) -> Vec<Key>,
    /// Returns all keys that may need a decision. A new leader starts with them.
    pub all: fn(&View) -> Vec<Key>,
    /// Returns the writes that reconcile a key. Equal arguments give equal decisions.
    pub decide: fn(Context<'_>, &Key) -> Result<Decision, EncodeError>,
}

impl Controller {
    /// Calls `decide`, shortens commands that are too large, releases the allocations of deleted
    /// objects, and charges created objects to their resource quotas. The result is ready to
    /// submit. If an object cannot be encoded, the decision only records a Warning Event, once, and
    /// is retried later.
    #[must_use]
    pub fn decision(&self, context: Context<'_>, key: &Key) -> Decision {
        let Context { view, now } = context;
        let decision = (self.decide)(context, key).unwrap_or_else(|error| Decision {
            wake_at: Some(Millis(now.0.saturating_add(ENCODING_RETRY_MILLIS))),
            ..Decision::one(error.warning(view, now).into_iter().collect(), error.to_string())
        });
        let decision = allocations::add_releases(view, writes::limit_commands(decision, now));
        quota::add_charges(context, key, decision)
    }
}
