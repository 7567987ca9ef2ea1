//! Admits pods to this node: pressure, sysctls, features, resources, node affinity, host ports and
//! `NoExecute` taints (kubelet: the `PodAdmitHandler`s). Pure. Rutter's scheduler has not checked
//! pods that were bound by `spec.nodeName` or by another scheduler.
use super::sysctl::{self, SysctlPattern};
use super::unsupported::{NO_APP_ARMOR, needs_app_armor};
use crate::limits::CRITICAL_PRIORITY;
use api::format::shell;
use api::kinds::core::pod::qos::qos_class;
use api::scheduling::{self, HostPort, host_ports};
use api::typed::core_v1::{Node, Pod};
use model::object::facet;

/// The reason and message in the status of a rejected pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub reason: String,
    pub message: String,
}

/// The resources and host ports that a pod requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// The requested amount of each resource, in thousandths.
    amounts: Vec<(Box<str>, i64)>,
    ports: Vec<HostPort>,
}

impl Requests {
    #[must_use]
    pub fn of(pod: Pod<'_>) -> Self {
        Self {
            amounts: api::kinds::facet(Pod::RESOURCE, pod.json()).amounts.to_vec(),
            ports: host_ports(pod.json()),
        }
    }

    /// Returns the request for a resource in thousandths, in a type whose sums cannot overflow.
    fn amount(&self, resource: &str) -> i128 {
        let found = self.amounts.iter().find(|(name, _)| &**name == resource);
        found.map_or(0, |(_, amount)| i128::from(*amount))
    }
}

/// Checks that `pod` may run on `node`. It repeats checks of the scheduler, because a pod that
/// names its node has bypassed them. `others` are the requests of the admitted pods, and `sysctls`
/// the unsafe sysctls that the node allows.
///
/// # Errors
/// Returns the first check that has failed, with the reason that a kubelet gives.
pub fn check(
    pod: Pod<'_>,
    node: Node<'_>,
    others: &[&Requests],
    sysctls: &[SysctlPattern],
) -> Result<(), Rejection> {
    // These checks concern the node's present state and its abilities.
    check_pressure(pod, node)?;
    check_sysctls(pod, sysctls)?;
    check_features(pod, node)?;

    // The remaining checks are those of the scheduler.
    let requests = Requests::of(pod);
    check_resources(&requests, node, others).map_err(|shortfall| {
        rejection(&format!("OutOf{}", shortfall.resource), &shortfall.to_string())
    })?;
    let labels = facet::labels(node.metadata().labels().json());
    let name = node.metadata().name();
    if !scheduling::matches_node_selector(pod.spec().json(), name, &labels) {
        return Err(predicate("NodeAffinity", "node(s) didn't match Pod's node affinity/selector"));
    }
    let taken = |port: &HostPort| {
        others.iter().flat_map(|other| &other.ports).any(|other| other.clashes(port))
    };
    if requests.ports.iter().any(taken) {
        return Err(predicate(
            "NodePorts",
            "node(s) didn't have free ports for the requested pod ports",
        ));
    }

    // Only `NoExecute` forbids a pod to run here. `NoSchedule` is meant for the scheduler, so a pod
    // that names a cordoned node is admitted.
    let tolerations = pod.spec().tolerations().as_slice();
    let evicts = |taint: &scheduling::Taint| {
        taint.effect == "NoExecute" && !scheduling::tolerated(tolerations, taint)
    };
    if scheduling::taints(node.json()).iter().any(evicts) {
        return Err(predicate(
            "TaintToleration",
            "node(s) had taints that the pod didn't tolerate",
        ));
    }
    Ok(())
}

/// Checks that a running pod can be resized to `requests`.
///
/// # Errors
/// The reason and message of the condition `PodResizePending`.
pub fn resize(
    requests: &Requests,
    node: Node<'_>,
    others: &[&Requests],
) -> Result<(), (&'static str, String)> {
    if let Err(Shortfall { resource, requested, capacity, .. }) =
        check_resources(requests, node, &[])
    {
        let amounts = format!("{resource}, requested: {requested}, capacity: {capacity}");
        return Err(("Infeasible", format!("Node didn't have enough capacity: {amounts}")));
    }
    check_resources(requests, node, others).map_err(|shortfall| ("Deferred", shortfall.to_string()))
}

/// Checks the Node's pressure conditions. A node under pressure takes only critical pods. If it
/// lacks only memory, it refuses only `BestEffort` pods that do not tolerate that.
fn check_pressure(pod: Pod<'_>, node: Node<'_>) -> Result<(), Rejection> {
    let active = node.status().conditions().iter().filter(|condition| condition.status().is_true());
    let pressures: Vec<&str> = active
        .map(|condition| condition.r#type())
        .filter(|kind| matches!(*kind, "MemoryPressure" | "DiskPressure" | "PIDPressure"))
        .collect();
    let admitted = match pressures[..] {
        [] => true,
        _ if pod.spec().priority() >= Some(CRITICAL_PRIORITY) => true,
        ["MemoryPressure"] => {
            let key = "node.kubernetes.io/memory-pressure".into();
            let taint = scheduling::Taint { key, value: "".into(), effect: "NoSchedule".into() };
            qos_class(pod.spec().json()) != "BestEffort"
                || scheduling::tolerated(pod.spec().tolerations().as_slice(), &taint)
        }
        _ => false,
    };
    if admitted {
        return Ok(());
    }
    Err(rejection("Evicted", &format!("The node had condition: [{}]. ", pressures.join(" "))))
}

fn check_sysctls(pod: Pod<'_>, allowed: &[SysctlPattern]) -> Result<(), Rejection> {
    let mut names = pod
        .spec()
        .security_context()
        .sysctls()
        .iter()
        .map(|setting| sysctl::dotted(setting.name()));
    let Some(name) = names.find(|name| !sysctl::is_allowed(name, allowed)) else { return Ok(()) };
    let cause = format!(
        "forbidden sysctl: {name:?} not allowlisted; start the node with --allowed-unsafe-sysctls \
         {}",
        shell::word(&name)
    );
    Err(rejection("SysctlForbidden", &cause))
}

/// Checks that the pod asks for Linux, and for no groups policy that the runtime lacks.
fn check_features(pod: Pod<'_>, node: Node<'_>) -> Result<(), Rejection> {
    let spec = pod.spec();
    let security = pod.spec().security_context();
    if pod.metadata().labels().get("kubernetes.io/os").is_some_and(|os| os != "linux") {
        let cause = "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label";
        return Err(rejection("PodOSSelectorNodeLabelDoesNotMatch", cause));
    }
    if !matches!(spec.os().name(), "" | "linux") {
        let cause = "Failed to admit pod as the OS field doesn't match node OS";
        return Err(rejection("PodOSNotSupported", cause));
    }
    if security.supplemental_groups_policy() == "Strict"
        && node.status().features().supplemental_groups_policy() != Some(true)
    {
        let cause = "SupplementalGroupsPolicy=Strict is not supported in this node";
        return Err(rejection("SupplementalGroupsPolicyNotSupported", cause));
    }
    Ok(())
}

/// Checks that no container needs an AppArmor profile. Only a node without AppArmor calls it.
pub(crate) fn check_unconfined(pod: &super::spec::Pod) -> Result<(), Rejection> {
    let is_confined = pod.spec.all_containers().any(|container| needs_app_armor(pod, container));
    if is_confined { Err(rejection("AppArmor", NO_APP_ARMOR)) } else { Ok(()) }
}

/// A resource of which the node has too little.
#[derive(Debug, thiserror::Error)]
#[error(
    "Node didn't have enough resource: {resource}, requested: {requested}, used: {used}, \
     capacity: {capacity}"
)]
struct Shortfall {
    resource: Box<str>,
    requested: i128,
    used: i128,
    capacity: i128,
}

/// Fails with the first insufficient resource.
fn check_resources(
    requests: &Requests,
    node: Node<'_>,
    others: &[&Requests],
) -> Result<(), Shortfall> {
    let mut allocatable = api::kinds::facet(Node::RESOURCE, node.json()).amounts.to_vec();
    // Other resources that the Node does not list may belong to the cluster, and are not checked.
    for (resource, _) in &requests.amounts {
        if resource.starts_with("hugepages-")
            && allocatable.iter().all(|(name, _)| name != resource)
        {
            allocatable.push((resource.clone(), 0));
        }
    }
    for (resource, capacity) in &allocatable {
        let requested = requests.amount(resource);
        let used = others.iter().map(|other| other.amount(resource)).sum::<i128>();
        if requested > 0 && used + requested > i128::from(*capacity) {
            // The CPU is shown in thousandths, everything else in whole units.
            let shown =
                |amount: i128| if &**resource == "cpu" { amount } else { amount.div_euclid(1_000) };
            let requested = shown(requested);
            let used = shown(used);
            let capacity = shown(i128::from(*capacity));
            return Err(Shortfall { resource: resource.clone(), requested, used, capacity });
        }
    }
    Ok(())
}

fn predicate(name: &str, error: &str) -> Rejection {
    rejection(name, &format!("Predicate {name} failed: {error}"))
}

fn rejection(reason: &str, cause: &str) -> Rejection {
    Rejection { reason: reason.into(), message: format!("Pod was rejected: {cause}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_pod_needs_resources_ports_labels_and_tolerations() {
        let node = json!({"metadata": {"name": "n1", "labels": {"zone": "a"}},
            "spec": {"taints": [{"key": "soft", "effect": "NoSchedule"}]},
            "status": {"allocatable": {"cpu": "2", "memory": "1Gi", "pods": "3"}}});
        let pod = |cpu: &str, port: u16| {
            json!({
                "spec": {
                    "containers": [{
                        "name": "c",
                        "resources": {"requests": {"cpu": cpu, "example.com/gpu": "1"}},
                        "ports": [{"containerPort": 80, "hostPort": port}],
                    }]
                }
            })
        };
        let first = Requests::of(Pod::new(&pod("1500m", 8080)));
        let reason = |pod: &Value, node: &Value, others: &[&Requests]| {
            check(Pod::new(pod), Node::new(node), others, &[]).map_err(|error| error.reason)
        };
        assert_eq!(check(Pod::new(&pod("500m", 8081)), Node::new(&node), &[&first], &[]), Ok(()));
        let full = check(Pod::new(&pod("501m", 8081)), Node::new(&node), &[&first], &[])
            .expect_err("too much");
        let message = "Pod was rejected: Node didn't have enough resource: cpu, requested: 501, \
            used: 1500, capacity: 2000";
        assert_eq!((full.reason.as_str(), full.message.as_str()), ("OutOfcpu", message));
        assert_eq!(reason(&pod("1m", 8080), &node, &[&first]), Err("NodePorts".into()));
        let requested = |cpu: &str| {
            resize(&Requests::of(Pod::new(&pod(cpu, 8081))), Node::new(&node), &[&first])
                .map_err(|(reason, _)| reason)
        };
        assert_eq!(
            [requested("500m"), requested("501m"), requested("3")],
            [Ok(()), Err("Deferred"), Err("Infeasible")]
        );
        let small = Requests::of(Pod::new(&pod("1m", 1)));
        assert_eq!(
            reason(&pod("1m", 2), &node, &[&small, &small, &small]),
            Err("OutOfpods".into())
        );
        let mut elsewhere = pod("1m", 1);
        elsewhere["spec"]["nodeSelector"] = json!({"zone": "b"});
        assert_eq!(reason(&elsewhere, &node, &[]), Err("NodeAffinity".into()));
        let mut tainted = node.clone();
        tainted["spec"]["taints"][0]["effect"] = "NoExecute".into();
        assert_eq!(reason(&pod("1m", 1), &tainted, &[]), Err("TaintToleration".into()));
    }

    #[test]
    fn a_pod_needs_allowed_sysctls_supported_features_and_no_pressure() {
        let sysctl = |name: &str| json!({"securityContext": {"sysctls": [{"name": name}]}});
        let security = |context: Value| json!({"securityContext": context});
        let requests =
            |requests: Value| json!({"containers": [{"resources": {"requests": requests}}]});
        let table = [
            (sysctl("kernel/shm_rmid_forced"), "", ""),
            (sysctl("kernel/msgmax"), "", ""),
            (sysctl("net.core.somaxconn"), "", "SysctlForbidden"),
            (json!({"os": {"name": "linux"}}), "", ""),
            (json!({"os": {"name": "windows"}}), "", "PodOSNotSupported"),
            (
                security(json!({"supplementalGroupsPolicy": "Strict"})),
                "",
                "SupplementalGroupsPolicyNotSupported",
            ),
            (requests(json!({"hugepages-2Mi": "2Mi"})), "", "OutOfhugepages-2Mi"),
            (json!({}), "MemoryPressure", "Evicted"),
            (json!({"tolerations": [{"operator": "Exists"}]}), "MemoryPressure", ""),
            (requests(json!({"cpu": "1"})), "MemoryPressure", ""),
            (requests(json!({"cpu": "1"})), "DiskPressure", "Evicted"),
            (json!({"priority": CRITICAL_PRIORITY}), "DiskPressure", ""),
        ];
        let allowed = ["kernel.msg*".parse().expect("a pattern")];
        let reason = |pod: Value, condition: &str| {
            let node = json!({"status": {"conditions": [{"type": condition, "status": "True"}]}});
            let admission = check(Pod::new(&pod), Node::new(&node), &[], &allowed);
            admission.err().map(|error| error.reason).unwrap_or_default()
        };
        for (mut spec, condition, expected) in table {
            if spec["containers"].is_null() {
                spec["containers"] = json!([{"name": "c"}]);
            }
            assert_eq!(reason(json!({"spec": spec}), condition), expected, "{spec} {condition}");
        }
        let labelled = json!({"metadata": {"labels": {"kubernetes.io/os": "windows"}}});
        assert_eq!(reason(labelled, ""), "PodOSSelectorNodeLabelDoesNotMatch");
    }

    #[test]
    fn a_node_without_app_armor_refuses_the_deprecated_annotation_too() {
        let mut pod = crate::pod::spec::Pod::default();
        pod.spec
            .containers
            .push(crate::pod::spec::Container { name: "c".into(), ..Default::default() });
        for (profile, is_admitted) in [("unconfined", true), ("localhost/strict", false)] {
            pod.metadata
                .annotations
                .insert("container.apparmor.security.beta.kubernetes.io/c".into(), profile.into());
            assert_eq!(check_unconfined(&pod).is_ok(), is_admitted);
        }
    }
}
