//! Tests of the decisions about the cloud. The simulator tests them together, under faults.
use super::calls::{Answer, Call, CallError, Finished};
use super::messages::{Cloud, Group, Instance, LoadBalancer, Placement};
use super::observer::Observer;
use super::provider::CloudError;
use super::scaling::Scaler;
use super::{description, instances, load_balancers};
use api::cloud::{self, DRAINED_ANNOTATION, DRAINING_TAINT, GROUP_LABEL, UNINITIALIZED_TAINT};
use api::typed::AnyObject;
use controllers::framework::writes::remove;
use model::command::{Change, Condition, Write};
use model::decision::Decision;
use model::object::key::Key;
use model::revision::Millis;
use reconciler::Reconciler;
use reconciler::cluster_model::Model;
use serde_json::{Value, json};
use std::assert_matches;
use std::time::Duration;
use store::context::Context;
use store::view::View;

/// A leader whose provider has the groups `a` and `b`, each for two nodes of one core.
struct Leader {
    model: Model,
    observer: Observer,
    scaler: Scaler,
    started: rt::Instant,
    seconds: u64,
}

fn group(name: &str) -> Group {
    let allocatable = [("cpu", "1"), ("pods", "10")];
    Group {
        name: name.into(),
        placement: Some(Placement { zone: format!("zone-{name}"), ..Placement::default() }),
        allocatable: allocatable.map(|(name, amount)| (name.into(), amount.into())).into(),
        nodes_max: 2,
        idle_seconds: 10,
        ..Group::default()
    }
}

fn offer() -> Cloud {
    Cloud { name: "test".into(), load_balancers: true, groups: vec![group("a"), group("b")] }
}

fn machine(node: &str, number: u64, group: &str) -> Instance {
    Instance {
        id: format!("i-{number}"),
        node_name: node.into(),
        group: group.into(),
        placement: Some(Placement { zone: format!("zone-{number}"), ..Placement::default() }),
        created_millis: number,
        ..Instance::default()
    }
}

fn node(name: &str, ready: &str) -> Value {
    let resources = json!({"cpu": "1", "pods": "10"});
    json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": {},
        "status": {
            "capacity": resources, "allocatable": resources,
            "conditions": [{"type": "Ready", "status": ready}],
        },
    })
}

/// A pod of a ReplicaSet. It is unschedulable if `node` is empty.
fn pod(name: &str, node: &str, cpu: &str) -> Value {
    let owner = json!({
        "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "set", "controller": true,
        "uid": "00000000-0000-0000-0000-000000000001",
    });
    let refused = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "default", "name": name, "ownerReferences": [owner]},
        "spec": {
            "nodeName": node, "schedulerName": "default-scheduler",
            "containers": [{"name": "c", "resources": {"requests": {"cpu": cpu}}}],
        },
        "status": match node {
            "" => json!({"phase": "Pending", "conditions": [refused]}),
            _ => json!({"qosClass": "Burstable", "phase": "Running"}),
        },
    })
}

fn local_volume(node: &str) -> Value {
    let selector = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
    let affinity = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [selector]}]}});
    json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "data"},
        "spec": {"nodeAffinity": affinity},
    })
}

impl Leader {
    fn new() -> Self {
        let own = |one: &Reconciler| one.name().starts_with("cloud");
        let own = Reconciler::builtin().into_iter().filter(own).collect();
        let mut leader = Self {
            model: Model::with_reconcilers(&View::default(), Millis(0), own),
            observer: Observer::default(),
            scaler: Scaler::default(),
            started: rt::now(),
            seconds: 0,
        };
        for name in ["default", "kube-system"] {
            let metadata = json!({"name": name});
            leader.put(
                "namespaces",
                json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}),
            );
        }
        leader.write(Vec::from_iter(description::announce(leader.model.view())));
        leader.answer(Call::Describe, Ok(Answer::Cloud(offer())));
        leader
    }

    /// A leader with the static node n1, and the added node a-1 with one small pod.
    fn with_added_node() -> Self {
        let mut leader = Self::new();
        let mut added = node("a-1", "True");
        added["metadata"]["labels"] = json!({GROUP_LABEL: "a"});
        leader.put("nodes", added);
        leader.put("nodes", node("n1", "True"));
        leader.put("pods", pod("p", "a-1", "100m"));
        leader.list(vec![machine("a-1", 1, "a"), machine("n1", 2, "")]);
        leader
    }

    fn now(&self) -> rt::Instant {
        self.started.after(Duration::from_secs(self.seconds))
    }

    fn write(&mut self, writes: Vec<Write>) {
        self.model.set_time(Millis(self.seconds * 1_000));
        self.model.write("test", "test", writes);
    }

    fn decide(&mut self, decide: impl FnOnce(&mut Self, Context<'_>) -> Decision) {
        let view = self.model.view().clone();
        let decision = decide(self, Context::at(&view, Millis(self.seconds * 1_000)));
        decision.commands.into_iter().for_each(|command| self.write(command.writes));
    }

    /// Stores `value` as it is. It needs only the fields that the cloud's decisions read.
    fn put(&mut self, resource: &str, value: Value) {
        let metadata = AnyObject::new(&value).metadata();
        let key = Key::new(resource, metadata.namespace(), metadata.name());
        let exists = self.model.view().get_key(&key).is_some();
        let condition = if exists { Condition::Exists } else { Condition::Absent };
        let change = Change::Put(api::kinds::body(resource, &value).expect("an object"));
        self.write(vec![Write { key, condition, change }]);
    }

    fn delete(&mut self, key: &Key) {
        self.write(vec![remove(self.model.view().get_key(key).expect("the object exists"))]);
    }

    fn node(&self, name: &str) -> Value {
        self.model.view().get("nodes", "", name).map(|node| node.value()).unwrap_or_default()
    }

    /// The groups of the added nodes.
    fn groups(&self) -> String {
        self.model
            .view()
            .list("nodes", None)
            .filter_map(|node| node.facet.label(GROUP_LABEL))
            .collect()
    }

    fn events(&self, reason: &str) -> Vec<String> {
        let events = self.model.view().list("events", None).map(|event| event.value());
        let events = events.filter(|event| event["reason"] == reason);
        events.map(|event| format!("{} x{}", event["message"], event["count"])).collect()
    }

    /// Runs the observer and the cloud's controllers until they rest, and returns the wanted calls.
    fn settle(&mut self) -> Vec<Call> {
        loop {
            let before = self.model.view().revision();
            let mut calls = Vec::new();
            self.decide(|leader, context| {
                leader.observer.follow(context.view);
                let decision;
                (calls, decision) = leader.observer.plan(context);
                decision
            });
            self.run_controllers();
            if self.model.view().revision() == before {
                return calls;
            }
        }
    }

    /// Runs no nodes, so an evicted pod stays until the test deletes it.
    fn run_controllers(&mut self) {
        // The controllers take their time from the newest entry.
        self.write(Vec::new());
        self.model.queue_all();
        loop {
            let Some((controller, _)) = self.model.queued().next() else { return };
            if controller.is_some() {
                self.model.step();
            } else {
                self.model.skip();
            }
        }
    }

    fn answer(&mut self, call: Call, result: Result<Answer, CallError>) -> Vec<Call> {
        self.decide(|leader, context| {
            let now = leader.now();
            let mut events = Decision::default();
            leader.observer.follow(context.view);
            leader.observer.record(
                context,
                Finished { call, began: now, ended: now, result },
                &mut events,
            );
            events
        });
        self.settle()
    }

    fn list(&mut self, machines: Vec<Instance>) -> Vec<Call> {
        self.answer(Call::ListInstances, Ok(Answer::Instances(machines)))
    }

    /// Lets the scaler look at the cluster now, and again after `seconds`.
    fn scale(&mut self, seconds: u64) -> Vec<Call> {
        for pause in [0, seconds] {
            self.seconds += pause;
            self.decide(|leader, context| match leader.scaler.follow(context.view, leader.now()) {
                true => leader.scaler.decide(context, leader.now()),
                false => Decision::idle(),
            });
        }
        self.settle()
    }
}

#[test]
fn a_node_gets_its_zone_and_follows_a_replaced_machine_but_not_a_stale_list() {
    let mut leader = Leader::new();
    let mut new = node("n1", "True");
    cloud::taint_new_node(leader.model.view(), &mut new);
    leader.put("nodes", new);
    leader.list(Vec::new());
    assert!(cloud::has_taint(&leader.node("n1"), UNINITIALIZED_TAINT));

    for (listed, expected) in [(1, 1), (2, 2), (1, 2)] {
        leader.list(vec![machine("n1", listed, "")]);
        let node = leader.node("n1");
        assert_eq!(node["spec"], json!({"providerID": format!("test://i-{expected}")}));
        let zone = &node["metadata"]["labels"]["topology.kubernetes.io/zone"];
        assert_eq!(*zone, format!("zone-{expected}"));
    }
}

#[test]
fn only_an_unready_node_is_deleted_after_its_machine_was_missing_for_a_minute() {
    let mut leader = Leader::new();
    for (name, ready) in [("lost", "Unknown"), ("ready", "True"), ("outside", "Unknown")] {
        leader.put("nodes", node(name, ready));
    }
    let both = || vec![machine("lost", 1, ""), machine("ready", 2, "")];
    for (seconds, is_listed, nodes) in [
        (0, true, 3),
        (10, false, 3),
        (60, true, 3),
        (80, false, 3),
        (139, false, 3),
        (140, false, 2),
    ] {
        leader.seconds = seconds;
        leader.list(if is_listed { both() } else { Vec::new() });
        assert_eq!(leader.model.view().count("nodes", None), nodes, "after {seconds} s");
    }
    assert!(leader.node("lost").is_null());
}

#[test]
fn an_invalid_machine_delays_only_its_own_node() {
    let mut leader = Leader::new();
    let mut bad = machine("n1", 1, "");
    bad.external_addresses.push("no address".into());
    for name in ["n1", "n2"] {
        leader.put("nodes", node(name, "True"));
    }
    leader.list(vec![bad, machine("n2", 2, "")]);
    assert!(leader.node("n1")["spec"]["providerID"].is_null());
    assert_eq!(leader.node("n2")["spec"]["providerID"], "test://i-2");
    assert_matches!(&leader.events("InvalidInstance")[..], [one] if one.contains("IP address"));
}

#[test]
fn invalid_replies_are_errors() {
    let changes: [fn(&mut Cloud); 6] = [
        |cloud| cloud.name = "Not a label".into(),
        |cloud| cloud.groups.push(group("a")),
        |cloud| cloud.groups[0].name = "x".repeat(41),
        |cloud| _ = cloud.groups[0].labels.insert("a b".into(), String::new()),
        |cloud| _ = cloud.groups[0].allocatable.insert("cpu".into(), "-1".into()),
        |cloud| cloud.groups[0].allocatable.clear(),
    ];
    assert_eq!(description::check(&offer()), Ok(()));
    for change in changes {
        let mut cloud = offer();
        change(&mut cloud);
        assert!(description::check(&cloud).is_err(), "{cloud:?}");
    }
    assert!(instances::check(&machine("n1", 1, ""), "n2").is_err());
    assert!(
        instances::check(&Instance { id: String::new(), ..machine("n1", 1, "") }, "n1").is_err()
    );
    for (address, is_valid) in [("::1", true), ("lb.example.com", true), ("a b", false)] {
        let found = LoadBalancer { addresses: vec![address.into()], ..LoadBalancer::default() };
        assert_eq!(load_balancers::check(&found, &Default::default()).is_ok(), is_valid);
    }
}

#[test]
fn nodes_are_added_for_the_pods_that_need_them_up_to_the_limit() {
    let mut leader = Leader::new();
    leader.put("pods", pod("too-large", "", "2"));
    for (pods, groups) in [(0, ""), (2, "a"), (3, "ab"), (20, "aabb")] {
        (0..pods).for_each(|number| leader.put("pods", pod(&format!("p{number}"), "", "400m")));
        let calls = leader.scale(1);
        assert_eq!(leader.groups(), groups, "{pods} pods");
        assert_eq!(calls.len(), groups.len(), "{calls:?}");
    }
    let explained = leader.events("NotTriggerScaleUp");
    assert!(!explained.is_empty() && explained.iter().all(|event| event.ends_with("x1")));
}

#[test]
fn a_pod_gets_a_node_in_its_zone_and_a_refused_group_is_passed_over() {
    let mut leader = Leader::new();
    let mut zoned = pod("zoned", "", "1");
    zoned["spec"]["nodeSelector"] = json!({"topology.kubernetes.io/zone": "zone-b"});
    leader.put("pods", zoned);
    leader.scale(1);
    assert_eq!(leader.groups(), "b");

    leader.put("pods", pod("free", "", "1"));
    let call = leader.scale(1).remove(0);
    assert_eq!(leader.groups(), "ab");
    leader.answer(call, Err(CloudError::Refused("the zone is full".into()).into()));
    assert!(leader.events("CreateInstanceFailed")[0].contains("the zone is full"));
    leader.scale(1);
    assert_eq!(leader.groups(), "abb");
    leader.scale(10);
    assert_eq!(leader.groups(), "bb", "the refused request is withdrawn");
}

#[test]
fn a_group_with_an_empty_node_gets_no_other() {
    let mut leader = Leader::with_added_node();
    let mut daemon = pod("p", "a-1", "500m");
    let mut large = pod("large", "", "800m");
    daemon["metadata"]["ownerReferences"][0]["kind"] = "DaemonSet".into();
    large["spec"]["nodeSelector"] = json!({"topology.kubernetes.io/zone": "zone-a"});
    leader.put("pods", daemon);
    leader.put("pods", large);
    leader.scale(1);
    assert_eq!(leader.groups(), "a");
}

#[test]
fn an_idle_node_is_drained_and_goes_after_its_machine() {
    let mut leader = Leader::with_added_node();
    leader.scale(9);
    assert!(!cloud::has_taint(&leader.node("a-1"), DRAINING_TAINT));
    leader.scale(1);
    assert!(cloud::has_taint(&leader.node("a-1"), DRAINING_TAINT));
    assert!(leader.scale(60).is_empty(), "the pod is still there");
    let due = leader.observer.due_calls(leader.model.view(), leader.now());
    assert_matches!(due.last(), Some(Call::Evict { node, .. }) if node == "a-1", "{due:?}");

    leader.delete(&Key::new("pods", "default", "p"));
    let call = leader.settle().remove(0);
    assert_matches!(&call, Call::DeleteInstance { id, .. } if id == "i-1");
    assert_eq!(leader.groups(), "a");
    assert!(leader.answer(call, Ok(Answer::Done)).is_empty());
    assert_eq!(leader.groups(), "");
}

#[test]
fn a_node_stays_if_its_removal_would_lose_something() {
    fn change_pod(leader: &mut Leader, change: impl FnOnce(&mut Value)) {
        let mut value = pod("p", "a-1", "100m");
        change(&mut value);
        leader.put("pods", value);
    }
    type Case = (&'static str, fn(&mut Leader));
    let cases: [Case; 9] = [
        ("is local to it", |leader| {
            let mut volume = local_volume("zone-1");
            let terms = &mut volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"];
            terms[0]["matchExpressions"][0]["key"] = "topology.kubernetes.io/zone".into();
            volume["spec"]["local"] = json!({"path": "/disk"});
            leader.put("persistentvolumes", volume);
        }),
        ("is local to it", |leader| leader.put("persistentvolumes", local_volume("a-1"))),
        ("fits on no other node", |leader| leader.put("pods", pod("q", "n1", "950m"))),
        ("no controller", |leader| {
            change_pod(leader, |pod| pod["metadata"]["ownerReferences"] = json!([]))
        }),
        ("emptyDir", |leader| {
            change_pod(leader, |pod| pod["spec"]["volumes"] = json!([{"emptyDir": {}}]));
        }),
        ("safe-to-evict=false", |leader| {
            let annotation = json!({"cluster-autoscaler.kubernetes.io/safe-to-evict": "false"});
            change_pod(leader, |pod| pod["metadata"]["annotations"] = annotation);
        }),
        ("allows no disruption", |leader| {
            let budget = json!({
                "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
                "metadata": {"namespace": "default", "name": "all"}, "spec": {"selector": {}},
            });
            leader.put("poddisruptionbudgets.policy", budget);
        }),
        // These two are not even considered: one is in use, and Rutter has not created the other.
        ("", |leader| leader.put("pods", pod("p", "a-1", "500m"))),
        ("", |leader| _ = leader.list(vec![machine("a-1", 1, "")])),
    ];
    for (reason, prepare) in cases {
        let mut leader = Leader::with_added_node();
        prepare(&mut leader);
        leader.scale(10);
        leader.scale(10);
        assert!(!cloud::has_taint(&leader.node("a-1"), DRAINING_TAINT), "{reason}");
        let events = leader.events("ScaleDownBlocked");
        assert_eq!(events.len(), usize::from(!reason.is_empty()), "{reason}: {events:?}");
        assert!(events.iter().all(|one| one.contains(reason) && one.ends_with("x1")), "{events:?}");
    }
}

#[test]
fn only_the_namespace_of_a_pod_learns_that_it_keeps_a_node() {
    let mut leader = Leader::with_added_node();
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "bank"}});
    leader.put("namespaces", namespace);
    let mut ledger = pod("ledger", "a-1", "1m");
    ledger["metadata"] = json!({"namespace": "bank", "name": "ledger"});
    leader.put("pods", ledger);
    leader.scale(10);
    leader.scale(10);

    let events = leader.events("ScaleDownBlocked");
    let [in_bank, in_default] = &events[..] else { panic!("{events:?}") };
    assert!(in_bank.contains("pods/bank/ledger has no controller"), "{in_bank}");
    assert!(in_default.contains("because an object in another namespace has no"), "{in_default}");
}

#[test]
fn a_drain_ends_when_a_local_volume_appears_or_its_time_is_up() {
    let _marks = model::marks::ExpectedMarks::new(&["node-drain-abandoned"]);
    for (reason, seconds) in [("is local to it", 1), ("ten minutes", 600)] {
        let mut leader = Leader::with_added_node();
        leader.scale(10);
        if seconds == 1 {
            leader.put("persistentvolumes", local_volume("a-1"));
        }
        leader.scale(seconds);
        let node = leader.node("a-1");
        assert!(!cloud::has_taint(&node, DRAINING_TAINT));
        assert!(node["metadata"]["annotations"][DRAINED_ANNOTATION].is_null());
        assert!(leader.events("ScaleDownFailed")[0].contains(reason));
    }
}

#[test]
fn a_drained_node_keeps_its_taint_and_is_checked_again_before_each_deletion() {
    let mut leader = Leader::with_added_node();
    leader.delete(&Key::new("pods", "default", "p"));
    leader.scale(10);
    assert_eq!(leader.scale(5).len(), 1);

    let mut node = leader.node("a-1");
    cloud::set_taint(&mut node, DRAINING_TAINT, false);
    leader.put("nodes", node);
    leader.put("persistentvolumes", local_volume("a-1"));
    assert!(leader.settle().is_empty());
    let mut node = leader.node("a-1");
    assert!(cloud::has_taint(&node, DRAINING_TAINT));

    node["metadata"]["labels"] = json!({});
    leader.put("nodes", node);
    leader.settle();
    assert!(!cloud::has_taint(&leader.node("a-1"), DRAINING_TAINT), "it has left its group");
}

#[test]
fn a_wrong_node_name_in_a_list_deletes_no_machine() {
    for name in ["", "a-1.example.com", "a-2"] {
        let calls = Leader::with_added_node().list(vec![machine(name, 1, "a")]);
        assert!(calls.is_empty(), "{name}: {calls:?}");
    }
}

#[test]
fn a_machine_without_a_node_is_deleted_if_rutter_created_it_and_it_has_no_volume() {
    let _marks = model::marks::ExpectedMarks::new(&["machine-without-node-kept-for-volume"]);
    let mut leader = Leader::new();
    leader.put("persistentvolumes", local_volume("a-2"));
    let calls =
        leader.list(vec![machine("a-1", 1, "a"), machine("a-2", 2, "a"), machine("n1", 3, "")]);
    assert_matches!(&calls[..], [Call::DeleteInstance { id, .. }] if id == "i-1", "{calls:?}");

    assert!(leader.events("MachineKept")[0].contains("a-2"));
    (0..9).for_each(|number| leader.put("pods", pod(&format!("p{number}"), "", "1")));
    leader.scale(1);
    assert_eq!(leader.groups(), "abb", "the machine that stays counts for the limit");
}

#[test]
fn a_service_keeps_its_finalizer_until_its_load_balancer_is_deleted() {
    let mut leader = Leader::with_added_node();
    let service =
        |leader: &Leader| leader.model.view().get("services", "default", "s").expect("s").value();
    let new = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "default", "name": "s"},
        "spec": {"type": "LoadBalancer", "ports": [{"port": 80, "nodePort": 30_080}]},
    });
    leader.put("services", new);
    let call = leader.settle().remove(0);
    let Call::EnsureLoadBalancer { spec, .. } = call.clone() else { panic!("{call:?}") };
    assert_eq!(service(&leader)["metadata"]["finalizers"], json!([cloud::FINALIZER]));

    let service_uid = spec.service_uid.clone();
    let digest = spec.digest.clone();
    let found = LoadBalancer { service_uid, digest, addresses: vec!["192.0.2.7".into()] };
    assert!(leader.answer(call, Ok(Answer::LoadBalancer(found))).is_empty());
    let mut value = service(&leader);
    let entry = json!({"ip": "192.0.2.7", "ipMode": "Proxy"});
    assert_eq!(value["status"]["loadBalancer"]["ingress"], json!([entry]));

    value["spec"]["type"] = "ClusterIP".into();
    leader.put("services", value);
    let call = leader.settle().remove(0);
    leader.answer(call.clone(), Err(CloudError::Failed("it is busy".into()).into()));
    assert!(leader.events("DeleteLoadBalancerFailed")[0].contains("it is busy"));
    assert_eq!(service(&leader)["metadata"]["finalizers"], json!([cloud::FINALIZER]));
    leader.answer(call, Ok(Answer::Done));
    let value = service(&leader);
    assert!(value["metadata"]["finalizers"].is_null());
    assert!(value["status"]["loadBalancer"]["ingress"].is_null());
}

#[test]
fn the_drain_of_a_lost_node_ends_thirty_seconds_after_the_grace_period_of_its_pod() {
    let _marks = model::marks::ExpectedMarks::new(&["drain-waits-for-pod-of-lost-node"]);
    let mut leader = Leader::with_added_node();
    leader.scale(10);
    let mut evicted = pod("p", "a-1", "100m");
    evicted["metadata"]["deletionTimestamp"] = Millis(40_000).rfc3339().into();
    leader.put("pods", evicted);
    let mut lost = leader.node("a-1");
    lost["status"]["conditions"] = json!([{"type": "Ready", "status": "Unknown"}]);
    leader.put("nodes", lost);

    for (seconds, drained) in [(69, None), (70, Some("true"))] {
        leader.seconds = seconds;
        leader.run_controllers();
        let node = leader.node("a-1");
        assert_eq!(node["metadata"]["annotations"][DRAINED_ANNOTATION].as_str(), drained);
    }
}
