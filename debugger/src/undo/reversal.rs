//! Merges the reverse of some changes into the present objects.
use super::conflicts::Conflicts;
use super::messages::{Topic, UndoSpec};
use super::plan::{Plan, Step, too_large};
use super::revival::{self, Existing, Revival};
use super::selection::{self, Caller, is_deletion};
use super::version::Version;
use super::{access, helm, kinds, secrets};
use crate::describe::{self, Author, Detail};
use crate::limits::{MERGED_FIELDS_MAX, TRANSACTION_OBJECTS_MAX};
use crate::past::Past;
use api::admission::approval;
use api::format::shell::Command;
use api::server_side_apply::difference::{FieldChange, FieldPath, difference};
use api::server_side_apply::revert::revert_field;
use api::status::Status;
use api::volume_binding::objects::CLAIMS;
use model::object::Uid;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::RecordedChange;

/// Each `kubectl apply` rewrites this annotation, so a later one is no conflict.
pub(crate) const LAST_APPLIED: [&str; 3] =
    ["metadata", "annotations", "kubectl.kubernetes.io/last-applied-configuration"];

/// Plans an undo. Its steps overwrite the fields in `status.conflicts`.
///
/// # Errors
/// 404 or 400 if there is no such change of a client, 403 if the caller may not read all of it or
/// may not get a Secret's value back, 409 while a deletion is unfinished, 413 if it is too large.
pub fn plan(past: Past<'_>, caller: Caller<'_>, spec: &UndoSpec) -> Result<Plan, Status> {
    let mut plan = Plan::default();
    let mut changes = selection::select(past, caller, spec, &mut plan.status)?;
    if let Some(field) = &spec.field {
        keep_changes_of(past, field, &mut changes)?;
    }
    let revisions: BTreeSet<_> = changes.iter().map(|change| change.event.revision).collect();
    summarize(&changes, &mut plan);

    let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for change in &changes {
        let key = &change.event.object.key;
        // The objects of one namespace are adjacent, so that `Revival` reads its past only once.
        by_key.entry((&key.namespace, key)).or_default().push(change);
    }
    let moment = Revision(changes[0].command.first.0 - 1);
    let mut reversal = Reversal {
        past,
        field: spec.field.as_ref(),
        revival: Revival::new(past, moment),
        conflicts: Conflicts::new(past, revisions),
        merged_fields: 0,
        plan,
    };
    for ((_, key), changes) in by_key {
        reversal.reverse_object(key, &changes)?;
    }
    let mut plan = reversal.finish()?;
    access::check_namespaces(past, moment, &changes, &plan)?;
    secrets::check(past, caller.user, moment, &plan)?;
    access::remark(past, &mut plan);
    Ok(plan)
}

/// Whether administrators have decided all of `result`. Otherwise, taking back only the change that
/// cost an object its approval would approve the commands that a tenant has written since.
fn has_approved_content(
    past: Past<'_>,
    result: &Version,
    present: Option<&Version>,
    changes: &[&RecordedChange],
) -> bool {
    let earlier = changes.iter().filter_map(|change| change.event.before.as_ref());
    let earlier: Vec<Version> = earlier.filter_map(|object| Version::open(past, object)).collect();
    let is_approved = |version: &Version| approval::is_approved(&version.value);

    // The result is a version that had the approval, or is put together only from such versions.
    let has_same_content = |version| approval::has_same_content(version, &result.value);
    earlier.iter().any(|version| is_approved(version) && has_same_content(&version.value))
        || (present.is_some_and(is_approved) && earlier.iter().all(is_approved))
}

struct Reversal<'a> {
    past: Past<'a>,
    field: Option<&'a FieldPath>,
    revival: Revival<'a>,
    conflicts: Conflicts<'a>,
    /// The fields that were reverted one by one.
    merged_fields: usize,
    plan: Plan,
}

impl Reversal<'_> {
    /// `changes` are those of `key`, oldest first.
    fn reverse_object(&mut self, key: &Key, changes: &[&RecordedChange]) -> Result<(), Status> {
        let past = self.past;
        let stored = past.present.get_key(key);
        let is_deleting = stored.is_some_and(|stored| stored.facet.deleting.is_some());
        let stored = stored.filter(|_| !is_deleting);
        let present = stored.map(|stored| revival::open_present(past, stored)).transpose()?;

        let mut version = present.clone();
        for change in changes.iter().rev() {
            let event = &change.event;
            let status = &mut self.plan.status;
            let mut open = |object| Version::open_or_remark(past, object, status);
            match &event.before {
                None => {
                    let Some(created) = open(&event.object) else { return Ok(()) };
                    self.reverse_creation(change, &created, version.take())?;
                }
                Some(before) if is_deletion(event) && kinds::is_made_anew(before) => {
                    self.revival.count_made_anew(key);
                    return Ok(());
                }
                Some(before) if is_deletion(event) => {
                    let Some(before) = open(before) else { return Ok(()) };
                    self.reverse_deletion(change, before, &mut version)?;
                }
                Some(before) => {
                    let Some(versions) = open(before).zip(open(&event.object)) else {
                        return Ok(());
                    };
                    self.reverse_update(change, &versions, &mut version)?;
                }
            }
        }

        if let Some(version) = &mut version
            && approval::is_approved(&version.value)
            && !has_approved_content(past, version, present.as_ref(), changes)
        {
            approval::deny(&mut version.value);
        }
        if let Some(tool) = kinds::gitops_tool(&changes[0].event.object) {
            let name = describe::short_name(past.kinds, key);
            let message =
                format!("{tool} manages {name}, and will change it again; revert it in Git");
            self.plan.status.remark(Topic::Note, message);
        }
        self.remark_on_helm(changes[0]);
        match (present, version) {
            (None, None) => {}
            (Some(_), None) => self.plan.steps.push(Step::Delete(key.clone())),
            (None, Some(version)) => self.revival.add(version, Existing::Keep)?,
            (Some(present), Some(version)) => {
                let earlier = changes[0].event.before.as_ref().unwrap_or(&present.source);
                let update = version.into_update(past, &present, earlier);
                self.plan.steps.extend(update.map(|value| Step::Put(key.clone(), value)));
            }
        }
        Ok(())
    }

    /// A recording lacks the content of Helm's records, so its undo cannot take them back.
    fn remark_on_helm(&mut self, change: &RecordedChange) {
        if self.past.present.recording().is_none() || describe::program(&change.command) != "helm" {
            return;
        }
        let Some(release) = helm::release_of(self.past, &change.event.object) else { return };
        let mut known = self.plan.status.remarks.iter().map(|remark| &remark.message);
        let start = format!("the Helm release {} keeps the values of this change", release.name);
        if !known.any(|message| message.starts_with(&start)) {
            let why = Command::new("rutter why").word(change.event.revision);
            let message = format!("{start}; `{why}` prints a rollback that takes back both");
            self.plan.status.remark(Topic::Note, message);
        }
    }

    /// The deletion loses the fields that clients have changed since the creation.
    fn reverse_creation(
        &mut self,
        change: &RecordedChange,
        created: &Version,
        version: Option<Version>,
    ) -> Result<(), Status> {
        let Some(version) = version else { return Ok(()) };
        let paths = self.differing_paths(created, &version);
        self.conflicts.add_clients_fields(change, &paths)
    }

    fn reverse_deletion(
        &mut self,
        change: &RecordedChange,
        before: Version,
        version: &mut Option<Version>,
    ) -> Result<(), Status> {
        if let Some(again) = version {
            self.revival.check_claim(&before.source);
            if self.differing_paths(&before, again).is_empty() {
                return Ok(());
            }
            // A controller makes an initial object again at once, but without its fields.
            if !kinds::is_initial(&before.source.key) {
                self.conflicts.add_existence(&before.source.key, change.event.revision)?;
            }
        }
        *version = Some(before);
        Ok(())
    }

    fn reverse_update(
        &mut self,
        change: &RecordedChange,
        (before, after): &(Version, Version),
        version: &mut Option<Version>,
    ) -> Result<(), Status> {
        let key = &before.source.key;
        let Some(Version { value, .. }) = version else {
            return self.conflicts.add_existence(key, change.event.revision);
        };
        if self.field.is_none() && *value == after.value {
            value.clone_from(&before.value);
            return Ok(());
        }

        let mut fields =
            difference(describe::schema(self.past.kinds, key), &before.value, &after.value);
        fields.retain(|field| self.field.is_none_or(|wanted| field.path.overlaps(wanted)));
        self.merged_fields += fields.len();
        if self.merged_fields > MERGED_FIELDS_MAX {
            return Err(too_large("take back single objects, or use `rutter restore --at`"));
        }
        let conflicts = merge(fields, &before.value, value);
        self.conflicts.add_fields(change, &conflicts)
    }

    /// The fields in which two versions differ, apart from those that the cluster assigns.
    fn differing_paths(&self, old: &Version, new: &Version) -> Vec<FieldPath> {
        let key = &old.source.key;
        let mut old = old.value.clone();
        kinds::keep_assigned(key, &new.value, &mut old);
        let [old, new] =
            [old, new.value.clone()].map(|one| describe::without_hidden(one, Detail::Status));
        let fields = difference(describe::schema(self.past.kinds, key), &old, &new);
        fields.into_iter().map(|field| field.path).collect()
    }

    /// A deletion also deletes dependents, and what others have put into a namespace or a
    /// definition.
    fn check_deletions(&mut self) -> Result<(), Status> {
        let past = self.past;
        let mut deleted = Vec::new();
        for step in &self.plan.steps {
            if let Step::Delete(key) = step
                && let Some(object) = past.present.get_key(key)
            {
                deleted.push(object.clone());
                deleted.extend(revival::dependents(past.present, object));
            }
        }
        let deleted_uids: BTreeSet<Uid> = deleted.iter().map(|object| object.uid).collect();

        for root in &deleted {
            let key = &root.key;
            if &*key.resource == CLAIMS && past.access.may_read(root) {
                let name = describe::short_name(past.kinds, key);
                let message = format!("the data of {name} may be deleted with it");
                self.plan.status.remark(Topic::Note, message);
            }
            let Some(scope) = kinds::content(key) else { continue };
            let content: BTreeSet<Uid> =
                revival::objects_in(past.present, &scope).map(|object| object.uid).collect();
            let foreign = revival::objects_in(past.present, &scope).filter(|object| {
                let mut owners = object.facet.owners.iter().map(|owner| Uid(owner.uid));
                !deleted_uids.contains(&object.uid)
                    && !owners.any(|uid| deleted_uids.contains(&uid) || content.contains(&uid))
                    && object.facet.deleting.is_none()
                    && !kinds::is_record(object)
                    && !kinds::is_initial(&object.key)
                    && !kinds::is_made_anew(object)
            });
            for object in foreign {
                if self.conflicts.is_full() {
                    break;
                } else if past.access.may_read(object) {
                    self.conflicts.add_existence(&object.key, Revision(0))?;
                } else {
                    self.conflicts.add_hidden_content(key);
                }
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Plan, Status> {
        self.check_deletions()?;
        let next = "take back a part, or use `rutter restore --in-parts`";
        self.revival.finish(&mut self.plan)?;
        if self.plan.status.remaining > 0 || self.plan.steps.len() > TRANSACTION_OBJECTS_MAX {
            return Err(too_large(next));
        }
        self.plan.status.conflicts = self.conflicts.found;
        Ok(self.plan)
    }
}

/// Gives each field of `value` the value that it has in `before`. Returns the fields that had
/// neither their old nor their new value.
fn merge(fields: Vec<FieldChange>, before: &Value, value: &mut Value) -> Vec<FieldPath> {
    let mut conflicts = Vec::new();
    for FieldChange { path, old, new } in fields {
        let now = path.get(value);
        let is_changed_since = now != new.as_ref();
        if now == old.as_ref() || is_changed_since && path == FieldPath::of(&LAST_APPLIED) {
            continue;
        }
        if !revert_field(&path, before, value) || is_changed_since {
            conflicts.push(path);
        }
    }
    conflicts
}

/// Keeps the updates that changed `field`.
fn keep_changes_of(
    past: Past<'_>,
    field: &FieldPath,
    changes: &mut Vec<RecordedChange>,
) -> Result<(), Status> {
    let mut other = None;
    changes.retain(|change| {
        let fields = describe::fields(past, change, Detail::Usual);
        other = other.take().or_else(|| fields.first().map(|changed| changed.path.clone()));
        !is_deletion(&change.event) && fields.iter().any(|changed| changed.path.overlaps(field))
    });
    if !changes.is_empty() {
        return Ok(());
    }
    let next =
        other.map_or("leave out the field".into(), |other| format!("a changed field is {other}"));
    Err(Status::bad_request(format!("the field {field} was not changed there; {next}")))
}

fn summarize(changes: &[RecordedChange], plan: &mut Plan) {
    let first = &changes[0];
    let last = &changes[changes.len() - 1];
    let revisions = match (first.event.revision, last.event.revision) {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}..{last}"),
    };
    let author = Author::of(&first.command);
    let has_others = changes.iter().any(|change| change.command.actor != first.command.actor);
    let who = match author.program.as_str() {
        _ if has_others => format!("{author} and others"),
        "" => author.to_string(),
        program => format!("{author} with {program}"),
    };
    let time = first.event.time.rfc3339();
    plan.status.summary = format!("Take back {revisions}, written by {who} at {time}");
    plan.note = format!("undo {revisions}");
}
