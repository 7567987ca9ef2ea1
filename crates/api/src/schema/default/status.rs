//! The status of an object before anybody has written one. Kubernetes shows one for every built-in kind that has a status, with the
//! members that its encoder never leaves out.
use crate::kind::Kind;
use crate::kinds::defaults::{inside, set};
use serde_json::{Value, json};

pub(super) fn fill(kind: &Kind, value: &mut Value) {
    if kind.subresource("status").is_none() {
        return;
    }
    let status = inside(value, "status");
    if let Value::Object(members) = zero(kind) {
        members.into_iter().for_each(|(member, zero)| set(status, &member, zero));
    }
}

fn zero(kind: &Kind) -> Value {
    match (&*kind.group, &*kind.kind, &*kind.version) {
        ("", "Namespace", _) => json!({"phase": "Active"}),
        ("", "Node", _) => json!({"daemonEndpoints": {"kubeletEndpoint": {"Port": 0}}, "nodeInfo": {
            "architecture": "", "bootID": "", "containerRuntimeVersion": "", "kernelVersion": "", "kubeProxyVersion": "",
            "kubeletVersion": "", "machineID": "", "operatingSystem": "", "osImage": "", "systemUUID": ""}}),
        ("", "PersistentVolume" | "PersistentVolumeClaim", _) => json!({"phase": "Pending"}),
        ("", "ReplicationController", _) | ("apps", "ReplicaSet", _) => json!({"replicas": 0}),
        ("", "Service", _) | ("networking.k8s.io", "Ingress", _) => json!({"loadBalancer": {}}),
        ("apps", "DaemonSet", _) => {
            json!({"currentNumberScheduled": 0, "desiredNumberScheduled": 0, "numberMisscheduled": 0, "numberReady": 0})
        }
        ("apps", "StatefulSet", _) => json!({"availableReplicas": 0, "replicas": 0}),
        ("autoscaling", "HorizontalPodAutoscaler", "v1") => json!({"currentReplicas": 0, "desiredReplicas": 0}),
        ("autoscaling", "HorizontalPodAutoscaler", _) => json!({"desiredReplicas": 0}),
        ("policy", "PodDisruptionBudget", _) => {
            json!({"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0})
        }
        ("storage.k8s.io", "VolumeAttachment", _) => json!({"attached": false}),
        _ => json!({}),
    }
}
