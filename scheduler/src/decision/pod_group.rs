//! Gang scheduling (KEP-4671): one command binds enough pods of a PodGroup to reach its `minCount`,
//! or none is bound. The group's other pods are then scheduled one by one.
//!
//! A gang is first placed on trial, and only a complete trial becomes a command. So a gang that
//! does not fit reserves nothing and preempts no pod. Otherwise two gangs could each hold a part of
//! the space, and wait for each other.
use super::commands::{Commands, Placement, Progress};
use super::planner::{Attempt, Planner};
use super::writes;
use crate::cache::queue::Queue;
use crate::cluster::node::Presence;
use crate::limits::SCHEDULED_EVENTS_MAX;
use crate::pod::PodInfo;
use api::format::shell::Command;
use api::kinds::scheduling::pod_group::min_count;
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;

/// A PodGroup that is missing, names several schedulers, or has fewer bound pods than its
/// `minCount`.
pub(super) struct Gang<'a> {
    key: &'a Key,
    object: Option<&'a Arc<Object>>,
    pending: Vec<&'a Arc<PodInfo>>,
    /// The number of pods that must still be bound to reach `minCount`.
    needed: usize,
    /// Two different scheduler names of the pending pods.
    mixed_schedulers: Option<(&'a str, &'a str)>,
}

/// The nodes that were found for a gang's pods.
#[derive(Default)]
struct Trial {
    placements: Vec<Placement>,
    volume_writes: Vec<Write>,
    waits_for_volumes: bool,
}

/// Why a gang cannot start.
enum Obstacle {
    NoGroup,
    MixedSchedulers(String, String),
    TooFewPods,
    /// The first pod that the gang needs and that does not fit, with its message.
    Refused(Arc<PodInfo>, Arc<str>),
    TooLarge,
}

/// Why a decision neither binds nor nominates a gang.
enum GangFailure {
    Unschedulable(Obstacle),
    /// The pods are nominated, and wait for what the text names.
    Waits(&'static str),
    /// The result depends on whether an earlier command of this decision succeeds.
    Later,
    /// The gang needs victims, but this decision has already preempted or has changed one of its
    /// pods.
    AfterPreemption,
    /// Admission has refused the bind of a pod that the gang needs, or has too many to review.
    Admission,
}

impl<'a> Gang<'a> {
    /// Returns the gang of the PodGroup `key`. Returns `None` if the group's pods can be scheduled
    /// one by one.
    pub(super) fn of(
        key: &'a Key,
        object: Option<&'a Arc<Object>>,
        queue: &'a Queue,
        planner: &Planner<'_>,
    ) -> Option<Self> {
        let mut names = queue.members(key).map(|pod| &*pod.template.scheduler_name);
        let mixed_schedulers =
            names.next().and_then(|first| Some((first, names.find(|name| *name != first)?)));
        let needed = match object {
            Some(object) if mixed_schedulers.is_none() => {
                let bound = planner.cluster.summary.group_members.get(key).copied().unwrap_or(0);
                usize::try_from(i64::from(min_count(&object.value())?) - bound)
                    .ok()
                    .filter(|needed| *needed > 0)?
            }
            // No number of pods can start this group, and `place` reports why.
            _ => usize::MAX,
        };
        Some(Self {
            key,
            object,
            pending: queue.members(key).filter(|pod| planner.serves(pod)).collect(),
            needed,
            mixed_schedulers,
        })
    }

    /// Places the gang on trial, and then binds it, nominates it, or reports why it must wait. A
    /// failure leaves nothing reserved for the gang.
    pub(super) fn schedule(
        &self,
        planner: &mut Planner<'_>,
        commands: &mut Commands<'_>,
    ) -> Progress {
        let savepoint = planner.savepoint();
        let taken = planner.taken.clone();
        let binds = commands.binds;

        // If an earlier command has cleared the nomination of one of these pods, a second write of
        // that pod would be refused.
        let displaced = self.pending.iter().any(|pod| commands.written.contains(&pod.object.key));
        let trial = if displaced {
            Err(GangFailure::AfterPreemption)
        } else {
            self.place(planner, commands)
        };
        // The trial has counted the pods as bound, and removed their victims. Later pods must not
        // rely on that, so `bind` and `nominate` assume only what their command does.
        planner.roll_back(savepoint);

        let result = trial.and_then(|mut trial| {
            if trial.waits_for_volumes {
                // Only the new volumes show on which nodes the pods can run, so no pod is preempted
                // yet.
                for placement in &mut trial.placements {
                    placement.victims.clear();
                }
                planner.budgets.used.clear();
                let waits = GangFailure::Waits("waits for volumes to be provisioned");
                return self.nominate(trial, waits, planner, commands);
            }
            if trial.placements.iter().all(|placement| placement.victims.is_empty()) {
                return self.bind(trial, planner, commands);
            }
            // The gang fits only after a preemption. Its claims are bound later, with its pods, so
            // the volumes stay free for now.
            let waits = GangFailure::Waits("waits for preempted pods to terminate");
            self.nominate(Trial { volume_writes: Vec::new(), ..trial }, waits, planner, commands)?;
            model::mark!("gang-preempted-others");
            planner.taken = taken.clone();
            planner.has_preempted = true;
            Ok(Progress::Uncounted)
        });
        planner.budgets.used.clear();

        result.unwrap_or_else(|failure| {
            planner.taken = taken;
            commands.binds = binds;
            self.refuse(&failure, planner, commands)
        })
    }

    /// Finds nodes, and victims where necessary, for just enough pods to reach `minCount`.
    ///
    /// It takes the pods in the order of the queue, and tries no other arrangement. Each one is
    /// assumed on its node, so that the next sees the remaining space. The caller undoes these
    /// assumptions, also after an error.
    fn place(
        &self,
        planner: &mut Planner<'_>,
        commands: &mut Commands<'_>,
    ) -> Result<Trial, GangFailure> {
        let needed = self.needed;
        let pending = self.pending.len();
        // The pods name a PodGroup that does not exist.
        if self.object.is_none() {
            return Err(GangFailure::Unschedulable(Obstacle::NoGroup));
        }
        if let Some((first, second)) = self.mixed_schedulers {
            return Err(GangFailure::Unschedulable(Obstacle::MixedSchedulers(
                first.into(),
                second.into(),
            )));
        }
        // If the gang needs 8 of 10 pending pods, then 2 may find no node.
        let mut spare =
            pending.checked_sub(needed).ok_or(GangFailure::Unschedulable(Obstacle::TooFewPods))?;

        if self.pending.iter().all(|pod| commands.reviews.are_full_for(pod)) {
            return Err(GangFailure::Admission);
        }
        let candidates: Vec<_> =
            self.pending.iter().copied().filter(|pod| !commands.pauses(pod)).collect();
        spare = spare.checked_sub(pending - candidates.len()).ok_or(GangFailure::Admission)?;

        let mut trial = Trial::default();
        planner.taken.begin_command();
        // Otherwise the gang's own nominations could refuse the nodes that led to them.
        for pod in &self.pending {
            planner.remove_nomination(pod);
        }
        for pod in candidates {
            // `true` says that the pod is placed as a part of its gang.
            let found = match planner.attempt(pod, true) {
                Attempt::Fits { node, volumes } => Ok((node, Vec::new(), Some(volumes))),
                // A decision has only one command that preempts, and an earlier pod has used it.
                Attempt::Preempts { .. } if planner.has_preempted => {
                    return Err(GangFailure::AfterPreemption);
                }
                Attempt::Preempts { plan, volumes, .. } => {
                    planner.assume_preempted(pod, &plan);
                    Ok((plan.node, plan.victims, volumes))
                }
                Attempt::Refused { message, .. } => Err(message),
                Attempt::Later => return Err(GangFailure::Later),
            };
            match found {
                Ok((node, victims, volumes)) => {
                    if let Some(volumes) = volumes {
                        trial.volume_writes.extend(volumes.writes);
                        trial.waits_for_volumes |= !volumes.ready;
                    }
                    // The pods share one command, so they may rely on each other for required
                    // affinity.
                    planner.assume(pod, node.id, Presence::Bound);
                    trial.placements.push(Placement { pod: pod.clone(), node, victims });
                }
                Err(_) if spare > 0 => spare -= 1,
                Err(message) => {
                    model::mark!("gang-fits-only-in-part", if !trial.placements.is_empty());
                    return Err(GangFailure::Unschedulable(Obstacle::Refused(
                        pod.clone(),
                        message,
                    )));
                }
            }
            if trial.placements.len() == needed {
                break;
            }
        }
        assert_eq!(
            trial.placements.len(),
            needed,
            "a trial places exactly the pods that are needed"
        );
        Ok(trial)
    }

    /// Binds the pods and claims of a trial in one command. The group's other pods wait for the
    /// next decision, because this command can still fail.
    fn bind(
        &self,
        trial: Trial,
        planner: &mut Planner<'_>,
        commands: &mut Commands<'_>,
    ) -> Result<Progress, GangFailure> {
        if !trial.placements.iter().all(|found| commands.reviews.allow(&found.pod, &found.node)) {
            return self.begin_reviews(&trial, planner, commands);
        }
        let mut writes = trial.volume_writes;
        let complete = trial
            .placements
            .iter()
            .all(|Placement { pod, node, .. }| commands.bind(pod, node, &mut writes));
        writes.extend(self.condition(commands, None));
        if !complete || !writes::fit_one_command(&writes) {
            return Err(GangFailure::Unschedulable(Obstacle::TooLarge));
        }
        for Placement { pod, node, .. } in &trial.placements {
            planner.assume(pod, node.id, Presence::Assumed);
        }
        commands.decision.push(writes, writes::note("group", Some(&self.key.name)));
        Ok(if self.pending.len() > self.needed { commands.postpone() } else { Progress::Wrote })
    }

    /// Asks admission about all binds of a trial, in one command.
    fn begin_reviews(
        &self,
        trial: &Trial,
        planner: &mut Planner<'_>,
        commands: &mut Commands<'_>,
    ) -> Result<Progress, GangFailure> {
        // A gang that cannot be bound would be reviewed without end. Its command will have each
        // pod, and the end of each review.
        let mut writes = Vec::new();
        let mut later = trial.volume_writes.clone();
        for (number, Placement { pod, node, .. }) in trial.placements.iter().enumerate() {
            writes.push(commands.reviews.begin(pod, node));
            later.extend(writes::bind(commands.context, pod, node, None));
            if number < SCHEDULED_EVENTS_MAX {
                later.extend(writes::scheduled_event(commands.context, pod, node));
            }
        }
        later.extend(writes.iter().cloned().chain(self.condition(commands, None)));
        if !writes::fit_one_command(&later) {
            return Err(GangFailure::Unschedulable(Obstacle::TooLarge));
        }

        for Placement { pod, node, .. } in &trial.placements {
            planner.assume(pod, node.id, Presence::Assumed);
        }
        commands.decision.push(writes, writes::note("review", Some(&self.key.name)));
        Ok(Progress::Wrote)
    }

    /// Reserves the nodes of a trial, and deletes its victims or requests its volumes, in one
    /// command. Fails with `waits` if an earlier decision has done all that.
    fn nominate(
        &self,
        trial: Trial,
        waits: GangFailure,
        planner: &mut Planner<'_>,
        commands: &mut Commands<'_>,
    ) -> Result<Progress, GangFailure> {
        let Trial { placements, mut volume_writes, .. } = trial;
        // Some writes only make a binding conditional on a claim.
        volume_writes.retain(|write| writes::changes_object(commands.context, write));
        if volume_writes.is_empty() && placements.iter().all(Placement::is_in_progress) {
            return Err(waits);
        }
        let writes = commands.nominations(
            &placements,
            &self.message(&waits),
            planner.cluster,
            &planner.budgets,
        );
        let writes = writes
            .map(|writes| [volume_writes, writes].concat())
            .filter(|writes| writes::fit_one_command(writes));
        let writes = writes.ok_or(GangFailure::Unschedulable(Obstacle::TooLarge))?;
        commands.push_nominations(writes, writes::note("group", Some(&self.key.name)));
        for Placement { pod, node, .. } in &placements {
            planner.assume(pod, node.id, Presence::Nominated);
        }
        self.explain(&waits, planner);
        Ok(Progress::Wrote)
    }

    /// Writes the reason for `failure` to the gang's pods and to its PodGroup. A failure that lasts
    /// only until the next decision is not written.
    fn refuse(
        &self,
        failure: &GangFailure,
        planner: &mut Planner<'_>,
        commands: &mut Commands<'_>,
    ) -> Progress {
        self.explain(failure, planner);
        match failure {
            GangFailure::Later => return commands.postpone(),
            GangFailure::AfterPreemption | GangFailure::Admission => return Progress::Idle,
            GangFailure::Unschedulable(_) | GangFailure::Waits(_) => {}
        }
        let message = self.message(failure);
        let mut progress = Progress::Idle;
        for pod in &self.pending {
            if commands.refuse(pod, &message, matches!(failure, GangFailure::Waits(_)))
                == Progress::Wrote
            {
                progress = Progress::Wrote;
            }
        }
        // The group repeats the message of its pods, so it is written no more often than they are.
        if self
            .pending
            .iter()
            .filter_map(|pod| pod.pending.unschedulable.as_ref())
            .any(|old| old.message == message)
        {
            let condition = self.condition(commands, Some(&message));
            commands.decision.push(Vec::from_iter(condition), writes::note("node", None));
        }
        progress
    }

    fn condition(&self, commands: &Commands<'_>, problem: Option<&str>) -> Option<Write> {
        writes::group_condition(commands.context, self.object?, problem)
    }

    fn message(&self, failure: &GangFailure) -> String {
        let problem = match failure {
            GangFailure::Unschedulable(obstacle) => &self.problem(obstacle),
            GangFailure::Waits(problem) => *problem,
            GangFailure::Admission => "waits for the webhooks and policies on pods/binding",
            GangFailure::Later => "waits for an earlier pod in the queue to be bound",
            GangFailure::AfterPreemption => {
                "waits for the preemption of an earlier pod in the queue"
            }
        };
        format!("pod group {:?} {problem}", self.key.name)
    }

    /// Returns the end of a sentence that starts with the group's name.
    fn problem(&self, obstacle: &Obstacle) -> String {
        match obstacle {
            Obstacle::NoGroup => "does not exist".into(),
            Obstacle::MixedSchedulers(first, second) => {
                format!("has pods for the schedulers {first:?} and {second:?}")
            }
            Obstacle::TooFewPods => {
                format!(
                    "needs {} more pod(s) to reach its minCount",
                    self.needed - self.pending.len()
                )
            }
            Obstacle::Refused(pod, message) => {
                format!(
                    "cannot reach its minCount, because {} does not fit: {message}",
                    pod.object.key.name
                )
            }
            Obstacle::TooLarge => {
                "needs more writes than one atomic command can hold; lower its minCount".into()
            }
        }
    }

    fn remedy(&self, obstacle: &Obstacle) -> String {
        let name = &self.key.name;
        match obstacle {
            Obstacle::NoGroup => format!("create the PodGroup {name}"),
            Obstacle::MixedSchedulers(..) => {
                format!("give all pods of the group {name} the same schedulerName")
            }
            Obstacle::TooFewPods => format!("create or ungate more pods of the group {name}"),
            Obstacle::Refused(pod, _) => {
                let name = &pod.object.key.name;
                let why = Command::new("rutter why").word(format!("pod/{name}"));
                format!("make {name} fit; `{why}` says what it needs")
            }
            Obstacle::TooLarge => {
                format!("use a PodGroup with a lower minCount than that of {name}")
            }
        }
    }

    /// Corrects the explanation of a pod that may fit alone, but must wait for its group.
    fn explain(&self, failure: &GangFailure, planner: &mut Planner<'_>) {
        if !self.pending.iter().any(|pod| Some(pod.id) == planner.explained) {
            return;
        }
        let explanation = planner.explanation.get_or_insert_default();
        explanation.message = self.message(failure);
        let node = explanation.node.take();
        match failure {
            GangFailure::Waits(_) => explanation.nominate(node.as_deref()),
            GangFailure::Later | GangFailure::AfterPreemption | GangFailure::Admission => {}
            GangFailure::Unschedulable(Obstacle::Refused(pod, _))
                if Some(pod.id) == planner.explained =>
            {
                // The pod's own remedies hold, but the gang gives up its nominations.
                if explanation.nominated_node.take().is_some() {
                    explanation.remedies.remove(0);
                }
            }
            GangFailure::Unschedulable(obstacle) => {
                explanation.nominated_node = None;
                explanation.victims.clear();
                explanation.remedies = vec![self.remedy(obstacle)];
            }
        }
    }
}
