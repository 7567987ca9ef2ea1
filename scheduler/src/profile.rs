//! A scheduling profile: the enabled plug-ins with their weights and arguments (upstream:
//! `KubeSchedulerProfile`).
pub(crate) mod configuration;

use crate::pod::resources::Resource;
use crate::pod::terms::{HOSTNAME, NodeAffinity, SpreadConstraint};
use api::typed::core_v1::TopologySpreadConstraint;
use serde_json::json;

/// The plug-ins that a profile can turn off. The variants have Kubernetes' names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plugin {
    NodeUnschedulable,
    TaintToleration,
    NodeAffinity,
    NodePorts,
    NodeResourcesFit,
    VolumeRestrictions,
    NodeVolumeLimits,
    VolumeBinding,
    VolumeZone,
    PodTopologySpread,
    InterPodAffinity,
    NodeResourcesBalancedAllocation,
    ImageLocality,
    DefaultPreemption,
}

/// Each plug-in with the default weight of its score, in the order of the variants.
const PLUGINS: [(Plugin, i64); 14] = [
    (Plugin::NodeUnschedulable, 0),
    (Plugin::TaintToleration, 3),
    (Plugin::NodeAffinity, 2),
    (Plugin::NodePorts, 0),
    (Plugin::NodeResourcesFit, 1),
    (Plugin::VolumeRestrictions, 0),
    (Plugin::NodeVolumeLimits, 0),
    (Plugin::VolumeBinding, 0),
    (Plugin::VolumeZone, 0),
    (Plugin::PodTopologySpread, 2),
    (Plugin::InterPodAffinity, 2),
    (Plugin::NodeResourcesBalancedAllocation, 1),
    (Plugin::ImageLocality, 1),
    (Plugin::DefaultPreemption, 0),
];

impl Plugin {
    pub(crate) fn name(self) -> String {
        format!("{self:?}")
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScoringStrategy {
    LeastAllocated,
    MostAllocated,
    /// Points of utilization and score, both from 0 to 100, in the order of utilization.
    RequestedToCapacityRatio(Vec<(i64, i64)>),
}

/// The settings for the pods of one `schedulerName`. The defaults are those of kube-scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Profile {
    filters: [bool; PLUGINS.len()],
    weights: [i64; PLUGINS.len()],
    pub(crate) strategy: ScoringStrategy,
    /// The resources that `NodeResourcesFit` scores, with their weights.
    pub(crate) scored_resources: Vec<(Resource, i64)>,
    pub(crate) balanced_resources: Vec<(Resource, i64)>,
    /// Names and name prefixes of extended resources that the filter ignores.
    ignored_resources: Vec<String>,
    pub(crate) added_affinity: NodeAffinity,
    pub(crate) default_constraints: Vec<SpreadConstraint>,
    /// `default_constraints` are Kubernetes' own, which also score nodes that lack a topology key.
    pub(crate) system_defaults: bool,
    pub(crate) hard_pod_affinity_weight: i64,
    pub(crate) ignores_existing_preferences: bool,
    /// Preemption compares this percentage of the nodes, and at least `candidates_min` nodes.
    pub(crate) candidates_percent: usize,
    pub(crate) candidates_min: usize,
}

impl Default for Profile {
    fn default() -> Self {
        let spread = |key: &str, skew: i64| {
            SpreadConstraint::read(TopologySpreadConstraint::new(&json!({
                "topologyKey": key, "maxSkew": skew, "whenUnsatisfiable": "ScheduleAnyway",
            })))
        };
        let resources = vec![(Resource::Cpu, 1), (Resource::Memory, 1)];
        Self {
            filters: [true; PLUGINS.len()],
            weights: PLUGINS.map(|(_, weight)| weight),
            strategy: ScoringStrategy::LeastAllocated,
            scored_resources: resources.clone(),
            balanced_resources: resources,
            ignored_resources: Vec::new(),
            added_affinity: NodeAffinity::default(),
            default_constraints: vec![
                spread(HOSTNAME, 3),
                spread("topology.kubernetes.io/zone", 5),
            ],
            system_defaults: true,
            hard_pod_affinity_weight: 1,
            ignores_existing_preferences: false,
            candidates_percent: 10,
            candidates_min: 100,
        }
    }
}

impl Profile {
    /// Whether the plug-in's filter or post-filter is enabled.
    pub(crate) fn runs(&self, plugin: Plugin) -> bool {
        self.filters[plugin as usize]
    }

    /// Returns 0 if the plug-in's score is disabled.
    pub(crate) fn weight(&self, plugin: Plugin) -> i64 {
        self.weights[plugin as usize]
    }

    /// Whether the filter skips this resource. A profile can list `example.com/gpu` by its name, or
    /// by its group `example.com`.
    pub(crate) fn ignores(&self, resource: &Resource) -> bool {
        let name = resource.name();
        let listed = |(group, _)| {
            self.ignored_resources.iter().any(|ignored| ignored == name || ignored == group)
        };
        !self.runs(Plugin::NodeResourcesFit) || name.split_once('/').is_some_and(listed)
    }
}
