//! Finds what a question is about, and gathers all that is known about it.
use crate::limits::WHY_VERSIONS_MAX;
use crate::why::answer::{Question, Scheduling};
use crate::why::gather::case::Case;
use crate::why::gather::chain::Chain;
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::effect::Effect;
use crate::why::gather::finding::{Advice, ObjectFinding, ObjectState};
use crate::why::gather::log_reader::{LogReader, WORKLOADS};
use crate::why::gather::notes::Omission;
use crate::why::gather::overview::{ProblemGroup, Urgency};
use crate::why::gather::problem::Problem;
use crate::why::gather::repair_step::WayBack;
use crate::why::gather::rules::Check;
use crate::why::gather::{
    chain, closing, edit, needs, overview, rules, scheduling, search, unit, ways_back,
};
use crate::{operation, reference};
use api::event_recorder::limit_event_keys;
use api::selector::LabelSelector;
use api::status::Status;
use api::typed::core_v1::{Event, Namespace, Node, PersistentVolumeClaim, Pod, Service};
use api::typed::networking_v1::Ingress;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::sync::Arc;
use store::history::query::{RecordedChange, Scope};

/// The result of the first stage.
pub(crate) struct Gathered<'a> {
    pub(crate) subject: AskedAbout<'a>,
    /// Each change is the reason for the one before it.
    pub(crate) chain: Chain,
    /// For a question without an object: the group that `subject` explains, and all other ones.
    pub(crate) own_group: Option<ProblemGroup>,
    pub(crate) other_groups: Vec<ProblemGroup>,
    /// Some objects were not examined, so none can be called healthy.
    pub(crate) is_partial: bool,
}

pub(crate) enum AskedAbout<'a> {
    Change(Option<ChainRepair>),
    Deleted {
        findings: Vec<ObjectFinding>,
        reversal: ChainRepair,
    },
    Object {
        case: Box<Case<'a>>,
        scheduling: Option<Scheduling>,
    },
    /// Nothing has a problem in this namespace, or in any.
    Nothing(Option<String>),
}

/// What can be done about the change with which a chain ends.
pub(crate) enum ChainRepair {
    TakeBack(WayBack),
    BringBack(WayBack),
    None(Advice),
}

impl<'a> Gathered<'a> {
    fn new(subject: AskedAbout<'a>, chain: Chain) -> Self {
        Self { subject, chain, own_group: None, other_groups: Vec::new(), is_partial: false }
    }
}

/// Fails as `why::explain` does.
pub(crate) fn gather<'a>(
    log: LogReader<'a>,
    namespace: &str,
    question: &'a Question,
) -> Result<Gathered<'a>, Status> {
    let selector = LabelSelector::parse(question.selector.as_deref().unwrap_or_default());
    let selector =
        &selector.map_err(|error| Status::bad_request(format!("invalid selector: {error}")))?;
    let gathered = match (&question.object, question.revision) {
        (Some(_), Some(_)) => {
            return Err(Status::bad_request("both an object and a revision are given; give one"));
        }
        (Some(text), None) => of_object(log, &find(log, namespace, text)?, selector, question),
        (None, Some(revision)) => {
            let chain = chain::follow(log, operation::change_at(log.past, revision)?);
            let reversal = root(&chain).map(|root| reverse(log, root));
            Gathered::new(AskedAbout::Change(reversal), chain)
        }
        (None, None) if question.all_namespaces => {
            let is_readable = |resource| log.could_read(&Key::new(resource, "", ""));
            if !is_readable(Pod::RESOURCE) || !is_readable(Node::RESOURCE) {
                log.omit(Omission::LimitedView);
            }
            of_all(log, None, selector, question)
        }
        (None, None) => {
            let key = Key::new(Namespace::RESOURCE, "", namespace);
            match reference::last_version(log.past, &key)? {
                Some(object) => of_object(log, &object, selector, question),
                None if log.is_missing(&key) => {
                    return Err(reference::not_found(log.past, &key));
                }
                None => of_all(log, Some(namespace), selector, question),
            }
        }
    };

    if let Some(refusal) = limit_event_keys(namespace).find_map(|key| log.get(&key)) {
        log.omit(Omission::RefusedEvents(Event::new(&refusal.value()).message().into()));
    }
    if log.is_exhausted() {
        log.omit(Omission::TooMuch);
    }
    let mut omissions = log.omissions().into_iter();
    let is_partial = omissions.any(|one| matches!(one, Omission::TooMuch | Omission::Objects(_)));
    Ok(Gathered { is_partial, ..gathered })
}

/// A name without a kind is that of a workload, or else of another usual kind.
fn find(log: LogReader<'_>, namespace: &str, text: &str) -> Result<Arc<Object>, Status> {
    if text.contains('/') {
        return reference::find(log.past, namespace, text);
    }
    let others =
        [Pod::RESOURCE, Service::RESOURCE, Ingress::RESOURCE, PersistentVolumeClaim::RESOURCE];
    let keys = WORKLOADS.iter().chain(&others).map(|resource| Key::new(resource, namespace, text));
    let mut keys = keys.chain([Key::new(Node::RESOURCE, "", text)]);
    let present = keys.clone().find_map(|key| log.get(&key));
    let found = present
        .or_else(|| keys.find_map(|key| log.available(reference::last_version(log.past, &key))?));
    found.map_or_else(|| reference::find(log.past, namespace, &format!("pod/{text}")), Ok)
}

fn of_object<'a>(
    log: LogReader<'a>,
    object: &Arc<Object>,
    selector: &LabelSelector,
    question: &'a Question,
) -> Gathered<'a> {
    let key = &object.key;
    if log.get(key).is_none() {
        of_deleted(log, object)
    } else if &*key.resource == Namespace::RESOURCE && object.facet.deleting.is_none() {
        of_all(log, Some(&key.name), selector, question)
    } else {
        of_existing(log, object, question)
    }
}

/// Examines the most urgent problem, and lists the others.
fn of_all<'a>(
    log: LogReader<'a>,
    namespace: Option<&str>,
    selector: &LabelSelector,
    question: &'a Question,
) -> Gathered<'a> {
    let mut groups = overview::problems(log, namespace, selector);
    let urgency = groups.first().map_or(Urgency::Remark, |group| group.urgency);
    let lacking = (urgency >= Urgency::UnderWay)
        .then(|| of_lacking(log, namespace, selector, question))
        .flatten();

    let gathered = lacking.unwrap_or_else(|| {
        if urgency == Urgency::Remark {
            return Gathered::new(AskedAbout::Nothing(namespace.map(String::from)), Vec::new());
        }
        let first = groups.remove(0);
        let gathered = of_existing(log, &first.object, question);
        Gathered { own_group: Some(first), ..gathered }
    });
    Gathered { other_groups: groups, ..gathered }
}

/// Examines the first workload whose ready pods have lost a dependency.
fn of_lacking<'a>(
    log: LogReader<'a>,
    namespace: Option<&str>,
    selector: &LabelSelector,
    question: &'a Question,
) -> Option<Gathered<'a>> {
    let is_workload = |key: &Key| WORKLOADS.contains(&&*key.resource);
    let lacks = |workload: &&Arc<Object>| {
        let pods = log.pods_of(workload);
        pods.first().is_some_and(|pod| needs::first_broken(log, pod).is_some())
    };
    overview::applications(log, namespace, is_workload)
        .filter(|workload| selector.matches(&workload.facet))
        // An answer that has read too much calls nothing healthy.
        .take_while(|_| !log.is_exhausted())
        .filter(lacks)
        .map(|workload| of_existing(log, workload, question))
        .find(
            |found| matches!(&found.subject, AskedAbout::Object { case, .. } if case.is_failing()),
        )
}

fn of_deleted<'a>(log: LogReader<'a>, object: &Arc<Object>) -> Gathered<'a> {
    let key = &object.key;
    let mut diagnosis = Diagnosis::new(log);
    diagnosis.state(key, ObjectState::Deleted);
    rules::add_last_state(&mut diagnosis, object);
    let deletion = chain::deletion(log, key, object.revision);
    let mut chain = deletion.map(|change| chain::follow(log, change)).unwrap_or_default();

    let owner = log.top_owner(object);
    let reversal = if owner.uid == object.uid {
        let root = root(&chain).filter(|root| Effect::of(&root.event) != Effect::Creation);
        root.map_or_else(|| bring_back(log, key), |root| reverse(log, root))
    } else {
        ChainRepair::None(Advice::ExamineOwner(owner.key.clone()))
    };
    if diagnosis.problem == Some(Problem::Eviction) {
        chain::extend_to_person(log, &mut chain, object);
    }
    Gathered::new(AskedAbout::Deleted { findings: diagnosis.findings, reversal }, chain)
}

fn of_existing<'a>(
    log: LogReader<'a>,
    object: &Arc<Object>,
    question: &'a Question,
) -> Gathered<'a> {
    let mut diagnosis = rules::diagnose(log, object);
    let chain = first_cause(&diagnosis).map(|first| chain::follow(log, first));
    let mut chain = chain.unwrap_or_default();

    let pod = diagnosis.path.iter().rfind(|object| &*object.key.resource == Pod::RESOURCE).cloned();
    let is_silent = diagnosis.evidence.trim().is_empty();
    let scheduling = match (&pod, diagnosis.problem) {
        (Some(pod), Some(Problem::Scheduling)) => scheduling::of_waiting(log, pod),
        (Some(pod), None) if pod.uid == object.uid => scheduling::of_bound(&mut diagnosis, pod),
        // Its node has reported no error, so the choice of the node is all that is known.
        (Some(pod), Some(Problem::Start)) if pod.uid == object.uid && is_silent => {
            scheduling::of_bound(&mut diagnosis, pod)
        }
        _ => None,
    };
    if matches!(diagnosis.problem, Some(Problem::Eviction | Problem::Storage)) {
        chain::extend_to_person(log, &mut chain, pod.as_ref().unwrap_or(object));
    }

    let check = Check::Object(object.key.clone());
    let mut case = Box::new(search::investigate(Case::new(question, check, diagnosis)));
    closing::close(&mut case);
    Gathered::new(AskedAbout::Object { case, scheduling }, chain)
}

/// The change that has brought the last examined object into its state, if one change has.
fn first_cause(diagnosis: &Diagnosis<'_>) -> Option<RecordedChange> {
    let log = diagnosis.log;
    let last = diagnosis.path.last()?;
    let newest = log.past.present.revision();
    if let Some(deletion) =
        diagnosis.missing.as_ref().and_then(|key| chain::deletion(log, key, newest))
    {
        return Some(deletion);
    }
    if let Some(terminating) = diagnosis.path.iter().find(|object| object.facet.deleting.is_some())
    {
        return chain::deletion(log, &terminating.key, newest);
    }

    let mut versions = log.versions(&last.key, newest, WHY_VERSIONS_MAX);
    let differs = |change: &RecordedChange, path: &[&str]| {
        let old = change.event.before.as_ref().map(|before| before.value_at(path));
        old != Some(change.event.object.value_at(path))
    };
    let pod = diagnosis.path.iter().rfind(|object| &*object.key.resource == Pod::RESOURCE);
    match (diagnosis.problem, pod) {
        (Some(Problem::Eviction), _) => {
            versions.find(|change| differs(change, &Pod::FIELD.status().phase()))
        }
        (Some(Problem::Node), _) => None,
        (_, Some(pod)) => chain::creation(log, pod),
        (_, None) if last.facet.controller().is_some() => {
            versions.find(|change| Effect::of(&change.event) != Effect::Status)
        }
        (_, None) => None,
    }
}

/// The client's change with which a chain ends.
fn root(chain: &Chain) -> Option<&RecordedChange> {
    chain.last().map(|(change, _)| change).filter(|change| change.command.is_of_client())
}

fn reverse(log: LogReader<'_>, root: &RecordedChange) -> ChainRepair {
    let object = &root.event.object;
    let revision = root.event.revision;
    let edit =
        edit::between(log, Scope::object(&object.key), Revision(revision.0 - 1), revision).pop();
    let way = edit.map(|edit| ways_back::take_back(log, &edit, &unit::of(log, &edit)));
    // A tool has made it together with other changes.
    if let Some(way) = way.filter(|way| !way.side_effects.is_empty()) {
        return ChainRepair::TakeBack(way);
    }
    if Effect::of(&root.event) != Effect::Deletion {
        return ChainRepair::TakeBack(ways_back::undo_revision(&object.key, revision).into());
    }
    match log.top_owner(object) {
        owner if owner.uid != object.uid => {
            ChainRepair::None(Advice::ExamineOwner(owner.key.clone()))
        }
        _ => bring_back(log, &object.key),
    }
}

fn bring_back(log: LogReader<'_>, key: &Key) -> ChainRepair {
    ChainRepair::None(match log.get(key) {
        Some(present) if present.facet.deleting.is_some() => Advice::ExamineDeletion(key.clone()),
        Some(_) => Advice::ExamineRecreated(key.clone()),
        None => match ways_back::of_deletion(log, key) {
            Some(step) => return ChainRepair::BringBack(step.into()),
            None => Advice::RestartKubelet,
        },
    })
}
