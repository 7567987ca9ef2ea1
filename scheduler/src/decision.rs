//! One decision: takes pods from the queue, and binds them, preempts for them or marks them as
//! unschedulable.
//!
//! A `Pass` chooses the order of the pods, its `Planner` finds their nodes, and `Commands` collects
//! the writes.
//!
//! What must stay true:
//! - Each command can fail alone, so no command may need an earlier one to succeed.
//! - A decision preempts at most once, because the next preemption must see the new victims.
//! - The limits count pods and nodes, never time, so a replay stops at the same pod.
//! - All assumptions are undone at the end, so the cache equals the view again.
mod commands;
mod planner;
mod pod_group;
mod reviews;
mod writes;

use crate::cache::Cache;
use crate::cache::queue::Queue;
use crate::cluster::node::{NodeInfo, Presence};
use crate::explanation::Explanation;
use crate::id::Id;
use crate::limits::{NODE_VISITS_MAX, SINGLE_POD_PARTS, TRIAL_PODS_MAX, VISIT_BYTES};
use crate::pod::{PodInfo, obstacle, pod_id};
use crate::preemption::Plan;
use crate::profile::configuration::Configuration;
use api::admission::bind_review::{self, BindReview};
use commands::{Commands, Placement, Progress};
use model::command::Write;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use planner::{Attempt, Planner, provisioning_message};
use pod_group::Gang;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::context::Context;

/// How a decision searches for nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// Reuses counters and indexes between pods (`batch.rs`).
    Indexed,
    /// Looks at every node for each pod, so that tests can check the indexed search.
    Plain,
}

/// What a pass has done with a PodGroup.
#[derive(Clone, Copy, Debug)]
enum GroupState {
    /// It has handled all pods together.
    Gang,
    /// It schedules the pods one by one, and has bound none yet.
    NoneBound,
    /// It schedules the pods one by one, and has set the group's condition with the first bind.
    SomeBound,
}

/// One pass over the queue.
pub(crate) struct Pass<'a> {
    configuration: &'a Configuration,
    pods: &'a BTreeMap<Id, Arc<PodInfo>>,
    queue: &'a Queue,
    planner: Planner<'a>,
    commands: Commands<'a>,
    groups: BTreeMap<&'a Key, GroupState>,
}

impl<'a> Pass<'a> {
    /// Prepares a pass. `cache` must match the context's view.
    pub(crate) fn new(context: Context<'a>, cache: &'a mut Cache, search: Search) -> Self {
        let Cache { configuration, cluster, pods, queue, batch, bind_rules, .. } = cache;
        let planner = Planner::new(
            context,
            configuration,
            cluster,
            (search == Search::Indexed).then_some(batch),
        );
        Self {
            configuration,
            pods,
            queue,
            planner,
            commands: Commands::new(context, bind_rules, queue.pod_count),
            groups: BTreeMap::new(),
        }
    }

    /// Schedules pods up to the limits of one decision, and returns its commands.
    pub(crate) fn decide(mut self) -> Decision {
        self.run();
        self.planner.roll_back(0);
        self.report_refused_groups();
        if let Some(warning) =
            writes::configuration_warning(self.commands.context, self.configuration)
        {
            self.commands
                .decision
                .push(vec![warning], writes::note("configuration", Some("invalid")));
        }
        self.commands.decision
    }

    /// Assumes each pod that fits, and builds no commands. The pods of a gang count one by one.
    pub(crate) fn placeable(mut self) -> BTreeSet<Key> {
        let mut cursor = self.queue.cursor(self.configuration.profiles.keys());
        let mut placed = BTreeSet::new();
        while let Some(pod) = cursor.next()
            && placed.len() < TRIAL_PODS_MAX
        {
            let class = self.planner.class(pod);
            if let Attempt::Fits { node, .. } = self.planner.attempt(pod, false) {
                self.planner.assume(pod, node.id, Presence::Assumed);
                placed.insert(pod.object.key.clone());
            } else if class.represents_lane(pod, self.planner.cluster) {
                cursor.skip_lane();
            }
        }
        self.planner.roll_back(0);
        placed
    }

    /// Sets the condition of the groups whose pods are scheduled one by one, if all of them are
    /// unschedulable.
    fn report_refused_groups(&mut self) {
        const PROBLEM: &str =
            "no pod of the group can be scheduled; see the conditions of its pods";
        let context = self.commands.context;
        for (key, state) in &self.groups {
            if matches!(state, GroupState::NoneBound)
                && !self.planner.cluster.summary.group_members.contains_key(key)
                && self.queue.members(key).all(|pod| pod.pending.unschedulable.is_some())
                && let Some(group) = context.view.get_key(key)
            {
                let condition = writes::group_condition(context, group, Some(PROBLEM));
                self.commands.decision.push(Vec::from_iter(condition), writes::note("node", None));
            }
        }
    }

    /// Runs up to `pod`. If the decision does not reach the pod, the pod is tried after the
    /// decision's last pod.
    pub(crate) fn explain(mut self, pod: &'a Arc<PodInfo>) -> Explanation {
        if !self.planner.serves(pod) {
            return Explanation::of_other_scheduler(
                &pod.template.scheduler_name,
                self.configuration,
            );
        }
        self.planner.explained = Some(pod.id);
        self.run();
        if self.planner.explanation.is_none() {
            if let Some(message) = self.commands.reviews.obstacle(pod) {
                return Explanation { message, ..Explanation::default() };
            }
            self.schedule(pod);
        }
        if self.planner.explanation.is_none() {
            // The pod's gang reaches its minCount without it.
            self.planner.attempt(pod, false);
        }
        self.planner.explanation.unwrap_or_default()
    }

    /// Schedules the pending pods in the order of the queue, until a limit of the decision is
    /// reached.
    ///
    /// One limit counts commands, and the other counts visits of nodes. The first pod of a class
    /// looks at all nodes, and so does each pod with claims. Further pods use the class's index,
    /// and are nearly free. The visits are counted by this rule and not measured, because the
    /// decision must not depend on what the cache holds.
    ///
    /// A *class* has the pods that no filter and no score can distinguish. A *lane* is a sequence
    /// of equal pods in the queue, which can be skipped together.
    fn run(&mut self) {
        for pod in self.reserve_reviewed() {
            self.end_review(pod);
        }

        let mut cursor = self.queue.cursor(self.configuration.profiles.keys());
        // The visits that each class adds with its next pod.
        let mut counted: BTreeMap<Id, usize> = BTreeMap::new();
        let mut visits: usize = 0;
        // The priority of the first pod that was left for the next decision. No lower priority may
        // overtake it.
        let mut postponed = None;
        while let Some(pod) = cursor.next() {
            if self.commands.reviews.open.contains_key(&pod.id) {
                continue;
            }
            let would_overtake = postponed.is_some_and(|priority| pod.priority() < priority);
            if self.commands.is_full() || would_overtake {
                model::mark!("scheduling-pass-cut-short");
                return self.commands.continue_later();
            }

            let class = self.planner.class(pod);
            let searches = !counted.contains_key(&class.id) || !pod.claims.is_empty();
            // When the visits are used up, only the lanes that have begun go on. The limit applies
            // only after a command, because the next decision would otherwise stop at the same pod.
            let is_out_of_visits =
                visits >= NODE_VISITS_MAX && !self.commands.decision.commands.is_empty();
            if searches && is_out_of_visits {
                postponed = Some(pod.priority());
                cursor.skip_lane();
                cursor.skip_new_lanes();
                self.commands.continue_later();
                continue;
            }

            let binds = self.commands.binds;
            match self.schedule(pod) {
                // A pass that explains one pod ends with that pod.
                _ if self.planner.explanation.is_some() => return,
                // Nothing was written for this pod, so nothing would be for the equal pods behind
                // it.
                Progress::Idle if class.represents_lane(pod, self.planner.cluster) => {
                    cursor.skip_lane()
                }
                Progress::Postponed => {
                    postponed = Some(pod.priority());
                    cursor.skip_lane();
                }
                Progress::Wrote if searches => {
                    // A large pod costs more at each node. A simple class builds its index only for
                    // its second pod, so its first bind counts a part of the visits, and that pod
                    // counts the rest.
                    let weight = 1 + pod.object.bytes.len() / VISIT_BYTES;
                    let all = weight * class.node_count(self.planner.cluster);
                    // `queries` count other pods, for spreading and affinity.
                    let is_plain = weight == 1 && class.queries.is_empty() && pod.claims.is_empty();
                    let is_single = is_plain && self.commands.binds == binds + 1;
                    let now = if is_single { all.div_ceil(SINGLE_POD_PARTS) } else { all };
                    counted.insert(class.id, all - now);
                    visits += now;
                }
                Progress::Wrote => visits += counted.insert(class.id, 0).unwrap_or(0),
                Progress::Idle | Progress::Uncounted => {}
            }
        }
    }

    /// Keeps the places of the pending pods whose binds have a review, and returns these pods.
    /// Deletes the reviews of all other pods.
    fn reserve_reviewed(&mut self) -> Vec<&'a Arc<PodInfo>> {
        let mut reserved = Vec::new();
        for object in self.commands.context.view.list(bind_review::RESOURCE, None) {
            let review = BindReview::read(object);
            let pod = review.as_ref().and_then(|review| self.pods.get(&pod_id(&review.pod)));
            let pod = pod.filter(|pod| pod.node.is_none() && self.planner.serves(pod));
            match pod.zip(review) {
                Some((pod, review)) if bind_review::is_about(object, &pod.object) => {
                    self.planner.reserve(pod, Id::of_text(&*review.node));
                    self.commands.reviews.open.insert(pod.id, (object, review));
                    reserved.push(pod);
                }
                _ if self.commands.is_full() => self.commands.continue_later(),
                _ => {
                    model::mark!("obsolete-bind-review-dropped");
                    self.commands.drop_review(object)
                }
            }
        }
        reserved
    }

    /// Schedules a pod whose bind admission has allowed. A gang waits for all its answers.
    fn end_review(&mut self, pod: &'a Arc<PodInfo>) {
        let mut together = vec![pod];
        let mut gang = None;
        if let Some(key) = &pod.group {
            if matches!(self.groups.get(key), Some(GroupState::Gang)) {
                return;
            }
            let group = self.commands.context.view.get_key(key);
            if !self.groups.contains_key(key)
                && Gang::of(key, group, self.queue, &self.planner).is_some()
            {
                let open = &self.commands.reviews.open;
                together =
                    self.queue.members(key).filter(|pod| open.contains_key(&pod.id)).collect();
                gang = Some(key);
            }
        }
        if self.commands.is_full() {
            return self.commands.continue_later();
        }
        if together.iter().any(|pod| self.commands.reviews.is_unanswered(pod)) {
            return self.groups.extend(gang.map(|key| (key, GroupState::Gang)));
        }

        for pod in &together {
            self.planner.release(pod);
        }
        let earlier = self.commands.decision.commands.len();
        self.schedule(pod);

        // A bind deletes its review, and the review for another node replaces it.
        let commands = self.commands.decision.commands[earlier..].iter();
        let writes = commands.flat_map(|command| &command.writes);
        let written: BTreeSet<Key> = writes.map(|write| write.key.clone()).collect();
        for pod in together {
            let (review, _) = self.commands.reviews.open[&pod.id];
            if !written.contains(&review.key) {
                model::mark!("bind-review-ended-without-bind");
                self.commands.drop_review(review);
            }
        }
    }

    /// Schedules one pod. The first pod of a PodGroup decides whether the group is placed together,
    /// as a gang, or pod by pod.
    fn schedule(&mut self, pod: &'a Arc<PodInfo>) -> Progress {
        let Some(key) = &pod.group else { return self.schedule_alone(pod) };
        let context = self.commands.context;
        let binds = self.commands.binds;
        let group = context.view.get_key(key);
        match self.groups.get(key) {
            Some(GroupState::Gang) => return Progress::Idle,
            Some(GroupState::SomeBound) => return self.schedule_alone(pod),
            Some(GroupState::NoneBound) => {}
            None => {
                if let Some(gang) = Gang::of(key, group, self.queue, &self.planner) {
                    self.groups.insert(key, GroupState::Gang);
                    return gang.schedule(&mut self.planner, &mut self.commands);
                }
                self.groups.insert(key, GroupState::NoneBound);
            }
        }

        // The group's condition shares the command of its first bind, so both succeed or fail
        // together.
        let progress = self.schedule_alone(pod);
        if self.commands.binds > binds
            && let Some(command) = self.commands.decision.commands.last_mut()
        {
            command
                .writes
                .extend(group.and_then(|group| writes::group_condition(context, group, None)));
            self.groups.insert(key, GroupState::SomeBound);
        }
        progress
    }

    /// Tries to place one pod, and turns the result into at most one command: a bind, a nomination,
    /// a preemption, or the condition that says why the pod stays pending.
    fn schedule_alone(&mut self, pod: &Arc<PodInfo>) -> Progress {
        // An earlier command of this decision changes the pod, so a second write would be refused.
        if self.commands.written.contains(&pod.object.key) {
            return Progress::Idle;
        }

        if self.commands.pauses(pod) || self.commands.reviews.are_full_for(pod) {
            return Progress::Idle;
        }

        // An attempt reserves volumes for the pod. This copy frees them again if they cannot be
        // written.
        let taken = (!pod.claims.is_empty()).then(|| self.planner.taken.clone());
        match self.planner.attempt(pod, false) {
            Attempt::Fits { volumes, .. } if !writes::fit_one_command(&volumes.writes) => {
                self.planner.taken = taken.unwrap_or_default();
                self.commands.refuse(
                    pod,
                    "the pod's claims and volumes are too large for one atomic command",
                    false,
                )
            }
            Attempt::Fits { node, volumes } if !volumes.ready => {
                self.wait_for_volumes(pod, &node, volumes.writes)
            }
            Attempt::Fits { node, .. } if !self.commands.reviews.allow(pod, &node) => {
                let review = self.commands.reviews.begin(pod, &node);
                self.commands
                    .decision
                    .push(vec![review], writes::note("review", Some(node.name())));
                self.planner.assume(pod, node.id, Presence::Assumed);
                Progress::Wrote
            }
            // The pod and its claims are bound in one command. The pod is then assumed on the node,
            // so that the following pods cannot take the same space.
            Attempt::Fits { node, mut volumes } => {
                if !self.commands.bind(pod, &node, &mut volumes.writes) {
                    return self.commands.refuse(pod, obstacle::TOO_LARGE, false);
                }
                self.commands
                    .decision
                    .push(volumes.writes, writes::note("node", Some(node.name())));
                if !injected(Bug::AssumedPodsIgnored) {
                    self.planner.assume(pod, node.id, Presence::Assumed);
                }
                Progress::Wrote
            }
            // A second preemption must see the first one's victims, so it waits for the next
            // decision.
            Attempt::Preempts { .. } if self.planner.has_preempted => {
                model::mark!("second-preemption-postponed");
                Progress::Idle
            }
            Attempt::Preempts { plan, message, .. } => self.preempt(pod, plan, &message),
            Attempt::Refused { message, keeps_nomination } => {
                self.commands.refuse(pod, &message, keeps_nomination)
            }
            Attempt::Later => self.commands.postpone(),
        }
    }

    /// Nominates the pod, so that its space is still free when a provisioner has created its
    /// volumes.
    fn wait_for_volumes(
        &mut self,
        pod: &Arc<PodInfo>,
        node: &NodeInfo,
        mut writes: Vec<Write>,
    ) -> Progress {
        model::mark!("pod-waits-for-volume-provisioning");
        let message = provisioning_message(node);
        if writes.is_empty() && pod.pending.nominated == Some(node.id) {
            return self.commands.refuse(pod, &message, true);
        }
        // Provisioning is no failure, so the pod gets its condition without the Warning Event.
        let report = writes::unschedulable(self.commands.context, pod, &message, Some(node.name()));
        writes.extend(report.into_iter().filter(|write| write.key == pod.object.key));
        self.commands.decision.push(writes, writes::note("nominated", Some(node.name())));
        self.planner.assume(pod, node.id, Presence::Nominated);
        Progress::Wrote
    }

    /// Adds one command that deletes the plan's victims and nominates the pod for their node. A
    /// later decision binds the pod, when the victims have left.
    fn preempt(&mut self, pod: &Arc<PodInfo>, plan: Plan, message: &str) -> Progress {
        assert!(!self.planner.has_preempted, "a decision preempts at most once");
        self.planner.budgets.charge(&plan);
        let node = plan.node.id;
        let note = writes::note("nominated", Some(plan.node.name()));
        let placement = Placement { pod: pod.clone(), node: plan.node, victims: plan.victims };
        if placement.is_in_progress() {
            return self.commands.refuse(pod, message, true);
        }
        let writes = self.commands.nominations(
            &[placement],
            message,
            self.planner.cluster,
            &self.planner.budgets,
        );
        self.planner.budgets.used.clear();
        let Some(writes) = writes else {
            let message =
                format!("{message} preemption: the victims are too large for one atomic command.");
            return self.commands.refuse(pod, &message, false);
        };
        model::mark!("pod-preempted-others");
        self.commands.push_nominations(writes, note);
        self.planner.assume(pod, node, Presence::Nominated);
        self.planner.has_preempted = true;
        Progress::Uncounted
    }
}
