//! Tests of PodGroups: a gang starts together or not at all.
use crate::cluster::*;
use serde_json::{Value, json};

const MEMBERS: [&str; 3] = ["a", "b", "c"];

fn bound(world: &TestCluster) -> usize {
    MEMBERS.iter().filter(|name| !world.node_of(name).is_empty()).count()
}

fn status(world: &TestCluster) -> Value {
    world.view().get(GROUPS, "default", "g").expect("the group").value()["status"]["conditions"][0]
        ["status"]
        .clone()
}

#[test]
fn a_gang_waits_for_its_group_its_pods_and_space_and_is_bound_by_one_command() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n1", "2"));
    world.add("pods", ["a", "b"].map(|name| member(pod(name, "1"))));
    assert_eq!(world.message("a"), "pod group \"g\" does not exist");
    world.add(GROUPS, [gang(3)]);
    assert!(world.message("b").ends_with("needs 1 more pod(s) to reach its minCount"));
    world.add("pods", [member(pod("c", "1")), pod("single", "1")]);
    assert_eq!(
        (bound(&world), status(&world), world.node_of("single")),
        (0, json!("False"), "n1".into())
    );
    let explanation = world.explain("a");
    assert_eq!((explanation.node, explanation.message), (None, world.message("a")));
    world.put("nodes", node("n2", "2"));
    let decision = world.decide();
    assert_eq!(decision.commands.len(), 1);
    world.apply(decision);
    assert_eq!((bound(&world), status(&world)), (3, json!("True")));
    world.delete("pods", "default", "a");
    world.add("pods", [member(pod("a", "1"))]);
    assert_eq!(bound(&world), 3, "bound pods count towards minCount");
}

#[test]
fn the_explanation_of_a_gang_leads_to_the_pod_that_does_not_fit() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n", "8"));
    world.put(GROUPS, gang(2));
    world.add(
        "pods",
        [pod("a", "1"), spec(pod("b", "1"), "nodeSelector", json!({"disk": "ssd"}))].map(member),
    );
    assert!(
        world.message("a").contains("cannot reach its minCount, because b does not fit: 0/1 nodes")
    );
    assert_eq!(world.explain("a").remedies, ["make b fit; `rutter why pod/b` says what it needs"]);
    assert_eq!(
        world.explain("b").remedies,
        ["label n to match the pod's nodeSelector and node affinity"]
    );
}

#[test]
fn pods_beyond_the_minimum_and_basic_groups_are_scheduled_alone() {
    for group in [gang(1), gang(2), spec(gang(0), "schedulingPolicy", json!({"basic": {}}))] {
        let mut world = TestCluster::new();
        world.put("nodes", node("n", "2"));
        world.put(GROUPS, group);
        world.add("pods", [pod("a", "9"), pod("b", "1"), pod("c", "1")].map(member));
        assert_eq!((bound(&world), status(&world)), (2, json!("True")));
    }
}

#[test]
fn the_pods_of_a_gang_may_require_each_other() {
    let mut world = TestCluster::new();
    world.add("nodes", [node("n1", "4"), node("n2", "4")]);
    world.put(GROUPS, gang(3));
    world.add(
        "pods",
        MEMBERS.map(|name| {
            spec(member(pod(name, "1")), "affinity", required("podAffinity", term(HOST, "web")))
        }),
    );
    assert_eq!(bound(&world), 3);
    assert!(MEMBERS.iter().all(|name| world.node_of(name) == world.node_of("a")));
}

#[test]
fn a_gang_preempts_only_if_all_of_it_fits_afterwards() {
    let mut world = TestCluster::new();
    world.add("nodes", [node("n1", "1"), node("n2", "1")]);
    world.put(GROUPS, gang(3));
    world.add("pods", [running("x", "1", 0, "n1"), running("y", "1", 0, "n2")]);
    world.add("pods", MEMBERS.map(|name| member(ranked(name, "1", 9))));
    assert!(world.terminating().is_empty());
    world.add("nodes", [node("n3", "1")]);
    assert_eq!(world.terminating(), ["x", "y"]);
    world.delete("pods", "default", "x");
    world.add("pods", [pod("single", "1")]);
    assert_eq!(
        (bound(&world), world.node_of("single").as_str()),
        (0, ""),
        "the free nodes are reserved"
    );
    world.finish_terminations();
    assert_eq!(bound(&world), 3);
}

#[test]
fn a_gang_that_exceeds_one_command_is_refused() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n", "8"));
    world.put(GROUPS, gang(6));
    for name in ["a", "b", "c", "d", "e", "f"] {
        world.put(
            "pods",
            with(
                member(pod(name, "1")),
                &["metadata", "annotations", "a"],
                "a".repeat(1_400_000).into(),
            ),
        );
    }
    assert!(world.explain("a").message.ends_with("lower its minCount"));
}

#[test]
fn a_spread_gang_keeps_its_nominations() {
    let mut world = TestCluster::new();
    world.add("nodes", [node("n1", "2"), node("n2", "2")]);
    world.put(GROUPS, gang(4));
    world.add(
        "pods",
        [running("x", "2", 0, "n1"), running("y", "2", 0, "n2")].map(|pod| app(pod, "db")),
    );
    let even = |name| {
        spec(
            member(ranked(name, "1", 9)),
            "topologySpreadConstraints",
            [spread(HOST, "web", "DoNotSchedule")],
        )
    };
    world.add("pods", ["a", "b", "c", "d"].map(even));
    world.finish_terminations();
    assert_eq!(bound(&world), 3);
}

#[test]
fn a_gang_preempts_other_pods_if_its_own_are_cheaper() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n", "2"));
    world.put(GROUPS, gang(2));
    world.add(
        "pods",
        [member(running("a", "1", 0, "n")), running("x", "1", 5, "n"), member(ranked("b", "1", 9))],
    );
    assert_eq!(world.terminating(), ["x"]);
}

#[test]
fn pod_group_scheduled_is_false_while_no_pod_fits_and_then_stays_true() {
    for group in [gang(1), spec(gang(0), "schedulingPolicy", json!({"basic": {}}))] {
        let mut world = TestCluster::new();
        world.put(GROUPS, group);
        world.add("pods", [member(pod("a", "1"))]);
        assert_eq!(status(&world), "False");
        world.add("nodes", [node("n", "2")]);
        world.delete("pods", "default", "a");
        world.add("pods", [member(pod("b", "9"))]);
        assert_eq!(status(&world), "True");
    }
}

#[test]
fn the_pods_of_a_group_must_name_one_scheduler() {
    let mut world = TestCluster::new();
    world.put("nodes", node("n", "2"));
    world.put(GROUPS, gang(1));
    world.add("pods", [pod("a", "1"), spec(pod("b", "1"), "schedulerName", "other")].map(member));
    assert!(
        world
            .message("a")
            .ends_with(r#"has pods for the schedulers "default-scheduler" and "other""#)
    );
}
