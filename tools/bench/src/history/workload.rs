//! The writes of `rutter-bench history`. Of 50 revisions, about 25 are those of pods, 16 those of
//! Events, 8 renew a Lease, and 1 is a person's change of a ConfigMap.
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{ConfigMap, Event, Pod};
use debugger::testing::{TestCluster, objects};
use model::command::{Change, Command, CommandId, Condition, Write};
use model::object::Body;
use model::object::facet::Facet;
use model::object::key::Key;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::time::Duration;
use store::view::View;

/// The namespace of the incident, whose Deployment `web` has crashing pods.
pub(super) const INCIDENT: &str = "shop";
const NAMESPACES: usize = 100;
const NODES: usize = 1_000;
/// The versions of a pod before its deletion.
const POD_VERSIONS: u64 = 7;

/// A cluster in which bob has changed a ConfigMap, and the pods of alice's rollout then crashed.
pub(super) fn incident() -> TestCluster {
    let mut cluster = TestCluster::new(3);
    let config = |mode| {
        let metadata = json!({"name": "web", "namespace": INCIDENT});
        let data = json!({"MODE": mode});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
    };
    let mut web = objects::deployment(INCIDENT, "web", 5);
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
        json!([{"configMapRef": {"name": "web"}}]);
    for object in [objects::namespace(INCIDENT), config("good"), web.clone()] {
        cluster.apply("alice", "kubectl", object);
        cluster.settle();
    }
    cluster.advance(Duration::from_secs(600));
    cluster.apply("bob", "kubectl", config("fast"));
    cluster.advance(Duration::from_secs(600));

    cluster.set_pods_start(false);
    web["spec"]["template"]["metadata"]["annotations"] = json!({"restarted": "true"});
    let restart = cluster.apply("alice", "kubectl", web);
    cluster.settle();
    let pods = cluster.view().list(Pod::RESOURCE, Some(INCIDENT));
    let new = pods.filter(|pod| pod.revision > restart && pod.facet.deleting.is_none());
    for key in new.map(|pod| pod.key.clone()).collect::<Vec<_>>() {
        cluster.crash_pod(&key, 1);
    }
    cluster.settle();
    cluster
}

pub(super) fn namespace(number: usize) -> String {
    format!("team-{}", number % NAMESPACES)
}

pub(super) fn config_map_key(number: usize) -> Key {
    Key::new(ConfigMap::RESOURCE, &namespace(number), "settings")
}

pub(super) struct Workload {
    /// The commands so far.
    count: usize,
    /// The key of each pod that exists, or is created next.
    pods: Vec<Key>,
    /// The Events that exist, oldest first.
    events: VecDeque<Key>,
    pod: Value,
}

impl Workload {
    pub(super) fn new(pods: u32) -> Self {
        // At any time, an eighth of the slots is between two pods.
        let slots = pods as usize * 23 / 20;
        let pods = (0..slots).map(|slot| pod_key(slot, slot)).collect();
        Self { count: 0, pods, events: VecDeque::new(), pod: pod_template() }
    }

    pub(super) fn next(&mut self, view: &View) -> Command {
        self.count += 1;
        let number = scatter(self.count);
        let node = format!("node-{}", number % NODES);
        let (actor, write) = match self.count % 50 {
            0 => ("alice".into(), self.config_map(view, number)),
            1..=8 => (format!("system:node:{node}"), lease(view, &node)),
            9..=24 => (format!("system:node:{node}"), self.event(view, number)),
            _ => (format!("system:node:{node}"), self.pod(view, number % self.pods.len())),
        };
        let id = CommandId(u128::MAX - self.count as u128);
        Command {
            id,
            actor: actor.into(),
            agent: "bench".into(),
            writes: vec![write],
            ..Command::default()
        }
    }

    fn config_map(&self, view: &View, number: usize) -> Write {
        let data =
            json!({"settings": "name = value\n".repeat(40), "version": self.count.to_string()});
        let mut object = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": data});
        put(view, config_map_key(number), &mut object, Facet::default())
    }

    fn event(&mut self, view: &View, number: usize) -> Write {
        if self.events.len() > self.pods.len() / 2
            && let Some(key) = self.events.pop_front()
        {
            return Write { key, condition: Condition::Exists, change: Change::Delete };
        }
        let pod = &self.pods[number % self.pods.len()];
        let key = Key::new(Event::RESOURCE, &pod.namespace, &format!("{}.{number:016x}", pod.name));
        self.events.push_back(key.clone());
        let mut event = json!({
            "apiVersion": "v1", "kind": "Event", "type": "Normal", "reason": "Started", "count": 1,
            "message": "Started container web", "source": {"component": "kubelet"},
            "involvedObject": {"kind": "Pod", "namespace": &*pod.namespace, "name": &*pod.name},
            "firstTimestamp": view.time().rfc3339(), "lastTimestamp": view.time().rfc3339(),
        });
        put(view, key, &mut event, Facet::default())
    }

    fn pod(&mut self, view: &View, slot: usize) -> Write {
        let key = self.pods[slot].clone();
        let generation = view.get_key(&key).map_or(0, |pod| pod.facet.generation) + 1;
        if generation > POD_VERSIONS {
            self.pods[slot] = pod_key(slot, self.pods.len() + self.count);
            return Write { key, condition: Condition::Exists, change: Change::Delete };
        }

        let node = format!("node-{}", slot % NODES);
        self.pod["spec"]["nodeName"] = node.as_str().into();
        let status = &mut self.pod["status"];
        status["conditions"][0]["lastTransitionTime"] = view.time().rfc3339().into();
        status["containerStatuses"][0]["restartCount"] = generation.into();
        status["containerStatuses"][0]["containerID"] =
            format!("rutter://{:064x}", self.count).into();
        let facet = Facet {
            labels: [("app".into(), "web".into())].into(),
            fields: [("spec.nodeName", node)].into_iter().collect(),
            generation,
            ..Facet::default()
        };
        put(view, key, &mut self.pod, facet)
    }
}

fn lease(view: &View, node: &str) -> Write {
    let spec = json!({
        "holderIdentity": node, "leaseDurationSeconds": 40, "renewTime": view.time().rfc3339(),
    });
    let mut lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "spec": spec});
    put(view, Key::new(Lease::RESOURCE, "kube-node-lease", node), &mut lease, Facet::default())
}

fn put(view: &View, key: Key, object: &mut Value, facet: Facet) -> Write {
    object["metadata"]["name"] = (&*key.name).into();
    object["metadata"]["namespace"] = (&*key.namespace).into();
    let body = Body::new(object, facet).expect("the benchmark's objects are valid");
    let condition =
        view.get_key(&key).map_or(Condition::Absent, |old| Condition::Revision(old.revision));
    Write { key, condition, change: Change::Put(body) }
}

fn pod_key(slot: usize, number: usize) -> Key {
    let name = format!("web-{:010x}-{:06x}", scatter(slot / 1_000) >> 24, scatter(number) >> 40);
    Key::new(Pod::RESOURCE, &namespace(slot), &name)
}

/// Maps consecutive numbers to scattered ones, in the same way in each run.
fn scatter(number: usize) -> usize {
    let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ mixed >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(29)
}

/// A running pod of about 3 KB.
fn pod_template() -> Value {
    let variable = |number| json!({"name": format!("SETTING_{number}"), "value": "x".repeat(60)});
    let condition = |name| json!({"type": name, "status": "True", "lastTransitionTime": null});
    let conditions = ["Ready", "Initialized", "ContainersReady", "PodScheduled"].map(condition);
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{
            "name": "web", "image": "registry.example/web:1",
            "env": (0..24).map(variable).collect::<Vec<_>>(),
        }]},
        "status": {
            "phase": "Running", "conditions": conditions,
            "containerStatuses": [{"name": "web", "ready": true, "state": {"running": {}}}],
        },
    })
}
