//! Completes the preview of a plan with all that the controllers will do after it.
//!
//! The plan is written to a copy of the cluster, on which the real controllers run, so no rule here
//! says what a kind deletes. Each object that goes there is listed. It is a conflict if it cannot
//! be made again: a claim or a volume with data, or the work of a client. So is the plan's own
//! deletion of storage that others use.
use super::conflicts::{self, Search};
use super::messages::{Conflict, ObjectAction, ObjectChange, Topic, add_conflict};
use super::plan::{OnConflict, Plan, Step};
use super::version::essential;
use super::{kinds, recorded, restarts, supposed, volumes};
use crate::describe::{NOISE, short_name};
use crate::forecast::effects::{Effects, ObjectEffect, effects};
use crate::limits::{KEEPING_ROUNDS_MAX, TRANSACTION_EFFECTS_MAX, TRIED_CREATIONS_MAX};
use crate::past::{FullAccess, Past};
use api::kinds::core::persistent_volume::bound_claim;
use api::status::Status;
use api::volume_binding::objects::{CLAIMS, VOLUMES, Volume};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Decides which deletions by controllers are conflicts.
pub(super) struct Guard<'a> {
    pub search: Search<'a>,
    /// The revisions before and at the end of a period that is taken back as a whole. What was
    /// created in it is meant to go.
    pub period: Option<[Revision; 2]>,
}

/// An object that would go without the caller having asked for that.
struct Victim {
    conflict: Conflict,
    /// The object of the step that leads to its deletion, if that is known.
    cause: Option<Key>,
}

/// Adds the effects, the fate of the volumes and the conflicts to the plan. If the plan keeps what
/// is in conflict, the steps that would delete such an object are removed instead.
pub(super) fn add(
    past: Past<'_>,
    mut guard: Guard<'_>,
    is_late: &dyn Fn() -> bool,
    plan: &mut Plan,
) -> Result<(), Status> {
    if plan.steps.len() > TRIED_CREATIONS_MAX && only_fills_new_namespaces(past, plan) {
        let message = "what controllers then create in the new namespace is too much to list";
        plan.status.remark(Topic::Note, message.into());
        return Ok(());
    }

    // The caller's rights decide what is named, but not what is protected.
    let unfiltered = Past { access: &FullAccess, ..past };
    let mut round = 0;
    let mut found = loop {
        round += 1;
        plan.spare_initial_objects();
        let found = effects(unfiltered, supposed::writes(past, plan)?, is_late)?;
        let victims = guard.victims(past, plan, &found)?;
        let can_keep = plan.on_conflict == OnConflict::Keep
            && round < KEEPING_ROUNDS_MAX
            && victims.iter().all(|victim| victim.cause.is_some());
        if victims.is_empty() || !can_keep {
            for victim in victims {
                add_conflict(&mut plan.status.conflicts, victim.conflict);
            }
            break found;
        }
        keep(&guard.search, victims, plan);
    };

    if found.complete {
        report_fleeting(past, &found, plan);
        report_blocked(past, &found, plan);
    } else {
        report_limit(past, plan);
    }
    list(past, &found, plan);
    restarts::remark(past, &found, plan);
    if !found.data.is_empty() && !past.access.may_read_all() {
        // The first answer names volumes and pods that the caller may not read.
        let filtered = effects(past, supposed::writes(past, plan)?, is_late)?;
        if !filtered.complete {
            report_limit(past, plan);
        }
        found.data = filtered.data;
    }
    for data in &mut found.data {
        volumes::name_newer(past, plan, data);
    }
    plan.status.data = found.data;
    Ok(())
}

/// Whether the plan only creates namespaces with their content, and reserves the volumes of their
/// claims. That cannot cost an existing object anything.
fn only_fills_new_namespaces(past: Past<'_>, plan: &Plan) -> bool {
    let is_new = |key: &Key| {
        let name = if &*key.resource == kinds::NAMESPACES { &key.name } else { &key.namespace };
        !name.is_empty() && past.present.get(kinds::NAMESPACES, "", name).is_none()
    };
    plan.steps.iter().all(|step| match step {
        Step::Put(key, _) => is_new(key),
        Step::PutVolume(..) => true,
        Step::Delete(_) | Step::Apply(_) => false,
    })
}

/// Removes the steps that lead to the deletion of the victims, and names both.
fn keep(search: &Search<'_>, victims: Vec<Victim>, plan: &mut Plan) {
    let mut causes = BTreeSet::new();
    for Victim { conflict, cause } in victims {
        let cause = cause.expect("each victim has a cause");
        let message = format!("{} stays as it is: {}", search.name(&cause), conflict.message);
        plan.status.remark(Topic::Kept, message);
        causes.insert(cause);
    }
    plan.steps.retain(|step| step.key().is_none_or(|key| !causes.contains(key)));
}

/// Without the whole answer, only a plan that merely creates objects is safe.
fn report_limit(past: Past<'_>, plan: &mut Plan) {
    let message = "what else controllers would write or delete: the copy of the cluster had not \
                   come to rest when its limit was reached";
    plan.status.remark(Topic::Unknown, message.into());
    if plan.steps.iter().filter_map(Step::key).any(|key| past.present.get_key(key).is_some()) {
        let message = "it is not known whether controllers would delete claims or dependents";
        let conflict = Conflict { message: message.into(), ..Conflict::default() };
        add_conflict(&mut plan.status.conflicts, conflict);
    }
}

/// Names the objects that the plan creates, and that a controller would delete again.
fn report_fleeting(past: Past<'_>, found: &Effects, plan: &mut Plan) {
    let lasting = found
        .objects
        .iter()
        .filter(|effect| effect.after.as_ref().is_some_and(|after| after.facet.deleting.is_none()));
    let lasting: BTreeSet<&Key> = lasting.map(|effect| &effect.key).collect();
    for step in &plan.steps {
        if let Step::Put(key, _) = step
            && past.present.get_key(key).is_none()
            && !lasting.contains(key)
            && !NOISE.contains(&&*key.resource)
        {
            let name = short_name(past.kinds, key);
            let message = format!("{name} would not stay, because a controller deletes it again");
            plan.status.remark(Topic::Lost, message);
        }
    }
}

/// Names the objects that the plan deletes, and that no controller of the cluster lets go.
fn report_blocked(past: Past<'_>, found: &Effects, plan: &mut Plan) {
    let deleted = plan.deleted_keys();
    for effect in found.objects.iter().filter(|effect| deleted.contains(&effect.key)) {
        let is_blocked =
            |last: &Arc<Object>| last.facet.deleting.is_some() && last.facet.finalizers;
        if effect.after.as_ref().is_some_and(is_blocked) {
            let name = short_name(past.kinds, &effect.key);
            let message =
                format!("{name} would stay terminating while it is in use or has a finalizer");
            plan.status.remark(Topic::Note, message);
        }
    }
}

/// Lists the effects that the plan's own steps do not show.
fn list(past: Past<'_>, found: &Effects, plan: &mut Plan) {
    let deleted = plan.deleted_keys();
    let mut changes = Vec::new();
    for effect in &found.objects {
        let ObjectEffect { key, before, after, is_direct, goes, .. } = effect;
        let mut versions = before.iter().chain(after);
        if kinds::is_record(&effect.last) {
            continue;
        }
        if !versions.all(|version| past.access.may_read(version)) {
            if *goes && !deleted.contains(key) && &*key.resource != VOLUMES {
                let message = "objects that you may not read would be deleted too";
                plan.status.remark(Topic::Note, message.into());
            }
            continue;
        }

        let is_new =
            |after: &&Arc<Object>| before.as_ref().is_none_or(|before| before.uid != after.uid);
        if let Some(before) = before.as_ref().filter(|_| *goes && !deleted.contains(key)) {
            changes.push(ObjectChange::new(past.kinds, key, ObjectAction::Delete));
            if !kinds::is_derived(before) && !kinds::has_controller(before) {
                plan.losses.push(before.uid);
            }
        }
        let has_changed =
            |before: &Object| essential(past.kinds, before) != essential(past.kinds, &effect.last);
        match (before, after.as_ref().filter(is_new)) {
            (None, Some(_)) if *is_direct => {}
            (_, Some(new)) => changes.push(creation(past, new)),
            (Some(before), None) if !*goes && !*is_direct && has_changed(before) => {
                changes.push(ObjectChange::new(past.kinds, key, ObjectAction::Update));
            }
            _ => {}
        }
    }

    // If the list is cut, it keeps the deletions.
    changes.sort_by_key(|change| change.action != ObjectAction::Delete);
    plan.status.more_effects = changes.len().saturating_sub(TRANSACTION_EFFECTS_MAX);
    changes.truncate(TRANSACTION_EFFECTS_MAX);
    plan.status.effects = changes;
}

/// A name that the copy has chosen ends with `*`, because the real one will differ.
fn creation(past: Past<'_>, object: &Object) -> ObjectChange {
    let prefix = object.value_at(&["metadata", "generateName"]);
    let prefix = match (&*object.key.resource, prefix.as_str()) {
        (VOLUMES, _) => Some("pvc-"),
        (_, Some(prefix)) if !kinds::has_stable_name(object) => Some(prefix),
        _ => None,
    };
    let key = &object.key;
    let key = prefix.map_or_else(
        || key.clone(),
        |prefix| Key::new(&key.resource, &key.namespace, &format!("{prefix}*")),
    );
    ObjectChange::new(past.kinds, &key, ObjectAction::Create)
}

impl Guard<'_> {
    fn victims(
        &mut self,
        past: Past<'_>,
        plan: &Plan,
        found: &Effects,
    ) -> Result<Vec<Victim>, Status> {
        let deleted = plan.deleted_keys();
        let causes = Causes::new(plan, found);
        let going = found.objects.iter().filter(|effect| effect.goes);
        let going: BTreeSet<&Key> = going.map(|effect| &effect.key).collect();
        let mut victims = Vec::new();
        for key in &deleted {
            if let Some(conflict) = self.conflict_of_step(past, key, found, &going)? {
                victims.push(Victim { conflict, cause: Some(key.clone()) });
            }
        }

        for effect in &found.objects {
            let Some(object) = &effect.before else { continue };
            let harm = harm_to_volume(past, effect, found, &going);
            let is_collateral =
                effect.goes && !deleted.contains(&effect.key) && !is_expendable(object);
            if harm.is_none() && !is_collateral {
                continue;
            }
            let cause = causes.of(effect);
            let conflict = if !past.access.may_read(object) {
                let name =
                    cause.as_ref().map_or("the plan".into(), |cause| self.search.name(cause));
                let what = "would delete objects that you may not read";
                let is_precious =
                    harm.is_some() || kinds::has_data(object) || !kinds::has_controller(object);
                is_precious.then(|| conflicts::without_change(&name, None, what))
            } else if let Some(harm) = harm {
                Some(conflicts::without_change(&self.search.name(&effect.key), None, harm))
            } else {
                self.conflict(past, object)?
            };
            victims.extend(conflict.map(|conflict| Victim { conflict, cause }));
        }
        Ok(victims)
    }

    /// Returns the conflict of a deletion by the plan itself. Others can work in a claim or in a
    /// namespace without changing its object. `going` has all that goes on the copy.
    fn conflict_of_step(
        &self,
        past: Past<'_>,
        key: &Key,
        found: &Effects,
        going: &BTreeSet<&Key>,
    ) -> Result<Option<Conflict>, Status> {
        let conflict = |what: &str| conflicts::without_change(&self.search.name(key), None, what);
        if recorded::lacks_content(past, key) {
            return Ok(Some(conflict("would be deleted with content that was not recorded")));
        }
        let claim = past.present.get_key(key).expect("a plan deletes existing objects");
        if !kinds::has_data(claim) {
            return Ok(None);
        }

        let mut users = volumes::users(past, claim).into_iter();
        if let Some(pod) =
            users.find(|pod| pod.facet.deleting.is_none() && !going.contains(&pod.key))
        {
            let user =
                if past.access.may_read(pod) { self.search.name(&pod.key) } else { "a pod".into() };
            return Ok(Some(conflict(&format!("would be deleted, although {user} uses it"))));
        }

        let is_lost = found.data.iter().any(|data| {
            data.fate.is_loss()
                && data
                    .claim
                    .as_ref()
                    .is_some_and(|name| Key::new(CLAIMS, &data.namespace, name) == *key)
        });
        if !is_lost {
            return Ok(None);
        }
        Ok(self.search.explain_use(key)?.map(|conflict| Conflict {
            message: format!("{}, would be deleted with its data", conflict.message),
            ..conflict
        }))
    }

    /// Returns the conflict of the deletion of `object`, unless a controller can make it again.
    fn conflict(&mut self, past: Past<'_>, object: &Object) -> Result<Option<Conflict>, Status> {
        let key = &object.key;
        let name = self.search.name(key);
        let by_clients = self.search.by_clients(key, Revision(0))?;
        if let Some([before, end]) = self.period {
            let existed = |revision| {
                let then = past.object_at(key, revision)?;
                Ok::<_, Status>(then.is_some_and(|then| then.uid == object.uid))
            };
            if !by_clients.has_any_after(end) && !existed(before)? && existed(end)? {
                return Ok(None);
            }
        }

        let fate = if kinds::has_data(object) { "deleted with its data" } else { "deleted" };
        if let Some(creation) = by_clients.creation_of(object) {
            let mut conflict = conflicts::by_change(&name, None, "created", creation);
            conflict.message = format!("{}, would be {fate}", conflict.message);
            return Ok(Some(conflict));
        }
        // Without a creation in the history, only its owner shows that a controller has made it.
        let is_of_controller = !by_clients.is_cut
            && !kinds::has_data(object)
            && (kinds::has_controller(object) || kinds::is_unbound_claim(object));
        let what = format!("would be {fate}");
        Ok((!is_of_controller).then(|| conflicts::without_change(&name, None, &what)))
    }
}

/// Says how the plan would harm a volume, unless it deletes the claim too, which is judged instead.
fn harm_to_volume(
    past: Past<'_>,
    effect: &ObjectEffect,
    found: &Effects,
    going: &BTreeSet<&Key>,
) -> Option<&'static str> {
    let object = effect.before.as_ref()?;
    if &*object.key.resource != VOLUMES || object.facet.deleting.is_some() {
        return None;
    }
    let volume = Volume::new(object.clone());
    let claim = bound_claim(&volume.value).and_then(|key| past.present.get_key(&key));
    match claim.filter(|claim| volume.belongs_to(claim)) {
        // The user who has deleted the claim counts on the policy.
        Some(claim) if claim.facet.deleting.is_some() => {
            return volumes::ends_retention(object, &effect.last)
                .then_some("would lose its data, because its claim is being deleted");
        }
        Some(claim) if going.contains(&claim.key) => return None,
        _ => {}
    }

    let mut losses = found.data.iter().filter(|data| data.fate.is_loss());
    if losses.any(|data| data.volume.as_deref() == Some(&*object.key.name)) {
        return Some("would be deleted with its data");
    }
    let is_bound = volume.value["status"]["phase"] == "Bound";
    (effect.goes && is_bound).then_some("would be deleted, although a claim uses it")
}

/// Whether the object is of no value without the objects that it serves. `harm_to_volume` judges a
/// volume.
fn is_expendable(object: &Object) -> bool {
    object.facet.deleting.is_some()
        || kinds::is_derived(object)
        || kinds::is_initial(&object.key)
        || kinds::is_of_deployment(object)
        || kinds::is_ephemeral_claim(object)
        || &*object.key.resource == VOLUMES
}

/// Traces a deletion back to the step of a plan that leads to it.
struct Causes<'e> {
    steps: BTreeSet<&'e Key>,
    /// The namespaces and definitions that the plan deletes.
    containers: Vec<&'e Key>,
    by_uid: BTreeMap<Uid, &'e ObjectEffect>,
}

impl<'e> Causes<'e> {
    fn new(plan: &'e Plan, found: &'e Effects) -> Self {
        let existing = found.objects.iter();
        let by_uid = existing.filter_map(|effect| Some((effect.before.as_ref()?.uid, effect)));
        let containers = plan.steps.iter().filter_map(|step| match step {
            Step::Delete(key) => kinds::content(key).map(|_| key),
            _ => None,
        });
        Self {
            steps: plan.steps.iter().filter_map(Step::key).collect(),
            containers: containers.collect(),
            by_uid: by_uid.collect(),
        }
    }

    fn of(&self, victim: &'e ObjectEffect) -> Option<Key> {
        let contains =
            |key: &&&Key| kinds::content(key).is_some_and(|scope| scope.contains(&victim.key));
        if let Some(container) = self.containers.iter().find(contains) {
            return Some((*container).clone());
        }

        // The victim's own step counts last: it is at fault only if it names a missing owner.
        let mut seen = BTreeSet::new();
        let mut dependents = vec![victim];
        while let Some(dependent) = dependents.pop() {
            // A pod that has got the claim of a StatefulSet is its owner only on the copy.
            let versions = dependent.before.iter().chain([&dependent.last]);
            let owners = versions.flat_map(|version| version.facet.owners.iter());
            for owner in owners.filter_map(|owner| self.by_uid.get(&Uid(owner.uid))) {
                if self.steps.contains(&owner.key) {
                    return Some(owner.key.clone());
                }
                if seen.insert(&owner.key) {
                    dependents.push(owner);
                }
            }
        }
        self.steps.contains(&victim.key).then(|| victim.key.clone())
    }
}
