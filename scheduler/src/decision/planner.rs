//! Tries to place pods one after another. Each result is assumed in the cluster for the following
//! pods, and is undone at the end of the decision.
//!
//! Each assumption must go through `change`, which records it. `roll_back` can then return to any
//! savepoint, for example when a gang turns out not to fit.
use crate::batch::Batch;
use crate::class::Class;
use crate::cluster::Cluster;
use crate::cluster::node::{NodeInfo, NodeRef, Presence};
use crate::explanation::Explanation;
use crate::id::Id;
use crate::plugins;
use crate::plugins::cycle::{Cycle, Overlay};
use crate::plugins::inter_pod_affinity::matches_assumed_pods;
use crate::plugins::reason::{Reason, Refusals, none_available};
use crate::plugins::volume_binding::Volumes;
use crate::pod::{PodInfo, obstacle};
use crate::preemption::{self, Budgets, Plan, Scope};
use crate::profile::Plugin;
use crate::profile::configuration::Configuration;
use crate::schedule_one::{self, Diagnosis};
use crate::topology::Counter;
use api::volume_binding::{Binding, Blocked, Taken};
use model::object::key::Key;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::context::Context;

/// kube-scheduler's plug-in `DynamicResources` adds this text for every pod without ResourceClaims.
const NO_RESOURCE_CLAIMS: &str = "no new claims to deallocate";

/// The result of the search for one pod's node.
#[derive(Clone, Debug)]
pub(super) enum Attempt {
    /// The pod fits on this node, with these writes for its claims.
    Fits { node: Arc<NodeInfo>, volumes: Binding },
    /// The pod fits once the plan's victims have left. The message says why it does not fit now.
    Preempts {
        plan: Plan,
        message: String,
        /// The reserved volumes, if the pod has claims and belongs to a gang.
        volumes: Option<Binding>,
    },
    /// The pod stays pending, with this message in its condition.
    Refused { message: Arc<str>, keeps_nomination: bool },
    /// The result depends on whether an earlier command of this decision succeeds.
    Later,
}

/// Finds nodes for the pods of one decision. It builds no commands.
pub(super) struct Planner<'a> {
    context: Context<'a>,
    configuration: &'a Configuration,
    pub(super) cluster: &'a mut Cluster,
    /// The state of the fast search. `None` selects the plain search, which reuses nothing between
    /// pods.
    batch: Option<&'a mut Batch>,
    /// The classes of the pods so far, by equivalence id and `Cluster::terms_version`.
    classes: BTreeMap<(Id, u64), Arc<Class>>,
    /// Refusals and postponed preemptions by class id, journal position and gang.
    refused: BTreeMap<(Id, usize, Option<Key>), Attempt>,
    /// A decision preempts once, because the next preemption must see the new victims and budgets.
    pub(super) has_preempted: bool,
    /// The assumptions so far, each as the arguments of `Cluster::change_pod`.
    changes: Vec<(Id, Arc<PodInfo>, Presence, i64)>,
    /// The node of each pod whose bind has a review, by the id of the pod.
    reviewed: BTreeMap<Id, Id>,
    /// The volumes and claims that earlier pods of this decision have reserved.
    pub(super) taken: Taken,
    pub(super) budgets: Budgets<'a>,
    /// The pod whose attempt is recorded in `explanation`.
    pub(super) explained: Option<Id>,
    pub(super) explanation: Option<Explanation>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        context: Context<'a>,
        configuration: &'a Configuration,
        cluster: &'a mut Cluster,
        batch: Option<&'a mut Batch>,
    ) -> Self {
        Self {
            context,
            configuration,
            cluster,
            batch,
            classes: BTreeMap::new(),
            refused: BTreeMap::new(),
            has_preempted: false,
            changes: Vec::new(),
            reviewed: BTreeMap::new(),
            taken: Taken::default(),
            budgets: Budgets::new(context.view),
            explained: None,
            explanation: None,
        }
    }

    /// Whether a profile has the pod's scheduler name.
    pub(super) fn serves(&self, pod: &PodInfo) -> bool {
        self.configuration.profiles.contains_key(&pod.template.scheduler_name)
    }

    /// Returns the pod's class. Equal pods share it until the set of affinity terms in the cluster
    /// changes.
    pub(super) fn class(&mut self, pod: &PodInfo) -> Arc<Class> {
        let profiles = &self.configuration.profiles;
        let build = || {
            Arc::new(Class::of(
                pod,
                &profiles[&pod.template.scheduler_name],
                self.cluster,
                self.context.view,
            ))
        };
        if self.batch.is_none() {
            return build();
        }
        self.classes
            .entry((pod.pending.equivalence, self.cluster.terms_version))
            .or_insert_with(build)
            .clone()
    }

    /// Counts the pod on `node` for the rest of the decision, in place of its earlier nomination.
    pub(super) fn assume(&mut self, pod: &Arc<PodInfo>, node: Id, presence: Presence) {
        self.remove_nomination(pod);
        self.change(node, pod, presence, 1);
    }

    /// Keeps the place of a pod whose bind has a review, unless the node was deleted.
    pub(super) fn reserve(&mut self, pod: &Arc<PodInfo>, node: Id) {
        if self.cluster.node(node).is_some() {
            self.reviewed.insert(pod.id, node);
            self.assume(pod, node, Presence::Assumed);
        }
    }

    /// Undoes `reserve` before the pod's attempt, which still prefers that node.
    pub(super) fn release(&mut self, pod: &Arc<PodInfo>) {
        if let Some(&node) = self.reviewed.get(&pod.id) {
            self.change(node, pod, Presence::Assumed, -1);
        }
    }

    /// Removes the victims and the node's other terminating pods of lower priority. The next
    /// decision cannot tell them apart, and it must find the same nodes for the rest of the gang.
    pub(super) fn assume_preempted(&mut self, pod: &PodInfo, plan: &Plan) {
        self.budgets.charge(plan);
        let lower = self
            .cluster
            .node(plan.node.id)
            .into_iter()
            .flat_map(|node| node.state.bound_below(pod.priority()));
        let terminating: Vec<_> = lower.filter(|other| other.is_terminating()).cloned().collect();
        for victim in
            plan.victims.iter().filter(|victim| !victim.is_terminating()).chain(&terminating)
        {
            self.change(plan.node.id, victim, Presence::Bound, -1);
        }
    }

    pub(super) fn remove_nomination(&mut self, pod: &Arc<PodInfo>) {
        if let Some(node) =
            pod.pending.nominated.filter(|node| self.cluster.is_nominated(pod, *node))
        {
            self.change(node, pod, Presence::Nominated, -1);
        }
    }

    fn change(&mut self, node: Id, pod: &Arc<PodInfo>, presence: Presence, sign: i64) {
        self.cluster.change_pod(node, pod, presence, sign);
        self.changes.push((node, pod.clone(), presence, sign));
    }

    pub(super) fn savepoint(&self) -> usize {
        self.changes.len()
    }

    /// Undoes the assumptions since `savepoint`, newest first. The savepoint 0 undoes all.
    pub(super) fn roll_back(&mut self, savepoint: usize) {
        for (node, pod, presence, sign) in self.changes.drain(savepoint..).rev() {
            self.cluster.change_pod(node, &pod, presence, -sign);
        }
    }

    /// Finds a node or victims for the pod. It records the pod's volumes in `taken`, but does not
    /// assume the pod.
    pub(super) fn attempt(&mut self, pod: &Arc<PodInfo>, in_gang: bool) -> Attempt {
        let class = self.class(pod);
        let explained = self.explained == Some(pod.id);
        if let Some(message) = obstacle::find(pod) {
            if explained {
                self.explanation =
                    Some(Explanation { message: message.clone(), ..Explanation::default() });
            }
            return Attempt::Refused { message: message.into(), keeps_nomination: false };
        }
        if !in_gang && !pod.claims.is_empty() {
            self.taken.begin_command();
        }

        // Pods of one class get the same refusal while the cluster is unchanged. That does not hold
        // for a pod with claims or a nomination, and an explanation needs a real search.
        let shared = self.batch.is_some()
            && pod.claims.is_empty()
            && pod.pending.nominated.is_none()
            && !explained;
        let gang = if in_gang { pod.group.clone() } else { None };
        let key = (class.id, self.cluster.position(), gang);
        if shared && let Some(refused) = self.refused.get(&key) {
            return refused.clone();
        }

        // The space that is reserved for this pod must not count against it.
        let savepoint = self.savepoint();
        self.remove_nomination(pod);
        let attempt = self.pre_filter_and_search(pod, &class, in_gang);
        self.roll_back(savepoint);

        let postponed = self.has_preempted && matches!(attempt, Attempt::Preempts { .. });
        if shared && (postponed || matches!(attempt, Attempt::Refused { .. })) {
            self.refused.insert(key, attempt.clone());
        }
        if explained {
            describe(self.explanation.get_or_insert_default(), pod, &attempt);
        }
        attempt
    }

    /// Refuses a pod for reasons that hold on all nodes, such as a missing claim, and otherwise
    /// searches the nodes (upstream: `PreFilter`).
    fn pre_filter_and_search(
        &mut self,
        pod: &PodInfo,
        class: &Arc<Class>,
        in_gang: bool,
    ) -> Attempt {
        if self.cluster.summary.node_count == 0 {
            return Attempt::Refused {
                message: "no nodes available to schedule pods".into(),
                keeps_nomination: false,
            };
        }
        if class.named_nodes.as_ref().is_some_and(Vec::is_empty) {
            return self.refuse_everywhere(
                pod,
                class,
                Plugin::NodeAffinity,
                "pod affinity terms conflict",
            );
        }
        if pod.claims.is_empty() {
            return self.search(pod, class, None, in_gang);
        }
        match Volumes::prepare(self.context.view, self.cluster, &class.profile, pod, &self.taken) {
            Ok(volumes) => self.search(pod, class, Some(&volumes), in_gang),
            Err(Blocked::Later) => {
                model::mark!("pod-waits-for-earlier-volume-binding");
                Attempt::Later
            }
            Err(Blocked::Unschedulable(reason)) => {
                self.refuse_everywhere(pod, class, Plugin::VolumeBinding, &reason)
            }
        }
    }

    /// Returns kube-scheduler's message for a pod that `plugin` refuses before any node is tried.
    fn refuse_everywhere(
        &mut self,
        pod: &PodInfo,
        class: &Class,
        plugin: Plugin,
        reason: &str,
    ) -> Attempt {
        if self.explained == Some(pod.id) {
            self.explanation = Some(Explanation::refused_everywhere(self.cluster, plugin, reason));
        }
        let nodes = self.cluster.summary.node_count;
        let mut message = none_available(nodes, reason);
        if class.profile.runs(Plugin::DefaultPreemption) {
            let not_helpful =
                Refusals::default().with_rest(Reason::PreemptionNotHelpful, nodes).message(class);
            message += " preemption: ";
            message += if pod.template.may_preempt { &not_helpful } else { preemption::NEVER };
        }
        Attempt::Refused { message: message.into(), keeps_nomination: false }
    }

    /// Selects the best node for the pod, and reserves its volumes in `taken`. If no node fits, it
    /// looks for pods to preempt.
    ///
    /// `class` stands for all pods that no filter and no score can tell from this one. `in_gang`
    /// says that the pod is placed on trial together with its group.
    fn search(
        &mut self,
        pod: &PodInfo,
        class: &Arc<Class>,
        volumes: Option<&Volumes<'_>>,
        in_gang: bool,
    ) -> Attempt {
        // Count the pods that matter for spreading and affinity. The fast search, which has a
        // `batch`, updates its kept counters. The plain search, against which tests check it,
        // counts all pods again.
        let cluster = &*self.cluster;
        let plain: Vec<Counter>;
        let (counters, indexes) = match &mut self.batch {
            Some(batch) => (batch.counters.of(class, cluster), Some(&mut batch.indexes)),
            None => {
                plain = class
                    .queries
                    .iter()
                    .map(|(_, query)| Counter::count_plainly(query, cluster))
                    .collect();
                (plain.iter().collect(), None)
            }
        };
        let cycle = Cycle { cluster, class, counters: &counters, volumes };
        // A user has asked for an explanation of this pod.
        if self.explained == Some(pod.id) {
            self.explanation = Some(Explanation::of_nodes(cycle));
        }

        // A nominated node that fits wins without scores, because victims have left it or volumes
        // were created there for this pod. So does the node that admission has allowed.
        let nominated = self.reviewed.get(&pod.id).copied().or(pod.pending.nominated);
        let nominated = nominated.and_then(|id| cluster.node(id));
        let selected = match (nominated, indexes) {
            (Some(node), _) if plugins::filter(cycle, node, &Overlay::default()).is_ok() => {
                Ok(node)
            }
            (_, Some(indexes)) => indexes.select(class, cycle, pod.seed()),
            (_, None) => schedule_one::select(cycle, pod.seed()),
        };

        match selected {
            Ok(NodeRef { info, .. }) => {
                model::mark!(
                    "pod-lost-its-reserved-node",
                    if nominated.is_some_and(|node| node.info.id != info.id)
                );
                let volumes = volumes.map(|volumes| {
                    volumes.binding.bind(&info.object, self.context.now, &mut self.taken)
                });
                Attempt::Fits {
                    node: info.clone(),
                    volumes: volumes.unwrap_or(Binding { writes: Vec::new(), ready: true }),
                }
            }
            // The pod requires a pod whose bind is in this decision, and may still fail. The next
            // decision knows the result.
            Err(_) if matches_assumed_pods(cycle) => {
                model::mark!("pod-waits-for-assumed-pods");
                Attempt::Later
            }
            Err(diagnosis) => {
                // A decision preempts only once. After that it is enough to know that a plan
                // exists.
                let any_plan = self.has_preempted && self.explained != Some(pod.id);
                let gang = if in_gang { pod.group.as_ref() } else { None };
                let scope = Scope { gang, any_plan };
                let mut attempt = post_filter(cycle, pod, diagnosis, &mut self.budgets, scope);
                if in_gang && let Attempt::Preempts { plan, volumes: binding, .. } = &mut attempt {
                    // The gang's other pods must not count on the same volumes.
                    *binding = volumes.map(|volumes| {
                        volumes.binding.bind(&plan.node.object, self.context.now, &mut self.taken)
                    });
                }
                attempt
            }
        }
    }
}

/// Decides whether a pod that fits nowhere preempts other pods (upstream: `PostFilter`). A pod
/// whose earlier victims are still terminating waits for them, instead of choosing more.
fn post_filter(
    cycle: Cycle<'_>,
    pod: &PodInfo,
    diagnosis: Diagnosis,
    budgets: &mut Budgets<'_>,
    scope: Scope<'_>,
) -> Attempt {
    let message = diagnosis.refusals.message(cycle.class);
    let refused = |outcome: &str, keeps_nomination| Attempt::Refused {
        message: format!("{message} {NO_RESOURCE_CLAIMS}, preemption: {outcome}").into(),
        keeps_nomination,
    };
    if !cycle.class.profile.runs(Plugin::DefaultPreemption) {
        return Attempt::Refused {
            message: format!("{message} {NO_RESOURCE_CLAIMS}").into(),
            keeps_nomination: true,
        };
    }
    if !pod.template.may_preempt {
        return refused(preemption::NEVER, true);
    }

    let nominated = pod.pending.nominated.and_then(|id| cycle.cluster.node(id));
    // A gang needs a plan for each of its pods, to know whether it will still fit.
    if scope.gang.is_none()
        && nominated.is_some_and(|node| preemption::waits_for_victims(cycle, node))
    {
        model::mark!("preemptor-waits-for-victims");
        return refused(preemption::WAITING, true);
    }
    let in_progress = nominated.and_then(|node| preemption::plan_in_progress(cycle, node));
    match in_progress.map_or_else(|| preemption::search(cycle, pod, diagnosis, scope, budgets), Ok)
    {
        Ok(plan) => Attempt::Preempts { plan, message, volumes: None },
        Err(refusals) => refused(&refusals.message(cycle.class), false),
    }
}

pub(super) fn provisioning_message(node: &NodeInfo) -> String {
    format!("waiting for a volume to be provisioned on node {}", node.name())
}

/// Adds the result of an attempt to the pod's explanation.
fn describe(explanation: &mut Explanation, pod: &PodInfo, attempt: &Attempt) {
    match attempt {
        Attempt::Fits { node, volumes } if volumes.ready => explanation.choose(node.name()),
        Attempt::Fits { node, .. } => {
            explanation.message = provisioning_message(node);
            explanation.nominated_node = Some(node.name().into());
            explanation
                .remedies
                .push("check that the provisioner of the claim's StorageClass is running".into());
        }
        Attempt::Preempts { plan, message, .. } => {
            let keys = plan.victims.iter().map(|victim| &victim.object.key);
            explanation.victims =
                keys.map(|key| format!("{}/{}", key.namespace, key.name)).collect();
            explanation.victims.sort();
            explanation.message.clone_from(message);
            explanation.nominate(Some(plan.node.name()));
        }
        Attempt::Refused { message, keeps_nomination } => {
            explanation.message = message.to_string();
            if *keeps_nomination {
                explanation.nominate(crate::pod::nominated_node_name(&pod.object));
            }
            if explanation.nodes.is_empty() {
                explanation.remedies.push("add a node".into());
            }
        }
        Attempt::Later => {
            explanation.message = "waiting for an earlier pod in the queue to be bound".into()
        }
    }
}
