//! The interface of a controller: a name and three pure functions.
use crate::framework::admission::Admission;
use crate::framework::admission::questions::{Author, OpenQuestion};
use crate::framework::objects::ObjectError;
use crate::framework::{allocations, quota, writes};
use crate::limits::REFUSED_OBJECT_RETRY_MILLIS;
use model::answers::Answers;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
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
    pub decide: fn(Context<'_>, &Key) -> Result<Decision, ObjectError>,
}

impl Controller {
    /// Like `decision_with`, for a caller that cannot ask questions.
    #[must_use]
    pub fn decision(&self, context: Context<'_>, key: &Key) -> Decision {
        self.decision_with(&Admission::of(context.view), context, key).0
    }

    /// Calls `decide`, shortens commands that are too large, applies the answers of `admission`,
    /// which must be that of the view, releases the allocations of deleted objects, and charges
    /// created objects to their resource quotas. The result is ready to submit. Commands that need
    /// more answers are left out, and their questions are returned.
    #[must_use]
    pub fn decision_with(
        &self,
        admission: &Admission,
        context: Context<'_>,
        key: &Key,
    ) -> (Decision, Vec<OpenQuestion>) {
        let view = context.view;
        let author = Author { controller: self.name, key };
        let charges_early = injected(Bug::ChargedBeforeWebhooks);
        let admitted = |context| {
            let mut decision = self.limited(context, key);
            if charges_early {
                decision = quota::add_charges(context, key, decision);
            }
            admission.apply(context, author, decision)
        };

        // Controllers build their pods differently if each becomes a question.
        let first = Answers { began: Some(view.revision()), ..Answers::default() };
        let asking = Context { answers: &first, ..context };
        let (decision, questions) = if context.answers.began.is_some() {
            admitted(context)
        } else if admission.may_apply_to_template(view, key) {
            admitted(asking)
        } else {
            let (decision, questions) = admitted(context);
            let has_pod = questions.iter().any(OpenQuestion::creates_pod);
            if has_pod { admitted(asking) } else { (decision, questions) }
        };

        let decision = allocations::add_releases(view, decision);
        if charges_early {
            return (decision, questions);
        }
        (quota::add_charges(context, key, decision), questions)
    }

    /// If an object is invalid or too large, the decision only records a Warning Event, once, and
    /// is retried later.
    fn limited(&self, context: Context<'_>, key: &Key) -> Decision {
        let Context { view, now, .. } = context;
        let decision = (self.decide)(context, key).unwrap_or_else(|error| Decision {
            wake_at: Some(Millis(now.0.saturating_add(REFUSED_OBJECT_RETRY_MILLIS))),
            ..Decision::one(error.warning(view, now).into_iter().collect(), error.to_string())
        });
        writes::limit_commands(decision, now)
    }
}
