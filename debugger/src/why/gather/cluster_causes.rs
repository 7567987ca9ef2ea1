//! Finds the candidates for a problem that the cluster itself decides, such as a pending pod or a
//! Service without endpoints, and tries them on a copy of the cluster.
use crate::limits::{WHY_RECENT_CHANGE, WHY_REFERENCES_MAX, WHY_SLOW_START, WHY_TRIALS_MAX};
use crate::why::gather::candidate::{Candidate, Route, TrialResult};
use crate::why::gather::case::Case;
use crate::why::gather::diagnosis::Relation;
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::Effect;
use crate::why::gather::finding::Advice;
use crate::why::gather::log_reader::WORKLOADS;
use crate::why::gather::notes::Checked;
use crate::why::gather::observation::Strength;
use crate::why::gather::problem::Problem;
use crate::why::gather::repair_step::RepairStep;
use crate::why::gather::rules::Check;
use crate::why::gather::trial::{Pods, Trial};
use crate::why::gather::{edit, evidence, rights, scheduling, trial, ways_back};
use api::typed::core_v1::{ConfigMap, Pod, Secret};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use serde_json::json;
use std::collections::BTreeSet;
use store::history::query::Scope;

/// Adds candidates, from the most specific kind to the least, until one is proved.
pub(crate) fn add_candidates(case: &mut Case<'_>, problem: Problem) {
    if problem == Problem::Scheduling {
        case.lost_node = scheduling::fitting_lost_node(&mut case.diagnosis);
    }
    let edits = RelatedEdits::of(case, problem);
    evidence::add(case, Vec::from_iter(edits.of_missing(case)));
    if case.best() != Strength::Proved && problem.shows_in_model() {
        let tried = edits.try_all(case, problem);
        evidence::add(case, tried);
    }
    if case.best() != Strength::Proved {
        evidence::add(case, edits.of_named(case));
    }

    // The runs of a container tell more about its updates, and no update explains a lost node.
    let is_on_node =
        problem.is_of_container() || matches!(problem, Problem::Node | Problem::Eviction);
    if case.best() != Strength::Proved && !is_on_node {
        evidence::add(case, edits.own_updates(case));
        for account in case.diagnosis.accounts.clone() {
            evidence::add(case, rights::lost(case.log, &account, Revision(0)));
        }
    }
}

/// The edits of the related objects, with what is known about the time before the problem.
struct RelatedEdits {
    /// Newest first.
    edits: Vec<Edit>,
    /// When the workload last got a pod, or else when the object was created.
    good: Millis,
    has_worked: bool,
}

impl RelatedEdits {
    fn of(case: &Case<'_>, problem: Problem) -> Self {
        let log = case.log;
        let diagnosis = &case.diagnosis;
        let mut keys: Vec<_> = diagnosis.related.iter().collect();
        keys.sort_by_key(|(_, relation)| std::cmp::Reverse(**relation));
        keys.truncate(WHY_REFERENCES_MAX);
        let homes: BTreeSet<_> = keys.iter().map(|(key, _)| &*key.namespace).chain([""]).collect();
        let mut scopes: Vec<_> = keys.iter().map(|(key, _)| Scope::object(key)).collect();
        for resource in problem.deciding_resources() {
            let is_namespaced =
                log.past.kinds.by_resource(resource).is_some_and(|it| it.namespaced);
            let homes = homes.iter().filter(|home| home.is_empty() != is_namespaced);
            scopes.extend(homes.map(|home| Scope::resource(resource, Some(home))));
            if problem == Problem::Scheduling && is_namespaced {
                scopes.push(Scope::resource(resource, None));
            }
        }
        let settings = ["parts", "kube-scheduler"]
            .map(|name| Key::new(ConfigMap::RESOURCE, "kube-system", name));
        scopes.extend(settings.iter().map(Scope::object));
        let mut edits = edit::in_effect(log, scopes, Revision(0));
        edits.retain(|edit| {
            Some(edit.key()) == diagnosis.missing.as_ref() || can_decide(case, edit, problem)
        });

        let before = case.episode.as_ref().and_then(|episode| episode.before.as_ref());
        let pods = before
            .zip(diagnosis.workloads().first())
            .map(|(state, workload)| state.log(log).pods_of(workload));
        let newest =
            pods.iter().flatten().map(|pod| pod.created).max().filter(|_| problem.is_of_new_pod());
        let created = diagnosis.path.first().map(|object| log.workload_of(object).created);
        Self { edits, good: newest.or(created).unwrap_or_default(), has_worked: newest.is_some() }
    }

    /// Returns the deletion of the missing object, or the change that has asked for it.
    fn of_missing(&self, case: &Case<'_>) -> Option<Candidate> {
        let missing = case.diagnosis.missing.clone()?;
        let quoted = json!(&*missing.name).to_string();
        let names = |value| json!(value).to_string().contains(&quoted);
        let is_cause = |edit: &&Edit| match edit.effect {
            Effect::Deletion => {
                *edit.key() == missing
                    || (&*edit.key().resource == "namespaces"
                        && edit.key().name == missing.namespace)
            }
            _ if self.is_old(edit) || !case.diagnosis.related.contains_key(edit.key()) => false,
            _ => edit
                .fields
                .iter()
                .any(|field| names(field.new.clone()) && !names(field.old.clone())),
        };
        let edit = self.edits.iter().find(is_cause)?;
        // A StatefulSet waits for its pod to be ready before it replaces it.
        let is_stuck = &*edit.key().resource == api::typed::apps_v1::StatefulSet::RESOURCE
            && edit.effect == Effect::Update;
        let follow_up = if is_stuck { replace_pods(case) } else { None };
        Some(Candidate { follow_up, ..Candidate::new(edit.clone(), Route::Missing(missing)) })
    }

    /// Returns the changes of the webhooks, policies and servers that the problem names.
    fn of_named(&self, case: &Case<'_>) -> Vec<Candidate> {
        let is_named = |edit: &&Edit| {
            case.diagnosis.related.get(edit.key()) == Some(&Relation::Named)
                && edit.time() >= self.good
                && edit.revision() <= case.onset()
        };
        let mut edits: Vec<_> = self.edits.iter().filter(is_named).collect();
        if edits.iter().any(|edit| edit.effect == Effect::Update) {
            edits.retain(|edit| edit.effect == Effect::Update);
        }
        edits.into_iter().map(|edit| Candidate::new(edit.clone(), Route::Named)).collect()
    }

    /// Lists the updates of the object itself between its last good state and the problem.
    fn own_updates(&self, case: &Case<'_>) -> Vec<Candidate> {
        let onset = case.onset();
        let began = case.began();
        let is_own = |edit: &&Edit| {
            edit.effect == Effect::Update
                && case.diagnosis.related.get(edit.key()) == Some(&Relation::Own)
                && !edit
                    .changes_only(|path| path.starts_with("metadata") || path == "spec.replicas")
                && edit.revision() <= onset
                && !self.is_old(edit)
                && (self.has_worked || began.since(edit.time()) < WHY_SLOW_START)
        };
        let edits = self.edits.iter().filter(is_own);
        edits.map(|edit| Candidate::new(edit.clone(), Route::Own)).collect()
    }

    /// Returns the changes whose reversal ends the problem on a copy of the cluster.
    fn try_all(&self, case: &mut Case<'_>, problem: Problem) -> Vec<Candidate> {
        if !trial::is_affordable(case.log) {
            return Vec::new();
        }
        let diagnosis = case.diagnosis.clone();
        let last = diagnosis.path.iter().rfind(|it| {
            WORKLOADS.contains(&&*it.key.resource) || &*it.key.resource == Pod::RESOURCE
        });
        let is_of_pods = !matches!(problem, Problem::Routing | Problem::Connection);
        let workload = if is_of_pods { last.map(|it| case.log.workload_of(it)) } else { None };
        let check = match (workload.as_ref().or(diagnosis.path.last()), &case.check) {
            (Some(object), Check::Object(_)) => Check::Object(object.key.clone()),
            _ => workload.as_ref().map_or(case.check.clone(), |it| Check::Object(it.key.clone())),
        };
        let trial = Trial { diagnosis: &diagnosis, check, workload };
        let unchanged = trial.repairs(&[], Pods::Kept);
        if unchanged == Some(true) {
            case.checked.push(Checked::NotOnCopy);
        }
        if unchanged != Some(false) {
            return Vec::new();
        }

        let onset = case.onset();
        let began = case.began();
        let usable = self.edits.iter().filter(|edit| !self.is_old(edit));
        let (mut earlier, mut later): (Vec<_>, Vec<_>) =
            usable.partition(|it| it.revision() <= onset);
        // The copy starts no pods, so it is healthy only without a scaling that is under way. That
        // does not make the scaling a cause of what has failed before it.
        later.retain(|edit| problem.is_of_new_pod() || !edit.only_adds_replicas());
        // A recent cordon, quota or pause is a likelier mistake than the rollout that meets it.
        earlier.sort_by_key(|edit| {
            (
                began.since(edit.time()) > WHY_RECENT_CHANGE,
                problem.is_of_new_pod() && edit.only_asks_for_pods(),
            )
        });
        if earlier.len() > WHY_TRIALS_MAX {
            case.checked.push(Checked::OlderChangesUntried(earlier.len() - WHY_TRIALS_MAX));
        }
        earlier.truncate(WHY_TRIALS_MAX);
        let mut found = confirm(&trial, &earlier, Pods::Kept);
        if found.is_empty()
            && let Some(step) = replace_pods(case)
        {
            if trial.repairs(&[], Pods::Replaced) == Some(true) {
                case.diagnosis.advise(Advice::ReplacePod(step));
                return Vec::new();
            }
            found = confirm(&trial, &earlier, Pods::Replaced);
            for candidate in &mut found {
                candidate.follow_up = Some(step.clone());
            }
        }
        if found.is_empty() {
            found = confirm(&trial, &later[..later.len().min(WHY_TRIALS_MAX / 4)], Pods::Kept);
        }
        if found.is_empty() {
            let recent = earlier.iter().chain(&later).filter(|edit| edit.time() > self.good);
            found = confirm_together(&trial, recent.take(WHY_TRIALS_MAX).copied().collect());
        }
        case.checked.push(Checked::Tried(earlier.len()));
        found
    }

    /// Whether things have worked with this change.
    fn is_old(&self, edit: &Edit) -> bool {
        edit.time() <= self.good && (self.has_worked || edit.effect == Effect::Creation)
    }
}

fn replace_pods(case: &Case<'_>) -> Option<RepairStep> {
    ways_back::replace_pods(case.log, case.diagnosis.failing_pod()?)
}

/// False for an edit that neither a controller nor the scheduler nor a node's network reads.
fn can_decide(case: &Case<'_>, edit: &Edit, problem: Problem) -> bool {
    let key = edit.key();
    let resource = &*key.resource;
    let relation = case.diagnosis.related.get(key).copied();
    let is_workload = WORKLOADS.contains(&resource);
    match edit.effect {
        _ if matches!(resource, ConfigMap::RESOURCE | Secret::RESOURCE) => {
            &*key.namespace == "kube-system"
        }
        Effect::Creation => {
            relation != Some(Relation::Own) && (!is_workload || problem.is_of_new_pod())
        }
        // Its controller makes it anew, so a restore repairs nothing.
        Effect::Deletion => {
            edit.object().facet.controller().is_none() && (!is_workload || !problem.is_of_new_pod())
        }
        _ => !edit.changes_only(|path| {
            let is_note = path.contains("metadata.annotations") && !path.contains("is-default");
            let is_selected =
                matches!(resource, "nodes" | "namespaces" | "pods" | "persistentvolumes");
            let is_of_container =
                [".env", "].image", ".command", ".args"].iter().any(|it| path.contains(it));
            is_note
                || (path.starts_with("metadata.labels") && !is_selected)
                || (is_of_container && relation.is_none())
        }),
    }
}

/// The first edit that passes is the cause, and the others are alternatives.
fn confirm(trial: &Trial<'_>, edits: &[&Edit], pods: Pods) -> Vec<Candidate> {
    let is_rollout = |edit: &Edit| {
        trial.workload.as_ref().is_some_and(|workload| workload.key == *edit.key())
            && edit.changes_only(|path| path.starts_with("spec.template"))
    };
    let passes = |edit: &&&Edit| {
        trial.repairs(&[edit], pods) == Some(true)
            && (!is_rollout(edit) || trial.repairs(&[edit], Pods::Replaced) != Some(false))
    };
    let results = [TrialResult::Ends, TrialResult::Avoids, TrialResult::Avoids];
    let mut found = Vec::new();
    for (result, edit) in results.into_iter().zip(edits.iter().filter(passes)) {
        // To delete a whole workload frees its resources, but is no advice if there is another.
        let deletes_workload = edit.effect == Effect::Creation && edit.only_asks_for_pods();
        if result == TrialResult::Ends || !deletes_workload {
            found.push(Candidate::new((*edit).clone(), Route::Tried(result)));
        }
    }
    found
}

/// Finds edits that end the problem only together, and none of which can be left out.
fn confirm_together(trial: &Trial<'_>, mut edits: Vec<&Edit>) -> Vec<Candidate> {
    edits.sort_by_key(|edit| std::cmp::Reverse(edit.revision()));
    let passes = |edits: &[&Edit]| trial.repairs(edits, Pods::Replaced);
    if edits.len() < 2 || passes(&edits) != Some(true) {
        return Vec::new();
    }
    for index in (0..edits.len()).rev() {
        let edit = edits.remove(index);
        match passes(&edits) {
            Some(true) => {}
            Some(false) => edits.insert(index, edit),
            None => return Vec::new(),
        }
    }
    let group = edits.first().map(|edit| edit.revision()).unwrap_or_default();
    let route = Route::Tried(TrialResult::EndsTogether);
    let candidates = edits.into_iter().map(|edit| Candidate::new(edit.clone(), route.clone()));
    candidates.map(|candidate| Candidate { group, ..candidate }).collect()
}
