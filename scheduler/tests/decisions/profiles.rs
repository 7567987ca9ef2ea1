//! Tests of the KubeSchedulerConfiguration.
use crate::cluster::*;
use serde_json::json;

fn cluster() -> TestCluster {
    let mut world = TestCluster::new();
    world.put("namespaces", object("Namespace", "", "kube-system", json!({})));
    let tainted =
        spec(node("tainted", "64"), "taints", json!([{"key": "k", "effect": "NoSchedule"}]));
    world.add("nodes", [node("small", "2"), node("large", "8"), tainted]);
    world
}

#[test]
fn a_new_profile_schedules_the_pods_that_name_it() {
    let fit = |strategy: &str| {
        format!(
            "pluginConfig: [{{name: NodeResourcesFit, args: {{scoringStrategy: {{{strategy}}}}}}}]"
        )
    };
    let shape = "requestedToCapacityRatio: {shape: [{utilization: 0, score: 0}, {utilization: 100, \
        score: 10}]}";
    let added = &named_node("small")["nodeAffinity"];
    let balanced =
        "plugins: {score: {enabled: [{name: NodeResourcesBalancedAllocation, weight: 9}]}}";
    for (settings, expected) in [
        ("percentageOfNodesToScore: 5".into(), "large"),
        (fit("type: MostAllocated"), "small"),
        (format!("{}, {balanced}", fit("type: MostAllocated")), "large"),
        (fit(&format!("type: RequestedToCapacityRatio, {shape}")), "small"),
        (
            format!("pluginConfig: [{{name: NodeAffinity, args: {{addedAffinity: {added}}}}}]"),
            "small",
        ),
        ("plugins: {filter: {disabled: [{name: TaintToleration}]}}".into(), "tainted"),
        (
            "plugins: {multiPoint: {disabled: [{name: '*'}], enabled: [{name: NodeResourcesFit}]}}"
                .into(),
            "tainted",
        ),
    ] {
        let mut world = cluster();
        world.add("pods", [spec(pod("p", "1"), "schedulerName", "other")]);
        assert_eq!(world.explain("p").message, "the pod waits for the scheduler \"other\"");
        world.add(
            "configmaps",
            [configuration(&format!("profiles: [{{schedulerName: other, {settings}}}]"))],
        );
        world.add("pods", [pod("unlisted", "1")]);
        assert_eq!([world.node_of("p"), world.node_of("unlisted")], [expected, ""], "{settings}");
    }
}

#[test]
fn preemption_can_be_disabled() {
    let mut world = cluster();
    world.put(
        "configmaps",
        configuration("profiles: [{plugins: {postFilter: {disabled: [{name: '*'}]}}}]"),
    );
    world.add("pods", [running("low", "8", 0, "large"), ranked("high", "8", 9)]);
    assert!(world.terminating().is_empty());
    world.add("configmaps", [configuration("")]);
    assert_eq!(world.terminating(), ["low"]);
}

#[test]
fn an_invalid_configuration_is_reported_and_the_default_profile_runs() {
    for (yaml, error) in [
        ("extenders: [{urlPrefix: x}]", "extenders are not supported"),
        ("profile: []", "unknown field \"profile\""),
        ("profiles: 3", "profiles must be a list"),
        ("profiles: [{}, {}]", "two profiles have the schedulerName default-scheduler"),
        (
            "profiles: [{plugins: {score: {enabled: [{name: Luck}]}}}]",
            "the plugin \"Luck\" does not exist",
        ),
        (
            "profiles: [{plugins: {score: {enabled: [{name: NodePorts}]}}}]",
            "NodePorts cannot be enabled at score",
        ),
        (
            "profiles: [{pluginConfig: [{name: InterPodAffinity, args: {hardPodAffinityWeight: \
             -1}}]}]",
            "from 0 to 100",
        ),
    ] {
        let mut world = cluster();
        world.put("configmaps", configuration(yaml));
        world.add("pods", [pod("p", "1")]);
        let events = world.events("InvalidConfiguration");
        assert!(events.len() == 1 && events[0].contains(error), "{events:?}");
        assert_eq!(world.node_of("p"), "large");
        world.put("pods", spec(pod("q", "1"), "schedulerName", "other"));
        assert!(world.explain("q").remedies[0].starts_with("correct the ConfigMap"));
    }
}

#[test]
fn the_documented_configuration_packs_pods() {
    let page = include_str!("../../../docs/guides/parts/scheduler.md");
    let yaml = page.split("```").find_map(|block| block.strip_prefix("yaml")).expect("an example");
    let mut world = cluster();
    world.put("configmaps", api::codec::yaml::parse(yaml.as_bytes()).expect("YAML").value);
    world.add("pods", [spec(pod("a", "1"), "schedulerName", "bin-packing"), pod("b", "1")]);
    assert_eq!([world.node_of("a"), world.node_of("b")], ["small", "large"]);
}
