//! Checks that no storage leaks: released volumes are reclaimed, each directory has its volume, and
//! no volume stays published for a deleted or finished pod. Mounted files must be current.
use super::workloads::{awaits_reclaim, is_terminated};
use crate::adapters::volume_plugin::SOURCES;
use crate::adapters::volumes::SimulatedVolumes;
use api::format::base64::encode;
use api::kinds::core::persistent_volume::source_name;
use api::kinds::core::pod::references::volume_claims;
use api::typed::core_v1::Node;
use api::typed::storage_v1::VolumeAttachment;
use api::unstructured::{items, text};
use api::volume_binding::objects::{CLAIMS, VOLUMES, may_use_claims};
use apiserver::encryption::Keys;
use model::object::Object;
use model::object::uid::Uid;
use node::volume::Volumes as _;
use node::volume::driver::VolumeDriver as _;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

pub(super) fn check_volumes(
    view: &View,
    machines: &BTreeMap<String, SimulatedVolumes>,
    exempt: &BTreeSet<Uid>,
) -> Result<(), String> {
    if let Some(volume) = view
        .list(VOLUMES, None)
        .find(|volume| !exempt.contains(&volume.uid) && awaits_reclaim(volume))
    {
        return Err(format!("{} is not reclaimed: {}", volume.key, volume.value()["status"]));
    }
    for (node, volumes) in machines {
        let is_live = |uid: &str| {
            view.list_by_field("pods", "spec.nodeName", node)
                .any(|pod| Uid::parse(uid) == Some(pod.uid) && !is_terminated(pod))
        };
        if let Some(uid) =
            volumes.pods().into_iter().chain(volumes.uids()).find(|uid| !is_live(uid))
        {
            return Err(format!("node {node} keeps a volume of the finished or deleted pod {uid}"));
        }
    }
    Ok(())
}

/// Checks that each running pod sees the present values of the ConfigMaps and Secrets that it
/// mounts as a whole.
pub(super) fn check_files(
    view: &View,
    keys: &Keys,
    machines: &BTreeMap<String, SimulatedVolumes>,
) -> Result<(), String> {
    for (node, volumes) in machines {
        let pods = view.list_by_field("pods", "spec.nodeName", node);
        for pod in pods.filter(|pod| !is_terminated(pod)) {
            for volume in items(&pod.value_at(&["spec"]), "/volumes") {
                let (resource, source, name) = match volume.get("secret") {
                    Some(source) => ("secrets", source, "/secretName"),
                    None => ("configmaps", &volume["configMap"], "/name"),
                };
                if source["items"].is_null()
                    && let Some(object) = view.get(resource, &pod.key.namespace, text(source, name))
                {
                    let opened = keys.open(object).map_err(|error| format!("{error:?}"))?;
                    check_source(pod, &opened, volumes)?;
                }
            }
        }
    }
    Ok(())
}

/// Compares the files of a pod with a ConfigMap or a decrypted Secret.
fn check_source(pod: &Object, source: &Object, volumes: &SimulatedVolumes) -> Result<(), String> {
    for (name, wanted) in source.value_at(&["data"]).as_object().into_iter().flatten() {
        let mut found = volumes.file(&pod.uid.to_string(), name);
        if &*source.key.resource == "secrets" {
            found = found.map(|text| encode(text.as_bytes()));
        }
        if found.as_deref() != wanted.as_str() {
            return Err(format!("{} finds {found:?} as {name} of {}", pod.key, source.key));
        }
    }
    Ok(())
}

/// Checks that each directory has a volume, unless a recovery has `lost` that volume.
pub(super) fn check_directories(
    view: &View,
    machines: &BTreeMap<String, SimulatedVolumes>,
    lost: &BTreeSet<String>,
) -> Result<(), String> {
    let is_leaked = |name: &String| view.get(VOLUMES, "", name).is_none() && !lost.contains(name);
    for (node, volumes) in machines {
        if let Some(name) = volumes.provisioned().into_iter().find(is_leaked) {
            return Err(format!("node {node} has the directory {name} without a volume"));
        }
    }
    Ok(())
}

/// Checks that each node has exactly the plug-in's volumes of its pods: `mounted`, attached, and
/// listed in its status.
pub(super) fn check_attachments(
    view: &View,
    mounted: &BTreeMap<String, Vec<String>>,
    exempt: &BTreeSet<Uid>,
) -> Result<(), String> {
    // The objects of a backup may have drivers that the simulator lacks.
    if !exempt.is_empty() {
        return Ok(());
    }
    for (node, mounted) in mounted {
        let pods = view.list_by_field("pods", "spec.nodeName", node);
        let mut needed = BTreeSet::new();
        for pod in pods.filter(|pod| may_use_claims(pod) && !is_terminated(pod)) {
            let value = pod.value();
            let volumes = volume_claims(&value).filter_map(|claim| {
                let claim = view.get(CLAIMS, &pod.key.namespace, &claim.name)?;
                view.get(VOLUMES, "", claim.facet.field("spec.volumeName")?)
            });
            let served = volumes.filter(|volume| SOURCES.contains(&source_name(&volume.value())));
            needed.extend(served.map(|volume| &*volume.key.name));
        }

        let attached =
            view.list_by_field(VolumeAttachment::RESOURCE, "spec.nodeName", node).count();
        let object = view.get("nodes", "", node).map(|node| node.value()).unwrap_or_default();
        let status = Node::new(&object).status();
        let counts = [attached, status.volumes_attached().len(), status.volumes_in_use().len()];
        if !mounted.iter().eq(&needed) || counts != [needed.len(); 3] {
            return Err(format!(
                "node {node} needs the volumes {needed:?}, but has mounted {mounted:?}; its \
                 attachments, volumesAttached and volumesInUse number {counts:?}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use node::pod::spec::Pod;
    use serde_json::json;

    #[test]
    fn a_volume_that_stays_mounted_is_found() {
        let mounted = BTreeMap::from([("n1".to_owned(), vec!["v".to_owned()])]);
        let found = check_attachments(&View::default(), &mounted, &BTreeSet::new());
        assert!(found.is_err_and(|found| found.contains("has mounted")));
    }

    #[test]
    fn leaks_are_found() {
        let machines = BTreeMap::from([("n1".to_owned(), SimulatedVolumes::default())]);
        let check = || check_volumes(&View::default(), &machines, &BTreeSet::new());
        assert_eq!(check(), Ok(()));
        let annotations = json!({"pv.kubernetes.io/provisioned-by": "rutter.dev/local-path"});
        let volume = json!({
            "metadata": {"name": "v", "annotations": annotations},
            "spec": {"local": {"path": "/v"}},
        });
        machines["n1"].publish(&volume, &Pod::default(), false).now_or_never();
        assert!(check().is_err_and(|found| found.contains("deleted pod")));
        machines["n1"].unpublish("").now_or_never();
        let found = check_directories(&View::default(), &machines, &BTreeSet::new());
        assert!(found.is_err_and(|found| found.contains("directory v without a volume")));
        assert_eq!(check_directories(&View::default(), &machines, &["v".into()].into()), Ok(()));
    }
}
