//! Builds the Node object that the agent registers, with its status (kubelet: `nodestatus`). Pure.
use super::machine::Machine;
use super::network_sync::{NetworkPart, NetworkProblem};
use super::pressure::Pressure;
use crate::limits::{NODE_IMAGE_NAMES_MAX, NODE_IMAGES_MAX};
use crate::network::checks::PathState;
use crate::network::conditions::{
    FIREWALL_CLOSES_PORTS, IMPAIRED, NOT_WRITTEN, PATH_BROKEN, WRITTEN,
};
use crate::runtime::{ImageInfo, RuntimeInfo};
use api::typed::ConditionStatus;
use api::typed::core_v1::{Node, NodeStatus};
use api::volume_binding::local_path::STORAGE_DIRECTORY;
use model::revision::Millis;
use rt::process::architecture;
use serde_json::{Value, json};

/// Kubernetes' scheduler places pods that need a feature only on nodes that declare it.
const DECLARED_FEATURES: [&str; 2] =
    ["InPlacePodVerticalScalingInitContainers", "RestartAllContainersOnContainerExits"];

/// The inputs of the Node object.
#[derive(Clone, Copy)]
pub(crate) struct NodeFacts<'a> {
    pub(crate) name: &'a str,
    pub(crate) machine: &'a Machine,
    pub(crate) runtime: &'a RuntimeInfo,
    /// `None` keeps the Node's current list.
    pub(crate) images: Option<&'a [ImageInfo]>,
    /// Why the node cannot run pods.
    pub(crate) not_ready: Option<&'a str>,
    pub(crate) paths: &'a PathState,
    /// Which ports of Services the machine's firewall closes, and how to open them.
    pub(crate) closed_ports: Option<&'a str>,
    pub(crate) pressures: &'a [Pressure],
    pub(crate) network: &'a [(NetworkPart, Option<&'a NetworkProblem>)],
}

/// Builds the Node. Unchanged conditions keep their timestamps from `before`, the stored object. So
/// an unchanged node reports the same object each time, and causes no write. The caller adds the
/// devices, the volumes in use and the operator's settings.
#[must_use]
pub(crate) fn build(facts: &NodeFacts<'_>, before: Option<Node<'_>>, now: Millis) -> Value {
    let NodeFacts { name, machine, runtime, images, .. } = *facts;
    // Until the runtime has listed its images, the stored list stays. So a restart of the agent
    // does not empty it.
    let known = || before.map(|node| node.status().images().json().clone()).filter(Value::is_array);
    let images = images.map(list_images).or_else(known).unwrap_or_else(|| json!([]));
    let arch = architecture();
    let mut labels = Machine::labels(&runtime.name);
    labels.insert("kubernetes.io/hostname".into(), name.into());
    let annotations = json!({
        "rutter.dev/lacks": runtime.limitations.join("; "), STORAGE_DIRECTORY: machine.storage_dir,
    });
    // The empty name stands for the default handler.
    let handlers = std::iter::once("").chain(runtime.handlers.iter().map(String::as_str));
    let handlers: Value = handlers.map(|handler| runtime_handler(handler, runtime)).collect();
    json!({
        "apiVersion": Node::API_VERSION, "kind": Node::KIND,
        "metadata": {"name": name, "labels": labels, "annotations": annotations},
        "status": {
            "capacity": machine.capacity(),
            "allocatable": machine.allocatable(),
            "conditions": conditions(facts, before, now),
            "addresses": addresses(name, machine),
            "nodeInfo": {
                "architecture": arch, "operatingSystem": "linux",
                "kernelVersion": machine.kernel, "osImage": machine.system,
                "machineID": machine.machine_id, "systemUUID": machine.machine_id,
                "bootID": machine.boot_id,
                "containerRuntimeVersion": runtime.name_and_version(),
                "kubeletVersion": super::metrics::KUBELET_VERSION, "kubeProxyVersion": "",
            },
            "images": images,
            "daemonEndpoints": {"kubeletEndpoint": {"Port": machine.kubelet_port}},
            "runtimeHandlers": handlers,
            "features": {"supplementalGroupsPolicy": runtime.groups_policy},
            "declaredFeatures": DECLARED_FEATURES,
        }
    })
}

fn addresses(name: &str, machine: &Machine) -> Value {
    let internal = machine.ips().into_iter().map(|ip| ("InternalIP", ip));
    let external = machine.node.external_ips.iter().map(|ip| ("ExternalIP", ip.to_string()));
    let all = internal.chain(external).chain([("Hostname", name.to_owned())]);
    all.map(|(kind, address)| json!({"type": kind, "address": address})).collect()
}

/// Returns the entry of `status.runtimeHandlers` for the handler `name`.
fn runtime_handler(name: &str, runtime: &RuntimeInfo) -> Value {
    json!({"name": name, "features": {
        "recursiveReadOnlyMounts": runtime.recursive_read_only && !runtime.plain_processes,
        "userNamespaces": runtime.user_namespaces.iter().any(|known| known == name),
    }})
}

/// Returns the Node's conditions: `Ready`, one for each pressure, and those of the network.
fn conditions(facts: &NodeFacts<'_>, before: Option<Node<'_>>, now: Millis) -> Vec<Value> {
    let NodeFacts { not_ready, pressures, network, .. } = *facts;
    let (status, reason, message) = match not_ready {
        None => (ConditionStatus::True, "AgentReady", "the agent is ready for pods".to_owned()),
        Some(message) => (ConditionStatus::False, "AgentNotReady", message.to_owned()),
    };
    let mut conditions = vec![condition("Ready", status, reason, &message, before, now)];
    for pressure in Pressure::ALL {
        let active = pressures.contains(&pressure);
        let status = if active { ConditionStatus::True } else { ConditionStatus::False };
        let (reason, message) = pressure.describe(active);
        conditions.push(condition(pressure.condition(), status, reason, message, before, now));
    }
    for (part, problem) in network {
        let Some(kind) = part.condition() else { continue };
        let (status, reason, message) = match (problem, facts.paths) {
            (Some(problem), _) if problem.failed => {
                (ConditionStatus::True, NOT_WRITTEN, problem.message.clone())
            }
            (_, PathState::Broken(message)) if *part == NetworkPart::Routes => {
                (ConditionStatus::True, PATH_BROKEN, message.clone())
            }
            (Some(problem), _) => (ConditionStatus::False, IMPAIRED, problem.message.clone()),
            (None, _) => (ConditionStatus::False, WRITTEN, part.healthy_message().to_owned()),
        };
        conditions.push(condition(kind, status, reason, &message, before, now));
    }
    conditions.extend(firewall_condition(facts.closed_ports, before, now));
    conditions
}

/// Most machines have no firewall, so a Node has this condition only once a port has been closed.
fn firewall_condition(
    closed_ports: Option<&str>,
    before: Option<Node<'_>>,
    now: Millis,
) -> Option<Value> {
    let mut stored = before.into_iter().flat_map(|node| node.status().conditions());
    let (status, reason, message) = match closed_ports {
        Some(message) => (ConditionStatus::True, "PortsClosed", message),
        None if stored.any(|condition| condition.r#type() == FIREWALL_CLOSES_PORTS) => {
            (ConditionStatus::False, "PortsOpen", "the firewall closes no port of a Service")
        }
        None => return None,
    };
    Some(condition(FIREWALL_CLOSES_PORTS, status, reason, message, before, now))
}

/// Lists images as the kubelet does: the largest first, each with a few of its names.
fn list_images(images: &[ImageInfo]) -> Value {
    let mut images: Vec<&ImageInfo> = images.iter().collect();
    images.sort_by(|a, b| (b.bytes, &a.id).cmp(&(a.bytes, &b.id)));
    let shown = images.iter().take(NODE_IMAGES_MAX).map(|image| {
        let id = Some(&image.id).filter(|id| id.contains('@'));
        let names: Vec<&String> =
            id.into_iter().chain(&image.names).take(NODE_IMAGE_NAMES_MAX).collect();
        json!({"names": names, "sizeBytes": image.bytes})
    });
    shown.collect()
}

/// Returns whether the capacity has an extended resource (`example.com/dongle`) that is not
/// allocatable yet. The next registration makes it so.
#[must_use]
pub(crate) fn has_new_resources(status: NodeStatus<'_>) -> bool {
    status.capacity().iter().any(|(resource, amount)| {
        let allocatable = status.allocatable().get(resource);
        resource.contains('/') && allocatable.is_none_or(|known| known.json() != amount.json())
    })
}

/// Returns the status of the Node's `Ready` condition, or `None` if it is `Unknown` or missing.
#[must_use]
pub(crate) fn is_ready(node: Node<'_>) -> Option<bool> {
    let ready =
        node.status().conditions().iter().find(|condition| condition.r#type() == "Ready")?.status();
    (ready != ConditionStatus::Unknown).then_some(ready.is_true())
}

fn condition(
    kind: &str,
    status: ConditionStatus,
    reason: &str,
    message: &str,
    before: Option<Node<'_>>,
    now: Millis,
) -> Value {
    let mut old = before.into_iter().flat_map(|node| node.status().conditions());
    let same = old.find(|old| old.r#type() == kind && old.status() == status);
    let or_now = |time: Option<&str>| time.map_or_else(|| now.rfc3339(), str::to_owned);
    json!({
        "type": kind, "status": status.as_str(), "reason": reason, "message": message,
        "lastHeartbeatTime": or_now(same.and_then(|old| old.last_heartbeat_time().as_str())),
        "lastTransitionTime": or_now(same.and_then(|old| old.last_transition_time().as_str())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_path_and_closed_ports_begin_and_end_their_conditions() {
        let machine = Machine::default();
        let runtime = RuntimeInfo::default();
        let healthy = NodeFacts {
            name: "n1",
            machine: &machine,
            runtime: &runtime,
            images: None,
            not_ready: None,
            paths: &PathState::Working,
            closed_ports: None,
            pressures: &[],
            network: &[(NetworkPart::Routes, None)],
        };
        let states = |node: &Value| {
            [NetworkPart::Routes.condition(), Some(FIREWALL_CLOSES_PORTS)].map(|kind| {
                let mut all = Node::new(node).status().conditions().iter();
                let found = all.find(|condition| Some(condition.r#type()) == kind)?;
                Some(found.status().is_true())
            })
        };
        assert_eq!(states(&build(&healthy, None, Millis(1))), [Some(false), None]);

        let paths = &PathState::Broken("a chain drops".into());
        let facts = NodeFacts { paths, closed_ports: Some("80/tcp"), ..healthy };
        let broken = build(&facts, None, Millis(2));
        assert_eq!(states(&broken), [Some(true); 2]);
        assert_eq!(states(&build(&healthy, Some(Node::new(&broken)), Millis(3))), [Some(false); 2]);
    }

    #[test]
    fn unchanged_facts_give_the_same_node() {
        let machine = Machine { cores: 2, memory_bytes: 4 << 30, ..Machine::default() };
        let runtime = RuntimeInfo { name: "oci".into(), ..RuntimeInfo::default() };
        let image = |id: &str, bytes| ImageInfo {
            id: id.into(),
            names: vec!["r/i:1".into()],
            bytes,
            ..ImageInfo::default()
        };
        let images = vec![image("sha256:1", 5), image("r/i@sha256:2", 7)];
        let facts = NodeFacts {
            name: "n1",
            machine: &machine,
            runtime: &runtime,
            images: None,
            not_ready: None,
            paths: &PathState::Working,
            closed_ports: None,
            pressures: &[],
            network: &[],
        };
        let first = build(&NodeFacts { images: Some(&images), ..facts }, None, Millis(1_000));
        let shown = json!([
            {"names": ["r/i@sha256:2", "r/i:1"], "sizeBytes": 7},
            {"names": ["r/i:1"], "sizeBytes": 5},
        ]);
        assert_eq!(first["status"]["images"], shown);
        assert_eq!(build(&facts, Some(Node::new(&first)), Millis(900_000)), first);
        let problem = NetworkProblem { failed: true, message: "no nft".into() };
        let network = &[(NetworkPart::Routes, Some(&problem))];
        let unhealthy = build(
            &NodeFacts { not_ready: Some("no range"), network, ..facts },
            Some(Node::new(&first)),
            Millis(900_000),
        );
        assert_eq!(
            unhealthy["status"]["conditions"][0]["lastTransitionTime"],
            Millis(900_000).rfc3339()
        );
        assert_eq!(unhealthy["status"]["conditions"][1], first["status"]["conditions"][1]);
        let network = &unhealthy["status"]["conditions"][4];
        assert_eq!(
            (&network["type"], &network["status"]),
            (&json!("NetworkUnavailable"), &json!("True"))
        );
        assert_eq!(first["status"]["capacity"]["memory"], "4194304Ki");
        let mut patched = first["status"].clone();
        assert!(!has_new_resources(NodeStatus::new(&patched)));
        patched["capacity"]["example.com/dongle"] = "4".into();
        assert!(has_new_resources(NodeStatus::new(&patched)));
    }
}
