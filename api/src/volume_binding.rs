//! Decides on which nodes a pod can have its volumes, and builds the writes that bind them
//! (upstream: the scheduler plug-ins `VolumeBinding` and `VolumeZone`).
//!
//! The scheduler puts these writes into the command that binds the pod, so nothing is ever half
//! bound. The volume controller uses the submodules for the claims that no scheduling decision
//! binds.
mod capacity;
pub mod expansion;
pub mod local_path;
pub mod objects;

use crate::kinds::core::pod::references::{VolumeClaim, volume_claims};
use crate::typed::storage_v1::CSIDriver;
use crate::unstructured::set;
use capacity::StorageCapacity;
use model::command::{Change, Condition, Write};
use model::object::Object;
use model::object::key::Key;
use model::object::reader::ObjectReader;
use model::revision::Millis;
use objects::{CLAIMS, CLASSES, Claim, Class, SELECTED_NODE, VOLUMES, Volume};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The resources that decide where a pod can have its volumes, besides pods and the ConfigMap of
/// parts.
pub const INPUTS: [&str; 6] =
    [CLAIMS, VOLUMES, CLASSES, CSI_NODES, CSIDriver::RESOURCE, capacity::RESOURCE];
pub const CSI_NODES: &str = "csinodes.storage.k8s.io";

const UNBOUND: &str = "pod has unbound immediate PersistentVolumeClaims";
const NO_VOLUME: &str = "node(s) didn't find available persistent volumes to bind";
const NO_SPACE: &str = "node(s) did not have enough free storage";
const WRONG_NODE: &str = "node(s) didn't match PersistentVolume's node affinity";
pub const WRONG_ZONE: &str = "node(s) had no available volume zone";
const MISSING_VOLUME: &str =
    "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)";

/// The volumes and claims of earlier pods in the same decision, which the view does not show yet.
#[derive(Clone, Debug, Default)]
pub struct Taken {
    volumes: BTreeSet<Key>,
    /// The claims that the decision writes.
    claims: BTreeSet<Key>,
    /// The bound claims that the current command already depends on.
    guarded: BTreeSet<Key>,
    /// The new volume of each unbound claim of the current command, or `None` if a provisioner must
    /// create it.
    shared: BTreeMap<Key, Option<Value>>,
}

impl Taken {
    /// Starts the next command. Its pods cannot rely on the writes of earlier commands, which may
    /// fail.
    pub fn begin_command(&mut self) {
        self.guarded.clear();
        self.shared.clear();
    }
}

/// Why no node can be tried for a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// The message for the pod's `PodScheduled` condition.
    Unschedulable(String),
    /// Another command of this decision writes one of the pod's claims. The next decision sees the
    /// result.
    Later,
}

/// The result of [`PodVolumes::bind`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    pub writes: Vec<Write>,
    /// Whether the pod can be bound in the same command. Otherwise an external provisioner must act
    /// first.
    pub ready: bool,
}

/// A claim that is bound together with its first pod.
#[derive(Clone, Debug)]
struct DelayedClaim {
    claim: Claim,
    class: Class,
    /// The free volumes that fit, smallest first.
    candidates: Vec<Volume>,
    /// Whether the class can create a volume for this claim.
    provisions: bool,
    /// `None` if the driver does not publish its free space.
    capacity: Option<StorageCapacity>,
}

/// The claims of one pod, decoded once for the checks of all nodes.
#[derive(Clone, Debug, Default)]
pub struct PodVolumes {
    claims: Vec<Key>,
    bound: Vec<Value>,
    /// Writes of the bound claims that change nothing. They refuse the pod's binding if a claim has
    /// been deleted meanwhile, because storage protection does not wait for a pod without a node.
    guards: Vec<Write>,
    delayed: Vec<DelayedClaim>,
    /// The classes of the claims whose volumes are provisioned for an earlier pod of the same
    /// command.
    awaited: Vec<Class>,
    /// A reason that applies to every node.
    refusal: Option<&'static str>,
}

impl PodVolumes {
    /// Reads the claims of `pod`, whose decoded form is `value`. An unbound claim costs one pass
    /// over the facets of all volumes.
    ///
    /// # Errors
    /// If a claim is missing, lost, being deleted, or waits for a controller.
    pub fn prepare(
        reader: &dyn ObjectReader,
        pod: &Object,
        value: &Value,
        taken: &Taken,
    ) -> Result<Self, Blocked> {
        let mut volumes = Self::default();
        for reference in volume_claims(value) {
            let claim = usable_claim(reader, pod, &reference).map_err(Blocked::Unschedulable)?;
            if !volumes.claims.contains(&claim.object.key) {
                volumes.add(reader, claim, taken)?;
            }
        }
        // The smallest claim chooses first, as in kube-scheduler.
        volumes.delayed.sort_by_key(|delayed| delayed.claim.request().thousandths());
        Ok(volumes)
    }

    fn add(
        &mut self,
        reader: &dyn ObjectReader,
        claim: Claim,
        taken: &Taken,
    ) -> Result<(), Blocked> {
        let key = &claim.object.key;
        self.claims.push(key.clone());
        // The pods of a gang share a command, which may write a key only once.
        if claim.phase() == "Bound" && !taken.guarded.contains(key) {
            let condition = Condition::Revision(claim.object.revision);
            let change = Change::Put(claim.object.body());
            self.guards.push(Write { key: key.clone(), condition, change });
        }
        match taken.shared.get(key) {
            Some(Some(volume)) => self.bound.push(volume.clone()),
            Some(None) => self.awaited.extend(Class::read(reader, claim.class_name())),
            None if taken.claims.contains(key) => return Err(Blocked::Later),
            None if claim.phase() == "Bound" => {
                match reader.get(VOLUMES, "", claim.volume_name()) {
                    Some(volume) => self.bound.push(volume.value()),
                    None => self.refusal = Some(MISSING_VOLUME),
                }
            }
            None => self
                .delayed
                .push(DelayedClaim::new(reader, claim, taken).map_err(Blocked::Unschedulable)?),
        }
        Ok(())
    }

    /// Returns a hash of everything that [`PodVolumes::check`] reads, apart from the node.
    #[must_use]
    pub fn fingerprint(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.refusal.unwrap_or("").as_bytes());
        let classes = self.awaited.iter().chain(self.delayed.iter().map(|delayed| &delayed.class));
        for value in self.bound.iter().chain(classes.map(|class| &class.value)) {
            hasher.update(value.to_string().as_bytes());
        }
        for DelayedClaim { claim, candidates, provisions, capacity, .. } in &self.delayed {
            if let Some(capacity) = capacity {
                hasher.update(&capacity.hash.to_le_bytes());
            }
            hasher.update(&[u8::from(*provisions)]).update(&claim.object.hash.to_le_bytes());
            for volume in candidates {
                hasher.update(&volume.object.hash.to_le_bytes());
            }
        }
        hasher.finalize().into()
    }

    /// Checks one node without decoding it.
    ///
    /// # Errors
    /// The reason, in the words of kube-scheduler.
    pub fn check(&self, node: &Object) -> Result<(), &'static str> {
        if let Some(refusal) = self.refusal {
            Err(refusal)
        } else if !self.bound.iter().all(|volume| objects::affinity_allows(volume, node)) {
            Err(WRONG_NODE)
        } else if let Some(refusal) = self.unbound_refusal(node) {
            Err(refusal)
        } else if !self.bound.iter().all(|volume| objects::zone_allows(volume, node)) {
            Err(WRONG_ZONE)
        } else {
            Ok(())
        }
    }

    /// Returns the reason if an unbound claim can get no volume on `node`. kube-scheduler reports
    /// it even if a bound claim refuses the node too.
    #[must_use]
    pub fn unbound_refusal(&self, node: &Object) -> Option<&'static str> {
        self.choose(node).err()
    }

    /// Returns an existing volume for each delayed claim, or `None` for a claim that gets a new
    /// one.
    fn choose(&self, node: &Object) -> Result<Vec<Option<&Volume>>, &'static str> {
        let mut chosen: Vec<Option<&Volume>> = Vec::new();
        for delayed in &self.delayed {
            let free = |volume: &&Volume| {
                chosen.iter().flatten().all(|other| other.object.key != volume.object.key)
            };
            // As in kube-scheduler, zone labels count only once a volume is bound.
            let existing = delayed
                .candidates
                .iter()
                .filter(free)
                .find(|volume| objects::affinity_allows(&volume.value, node));
            let selectable =
                delayed.claim.selected_node().is_none_or(|selected| *selected == *node.key.name);
            if existing.is_none()
                && !(selectable && delayed.provisions && delayed.class.allows(node))
            {
                return Err(NO_VOLUME);
            }
            if existing.is_none() && delayed.capacity.as_ref().is_some_and(|one| !one.allows(node))
            {
                return Err(NO_SPACE);
            }
            chosen.push(existing);
        }
        self.awaited.iter().all(|class| class.allows(node)).then_some(chosen).ok_or(NO_VOLUME)
    }

    /// Binds the pod's unbound claims for a node that [`PodVolumes::check`] accepted, and records
    /// them in `taken`.
    pub fn bind(&self, node: &Object, now: Millis, taken: &mut Taken) -> Binding {
        let Ok(chosen) = self.choose(node) else {
            return Binding { writes: Vec::new(), ready: false };
        };
        let mut binding = Binding { writes: Vec::new(), ready: self.awaited.is_empty() };
        for (DelayedClaim { claim, class, .. }, existing) in self.delayed.iter().zip(chosen) {
            if claim.selected_node().is_some() {
                binding.ready = false;
                taken.shared.insert(claim.object.key.clone(), None);
                continue;
            }
            taken.volumes.extend(existing.map(|volume| volume.object.key.clone()));
            let volume = match existing {
                Some(volume) => Some(volume.value.clone()),
                None => class.builtin.then(|| local_path::new_volume(claim, class, node)),
            };
            let old = existing.map(|volume| &*volume.object);
            let writes = volume.clone().and_then(|volume| claim.bind(old, volume, now));
            binding.ready &= writes.is_some();
            binding
                .writes
                .extend(writes.unwrap_or_else(|| select_node(claim, node).into_iter().collect()));
            taken.claims.insert(claim.object.key.clone());
            taken.shared.insert(claim.object.key.clone(), volume);
        }
        if binding.ready {
            binding.writes.extend_from_slice(&self.guards);
            taken.guarded.extend(self.guards.iter().map(|guard| guard.key.clone()));
        }
        binding
    }
}

impl DelayedClaim {
    fn new(reader: &dyn ObjectReader, claim: Claim, taken: &Taken) -> Result<Self, String> {
        let class = Class::read(reader, claim.class_name()).filter(Class::waits_for_consumer);
        let class = class.filter(|_| claim.volume_name().is_empty()).ok_or(UNBOUND)?;
        // A provisioner is already at work on a claim with a selected node.
        let mut candidates =
            if claim.selected_node().is_some() { Vec::new() } else { claim.candidates(reader) };
        if candidates.first().is_some_and(Volume::is_claimed) {
            // The controller binds a reserved volume without waiting for a pod.
            return Err(UNBOUND.into());
        }
        candidates.retain(|volume| !taken.volumes.contains(&volume.object.key));
        let provisions =
            if class.builtin { local_path::check(&claim).is_ok() } else { class.has_provisioner() };
        let capacity = StorageCapacity::read(reader, &claim, &class);
        Ok(Self { claim, class, candidates, provisions, capacity })
    }
}

fn usable_claim(
    reader: &dyn ObjectReader,
    pod: &Object,
    reference: &VolumeClaim<'_>,
) -> Result<Claim, String> {
    let namespace = &pod.key.namespace;
    let name = &reference.name;
    let claim =
        reader.get(CLAIMS, namespace, name).map(Claim::new).ok_or_else(|| {
            match reference.ephemeral {
                true => format!(
                    "waiting for ephemeral volume controller to create the \
            persistentvolumeclaim {name:?}"
                ),
                false => format!("persistentvolumeclaim {name:?} not found"),
            }
        })?;
    if claim.phase() == "Lost" {
        Err(format!(
            "persistentvolumeclaim {name:?} bound to non-existent persistentvolume {:?}",
            claim.volume_name()
        ))
    } else if claim.object.facet.deleting.is_some() {
        Err(format!("persistentvolumeclaim {name:?} is being deleted"))
    } else if reference.ephemeral {
        check_owner(pod, &claim.object).map(|()| claim)
    } else {
        Ok(claim)
    }
}

/// Checks that the claim of a generic ephemeral volume belongs to `pod`.
///
/// # Errors
/// Kubernetes' message, if another claim has the name.
pub fn check_owner(pod: &Object, claim: &Object) -> Result<(), String> {
    if claim.facet.controller().is_some_and(|owner| owner.uid == pod.uid.0) {
        return Ok(());
    }
    let namespace = &pod.key.namespace;
    let claim = &claim.key.name;
    let pod = &pod.key.name;
    Err(format!(
        "PVC {namespace}/{claim} was not created for pod {namespace}/{pod} (pod is not owner)"
    ))
}

/// Asks the claim's provisioner for a volume that `node` can reach.
fn select_node(claim: &Claim, node: &Object) -> Option<Write> {
    let mut value = claim.value.clone();
    set(&mut value, &["metadata", "annotations", SELECTED_NODE], &*node.key.name);
    objects::put(CLAIMS, Some(&claim.object), &value)
}
