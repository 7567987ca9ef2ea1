//! Checks that no storage leaks: released volumes are reclaimed, each directory has its volume, and
//! no volume stays published for a deleted pod.
use super::workloads::awaits_reclaim;
use crate::adapters::volumes::SimulatedVolumes;
use api::volume_binding::objects::VOLUMES;
use model::object::uid::Uid;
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
        let exists = |uid: &str| {
            view.list_by_field("pods", "spec.nodeName", node)
                .any(|pod| Uid::parse(uid) == Some(pod.uid))
        };
        if let Some(uid) = volumes.pods().into_iter().find(|uid| !exists(uid)) {
            return Err(format!("node {node} still publishes a volume for the deleted pod {uid}"));
        }
        if let Some(name) =
            volumes.provisioned().into_iter().find(|name| view.get(VOLUMES, "", name).is_none())
        {
            return Err(format!("node {node} has the directory {name} without a volume"));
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
        assert!(check().is_err_and(|found| found.contains("directory v without a volume")));
    }
}
