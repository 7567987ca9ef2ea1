//! An operation is what one user wrote with one program without a pause of five seconds, such as a
//! Helm upgrade.
use crate::describe::program;
use crate::limits::{OPERATION_BYTES_MAX, OPERATION_CHANGES_MAX, OPERATION_PAUSE};
use crate::moment;
use crate::past::Past;
use crate::scan::{Scan, bytes_of};
use api::status::Status;
use model::revision::{Millis, Revision};
use std::collections::VecDeque;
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
        Err(Status::new(404, "NotFound", message))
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
    let mut operation = Operation { past, origin, changes: VecDeque::new(), bytes: 0 };
    if !command.is_of_client() {
        operation.prepend(&ChangeQuery::revisions(command.first, command.last))?;
        return Ok(operation.changes.into());
    }

    let authors = Authors::User(command.actor.clone());
    let query = ChangeQuery { authors, ..ChangeQuery::newest(Scope::default(), usize::MAX) };
    let through = operation.end(&query)?;
    operation.prepend(&ChangeQuery { through, ..query })?;
    Ok(operation.changes.into())
}

struct Operation<'a> {
    past: Past<'a>,
    /// The change that was asked for.
    origin: RecordedChange,
    changes: VecDeque<RecordedChange>,
    bytes: usize,
}

impl Operation<'_> {
    /// Returns the operation's last revision.
    fn end(&self, query: &ChangeQuery) -> Result<Revision, Status> {
        let mut last = self.origin.event.clone();
        for _ in 0..OPERATION_CHANGES_MAX {
            let through = moment::at_time(self.past, Millis((last.time + OPERATION_PAUSE).0 - 1))?;
            let later = ChangeQuery { after: last.revision, through, ..query.clone() };
            let mut later = Scan::new(self.past, later);
            let is_next = |change: &RecordedChange| {
                self.has_program(change) && change.event.time.since(last.time) < OPERATION_PAUSE
            };
            match later.find(|change| change.as_ref().map_or(true, is_next)).transpose()? {
                Some(next) => last = next.event,
                None if later.rest().is_none() => return Ok(last.revision),
                None => break,
            }
        }
        Err(self.too_large())
    }

    /// Adds the changes of `query`, up to the first pause before the origin.
    fn prepend(&mut self, query: &ChangeQuery) -> Result<(), Status> {
        let mut scan = Scan::new(self.past, query.clone());
        let mut earliest = self.origin.event.time;
        for change in &mut scan {
            let change = change?;
            if earliest.since(change.event.time) >= OPERATION_PAUSE {
                return Ok(());
            }
            if !self.has_program(&change) {
                continue;
            }
            earliest = earliest.min(change.event.time);
            self.bytes += bytes_of(&change);
            self.changes.push_front(change);
            if self.changes.len() > OPERATION_CHANGES_MAX || self.bytes > OPERATION_BYTES_MAX {
                return Err(self.too_large());
            }
        }
        scan.rest().map_or(Ok(()), |_| Err(self.too_large()))
    }

    fn has_program(&self, change: &RecordedChange) -> bool {
        program(&change.command) == program(&self.origin.command)
    }

    fn too_large(&self) -> Status {
        let revision = self.origin.event.revision;
        let message = format!(
            "the operation around revision {revision} is too large; give a range of revisions"
        );
        Status::new(413, "RequestEntityTooLarge", message)
    }
}
