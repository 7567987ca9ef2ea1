//! What the rules find out about an object from one view.
use crate::limits::{WHY_EVIDENCE_BYTES_MAX, WHY_SENTENCE_BYTES_MAX};
use crate::why::answer::{Container, Finding, Repair};
use crate::why::inquiry::{Inquiry, WORKLOADS};
use crate::why::problem::Problem;
use crate::why::text::{command, condense, prefix, shorten};
use api::typed::core_v1::Pod;
use model::object::Object;
use model::object::key::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How an object is connected with a problem. A later variant is a closer connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Relation {
    /// The failing object refers to it, or is subject to it.
    Used,
    /// The failing object, or one of its owners.
    Own,
    /// The problem itself names it.
    Named,
}

#[derive(Clone)]
pub(super) struct Diagnosis<'a> {
    pub(super) inquiry: Inquiry<'a>,
    pub(super) findings: Vec<Finding>,
    /// The problem of the last object of `path` that has one.
    pub(super) problem: Option<Problem>,
    /// The finding that states the problem.
    pub(super) symptom: Option<Finding>,
    /// The same state occurs for a while in a start or a deletion that succeeds.
    pub(super) is_waiting: bool,
    /// The examined object, and the objects that it waits for.
    pub(super) path: Vec<Arc<Object>>,
    pub(super) related: BTreeMap<Key, Relation>,
    /// A needed object that does not exist.
    pub(super) missing: Option<Key>,
    /// The service accounts that must remove a finalizer.
    pub(super) accounts: BTreeSet<Key>,
    /// The objects whose deletion waits, each with a finalizer that Rutter does not remove.
    pub(super) blocked: Vec<(Arc<Object>, String)>,
    /// The messages about the problem.
    pub(super) evidence: String,
    pub(super) container: Option<Container>,
    /// The repair if no change is a likely cause.
    pub(super) advice: Option<Repair>,
}

impl<'a> Diagnosis<'a> {
    pub(super) fn new(inquiry: Inquiry<'a>) -> Self {
        Self {
            inquiry,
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

    /// Adds a sentence, which `predicate` completes after the object's name.
    pub(super) fn state(&mut self, key: &Key, predicate: impl AsRef<str>) {
        let object = self.inquiry.name(key);
        let predicate =
            shorten(predicate.as_ref().trim_end_matches(['.', ' ', '\n']), WHY_SENTENCE_BYTES_MAX);
        let namespace = Some(key.namespace.to_string()).filter(|name| !name.is_empty());
        self.findings.push(Finding {
            text: format!("{object} {predicate}."),
            object,
            namespace,
            similar: 0,
        });
    }

    pub(super) fn report(&mut self, key: &Key, problem: Problem, predicate: impl AsRef<str>) {
        self.state(key, predicate);
        self.symptom = self.findings.last().cloned();
        self.problem = Some(problem);
        self.is_waiting = false;
    }

    pub(super) fn report_wait(&mut self, key: &Key, problem: Problem, predicate: impl AsRef<str>) {
        self.report(key, problem, predicate);
        self.is_waiting = true;
    }

    pub(super) fn failing_pod(&self) -> Option<&Arc<Object>> {
        self.problem.and(self.path.iter().rfind(|object| &*object.key.resource == Pod::RESOURCE))
    }

    /// The examined workloads and bare pods. Those on the path come first.
    pub(super) fn workloads(&self) -> Vec<Arc<Object>> {
        let keys = self.path.iter().map(|object| &object.key).chain(self.related.keys());
        let own = keys
            .filter(|key| &*key.resource == Pod::RESOURCE || WORKLOADS.contains(&&*key.resource));
        let tops = own.filter_map(|key| Some(self.inquiry.workload_of(&self.inquiry.get(key)?)));
        let mut seen = BTreeSet::new();
        tops.filter(|workload| seen.insert(workload.uid)).collect()
    }

    /// The examined pod, or the newest one of the first workload.
    pub(super) fn newest_pod(&self) -> Option<Arc<Object>> {
        let workload = self.workloads().into_iter().next()?;
        let bare = [self.path.first()?, &workload]
            .into_iter()
            .find(|it| &*it.key.resource == Pod::RESOURCE);
        bare.cloned().or_else(|| {
            self.inquiry
                .pods_of(&workload)
                .into_iter()
                .max_by_key(|pod| (pod.facet.deleting.is_none(), pod.created))
        })
    }

    /// Keeps a message of a controller or a node as evidence, and returns it as the end of a
    /// sentence.
    pub(super) fn quote(&mut self, message: &str) -> String {
        append(&mut self.evidence, message);
        if message.is_empty() { String::new() } else { format!(": {}", condense(message)) }
    }

    pub(super) fn relate(&mut self, key: Key, relation: Relation) {
        let known = self.related.entry(key).or_insert(relation);
        *known = relation.max(*known);
    }

    /// Returns an object without which another cannot work. If it does not exist, that is reported
    /// as `problem`.
    pub(super) fn require(&mut self, key: Key, problem: Problem) -> Option<Arc<Object>> {
        let found = self.inquiry.get(&key);
        if self.inquiry.is_missing(&key) {
            self.report(&key, problem, "does not exist");
            self.relate(key.clone(), Relation::Named);
            self.quote(&key.name);
            self.missing.get_or_insert(key);
        } else {
            self.relate(key, Relation::Used);
        }
        found
    }

    /// Advises a command on one object: `PROGRAM -n NAMESPACE OBJECT FLAGS`.
    pub(super) fn advise(
        &mut self,
        text: &str,
        program: &'static str,
        key: &Key,
        flags: &[&'static str],
    ) {
        let command = command(program, &key.namespace, &self.inquiry.name(key), flags);
        self.advice = Some(Repair::advice(text, vec![command]));
    }

    /// Takes over what is related to a healthy object.
    pub(super) fn add_relations(&mut self, other: &Self) {
        for (key, relation) in &other.related {
            self.relate(key.clone(), *relation);
        }
        self.accounts.extend(other.accounts.iter().cloned());
    }

    /// Continues with the diagnosis of an unhealthy object that this one waits for.
    pub(super) fn continue_with(&mut self, next: Self) {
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
