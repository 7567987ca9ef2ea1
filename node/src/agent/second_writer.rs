//! Decides whether a pod could be a second writer if it started from the state file. Pure.
//!
//! Kubernetes' procedure for a dead node is to turn it off, and to delete its pods by force. Their
//! replacements then start elsewhere. A kubelet that boots again starts none of the old pods before
//! it has asked the API, and users rely on that for a pod whose name or storage must be unique.
//!
//! A claim is no reason to wait if its volume is of the class `local-path`, or is a `local` or
//! `hostPath` volume whose `nodeAffinity` names one node. A pod of which a container still runs
//! when the agent restarts goes on as usual.
use super::claims;
use super::object_cache::{ObjectCache, ObjectKey};
use crate::pod::spec::{Pod, Volume};
use api::kinds::core::persistent_volume::{is_for_one_node, source_name};
use api::typed::apps_v1::StatefulSet;
use api::typed::core_v1::{NFSVolumeSource, NodeSelectorRequirement, PersistentVolume};
use api::volume_binding::local_path;
use model::injected_bugs::{Bug, injected};
use serde_json::Value;

/// With this annotation set to `true`, a pod accepts that it may run beside its replacement.
const START_WITHOUT_LEADER: &str = "rutter.dev/start-without-leader";
/// A StatefulSet's pod keeps this label while it has no owner, as when its set is created anew.
const SET_POD_LABEL: &str = "statefulset.kubernetes.io/pod-name";

/// Why two copies of a pod must not run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SecondWriter {
    #[error(
        "it belongs to a StatefulSet, and another node may run its replacement; to accept that, \
         annotate the pod with {START_WITHOUT_LEADER}=true"
    )]
    Identity,
    #[error(
        "another node may write to its volume {0:?}; to accept that, annotate the pod with \
         {START_WITHOUT_LEADER}=true"
    )]
    Volume(String),
}

/// Returns `None` if the pod may start although it may have been replaced.
pub(super) fn find(pod: &Pod, cache: &ObjectCache) -> Option<SecondWriter> {
    let metadata = &pod.metadata;
    let has_asked = metadata.annotations.get(START_WITHOUT_LEADER).is_some_and(|on| on == "true");
    if has_asked || injected(Bug::SecondWriterStartedAtBoot) {
        return None;
    }
    if metadata.owner_references.iter().any(|owner| owner.kind == StatefulSet::KIND)
        || metadata.labels.contains_key(SET_POD_LABEL)
    {
        return Some(SecondWriter::Identity);
    }

    let claimed = claims::of_pod(pod).filter(|(volume, claim)| {
        pod.spec.uses_volume(volume) && writes_shared_claim(pod, volume, claim, cache)
    });
    let inline = pod.spec.volumes.iter().filter(|volume| writes_inline_source(pod, volume));
    let volume = claimed.map(|(volume, _)| volume).chain(inline).next()?;
    Some(SecondWriter::Volume(volume.name.clone()))
}

fn writes_shared_claim(pod: &Pod, volume: &Volume, claim: &ObjectKey, cache: &ObjectCache) -> bool {
    // Nothing is known about the storage of such a claim.
    let Some(source) = claims::named_volume(cache, claim) else { return true };
    if is_on_one_machine(source) {
        return false;
    }
    // A driver stages such a disk for writing whatever the pod does, and replays its journal.
    if is_for_one_node(source) {
        return true;
    }
    !volume.has_read_only_claim() && is_mounted_for_writing(pod, volume)
}

fn writes_inline_source(pod: &Pod, volume: &Volume) -> bool {
    let Some((_, source)) = volume.plugin_source() else { return false };
    // All these sources have the same field.
    !NFSVolumeSource::new(source).read_only() && is_mounted_for_writing(pod, volume)
}

fn is_mounted_for_writing(pod: &Pod, volume: &Volume) -> bool {
    pod.spec.all_containers().any(|container| {
        container.volume_mounts.iter().any(|mount| mount.name == volume.name && !mount.read_only)
            || container.volume_devices.iter().any(|device| device.name == volume.name)
    })
}

/// Returns whether the PersistentVolume is a path that only one node may use.
fn is_on_one_machine(volume: &Value) -> bool {
    if local_path::node_of(volume).is_some() {
        return true;
    }
    let affinity = PersistentVolume::new(volume).spec().node_affinity();
    let is_one_name = |requirement: NodeSelectorRequirement<'_>| {
        matches!(requirement.key(), "kubernetes.io/hostname" | "metadata.name")
            && requirement.operator() == "In"
            && requirement.values().len() == 1
    };
    // Each further term admits further nodes.
    let terms = affinity.required().node_selector_terms();
    let (Some(term), 1) = (terms.first(), terms.len()) else { return false };
    let mut requirements = term.match_expressions().iter().chain(term.match_fields());
    matches!(source_name(volume), "local" | "hostPath") && requirements.any(is_one_name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::typed::core_v1::PersistentVolumeClaim;
    use serde_json::json;

    /// Judges a pod whose claim `c`, if it has that, is bound to a volume with the spec `storage`.
    fn judge(
        mut metadata: Value,
        mut volume: Value,
        read_only: bool,
        storage: &Value,
    ) -> Option<SecondWriter> {
        let mut cache = ObjectCache::default();
        let claim =
            json!({"metadata": {"namespace": "d", "name": "c"}, "spec": {"volumeName": "s"}});
        let storage = json!({"metadata": {"name": "s"}, "spec": storage});
        for (resource, object) in
            [(PersistentVolumeClaim::RESOURCE, claim), (PersistentVolume::RESOURCE, storage)]
        {
            cache.insert(resource.into(), &object.to_string()).expect("the object is valid");
        }

        for (field, value) in [("namespace", "d"), ("name", "p"), ("uid", "u")] {
            metadata[field] = value.into();
        }
        volume["name"] = "v".into();
        let container =
            json!({"name": "c", "volumeMounts": [{"name": "v", "readOnly": read_only}]});
        let spec = json!({"containers": [container], "volumes": [volume]});
        find(&Pod::read(&json!({"metadata": metadata, "spec": spec})).expect("a pod"), &cache)
    }

    #[test]
    fn a_pod_of_a_stateful_set_waits_unless_it_asks_to_start() {
        let owners = json!([{"kind": "StatefulSet"}]);
        let asking = |value| json!({START_WITHOUT_LEADER: value});
        for (metadata, waits) in [
            (json!({"ownerReferences": [{"kind": "ReplicaSet"}]}), false),
            (json!({"ownerReferences": owners}), true),
            (json!({"labels": {SET_POD_LABEL: "p"}}), true),
            (json!({"ownerReferences": owners, "annotations": asking("true")}), false),
            (json!({"ownerReferences": owners, "annotations": asking("false")}), true),
        ] {
            let found = judge(metadata.clone(), json!({"emptyDir": {}}), false, &Value::Null);
            assert_eq!(found, waits.then_some(SecondWriter::Identity), "{metadata}");
        }
    }

    #[test]
    fn a_pod_waits_if_it_could_write_to_storage_that_another_node_reaches() {
        let claim = |name, read_only| {
            let source = json!({"claimName": name, "readOnly": read_only});
            json!({"persistentVolumeClaim": source})
        };
        let nfs = |mode| json!({"nfs": {"server": "s"}, "accessModes": [mode]});
        let local = |key, values: &[&str]| {
            let term =
                json!({"matchExpressions": [{"key": key, "operator": "In", "values": values}]});
            let affinity = json!({"required": {"nodeSelectorTerms": [term]}});
            json!({"local": {"path": "/d"}, "nodeAffinity": affinity})
        };
        for (volume, read_only, storage, waits) in [
            (json!({"hostPath": {"path": "/d"}}), false, Value::Null, false),
            (json!({"nfs": {"server": "s"}}), false, Value::Null, true),
            (json!({"nfs": {"server": "s"}}), true, Value::Null, false),
            (json!({"csi": {"driver": "d", "readOnly": true}}), false, Value::Null, false),
            (claim("c", false), false, nfs("ReadWriteMany"), true),
            (claim("c", false), true, nfs("ReadWriteMany"), false),
            (claim("c", true), false, nfs("ReadWriteMany"), false),
            (claim("c", true), true, nfs("ReadWriteOnce"), true),
            (claim("c", false), false, local("kubernetes.io/hostname", &["n1"]), false),
            (claim("c", false), false, local("kubernetes.io/hostname", &["n1", "n2"]), true),
            (claim("c", false), false, local("topology.kubernetes.io/zone", &["a"]), true),
            (claim("c", false), false, json!({"hostPath": {"path": "/d"}}), true),
            (claim("unknown", false), false, Value::Null, true),
        ] {
            let found = judge(json!({}), volume.clone(), read_only, &storage);
            let expected = waits.then(|| SecondWriter::Volume("v".into()));
            assert_eq!(found, expected, "{volume} {read_only} {storage}");
        }
    }
}
