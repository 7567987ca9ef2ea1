//! Says what a change would do to the data of volumes.
//!
//! The answer does not wait for a deletion to finish. A claim that a pod mounts only begins to
//! terminate, but nothing can stop that, and its data goes when the pod does.
use super::copy::ClusterCopy;
use super::names::names;
use crate::describe::short_name;
use crate::past::Past;
use api::kinds::core::persistent_volume::{bound_claim, source_name};
use api::kinds::core::pod::references::volume_claims;
use api::typed::core_v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod};
use api::typed::{ReclaimPolicy, VolumePhase};
use api::unstructured::annotation;
use api::volume_binding::local_path;
use api::volume_binding::objects::{PROVISIONED_BY, Volume, may_use_claims};
use model::object::Object;
use model::object::key::Key;
use reconciler::cluster_model::pods::node_of;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What would happen to the data of one volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeData {
    /// That of the claim; empty without one.
    pub namespace: String,
    /// The names of the claim and of the volume, each if the caller may read it.
    pub claim: Option<String>,
    pub volume: Option<String>,
    pub fate: DataFate,
    /// The pods that mount the claim now, such as `pod/db-0`.
    pub mounted_by: Vec<String>,
    /// A clause that says all of this.
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataFate {
    /// The data stays where it is, although its claim or its volume is deleted.
    Retained,
    /// The data is deleted, and its node keeps it for a restore, unless the disk is short.
    KeptForADay,
    Deleted,
    /// The data is on a node that is lost or deleted.
    Unreachable,
    /// The claim is deleted, and the caller may not read the volume, whose policy decides.
    Undisclosed,
}

impl DataFate {
    /// Whether the data is lost, or may be.
    #[must_use]
    pub fn is_loss(self) -> bool {
        self != Self::Retained
    }
}

/// Returns the volumes whose data the change on `copy` affects, losses first. `lost_node` has
/// stopped reporting.
pub(super) fn of(past: Past<'_>, copy: &ClusterCopy, lost_node: Option<&str>) -> Vec<VolumeData> {
    let mut survey = Survey { past, copy, mounts: BTreeMap::new(), found: Vec::new() };
    let written = |resource: &'static str| {
        let keys = copy.written.keys().filter(move |key| &*key.resource == resource);
        keys.filter_map(|key| past.present.get_key(key))
            .filter(|object| past.access.may_read(object))
    };

    // A volume is reported with its claim, and else alone.
    let mut examined = BTreeSet::new();
    for claim in written(PersistentVolumeClaim::RESOURCE) {
        examined.extend(survey.examine_claim(claim));
    }
    for volume in written(PersistentVolume::RESOURCE) {
        if !examined.contains(&volume.key) {
            survey.examine_volume(volume);
        }
    }
    for node in written(Node::RESOURCE) {
        if Some(&*node.key.name) == lost_node || copy.deletes(node) {
            survey.examine_node(node);
        }
    }

    survey.found.sort_by_key(|data| !data.fate.is_loss());
    survey.found
}

struct Survey<'a> {
    past: Past<'a>,
    copy: &'a ClusterCopy,
    /// By namespace and by the name of the claim. A namespace is read when it is first needed.
    mounts: BTreeMap<Arc<str>, BTreeMap<String, Vec<Mount>>>,
    found: Vec<VolumeData>,
}

#[derive(Clone)]
struct Mount {
    pod: Arc<Object>,
    is_ephemeral: bool,
}

impl Survey<'_> {
    /// Reports a bound claim that the change deletes, and returns the key of its volume.
    fn examine_claim(&mut self, claim: &Arc<Object>) -> Option<Key> {
        let end = self.copy.model.view();
        let value = claim.value();
        let name = PersistentVolumeClaim::new(&value).spec().volume_name();
        if claim.facet.field("status.phase") != Some("Bound") || !self.copy.deletes(claim) {
            return None;
        }
        let key = Key::new(PersistentVolume::RESOURCE, "", name);
        let mounts = self.mounts_of(claim);
        let remains = end.get_key(&claim.key).is_some_and(|last| last.uid == claim.uid);
        // An ephemeral volume is meant to end with its pod.
        if mounts.iter().any(|mount| mount.is_ephemeral) || self.goes_anyway(claim, &mounts) {
            return Some(key);
        }

        let volume = self.copy.written.get(&key).or(self.past.present.get_key(&key));
        let volume = volume.filter(|volume| self.past.access.may_read(volume));
        let fate = volume.map_or(DataFate::Undisclosed, |volume| fate(&volume.value()));
        let waits = remains && fate.is_loss() && !mounts.is_empty();
        let when = if waits { " once no pod mounts it" } else { "" };
        self.report(Some(claim), volume, fate, &outcome(fate, when));
        Some(key)
    }

    /// Reports a volume that the change deletes, or whose reclaim policy it lets take effect.
    fn examine_volume(&mut self, volume: &Arc<Object>) {
        let last = &self.copy.written[&volume.key];
        let [before, after] = [volume, last].map(|version| version.value());
        let is_released = |value: &Value| {
            let phase = PersistentVolume::new(value).status().phase();
            matches!(phase, VolumePhase::Released | VolumePhase::Failed)
        };
        let is_reclaimed = |value: &Value| is_released(value) && fate(value).is_loss();
        let is_recycled = is_released(&before)
            && !is_released(&after)
            && policy(&after) == ReclaimPolicy::Recycle;
        let goes = self.copy.deletes(volume) || is_reclaimed(&after) || is_recycled;
        let was_used = !PersistentVolume::new(&before).spec().claim_ref().uid().is_empty();
        if !goes || !was_used || is_reclaimed(&before) || volume.facet.deleting.is_some() {
            return;
        }

        let fate = fate(&after);
        let is_bound = PersistentVolume::new(&after).status().phase() == VolumePhase::Bound;
        let when = if is_bound { " once its claim is deleted" } else { "" };
        let claim = self.claim_of(volume);
        self.report(claim.as_ref(), Some(volume), fate, &outcome(fate, when));
    }

    /// Reports the volumes that are directories or disks of this node.
    fn examine_node(&mut self, node: &Object) {
        let Past { present, access, .. } = self.past;
        let volumes = present.list(PersistentVolume::RESOURCE, None);
        for object in volumes.filter(|volume| access.may_read(volume)) {
            let volume = Volume::new(object.clone());
            let is_on_node = match local_path::node_of(&volume.value) {
                Some(name) => name == &*node.key.name,
                None => {
                    matches!(source_name(&volume.value), "local" | "hostPath")
                        && PersistentVolume::new(&volume.value).spec().json()["nodeAffinity"]
                            .is_object()
                        && volume.is_reachable_from(node)
                }
            };
            if is_on_node && volume.is_claimed() {
                let outcome = format!("would be lost with node/{}", node.key.name);
                let claim = self.claim_of(object);
                self.report(claim.as_ref(), Some(object), DataFate::Unreachable, &outcome);
            }
        }
    }

    /// Whether the claim would be deleted without the change too, because its deletion only waits
    /// for pods that are already terminating.
    fn goes_anyway(&self, claim: &Object, mounts: &[Mount]) -> bool {
        let present = self.past.present;
        let is_terminating = |object: &Arc<Object>| object.facet.deleting.is_some();
        let is_owner = |mount: &Mount| {
            claim.facet.owners.iter().any(|owner| owner.uid == mount.pod.uid.0)
                && is_terminating(&mount.pod)
        };
        if self.copy.changed.contains(&claim.key) {
            return false;
        }
        if claim.facet.deleting.is_some() {
            return mounts.iter().all(|mount| is_terminating(&mount.pod));
        }
        mounts.iter().any(is_owner)
            || present
                .get(Namespace::RESOURCE, "", &claim.key.namespace)
                .is_some_and(is_terminating)
    }

    /// The claim to which the volume is bound, if the caller may read it.
    fn claim_of(&self, volume: &Arc<Object>) -> Option<Arc<Object>> {
        let volume = Volume::new(volume.clone());
        let claim = self.past.present.get_key(&bound_claim(&volume.value)?)?;
        (volume.belongs_to(claim) && self.past.access.may_read(claim)).then(|| claim.clone())
    }

    /// The readable pods that have a node and refer to the claim.
    fn mounts_of(&mut self, claim: &Object) -> Vec<Mount> {
        let past = self.past;
        let namespace = self.mounts.entry(claim.key.namespace.clone());
        let by_claim = namespace.or_insert_with_key(|namespace| mounts_in(past, namespace));
        by_claim.get(&*claim.key.name).cloned().unwrap_or_default()
    }

    /// `outcome` completes the words "the data of the claim".
    fn report(
        &mut self,
        claim: Option<&Arc<Object>>,
        volume: Option<&Arc<Object>>,
        fate: DataFate,
        outcome: &str,
    ) {
        let kinds = self.past.kinds;
        let mounts = claim.map(|claim| self.mounts_of(claim)).unwrap_or_default();
        let mounted_by =
            Vec::from_iter(mounts.iter().map(|mount| short_name(kinds, &mount.pod.key)));
        let subject = claim.or(volume).expect("the caller may read the claim or the volume");
        let users = match &mounted_by[..] {
            [] => String::new(),
            [pod] => format!(", which {pod} mounts,"),
            pods => format!(", which {} mount,", names(pods.iter().cloned())),
        };
        self.found.push(VolumeData {
            namespace: subject.key.namespace.to_string(),
            claim: claim.map(|claim| claim.key.name.to_string()),
            volume: volume.map(|volume| volume.key.name.to_string()),
            fate,
            message: format!("the data of {}{users} {outcome}", short_name(kinds, &subject.key)),
            mounted_by,
        });
    }
}

fn mounts_in(past: Past<'_>, namespace: &str) -> BTreeMap<String, Vec<Mount>> {
    let mut by_claim: BTreeMap<String, Vec<Mount>> = BTreeMap::new();
    for pod in past.present.list(Pod::RESOURCE, Some(namespace)) {
        if node_of(pod).is_none() || !may_use_claims(pod) || !past.access.may_read(pod) {
            continue;
        }
        for claim in volume_claims(&pod.value()) {
            let mount = Mount { pod: pod.clone(), is_ephemeral: claim.ephemeral };
            by_claim.entry(claim.name.to_string()).or_default().push(mount);
        }
    }
    by_claim
}

fn policy(volume: &Value) -> ReclaimPolicy {
    PersistentVolume::new(volume).spec().persistent_volume_reclaim_policy()
}

/// What the volume's reclaim policy does with its data.
fn fate(volume: &Value) -> DataFate {
    let has_provisioner =
        !annotation(volume, PROVISIONED_BY).is_empty() || source_name(volume) == "csi";
    match policy(volume) {
        ReclaimPolicy::Recycle => DataFate::Deleted,
        ReclaimPolicy::Delete
            if local_path::node_of(volume).is_some() && local_path::keeps_deleted_data(volume) =>
        {
            DataFate::KeptForADay
        }
        // Only a provisioner deletes data. Without one, the volume becomes `Failed`.
        ReclaimPolicy::Delete if has_provisioner => DataFate::Deleted,
        _ => DataFate::Retained,
    }
}

/// Puts the fate of a deleted claim or volume into words. `when` is empty, or delays the deletion.
fn outcome(fate: DataFate, when: &str) -> String {
    match fate {
        DataFate::Retained => "would be retained".into(),
        DataFate::KeptForADay => {
            format!("would be deleted{when}, and its node would keep it for a day")
        }
        DataFate::Deleted | DataFate::Unreachable => format!("would be deleted for good{when}"),
        DataFate::Undisclosed => {
            format!("would be deleted{when}, unless its volume, which you may not read, retains it")
        }
    }
}
