//! The commands that take back a change, or that start pods anew.
use crate::limits::WHY_REFERENCES_MAX;
use crate::why::answer::Repair;
use crate::why::edit::Edit;
use crate::why::effect::Effect;
use crate::why::inquiry::Inquiry;
use crate::why::text::command;
use api::format::shell::Command;
use api::typed::apps_v1::{DaemonSet, Deployment, StatefulSet};
use api::typed::batch_v1::CronJob;
use api::typed::core_v1::{Node, Taint};
use model::object::Object;
use model::object::key::Key;
use reconciler::cluster_model::pods::phase;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The workloads that replace their pods when their template changes.
pub(super) const ROLLING: [&str; 3] =
    [Deployment::RESOURCE, StatefulSet::RESOURCE, DaemonSet::RESOURCE];

/// The repair for a deleted object. A restored Node would not admit its agent again.
pub(super) fn of_deletion(inquiry: Inquiry<'_>, key: &Key) -> Repair {
    if &*key.resource == Node::RESOURCE {
        let text = "The machine is shut out. To let it join again, give its agent a new token";
        return Repair { text: text.into(), commands: vec!["rutter token --role node".into()] };
    }
    let commands = vec![command("rutter restore", &key.namespace, &inquiry.name(key), &[])];
    Repair { text: "To bring it back".into(), commands }
}

pub(super) fn take_back(inquiry: Inquiry<'_>, edit: &Edit) -> String {
    let key = edit.key();
    let undo = |flags| command("rutter undo", &key.namespace, &edit.revision().to_string(), flags);
    match &edit.old {
        _ if edit.effect == Effect::Deletion => of_deletion(inquiry, key).commands.concat(),
        Some(old) if old.uid != edit.object().uid => {
            // The replaced object may have been written before the retained history begins.
            let moment = old.revision.max(inquiry.past.history.oldest());
            let restore = Command::new("rutter restore").namespace(&key.namespace);
            restore.word(inquiry.name(key)).flags(&["--at"]).word(moment).into()
        }
        _ if edit.is_overwritten(inquiry) => {
            remove_taints(edit).unwrap_or_else(|| undo(&["--force"]))
        }
        _ => undo(&[]),
    }
}

/// Makes running containers read their inputs again.
pub(super) fn restart(inquiry: Inquiry<'_>, pod: &Arc<Object>) -> Option<String> {
    let key = &inquiry.workload_of(pod).key;
    // A StatefulSet waits for its pod to be ready before it replaces it.
    let is_stuck = &*key.resource == StatefulSet::RESOURCE && !inquiry.is_ready(pod);
    if is_stuck || !ROLLING.contains(&&*key.resource) {
        return replace_pods(inquiry, pod);
    }
    Some(command("kubectl rollout restart", &key.namespace, &inquiry.name(key), &[]))
}

/// Deletes this pod and the unready ones of its workload, if a controller then creates new ones.
pub(super) fn replace_pods(inquiry: Inquiry<'_>, pod: &Arc<Object>) -> Option<String> {
    let workload = inquiry.workload_of(pod);
    let delete = Command::new("kubectl delete").namespace(&pod.key.namespace);
    if pod.facet.controller().is_none() || phase(pod).is_terminal() {
        return None;
    }
    if &*workload.key.resource == CronJob::RESOURCE {
        return Some(delete.word(inquiry.name(&inquiry.controller(pod)?.key)).into());
    }
    let mut others = inquiry.pods_of(&workload);
    others.retain(|other| {
        other.uid != pod.uid && !phase(other).is_terminal() && !inquiry.is_ready(other)
    });
    others.truncate(WHY_REFERENCES_MAX);
    let names = [pod].into_iter().chain(&others).map(|pod| inquiry.name(&pod.key));
    Some(names.fold(delete, Command::word).into())
}

/// A node's taints are one field, so an undo would also remove those of other people.
fn remove_taints(edit: &Edit) -> Option<String> {
    let [field] = &edit.fields[..] else { return None };
    if &*edit.key().resource != Node::RESOURCE || field.path.to_string() != "spec.taints" {
        return None;
    }
    let removals = |list: &Option<Value>| -> BTreeSet<String> {
        let taints = list.iter().filter_map(Value::as_array).flatten().map(Taint::new);
        taints.map(|taint| format!("{}:{}-", taint.key(), taint.effect().as_str())).collect()
    };
    let old = removals(&field.old);
    let new = removals(&field.new);
    let added: Vec<&str> = new.difference(&old).map(String::as_str).collect();
    if !old.is_subset(&new) || added.is_empty() {
        return None;
    }
    let taint = Command::new("kubectl taint node").word(&edit.key().name);
    Some(added.into_iter().fold(taint, Command::word).into())
}
