//! Brings back deleted objects, with the objects that were deleted because of them.
//!
//! Each object gets a new uid, which the same command gives to the references of its dependents.
//! The ControllerRevisions of a StatefulSet or a DaemonSet are made anew, so `kubectl rollout
//! history` starts again.
use super::belongings::{self, Moments, objects_in};
use super::differences::{self, Reversion};
use super::messages::Topic;
use super::plan::{Link, OnConflict, Plan, Step, too_large};
use super::version::Version;
use super::{kinds, volumes};
use crate::describe::short_name;
use crate::limits::{
    OWNER_DEPTH_MAX, RESTORED_BYTES_MAX, RESTORED_OBJECTS_MAX, REVIVAL_OBJECTS_MAX,
    REVIVAL_REFERENCES_MAX,
};
use crate::past::Past;
use api::format::shell::Command;
use api::status::{Reason, Status};
use api::typed::AnyObject;
use api::typed::core_v1::Secret;
use api::typed::meta_v1::OwnerReference;
use api::volume_binding::objects::{CLAIMS, VOLUMES};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Revision;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::query::Scope;
use store::view::View;

/// It decides what happens to an object of the past that has a namesake today.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The namesake stays, unless it is the empty claim of a StatefulSet.
    Undo(OnConflict),
    /// The namesake stays.
    RestoreMissing,
    /// The namesake gets the earlier fields.
    RestoreMoment,
}

pub(super) struct Revival<'a> {
    past: Past<'a>,
    purpose: Purpose,
    moments: Moments<'a>,
    wanted: BTreeMap<Key, Wanted>,
    /// The objects that the undone changes have created, and that need not come back.
    unwanted: BTreeSet<Uid>,
    /// The dependents that have outlived an owner, as they were.
    survivors: BTreeMap<Key, Arc<Object>>,
    /// The numbers of the objects that do not come back, by the reason and the plural.
    left_out: BTreeMap<(LeftOut, String), usize>,
    /// The claims that exist again without their volumes, as they were at a moment.
    replaced_claims: BTreeMap<Key, (Arc<Object>, Revision)>,
    /// For `Plan::roots_of_secrets`.
    roots_of_secrets: BTreeMap<Key, BTreeSet<Key>>,
    remarks: BTreeSet<(Topic, String)>,
    /// The owner references followed so far. Objects that own each other are visited repeatedly.
    references: usize,
}

/// An object is decoded only when it is clear that it fits into the command.
struct Wanted {
    object: Arc<Object>,
    version: Option<Version>,
}

/// The objects that are written in one command.
#[derive(Default)]
struct CommandPart {
    keys: BTreeSet<Key>,
    /// By their old uids.
    keys_by_uid: BTreeMap<String, Key>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LeftOut {
    MadeAnew,
    Finished,
    /// It did not exist then.
    Newer,
}

impl<'a> Revival<'a> {
    /// `selected` has the revisions that an undo takes back.
    pub(super) fn new(past: Past<'a>, purpose: Purpose, selected: BTreeSet<Revision>) -> Self {
        Self {
            past,
            purpose,
            moments: Moments::new(past, selected),
            wanted: BTreeMap::new(),
            unwanted: BTreeSet::new(),
            survivors: BTreeMap::new(),
            left_out: BTreeMap::new(),
            replaced_claims: BTreeMap::new(),
            roots_of_secrets: BTreeMap::new(),
            remarks: BTreeSet::new(),
            references: 0,
        }
    }

    /// Adds an object, and the content or the dependents that it had at `moment`.
    pub(super) fn add(&mut self, version: Version, moment: Revision) -> Result<(), Status> {
        let object = version.source.clone();
        let key = &object.key;
        let present = self.past.present.get_key(key);
        if present.is_some_and(|present| present.facet.deleting.is_some()) {
            return self.report_terminating(key);
        }
        self.check_claim(&object, moment);
        self.add_alone(version)?;

        let belongings = if let Some(scope) = kinds::content(key) {
            let view = self.moments.view(&scope, moment)?;
            if self.purpose == Purpose::RestoreMoment {
                self.count_newer(&view, &scope);
            }
            objects_in(&view, &scope).cloned().collect()
        } else if present.is_some_and(|present| present.uid == object.uid) {
            Vec::new()
        } else {
            self.dependents_of(&object, moment)?
        };
        self.add_all(key, belongings, moment)
    }

    /// Adds an object without its belongings, or replaces the version in which it comes back.
    pub(super) fn add_alone(&mut self, version: Version) -> Result<(), Status> {
        let object = version.source.clone();
        match self.past.present.get_key(&object.key) {
            Some(present) if present.facet.deleting.is_some() => {
                return self.report_terminating(&object.key);
            }
            Some(_) if self.purpose != Purpose::RestoreMoment => {}
            _ => {
                self.wanted.insert(object.key.clone(), Wanted { object, version: Some(version) });
            }
        }
        Ok(())
    }

    /// Returns the object that comes back under this key.
    pub(super) fn wanted(&self, key: &Key) -> Option<&Arc<Object>> {
        self.wanted.get(key).map(|wanted| &wanted.object)
    }

    /// Keeps objects from coming back with their owners or their namespace.
    pub(super) fn leave_out(&mut self, uids: impl Iterator<Item = Uid>) {
        self.unwanted.extend(uids);
    }

    /// Remembers a claim whose name another claim has taken, and returns whether it is one.
    pub(super) fn check_claim(&mut self, earlier: &Arc<Object>, moment: Revision) -> bool {
        let is_replaced = kinds::is_replaced_claim(self.past.present, earlier);
        if is_replaced {
            self.replaced_claims.insert(earlier.key.clone(), (earlier.clone(), moment));
        } else {
            // The changes are reversed towards the oldest, which decides.
            self.replaced_claims.remove(&earlier.key);
        }
        is_replaced
    }

    pub(super) fn count_made_anew(&mut self, key: &Key) {
        if !kinds::is_initial(key) {
            self.count(LeftOut::MadeAnew, key);
        }
    }

    /// Adds the steps for as many objects as fit into one command, owners first, and counts the
    /// others in `status.remaining`.
    pub(super) fn finish(mut self, plan: &mut Plan) -> Result<(), Status> {
        let mut versions = Vec::new();
        let mut part = CommandPart::default();
        let mut bytes = 0;
        for Wanted { object, version } in self.take_in_order() {
            if versions.len() == RESTORED_OBJECTS_MAX || bytes > RESTORED_BYTES_MAX {
                plan.status.remaining += 1;
                continue;
            }
            let open = || Version::open_or_remark(self.past, &object, &mut plan.status);
            let Some(version) = version.or_else(open) else { continue };
            bytes += object.bytes.len();
            part.keys.insert(object.key.clone());
            part.keys_by_uid.insert(object.uid.to_string(), object.key.clone());
            versions.push(version);
        }

        for version in versions {
            match self.past.present.get_key(&version.source.key) {
                Some(present) => self.revert(version, present, &part, plan)?,
                None => self.create(version, &part, plan)?,
            }
        }
        self.link_survivors(&part, plan);
        for (earlier, moment) in self.replaced_claims.values() {
            let is_undo = matches!(self.purpose, Purpose::Undo(_));
            if !(is_undo && volumes::exchange(self.past, earlier, plan)?) {
                let message = volumes::describe_replaced(self.past, earlier, *moment)?;
                plan.status.remark(Topic::Lost, message);
            }
        }
        self.remark_left_out(plan);
        plan.roots_of_secrets = self.roots_of_secrets;
        plan.sort();
        Ok(())
    }

    /// Returns the wanted objects, owners first, without those that an unwanted owner has made.
    fn take_in_order(&mut self) -> Vec<Wanted> {
        let depths = owner_depths(self.wanted.values().map(|wanted| &*wanted.object));
        let mut wanted: Vec<Wanted> = std::mem::take(&mut self.wanted).into_values().collect();
        wanted.sort_by_key(|Wanted { object, .. }| {
            (depths.get(&object.uid), kinds::rank(&object.key.resource))
        });
        wanted.retain(|Wanted { object, version }| {
            let controller = object.facet.controller().map(|owner| Uid(owner.uid));
            let is_unwanted = version.is_none()
                && [object.uid].iter().chain(&controller).any(|uid| self.unwanted.contains(uid));
            if is_unwanted {
                self.unwanted.insert(object.uid);
            }
            !is_unwanted
        });
        wanted
    }

    fn dependents_of(
        &mut self,
        root: &Object,
        moment: Revision,
    ) -> Result<Vec<Arc<Object>>, Status> {
        let owned = if root.key.namespace.is_empty() {
            let (owned, is_complete) = belongings::collected_dependents(self.past, root, moment)?;
            if !is_complete {
                let name = short_name(self.past.kinds, &root.key);
                let message = format!(
                    "whether more was deleted with {name}: the search has reached its limit; see \
                     `rutter log --deleted -A`"
                );
                self.remarks.insert((Topic::Unknown, message));
            }
            owned
        } else {
            let view = self.moments.view(&Scope::namespace(&root.key.namespace), moment)?;
            belongings::dependents(&view, root)
        };
        self.references += owned.iter().map(|one| one.facet.owners.len()).sum::<usize>();
        if self.references > REVIVAL_REFERENCES_MAX {
            return Err(too_large("restore one object at a time"));
        }
        Ok(owned)
    }

    /// Adds the content or the dependents of `root`.
    pub(super) fn add_all(
        &mut self,
        root: &Key,
        mut objects: Vec<Arc<Object>>,
        moment: Revision,
    ) -> Result<(), Status> {
        for secret in objects.iter().filter(|object| &*object.key.resource == Secret::RESOURCE) {
            self.roots_of_secrets.entry(secret.key.clone()).or_default().insert(root.clone());
        }

        let reverts = self.purpose == Purpose::RestoreMoment && kinds::content(root).is_some();
        let depths = owner_depths(objects.iter().map(Arc::as_ref));
        objects.sort_by_key(|object| depths.get(&object.uid));
        let mut left_out = BTreeSet::new();
        for object in objects.into_iter().filter(|object| !kinds::is_record(object)) {
            let present = self.past.present.get_key(&object.key);
            let staying = present.filter(|present| present.facet.deleting.is_none());
            let owners = &object.facet.owners;
            let has_lost_owners =
                !owners.is_empty() && owners.iter().all(|owner| left_out.contains(&Uid(owner.uid)));

            let will_exist = if !self.past.access.may_read(&object) {
                let differs = |now: &Arc<Object>| reverts && now.revision != object.revision;
                if staying.is_none_or(differs) && !kinds::is_maintained(&object) {
                    let message = "objects that you may not read are left out".into();
                    self.remarks.insert((Topic::Lost, message));
                }
                false
            } else if let Some(present) = staying {
                let is_replaced_claim = self.check_claim(&object, moment);
                if reverts && !is_replaced_claim {
                    self.add_if_different(&object, present, moment)?;
                } else if present.uid == object.uid && !owners.is_empty() {
                    self.survivors.insert(object.key.clone(), object.clone());
                }
                true
            } else {
                !has_lost_owners && self.add_missing(&object)?
            };
            if !will_exist {
                left_out.insert(object.uid);
            }
        }
        if self.wanted.len() > REVIVAL_OBJECTS_MAX {
            return Err(too_large("restore one namespace or one object at a time"));
        }
        Ok(())
    }

    fn add_if_different(
        &mut self,
        earlier: &Arc<Object>,
        present: &Arc<Object>,
        moment: Revision,
    ) -> Result<(), Status> {
        match differences::judge(self.past, moment, [earlier, present])? {
            Reversion::Needless => {}
            Reversion::Possible => self.want(earlier),
            Reversion::Impossible(reason) => {
                let name = short_name(self.past.kinds, &earlier.key);
                self.remarks.insert((Topic::Lost, format!("{name} stays different: {reason}")));
            }
        }
        Ok(())
    }

    /// Returns whether the object comes back.
    fn add_missing(&mut self, object: &Arc<Object>) -> Result<bool, Status> {
        let present = self.past.present;
        let key = &object.key;
        if object.facet.deleting.is_some() {
            return Ok(false);
        }
        if kinds::is_finished(object) {
            self.count(LeftOut::Finished, key);
        } else if kinds::is_made_anew(object) || kinds::is_left_to_deployment(present, object) {
            self.count_made_anew(key);
        } else if present.get_key(key).is_some() {
            self.report_terminating(key)?;
        } else {
            self.want(object);
            return Ok(true);
        }
        Ok(false)
    }

    fn want(&mut self, object: &Arc<Object>) {
        let wanted = Wanted { object: object.clone(), version: None };
        self.wanted.entry(object.key.clone()).or_insert(wanted);
    }

    /// Fails, unless the rest of the plan is to be written anyway.
    fn report_terminating(&mut self, key: &Key) -> Result<(), Status> {
        let name = short_name(self.past.kinds, key);
        let why = Command::new("rutter why").namespace(&key.namespace).word(&name);
        let message = format!(
            "{name} is still being deleted, which cannot be stopped; try again when it is gone, or \
             ask `{why}`"
        );
        if self.purpose != Purpose::Undo(OnConflict::Keep) {
            return Err(Status::new(409, Reason::Conflict, message));
        }
        self.remarks.insert((Topic::Lost, message));
        Ok(())
    }

    fn count_newer(&mut self, then: &View, scope: &Scope) {
        let past = self.past;
        let newer = objects_in(past.present, scope).filter(|object| {
            then.get_key(&object.key).is_none()
                && !kinds::is_never_undone(object)
                && !kinds::is_maintained(object)
                && past.access.may_read(object)
        });
        for object in newer {
            self.count(LeftOut::Newer, &object.key);
        }
    }

    fn count(&mut self, reason: LeftOut, key: &Key) {
        *self.left_out.entry((reason, kinds::plural(key).into())).or_default() += 1;
    }

    fn revert(
        &self,
        mut version: Version,
        present: &Arc<Object>,
        part: &CommandPart,
        plan: &mut Plan,
    ) -> Result<(), Status> {
        let present = open_present(self.past, present)?;
        let earlier = version.source.clone();
        let key = &earlier.key;
        let keeps_owners = kinds::is_adopted(key) || version.has_owners_of(&present);
        kinds::keep_assigned(key, &present.value, &mut version.value);
        if keeps_owners {
            kinds::keep_owners(&present.value, &mut version.value);
        } else {
            self.link_owners(key, &mut version.value, part, plan);
        }
        let update = version.into_replacement(self.past, &present, &earlier);
        plan.steps.extend(update.map(|value| Step::Put(key.clone(), value)));
        Ok(())
    }

    fn create(&self, version: Version, part: &CommandPart, plan: &mut Plan) -> Result<(), Status> {
        let past = self.past;
        let source = version.source.clone();
        let key = &source.key;
        let name = short_name(past.kinds, &source.key);
        let namespace = Key::new(kinds::NAMESPACES, "", &key.namespace);
        if !key.namespace.is_empty()
            && past.present.get_key(&namespace).is_none()
            && !part.keys.contains(&namespace)
        {
            let restore =
                Command::new("rutter restore").word(format!("namespace/{}", key.namespace));
            let message = format!(
                "the namespace of {name} is deleted; run `{restore}`, or create it and add \
                 --into-new-namespace"
            );
            if self.purpose != Purpose::Undo(OnConflict::Keep) {
                return Err(Status::new(409, Reason::Conflict, message));
            }
            plan.status.remark(Topic::Lost, message);
            return Ok(());
        }

        let mut value = version.into_creation();
        for difference in kinds::prepare_creation(past.present, &source, &mut value) {
            plan.status.remark(Topic::Different, format!("{name}: {difference}"));
        }
        self.link_owners(key, &mut value, part, plan);
        match &*key.resource {
            CLAIMS if !part.keys.contains(&volumes::key_of(&value)) => {
                volumes::reconnect(past, &source, &mut value, plan)?;
            }
            VOLUMES => volumes::keep_for_claim(past, &source, &mut value, &part.keys, plan)?,
            _ => {}
        }
        plan.steps.push(Step::Put(key.clone(), value));
        Ok(())
    }

    /// Gives the owner references today's uids. Those to owners that come back become links, and
    /// the others are removed, or the garbage collector would delete the object.
    fn link_owners(&self, key: &Key, value: &mut Value, part: &CommandPart, plan: &mut Plan) {
        let mut kept = Vec::new();
        for typed in AnyObject::new(value).metadata().owner_references() {
            let mut reference = typed.json().clone();
            let returning = part.keys_by_uid.get(typed.uid()).cloned();
            let Some(owner) = returning.or_else(|| self.owner_key(key, typed)) else {
                kept.push(reference);
                continue;
            };
            let present = self.past.present.get_key(&owner).filter(|present| {
                present.uid.to_string() == typed.uid() || self.past.access.may_read(present)
            });
            if let Some(present) = present {
                reference["uid"] = present.uid.to_string().into();
                kept.push(reference);
            } else if part.keys.contains(&owner) {
                plan.links.push(Link { dependent: key.clone(), owner, reference });
            } else {
                let [name, owner] = [key, &owner].map(|key| short_name(self.past.kinds, key));
                let message = format!("{name}: it no longer belongs to {owner}");
                plan.status.remark(Topic::Different, message);
            }
        }
        AnyObject::FIELD.metadata().owner_references().set_items(value, kept);
    }

    /// Gives an owner that comes back the dependents that were orphaned, or had a second owner.
    fn link_survivors(&self, part: &CommandPart, plan: &mut Plan) {
        for (key, earlier) in &self.survivors {
            // Its controller adopts it.
            if kinds::is_maintained(earlier) {
                continue;
            }
            let references = earlier.value_at(&["metadata", "ownerReferences"]);
            for reference in references.as_array().into_iter().flatten() {
                let owner = part.keys_by_uid.get(OwnerReference::new(reference).uid());
                if let Some(owner) =
                    owner.filter(|owner| self.past.present.get_key(owner).is_none())
                {
                    let reference = reference.clone();
                    plan.links.push(Link {
                        dependent: key.clone(),
                        owner: owner.clone(),
                        reference,
                    });
                }
            }
        }
    }

    /// `None` if the owner's kind is not served.
    fn owner_key(&self, dependent: &Key, reference: OwnerReference<'_>) -> Option<Key> {
        let group = reference.api_version().rsplit_once('/').map_or("", |(group, _)| group);
        let mut kinds = self.past.kinds.iter();
        let kind = kinds.find(|kind| *kind.group == *group && *kind.kind == *reference.kind())?;
        let namespace = if kind.namespaced { &dependent.namespace } else { "" };
        Some(Key::new(&kind.resource, namespace, reference.name()))
    }

    fn remark_left_out(&self, plan: &mut Plan) {
        for (topic, message) in &self.remarks {
            plan.status.partial |= *topic == Topic::Unknown;
            plan.status.remark(*topic, message.clone());
        }

        let reasons = [
            (LeftOut::MadeAnew, Topic::MadeAnew, ""),
            (LeftOut::Finished, Topic::Note, "these had finished, and are left out: "),
            (LeftOut::Newer, Topic::Note, "these were created later, and stay: "),
        ];
        for (reason, topic, prefix) in reasons {
            let counts = self.left_out.iter().filter(|((own, _), _)| *own == reason);
            let counts: Vec<_> =
                counts.map(|((_, plural), count)| format!("{plural} ({count})")).collect();
            if !counts.is_empty() {
                plan.status.remark(topic, format!("{prefix}{}", counts.join(", ")));
            }
        }
    }
}

/// Opens the object that a step would replace or delete.
pub(super) fn open_present(past: Past<'_>, present: &Arc<Object>) -> Result<Version, Status> {
    let name = || short_name(past.kinds, &present.key);
    if !past.access.may_read(present) {
        let message = format!("you may not read today's {}; ask an administrator", name());
        return Err(Status::new(403, Reason::Forbidden, message));
    }
    Version::open(past, present).ok_or_else(|| {
        Status::unavailable(format!("this member lacks the key of {}; see `rutter status`", name()))
    })
}

/// The length of each object's longest chain of owners among `objects`.
fn owner_depths<'o>(objects: impl Iterator<Item = &'o Object> + Clone) -> BTreeMap<Uid, usize> {
    let mut depths: BTreeMap<Uid, usize> = objects.clone().map(|object| (object.uid, 0)).collect();
    for _ in 0..OWNER_DEPTH_MAX {
        for object in objects.clone() {
            let owners = object.facet.owners.iter().filter_map(|owner| depths.get(&Uid(owner.uid)));
            if let Some(deepest) = owners.max() {
                depths.insert(object.uid, deepest + 1);
            }
        }
    }
    depths
}
