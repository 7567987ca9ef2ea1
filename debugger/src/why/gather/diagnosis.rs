//! What the rules find out about an object from one view.
use crate::limits::WHY_EVIDENCE_BYTES_MAX;
use crate::why::answer::Container;
use crate::why::gather::finding::{Advice, ObjectFinding, ObjectState};
use crate::why::gather::log_reader::{LogReader, WORKLOADS};
use crate::why::gather::problem::Problem;
use crate::why::gather::text::prefix;
use api::typed::core_v1::Pod;
use model::object::Object;
use model::object::key::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How an object is connected with a problem. A later variant is a closer connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Relation {
    /// The failing object refers to it, or is subject to it.
    Used,
    /// The failing object, or one of its owners.
    Own,
    /// The problem itself names it.
    Named,
}

#[derive(Clone)]
pub(crate) struct Diagnosis<'a> {
    pub(crate) log: LogReader<'a>,
    pub(crate) findings: Vec<ObjectFinding>,
    /// The problem of the last object of `path` that has one.
    pub(crate) problem: Option<Problem>,
    /// The finding that states the problem.
    pub(crate) symptom: Option<ObjectFinding>,
    /// The same state occurs for a while in a start or a deletion that succeeds.
    pub(crate) is_waiting: bool,
    /// The examined object, and the objects that it waits for.
    pub(crate) path: Vec<Arc<Object>>,
    pub(crate) related: BTreeMap<Key, Relation>,
    /// A needed object that does not exist.
    pub(crate) missing: Option<Key>,
    /// The service accounts that must remove a finalizer.
    pub(crate) accounts: BTreeSet<Key>,
    /// The objects whose deletion waits, each with a finalizer that Rutter does not remove.
    pub(crate) blocked: Vec<(Arc<Object>, String)>,
    /// The messages about the problem.
    pub(crate) evidence: String,
    pub(crate) container: Option<Container>,
    /// The repair if no change is a likely cause.
    pub(crate) advice: Option<Advice>,
}

impl<'a> Diagnosis<'a> {
    pub(crate) fn new(log: LogReader<'a>) -> Self {
        Self {
            log,
            findings: Vec::new(),
            problem: None,
            symptom: None,
            path: Vec::new(),
            related: BTreeMap::new(),
            missing: None,
            accounts: BTreeSet::new(),
            blocked: Vec::new(),
            evidence: String::new(),
            is_waiting: false,
            container: None,
            advice: None,
        }
    }

    pub(crate) fn state(&mut self, key: &Key, state: ObjectState) {
        self.findings.push(ObjectFinding { key: key.clone(), state });
    }

    pub(crate) fn report(&mut self, key: &Key, problem: Problem, state: ObjectState) {
        self.state(key, state);
        self.symptom = self.findings.last().cloned();
        self.problem = Some(problem);
        self.is_waiting = false;
    }

    pub(crate) fn report_wait(&mut self, key: &Key, problem: Problem, state: ObjectState) {
        self.report(key, problem, state);
        self.is_waiting = true;
    }

    pub(crate) fn failing_pod(&self) -> Option<&Arc<Object>> {
        self.problem.and(self.path.iter().rfind(|object| &*object.key.resource == Pod::RESOURCE))
    }

    /// The examined workloads and bare pods. Those on the path come first.
    pub(crate) fn workloads(&self) -> Vec<Arc<Object>> {
        let keys = self.path.iter().map(|object| &object.key).chain(self.related.keys());
        let own = keys
            .filter(|key| &*key.resource == Pod::RESOURCE || WORKLOADS.contains(&&*key.resource));
        let tops = own.filter_map(|key| Some(self.log.workload_of(&self.log.get(key)?)));
        let mut seen = BTreeSet::new();
        tops.filter(|workload| seen.insert(workload.uid)).collect()
    }

    /// The examined pod, or the newest one of the first workload.
    pub(crate) fn newest_pod(&self) -> Option<Arc<Object>> {
        let workload = self.workloads().into_iter().next()?;
        let bare = [self.path.first()?, &workload]
            .into_iter()
            .find(|it| &*it.key.resource == Pod::RESOURCE);
        bare.cloned().or_else(|| {
            self.log
                .pods_of(&workload)
                .into_iter()
                .max_by_key(|pod| (pod.facet.deleting.is_none(), pod.created))
        })
    }

    /// Keeps a message of a controller or a node as evidence, and returns it for a finding.
    pub(crate) fn quote(&mut self, message: &str) -> String {
        append(&mut self.evidence, message);
        message.into()
    }

    pub(crate) fn relate(&mut self, key: Key, relation: Relation) {
        let known = self.related.entry(key).or_insert(relation);
        *known = relation.max(*known);
    }

    /// Returns an object without which another cannot work. If it does not exist, that is reported
    /// as `problem`.
    pub(crate) fn require(&mut self, key: Key, problem: Problem) -> Option<Arc<Object>> {
        let found = self.log.get(&key);
        if self.log.is_missing(&key) {
            self.report(&key, problem, ObjectState::Missing);
            self.relate(key.clone(), Relation::Named);
            self.quote(&key.name);
            self.missing.get_or_insert(key);
        } else {
            self.relate(key, Relation::Used);
        }
        found
    }

    pub(crate) fn advise(&mut self, advice: Advice) {
        self.advice = Some(advice);
    }

    /// Takes over what is related to a healthy object.
    pub(crate) fn add_relations(&mut self, other: &Self) {
        for (key, relation) in &other.related {
            self.relate(key.clone(), *relation);
        }
        self.accounts.extend(other.accounts.iter().cloned());
    }

    /// Continues with the diagnosis of an unhealthy object that this one waits for.
    pub(crate) fn continue_with(&mut self, next: Self) {
        self.add_relations(&next);
        self.quote(&next.evidence);
        self.findings.extend(next.findings);
        self.path.extend(next.path);
        self.blocked.extend(next.blocked);
        self.problem = next.problem;
        self.symptom = next.symptom;
        self.is_waiting = next.is_waiting;
        self.missing = next.missing.or(self.missing.take());
        self.container = next.container.or(self.container.take());
        self.advice = next.advice.or(self.advice.take());
    }
}

fn append(all: &mut String, text: &str) {
    let text = prefix(text, WHY_EVIDENCE_BYTES_MAX.saturating_sub(all.len()));
    if !text.is_empty() {
        all.push_str(text);
        all.push('\n');
    }
}
