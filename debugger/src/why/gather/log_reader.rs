//! Reads objects and changes for one explanation. It returns only what the caller may read, and
//! ends all reads when they have cost too much.
use crate::limits::{
    WHY_BYTES_MAX, WHY_DEPTH_MAX, WHY_HELD_BYTES_MAX, WHY_LOOKUP_BYTES, WHY_QUERY_BYTES,
};
use crate::past::Past;
use crate::scan::{Scan, ScanStep, bytes_of};
use crate::why::gather::notes::Omission;
use crate::{describe, moment};
use api::kinds::registry::KindRegistry;
use api::selector::LabelSelector;
use api::typed::AnyObject;
use api::typed::apps_v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use api::typed::batch_v1::{CronJob, Job};
use api::typed::core_v1::{Event, Pod, ReplicationController};
use api::typed::meta_v1::{Condition, OwnerReference};
use controllers::framework::selectors::selected;
use model::object::facet::Facet;
use model::object::key::Key;
use model::object::{Body, Object, Uid};
use model::revision::{Millis, Revision};
use reconciler::cluster_model::pods::phase;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::history::query::{ChangeQuery, RecordedChange, Scope};
use store::view::View;

/// The resources that have a pod template.
pub(crate) const WORKLOADS: [&str; 7] = [
    Deployment::RESOURCE,
    StatefulSet::RESOURCE,
    DaemonSet::RESOURCE,
    CronJob::RESOURCE,
    Job::RESOURCE,
    ReplicaSet::RESOURCE,
    ReplicationController::RESOURCE,
];

/// The cost of an explanation so far, and what it had to leave out.
#[derive(Default)]
pub(crate) struct ReadBudget {
    bytes: Cell<usize>,
    omissions: RefCell<BTreeSet<Omission>>,
}

#[derive(Clone, Copy)]
pub(crate) struct LogReader<'a> {
    pub(crate) past: Past<'a>,
    pub(crate) budget: &'a ReadBudget,
    /// The last revision that is read.
    pub(crate) revision: Revision,
    /// For a question about the past: the later versions of pods and Events that have facts.
    pub(crate) later_facts: &'a [Arc<Object>],
}

impl<'a> LogReader<'a> {
    pub(crate) fn new(past: Past<'a>, budget: &'a ReadBudget) -> Self {
        Self { past, budget, revision: past.present.revision(), later_facts: &[] }
    }

    /// The same reader of a copy of the cluster.
    pub(crate) fn on(self, present: &'a View, now: Millis) -> Self {
        Self { past: Past { present, now, ..self.past }, revision: present.revision(), ..self }
    }

    /// The object as it was at `revision`, or at the beginning of the retained history.
    pub(crate) fn object_at(self, key: &Key, revision: Revision) -> Option<Arc<Object>> {
        let present = self.get(key);
        if revision >= self.revision || present.as_ref().is_some_and(|it| it.revision <= revision) {
            return present;
        }
        self.spend(WHY_QUERY_BYTES);
        let found = self.past.object_at(key, revision.max(self.past.history.oldest()));
        // A version that cannot be read shows no difference.
        self.available(found).unwrap_or(present).filter(|found| self.past.access.may_read(found))
    }

    /// False if a query of this scope would only read what the caller may not see.
    pub(crate) fn could_read_in(self, scope: &Scope) -> bool {
        let Some(resource) = &scope.resource else { return true };
        let [namespace, name] =
            [&scope.namespace, &scope.name].map(|it| it.as_deref().unwrap_or_default());
        let key = Key::new(resource, namespace, name);
        self.get(&key).is_some() || self.could_read(&key)
    }

    /// The pods that a selector matches, except those that terminate or have ended.
    pub(crate) fn selected_pods(
        self,
        namespace: &str,
        selector: &LabelSelector,
    ) -> Vec<Arc<Object>> {
        let pods = selected(self.past.present, Pod::RESOURCE, namespace, selector).into_iter();
        self.readable(pods)
            .filter(|pod| pod.facet.deleting.is_none() && !phase(pod).is_terminal())
            .cloned()
            .collect()
    }

    /// The highest owner that has a pod template, or else the object itself.
    pub(crate) fn workload_of(self, object: &Arc<Object>) -> Arc<Object> {
        let owners = self.with_owners(object);
        owners.iter().rfind(|it| WORKLOADS.contains(&&*it.key.resource)).unwrap_or(object).clone()
    }

    /// The matching changes that are `wanted`, and the newest revision that was not examined.
    pub(crate) fn search(
        self,
        query: ChangeQuery,
        wanted: &dyn Fn(&RecordedChange) -> bool,
    ) -> (Vec<RecordedChange>, Option<Revision>) {
        let mut scan = Scan::filtered(self.past, self.bounded(query), wanted);
        let mut found = Vec::new();
        let mut bytes = 0;
        while bytes < WHY_HELD_BYTES_MAX
            && let Some(change) = self.paid(scan.step())
        {
            bytes += bytes_of(&change);
            found.push(change);
        }
        (found, scan.rest())
    }

    /// Counts work, in bytes of objects. Returns false if the work must not be done.
    pub(crate) fn spend(self, bytes: usize) -> bool {
        let is_allowed = !self.is_exhausted();
        self.budget.bytes.set(self.budget.bytes.get().saturating_add(bytes));
        is_allowed
    }

    /// The work so far, in bytes.
    pub(crate) fn spent(self) -> usize {
        self.budget.bytes.get()
    }

    pub(crate) fn is_exhausted(self) -> bool {
        self.budget.bytes.get() > WHY_BYTES_MAX
    }

    pub(crate) fn omit(self, omission: Omission) {
        self.budget.omissions.borrow_mut().insert(omission);
    }

    pub(crate) fn omissions(self) -> BTreeSet<Omission> {
        self.budget.omissions.borrow().clone()
    }

    /// The result of a read of the past. The answer mentions a log that cannot be read, but not a
    /// moment outside the retained history, which the search often meets.
    pub(crate) fn available<T>(self, read: Result<T, api::status::Status>) -> Option<T> {
        if let Err(error) = &read
            && error.code >= 500
        {
            self.omit(Omission::UnreadableHistory(error.message.clone()));
        }
        read.ok()
    }

    pub(crate) fn name(self, key: &Key) -> String {
        describe::short_name(self.past.kinds, key)
    }

    pub(crate) fn age(self, time: Millis) -> Duration {
        self.past.now.since(time)
    }

    /// The revision that was the newest at `time`, or 0 if the retained history begins later.
    pub(crate) fn revision_at(self, time: Millis) -> Revision {
        self.available(moment::at_time(self.past, time)).unwrap_or_default()
    }

    /// Whether the history is that of another cluster, in which Rutter may not run.
    pub(crate) fn is_recording(self) -> bool {
        self.past.present.recording().is_some()
    }

    pub(crate) fn decode(self, object: &Object) -> Value {
        self.spend(object.bytes.len());
        object.value()
    }

    pub(crate) fn decode_at(self, object: &Object, path: &[&str]) -> Value {
        self.spend(object.bytes.len() / 8);
        object.value_at(path)
    }

    pub(crate) fn get(self, key: &Key) -> Option<Arc<Object>> {
        self.past.present.get_key(key).filter(|found| self.past.access.may_read(found)).cloned()
    }

    /// Whether no object has the key, and the caller could read one that had.
    pub(crate) fn is_missing(self, key: &Key) -> bool {
        self.past.present.get_key(key).is_none() && self.could_read(key)
    }

    /// Whether the caller could read an object that was created now with this key.
    pub(crate) fn could_read(self, key: &Key) -> bool {
        if self.past.present.is_unrecorded(&key.resource) {
            return false;
        }
        let value = json!({"apiVersion": "", "kind": "", "metadata": {"name": &*key.name}});
        Body::new(&value, Facet::default()).is_ok_and(|body| {
            let revision = self.past.present.revision();
            self.past.access.may_read(&body.join(key.clone(), Uid(0), self.past.now, revision))
        })
    }

    pub(crate) fn list(
        self,
        resource: &str,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        self.readable(self.past.present.list(resource, namespace))
    }

    /// The objects whose controller is `owner`.
    pub(crate) fn owned_by(
        self,
        owner: &Object,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        let uid = owner.uid;
        let namespace = owner.key.namespace.clone();
        self.readable(self.past.present.list_by_owner(uid)).filter(move |object| {
            object.facet.controller().is_some_and(|controller| controller.uid == uid.0)
                && (namespace.is_empty() || object.key.namespace == namespace)
        })
    }

    /// The pods of a workload, and of its ReplicaSets or Jobs.
    pub(crate) fn pods_of(self, workload: &Object) -> Vec<Arc<Object>> {
        let is_pod = |object: &&Arc<Object>| &*object.key.resource == Pod::RESOURCE;
        let (pods, between): (Vec<_>, Vec<_>) = self.owned_by(workload).partition(is_pod);
        let below = between.into_iter().flat_map(|owner| self.owned_by(owner)).filter(is_pod);
        pods.into_iter().chain(below).cloned().collect()
    }

    pub(crate) fn pods_on(self, node: &str) -> Vec<Arc<Object>> {
        let pods = self.past.present.list_by_field(Pod::RESOURCE, "spec.nodeName", node);
        self.readable(pods).cloned().collect()
    }

    /// Returns the object, its controller, the controller of that, and so on.
    pub(crate) fn with_owners(self, object: &Arc<Object>) -> Vec<Arc<Object>> {
        let owners = std::iter::successors(Some(object.clone()), |owned| self.controller(owned));
        owners.take(WHY_DEPTH_MAX).collect()
    }

    pub(crate) fn top_owner(self, object: &Arc<Object>) -> Arc<Object> {
        self.with_owners(object).pop().unwrap_or_else(|| object.clone())
    }

    /// Whether a pod or a node has the condition `Ready`.
    pub(crate) fn is_ready(self, object: &Object) -> bool {
        let conditions = self.decode_at(object, &Pod::FIELD.status().conditions());
        let mut conditions = conditions.as_array().into_iter().flatten().map(Condition::new);
        conditions.any(|one| one.r#type() == "Ready" && one.status().is_true())
    }

    /// The message of the newest Warning about the object with one of `reasons`, or with any if
    /// there is none.
    pub(crate) fn newest_warning(self, about: &Object, reasons: &[&str]) -> Option<String> {
        self.warnings(about, reasons).next()
    }

    /// The messages of all such Warnings, newest first.
    pub(crate) fn warnings(
        self,
        about: &Object,
        reasons: &[&str],
    ) -> impl Iterator<Item = String> + use<'a> {
        let warnings = self.events(about, "Warning", reasons).into_iter();
        warnings.map(move |event| Event::new(&self.decode(event)).message().into())
    }

    /// Whether a probe has made the node stop the run of this container that began at `since`.
    pub(crate) fn is_killed_by_probe(self, pod: &Object, container: &str, since: Millis) -> bool {
        let field = format!("{{{container}}}");
        let newest = |reason, words| {
            let mut events = self.events(pod, "Normal", &[reason]).into_iter();
            events.find_map(|event| {
                let value = self.decode(event);
                let event = Event::new(&value);
                let is_wanted = event.involved_object().field_path().ends_with(&field)
                    && event.message().contains(words);
                is_wanted.then(|| (event.count().unwrap_or(1), event.last_timestamp().millis()))
            })
        };
        let Some((kills, last)) = newest("Killing", " probe, will be restarted") else {
            return false;
        };
        // A node limits the rate of its Events. If those of this run are missing, the earlier runs
        // stand for it.
        let has_always_killed =
            |(starts, started)| kills + 1 >= starts && (kills > 1 || started < Some(since));
        last >= Some(since) || newest("Started", "").is_some_and(has_always_killed)
    }

    /// Newest first. Without `reasons`, they may have any.
    fn events(self, about: &Object, r#type: &str, reasons: &[&str]) -> Vec<&'a Arc<Object>> {
        // The name of an Event starts with that of its object, and a dot.
        let namespace = &*about.key.namespace;
        let start = format!("{}.", about.key.name);
        let events = self.past.present;
        let events = events.list_after(Event::RESOURCE, Some(namespace), Some((namespace, &start)));
        let uid = about.uid.to_string();
        let events = self.readable(events.take_while(|event| event.key.name.starts_with(&start)));
        let events = events.filter(|event| {
            let field = |name| event.facet.field(name).unwrap_or_default();
            (field("type"), field("involvedObject.uid")) == (r#type, &uid)
                && event.created <= self.past.now
                && (reasons.is_empty() || reasons.contains(&field("reason")))
        });
        let mut events: Vec<_> = events.collect();
        events.sort_by_key(|event| std::cmp::Reverse(event.revision));
        events
    }

    /// The matching changes, newest first. If the log cannot be read, the answer says so.
    pub(crate) fn changes(self, query: ChangeQuery) -> impl Iterator<Item = RecordedChange> + 'a {
        let query = self.bounded(query);
        let wanted = query.limit;
        let mut scan = Scan::new(self.past, query);
        let next = move || {
            let step = scan.step();
            if let Ok(ScanStep::Cut(rest)) = step {
                self.omit(Omission::UnsearchedUpTo(rest));
            }
            self.paid(step)
        };
        // The caller has chosen the limit, so only an earlier end is an omission.
        std::iter::from_fn(next).take(wanted)
    }

    fn bounded(self, query: ChangeQuery) -> ChangeQuery {
        let limit = if self.spend(WHY_QUERY_BYTES) { query.limit } else { 0 };
        ChangeQuery { through: query.through.min(self.revision), limit, ..query }
    }

    fn paid(self, step: Result<ScanStep, api::status::Status>) -> Option<RecordedChange> {
        match step {
            Ok(ScanStep::Change(change)) => self.spend(bytes_of(&change)).then_some(change),
            Ok(ScanStep::End | ScanStep::Cut(_)) => None,
            Err(error) => {
                self.omit(Omission::UnreadableHistory(error.message.clone()));
                None
            }
        }
    }

    /// At most `limit` changes of the objects with this key, from `through` backwards.
    pub(crate) fn versions(
        self,
        key: &Key,
        through: Revision,
        limit: usize,
    ) -> impl Iterator<Item = RecordedChange> + use<'a> {
        self.changes(ChangeQuery { through, ..ChangeQuery::newest(Scope::object(key), limit) })
    }

    fn readable<I: Iterator<Item = &'a Arc<Object>>>(
        self,
        objects: I,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a, I> {
        let affordable = objects.take_while(move |_| self.spend(WHY_LOOKUP_BYTES));
        affordable.filter(move |object| self.past.access.may_read(object))
    }

    pub(crate) fn controller(self, object: &Object) -> Option<Arc<Object>> {
        let uid = object.facet.controller()?.uid;
        let references = self.decode_at(object, &AnyObject::FIELD.metadata().owner_references());
        let mut references = references.as_array()?.iter().map(OwnerReference::new);
        let owner = references.find(|reference| reference.controller() == Some(true))?;
        let kind = self.past.kinds.by_api_version(owner.api_version(), owner.kind())?;
        let namespace = if kind.namespaced { &*object.key.namespace } else { "" };
        self.get(&Key::new(&kind.resource, namespace, owner.name())).filter(|it| it.uid.0 == uid)
    }
}

/// The pod template of a workload; null for another kind.
pub(crate) fn pod_template<'v>(kinds: &KindRegistry, key: &Key, value: &'v Value) -> &'v Value {
    let kind = kinds.by_resource(&key.resource);
    let path = kind.and_then(|kind| api::kinds::strategy(kind).pod_template);
    path.map_or(&Value::Null, |path| path.split('.').fold(value, |value, field| &value[field]))
}
