//! Tests of preemption: the command, the choice of victims and node, disruption budgets and
//! nominations.
use crate::cluster::*;
use model::command::Outcome;
use serde_json::{Value, json};
use std::assert_matches;

/// Has nodes of four CPUs.
fn cluster(nodes: &[&str], pods: impl IntoIterator<Item = Value>) -> TestCluster {
    let mut world = TestCluster::new();
    world.add("nodes", nodes.iter().map(|name| node(name, "4")));
    world.add("pods", pods);
    world
}

#[test]
fn one_command_deletes_the_victim_and_nominates_the_pod() {
    let mut world = cluster(&["n"], [running("low", "3", -1_000, "n")]);
    world.put("pods", ranked("high", "3", -500));
    assert_eq!(world.explain("high").victims, ["default/low"]);
    let decision = world.decide();
    assert_eq!(decision.commands.len(), 1);
    world.apply(decision);
    let low = world.pod("low");
    let high = world.pod("high");
    assert_eq!(low["metadata"]["deletionGracePeriodSeconds"], 30);
    assert_eq!(
        ["type", "status", "reason"].map(|field| &low["status"]["conditions"][0][field]),
        ["DisruptionTarget", "True", "PreemptionByScheduler"]
    );
    let uid = high["metadata"]["uid"].as_str().expect("a uid");
    assert_eq!(world.events("Preempted"), [format!("Preempted by pod {uid} on node n")]);
    assert_eq!(world.nomination("high"), "n");
    world.settle();
    assert!(
        world
            .message("high")
            .ends_with("preemption: not eligible due to a terminating pod on the nominated node.")
    );
    world.add("pods", [ranked("late", "1", -2_000)]);
    assert!(
        world.explain("late").remedies[0]
            .ends_with("it also reserves space for 1 nominated pod(s)")
    );
    world.finish_terminations();
    assert_eq!([world.node_of("high"), world.nomination("high")], ["n", ""]);
}

#[test]
fn preemption_is_refused_if_a_victim_the_pod_or_a_budget_has_changed() {
    for (resource, name) in [("pods", "b"), ("pods", "high"), (BUDGETS, "web")] {
        let mut world = cluster(&["n"], [running("a", "2", 0, "n"), running("b", "2", 0, "n")]);
        world.put(BUDGETS, budget("web", 2));
        world.put("pods", ranked("high", "4", 9));
        let writes = world.decide().commands.remove(0).writes;
        let old = world.view().get(resource, "default", name).expect("the object exists").value();
        world.put(resource, app(old, "other"));
        assert_matches!(world.submit(writes), Outcome::Refused { .. }, "{name}");
    }
}

#[test]
fn a_victim_without_grace_period_stays_only_for_its_finalizers() {
    let victim = |name| spec(running(name, "2", 0, "n"), "terminationGracePeriodSeconds", 0);
    let blocked = with(victim("blocked"), &["metadata", "finalizers"], json!(["example.com/f"]));
    let world = cluster(&["n"], [victim("gone"), blocked, ranked("high", "4", 9)]);
    assert!(world.view().get("pods", "default", "gone").is_none());
    assert_eq!(world.pod("blocked")["status"]["conditions"][0]["type"], "DisruptionTarget");
}

#[test]
fn extended_resources_are_taken_from_the_lowest_priority_in_any_namespace() {
    let resources = json!([{"name": "c", "resources": {"limits": {"example.com/beer": "2"}}}]);
    let mut world = TestCluster::new();
    world.add(
        "nodes",
        ["a", "b"].map(|name| {
            with(node(name, "4"), &["status", "allocatable", "example.com/beer"], json!("5"))
        }),
    );
    let critical = with(
        ranked("critical", "1", 2_000_000_000),
        &["metadata", "namespace"],
        json!("kube-system"),
    );
    let pods = [("low", 1, "a"), ("m1", 5, "a"), ("m2", 5, "b"), ("m3", 5, "b")];
    let pods = pods.map(|(name, priority, node)| running(name, "1", priority, node));
    world.add(
        "pods",
        pods.into_iter().chain([critical]).map(|pod| spec(pod, "containers", resources.clone())),
    );
    assert_eq!(world.terminating(), ["low"]);
}

#[test]
fn the_node_with_the_cheapest_victims_is_chosen() {
    // Priorities and years of start, for the victims on the better node and on the other node.
    let cases: [[&[(i64, u32)]; 2]; 4] = [
        [&[(1, 2020), (1, 2020)], &[(2, 2021)]],
        [&[(3, 2020), (1, 2020)], &[(3, 2021), (2, 2021)]],
        [&[(-3, 2020)], &[(-3, 2021), (-3, 2021)]],
        [&[(3, 2022), (1, 2019)], &[(3, 2021), (1, 2023)]],
    ];
    for (case, nodes) in cases.iter().flat_map(|case| [(case, ["a", "b"]), (case, ["b", "a"])]) {
        let mut world = cluster(&nodes, []);
        for (victims, node) in case.iter().zip(nodes) {
            for (number, (priority, year)) in victims.iter().enumerate() {
                let victim = running(&format!("{node}{number}"), "1", *priority, node);
                world.put(
                    "pods",
                    with(
                        victim,
                        &["status", "startTime"],
                        format!("{year}-01-01T00:00:00Z").into(),
                    ),
                );
            }
        }
        world.add("pods", [ranked("high", "4", 9)]);
        assert_eq!(world.nomination("high"), nodes[0], "{case:?}");
    }
}

#[test]
fn a_budget_is_used_once_and_violated_only_without_alternative() {
    let guarded = |name, node| app(running(name, "2", 1, node), "db");
    let mut world = cluster(&["n"], [guarded("db", "n"), running("free", "2", 2, "n")]);
    world.put(BUDGETS, budget("db", 0));
    world.add("pods", [ranked("high", "2", 9)]);
    assert_eq!(world.terminating(), ["free"]);

    let mut world = cluster(
        &["a", "b", "c"],
        [guarded("db1", "a"), guarded("db2", "b"), running("free", "2", 2, "c")],
    );
    world.put(BUDGETS, budget("db", 1));
    world.add("pods", [ranked("h1", "4", 9), ranked("h2", "4", 9)]);
    assert_eq!((world.terminating().len(), world.nomination("h2").as_str()), (2, "c"));
    world.add("pods", [ranked("h3", "4", 9)]);
    assert_eq!(world.terminating(), ["db1", "db2", "free"]);
}

#[test]
fn the_message_says_why_preemption_does_not_help() {
    for (pod, outcome) in [
        (
            spec(ranked("p", "2", 9), "preemptionPolicy", "Never"),
            "not eligible due to preemptionPolicy=Never.",
        ),
        (
            ranked("p", "2", 1),
            "0/1 nodes are available: 1 No preemption victims found for incoming pod.",
        ),
        (ranked("p", "3", 2), "0/1 nodes are available: 1 Insufficient cpu."),
        (
            ranked("p", "5", 9),
            "0/1 nodes are available: 1 Preemption is not helpful for scheduling.",
        ),
    ] {
        let world = cluster(&["n"], [running("a", "2", 1, "n"), running("b", "2", 5, "n"), pod]);
        let filters = "0/1 nodes are available: 1 Insufficient cpu.";
        assert_eq!(
            world.message("p"),
            format!("{filters} no new claims to deallocate, preemption: {outcome}")
        );
        assert!(world.terminating().is_empty());
    }
}

#[test]
fn a_nomination_reserves_space_except_against_higher_priorities() {
    let mut world = cluster(&["n"], [running("low", "2", 1, "n"), ranked("medium", "4", 5)]);
    world.add("pods", [ranked("replacement", "2", 1), ranked("equal", "2", 5)]);
    assert_eq!([world.node_of("replacement"), world.node_of("equal")], ["", ""]);
    world.put("pods", ranked("high", "4", 9));
    let decision = world.decide();
    world.apply(decision);
    assert_eq!([world.nomination("high"), world.nomination("medium")], ["n", ""]);
    world.finish_terminations();
    assert_eq!((world.node_of("high").as_str(), world.events("Preempted").len()), ("n", 1));
}

#[test]
fn a_nominated_pod_preempts_again_only_if_its_node_becomes_unusable() {
    let mut world = cluster(
        &["a", "b"],
        [running("x", "4", 1, "a"), running("y", "4", 2, "b"), ranked("p", "4", 9)],
    );
    assert_eq!(world.terminating(), ["x"]);
    world.add("nodes", [spec(node("a", "4"), "unschedulable", true)]);
    assert_eq!(world.nomination("p"), "b");
    world.add("nodes", [spec(node("b", "4"), "unschedulable", true)]);
    assert_eq!(world.nomination("p"), "");
}

#[test]
fn the_nominated_node_is_tried_first() {
    let nominated = with(pod("p", "1"), &["status", "nominatedNodeName"], json!("busy"));
    assert_eq!(
        cluster(&["busy", "empty"], [running("x", "3", 0, "busy"), nominated]).node_of("p"),
        "busy"
    );
}

#[test]
fn preemption_resolves_host_port_anti_affinity_and_spread_conflicts() {
    for (field, value) in [
        ("containers", json!([{"name": "c", "ports": [{"hostPort": 80}]}])),
        ("volumes", json!([{"name": "v", "iscsi": {"iqn": "disk"}}])),
        ("affinity", required("podAntiAffinity", term(HOST, "web"))),
        ("topologySpreadConstraints", json!([spread(HOST, "web", "DoNotSchedule")])),
    ] {
        let others = [running("full", "4", 99, "b"), running("lowest", "1", 0, "a")]
            .map(|pod| app(pod, "other"));
        let mut world = cluster(&["a", "b"], others);
        world.put("nodes", spec(node("b", "4"), "unschedulable", true));
        world.add(
            "pods",
            [running("low", "1", 1, "a"), ranked("high", "1", 9)]
                .map(|pod| spec(pod, field, value.clone())),
        );
        assert_eq!(world.terminating(), ["low"], "{field}");
        world.finish_terminations();
        assert_eq!(world.node_of("high"), "a", "{field}");
    }
}

#[test]
fn the_anti_affinity_of_a_nominated_pod_keeps_out_the_replacement_of_its_victim() {
    let high =
        spec(ranked("high", "1", 9), "affinity", required("podAntiAffinity", term(HOST, "web")));
    let mut world = cluster(&["n"], [running("low", "1", 0, "n"), high]);
    world.add("pods", [pod("replacement", "1")]);
    world.finish_terminations();
    assert_eq!([world.node_of("high"), world.node_of("replacement")], ["n", ""]);
}

#[test]
fn preemptions_that_keep_failing_do_not_block_the_queue() {
    let _marks = model::marks::ExpectedMarks::new(&["second-preemption-postponed"]);
    let mut world = cluster(&["a", "b"], [running("x", "3", 0, "a"), running("y", "3", 1, "b")]);
    for pod in [ranked("h1", "4", 9), ranked("h2", "3", 9), pod("small", "1")] {
        world.put("pods", pod);
    }
    let mut decision = world.decide();
    decision.commands.remove(0);
    world.apply(decision);
    assert_eq!((world.node_of("small").as_str(), world.terminating().len()), ("b", 0));
}
