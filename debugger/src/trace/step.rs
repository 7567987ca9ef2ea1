//! Reduces a command to what a trace needs, and says which earlier command it follows from.
//!
//! Each write of a client begins a trace, also that of an operator. So `kubectl apply` of three
//! objects has three traces, and `rutter apply` has one. Events and Leases begin none. A decision
//! that only a timer causes can join the trace of the last change that woke its controller.
//!
//! The work of the scheduler and the node follows the pod's creation until the pod is ready, and
//! the request to delete it until it is removed. A later crash begins a new trace.
use crate::describe::{NOISE, short_name};
use crate::limits::{TRACE_CAUSE_AGE_MAX, TRACE_EVENT_DELAY_MAX, TRACE_POD_AGE_MAX};
use crate::past::Past;
use api::status::Status;
use api::typed::batch_v1::Job;
use api::typed::core_v1::{Event, Pod};
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use serde_json::json;
use std::sync::Arc;
use store::history::query::{ChangeQuery, CommandHeader, RecordedChange};

/// One command with its readable changes, of which it has at least one.
pub(super) struct TraceStep {
    pub(super) command: Arc<CommandHeader>,
    pub(super) time: Millis,
    pub(super) changes: Vec<TracedChange>,
}

/// A change without its objects, so that many of them fit into memory.
pub(super) struct TracedChange {
    pub(super) key: Key,
    /// The name for people, such as `pod/web`.
    pub(super) object: String,
    pub(super) transition: Transition,
    /// Is the same on all members, and differs between clusters.
    pub(super) hash: u128,
    /// Set if the object is an Event about a pod.
    pub(super) pod_event: Option<PodEvent>,
}

pub(super) struct PodEvent {
    pub(super) pod: Key,
    /// The Event's `fieldPath`, such as `spec.containers{web}`.
    pub(super) container: String,
    pub(super) reason: String,
    pub(super) is_warning: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transition {
    Create,
    Update,
    /// A deletion has begun, and the object still exists.
    Terminate,
    Delete,
    /// A pod has got its node.
    Bind,
    /// A pod has become ready. A pod that is restarted does so several times.
    Ready,
    /// A pod has reached a final phase without being deleted.
    Finish,
}

/// Where the parent of a step is found.
pub(super) enum ParentLink<'a> {
    /// The step begins a trace.
    None,
    /// The parent is the command that made this revision.
    Cause(Revision),
    /// The parent is the command that began the `PodWork` of this pod.
    Pod(&'a Key),
}

/// A period in which the scheduler or a node works on a pod because of one change: its creation,
/// its bind, or the request to delete it.
#[derive(Clone, Copy)]
pub(super) struct PodWork {
    pub(super) revision: Revision,
    pub(super) began: Millis,
    pub(super) ended: Option<Millis>,
}

/// Consecutive commands.
pub(super) struct Steps {
    /// Oldest first.
    pub(super) steps: Vec<TraceStep>,
    /// The last revision that was read.
    pub(super) through: Revision,
    /// The size of the objects that were read, which is a measure of the work.
    pub(super) bytes: usize,
    pub(super) has_damage: bool,
}

impl Steps {
    /// Reads the revisions `first ..= last`, and the rest of the command that made `last`.
    pub(super) fn read(past: Past<'_>, first: Revision, last: Revision) -> Result<Self, Status> {
        let newest = past.readable_changes(&ChangeQuery::revisions(last, last))?;
        let through = newest.first().map_or(last, |change| change.command.last);
        let mut all = Self { steps: Vec::new(), through, bytes: 0, has_damage: false };

        let mut unexamined = Some(through);
        while let Some(last) = unexamined {
            let page = past.search(&ChangeQuery::revisions(first, last), &|_| true)?;
            for change in &page.items {
                all.bytes += crate::scan::bytes_of(change);
                if past.access.may_read(&change.event.object) {
                    all.add(past, change);
                }
            }
            all.has_damage |= page.damage.is_some();
            unexamined = page.unexamined;
        }

        // The history lists the newest change first.
        all.steps.reverse();
        for step in &mut all.steps {
            step.changes.reverse();
        }
        Ok(all)
    }

    fn add(&mut self, past: Past<'_>, RecordedChange { event, command }: &RecordedChange) {
        let change = TracedChange {
            key: event.object.key.clone(),
            object: short_name(past.kinds, &event.object.key),
            transition: Transition::of(event),
            hash: event.object.hash,
            pod_event: PodEvent::of(event),
        };
        match self.steps.last_mut() {
            Some(step) if step.command.first == command.first => step.changes.push(change),
            _ => {
                let command = command.clone();
                self.steps.push(TraceStep { command, time: event.time, changes: vec![change] });
            }
        }
    }
}

impl TraceStep {
    /// The change after which the step is named. A preemption is named after the preempting pod.
    pub(super) fn subject(&self) -> &TracedChange {
        let is_scheduler = self.is_of_scheduler();
        let rank = |change: &&TracedChange| {
            let is_removal =
                matches!(change.transition, Transition::Terminate | Transition::Delete);
            let is_other_kind = is_scheduler && !change.is_of_pod();
            let is_victim = is_scheduler && is_removal;
            (change.is_noise(), is_other_kind, is_victim, change.transition == Transition::Update)
        };
        self.changes.iter().min_by_key(rank).expect("a step has a change")
    }

    /// Whether the step may begin a trace. The renewals of Leases alone would outnumber all others.
    pub(super) fn can_be_root(&self) -> bool {
        !self.subject().is_noise()
    }

    pub(super) fn link(&self) -> ParentLink<'_> {
        let subject = self.subject();
        // A node records no cause, and the scheduler has one for all pods that it places together.
        if self.is_of_node() || self.is_of_scheduler() || subject.transition == Transition::Bind {
            return match &subject.pod_event {
                Some(event) => ParentLink::Pod(&event.pod),
                None if subject.is_of_pod() => ParentLink::Pod(&subject.key),
                None => ParentLink::None,
            };
        }
        // Only a CronJob's schedule makes a controller create a Job. The recorded cause is the end
        // of the previous Job, which would join all runs into one endless trace.
        let is_scheduled = |change: &TracedChange| {
            change.transition == Transition::Create && &*change.key.resource == Job::RESOURCE
        };
        if self.command.cause == Revision(0) || self.changes.iter().any(is_scheduled) {
            return ParentLink::None;
        }
        ParentLink::Cause(self.command.cause)
    }

    /// Whether the step is a reaction to its recorded cause, which happened at `time`. After a long
    /// pause, a timer has woken the controller.
    pub(super) fn follows_cause_at(&self, time: Millis) -> bool {
        self.time.since(time) <= TRACE_CAUSE_AGE_MAX
    }

    /// Whether the step is a part of `work`. A pod that fails after it was ready has its own trace.
    pub(super) fn is_part_of(&self, work: PodWork) -> bool {
        let is_late_event = |ended| {
            self.subject().pod_event.is_some() && self.time.since(ended) <= TRACE_EVENT_DELAY_MAX
        };
        self.time.since(work.began) <= TRACE_POD_AGE_MAX && work.ended.is_none_or(is_late_event)
    }

    pub(super) fn is_of_node(&self) -> bool {
        self.command.actor.starts_with("system:node:")
    }

    pub(super) fn is_of_scheduler(&self) -> bool {
        &*self.command.actor == reconciler::SCHEDULER_ACTOR
    }
}

impl TracedChange {
    pub(super) fn is_of_pod(&self) -> bool {
        &*self.key.resource == Pod::RESOURCE
    }

    pub(super) fn is_noise(&self) -> bool {
        NOISE.contains(&&*self.key.resource)
    }
}

impl PodEvent {
    fn of(change: &WatchEvent) -> Option<Self> {
        let key = &change.object.key;
        if &*key.resource != Event::RESOURCE || change.event_type == EventType::Deleted {
            return None;
        }
        let value = change.object.value();
        let event = Event::new(&value);
        let about = event.involved_object();
        // Their authors choose these texts, which are kept in memory.
        let short = |text: &str| format!("{text:.253}");
        (about.kind() == "Pod").then(|| Self {
            pod: Key::new(Pod::RESOURCE, &key.namespace, &short(about.name())),
            container: short(about.field_path()),
            reason: short(event.reason()),
            is_warning: event.r#type() == "Warning",
        })
    }
}

impl Transition {
    pub(super) fn of(event: &WatchEvent) -> Self {
        let Some(old) = &event.before else { return Self::Create };
        let new = &event.object;
        let became = |holds: fn(&Object) -> bool| holds(new) && !holds(old);
        if event.event_type == EventType::Deleted {
            Self::Delete
        } else if became(is_terminating) {
            Self::Terminate
        } else if &*new.key.resource != Pod::RESOURCE || is_terminating(new) {
            Self::Update
        } else if became(is_bound) {
            Self::Bind
        } else if became(is_ready) {
            Self::Ready
        } else if became(is_finished) {
            Self::Finish
        } else {
            Self::Update
        }
    }

    pub(super) fn begins_pod_work(self) -> bool {
        matches!(self, Self::Create | Self::Bind | Self::Terminate)
    }

    pub(super) fn ends_pod_work(self) -> bool {
        matches!(self, Self::Ready | Self::Finish | Self::Delete)
    }

    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Terminate => "terminate",
            Self::Delete => "delete",
            Self::Bind => "bind",
            Self::Ready => "ready",
            Self::Finish => "finish",
        }
    }
}

fn is_terminating(object: &Object) -> bool {
    object.facet.deleting.is_some()
}

fn is_bound(pod: &Object) -> bool {
    pod.facet.field("spec.nodeName").is_some_and(|node| !node.is_empty())
}

fn is_ready(pod: &Object) -> bool {
    let conditions = Pod::FIELD.status().conditions().decode(pod);
    api::kinds::conditions::is_true(&json!({"status": {"conditions": conditions}}), "Ready")
}

fn is_finished(pod: &Object) -> bool {
    matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"))
}
