//! The interface of a controller: a name and three pure functions.
//!
//! The caller passes each change of the cluster to `keys`, queues the keys that it returns, and
//! calls [`Controller::decision_with`] for each. A decision does not learn which change queued it.
//! It compares the wanted state with the view, so a new leader needs nothing but `all` to continue.
//!
//! Each controller must keep these rules:
//! - A decision about objects that are as wanted writes nothing. Writes queue keys, so the
//!   controller would otherwise never stop.
//! - A command writes each key at most once.
//! - A decision that waits for a time sets `wake_at`, because no change announces that time.
use crate::framework::admission::Admission;
use crate::framework::admission::questions::{Author, OpenQuestion};
use crate::framework::objects::ObjectError;
use crate::framework::{allocations, events, quota, writes};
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
///
/// # Examples
///
/// In an empty cluster, the controller `bootstrap` proposes the standard namespaces:
///
/// ```
/// use store::context::Context;
/// use store::view::View;
///
/// let mut controllers = controllers::all().iter();
/// let bootstrap = controllers.find(|found| found.name == "bootstrap").expect("it is built in");
/// let view = View::default();
///
/// let keys = (bootstrap.all)(&view);
/// let decision = bootstrap.decision(Context::of(&view), &keys[0]);
/// let writes = &decision.commands[0].writes;
/// assert!(writes.iter().any(|write| &*write.key.name == "kube-system"));
///
/// // Nothing was written, so the same input gives the same decision.
/// assert_eq!(bootstrap.decision(Context::of(&view), &keys[0]), decision);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Controller {
    /// The name that identifies the controller, such as `replica_set`.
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

        // Controllers build their pods differently if each becomes a question, and `began` tells
        // them so. The template usually shows in advance that pods will be questions. If only the
        // finished pod shows it, the key is decided a second time.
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

        // Releases and charges come after admission, which can drop a write or change how much of a
        // quota an object uses.
        let decision = allocations::add_releases(view, decision);
        if charges_early {
            return (decision, questions);
        }
        (quota::add_charges(context, key, decision), questions)
    }

    /// Calls `decide`, and shortens the commands that are too large. If an object is invalid or too
    /// large, the decision only records a Warning Event, once, and is retried later.
    fn limited(&self, context: Context<'_>, key: &Key) -> Decision {
        let Context { view, now, .. } = context;
        let mut decision = (self.decide)(context, key).unwrap_or_else(|error| Decision {
            wake_at: Some(Millis(now.0.saturating_add(REFUSED_OBJECT_RETRY_MILLIS))),
            ..Decision::one(error.warning(view, now).into_iter().collect(), error.to_string())
        });
        events::number_in_order(view, &mut decision);
        writes::limit_commands(decision, now)
    }
}
