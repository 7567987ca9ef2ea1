//! Explains where a pod goes, or what keeps it waiting. An explanation is computed only on request.
use crate::cluster::Cluster;
use crate::cluster::node::NodeRef;
use crate::id::Id;
use crate::plugins::cycle::{Cycle, Overlay};
use crate::plugins::reason::{Reason, selected_requests};
use crate::plugins::{self, add_nominated, node_resources};
use crate::pod::resources::Resource;
use crate::pod::{is_finished, node_name, scheduling_gates};
use crate::profile::Plugin;
use crate::profile::configuration::Configuration;
use crate::schedule_one;
use api::scheduling::{Taint, UNSCHEDULABLE};
use model::object::Object;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The scheduler's result for one pod, and its reasons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// The node to which the pod is bound.
    pub node: Option<String>,
    /// The node that the pod waits for.
    pub nominated_node: Option<String>,
    /// The pods that must leave the nominated node, as `namespace/name`.
    pub victims: Vec<String>,
    /// The message of the condition `PodScheduled`, or why the pod is not in the queue. Empty if
    /// the pod is placed.
    pub message: String,
    /// Alternative changes. Each removes the obstacles that the plug-ins report for one node.
    pub remedies: Vec<String>,
    /// The chosen node, then the other feasible nodes by total score, then the refused nodes.
    pub nodes: Vec<NodeExplanation>,
}

/// The results of the plug-ins for one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeExplanation {
    pub name: String,
    /// The first plug-in that refused the node.
    pub refused_by: Option<String>,
    pub reasons: Vec<String>,
    /// The score from 0 to 100 of each plug-in that applies, multiplied by its weight.
    pub scores: BTreeMap<String, i64>,
    pub total: i64,
}

impl NodeExplanation {
    fn new(node: NodeRef<'_>, refused_by: Option<Plugin>, reasons: Vec<String>) -> Self {
        Self {
            name: node.info.name().into(),
            refused_by: refused_by.map(Plugin::name),
            reasons,
            ..Self::default()
        }
    }
}

impl Explanation {
    /// Explains a pod that is not in the queue, because it is bound, finished, deleted or gated.
    pub(crate) fn of_unqueued(pod: &Object) -> Self {
        let mut explanation = Self { node: node_name(pod).map(Into::into), ..Self::default() };
        let message = if explanation.node.is_some() {
            "the pod is already bound"
        } else if is_finished(pod) {
            "the pod has finished"
        } else if pod.facet.deleting.is_some() {
            "the pod is being deleted"
        } else {
            let gates: Vec<String> = scheduling_gates(pod).collect();
            explanation
                .remedies
                .push(format!("remove {} from spec.schedulingGates", gates.join(", ")));
            api::kinds::core::pod::conditions::GATED_MESSAGE
        };
        Self { message: message.into(), ..explanation }
    }

    /// Explains a pod whose `schedulerName` is none of the profiles.
    pub(crate) fn of_other_scheduler(name: &str, configuration: &Configuration) -> Self {
        const CONFIG_MAP: &str = "the ConfigMap kube-system/kube-scheduler";
        // The error quotes the ConfigMap, which the user may not be allowed to read.
        let profile = match configuration.error {
            Some(_) => format!(
                "correct {CONFIG_MAP}: it is invalid, so its profiles do not run; its Events say \
                 why"
            ),
            None => format!("add a profile named {name} to {CONFIG_MAP}"),
        };
        let remedies = vec![profile, format!("run a scheduler named {name}")];
        Self {
            message: format!("the pod waits for the scheduler {name:?}"),
            remedies,
            ..Self::default()
        }
    }

    /// Explains a pod that `plugin` has refused before any node was tried.
    pub(crate) fn refused_everywhere(cluster: &Cluster, plugin: Plugin, reason: &str) -> Self {
        let nodes = cluster
            .nodes_from(Id::default())
            .map(|node| NodeExplanation::new(node, Some(plugin), vec![reason.into()]));
        let remedy = match plugin {
            Plugin::NodeAffinity => "name only one node in each term of the pod's node affinity",
            _ => {
                "create each claim that is missing or deleted; the Events of the others say why \
                 they are not bound"
            }
        };
        Self::sorted(nodes.collect(), vec![remedy.into()])
    }

    /// Filters and scores every node.
    pub(crate) fn of_nodes(cycle: Cycle<'_>) -> Self {
        let mut refused: BTreeMap<Reason, Vec<NodeRef<'_>>> = BTreeMap::new();
        let all = cycle.cluster.nodes_from(Id::default());
        let candidates = schedule_one::feasible(cycle, all, |node, reason| {
            refused.entry(reason).or_default().push(node)
        });
        let mut nodes: Vec<_> = candidates
            .iter()
            .map(|candidate| NodeExplanation::new(candidate.node, None, Vec::new()))
            .collect();
        schedule_one::score(cycle, &candidates, |position, plugin, score| {
            nodes[position].scores.insert(plugin.name(), score);
            nodes[position].total += score;
        });
        for (reason, refused) in &refused {
            nodes.extend(refused.iter().map(|node| {
                NodeExplanation::new(*node, Some(reason.plugin()), reason.messages(cycle.class))
            }));
        }
        if !candidates.is_empty() {
            return Self::sorted(nodes, Vec::new());
        }

        // Nodes that passed more filters come first.
        let remedies =
            refused.iter().rev().filter_map(|(reason, nodes)| remedy(cycle, *reason, nodes));
        Self::sorted(nodes, remedies.collect())
    }

    fn sorted(mut nodes: Vec<NodeExplanation>, remedies: Vec<String>) -> Self {
        nodes.sort_by_cached_key(|node| {
            (node.refused_by.is_some(), Reverse(node.total), node.name.clone())
        });
        Self { remedies, nodes, ..Self::default() }
    }

    pub(crate) fn choose(&mut self, node: &str) {
        self.nodes.sort_by_key(|other| other.name != node);
        self.node = Some(node.into());
    }

    pub(crate) fn nominate(&mut self, node: Option<&str>) {
        if let Some(node) = node {
            self.remedies.insert(0, format!("wait for the nominated node {node} to become free"));
            self.nominated_node = Some(node.into());
        }
    }
}

/// Describes the changes for the one of `nodes` that needs the fewest. `first` is the reason that
/// they have in common.
fn remedy(cycle: Cycle<'_>, first: Reason, nodes: &[NodeRef<'_>]) -> Option<String> {
    let (node, reasons) =
        nodes.iter().map(|node| (*node, plugins::obstacles(cycle, *node))).min_by_key(
            |(node, reasons)| (reasons.len(), shortfall(cycle, first, *node), node.info.name()),
        )?;
    // A node that the pod does not name also fails its node affinity.
    let distinct = reasons
        .into_iter()
        .filter(|reason| (first, *reason) != (Reason::NotNamed, Reason::NodeAffinity));
    distinct
        .filter_map(|reason| change(cycle, reason, node))
        .reduce(|all, next| format!("{all}; and {next}"))
}

/// Tells the user what to change so that `reason` no longer keeps the pod off `node`, such as
/// "uncordon n1". Returns `None` if the reason needs no advice of its own.
fn change(cycle: Cycle<'_>, reason: Reason, node: NodeRef<'_>) -> Option<String> {
    let name = node.info.name();
    Some(match reason {
        Reason::Insufficient { exceeds_node, .. } => {
            let amounts: Vec<String> =
                shortfall(cycle, reason, node).into_iter().map(amount).collect();
            // Removing pods cannot help if the request exceeds even the empty node.
            let action =
                if exceeds_node { "add a larger node" } else { "remove pods from the node" };
            // Nominated pods take space although they do not run there, so the text names them.
            let reserved = match node.state.nominated_from(cycle.class.template.priority).count() {
                0 => String::new(),
                pods => format!(", because it also reserves space for {pods} nominated pod(s)"),
            };
            format!(
                "lower the pod's requests or {action}: {name} lacks {}{reserved}",
                amounts.join(" and ")
            )
        }
        Reason::Cordoned => format!("uncordon {name}"),
        Reason::Taint => {
            // Uncordoning removes the cordon's taint.
            let is_separate =
                |taint: &&Taint| !node.info.unschedulable || taint.key != UNSCHEDULABLE;
            let taint = cycle.class.rules.blocking_taint(node.info).filter(is_separate)?;
            let equals = if taint.value.is_empty() { "" } else { "=" };
            format!(
                "tolerate the taint {}{equals}{}:{}, or remove it from {name}",
                taint.key, taint.value, taint.effect
            )
        }
        Reason::NotNamed => {
            format!("name another node, such as {name}, in the pod's node affinity")
        }
        Reason::EnforcedAffinity => {
            format!("label {name} to match the addedAffinity of the pod's profile")
        }
        Reason::NodeAffinity => {
            format!("label {name} to match the pod's nodeSelector and node affinity")
        }
        Reason::Ports => format!("use another hostPort, or remove the pod that uses it on {name}"),
        Reason::DiskInUse => format!("remove the pod that uses the same disk on {name}"),
        Reason::ClaimInUse => "remove the other pod that uses the ReadWriteOncePod claim".into(),
        Reason::VolumeLimit => format!("remove a pod with volumes of the same driver from {name}"),
        Reason::VolumeBinding(..) | Reason::VolumeZone => {
            format!("use a PersistentVolume that {name} can reach")
        }
        Reason::MissingTopologyKey => {
            format!("label {name} with the topologyKey of each spread constraint")
        }
        Reason::Skew => {
            "raise maxSkew, or add a feasible node to the domain with the fewest matching pods"
                .into()
        }
        Reason::PodAffinity => {
            format!("run a pod that matches all required affinity terms in the domain of {name}")
        }
        Reason::PodAntiAffinity => {
            format!("remove the pods that match the anti-affinity from the domain of {name}")
        }
        Reason::ExistingAntiAffinity => {
            format!(
                "remove the pods whose anti-affinity matches this pod from the domain of {name}"
            )
        }
        // These say why preemption failed. No filter refuses a node with them.
        Reason::NoVictims | Reason::VictimsTooLarge | Reason::PreemptionNotHelpful => return None,
    })
}

/// Returns how much of each resource the node lacks for the pod, in thousandths.
fn shortfall<'a>(cycle: Cycle<'a>, reason: Reason, node: NodeRef<'_>) -> Vec<(&'a Resource, i128)> {
    let Reason::Insufficient { requests, .. } = reason else { return Vec::new() };
    let overlay = add_nominated(cycle, node, &Overlay::default()).into_owned();
    let requests = selected_requests(cycle.class, requests);
    requests
        .map(|(resource, amount)| {
            (resource, amount - node_resources::free(node, &overlay, resource))
        })
        .collect()
}

/// Formats a missing amount, such as `250m cpu` or `64Mi memory`. It rounds up, so that the amount
/// is enough.
fn amount((resource, thousandths): (&Resource, i128)) -> String {
    const MEBIBYTE: u128 = 1 << 20;
    let name = resource.name();
    let units = thousandths.unsigned_abs().div_ceil(1_000);
    match resource {
        Resource::Cpu => format!("{thousandths}m {name}"),
        Resource::Pods => format!("capacity for {units} pod(s)"),
        _ if units >= MEBIBYTE => format!("{}Mi {name}", units.div_ceil(MEBIBYTE)),
        _ => format!("{units} {name}"),
    }
}
