//! Binds that a webhook on `pods/binding` must see. The tests give the webhook's answers.
use crate::cluster::*;
use api::admission::bind_review::{BindReview, RESOURCE};
use model::answers::{Action, Answers};
use model::object::key::Key;
use model::revision::Millis;
use reconciler::Reconciler;
use scheduler::limits::REVIEWS_PER_NAMESPACE_MAX;
use serde_json::json;
use store::context::Context;

/// A cluster with nodes of two CPUs, and a webhook on `resource` in namespaces without `free`.
fn guarded(resource: &str, nodes: usize) -> TestCluster {
    let rule = json!({
        "operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource],
    });
    let selector = json!({"matchExpressions": [{"key": "free", "operator": "DoesNotExist"}]});
    let mut configuration = object("MutatingWebhookConfiguration", "", "a", json!({}));
    configuration["webhooks"] =
        json!([{"name": "a", "rules": [rule], "namespaceSelector": selector}]);
    let mut world = TestCluster::new();
    world.put("mutatingwebhookconfigurations.admissionregistration.k8s.io", configuration);
    world.add("nodes", (0..nodes).map(|number| node(&format!("n{number}"), "2")));
    world
}

/// The key of the pod's review and its node, if the pod has one.
fn review(world: &TestCluster, pod: &str) -> Option<(Key, String)> {
    world.view().list(RESOURCE, None).find_map(|object| {
        let review = BindReview::read(object).filter(|review| &*review.pod.name == pod)?;
        Some((object.key.clone(), review.node))
    })
}

/// Allows the pod's bind, and gives it an annotation with its node.
fn admit(world: &mut TestCluster, pod: &str) {
    let (key, node) = review(world, pod).expect("the pod has a review");
    let mut value = world.view().get_key(&key).expect("the review").value();
    value["admitted"] = true.into();
    value["binding"]["metadata"]["annotations"] = json!({"rack": node});
    world.add(RESOURCE, [value]);
}

/// Lets the controller act on a refusal of the pod's bind.
fn refuse(world: &mut TestCluster, pod: &str) {
    let (key, _) = review(world, pod).expect("the pod has a review");
    let view = world.view();
    let refused = [((key.clone(), Action::Bind), "no".into())].into();
    let answers = &Answers { began: Some(view.revision()), refused, ..Answers::default() };
    let controller = Reconciler::builtin().into_iter().find(|found| found.name() == "bind_review");
    let context = Context { answers, ..Context::at(&view, Millis(world.now)) };
    world.apply(controller.expect("it is built in").decide(context, &key));
    world.settle();
}

#[test]
fn a_rule_for_another_resource_adds_no_write() {
    let mut world = guarded("*", 1);
    world.put("pods", pod("a", "1"));
    let writes = world.decide().commands.into_iter().flat_map(|command| command.writes);
    let resources: Vec<_> = writes.map(|write| write.key.resource.to_string()).collect();
    assert_eq!(resources, ["pods", "events"]);
}

#[test]
fn a_pod_keeps_its_place_until_the_answer_and_loses_it_with_a_refusal() {
    let mut world = guarded("pods/binding", 1);
    world.add("pods", [pod("b", "2")]);
    world.add("pods", [pod("a", "2")]);
    assert!(world.message("a").contains("Insufficient cpu"));
    assert!(world.explain("b").message.contains("pods/binding"));

    refuse(&mut world, "b");
    assert!(world.message("b").ends_with(": no"));
    assert_eq!(world.decide().wake_at, Some(Millis(world.now + 2_000)));
    admit(&mut world, "a");
    assert_eq!([world.node_of("a"), world.node_of("b")], ["n0", ""]);
    assert_eq!(world.pod("a")["metadata"]["annotations"]["rack"], "n0");
    assert_eq!(world.view().count(RESOURCE, None), 0);
}

#[test]
fn a_refused_pod_tries_other_nodes_of_the_same_score() {
    let mut world = guarded("pods/binding", 4);
    world.add("pods", [pod("a", "1")]);
    let mut tried = std::collections::BTreeSet::new();
    for _ in 0..12 {
        tried.extend(review(&world, "a"));
        refuse(&mut world, "a");
        assert_eq!(review(&world, "a"), None);
        world.now += 30_000;
        world.settle();
    }
    assert!(tried.len() > 1, "{tried:?}");
}

#[test]
fn an_answer_holds_neither_for_another_node_nor_for_another_pod_of_the_name() {
    let mut world = guarded("pods/binding", 1);
    world.add("pods", [pod("a", "1")]);
    world.add("nodes", [spec(node("n0", "2"), "unschedulable", true), node("n1", "2")]);
    admit(&mut world, "a");
    let (first, node) = review(&world, "a").expect("the scheduler asks again");
    assert_eq!([world.node_of("a"), node], ["", "n1"]);

    world.delete("pods", "default", "a");
    world.add("pods", [pod("a", "1")]);
    assert!(world.view().get_key(&first).is_none());
    assert!(review(&world, "a").is_some());
}

#[test]
fn an_allowed_bind_is_given_up_if_no_node_fits_any_more() {
    let _marks = model::marks::ExpectedMarks::new(&["bind-review-ended-without-bind"]);
    let mut world = guarded("pods/binding", 1);
    world.add("pods", [pod("a", "1")]);
    world.add("nodes", [spec(node("n0", "2"), "unschedulable", true)]);

    admit(&mut world, "a");
    assert_eq!(world.node_of("a"), "");
    assert_eq!(review(&world, "a"), None, "the pod keeps no place");
    assert!(world.message("a").contains("unschedulable"));
}

#[test]
fn a_silent_webhook_keeps_few_places_and_delays_no_other_namespace() {
    let mut world = guarded("pods/binding", 5);
    world.add("pods", (0..60).map(|number| pod(&format!("p{number}"), "1m")));
    assert_eq!(world.view().count(RESOURCE, None), REVIEWS_PER_NAMESPACE_MAX);

    let other = object("Namespace", "", "other", json!({}));
    world.put("namespaces", with(other, &["metadata", "labels", "free"], "yes".into()));
    world.add("pods", [with(pod("z", "1m"), &["metadata", "namespace"], "other".into())]);
    let bound = world.view().get("pods", "other", "z").expect("the pod").value();
    assert!(bound["spec"]["nodeName"].is_string());
}

#[test]
fn a_gang_is_bound_only_when_all_its_binds_are_allowed() {
    let mut world = guarded("pods/binding", 2);
    world.put(GROUPS, gang(2));
    world.add("pods", ["a", "b"].map(|name| member(pod(name, "2"))));
    admit(&mut world, "a");
    refuse(&mut world, "b");
    assert_eq!(world.view().count(RESOURCE, None), 0, "the gang keeps no place");

    world.now += 2_000;
    world.settle();
    admit(&mut world, "b");
    assert_eq!([world.node_of("a"), world.node_of("b")], ["", ""]);
    admit(&mut world, "a");
    for name in ["a", "b"] {
        assert_eq!(world.pod(name)["metadata"]["annotations"]["rack"], world.node_of(name));
    }
}
