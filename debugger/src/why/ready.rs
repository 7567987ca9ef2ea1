//! Examines an object whose pods are all ready. A person who asks about it has a reason, and probes
//! miss many failures. So this reads the recorded facts, the output and the recent changes.
use crate::limits::{WHY_CONTAINERS_MAX, WHY_RECENT_CHANGE, WHY_STABLE_RUN, WHY_SURVIVED_RUN};
use crate::why::answer::Container;
use crate::why::candidate::{Candidate, Route};
use crate::why::case::Case;
use crate::why::episodes::Period;
use crate::why::output::{ContainerOutput, ReadyErrors};
use crate::why::problem::Problem;
use crate::why::runs::Reading;
use crate::why::text::{count, enumerate};
use crate::why::{edit, evidence, indirect, needs, rights, thresholds};
use api::kinds::core::pod::conditions::POD_READY;
use api::typed::core_v1::{Pod, Service};
use api::typed::networking_v1::Ingress;
use model::object::Object;
use model::revision::{Millis, Revision};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::history::query::Scope;

/// What is known about the output of the examined pod.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Hearing {
    NotRead,
    NoErrors,
    Errors,
}

struct ContainerErrors {
    pod: Arc<Object>,
    container: String,
    errors: ReadyErrors,
}

/// Reports a problem if facts or errors show one. Adds the recent changes in either case.
pub(super) fn examine(case: &mut Case<'_>) -> Hearing {
    let inquiry = case.inquiry;
    let mut began = thresholds::state(&mut case.diagnosis, &case.facts).map(|fact| fact.since);
    let pod = case.diagnosis.newest_pod();
    let (hearing, worst) = read_outputs(case);
    if let Some(worst) = worst {
        if worst.errors.are_failure {
            began = began.into_iter().chain([worst.errors.since]).min();
        }
        state_errors(case, worst);
    }
    if pod.is_none() {
        case.unseen
            .push("The workloads that use it. To see their problems, name no object.".into());
    }

    // The changes before the end of the last failure belong to that failure.
    let ended = case.episode.as_ref().and_then(|episode| episode.after.as_ref());
    let recent = inquiry.revision_at(inquiry.past.now - WHY_RECENT_CHANGE);
    let after = recent.max(ended.map(|state| state.revision).unwrap_or_default());
    let Some(began) = began else {
        case.candidates = recent_changes(case, pod.as_ref(), after);
        return hearing;
    };

    // The node's clock may be a little behind the log's.
    let onset = inquiry.revision_at(began + WHY_SURVIVED_RUN / 5);
    case.episode = Some(Period::since(inquiry, onset, began));
    let mut own = recent_changes(case, pod.as_ref(), after);
    own.retain(|candidate| candidate.edit.revision() <= onset);
    evidence::add(case, own);
    if let Some(pod) = &pod {
        let calls = needs::calls_of(inquiry, &Reading::at(pod, inquiry.revision));
        let after = after.max(inquiry.revision_at(began - WHY_STABLE_RUN));
        let others = indirect::candidates(case, pod, &calls, after);
        evidence::add(case, others);
    }
    hearing
}

/// Reads the containers of the newest pod, and of further ones up to a limit. Also returns the
/// worst errors.
fn read_outputs(case: &mut Case<'_>) -> (Hearing, Option<ContainerErrors>) {
    let inquiry = case.inquiry;
    let Some(newest) = case.diagnosis.newest_pod() else { return (Hearing::NotRead, None) };
    let mut pods = vec![newest.clone()];
    if case.diagnosis.path.first() != Some(&newest) {
        let others = inquiry.pods_of(&inquiry.workload_of(&newest)).into_iter();
        let others = others.filter(|pod| pod.uid != newest.uid && inquiry.is_ready(pod));
        pods.extend(others.take(WHY_CONTAINERS_MAX));
    }

    let mut read = BTreeSet::new();
    let mut found = Vec::new();
    for pod in &pods {
        let value = inquiry.decode(pod);
        let ready = ready_since(Pod::new(&value)).unwrap_or(pod.created);
        let containers = Pod::new(&value).spec().containers().iter();
        for container in containers.take(WHY_CONTAINERS_MAX.saturating_sub(case.containers.len())) {
            let container = container.name().to_owned();
            let wanted = Container {
                namespace: pod.key.namespace.to_string(),
                pod: pod.key.name.to_string(),
                name: container.clone(),
                previous: false,
            };
            let Some(text) = case.output_of(wanted) else { continue };
            let output = ContainerOutput::parse(&text);
            read.insert(inquiry.name(&pod.key));
            if let Some(errors) = output.errors_while_ready(ready, inquiry.past.now) {
                found.push(ContainerErrors { pod: pod.clone(), container, errors });
            } else if case.quoted_output.is_empty() {
                case.quoted_output = output.quote_new(ready);
            }
        }
    }

    case.unseen.push("Wrong or slow answers, and servers outside the cluster.".into());
    case.unseen.push(if inquiry.is_recording() {
        "Failed requests, the use of CPU and memory, and the certificates in Secrets.".into()
    } else {
        "Failed requests that do not pass Rutter's own ingress proxy.".into()
    });
    if read.is_empty() {
        let name = inquiry.name(&newest.key);
        case.unseen.push(format!("The output of {name}, which could not be read."));
        return (Hearing::NotRead, None);
    }
    case.unseen.push(format!("Any output but the last lines of {}.", enumerate(read)));
    match found.into_iter().max_by_key(|found| (found.errors.are_failure, found.errors.are_new)) {
        Some(worst) => (Hearing::Errors, Some(worst)),
        None => (Hearing::NoErrors, None),
    }
}

fn ready_since(pod: Pod<'_>) -> Option<Millis> {
    let mut conditions = pod.status().conditions().iter();
    conditions.find(|condition| condition.r#type() == POD_READY)?.last_transition_time().millis()
}

fn state_errors(case: &mut Case<'_>, found: ContainerErrors) {
    let ContainerErrors { pod, container, errors } = found;
    let text = format!(
        "is ready, but container {container} has printed {} in the last {}",
        count(errors.count, if errors.are_new { "new error" } else { "error" }),
        case.inquiry.since(errors.since),
    );
    if errors.are_failure && case.diagnosis.problem.is_none() {
        case.diagnosis.report(&pod.key, Problem::Errors, text);
        let advice = "To read the output";
        case.diagnosis.advise(advice, "kubectl logs", &pod.key, &["--all-containers"]);
    } else {
        case.diagnosis.state(&pod.key, text);
    }
    case.quoted_output = errors.complaint.quote();
    case.set_complaint(&pod, errors.complaint);
}

/// The changes after `after` that have reached the object, the last to arrive first.
fn recent_changes(case: &Case<'_>, pod: Option<&Arc<Object>>, after: Revision) -> Vec<Candidate> {
    let inquiry = case.inquiry;
    let services = case.diagnosis.related.keys().filter(|key| &*key.resource == Service::RESOURCE);
    let mut found = Vec::new();
    for service in services {
        found.extend(needs::redirections(inquiry, service, after));
        found.extend(indirect::new_backends(inquiry, service, after));
    }
    let examined = case.diagnosis.related.keys().chain(case.facts.iter().map(|fact| &fact.about));
    let ingresses = examined.filter(|key| &*key.resource == Ingress::RESOURCE);
    for edit in edit::in_effect(inquiry, ingresses.map(Scope::object), after) {
        if edit.old.is_some() && !edit.changes_only(|path| path.starts_with("metadata.labels")) {
            let route = Route::Dependency(edit.key().clone());
            found.push(Candidate::new(edit, route).because("It changes how requests arrive."));
        }
    }
    if let Some(pod) = pod {
        found.extend(rights::lost(inquiry, &needs::account_of(pod), after));
        found.extend(needs::newly_read(inquiry, pod, after, inquiry.revision));
    }
    found.retain(|candidate| !candidate.edit.is_repair());
    found.sort_by_key(|candidate| std::cmp::Reverse(candidate.arrived));
    found
}
