//! Why a filter refuses a node, and Kubernetes' message for it.
use crate::class::Class;
use crate::pod::resources::Resource;
use crate::profile::Plugin;
use std::collections::BTreeMap;

/// Why a node is refused, in the order of the filters. The last three say why preemption does not
/// help there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    NotNamed,
    Cordoned,
    Taint,
    EnforcedAffinity,
    NodeAffinity,
    Ports,
    /// `requests` has one bit for each of the class's first 64 requests.
    Insufficient {
        requests: u64,
        exceeds_node: bool,
    },
    DiskInUse,
    ClaimInUse,
    VolumeLimit,
    VolumeBinding(&'static str, Option<&'static str>),
    VolumeZone,
    MissingTopologyKey,
    Skew,
    PodAffinity,
    PodAntiAffinity,
    ExistingAntiAffinity,
    NoVictims,
    VictimsTooLarge,
    PreemptionNotHelpful,
}

impl Reason {
    /// Whether removing pods might help (upstream: `Unschedulable`, as opposed to
    /// `UnschedulableAndUnresolvable`).
    pub(crate) fn is_resolvable(self) -> bool {
        matches!(
            self,
            Self::Ports
                | Self::Insufficient { exceeds_node: false, .. }
                | Self::DiskInUse
                | Self::ClaimInUse
                | Self::VolumeLimit
                | Self::Skew
                | Self::PodAntiAffinity
                | Self::ExistingAntiAffinity
        )
    }

    pub(crate) fn plugin(self) -> Plugin {
        match self {
            Self::Cordoned => Plugin::NodeUnschedulable,
            Self::Taint => Plugin::TaintToleration,
            Self::NotNamed | Self::EnforcedAffinity | Self::NodeAffinity => Plugin::NodeAffinity,
            Self::Ports => Plugin::NodePorts,
            Self::Insufficient { .. } => Plugin::NodeResourcesFit,
            Self::DiskInUse | Self::ClaimInUse => Plugin::VolumeRestrictions,
            Self::VolumeLimit => Plugin::NodeVolumeLimits,
            Self::VolumeBinding(..) => Plugin::VolumeBinding,
            Self::VolumeZone => Plugin::VolumeZone,
            Self::MissingTopologyKey | Self::Skew => Plugin::PodTopologySpread,
            Self::PodAffinity | Self::PodAntiAffinity | Self::ExistingAntiAffinity => {
                Plugin::InterPodAffinity
            }
            Self::NoVictims | Self::VictimsTooLarge | Self::PreemptionNotHelpful => {
                Plugin::DefaultPreemption
            }
        }
    }

    /// Returns the texts for this reason in a pending pod's condition. The caller puts the number
    /// of nodes before each, as in "2 node(s) were unschedulable".
    ///
    /// The texts must equal those of kube-scheduler byte for byte. Only `VictimsTooLarge` is
    /// Rutter's own.
    pub(crate) fn messages(self, class: &Class) -> Vec<String> {
        let message = match self {
            // Each missing resource has its own text, so that the nodes are counted for each. The
            // reason has only bits, and the class has the names.
            Self::Insufficient { requests, .. } => {
                let message = |(resource, _): &(Resource, i128)| match resource {
                    Resource::Pods => "Too many pods".into(),
                    _ => format!("Insufficient {}", resource.name()),
                };
                return selected_requests(class, requests).map(message).collect();
            }
            Self::NotNamed => "node(s) didn't satisfy plugin(s) [NodeAffinity]",
            Self::Cordoned => "node(s) were unschedulable",
            Self::Taint => "node(s) had untolerated taint(s)",
            Self::EnforcedAffinity => "node(s) didn't match scheduler-enforced node affinity",
            Self::NodeAffinity => "node(s) didn't match Pod's node affinity/selector",
            Self::Ports => "node(s) didn't have free ports for the requested pod ports",
            Self::DiskInUse => "node(s) had no available disk",
            Self::ClaimInUse => {
                "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access \
                 mode \
                already in-use by another pod"
            }
            Self::VolumeLimit => "node(s) exceed max volume count",
            // The pod's bound claims and its unbound claims can each refuse the node.
            Self::VolumeBinding(first, second) => {
                return [first].into_iter().chain(second).map(Into::into).collect();
            }
            Self::VolumeZone => api::volume_binding::WRONG_ZONE,
            Self::MissingTopologyKey => {
                "node(s) didn't match pod topology spread constraints (missing required label)"
            }
            Self::Skew => "node(s) didn't match pod topology spread constraints",
            Self::PodAffinity => "node(s) didn't match pod affinity rules",
            Self::PodAntiAffinity => "node(s) didn't match pod anti-affinity rules",
            Self::ExistingAntiAffinity => {
                "node(s) didn't satisfy existing pods anti-affinity rules"
            }
            Self::NoVictims => "No preemption victims found for incoming pod",
            Self::VictimsTooLarge => {
                "node(s) had victims that are too large for one atomic command"
            }
            Self::PreemptionNotHelpful => "Preemption is not helpful for scheduling",
        };
        vec![message.into()]
    }
}

/// Returns the requests that the bits of `Reason::Insufficient` stand for.
pub(crate) fn selected_requests(
    class: &Class,
    bits: u64,
) -> impl Iterator<Item = &(Resource, i128)> {
    (0..u64::BITS)
        .zip(&class.requests)
        .filter(move |(bit, _)| bits >> bit & 1 == 1)
        .map(|(_, request)| request)
}

/// The number of refused nodes for each reason.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(BTreeMap<Reason, usize>);

impl Refusals {
    pub(crate) fn add(&mut self, reason: Reason, nodes: usize) {
        if nodes > 0 {
            *self.0.entry(reason).or_default() += nodes;
        }
    }

    /// Gives `reason` to those of the `all` nodes that have none yet.
    pub(crate) fn with_rest(mut self, reason: Reason, all: usize) -> Self {
        self.add(reason, all - self.0.values().sum::<usize>());
        self
    }

    /// Whether spreading or pod affinity has refused any node.
    pub(crate) fn any_by_topology(&self) -> bool {
        self.0.keys().any(|reason| {
            matches!(reason.plugin(), Plugin::PodTopologySpread | Plugin::InterPodAffinity)
        })
    }

    /// Counts the nodes on which removing pods might help.
    pub(crate) fn resolvable(&self) -> usize {
        self.0.iter().filter(|(reason, _)| reason.is_resolvable()).map(|(_, nodes)| nodes).sum()
    }

    /// Returns `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable.`
    pub(crate) fn message(&self, class: &Class) -> String {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for (reason, nodes) in &self.0 {
            for message in reason.messages(class) {
                *counts.entry(message).or_default() += nodes;
            }
        }
        let mut parts: Vec<String> =
            counts.iter().map(|(message, nodes)| format!("{nodes} {message}")).collect();
        parts.sort();
        none_available(self.0.values().sum(), &parts.join(", "))
    }
}

pub(crate) fn none_available(nodes: usize, reasons: &str) -> String {
    format!("0/{nodes} nodes are available: {reasons}.")
}
