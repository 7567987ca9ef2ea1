//! The trace of a change: the command that began it, and all that followed from that command.
//!
//! Spans are computed from the log, and nothing collects them while the cluster works. So the
//! exporter and `rutter trace` get the same spans with the same ids, the latter also if no
//! collector was configured at the time.
//!
//! `step` has the rules that give a command its parent. `tracer` applies them forwards. To answer
//! for one revision, this module first applies them backwards, until it finds the trace's root.
//!
//! All times are those at which the leader put a command into the log. So `commit` is a moment, and
//! the time of replication counts towards the next span. `admission` is all that the API server did
//! before, from authentication to the last webhook. A pull lasts from the node's Event `Pulling` to
//! `Pulled`.
pub mod context;
pub mod span;
mod step;
#[cfg(test)]
mod tests;
pub mod tracer;

use crate::limits::{SCAN_BYTES_MAX, TRACE_POD_AGE_MAX, TRACE_REVISIONS_MAX, TRACE_SPANS_MAX};
use crate::moment;
use crate::operation::change_at;
use crate::past::Past;
use crate::scan::Scan;
use api::status::{Reason, Status};
use model::object::key::Key;
use model::revision::Revision;
use serde::{Deserialize, Serialize};
use span::Span;
use step::{ParentLink, PodWork, Steps, TraceStep, Transition};
use store::history::query::{ChangeQuery, Scope};
use tracer::Tracer;

/// The answer of the kind Trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// The revision that was asked for.
    pub revision: Revision,
    /// In the order of the log, so each span comes after its parent.
    pub spans: Vec<Span>,
    /// Sentences about what the trace lacks.
    pub omissions: Vec<String>,
    /// Whether spans are missing because the log is damaged, or a limit was reached.
    #[serde(default)]
    pub incomplete: bool,
}

/// Returns the whole trace to which the change at `revision` belongs.
///
/// # Errors
/// 400 for a recording, or a change that is part of no trace. 413 if the root is too far away.
/// Otherwise as `operation::change_at`.
pub fn around(past: Past<'_>, revision: Revision) -> Result<Trace, Status> {
    if past.present.recording().is_some() {
        let message = "a recording lacks the causes of its changes; use `rutter why` instead";
        return Err(Status::bad_request(message));
    }
    change_at(past, revision)?;
    let mut search = RootSearch { past, bytes: 0 };
    let root = search.root_of(revision)?.ok_or_else(|| {
        Status::bad_request(format!(
            "revision {revision} is only bookkeeping, such as an Event or a Lease, and belongs to \
             no trace; `rutter log` lists other changes"
        ))
    })?;

    let mut trace = Trace { revision, spans: Vec::new(), omissions: Vec::new(), incomplete: false };
    if !past.access.may_read_all() {
        let sentence = "The trace leaves out the changes that you may not read, and their effects.";
        trace.omissions.push(sentence.into());
    }
    if may_have_lost_parent(past, &root)? {
        trace.omissions.push("The trace may have begun before the retained history.".into());
    }
    trace.follow(past, root.command.first)?;
    Ok(trace)
}

impl Trace {
    /// Adds the spans of the command at `root` and of its effects.
    fn follow(&mut self, past: Past<'_>, root: Revision) -> Result<(), Status> {
        let mut tracer = Tracer::of_root(root);
        let mut bytes = 0;
        loop {
            let batch = tracer.advance(past)?;
            let position = tracer.position();
            bytes += batch.bytes;
            self.spans.extend(batch.spans);
            if batch.has_damage {
                self.omissions.push(format!("The log is damaged before revision {position}."));
                self.incomplete = true;
            }

            if position >= moment::at_time(past, tracer.open_until())? {
                break;
            }
            let has_read_enough =
                bytes > SCAN_BYTES_MAX || position.0 - root.0 > TRACE_REVISIONS_MAX;
            if has_read_enough || self.spans.len() > TRACE_SPANS_MAX {
                self.omissions.push(format!("Changes after revision {position} were not read."));
                self.incomplete = true;
                return Ok(());
            }
        }

        let mut waiting = tracer.waiting_pods();
        if let Some(first) = waiting.next() {
            let others = match waiting.count() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            let name = &first.name;
            self.omissions.push(format!("The trace ends while it waits for pod/{name}{others}."));
        }
        Ok(())
    }
}

/// Whether `root` is a reaction so near the start of the history that its cause may be deleted.
fn may_have_lost_parent(past: Past<'_>, root: &TraceStep) -> Result<bool, Status> {
    let oldest = past.history.oldest();
    Ok(match root.link() {
        ParentLink::None => false,
        ParentLink::Cause(cause) => cause <= oldest,
        ParentLink::Pod(_) => {
            oldest > Revision(0) && moment::at_time(past, root.time - TRACE_POD_AGE_MAX)? <= oldest
        }
    })
}

/// Follows the parents of a command.
struct RootSearch<'a> {
    past: Past<'a>,
    /// The size of the objects that were read.
    bytes: usize,
}

impl RootSearch<'_> {
    fn root_of(&mut self, revision: Revision) -> Result<Option<TraceStep>, Status> {
        let mut root = None;
        let mut next = self.step_at(revision)?;
        while let Some(step) = next {
            if self.bytes > SCAN_BYTES_MAX {
                return Err(too_long());
            }
            next = self.parent_of(&step)?;
            if step.can_be_root() {
                root = Some(step);
            }
        }
        Ok(root)
    }

    fn parent_of(&mut self, step: &TraceStep) -> Result<Option<TraceStep>, Status> {
        match step.link() {
            ParentLink::None => Ok(None),
            ParentLink::Cause(cause) => {
                Ok(self.step_at(cause)?.filter(|parent| step.follows_cause_at(parent.time)))
            }
            ParentLink::Pod(pod) => match self.work_before(pod, step)? {
                Some(work) if step.is_part_of(work) => self.step_at(work.revision),
                _ => Ok(None),
            },
        }
    }

    /// Returns `None` if the command is not retained, or the caller may read none of its changes.
    fn step_at(&mut self, revision: Revision) -> Result<Option<TraceStep>, Status> {
        let page = self.past.search(&ChangeQuery::revisions(revision, revision), &|_| true)?;
        let Some(change) = page.items.first() else {
            let message = "the beginning of this trace is damaged in the log; ask another member";
            let damaged = Status::new(410, Reason::Expired, message);
            return if page.damage.is_some() { Err(damaged) } else { Ok(None) };
        };
        let mut read = Steps::read(self.past, change.command.first, change.command.last)?;
        self.bytes += read.bytes;
        Ok(read.steps.pop())
    }

    /// Returns the last work on `pod` that began before `step`, unless it is too old.
    fn work_before(&mut self, pod: &Key, step: &TraceStep) -> Result<Option<PodWork>, Status> {
        let through = Revision(step.command.first.0 - 1);
        let query = ChangeQuery { through, ..ChangeQuery::newest(Scope::object(pod), usize::MAX) };
        let versions = Scan::new(self.past, query).advice("give an earlier revision");
        let mut ended = None;
        for change in versions {
            let event = change?.event;
            self.bytes += event.object.bytes.len();
            if step.time.since(event.time) > TRACE_POD_AGE_MAX {
                return Ok(None);
            }
            let transition = Transition::of(&event);
            if transition.begins_pod_work() {
                return Ok(Some(PodWork { revision: event.revision, began: event.time, ended }));
            }
            if transition.ends_pod_work() {
                ended = Some(event.time);
            }
        }
        Ok(None)
    }
}

fn too_long() -> Status {
    let message = "the beginning of this trace is too far back; give an earlier revision";
    Status::new(413, Reason::RequestEntityTooLarge, message)
}
