//! Compares the scheduler with the recorded answers of kube-scheduler 1.36.
//! `tools/scripts/kube-scheduler/` draws the clusters and holds the recording.
use crate::cluster::TestCluster;
use api::unstructured::elements;
use model::object::key::Key;
use model::revision::Millis;
use scheduler::explanation::{Explanation, NodeExplanation};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use store::context::Context;
use testing::{Need, require};

const CASES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/scripts/kube-scheduler/cases.py");
const CLUSTERS: usize = 500;
/// Each filter, score and outcome must matter for at least this many pods.
const MIN_PODS: usize = 50;
/// NodeName is absent, because a pod that names its node never reaches a scheduler.
const FILTERS: [&str; 11] = [
    "NodeUnschedulable",
    "TaintToleration",
    "NodeAffinity",
    "NodePorts",
    "NodeResourcesFit",
    "VolumeRestrictions",
    "NodeVolumeLimits",
    "VolumeBinding",
    "VolumeZone",
    "PodTopologySpread",
    "InterPodAffinity",
];
const SCORES: [&str; 7] = [
    "TaintToleration",
    "NodeAffinity",
    "NodeResourcesFit",
    "NodeResourcesBalancedAllocation",
    "PodTopologySpread",
    "InterPodAffinity",
    "ImageLocality",
];

fn load(cluster: &Value) -> TestCluster {
    let mut world = TestCluster::new();
    for (resource, objects) in cluster["objects"].as_object().expect("objects by resource") {
        elements(objects).iter().for_each(|object| world.put(resource, object.clone()));
    }
    let profiles = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"namespace": "kube-system", "name": "kube-scheduler"},
        "data": {"config.yaml": cluster["configuration"].to_string()},
    });
    world.put("configmaps", profiles);
    world
}

/// Explains the pod, checks that the indexed scheduler decides like the plain one, and removes the
/// pod again.
fn explain(world: &mut TestCluster, pod: &Value) -> Explanation {
    let [namespace, name] =
        ["namespace", "name"].map(|field| pod["metadata"][field].as_str().expect("a name"));
    world.put("pods", pod.clone());
    let view = world.view();
    let context = Context::at(&view, Millis(world.now));
    let explanation =
        scheduler::explain(context, &Key::new("pods", namespace, name)).expect("the pod exists");
    world.decide();
    world.delete("pods", namespace, name);
    explanation
}

/// A pod that waits for an external provisioner is only nominated to its node.
fn chosen_node(explanation: &Explanation) -> Option<&String> {
    explanation.node.as_ref().or(explanation.nominated_node.as_ref())
}

#[derive(Default)]
struct Comparison {
    /// The seed and the pod that are being compared.
    subject: String,
    differences: Vec<String>,
    /// The number of pods for which a filter, score or outcome mattered.
    coverage: BTreeMap<String, usize>,
}

impl Comparison {
    fn count(&mut self, what: String) {
        *self.coverage.entry(what).or_default() += 1;
    }

    fn check(&mut self, what: &str, ours: &Value, theirs: &Value) -> bool {
        if ours != theirs {
            self.differences
                .push(format!("{}: {what}\n  Rutter: {ours}\n  recorded: {theirs}", self.subject));
        }
        ours == theirs
    }

    fn pod(&mut self, ours: &Explanation, theirs: &Value) {
        let mut feasible: Vec<_> =
            ours.nodes.iter().filter(|node| node.refused_by.is_none()).collect();
        feasible.sort_by_key(|node| &node.name);
        if !self.check(
            "feasible",
            &feasible.iter().map(|node| node.name.as_str()).collect(),
            &theirs["feasible"],
        ) {
            return;
        }
        for filter in
            ours.nodes.iter().filter_map(|node| node.refused_by.as_ref()).collect::<BTreeSet<_>>()
        {
            self.count(format!("filter {filter}"));
        }
        match feasible[..] {
            [] => self.unschedulable(ours, theirs),
            // kube-scheduler does not score a single node.
            [only] => _ = self.check("node", &json!(chosen_node(ours)), &json!(only.name)),
            _ => self.scores(ours, &feasible, &theirs["scores"]),
        }
    }

    fn unschedulable(&mut self, ours: &Explanation, theirs: &Value) {
        self.count("message".into());
        let recorded = theirs["message"].as_str().expect("a message");
        // After a refusal in PreFilter, an internal error of DynamicResources replaces the part
        // about preemption.
        match recorded.strip_suffix(" not found") {
            Some(start) => self.check(
                "message",
                &json!(ours.message.split(" preemption: ").next()),
                &json!(start),
            ),
            None => self.check("message", &json!(ours.message), &json!(recorded)),
        };
        // The recording has no preemption where kube-scheduler's choice is random.
        if let Some(preemption) = theirs.get("preemption") {
            let victims: BTreeSet<_> = ours.victims.iter().collect();
            self.check(
                "preemption",
                &json!({"node": ours.nominated_node, "victims": victims}),
                preemption,
            );
            if !victims.is_empty() {
                self.count("victims".into());
            }
        }
    }

    /// Compares each plugin's scores, and checks that Rutter chose a node with the highest recorded
    /// total.
    fn scores(&mut self, ours: &Explanation, feasible: &[&NodeExplanation], theirs: &Value) {
        // A plugin that skips a pod gives no points.
        let recorded = |scores: &Value, index: usize| scores[index].as_i64().unwrap_or(0);
        for plugin in SCORES {
            let scores: Vec<_> =
                feasible.iter().map(|node| node.scores.get(plugin).copied().unwrap_or(0)).collect();
            let expected =
                (0..feasible.len()).map(|index| recorded(&theirs[plugin], index)).collect();
            self.check(plugin, &json!(scores), &expected);
            if scores.iter().min() != scores.iter().max() {
                self.count(format!("score {plugin}"));
            }
        }
        let plugins = theirs.as_object().expect("scores by plugin");
        let total = |index| plugins.values().map(|scores| recorded(scores, index)).sum::<i64>();
        let chosen = feasible.iter().position(|node| Some(&node.name) == chosen_node(ours));
        self.check(
            "total",
            &json!(chosen.map(total)),
            &json!((0..feasible.len()).map(total).max()),
        );
    }
}

#[test]
fn decisions_equal_those_of_kube_scheduler() {
    if !require(&[Need::Program("python3")]) {
        return;
    }
    let mut python = std::process::Command::new("python3");
    let mut script =
        python.args(["-B", CASES]).stdout(Stdio::piped()).spawn().expect("python3 is installed");
    let mut comparison = Comparison::default();
    let mut clusters = 0;
    for line in BufReader::new(script.stdout.take().expect("a pipe")).lines() {
        let case: Value = serde_json::from_str(&line.expect("a line")).expect("JSON");
        let mut world = load(&case["cluster"]);
        for (pod, answer) in
            elements(&case["cluster"]["pending"]).iter().zip(elements(&case["recorded"]["answers"]))
        {
            comparison.subject =
                format!("seed {}, pod {}", case["recorded"]["seed"], pod["metadata"]["name"]);
            comparison.pod(&explain(&mut world, pod), answer);
        }
        clusters += 1;
    }
    assert!(script.wait().expect("the script ends").success());
    assert_eq!(clusters, CLUSTERS);
    let Comparison { differences, coverage, .. } = comparison;
    println!("{coverage:#?}");
    assert!(differences.is_empty(), "{}\n`cases.py SEED` prints a cluster", differences.join("\n"));
    let filters = FILTERS.map(|name| format!("filter {name}"));
    let scores = SCORES.map(|name| format!("score {name}"));
    for what in filters.iter().chain(&scores).map(String::as_str).chain(["message", "victims"]) {
        assert!(coverage.get(what) >= Some(&MIN_PODS), "too few pods cover {what}");
    }
}
