//! Reads the facts that nodes and the ingress proxy record when a measurement crosses a threshold
//! (`api::facts`). A view of the past has the facts of that moment.
//!
//! A recording has the facts of Ingresses only if it knows their authors from an audit log.
use crate::limits::{WHY_CHANGES_MAX, WHY_FACT_DELAY, WHY_LOOKUP_BYTES};
use crate::why::gather::log_reader::LogReader;
use api::facts::{CONDITION_PREFIX, EVENT_COMPONENT, FactKind, FactRecord, IngressFact};
use api::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};
use api::typed::core_v1::{Event, Node, Pod};
use api::typed::networking_v1::{Ingress, IngressSpec};
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// The newest state of one fact.
#[derive(Clone)]
pub(crate) struct Fact {
    /// A pod, a node or an Ingress.
    pub(crate) about: Key,
    pub(crate) kind: FactKind,
    /// When the fact began, or when it ended if it does not hold, rounded down to a second.
    pub(crate) since: Millis,
    pub(crate) holds: bool,
    /// Completes a sentence after the object's name. It has figures, and no full stop.
    pub(crate) predicate: String,
}

/// Returns the facts of a pod, a node or an Ingress, also those that have ended.
pub(crate) fn of(log: LogReader<'_>, object: &Object) -> Vec<Fact> {
    match &*object.key.resource {
        Pod::RESOURCE | Node::RESOURCE => of_conditions(log, object),
        Ingress::RESOURCE => {
            of_ingress(log, object, &recorded_by_proxy(log, &object.key.namespace))
        }
        _ => Vec::new(),
    }
}

/// Like `of`, and with the symptoms that had begun, but were not yet recorded.
pub(crate) fn with_hindsight(log: LogReader<'_>, object: &Object) -> Vec<Fact> {
    let later = log.later_facts.iter().filter(|later| later.uid == object.uid);
    let mut facts = Vec::from_iter(later.flat_map(|later| of_conditions(log, later)));
    facts.retain(|fact| fact.holds && fact.kind.is_symptom() && fact.since <= log.past.now);
    facts.splice(..0, of(log, object));
    facts
}

/// A symptom is recorded only when it is certain. This returns the versions of pods and Events that
/// may date one back to `revision`, whose time is `then`. Without a namespace, it searches all.
pub(crate) fn written_after(
    log: LogReader<'_>,
    namespace: Option<&str>,
    revision: Revision,
    then: Millis,
) -> Vec<Arc<Object>> {
    let query = |resource| ChangeQuery {
        after: revision,
        through: log.revision_at(then + WHY_FACT_DELAY),
        ..ChangeQuery::newest(Scope::resource(resource, namespace), WHY_CHANGES_MAX)
    };
    let path = Pod::FIELD.status().conditions();
    let has_fact = |change: &RecordedChange| change.event.object.mentions(&path, CONDITION_PREFIX);
    let pods = log.search(query(Pod::RESOURCE), &has_fact).0;
    let events =
        log.search(ChangeQuery { authors: proxy(), ..query(Event::RESOURCE) }, &|_| true).0;
    pods.into_iter().chain(events).map(|change| change.event.object.clone()).collect()
}

/// Returns the facts that hold about the requests of Ingresses to this Service.
pub(crate) fn of_service(log: LogReader<'_>, service: &Key) -> Vec<Fact> {
    let mut recorded = recorded_by_proxy(log, &service.namespace);
    recorded.retain(|IngressFact { subject, record }| {
        record.holds && record.kind.is_symptom() && **subject == *service.name
    });
    if recorded.is_empty() {
        return Vec::new();
    }
    let ingresses = log.list(Ingress::RESOURCE, Some(&service.namespace));
    ingresses.flat_map(|ingress| of_ingress(log, ingress, &recorded)).collect()
}

fn of_conditions(log: LogReader<'_>, object: &Object) -> Vec<Fact> {
    // Pods and nodes have their conditions in the same field.
    let path = Pod::FIELD.status().conditions();
    if !object.mentions(&path, CONDITION_PREFIX) {
        return Vec::new();
    }
    let conditions = log.decode_at(object, &path);
    FactRecord::of_conditions(&conditions).map(|record| fact_about(object, record)).collect()
}

/// Selects the facts about the Secrets and Services that the Ingress names. Several Ingresses can
/// share one, and a fact stops counting for an Ingress that names another.
fn of_ingress(log: LogReader<'_>, ingress: &Object, recorded: &[IngressFact]) -> Vec<Fact> {
    if recorded.is_empty() {
        return Vec::new();
    }
    let value = log.decode(ingress);
    let spec = Ingress::new(&value).spec();

    let mut facts = Vec::new();
    for IngressFact { subject, record } in recorded {
        let is_named = if record.kind.is_about_certificate() {
            names_secret(spec, subject)
        } else {
            names_service(spec, subject)
        };
        if is_named {
            facts.push(fact_about(ingress, record.clone()));
        }
    }
    facts
}

fn names_secret(spec: IngressSpec<'_>, name: &str) -> bool {
    spec.tls().iter().any(|tls| tls.secret_name() == name)
}

fn names_service(spec: IngressSpec<'_>, name: &str) -> bool {
    let paths = spec.rules().iter().flat_map(|rule| rule.http().paths());
    let mut backends = paths.map(|path| path.backend()).chain(spec.default_backend().present());
    backends.any(|backend| backend.service().name() == name)
}

/// Returns the newest state of each fact in the Events of a namespace that the caller may read.
///
/// A tenant can create and edit such Events too, so only the versions that the proxy's account has
/// written count.
fn recorded_by_proxy(log: LogReader<'_>, namespace: &str) -> Vec<IngressFact> {
    let past = log.past;
    let start = Some((namespace, EVENT_COMPONENT));
    let events: Vec<_> = (past.present.list_after(Event::RESOURCE, Some(namespace), start))
        .take_while(|event| event.key.name.starts_with(EVENT_COMPONENT))
        .take_while(|_| log.spend(WHY_LOOKUP_BYTES))
        .filter(|event| event.created <= past.now && past.access.may_read(event))
        .collect();
    let later = log.later_facts.iter().filter(|later| {
        &*later.key.resource == Event::RESOURCE && &*later.key.namespace == namespace
    });
    let later = later.filter_map(|event| IngressFact::of_event(Event::new(&log.decode(event))));
    let later = later.filter(|IngressFact { record, .. }| {
        record.holds && record.kind.is_symptom() && record.since <= past.now
    });
    let mut newest =
        BTreeMap::from_iter(later.map(|fact| ((fact.record.kind, fact.subject.clone()), fact)));
    let Some(oldest) = events.iter().map(|event| event.created).min() else {
        return newest.into_values().collect();
    };
    let existing: BTreeSet<_> = events.iter().map(|event| event.uid).collect();

    let written = ChangeQuery {
        after: log.revision_at(oldest - Duration::from_secs(1)),
        authors: proxy(),
        ..ChangeQuery::newest(Scope::resource(Event::RESOURCE, Some(namespace)), usize::MAX)
    };
    // The newest come first, so the end of the budget cannot leave an outdated state.
    for change in log.changes(written) {
        let event = &change.event.object;
        if existing.contains(&event.uid)
            && let Some(fact) = IngressFact::of_event(Event::new(&log.decode(event)))
        {
            newest.entry((fact.record.kind, fact.subject.clone())).or_insert(fact);
        }
    }
    newest.into_values().collect()
}

fn proxy() -> Authors {
    Authors::User(format!("system:serviceaccount:{PROXY_NAMESPACE}:{PROXY_NAME}").into())
}

fn fact_about(object: &Object, record: FactRecord) -> Fact {
    let FactRecord { kind, holds, since, predicate, .. } = record;
    Fact { about: object.key.clone(), kind, since, holds, predicate }
}
