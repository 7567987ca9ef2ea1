//! What is known about one problem: its beginning, what was observed, and its candidates.
use crate::limits::WHY_WORKING_RUN;
use crate::why::answer::{Container, LastGood, Need, Question};
use crate::why::gather::addresses::Servers;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::episodes::Period;
use crate::why::gather::facts::Fact;
use crate::why::gather::failure::Failure;
use crate::why::gather::finding::ObjectFinding;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::{Caution, Checked, Unseen};
use crate::why::gather::observation::{Strength, WeighedObservation};
use crate::why::gather::output::ErrorLines;
use crate::why::gather::rules::Check;
use crate::why::gather::{concealment, episodes};
use api::container_logs::RecordedLog;
use api::typed::core_v1::Pod;
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::borrow::Cow;
use std::collections::BTreeSet;
use store::history::query::RecordedChange;

pub(crate) struct Case<'a> {
    pub(crate) log: LogReader<'a>,
    pub(crate) question: &'a Question,
    pub(crate) check: Check,
    /// The checks of the clients that have led to this one.
    pub(crate) above: Vec<Check>,
    pub(crate) diagnosis: Diagnosis<'a>,
    pub(crate) episode: Option<Period>,
    /// The object waits, and has not waited too long.
    pub(crate) is_progressing: bool,

    /// The runs of the failing container.
    pub(crate) failure: Option<Failure>,
    /// The errors that the container and its node report, and the servers that they name.
    pub(crate) errors: ErrorLines,
    pub(crate) servers: Servers,
    /// A Service that the errors name, and that the rules find in order.
    pub(crate) ready_dependency: Option<Key>,
    /// The crossed thresholds of the examined objects.
    pub(crate) facts: Vec<Fact>,
    /// A node that is not ready, and that the pending pod would fit.
    pub(crate) lost_node: Option<Key>,

    pub(crate) candidates: Vec<Candidate>,
    /// The evidence about "something outside the log".
    pub(crate) outside: Vec<WeighedObservation>,
    /// The problem of a dependency with which the search has continued.
    pub(crate) outage: Option<Diagnosis<'a>>,
    /// The client's own changes that fit too, if the link to that dependency has no proof.
    pub(crate) alternatives: Vec<Candidate>,
    /// The change because of which admission refuses the repair.
    pub(crate) obstacle: Option<Candidate>,
    pub(crate) past_failure: Option<PastFailure>,
    /// The highest owner of the failing object, which is the one that a person edits.
    pub(crate) owner: Option<Key>,
    /// The pods whose output was wanted, and is not known.
    pub(crate) unread: BTreeSet<Key>,
    pub(crate) cautions: Vec<Caution>,

    // The answer has these under the same names.
    pub(crate) containers: Vec<Container>,
    pub(crate) quoted_output: Vec<String>,
    pub(crate) last_good: Option<LastGood>,
    pub(crate) checked: Vec<Checked>,
    pub(crate) unseen: Vec<Unseen>,
    pub(crate) needs: Vec<Need>,
}

/// The last failure of an object that works again.
pub(crate) struct PastFailure {
    pub(crate) since: (Revision, Millis),
    pub(crate) until: (Revision, Millis),
    /// It may have begun earlier.
    pub(crate) is_cut: bool,
    /// The recent failures of its kind.
    pub(crate) count: usize,
    /// A revision at which it can be explained.
    pub(crate) example: Revision,
    pub(crate) finding: Option<ObjectFinding>,
    pub(crate) ended_by: Option<RecordedChange>,
}

impl<'a> Case<'a> {
    /// `diagnosis` is the present result of `check`.
    pub(crate) fn new(question: &'a Question, check: Check, diagnosis: Diagnosis<'a>) -> Self {
        Self {
            log: diagnosis.log,
            question,
            episode: episodes::newest(&check, &diagnosis),
            check,
            above: Vec::new(),
            diagnosis,
            is_progressing: false,
            failure: None,
            errors: ErrorLines::default(),
            servers: Servers::default(),
            ready_dependency: None,
            facts: Vec::new(),
            lost_node: None,
            candidates: Vec::new(),
            outside: Vec::new(),
            outage: None,
            unread: BTreeSet::new(),
            containers: Vec::new(),
            quoted_output: Vec::new(),
            alternatives: Vec::new(),
            last_good: None,
            checked: Vec::new(),
            unseen: Vec::new(),
            cautions: Vec::new(),
            needs: Vec::new(),
            obstacle: None,
            past_failure: None,
            owner: None,
        }
    }

    /// The revision with which the problem began.
    pub(crate) fn onset(&self) -> Revision {
        self.open_episode().map_or(self.log.revision, |episode| episode.first.revision)
    }

    /// The time of `onset`.
    pub(crate) fn began(&self) -> Millis {
        self.open_episode().map_or(self.log.past.now, |episode| episode.first.time)
    }

    /// The last revision at which a change can have taken effect and still be the cause. A client
    /// can meet a new pod before its node has reported it.
    pub(crate) fn arrivals_until(&self) -> Revision {
        let reported = self.log.revision_at(self.began() + WHY_WORKING_RUN);
        self.onset().max(reported).min(self.log.revision)
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.diagnosis.problem.is_some() && !self.is_progressing
    }

    /// The changes that have evidence for them, and that neither another change nor a proof about
    /// the outside outranks.
    pub(crate) fn leading(&self) -> Vec<&Candidate> {
        let best = self.best();
        let leads = best == Strength::Proved
            || (best == Strength::Supported && Strength::of(&self.outside) != Strength::Proved);
        let leads = leads && self.is_failing();
        self.candidates.iter().filter(|candidate| leads && candidate.strength() == best).collect()
    }

    /// The number of separate changes among the leading ones.
    pub(crate) fn leading_changes(&self) -> usize {
        BTreeSet::from_iter(self.leading().iter().map(|candidate| candidate.group)).len()
    }

    /// The strength of the best change.
    pub(crate) fn best(&self) -> Strength {
        self.candidates.iter().map(Candidate::strength).min().unwrap_or(Strength::Excluded)
    }

    /// Asks for the output of a container, and returns it if the client has already sent it, or a
    /// recording has it.
    pub(crate) fn output_of(&mut self, container: Container) -> Option<Cow<'a, str>> {
        let mut text = self.question.outputs.get(&container.id());
        if self.above.is_empty() && self.containers.is_empty() {
            text = text.or(self.question.output.as_ref());
        }
        let sent = text.map(|text| Cow::Borrowed(text.as_str()));
        let text = sent.or_else(|| self.recorded_output(&container).map(Cow::Owned));
        let text = text.map(|text| concealment::conceal(self.log, &container, text));
        if text.is_none() {
            self.unread.insert(Key::new(Pod::RESOURCE, &container.namespace, &container.pod));
        }
        self.containers.push(container);
        text
    }

    fn recorded_output(&self, container: &Container) -> Option<String> {
        // The users of a fork may lack the right to read logs. A recording has only one user.
        if !self.log.is_recording() {
            return None;
        }
        let pod = self.log.get(&Key::new(Pod::RESOURCE, &container.namespace, &container.pod))?;
        let present = self.log.past.present;
        let log = RecordedLog::find(present, &pod, &container.name, container.previous)?;
        log.error.is_none().then_some(log.lines)
    }

    /// Keeps the errors of `pod` as evidence.
    pub(crate) fn set_errors(&mut self, pod: &Object, errors: ErrorLines) {
        self.servers = Servers::named_by(self.log, pod, &errors);
        self.errors = errors;
    }

    fn open_episode(&self) -> Option<&Period> {
        self.episode.as_ref().filter(|episode| episode.after.is_none())
    }
}
