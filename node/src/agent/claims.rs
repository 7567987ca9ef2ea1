//! Finds the PersistentVolumes behind a pod's claims, and schedules the reclaiming of released
//! volumes. Pure.
use super::object_cache::{ObjectCache, ObjectKey};
use crate::limits::{MAKE_WAIT_FIRST, MAKE_WAIT_MAX};
use crate::pod::spec::{Pod, Volume};
use api::kinds::core::persistent_volume::{reclaim_node, restored_node};
use api::typed::core_v1::{PersistentVolume, PersistentVolumeClaim};
use api::typed::meta_v1::OwnerReference;
use api::volume_binding::local_path;
use api::volume_binding::objects::{CLAIMS, VOLUMES, affinity_matches};
use model::backoff::doubling;
use model::object::facet::labels;
use model::revision::Millis;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the pod's volumes that have a claim, each with the claim's key.
pub(crate) fn of_pod(pod: &Pod) -> impl Iterator<Item = (&Volume, ObjectKey)> {
    pod.spec.volumes.iter().filter(|volume| volume.has_claim()).map(|volume| {
        let named = volume.persistent_volume_claim.as_ref().map(|claim| claim.claim_name.clone());
        let name = named.unwrap_or_else(|| format!("{}-{}", pod.metadata.name, volume.name));
        (volume, ObjectKey::new(CLAIMS, &pod.metadata.namespace, &name))
    })
}

/// Returns the key of the claim that the volume is bound to.
pub(crate) fn of_volume(volume: PersistentVolume<'_>) -> ObjectKey {
    let claim = volume.spec().claim_ref();
    ObjectKey::new(CLAIMS, claim.namespace(), claim.name())
}

/// Returns the PersistentVolume that the claim `key` names, without the checks of [`resolve`].
pub(crate) fn named_volume<'a>(cache: &'a ObjectCache, key: &ObjectKey) -> Option<&'a Value> {
    let name = PersistentVolumeClaim::new(cache.get(key)?).spec().volume_name();
    cache.get(&ObjectKey::new(VOLUMES, "", name))
}

/// Returns the volume of the claim `key`. It repeats the scheduler's checks, which a pod with
/// `nodeName` has bypassed. `owner` is the uid of the pod if the claim is ephemeral, and `in_use`
/// says whether another pod has the claim.
///
/// # Errors
/// Why a pod on `node` cannot use the claim.
pub(crate) fn resolve(
    cache: &ObjectCache,
    node: &str,
    key: &ObjectKey,
    owner: Option<&str>,
    in_use: impl Fn() -> bool,
) -> Result<Value, String> {
    let refuse = |problem: &str| Err(format!("persistentvolumeclaim {:?} {problem}", key.name));
    let Some(claim) = cache.get(key).map(PersistentVolumeClaim::new) else {
        return refuse("not found");
    };

    // The name of an ephemeral claim is `<pod>-<volume>`. An unrelated claim can have the same
    // name, so the pod must own the claim.
    let controls = |reference: OwnerReference<'_>| {
        reference.controller() == Some(true) && Some(reference.uid()) == owner
    };
    if owner.is_some() && !claim.metadata().owner_references().iter().any(controls) {
        return refuse("was not created for this pod; delete the claim, or rename the volume");
    }

    // The binding must hold in both directions. A user can write any `volumeName` into a claim, but
    // the volume names the uid of only one claim.
    let volume = cache
        .get(&ObjectKey::new(VOLUMES, "", claim.spec().volume_name()))
        .map(PersistentVolume::new);
    let Some(volume) =
        volume.filter(|volume| volume.spec().claim_ref().uid() == claim.metadata().uid())
    else {
        return refuse("is not bound; the claim's events say why");
    };

    // A volume of the built-in provisioner names its node. For any other volume, the node affinity
    // decides.
    let labels = cache.node(node).map(|node| labels(node.metadata().labels().json()));
    let selected = || affinity_matches(volume.json(), node, &labels.unwrap_or_default());
    let is_reachable =
        local_path::node_of(volume.json()).map_or_else(selected, |home| home == node);
    if !is_reachable {
        return refuse(
            "has a volume whose nodeAffinity excludes this node; let the scheduler choose the \
             pod's node",
        );
    }
    if claim.spec().access_modes().first() == Some("ReadWriteOncePod") && in_use() {
        let message =
            "volume uses the ReadWriteOncePod access mode and is already in use by another pod";
        return Err(message.into());
    }
    Ok(volume.json().clone())
}

/// Returns the names of the restored volumes, whose deleted data must stay until a pod uses it.
pub(crate) fn restored_volumes(cache: &ObjectCache) -> BTreeSet<String> {
    let restored = cache.list(VOLUMES).filter(|volume| restored_node(volume).is_some());
    restored.map(|volume| PersistentVolume::new(volume).metadata().name().to_owned()).collect()
}

/// The state of the released volumes that this node must delete or recycle.
#[derive(Debug, Default)]
pub(crate) struct Reclaims {
    /// The cache has caught up in this session. An older request may have been cancelled, and is
    /// never carried out.
    pub(crate) current: bool,
    running: BTreeSet<String>,
    /// By volume name: the number of attempts, and the earliest time of the next.
    attempts: BTreeMap<String, (u32, Millis)>,
}

impl Reclaims {
    /// Marks the volumes that are due and not `blocked` as running, and returns them.
    pub(crate) fn begin_due(
        &mut self,
        cache: &ObjectCache,
        node: &str,
        blocked: impl Fn(PersistentVolume<'_>) -> bool,
        now: Millis,
    ) -> Vec<Value> {
        let released =
            cache.list(VOLUMES).filter(|volume| self.current && reclaim_node(volume) == Some(node));
        let mut released: BTreeMap<&str, &Value> = released
            .map(|volume| (PersistentVolume::new(volume).metadata().name(), volume))
            .collect();
        self.attempts.retain(|name, _| released.contains_key(name.as_str()));
        released.retain(|name, volume| {
            let due = self.attempts.get(*name).is_none_or(|(_, next)| *next <= now);
            if !due || blocked(PersistentVolume::new(volume)) {
                return false;
            }
            // The insertion fails for a volume whose last attempt still runs.
            self.running.insert((*name).to_owned())
        });
        released.into_values().cloned().collect()
    }

    /// Schedules another attempt even after a success, because its report may get lost.
    pub(crate) fn finish(&mut self, name: &str, now: Millis) {
        self.running.remove(name);
        let (count, next) = self.attempts.entry(name.to_owned()).or_default();
        *next = now + doubling(MAKE_WAIT_FIRST, *count, MAKE_WAIT_MAX);
        *count = count.saturating_add(1);
    }
}

/// The periodic checks of one pod's volumes.
#[derive(Debug, Default)]
pub(crate) struct VolumeHealth {
    /// The number of checks that have found the current setup, or the current call of the driver's
    /// check, unfinished.
    pub(crate) unfinished: u32,
    pub(crate) checking: bool,
    /// The problem that was reported last.
    pub(crate) problem: Option<String>,
    /// Consecutive checks in which an expansion or a republishing failed, and the time of the next
    /// attempt.
    pub(crate) failures: u32,
    pub(crate) retry_at: Millis,
}
