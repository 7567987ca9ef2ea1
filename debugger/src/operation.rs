//! An operation is what one client wrote in one namespace without a pause of five seconds, such as
//! the commands of a script. A client is one user with one program at one address.
//!
//! People share an administrator's kubeconfig, and their terminals may share a machine, so a change
//! in another namespace belongs to the operation only if the same run of kubectl has made it.
use crate::describe::{NOISE, program};
use crate::limits::{
    OPERATION_BYTES_MAX, OPERATION_CHANGES_MAX, OPERATION_PAUSE, OPERATION_STEPS_MAX,
};
use crate::moment;
use crate::past::Past;
use crate::scan::{Scan, ScanStep, bytes_of};
use api::status::{Reason, Status};
use api::typed::core_v1::Namespace;
use model::note::{Note, RequestNote};
use model::recording::{SOMEBODY, UNKNOWN};
use model::revision::{Millis, Revision};
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::{Authors, ChangeQuery, CommandHeader, RecordedChange, Scope};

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

/// Returns the readable changes of the operation that made `revision`, oldest first. The
/// operation of a controller, a node or a member is one command.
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
            return Ok(related(&operation.origin, operation.changes.into_values().collect()));
        }
        after = earlier;
        through = later;
    }
    Err(operation.too_large())
}

/// Selects the operation of `origin` from the changes that its client has made at about that time.
fn related(origin: &RecordedChange, mut changes: Vec<RecordedChange>) -> Vec<RecordedChange> {
    let own_run = ClientRun::of(&origin.command);
    let near: Vec<&RecordedChange> = changes
        .iter()
        .filter(|change| {
            place(change) == place(origin) || ClientRun::of(&change.command) == own_run
        })
        .collect();

    // A change in another namespace does not fill a pause.
    let mut series =
        near.chunk_by(|first, next| next.event.time.since(first.event.time) < OPERATION_PAUSE);
    let is_origin = |change: &&RecordedChange| change.event.revision == origin.event.revision;
    let own = series.find(|series| series.iter().any(is_origin)).unwrap_or_default();

    let runs: BTreeSet<ClientRun> =
        own.iter().map(|change| ClientRun::of(&change.command)).collect();
    changes.retain(|change| runs.contains(&ClientRun::of(&change.command)));
    changes
}

/// The namespace of the changed object, or the name of a Namespace.
fn place(change: &RecordedChange) -> &str {
    let key = &change.event.object.key;
    if &*key.resource == Namespace::RESOURCE { &key.name } else { &key.namespace }
}

/// Changes that certainly belong together.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ClientRun {
    /// One run of kubectl, by its header `Kubectl-Session`.
    Session(String),
    /// One command of another client, by its first revision.
    Command(Revision),
}

impl ClientRun {
    fn of(command: &CommandHeader) -> Self {
        request_note(command).session.map_or(Self::Command(command.first), Self::Session)
    }
}

/// What tells the clients of one user apart.
#[derive(PartialEq, Eq)]
struct ClientTraits {
    program: String,
    address: Option<String>,
    impersonator: Option<String>,
}

impl ClientTraits {
    fn of(command: &CommandHeader) -> Self {
        let note = request_note(command);
        Self { program: program(command), address: note.from, impersonator: note.by }
    }
}

/// The note is empty if no request has made the command.
fn request_note(command: &CommandHeader) -> RequestNote {
    match Note::parse(&command.note) {
        Note::Request(note) => note,
        _ => RequestNote::default(),
    }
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

    /// Adds the matching changes that have the origin's client and are near the known ones. The
    /// query alone does not ensure that, if the log's time was set back.
    fn add(&mut self, query: ChangeQuery) -> Result<(), Status> {
        if query.after >= query.through {
            return Ok(());
        }
        let (earliest, latest) = self.times();
        let own = ClientTraits::of(&self.origin.command);
        let belongs = |change: &RecordedChange| {
            let time = change.event.time;
            earliest.since(time).max(time.since(latest)) < OPERATION_PAUSE
                && ClientTraits::of(&change.command) == own
        };
        let mut scan = Scan::filtered(self.past, query, &belongs);
        while let ScanStep::Change(change) = scan.step()? {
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
