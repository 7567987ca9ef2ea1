//! Computes the updates for one node from a view and the changed keys. Pure. A node receives the
//! current state of its objects, not each intermediate version.
use crate::nodes::routes::{ROUTES, RouteCache};
use api::kinds::core::persistent_volume::{bound_claim, node_secrets};
use api::kinds::core::pod::references::needed_by_node;
use api::typed::core_v1::{
    ConfigMap, Node, PersistentVolume, PersistentVolumeClaim, Pod, Secret, Service,
};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::networking_v1::ServiceCIDR;
use api::typed::node_v1::RuntimeClass;
use api::typed::storage_v1::{CSIDriver, VolumeAttachment};
use bytes::Bytes;
use controllers::cluster_dns::is_slice_of_other_node;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use store::view::View;

pub(crate) const PODS: &str = Pod::RESOURCE;
pub(crate) const NODES: &str = Node::RESOURCE;
pub(crate) const VOLUMES: &str = PersistentVolume::RESOURCE;
pub(crate) const ATTACHMENTS: &str = VolumeAttachment::RESOURCE;
const CLAIMS: &str = PersistentVolumeClaim::RESOURCE;
/// Resources that every node receives in full. Of other Nodes it receives only routes, because
/// sending all Nodes to all nodes is quadratic work.
pub(crate) const SHARED: [&str; 4] =
    [Service::RESOURCE, EndpointSlice::RESOURCE, ServiceCIDR::RESOURCE, CSIDriver::RESOURCE];
/// Resources that a node receives only if one of its pods refers to them.
pub(crate) const REFERENCED: [&str; 5] =
    [ConfigMap::RESOURCE, Secret::RESOURCE, CLAIMS, VOLUMES, RuntimeClass::RESOURCE];

/// The ConfigMaps that every node receives: the upstream DNS servers and the selection of parts.
static SETTINGS: LazyLock<[Key; 2]> =
    LazyLock::new(|| [Key::new(ConfigMap::RESOURCE, "kube-system", "kube-dns"), api::parts::key()]);

/// One update for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodeUpdate {
    Set(Arc<Object>),
    /// The route to another node, as JSON.
    Route(Bytes),
    /// A pod or a namespace that a NetworkPolicy selects: the resource name, and JSON.
    Peer(&'static str, Bytes),
    Delete(Key),
}

impl NodeUpdate {
    pub(crate) fn resource(&self) -> &str {
        match self {
            Self::Set(object) => &object.key.resource,
            Self::Route(_) => ROUTES,
            Self::Peer(resource, _) => resource,
            Self::Delete(key) => &key.resource,
        }
    }
}

/// Tracks what one node has received.
#[derive(Debug)]
pub(crate) struct Feed {
    node: String,
    routes: Arc<RouteCache>,
    /// The routes that the node has.
    sent_routes: BTreeMap<Arc<str>, Bytes>,
    /// The objects that the node has, with their revisions.
    sent: BTreeMap<Key, Revision>,
    /// The objects to which each of its pods, claims and volumes refers.
    named: BTreeMap<Key, BTreeSet<Key>>,
    /// The number of references to each object.
    counts: BTreeMap<Key, usize>,
}

impl Feed {
    pub(crate) fn new(node: &str, routes: &Arc<RouteCache>) -> Self {
        let sent_routes = BTreeMap::new();
        Self {
            node: node.to_owned(),
            routes: routes.clone(),
            sent_routes,
            sent: BTreeMap::new(),
            named: BTreeMap::new(),
            counts: BTreeMap::new(),
        }
    }

    /// The updates for a full resync.
    pub(crate) fn full(&mut self, view: &View) -> Vec<NodeUpdate> {
        *self = Self::new(&self.node, &self.routes);
        let mine = [PODS, VOLUMES, ATTACHMENTS]
            .map(|resource| view.list_by_field(resource, "spec.nodeName", &self.node));
        let mine = mine.into_iter().flatten().map(|object| object.key.clone());
        let shared = SHARED
            .iter()
            .flat_map(|resource| view.list(resource, None))
            .map(|object| object.key.clone());
        let nodes = view.list(NODES, None).map(|node| node.key.clone());
        let keys: BTreeSet<Key> = shared.chain(mine).chain(nodes).chain(SETTINGS.clone()).collect();
        self.changed(view, keys)
    }

    /// The updates for a node that has the state of an earlier revision. `since` has the keys that
    /// changed after it.
    pub(crate) fn resume(&mut self, view: &View, since: BTreeSet<Key>) -> Vec<NodeUpdate> {
        // Mark everything as sent; the changed keys are unmarked below.
        drop(self.full(view));
        let mut updates = Vec::new();
        let mut again = BTreeSet::new();
        for key in since {
            if self.is_other_node(&key) {
                if self.sent_routes.remove(&key.name).is_none() {
                    updates.push(NodeUpdate::Delete(Key::new(ROUTES, "", &key.name)));
                }
                again.insert(key);
                continue;
            }
            if self.sent.remove(&key).is_none() {
                // Do not reveal the names of Secrets that no pod of this node uses. A volume must
                // go, because the node may hold a request to delete it that has been cancelled.
                if &*key.resource == VOLUMES
                    || !REFERENCED.contains(&&*key.resource)
                    || SETTINGS.contains(&key)
                {
                    updates.push(NodeUpdate::Delete(key));
                }
                continue;
            }
            // A new pod may refer to objects that the node has never received, its claims to
            // volumes, and those to Secrets.
            let mut pending: Vec<&Key> = self.named.get(&key).into_iter().flatten().collect();
            while let Some(named) = pending.pop() {
                self.sent.remove(named);
                again.insert(named.clone());
                pending.extend(self.named.get(named).into_iter().flatten());
            }
            again.insert(key);
        }
        updates.extend(self.changed(view, again));
        updates
    }

    /// The updates after `keys` have changed. Referenced objects are sent before their pods.
    pub(crate) fn changed(&mut self, view: &View, keys: BTreeSet<Key>) -> Vec<NodeUpdate> {
        // Update all references first. If one pod of a ConfigMap is deleted and another is added in
        // the same step, the ConfigMap must stay.
        let mut affected = keys;
        let mut naming: BTreeSet<Key> =
            affected.iter().filter(|key| has_references(key)).cloned().collect();
        while let Some(key) = naming.pop_first() {
            let touched = self
                .track_references(&key, view.get_key(&key).filter(|object| self.concerns(object)));
            naming.extend(touched.iter().filter(|key| has_references(key)).cloned());
            affected.extend(touched);
        }
        let (mut sets, mut pods, mut deleted_pods, mut deleted) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for key in affected {
            if self.is_other_node(&key) {
                sets.extend(self.route_update(view, &key));
                continue;
            }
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
        sets.append(&mut pods);
        sets.append(&mut deleted_pods);
        sets.append(&mut deleted);
        sets
    }

    /// The namespaces of the pods that the node has.
    pub(crate) fn pod_namespaces(&self) -> BTreeSet<Arc<str>> {
        let keys = self.sent.range(Key::new(PODS, "", "")..).map(|(key, _)| key);
        keys.take_while(|key| &*key.resource == PODS).map(|key| key.namespace.clone()).collect()
    }

    fn is_other_node(&self, key: &Key) -> bool {
        &*key.resource == NODES && *key.name != *self.node
    }

    /// The update for the route to another node, if it has changed.
    fn route_update(&mut self, view: &View, key: &Key) -> Option<NodeUpdate> {
        let node = view.get_key(key);
        if node.is_none() {
            self.routes.forget(&key.name);
        }
        match node.and_then(|node| self.routes.to(node)) {
            Some(route) if self.sent_routes.get(&key.name) == Some(&route) => None,
            Some(route) => {
                self.sent_routes.insert(key.name.clone(), route.clone());
                Some(NodeUpdate::Route(route))
            }
            None => self
                .sent_routes
                .remove(&key.name)
                .map(|_| NodeUpdate::Delete(Key::new(ROUTES, "", &key.name))),
        }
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
            NODES => *object.key.name == *self.node,
            resource if SHARED.contains(&resource) => !is_slice_of_other_node(object, &self.node),
            _ => self.counts.contains_key(&object.key) || SETTINGS.contains(&object.key),
        }
    }

    /// Records the references of the pod or claim at `key`, and returns those that were added or
    /// removed.
    fn track_references(&mut self, key: &Key, object: Option<&Arc<Object>>) -> BTreeSet<Key> {
        let now = object.map(|object| named_by(object)).unwrap_or_default();
        let before = self.named.remove(key).unwrap_or_default();
        for named in now.difference(&before) {
            *self.counts.entry(named.clone()).or_default() += 1;
        }
        for named in before.difference(&now) {
            if let Some(count) = self.counts.get_mut(named) {
                *count -= 1;
                if *count == 0 {
                    self.counts.remove(named);
                }
            }
        }
        let touched = now.symmetric_difference(&before).cloned().collect();
        if !now.is_empty() {
            self.named.insert(key.clone(), now);
        }
        touched
    }
}

/// Pods refer to other objects, a claim to its volume, and a volume to Secrets.
fn has_references(key: &Key) -> bool {
    [PODS, CLAIMS, VOLUMES].contains(&&*key.resource)
}

fn named_by(object: &Object) -> BTreeSet<Key> {
    let value = object.value();
    if &*object.key.resource == PODS {
        let class = Pod::new(&value).spec().runtime_class_name();
        let mut named = needed_by_node(&value);
        named.extend((!class.is_empty()).then(|| Key::new(RuntimeClass::RESOURCE, "", class)));
        return named;
    }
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
            NodeUpdate::Route(route) => format!("route {}", String::from_utf8_lossy(route)),
            NodeUpdate::Peer(resource, _) => format!("set {resource}"),
            NodeUpdate::Delete(key) => format!("gone {key}"),
        };
        updates.iter().map(line).collect()
    }

    fn one(key: &Key) -> BTreeSet<Key> {
        BTreeSet::from([key.clone()])
    }

    #[test]
    fn a_node_receives_only_the_routes_of_other_nodes() {
        let mut world = World::new();
        let mut feed = Feed::new("n1", &Arc::default());
        let node = |ready: &str, address: &str| {
            let addresses = json!([
                {"type": "Hostname", "address": "n"},
                {"type": "InternalIP", "address": address},
            ]);
            Some(json!({
                "apiVersion": "v1", "kind": "Node",
                "spec": {"podCIDR": "10.244.1.0/24"},
                "status": {
                    "addresses": addresses,
                    "conditions": [{"type": "Ready", "status": ready}],
                },
            }))
        };
        let mine = world.write(NODES, "", "n1", node("True", "10.0.0.1"));
        let other = world.write(NODES, "", "n2", Some(json!({"apiVersion": "v1", "kind": "Node"})));
        let route = |address: &str| {
            let route =
                json!({"metadata": {"name": "n2"}, "range": "10.244.1.0/24", "address": address});
            format!("route {route}")
        };
        assert_eq!(
            describe(&feed.full(&world.state.view())),
            ["set nodes/n1"],
            "n2 has no range yet"
        );
        let both = BTreeSet::from([mine.clone(), other.clone()]);
        world.write(NODES, "", "n2", node("True", "10.0.0.2"));
        assert_eq!(describe(&feed.changed(&world.state.view(), both.clone())), [route("10.0.0.2")]);
        world.write(NODES, "", "n2", node("False", "10.0.0.2"));
        assert_eq!(
            describe(&feed.changed(&world.state.view(), both.clone())),
            Vec::<String>::new(),
            "the route is unchanged"
        );
        world.write(NODES, "", "n2", node("True", "10.0.0.3"));
        assert_eq!(describe(&feed.changed(&world.state.view(), both.clone())), [route("10.0.0.3")]);
        let resumed = describe(&feed.resume(&world.state.view(), both.clone()));
        assert_eq!(resumed, ["set nodes/n1".to_owned(), route("10.0.0.3")]);
        world.write(NODES, "", "n1", None);
        world.write(NODES, "", "n2", None);
        assert_eq!(
            describe(&feed.changed(&world.state.view(), both.clone())),
            ["gone routes/n2", "gone nodes/n1"]
        );
        assert_eq!(
            describe(&feed.resume(&world.state.view(), both)),
            ["gone nodes/n1", "gone routes/n2"]
        );
    }

    #[test]
    fn a_node_receives_only_its_pods_and_their_references() {
        let mut world = World::new();
        world.map("used", "1");
        world.map("unused", "1");
        world.pod("mine", "n1", "used");
        world.pod("theirs", "n2", "unused");
        world.write("services", "ns", "s", Some(json!({"apiVersion": "v1", "kind": "Service"})));
        let mut feed = Feed::new("n1", &Arc::default());
        let updates = feed.full(&world.state.view());
        assert_eq!(
            describe(&updates),
            ["set configmaps/ns/used", "set services/ns/s", "set pods/ns/mine"]
        );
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
        let mut feed = Feed::new("n1", &Arc::default());
        assert_eq!(
            describe(&feed.full(&world.state.view())),
            ["set configmaps/kube-system/kube-dns"]
        );
        world.write("configmaps", "kube-system", "kube-dns", None);
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&settings))),
            ["gone configmaps/kube-system/kube-dns"]
        );
        assert_eq!(
            describe(&feed.resume(&world.state.view(), one(&settings))),
            ["gone configmaps/kube-system/kube-dns"]
        );
    }

    #[test]
    fn a_reference_precedes_its_first_pod_and_is_removed_after_its_last() {
        let mut world = World::new();
        let mut feed = Feed::new("n1", &Arc::default());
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
        let mut feed = Feed::new("n1", &Arc::default());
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
        let mut feed = Feed::new("n1", &Arc::default());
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
        let mut feed = Feed::new("n1", &Arc::default());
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
        let resumed = describe(&feed.resume(&world.state.view(), one(&pod)));
        assert_eq!(
            resumed,
            [
                "set persistentvolumeclaims/ns/c",
                "set persistentvolumes/pv",
                "set secrets/driver/node",
                "set pods/ns/p"
            ]
        );
        // The node must not see a volume that is bound to another claim.
        let volume = world.write(VOLUMES, "", "pv", bound_to("other"));
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&volume))),
            ["gone persistentvolumes/pv", "gone secrets/driver/node"]
        );
        assert_eq!(
            describe(&feed.resume(&world.state.view(), one(&volume))),
            ["gone persistentvolumes/pv"]
        );
    }

    #[test]
    fn resuming_sends_only_changes() {
        let mut world = World::new();
        world.map("m", "1");
        world.pod("kept", "n1", "m");
        let deleted = world.pod("gone", "n1", "m");
        world.map("fresh", "1");
        world.write("pods", "ns", "gone", None);
        let new = world.pod("new", "n1", "fresh");
        let mut feed = Feed::new("n1", &Arc::default());
        let updates = feed.resume(&world.state.view(), BTreeSet::from([deleted, new]));
        assert_eq!(
            describe(&updates),
            ["gone pods/ns/gone", "set configmaps/ns/fresh", "set pods/ns/new"]
        );
        // Later changes are sent as usual.
        let map = world.map("m", "2");
        assert_eq!(
            describe(&feed.changed(&world.state.view(), one(&map))),
            ["set configmaps/ns/m"]
        );
    }

    #[test]
    fn a_pod_that_moves_to_another_node_is_removed() {
        let mut world = World::new();
        let mut feed = Feed::new("n1", &Arc::default());
        let pod = world.pod("a", "n1", "m");
        feed.full(&world.state.view());
        world.pod("a", "n2", "m");
        assert_eq!(describe(&feed.changed(&world.state.view(), one(&pod))), ["gone pods/ns/a"]);
    }
}
