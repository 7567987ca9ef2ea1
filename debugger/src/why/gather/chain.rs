//! Follows a change back through the controllers' decisions, until it reaches a client or a node.
//!
//! `Command::cause` is only the newest change that queued a key. So the controller decides again on
//! the view that it had read, and then on copies from which earlier changes are taken out. The
//! change without which it does not make its write is the reason.
//!
//! The chain starts at a pod's creation, or at a deletion. For a claim, and for a pod that its node
//! has evicted, it leads to the author of the object or of its owner.
use crate::limits::{WHY_CAUSES_MAX, WHY_DECISION_BYTES, WHY_RECENT_REVISIONS, WHY_VERSIONS_MAX};
use crate::moment;
use crate::why::answer::Certainty;
use crate::why::gather::effect::{Effect, reversal};
use crate::why::gather::log_reader::LogReader;
use api::typed::AnyObject;
use api::typed::core_v1::{Namespace, Pod};
use controllers::framework::controller::Controller;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use model::object::{Object, raw};
use model::revision::{Millis, Revision};
use model::watch_event::WatchEvent;
use reconciler::{Reconciler, origin};
use std::cmp::Reverse;
use std::sync::Arc;
use store::context::Context;
use store::history::query::{ChangeQuery, RecordedChange, Scope};
use store::view::View;

/// Each change is the reason for the one before it.
pub(crate) type Chain = Vec<(RecordedChange, Certainty)>;

/// Returns `first` and its reasons.
pub(crate) fn follow(log: LogReader<'_>, first: RecordedChange) -> Chain {
    let first = Some((first, Certainty::Recorded));
    let chain = std::iter::successors(first, |(change, _)| reason(log, change));
    chain.take(WHY_CAUSES_MAX).collect()
}

/// If `chain` reaches no person, continues it with the creation of `object`, and then with the
/// last change of its top owner.
pub(crate) fn extend_to_person(log: LogReader<'_>, chain: &mut Chain, object: &Arc<Object>) {
    let is_of_person = |change: &RecordedChange| {
        change.command.is_of_client() && Effect::of(&change.event) != Effect::Status
    };
    if chain.iter().any(|(change, _)| is_of_person(change)) {
        return;
    }
    if let Some(created) = creation(log, object)
        && chain.iter().all(|(change, _)| change.event.revision != created.event.revision)
    {
        let mut rest = follow(log, created);
        if !chain.is_empty() {
            rest[0].1 = Certainty::Probable;
        }
        chain.extend(rest);
    }

    if !chain.iter().any(|(change, _)| is_of_person(change)) {
        let owner = log.top_owner(object);
        let through = chain.last().map_or(owner.revision, |(change, _)| change.event.revision);
        let last = log.versions(&owner.key, through, WHY_VERSIONS_MAX).find(is_of_person);
        chain.extend(last.map(|change| (change, Certainty::Probable)));
    }
}

pub(crate) fn creation(log: LogReader<'_>, object: &Object) -> Option<RecordedChange> {
    let is_creation = |change: &RecordedChange| {
        change.event.before.is_none() && change.event.object.uid == object.uid
    };
    let search = |last| log.versions(&object.key, last, WHY_VERSIONS_MAX).find(is_creation);
    search(object.revision)
        .or_else(|| search(log.available(moment::at_time(log.past, object.created))?))
}

/// Returns the change with which the last deletion of `key` up to `through` began.
pub(crate) fn deletion(log: LogReader<'_>, key: &Key, through: Revision) -> Option<RecordedChange> {
    let mut versions = log.versions(key, through, WHY_VERSIONS_MAX);
    versions.find(|change| Effect::of(&change.event) == Effect::Deletion)
}

fn reason(log: LogReader<'_>, change: &RecordedChange) -> Option<(RecordedChange, Certainty)> {
    let event = &change.event;
    let command = &change.command;
    if Effect::of(event) == Effect::Removal {
        return Some((deletion(log, &event.object.key, event.revision)?, Certainty::Recorded));
    }
    if &*command.actor == model::recording::CONTROLLERS {
        return Some((recorded_reason(log, event)?, Certainty::Probable));
    }
    let mut reconcilers = Reconciler::builtin();
    let (reconciler, key) = origin(&command.agent, &mut reconcilers)?;
    // A client chooses its user agent.
    if reconciler.actor() != command.actor {
        return None;
    }
    let Reconciler::Controller(controller) = *reconciler else {
        return Some((scheduled_pod(log, change)?, Certainty::Recorded));
    };

    let repeated = Repetition::of(log, controller, key, change);
    if let Some(proved) = repeated.and_then(|repeated| repeated.reason(change)) {
        return Some((proved, Certainty::Proved));
    }
    let cause = log.changes(ChangeQuery::revisions(command.cause, command.cause)).next()?;
    Some((cause, Certainty::Probable))
}

/// A recording has no decisions. So the reason is the last change of the object's controller, or
/// the deletion of its namespace.
fn recorded_reason(log: LogReader<'_>, event: &WatchEvent) -> Option<RecordedChange> {
    let object = &event.object;
    let before = Revision(event.revision.0 - 1);
    let namespace = Key::new(Namespace::RESOURCE, "", &object.key.namespace);
    if log.object_at(&namespace, before).is_some_and(|it| it.facet.deleting.is_some()) {
        return deletion(log, &namespace, before);
    }
    let owner = object.facet.controller()?;
    let kinds = log.past.kinds.iter().filter(|kind| kind.kind == owner.kind);
    let mut keys = kinds.map(|kind| Key::new(&kind.resource, &object.key.namespace, &owner.name));
    keys.find_map(|key| {
        log.versions(&key, before, WHY_VERSIONS_MAX).find(|change| {
            change.event.object.uid.0 == owner.uid && Effect::of(&change.event) != Effect::Status
        })
    })
}

/// The creation of the pod that the scheduler has bound, or for which it has preempted.
fn scheduled_pod(log: LogReader<'_>, change: &RecordedChange) -> Option<RecordedChange> {
    let query = ChangeQuery::revisions(change.command.first, change.command.last);
    let pod = log.changes(query).find(|other| {
        &*other.event.object.key.resource == Pod::RESOURCE
            && Effect::of(&other.event) != Effect::Deletion
    })?;
    creation(log, &pod.event.object)
}

/// A decision that makes its recorded write again.
struct Repetition<'a> {
    log: LogReader<'a>,
    controller: Controller,
    key: Key,
    /// It is exact for `scopes`.
    view: View,
    scopes: [Scope; 2],
    now: Millis,
    made: &'a WatchEvent,
}

impl<'a> Repetition<'a> {
    fn of(
        log: LogReader<'a>,
        controller: Controller,
        key: Key,
        change: &'a RecordedChange,
    ) -> Option<Self> {
        let made = &*change.event;
        // A decision about a node or a volume also reads objects of any namespace.
        let namespace = Some(made.object.key.namespace.clone()).filter(|name| !name.is_empty());
        let scopes = [Scope { namespace, ..Scope::default() }, Scope::namespace("")];
        if !log.spend(WHY_DECISION_BYTES) {
            return None;
        }
        // Without the view, the reason is only probable.
        let view = log.available(log.past.view_at(change.command.read, &scopes))?;
        let mut repeated = Self { log, controller, key, now: view.time(), view, scopes, made };
        // A timer's decision has a later time than the revision that it read.
        for now in [repeated.now, made.time] {
            repeated.now = now;
            if repeated.happens_on(&repeated.view) == Some(true) {
                return Some(repeated);
            }
        }
        None
    }

    /// Prefers the nearest change. But the progress of other objects, such as a pod that became
    /// ready during a rollout, only says when the controller acted, and not why.
    fn reason(&self, change: &RecordedChange) -> Option<RecordedChange> {
        let versions = self.log.versions(&self.key, change.command.read, WHY_VERSIONS_MAX);
        let own: Vec<_> = versions.collect();
        let nearest = self.nearest_reason(change, &own);
        let is_terminating =
            self.view.get_key(&self.key).is_some_and(|it| it.facet.deleting.is_some());
        let is_progress = nearest.as_ref().is_none_or(|nearest| {
            let is_own = nearest.event.object.key == self.key;
            match Effect::of(&nearest.event) {
                Effect::Status => !is_own || nearest.command.actor == change.command.actor,
                Effect::Removal => is_terminating,
                _ => !is_own && nearest.command.agent == change.command.agent,
            }
        });
        if is_progress { self.own_reason(own).or(nearest) } else { nearest }
    }

    /// Takes out the changes before the decision, the newest first, until the write is not made.
    fn nearest_reason(
        &self,
        of: &RecordedChange,
        own: &[RecordedChange],
    ) -> Option<RecordedChange> {
        let cause = of.command.cause;
        let read = of.command.read;
        let mut changes = own.to_vec();
        for last in [read, cause.min(read)] {
            let first = Revision(last.0.saturating_sub(WHY_RECENT_REVISIONS));
            let recent = self.log.changes(ChangeQuery::revisions(first, last));
            changes.extend(recent.filter(|change| {
                self.scopes.iter().any(|scope| scope.contains(&change.event.object.key))
                    && (self.controller.keys)(&change.event, &self.view).contains(&self.key)
            }));
        }
        changes.sort_by_key(|change| Reverse(change.event.revision));
        changes.dedup_by_key(|change| change.event.revision);

        let mut view = self.view.clone();
        for change in changes {
            let event = &change.event;
            view = store::state::substitute(&view, &event.object.key, event.before.clone());
            if !self.happens_on(&view)? {
                return Some(change);
            }
        }
        None
    }

    /// Finds the newest change of the controller's own object whose reversal prevents the write.
    fn own_reason(&self, own: Vec<RecordedChange>) -> Option<RecordedChange> {
        own.into_iter().filter(|change| Effect::of(&change.event) != Effect::Status).find(
            |change| {
                let WatchEvent { before, object, .. } = &*change.event;
                reversal(self.log, &self.view, before.as_ref(), object).is_some_and(|write| {
                    self.happens_on(&store::apply::preview(&self.view, vec![write])) == Some(false)
                })
            },
        )
    }

    /// `None` if the explanation has cost too much. Admission is left out: it does not make a
    /// controller want a write.
    fn happens_on(&self, view: &View) -> Option<bool> {
        let pods = view.count(Pod::RESOURCE, Some(&self.made.object.key.namespace));
        if !self.log.spend(WHY_DECISION_BYTES + pods * 256) {
            return None;
        }
        let decision = (self.controller.decide)(Context::at(view, self.now), &self.key).ok();
        let commands = decision.into_iter().flat_map(|decision| decision.commands);
        let writes: Vec<Write> = commands.flat_map(|command| command.writes).collect();
        let bodies = writes.iter().filter_map(|write| write.change.body());
        self.log.spend(bodies.map(|body| body.text.len()).sum());
        Some(writes.iter().any(|write| has_effect(write, self.made)))
    }
}

/// Whether `write` does what `made` did. A generated name differs from view to view.
fn has_effect(write: &Write, made: &WatchEvent) -> bool {
    let object = &made.object;
    let body = write.change.body();
    let is_equal = |path: &[&str]| {
        body.is_some_and(|body| raw::get(&body.text, path) == raw::get(&object.bytes, path))
    };
    let is_same_key = write.key == object.key;
    match Effect::of(made) {
        Effect::Creation => {
            let prefix = AnyObject::FIELD.metadata().generate_name();
            let is_sibling = write.key.resource == object.key.resource
                && raw::get(&object.bytes, &prefix).is_some()
                && is_equal(&prefix);
            write.condition == Condition::Absent && (is_same_key || is_sibling)
        }
        Effect::Deletion | Effect::Removal => {
            let marks = body.is_some_and(|body| body.facet.deleting.is_some());
            is_same_key && (marks || write.change == Change::Delete)
        }
        Effect::Update => is_same_key && is_equal(&["spec"]),
        Effect::Status => is_same_key && is_equal(&["status"]),
    }
}
