//! An operation is what one user wrote with one program without a pause of five seconds, such as a
//! Helm upgrade.
use crate::describe::{NOISE, program};
use crate::limits::{
    OPERATION_BYTES_MAX, OPERATION_CHANGES_MAX, OPERATION_PAUSE, OPERATION_STEPS_MAX,
};
use crate::moment;
use crate::past::Past;
use crate::scan::{Scan, bytes_of};
use api::status::{Reason, Status};
use model::recording::{SOMEBODY, UNKNOWN};
use model::revision::{Millis, Revision};
use std::collections::BTreeMap;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// Returns the change that made `revision`.
///
/// # Errors
/// 404 if it is not retained or the caller may not read its object; the answer is the same.
pub fn change_at(past: Past<'_>, revision: Revision) -> Result<RecordedChange, Status> {
    Scan::new(past, ChangeQuery::revisions(revision, revision)).next().unwrap_or_else(|| {
        let message = format!(
            "there is no change that you may read at revision {revision}: the history reaches from \
             {} to revision {}; `rutter log` lists the changes",
            moment::describe_oldest(past),
            past.present.revision(),
        );
        Err(Status::new(404, Reason::NotFound, message))
    })
}

/// Returns the readable changes of the operation that made `revision`, oldest first, in all
/// namespaces. The operation of a controller, a node or a member is one command.
///
/// # Errors
/// As `change_at`; 413 if the operation is too large.
pub fn around(past: Past<'_>, revision: Revision) -> Result<Vec<RecordedChange>, Status> {
    let origin = change_at(past, revision)?;
    let command = origin.command.clone();
    let is_noise = NOISE.contains(&&*origin.event.object.key.resource);
    let mut operation = Operation { past, origin, changes: BTreeMap::new(), bytes: 0 };
    let mut after = Revision(command.first.0 - 1);
    let mut through = command.last;
    operation.add(ChangeQuery::revisions(command.first, command.last))?;
    // In a recording, only the program and the namespace tell people apart.
    let is_recorded = &*command.actor == SOMEBODY;
    let namespace = is_recorded.then(|| operation.origin.event.object.key.namespace.clone());
    let scope = Scope { namespace, ..Scope::default() };
    if !command.is_of_client() || is_noise || is_recorded && &*command.agent == UNKNOWN {
        return Ok(operation.changes.into_values().collect());
    }

    // A client that renews a Lease would never pause.
    let query = |after, through| ChangeQuery {
        after,
        through,
        authors: Authors::User(command.actor.clone()),
        without_resources: NOISE,
        ..ChangeQuery::newest(scope.clone(), usize::MAX)
    };
    for _ in 0..OPERATION_STEPS_MAX {
        let (earliest, latest) = operation.times();
        let count = operation.changes.len();
        let earlier = moment::at_time(past, earliest - OPERATION_PAUSE)?.min(after);
        let later = moment::at_time(past, Millis((latest + OPERATION_PAUSE).0 - 1))?.max(through);
        operation.add(query(earlier, after))?;
        operation.add(query(through, later))?;
        if operation.changes.len() == count {
            return Ok(operation.changes.into_values().collect());
        }
        after = earlier;
        through = later;
    }
    Err(operation.too_large())
}

struct Operation<'a> {
    past: Past<'a>,
    /// The change that was asked for.
    origin: RecordedChange,
    changes: BTreeMap<Revision, RecordedChange>,
    bytes: usize,
}

impl Operation<'_> {
    /// Returns the times of the first and the last change.
    fn times(&self) -> (Millis, Millis) {
        let time = |change: Option<&RecordedChange>| change.unwrap_or(&self.origin).event.time;
        (time(self.changes.values().next()), time(self.changes.values().next_back()))
    }

    /// Adds the matching changes that have the origin's program and are near the known ones. The
    /// query alone does not ensure that, if the log's time was set back.
    fn add(&mut self, query: ChangeQuery) -> Result<(), Status> {
        if query.after >= query.through {
            return Ok(());
        }
        let (earliest, latest) = self.times();
        let own = program(&self.origin.command);
        let belongs = |change: &RecordedChange| {
            let time = change.event.time;
            earliest.since(time).max(time.since(latest)) < OPERATION_PAUSE
                && program(&change.command) == own
        };
        let mut scan = Scan::filtered(self.past, query, &belongs);
        for change in &mut scan {
            let change = change?;
            self.bytes += bytes_of(&change);
            self.changes.insert(change.event.revision, change);
            if self.changes.len() > OPERATION_CHANGES_MAX || self.bytes > OPERATION_BYTES_MAX {
                return Err(self.too_large());
            }
        }
        scan.rest().map_or(Ok(()), |_| Err(self.too_large()))
    }

    fn too_large(&self) -> Status {
        let revision = self.origin.event.revision;
        let message = format!(
            "the operation around revision {revision} is too large; give a range of revisions"
        );
        Status::new(413, Reason::RequestEntityTooLarge, message)
    }
}
