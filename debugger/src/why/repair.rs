//! Chooses the commands with which an explanation ends.
use crate::limits::WHY_REFERENCES_MAX;
use crate::why::answer::Repair;
use crate::why::diagnosis::Relation;
use crate::why::effect::Effect;
use crate::why::inquiry::Inquiry;
use crate::why::problem::{Problem, is_security_control};
use crate::why::relation::{failing_pod, shapes_pod};
use crate::why::suspects::{Candidate, FITTING, RELATED, Search, Suspects};
use crate::why::text::command;
use api::typed::apps_v1::{DaemonSet, Deployment, StatefulSet};
use api::typed::batch_v1::Job;
use api::typed::core_v1::{ConfigMap, Node, Secret, Taint};
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use serde_json::Value;
use std::collections::BTreeSet;

const JOIN_TEXT: &str = "The machine is shut out. To let it join again, give its agent a new token";
const JOIN_COMMAND: &str = "rutter token --role node";
const SECURITY_WARNING: &str = "Warning: the repair removes or changes a security control";

/// The repair for a deleted object. A restored Node would not admit its agent again.
pub(super) fn of_deletion(inquiry: Inquiry<'_>, key: &Key) -> Repair {
    if &*key.resource == Node::RESOURCE {
        return Repair { text: JOIN_TEXT.into(), commands: vec![JOIN_COMMAND.into()] };
    }
    let commands = vec![command("rutter restore", &key.namespace, &inquiry.name(key), &[])];
    Repair { text: "To bring it back".into(), commands }
}

/// The command that takes back one change.
pub(super) fn take_back(inquiry: Inquiry<'_>, candidate: &Candidate) -> String {
    let key = candidate.key();
    let revision = candidate.revision();
    match &candidate.old {
        _ if candidate.effect == Effect::Deletion => of_deletion(inquiry, key).commands.concat(),
        Some(old) if old.uid != candidate.change.event.object.uid => {
            // The replaced object may have been written before the retained history begins.
            let moment = old.revision.max(inquiry.past.history.oldest()).to_string();
            command("rutter restore", &key.namespace, &inquiry.name(key), &["--at", &moment])
        }
        _ => remove_taints(candidate).unwrap_or_else(|| {
            let force = if candidate.is_overwritten { &["--force"][..] } else { &[] };
            command("rutter undo", &key.namespace, &revision.to_string(), force)
        }),
    }
}

/// The command that removes the taints which a change has added, if the list was changed since.
/// A node's taints are one field, so an undo would also remove those of other people.
fn remove_taints(candidate: &Candidate) -> Option<String> {
    let [field] = &candidate.fields[..] else { return None };
    let is_of_taints =
        &*candidate.key().resource == Node::RESOURCE && field.path.to_string() == "spec.taints";
    if !is_of_taints || !candidate.is_overwritten {
        return None;
    }
    let removals = |list: &Option<Value>| -> BTreeSet<String> {
        let taints = list.iter().filter_map(Value::as_array).flatten().map(Taint::new);
        taints.map(|taint| format!("{}:{}-", taint.key(), taint.effect().as_str())).collect()
    };
    let old = removals(&field.old);
    let new = removals(&field.new);
    let added: Vec<&str> = new.difference(&old).map(String::as_str).collect();
    (old.is_subset(&new) && !added.is_empty())
        .then(|| command("kubectl taint node", "", &candidate.key().name, &added))
}

pub(super) fn choose(search: &Search<'_>, suspects: &Suspects) -> Option<Repair> {
    let diagnosis = search.diagnosis;
    let score_min = match diagnosis.problem {
        None => i32::MIN,
        Some(problem) if problem.is_of_container() && search.cutoff().is_some() => i32::MIN,
        Some(problem) if problem.is_of_container() => RELATED - 1,
        Some(Problem::Other | Problem::Admission) => RELATED,
        Some(_) => FITTING,
    };
    let best = suspects.ranked.first().filter(|best| !best.is_harmless);
    let best = best.filter(|best| best.is_confirmed || best.score >= score_min);
    let is_repaired = suspects.reverted.is_some() && best.is_none_or(|best| best.score < RELATED);
    match best {
        Some(best) if best.is_confirmed || !is_repaired => {
            Some(of_suspect(search, best, &suspects.ranked))
        }
        _ => without_suspect(search, suspects.reverted.as_deref()),
    }
}

fn of_suspect(search: &Search<'_>, best: &Candidate, all: &[Candidate]) -> Repair {
    let diagnosis = search.diagnosis;
    // The last good pod had the value from before the first change of the field.
    let has_cutoff = search.cutoff().is_some();
    let earlier = all.iter().filter(|other| has_cutoff && other.overlaps(best));
    let first = earlier.min_by_key(|other| other.revision()).unwrap_or(best);
    let is_covered =
        best.fields.iter().all(|own| first.fields.iter().any(|it| it.path == own.path));
    let changes = if is_covered { vec![first] } else { vec![best, first] };
    let mut commands: Vec<_> = changes.iter().map(|it| take_back(diagnosis.inquiry, it)).collect();
    commands.extend(restart(search, best));

    let is_certain = best.is_confirmed || (diagnosis.missing.is_some() && best.score > FITTING + 3);
    let text = match diagnosis.problem {
        None => "Nothing reports a problem. If there is one, try to take back the first change",
        Some(_) if commands.iter().any(|line| line == JOIN_COMMAND) => JOIN_TEXT,
        Some(_) if is_certain && best.effect == Effect::Deletion => "To bring it back",
        Some(_) if is_certain => "To repair it",
        Some(_) => "If the first suspect is the cause, this repairs it",
    };

    let mut text = text.to_owned();
    let sets_level = best.fields.iter().any(|it| it.path.to_string().contains("pod-security"));
    if sets_level || (is_security_control(&best.key().resource) && best.effect != Effect::Deletion)
    {
        text = format!("{SECURITY_WARNING}. {text}");
    }
    if commands.iter().any(|line| line.ends_with("--force")) {
        text += " (it also takes back later changes of the same field)";
    }
    if shapes_pod(diagnosis, best.key()) {
        text += match replace_pods(search) {
            Some(_) => " (a pod keeps what admission gave it, so it is replaced)",
            None => " (a pod keeps what admission gave it, so then create it anew)",
        };
    }
    Repair { text, commands }
}

/// The command that deletes the subject's failing pods, if a controller then creates new ones.
fn replace_pods(search: &Search<'_>) -> Option<String> {
    let inquiry = search.diagnosis.inquiry;
    let pod = failing_pod(search.diagnosis)?;
    pod.facet.controller()?;
    let mut others = inquiry.pods_of(search.subject.as_ref()?);
    others.retain(|other| {
        other.uid != pod.uid
            && other.facet.field("status.phase") != Some("Succeeded")
            && !inquiry.is_ready(other)
    });
    others.truncate(WHY_REFERENCES_MAX);
    let names: Vec<String> = others.iter().map(|other| inquiry.name(&other.key)).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    Some(command("kubectl delete", &pod.key.namespace, &inquiry.name(&pod.key), &names))
}

/// The command that makes the pods use the repair, unless that happens by itself.
fn restart(search: &Search<'_>, repaired: &Candidate) -> Option<String> {
    let diagnosis = search.diagnosis;
    let subject = search.subject.as_ref()?;
    let inquiry = diagnosis.inquiry;
    let resource = &*subject.key.resource;
    let run = |program, object: &Object| {
        command(program, &object.key.namespace, &inquiry.name(&object.key), &[])
    };
    if shapes_pod(diagnosis, repaired.key()) {
        return replace_pods(search);
    }
    // A StatefulSet waits for its pod to be ready before it replaces it.
    if resource == StatefulSet::RESOURCE && *repaired.key() == subject.key {
        return failing_pod(diagnosis).map(|pod| run("kubectl delete", pod));
    }

    // A container that does not fail keeps its variables.
    let is_configuration =
        matches!(&*repaired.key().resource, ConfigMap::RESOURCE | Secret::RESOURCE)
            && diagnosis.related.get(repaired.key()) >= Some(&Relation::Used);
    let is_running = matches!(diagnosis.problem, None | Some(Problem::Probe));
    let can_restart =
        [Deployment::RESOURCE, StatefulSet::RESOURCE, DaemonSet::RESOURCE].contains(&resource);
    let has_read_it =
        || inquiry.pods_of(subject).iter().any(|pod| pod.created >= repaired.change.event.time);
    (is_configuration
        && is_running
        && can_restart
        && repaired.effect == Effect::Update
        && has_read_it())
    .then(|| run("kubectl rollout restart", subject))
}

fn without_suspect(search: &Search<'_>, reverted: Option<&WatchEvent>) -> Option<Repair> {
    let diagnosis = search.diagnosis;
    let problem = search.diagnosis.problem?;
    let advise = |text: &str, program, object: &Object| {
        let name = diagnosis.inquiry.name(&object.key);
        let commands = vec![command(program, &object.key.namespace, &name, &[])];
        Repair { text: text.into(), commands }
    };
    let subject = search.subject.as_ref();
    let replaced = failing_pod(diagnosis).filter(|pod| {
        pod.facet.controller().is_some()
            && subject.is_some_and(|it| &*it.key.resource != Job::RESOURCE)
    });

    if let Some(event) = reverted.filter(|event| shapes_pod(diagnosis, &event.object.key)) {
        let name = diagnosis.inquiry.name(&event.object.key);
        let text = format!("{name} has changed, but a pod keeps what admission gave it");
        return Some(match replace_pods(search) {
            Some(line) => Repair { text: format!("{text}. To replace it"), commands: vec![line] },
            None => {
                let text = format!("{text}. Delete the pod, and create it anew");
                advise(&text, "kubectl delete", failing_pod(diagnosis)?)
            }
        });
    }

    Some(match (replaced.zip(reverted), &diagnosis.advice) {
        (Some((pod, event)), _) if problem.is_of_container() => {
            let name = diagnosis.inquiry.name(&event.object.key);
            let revision = event.revision;
            let text = format!(
                "The change of {name} (revision {revision}) was taken back. To start the pod anew \
                 at once"
            );
            advise(&text, "kubectl delete", pod)
        }
        _ if diagnosis.missing.is_some() && diagnosis.advice.is_none() => {
            advise("Create the missing object, or correct its name here", "kubectl edit", subject?)
        }
        (_, Some(advice)) => advice.clone(),
        _ if matches!(problem, Problem::Scheduling | Problem::Creation | Problem::Image) => advise(
            "No change is known to have caused it. To adapt the object",
            "kubectl edit",
            subject?,
        ),
        _ => advise(
            "No change is known to have caused it. To see more",
            "kubectl describe",
            diagnosis.path.last()?,
        ),
    })
}
