//! Finds the problems of a namespace or of the cluster, and groups those with one cause.
use crate::limits::{WHY_OTHERS_MAX, WHY_OVERVIEW_BYTES_MAX};
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::finding::{ObjectFinding, ObjectState};
use crate::why::gather::log_reader::{LogReader, WORKLOADS};
use crate::why::gather::notes::Omission;
use crate::why::gather::output::ErrorLines;
use crate::why::gather::problem::Problem;
use crate::why::gather::{fights, needs, progress, rules, thresholds};
use api::selector::LabelSelector;
use api::typed::core_v1::{Namespace, Node, PersistentVolumeClaim, Pod, Service};
use api::typed::networking_v1::Ingress;
use model::object::Object;
use model::object::key::Key;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The objects whose problems have one cause.
pub(crate) struct ProblemGroup {
    pub(crate) urgency: Urgency,
    /// The first of them, and its problem.
    pub(crate) object: Arc<Object>,
    pub(crate) symptom: Option<ObjectFinding>,
    /// The number of the others.
    pub(crate) similar: usize,
}

/// An earlier variant is explained first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Lost nodes often cause the other problems.
    LostNode,
    Failing,
    /// A workload is stopped although a Service leads to it, or a single pod was evicted.
    PerhapsWanted,
    UnderWay,
    /// A cordon, a stopped workload that nothing leads to, or a threshold that does no harm yet.
    Remark,
}

/// What the problems of one group have in common, as far as the present state shows it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum CommonCause {
    /// The problem itself, as for the pods of lost nodes.
    Alike,
    /// The message of the scheduler, a node or an admission rule.
    Message(String),
    /// A missing object, a broken dependency, or else the failing object itself.
    Object(Key),
}

/// Returns the most urgent groups first, and of equal ones the largest.
pub(crate) fn problems(
    log: LogReader<'_>,
    namespace: Option<&str>,
    selector: &LabelSelector,
) -> Vec<ProblemGroup> {
    let mut objects = starting_points(log, namespace);
    objects.retain(|object| selector.matches(&object.facet));
    let bytes_max = log.spent() + WHY_OVERVIEW_BYTES_MAX;

    let mut explained = BTreeSet::new();
    let mut positions = BTreeMap::new();
    let mut groups: Vec<ProblemGroup> = Vec::new();
    for (done, object) in objects.iter().enumerate() {
        if log.spent() > bytes_max {
            log.omit(Omission::Objects(objects.len() - done));
            break;
        }
        if explained.contains(&object.key) {
            continue;
        }
        let mut diagnosis = rules::diagnose(log, object);
        let Some((urgency, subject)) = classify(&mut diagnosis) else { continue };
        // Two Services may lead to the same failing workload.
        if !explained.insert(subject.clone()) {
            continue;
        }
        explained.extend(diagnosis.path.iter().map(|object| object.key.clone()));

        let cause = (urgency, diagnosis.problem, common_cause(&diagnosis, urgency, subject));
        let position = *positions.entry(cause).or_insert(groups.len());
        if let Some(group) = groups.get_mut(position) {
            group.similar += 1;
        } else {
            let symptom = summary(&diagnosis);
            groups.push(ProblemGroup { urgency, object: Arc::clone(object), symptom, similar: 0 });
        }
    }

    for (key, fight) in fights::all(log, namespace) {
        let object = log.get(&key).filter(|object| selector.matches(&object.facet));
        if let Some(object) = object.filter(|_| !explained.contains(&key)) {
            let symptom = Some(ObjectFinding { key, state: ObjectState::Fought(fight) });
            groups.push(ProblemGroup { urgency: Urgency::Failing, object, symptom, similar: 0 });
        }
    }

    groups.sort_by_key(|group| (group.urgency, Reverse(group.similar)));
    if groups.len() > WHY_OTHERS_MAX {
        log.omit(Omission::Problems(groups.len() - WHY_OTHERS_MAX));
        groups.truncate(WHY_OTHERS_MAX);
    }
    groups
}

fn starting_points<'a>(log: LogReader<'a>, namespace: Option<&str>) -> Vec<&'a Arc<Object>> {
    let mut objects: Vec<_> = log.list(Node::RESOURCE, namespace).collect();
    objects.extend(applications(log, namespace, |_| true));
    objects.extend(log.list(Namespace::RESOURCE, namespace));
    if namespace.is_some() {
        let resources = log.past.present.resources();
        let all = resources.flat_map(|resource| log.list(resource, namespace));
        objects.extend(
            all.filter(|object| object.facet.deleting.is_some() && object.facet.finalizers),
        );
    }
    objects
}

/// Also returns the object that has the problem. Returns `None` if there is nothing to report.
fn classify(diagnosis: &mut Diagnosis<'_>) -> Option<(Urgency, Key)> {
    let Some(problem) = diagnosis.problem else {
        let facts = thresholds::around(diagnosis);
        if let Some(failure) = thresholds::state(diagnosis, &facts) {
            return Some((Urgency::Failing, failure.about.clone()));
        }
        diagnosis.symptom = diagnosis.findings.last().cloned();
        return Some((Urgency::Remark, facts.last()?.about.clone()));
    };
    let is_alone = diagnosis.path.len() == 1;
    let urgency = match problem {
        Problem::Node if is_alone => Urgency::LostNode,
        Problem::Stopped | Problem::Cordon if is_alone => Urgency::Remark,
        Problem::Stopped | Problem::Cordon | Problem::Eviction => Urgency::PerhapsWanted,
        _ if progress::is_under_way(diagnosis, &ErrorLines::default()) => Urgency::UnderWay,
        _ => Urgency::Failing,
    };
    Some((urgency, diagnosis.failing_pod().or(diagnosis.path.last())?.key.clone()))
}

fn common_cause(diagnosis: &Diagnosis<'_>, urgency: Urgency, subject: Key) -> CommonCause {
    let message = diagnosis.evidence.lines().next().unwrap_or_default();
    if let Some(missing) = &diagnosis.missing {
        return CommonCause::Object(missing.clone());
    }
    match diagnosis.problem {
        _ if urgency == Urgency::UnderWay => CommonCause::Alike,
        Some(Problem::Stopped | Problem::Cordon) if urgency == Urgency::Remark => {
            CommonCause::Alike
        }
        Some(Problem::Node | Problem::Scheduling) => {
            // The counts in a message are those of the moment at which it was written.
            CommonCause::Message(message.replace(|letter: char| letter.is_ascii_digit(), ""))
        }
        Some(Problem::Image | Problem::Creation | Problem::Admission) if !message.is_empty() => {
            // A refusal begins with the name of its pod.
            let rule = message.split_once(" is forbidden: ").map_or(message, |(_, rule)| rule);
            CommonCause::Message(rule.into())
        }
        Some(Problem::Crash | Problem::Probe) => {
            CommonCause::Object(broken_dependency(diagnosis).unwrap_or(subject))
        }
        _ => CommonCause::Object(subject),
    }
}

fn broken_dependency(diagnosis: &Diagnosis<'_>) -> Option<Key> {
    needs::first_broken(diagnosis.log, diagnosis.failing_pod()?)?.service().cloned()
}

fn summary(diagnosis: &Diagnosis<'_>) -> Option<ObjectFinding> {
    match diagnosis.failing_pod() {
        Some(pod) if diagnosis.problem == Some(Problem::Node) => {
            Some(ObjectFinding { key: pod.key.clone(), state: ObjectState::OnLostNode(None) })
        }
        _ => diagnosis.symptom.clone(),
    }
}

/// The objects with which an examination begins. The rule of a workload descends to its objects.
pub(crate) fn applications<'a>(
    log: LogReader<'a>,
    namespace: Option<&str>,
    is_wanted: impl Fn(&Key) -> bool,
) -> impl Iterator<Item = &'a Arc<Object>> {
    let resources = [Ingress::RESOURCE, Service::RESOURCE].into_iter().chain(WORKLOADS);
    let resources = resources.chain([Pod::RESOURCE, PersistentVolumeClaim::RESOURCE]);
    let objects = resources.flat_map(move |resource| log.list(resource, namespace));
    // Each kind of workload comes before those that it owns, so most pods need not be decoded.
    let mut workloads = BTreeSet::new();
    objects.filter(move |object| {
        if WORKLOADS.contains(&&*object.key.resource) {
            workloads.insert(object.uid.0);
        }
        let is_owned =
            object.facet.controller().is_some_and(|owner| workloads.contains(&owner.uid));
        !is_owned && is_wanted(&object.key) && log.workload_of(object).uid == object.uid
    })
}
