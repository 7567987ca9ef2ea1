//! The interface of a controller: a name and three pure functions.
use model::decision::Decision;
use model::object::key::Key;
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
    pub decide: fn(Context<'_>, &Key) -> Decision,
}

impl Controller {
    /// Calls `decide`, releases the allocations of deleted objects, and charges created objects to
    /// their resource quotas. The result is ready to submit.
    #[must_use]
    pub fn decision(&self, context: Context<'_>, key: &Key) -> Decision {
        let decision =
            crate::framework::allocations::add_releases(context.view, (self.decide)(context, key));
        crate::framework::quota::add_charges(context, key, decision)
    }
}
