//! Admits pods to this node: resources, node affinity, host ports, `NoExecute` taints (kubelet:
//! `lifecycle/predicate.go`). Pure.
//! Rutter's scheduler has not checked pods that were bound by `spec.nodeName` or by another
//! scheduler.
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
    /// By resource name, in thousandths.
    amounts: Vec<(Box<str>, i64)>,
    ports: Vec<HostPort>,
}

impl Requests {
    #[must_use]
    pub fn of(pod: Pod<'_>) -> Self {
        Self {
            amounts: api::kinds::facet(Pod::RESOURCE, pod.json()).amounts,
            ports: host_ports(pod.json()),
        }
    }
}

/// Checks that `pod` may run on `node`. `others` are the requests of the admitted pods.
///
/// # Errors
/// The first check that failed.
pub fn check(pod: Pod<'_>, node: Node<'_>, others: &[&Requests]) -> Result<(), Rejection> {
    let requests = Requests::of(pod);
    check_resources(&requests, node, others).map_err(|(resource, error)| Rejection {
        reason: format!("OutOf{resource}"),
        message: format!("Pod was rejected: {error}"),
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
    check_resources(requests, node, others).map_err(|(_, error)| {
        let ever = check_resources(requests, node, &[]).is_ok();
        (if ever { "Deferred" } else { "Infeasible" }, error)
    })
}

/// Fails with the first insufficient resource and a message.
fn check_resources(
    requests: &Requests,
    node: Node<'_>,
    others: &[&Requests],
) -> Result<(), (Box<str>, String)> {
    // Resources that the Node does not list are not checked.
    let allocatable = api::kinds::facet(Node::RESOURCE, node.json()).amounts;
    for (resource, capacity) in &allocatable {
        let of = |requests: &Requests| {
            let mut amounts = requests.amounts.iter();
            amounts.find(|(name, _)| name == resource).map_or(0, |(_, amount)| i128::from(*amount))
        };
        let (requested, used) = (of(requests), others.iter().map(|other| of(other)).sum::<i128>());
        if requested > 0 && used + requested > i128::from(*capacity) {
            // The CPU is shown in thousandths, everything else in whole units.
            let shown =
                |amount: i128| if &**resource == "cpu" { amount } else { amount.div_euclid(1_000) };
            let (requested, used, capacity) =
                (shown(requested), shown(used), shown(i128::from(*capacity)));
            let error = format!(
                "Node didn't have enough resource: {resource}, requested: {requested}, used: \
                 {used}, capacity: {capacity}"
            );
            return Err((resource.clone(), error));
        }
    }
    Ok(())
}

fn predicate(name: &str, error: &str) -> Rejection {
    Rejection {
        reason: name.into(),
        message: format!("Pod was rejected: Predicate {name} failed: {error}"),
    }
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
            check(Pod::new(pod), Node::new(node), others).map_err(|error| error.reason)
        };
        assert_eq!(check(Pod::new(&pod("500m", 8081)), Node::new(&node), &[&first]), Ok(()));
        let full =
            check(Pod::new(&pod("501m", 8081)), Node::new(&node), &[&first]).expect_err("too much");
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
}
