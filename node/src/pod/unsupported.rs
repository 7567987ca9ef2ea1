//! Finds features that a container requests and this node does not support. Such a container is not
//! created, because its author may rely on the feature. Pure.
use super::spec::{Container, Pod};
use api::kinds::core::pod::annotations::BANDWIDTH;
use api::typed::core_v1::SELinuxOptions;
use serde_json::Value;

/// Features that differ between nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeFeatures {
    /// The machine enforces SELinux labels.
    pub se_linux: bool,
    pub app_armor: bool,
    pub user_namespaces: bool,
    /// The runtime supports recursive read-only mounts.
    pub recursive_read_only: bool,
    /// The runtime can give a container a block device.
    pub devices: bool,
    /// The pod network limits the bandwidth of a pod.
    pub bandwidth: bool,
}

/// Returns the status message for the first feature that the container requests and this node
/// lacks, or `None` if the container can run. Running without the feature could give the container
/// less isolation than its author relies on.
#[must_use]
pub fn find_unsupported(
    pod: &Pod,
    container: &Container,
    features: NodeFeatures,
) -> Option<String> {
    let own = &container.security_context;
    let all = &pod.spec.security_context;
    if pod.spec.host_users == Some(false) && !features.user_namespaces {
        return Some("hostUsers false: this node has no user namespaces for pods".into());
    }
    if !features.app_armor && needs_app_armor(pod, container) {
        return Some(NO_APP_ARMOR.into());
    }

    // Unless the machine enforces labels, the options have no effect.
    let mut se_linux_options = own.se_linux_options.iter().chain(&all.se_linux_options);
    if features.se_linux && se_linux_options.any(asks_for_label) {
        return Some(
            "seLinuxOptions: this node cannot label containers, and its machine enforces labels; \
             remove the options, or make SELinux permissive"
                .into(),
        );
    }

    // A pod on the host network has no link of its own that could be limited.
    if let Some(annotation) = bandwidth_annotation(pod)
        && (pod.spec.host_network || !features.bandwidth)
    {
        return Some(format!(
            "{annotation}: this pod's network cannot limit bandwidth; use the CNI plug-in \
             bandwidth, or remove the annotation"
        ));
    }
    if let Some(device) = container.volume_devices.first()
        && !features.devices
    {
        return Some(format!(
            "volumeDevices {:?}: block volumes are not supported by this node's runtime",
            device.name
        ));
    }

    // `IfPossible` accepts a runtime without the feature, so only `Enabled` is refused.
    if features.recursive_read_only {
        return None;
    }
    let recursive =
        container.volume_mounts.iter().find(|mount| mount.recursive_read_only == "Enabled");
    recursive.map(|mount| {
        format!(
            "recursiveReadOnly of volumeMount {:?} is not supported by this node's runtime",
            mount.name
        )
    })
}

/// Charts send `seLinuxOptions: {}` as their default, which names no part of a label.
fn asks_for_label(options: &Value) -> bool {
    let options = SELinuxOptions::new(options);
    [options.user(), options.role(), options.r#type(), options.level()]
        .iter()
        .any(|part| !part.is_empty())
}

/// Returns the name of an annotation with which the pod limits its bandwidth.
#[must_use]
pub fn bandwidth_annotation(pod: &Pod) -> Option<&'static str> {
    BANDWIDTH.into_iter().find(|name| pod.metadata.annotations.contains_key(*name))
}

pub(super) const NO_APP_ARMOR: &str =
    "Cannot enforce AppArmor: AppArmor is not enabled on the host";

pub(super) fn needs_app_armor(pod: &Pod, container: &Container) -> bool {
    pod.app_armor_profile(container).is_some_and(|profile| profile.kind != "Unconfined")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_bandwidth_limit_needs_a_network_that_applies_it() {
        for name in BANDWIDTH {
            let is_refused = |host_network: bool, bandwidth: bool| {
                let metadata =
                    json!({"name": "p", "namespace": "d", "uid": "u", "annotations": {name: "1M"}});
                let spec = json!({"containers": [{"name": "c"}], "hostNetwork": host_network});
                let pod = Pod::read(&json!({"metadata": metadata, "spec": spec})).expect("a pod");
                let features = NodeFeatures { bandwidth, ..NodeFeatures::default() };
                find_unsupported(&pod, &pod.spec.containers[0], features).is_some()
            };
            assert!(is_refused(false, false) && is_refused(true, true), "{name}");
            assert!(!is_refused(false, true), "{name}");
        }
    }

    #[test]
    fn unsupported_features_are_refused() {
        let ask = |field_name: &str, value: serde_json::Value, of_container: bool| {
            let mut spec = json!({"containers": [{"name": "c"}]});
            let parent = if of_container { &mut spec["containers"][0] } else { &mut spec };
            parent[field_name] = value;
            let pod =
                json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"}, "spec": spec});
            let pod = Pod::read(&pod).expect("a pod");
            let ask = |features| find_unsupported(&pod, &pod.spec.containers[0], features);
            (
                ask(NodeFeatures::default()).is_some(),
                ask(NodeFeatures {
                    se_linux: true,
                    recursive_read_only: true,
                    devices: true,
                    bandwidth: true,
                    app_armor: true,
                    user_namespaces: true,
                })
                .is_some(),
            )
        };
        let profile = |kind: &str| json!({"appArmorProfile": {"type": kind}});
        let mount = |how: &str| {
            json!([{
                "name": "v", "mountPath": "/v", "readOnly": true, "recursiveReadOnly": how,
            }])
        };
        let table = [
            ("restartPolicy", json!("Never"), false, (false, false)),
            ("hostUsers", json!(false), false, (true, false)),
            ("hostUsers", json!(true), false, (false, false)),
            ("securityContext", profile("RuntimeDefault"), false, (true, false)),
            ("securityContext", profile("Localhost"), true, (true, false)),
            ("securityContext", profile("Unconfined"), true, (false, false)),
            ("securityContext", json!({"seLinuxOptions": {"type": "spc_t"}}), true, (false, true)),
            ("securityContext", json!({"seLinuxOptions": {"level": "s0"}}), false, (false, true)),
            ("securityContext", json!({"seLinuxOptions": {}}), true, (false, false)),
            ("securityContext", json!({"seLinuxOptions": {"user": ""}}), false, (false, false)),
            ("volumeDevices", json!([{"name": "d", "devicePath": "/dev/x"}]), true, (true, false)),
            ("volumeMounts", mount("Enabled"), true, (true, false)),
            ("volumeMounts", mount("IfPossible"), true, (false, false)),
        ];
        for (field_name, value, of_container, expected) in table {
            assert_eq!(
                ask(field_name, value.clone(), of_container),
                expected,
                "{field_name} {value}"
            );
        }
    }
}
