//! Finds the pods of lower priority whose removal lets a pod run (upstream: `DefaultPreemption`).
//!
//! `plan` finds the victims on one node, and `search` compares the plans of several nodes. Neither
//! changes the cluster: they run the filters with an `Overlay`, which supposes that pods have left.
//!
//! A victim is always a bound pod of strictly lower priority. A PodDisruptionBudget is only a
//! preference here: as in Kubernetes, it is violated if there is no other choice.
use crate::cluster::node::{NodeInfo, NodeRef};
use crate::limits::{VICTIM_BYTES_MAX, VICTIM_OVERHEAD_BYTES};
use crate::plugins;
use crate::plugins::cycle::{Cycle, Overlay};
use crate::plugins::reason::{Reason, Refusals};
use crate::pod::obstacle::is_too_large;
use crate::pod::terms::label_selector;
use crate::pod::{PodInfo, condition};
use crate::schedule_one::Diagnosis;
use api::kinds::core::pod::conditions::DISRUPTION_TARGET;
use api::selector::LabelSelector;
use api::typed::ConditionStatus;
use api::typed::core_v1::Pod;
use api::typed::policy_v1::{PodDisruptionBudget, PodDisruptionBudgetStatus};
use model::object::key::Key;
use model::object::{Object, raw};
use model::record::facet_size;
use model::revision::Millis;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

/// The reason of a victim's condition `DisruptionTarget`.
pub const PREEMPTED: &str = "PreemptionByScheduler";
pub(crate) const NEVER: &str = "not eligible due to preemptionPolicy=Never.";
pub(crate) const WAITING: &str = "not eligible due to a terminating pod on the nominated node.";

/// Restricts a search for victims.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    /// The gang that is being placed. Preempting its own pods would not bring it closer to its
    /// `minCount`.
    pub(crate) gang: Option<&'a Key>,
    /// The caller only needs to know whether a plan exists.
    pub(crate) any_plan: bool,
}

/// The pods that must leave one node.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) node: Arc<NodeInfo>,
    pub(crate) victims: Vec<Arc<PodInfo>>,
    budget_violations: usize,
}

impl Plan {
    /// Returns a value by which the best plan sorts first. The best plan has the fewest budget
    /// violations, then the lowest highest priority, the smallest sum of priorities, the fewest
    /// victims, and the latest start of its most important victim.
    fn cost(&self) -> impl Ord + use<> {
        let (priority, started) =
            self.victims.iter().map(|victim| importance(victim)).max().unwrap_or_default();
        // The offset makes each victim add to the sum, even with a negative priority.
        let sum: i128 = self
            .victims
            .iter()
            .map(|victim| i128::from(victim.priority()) - i128::from(i32::MIN))
            .sum();
        (self.budget_violations, priority, sum, self.victims.len(), started)
    }
}

/// Returns a value by which the most important pod sorts last. Of two pods with equal priority, the
/// one that started earlier is more important.
fn importance(pod: &PodInfo) -> (i64, Reverse<Millis>) {
    (pod.priority(), Reverse(pod.started.unwrap_or(Millis(u64::MAX))))
}

/// Whether a preempted pod is still terminating on the nominated node, and that node can still
/// become feasible.
pub(crate) fn waits_for_victims(cycle: Cycle<'_>, nominated: NodeRef<'_>) -> bool {
    terminating(cycle, nominated).any(|pod| was_preempted(pod)) && is_resolvable(cycle, nominated)
}

/// Whether the pod has the condition that a scheduler gives to its victims.
fn was_preempted(pod: &PodInfo) -> bool {
    let status = raw::get(&pod.object.bytes, &Pod::FIELD.status()).unwrap_or_default();
    condition(status, DISRUPTION_TARGET, ConditionStatus::True, PREEMPTED).is_some()
}

/// Returns a plan without new victims, if the pods that are already terminating on the node free
/// enough.
pub(crate) fn plan_in_progress(cycle: Cycle<'_>, node: NodeRef<'_>) -> Option<Plan> {
    plugins::filter(cycle, node, &without(cycle, node, terminating(cycle, node))).ok()?;
    Some(Plan {
        node: node.info.clone(),
        victims: terminating(cycle, node).cloned().collect(),
        budget_violations: 0,
    })
}

/// Returns the node's pods of lower priority that are being deleted.
fn terminating<'a>(
    cycle: Cycle<'_>,
    node: NodeRef<'a>,
) -> impl Iterator<Item = &'a Arc<PodInfo>> + use<'a> {
    node.state.bound_below(cycle.class.template.priority).filter(|pod| pod.is_terminating())
}

/// Whether the node refuses the pod for a reason that removing pods might end.
fn is_resolvable(cycle: Cycle<'_>, node: NodeRef<'_>) -> bool {
    plugins::filter(cycle, node, &Overlay::default()).is_err_and(Reason::is_resolvable)
}

/// Returns the overlay that supposes that `pods` have left the node.
fn without<'a>(
    cycle: Cycle<'_>,
    node: NodeRef<'_>,
    pods: impl Iterator<Item = &'a Arc<PodInfo>>,
) -> Overlay {
    let mut overlay = Overlay::default();
    for pod in pods {
        overlay.change(cycle, node.info, pod, -1);
    }
    overlay
}

/// Supposes that all pods of lower priority have left the node.
pub(crate) fn without_lower_priorities(
    cycle: Cycle<'_>,
    node: NodeRef<'_>,
) -> Result<Overlay, Reason> {
    let template = &cycle.class.template;
    node.state.requests_below(template.priority).next().ok_or(Reason::NoVictims)?;

    // If only requests matter, the node's sums for each priority save a pass over its pods.
    let needs_each_pod = cycle.volumes.is_some()
        || cycle.class.filters_by_topology()
        || !template.ports.is_empty()
        || !template.disks.is_empty();
    if needs_each_pod {
        return Ok(without(cycle, node, node.state.bound_below(template.priority)));
    }
    let mut overlay = Overlay::default();
    for requests in node.state.requests_below(template.priority) {
        overlay.requested.add(requests, -1);
    }
    Ok(overlay)
}

/// Returns the best plan among the first candidates from the pod's seed on, or why there is none.
pub(crate) fn search(
    cycle: Cycle<'_>,
    pod: &PodInfo,
    diagnosis: Diagnosis,
    scope: Scope<'_>,
    budgets: &mut Budgets<'_>,
) -> Result<Plan, Refusals> {
    if let Some(refusals) = diagnosis.preemption {
        return Err(refusals);
    }
    let profile = &cycle.class.profile;
    let enough = profile
        .candidates_min
        .max(diagnosis.refusals.resolvable() * profile.candidates_percent / 100);
    let mut plans = Vec::new();
    let mut refusals = Refusals::default();
    let mut within_budgets = false;
    for node in cycle.nodes(pod.seed()).filter(|node| is_resolvable(cycle, *node)) {
        match plan(cycle, node, scope.gang, budgets) {
            Ok(plan) if scope.any_plan => return Ok(plan),
            Ok(plan) => {
                within_budgets |= plan.budget_violations == 0;
                plans.push(plan);
            }
            Err(reason) => refusals.add(reason, 1),
        }
        // A sample of the nodes is enough, unless all its plans violate a budget.
        if within_budgets && plans.len() >= enough {
            break;
        }
    }
    let best = plans.into_iter().min_by_key(Plan::cost);
    best.ok_or_else(|| {
        refusals.with_rest(Reason::PreemptionNotHelpful, cycle.cluster.summary.node_count)
    })
}

/// Chooses the victims that must leave `node` so that the pod fits, or says why there are none.
///
/// It supposes that all pods of lower priority have left, and then puts back as many as possible. A
/// pod that is put back earlier is more likely to stay. So those that a budget protects come first,
/// and otherwise the more important ones.
fn plan(
    cycle: Cycle<'_>,
    node: NodeRef<'_>,
    gang: Option<&Key>,
    budgets: &mut Budgets<'_>,
) -> Result<Plan, Reason> {
    let mut overlay = without_lower_priorities(cycle, node)?;
    plugins::filter(cycle, node, &overlay)?;

    // Some pods must stay in any case. Preempting a pod of the same gang would not bring the gang
    // closer to its `minCount`, and a pod near the size limit cannot take a victim's condition.
    let mut lower: Vec<_> = node.state.bound_below(cycle.class.template.priority).collect();
    let in_gang = |pod: &PodInfo| gang.is_some() && pod.group.as_ref() == gang;
    for spared in lower
        .extract_if(.., |pod| !pod.is_terminating() && (in_gang(pod) || is_too_large(&pod.object)))
    {
        overlay.change(cycle, node.info, spared, 1);
        let reason = if in_gang(spared) { Reason::NoVictims } else { Reason::VictimsTooLarge };
        plugins::filter(cycle, node, &overlay).or(Err(reason))?;
    }

    // The more important pods return first. Of otherwise equal pods, a terminating pod is the
    // better victim.
    lower.sort_by_key(|pod| (Reverse(importance(pod)), pod.is_terminating()));
    // A stable sort then moves the pods to the front whose budgets allow no further disruption.
    // The budgets' counts are copied, because this plan may not be chosen.
    let mut used = budgets.used.clone();
    let mut lower: Vec<_> = lower
        .into_iter()
        .map(|pod| (!budgets.exist || budgets.disrupt(pod, &mut used), pod))
        .collect();
    lower.sort_by_key(|(allowed, _)| *allowed);

    // Each pod whose return would make the node refuse the new pod is a victim.
    let mut plan = Plan { node: node.info.clone(), victims: Vec::new(), budget_violations: 0 };
    for (allowed, pod) in lower {
        overlay.change(cycle, node.info, pod, 1);
        if plugins::filter(cycle, node, &overlay).is_err() {
            overlay.change(cycle, node.info, pod, -1);
            plan.victims.push(pod.clone());
            plan.budget_violations += usize::from(!allowed);
        }
    }

    // One command must hold all victims. Those that are terminating need no write.
    let written =
        plan.victims.iter().filter(|victim| !victim.is_terminating()).map(|victim| &victim.object);
    let bytes: usize =
        written.map(|pod| pod.bytes.len() + facet_size(&pod.facet) + VICTIM_OVERHEAD_BYTES).sum();
    if bytes > VICTIM_BYTES_MAX { Err(Reason::VictimsTooLarge) } else { Ok(plan) }
}

struct Budget<'a> {
    key: &'a Key,
    selector: LabelSelector,
    status: Value,
}

impl<'a> Budget<'a> {
    /// Decodes the selector and the status of a PodDisruptionBudget.
    fn read(budget: &'a Arc<Object>) -> Self {
        Self {
            key: &budget.key,
            selector: label_selector(&PodDisruptionBudget::FIELD.spec().selector().decode(budget)),
            status: PodDisruptionBudget::FIELD.status().decode(budget),
        }
    }
}

/// The PodDisruptionBudgets of a view. Those of a namespace are decoded when they are first needed.
pub(crate) struct Budgets<'a> {
    view: &'a View,
    exist: bool,
    by_namespace: BTreeMap<Arc<str>, Vec<Budget<'a>>>,
    /// The disruptions that the command under construction takes from each budget.
    pub(crate) used: BTreeMap<&'a Key, i64>,
}

impl<'a> Budgets<'a> {
    pub(crate) fn new(view: &'a View) -> Self {
        Self {
            view,
            exist: view.count(PodDisruptionBudget::RESOURCE, None) > 0,
            by_namespace: BTreeMap::new(),
            used: BTreeMap::new(),
        }
    }

    /// Counts the plan's new victims against their budgets, in `used`.
    pub(crate) fn charge(&mut self, plan: &Plan) {
        let mut used = std::mem::take(&mut self.used);
        for victim in plan.victims.iter().filter(|victim| !victim.is_terminating()) {
            self.disrupt(victim, &mut used);
        }
        self.used = used;
    }

    /// Adds the pod's disruption to `used`, and returns whether all its budgets allow it.
    fn disrupt(&mut self, pod: &PodInfo, used: &mut BTreeMap<&'a Key, i64>) -> bool {
        let Object { key, facet, .. } = &*pod.object;
        let list = || {
            self.view
                .list(PodDisruptionBudget::RESOURCE, Some(&key.namespace))
                .map(Budget::read)
                .collect()
        };
        let mut allowed = true;
        for budget in self.by_namespace.entry(key.namespace.clone()).or_insert_with(list) {
            // Unlike eviction, kube-scheduler ignores empty selectors and pods without labels.
            let selected = !budget.selector.is_empty()
                && !facet.labels.is_empty()
                && budget.selector.matches(facet);
            let status = PodDisruptionBudgetStatus::new(&budget.status);
            // An eviction has already charged the budget for each pod in `disruptedPods`.
            if selected && status.disrupted_pods().json().get(&*key.name).is_none() {
                let used = used.entry(budget.key).or_default();
                *used += 1;
                allowed &= *used <= status.disruptions_allowed().unwrap_or(0);
            }
        }
        allowed
    }
}
