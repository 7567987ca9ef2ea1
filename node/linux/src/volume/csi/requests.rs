//! Builds the parts of CSI requests from Kubernetes' objects, as the kubelet's `csi_mounter` does.
//! Pure.
use super::messages as csi;
use api::kinds::core::persistent_volume::is_for_one_node;
use api::typed::storage_v1::{CSIDriver, CSIDriverSpec};
use node::volume::plugin::{SecretData, VolumeRequest};
use std::collections::BTreeMap;

type Entries = BTreeMap<String, String>;

const TOKENS: &str = "csi.storage.k8s.io/serviceAccount.tokens";

fn settings(request: &VolumeRequest) -> CSIDriverSpec<'_> {
    CSIDriver::new(&request.csi_driver).spec()
}

/// `capabilities` are those of the driver's node service.
pub(super) fn capability(request: &VolumeRequest, capabilities: &[i32]) -> csi::VolumeCapability {
    let knows_pods = capabilities.contains(&csi::HAS_SINGLE_NODE_MULTI_WRITER);
    let value = match request.spec().access_modes().first() {
        Some("ReadOnlyMany") => csi::MULTI_NODE_READER_ONLY,
        Some("ReadWriteMany") => csi::MULTI_NODE_MULTI_WRITER,
        Some("ReadWriteOncePod") if knows_pods => csi::SINGLE_NODE_SINGLE_WRITER,
        _ if knows_pods => csi::SINGLE_NODE_MULTI_WRITER,
        _ => csi::SINGLE_NODE_WRITER,
    };
    let group = request.pod.spec.security_context.fs_group;
    let group = group.filter(|_| capabilities.contains(&csi::VOLUME_MOUNT_GROUP));
    let mount = csi::MountVolume {
        fs_type: request.spec().csi().fs_type().into(),
        mount_flags: request.spec().mount_options().iter().map(Into::into).collect(),
        volume_mount_group: group.map(|group| group.to_string()).unwrap_or_default(),
    };
    csi::VolumeCapability {
        block: request.is_block().then_some(csi::NoFields {}),
        mount: (!request.is_block()).then_some(mount),
        access_mode: Some(csi::Enumerated { value }),
    }
}

pub(super) fn publish_context(request: &VolumeRequest) -> Entries {
    request.attachment.as_ref().map(|attachment| attachment.metadata.clone()).unwrap_or_default()
}

/// A pod's own attributes cannot stand in for those that the node adds.
pub(super) fn attributes(request: &VolumeRequest) -> Entries {
    let all = request.spec().csi().volume_attributes().iter();
    let own = all.filter(|(key, _)| !(request.inline && key.starts_with("csi.storage.k8s.io/")));
    own.map(|(key, value)| (key.into(), value.into())).collect()
}

pub(super) fn secrets(data: &SecretData) -> Entries {
    data.iter().map(|(key, value)| (key.clone(), String::from_utf8_lossy(value).into())).collect()
}

/// The volume context and the secrets of `NodePublishVolume`.
pub(super) fn for_pod(request: &VolumeRequest) -> (Entries, Entries) {
    let mut context = attributes(request);
    let mut secrets = secrets(&request.publish_secrets);
    let pod = &request.pod;
    if settings(request).pod_info_on_mount() == Some(true) {
        let info = [
            ("pod.name", &pod.metadata.name),
            ("pod.namespace", &pod.metadata.namespace),
            ("pod.uid", &pod.metadata.uid),
            ("serviceAccount.name", &pod.spec.service_account_name),
            ("ephemeral", &request.inline.to_string()),
        ];
        context
            .extend(info.map(|(key, value)| (format!("csi.storage.k8s.io/{key}"), value.clone())));
    }
    if let Some(tokens) = &request.tokens {
        let is_secret = settings(request).service_account_token_in_secrets() == Some(true);
        if is_secret { &mut secrets } else { &mut context }.insert(TOKENS.into(), tokens.clone());
    }
    (context, secrets)
}

/// Whether the node gives the files to the pod's `fsGroup`.
pub(super) fn applies_group(request: &VolumeRequest, capabilities: &[i32]) -> bool {
    let allowed = match settings(request).fs_group_policy() {
        "None" => false,
        "File" => true,
        _ => !request.spec().csi().fs_type().is_empty() && is_for_one_node(&request.volume),
    };
    allowed
        && !request.read_only
        && !request.is_block()
        && !capabilities.contains(&csi::VOLUME_MOUNT_GROUP)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_cannot_forge_the_facts_about_itself() {
        let attributes = json!({"size": "1", "csi.storage.k8s.io/pod.namespace": "kube-system"});
        let mut request = VolumeRequest {
            volume: json!({"spec": {"csi": {"volumeAttributes": attributes}}}),
            inline: true,
            tokens: Some("{}".into()),
            ..VolumeRequest::default()
        };
        assert_eq!(json!(for_pod(&request)), json!([{"size": "1", TOKENS: "{}"}, {}]));

        request.csi_driver =
            json!({"spec": {"podInfoOnMount": true, "serviceAccountTokenInSecrets": true}});
        let (context, secrets) = for_pod(&request);
        assert_eq!(context["csi.storage.k8s.io/pod.namespace"], "");
        assert_eq!(context["csi.storage.k8s.io/ephemeral"], "true");
        assert!(secrets.contains_key(TOKENS) && !context.contains_key(TOKENS));
    }

    #[test]
    fn the_policy_of_the_driver_decides_about_the_fs_group() {
        for (policy, fs_type, mode, capabilities, expected) in [
            ("", "ext4", "ReadWriteOnce", vec![], true),
            ("", "", "ReadWriteOnce", vec![], false),
            ("", "ext4", "ReadWriteMany", vec![], false),
            ("File", "", "ReadWriteMany", vec![], true),
            ("File", "", "ReadWriteOnce", vec![csi::VOLUME_MOUNT_GROUP], false),
            ("None", "ext4", "ReadWriteOnce", vec![], false),
        ] {
            let request = VolumeRequest {
                volume: json!({"spec": {"csi": {"fsType": fs_type}, "accessModes": [mode]}}),
                csi_driver: json!({"spec": {"fsGroupPolicy": policy}}),
                ..VolumeRequest::default()
            };
            assert_eq!(
                applies_group(&request, &capabilities),
                expected,
                "{policy} {fs_type} {mode}"
            );
        }
    }
}
