//! Explains the state of an object, and names the command that repairs it.
//!
//! `rules` examines a state, and `episodes` finds out since when it is so. `search` looks for the
//! cause: `failure` compares the inputs of a container's runs, `needs` has what a pod calls, and
//! `decided` tries changes on a copy of the cluster. `source` leads on from a program's write.
//! `chain` follows the controllers' decisions back to a person.
pub mod answer;
mod blame;
mod calls;
mod case;
mod chain;
mod commands;
mod decided;
mod diagnosis;
mod edit;
mod effect;
mod episodes;
mod evidence;
mod failure;
mod finalizers;
mod indirect;
mod inputs;
mod inquiry;
mod needs;
pub(crate) mod outlook;
mod overview;
mod problem;
mod repair;
mod report;
mod rights;
mod rules;
mod runs;
mod scheduling;
mod search;
mod source;
mod text;
mod trial;

use crate::limits::{
    WHY_EVIDENCE_BYTES_MAX, WHY_REFERENCES_MAX, WHY_SUMMARY_BYTES_MAX, WHY_VERSIONS_MAX,
};
use crate::past::Past;
use crate::{moment, operation, reference};
use answer::{Cause, Certainty, Explanation, Finding, Question, Repair, Verdict};
use api::selector::LabelSelector;
use api::status::Status;
use api::typed::core_v1::{Namespace, Node, PersistentVolumeClaim, Pod, Service};
use api::typed::networking_v1::Ingress;
use diagnosis::Diagnosis;
use effect::{Effect, summarize};
use inquiry::{Account, Inquiry, WORKLOADS};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use problem::Problem;
use rules::Check;
use std::sync::Arc;
use store::history::query::{RecordedChange, Scope};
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
    let mut explanation = explain_moment(past, namespace, question)?;
    if let Some(recording) = past.present.recording() {
        explanation.omissions.extend(recording.warnings(None));
        for command in explanation.commands_mut() {
            if command.starts_with("rutter undo") || command.starts_with("rutter restore") {
                *command += " --print";
            }
        }
    }
    Ok(explanation)
}

fn explain_moment(
    past: Past<'_>,
    namespace: &str,
    question: &Question,
) -> Result<Explanation, Status> {
    let Some(at) = &question.at else { return explain_present(past, namespace, question) };
    let revision = moment::resolve(past, namespace, at)?;
    let present = &past.view_at(revision, &[Scope::default()])?;
    // The state lasted until the next revision.
    let now = moment::time_of(past, Revision(revision.0 + 1))?.unwrap_or(past.now);
    let then = explain_present(Past { present, now, ..past }, namespace, question)?;
    Ok(Explanation { repair: None, container: None, ..then })
}

fn explain_present(
    past: Past<'_>,
    namespace: &str,
    question: &Question,
) -> Result<Explanation, Status> {
    let account = Account::default();
    let inquiry = Inquiry::new(past, &account);
    let output = question.output.as_deref().unwrap_or_default();
    let output = &evidence::errors(text::prefix(output, WHY_EVIDENCE_BYTES_MAX));
    let selector = LabelSelector::parse(question.selector.as_deref().unwrap_or_default());
    let selector =
        &selector.map_err(|error| Status::bad_request(format!("invalid selector: {error}")))?;
    let mut explanation = match (&question.object, question.revision) {
        (Some(_), Some(_)) => {
            return Err(Status::bad_request("both an object and a revision are given; give one"));
        }
        (Some(text), None) => {
            of_object(inquiry, &find(inquiry, namespace, text)?, selector, output)
        }
        (None, Some(revision)) => of_revision(inquiry, revision)?,
        (None, None) if question.all_namespaces => {
            let reads_pods = inquiry.could_read(&Key::new(Pod::RESOURCE, "", ""));
            if !reads_pods || !inquiry.could_read(&Key::new(Node::RESOURCE, "", "")) {
                inquiry.omit("Your view is limited: only objects that you may read were examined.");
            }
            of_all(inquiry, None, selector, output)
        }
        (None, None) => {
            let key = Key::new(Namespace::RESOURCE, "", namespace);
            match reference::last_version(past, &key)? {
                Some(object) => of_object(inquiry, &object, selector, output),
                None if inquiry.is_missing(&key) => return Err(reference::not_found(past, &key)),
                None => of_all(inquiry, Some(namespace), selector, output),
            }
        }
    };

    if inquiry.is_exhausted() {
        inquiry.omit("There is too much to read, so this answer may be incomplete.");
    }
    explanation.omissions = account.omissions.into_inner().into_iter().collect();
    Ok(explanation)
}

/// A name without a kind is that of a workload, or else of another usual kind.
fn find(inquiry: Inquiry<'_>, namespace: &str, text: &str) -> Result<Arc<Object>, Status> {
    if text.contains('/') {
        return reference::find(inquiry.past, namespace, text);
    }
    let others =
        [Pod::RESOURCE, Service::RESOURCE, Ingress::RESOURCE, PersistentVolumeClaim::RESOURCE];
    let keys = WORKLOADS.iter().chain(&others).map(|resource| Key::new(resource, namespace, text));
    let mut keys = keys.chain([Key::new(Node::RESOURCE, "", text)]);
    let present = keys.clone().find_map(|key| inquiry.get(&key));
    let found = present.or_else(|| {
        keys.find_map(|key| inquiry.available(reference::last_version(inquiry.past, &key))?)
    });
    found.map_or_else(|| reference::find(inquiry.past, namespace, &format!("pod/{text}")), Ok)
}

fn healthy() -> Explanation {
    Explanation { healthy: true, verdict: Verdict::Healthy, ..Explanation::default() }
}

fn of_revision(inquiry: Inquiry<'_>, revision: Revision) -> Result<Explanation, Status> {
    let chain = chain::follow(inquiry, operation::change_at(inquiry.past, revision)?);
    let repair = root(&chain).map(|root| take_back_root(inquiry, root));
    Ok(Explanation { causes: causes(inquiry, &chain), repair, ..healthy() })
}

fn of_object(
    inquiry: Inquiry<'_>,
    object: &Arc<Object>,
    selector: &LabelSelector,
    output: &str,
) -> Explanation {
    let key = &object.key;
    if inquiry.get(key).is_none() {
        of_deleted(inquiry, object)
    } else if &*key.resource == Namespace::RESOURCE && object.facet.deleting.is_none() {
        of_all(inquiry, Some(&key.name), selector, output)
    } else {
        of_diagnosis(rules::diagnose(inquiry, object), output)
    }
}

/// Explains the first unhealthy object, and lists the others.
fn of_all(
    inquiry: Inquiry<'_>,
    namespace: Option<&str>,
    selector: &LabelSelector,
    output: &str,
) -> Explanation {
    let mut unhealthy = overview::unhealthy(inquiry, namespace, selector).into_iter();
    let Some(first) = unhealthy.next() else {
        // Ready pods may have lost a connection.
        let is_workload = |key: &Key| WORKLOADS.contains(&&*key.resource);
        let workloads = overview::applications(inquiry, namespace, is_workload)
            .filter(|it| selector.matches(&it.facet));
        let is_broken =
            |check: &Check| check.diagnose(inquiry).is_some_and(|it| it.problem.is_some());
        let lacking = workloads.take(WHY_REFERENCES_MAX).filter(|workload| {
            inquiry
                .pods_of(workload)
                .first()
                .is_some_and(|pod| needs::certain_checks(inquiry, pod).iter().any(is_broken))
        });
        let mut answers = lacking.map(|it| of_diagnosis(rules::diagnose(inquiry, it), output));
        return answers.find(|answer| !answer.healthy).unwrap_or_else(healthy);
    };
    let answer = of_diagnosis(first, output);
    let summary = |other: Diagnosis<'_>| {
        let first = other.findings.first()?;
        let last = other.findings.last().filter(|last| !answer.findings.contains(last))?;
        Some(Finding { text: shorten(&last.text, WHY_SUMMARY_BYTES_MAX), ..first.clone() })
    };
    Explanation { others: unhealthy.filter_map(summary).collect(), ..answer }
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
    let episode = causes.first().map(|Cause { change, .. }| answer::Episode {
        since: answer::Moment { revision: change.revision, time: change.time },
        until: None,
        example: change.revision,
        count: 1,
        ended_by: None,
        text: format!(
            "Deleted since revision {} ({} ago).",
            change.revision,
            inquiry.since(change.time)
        ),
    });
    let verdict = if episode.is_some() { Verdict::Confirmed } else { Verdict::Unknown };
    Explanation {
        verdict,
        episode,
        findings,
        causes,
        repair: Some(repair),
        ..Explanation::default()
    }
}

fn of_diagnosis(mut diagnosis: Diagnosis<'_>, errors: &str) -> Explanation {
    let inquiry = diagnosis.inquiry;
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

    if matches!(diagnosis.problem, Some(Problem::Eviction | Problem::Storage))
        && let Some(object) = pod.as_ref().or(diagnosis.path.first())
    {
        chain::extend_to_person(inquiry, &mut chain, object);
    }

    let check = Check::Object(diagnosis.path[0].key.clone());
    let answer = report::of(search::investigate(check, diagnosis, errors, &[]));
    // The scheduler proposes to label any node, but the confirmed suspect names the right one.
    if let Some(scheduling) = &mut scheduling
        && answer.verdict == Verdict::Confirmed
    {
        scheduling.placement.remedies.retain(|remedy| !remedy.starts_with("label "));
    }
    Explanation { scheduling, causes: causes(inquiry, &chain), ..answer }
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
        None => return commands::of_deletion(inquiry, key),
    };
    let commands = vec![command("rutter why", &key.namespace, &inquiry.name(key), &[])];
    Repair { text: text.into(), commands }
}

#[cfg(test)]
mod tests;
