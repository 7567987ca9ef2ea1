//! Follows the pods of the model, and sums up their changes for each workload.
use super::answer::{Forecast, ReadyPods, WaitingPods, Workload};
use super::drain::Drain;
use super::hidden::{Placement, is_new_pod};
use crate::describe::short_name;
use crate::limits::{FORECAST_WARNINGS_MAX, FORECAST_WORKLOADS_MAX};
use crate::past::Past;
use api::kinds::conditions;
use api::kinds::core::pod::conditions::POD_SCHEDULED;
use api::kinds::core::pod::eviction::is_ready;
use api::kinds::core::pod::references::volume_claims;
use api::typed::apps_v1::{DaemonSet, ReplicaSet};
use api::typed::core_v1::{Event, Node, PersistentVolume, PersistentVolumeClaim, Pod};
use api::volume_binding::local_path;
use model::object::facet::Owner;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use reconciler::cluster_model::pods::{node_of, phase};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

/// Stands for the node of a pod that `Placement::Supposed` has started.
const SOME_NODE: &str = "some node";

/// It sees only the objects that the caller may read.
pub(super) struct Observer<'a> {
    past: Past<'a>,
    start: Millis,
    placement: Placement,
    /// Whether a pod was created, or one of a DaemonSet was written.
    pub(super) needs_nodes: bool,
    /// The namespaces in which something has changed.
    pub(super) namespaces: BTreeSet<Arc<str>>,
    /// The pods that their nodes could not start, each with the input that it lacks.
    pub(super) unstarted: BTreeMap<Uid, String>,
    /// By namespace and name.
    workloads: BTreeMap<(Arc<str>, String), Observed>,
    /// By the Event's object and reason.
    warnings: BTreeMap<(String, String), String>,
}

#[derive(Default)]
struct Observed {
    ready: ReadyPods,
    /// The pods that were written.
    pods: BTreeSet<Key>,
    preempted: BTreeSet<Key>,
    /// When one of its pods was last created, bound or deleted, or changed its readiness.
    changed: Millis,
}

impl<'a> Observer<'a> {
    pub(super) fn new(past: Past<'a>, start: Millis, placement: Placement) -> Self {
        Self {
            past,
            start,
            placement,
            needs_nodes: false,
            namespaces: BTreeSet::new(),
            unstarted: BTreeMap::new(),
            workloads: BTreeMap::new(),
            warnings: BTreeMap::new(),
        }
    }

    /// `view` includes the event.
    pub(super) fn note(&mut self, event: &WatchEvent, view: &View) {
        let object = &event.object;
        if !object.key.namespace.is_empty() {
            self.namespaces.insert(object.key.namespace.clone());
        }
        match &*object.key.resource {
            Pod::RESOURCE if self.past.access.may_read(object) => self.note_pod(event, view),
            Event::RESOURCE if event.event_type != EventType::Deleted => self.note_event(object),
            _ => {}
        }
    }

    /// Returns the workloads and the warnings. `end` is the model's last view, and `node` is
    /// drained or lost.
    pub(super) fn finish(
        mut self,
        end: &View,
        node: Option<&str>,
        drain: Option<&Drain>,
    ) -> Forecast {
        for pod in drain.iter().flat_map(|drain| &drain.remaining) {
            if self.past.access.may_read(pod) {
                self.workload_of(pod, end).pods.insert(pod.key.clone());
            }
        }

        let mut workloads = Vec::new();
        for ((namespace, name), observed) in &self.workloads {
            let mut workload = Workload {
                namespace: namespace.to_string(),
                name: name.clone(),
                ready: observed.ready,
                preempted: observed.preempted.len(),
                seconds: observed.changed.since(self.start).as_secs(),
                ..Workload::default()
            };
            let unchanged = workload.clone();
            for key in &observed.pods {
                self.add_pod(&mut workload, key, end, node);
                if let Some(drain) = drain {
                    self.add_eviction(&mut workload, key, drain);
                }
            }
            self.hide_nodes(&mut workload.stopped);
            self.hide_nodes(&mut workload.started);
            let ReadyPods { now, lowest, afterwards } = workload.ready;
            if workload != unchanged || lowest < now || afterwards != now {
                workloads.push(workload);
            }
        }

        workloads.sort_by_key(|workload| {
            let waits = workload.pending.is_some() || workload.blocked.is_some();
            (!waits, workload.ready.afterwards >= workload.ready.now)
        });
        let omitted = workloads.len().saturating_sub(FORECAST_WORKLOADS_MAX);
        workloads.truncate(FORECAST_WORKLOADS_MAX);
        let warnings = self.warnings.into_values().collect();
        Forecast { workloads, omitted, warnings, ..Forecast::default() }
    }

    fn note_pod(&mut self, event: &WatchEvent, view: &View) {
        let pod = &event.object;
        let is_daemon = pod.facet.controller().is_some_and(|owner| &*owner.kind == DaemonSet::KIND);
        self.needs_nodes |= is_new_pod(event) || is_daemon;
        let before = event.before.as_deref();
        let after = (event.event_type != EventType::Deleted).then_some(&**pod);
        let observed = self.workload_of(pod, view);
        observed.pods.insert(pod.key.clone());
        if pod.mentions(&Pod::FIELD.status().conditions(), scheduler::PREEMPTED) {
            observed.preempted.insert(pod.key.clone());
        }

        let served = before.is_some_and(is_serving);
        let serves = after.is_some_and(is_serving);
        let ready = &mut observed.ready;
        ready.afterwards = (ready.afterwards + usize::from(serves)).saturating_sub(served.into());
        ready.lowest = ready.lowest.min(ready.afterwards);
        let place = |pod: &Object| (node_of(pod).is_some(), pod.facet.deleting.is_some());
        if served != serves || before.map(place) != after.map(place) {
            observed.changed = event.time;
        }
    }

    fn note_event(&mut self, object: &Object) {
        let is_warning = object.facet.field("type") == Some("Warning");
        if !is_warning || self.warnings.len() >= FORECAST_WARNINGS_MAX {
            return;
        }
        let value = object.value();
        let event = Event::new(&value);
        let about = Event::new(&value).involved_object();
        // The workloads already say what happens to pods.
        if about.kind() != Pod::KIND && self.past.access.may_read(object) {
            let name = format!("{}/{}", about.kind().to_lowercase(), about.name());
            let warning = format!("{name}: {}", event.message());
            self.warnings.entry((name, event.reason().to_owned())).or_insert(warning);
        }
    }

    fn workload_of(&mut self, pod: &Object, view: &View) -> &mut Observed {
        let past = self.past;
        let namespace = &pod.key.namespace;
        let parent = |owner: &Owner| {
            let find =
                |view: &View| view.get(ReplicaSet::RESOURCE, namespace, &owner.name).cloned();
            let set = find(view).or_else(|| find(past.present))?;
            let is_owner = set.uid == Uid(owner.uid) && past.access.may_read(&set);
            set.facet.controller().filter(|_| is_owner).cloned()
        };
        let owner = pod.facet.controller().map(|owner| parent(owner).unwrap_or(owner.clone()));
        let name = match &owner {
            Some(owner) => format!("{}/{}", owner.kind.to_lowercase(), owner.name),
            None => short_name(past.kinds, &pod.key),
        };

        self.workloads.entry((namespace.clone(), name)).or_insert_with(|| {
            let children = |uid| past.present.list_by_owner(uid);
            let pods: Vec<_> = match owner {
                Some(owner) => children(Uid(owner.uid))
                    .flat_map(|child| children(child.uid).chain([child]))
                    .collect(),
                None => past.present.get_key(&pod.key).into_iter().collect(),
            };
            let counts = |pod: &&Arc<Object>| {
                &*pod.key.resource == Pod::RESOURCE
                    && pod.key.namespace == *namespace
                    && is_serving(pod)
                    && past.access.may_read(pod)
            };
            let now = pods.into_iter().filter(counts).count();
            Observed {
                ready: ReadyPods { now, lowest: now, afterwards: now },
                ..Observed::default()
            }
        })
    }

    /// Compares the pod at `key` in the present and at the end.
    fn add_pod(&self, workload: &mut Workload, key: &Key, end: &View, node: Option<&str>) {
        let is_active =
            |pod: &&Arc<Object>| pod.facet.deleting.is_none() && !phase(pod).is_terminal();
        let old = self.past.present.get_key(key).filter(is_active);
        let new = end.get_key(key).filter(is_active);
        let is_same = old.zip(new).is_some_and(|(old, new)| old.uid == new.uid);
        let old_node = old.and_then(|pod| node_of(pod));

        if let Some(node) = old_node
            && !is_same
        {
            *workload.stopped.entry(node.to_owned()).or_default() += 1;
        }
        if let Some(reason) = new.and_then(|pod| self.unstarted.get(&pod.uid)) {
            return add_waiting(&mut workload.pending, key, || reason.clone());
        }
        match new.map(|pod| (pod, node_of(pod))) {
            Some(_) if !is_same && self.placement == Placement::Supposed => {
                *workload.started.entry(SOME_NODE.to_owned()).or_default() += 1;
            }
            Some((_, Some(node))) if !is_same || old_node.is_none() => {
                *workload.started.entry(node.to_owned()).or_default() += 1;
            }
            Some((pod, None)) if !is_same => {
                add_waiting(&mut workload.pending, key, || self.pending_reason(pod, end, node));
            }
            _ => {}
        }
    }

    /// Merges the nodes that the caller may not read into one key, such as `2 nodes`.
    fn hide_nodes(&self, pods: &mut BTreeMap<String, usize>) {
        let Past { present, access, .. } = self.past;
        let is_readable = |name: &str| {
            name == SOME_NODE
                || access.may_read_all()
                || present.get(Node::RESOURCE, "", name).is_some_and(|node| access.may_read(node))
        };
        let nodes = pods.len();
        let total = pods.values().sum::<usize>();
        pods.retain(|name, _| is_readable(name));

        let key = match nodes - pods.len() {
            0 => return,
            1 => "1 node".to_owned(),
            hidden => format!("{hidden} nodes"),
        };
        let hidden_pods = total - pods.values().sum::<usize>();
        pods.insert(key, hidden_pods);
    }

    fn add_eviction(&self, workload: &mut Workload, key: &Key, drain: &Drain) {
        let Some(budgets) = drain.budgets.get(key) else { return };
        let is_readable = budgets.iter().all(|budget| self.past.access.may_read(budget));
        if drain.remaining.iter().any(|pod| pod.key == *key) {
            let reason = drain.refusals.get(key).filter(|_| is_readable);
            let reason = reason.map_or("the eviction is refused", String::as_str);
            add_waiting(&mut workload.blocked, key, || reason.to_owned());
        } else if is_readable && let Some(budget) = budgets.first() {
            workload.budget = Some(budget.key.name.to_string());
        }
    }

    fn pending_reason(&self, pod: &Object, end: &View, node: Option<&str>) -> String {
        let value = pod.value();
        let readable = |resource, namespace, name: &str| {
            let object = end.get(resource, namespace, name)?;
            self.past.access.may_read(object).then(|| object.value())
        };
        let volumes = volume_claims(&value).filter_map(|claim| {
            let claim =
                readable(PersistentVolumeClaim::RESOURCE, &*pod.key.namespace, &claim.name)?;
            let name = PersistentVolumeClaim::new(&claim).spec().volume_name();
            readable(PersistentVolume::RESOURCE, "", name)
        });
        let volumes: Vec<_> = volumes.collect();
        if let Some(node) = node
            && volumes.iter().any(|volume| local_path::node_of(volume) == Some(node))
        {
            return format!("its volume is on {node}");
        }

        let message =
            conditions::find(&value, POD_SCHEDULED).and_then(|one| one["message"].as_str());
        let scheduler = Pod::new(&value).spec().scheduler_name();
        let message = message.map(|text| text.replace(" no new claims to deallocate,", ""));
        message.unwrap_or_else(|| format!("it waits for the scheduler {scheduler}"))
    }
}

fn add_waiting(pods: &mut Option<WaitingPods>, key: &Key, reason: impl FnOnce() -> String) {
    let first = || WaitingPods { count: 0, pod: key.name.to_string(), reason: reason() };
    pods.get_or_insert_with(first).count += 1;
}

fn is_serving(pod: &Object) -> bool {
    pod.facet.deleting.is_none() && is_ready(pod)
}
