//! Plans the return of an object, or of a namespace with its content, to an earlier moment.
//!
//! With a moment, the restore of a namespace is refused if it would change an object that the
//! caller may not write, such as a quota.
use super::conflicts::Search;
use super::consequences::{self, Guard};
use super::messages::RestoreSpec;
use super::plan::{Caller, Plan, too_large};
use super::revival::{Purpose, Revival};
use super::version::Version;
use super::{access, kinds, reset, secrets, volumes};
use crate::deletion::is_deletion;
use crate::describe::{Author, short_name};
use crate::past::Past;
use crate::scan::Scan;
use crate::{moment, reference};
use api::format::shell::Command;
use api::status::{Reason, Status};
use model::object::Object;
use model::revision::Revision;
use std::collections::BTreeSet;
use store::history::query::{ChangeQuery, RecordedChange, Scope};

/// Without a moment, only missing objects come back. With one, existing objects get their earlier
/// fields too. Only the steps of a reset delete anything, but controllers may, until `is_late` ends
/// their trial.
///
/// # Errors
/// 403 if the caller may not get a Secret's value back, 404 if the object did not exist then, 409
/// while its deletion is unfinished, 410 if the moment is not retained, 413 if it exceeds one
/// command and `spec.in_parts` is not set.
pub fn plan(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &RestoreSpec,
    is_late: &dyn Fn() -> bool,
) -> Result<Plan, Status> {
    if let Some(round) = &spec.reset {
        let Some(at) = spec.at.as_deref().filter(|_| spec.object.is_empty()) else {
            return Err(Status::bad_request(
                "a reset has spec.at and no spec.object; correct that",
            ));
        };
        return reset::plan(past, caller, at, round, is_late);
    }

    let namespace = caller.namespace;
    let last = reference::find(past, namespace, &spec.object)?;
    let name = short_name(past.kinds, &last.key);
    let (moment, when) = match &spec.at {
        Some(text) => {
            let moment = moment::resolve(past, namespace, text)?;
            let origin = moment::describe_mark(past, namespace, text, moment)?;
            (moment, format!("at revision {moment}{}", origin.unwrap_or_default()))
        }
        None => {
            let RecordedChange { event, command } = deletion_of(past, &last)?;
            let author = Author::of(&command);
            let time = event.time.rfc3339();
            let when =
                format!("before {author} deleted it at {time} (revision {})", event.revision);
            (Revision(command.first.0 - 1), when)
        }
    };

    let object = past.object_at(&last.key, moment)?.filter(|object| past.access.may_read(object));
    let object = object.ok_or_else(|| {
        let log = Command::new("rutter log").word(&name);
        let message = format!("there was no {name} {when}; `{log}` shows its history");
        Status::new(404, Reason::NotFound, message)
    })?;
    let version = Version::open(past, &object).ok_or_else(|| {
        let message = format!("the key that encrypted {name} is forgotten; create the Secret anew");
        Status::new(410, Reason::Expired, message)
    })?;

    let mut plan = Plan { note: "restore".into(), ..Plan::default() };
    plan.status.summary = format!("Restore {name} as it was {when}");
    plan.status.at = Some(moment.0);
    let purpose = if spec.at.is_some() { Purpose::RestoreMoment } else { Purpose::RestoreMissing };
    let mut revival = Revival::new(past, purpose, BTreeSet::new());
    revival.add(version, moment)?;
    revival.finish(&mut plan)?;
    if !spec.into_new_namespace {
        access::check_namespaces(past, moment, &[], &plan)?;
    }
    secrets::check(past, caller.user, moment, &plan)?;

    if plan.status.remaining > 0 && !spec.in_parts {
        return Err(too_large("add --in-parts to write them in several changes"));
    }
    if plan.steps.is_empty() && spec.at.is_none() && !spec.in_parts {
        if kinds::is_replaced_claim(past.present, &object) {
            return Err(Status::bad_request(volumes::describe_replaced(past, &object, moment)?));
        }
        return Err(Status::bad_request(format!(
            "{name} exists again; add --at {moment} to give it the fields that it had {when}"
        )));
    }

    let guard = Guard { search: Search::new(past, namespace, BTreeSet::new()), period: None };
    consequences::add(past, guard, is_late, &mut plan)?;
    access::remark(past, &mut plan);
    Ok(plan)
}

/// Returns the change that began the last deletion of an object of this name.
fn deletion_of(past: Past<'_>, last: &Object) -> Result<RecordedChange, Status> {
    const NEXT: &str = "name an earlier state with --at, as in --at 15m";
    let mut query = ChangeQuery::newest(Scope::object(&last.key), usize::MAX);
    if last.facet.deleting.is_none() {
        let removals = ChangeQuery { only_deletions: true, ..query.clone() };
        let removal = Scan::new(past, removals).advice(NEXT).next().transpose()?;
        query.through = removal.map_or(Revision(0), |removal| removal.event.revision);
    }

    let is_beginning = |change: &RecordedChange| {
        let before = change.event.before.as_ref();
        is_deletion(&change.event) && before.is_some_and(|before| before.facet.deleting.is_none())
    };
    Scan::filtered(past, query, &is_beginning).advice(NEXT).next().unwrap_or_else(|| {
        Err(Status::bad_request(format!(
            "{} was not deleted since {}; {NEXT}",
            short_name(past.kinds, &last.key),
            moment::describe_oldest(past),
        )))
    })
}
