//! The PersistentVolumeClaims of a pod: it gets a node once all of them are bound (upstream: the plug-in `VolumeBinding`).
use crate::pod::PodInfo;
use crate::spec::{list, text};
use api::object::Object;
use store::view::View;

/// Why no node would do for `pod`, whatever nodes there are.
pub(crate) fn refusal(view: &View, pod: &PodInfo) -> Option<String> {
    list(pod.spec(), "volumes").iter().find_map(|volume| {
        let own = volume.get("ephemeral").is_some_and(|source| !source.is_null());
        let name = match volume.get("persistentVolumeClaim") {
            Some(source) if !source.is_null() => text(source, "claimName").to_owned(),
            _ if own => format!("{}-{}", pod.object.key.name, text(volume, "name")),
            _ => return None,
        };
        match view.get("persistentvolumeclaims", &pod.object.key.namespace, &name) {
            Some(claim) if claim.facet.deleting.is_some() => {
                Some(format!("persistentvolumeclaim \"{name}\" is being deleted"))
            }
            Some(claim) => unbound(view, claim),
            None if own => {
                Some(format!("waiting for ephemeral volume controller to create the persistentvolumeclaim \"{name}\""))
            }
            None => Some(format!("persistentvolumeclaim \"{name}\" not found")),
        }
    })
}

fn unbound(view: &View, claim: &Object) -> Option<String> {
    let claim = claim.value();
    let spec = &claim["spec"];
    if text(&claim["status"], "phase") == "Bound" && !text(spec, "volumeName").is_empty() {
        return None;
    }
    let class = view.get("storageclasses.storage.k8s.io", "", text(spec, "storageClassName"));
    let waits = class.is_some_and(|class| text(&class.value(), "volumeBindingMode") == "WaitForFirstConsumer");
    let words = if waits {
        "node(s) didn't find available persistent volumes to bind"
    } else {
        "pod has unbound immediate PersistentVolumeClaims"
    };
    Some(words.into())
}
