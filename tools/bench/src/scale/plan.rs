//! The benchmark's flags, and the nodes and the workload that follow from them.
use clap::{ValueEnum, value_parser};
use cli::commands::up::layout::base_port;
use cli::failure::Failure;
use std::net::Ipv4Addr;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct ScaleBench {
    /// Size of the cluster: 100, 1,000 or 5,000 nodes.
    #[arg(long, value_enum, default_value = "small")]
    size: ClusterSize,
    /// Number of hollow nodes, in place of that of --size.
    #[arg(long, value_parser = value_parser!(u16).range(4..=8_000))]
    nodes: Option<u16>,
    /// Number of hollow nodes that run the real agent. Default: one in 100.
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    agents: Option<u16>,
    /// Number of Services. Default: two for each node.
    #[arg(long)]
    services: Option<u16>,
    /// Number of further Services in the first namespace, which select no pod.
    #[arg(long, default_value_t = 0)]
    pub(super) spare_services: u16,
    /// Number of pods for each node.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u16).range(1..=80))]
    pods_per_node: u16,
    /// The phases after join and fill, separated by commas. Default: all but reports.
    #[arg(long, value_enum, value_delimiter = ',')]
    phases: Vec<Phase>,
    /// Pods that the rollout replaces in a second.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    pub(super) rate: u32,
    /// Duration of the phase idle.
    #[arg(long, default_value_t = 15)]
    pub(super) idle_seconds: u32,
    /// Duration of the phase rollout.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u32).range(1..))]
    pub(super) rollout_seconds: u32,
    /// Changes of one pod's readiness in the phase endpoints.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u32).range(1..))]
    pub(super) endpoint_changes: u32,
    /// Duration of the phase reports.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    pub(super) report_seconds: u32,
    /// Approximate size of the pods in the phase reports.
    #[arg(long, default_value_t = 6_000)]
    pub(super) report_pod_bytes: usize,
    /// The run stops when a phase has taken this many times its budget.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=1_000))]
    pub(super) patience: u32,
    /// Start no real node, and stay in the machine's network namespace.
    #[arg(long)]
    pub(super) no_real_node: bool,
    /// Directory that gets the logs of the members and the real node at the end.
    #[arg(long, value_name = "DIR")]
    pub(super) logs: Option<PathBuf>,
    /// Base port of the temporary cluster.
    #[arg(long, default_value_t = 8343, value_parser = base_port())]
    pub(super) api_port: u16,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ClusterSize {
    Small = 100,
    Medium = 1_000,
    Large = 5_000,
}

/// In the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Phase {
    Join,
    Fill,
    Idle,
    Endpoints,
    Reports,
    Rollout,
    Resume,
    DaemonSet,
    Failover,
    CutOff,
}

impl Phase {
    pub(super) fn name(self) -> String {
        self.to_possible_value().expect("no phase is hidden").get_name().to_owned()
    }
}

impl ScaleBench {
    pub(super) fn phases(&self) -> impl Iterator<Item = Phase> {
        Phase::value_variants().iter().copied().filter(|phase| {
            matches!(phase, Phase::Join | Phase::Fill)
                || (self.phases.is_empty() && *phase != Phase::Reports)
                || self.phases.contains(phase)
        })
    }
}

/// What a hollow node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeRole {
    Agent,
    Protocol,
    /// A protocol node that the last phase cuts off.
    Remote,
}

impl NodeRole {
    /// The value of the Node's label.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Protocol => "protocol",
            Self::Remote => "remote",
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct PlannedNode {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
    pub(super) role: NodeRole,
}

#[derive(Debug)]
pub(super) struct PlannedDeployment {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) replicas: usize,
    /// The number of Services that select its pods.
    pub(super) services: usize,
}

pub(super) struct ScalePlan {
    /// The agents come first, and the remote nodes last.
    pub(super) nodes: Vec<PlannedNode>,
    pub(super) deployments: Vec<PlannedDeployment>,
}

/// The Deployments of a namespace, which have 3,000 pods together.
const NAMESPACE_DEPLOYMENTS: usize = 200;
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(172, 16, 0, 1);

impl ScalePlan {
    pub(super) fn new(flags: &ScaleBench) -> Result<Self, Failure> {
        let nodes = flags.nodes.map_or(flags.size as usize, usize::from);
        let agents = flags.agents.map_or(nodes.div_ceil(100), usize::from);
        if agents > nodes / 2 {
            let what = format!("{agents} agents are more than half of the {nodes} nodes");
            return Err(Failure::new(what, "lower --agents"));
        }

        if flags.phases.contains(&Phase::Resume) && !flags.phases.contains(&Phase::Rollout) {
            return Err(Failure::new("the phase resume needs a rollout", "add that to --phases"));
        }

        let node = |index: usize| PlannedNode {
            name: format!("hollow-{index:04}"),
            address: Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + index as u32),
            role: match index {
                _ if index < agents => NodeRole::Agent,
                _ if index < nodes - nodes.div_ceil(10) => NodeRole::Protocol,
                _ => NodeRole::Remote,
            },
        };
        let services = flags.services.map_or(2 * nodes, usize::from);
        let deployments = deployments(nodes * usize::from(flags.pods_per_node), services);
        Ok(Self { nodes: (0..nodes).map(node).collect(), deployments })
    }

    pub(super) fn with_role(&self, role: NodeRole) -> impl Iterator<Item = &PlannedNode> {
        self.nodes.iter().filter(move |node| node.role == role)
    }

    pub(super) fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.deployments.iter().step_by(NAMESPACE_DEPLOYMENTS).map(|first| &*first.namespace)
    }

    pub(super) fn pods(&self) -> usize {
        self.deployments.iter().map(|deployment| deployment.replicas).sum()
    }

    pub(super) fn services(&self) -> usize {
        self.deployments.iter().map(|deployment| deployment.services).sum()
    }
}

/// A namespace has 5 Deployments of 250 pods, 31 of 30 and 164 of 5, in a mixed order. The last
/// Deployment gets the pods that are left, and the Services are spread evenly.
fn deployments(pods: usize, services: usize) -> Vec<PlannedDeployment> {
    let mut sizes = Vec::new();
    let mut left = pods;
    while left > 0 {
        let size = match sizes.len() % NAMESPACE_DEPLOYMENTS {
            position if position % 40 == 20 => 250,
            position if position % 6 == 1 && position < 31 * 6 => 30,
            _ => 5,
        };
        sizes.push(left.min(size));
        left = left.saturating_sub(size);
    }

    let services_before = |index: usize| index * services / sizes.len();
    let planned = sizes.iter().enumerate().map(|(index, replicas)| PlannedDeployment {
        namespace: format!("bench-{}", index / NAMESPACE_DEPLOYMENTS),
        name: format!("app-{index}"),
        replicas: *replicas,
        services: services_before(index + 1) - services_before(index),
    });
    planned.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workload_has_the_requested_pods_and_services() {
        for (pods, services, namespaces) in [(150_000, 10_000, 50), (3_001, 10, 2), (7, 9, 1)] {
            let plan = ScalePlan { nodes: Vec::new(), deployments: deployments(pods, services) };
            let found = (plan.pods(), plan.services(), plan.namespaces().count());
            assert_eq!(found, (pods, services, namespaces));
        }
    }
}
