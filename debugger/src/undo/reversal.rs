//! Merges the reverse of some changes into the present objects.
//!
//! The changes need not be adjacent, so other people's changes may lie between them. Each object
//! starts from its present version, or from the one that comes back with its owner, and its changes
//! are reversed from the newest to the oldest.
use super::casualties::{Casualties, is_deleted_by_client};
use super::conflicts::{self, Later, Search};
use super::consequences::{self, Guard};
use super::messages::{Conflict, Topic, UndoSpec};
use super::plan::{Caller, OnConflict, Options, Plan, RESET, Step, too_large, transaction_of};
use super::revival::{self, Purpose, Revival};
use super::selection;
use super::version::Version;
use super::{access, helm, kinds, secrets, volumes};
use crate::changes::selected::Selected;
use crate::deletion::is_deletion;
use crate::describe::{self, Author, Detail};
use crate::limits::{MERGED_FIELDS_MAX, TRANSACTION_OBJECTS_MAX};
use crate::past::Past;
use api::admission::approval;
use api::format::shell::Command;
use api::server_side_apply::difference::{FieldChange, FieldPath, difference};
use api::server_side_apply::revert::revert_field;
use api::status::Status;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::RecordedChange;

/// Each `kubectl apply` rewrites this annotation, so a later one is no conflict.
pub(crate) const LAST_APPLIED: [&str; 3] =
    ["metadata", "annotations", "kubectl.kubernetes.io/last-applied-configuration"];

/// Plans an undo. Its steps overwrite or delete what `status.conflicts` names. The undo of one
/// author's work has no such conflicts without `force`: it keeps what is in conflict.
///
/// # Errors
/// 404 or 400 if there is no such change of a client, 403 if the caller may not read all of it or
/// may not get a Secret's value back, 409 while a deletion is unfinished, 413 if it is too large.
pub fn plan(
    past: Past<'_>,
    caller: Caller<'_>,
    spec: &UndoSpec,
    options: Options<'_>,
) -> Result<Plan, Status> {
    let mut plan = Plan::default();
    let mut changes = selection::select(past, caller, spec, &mut plan.status)?;
    if let Some(field) = &spec.field {
        keep_changes_of(past, field, &mut changes)?;
    }
    summarize(&changes, &mut plan);
    plan.status.partial |= plan.status.selection.as_ref().is_some_and(Selected::has_irreversible);
    if changes.iter().any(|change| transaction_of(&change.command).as_deref() == Some(RESET)) {
        let message = "the files that the reset has put back; `rutter reset before-reset` takes \
                       back the last reset as a whole";
        plan.status.remark(Topic::Lost, message.into());
    }
    if spec.by.is_some() && !options.force {
        plan.on_conflict = OnConflict::Keep;
    }

    let revisions: BTreeSet<_> = changes.iter().map(|change| change.event.revision).collect();
    let field = spec.field.as_ref();
    let mut reversal = Reversal {
        past,
        field,
        casualties: Casualties::find(past, &changes, field, options.is_late, &mut plan.status)?,
        revival: Revival::new(past, Purpose::Undo(plan.on_conflict), revisions.clone()),
        search: Search::new(past, caller.namespace, revisions),
        merged_fields: 0,
        plan,
    };
    for changes in by_object(past, &changes) {
        reversal.reverse_object(&changes)?;
    }
    let Reversal { revival, search, mut plan, .. } = reversal;
    revival.finish(&mut plan)?;
    if plan.status.remaining > 0 || plan.steps.len() > TRANSACTION_OBJECTS_MAX {
        return Err(too_large("take back a part, or use `rutter restore --in-parts`"));
    }

    let moment = moment_before(&changes[0]);
    access::check_namespaces(past, moment, &changes, &plan)?;
    secrets::check(past, caller.user, moment, &plan)?;
    let period = plan.status.undo.as_ref().and_then(|pinned| whole_period(past, pinned, moment));
    consequences::add(past, Guard { search, period }, options.is_late, &mut plan)?;
    access::remark(past, &mut plan);
    Ok(plan)
}

/// The revision before the command of a change.
pub(super) fn moment_before(change: &RecordedChange) -> Revision {
    Revision(change.command.first.0 - 1)
}

/// If the caller wants back the state before a period, returns the revisions before and at its end.
fn whole_period(past: Past<'_>, spec: &UndoSpec, moment: Revision) -> Option<[Revision; 2]> {
    let is_period = spec.through.is_some() || spec.since.is_some();
    let is_whole = spec.by.is_none() && spec.object.is_none() && spec.field.is_none();
    let before = spec.revision.map_or(moment, |first| Revision(first.saturating_sub(1)));
    let end = spec.through.map_or(past.present.revision(), Revision);
    (is_period && is_whole).then_some([before, end.min(past.present.revision())])
}

/// Groups the changes by their objects, oldest first in each group.
fn by_object<'c>(past: Past<'_>, changes: &'c [RecordedChange]) -> Vec<Vec<&'c RecordedChange>> {
    let mut by_key: BTreeMap<&Key, Vec<_>> = BTreeMap::new();
    for change in changes {
        by_key.entry(&change.event.object.key).or_default().push(change);
    }
    let mut groups: Vec<_> = by_key.into_values().collect();
    // An object that may come back with another one waits for that. The deletions of one namespace
    // follow each other in their order, so that `Revival` seldom reads its past again.
    groups.sort_by_cached_key(|changes| {
        let namespace = changes[0].event.object.key.namespace.clone();
        let deletion = changes.iter().find(|change| is_deletion(&change.event));
        (was_deleted_by_others(past, changes), namespace, deletion.map(|one| one.event.revision))
    });
    groups
}

/// Whether the object is gone, although the last of `changes` left it in place.
fn was_deleted_by_others(past: Past<'_>, changes: &[&RecordedChange]) -> bool {
    let last = &changes[changes.len() - 1].event;
    let present = past.present.get_key(&last.object.key);
    !is_deletion(last) && present.is_none_or(|present| present.facet.deleting.is_some())
}

/// Whether the change lets the volume controller delete the data of a volume.
fn ends_retention(change: &RecordedChange) -> bool {
    let event = &change.event;
    event.before.as_ref().is_some_and(|before| volumes::ends_retention(before, &event.object))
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
    casualties: Casualties,
    revival: Revival<'a>,
    search: Search<'a>,
    /// The fields that were reverted one by one.
    merged_fields: usize,
    plan: Plan,
}

/// One object, while its changes are reversed.
struct Rewinding {
    /// `None` while it does not exist.
    version: Option<Version>,
    /// The version before the oldest of the changes.
    original: Option<Version>,
    /// What other clients have done to it since the oldest of the changes.
    others: Later,
    /// The version and the revision before the oldest deletion that was reversed.
    deleted: Option<(Version, Revision)>,
    /// The version just before its oldest creation was reversed.
    created: Option<Version>,
    /// The updates that could not be reversed entirely.
    kept: BTreeSet<Revision>,
}

impl Reversal<'_> {
    /// `changes` are those of one object, oldest first.
    fn reverse_object(&mut self, changes: &[&RecordedChange]) -> Result<(), Status> {
        let past = self.past;
        let oldest = changes[0];
        let key = &oldest.event.object.key;
        let stored = past.present.get_key(key).filter(|stored| stored.facet.deleting.is_none());
        let present = stored.map(|stored| revival::open_present(past, stored)).transpose()?;
        let returning = self.returning_version(changes)?;

        let is_newest = stored.is_some_and(|stored| stored.revision == oldest.event.revision);
        let others = if is_newest {
            Later::default()
        } else {
            self.search.by_clients(key, oldest.event.revision)?
        };
        let version = present.clone().or(returning);
        let original = oldest.event.before.as_ref().and_then(|before| Version::open(past, before));
        let mut object = Rewinding {
            version,
            original,
            others,
            deleted: None,
            created: None,
            kept: BTreeSet::new(),
        };
        for change in changes.iter().rev() {
            if !self.reverse_change(change, &mut object)? {
                return Ok(());
            }
        }

        if let Some(version) = &mut object.version
            && approval::is_approved(&version.value)
            && !has_approved_content(past, version, present.as_ref(), changes)
        {
            approval::deny(&mut version.value);
        }
        self.remark_on_tools(oldest);
        if object.version.is_some() {
            self.bring_back_casualties(changes, &object.kept)?;
        }
        match (present, object.version) {
            (None, None) => {
                self.revival.leave_out(changes.iter().map(|change| change.event.object.uid));
            }
            (Some(present), None) => {
                self.plan.steps.push(Step::Delete(key.clone()));
                if kinds::is_initial(key)
                    && let Some(created) = object.created
                    && let Some(update) = created.into_update(past, &present, &oldest.event.object)
                {
                    self.plan.initial_versions.insert(key.clone(), update);
                }
            }
            (None, Some(version)) => match object.deleted {
                Some((_, moment)) => self.revival.add(version, moment)?,
                None => self.revival.add_alone(version)?,
            },
            (Some(present), Some(version)) => {
                if let Some((deleted, moment)) = object.deleted {
                    self.bring_back_belongings(deleted, moment)?;
                }
                let earlier = oldest.event.before.as_ref().unwrap_or(&present.source);
                let update = version.into_update(past, &present, earlier);
                self.plan.steps.extend(update.map(|value| Step::Put(key.clone(), value)));
            }
        }
        Ok(())
    }

    /// An object that was made anew lacks the content and the dependents of the deleted one.
    fn bring_back_belongings(&mut self, deleted: Version, moment: Revision) -> Result<(), Status> {
        let key = &deleted.source.key;
        if &*key.resource != kinds::NAMESPACES
            || !access::is_of_other_namespace(self.past, &key.name, moment)?
        {
            return self.revival.add(deleted, moment);
        }
        let name = self.search.name(key);
        let restore = Command::new("rutter restore").word(&name).flags(&["--at"]).word(moment);
        let message = format!(
            "the content of the earlier {name}, because today's may have other users; `{}` gives \
             it to them",
            restore.flags(&["--into-new-namespace"])
        );
        self.plan.status.remark(Topic::Lost, message);
        Ok(())
    }

    /// Returns the last version of an object that one of the undone changes has deleted through a
    /// controller.
    fn returning_version(
        &mut self,
        changes: &[&RecordedChange],
    ) -> Result<Option<Version>, Status> {
        let past = self.past;
        if !was_deleted_by_others(past, changes) {
            return Ok(None);
        }
        let last = &changes[changes.len() - 1].event;
        let object = match self.revival.wanted(&last.object.key) {
            Some(object) => Some(object.clone()),
            None if self.casualties.includes(&last.object) => Some(last.object.clone()),
            None if changes.iter().any(|change| ends_retention(change))
                && !is_deleted_by_client(past, &last.object, last.revision)? =>
            {
                volumes::recoverable(past, &last.object)?
            }
            None => None,
        };
        Ok(object.and_then(|object| Version::open(past, &object)))
    }

    /// Returns `false` if nothing is to be written for the object.
    fn reverse_change(
        &mut self,
        change: &RecordedChange,
        object: &mut Rewinding,
    ) -> Result<bool, Status> {
        let past = self.past;
        let event = &change.event;
        let status = &mut self.plan.status;
        let mut open = |stored| Version::open_or_remark(past, stored, status);
        match &event.before {
            None => {
                let Some(created) = open(&event.object) else { return Ok(false) };
                self.reverse_creation(change, &created, object)?;
            }
            Some(before) if kinds::is_made_anew(before) && is_deletion(event) => {
                self.revival.count_made_anew(&before.key);
                return Ok(false);
            }
            // The change has ended with its object, which a controller has replaced.
            Some(before) if kinds::is_made_anew(before) && object.version.is_none() => {}
            Some(before) if is_deletion(event) => {
                let Some(before) = open(before) else { return Ok(false) };
                self.reverse_deletion(change, before, object)?;
            }
            Some(before) => {
                let Some(versions) = open(before).zip(open(&event.object)) else {
                    return Ok(false);
                };
                self.reverse_update(change, &versions, object)?;
            }
        }
        Ok(true)
    }

    /// The deletion would lose what other clients have written since the creation.
    fn reverse_creation(
        &mut self,
        change: &RecordedChange,
        created: &Version,
        object: &mut Rewinding,
    ) -> Result<(), Status> {
        let Some(version) = &object.version else { return Ok(()) };
        let key = &created.source.key;
        let after = change.event.revision;
        let others = &object.others;
        let mut paths = created.differing_paths(self.past, version);
        paths.retain(|path| others.is_cut || others.has_written(after, path));
        let mut found = self.search.explain_fields(key, after, others, &paths)?;

        // An object that came back is the same one, unlike one that somebody has created again.
        let is_restore = |creation: &RecordedChange| {
            transaction_of(&creation.command).is_some_and(|note| note != "apply")
        };
        if let Some(again) = others.creation_of(&version.source)
            && again.event.revision > after
            && !is_restore(again)
        {
            found = vec![conflicts::by_change(&self.search.name(key), None, "created", again)];
        }
        if self.overrides(found) {
            object.created = object.version.take();
        }
        Ok(())
    }

    fn reverse_deletion(
        &mut self,
        change: &RecordedChange,
        before: Version,
        object: &mut Rewinding,
    ) -> Result<(), Status> {
        let key = &before.source.key;
        let moment = moment_before(change);
        let Some(again) = &object.version else {
            object.deleted = Some((before.clone(), moment));
            object.version = Some(before);
            return Ok(());
        };

        let differs = !before.differing_paths(self.past, again).is_empty();
        let is_replaced_claim = self.revival.check_claim(&before.source, moment);
        // A controller makes such an object again at once, but without its fields or its data.
        let is_automatic =
            kinds::is_initial(key) || volumes::is_made_by_stateful_set(self.past, &again.source)?;
        if differs && !is_automatic {
            let conflict = self.search.explain_existence(key, change.event.revision)?;
            if !self.overrides(vec![conflict]) {
                return Ok(());
            }
        }

        let present = self.past.present.get_key(key);
        let is_present = present.is_some_and(|present| present.uid == again.source.uid);
        object.deleted = Some((before.clone(), moment));
        if !is_present || differs && !(is_replaced_claim && is_automatic) {
            object.version = Some(before);
        }
        Ok(())
    }

    fn reverse_update(
        &mut self,
        change: &RecordedChange,
        (before, after): &(Version, Version),
        object: &mut Rewinding,
    ) -> Result<(), Status> {
        let key = &before.source.key;
        let revision = change.event.revision;
        let Rewinding { version, original, others, kept, .. } = object;
        let Some(Version { value, .. }) = version else {
            return self.report_missing(change);
        };
        if others.is_cut {
            let message = format!(
                "{} has too many later changes to search them all, so only its values are compared",
                self.search.name(key)
            );
            self.plan.status.remark(Topic::Unknown, message);
        }
        if self.field.is_none() && *value == after.value && !others.has_any_after(revision) {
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

        let keeps = self.plan.on_conflict == OnConflict::Keep;
        let mut paths = Vec::new();
        for FieldChange { path, old, new } in fields {
            let now = path.get(value);
            let is_changed = now != new.as_ref();
            // Somebody may have taken back this change together with the earlier ones.
            let is_original = original.as_ref().is_some_and(|first| now == path.get(&first.value));
            let needs_nothing = is_original || path == FieldPath::of(&LAST_APPLIED);
            if now == old.as_ref() || is_changed && needs_nothing {
                continue;
            }
            let is_conflict = is_changed || others.has_chosen(revision, &path);
            let is_reverted = !(is_conflict && keeps) && revert_field(&path, &before.value, value);
            if is_conflict || !is_reverted {
                paths.push(path);
            }
            if !is_reverted {
                kept.insert(revision);
            }
        }
        let found = self.search.explain_fields(key, revision, others, &paths)?;
        self.overrides(found);
        Ok(())
    }

    /// Reports an update whose object somebody else has deleted. Even `force` writes nothing.
    fn report_missing(&mut self, change: &RecordedChange) -> Result<(), Status> {
        let key = &change.event.object.key;
        if ends_retention(change) {
            let message = format!(
                "the data of {}: the volume was deleted after revision {} had ended its retention",
                self.search.name(key),
                change.event.revision
            );
            self.plan.status.remark(Topic::Lost, message);
        }
        let conflict = self.search.explain_existence(key, change.event.revision)?;
        if self.overrides(vec![conflict]) {
            let restore = Command::new("rutter restore").namespace(&key.namespace);
            let message = format!(
                "{} is deleted, so its change cannot be taken back; `{}` brings it back",
                self.search.name(key),
                restore.word(describe::short_name(self.past.kinds, key)),
            );
            self.plan.status.remark(Topic::Lost, message);
        }
        Ok(())
    }

    /// Reports conflicts, and returns whether the plan goes on in spite of them.
    fn overrides(&mut self, conflicts: Vec<Conflict>) -> bool {
        let goes_on = conflicts.is_empty() || self.plan.on_conflict == OnConflict::Report;
        for conflict in conflicts {
            self.plan.add_conflict(conflict);
        }
        goes_on
    }

    /// Brings back what the controllers have deleted because of the updates among `changes`.
    fn bring_back_casualties(
        &mut self,
        changes: &[&RecordedChange],
        kept: &BTreeSet<Revision>,
    ) -> Result<(), Status> {
        let past = self.past;
        let oldest = changes[0];
        for change in changes {
            let revision = change.event.revision;
            for casualty in self.casualties.of(revision).to_vec() {
                let key = &casualty.key;
                // An earlier one of the changes may have made it, as a scaling up makes a claim.
                let at_first = past.object_at(key, moment_before(oldest))?;
                if *key == change.event.object.key
                    || at_first.is_none_or(|at_first| at_first.uid != casualty.uid)
                {
                    continue;
                }
                if kept.contains(&revision) {
                    let name = self.search.name(key);
                    let message =
                        format!("{name}, which revision {revision} deleted, stays deleted");
                    self.plan.status.remark(Topic::Lost, message);
                } else if let Some(version) =
                    Version::open_or_remark(past, &casualty, &mut self.plan.status)
                {
                    self.revival.add(version, moment_before(change))?;
                }
            }
        }
        Ok(())
    }

    /// Warns of the tools that keep the values of the change.
    fn remark_on_tools(&mut self, change: &RecordedChange) {
        let past = self.past;
        let object = &change.event.object;
        if let Some(tool) = kinds::gitops_tool(object) {
            let name = describe::short_name(past.kinds, &object.key);
            let message =
                format!("{tool} manages {name}, and will change it again; revert it in Git");
            self.plan.status.remark(Topic::Note, message);
        }

        // A recording lacks the content of Helm's records, so its undo cannot take them back.
        if past.present.recording().is_none() || describe::program(&change.command) != "helm" {
            return;
        }
        let Some(release) = helm::release_of(past, object) else { return };
        let mut known = self.plan.status.remarks.iter().map(|remark| &remark.message);
        let start = format!("the Helm release {} keeps the values of this change", release.name);
        if !known.any(|message| message.starts_with(&start)) {
            let why = Command::new("rutter why").word(change.event.revision);
            let message = format!("{start}; `{why}` prints a rollback that takes back both");
            self.plan.status.remark(Topic::Note, message);
        }
    }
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
