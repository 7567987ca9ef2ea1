//! An in-memory cluster for controller tests: the forecast's model, without the scheduler.
//!
//! It checks that every decision is reproducible, and after each convergence that no controller has
//! more to write.
#![allow(dead_code, reason = "each scenario file uses a part of it")]
pub mod daemons;
pub mod jobs;
pub mod work;

use controllers::framework::admission::Admission;
use controllers::framework::controller::Controller;
use model::cluster::Format;
use model::command::{Change, Command, Condition, Entry, Outcome, Write};
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use reconciler::Reconciler;
use reconciler::cluster_model::{Model, pods};
use serde_json::{Value, json};
use std::assert_matches;
use std::collections::BTreeSet;
use store::apply::apply;
use store::context::Context;
use store::state::State;
use store::time_jumps::{TimeJump, TimeJumps};
use store::view::View;

/// More decisions than this without convergence indicate a hot loop.
const DECISIONS_MAX: usize = 5_000;

pub struct Cluster {
    model: Model,
    /// The kubelet makes pods ready; otherwise they only start.
    pub pods_become_ready: bool,
    /// The kubelet of these nodes is silent.
    pub lost: BTreeSet<String>,
    pub pending_max: usize,
}

pub fn all() -> &'static [Controller] {
    controllers::all()
}

impl Cluster {
    /// Returns a converged cluster with the standard namespaces and `nodes` ready nodes.
    pub fn new(nodes: usize) -> Self {
        let mut cluster = Self {
            model: lead(&View::default(), Millis(1_800_000_000_000)),
            pods_become_ready: true,
            lost: BTreeSet::new(),
            pending_max: usize::MAX,
        };
        cluster.set_format(Format::MAX);
        for name in ["default", "kube-system"] {
            if cluster.view().get("namespaces", "", name).is_none() {
                cluster.create("namespaces", namespace(name));
            }
        }
        for number in 1..=nodes {
            cluster.create("nodes", node(&format!("n{number}")));
        }
        cluster.settle();
        cluster
    }

    /// Writes the cluster's format, as `rutter member upgrade` does.
    pub fn set_format(&mut self, format: Format) {
        let view = self.view();
        let cluster = model::cluster::Cluster { format, ..view.cluster() };
        self.submit(vec![cluster.write(view.cluster_object(model::cluster::SELF))], "");
    }

    /// Submits the migration's commands, as a new leader does. No controller runs meanwhile.
    pub fn migrate(&mut self) {
        // The first round may only raise the format.
        for _ in 0..2 {
            for command in controllers::migration::decide(&self.view()).commands {
                assert_matches!(self.submit(command.writes, ""), Outcome::Done { .. });
            }
        }
        assert_eq!(controllers::migration::decide(&self.view()), Decision::idle());
    }

    pub fn view(&self) -> View {
        self.model.view().clone()
    }

    pub fn now(&self) -> Millis {
        self.model.now()
    }

    pub fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<Value> {
        self.view().get(resource, namespace, name).map(|object| object.value())
    }

    pub fn list(&self, resource: &str, namespace: &str) -> Vec<Value> {
        let namespace = (!namespace.is_empty()).then_some(namespace);
        self.view().list(resource, namespace).map(|object| object.value()).collect()
    }

    /// Pods that count: neither finished nor being deleted.
    pub fn active(&self, namespace: &str) -> Vec<Value> {
        let mut pods = self.list("pods", namespace);
        pods.retain(|pod| {
            pod["metadata"]["deletionTimestamp"].is_null() && pod["status"]["phase"] != "Failed"
        });
        pods
    }

    pub fn create(&mut self, resource: &str, value: Value) {
        let meta = |field: &str| value["metadata"][field].as_str().unwrap_or("").to_owned();
        let key = Key::new(resource, &meta("namespace"), &meta("name"));
        let body = api::kinds::body(resource, &value).expect("an object");
        let outcome = self.submit(
            vec![Write { key, condition: Condition::Absent, change: Change::Put(body) }],
            "",
        );
        assert_matches!(outcome, Outcome::Done { .. });
    }

    /// Changes an object as a client does: a changed spec is a new generation.
    pub fn update(
        &mut self,
        resource: &str,
        namespace: &str,
        name: &str,
        change: impl FnOnce(&mut Value),
    ) {
        let object =
            self.view().get(resource, namespace, name).cloned().expect("the object to update");
        let mut value = object.value();
        let spec = value["spec"].clone();
        change(&mut value);
        if value["spec"] != spec {
            value["metadata"]["generation"] =
                (value["metadata"]["generation"].as_u64().unwrap_or(0) + 1).into();
        }
        self.put(&object, &value);
    }

    /// Sets one key of the ConfigMap `kube-system/parts`, and lets the cluster converge.
    pub fn select_part(&mut self, part: &str, choice: &str) {
        if self.view().get_key(&api::parts::key()).is_none() {
            self.create("configmaps", api::parts::initial());
        }
        self.update("configmaps", "kube-system", "parts", |parts| {
            parts["data"][part] = choice.into()
        });
        self.settle();
    }

    /// Binds a pod as the scheduler does, and returns the names of the controllers that have queued
    /// keys afterwards.
    pub fn bind(&mut self, pod: &Object, node: &str) -> BTreeSet<&'static str> {
        let node = self.view().get("nodes", "", node).cloned().expect("the node");
        self.submit(
            api::kinds::core::pod::binding::bind(pod, &node, self.now()).into_iter().collect(),
            "bind",
        );
        self.model.queued().filter_map(|(reconciler, _)| reconciler.map(Reconciler::name)).collect()
    }

    fn put(&mut self, object: &Object, value: &Value) {
        let body = api::kinds::body(&object.key.resource, value).expect("an object");
        let condition = Condition::Revision(object.revision);
        let outcome = self.submit(
            vec![Write { key: object.key.clone(), condition, change: Change::Put(body) }],
            "",
        );
        assert_matches!(outcome, Outcome::Done { .. });
    }

    /// Deletes an object as the API server does. `finalizer` is a finalizer to add, such as
    /// `orphan`, or empty.
    pub fn delete(&mut self, resource: &str, namespace: &str, name: &str, finalizer: &str) {
        let object =
            self.view().get(resource, namespace, name).cloned().expect("the object to delete");
        let graceful = resource == "namespaces" || resource == "pods";
        if finalizer.is_empty() && !object.facet.finalizers && !graceful {
            let write = Write {
                key: object.key.clone(),
                condition: Condition::Exists,
                change: Change::Delete,
            };
            self.submit(vec![write], "");
            return;
        }
        let mut value = object.value();
        value["metadata"]["deletionTimestamp"] = self.now().rfc3339().into();
        value["metadata"]["deletionGracePeriodSeconds"] =
            if resource == "pods" { 30 } else { 0 }.into();
        if !finalizer.is_empty() {
            value["metadata"]["finalizers"] = json!([finalizer]);
        }
        if resource == "namespaces" {
            value["status"]["phase"] = "Terminating".into();
        }
        self.put(&object, &value);
    }

    pub fn submit(&mut self, writes: Vec<Write>, note: &str) -> Outcome {
        self.model.submit(Command { note: note.into(), ..store::testing::command(0, writes) })
    }

    /// Alternates the controllers and the kubelet until convergence. Returns the pods after each
    /// run of the controllers.
    pub fn turns(&mut self, pods: fn(&Self) -> String) -> Vec<String> {
        let mut turns = Vec::new();
        loop {
            self.run_controllers();
            let now = pods(self);
            if turns.last() != Some(&now) {
                turns.push(now);
            }
            if !self.kubelet() {
                self.settle();
                return turns;
            }
        }
    }

    /// Runs the controllers and the kubelet until the cluster converges, then checks it.
    pub fn settle(&mut self) {
        self.run_controllers();
        while self.kubelet() {
            self.run_controllers();
        }
        self.check_converged();
    }

    /// Runs the controllers without the kubelet.
    pub fn run_controllers(&mut self) {
        self.run_only(|_| true);
    }

    /// Runs the controllers that are selected by name, and drops the keys of the others. Returns
    /// the key of each decision.
    pub fn run_only(&mut self, selected: impl Fn(&str) -> bool) -> Vec<Key> {
        let mut decided = Vec::new();
        loop {
            let Some((reconciler, key)) = self.model.queued().next() else { return decided };
            match reconciler {
                Some(&Reconciler::Controller(controller)) if selected(controller.name) => {
                    let key = key.clone();
                    assert!(
                        decided.len() < DECISIONS_MAX,
                        "hot loop: {} at {key}",
                        controller.name
                    );
                    self.check_step(controller, &key);
                    decided.push(key);
                }
                _ => self.model.skip(),
            }
        }
    }

    /// Makes the next decision, which must be accepted and reproducible.
    fn check_step(&mut self, controller: Controller, key: &Key) {
        let view = self.view();
        self.model.take_written();
        self.model.admission = Admission::of(&view);
        self.model.step();
        let written = self.model.take_written();
        if written.is_empty() {
            return;
        }

        let what = format!("{} at {key}", controller.name);
        let again = controller.decision(Context::of(&view), key).commands;
        assert_eq!(written.len(), again.len(), "{what} is not reproducible");
        for (written, again) in written.iter().zip(again) {
            let Command { writes, note, .. } = &written.entry.commands[0];
            assert!(!writes.is_empty(), "an empty command of {what}");
            assert_matches!(written.outcome, Outcome::Done { .. }, "{what}: {:?}", written.outcome);
            assert_eq!(
                (writes, &**note),
                (&again.writes, &*again.note),
                "{what} is not reproducible"
            );
        }
    }

    /// Sets the log's time back, as the leader does when the clocks have jumped.
    pub fn set_time_back(&mut self, seconds: u64) {
        let jump = TimeJump { from: self.now(), to: Millis(self.now().0 - seconds * 1_000) };
        let record = vec![TimeJumps::record(&self.view(), jump)];
        let entry = Entry::new(jump.to, 1, vec![store::testing::command(0, record)]);
        let mut state = State::from(self.view());
        apply(&mut state, self.view().index() + 1, &Entry { sets_time: true, ..entry });
        self.model = lead(&state.view(), jump.to);
        self.settle();
    }

    /// Simulates a leader change: clears the queue and the timers, then queues all keys.
    pub fn new_leader(&mut self) {
        self.model = lead(&self.view(), self.now());
    }

    /// Checks that no controller has more to write for any key.
    pub fn check_converged(&mut self) {
        let view = self.view();
        for controller in all() {
            for key in (controller.all)(&view) {
                let Decision { commands, .. } =
                    controller.decision(Context::at(&view, self.now()), &key);
                assert!(
                    commands.is_empty(),
                    "{} has not converged at {key}: {commands:?}",
                    controller.name
                );
            }
        }
    }

    /// Advances the time. Timers fire in order, and the cluster converges after each.
    pub fn advance(&mut self, seconds: u64) {
        let end = Millis(self.now().0 + seconds * 1_000);
        while let Some(at) = self.model.next_timer().filter(|at| *at <= end) {
            self.set_time(at);
            self.settle();
        }
        self.set_time(end);
        self.settle();
    }

    /// Advances the time without running the controllers.
    pub fn pass(&mut self, seconds: u64) {
        self.set_time(Millis(self.now().0 + seconds * 1_000));
    }

    fn set_time(&mut self, time: Millis) {
        self.model.set_time(time);
        // A decision takes its time from the newest entry.
        self.submit(Vec::new(), "");
    }

    /// Binds, starts, readies and removes pods, all at once; true if there was anything to do.
    pub fn kubelet(&mut self) -> bool {
        let view = self.view();
        let nodes = view.list("nodes", None).map(|node| &*node.key.name);
        let alive: Vec<&str> = nodes.filter(|name| !self.lost.contains(*name)).collect();
        for (number, pod) in view.list("pods", None).enumerate() {
            match pods::node_of(pod) {
                Some(node) if alive.contains(&node) => self.run_pod(pod),
                None if pod.facet.deleting.is_none() && number < self.pending_max => {
                    let mut value = pod.value();
                    let node = match named_node(&value) {
                        Some(name) => alive.iter().find(|node| **node == name),
                        None => alive.iter().cycle().nth(number),
                    };
                    let Some(node) = node else { continue };
                    value["spec"]["nodeName"] = (*node).into();
                    self.put(pod, &value);
                }
                _ => {}
            }
        }
        self.view().revision() != view.revision()
    }

    fn run_pod(&mut self, pod: &Object) {
        if pod.facet.deleting.is_some() {
            // The test decides when and how a pod with a finalizer ends.
            if !pod.facet.finalizers {
                self.submit(Vec::from_iter(pods::stop(pod)), "");
            }
        } else if pod.facet.field("status.phase") == Some("Pending") {
            let status = json!({"ready": self.pods_become_ready, "restartCount": 0});
            let mut value = pods::with_containers(&self.view(), pod, &status, self.now());
            // Tests change the readiness in the first condition.
            let conditions = value["status"]["conditions"].as_array_mut().expect("conditions");
            conditions.sort_by_key(|condition| condition["type"] != "Ready");
            self.put(pod, &value);
        }
    }
}

/// A model in which a new leader has queued all keys.
fn lead(view: &View, now: Millis) -> Model {
    let controllers = all().iter().copied().map(Reconciler::Controller).collect();
    let mut model = Model::with_reconcilers(view, now, controllers);
    model.queue_all();
    model
}

/// The node that a pod asks for by name.
fn named_node(pod: &Value) -> Option<String> {
    let required =
        &pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0].as_str().map(str::to_owned)
}

pub fn namespace(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": name},
        "spec": {"finalizers": ["kubernetes"]},
        "status": {"phase": "Active"},
    })
}

pub fn node(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
        "spec": {},
        "status": {
            "allocatable": {"cpu": "4", "memory": "8Gi", "pods": "110"},
            "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady"}],
        },
    })
}

/// A Deployment as admission leaves it.
pub fn deployment(name: &str, replicas: u64) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {
            "name": name, "namespace": "default", "generation": 1,
            "labels": {"app": name},
        },
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "revisionHistoryLimit": 10, "progressDeadlineSeconds": 600,
            "strategy": {
                "type": "RollingUpdate",
                "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"},
            },
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "c", "image": "one"}]},
            },
        },
    })
}

pub fn replica_set(name: &str, replicas: u64) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "ReplicaSet",
        "metadata": {"name": name, "namespace": "default", "generation": 1},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "c", "image": "one"}]},
            },
        },
    })
}

/// A StatefulSet as admission leaves it.
pub fn stateful_set(name: &str, replicas: u64) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet",
        "metadata": {"name": name, "namespace": "default", "generation": 1},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "serviceName": "peers", "podManagementPolicy": "OrderedReady",
            "revisionHistoryLimit": 10,
            "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "c", "image": "one"}]},
            },
        },
    })
}

/// A DaemonSet as admission leaves it.
pub fn daemon_set(name: &str) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet",
        "metadata": {"name": name, "namespace": "default", "generation": 1},
        "spec": {
            "selector": {"matchLabels": {"app": name}},
            "revisionHistoryLimit": 10,
            "updateStrategy": {
                "type": "RollingUpdate",
                "rollingUpdate": {"maxUnavailable": 1, "maxSurge": 0},
            },
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "c", "image": "one"}]},
            },
        },
    })
}

pub fn pod(name: &str, labels: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "default", "labels": labels},
        "spec": {"containers": [{"name": "c", "image": "one"}]},
        "status": {"phase": "Pending"},
    })
}

/// The condition of type `kind`: (status, reason).
pub fn condition<'a>(object: &'a Value, kind: &str) -> (&'a str, &'a str) {
    let conditions = object["status"]["conditions"].as_array();
    let found = conditions.into_iter().flatten().find(|condition| condition["type"] == kind);
    found.map_or(("", ""), |found| {
        (found["status"].as_str().unwrap_or(""), found["reason"].as_str().unwrap_or(""))
    })
}
