//! Computes the updates of one node's own objects from a view and the changed keys. A node
//! receives the current state of its objects, not each intermediate version.
use api::kinds::core::persistent_volume::{bound_claim, node_secrets};
use api::kinds::core::pod::references::{excerpt, needed_by_node};
use api::typed::core_v1::{
    ConfigMap, Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod,
};
use api::typed::networking_v1::ServiceCIDR;
use api::typed::node_v1::RuntimeClass;
use api::typed::storage_v1::{CSIDriver, VolumeAttachment};
use bytes::Bytes;
use controllers::cluster_dns::{is_slice_of_one_node, slice_key};
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use store::view::View;

pub const PODS: &str = Pod::RESOURCE;
pub const NODES: &str = Node::RESOURCE;
const VOLUMES: &str = PersistentVolume::RESOURCE;
const ATTACHMENTS: &str = VolumeAttachment::RESOURCE;
const CLAIMS: &str = PersistentVolumeClaim::RESOURCE;
/// Resources with few objects, which every node receives in full.
pub const CLUSTER_WIDE: [&str; 2] = [ServiceCIDR::RESOURCE, CSIDriver::RESOURCE];
/// Resources whose objects name their node.
pub const BOUND: [&str; 3] = [PODS, VOLUMES, ATTACHMENTS];

/// The ConfigMaps that every node receives: the upstream DNS servers and the selection of parts.
static SETTINGS: LazyLock<[Key; 2]> =
    LazyLock::new(|| [Key::new(ConfigMap::RESOURCE, "kube-system", "kube-dns"), api::parts::key()]);

/// One update for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeUpdate {
    Set(Arc<Object>),
    /// A pod or a namespace that a NetworkPolicy selects: the resource name, and JSON.
    Peer(&'static str, Bytes),
    Delete(Key),
}

impl NodeUpdate {
    pub fn resource(&self) -> &str {
        match self {
            Self::Set(object) => &object.key.resource,
            Self::Peer(resource, _) => resource,
            Self::Delete(key) => &key.resource,
        }
    }
}

/// Tracks what one node has received.
#[derive(Debug)]
pub struct Feed {
    node: String,
    /// The keys of its Node and of its `kube-dns` EndpointSlice.
    node_key: Key,
    slice_key: Key,
    /// The objects that the node has, with their revisions.
    sent: BTreeMap<Key, Revision>,
    /// The objects to which each of its pods, claims and volumes refers. The keys share their text
    /// with those of `counts`.
    named: BTreeMap<Key, Box<[Key]>>,
    /// The number of references to each object.
    counts: BTreeMap<Key, usize>,
    references_changed: bool,
    /// The uid and the generation of each pod when its references were read.
    specs: BTreeMap<Key, (Uid, u64)>,
    /// The namespaces in which the node has got a pod.
    new_namespaces: BTreeSet<Arc<str>>,
    /// Whether a pod also refers to its Namespace.
    pub sends_namespaces: bool,
}

impl Feed {
    pub fn new(node: &str) -> Self {
        Self {
            node: node.to_owned(),
            node_key: Key::new(NODES, "", node),
            slice_key: slice_key(node),
            sent: BTreeMap::new(),
            named: BTreeMap::new(),
            counts: BTreeMap::new(),
            references_changed: false,
            specs: BTreeMap::new(),
            new_namespaces: BTreeSet::new(),
            sends_namespaces: false,
        }
    }

    /// The first updates: all objects of the node.
    pub fn full(&mut self, view: &View) -> Vec<NodeUpdate> {
        let mine = BOUND.map(|resource| view.list_by_field(resource, "spec.nodeName", &self.node));
        let whole = CLUSTER_WIDE.iter().flat_map(|resource| view.list(resource, None));
        let listed = mine.into_iter().flatten().chain(whole).map(|object| &object.key);
        let keys = listed.chain(self.named_keys()).cloned().collect();
        self.changed(view, keys)
    }

    /// The keys that concern the node, apart from those of `BOUND` and `CLUSTER_WIDE`.
    pub fn named_keys(&self) -> impl Iterator<Item = &Key> {
        SETTINGS.iter().chain([&self.node_key, &self.slice_key]).chain(self.counts.keys())
    }

    /// Whether [`Self::named_keys`] has changed since the last call.
    pub fn take_references_changed(&mut self) -> bool {
        std::mem::take(&mut self.references_changed)
    }

    /// The namespaces of the pods that are new since the last call.
    pub fn take_new_namespaces(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.new_namespaces)
    }

    /// A node that resumes keeps its EndpointSlices, so it must be told if it has no slice of its
    /// own.
    pub fn missing_slice(&self, view: &View) -> Option<NodeUpdate> {
        let is_missing = view.get_key(&self.slice_key).is_none();
        is_missing.then(|| NodeUpdate::Delete(self.slice_key.clone()))
    }

    /// The updates after `keys` have changed. Referenced objects are sent before their pods.
    pub fn changed(&mut self, view: &View, keys: BTreeSet<Key>) -> Vec<NodeUpdate> {
        // Update all references first. If one pod of a ConfigMap is deleted and another is added in
        // the same step, the ConfigMap must stay.
        let mut affected = keys;
        let mut naming: BTreeSet<Key> =
            affected.iter().filter(|key| has_references(key)).cloned().collect();
        let mut deleted = Vec::new();
        // References form chains: a new pod needs its claim, then the volume, then its Secrets.
        while let Some(key) = naming.pop_first() {
            let touched = self
                .track_references(&key, view.get_key(&key).filter(|object| self.concerns(object)));
            naming.extend(touched.iter().filter(|key| has_references(key)).cloned());
            if !touched.is_empty() && injected(Bug::ReferenceDroppedEarly) {
                let unused = touched.iter().filter(|key| !self.counts.contains_key(*key));
                deleted.extend(unused.cloned().map(NodeUpdate::Delete));
            }
            affected.extend(touched);
        }
        let mut sets = Vec::new();
        let mut pods = Vec::new();
        let mut deleted_pods = Vec::new();
        for key in affected {
            let pod = &*key.resource == PODS;
            match view.get_key(&key).filter(|object| self.concerns(object)) {
                None if self.sent.remove(&key).is_some() => {
                    if pod { &mut deleted_pods } else { &mut deleted }
                        .push(NodeUpdate::Delete(key));
                }
                Some(object) if self.sent.get(&key).is_none_or(|sent| *sent < object.revision) => {
                    self.sent.insert(key, object.revision);
                    if pod { &mut pods } else { &mut sets }.push(NodeUpdate::Set(object.clone()));
                }
                None | Some(_) => {}
            }
        }
        // In this order, the node never has a pod without the objects that the pod needs.
        sets.append(&mut pods);
        sets.append(&mut deleted_pods);
        sets.append(&mut deleted);
        sets
    }

    /// The namespaces of the pods that the node has.
    pub fn pod_namespaces(&self) -> BTreeSet<Arc<str>> {
        let keys = self.sent.range(Key::new(PODS, "", "")..).map(|(key, _)| key);
        keys.take_while(|key| &*key.resource == PODS).map(|key| key.namespace.clone()).collect()
    }

    fn concerns(&self, object: &Object) -> bool {
        match &*object.key.resource {
            PODS | ATTACHMENTS => object.facet.field("spec.nodeName") == Some(&*self.node),
            // The node must delete or recycle this volume.
            VOLUMES if object.facet.field("spec.nodeName") == Some(&*self.node) => true,
            // Any claim can name any volume. As in the node authorizer, the volume must also name
            // the claim.
            VOLUMES if self.counts.contains_key(&object.key) => bound_claim(&object.value())
                .and_then(|claim| self.named.get(&claim))
                .is_some_and(|volumes| volumes.contains(&object.key)),
            NODES => object.key == self.node_key,
            resource if CLUSTER_WIDE.contains(&resource) => true,
            _ if object.key == self.slice_key => is_slice_of_one_node(object),
            _ => self.counts.contains_key(&object.key) || SETTINGS.contains(&object.key),
        }
    }

    /// Records the references of the pod or claim at `key`, and returns those that were added or
    /// removed.
    fn track_references(&mut self, key: &Key, object: Option<&Arc<Object>>) -> BTreeSet<Key> {
        // Most changes of a pod are its status, and parsing its references is expensive.
        if &*key.resource == PODS && !self.track_spec(key, object) {
            return BTreeSet::new();
        }

        let mut now = object.map(|object| named_by(object)).unwrap_or_default();
        if self.sends_namespaces && &*key.resource == PODS && object.is_some() {
            now.insert(Key::new(Namespace::RESOURCE, "", &key.namespace));
        }
        let before: BTreeSet<Key> = self.named.remove(key).into_iter().flatten().collect();
        for named in now.difference(&before) {
            let count = self.counts.entry(named.clone()).or_default();
            // Only the first and the last reference change what the session must watch.
            self.references_changed |= *count == 0;
            model::mark!(
                "last-reference-replaced-in-one-step",
                if *count == 0 && self.sent.contains_key(named)
            );
            *count += 1;
        }
        for named in before.difference(&now) {
            if let Some(count) = self.counts.get_mut(named) {
                *count -= 1;
                if *count == 0 {
                    self.counts.remove(named);
                    self.references_changed = true;
                }
            }
        }
        let touched = now.symmetric_difference(&before).cloned().collect();
        if !now.is_empty() {
            let shared = now.iter().filter_map(|named| self.counts.get_key_value(named));
            self.named.insert(key.clone(), shared.map(|(named, _)| named.clone()).collect());
        }
        touched
    }

    /// Returns whether the pod's spec may have changed, which a status write does not do.
    fn track_spec(&mut self, key: &Key, pod: Option<&Arc<Object>>) -> bool {
        let Some(pod) = pod else { return self.specs.remove(key).is_some() };
        let spec = (pod.uid, pod.facet.generation);
        let before = self.specs.insert(key.clone(), spec);
        if before.is_none_or(|(uid, _)| uid != pod.uid) {
            self.new_namespaces.insert(key.namespace.clone());
        }
        // Without a generation, a change of the spec cannot be seen.
        before != Some(spec) || pod.facet.generation == 0
    }
}

/// Pods refer to other objects, a claim to its volume, and a volume to Secrets.
fn has_references(key: &Key) -> bool {
    [PODS, CLAIMS, VOLUMES].contains(&&*key.resource)
}

fn named_by(object: &Object) -> BTreeSet<Key> {
    if &*object.key.resource == PODS {
        let value = excerpt(object);
        let class = Pod::new(&value).spec().runtime_class_name();
        let mut named = needed_by_node(&value);
        named.extend((!class.is_empty()).then(|| Key::new(RuntimeClass::RESOURCE, "", class)));
        return named;
    }
    let value = object.value();
    if &*object.key.resource == VOLUMES {
        return node_secrets(&value).collect();
    }
    let volume = PersistentVolumeClaim::new(&value).spec().volume_name();
    (!volume.is_empty()).then(|| Key::new(VOLUMES, "", volume)).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::command::{Change, Condition, Write};
    use model::revision::Millis;
    use serde_json::{Value, json};
    use store::testing::ViewBuilder;

    struct World {
        state: ViewBuilder,
    }

    impl World {
        fn new() -> Self {
            Self { state: ViewBuilder::default() }
        }

        fn write(
            &mut self,
            resource: &str,
            namespace: &str,
            name: &str,
            value: Option<Value>,
        ) -> Key {
            let key = Key::new(resource, namespace, name);
            let exists = self.state.view().get_key(&key).is_some();
            let change = match value {
                None => Change::Delete,
                Some(mut value) => {
                    value["metadata"] = json!({"name": name, "namespace": namespace});
                    Change::Put(api::kinds::body(resource, &value).expect("a body"))
                }
            };
            let condition = if exists { Condition::Exists } else { Condition::Absent };
            let writes = vec![Write { key: key.clone(), condition, change }];
            self.state.apply(Millis(0), writes);
            key
        }

        fn pod(&mut self, name: &str, node: &str, map: &str) -> Key {
            let volumes = json!([{"name": "v", "configMap": {"name": map}}]);
            let pod = json!({
                "apiVersion": "v1", "kind": "Pod",
                "spec": {"nodeName": node, "volumes": volumes},
            });
            self.write("pods", "ns", name, Some(pod))
        }

        fn map(&mut self, name: &str, data: &str) -> Key {
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": data}});
            self.write("configmaps", "ns", name, Some(map))
        }
    }

    fn describe(updates: &[NodeUpdate]) -> Vec<String> {
        let line = |update: &NodeUpdate| match update {
            NodeUpdate::Set(object) => format!("set {}", object.key),
            NodeUpdate::Peer(resource, _) => format!("set {resource}"),
            NodeUpdate::Delete(key) => format!("gone {key}"),
        };
        updates.iter().map(line).collect()
    }

    fn one(key: &Key) -> BTreeSet<Key> {
        BTreeSet::from([key.clone()])
    }

    #[test]
    fn a_node_receives_only_its_pods_and_their_references() {
        let mut world = World::new();
        world.map("used", "1");
        world.map("unused", "1");
        world.pod("mine", "n1", "used");
        world.pod("theirs", "n2", "unused");
        world.write("services", "ns", "s", Some(json!({"apiVersion": "v1", "kind": "Service"})));
        let mut feed = Feed::new("n1");
        let updates = feed.full(&world.state.view());
        assert_eq!(describe(&updates), ["set configmaps/ns/used", "set pods/ns/mine"]);
        // Only changes to referenced objects are sent.
        let unused = world.map("unused", "2");
        assert_eq!(feed.changed(&world.state.view(), one(&unused)), []);
        let used = world.map("used", "2");
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&used))),
            ["set configmaps/ns/used"]
        );
        assert_eq!(feed.changed(&world.state.view(), one(&used)), [], "an update is sent once");
    }

    #[test]
    fn every_node_receives_the_dns_settings() {
        let mut world = World::new();
        let settings = world.write(
            "configmaps",
            "kube-system",
            "kube-dns",
            Some(json!({"apiVersion": "v1", "kind": "ConfigMap"})),
        );
        let mut feed = Feed::new("n1");
        assert_eq!(
            describe(&feed.full(&world.state.view())),
            ["set configmaps/kube-system/kube-dns"]
        );
        world.write("configmaps", "kube-system", "kube-dns", None);
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&settings))),
            ["gone configmaps/kube-system/kube-dns"]
        );
    }

    #[test]
    fn a_reference_precedes_its_first_pod_and_is_removed_after_its_last() {
        let mut world = World::new();
        let mut feed = Feed::new("n1");
        world.map("m", "1");
        let first = world.pod("a", "n1", "m");
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&first))),
            ["set configmaps/ns/m", "set pods/ns/a"]
        );
        let second = world.pod("b", "n1", "m");
        assert_eq!(describe(&feed.changed(&world.state.view(), one(&second))), ["set pods/ns/b"]);
        world.write("pods", "ns", "a", None);
        assert_eq!(describe(&feed.changed(&world.state.view(), one(&first))), ["gone pods/ns/a"]);
        world.write("pods", "ns", "b", None);
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&second))),
            ["gone pods/ns/b", "gone configmaps/ns/m"]
        );
    }

    #[test]
    fn a_reference_stays_when_its_pod_is_replaced_in_one_step() {
        let mut world = World::new();
        let mut feed = Feed::new("n1");
        world.map("m", "1");
        let first = world.pod("a", "n1", "m");
        feed.changed(&world.state.view(), one(&first));
        world.write("pods", "ns", "a", None);
        let second = world.pod("b", "n1", "m");
        let both = BTreeSet::from([first, second]);
        assert_eq!(
            describe(&feed.changed(&world.state.view(), both)),
            ["set pods/ns/b", "gone pods/ns/a"]
        );
    }

    #[test]
    fn a_config_map_created_after_its_pod_is_sent() {
        let mut world = World::new();
        let mut feed = Feed::new("n1");
        let pod = world.pod("a", "n1", "late");
        assert_eq!(describe(&feed.changed(&world.state.view(), one(&pod))), ["set pods/ns/a"]);
        let map = world.map("late", "1");
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&map))),
            ["set configmaps/ns/late"]
        );
    }

    #[test]
    fn a_node_receives_the_volume_of_its_pods_claim_and_its_secrets() {
        let mut world = World::new();
        let mut feed = Feed::new("n1");
        let bound_to = |claim: &str| {
            let secret = |name: &str| json!({"namespace": "driver", "name": name});
            let spec = json!({
                "claimRef": {"namespace": "ns", "name": claim},
                "csi": {
                    "nodeStageSecretRef": secret("node"),
                    "controllerPublishSecretRef": secret("controller"),
                },
            });
            Some(json!({"apiVersion": "v1", "kind": "PersistentVolume", "spec": spec}))
        };
        for name in ["node", "controller"] {
            let secret = json!({"apiVersion": "v1", "kind": "Secret"});
            world.write("secrets", "driver", name, Some(secret));
        }
        world.write(VOLUMES, "", "pv", bound_to("c"));
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]);
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "spec": {"nodeName": "n1", "volumes": volumes},
        });
        let pod = world.write("pods", "ns", "p", Some(pod));
        assert_eq!(describe(&feed.changed(&world.state.view(), one(&pod))), ["set pods/ns/p"]);
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "spec": {"volumeName": "pv"},
        });
        let claim = world.write("persistentvolumeclaims", "ns", "c", Some(claim));
        let updates = feed.changed(&world.state.view(), one(&claim));
        assert_eq!(
            describe(&updates),
            [
                "set persistentvolumeclaims/ns/c",
                "set persistentvolumes/pv",
                "set secrets/driver/node"
            ]
        );
        // The node must not see a volume that is bound to another claim.
        let volume = world.write(VOLUMES, "", "pv", bound_to("other"));
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&volume))),
            ["gone persistentvolumes/pv", "gone secrets/driver/node"]
        );
    }

    #[test]
    fn a_node_receives_the_claim_of_an_ephemeral_volume() {
        let mut world = World::new();
        let volumes = json!([{"name": "data", "ephemeral": {"volumeClaimTemplate": {}}}]);
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "spec": {"nodeName": "n1", "volumes": volumes},
        });
        world.write("pods", "ns", "p", Some(pod));
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim"});
        world.write(CLAIMS, "ns", "p-data", Some(claim));
        assert_eq!(
            describe(&Feed::new("n1").full(&world.state.view())),
            ["set persistentvolumeclaims/ns/p-data", "set pods/ns/p"]
        );
    }

    #[test]
    fn a_pod_that_moves_to_another_node_is_removed() {
        let mut world = World::new();
        let mut feed = Feed::new("n1");
        let pod = world.pod("a", "n1", "m");
        feed.full(&world.state.view());
        world.pod("a", "n2", "m");
        assert_eq!(describe(&feed.changed(&world.state.view(), one(&pod))), ["gone pods/ns/a"]);
    }
}
