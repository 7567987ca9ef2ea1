//! Compares a container's first bad run with its last good one.
use crate::limits::{WHY_STABLE_RUN, WHY_SURVIVED_RUN};
use crate::why::answer::{LastGood, Repair};
use crate::why::blame::{self, Comparison};
use crate::why::case::{Case, Lead};
use crate::why::inputs::{self, ChangedInput};
use crate::why::problem::Problem;
use crate::why::runs::{self, Reading, Run};
use crate::why::text::enumerate;
use crate::why::{commands, evidence};
use api::typed::core_v1::Pod;
use model::object::Object;
use reconciler::cluster_model::pods::node_of;
use std::sync::Arc;
use std::time::Duration;

/// A failing container, and the runs before it.
pub(super) struct Failure {
    pub(super) pod: Arc<Object>,
    pub(super) problem: Problem,
    container: Option<String>,
    /// Its newest failed run. A container that cannot start has none.
    current: Option<Run>,
    /// Newest first.
    good: Vec<Run>,
    /// The runs that failed as the current one did, oldest first.
    bad: Vec<Run>,
}

/// The changes behind the differences of one comparison.
#[derive(Default)]
pub(super) struct Changed {
    pub(super) leads: Vec<Lead>,
    /// Evidence points to these inputs.
    pub(super) is_evident: bool,
    /// A run has worked with these inputs, or has failed in the same way without them.
    pub(super) is_doubtful: bool,
}

impl Failure {
    pub(super) fn of(case: &Case<'_>, pod: Arc<Object>, problem: Problem) -> Self {
        let inquiry = case.inquiry;
        let container = case.diagnosis.container.as_ref().map(|it| it.name.clone());
        let name = container.as_deref();
        let current = match problem {
            Problem::Image | Problem::Start => None,
            _ => {
                let own = runs::of_pod(inquiry, &pod, name);
                let has_ended = |run: &&Run| problem != Problem::Probe && run.exit_code.is_some();
                own.iter()
                    .rfind(has_ended)
                    .or(own.iter().rfind(|run| run.failure.is_some()))
                    .cloned()
            }
        };

        let failed_after = current.as_ref().map_or(Duration::ZERO, Run::ready_for);
        let is_good = |run: &Run| run.is_better(&pod, failed_after);
        let is_older = |run: &Run| run.pod.facet.owners != pod.facet.owners && is_good(run);
        let all = runs::of_workload(inquiry, &pod, name, &is_older);
        let (mut good, mut bad): (Vec<_>, Vec<_>) = all.into_iter().partition(is_good);
        good.reverse();
        let mut failure = Self { pod, problem, container, current, good, bad: Vec::new() };
        bad.retain(|run| {
            failure.is_repeated_by(run)
                && (run.exit_code.is_some()
                    || Some(run.pod.revision)
                        >= case.episode.as_ref().and_then(|it| Some(it.before.as_ref()?.revision)))
        });
        failure.bad = bad;
        failure
    }

    /// The run that worked, and then failed in this way without a new start.
    pub(super) fn interrupted(&self) -> Option<&Run> {
        let good = self.good.first().filter(|good| self.is_repeated_by(good));
        good.or(self.current.as_ref().filter(|run| run.ready.is_some()))
    }

    /// The newest run that shows that the container can work.
    pub(super) fn baseline(&self) -> Option<&Run> {
        let worked = self.interrupted().filter(|run| run.exit_code.is_none());
        worked.or(self.good.first()).or(self.interrupted())
    }

    /// Whether the container has not had the time that good runs took, or that its probes grant.
    pub(super) fn may_be_starting(&self, case: &Case<'_>) -> bool {
        let is_first = |run: &&Run| run.exit_code.is_none() && run.ready.is_none();
        let Some(run) = self.current.as_ref().filter(is_first) else { return false };
        let value = case.inquiry.decode(&self.pod);
        let granted = Pod::new(&value).spec().containers().iter().map(|one| {
            let startup = one.startup_probe();
            let delays =
                [startup, one.readiness_probe()].map(|it| it.initial_delay_seconds().unwrap_or(0));
            let tries =
                startup.period_seconds().unwrap_or(0) * startup.failure_threshold().unwrap_or(0);
            Duration::from_secs((delays[0] + delays[1] + tries).unsigned_abs())
        });
        let usual = self.good.iter().filter_map(Run::start_time).map(|time| time * 3 / 2);
        let allowed = usual.chain(granted).max().unwrap_or_default() + WHY_SURVIVED_RUN;
        case.diagnosis.is_waiting
            && self.bad.iter().all(|run| run.exit_code.is_none())
            && case.inquiry.past.now.since(run.time) < allowed
    }

    /// What the newest failed run has read.
    pub(super) fn reading(&self, case: &Case<'_>) -> Reading {
        self.current.as_ref().map_or(Reading::at(&self.pod, case.inquiry.revision), until_failure)
    }

    /// Returns the changed inputs that fit best.
    pub(super) fn changed_inputs(&self, case: &mut Case<'_>) -> Changed {
        let inquiry = case.inquiry;
        case.last_good = self.baseline().map(last_good);
        let mut doubtful = Changed::default();
        let mut had_worked = false;
        if let Some(run) = self.interrupted() {
            had_worked = run.ready_for() >= WHY_STABLE_RUN
                || self.good.first().is_some_and(|good| good.pod == run.pod);
            let [old, new] = [run.latest(), until_failure(run)];
            let differences = self.differences(case, &old, &new);
            let mut changed = self.blame(
                case,
                [&old, &new],
                differences,
                "The container's file changed before it failed",
            );
            let is_recent = |lead: &Lead| case.onset().1.since(lead.edit.time()) < WHY_STABLE_RUN;
            if changed.is_evident
                || (changed.leads.iter().any(is_recent)
                    && (had_worked || run.exit_code.is_none() || self.good.is_empty()))
            {
                changed.leads.retain(|lead| changed.is_evident || is_recent(lead));
                return changed;
            }
            doubtful = Changed { is_doubtful: true, ..changed };
        }

        let onset = case.onset().0;
        for (index, good) in self.good.iter().enumerate() {
            let mut changed = self.compare(case, good, index == 0);
            changed.is_doubtful = !changed.is_evident && (index > 0 || had_worked);
            if changed.is_doubtful {
                changed.leads.retain(|lead| lead.edit.revision() <= onset);
            }
            if !changed.leads.is_empty() {
                case.last_good = Some(last_good(good));
                return changed;
            }
        }
        case.checked.push(match self.baseline() {
            None => "No run of this container is known to have worked.".into(),
            Some(run) => {
                let node = node_of(&run.pod).filter(|node| Some(*node) != node_of(&self.pod));
                let place =
                    node.map(|node| format!(" on another node, {node}")).unwrap_or_default();
                format!(
                    "No client has changed an input that can cause this since {} worked{place}.",
                    inquiry.name(&run.pod.key)
                )
            }
        });
        doubtful
    }

    /// Blames these changes. If one has been taken back, a new run must first show the result.
    pub(super) fn conclude(&self, case: &mut Case<'_>, leads: Vec<Lead>) {
        let inquiry = case.inquiry;
        let is_reverted = |lead: &&Lead| {
            let is_in_effect = lead.reversals.iter().any(|edit| edit.is_in_effect(inquiry));
            !is_in_effect && !lead.reversals.is_empty() && lead.rewriter.is_none()
        };
        let Some(Lead { edit, .. }) = leads.iter().find(is_reverted) else {
            let is_later = leads.iter().any(|lead| lead.edit.revision() > case.onset().0);
            if is_later && let Some(newest) = leads.iter().max_by_key(|lead| lead.edit.revision()) {
                case.begin_at(newest.edit.revision(), newest.edit.time());
            }
            return case.blame_one_of(leads);
        };
        let is_ready = inquiry.is_ready(&self.pod);
        let commands =
            Vec::from_iter(commands::replace_pods(inquiry, &self.pod).filter(|_| !is_ready));
        let next = if is_ready {
            "The pod is ready again, and counts as healthy if that lasts"
        } else if commands.is_empty() {
            "The next pod starts without it"
        } else {
            "To start the pod anew at once"
        };
        let name = inquiry.name(edit.key());
        let text =
            format!("The change of {name} (revision {}) was taken back. {next}", edit.revision());
        case.diagnosis.advice = Some(Repair { text, commands });
        case.blame_one_of(leads.into_iter().map(|lead| Lead {
            reversals: Vec::new(),
            follow_up: None,
            ..lead
        }));
    }

    /// Reports that the image has the same name as in the last good run, but another content.
    pub(super) fn check_image(&self, case: &mut Case<'_>) {
        let (Some(good), Some(bad)) = (self.good.first(), &self.current) else { return };
        let is_image = |one: &ChangedInput| one.field.path.to_string().ends_with("].image");
        if !good.image.is_empty()
            && !bad.image.is_empty()
            && good.image != bad.image
            && !self.differences(case, &good.latest(), &bad.latest()).iter().any(is_image)
        {
            let text = format!(
                "has the image {}, but the same name gave {} to the last good run",
                bad.image, good.image
            );
            case.diagnosis.state(&self.pod.key, text);
            case.is_external = !case.is_solved();
        }
    }

    fn is_repeated_by(&self, run: &Run) -> bool {
        let is_same = |current: &Run| {
            current.exit_code == run.exit_code
                || (self.problem == Problem::Probe
                    && current.exit_code.is_none()
                    && run.pod.uid == self.pod.uid
                    && matches!(run.exit_code, Some(137 | 143)))
        };
        run.failure.is_some() && self.current.as_ref().is_some_and(is_same)
    }

    /// An input counts if it differs in the first bad run, and still does in the newest.
    fn compare(&self, case: &mut Case<'_>, good: &Run, is_last_good: bool) -> Changed {
        let inquiry = case.inquiry;
        let old = good.earliest(inquiry);
        let newest = self.reading(case);
        let first = match self.bad.iter().find(|run| run.pod.revision > good.pod.revision) {
            Some(run) => until_failure(run),
            None if self.current.is_some() => newest.clone(),
            None => {
                let state = case.episode.as_ref().map(|episode| episode.first.inquiry(inquiry));
                let then =
                    state.and_then(|state| case.check.diagnose(state)?.failing_pod().cloned());
                Reading::at(then.as_ref().unwrap_or(&self.pod), case.onset().0)
            }
        };

        let reason = "The failing run has read it, and the last good run had not";
        let mut at_first = self.differences(case, &old, &first);
        if at_first.is_empty() {
            return Changed::default();
        }
        let still = self.differences(case, &old, &newest);
        at_first.retain(|one| still.iter().any(|other| one.is_same_input(other)));
        if at_first.is_empty() {
            return self.blame(case, [&old, &newest], still, reason);
        }
        let names = enumerate(at_first.iter().map(|one| one.describe(inquiry)));
        if is_last_good {
            case.checked
                .push(format!("These inputs differ from those of the last good run: {names}."));
        }
        let mut changed = self.blame(case, [&old, &first], at_first, reason);
        let is_earlier = |lead: &Lead| lead.edit.revision() <= case.onset().0;
        if changed.leads.iter().any(is_earlier) {
            changed.leads.retain(is_earlier);
        }
        changed
    }

    /// If the container's own inputs are the same, those of the pod's other containers count.
    fn differences(&self, case: &Case<'_>, old: &Reading, new: &Reading) -> Vec<ChangedInput> {
        let of = |container| {
            let mut all = inputs::differences(case.inquiry, old, new, container);
            all.retain(|difference| evidence::can_cause(difference, self.problem));
            all
        };
        let own = of(self.container.as_deref());
        let has_others = case.inquiry.decode_at(&new.pod, &["spec", "containers"]).get(1).is_some();
        if own.is_empty() && has_others { of(None) } else { own }
    }

    fn blame(
        &self,
        case: &Case<'_>,
        [old, new]: [&Reading; 2],
        mut differences: Vec<ChangedInput>,
        reason: &str,
    ) -> Changed {
        let messages = format!("{}{}", case.diagnosis.evidence, case.errors);
        let evidence = evidence::narrow(&mut differences, self.problem, &messages);
        let reason = evidence.map_or(format!("{reason}."), |clause| format!("{reason}; {clause}."));
        let comparison =
            Comparison { old, new, pod: &self.pod, keeps_running: self.problem == Problem::Probe };
        let leads = blame::leads(case.inquiry, &comparison, &differences, &reason);
        Changed { is_evident: evidence.is_some() && !leads.is_empty(), leads, is_doubtful: false }
    }
}

fn until_failure(run: &Run) -> Reading {
    let start = run.latest();
    Reading { files: run.failure.map_or(start.files, |(revision, _)| revision), ..start }
}

fn last_good(run: &Run) -> LastGood {
    LastGood { pod: run.pod.key.name.to_string(), revision: run.pod.revision, time: run.time }
}
