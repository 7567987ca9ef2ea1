//! Explains the state of an object, and names the command that repairs it.
//!
//! `rules` examines the state. `chain` follows the decisions that led to it back to a person.
//! `suspects` finds the changes that may have caused it, and `trial` tests them on a copy of the
//! cluster. `repair` chooses the command.
pub mod answer;
mod chain;
mod diagnosis;
mod effect;
mod finalizers;
mod harmless;
mod inquiry;
mod last_good;
mod overview;
mod problem;
mod relation;
mod repair;
mod rules;
mod scheduling;
mod suspects;
mod text;
mod trial;

use crate::limits::{WHY_SUMMARY_BYTES_MAX, WHY_SUSPECTS_MAX, WHY_VERSIONS_MAX};
use crate::past::Past;
use crate::{operation, reference};
use answer::{Cause, Certainty, Explanation, Finding, LastGood, Question, Repair, Suspect};
use api::status::Status;
use api::typed::core_v1::{Namespace, Node, Pod, Service};
use diagnosis::Diagnosis;
use effect::{Effect, summarize};
use inquiry::{Account, Inquiry, WORKLOADS};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use problem::Problem;
use std::sync::Arc;
use store::history::query::RecordedChange;
use suspects::Search;
use text::{command, shorten};

type Chain = Vec<(RecordedChange, Certainty)>;

/// Finds the cause of an object's state or of a change.
///
/// # Errors
/// 400 for an invalid question. 404 if the object or the revision never existed, or the caller may
/// not read it.
pub fn explain(
    past: Past<'_>,
    namespace: &str,
    question: &Question,
) -> Result<Explanation, Status> {
    let account = Account::default();
    let inquiry = Inquiry { past, account: &account };
    let output = question.output.as_deref().unwrap_or_default();
    let mut explanation = match (&question.object, question.revision) {
        (Some(_), Some(_)) => {
            return Err(Status::bad_request("both an object and a revision are given; give one"));
        }
        (Some(text), None) => of_object(inquiry, &reference::find(past, namespace, text)?, output),
        (None, Some(revision)) => of_revision(inquiry, revision)?,
        (None, None) if question.all_namespaces => {
            let reads_pods = inquiry.could_read(&Key::new(Pod::RESOURCE, "", ""));
            if !reads_pods || !inquiry.could_read(&Key::new(Node::RESOURCE, "", "")) {
                inquiry.omit("Your view is limited: only objects that you may read were examined.");
            }
            of_all(inquiry, None, output)
        }
        (None, None) => {
            let key = Key::new(Namespace::RESOURCE, "", namespace);
            match reference::last_version(past, &key)? {
                Some(object) => of_object(inquiry, &object, output),
                None if inquiry.is_missing(&key) => return Err(reference::not_found(past, &key)),
                None => of_all(inquiry, Some(namespace), output),
            }
        }
    };

    if inquiry.is_exhausted() {
        inquiry.omit("There is too much to read, so this answer may be incomplete.");
    }
    explanation.omissions = account.omissions.into_inner().into_iter().collect();
    Ok(explanation)
}

fn of_revision(inquiry: Inquiry<'_>, revision: Revision) -> Result<Explanation, Status> {
    let chain = chain::follow(inquiry, operation::change_at(inquiry.past, revision)?);
    let repair = root(&chain).map(|root| take_back_root(inquiry, root));
    Ok(Explanation { healthy: true, causes: causes(inquiry, &chain), repair, ..Default::default() })
}

fn of_object(inquiry: Inquiry<'_>, object: &Arc<Object>, output: &str) -> Explanation {
    let key = &object.key;
    if inquiry.get(key).is_none() {
        of_deleted(inquiry, object)
    } else if &*key.resource == Namespace::RESOURCE && object.facet.deleting.is_none() {
        of_all(inquiry, Some(&key.name), output)
    } else {
        of_diagnosis(rules::diagnose(inquiry, object), None, output)
    }
}

/// Explains the first unhealthy object, and lists the others.
fn of_all(inquiry: Inquiry<'_>, namespace: Option<&str>, output: &str) -> Explanation {
    let mut unhealthy = overview::unhealthy(inquiry, namespace).into_iter();
    let Some(first) = unhealthy.next() else {
        return of_diagnosis(Diagnosis::new(inquiry), namespace, output);
    };
    let summary = |other: Diagnosis<'_>| {
        let first = other.findings.first()?;
        let last = other.findings.last()?;
        Some(Finding { text: shorten(&last.text, WHY_SUMMARY_BYTES_MAX), ..first.clone() })
    };
    Explanation {
        others: unhealthy.filter_map(summary).collect(),
        ..of_diagnosis(first, None, output)
    }
}

fn of_deleted(inquiry: Inquiry<'_>, object: &Arc<Object>) -> Explanation {
    let key = &object.key;
    let mut diagnosis = Diagnosis::new(inquiry);
    diagnosis.state(key, "no longer exists");
    rules::add_last_state(&mut diagnosis, object);
    let deletion = chain::deletion(inquiry, key, object.revision);
    let mut chain = deletion.map(|change| chain::follow(inquiry, change)).unwrap_or_default();

    let owner = inquiry.top_owner(object);
    let repair = if owner.uid == object.uid {
        let root = root(&chain).filter(|root| Effect::of(&root.event) != Effect::Creation);
        root.map_or_else(|| bring_back(inquiry, key), |root| take_back_root(inquiry, root))
    } else {
        examine_owner(inquiry, &owner.key)
    };
    if diagnosis.problem == Some(Problem::Eviction) {
        chain::extend_to_person(inquiry, &mut chain, object);
    }
    let findings = diagnosis.findings;
    let causes = causes(inquiry, &chain);
    Explanation { findings, causes, repair: Some(repair), ..Explanation::default() }
}

/// `namespace` matters only if no object was examined.
fn of_diagnosis(
    mut diagnosis: Diagnosis<'_>,
    namespace: Option<&str>,
    output: &str,
) -> Explanation {
    let inquiry = diagnosis.inquiry;
    finalizers::trace(&mut diagnosis);
    diagnosis.quote(output);
    let chain = first_cause(&diagnosis).map(|first| chain::follow(inquiry, first));
    let mut chain = chain.unwrap_or_default();

    let pod = diagnosis.path.iter().rfind(|object| &*object.key.resource == Pod::RESOURCE).cloned();
    let is_asked = |pod: &Object| diagnosis.path.first().is_some_and(|first| first.uid == pod.uid);
    let is_silent = diagnosis.evidence.trim().is_empty();
    let mut scheduling = match (&pod, diagnosis.problem) {
        (Some(pod), Some(Problem::Scheduling)) => scheduling::of_waiting(inquiry, pod),
        (Some(pod), None) if is_asked(pod) => scheduling::of_bound(&mut diagnosis, pod),
        // Its node has reported no error, so the choice of the node is all that is known.
        (Some(pod), Some(Problem::Start)) if is_asked(pod) && is_silent => {
            scheduling::of_bound(&mut diagnosis, pod)
        }
        _ => None,
    };

    let search = search(&diagnosis, namespace, root(&chain).cloned());
    let suspects = search.run();
    if matches!(diagnosis.problem, Some(Problem::Eviction | Problem::Storage))
        && let Some(object) = pod.as_ref().or(diagnosis.path.first())
    {
        chain::extend_to_person(inquiry, &mut chain, object);
    }
    // The scheduler proposes to label any node, but the confirmed suspect names the right one.
    if let Some(scheduling) = &mut scheduling
        && suspects.ranked.first().is_some_and(|best| best.is_confirmed)
    {
        scheduling.placement.remedies.retain(|remedy| !remedy.starts_with("label "));
    }
    let last_good = search.cutoff().and(search.last_good.as_ref()).map(|event| LastGood {
        pod: event.object.key.name.to_string(),
        revision: event.revision,
        time: event.time,
    });
    let shown = suspects.ranked.iter().take(WHY_SUSPECTS_MAX).map(|candidate| Suspect {
        change: effect::summarize_suspect(inquiry, &candidate.change, candidate.old.as_ref()),
        confirmed: candidate.is_confirmed,
        command: repair::take_back(inquiry, candidate),
    });
    Explanation {
        healthy: diagnosis.problem.is_none(),
        scheduling,
        causes: causes(inquiry, &chain),
        last_good,
        suspects: shown.collect(),
        repair: repair::choose(&search, &suspects),
        container: diagnosis.container.clone(),
        findings: diagnosis.findings.clone(),
        ..Explanation::default()
    }
}

fn search<'a>(
    diagnosis: &'a Diagnosis<'a>,
    namespace: Option<&'a str>,
    root: Option<RecordedChange>,
) -> Search<'a> {
    let inquiry = diagnosis.inquiry;
    let path = &diagnosis.path;
    let is_application = |object: &&Arc<Object>| {
        let resource = &*object.key.resource;
        matches!(resource, Pod::RESOURCE | Service::RESOURCE) || WORKLOADS.contains(&resource)
    };
    let subject = path.iter().rfind(is_application).or(path.first());
    let subject = subject.map(|object| inquiry.top_owner(object));
    let failing = relation::failing_pod(diagnosis);
    let has_pods = |subject: &&Arc<Object>| {
        diagnosis.problem.is_some()
            && (failing.is_some() || WORKLOADS.contains(&&*subject.key.resource))
    };
    let last_good = subject.as_ref().filter(has_pods);
    let last_good = last_good.and_then(|workload| last_good::find(inquiry, workload, failing));

    let homes = path.iter().map(|object| &*object.key.namespace).filter(|name| !name.is_empty());
    let namespaces =
        if path.is_empty() { namespace.map(|name| vec![name]) } else { Some(homes.collect()) };
    let creation = failing.and_then(|pod| chain::creation(inquiry, pod));
    let pod_creation = creation.map(|change| change.event.revision);
    Search { diagnosis, namespaces, subject, last_good, pod_creation, root }
}

/// The change that has brought the last examined object into its state, if one change has.
fn first_cause(diagnosis: &Diagnosis<'_>) -> Option<RecordedChange> {
    let inquiry = diagnosis.inquiry;
    let last = diagnosis.path.last()?;
    let newest = inquiry.past.present.revision();
    if let Some(deletion) =
        diagnosis.missing.as_ref().and_then(|key| chain::deletion(inquiry, key, newest))
    {
        return Some(deletion);
    }
    if let Some(terminating) = diagnosis.path.iter().find(|object| object.facet.deleting.is_some())
    {
        return chain::deletion(inquiry, &terminating.key, newest);
    }

    let mut versions = inquiry.versions(&last.key, newest, WHY_VERSIONS_MAX);
    let differs = |change: &RecordedChange, path: &[&str]| {
        let old = change.event.before.as_ref().map(|before| before.value_at(path));
        old != Some(change.event.object.value_at(path))
    };
    match diagnosis.problem {
        Some(Problem::Eviction) => versions.find(|it| differs(it, &Pod::FIELD.status().phase())),
        Some(Problem::Node) => None,
        _ => {
            let pod = diagnosis.path.iter().rfind(|object| &*object.key.resource == Pod::RESOURCE);
            match pod {
                Some(pod) => chain::creation(inquiry, pod),
                None if last.facet.controller().is_some() => {
                    versions.find(|change| Effect::of(&change.event) != Effect::Status)
                }
                None => None,
            }
        }
    }
}

/// The client's change with which a chain ends.
fn root(chain: &Chain) -> Option<&RecordedChange> {
    chain.last().map(|(change, _)| change).filter(|change| change.command.is_of_client())
}

fn causes(inquiry: Inquiry<'_>, chain: &Chain) -> Vec<Cause> {
    let cause = |(change, certainty): &(RecordedChange, Certainty)| {
        let mut summary = summarize(inquiry, change);
        // The findings have the state of a pod in words.
        if &*change.event.object.key.resource == Pod::RESOURCE
            && Effect::of(&change.event) == Effect::Status
        {
            summary.fields.clear();
        }
        Cause { change: summary, certainty: *certainty }
    };
    chain.iter().map(cause).collect()
}

fn take_back_root(inquiry: Inquiry<'_>, root: &RecordedChange) -> Repair {
    let key = &root.event.object.key;
    let revision = root.event.revision.to_string();
    if Effect::of(&root.event) == Effect::Deletion {
        let owner = inquiry.top_owner(&root.event.object);
        if owner.uid != root.event.object.uid {
            return examine_owner(inquiry, &owner.key);
        }
        return bring_back(inquiry, key);
    }
    let commands = vec![command("rutter undo", &key.namespace, &revision, &[])];
    Repair { text: "To take it back".into(), commands }
}

fn examine_owner(inquiry: Inquiry<'_>, owner: &Key) -> Repair {
    let commands = vec![command("rutter why", &owner.namespace, &inquiry.name(owner), &[])];
    Repair { text: "Its owner replaces it if needed. To examine the owner".into(), commands }
}

fn bring_back(inquiry: Inquiry<'_>, key: &Key) -> Repair {
    let text = match inquiry.get(key) {
        Some(present) if present.facet.deleting.is_some() => {
            "It can be restored when this deletion has finished. To see what delays that"
        }
        Some(_) => "It exists again. To examine it",
        None => return repair::of_deletion(inquiry, key),
    };
    let commands = vec![command("rutter why", &key.namespace, &inquiry.name(key), &[])];
    Repair { text: text.into(), commands }
}

#[cfg(test)]
mod tests;
