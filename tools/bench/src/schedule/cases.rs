//! The cases of the scheduling benchmark. Those with a threshold have the names, sizes and
//! constraints of the largest gated workloads in Kubernetes 1.36's
//! `test/integration/scheduler_perf`.
use super::objects::Shape;

pub(super) const PODS_PER_NODE: usize = 110;

pub(super) struct Case {
    pub(super) name: &'static str,
    /// The pods a second that Kubernetes' CI requires of kube-scheduler, while the pods are being
    /// created.
    pub(super) threshold: Option<u32>,
    pub(super) nodes: usize,
    pub(super) tainted_nodes: usize,
    /// With 0, the nodes have no zone label.
    pub(super) zones: usize,
    /// The first node's capacity for pods.
    pub(super) first_node_pods: usize,
    /// The pods that exist before the measurement. Unless they are gated, they are spread evenly
    /// over the nodes.
    pub(super) existing: &'static [(Shape, usize)],
    /// The number of namespaces of the existing pods.
    pub(super) namespaces: usize,
    pub(super) measured: (Shape, usize),
    pub(super) churn: Option<Churn>,
    pub(super) method: Method,
}

/// Other requests during the measurement.
#[derive(Clone, Copy)]
pub(super) enum Churn {
    /// Creates 5 pods a second.
    Create(Shape),
    /// Deletes 50 existing pods a second.
    Delete(Shape),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// Creates pods for a profile that does not exist, and measures from the write that adds it.
    Release,
    /// Measures from the creation of a Deployment.
    Deployment,
    /// Measures the CPU time while nothing happens.
    Idle,
}

const BASE: Case = Case {
    name: "",
    threshold: None,
    nodes: 5_000,
    tainted_nodes: 0,
    zones: 0,
    first_node_pods: PODS_PER_NODE,
    existing: &[],
    namespaces: 1,
    measured: (Shape::Plain, 10_000),
    churn: None,
    method: Method::Release,
};

pub(super) const CASES: &[Case] = &[
    Case {
        name: "SchedulingBasic",
        threshold: Some(270),
        existing: &[(Shape::Plain, 1_000)],
        ..BASE
    },
    Case {
        name: "SchedulingDaemonset",
        threshold: Some(390),
        measured: (Shape::Daemon, 30_000),
        nodes: 15_001,
        first_node_pods: 90_000,
        ..BASE
    },
    Case {
        name: "SchedulingNodeAffinity",
        threshold: Some(220),
        measured: (Shape::NodeAffinity, 10_000),
        existing: &[(Shape::NodeAffinity, 5_000)],
        zones: 1,
        ..BASE
    },
    Case {
        name: "SchedulingPodAntiAffinity",
        threshold: Some(60),
        measured: (Shape::AntiAffinity, 2_000),
        existing: &[(Shape::AntiAffinity, 1_000)],
        ..BASE
    },
    Case {
        name: "SchedulingPodAffinity",
        threshold: Some(35),
        measured: (Shape::Affinity, 5_000),
        existing: &[(Shape::Affinity, 5_000)],
        zones: 1,
        ..BASE
    },
    Case {
        name: "SchedulingPreferredPodAffinity",
        threshold: Some(90),
        measured: (Shape::PreferredAffinity, 5_000),
        existing: &[(Shape::PreferredAffinity, 5_000)],
        ..BASE
    },
    Case {
        name: "SchedulingPreferredPodAntiAffinity",
        threshold: Some(90),
        measured: (Shape::PreferredAntiAffinity, 5_000),
        existing: &[(Shape::PreferredAntiAffinity, 5_000)],
        ..BASE
    },
    Case {
        name: "SchedulingRequiredPodAntiAffinityWithNSSelector",
        threshold: Some(24),
        measured: (Shape::AntiAffinityByNamespaceSelector, 2_000),
        existing: &[(Shape::AntiAffinityByNamespaceSelector, 4_000)],
        nodes: 6_000,
        namespaces: 100,
        ..BASE
    },
    Case {
        name: "TopologySpreading",
        threshold: Some(85),
        measured: (Shape::Spread, 5_000),
        existing: &[(Shape::Plain, 5_000)],
        zones: 3,
        ..BASE
    },
    Case {
        name: "PreferredTopologySpreading",
        threshold: Some(125),
        measured: (Shape::PreferredSpread, 5_000),
        existing: &[(Shape::Plain, 5_000)],
        zones: 3,
        ..BASE
    },
    Case {
        name: "SchedulingWithNodeInclusionPolicy",
        threshold: Some(68),
        measured: (Shape::SpreadOverUntaintedNodes, 4_000),
        tainted_nodes: 1_000,
        ..BASE
    },
    Case {
        name: "MixedSchedulingBasePod",
        threshold: Some(140),
        measured: (Shape::Plain, 5_000),
        existing: &[
            (Shape::Plain, 2_000),
            (Shape::Affinity, 2_000),
            (Shape::AntiAffinity, 2_000),
            (Shape::PreferredAffinity, 2_000),
            (Shape::PreferredAntiAffinity, 2_000),
        ],
        zones: 1,
        ..BASE
    },
    Case {
        name: "PreemptionAsync",
        threshold: Some(160),
        measured: (Shape::Plain, 5_000),
        existing: &[(Shape::Victim, 20_000)],
        churn: Some(Churn::Create(Shape::Preemptor)),
        ..BASE
    },
    Case {
        name: "Unschedulable",
        threshold: Some(170),
        existing: &[(Shape::Plain, 100)],
        churn: Some(Churn::Create(Shape::Oversized)),
        ..BASE
    },
    Case {
        name: "SchedulingWhileGated",
        threshold: Some(130),
        measured: (Shape::Light, 20_000),
        existing: &[(Shape::Gated, 10_000), (Shape::Light, 20_000)],
        nodes: 1,
        first_node_pods: 90_000,
        churn: Some(Churn::Delete(Shape::Light)),
        ..BASE
    },
    Case {
        name: "NewDeployment",
        measured: (Shape::Plain, 1_000),
        zones: 3,
        method: Method::Deployment,
        ..BASE
    },
    Case { name: "AllDifferent", measured: (Shape::Different, 10_000), ..BASE },
    Case { name: "Nodes1000", nodes: 1_000, ..BASE },
    Case { name: "Nodes10000", nodes: 10_000, ..BASE },
    Case { name: "Nodes100000", nodes: 100_000, ..BASE },
    Case { name: "Idle", existing: &[(Shape::Plain, 50_000)], method: Method::Idle, ..BASE },
];
