//! Tests of the cost of decisions in large clusters. They count node visits, not time.
use crate::cluster::*;
use scheduler::limits::{BINDS_MAX, NODE_VISITS_MAX, SINGLE_POD_PARTS};
use serde_json::{Value, json};
use store::context::Context;

fn grow(world: &mut TestCluster, nodes: usize) {
    for number in world.view().count("nodes", None)..nodes {
        world.put("nodes", zoned(&format!("n{number}"), ["a", "b", "c"][number % 3]));
    }
}

/// Creates pods and settles without the plain scheduler. Returns the node visits.
fn schedule(world: &mut TestCluster, template: &Value, pods: usize) -> usize {
    let before = world.cache.node_visits();
    let first = world.view().count("pods", None);
    for name in (first..first + pods).map(|number| json!(format!("p{number}"))) {
        // As in a StatefulSet, each pod has a label of its own.
        let pod = with(template.clone(), &["metadata", "labels", "name"], name.clone());
        world.put("pods", with(pod, &["metadata", "name"], name));
    }
    loop {
        let decision = scheduler::decide(Context::of(&world.view()), &mut world.cache);
        if decision.commands.is_empty() {
            return world.cache.node_visits() - before;
        }
        world.apply(decision);
    }
}

/// A visit costs a few lookups in ordered maps, so constant visits mean logarithmic time.
#[test]
fn visits_for_equal_pods_do_not_grow_with_the_nodes() {
    const PODS: usize = BINDS_MAX + 8;
    let template =
        |name: &str, field: &str, value: Value| spec(app(pod("", "100m"), name), field, value);
    let templates = [
        pod("", "100m"),
        template("apart", "affinity", required("podAntiAffinity", term(HOST, "apart"))),
        template("near", "affinity", required("podAffinity", term(ZONE, "near"))),
        template(
            "even",
            "topologySpreadConstraints",
            json!([HOST, ZONE].map(|key| spread(key, "even", "DoNotSchedule"))),
        ),
    ];
    let mut world = TestCluster::new();
    world.put("services", object("Service", "default", "web", json!({"selector": {"app": "web"}})));
    for nodes in [1_000, 10_000, 100_000] {
        grow(&mut world, nodes);
        for template in &templates {
            assert!(
                schedule(&mut world, template, 2) >= nodes / 2,
                "the first pods look at the new nodes"
            );
            let visits = schedule(&mut world, template, PODS);
            assert!(
                (PODS..10 * PODS).contains(&visits),
                "{visits} visits on {nodes} nodes for {template}"
            );
        }
        assert_eq!(
            schedule(
                &mut world,
                &template("daemon", "affinity", named_node(&format!("n{}", nodes - 1))),
                1
            ),
            1
        );
    }
    assert!(world.events("FailedScheduling").is_empty());
}

#[test]
fn waiting_pods_add_few_visits_to_later_decisions() {
    let mut world = TestCluster::new();
    grow(&mut world, 500);
    schedule(&mut world, &pod("", "9"), 200);
    schedule(&mut world, &pod("", "1"), 2);
    assert_eq!(world.events("FailedScheduling").len(), 200);
    assert!(schedule(&mut world, &pod("", "1"), 1) < 10);
}

#[test]
fn a_decision_with_many_classes_stops_without_overtaking_a_priority() {
    const NODES: usize = 2_000;
    let mut world = TestCluster::new();
    let classes = NODE_VISITS_MAX * SINGLE_POD_PARTS / NODES;
    grow(&mut world, NODES);
    for number in 0..=classes {
        world.put("pods", ranked(&format!("p{number:02}"), &format!("{number}m"), 1));
    }
    world.put("pods", ranked("same-as-first", "0m", 1));
    world.put("pods", pod("low", "1"));
    let decision = world.decide();
    assert_eq!(
        (decision.commands.len(), decision.wake_at.map(|at| at.0)),
        (classes + 1, Some(world.now))
    );
    world.apply(decision);
    assert!(world.node_of("low").is_empty() && !world.node_of("same-as-first").is_empty());
    assert_eq!(world.decide().commands.len(), 2);
}

#[test]
fn many_unschedulable_classes_look_only_at_changed_nodes() {
    const CLASSES: usize = 50;
    let mut world = TestCluster::new();
    grow(&mut world, 500);
    for number in 0..CLASSES {
        schedule(
            &mut world,
            &spec(pod("", "1"), "nodeSelector", json!({"pool": number.to_string()})),
            1,
        );
    }
    schedule(&mut world, &pod("", "1"), 2);
    assert!(schedule(&mut world, &pod("", "1"), 1) < 10);
    grow(&mut world, 501);
    assert_eq!(schedule(&mut world, &Value::Null, 0), CLASSES);
}

#[test]
fn a_full_decision_leaves_the_other_pods_to_the_next_one() {
    let _marks = model::marks::ExpectedMarks::new(&["scheduling-pass-cut-short"]);
    let mut world = TestCluster::new();
    grow(&mut world, BINDS_MAX);
    let names: Vec<String> = (0..=BINDS_MAX).map(|number| format!("p{number}")).collect();
    for name in &names {
        world.put("pods", pod(name, "100m"));
    }

    let decision = world.decide();
    assert_eq!(decision.wake_at.map(|time| time.0), Some(world.now));
    world.apply(decision);
    assert_eq!(names.iter().filter(|name| world.node_of(name).is_empty()).count(), 1);

    world.settle();
    assert!(names.iter().all(|name| !world.node_of(name).is_empty()));
}
