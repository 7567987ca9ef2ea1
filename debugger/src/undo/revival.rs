//! Brings back deleted objects, with the objects that were deleted because of them.
//!
//! Each object gets a new uid, and a second command gives these uids to the owner references. The
//! ControllerRevisions of a StatefulSet or a DaemonSet are made anew, so `kubectl rollout history`
//! starts again.
use super::messages::Topic;
use super::plan::{Link, Plan, Step, too_large};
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
use api::volume_binding::objects::CLAIMS;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Revision;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::query::Scope;
use store::view::View;

/// What happens to an object of the past that has a namesake today.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Existing {
    Keep,
    Revert,
}

pub(super) struct Revival<'a> {
    past: Past<'a>,
    /// The revision whose objects come back.
    moment: Revision,
    /// The last view of `moment` that was read.
    view: Option<(Scope, View)>,
    wanted: BTreeMap<Key, Wanted>,
    /// The numbers of the objects that do not come back, by the reason and the plural.
    left_out: BTreeMap<(LeftOut, String), usize>,
    /// The claims that exist again without their volumes.
    replaced_claims: BTreeSet<Key>,
    /// For `Plan::roots_of_secrets`.
    roots_of_secrets: BTreeMap<Key, BTreeSet<Key>>,
    has_hidden: bool,
    /// The owner references followed so far. Objects that own each other are visited repeatedly.
    references: usize,
}

/// An object is decoded only when it is clear that it fits into the command.
struct Wanted {
    object: Arc<Object>,
    version: Option<Version>,
}

/// The objects that come back in one command.
#[derive(Default)]
struct Part {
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
    pub(super) fn new(past: Past<'a>, moment: Revision) -> Self {
        Self {
            past,
            moment,
            view: None,
            wanted: BTreeMap::new(),
            left_out: BTreeMap::new(),
            replaced_claims: BTreeSet::new(),
            roots_of_secrets: BTreeMap::new(),
            has_hidden: false,
            references: 0,
        }
    }

    /// Adds an object, and the content or the dependents that it had.
    pub(super) fn add(&mut self, version: Version, existing: Existing) -> Result<(), Status> {
        let object = version.source.clone();
        let present = self.past.present.get_key(&object.key);
        if present.is_some_and(|present| present.facet.deleting.is_some()) {
            return Err(still_deleting(self.past, &object.key));
        }
        self.check_claim(&object);
        if present.is_none() || existing == Existing::Revert {
            let wanted = Wanted { object: object.clone(), version: Some(version) };
            self.wanted.insert(object.key.clone(), wanted);
        }

        if let Some(scope) = kinds::content(&object.key) {
            let view = self.view_of(&scope)?;
            if existing == Existing::Revert {
                self.count_newer(&view, &scope);
            }
            self.add_all(&object.key, objects_in(&view, &scope).cloned().collect(), existing)
        } else if present.is_none() && !object.key.namespace.is_empty() {
            let view = self.view_of(&Scope::namespace(&object.key.namespace))?;
            let owned = dependents(&view, &object);
            self.references += owned.iter().map(|one| one.facet.owners.len()).sum::<usize>();
            if self.references > REVIVAL_REFERENCES_MAX {
                return Err(too_large("restore one object at a time"));
            }
            self.add_all(&object.key, owned, Existing::Keep)
        } else {
            Ok(())
        }
    }

    /// Remembers a claim whose data does not come back, because another claim has its name.
    pub(super) fn check_claim(&mut self, earlier: &Object) {
        if kinds::is_replaced_claim(self.past.present, earlier) {
            self.replaced_claims.insert(earlier.key.clone());
        }
    }

    pub(super) fn count_made_anew(&mut self, key: &Key) {
        if !kinds::is_initial(key) {
            self.count(LeftOut::MadeAnew, key);
        }
    }

    /// Adds the steps for as many objects as fit into one command, owners first, and counts the
    /// others in `status.remaining`.
    pub(super) fn finish(mut self, plan: &mut Plan) -> Result<(), Status> {
        let depths = owner_depths(self.wanted.values().map(|wanted| &*wanted.object));
        let mut wanted: Vec<Wanted> = std::mem::take(&mut self.wanted).into_values().collect();
        wanted.sort_by_key(|Wanted { object, .. }| {
            (depths.get(&object.uid), kinds::rank(&object.key.resource))
        });

        let mut versions = Vec::new();
        let mut part = Part::default();
        let mut bytes = 0;
        for Wanted { object, version } in wanted {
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
                Some(present) => self.revert(version, present, plan)?,
                None => self.create(version, &part, plan)?,
            }
        }
        self.remark_left_out(plan);
        plan.roots_of_secrets = self.roots_of_secrets;
        plan.sort();
        Ok(())
    }

    fn view_of(&mut self, scope: &Scope) -> Result<View, Status> {
        if let Some((_, view)) = self.view.as_ref().filter(|(known, _)| known == scope) {
            return Ok(view.clone());
        }
        let view = self.past.view_at(self.moment, std::slice::from_ref(scope))?;
        self.view = Some((scope.clone(), view.clone()));
        Ok(view)
    }

    /// Adds the content or the dependents of `root`.
    fn add_all(
        &mut self,
        root: &Key,
        mut objects: Vec<Arc<Object>>,
        existing: Existing,
    ) -> Result<(), Status> {
        for secret in objects.iter().filter(|object| &*object.key.resource == Secret::RESOURCE) {
            self.roots_of_secrets.entry(secret.key.clone()).or_default().insert(root.clone());
        }

        let depths = owner_depths(objects.iter().map(Arc::as_ref));
        objects.sort_by_key(|object| depths.get(&object.uid));
        let mut left_out = BTreeSet::new();
        for object in objects.into_iter().filter(|object| !kinds::is_record(object)) {
            let owners = &object.facet.owners;
            let has_lost_owners =
                !owners.is_empty() && owners.iter().all(|owner| left_out.contains(&Uid(owner.uid)));
            if !self.add_one(&object, has_lost_owners, existing)? {
                left_out.insert(object.uid);
            }
        }
        if self.wanted.len() > REVIVAL_OBJECTS_MAX {
            return Err(too_large("restore one namespace or one object at a time"));
        }
        Ok(())
    }

    /// Returns whether an object of this name will exist.
    fn add_one(
        &mut self,
        object: &Arc<Object>,
        has_lost_owners: bool,
        existing: Existing,
    ) -> Result<bool, Status> {
        let past = self.past;
        let key = &object.key;
        if !past.access.may_read(object) {
            self.has_hidden = true;
            return Ok(false);
        }
        let present = past.present.get_key(key);
        let is_staying = present.is_some_and(|present| present.facet.deleting.is_none());
        if is_staying {
            self.check_claim(object);
            let is_changed = present.is_some_and(|present| present.revision != object.revision);
            // A controller may have adopted the object since.
            let mut versions = present.into_iter().chain([object]);
            let can_be_reverted = versions.all(|version| kinds::can_be_reverted(version));
            if existing == Existing::Keep || !is_changed || !can_be_reverted {
                return Ok(true);
            }
        } else if object.facet.deleting.is_some() || has_lost_owners {
            return Ok(false);
        } else if kinds::is_finished(object) {
            self.count(LeftOut::Finished, key);
            return Ok(false);
        } else if kinds::is_made_anew(object) || kinds::is_left_to_deployment(past.present, object)
        {
            self.count_made_anew(key);
            return Ok(false);
        } else if present.is_some() {
            return Err(still_deleting(past, key));
        }
        self.wanted.entry(key.clone()).or_insert(Wanted { object: object.clone(), version: None });
        Ok(true)
    }

    fn count_newer(&mut self, then: &View, scope: &Scope) {
        let past = self.past;
        let newer = objects_in(past.present, scope).filter(|object| {
            then.get_key(&object.key).is_none()
                && object.facet.owners.is_empty()
                && !kinds::is_never_undone(object)
                && !kinds::is_made_anew(object)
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
        plan: &mut Plan,
    ) -> Result<(), Status> {
        let present = open_present(self.past, present)?;
        let earlier = version.source.clone();
        kinds::keep_assigned(&earlier.key, &present.value, &mut version.value);
        let update = version.into_update(self.past, &present, &earlier);
        plan.steps.extend(update.map(|value| Step::Put(earlier.key.clone(), value)));
        Ok(())
    }

    fn create(&self, version: Version, part: &Part, plan: &mut Plan) -> Result<(), Status> {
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
            return Err(Status::new(409, Reason::Conflict, message));
        }

        let mut value = version.into_creation();
        let mut differences = kinds::prepare_creation(past.present, &source, &mut value);
        differences.extend(self.link_owners(key, &mut value, part, &mut plan.links));
        for difference in differences {
            plan.status.remark(Topic::Different, format!("{name}: {difference}"));
        }
        if &*key.resource == CLAIMS {
            volumes::reconnect(past, &source, &mut value, plan)?;
        }
        plan.steps.push(Step::Put(key.clone(), value));
        Ok(())
    }

    /// Gives the owner references today's uids. Those to owners that come back become `links`, and
    /// the others are removed, or the garbage collector would delete the object. Describes those.
    fn link_owners(
        &self,
        key: &Key,
        value: &mut Value,
        part: &Part,
        links: &mut Vec<Link>,
    ) -> Vec<String> {
        let mut kept = Vec::new();
        let mut differences = Vec::new();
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
                links.push(Link { dependent: key.clone(), owner, reference });
            } else {
                let owner = short_name(self.past.kinds, &owner);
                differences.push(format!("it no longer belongs to {owner}"));
            }
        }
        AnyObject::FIELD.metadata().owner_references().set_items(value, kept);
        differences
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
        for claim in &self.replaced_claims {
            let message = volumes::describe_replaced(self.past, claim, self.moment);
            plan.status.remark(Topic::Lost, message);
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
        if self.has_hidden {
            plan.status.remark(Topic::Note, "objects that you may not read are left out".into());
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

/// The objects of a scope that names a resource or a namespace.
pub(super) fn objects_in<'v>(
    view: &'v View,
    scope: &'v Scope,
) -> impl Iterator<Item = &'v Arc<Object>> {
    let resources = view.resources();
    let resources =
        resources.filter(|one| scope.resource.as_deref().is_none_or(|only| only == *one));
    resources.flat_map(|resource| view.list(resource, scope.namespace.as_deref()))
}

fn still_deleting(past: Past<'_>, key: &Key) -> Status {
    let name = short_name(past.kinds, key);
    let why = Command::new("rutter why").word(&name);
    let message = format!(
        "{name} is still being deleted, which cannot be stopped; try again when it is gone, or ask \
         `{why}`"
    );
    Status::new(409, Reason::Conflict, message)
}

/// The objects in the namespace of `root` that it owns, directly or through others.
pub(super) fn dependents(view: &View, root: &Object) -> Vec<Arc<Object>> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::from([root.uid]);
    let mut owners = vec![root.uid];
    while let Some(owner) = owners.pop() {
        let owned = view.list_by_owner(owner).filter(|one| one.key.namespace == root.key.namespace);
        for object in owned.filter(|object| seen.insert(object.uid)) {
            owners.push(object.uid);
            found.push(object.clone());
        }
    }
    found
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
