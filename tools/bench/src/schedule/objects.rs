//! The nodes, pods and other objects of the scheduling benchmark.
use serde_json::{Value, json};
use std::net::Ipv4Addr;

/// The namespace of the measured pods, and the name of the scheduler profile that they wait for.
pub(super) const MEASURED: &str = "measured";
pub(super) const PRIORITY_CLASS: &str = "high";
const HOST: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// What the pods of one sort ask of the scheduler. They request 100m CPU and 500 MiB unless noted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Plain,
    /// Requests nothing.
    Light,
    /// Requests nothing and has a scheduling gate.
    Gated,
    /// Requests nothing and names the first node in its affinity.
    Daemon,
    /// No two pods request the same amount of memory.
    Different,
    /// Four of them nearly fill a node.
    Victim,
    /// Has a high priority and needs the resources of three victims.
    Preemptor,
    /// Has a high priority and is larger than any node.
    Oversized,
    NodeAffinity,
    Affinity,
    AntiAffinity,
    AntiAffinityByNamespaceSelector,
    PreferredAffinity,
    PreferredAntiAffinity,
    Spread,
    PreferredSpread,
    SpreadOverUntaintedNodes,
}

impl Shape {
    /// Builds the pod with this number. Its constraints select the pods of the same shape.
    pub(super) fn pod(self, number: usize) -> Value {
        let name = format!("{self:?}").to_lowercase();
        let labels = json!({"shape": name});
        let mut spec = self.constraints(&json!({"matchLabels": labels}));
        let amounts = match self {
            Self::Light | Self::Gated | Self::Daemon => json!({}),
            Self::Different => json!({"cpu": "100m", "memory": format!("{}Ki", 500_000 + number)}),
            Self::Victim => json!({"cpu": "900m", "memory": "500Mi"}),
            Self::Preemptor => json!({"cpu": "3", "memory": "500Mi"}),
            Self::Oversized => json!({"cpu": "9", "memory": "500Mi"}),
            _ => json!({"cpu": "100m", "memory": "500Mi"}),
        };
        spec["containers"] = json!([{
            "name": "app", "image": "rutter.dev/hello",
            "ports": [{"containerPort": 80}],
            "resources": {"requests": amounts, "limits": amounts},
        }]);
        // No agent confirms that a deleted pod has stopped.
        spec["terminationGracePeriodSeconds"] = 0.into();
        json!({"metadata": {"name": format!("{name}-{number}"), "labels": labels}, "spec": spec})
    }

    fn constraints(self, selector: &Value) -> Value {
        let term = |key| {
            json!({
                "labelSelector": selector, "topologyKey": key,
                "namespaces": [namespace_name(0), MEASURED],
            })
        };
        let required = |sort: &str, term| json!({"affinity": {sort: {REQUIRED: [term]}}});
        let preferred = |sort: &str| {
            json!({
                "affinity": {sort: {PREFERRED: [{"weight": 1, "podAffinityTerm": term(HOST)}]}}
            })
        };
        let nodes = |by: &str, key: &str, value: &str| {
            let terms = json!([{by: [{"key": key, "operator": "In", "values": [value]}]}]);
            json!({"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}})
        };
        let spread = |key, skew, otherwise, taints| {
            json!({
                "topologySpreadConstraints": [{
                    "labelSelector": selector, "topologyKey": key, "maxSkew": skew,
                    "whenUnsatisfiable": otherwise, "nodeTaintsPolicy": taints,
                }]
            })
        };
        match self {
            Self::Plain | Self::Light | Self::Different | Self::Victim => json!({}),
            Self::Gated => json!({"schedulingGates": [{"name": "rutter.dev/benchmark"}]}),
            Self::Preemptor | Self::Oversized => json!({"priorityClassName": PRIORITY_CLASS}),
            Self::Daemon => nodes("matchFields", "metadata.name", &node_name(0)),
            Self::NodeAffinity => nodes("matchExpressions", ZONE, "zone-0"),
            Self::Affinity => required("podAffinity", term(ZONE)),
            Self::AntiAffinity => required("podAntiAffinity", term(HOST)),
            Self::AntiAffinityByNamespaceSelector => required(
                "podAntiAffinity",
                json!({
                    "labelSelector": selector, "topologyKey": HOST,
                    "namespaceSelector": {"matchLabels": {"use": "benchmark"}},
                }),
            ),
            Self::PreferredAffinity => preferred("podAffinity"),
            Self::PreferredAntiAffinity => preferred("podAntiAffinity"),
            Self::Spread => spread(ZONE, 5, "DoNotSchedule", "Ignore"),
            Self::PreferredSpread => spread(ZONE, 5, "ScheduleAnyway", "Ignore"),
            Self::SpreadOverUntaintedNodes => spread(HOST, 1, "DoNotSchedule", "Honor"),
        }
    }
}

pub(super) fn node_name(number: usize) -> String {
    format!("node-{number}")
}

/// The name of a namespace for pods that are not measured.
pub(super) fn namespace_name(number: usize) -> String {
    format!("other-{number}")
}

pub(super) fn namespace(name: &str) -> Value {
    json!({"metadata": {"name": name, "labels": {"use": "benchmark"}}})
}

/// Builds a node. It stays Ready, because members monitor only the nodes that an agent has
/// registered. It brings its own pod CIDR, because the default range is too small for the large
/// cases.
pub(super) fn node(number: usize, zone: Option<usize>, pods: usize, tainted: bool) -> Value {
    let name = node_name(number);
    let range = format!(
        "{}/27",
        Ipv4Addr::from_bits(Ipv4Addr::new(100, 64, 0, 0).to_bits() + 32 * number as u32)
    );
    let mut node = json!({"metadata": {"name": name, "labels": {HOST: name}},
        "spec": {"podCIDR": range, "podCIDRs": [range]},
        "status": {"capacity": {"cpu": "4", "memory": "32Gi", "pods": pods.to_string()},
            "conditions": [{"type": "Ready", "status": "True"}]}});
    if let Some(zone) = zone {
        node["metadata"]["labels"][ZONE] = format!("zone-{zone}").into();
    }
    if tainted {
        node["spec"]["taints"] = json!([{"key": "reserved", "effect": "NoSchedule"}]);
    }
    node
}

pub(super) fn deployment(shape: Shape, replicas: usize) -> Value {
    let pod = shape.pod(0);
    let labels = &pod["metadata"]["labels"];
    json!({
        "metadata": {"name": MEASURED},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod["spec"]},
        },
    })
}

/// The scheduler's ConfigMap, with the profile of the measured pods.
pub(super) fn profiles() -> Value {
    let configuration = json!({
        "apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
        "profiles": [{"schedulerName": "default-scheduler"}, {"schedulerName": MEASURED}],
    });
    json!({
        "metadata": {"name": "kube-scheduler"},
        "data": {"config.yaml": configuration.to_string()},
    })
}
