//! Decoded claims, volumes and classes: which volume fits a claim, and the writes that bind the
//! two.
use crate::kinds::core::persistent_volume::{CLAIM_FIELD, RECLAIM_NODE, bound_claim};
use crate::kinds::core::persistent_volume_claim::{CLASS_BETA, class_name};
use crate::kinds::storage::storage_class::{LOCAL_PATH_PROVISIONER, RANCHER_PROVISIONER};
use crate::parts::{self, Choice, Part};
use crate::quantity::Quantity;
use crate::scheduling::term_matches;
use crate::selector::LabelSelector;
use crate::typed::apps_v1::Deployment;
use crate::unstructured::{annotation, at, items, set, text, unset};
use model::command::Write;
use model::object::Object;
use model::object::reader::ObjectReader;
use model::revision::Millis;
use serde_json::{Value, json};
use std::sync::Arc;

pub const CLAIMS: &str = "persistentvolumeclaims";
pub const VOLUMES: &str = "persistentvolumes";
pub const CLASSES: &str = "storageclasses.storage.k8s.io";

/// The annotation in which a scheduler tells a provisioner the node of a claim's first pod.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The annotation that names the provisioner of a dynamic volume.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// Marks a claim that has been bound once.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Marks a `claimRef` or `volumeName` that the user did not write.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// Each topology label with its former name.
const TOPOLOGY_LABELS: [[&str; 2]; 2] = [
    ["topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone"],
    ["topology.kubernetes.io/region", "failure-domain.beta.kubernetes.io/region"],
];

/// Whether the part `storage` is the built-in one.
#[must_use]
pub fn is_enabled(reader: &dyn ObjectReader) -> bool {
    let key = parts::key();
    Part::Storage.choice(reader.get(&key.resource, &key.namespace, &key.name).as_ref())
        == Choice::Builtin
}

/// Searches a pod's bytes for a claim or a claim template. If the result is false, the pod need not
/// be decoded.
#[must_use]
pub fn may_use_claims(pod: &Object) -> bool {
    // This is the common part of `persistentVolumeClaim` and `volumeClaimTemplate`.
    std::str::from_utf8(&pod.bytes).is_ok_and(|json| json.contains("olumeClaim"))
}

/// Whether a claim leaves the choice of its class to the cluster. An empty name asks for no class.
#[must_use]
pub fn wants_default_class(claim: &Value) -> bool {
    claim["spec"]["storageClassName"].is_null()
        && claim["metadata"]["annotations"].get(CLASS_BETA).is_none()
}

fn quantity(object: &Value, pointer: &str) -> Quantity {
    Quantity::parse(text(object, pointer)).unwrap_or(Quantity::ZERO)
}

/// The Deployment of local-path-provisioner, and its namespaces in its own manifest and in k3s'.
pub const RANCHER_DEPLOYMENT: &str = "local-path-provisioner";
const RANCHER_NAMESPACES: [&str; 2] = ["local-path-storage", "kube-system"];

/// A StorageClass.
#[derive(Clone, Debug)]
pub struct Class {
    pub value: Value,
    /// Whether the built-in provisioner serves the class, and is on.
    pub builtin: bool,
}

impl Class {
    #[must_use]
    pub fn read(reader: &dyn ObjectReader, name: &str) -> Option<Self> {
        let value = reader.get(CLASSES, "", name)?.value();
        let is_installed =
            |namespace| reader.get(Deployment::RESOURCE, namespace, RANCHER_DEPLOYMENT).is_some();
        let builtin = match text(&value, "/provisioner") {
            RANCHER_PROVISIONER => !RANCHER_NAMESPACES.into_iter().any(is_installed),
            provisioner => provisioner == LOCAL_PATH_PROVISIONER,
        };
        Some(Self { builtin: builtin && is_enabled(reader), value })
    }

    #[must_use]
    pub fn provisioner(&self) -> &str {
        text(&self.value, "/provisioner")
    }

    /// False for a class that only groups static volumes.
    #[must_use]
    pub fn has_provisioner(&self) -> bool {
        !matches!(self.provisioner(), "" | "kubernetes.io/no-provisioner")
    }

    #[must_use]
    pub fn waits_for_consumer(&self) -> bool {
        self.value["volumeBindingMode"] == "WaitForFirstConsumer"
    }

    /// Whether `allowedTopologies` permits a new volume on `node`.
    #[must_use]
    pub fn allows(&self, node: &Object) -> bool {
        let holds = |requirement: &Value| {
            let label = node.facet.label(text(requirement, "/key"));
            label.is_some_and(|label| {
                items(requirement, "/values").iter().any(|value| value == label)
            })
        };
        let Some(terms) =
            self.value["allowedTopologies"].as_array().filter(|terms| !terms.is_empty())
        else {
            return true;
        };
        let mut terms = terms.iter().map(|term| items(term, "/matchLabelExpressions"));
        terms.any(|requirements| !requirements.is_empty() && requirements.iter().all(holds))
    }
}

/// A PersistentVolume.
#[derive(Clone, Debug)]
pub struct Volume {
    pub object: Arc<Object>,
    pub value: Value,
}

impl Volume {
    #[must_use]
    pub fn new(object: Arc<Object>) -> Self {
        Self { value: object.value(), object }
    }

    #[must_use]
    pub fn capacity(&self) -> Quantity {
        quantity(&self.value, "/spec/capacity/storage")
    }

    /// Whether the volume is bound to, reserved for or released by any claim.
    #[must_use]
    pub fn is_claimed(&self) -> bool {
        self.value["spec"]["claimRef"].is_object()
    }

    /// Whether the volume is bound to or reserved for `claim`, and not an earlier claim of the same
    /// name.
    #[must_use]
    pub fn belongs_to(&self, claim: &Object) -> bool {
        let uid = text(&self.value, "/spec/claimRef/uid");
        bound_claim(&self.value).as_ref() == Some(&claim.key)
            && (uid.is_empty() || uid == claim.uid.to_string())
    }

    #[must_use]
    pub fn is_reachable_from(&self, node: &Object) -> bool {
        affinity_allows(&self.value, node) && zone_allows(&self.value, node)
    }
}

pub(super) fn affinity_allows(volume: &Value, node: &Object) -> bool {
    affinity_matches(volume, &node.key.name, &node.facet.labels)
}

/// Whether the volume's node affinity, if it has one, selects the node `name`.
#[must_use]
pub fn affinity_matches(volume: &Value, name: &str, labels: &crate::scheduling::Labels) -> bool {
    let terms = volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"].as_array();
    terms.is_none_or(|terms| terms.iter().any(|term| term_matches(term, name, labels)))
}

/// A node without topology labels accepts every volume. A volume's label may list several zones,
/// joined by `__`.
pub(super) fn zone_allows(volume: &Value, node: &Object) -> bool {
    let of_node =
        TOPOLOGY_LABELS.map(|names| names.into_iter().find_map(|name| node.facet.label(name)));
    of_node == [None, None]
        || TOPOLOGY_LABELS.into_iter().zip(of_node).all(|(names, of_node)| {
            let mut of_volume =
                names.into_iter().filter_map(|name| volume["metadata"]["labels"][name].as_str());
            of_volume.all(|zones| zones.split("__").any(|zone| Some(zone) == of_node))
        })
}

/// Sets a volume's phase. The rest of the status describes the old phase, so a change replaces it.
pub fn set_phase(volume: &mut Value, phase: &str, now: Millis) {
    if volume["status"]["phase"] != phase {
        volume["status"] = json!({"phase": phase, "lastPhaseTransitionTime": now.rfc3339()});
    }
}

/// Removes an annotation, and the map if it is then empty.
pub fn remove_annotation(object: &mut Value, name: &str) {
    unset(object, &["metadata", "annotations", name]);
    if at(object, "/metadata/annotations").as_object().is_some_and(serde_json::Map::is_empty) {
        unset(object, &["metadata", "annotations"]);
    }
}

/// A PersistentVolumeClaim.
#[derive(Clone, Debug)]
pub struct Claim {
    pub object: Arc<Object>,
    pub value: Value,
}

impl Claim {
    #[must_use]
    pub fn new(object: Arc<Object>) -> Self {
        Self { value: object.value(), object }
    }

    #[must_use]
    pub fn phase(&self) -> &str {
        text(&self.value, "/status/phase")
    }

    #[must_use]
    pub fn volume_name(&self) -> &str {
        text(&self.value, "/spec/volumeName")
    }

    #[must_use]
    pub fn class_name(&self) -> &str {
        class_name(&self.value)
    }

    #[must_use]
    pub fn selected_node(&self) -> Option<&str> {
        Some(annotation(&self.value, SELECTED_NODE)).filter(|node| !node.is_empty())
    }

    #[must_use]
    pub fn request(&self) -> Quantity {
        quantity(&self.value, "/spec/resources/requests/storage")
    }

    #[must_use]
    pub fn has_mode(&self, mode: &str) -> bool {
        items(&self.value, "/spec/accessModes").iter().any(|own| own == mode)
    }

    /// Checks everything except the selector and the node. The class of a reserved volume does not
    /// matter.
    ///
    /// # Errors
    /// The first difference, in Kubernetes' words.
    pub fn check_volume(&self, volume: &Volume) -> Result<(), &'static str> {
        let differs = |pointer: &str| text(&self.value, pointer) != text(&volume.value, pointer);
        let is_block = |object: &Value| object["spec"]["volumeMode"] == "Block";
        let modes = items(&volume.value, "/spec/accessModes");
        if volume.object.facet.deleting.is_some() {
            Err("the volume is marked for deletion")
        } else if self.request().exceeds(&volume.capacity()) {
            Err("requested PV is too small")
        } else if !volume.is_claimed() && class_name(&volume.value) != self.class_name() {
            Err("storageClassName does not match")
        } else if differs("/spec/volumeAttributesClassName") {
            Err("volumeAttributesClassName does not match")
        } else if is_block(&self.value) != is_block(&volume.value) {
            Err("incompatible volumeMode")
        } else if !items(&self.value, "/spec/accessModes").iter().all(|mode| modes.contains(mode)) {
            Err("incompatible accessMode")
        } else {
            Ok(())
        }
    }

    /// Returns the volumes that fit: those reserved for the claim first, then by the fewest access
    /// modes, size and name. Volumes of other claims are not decoded.
    #[must_use]
    pub fn candidates(&self, reader: &dyn ObjectReader) -> Vec<Volume> {
        let own = (&*self.object.key.namespace, &*self.object.key.name);
        let selector = self.value["spec"]
            .get("selector")
            .map_or(Ok(LabelSelector::default()), LabelSelector::of);
        let mut objects = reader.list(VOLUMES, None);
        objects.retain(|volume| match volume.facet.field(CLAIM_FIELD) {
            Some(claim) => claim.split_once('/') == Some(own),
            None => selector.as_ref().is_ok_and(|selector| selector.matches(&volume.facet)),
        });
        let mut volumes: Vec<Volume> = objects.into_iter().map(Volume::new).collect();
        volumes.retain(|volume| !volume.is_claimed() || volume.belongs_to(&self.object));
        volumes.retain(|volume| self.check_volume(volume).is_ok());
        volumes.sort_by_cached_key(|volume| {
            (
                !volume.is_claimed(),
                items(&volume.value, "/spec/accessModes").len(),
                volume.capacity().thousandths(),
            )
        });
        volumes
    }

    /// Returns the writes that bind the claim and `volume`, which replaces `old` or is new. There
    /// are none if both are bound already. The result is `None` if an object would be too large.
    #[must_use]
    pub fn bind(&self, old: Option<&Object>, mut volume: Value, now: Millis) -> Option<Vec<Write>> {
        let key = &self.object.key;
        let uid = self.object.uid.to_string();
        if old.is_some() && at(&volume, "/spec/claimRef").is_null() {
            set(&mut volume, &["metadata", "annotations", BOUND_BY_CONTROLLER], "yes");
        }
        if text(&volume, "/spec/claimRef/uid") != uid {
            let reference = json!({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": &*key.namespace,
                "name": &*key.name, "uid": uid, "resourceVersion": self.object.revision.to_string(),
            });
            set(&mut volume, &["spec", "claimRef"], reference);
        }
        remove_annotation(&mut volume, RECLAIM_NODE);
        set_phase(&mut volume, "Bound", now);
        let mut claim = self.value.clone();
        if self.volume_name().is_empty() {
            set(&mut claim, &["spec", "volumeName"], text(&volume, "/metadata/name"));
            set(&mut claim, &["metadata", "annotations", BOUND_BY_CONTROLLER], "yes");
        }
        set(&mut claim, &["metadata", "annotations", BIND_COMPLETED], "yes");
        set(&mut claim, &["status", "accessModes"], volume["spec"]["accessModes"].clone());
        if self.phase() != "Bound" {
            // Afterwards, a resizer owns the capacity.
            set(&mut claim, &["status", "capacity"], volume["spec"]["capacity"].clone());
            set(&mut claim, &["status", "phase"], "Bound");
        }
        if claim == self.object.value() && old.is_some_and(|old| old.value() == volume) {
            return Some(Vec::new());
        }
        Some(vec![put(VOLUMES, old, &volume)?, put(CLAIMS, Some(&self.object), &claim)?])
    }
}

/// Replaces `old` if it is unchanged, or creates the object. Returns `None` if the object is too
/// large or invalid, which the callers report about the claim or the pod.
pub(super) fn put(resource: &str, old: Option<&Object>, value: &Value) -> Option<Write> {
    crate::writes::put(resource, old, value).ok()
}
