//! Collects what a driver needs for one volume of a pod: Secrets, the CSIDriver, the attachment and
//! tokens.
use super::object_cache::{ObjectCache, ObjectKey};
use super::tokens::Tokens;
use crate::limits::JOIN_CLOCK_ERROR_MAX;
use crate::pod::env::{self, TokenKey};
use crate::pod::spec::{Pod, Volume};
use crate::pod::volume_files::TOKEN_SECONDS;
use crate::volume::plugin::{AttachedStorage, SecretData, VolumeRequest};
use api::format::digest::sha256_hex;
use api::kinds::core::node::JOIN_ANNOTATION;
use api::kinds::core::persistent_volume::RESTORED;
use api::kinds::storage::volume_attachment::Attachable;
use api::typed::core_v1::{Node, PersistentVolume, Secret, SecretReference};
use api::typed::storage_v1::{CSIDriver, VolumeAttachment};
use api::volume_binding::local_path;
use model::revision::Millis;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// By the names of the pod's volumes.
pub(crate) type VolumeRequests = BTreeMap<String, Result<VolumeRequest, Unavailable>>;

/// Why a volume cannot be published now.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unavailable {
    /// A step of a usual start has not finished.
    #[error("{0}")]
    Waiting(String),
    #[error("{0}")]
    Refused(String),
}

/// Makes a PersistentVolume from the source of an inline volume, if a plug-in mounts it.
pub(super) fn inline(pod: &Pod, volume: &Volume) -> Option<Value> {
    let (name, source) = volume.plugin_source()?;
    let mut made = json!({"metadata": {"name": volume.name}, "spec": {name: source}});
    let spec = PersistentVolume::FIELD.spec();
    if name == "csi" {
        let handle = format!("csi-{}", sha256_hex(&[&pod.metadata.uid, &volume.name]));
        spec.csi().volume_handle().set(&mut made, handle);
    }
    Some(made)
}

/// Builds the request to the driver of `source`, the PersistentVolume behind the pod's `volume`.
/// The driver runs in another task and cannot read the cache, so the request has copies of all that
/// it needs. Only the tokens are added later.
///
/// Fails if the pod may not use the volume, or if a Secret or the attachment is missing.
pub(super) fn complete(
    cache: &ObjectCache,
    node: &str,
    (pod, volume): (&Arc<Pod>, &Volume),
    mut source: Value,
) -> Result<VolumeRequest, Unavailable> {
    // The successor of a deleted Node can get that node's pods before it has a Node of its own.
    if cache.node(node).is_none() && local_path::node_of(&source).is_some() {
        return Err(Unavailable::Waiting("the node is not registered yet".into()));
    }
    // Mark a volume of the built-in provisioner that is older than this machine's join.
    if cache.node(node).is_some_and(|node| precedes_join(&source, node, rt::wall())) {
        // The driver then creates no empty directory in place of one that an earlier machine had.
        PersistentVolume::FIELD.metadata().annotations().insert(&mut source, RESTORED, node);
    }

    // A volume has only one source. The fields of the other sources read as empty, so the same code
    // serves CSI, flex and NFS volumes.
    let inline = !volume.has_claim();
    let typed = PersistentVolume::new(&source);
    let csi = typed.spec().csi();
    let flex = typed.spec().flex_volume();
    let csi_driver = cache.get(&ObjectKey::new(CSIDriver::RESOURCE, "", csi.driver()));
    let csi_driver = csi_driver.cloned().unwrap_or_default();
    check_use(pod, volume, typed, CSIDriver::new(&csi_driver))?;

    // The pod's author writes an inline volume, so it gets only Secrets of the pod's namespace. An
    // administrator's PersistentVolume may name any namespace.
    let secret = |reference: SecretReference<'_>| {
        let own = inline || reference.namespace().is_empty();
        let namespace = if own { &pod.metadata.namespace } else { reference.namespace() };
        secret_data(cache, namespace, reference.name())
    };
    let publish_secret = flex.secret_ref().present().unwrap_or(csi.node_publish_secret_ref());
    if let Some(reference) = flex.secret_ref().present()
        && inline
    {
        check_flex_secret(cache, pod, reference.name(), flex.driver())?;
    }
    let storage = if inline { None } else { Attachable::of(typed, CSIDriver::new(&csi_driver)) };
    Ok(VolumeRequest {
        pod: pod.clone(),
        inline,
        read_only: volume.has_read_only_claim()
            || csi.read_only()
            || flex.read_only()
            || typed.spec().nfs().read_only(),
        stage_secrets: secret(csi.node_stage_secret_ref())?,
        publish_secrets: secret(publish_secret)?,
        // Only an expansion needs this Secret, and the driver reports if it is missing.
        expand_secrets: secret(csi.node_expand_secret_ref()).unwrap_or_default(),
        attachment: storage.map(|storage| attachment(cache, node, &storage)).transpose()?,
        tokens: None,
        csi_driver,
        volume: source,
    })
}

/// Returns whether a volume of the built-in provisioner was created before the node's machine
/// joined.
fn precedes_join(volume: &Value, node: Node<'_>, now: Millis) -> bool {
    let join = node.metadata().annotations().get(JOIN_ANNOTATION);
    let seconds = join.and_then(|join| join.rsplit_once('@')?.1.parse::<u64>().ok());
    let joined = Millis(seconds.unwrap_or(0).saturating_mul(1_000));
    let created = PersistentVolume::new(volume).metadata().creation_timestamp();
    let is_older = created.as_str().and_then(Millis::parse).is_some_and(|created| created < joined);
    // A join in the future comes from a wrong clock.
    is_older && joined <= now + JOIN_CLOCK_ERROR_MAX && local_path::node_of(volume).is_some()
}

/// Returns the service account tokens that the volume's CSIDriver requests.
pub(super) fn token_keys(request: &VolumeRequest) -> impl Iterator<Item = TokenKey> {
    CSIDriver::new(&request.csi_driver).spec().token_requests().iter().map(|token| {
        let seconds = token.expiration_seconds().and_then(|seconds| seconds.try_into().ok());
        TokenKey { audience: token.audience().into(), seconds: seconds.unwrap_or(TOKEN_SECONDS) }
    })
}

/// Adds the tokens that have arrived, in the form that drivers expect.
pub(super) fn add_tokens(request: &mut VolumeRequest, tokens: &Tokens) {
    let issued = token_keys(request).filter_map(|key| {
        let (token, expires) = tokens.get(&key)?;
        Some((key.audience, json!({"token": token, "expirationTimestamp": expires.rfc3339()})))
    });
    let issued: serde_json::Map<String, Value> = issued.collect();
    request.tokens = (!issued.is_empty()).then(|| Value::from(issued).to_string());
}

/// Checks that the pod uses the volume in a way that its driver and its `volumeMode` allow. A
/// driver gets a pod's own attributes only if its CSIDriver allows inline volumes.
fn check_use(
    pod: &Pod,
    volume: &Volume,
    source: PersistentVolume<'_>,
    driver: CSIDriver<'_>,
) -> Result<(), Unavailable> {
    let mode = if volume.has_claim() { "Persistent" } else { "Ephemeral" };
    let allowed = match driver.present() {
        Some(driver) => driver.spec().volume_lifecycle_modes().contains(mode),
        None => volume.has_claim(),
    };
    if let Some(csi) = source.spec().csi().present()
        && !allowed
    {
        return Err(Unavailable::Refused(format!(
            "volume mode {mode:?} not supported by driver {}; its CSIDriver must list the mode in \
             volumeLifecycleModes",
            csi.driver()
        )));
    }

    let is_block = source.spec().volume_mode() == "Block";
    for container in pod.spec.all_containers() {
        let (mode, list) = if is_block { ("Block", "Mounts") } else { ("Filesystem", "Devices") };
        let misused = match is_block {
            true => container.volume_mounts.iter().any(|mount| mount.name == volume.name),
            false => container.volume_devices.iter().any(|device| device.name == volume.name),
        };
        if misused {
            return Err(Unavailable::Refused(format!(
                "volume {} has volumeMode {mode}, but is specified in volume{list}",
                volume.name
            )));
        }
    }
    Ok(())
}

/// Checks the Secret of an inline flex volume. As with a kubelet, a pod can pass only a Secret that
/// was made for the driver.
fn check_flex_secret(
    cache: &ObjectCache,
    pod: &Pod,
    name: &str,
    driver: &str,
) -> Result<(), Unavailable> {
    match cache.get(&ObjectKey::new(Secret::RESOURCE, &pod.metadata.namespace, name)) {
        Some(secret) if Secret::new(secret).r#type() != driver => {
            Err(Unavailable::Refused(format!("secret {name:?} must have the type {driver:?}")))
        }
        _ => Ok(()),
    }
}

fn secret_data(
    cache: &ObjectCache,
    namespace: &str,
    name: &str,
) -> Result<SecretData, Unavailable> {
    if name.is_empty() {
        return Ok(SecretData::new());
    }
    let secret = cache.get(&ObjectKey::new(Secret::RESOURCE, namespace, name));
    let missing = || Unavailable::Refused(format!("secret \"{namespace}/{name}\" not found"));
    Ok(env::data(secret.ok_or_else(missing)?).collect())
}

/// Returns the volume's attachment to this node. Both the VolumeAttachment and the Node's status
/// must show it, and no detachment may have begun.
fn attachment(
    cache: &ObjectCache,
    node: &str,
    storage: &Attachable<'_>,
) -> Result<AttachedStorage, Unavailable> {
    let name = storage.attachment_name(node);
    let missing = || {
        let message = "the volume is not attached to this node; the pod's other events say why";
        Unavailable::Waiting(message.into())
    };
    let object = cache.get(&ObjectKey::new(VolumeAttachment::RESOURCE, "", &name));
    let object = VolumeAttachment::new(object.ok_or_else(missing)?);
    let mut listed = cache.node(node).into_iter().flat_map(|node| node.status().volumes_attached());
    let is_attached = object.status().attached() == Some(true)
        && !object.metadata().deletion_timestamp().is_set()
        && listed.any(|listed| listed.name() == storage.unique_name);
    if !is_attached {
        if !storage.has_external_attacher() {
            return Err(missing());
        }
        return Err(Unavailable::Waiting(format!(
            "the VolumeAttachment {name} is not attached; check the attacher of driver {}, or set \
             attachRequired to false in its CSIDriver if it has none",
            storage.attacher
        )));
    }
    let metadata = object.status().attachment_metadata().iter();
    Ok(AttachedStorage {
        unique_name: storage.unique_name.clone(),
        metadata: metadata.map(|(key, value)| (key.into(), value.into())).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn request(
        objects: &[(&str, Value)],
        volume: Value,
        source: &Value,
    ) -> Result<VolumeRequest, Unavailable> {
        let mut cache = ObjectCache::default();
        for (resource, object) in objects {
            cache.insert((*resource).into(), &object.to_string()).expect("the object is valid");
        }
        let container = json!({"name": "c", "volumeMounts": [{"name": "v"}]});
        let pod = json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {"containers": [container], "volumes": [volume]},
        });
        let pod = Arc::new(Pod::read(&pod).expect("a pod"));
        let source = inline(&pod, &pod.spec.volumes[0]).unwrap_or_else(|| source.clone());
        complete(&cache, "n", (&pod, &pod.spec.volumes[0]), source)
    }

    #[test]
    fn a_volume_from_before_the_join_must_have_its_data() {
        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
        let annotations = json!({"pv.kubernetes.io/provisioned-by": "rutter.dev/local-path"});
        let source = json!({
            "metadata": {
                "name": "v", "annotations": annotations,
                "creationTimestamp": "1970-01-01T00:00:05Z",
            },
            "spec": {"local": {"path": "/v"}},
        });
        for (join, needs_data) in [("t@5", false), ("t@6", true), ("t@99999999999", false)] {
            let node = json!({"metadata": {"name": "n", "annotations": {JOIN_ANNOTATION: join}}});
            let made = request(&[("nodes", node)], volume.clone(), &source).expect("a request");
            assert_eq!(made.volume["metadata"]["annotations"][RESTORED] == "n", needs_data);
        }
        let without_node = request(&[], volume, &source).expect_err("its join is unknown");
        assert_eq!(without_node, Unavailable::Waiting("the node is not registered yet".into()));
    }

    #[test]
    fn an_inline_volume_needs_the_consent_of_its_driver_and_gets_only_secrets_of_its_namespace() {
        let reference = json!({"name": "s", "namespace": "other"});
        let volume =
            json!({"name": "v", "csi": {"driver": "x", "nodePublishSecretRef": reference}});
        let driver = |mode: &str| {
            let spec = json!({"volumeLifecycleModes": [mode]});
            (CSIDriver::RESOURCE, json!({"metadata": {"name": "x"}, "spec": spec}))
        };
        let secret = |namespace: &str| {
            let metadata = json!({"name": "s", "namespace": namespace});
            ("secrets", json!({"kind": "Secret", "metadata": metadata, "data": {"k": "YQ=="}}))
        };
        for (objects, expected) in [
            (vec![secret("d")], "not supported by driver x"),
            (vec![secret("d"), driver("Persistent")], "not supported by driver x"),
            (vec![secret("other"), driver("Ephemeral")], "\"d/s\" not found"),
        ] {
            let error = request(&objects, volume.clone(), &Value::Null).expect_err(expected);
            assert!(error.to_string().contains(expected), "{error}");
        }
        let made = request(&[secret("d"), driver("Ephemeral")], volume, &Value::Null);
        assert_eq!(made.expect("it is allowed").publish_secrets["k"], b"a");
    }

    #[test]
    fn a_volume_that_needs_no_attaching_waits_only_if_it_is_for_one_writer() {
        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
        let spec = json!({"attachRequired": false, "volumeLifecycleModes": ["Persistent"]});
        let driver = [(CSIDriver::RESOURCE, json!({"metadata": {"name": "x"}, "spec": spec}))];
        for (kind, source) in [("csi", json!({"driver": "x"})), ("nfs", json!({"server": "s"}))] {
            for mode in ["ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany", "ReadOnlyMany"] {
                let source = json!({"spec": {kind: source, "accessModes": [mode]}});
                let made = request(&driver, volume.clone(), &source);
                assert_eq!(made.is_ok(), mode.ends_with("Many"), "{kind} {mode}: {made:?}");
            }
        }
    }

    #[test]
    fn a_claimed_volume_waits_until_its_attachment_and_the_node_show_it_as_attached() {
        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}});
        let mut source = json!({"spec": {"csi": {"driver": "x", "volumeHandle": "h"}}});
        let storage = Attachable::of(PersistentVolume::new(&source), CSIDriver::new(&Value::Null));
        let storage = storage.expect("a CSI volume");
        let status = json!({"volumesAttached": [{"name": storage.unique_name}]});
        let node = ("nodes", json!({"metadata": {"name": "n"}, "status": status}));
        let attachment = |attached: bool| {
            let status = json!({"attached": attached, "attachmentMetadata": {"device": "/dev/x"}});
            let object =
                json!({"metadata": {"name": storage.attachment_name("n")}, "status": status});
            (VolumeAttachment::RESOURCE, object)
        };
        for objects in
            [vec![node.clone()], vec![node.clone(), attachment(false)], vec![attachment(true)]]
        {
            let made = request(&objects, volume.clone(), &source);
            assert_matches!(made, Err(Unavailable::Waiting(_)), "{objects:?}");
        }
        let objects = [node, attachment(true)];
        let made = request(&objects, volume.clone(), &source).expect("it is attached");
        assert_eq!(made.attachment.expect("an attachment").metadata["device"], "/dev/x");

        source["spec"]["volumeMode"] = "Block".into();
        let error = request(&objects, volume, &source).expect_err("a container mounts it");
        assert!(error.to_string().ends_with("specified in volumeMounts"), "{error}");
    }
}
