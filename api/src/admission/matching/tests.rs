//! Tests of rules, selectors and `matchPolicy`.
use super::{Matcher, Target};
use crate::admission::attributes::Attributes;
use crate::admission::configuration::{Configuration, RESOURCES};
use crate::admission::fake_cluster::{FakeCluster, attributes};
use crate::admission::request::Operation;
use crate::kinds::registry::KindRegistry;
use crate::typed::admissionregistration_v1::MatchResources;
use serde_json::{Value, json};
use std::sync::Arc;

fn rule(group: &str, version: &str, resource: &str) -> Value {
    json!({
        "operations": ["CREATE"], "apiGroups": [group], "apiVersions": [version],
        "resources": [resource],
    })
}

fn cluster() -> FakeCluster {
    let namespace = json!({"metadata": {"name": "shop", "labels": {"tier": "gold"}}});
    FakeCluster::default().with("namespaces", &namespace)
}

fn create(path: &str) -> Attributes {
    attributes(path, json!({"metadata": {"name": "a", "labels": {"app": "web"}}}))
}

/// Returns the matched version, `no`, or the error.
fn check(resources: &Value, request: &Attributes) -> String {
    let matcher = Matcher::of_resources(MatchResources::new(resources));
    let matched = matcher.matches(request, &cluster(), &KindRegistry::new([]));
    if !matches!(matched, Ok(None)) {
        assert!(matcher.could_match(&Target::of(request), &cluster()), "{resources}");
    }
    match matched {
        Ok(kind) => kind.map_or("no".into(), |kind| kind.api_version()),
        Err(status) => status.message.clone(),
    }
}

#[test]
fn rules_match_by_operation_resource_scope_and_name() {
    let with = |field: &str, value: Value| {
        let mut rule = rule("*", "*", "*");
        rule[field] = value;
        rule
    };
    for (rule, path, wanted) in [
        (rule("", "v1", "pods"), "pods", "v1"),
        (rule("", "v1", "pods"), "pods/status", "no"),
        (rule("", "v1", "pods/*"), "pods", "v1"),
        (rule("", "v1", "*"), "pods/exec", "no"),
        (rule("", "v1", "*/exec"), "pods/exec", "v1"),
        (rule("apps", "v1", "pods"), "pods", "no"),
        (rule("", "v2", "pods"), "pods", "no"),
        (rule("*", "*", "*/*"), "validatingwebhookconfigurations", "no"),
        (with("operations", json!(["UPDATE"])), "pods", "no"),
        (with("scope", json!("Cluster")), "pods", "no"),
        (with("scope", json!("Cluster")), "namespaces", "v1"),
        (with("scope", json!("Namespaced")), "namespaces", "no"),
        (with("resourceNames", json!(["a"])), "pods", "v1"),
        (with("resourceNames", json!(["b"])), "pods", "no"),
    ] {
        assert_eq!(check(&json!({"resourceRules": [rule]}), &create(path)), wanted, "{rule}");
        let excluded = check(&json!({"excludeResourceRules": [rule]}), &create(path));
        assert!(wanted == "no" || excluded == "no", "{rule}");
    }
}

#[test]
fn an_equivalent_version_matches_unless_the_policy_is_exact() {
    for (rule, path, wanted) in [
        (
            rule("autoscaling", "v1", "*"),
            "horizontalpodautoscalers.autoscaling/v2",
            "autoscaling/v1",
        ),
        (rule("events.k8s.io", "v1", "events"), "events", "events.k8s.io/v1"),
    ] {
        let (path, version) = path.split_once('/').unwrap_or((path, "v1"));
        let mut request = create(path);
        let kinds = KindRegistry::new([]);
        let kind = kinds.get(&request.kind.group, version, &request.kind.plural).expect("a kind");
        request.request_kind = kind.clone();

        assert_eq!(check(&json!({"resourceRules": [rule]}), &request), wanted);
        assert_eq!(check(&json!({"excludeResourceRules": [rule]}), &request), "no");
        let exact = json!({"resourceRules": [rule], "matchPolicy": "Exact"});
        assert_eq!(check(&exact, &request), "no");
    }
}

#[test]
fn selectors_read_the_namespace_and_either_object() {
    let namespaces =
        |key: &str, value: &str| json!({"namespaceSelector": {"matchLabels": {key: value}}});
    assert_eq!(check(&namespaces("tier", "gold"), &create("pods")), "v1");
    assert_eq!(check(&namespaces("tier", "tin"), &create("pods")), "no");
    assert_eq!(check(&namespaces("tier", "tin"), &create("nodes")), "v1");
    assert_eq!(check(&namespaces("app", "web"), &create("namespaces")), "v1");
    assert_eq!(check(&namespaces("tier", "gold"), &create("namespaces")), "no");
    let elsewhere = Attributes { namespace: "other".into(), ..create("pods") };
    assert_eq!(check(&namespaces("tier", "gold"), &elsewhere), "namespaces \"other\" not found");

    let objects = |operator: &str| {
        let requirement = json!({"key": "app", "operator": operator});
        json!({"objectSelector": {"matchExpressions": [requirement]}})
    };
    let mut request = create("pods");
    assert_eq!(check(&objects("Exists"), &request), "v1");
    assert_eq!(check(&objects("DoesNotExist"), &request), "no");
    request.operation = Operation::Delete;
    request.old_object = request.object.take();
    assert_eq!(check(&objects("Exists"), &request), "v1");
}

#[test]
fn a_policy_applies_only_with_a_binding_and_never_to_reviews() {
    let spec = json!({"matchConstraints": {"resourceRules": [rule("*", "*", "*")]}});
    let unbound = cluster().with(RESOURCES[0], &json!({"metadata": {"name": "p"}, "spec": spec}));
    assert!(Configuration::read(&unbound).is_empty());

    let resources = json!({"excludeResourceRules": [rule("", "v1", "nodes")]});
    let spec = json!({"policyName": "p", "matchResources": resources});
    let bound = unbound.with(RESOURCES[1], &json!({"metadata": {"name": "b"}, "spec": spec}));
    let configuration = Configuration::read(&bound);
    let applies = |path| configuration.could_apply(&Target::of(&create(path)), &bound);
    assert_eq!(["pods", "nodes", "tokenreviews"].map(applies), [true, false, false]);
}

#[test]
fn webhooks_are_ordered_by_configuration_and_parsed_once() {
    let webhooks = json!([{"name": "z"}, {"name": "y"}]);
    let configuration = |name: &str| json!({"metadata": {"name": name}, "webhooks": webhooks});
    let cluster = cluster().with(RESOURCES[2], &configuration("b"));
    let first = Configuration::read(&cluster);
    let second = first.updated(&cluster.with(RESOURCES[2], &configuration("a")));

    let webhooks = &second.mutating.webhooks;
    let names = webhooks.iter().map(|webhook| format!("{}{}", webhook.configuration, webhook.name));
    assert_eq!(names.collect::<Vec<_>>(), ["az", "ay", "bz", "by"]);
    assert!(Arc::ptr_eq(&first.mutating.webhooks[0], &webhooks[2]));
    assert!(
        !second.could_apply_to_action(Target::of(&create("pods")).action),
        "there are no rules"
    );
}
