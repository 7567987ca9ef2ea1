//! The model of a cluster, in which a test asks the scheduler for each decision,
//! and builders of objects.
use model::command::{Change, Condition, Outcome, Write};
use model::decision::Decision;
use model::object::key::Key;
use model::revision::Millis;
use reconciler::cluster_model::Model;
use scheduler::Cache;
use scheduler::explanation::Explanation;
use serde_json::{Value, json};
use std::assert_matches;
use store::context::Context;
use store::view::View;

pub const HOST: &str = "kubernetes.io/hostname";
pub const ZONE: &str = "topology.kubernetes.io/zone";
pub const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
pub const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
pub const GROUPS: &str = "podgroups.scheduling.k8s.io";
pub const BUDGETS: &str = "poddisruptionbudgets.policy";

pub struct TestCluster {
    model: Model,
    pub cache: Cache,
    pub now: u64,
    /// The number of events that asked for a decision.
    pub wakes: usize,
}

impl TestCluster {
    pub fn new() -> Self {
        let model = Model::with_reconcilers(&View::default(), Millis(0), Vec::new());
        let mut world = Self { model, cache: Cache::default(), now: 1_800_000_000_000, wakes: 0 };
        world.put(
            "namespaces",
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}}),
        );
        world
    }

    pub fn view(&self) -> View {
        self.model.view().clone()
    }

    pub fn submit(&mut self, writes: Vec<Write>) -> Outcome {
        self.model.set_time(Millis(self.now));
        let outcome = self.model.write("test", "test", writes);
        for event in self.model.take_written().iter().flat_map(|written| &written.events) {
            self.wakes += scheduler::keys(event).len();
        }
        outcome
    }

    /// Creates or replaces.
    pub fn put(&mut self, resource: &str, value: Value) {
        let text = |member: &str| value["metadata"][member].as_str().unwrap_or("").to_owned();
        let key = Key::new(resource, &text("namespace"), &text("name"));
        let condition =
            if self.view().get_key(&key).is_some() { Condition::Exists } else { Condition::Absent };
        let body = api::kinds::body(resource, &value).expect("an object");
        let outcome = self.submit(vec![Write { key, condition, change: Change::Put(body) }]);
        assert_matches!(outcome, Outcome::Done { .. });
    }

    pub fn delete(&mut self, resource: &str, namespace: &str, name: &str) {
        let key = Key::new(resource, namespace, name);
        self.submit(vec![Write { key, condition: Condition::Exists, change: Change::Delete }]);
    }

    /// Decides, and checks that the plain scheduler agrees.
    pub fn decide(&mut self) -> Decision {
        let view = self.view();
        let context = Context::at(&view, Millis(self.now));
        let decision = scheduler::decide(context, &mut self.cache);
        assert_eq!(decision, scheduler::decide_plainly(context));
        decision
    }

    pub fn apply(&mut self, decision: Decision) {
        for draft in decision.commands {
            serde_json::from_str::<Value>(&draft.note).expect("a note is JSON");
            let outcome = self.submit(draft.writes);
            assert_matches!(outcome, Outcome::Done { .. });
        }
    }

    /// Decides and applies until there is nothing left to do.
    pub fn settle(&mut self) {
        for _ in 0..50 {
            let decision = self.decide();
            assert_eq!(self.cache.verify(&self.view()), Ok(()));
            if decision.commands.is_empty() {
                return assert!(
                    decision.wake_at.is_none_or(|at| at.0 > self.now),
                    "an idle scheduler wakes itself"
                );
            }
            self.apply(decision);
        }
        panic!("hot loop");
    }

    /// Creates the objects and settles.
    pub fn add(&mut self, resource: &str, values: impl IntoIterator<Item = Value>) {
        values.into_iter().for_each(|value| self.put(resource, value));
        self.settle();
    }

    pub fn terminating(&self) -> Vec<String> {
        let view = self.view();
        view.list("pods", None)
            .filter(|pod| pod.facet.deleting.is_some())
            .map(|pod| pod.key.name.to_string())
            .collect()
    }

    pub fn finish_terminations(&mut self) {
        self.terminating().iter().for_each(|name| self.delete("pods", "default", name));
        self.settle();
    }

    pub fn explain(&self, name: &str) -> Explanation {
        scheduler::explain(Context::of(&self.view()), &Key::new("pods", "default", name))
            .expect("the pod")
    }

    /// Returns the messages of the Events with this reason.
    pub fn events(&self, reason: &str) -> Vec<String> {
        let view = self.view();
        let events = view
            .list("events", None)
            .map(|event| event.value())
            .filter(|event| event["reason"] == reason);
        events.map(|event| event["message"].as_str().expect("a message").to_owned()).collect()
    }

    pub fn nomination(&self, name: &str) -> String {
        self.pod(name)["status"]["nominatedNodeName"].as_str().unwrap_or("").to_owned()
    }

    /// Returns the filters' part of the message.
    pub fn refusal(&self, name: &str) -> String {
        let message = self.message(name);
        let end = message.find(" no new claims").or(message.find(" preemption:"));
        message[..end.unwrap_or(message.len())].to_owned()
    }

    pub fn pod(&self, name: &str) -> Value {
        self.view().get("pods", "default", name).expect("the pod").value()
    }

    pub fn node_of(&self, name: &str) -> String {
        self.pod(name)["spec"]["nodeName"].as_str().unwrap_or("").to_owned()
    }

    /// Returns the message of the condition `PodScheduled`, if it is false.
    pub fn message(&self, name: &str) -> String {
        let pod = self.pod(name);
        let condition = pod["status"]["conditions"].as_array().into_iter().flatten();
        let mut condition = condition.filter(|condition| {
            condition["type"] == "PodScheduled" && condition["status"] == "False"
        });
        condition
            .next()
            .and_then(|condition| condition["message"].as_str())
            .unwrap_or("")
            .to_owned()
    }
}

pub fn node(name: &str, cpu: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
        "spec": {},
        "status": {"allocatable": {"cpu": cpu, "memory": "8Gi", "pods": "10"}},
    })
}

pub fn zoned(name: &str, zone: &str) -> Value {
    let mut node = node(name, "8");
    node["metadata"]["labels"]["topology.kubernetes.io/zone"] = zone.into();
    node
}

pub fn pod(name: &str, cpu: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "default", "labels": {"app": "web"}},
        "spec": {
            "schedulerName": "default-scheduler",
            "containers": [{
                "name": "c", "image": "i",
                "resources": {"requests": {"cpu": cpu, "memory": "64Mi"}},
            }],
        },
        "status": {"phase": "Pending"},
    })
}

/// Gives the pod the largest memory request that can be represented.
pub fn large(pod: Value) -> Value {
    let container = json!([{
        "name": "c", "image": "i",
        "resources": {"requests": {"cpu": "1m", "memory": "10Pi"}},
    }]);
    with(pod, &["spec", "containers"], container)
}

pub fn with(mut value: Value, path: &[&str], new: Value) -> Value {
    let mut field = &mut value;
    for step in path {
        field = &mut field[*step];
    }
    *field = new;
    value
}

pub fn spec(value: Value, field: &str, new: impl Into<Value>) -> Value {
    with(value, &["spec", field], new.into())
}

pub fn app(pod: Value, app: &str) -> Value {
    with(pod, &["metadata", "labels", "app"], app.into())
}

pub fn ranked(name: &str, cpu: &str, priority: i64) -> Value {
    spec(pod(name, cpu), "priority", priority)
}

pub fn running(name: &str, cpu: &str, priority: i64, node: &str) -> Value {
    spec(ranked(name, cpu, priority), "nodeName", node)
}

pub fn object(kind: &str, namespace: &str, name: &str, spec: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": kind,
        "metadata": {"name": name, "namespace": namespace},
        "spec": spec,
    })
}

pub fn term(key: &str, app: &str) -> Value {
    json!({"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}})
}

pub fn required(kind: &str, term: Value) -> Value {
    json!({kind: {REQUIRED: [term]}})
}

pub fn preferred(kind: &str, term: Value) -> Value {
    json!({kind: {PREFERRED: [{"weight": 7, "podAffinityTerm": term}]}})
}

pub fn spread(key: &str, app: &str, action: &str) -> Value {
    with(with(term(key, app), &["maxSkew"], json!(1)), &["whenUnsatisfiable"], action.into())
}

pub fn named_node(name: &str) -> Value {
    let term =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [name]}]});
    json!({"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}})
}

pub fn budget(app: &str, allowed: usize) -> Value {
    let budget = object(
        "PodDisruptionBudget",
        "default",
        app,
        json!({"selector": {"matchLabels": {"app": app}}}),
    );
    with(budget, &["status", "disruptionsAllowed"], allowed.into())
}

pub fn gang(min_count: usize) -> Value {
    object(
        "PodGroup",
        "default",
        "g",
        json!({"schedulingPolicy": {"gang": {"minCount": min_count}}}),
    )
}

pub fn member(pod: Value) -> Value {
    spec(pod, "schedulingGroup", json!({"podGroupName": "g"}))
}

/// Returns the scheduler's ConfigMap with these lines of YAML.
pub fn configuration(yaml: &str) -> Value {
    let file = format!(
        "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n{yaml}"
    );
    with(
        object("ConfigMap", "kube-system", "kube-scheduler", Value::Null),
        &["data", "config.yaml"],
        file.into(),
    )
}
