//! Tests of filters, scores, messages and the events that wake the scheduler.
use crate::cluster::*;
use model::command::Outcome;
use proptest::prelude::*;
use scheduler::Cache;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::context::Context;

#[test]
fn a_pod_is_bound_to_the_emptiest_node_with_an_event() {
    let mut world = TestCluster::new();
    world.put("nodes", node("small", "1"));
    world.put("nodes", node("large", "8"));
    world.put("pods", with(pod("a", "500m"), &["metadata", "generation"], json!(2)));
    let note: Value =
        serde_json::from_str(&world.decide().commands[0].note).expect("a note is JSON");
    assert_eq!(note, json!({"node": "large", "rules": scheduler::RULES_VERSION}));
    world.settle();
    assert_eq!(world.node_of("a"), "large");
    assert_eq!(world.pod("a")["status"]["conditions"][0]["observedGeneration"], 2);
    let events: Vec<Value> = world.view().list("events", None).map(|event| event.value()).collect();
    assert_eq!(events[0]["message"], "Successfully assigned default/a to large");
}

/// Both clusters use the same names at the same revisions, so a cache cannot tell their objects
/// apart by those.
#[test]
fn warm_empty_and_foreign_caches_give_the_same_decision() {
    let build = |large: &str, occupied: &str| {
        let mut world = TestCluster::new();
        for name in ["a", "b", "c"] {
            world.put(
                "nodes",
                node(name, if name == large || name == occupied { "4" } else { "1" }),
            );
        }
        world.put("pods", with(pod("bound", "3"), &["spec", "nodeName"], json!(occupied)));
        world.put("pods", pod("first", "2"));
        world
    };
    let mut ours = build("a", "b");
    let mut other = build("c", "a");
    let mut warm = Cache::default();
    let mut foreign = Cache::default();
    let decide = |world: &TestCluster, cache: &mut Cache| {
        scheduler::decide(Context::of(&world.view()), cache)
    };
    other.put("nodes", node("extra", "1"));
    // These bindings are never applied, so the caches must not keep their assumed pods.
    assert_ne!(decide(&ours, &mut warm), decide(&other, &mut foreign));

    ours.put("pods", pod("second", "2"));
    ours.put("pods", pod("third", "2"));
    let expected = decide(&ours, &mut Cache::default());
    for mut cache in [warm, foreign] {
        assert_eq!(decide(&ours, &mut cache), expected);
        assert_eq!(cache.verify(&ours.view()), Ok(()));
        assert_eq!(cache.verify(&other.view()), Err("pods"));
    }
    ours.settle();
    assert_eq!(["first", "second", "third"].map(|name| ours.node_of(name)), ["a", "a", ""]);
}

#[test]
fn assumed_pods_count_for_later_pods_of_the_same_decision() {
    let mut world = TestCluster::new();
    for name in ["n1", "n2", "n3"] {
        world.put("nodes", node(name, "1"));
    }
    for number in 0..7 {
        world.put("pods", pod(&format!("p{number}"), "400m"));
    }
    world.settle();
    let mut by_node: BTreeMap<String, usize> = BTreeMap::new();
    for number in 0..7 {
        *by_node.entry(world.node_of(&format!("p{number}"))).or_insert(0) += 1;
    }
    assert_eq!(by_node.remove(""), Some(1));
    assert_eq!(by_node.into_values().collect::<Vec<_>>(), [2, 2, 2]);
    assert_eq!(world.refusal("p6"), "0/3 nodes are available: 3 Insufficient cpu.");
    // A finished or deleted pod frees its resources.
    let done = with(world.pod("p0"), &["status", "phase"], json!("Succeeded"));
    world.put("pods", done);
    world.settle();
    assert_ne!(world.node_of("p6"), "");
}

#[test]
fn unschedulable_pods_get_the_messages_of_kube_scheduler() {
    let mut world = TestCluster::new();
    world.put("pods", pod("early", "1"));
    world.settle();
    assert_eq!(world.refusal("early"), "no nodes available to schedule pods");
    world.put(
        "nodes",
        with(
            node("tainted", "4"),
            &["spec", "taints"],
            json!([{"key": "k", "value": "v", "effect": "NoSchedule"}]),
        ),
    );
    world.put("nodes", with(node("cordoned", "4"), &["spec", "unschedulable"], json!(true)));
    world.put("nodes", node("small", "100m"));
    world.put("pods", with(pod("picky", "1"), &["spec", "nodeSelector"], json!({"disk": "ssd"})));
    world.settle();
    assert_eq!(
        world.refusal("early"),
        "0/3 nodes are available: 1 Insufficient cpu, 1 node(s) had untolerated taint(s), 1 \
         node(s) were unschedulable."
    );
    assert!(
        world.refusal("picky").contains("1 node(s) didn't match Pod's node affinity/selector"),
        "{}",
        world.refusal("picky")
    );
    let events: Vec<Value> = world.view().list("events", None).map(|event| event.value()).collect();
    assert!(
        events
            .iter()
            .all(|event| event["reason"] == "FailedScheduling" && event["type"] == "Warning")
    );
    // The message is not written again until something changes.
    assert!(world.decide().commands.is_empty());
}

#[test]
fn a_message_that_differs_only_in_node_counts_is_updated_after_a_delay() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n1", "100m"));
    world.put("pods", pod("big", "1"));
    world.settle();
    world.put("nodes", node("n2", "100m"));
    let decision = world.decide();
    assert!(decision.commands.is_empty() && decision.wake_at.is_some());
    world.now = decision.wake_at.expect("the decision sets a timer").0;
    world.settle();
    assert_eq!(world.refusal("big"), "0/2 nodes are available: 2 Insufficient cpu.");
}

#[test]
fn gated_and_terminating_pods_and_those_of_other_schedulers_are_ignored() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n1", "4"));
    world.put("pods", with(pod("theirs", "1"), &["spec", "schedulerName"], json!("another")));
    world
        .put("pods", with(pod("gated", "1"), &["spec", "schedulingGates"], json!([{"name": "g"}])));
    let mut terminating = pod("terminating", "1");
    terminating["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    world.put("pods", terminating);
    assert!(world.decide().commands.is_empty());
}

#[test]
fn the_pod_with_the_highest_priority_is_scheduled_first() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n1", "1"));
    world.put("pods", pod("first", "800m"));
    world.put("pods", with(pod("important", "800m"), &["spec", "priority"], json!(1_000)));
    world.settle();
    assert_eq!((world.node_of("important").as_str(), world.node_of("first").as_str()), ("n1", ""));
}

#[test]
fn pods_with_the_same_host_port_get_different_nodes() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n1", "4"));
    world.put("nodes", node("n2", "4"));
    for name in ["a", "b", "c"] {
        world.put(
            "pods",
            with(
                pod(name, "1"),
                &["spec", "containers"],
                json!([{"name": "c", "ports": [{"containerPort": 80, "hostPort": 80}]}]),
            ),
        );
    }
    world.settle();
    assert_ne!(world.node_of("a"), world.node_of("b"));
    assert_eq!(
        world.refusal("c"),
        "0/2 nodes are available: 2 node(s) didn't have free ports for the requested pod ports."
    );
}

#[test]
fn a_spread_constraint_keeps_the_zones_even() {
    let mut world = TestCluster::new();
    for (name, zone) in [("a1", "a"), ("a2", "a"), ("b1", "b")] {
        world.put("nodes", zoned(name, zone));
    }
    let constraint = json!([{
        "maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "web"}},
    }]);
    for number in 0..6 {
        world.put(
            "pods",
            with(
                pod(&format!("p{number}"), "10m"),
                &["spec", "topologySpreadConstraints"],
                constraint.clone(),
            ),
        );
    }
    world.settle();
    let zone_b = (0..6).filter(|number| world.node_of(&format!("p{number}")) == "b1").count();
    assert_eq!(zone_b, 3);
    // Zone b is cordoned. After one more pod in zone a, no node satisfies the constraint.
    world.put("nodes", with(zoned("b1", "b"), &["spec", "unschedulable"], json!(true)));
    for name in ["x", "y"] {
        world.put(
            "pods",
            with(pod(name, "10m"), &["spec", "topologySpreadConstraints"], constraint.clone()),
        );
    }
    world.settle();
    assert_eq!(
        world.refusal("y"),
        "0/3 nodes are available: 1 node(s) were unschedulable, 2 node(s) didn't match pod \
         topology spread constraints."
    );
}

fn required_term(kind: &str, topology: &str) -> Value {
    required(kind, term(topology, "web"))
}

#[test]
fn anti_affinity_separates_pods() {
    let mut world = TestCluster::new();
    for name in ["n1", "n2"] {
        world.put("nodes", node(name, "4"));
    }
    for name in ["a", "b", "c"] {
        world.put(
            "pods",
            with(
                pod(name, "1"),
                &["spec", "affinity"],
                required_term("podAntiAffinity", "kubernetes.io/hostname"),
            ),
        );
    }
    world.settle();
    assert_ne!(world.node_of("a"), world.node_of("b"));
    assert_eq!(
        world.refusal("c"),
        "0/2 nodes are available: 2 node(s) didn't match pod anti-affinity rules."
    );
    world.put("pods", pod("plain", "1"));
    world.settle();
    assert_eq!(
        world.refusal("plain"),
        "0/2 nodes are available: 2 node(s) didn't satisfy existing pods anti-affinity rules."
    );
}

#[test]
fn affinity_keeps_pods_together() {
    let mut world = TestCluster::new();
    for (name, zone) in [("a1", "a"), ("b1", "b"), ("b2", "b")] {
        world.put("nodes", zoned(name, zone));
    }
    for number in 0..4 {
        let affinity = required_term("podAffinity", "topology.kubernetes.io/zone");
        world.put("pods", with(pod(&format!("p{number}"), "1"), &["spec", "affinity"], affinity));
    }
    world.settle();
    let zone = |world: &TestCluster, name: &str| world.node_of(name).chars().next();
    let zones: Vec<_> = (0..4).map(|number| zone(&world, &format!("p{number}"))).collect();
    assert!(zones[0].is_some() && zones.iter().all(|zone| *zone == zones[0]), "{zones:?}");
    // The term matches no pod, not even this one, so the exception for the first pod does not
    // apply.
    let mut lonely = with(
        pod("lonely", "1"),
        &["spec", "affinity"],
        required_term("podAffinity", "topology.kubernetes.io/zone"),
    );
    lonely["spec"]["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        [0]["labelSelector"] = json!({"matchLabels": {"app": "nobody"}});
    world.put("pods", lonely);
    world.settle();
    assert_eq!(
        world.refusal("lonely"),
        "0/3 nodes are available: 3 node(s) didn't match pod affinity rules."
    );
}

#[test]
fn required_node_affinity_filters_and_preferred_node_affinity_scores() {
    let mut world = TestCluster::new();
    for (name, zone) in [("a1", "a"), ("b1", "b"), ("c1", "c")] {
        world.put("nodes", zoned(name, zone));
    }
    let expression = |operator: &str, zone: &str| {
        json!({
            "matchExpressions": [{
                "key": "topology.kubernetes.io/zone", "operator": operator,
                "values": [zone],
            }]
        })
    };
    let affinity = json!({
        "nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {
                "nodeSelectorTerms": [expression("NotIn", "a")]
            },
            "preferredDuringSchedulingIgnoredDuringExecution": [{
                "weight": 50, "preference": expression("In", "c"),
            }],
        }
    });
    for number in 0..4 {
        world.put(
            "pods",
            with(pod(&format!("p{number}"), "10m"), &["spec", "affinity"], affinity.clone()),
        );
    }
    world.settle();
    assert!((0..4).all(|number| world.node_of(&format!("p{number}")) == "c1"));
}

/// A daemon pod selects its node by name and tolerates the cordon.
#[test]
fn a_daemon_pod_is_bound_to_its_cordoned_node() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n1", "4"));
    world.put("nodes", with(node("n2", "4"), &["spec", "unschedulable"], json!(true)));
    let term =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n2"]}]});
    let required =
        json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}});
    let tolerating =
        with(pod("tolerating", "1"), &["spec", "affinity"], json!({"nodeAffinity": required}));
    let toleration = json!([{
        "key": "node.kubernetes.io/unschedulable", "operator": "Exists", "effect": "NoSchedule",
    }]);
    world.put("pods", with(tolerating.clone(), &["spec", "tolerations"], toleration));
    world.put("pods", with(tolerating, &["metadata", "name"], json!("intolerant")));
    world.settle();
    assert_eq!(world.node_of("tolerating"), "n2");
    assert_eq!(world.node_of("intolerant"), "", "other pods avoid a cordoned node");
}

#[test]
fn pods_of_one_owner_spread() {
    let mut world = TestCluster::new();
    world.put(
        "replicasets.apps",
        object("ReplicaSet", "default", "r", json!({"selector": {"matchLabels": {"app": "web"}}})),
    );
    for (name, cpu) in [("n1", "1"), ("n2", "8"), ("n3", "64")] {
        world.put("nodes", node(name, cpu));
    }
    for number in 0..6 {
        let owner = json!([{
            "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r", "controller": true,
            "uid": "00000000-0000-0000-0000-000000000007",
        }]);
        world.put(
            "pods",
            with(pod(&format!("p{number}"), "10m"), &["metadata", "ownerReferences"], owner),
        );
    }
    world.settle();
    for name in ["n1", "n2", "n3"] {
        assert_eq!(
            (0..6).filter(|number| world.node_of(&format!("p{number}")) == name).count(),
            2,
            "{name}"
        );
    }
}

#[test]
fn a_conflict_on_one_pod_fails_only_its_own_binding() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n1", "4"));
    world.put("pods", pod("a", "1"));
    world.put("pods", pod("b", "1"));
    let decision = world.decide();
    let changed = with(world.pod("a"), &["metadata", "labels"], json!({"app": "other"}));
    world.put("pods", changed);
    let outcomes: Vec<bool> = decision
        .commands
        .into_iter()
        .map(|draft| matches!(world.submit(draft.writes), Outcome::Done { .. }))
        .collect();
    assert_eq!(outcomes, [false, true]);
    world.settle();
    assert_eq!((world.node_of("a").as_str(), world.node_of("b").as_str()), ("n1", "n1"));
}

#[test]
fn only_relevant_watch_events_wake_the_scheduler() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n1", "4"));
    world.put("pods", pod("a", "1"));
    world.settle();
    let bound = world.pod("a");
    // Each change is made several times, because an occasional irrelevant change also wakes the
    // scheduler.
    let mut wakes = |resource: &str, value: &Value, path: &[&str], values: [Value; 2]| {
        world.put(resource, with(value.clone(), path, values[1].clone()));
        world.wakes = 0;
        values
            .iter()
            .cycle()
            .take(20)
            .for_each(|new| world.put(resource, with(value.clone(), path, new.clone())));
        world.wakes
    };
    let n1 = node("n1", "4");
    let texts = || [json!("1"), json!("2")];
    let gated = spec(pod("gated", "1"), "schedulingGates", json!([{"name": "g"}]));
    assert!(wakes("pods", &bound, &["status", "phase"], [json!("Running"), json!("Pending")]) < 3);
    assert!(wakes("pods", &gated, &["metadata", "labels", "a"], texts()) < 3);
    assert!(
        wakes(
            "nodes",
            &n1,
            &["status", "conditions"],
            texts().map(|time| json!([{"lastHeartbeatTime": time}]))
        ) < 3
    );
    assert_eq!(
        wakes(
            "configmaps",
            &object("ConfigMap", "default", "c", json!({})),
            &["data", "a"],
            texts()
        ),
        0
    );
    assert_eq!(
        wakes("pods", &bound, &["status", "phase"], [json!("Running"), json!("Failed")]),
        20
    );
    assert_eq!(wakes("nodes", &n1, &["status", "allocatable", "example.com/gpu"], texts()), 20);
    assert_eq!(
        wakes(
            "namespaces",
            &object("Namespace", "", "a", json!({})),
            &["metadata", "labels", "a"],
            texts()
        ),
        20
    );
}

#[test]
fn a_pod_is_scheduled_when_its_last_gate_is_removed() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n", "1"));
    world.put("serviceaccounts", object("ServiceAccount", "default", "default", Value::Null));
    let mut gated = spec(pod("a", "1"), "schedulingGates", json!([{"name": "quota"}]));
    let kind = api::kinds::builtin().iter().find(|kind| &*kind.resource == "pods").expect("a kind");
    api::admission::admit_controller_object(
        kind,
        &world.view(),
        world.view().time(),
        "a",
        &mut gated,
    )
    .expect("a valid pod");
    world.add("pods", [gated]);
    assert_eq!(world.pod("a")["status"]["conditions"][0]["reason"], "SchedulingGated");
    assert_eq!(world.explain("a").remedies, ["remove quota from spec.schedulingGates"]);
    world.add("pods", [spec(world.pod("a"), "schedulingGates", json!([]))]);
    assert_eq!(world.node_of("a"), "n");
}

#[test]
fn label_keys_narrow_an_affinity_term() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n", "8"));
    let affinity = required(
        "podAntiAffinity",
        with(term(HOST, "web"), &["matchLabelKeys"], json!(["release"])),
    );
    let released = |(name, release): (&str, &str)| {
        with(
            spec(pod(name, "1"), "affinity", affinity.clone()),
            &["metadata", "labels", "release"],
            release.into(),
        )
    };
    world.add("pods", [("a", "1"), ("b", "2"), ("c", "2")].map(released));
    assert_eq!(["a", "b", "c"].map(|name| world.node_of(name)), ["n", "n", ""]);
}

#[test]
fn an_explanation_repeats_the_decision_and_says_what_to_change() {
    let mut world = TestCluster::new();
    world.add(
        "nodes",
        [node("n1", "1"), node("n2", "1200m"), spec(node("n3", "8"), "unschedulable", true)],
    );
    let names = ["a", "b", "c"];
    names.iter().for_each(|name| world.put("pods", pod(name, "800m")));
    let [a, b, c] = names.map(|name| world.explain(name));
    world.settle();
    assert_eq!([a.node, b.node], ["a", "b"].map(|name| Some(world.node_of(name))));
    assert!(a.nodes[0].scores["NodeResourcesFit"] > a.nodes[1].scores["NodeResourcesFit"]);
    assert_eq!(b.nodes[1].reasons, ["Insufficient cpu"], "the first pod of the decision counts");
    assert_eq!(c.message, world.message("c"));
    assert_eq!(
        c.remedies,
        ["lower the pod's requests or remove pods from the node: n2 lacks 400m cpu", "uncordon n3"]
    );
}

#[test]
fn a_remedy_covers_all_obstacles_of_its_node() {
    let mut world = TestCluster::new();
    let cordon = json!([{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}]);
    world.put("nodes", spec(spec(node("n", "2"), "unschedulable", true), "taints", cordon));
    world.put("pods", spec(pod("a", "3"), "nodeSelector", json!({"disk": "ssd"})));
    let remedy = "uncordon n; and label n to match the pod's nodeSelector and node affinity; \
        and lower the pod's requests or add a larger node: n lacks 1000m cpu";
    assert_eq!(world.explain("a").remedies, [remedy]);
}

#[test]
fn sums_of_maximal_requests_do_not_overflow() {
    let mut world = TestCluster::new();
    world.put("nodes", with(node("n1", "4"), &["status", "allocatable", "memory"], json!("10Pi")));
    for name in ["a", "b"] {
        world.put("pods", with(large(pod(name, "1")), &["spec", "nodeName"], json!("n1")));
    }
    world.put("pods", pod("c", "1"));
    world.settle();
    assert_eq!(world.refusal("c"), "0/1 nodes are available: 1 Insufficient memory.");
    world.delete("pods", "default", "a");
    world.delete("pods", "default", "b");
    world.settle();
    assert_eq!(world.node_of("c"), "n1");
}

/// One random change to the cluster.
#[derive(Clone, Debug)]
enum Step {
    Node(u8, u8),
    NoNode(u8),
    Pod(u8, u16, bool),
    /// A user sets `spec.nodeName`, which bypasses the capacity check.
    Named(u8, u8),
    NoPod(u8),
    Finish(u8),
    Decide,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..5_u8, 1..5_u8).prop_map(|(name, cpu)| Step::Node(name, cpu)),
        (0..5_u8).prop_map(Step::NoNode),
        (0..30_u8, 1..2_000_u16).prop_map(|(name, cpu)| Step::Pod(name, cpu, false)),
        (0..30_u8, 1..2_000_u16).prop_map(|(name, cpu)| Step::Pod(name, cpu, true)),
        (0..30_u8, 0..5_u8).prop_map(|(name, node)| Step::Named(name, node)),
        (0..30_u8).prop_map(Step::NoPod),
        (0..30_u8).prop_map(Step::Finish),
        Just(Step::Decide),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    /// The cache always equals a rebuild, and no decision overcommits a node.
    #[test]
    fn no_node_is_overcommitted(steps in proptest::collection::vec(step(), 1..60)) {
        let mut world = TestCluster::new();
        for step in steps {
            match step {
                // Nodes never shrink here, because the scheduler could not prevent that
                // overcommitment.
                Step::Node(name, cpu) => {
                    let name = format!("n{name}");
                    if world.view().get("nodes", "", &name).is_none()
                        && world
                            .view()
                            .list_by_field("pods", "spec.nodeName", &name)
                            .next()
                            .is_none()
                    {
                        let memory = if cpu % 2 == 0 { "8Gi" } else { "10Pi" };
                        let node = node(&name, &cpu.to_string());
                        world.put(
                            "nodes",
                            with(node, &["status", "allocatable", "memory"], json!(memory)),
                        );
                    }
                }
                Step::NoNode(name) => world.delete("nodes", "", &format!("n{name}")),
                Step::Pod(name, cpu, much) => {
                    let name = format!("p{name}");
                    if world.view().get("pods", "default", &name).is_none() {
                        let pod = pod(&name, &format!("{cpu}m"));
                        world.put("pods", if much { large(pod) } else { pod });
                    }
                }
                Step::Named(name, node) => {
                    let name = format!("p{name}");
                    if world.view().get("pods", "default", &name).is_none() {
                        let pod = with(
                            large(pod(&name, "1m")),
                            &["spec", "nodeName"],
                            json!(format!("n{node}")),
                        );
                        world
                            .put("pods", with(pod, &["metadata", "labels", "named"], json!("yes")));
                    }
                }
                Step::NoPod(name) => world.delete("pods", "default", &format!("p{name}")),
                Step::Finish(name) => {
                    let name = format!("p{name}");
                    if world.view().get("pods", "default", &name).is_some() {
                        let done = with(world.pod(&name), &["status", "phase"], json!("Succeeded"));
                        world.put("pods", done);
                    }
                }
                Step::Decide => {
                    world.now += 20_000;
                    world.settle();
                }
            }
            let view = world.view();
            for node in view.list("nodes", None) {
                let pods = view.list_by_field("pods", "spec.nodeName", &node.key.name);
                let live: Vec<_> = pods
                    .filter(|pod| pod.facet.field("status.phase") != Some("Succeeded"))
                    .collect();
                if live.iter().any(|pod| pod.facet.label("named").is_some()) {
                    continue;
                }
                for resource in ["cpu", "memory"] {
                    let used: i128 =
                        live.iter().map(|pod| i128::from(pod.facet.amount(resource))).sum();
                    prop_assert!(
                        used <= i128::from(node.facet.amount(resource)),
                        "{} has {used} {resource}",
                        node.key
                    );
                }
                prop_assert!(live.len() <= 10);
            }
        }
        world.settle();
    }
}
#[test]
fn an_unschedulable_pod_does_not_hide_a_pod_with_another_index() {
    const INDEX: &str = "apps.kubernetes.io/pod-index";
    let mut world = TestCluster::new();
    let repel = |indexes: &[&str]| {
        let selector =
            json!({"matchExpressions": [{"key": INDEX, "operator": "In", "values": indexes}]});
        let affinity =
            required("podAntiAffinity", json!({"topologyKey": HOST, "labelSelector": selector}));
        spec(running(&format!("against{}", indexes.len()), "1", 0, "n"), "affinity", affinity)
    };
    world.put("nodes", node("n", "8"));
    world.add("pods", [repel(&["0"]), repel(&["0", "1"])]);
    world.add(
        "pods",
        ["0", "1"].map(|index| with(pod(index, "1"), &["metadata", "labels", INDEX], index.into())),
    );
    world.delete("pods", "default", "against2");
    world.settle();
    assert_eq!([world.node_of("0"), world.node_of("1")], ["", "n"]);
}

#[test]
fn each_injected_bug_changes_the_decision() {
    use model::injected_bugs::{Bug, inject};
    let mut world = TestCluster::new();
    let taints = json!([{"key": api::scheduling::UNSCHEDULABLE, "effect": "NoSchedule"}]);
    world.add(
        "nodes",
        [
            node("n", "1"),
            spec(spec(node("cordoned", "1"), "unschedulable", true), "taints", taints),
        ],
    );
    ["a", "b"].iter().for_each(|name| world.put("pods", pod(name, "1")));
    let decide = |bug| {
        inject(bug);
        let commands =
            scheduler::decide(Context::of(&world.view()), &mut Cache::default()).commands;
        let binds = commands.iter().filter(|command| !command.note.contains("null")).count();
        (binds, commands[0].writes[0].condition == model::command::Condition::Exists)
    };
    let bugs =
        [Some(Bug::AssumedPodsIgnored), Some(Bug::CordonIgnored), Some(Bug::PodBoundTwice), None];
    assert_eq!(bugs.map(decide), [(2, false), (2, false), (1, true), (1, false)]);
}

#[test]
fn a_resized_pod_counts_with_its_desired_and_allocated_requests() {
    let resized = |wanted, allocated: &str, reason: &str| {
        let status = json!({
            "conditions": [{"type": "PodResizePending", "status": "True", "reason": reason}],
            "containerStatuses": [{"name": "c", "resources": {"requests": {"cpu": allocated}}}],
        });
        with(
            with(running("r", wanted, 0, "n"), &["status"], status),
            &["metadata", "generation"],
            json!(2),
        )
    };
    for (before, after) in [
        (resized("10000", "1", "Deferred"), resized("10000", "1", "Infeasible")),
        (resized("1", "4", ""), resized("1", "1", "")),
    ] {
        let mut world = TestCluster::new();
        world.put("nodes", node("n", "4"));
        world.add("pods", [before, pod("a", "3"), pod("b", "1")]);
        assert_eq!(world.node_of("a"), "");
        world.wakes = 0;
        world.put("pods", after);
        assert_eq!(world.wakes, 1);
        world.settle();
        assert_eq!([world.node_of("a"), world.node_of("b")], ["n", ""]);
    }
}

#[test]
fn label_keys_select_pods_by_the_labels_of_the_new_pod() {
    for (field, own, wanted) in [
        ("matchLabelKeys", "a", "a"),
        ("matchLabelKeys", "b", "b"),
        ("mismatchLabelKeys", "a", "b"),
        ("mismatchLabelKeys", "b", "a"),
    ] {
        let mut world = TestCluster::new();
        world.add("nodes", ["a", "b"].map(|name| node(name, "4")));
        world.add("pods", ["a", "b"].map(|name| app(running(name, "1", 0, name), name)));
        let term = json!({"topologyKey": HOST, "labelSelector": {}, field: ["app"]});
        world.add(
            "pods",
            [spec(app(pod("p", "1"), own), "affinity", required("podAffinity", term))],
        );
        assert_eq!(world.node_of("p"), wanted, "{field}");
    }
}
