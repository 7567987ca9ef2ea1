//! Filters nodes by a pod's PersistentVolumeClaims (upstream: `VolumeRestrictions`,
//! `NodeVolumeLimits`, `VolumeBinding`, `VolumeZone`). `api::volume_binding` matches claims with
//! volumes. This module adds the checks that involve other pods.
use super::reason::Reason;
use crate::cluster::node::NodeRef;
use crate::cluster::{Cluster, add_count};
use crate::id::Id;
use crate::pod::PodInfo;
use crate::profile::{Plugin, Profile};
use api::kinds::core::persistent_volume_claim::class_name;
use api::typed::core_v1::{PersistentVolume, PersistentVolumeClaim};
use api::typed::storage_v1::{CSINode, CSINodeSpec, StorageClass};
use api::volume_binding::objects::{CLASSES, VOLUMES};
use api::volume_binding::{Blocked, CSI_NODES, PodVolumes, Taken, WRONG_ZONE};
use model::object::key::Key;
use std::collections::BTreeMap;
use store::view::View;

/// The claims of one pod.
pub(crate) struct Volumes<'a> {
    pub(crate) view: &'a View,
    pub(crate) claims: &'a [Key],
    pub(crate) binding: PodVolumes,
    /// The `ReadWriteOncePod` claims, with the number of pods that use them.
    exclusive: Vec<(&'a Key, i64)>,
    /// The CSI driver of each claim that may count against a node's limit of volumes.
    drivers: BTreeMap<&'a Key, String>,
}

impl<'a> Volumes<'a> {
    /// Reads the pod's claims once, for the filters of all nodes. Fails if no node can be tried,
    /// for example because a claim is missing.
    pub(crate) fn prepare(
        view: &'a View,
        cluster: &Cluster,
        profile: &Profile,
        pod: &'a PodInfo,
        taken: &Taken,
    ) -> Result<Self, Blocked> {
        let mut volumes = Self {
            view,
            claims: &pod.claims,
            binding: PodVolumes::default(),
            exclusive: Vec::new(),
            drivers: BTreeMap::new(),
        };
        if profile.runs(Plugin::VolumeBinding) {
            volumes.binding = PodVolumes::prepare(view, &pod.object, &pod.object.value(), taken)?;
        }
        for (key, claim) in pod.claims.iter().filter_map(|key| Some((key, view.get_key(key)?))) {
            // Validation allows no other mode beside this one.
            if profile.runs(Plugin::VolumeRestrictions)
                && PersistentVolumeClaim::FIELD.spec().access_modes().decode(claim)[0]
                    == "ReadWriteOncePod"
            {
                volumes
                    .exclusive
                    .push((key, cluster.summary.claim_users.get(key).copied().unwrap_or(0)));
            }
            if profile.runs(Plugin::NodeVolumeLimits) && view.count(CSI_NODES, None) > 0 {
                volumes.drivers.extend(driver(view, key).map(|driver| (key, driver)));
            }
        }
        Ok(volumes)
    }

    /// Identifies what the filter knows about these claims.
    pub(crate) fn fingerprint(&self) -> Id {
        Id::of([
            &self.binding.fingerprint(),
            format!("{:?}", (&self.exclusive, &self.drivers)).as_bytes(),
        ])
    }

    /// Whether the filter also reads CSINodes and the claims of other pods.
    pub(crate) fn checks_limits(&self) -> bool {
        !self.drivers.is_empty()
    }

    /// Checks that the pod can use all its claims on this node. `more_users` is the supposed change
    /// in the number of pods on this node that use each claim.
    pub(super) fn filter(
        &self,
        profile: &Profile,
        node: NodeRef<'_>,
        more_users: &BTreeMap<Key, i64>,
    ) -> Result<(), Reason> {
        if self
            .exclusive
            .iter()
            .any(|(claim, users)| users + more_users.get(claim).unwrap_or(&0) > 0)
        {
            return Err(Reason::ClaimInUse);
        }
        if self.checks_limits() && self.exceeds_limit(node, more_users) {
            return Err(Reason::VolumeLimit);
        }
        match self.binding.check(&node.info.object) {
            Err(WRONG_ZONE) if profile.runs(Plugin::VolumeZone) => Err(Reason::VolumeZone),
            Ok(()) | Err(WRONG_ZONE) => Ok(()),
            Err(first) => {
                let second = self
                    .binding
                    .unbound_refusal(&node.info.object)
                    .filter(|second| *second != first);
                Err(Reason::VolumeBinding(first, second))
            }
        }
    }

    /// Whether the pod would give the node more volumes of one CSI driver than its CSINode allows.
    /// A claim that another pod already uses there adds none.
    fn exceeds_limit(&self, node: NodeRef<'_>, more_users: &BTreeMap<Key, i64>) -> bool {
        let Some(csi_node) = self.view.get(CSI_NODES, "", node.info.name()) else { return false };
        let mut attached = more_users.clone();
        for claim in node.state.pods().flat_map(|(pod, _)| &pod.claims) {
            add_count(&mut attached, claim.clone(), 1);
        }
        let spec = CSINode::FIELD.spec().decode(csi_node);
        CSINodeSpec::new(&spec).drivers().iter().any(|entry| {
            let name = entry.name();
            let new = self
                .drivers
                .iter()
                .filter(|(claim, driver)| *driver == name && !attached.contains_key(claim))
                .count();
            let old = || {
                attached
                    .keys()
                    .filter(|claim| driver(self.view, claim).as_deref() == Some(name))
                    .count()
            };
            // Counting all attached claims first usually saves decoding them.
            let exceeds = |limit: usize| new + attached.len() > limit && new + old() > limit;
            new > 0 && entry.allocatable().count().is_some_and(|limit| exceeds(limit as usize))
        })
    }
}

/// Returns the CSI driver of the claim's volume, or the provisioner of its class.
fn driver(view: &View, claim: &Key) -> Option<String> {
    let claim = view.get_key(claim)?.value();
    let volume_name = PersistentVolumeClaim::new(&claim).spec().volume_name();
    let driver = match view.get(VOLUMES, "", volume_name) {
        Some(volume) => PersistentVolume::FIELD.spec().csi().driver().decode(volume),
        None => {
            StorageClass::FIELD.provisioner().decode(view.get(CLASSES, "", class_name(&claim))?)
        }
    };
    driver.as_str().map(Into::into)
}
