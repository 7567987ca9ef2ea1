//! Ranks a command by how much the cluster needs it when space is short.
use crate::limits::{DELETION_GROWTH_BYTES_MAX, LEASE_BYTES_MAX, NODE_REPORT_BYTES_MAX};
use model::command::{Change, Command, Write};
use model::note::Note;
use model::object::{Body, Object, raw};
use store::view::View;

/// How much the cluster needs a command. A command of a higher priority is admitted wherever one of
/// a lower priority is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    /// Refused at a limit, and while a disk is full.
    Ordinary,
    /// An Event that says that a limit has refused a write. It may exceed the limit by less than
    /// upkeep may, and is refused while a disk is full.
    Notice,
    /// Keeps running what exists: updates by controllers, leader elections, and `kube-system`. It
    /// may exceed a limit by a part of it, and use half of the reserve.
    Upkeep,
    /// Never refused: the steps of a removal, and the usual reports of nodes and members.
    Essential,
}

/// The actor of the Events that say that a limit has refused a controller's write.
pub const NOTICE_ACTOR: &str = "system:rutter:limits";

/// The actor of a node's commands, without its name.
pub(crate) const NODE_ACTOR: &str = "system:node:";

pub(super) const NODES: &str = "nodes";
const EVENTS: &str = "events";
const LEASES: &str = "leases.coordination.k8s.io";
/// What controllers and the scheduler note about an object. Creating such a note counts as an
/// update of that object, which has at most one.
const NOTES: [&str; 2] = ["memories.rutter.dev", "bindreviews.rutter.dev"];

impl Priority {
    /// Ranks a command by its author and its writes. `view` has the objects that it replaces.
    ///
    /// A full cluster must still let its operator free space, and keep the existing workloads
    /// running. But these exceptions must not let a client store more, so most of them must hold
    /// for all writes of the command.
    pub(super) fn of(view: &View, command: &Command) -> Self {
        let is_by = |prefix: &str| command.actor.starts_with(prefix);
        if &*command.actor == NOTICE_ACTOR {
            return Self::Notice;
        }
        // A command without writes stores nothing, and the members' own commands run the cluster.
        if command.writes.is_empty() || is_by("system:rutter:") {
            return Self::Essential;
        }

        let mut writes = command
            .writes
            .iter()
            .filter(|write| write.change != Change::Check)
            .map(|write| (write, view.get_key(&write.key)));
        // A client chooses all writes of a transaction, so one deletion must not admit the others.
        if matches!(Note::parse(&command.note), Note::Request(note) if note.transaction.is_some()) {
            let only_deletes =
                writes.all(|(write, before)| is_deletion_step(write, before.map(AsRef::as_ref)));
            return if only_deletes { Self::Essential } else { Self::Ordinary };
        }

        // Events share a command with the writes that they describe, so new Events do not count.
        let writes: Vec<_> = writes
            .filter(|(write, _)| &*write.key.resource != EVENTS || write.change == Change::Delete)
            .map(|(write, before)| (write, before.map(AsRef::as_ref)))
            .collect();
        let all = |check: &dyn Fn(&Write, Option<&Object>) -> bool| {
            !writes.is_empty() && writes.iter().all(|(write, before)| check(write, *before))
        };
        let creates_nothing = all(&|write, before| {
            before.is_some()
                || !matches!(write.change, Change::Put(_))
                || NOTES.contains(&&*write.key.resource)
        });
        let deletes = writes.iter().any(|(write, before)| is_deletion_step(write, *before));

        // A node must be able to report its pods, but not to store large objects in that way.
        if is_by(NODE_ACTOR) {
            return if all(&is_small_report) { Self::Essential } else { Self::Ordinary };
        }
        // A deletion may come with updates, as an eviction updates its disruption budget.
        let is_removal = creates_nothing && deletes;
        if is_removal || all(&is_cordon) {
            return Self::Essential;
        }
        // Controllers and the scheduler may go on updating the objects that exist.
        let is_controller_update =
            creates_nothing && (is_by("system:controller:") || is_by("system:kube-scheduler"));
        if is_controller_update || all(&is_upkeep) { Self::Upkeep } else { Self::Ordinary }
    }
}

/// Whether the write deletes its object, begins that, or removes a finalizer. Each
/// object has only a few such steps.
fn is_deletion_step(write: &Write, before: Option<&Object>) -> bool {
    let Some(before) = before else { return false };
    let Change::Put(body) = &write.change else { return write.change == Change::Delete };
    let growth_max = if body.facet.deleting.is_some() { DELETION_GROWTH_BYTES_MAX } else { 0 };
    let is_small = body.text.len() <= before.body().text.len() + growth_max;
    let begins = before.facet.deleting.is_none() && body.facet.deleting.is_some();
    is_small && (begins || removes_finalizer(before, body))
}

/// Whether the write is a small change of a Node's spec, such as a cordon or a taint.
fn is_cordon(write: &Write, before: Option<&Object>) -> bool {
    let (Some(body), Some(before)) = (write.change.body(), before) else { return false };
    &*write.key.resource == NODES
        && body.text.len() <= before.bytes.len() + DELETION_GROWTH_BYTES_MAX
        && raw::get(&body.text, &["spec"]) != raw::get(&before.bytes, &["spec"])
}

/// Whether each part of the object that a node's write grows stays small. A limit on the growth
/// would admit any number of small steps.
fn is_small_report(write: &Write, before: Option<&Object>) -> bool {
    let Some(before) = before else { return false };
    let Some(body) = write.change.body() else { return true };
    let mut sizes = part_sizes(&before.body().text).into_iter().zip(part_sizes(&body.text));
    sizes.all(|(old, new)| new <= old.max(NODE_REPORT_BYTES_MAX))
        || is_deletion_step(write, Some(before))
}

/// Returns the bytes of an object's status, and the bytes of all its other fields.
fn part_sizes(json: &[u8]) -> [usize; 2] {
    let status = raw::get(json, &["status"]).map_or(0, <[u8]>::len);
    [status, json.len() - status]
}

fn removes_finalizer(before: &Object, after: &Body) -> bool {
    let count = |json: &[u8]| {
        raw::get(json, &["metadata", "finalizers"]).map_or(0, |list| raw::items(list).count())
    };
    count(&after.text) < count(&before.bytes)
}

/// Whether the write is in `kube-system`, changes an object that is being deleted, or renews a
/// small Lease, as a leader election does.
fn is_upkeep(write: &Write, before: Option<&Object>) -> bool {
    let is_small = matches!(&write.change, Change::Put(body) if body.text.len() <= LEASE_BYTES_MAX);
    &*write.key.namespace == "kube-system"
        || before.is_some_and(|before| {
            before.facet.deleting.is_some() || &*write.key.resource == LEASES && is_small
        })
}
