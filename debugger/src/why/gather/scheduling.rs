//! Explains why a pod runs on its node, or why it waits. Nothing is stored for this: the scheduler
//! makes its decision again, on the view that the bind had read or on the newest view.
use crate::describe::Author;
use crate::limits::{WHY_LOST_NODES_MAX, WHY_TRIAL_OBJECT_BYTES, WHY_VERSIONS_MAX};
use crate::why::answer::Scheduling;
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::finding::{Binder, ObjectState};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::Omission;
use crate::why::gather::rules;
use api::typed::core_v1::{Node, Pod};
use model::note::Note;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use reconciler::SCHEDULER_ACTOR;
use store::context::Context;
use store::history::query::{CommandHeader, Scope};
use store::view::View;

/// Replaces the name of a victim that the caller may not read.
const HIDDEN_VICTIM: &str = "a pod in another namespace";

pub(crate) fn of_waiting(log: LogReader<'_>, pod: &Object) -> Option<Scheduling> {
    if !may_read_nodes(log) {
        log.omit(Omission::Nodes);
        return None;
    }
    decide(log, log.past.present, &pod.key)
}

/// Returns a node that is not ready, if the waiting pod would fit it as it was before.
/// Also states how many nodes are lost.
pub(crate) fn fitting_lost_node(diagnosis: &mut Diagnosis<'_>) -> Option<Key> {
    let log = diagnosis.log;
    let pod = diagnosis.failing_pod()?.key.clone();
    let nodes = log.list(Node::RESOURCE, None);
    let mut lost: Vec<_> = nodes.filter(|node| !log.is_ready(node)).collect();
    lost.sort_by_key(|node| std::cmp::Reverse(node.revision));
    let node = lost.iter().take(WHY_LOST_NODES_MAX).find(|node| would_fit(log, &pod, node))?;

    diagnosis.state(&node.key, ObjectState::LostAmong(lost.len()));
    diagnosis.advice = rules::diagnose(log, node).advice;
    Some(node.key.clone())
}

fn would_fit(log: LogReader<'_>, pod: &Key, node: &Object) -> bool {
    let versions = log.versions(&node.key, log.revision, WHY_VERSIONS_MAX);
    let mut earlier = versions.filter_map(|change| change.event.before.clone());
    let Some(ready) = earlier.find(|version| log.is_ready(version)) else { return false };
    let mut view = store::state::substitute(log.past.present, &node.key, Some(ready));
    // A ready node would have ended the evicted pods, which the waiting ones replace.
    for evicted in log.pods_on(&node.key.name) {
        if evicted.facet.deleting.is_some() {
            view = store::state::substitute(&view, &evicted.key, None);
        }
    }
    decide(log, &view, pod).is_some_and(|result| result.placement.node.is_some())
}

/// Also states who has bound the pod.
pub(crate) fn of_bound(diagnosis: &mut Diagnosis<'_>, pod: &Object) -> Option<Scheduling> {
    let log = diagnosis.log;
    let key = &pod.key;
    let mut versions = log.versions(key, pod.revision, WHY_VERSIONS_MAX);
    let bind =
        versions.find(|change| change.event.before.as_deref().and_then(node_of).is_none())?;
    let author = Author::of(&bind.command);
    let revision = bind.event.revision;
    let profile = pod.facet.field("spec.schedulerName").unwrap_or_default();

    let rules = rules_version(&bind.command);
    let binder = match (rules, &bind.event.before) {
        (Some(_), _) => Binder::BuiltIn,
        (None, None) => Binder::Creator(author),
        (None, Some(_)) => Binder::Other(author),
    };
    diagnosis.state(key, ObjectState::BoundBy { binder, profile: profile.into(), revision });
    if rules? != u64::from(scheduler::RULES_VERSION) {
        log.omit(Omission::OtherScheduler);
    }
    if !may_read_nodes(log) {
        return None;
    }
    // The findings stand without the scores.
    let view = log.available(log.past.view_at(bind.command.read, &[Scope::default()]))?;
    decide(log, &view, key)
}

pub(crate) fn node_of(pod: &Object) -> Option<&str> {
    pod.facet.field("spec.nodeName").filter(|name| !name.is_empty())
}

/// A right to some nodes only is a right by name, which no empty name matches.
fn may_read_nodes(log: LogReader<'_>) -> bool {
    log.could_read(&Key::new(Node::RESOURCE, "", ""))
}

fn decide(log: LogReader<'_>, view: &View, pod: &Key) -> Option<Scheduling> {
    if !log.spend(view.count(Pod::RESOURCE, None) * WHY_TRIAL_OBJECT_BYTES) {
        return None;
    }
    let mut placement = scheduler::explain(Context::of(view), pod)?;
    for victim in &mut placement.victims {
        let found =
            victim.split_once('/').and_then(|(home, name)| view.get(Pod::RESOURCE, home, name));
        if !found.is_some_and(|pod| log.past.access.may_read(pod)) {
            *victim = HIDDEN_VICTIM.into();
        }
    }
    Some(Scheduling { revision: view.revision(), placement })
}

/// Returns the version of the rules if the built-in scheduler made the command. Older logs have no
/// version, which gives 0.
fn rules_version(command: &CommandHeader) -> Option<u64> {
    // A client's request has no cause.
    let built_in = &*command.actor == SCHEDULER_ACTOR && command.cause != Revision(0);
    built_in.then(|| match Note::parse(&command.note) {
        Note::Scheduling { rules, .. } => rules,
        _ => 0,
    })
}
