//! The node's copy of the objects and routes that the leader has sent to it, like the store of an
//! informer. Pure.
use crate::network::SERVICE_NAME_LABEL;
use crate::network::address::Cidr;
use crate::network::routes::Route;
use crate::pod::env::Sources;
use api::network_policy::{PEER_NAMESPACES, PEER_PODS};
use api::parts::{Choice, Part};
use api::typed::AnyObject;
use api::typed::core_v1::{ConfigMap, Node, Secret, Service};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::networking_v1::NetworkPolicy;
use api::typed::node_v1::RuntimeClass;
use link::message::{Feature, Features};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The resource name under which the leader sends the routes to other nodes.
pub(crate) const ROUTES: &str = "routes";
/// The resources from which the node computes the rules of NetworkPolicies.
pub(crate) const POLICY_RESOURCES: [&str; 3] =
    [NetworkPolicy::RESOURCE, PEER_PODS, PEER_NAMESPACES];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectKey {
    pub(crate) resource: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl ObjectKey {
    #[must_use]
    pub(crate) fn new(resource: &str, namespace: &str, name: &str) -> Self {
        Self { resource: resource.into(), namespace: namespace.into(), name: name.into() }
    }

    /// The key of the ConfigMap `kube-system/parts`.
    #[must_use]
    pub(crate) fn parts() -> Self {
        let key = api::parts::key();
        Self::new(&key.resource, &key.namespace, &key.name)
    }
}

#[derive(Debug, Default)]
pub(crate) struct ObjectCache {
    objects: BTreeMap<ObjectKey, Arc<Value>>,
    /// By node name. There is one for each node of the cluster, so they are stored parsed.
    routes: BTreeMap<String, (Cidr, Ipv4Addr)>,
    /// The JSON of all objects and routes, so that saving them needs no serialization.
    texts: BTreeMap<ObjectKey, Arc<str>>,
    /// During a full resync: the keys that the leader has not sent again yet.
    unconfirmed: BTreeSet<ObjectKey>,
    /// The cache has all changes up to this revision.
    pub(crate) revision: u64,
}

/// `{"metadata": {"name": "n1"}, "range": "10.244.1.0/24", "address": "192.0.2.7"}`
#[derive(Deserialize)]
struct RouteMessage {
    metadata: RouteMetadata,
    range: String,
    address: Ipv4Addr,
}

#[derive(Deserialize)]
struct RouteMetadata {
    name: String,
}

impl ObjectCache {
    /// With `full`, the leader sends all objects again. Otherwise it sends only changes, and all
    /// that policies need. Under a leader that knows no policies, the node keeps those that it has.
    pub(crate) fn begin_session(&mut self, full: bool, features: &Features) {
        let is_sent_again = |key: &&ObjectKey| match POLICY_RESOURCES.contains(&&*key.resource) {
            true => features.contains(Feature::NetworkPolicies),
            false => full,
        };
        self.unconfirmed = self.texts.keys().filter(is_sent_again).cloned().collect();
    }

    /// Adds or replaces an object or a route.
    ///
    /// # Errors
    /// If `json` cannot be parsed.
    pub(crate) fn insert(&mut self, resource: String, json: &str) -> Result<ObjectKey, String> {
        let invalid = |error: serde_json::Error| format!("{resource}: {error}");
        let key = if resource == ROUTES {
            let route: RouteMessage = serde_json::from_str(json).map_err(invalid)?;
            self.routes.insert(
                route.metadata.name.clone(),
                (Cidr::parse(&route.range).map_err(|error| error.to_string())?, route.address),
            );
            ObjectKey { resource, namespace: String::new(), name: route.metadata.name }
        } else {
            let object: Value = serde_json::from_str(json).map_err(invalid)?;
            let metadata = AnyObject::new(&object).metadata();
            let key = ObjectKey::new(&resource, metadata.namespace(), metadata.name());
            self.objects.insert(key.clone(), Arc::new(object));
            key
        };
        self.unconfirmed.remove(&key);
        self.texts.insert(key.clone(), json.into());
        Ok(key)
    }

    /// Adds the saved objects that no leader has sent, and returns their keys. The next
    /// [`Self::advance`] removes them unless a leader has sent them by then.
    pub(crate) fn restore(&mut self, saved: Vec<(String, Arc<str>)>) -> Vec<ObjectKey> {
        let mut old = Self::default();
        let keys =
            saved.into_iter().filter_map(|(resource, json)| old.insert(resource, &json).ok());
        let keys: Vec<ObjectKey> = keys.filter(|key| !self.texts.contains_key(key)).collect();
        old.objects.append(&mut self.objects);
        old.routes.append(&mut self.routes);
        old.texts.append(&mut self.texts);
        self.objects = old.objects;
        self.routes = old.routes;
        self.texts = old.texts;
        self.unconfirmed.extend(keys.iter().cloned());
        keys
    }

    /// All objects and routes as the leader sent them.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&ObjectKey, &Arc<str>)> {
        self.texts.iter()
    }

    /// Returns whether the key was in the cache.
    pub(crate) fn remove(&mut self, key: &ObjectKey) -> bool {
        self.texts.remove(key);
        match key.resource.as_str() {
            ROUTES => self.routes.remove(&key.name).is_some(),
            _ => self.objects.remove(key).is_some(),
        }
    }

    /// Records that all changes up to `revision` have arrived. Removes and returns the keys that a
    /// full resync did not include.
    pub(crate) fn advance(&mut self, revision: u64) -> Vec<ObjectKey> {
        self.revision = revision;
        std::mem::take(&mut self.unconfirmed).into_iter().filter(|key| self.remove(key)).collect()
    }

    #[must_use]
    pub(crate) fn get(&self, key: &ObjectKey) -> Option<&Value> {
        self.objects.get(key).map(Arc::as_ref)
    }

    #[must_use]
    pub(crate) fn node(&self, name: &str) -> Option<Node<'_>> {
        self.get(&ObjectKey::new(Node::RESOURCE, "", name)).map(Node::new)
    }

    /// The implementation that the ConfigMap `kube-system/parts` selects.
    #[must_use]
    pub(crate) fn choice(&self, part: Part) -> Choice {
        self.get(&ObjectKey::parts())
            .map_or(Choice::Builtin, |config_map| part.choice_in(config_map))
    }

    pub(crate) fn list<'a>(&'a self, resource: &'a str) -> impl Iterator<Item = &'a Value> {
        let objects = self.objects.range(ObjectKey::new(resource, "", "")..);
        objects.take_while(move |(key, _)| key.resource == resource).map(|(_, object)| &**object)
    }

    /// Like [`Self::get`], for use in another task.
    pub(crate) fn get_shared(&self, key: &ObjectKey) -> Option<Arc<Value>> {
        self.objects.get(key).cloned()
    }

    /// The objects of one namespace or of all, for use in another task.
    pub(crate) fn list_shared(
        &self,
        resource: &str,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = Arc<Value>> {
        let start = ObjectKey::new(resource, namespace.unwrap_or_default(), "");
        let objects = self.objects.range(start..).take_while(move |(key, _)| {
            key.resource == resource && namespace.is_none_or(|namespace| key.namespace == namespace)
        });
        objects.map(|(_, object)| object.clone())
    }

    /// The routes to all other nodes, ordered by name.
    pub(crate) fn routes(&self) -> impl ExactSizeIterator<Item = Route> {
        self.routes.iter().map(|(node, &(range, address))| Route {
            node: node.clone(),
            range,
            address,
        })
    }

    fn api_slices(&self) -> Vec<Arc<Value>> {
        let key = |name| ObjectKey::new(EndpointSlice::RESOURCE, "default", name);
        // This range holds `kubernetes` and the names that start with `kubernetes-`.
        let slices =
            self.objects.range(key("kubernetes")..key("kubernetes.")).map(|(_, slice)| slice);
        slices
            .filter(|slice| {
                EndpointSlice::new(slice).metadata().labels().get(SERVICE_NAME_LABEL)
                    == Some("kubernetes")
            })
            .cloned()
            .collect()
    }

    /// The objects that a pod of `namespace` can refer to. The caller adds the facts about the
    /// node.
    #[must_use]
    pub(crate) fn sources(&self, namespace: &str) -> Sources {
        let of = |resource: &str| -> BTreeMap<String, Arc<Value>> {
            let objects = self.objects.range(ObjectKey::new(resource, namespace, "")..);
            let objects = objects
                .take_while(|(key, _)| key.resource == resource && key.namespace == namespace);
            objects.map(|(key, object)| (key.name.clone(), object.clone())).collect()
        };
        let mut services: Vec<Arc<Value>> = of(Service::RESOURCE).into_values().collect();
        if namespace != "default" {
            services.extend(
                self.objects
                    .get(&ObjectKey::new(Service::RESOURCE, "default", "kubernetes"))
                    .cloned(),
            );
        }
        let classes = self.list(RuntimeClass::RESOURCE).map(RuntimeClass::new);
        Sources {
            runtime_handlers: classes
                .map(|class| (class.metadata().name().into(), class.handler().into()))
                .collect(),
            config_maps: of(ConfigMap::RESOURCE),
            secrets: of(Secret::RESOURCE),
            services,
            api_slices: self.api_slices(),
            ..Sources::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn saved_objects_never_replace_or_outlive_those_of_a_leader() {
        let pod =
            |name: &str, from: &str| json!({"metadata": {"name": name}, "from": from}).to_string();
        let mut cache = ObjectCache::default();
        cache.begin_session(true, &Features::supported());
        let sent = cache.insert("pods".into(), &pod("a", "leader")).expect("the object is valid");
        let restored =
            cache.restore(["a", "b"].map(|name| ("pods".into(), pod(name, "file").into())).into());
        assert_eq!(restored, [ObjectKey::new("pods", "", "b")]);
        assert_eq!(cache.advance(1), restored);
        assert_eq!(cache.get(&sent).expect("it stays")["from"], "leader");
        assert_eq!(cache.texts().collect::<Vec<_>>(), [(&sent, &pod("a", "leader").into())]);
    }

    #[test]
    fn only_a_leader_that_knows_policies_can_remove_them() {
        let mut cache = ObjectCache::default();
        let key = cache.insert(NetworkPolicy::RESOURCE.into(), "{}").expect("the object is valid");
        cache.begin_session(true, &Features::default());
        assert_eq!(cache.advance(1), []);
        cache.begin_session(false, &Features::supported());
        assert_eq!(cache.advance(2), [key]);
    }

    #[test]
    fn a_full_resync_removes_the_objects_that_it_omits() {
        let insert = |cache: &mut ObjectCache, resource: &str, name: &str| {
            let metadata = json!({"namespace": "d", "name": name});
            let object =
                json!({"metadata": metadata, "range": "10.244.1.0/24", "address": "192.0.2.7"});
            cache.insert(resource.into(), &object.to_string()).expect("the object is valid")
        };
        let mut cache = ObjectCache::default();
        cache.begin_session(true, &Features::supported());
        let old = [("configmaps", "m"), ("pods", "a"), (ROUTES, "n2")]
            .map(|(of, name)| insert(&mut cache, of, name));
        assert_eq!(old[1..], [ObjectKey::new("pods", "d", "a"), ObjectKey::new(ROUTES, "", "n2")]);
        insert(&mut cache, ROUTES, "n3");
        assert!(cache.advance(5).is_empty());
        assert_eq!(cache.sources("d").config_maps.keys().collect::<Vec<_>>(), ["m"]);
        assert!(cache.sources("e").config_maps.is_empty());
        cache.begin_session(false, &Features::supported());
        assert!(cache.advance(6).is_empty(), "only changes were sent");
        cache.begin_session(true, &Features::supported());
        let new = insert(&mut cache, "pods", "b");
        insert(&mut cache, ROUTES, "n3");
        assert_eq!(cache.advance(9), old);
        assert_eq!((cache.revision, cache.list("pods").count(), cache.routes().len()), (9, 1, 1));
        assert!(cache.remove(&new) && !cache.remove(&new));
    }
}
