//! Collects the commands of one decision, within its limits.
use super::reviews::Reviews;
use super::writes;
use crate::cache::bind_rules::BindRules;
use crate::cluster::Cluster;
use crate::cluster::node::NodeInfo;
use crate::limits::{
    BACKLOG_PODS, BINDS_MAX, MESSAGE_MILLIS, MESSAGE_MILLIS_MAX, MESSAGE_MILLIS_PER_POD,
    REFUSALS_MAX, SCHEDULED_EVENTS_MAX, SCHEDULED_EVENTS_MAX_IN_BACKLOG,
};
use crate::pod::{PodInfo, nominated_node_name, obstacle};
use crate::preemption::Budgets;
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::context::Context;

/// The effect of one pod on the rest of the decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// Nothing was written.
    Idle,
    /// The decision has a new command for the pod.
    Wrote,
    /// The pod waits for the next decision.
    Postponed,
    /// The result says nothing about the lane, and must not use up the node visits of later pods.
    Uncounted,
}

/// A pod, its future node, and the pods that must leave that node first.
pub(super) struct Placement {
    pub(super) pod: Arc<PodInfo>,
    pub(super) node: Arc<NodeInfo>,
    pub(super) victims: Vec<Arc<PodInfo>>,
}

impl Placement {
    /// Whether the victims are terminating and the pod is nominated.
    pub(super) fn is_in_progress(&self) -> bool {
        self.pod.pending.nominated == Some(self.node.id)
            && self.victims.iter().all(|victim| victim.is_terminating())
    }
}

/// The decision under construction, with the counts that its limits need.
pub(super) struct Commands<'a> {
    pub(super) context: Context<'a>,
    pub(super) decision: Decision,
    pub(super) reviews: Reviews<'a>,
    pub(super) binds: usize,
    /// The objects that nominating commands write. A later write in this decision would be refused.
    pub(super) written: BTreeSet<Key>,
    refusals: usize,
    /// The milliseconds before a message is written again if only its numbers have changed.
    message_pause: u64,
    /// The number of binds in this decision that get an Event.
    events_max: usize,
}

impl<'a> Commands<'a> {
    pub(super) fn new(context: Context<'a>, rules: &'a BindRules, pending_pods: u64) -> Self {
        let message_pause =
            (pending_pods * MESSAGE_MILLIS_PER_POD).clamp(MESSAGE_MILLIS, MESSAGE_MILLIS_MAX);
        let events_max = if pending_pods > BACKLOG_PODS {
            SCHEDULED_EVENTS_MAX_IN_BACKLOG
        } else {
            SCHEDULED_EVENTS_MAX
        };
        Self {
            context,
            decision: Decision::idle(),
            reviews: Reviews::new(context, rules),
            binds: 0,
            written: BTreeSet::new(),
            refusals: 0,
            message_pause,
            events_max,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.binds.max(self.decision.commands.len()) >= BINDS_MAX
    }

    /// Asks for the next decision as soon as this one is applied.
    pub(super) fn continue_later(&mut self) {
        self.decision.wake(self.context.now);
    }

    /// Leaves a pod to the next decision, which follows only if this one has commands.
    pub(super) fn postpone(&self) -> Progress {
        if self.decision.commands.is_empty() { Progress::Idle } else { Progress::Postponed }
    }

    /// Whether the pod pauses after a refused bind. If so, a decision follows the pause.
    pub(super) fn pauses(&mut self, pod: &PodInfo) -> bool {
        let Some(end) = self.reviews.pause_end(pod) else { return false };
        self.decision.wake(end);
        true
    }

    /// Deletes a review that has led to no bind, which frees the pod's place.
    pub(super) fn drop_review(&mut self, review: &Object) {
        self.decision.push(vec![writes::remove(review)], writes::note("review", None));
    }

    /// Appends the binding to `writes`. Returns false if the pod would become too large.
    pub(super) fn bind(&mut self, pod: &PodInfo, node: &NodeInfo, writes: &mut Vec<Write>) -> bool {
        assert!(self.reviews.allow(pod, node), "admission has allowed each bind that it must see");
        let review = self.reviews.admitted(pod, node);
        let Some(write) = writes::bind(self.context, pod, node, review) else { return false };
        writes.push(write);
        writes.extend(review.map(writes::remove));
        if self.binds < self.events_max {
            writes.extend(writes::scheduled_event(self.context, pod, node));
        }
        self.binds += 1;
        true
    }

    /// Marks the pod as unschedulable. If only the numbers in its message have changed, the write
    /// is delayed.
    ///
    /// For example, each new node turns "0/50 nodes are available" into "0/51 nodes are available".
    /// Without the delay, that would rewrite every pending pod.
    pub(super) fn refuse(
        &mut self,
        pod: &PodInfo,
        message: &str,
        keeps_nomination: bool,
    ) -> Progress {
        if obstacle::is_too_large(&pod.object) {
            return self.refuse_too_large(pod);
        }
        let same_nomination = keeps_nomination || pod.pending.nominated.is_none();
        if same_nomination && let Some(old) = &pod.pending.unschedulable {
            if old.message == message {
                return Progress::Idle;
            }
            let due = Millis(
                self.context.view.timer_start(old.probed).0.saturating_add(self.message_pause),
            );
            if due > self.context.now && letters(&old.message) == letters(message) {
                self.decision.wake(due);
                return Progress::Idle;
            }
        }

        if self.refusals == REFUSALS_MAX {
            self.continue_later();
            return Progress::Idle;
        }
        let nominated = if keeps_nomination { nominated_node_name(&pod.object) } else { None };
        let writes = writes::unschedulable(self.context, pod, message, nominated);
        if writes.is_empty() {
            return self.refuse_too_large(pod);
        }
        self.refusals += 1;
        self.decision.push(writes, writes::note("node", None));
        Progress::Wrote
    }

    /// Reports a pod that has no space left for a condition with an Event, and clears its
    /// nomination.
    fn refuse_too_large(&mut self, pod: &PodInfo) -> Progress {
        let cleared = pod.pending.nominated.and_then(|_| writes::clear_nomination(pod));
        let writes = cleared.into_iter().chain(writes::too_large_event(self.context, pod));
        self.decision.push(writes.collect(), writes::note("node", None));
        Progress::Uncounted
    }

    /// Adds a command from `nominations`.
    pub(super) fn push_nominations(&mut self, writes: Vec<Write>, note: String) {
        self.written.extend(writes.iter().map(|write| write.key.clone()));
        self.decision.push(writes, note);
        self.continue_later();
    }

    /// Returns the writes that nominate the pods, delete their victims, charge the victims' budgets
    /// and clear the nominations of lower priority on these nodes. Returns `None` if one command
    /// cannot hold them, or if the write for a pod or a victim cannot be built. `message` is the
    /// text for the pods' condition.
    ///
    /// The writes share one command, so no victim is deleted unless its space is reserved for the
    /// pod and its budget is charged.
    pub(super) fn nominations(
        &self,
        placements: &[Placement],
        message: &str,
        cluster: &Cluster,
        budgets: &Budgets<'_>,
    ) -> Option<Vec<Write>> {
        let mut all = Vec::new();
        let mut cleared = Vec::new();

        // A second write of the same pod would make this command fail. So no nomination is cleared
        // for a pod that this decision writes anyway.
        let earlier = self
            .decision
            .commands
            .iter()
            .flat_map(|command| &command.writes)
            .map(|write| &write.key);
        let mut written: BTreeSet<_> =
            placements.iter().map(|placement| &placement.pod.object.key).chain(earlier).collect();
        // Two gangs with mixed priorities must not clear each other's nominations in turn.
        let priority = placements.iter().map(|placement| placement.pod.priority()).min()?;

        for Placement { pod, node, victims } in placements {
            let nomination = writes::unschedulable(self.context, pod, message, Some(node.name()));
            if nomination.is_empty() {
                // The pod has no space left for its condition.
                return None;
            }
            all.extend(nomination);
            for victim in victims.iter().filter(|victim| !victim.is_terminating()) {
                all.extend(writes::preempt(self.context, &victim.object, pod, node)?);
            }
            // Pods of lower priority that wait for this node may no longer fit there.
            let lower = cluster
                .node(node.id)?
                .state
                .nominated
                .values()
                .filter(|other| other.priority() < priority);
            cleared.extend(
                lower
                    .filter(|other| written.insert(&other.object.key))
                    .filter_map(|other| writes::clear_nomination(other)),
            );
        }

        // Charge the budgets, so that an eviction cannot use the same allowance.
        let view = self.context.view;
        all.extend(
            budgets
                .used
                .iter()
                .filter_map(|(key, used)| writes::charge_budget(view.get_key(key)?, *used)),
        );

        // Only the cleared nominations may be left out if the command is too large.
        let required = all.len();
        all.append(&mut cleared);
        if !writes::fit_one_command(&all) {
            // These pods lose their nominations later, when they no longer fit.
            all.truncate(required);
        }
        writes::fit_one_command(&all).then_some(all)
    }
}

/// Counts each letter. Messages sort their reasons by node counts, so the order of the letters must
/// not matter.
fn letters(message: &str) -> [usize; 26] {
    let mut counts = [0; 26];
    for letter in message.bytes().filter(u8::is_ascii_lowercase) {
        counts[usize::from(letter - b'a')] += 1;
    }
    counts
}
