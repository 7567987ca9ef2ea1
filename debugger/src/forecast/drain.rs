//! Evicts the pods of a node in the model, as `kubectl drain --ignore-daemonsets --force` does.
use super::copy::ACTOR;
use api::kinds::core::pod::eviction::{
    consume_budget, is_ready, matching_budgets, set_disruption_target,
};
use api::kinds::core::pod::references::is_mirror;
use api::kinds::deletion::mark_deleted;
use controllers::cloud::drain::occupants;
use controllers::framework::previews::suppose_replaced;
use controllers::framework::writes::remove;
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use reconciler::cluster_model::Model;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

pub(super) struct Drain {
    /// The pods that are not evicted yet.
    pub(super) remaining: Vec<Arc<Object>>,
    /// Why the last attempt to evict a pod was refused.
    pub(super) refusals: BTreeMap<Key, String>,
    /// The budgets of each pod.
    pub(super) budgets: BTreeMap<Key, Vec<Arc<Object>>>,
}

impl Drain {
    pub(super) fn new(view: &View, node: &str) -> Self {
        let pods = occupants(view, node).filter(|pod| !is_mirror(&pod.value()));
        Self {
            remaining: pods.cloned().collect(),
            refusals: BTreeMap::new(),
            budgets: BTreeMap::new(),
        }
    }

    /// Tries to evict all remaining pods at the same moment. Returns whether any was evicted.
    pub(super) fn evict(&mut self, model: &mut Model, is_late: &dyn Fn() -> bool) -> bool {
        // A budget that refuses one ready pod refuses the others too.
        let mut exhausted: BTreeMap<Key, String> = BTreeMap::new();
        let mut has_evicted = false;
        for first in std::mem::take(&mut self.remaining) {
            let view = model.view();
            let pod = view.get_key(&first.key).filter(|pod| pod.uid == first.uid).cloned();
            let Some(pod) = pod.filter(|pod| pod.facet.deleting.is_none() && !is_late()) else {
                continue;
            };
            let budgets = self.budgets.entry(pod.key.clone());
            let budgets = budgets.or_insert_with(|| matching_budgets(view, &pod));
            let budget = match &budgets[..] {
                [budget] if is_ready(&pod) => Some(budget.key.clone()),
                _ => None,
            };

            let known = budget.as_ref().and_then(|budget| exhausted.get(budget)).cloned();
            match known.map_or_else(|| eviction(view, &pod, model.now()), Err) {
                Ok(writes) => {
                    model.write(ACTOR, ACTOR, writes);
                    has_evicted = true;
                }
                Err(reason) => {
                    exhausted.extend(budget.map(|budget| (budget, reason.clone())));
                    self.refusals.insert(pod.key.clone(), reason);
                    self.remaining.push(pod);
                }
            }
        }
        has_evicted
    }
}

/// Returns the writes of `pods/eviction`, or the reason of its refusal.
fn eviction(view: &View, pod: &Object, now: Millis) -> Result<Vec<Write>, String> {
    let charge = consume_budget(view, pod, now).map_err(|status| {
        status.causes.first().map_or(&status.message, |cause| &cause.message).clone()
    })?;
    let mut value = pod.value();
    set_disruption_target(&mut value, now);
    let deletion = if mark_deleted(pod, &mut value, now) {
        suppose_replaced(pod, &value).map_err(|error| error.to_string())?
    } else {
        Some(remove(pod))
    };
    Ok(deletion.into_iter().chain(charge).collect())
}
