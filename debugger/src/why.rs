//! Explains the state of an object, and names the command that repairs it.
//!
//! `rules` examines a state, and `episodes` finds out since when it is so. `search` gathers the
//! candidates for its cause, `evidence` weighs them, and `verdict` says how sure that is. `chain`
//! follows the controllers' decisions back to a person. docs/internals/why.md explains the design.
//!
//! Two things must stay true. Only a proof leads to `Confirmed`, never the lack of other
//! candidates. And an answer has only what its caller may read, which `Inquiry` ensures.
mod addresses;
pub mod answer;
mod blame;
mod calls;
mod candidate;
mod case;
mod chain;
mod commands;
mod comparison;
mod concealment;
mod decided;
mod diagnosis;
mod edit;
mod effect;
mod episodes;
mod evidence;
mod facts;
mod failure;
mod finalizers;
mod headline;
mod indirect;
mod inputs;
mod inquiry;
mod needs;
pub(crate) mod outlook;
mod output;
mod overview;
mod problem;
mod progress;
mod ready;
mod repair;
mod report;
mod rights;
mod rules;
mod runs;
mod scheduling;
mod search;
mod source;
mod text;
mod thresholds;
mod trial;
mod unit;
mod verdict;

use crate::limits::WHY_VERSIONS_MAX;
use crate::past::Past;
use crate::{advice, moment, operation, reference};
use answer::{Cause, Certainty, Explanation, Question, Repair, Verdict};
use api::event_recorder::limit_event_keys;
use api::selector::LabelSelector;
use api::status::Status;
use api::typed::core_v1::{Event, Namespace, Node, PersistentVolumeClaim, Pod, Service};
use api::typed::networking_v1::Ingress;
use case::Case;
use diagnosis::Diagnosis;
use effect::{Effect, summarize};
use inquiry::{Account, Inquiry, WORKLOADS};
use model::object::Object;
use model::object::key::Key;
use model::recording::Recording;
use model::revision::Revision;
use overview::Urgency;
use problem::Problem;
use rules::Check;
use std::sync::Arc;
use store::history::query::{RecordedChange, Scope};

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
        let oldest = past.history.oldest();
        if !explanation.healthy && oldest > Revision(1) {
            explanation.omissions.push(format!(
                "No change before revision {oldest} was examined, because this log begins there. \
                 If it is an export, make one with an earlier --since."
            ));
        }
        fit_to_recording(&mut explanation, &recording, question.dir.as_deref());
    }
    Ok(explanation)
}

/// Makes all commands of an answer name the recorded cluster, and adds what the recording lacks.
fn fit_to_recording(answer: &mut Explanation, recording: &Recording, dir: Option<&str>) {
    let mut commands = Vec::new();
    for step in answer.repair.iter_mut().chain(&mut answer.alternatives) {
        commands.extend(&mut step.commands);
        commands.extend(step.requests.iter_mut().map(|request| &mut request.command));
    }
    for suspect in &mut answer.suspects {
        commands.push(&mut suspect.command);
        commands.extend(suspect.request.iter_mut().map(|request| &mut request.command));
    }
    let mut names_context = false;
    for command in commands {
        names_context |= command.starts_with("kubectl ") || command.starts_with("helm ");
        *command = advice::for_recording(command, recording, dir);
    }
    if names_context {
        answer.warnings.extend(advice::context_warning(recording));
    }

    if !answer.healthy && !answer.containers.is_empty() && !recording.has_container_logs {
        let sentence = "The output of containers is recorded only with --container-logs.";
        answer.omissions.push(sentence.into());
    }
    if let Some(dir) = dir {
        for sentence in &mut answer.omissions {
            *sentence = advice::name_directory(sentence, dir.as_ref());
        }
    }
    answer.omissions.extend(recording.warnings(None));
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
    // The present output says nothing about the past, and the commands would act on the present.
    let question = &Question { output: None, outputs: [].into(), ..question.clone() };
    let then = explain_present(Past { present, now, ..past }, namespace, question)?;
    Ok(Explanation { repair: None, container: None, containers: Vec::new(), ..then })
}

fn explain_present(
    past: Past<'_>,
    namespace: &str,
    question: &Question,
) -> Result<Explanation, Status> {
    let account = Account::default();
    let inquiry = Inquiry::new(past, &account);
    let selector = LabelSelector::parse(question.selector.as_deref().unwrap_or_default());
    let selector =
        &selector.map_err(|error| Status::bad_request(format!("invalid selector: {error}")))?;
    let mut explanation = match (&question.object, question.revision) {
        (Some(_), Some(_)) => {
            return Err(Status::bad_request("both an object and a revision are given; give one"));
        }
        (Some(text), None) => {
            of_object(inquiry, &find(inquiry, namespace, text)?, selector, question)
        }
        (None, Some(revision)) => of_revision(inquiry, revision)?,
        (None, None) if question.all_namespaces => {
            let reads_pods = inquiry.could_read(&Key::new(Pod::RESOURCE, "", ""));
            if !reads_pods || !inquiry.could_read(&Key::new(Node::RESOURCE, "", "")) {
                inquiry.omit("Your view is limited: only objects that you may read were examined.");
            }
            of_all(inquiry, None, selector, question)
        }
        (None, None) => {
            let key = Key::new(Namespace::RESOURCE, "", namespace);
            match reference::last_version(past, &key)? {
                Some(object) => of_object(inquiry, &object, selector, question),
                None if inquiry.is_missing(&key) => return Err(reference::not_found(past, &key)),
                None => of_all(inquiry, Some(namespace), selector, question),
            }
        }
    };

    if let Some(refusal) = limit_event_keys(namespace).find_map(|key| inquiry.get(&key)) {
        let message = Event::new(&refusal.value()).message().to_owned();
        inquiry.omit(format!(
            "A limit has refused writes in this namespace, so Events may be missing: {message:?}"
        ));
    }
    if inquiry.is_exhausted() {
        inquiry.omit("There is too much to read, so this answer may be incomplete.");
    }
    if explanation.healthy
        && question.revision.is_none()
        && (inquiry.is_exhausted() || account.is_partial.get())
    {
        explanation.headline = "No problem was found, but not everything was examined.".into();
        explanation.verdict = Verdict::Unknown;
        explanation.healthy = false;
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
    let causes = causes(inquiry, &chain);
    let headline = match &causes[..] {
        [] => String::new(),
        [only] => format!("{}.", only.change.text),
        [first, ..] => format!("{}{}.", first.change.text, because(&causes)),
    };
    Ok(Explanation { headline, causes, repair, ..healthy() })
}

fn of_object(
    inquiry: Inquiry<'_>,
    object: &Arc<Object>,
    selector: &LabelSelector,
    question: &Question,
) -> Explanation {
    let key = &object.key;
    if inquiry.get(key).is_none() {
        of_deleted(inquiry, object)
    } else if &*key.resource == Namespace::RESOURCE && object.facet.deleting.is_none() {
        of_all(inquiry, Some(&key.name), selector, question)
    } else {
        of_diagnosis(rules::diagnose(inquiry, object), question)
    }
}

/// Explains the most urgent problem, and lists the others.
fn of_all(
    inquiry: Inquiry<'_>,
    namespace: Option<&str>,
    selector: &LabelSelector,
    question: &Question,
) -> Explanation {
    let (remarks, groups): (Vec<_>, Vec<_>) = overview::problems(inquiry, namespace, selector)
        .into_iter()
        .partition(|group| group.urgency == Urgency::Remark);
    let mut groups = groups.into_iter().peekable();
    let has_failure = groups.peek().is_some_and(|group| group.urgency < Urgency::UnderWay);
    let lacking =
        if has_failure { None } else { of_lacking(inquiry, namespace, selector, question) };

    let mut answer = if let Some(lacking) = lacking {
        lacking
    } else if let Some(first) = groups.next() {
        let mut answer = of_diagnosis(rules::diagnose(inquiry, &first.object), question);
        answer.headline += &first.extent();
        answer.findings[0].similar = first.finding(inquiry).similar;
        answer
    } else {
        let place = namespace.map(|name| format!(" in the namespace {name}")).unwrap_or_default();
        let unseen = "The output of ready pods. To have it read, ask about one workload.";
        let caveat = if remarks.is_empty() { "" } else { ", but there are warnings" };
        let headline = format!("No object{place} reports a problem{caveat}.");
        Explanation { headline, unseen: vec![unseen.into()], ..healthy() }
    };
    for group in groups {
        let is_under_way = group.urgency == Urgency::UnderWay;
        let list = if is_under_way { &mut answer.under_way } else { &mut answer.others };
        list.push(group.finding(inquiry));
    }
    if answer.healthy {
        answer.warnings.extend(remarks.iter().map(|group| group.finding(inquiry).text));
    }
    answer
}

/// Explains the first workload whose ready pods have lost a dependency.
fn of_lacking(
    inquiry: Inquiry<'_>,
    namespace: Option<&str>,
    selector: &LabelSelector,
    question: &Question,
) -> Option<Explanation> {
    let is_workload = |key: &Key| WORKLOADS.contains(&&*key.resource);
    let workloads = overview::applications(inquiry, namespace, is_workload)
        .filter(|workload| selector.matches(&workload.facet));
    // An exhausted inquiry ends the search, and its answer then calls nothing healthy.
    for workload in workloads.take_while(|_| !inquiry.is_exhausted()) {
        let pods = inquiry.pods_of(workload);
        if pods.first().is_some_and(|pod| needs::first_broken(inquiry, pod).is_some()) {
            let answer = of_diagnosis(rules::diagnose(inquiry, workload), question);
            if !answer.healthy {
                return Some(answer);
            }
        }
    }
    None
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
    let verdict = match episode {
        Some(_) if is_certain(&causes) => Verdict::Confirmed,
        Some(_) => Verdict::Likely,
        None => Verdict::Unknown,
    };
    Explanation {
        headline: format!("{} no longer exists{}.", inquiry.name(key), because(&causes)),
        verdict,
        episode,
        findings,
        causes,
        repair: Some(repair),
        ..Explanation::default()
    }
}

fn of_diagnosis(mut diagnosis: Diagnosis<'_>, question: &Question) -> Explanation {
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
    let case = search::investigate(Case::new(question, check, diagnosis));
    // The scheduler would propose to tolerate the taint of a lost node, where no pod can start.
    if let Some(scheduling) = &mut scheduling
        && case.lost_node.is_some()
    {
        scheduling.placement.remedies.clear();
    }
    let answer = report::of(case);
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

fn is_certain(causes: &[Cause]) -> bool {
    causes.iter().all(|cause| cause.certainty != Certainty::Probable)
}

/// The end of a chain as a clause, such as `, because bob deleted namespace/shop`.
fn because(causes: &[Cause]) -> String {
    let link = if is_certain(causes) { "because" } else { "probably because" };
    causes.last().map(|root| format!(", {link} {}", root.change.text)).unwrap_or_default()
}

/// The repair for a change that a tool has made together with others.
fn take_back_unit(inquiry: Inquiry<'_>, root: &RecordedChange) -> Option<Repair> {
    let revision = root.event.revision;
    let scope = Scope::object(&root.event.object.key);
    let edit = edit::between(inquiry, scope, Revision(revision.0 - 1), revision).pop()?;
    let mut way = commands::take_back(inquiry, &edit, &unit::of(inquiry, &edit));
    let remark = way.remark.take()?;
    Some(way.into_repair(format!("{remark} To take it back")))
}

fn take_back_root(inquiry: Inquiry<'_>, root: &RecordedChange) -> Repair {
    let key = &root.event.object.key;
    if let Some(repair) = take_back_unit(inquiry, root) {
        return repair;
    }
    if Effect::of(&root.event) == Effect::Deletion {
        let owner = inquiry.top_owner(&root.event.object);
        if owner.uid != root.event.object.uid {
            return examine_owner(inquiry, &owner.key);
        }
        return bring_back(inquiry, key);
    }
    commands::undo_revision(key, root.event.revision).into_repair("To take it back")
}

fn examine_owner(inquiry: Inquiry<'_>, owner: &Key) -> Repair {
    let commands = vec![inquiry.command("rutter why", owner).into()];
    Repair::advice("Its owner replaces it if needed. To examine the owner", commands)
}

fn bring_back(inquiry: Inquiry<'_>, key: &Key) -> Repair {
    let text = match inquiry.get(key) {
        Some(present) if present.facet.deleting.is_some() => {
            "It can be restored when this deletion has finished. To see what delays that"
        }
        Some(_) => "It exists again. To examine it",
        None => return commands::of_deletion(inquiry, key),
    };
    let commands = vec![inquiry.command("rutter why", key).into()];
    Repair::advice(text, commands)
}

#[cfg(test)]
mod tests;
