//! What is known about one problem: its beginning, what was observed, and its candidates.
use crate::why::addresses::Servers;
use crate::why::answer::{Container, Evidence, LastGood, Question, Repair};
use crate::why::candidate::{Candidate, Standing};
use crate::why::diagnosis::Diagnosis;
use crate::why::episodes::{self, Period};
use crate::why::facts::Fact;
use crate::why::failure::Failure;
use crate::why::inquiry::Inquiry;
use crate::why::output::Complaint;
use crate::why::rules::Check;
use api::container_logs::RecordedLog;
use api::typed::core_v1::Pod;
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::borrow::Cow;
use std::collections::BTreeSet;

pub(super) struct Case<'a> {
    pub(super) inquiry: Inquiry<'a>,
    pub(super) question: &'a Question,
    pub(super) check: Check,
    /// The checks of the clients that have led to this one.
    pub(super) above: Vec<Check>,
    pub(super) diagnosis: Diagnosis<'a>,
    pub(super) episode: Option<Period>,
    /// The object waits, and has not waited too long.
    pub(super) is_progressing: bool,

    /// The runs of the failing container.
    pub(super) failure: Option<Failure>,
    /// The errors that the container and its node report, and the servers that they name.
    pub(super) complaint: Complaint,
    pub(super) servers: Servers,
    /// A Service that the errors name, and that the rules find in order.
    pub(super) ready_dependency: Option<Key>,
    /// The crossed thresholds of the examined objects.
    pub(super) facts: Vec<Fact>,
    /// The name of a node that is not ready, and that the pending pod would fit.
    pub(super) lost_node: Option<String>,

    pub(super) candidates: Vec<Candidate>,
    /// The evidence about "something outside the log".
    pub(super) outside: Vec<Evidence>,
    /// The problem of a dependency with which the search has continued, as a clause.
    pub(super) outage: Option<String>,
    /// The names of the pods whose output was wanted, and is not known.
    pub(super) unread: BTreeSet<String>,

    // The answer has these under the same names.
    pub(super) containers: Vec<Container>,
    pub(super) quoted_output: Vec<String>,
    pub(super) alternatives: Vec<Repair>,
    pub(super) last_good: Option<LastGood>,
    pub(super) checked: Vec<String>,
    pub(super) unseen: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Case<'a> {
    /// `diagnosis` is the present result of `check`.
    pub(super) fn new(question: &'a Question, check: Check, diagnosis: Diagnosis<'a>) -> Self {
        Self {
            inquiry: diagnosis.inquiry,
            question,
            episode: episodes::newest(&check, &diagnosis),
            check,
            above: Vec::new(),
            diagnosis,
            is_progressing: false,
            failure: None,
            complaint: Complaint::default(),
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
            warnings: Vec::new(),
        }
    }

    /// The revision with which the problem began.
    pub(super) fn onset(&self) -> Revision {
        self.open_episode().map_or(self.inquiry.revision, |episode| episode.first.revision)
    }

    /// The time of `onset`.
    pub(super) fn began(&self) -> Millis {
        self.open_episode().map_or(self.inquiry.past.now, |episode| episode.first.time)
    }

    /// The standing of the best change.
    pub(super) fn best(&self) -> Standing {
        self.candidates.iter().map(Candidate::standing).min().unwrap_or(Standing::Excluded)
    }

    /// Asks for the output of a container, and returns it if the client has already sent it, or a
    /// recording has it.
    pub(super) fn output_of(&mut self, container: Container) -> Option<Cow<'a, str>> {
        let mut text = self.question.outputs.get(&container.id());
        if self.above.is_empty() && self.containers.is_empty() {
            text = text.or(self.question.output.as_ref());
        }
        let sent = text.map(|text| Cow::Borrowed(text.as_str()));
        let text = sent.or_else(|| self.recorded_output(&container).map(Cow::Owned));
        let text = text.map(|text| super::concealment::conceal(self.inquiry, &container, text));
        if text.is_none() {
            self.unread.insert(container.pod.clone());
        }
        self.containers.push(container);
        text
    }

    fn recorded_output(&self, container: &Container) -> Option<String> {
        // The users of a fork may lack the right to read logs. A recording has only one user.
        if !self.inquiry.is_recording() {
            return None;
        }
        let pod =
            self.inquiry.get(&Key::new(Pod::RESOURCE, &container.namespace, &container.pod))?;
        let present = self.inquiry.past.present;
        let log = RecordedLog::find(present, &pod, &container.name, container.previous)?;
        log.error.is_none().then_some(log.lines)
    }

    /// Keeps the errors of `pod` as evidence.
    pub(super) fn set_complaint(&mut self, pod: &Object, complaint: Complaint) {
        self.servers = Servers::named_by(self.inquiry, pod, &complaint);
        self.complaint = complaint;
    }

    fn open_episode(&self) -> Option<&Period> {
        self.episode.as_ref().filter(|episode| episode.after.is_none())
    }
}
