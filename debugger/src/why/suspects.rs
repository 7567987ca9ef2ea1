//! Finds the clients' changes that may have caused a problem, and orders them.
//!
//! A change is a suspect if it is still in effect, and its object is connected with the problem. It
//! ranks higher if the connection is close, if its fields typically cause such a problem, and if a
//! message names its object, a key or a value. A trial can confirm it.
use crate::describe::is_secret;
use crate::limits::{
    WHY_CANDIDATES_MAX, WHY_CHANGES_MAX, WHY_OWN_CHANGES_MAX, WHY_REFERENCES_MAX, WHY_TRIALS_MAX,
};
use crate::why::diagnosis::{Diagnosis, Relation};
use crate::why::effect::{Effect, changed_fields, content, reversal};
use crate::why::harmless::{Readers, is_repair};
use crate::why::problem::{Problem, is_restriction};
use crate::why::text::mentions;
use crate::why::{relation, trial};
use api::server_side_apply::difference::FieldChange;
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::{Namespace, Node};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::WatchEvent;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// The score of a change to a related object. A change to a mere neighbour has less.
pub(super) const RELATED: i32 = 4;
/// The score of a change that also fits the problem.
pub(super) const FITTING: i32 = 6;

pub(super) struct Candidate {
    pub(super) change: RecordedChange,
    /// `Update` also for an object that was deleted and created again.
    pub(super) effect: Effect,
    /// The version that the change replaced.
    pub(super) old: Option<Arc<Object>>,
    /// The changed fields that do not have their old values again.
    pub(super) fields: Vec<FieldChange>,
    /// A later change has set one of those fields.
    pub(super) is_overwritten: bool,
    pub(super) relation: Relation,
    pub(super) score: i32,
    pub(super) is_confirmed: bool,
    /// It is listed only if there is no better suspect, and its reversal is never the repair.
    pub(super) is_harmless: bool,
}

/// The inputs of the search.
pub(super) struct Search<'a> {
    pub(super) diagnosis: &'a Diagnosis<'a>,
    /// The namespaces of the examined objects; `None` for all.
    pub(super) namespaces: Option<Vec<&'a str>>,
    /// The object that a repair must make healthy.
    pub(super) subject: Option<Arc<Object>>,
    /// The change in which the last good pod became ready.
    pub(super) last_good: Option<Arc<WatchEvent>>,
    /// The revision that created the failing pod.
    pub(super) pod_creation: Option<Revision>,
    /// The client's change at the end of the chain of causes.
    pub(super) root: Option<RecordedChange>,
}

#[derive(Default)]
pub(super) struct Suspects {
    /// The most likely first.
    pub(super) ranked: Vec<Candidate>,
    /// The newest related change that is no longer in effect, or that came too late for the
    /// admission of the failing pod.
    pub(super) reverted: Option<Arc<WatchEvent>>,
}

impl Suspects {
    fn add_reverted(&mut self, event: &Arc<WatchEvent>) {
        if self.reverted.as_ref().is_none_or(|known| known.revision < event.revision) {
            self.reverted = Some(event.clone());
        }
    }
}

impl Candidate {
    pub(super) fn key(&self) -> &Key {
        &self.change.event.object.key
    }

    pub(super) fn revision(&self) -> Revision {
        self.change.event.revision
    }

    /// Whether both change the same field.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let is_shared = |field: &FieldChange| {
            other.fields.iter().any(|theirs| theirs.path.overlaps(&field.path))
        };
        self.key() == other.key() && self.fields.iter().any(is_shared)
    }
}

fn is_of_node(candidate: &Candidate) -> bool {
    &*candidate.key().resource == Node::RESOURCE
}

impl Search<'_> {
    pub(super) fn run(&self) -> Suspects {
        let mut suspects = Suspects::default();
        for (relation, changes) in self.related_changes().into_values() {
            self.add_changes_in_effect(relation, &changes, &mut suspects);
        }

        self.remove_changes_after_admission(&mut suspects);

        let is_repaired = suspects.reverted.is_some() && self.diagnosis.problem.is_some();
        let ranked = &mut suspects.ranked;
        // Age counts from the newest related change, so the answer does not depend on when the user
        // asks.
        let newest = ranked.iter().filter(|one| one.relation > Relation::Neighbour);
        let newest = newest.map(|one| one.change.event.time).max().unwrap_or_default();
        for candidate in &mut *ranked {
            let age = match newest.since(candidate.change.event.time).as_secs() {
                ..3_600 => 0,
                3_600..86_400 => 2,
                _ => 3,
            };
            candidate.score = self.score(candidate) - age;
        }
        // Confirming a change takes a trial, so the most likely ones come first.
        ranked.sort_by_key(|candidate| Reverse((candidate.score, candidate.revision())));

        self.confirm(ranked);
        // The following rules are guesses, so none of them removes a confirmed change.
        ranked.retain(|one| one.is_confirmed || self.is_plausible(one));
        let readers = Readers::new(self.diagnosis);
        for one in &mut *ranked {
            one.is_harmless = !one.is_confirmed && self.is_harmless_change(one, &readers);
        }
        ranked.retain(|one| one.is_confirmed || !self.is_unrelated(one));
        if self.diagnosis.problem == Some(Problem::Scheduling)
            && !ranked.iter().any(|one| one.is_confirmed)
        {
            self.remove_bystanders_of_scheduling(ranked);
        }
        ranked.sort_by_key(|one| {
            Reverse((one.is_confirmed, !one.is_harmless, one.score, one.revision()))
        });

        // Weak suspects are shown only if there is no better answer.
        if ranked.first().is_some_and(|best| best.is_confirmed) {
            ranked.retain(|one| one.is_confirmed || one.relation > Relation::Neighbour);
        } else if is_repaired || ranked.first().is_some_and(|best| !best.is_harmless) {
            ranked.retain(|one| !one.is_harmless);
        }
        suspects
    }

    /// Whether nothing but its time or its place connects an unconfirmed change with the problem.
    fn is_unrelated(&self, candidate: &Candidate) -> bool {
        let diagnosis = self.diagnosis;
        let key = candidate.key();
        if self.is_root(&candidate.change) || diagnosis.path.is_empty() {
            return false;
        }
        if candidate.relation == Relation::Neighbour {
            // Only a container can depend on an object that it does not name.
            return candidate.is_harmless
                || diagnosis.problem.is_some_and(|problem| !problem.is_of_container());
        }
        match diagnosis.problem {
            Some(Problem::Storage) => {
                diagnosis.missing.is_some() && !diagnosis.related.contains_key(key)
            }
            Some(Problem::Node) => !is_of_node(candidate),
            Some(Problem::Eviction) if is_of_node(candidate) => {
                !diagnosis.evidence.to_lowercase().contains("taint")
                    || self.score(candidate) < FITTING
            }
            Some(Problem::Eviction) => {
                let is_of_pod = relation::failing_pod(diagnosis).is_some_and(|pod| pod.key == *key);
                (self.is_after_pod(candidate) && !is_of_pod) || self.score(candidate) < FITTING
            }
            _ => false,
        }
    }

    fn is_after_pod(&self, candidate: &Candidate) -> bool {
        self.pod_creation.is_some_and(|created| candidate.revision() > created)
    }

    /// No single change is confirmed. The pod has waited since its creation, so later changes are
    /// no causes. The changes of nodes stay only if taking all of them back ends the problem.
    fn remove_bystanders_of_scheduling(&self, ranked: &mut Vec<Candidate>) {
        let inquiry = self.diagnosis.inquiry;
        let uncordons = |field: &FieldChange| {
            field.path.to_string() == "spec.unschedulable" && field.new != Some(Value::Bool(true))
        };
        ranked.retain(|one| !self.is_after_pod(one) && !one.fields.iter().any(uncordons));

        let mut of_nodes: Vec<&Candidate> = ranked.iter().filter(|one| is_of_node(one)).collect();
        of_nodes.sort_by_key(|one| (one.key().clone(), one.revision()));
        of_nodes.dedup_by_key(|one| one.key().clone());
        let present = inquiry.past.present;
        let reversals = of_nodes.into_iter().filter_map(|oldest| {
            let newest = present.get_key(oldest.key()).unwrap_or(&oldest.change.event.object);
            reversal(inquiry, present, oldest.old.as_ref(), newest)
        });
        let reversals: Vec<_> = reversals.collect();

        let Some(subject) = &self.subject else { return };
        let is_cause = !reversals.is_empty() && trial::repairs(inquiry, reversals, &subject.key);
        if !is_cause && !inquiry.is_exhausted() {
            ranked.retain(|one| !is_of_node(one));
        }
    }

    /// A pod keeps what admission gave it. So a later change is no cause, and may be the repair.
    fn remove_changes_after_admission(&self, suspects: &mut Suspects) {
        let Some(created) = self.pod_creation else { return };
        for one in std::mem::take(&mut suspects.ranked) {
            if one.revision() < created || !relation::shapes_pod(self.diagnosis, one.key()) {
                suspects.ranked.push(one);
            } else if one.effect != Effect::Creation {
                suspects.add_reverted(&one.change.event);
            }
        }
    }

    fn is_harmless_change(&self, candidate: &Candidate, readers: &Readers<'_>) -> bool {
        if self.diagnosis.missing.is_some() && self.is_root(&candidate.change) {
            return false;
        }
        let fields = &candidate.fields;
        is_repair(&candidate.change)
            || (candidate.effect == Effect::Creation && self.diagnosis.problem.is_none())
            || (!fields.is_empty() && fields.iter().all(|field| readers.ignore_field(field)))
            || (candidate.relation == Relation::Neighbour
                && readers.ignore_neighbour(candidate.key()))
    }

    /// Earlier changes cannot have broken a container that started after them.
    pub(super) fn cutoff(&self) -> Option<Revision> {
        let is_of_container = self.diagnosis.problem.is_some_and(Problem::is_of_container);
        self.last_good.as_ref().filter(|_| is_of_container).map(|event| event.revision)
    }

    /// Returns the clients' changes of each related object, by revision.
    fn related_changes(&self) -> BTreeMap<Key, (Relation, BTreeMap<Revision, RecordedChange>)> {
        let diagnosis = self.diagnosis;
        let inquiry = self.diagnosis.inquiry;
        let query = |scope, limit| ChangeQuery {
            authors: Authors::Clients,
            ..ChangeQuery::newest(scope, limit)
        };
        // The closest objects have their own queries, so that busy neighbours cannot hide them.
        let mut keys: Vec<_> = diagnosis.related.iter().collect();
        keys.sort_by_key(|(_, relation)| Reverse(**relation));
        keys.retain(|(key, _)| inquiry.get(key).is_some() || inquiry.is_missing(key));
        let objects = keys.iter().take(WHY_REFERENCES_MAX).map(|(key, _)| Scope::object(key));
        let objects = objects.map(|scope| query(scope, WHY_OWN_CHANGES_MAX));
        let homes = diagnosis.accounts.iter().map(|account| &*account.namespace);
        let near = self.namespaces.iter().flatten().copied();
        let mut wide: BTreeSet<Scope> = near.chain(homes).map(Scope::namespace).collect();
        // For a tenant, these queries would only read what it may not see.
        let sees_cluster = [Namespace::RESOURCE, Node::RESOURCE]
            .iter()
            .any(|resource| inquiry.could_read(&Key::new(resource, "", "")));
        if sees_cluster || self.namespaces.is_none() {
            wide.extend([Scope::namespace(""), Scope::default()]);
        }
        let queries =
            objects.chain(wide.into_iter().rev().map(|scope| query(scope, WHY_CHANGES_MAX)));

        let mut related = BTreeMap::new();
        let mut others = 0;
        for change in
            self.root.clone().into_iter().chain(queries.flat_map(|it| inquiry.changes(it)))
        {
            let event = change.event.clone();
            if matches!(Effect::of(&event), Effect::Status | Effect::Removal) {
                continue;
            }
            // Its controller makes it anew, so a restore repairs nothing.
            let is_replaced = Effect::of(&event) == Effect::Deletion
                && event.object.facet.controller().is_some()
                && diagnosis.missing.as_ref() != Some(&event.object.key);
            if is_replaced {
                continue;
            }
            let of = |version| relation::of(diagnosis, self.namespaces.as_deref(), version);
            let relation = of(&event.object).max(event.before.as_deref().and_then(of));
            let Some(relation) = relation.max(self.is_root(&change).then_some(Relation::Used))
            else {
                continue;
            };
            others += usize::from(relation == Relation::Neighbour);
            if relation > Relation::Neighbour || others <= WHY_CANDIDATES_MAX {
                let entry = related.entry(event.object.key.clone());
                let (closest, changes) = entry.or_insert((relation, BTreeMap::new()));
                *closest = relation.max(*closest);
                changes.insert(event.revision, change);
            }
        }
        related
    }

    fn is_root(&self, change: &RecordedChange) -> bool {
        self.root.as_ref().is_some_and(|root| root.event.revision == change.event.revision)
    }

    /// `changes` are those of one object.
    fn add_changes_in_effect(
        &self,
        relation: Relation,
        changes: &BTreeMap<Revision, RecordedChange>,
        suspects: &mut Suspects,
    ) {
        let inquiry = self.diagnosis.inquiry;
        let Some(key) = changes.values().next().map(|first| &first.event.object.key) else {
            return;
        };
        let present = inquiry.past.present.get_key(key);
        let value = present.map(|present| content(inquiry, present)).unwrap_or_default();
        let recent = changes.values().skip(changes.len().saturating_sub(WHY_OWN_CHANGES_MAX));
        let mut deleted = None;
        // The fields that have their old values again.
        let mut reverted: Vec<FieldChange> = Vec::new();

        for change in recent.take_while(|_| !inquiry.is_exhausted()) {
            let event = &change.event;
            let mut effect = Effect::of(&change.event);
            let mut old = event.before.clone();
            match effect {
                Effect::Deletion => deleted = old.clone(),
                Effect::Creation if deleted.is_some() => {
                    effect = Effect::Update;
                    old = deleted.take();
                }
                _ => {}
            }
            let is_current = present.is_some_and(|present| present.uid == event.object.uid);
            let is_last_deletion =
                present.is_none() && changes.keys().last() == Some(&event.revision);
            if if effect == Effect::Deletion { !is_last_deletion } else { !is_current } {
                continue;
            }

            let mut fields = match &old {
                Some(old) if effect == Effect::Update => {
                    changed_fields(inquiry, old, &event.object)
                }
                _ => Vec::new(),
            };
            let is_after_cutoff = self.cutoff().is_some_and(|cutoff| event.revision > cutoff);
            // Otherwise the earlier change may be the repair, and the later one the mistake.
            let is_first_mistake = is_after_cutoff || self.diagnosis.problem.is_none();
            fields.retain(|field| {
                let repaired = reverted
                    .iter()
                    .position(|earlier| earlier.path == field.path && earlier.old == field.new);
                if let Some(repaired) = repaired {
                    reverted.swap_remove(repaired);
                    return false;
                }
                let is_reverted = field.path.get(&value) == field.old.as_ref();
                if is_reverted && is_first_mistake {
                    reverted.push(field.clone());
                }
                if is_reverted && relation >= Relation::Used {
                    suspects.add_reverted(event);
                }
                !is_reverted && !self.is_harmless(field, relation)
            });
            if effect != Effect::Update || !fields.is_empty() {
                let is_overwritten = fields.iter().any(|it| it.path.get(&value) != it.new.as_ref());
                suspects.ranked.push(Candidate {
                    change: change.clone(),
                    effect,
                    old,
                    fields,
                    is_overwritten,
                    relation,
                    score: 0,
                    is_confirmed: false,
                    is_harmless: false,
                });
            }
        }
    }

    /// A restart or a scaling makes new pods meet a problem, but does not cause it.
    fn is_harmless(&self, field: &FieldChange, relation: Relation) -> bool {
        let path = field.path.to_string();
        let is_of_container = self.diagnosis.problem.is_some_and(Problem::is_of_container);
        path.contains("emplate.metadata.annotations")
            || (path == "spec.replicas" && relation == Relation::Own && is_of_container)
    }

    fn score(&self, candidate: &Candidate) -> i32 {
        let diagnosis = self.diagnosis;
        let is_missing = diagnosis.missing.is_some() && self.is_root(&candidate.change);
        if is_missing && candidate.effect == Effect::Deletion {
            return 2 * FITTING;
        }
        let typical = diagnosis.problem.map_or(&[][..], Problem::fields);
        let paths: Vec<String> = candidate.fields.iter().map(|it| it.path.to_string()).collect();
        let is_typical = paths.iter().any(|path| {
            let path = path.replace("metadata", "");
            typical.iter().any(|part| path.contains(part))
        });
        let is_cosmetic = !paths.is_empty() && paths.iter().all(|it| it.starts_with("metadata"));
        let is_quoted = candidate.fields.iter().any(|field| self.is_quoted(candidate.key(), field));

        let closeness = match candidate.relation {
            Relation::Neighbour => 1,
            _ if is_cosmetic && !is_typical => 2,
            Relation::Mentioned | Relation::Used | Relation::Own => RELATED,
            Relation::Named => FITTING,
        };
        let is_related = candidate.relation > Relation::Neighbour;
        let is_lost = candidate.effect == Effect::Deletion && is_related && !typical.is_empty();
        let fits = (is_typical && candidate.relation != Relation::Mentioned)
            || is_lost
            || self.limits_resources(candidate);
        closeness + 2 * i32::from(fits) + 3 * i32::from(is_quoted && is_related)
    }

    /// Whether the pod lacks a resource, and admission took its amount from the changed object.
    fn limits_resources(&self, candidate: &Candidate) -> bool {
        let diagnosis = self.diagnosis;
        let key = candidate.key();
        let is_lacking = diagnosis.problem == Some(Problem::Memory)
            || ["memory", "cpu"].iter().any(|name| mentions(&diagnosis.evidence, name));
        // Of the objects that shape a pod, only a LimitRange has a namespace.
        is_lacking && !key.namespace.is_empty() && relation::shapes_pod(diagnosis, key)
    }

    /// Whether a message has the field's new value or the key of its entry. The caller supplies a
    /// part of the messages, so the value of a Secret must not count.
    fn is_quoted(&self, key: &Key, field: &FieldChange) -> bool {
        let path = field.path.to_string();
        let entry = path.strip_prefix("data.").map(|entry| entry.trim_matches('"'));
        let value = field.new.as_ref().and_then(Value::as_str);
        let value = value.filter(|_| !is_secret(key, &field.path));
        let mut words = entry.into_iter().chain(value).filter(|word| word.len() > 2);
        words.any(|word| mentions(&self.diagnosis.evidence, word))
    }

    /// Tries the best candidates, if the problem shows in a copy of the cluster.
    fn confirm(&self, ranked: &mut [Candidate]) {
        let inquiry = self.diagnosis.inquiry;
        let problem = self.diagnosis.problem;
        let Some(subject) = &self.subject else { return };
        if !problem.is_some_and(Problem::shows_in_model) {
            return;
        }

        // Neighbours get half of the trials: nothing else tells which of them matters.
        let (neighbours, related): (Vec<_>, Vec<_>) = ranked
            .iter_mut()
            .filter(|one| one.effect != Effect::Creation || one.relation != Relation::Own)
            .partition(|one| one.relation == Relation::Neighbour);
        for group in [related, neighbours] {
            for candidate in group.into_iter().take(WHY_TRIALS_MAX / 2) {
                let old = candidate.old.as_ref();
                let new = &candidate.change.event.object;
                let write = reversal(inquiry, inquiry.past.present, old, new);
                if write.is_some_and(|write| trial::repairs(inquiry, vec![write], &subject.key)) {
                    candidate.is_confirmed = true;
                    candidate.score = self.score_of_confirmed(candidate);
                }
            }
        }
    }

    /// Several changes may each repair a problem. The newest is usually the mistake. But a recent
    /// cordon, quota or pause is more likely than the rollout that has met it.
    fn score_of_confirmed(&self, candidate: &Candidate) -> i32 {
        let is_obstacle = match candidate.relation {
            Relation::Used | Relation::Named => candidate.score >= RELATED,
            _ => self.diagnosis.problem == Some(Problem::Stopped) && candidate.score >= FITTING,
        };
        if self.is_precondition(candidate) { 0 } else { 1 + i32::from(is_obstacle) }
    }

    /// Whether the change created an object with which the workload has worked.
    fn is_precondition(&self, candidate: &Candidate) -> bool {
        let created = self.subject.as_ref().map(|subject| subject.created);
        candidate.effect == Effect::Creation
            && (self.last_good.as_ref().is_some_and(|good| good.revision > candidate.revision())
                || created.is_some_and(|created| created >= candidate.change.event.time))
    }

    fn is_plausible(&self, candidate: &Candidate) -> bool {
        let diagnosis = self.diagnosis;
        if diagnosis.missing.is_some() && self.is_root(&candidate.change) {
            return candidate.effect != Effect::Creation;
        }
        let is_doubtful = candidate.effect == Effect::Update && diagnosis.problem.is_some();
        if is_repair(&candidate.change) && !is_doubtful {
            return false;
        }
        if relation::shapes_pod(diagnosis, candidate.key()) {
            let event = &candidate.change.event;
            // A pod that names a class cannot do without it.
            let is_imposed = is_restriction(&candidate.key().resource)
                || diagnosis.inquiry.decode_at(&event.object, &["globalDefault"]) == true;
            return (is_imposed || candidate.effect != Effect::Creation)
                && self.last_good.as_ref().is_none_or(|good| good.object.created < event.time);
        }
        if candidate.effect == Effect::Creation {
            if &*candidate.key().resource == APIService::RESOURCE {
                // If its server has a pod, that pod is the better lead.
                return candidate.relation == Relation::Named
                    && relation::failing_pod(diagnosis).is_none();
            }
            return is_restriction(&candidate.key().resource)
                && match candidate.relation {
                    Relation::Named => true,
                    Relation::Used => !self.is_precondition(candidate),
                    _ => false,
                };
        }
        self.cutoff().is_none_or(|cutoff| candidate.revision() > cutoff)
            || (candidate.relation == Relation::Own && self.is_missing_in_good_pod(candidate))
    }

    /// Whether the change is of the pod template, and the last good pod still has an old value. The
    /// pods of an old template may start after the change.
    fn is_missing_in_good_pod(&self, candidate: &Candidate) -> bool {
        let Some(good) = &self.last_good else { return false };
        let pod =
            serde_json::json!({"spec": {"template": self.diagnosis.inquiry.decode(&good.object)}});
        let is_of_template =
            |field: &&FieldChange| field.path.to_string().starts_with("spec.template.spec");
        let mut fields = candidate.fields.iter().filter(is_of_template);
        !candidate.is_overwritten && fields.any(|field| field.path.get(&pod) == field.old.as_ref())
    }
}
