//! The user that webhooks and policies see for each controller. Published policies exempt the
//! service accounts of kube-controller-manager by name.
use api::user::UserInfo;

/// The writes of these controllers pass no webhook or policy, as in Kubernetes. They create the
/// first objects of a cluster, or delete the objects of a deleted definition.
const EXEMPT: [&str; 2] = ["bootstrap", "definition"];

/// The service account in `kube-system` of each controller that has one in Kubernetes.
const ACCOUNTS: [(&str, &str); 30] = [
    ("attach_detach", "attachdetach-controller"),
    ("certificate_cleaner", "certificate-controller"),
    ("cloud_drain", "node-controller"),
    ("cloud_load_balancer", "service-controller"),
    ("cloud_node", "node-controller"),
    ("cluster_role", "clusterrole-aggregation-controller"),
    ("cron_job", "cronjob-controller"),
    ("daemon_set", "daemon-set-controller"),
    ("deployment", "deployment-controller"),
    ("disruption", "disruption-controller"),
    ("endpoint_slice", "endpointslice-controller"),
    ("endpoint_slice_mirroring", "endpointslicemirroring-controller"),
    ("endpoints", "endpoint-controller"),
    ("ephemeral_volume", "ephemeral-volume-controller"),
    ("garbage", "generic-garbage-collector"),
    ("horizontal_pod_autoscaler", "horizontal-pod-autoscaler"),
    ("job", "job-controller"),
    ("namespace", "namespace-controller"),
    ("node_ipam", "node-controller"),
    ("node_lifecycle", "node-controller"),
    ("persistent_volume", "persistent-volume-binder"),
    ("pod_gc", "pod-garbage-collector"),
    ("replica_set", "replicaset-controller"),
    ("replication_controller", "replication-controller"),
    ("service_account", "service-account-controller"),
    ("service_cidr", "service-cidrs-controller"),
    ("service_load_balancer", "service-controller"),
    ("stateful_set", "statefulset-controller"),
    ("storage_protection", "pvc-protection-controller"),
    ("token_cleaner", "token-cleaner"),
];

pub(super) fn is_exempt(controller: &str) -> bool {
    EXEMPT.contains(&controller)
}

/// Returns the user as which webhooks and policies see the controller's writes.
pub(super) fn user(controller: &str) -> UserInfo {
    match ACCOUNTS.iter().find(|(name, _)| *name == controller) {
        Some((_, account)) => UserInfo::new(
            &format!("system:serviceaccount:kube-system:{account}"),
            &["system:serviceaccounts", "system:serviceaccounts:kube-system"],
        ),
        None if controller == "bind_review" => UserInfo::new("system:kube-scheduler", &[]),
        None => UserInfo::new("system:kube-controller-manager", &[]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_account_belongs_to_a_controller_and_has_a_role() {
        let roles = include_str!("../../../../api/data/access.txt");
        for (_, account) in ACCOUNTS {
            let lines = [format!("\nController {account}\n"), format!("kube-system/{account}\n")];
            assert!(lines.iter().any(|line| roles.contains(line)), "{account}");
        }
        for name in ACCOUNTS.map(|(name, _)| name).into_iter().chain(EXEMPT) {
            assert!(crate::all().iter().any(|controller| controller.name == name), "{name}");
        }
    }
}
