//! The scheduler's part in the admission of binds. `api::admission::bind_review` has the steps.
//!
//! What must stay true:
//! - A pod that needs a review is bound only to the node that admission has allowed.
//! - That node passes the filters again, because it may have changed during the review.
//! - A pod whose bind was refused keeps no place.
use crate::cache::bind_rules::BindRules;
use crate::cluster::node::NodeInfo;
use crate::id::Id;
use crate::limits::{
    REFUSED_BIND_MILLIS_MAX, REFUSED_BIND_MILLIS_MIN, REVIEWS_MAX, REVIEWS_PER_NAMESPACE_MAX,
};
use crate::pod::PodInfo;
use api::admission::bind_review::{self, BindReview, RESOURCE};
use api::typed::core_v1::Namespace;
use model::command::Write;
use model::object::Object;
use model::revision::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::context::Context;

/// The reviews of one decision.
pub(super) struct Reviews<'a> {
    context: Context<'a>,
    rules: &'a BindRules,
    /// The view's reviews of pending pods, by the id of the pod.
    pub(super) open: BTreeMap<Id, (&'a Object, BindReview)>,
    /// The number of reviews that this decision begins, by namespace.
    begun: BTreeMap<Arc<str>, usize>,
}

impl<'a> Reviews<'a> {
    /// Starts without open reviews.
    pub(super) fn new(context: Context<'a>, rules: &'a BindRules) -> Self {
        Self { context, rules, open: BTreeMap::new(), begun: BTreeMap::new() }
    }

    /// Returns the review that allows this bind, if there is one.
    pub(super) fn admitted(&self, pod: &PodInfo, node: &NodeInfo) -> Option<&'a Object> {
        let (object, review) = self.open.get(&pod.id)?;
        (review.is_admitted && review.node == node.name()).then_some(object)
    }

    /// Whether the pod may be bound to the node now.
    pub(super) fn allow(&self, pod: &PodInfo, node: &NodeInfo) -> bool {
        !self.apply_to(pod) || self.admitted(pod, node).is_some()
    }

    /// Whether the pod has a review without an answer.
    pub(super) fn is_unanswered(&self, pod: &PodInfo) -> bool {
        self.open.get(&pod.id).is_some_and(|(_, review)| !review.is_admitted)
    }

    /// Returns the write that begins the review of this bind.
    pub(super) fn begin(&mut self, pod: &PodInfo, node: &NodeInfo) -> Write {
        *self.begun.entry(pod.object.key.namespace.clone()).or_default() += 1;
        let old = self.open.get(&pod.id).map(|(object, _)| *object);
        bind_review::request(&pod.object, node.name(), old)
    }

    /// Whether the pod needs a review that cannot begin now, because there are too many, or because
    /// its namespace takes no new objects. The end of another review causes a decision.
    pub(super) fn are_full_for(&self, pod: &PodInfo) -> bool {
        if !self.apply_to(pod) || self.open.contains_key(&pod.id) {
            return false;
        }
        let view = self.context.view;
        let name = &pod.object.key.namespace;
        let namespace = view.get(Namespace::RESOURCE, "", name);
        if namespace.is_none_or(|namespace| namespace.facet.deleting.is_some()) {
            return true;
        }
        let own = view.count(RESOURCE, Some(name)) + self.begun.get(name).unwrap_or(&0);
        let limit = if self.open.len() < REVIEWS_MAX { REVIEWS_PER_NAMESPACE_MAX } else { 1 };
        own >= limit
    }

    /// Returns the end of the pause after a refused bind, while it lasts. A pause is as long as the
    /// time since the first refusal, so it doubles.
    pub(super) fn pause_end(&self, pod: &PodInfo) -> Option<Millis> {
        let refusal = pod.pending.refused_bind.as_ref()?;
        let refused_for = refusal.probed.0.saturating_sub(refusal.since?.0);
        let pause = refused_for.clamp(REFUSED_BIND_MILLIS_MIN, REFUSED_BIND_MILLIS_MAX);
        let end = Millis(self.context.view.timer_start(refusal.probed).0.saturating_add(pause));
        (end > self.context.now && self.apply_to(pod)).then_some(end)
    }

    /// Returns why admission keeps the pod pending, if it does.
    pub(super) fn obstacle(&self, pod: &PodInfo) -> Option<String> {
        if self.pause_end(pod).is_some() {
            return pod.pending.refused_bind.as_ref().map(|refusal| refusal.message.clone());
        }
        let waits = self.is_unanswered(pod) || self.are_full_for(pod);
        waits.then(|| "waiting for the admission webhooks and policies on pods/binding".into())
    }

    /// Whether the pod's bind needs a review.
    fn apply_to(&self, pod: &PodInfo) -> bool {
        self.rules.apply_to(self.context.view, &pod.object.key.namespace)
    }
}
