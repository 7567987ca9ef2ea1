//! Tests of pods that exceed a limit. They get a message, and do not harm other pods.
use crate::cluster::*;
use model::limits::OBJECT_BYTES_MAX;
use serde_json::{Value, json};
use std::assert_matches;

/// Pads the pod to `spare` bytes below the size limit.
fn padded(pod: Value, spare: usize) -> Value {
    let pad =
        |bytes| with(pod.clone(), &["metadata", "annotations", "a"], "a".repeat(bytes).into());
    pad(OBJECT_BYTES_MAX - spare - pad(0).to_string().len())
}

#[test]
fn a_pod_that_can_never_be_bound_gets_one_event() {
    let claim = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
    let a = || pod("a", "1");
    for (refused, message) in [
        (
            spec(
                a(),
                "affinity",
                json!({"podAffinity": {REQUIRED: vec![term(HOST, "web"); 5_000]}}),
            ),
            "at most 64",
        ),
        (
            spec(a(), "topologySpreadConstraints", vec![spread(HOST, "web", "DoNotSchedule"); 65]),
            "at most 64",
        ),
        (spec(a(), "volumes", vec![claim; 1_025]), "at most 1024"),
        (spec(a(), "resourceClaims", json!([{"name": "gpu"}])), "does not allocate devices"),
        (padded(a(), 10), "size limit"),
    ] {
        let mut world = TestCluster::new();
        world.put("nodes", node("n", "4"));
        world.add("pods", [refused, pod("b", "1")]);
        assert_eq!([world.node_of("a"), world.node_of("b")], ["", "n"]);
        assert_matches!(&world.events("FailedScheduling")[..], [only] if only.contains(message),
            "{message}");
    }
}

#[test]
fn preemption_skips_oversized_victims_and_tries_other_nodes() {
    for (count, spare) in [(1, 10), (6, 100_000)] {
        let mut world = TestCluster::new();
        world.add("nodes", [node("a", "8"), node("b", "8")]);
        (0..count).for_each(|number| {
            world.put("pods", padded(running(&format!("p{number}"), "1", 0, "a"), spare))
        });
        world.put("pods", running("small", "1", 5, "b"));
        world.put("pods", ranked("high", "8", 9));
        assert_eq!(world.explain("high").victims, ["default/small"]);
    }
}

#[test]
fn the_size_of_a_command_includes_the_facets() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n", "8"));
    world.put(GROUPS, gang(4));
    let labels: Value =
        (0..10_000).map(|number| (format!("{number:060}"), "v".repeat(60))).collect();
    for name in ["a", "b", "c", "d"] {
        world.put("pods", with(member(pod(name, "1")), &["metadata", "labels"], labels.clone()));
    }
    assert!(world.explain("a").message.ends_with("lower its minCount"));
}

#[test]
fn a_large_pod_counts_as_more_visits_of_each_node() {
    let mut world = TestCluster::new();
    world.add("nodes", (0..120).map(|number| node(&format!("n{number}"), "4")));
    world.put("pods", padded(pod("a", "1"), 10_000));
    world.put("pods", pod("b", "2"));
    let decision = world.decide();
    world.apply(decision);
    assert!(!world.node_of("a").is_empty() && world.node_of("b").is_empty());
    world.settle();
    assert!(!world.node_of("b").is_empty());
}
