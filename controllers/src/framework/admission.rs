//! Passes the writes of controllers through admission webhooks and policies.
//!
//! A decision calls nobody. A write that may match a webhook or a policy becomes a question, and
//! its command is left out. The caller gets the answer from the API server, adds it to the
//! `Answers`, and decides the key again. The admitted object is then the write.
//!
//! Two rules must stay true:
//! - An answer admits only the write that it was asked about. Each answer has a digest of its
//!   question, so a write that has changed in the meantime is asked about again.
//! - The note of a command records the answers that the command depends on, so that a replay can
//!   compute the decision again without calling a webhook.
mod accounts;
pub(crate) mod questions;
mod refusals;
mod review;

use crate::framework::objects::refused_pod_deletion;
use crate::framework::quota;
use api::admission::configuration::{Configuration, RESOURCES};
use model::answers::{Action, AdmissionNote, AdmittedWrite, RefusedWrite};
use model::command::{Change, Write};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Body;
use model::object::key::Key;
use questions::Author;
pub use questions::OpenQuestion;
pub use review::record;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::context::Context;
use store::view::{ResourceSubset, View};

/// The webhooks and policies of a view. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Admission {
    /// The objects from which `configuration` was parsed.
    source: ResourceSubset,
    configuration: Arc<Configuration>,
    /// The sum of the hashes of those objects. It is part of each question's digest, because an
    /// answer holds only for the configuration that gave it.
    hash: u128,
}

/// The writes of one command, by what the answers say about them.
#[derive(Default)]
struct Sorted {
    /// The exempt writes, and the admitted ones in their admitted form.
    writes: Vec<Write>,
    /// The record of each admitted write, for the command's note.
    admitted: Vec<AdmittedWrite>,
    /// The questions of the admitted writes.
    answered: Vec<OpenQuestion>,
    /// The questions that have no valid answer yet.
    open: Vec<OpenQuestion>,
    /// The first refusal.
    refused: Option<RefusedWrite>,
}

impl Admission {
    /// Parses the webhooks and policies of `view`.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let mut admission = Self::default();
        admission.update(view);
        admission
    }

    /// Like [`Self::of`], for a new leader's first view. It differs only under an injected bug.
    #[must_use]
    pub fn of_new_leader(view: &View) -> Self {
        let admission = Self::of(view);
        match injected(Bug::WebhooksLostInElection) {
            true => Self { configuration: Arc::default(), ..admission },
            false => admission,
        }
    }

    /// Whether `view` has the webhooks and policies that were parsed. It may return false after a
    /// change that was reverted.
    #[must_use]
    pub fn is_current(&self, view: &View) -> bool {
        self.source.is_current(view)
    }

    /// Switches to the webhooks and policies of `view`, and parses only those that have changed.
    /// Returns whether any has changed.
    pub fn update(&mut self, view: &View) -> bool {
        let objects = RESOURCES.iter().flat_map(|resource| view.list(resource, None));
        let before = self.hash;
        let hash = objects.map(|object| object.hash).fold(0, u128::wrapping_add);
        let configuration = Arc::new(self.configuration.updated(view));
        *self = Self { source: view.part(&RESOURCES), configuration, hash };
        hash != before
    }

    /// Whether a webhook or a policy may apply to new pods from the template of the object at
    /// `key`.
    pub(super) fn may_apply_to_template(&self, view: &View, key: &Key) -> bool {
        questions::template_matches(&self.configuration, view, key)
    }

    /// Replaces each write by its admitted form. Leaves out the commands with a refused or an
    /// unanswered write, and records an Event about the first refusal. Of a command that only
    /// deletes, the admitted part stays.
    ///
    /// Returns the commands that may be submitted now, and the questions that the caller must ask.
    pub(super) fn apply(
        &self,
        context: Context<'_>,
        author: Author<'_>,
        decision: Decision,
    ) -> (Decision, Vec<OpenQuestion>) {
        if self.configuration.is_empty() && context.answers.began.is_none() {
            return (decision, Vec::new());
        }
        let mut result = Decision { commands: Vec::new(), wake_at: decision.wake_at };
        let mut open = Vec::new();
        let mut first_refused = None;

        for command in decision.commands {
            // The writes of a command usually depend on each other, as a status does on the pods
            // that it counts, so they pass together or not at all. Deletions can be divided: a
            // webhook that protects one object must not keep the other objects of its batch.
            let is_divisible = command.writes.iter().all(|write| only_deletes(context.view, write));
            let mut sorted = Sorted::default();
            for write in command.writes {
                self.sort(context, author, write, &mut sorted);
            }

            // The quota was checked when the answers arrived, but may have filled up since. The
            // questions are then asked again. A refusal must come from an answer, or the log could
            // not repeat it.
            if !quota::fit(context.view, sorted.admitted_creates()) {
                sorted.open.append(&mut sorted.answered);
            }

            let is_admitted = sorted.open.is_empty() && sorted.refused.is_none();
            if is_divisible || is_admitted {
                result.push(sorted.writes, note(context, command.note, sorted.admitted, None));
            }

            // After one refusal, more answers cannot save a command that is not divisible.
            if is_divisible || sorted.refused.is_none() {
                open.append(&mut sorted.open);
            }
            first_refused = first_refused.or(sorted.refused);
        }

        // The Event has a command of its own, because the refused command may have been left out.
        if let Some(refused) = first_refused.or_else(|| refused_pod_deletion(context)) {
            let event = refusals::event(context, author, &refused);
            let mut written = result.commands.iter().flat_map(|command| &command.writes);
            let event = event.filter(|event| written.all(|write| write.key != event.key));
            let event = event.into_iter().collect();
            result.push(event, note(context, String::new(), Vec::new(), Some(refused)));
        }
        (result, open)
    }

    /// Adds `write` to `sorted` as exempt, refused, unanswered or admitted.
    fn sort(&self, context: Context<'_>, author: Author<'_>, write: Write, sorted: &mut Sorted) {
        let Some(question) = questions::of_write(&self.configuration, context, author, &write)
        else {
            return sorted.writes.push(write);
        };
        let answers = context.answers;
        let action = question.action;
        if let Some(message) = answers.refusal(&write.key, action) {
            sorted.refused.get_or_insert_with(|| RefusedWrite::new(&write.key, action, message));
            return;
        }

        let open = OpenQuestion {
            digest: questions::digest(self.hash, context.view, &question),
            question,
        };
        let Some(answer) =
            answers.admitted.get(&write.key).filter(|answer| answer.digest == open.digest)
        else {
            return sorted.open.push(open);
        };
        let digest = answer.digest.clone();
        let changed_by = answer.changed_by.clone();
        sorted.admitted.push(AdmittedWrite { key: write.key.to_string(), digest, changed_by });
        sorted.writes.push(admitted_write(write, action, answer.object.as_ref()));
        sorted.answered.push(open);
    }
}

impl Sorted {
    /// Returns the admitted writes that create an object. Only these use up a quota.
    fn admitted_creates(&self) -> impl Iterator<Item = &Write> {
        let creates = self.answered.iter().filter(|open| open.question.action == Action::Create);
        let keys: BTreeSet<&Key> = creates.map(|open| &open.question.key).collect();
        self.writes.iter().filter(move |write| keys.contains(&write.key))
    }
}

/// Whether the write removes an object, marks it as being deleted, or changes nothing.
fn only_deletes(view: &View, write: &Write) -> bool {
    match &write.change {
        Change::Delete | Change::Check => true,
        Change::Splice(_) => false,
        Change::Put(body) => view
            .get_key(&write.key)
            .is_some_and(|old| old.facet.deleting.is_none() && body.facet.deleting.is_some()),
    }
}

/// Returns `write` with the object that admission has answered, if there is one. An update keeps
/// the status that was decided last, because the status is not part of its question.
fn admitted_write(write: Write, action: Action, object: Option<&Body>) -> Write {
    let (Change::Put(decided), Some(admitted)) = (&write.change, object) else { return write };
    let body = match action {
        Action::Delete => return write,
        Action::Create | Action::Bind => admitted.clone(),
        Action::Update | Action::Scale => {
            let mut value = questions::decode(admitted);
            questions::take_status(&mut value);
            if let Some(status) = questions::take_status(&mut questions::decode(decided)) {
                value["status"] = status;
            }
            // If the new status does not fit, the next decision reports that.
            api::kinds::body(&write.key.resource, &value).unwrap_or_else(|_| admitted.clone())
        }
    };
    Write { change: Change::Put(body), ..write }
}

/// Returns the controller's note, with the record of the answers if the decision had any. Refused
/// creates and binds and the first refused deletion are in each record, because controllers act on
/// them.
fn note(
    Context { now, answers, .. }: Context<'_>,
    note: String,
    admitted: Vec<AdmittedWrite>,
    refused: Option<RefusedWrite>,
) -> String {
    let has_answers = !answers.admitted.is_empty() || !answers.refused.is_empty();
    if !has_answers {
        return note;
    }
    let Some(began) = answers.began else { return note };

    let of = |wanted| answers.refused.iter().filter(move |((_, action), _)| *action == wanted);
    let read = of(Action::Create).chain(of(Action::Bind)).chain(of(Action::Delete).take(1));
    let mut all: Vec<_> =
        read.map(|((key, action), message)| RefusedWrite::new(key, *action, message)).collect();
    all.extend(refused.filter(|refused| !all.contains(refused)));

    let record = AdmissionNote { note, began: began.0, time: now.0, admitted, refused: all };
    serde_json::to_string(&record).expect("a note has only strings and numbers")
}
