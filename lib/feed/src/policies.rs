//! Computes what a node needs to enforce NetworkPolicies: the policies of its pods' namespaces, and
//! the namespaces and the pods of other nodes that their rules select.
//!
//! Of those pods and namespaces, a node gets only the names, labels, addresses and named ports.
use super::updates::{Feed, NodeUpdate};
use api::kinds::core::pod::summary::pod_ips;
use api::network_policy::{self, Namespaces, PEER_NAMESPACES, PEER_PODS, PeerSelector};
use api::parts::{self, Choice, Part};
use api::typed::PodPhase;
use api::typed::core_v1::{Namespace, Pod, PodStatus};
use api::typed::networking_v1::NetworkPolicy;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::{ResourceSubset, View};

const POLICIES: &str = NetworkPolicy::RESOURCE;

/// Tracks what one node has received. It starts empty in each session: the node drops the policies
/// and peers that a new session does not send again.
#[derive(Debug, Default)]
pub struct PolicyFeed {
    node: String,
    /// The inputs of the last step. `peers` is `None` without selectors.
    policies: ResourceSubset,
    peers: Option<ResourceSubset>,
    parts: Option<Revision>,
    /// By the namespace of the policies.
    selectors: BTreeMap<Arc<str>, BTreeSet<PeerSelector>>,
    /// The policies, pods and namespaces that the node has, each in the version that was sent.
    sent: BTreeMap<&'static str, BTreeMap<Key, Arc<Object>>>,
    /// The updates of the current step.
    sets: Vec<NodeUpdate>,
    deletes: Vec<NodeUpdate>,
}

impl PolicyFeed {
    pub fn new(node: &str) -> Self {
        Self { node: node.to_owned(), ..Self::default() }
    }

    /// The resources whose changes need a call of [`Self::extend`].
    pub fn resources(&self) -> &'static [&'static str] {
        if self.selectors.is_empty() {
            &[POLICIES]
        } else {
            &[POLICIES, Pod::RESOURCE, Namespace::RESOURCE]
        }
    }

    /// Adds to the `updates` that `feed` has computed from `view`. A pod's policies arrive before
    /// the pod, and are removed after it.
    pub fn extend(&mut self, view: &View, feed: &Feed, updates: &mut Vec<NodeUpdate>) {
        if view.count(POLICIES, None) == 0 && self.sent.values().all(BTreeMap::is_empty) {
            return;
        }

        let parts = view.get_key(&parts::key());
        let revision = parts.map(|parts| parts.revision);
        let mut candidates = BTreeSet::new();
        if !self.policies.is_current(view)
            || self.parts != revision
            || updates.iter().any(|update| update.resource() == Pod::RESOURCE)
        {
            self.policies = view.part(&[POLICIES]);
            self.parts = revision;
            let enabled = Part::NetworkPolicy.choice(parts) == Choice::Builtin;
            let namespaces = if enabled { feed.pod_namespaces() } else { BTreeSet::new() };
            let changed = self.sync_policies(view, &namespaces);
            candidates = self.read_selectors(view, &namespaces, changed);
        }
        candidates.extend(self.changed_peers(view));
        self.sync_peers(view, candidates);

        // The peers come before the policies that need them.
        updates.splice(..0, self.sets.drain(..).rev());
        updates.append(&mut self.deletes);
    }

    /// Sends the policies of `namespaces`, and returns the namespaces in which one has changed.
    fn sync_policies(
        &mut self,
        view: &View,
        namespaces: &BTreeSet<Arc<str>>,
    ) -> BTreeSet<Arc<str>> {
        let listed = namespaces.iter().flat_map(|namespace| view.list(POLICIES, Some(namespace)));
        let mut keys: BTreeSet<Key> = listed.map(|policy| policy.key.clone()).collect();
        keys.extend(self.sent_keys(POLICIES));

        let mut changed = BTreeSet::new();
        for key in keys {
            let policy = view.get_key(&key).filter(|_| namespaces.contains(&key.namespace));
            if self.sync(POLICIES, &key, policy) {
                changed.insert(key.namespace);
            }
        }
        changed
    }

    /// Reads the selectors of the `changed` namespaces, and returns the peers that this may affect.
    fn read_selectors(
        &mut self,
        view: &View,
        namespaces: &BTreeSet<Arc<str>>,
        changed: BTreeSet<Arc<str>>,
    ) -> BTreeSet<Key> {
        let mut candidates = BTreeSet::new();
        for namespace in changed {
            let mut now = BTreeSet::new();
            if namespaces.contains(&namespace) {
                let objects = view.list(POLICIES, Some(&namespace));
                let policies = network_policy::read(objects.map(|policy| policy.value()));
                for policy in policies.take_while(|policy| !policy.over_limit) {
                    now.extend(policy.peer_selectors());
                }
            }

            let before = self.selectors.remove(&namespace).unwrap_or_default();
            for selector in now.difference(&before) {
                add_selected(view, selector, &mut candidates);
            }
            if !before.is_subset(&now) {
                candidates.extend(self.sent_keys(PEER_PODS).chain(self.sent_keys(PEER_NAMESPACES)));
            }
            if !now.is_empty() {
                self.selectors.insert(namespace, now);
            }
        }
        candidates
    }

    /// The pods and namespaces that have changed since the last step, and the pods of each
    /// namespace whose labels have.
    fn changed_peers(&mut self, view: &View) -> Vec<Key> {
        let before = self.peers.take();
        if self.selectors.is_empty() {
            return Vec::new();
        }
        let now = self.peers.insert(view.part(&[Pod::RESOURCE, Namespace::RESOURCE]));
        // Without an earlier step, `read_selectors` has found all peers.
        let Some(before) = before else { return Vec::new() };

        let mut keys = Vec::new();
        for (old, new) in before.diff(now) {
            let Some(key) = new.or(old).map(|object| &object.key) else { continue };
            if old.zip(new).is_some_and(|(old, new)| is_same_peer(old, new)) {
                continue;
            }
            keys.push(key.clone());
            if &*key.resource == Namespace::RESOURCE {
                keys.extend(view.list(Pod::RESOURCE, Some(&key.name)).map(|pod| pod.key.clone()));
            }
        }
        keys
    }

    fn sync_peers(&mut self, view: &View, candidates: BTreeSet<Key>) {
        for key in candidates {
            let object = view.get_key(&key);
            if &*key.resource == Namespace::RESOURCE {
                let needed = object.filter(|namespace| self.needs_namespace(namespace));
                self.sync(PEER_NAMESPACES, &key, needed);
            } else if object.is_some() || !injected(Bug::PolicyPeerKept) {
                let needed = object.filter(|pod| self.needs_pod(view, pod));
                let has_changed = self.sync(PEER_PODS, &key, needed);
                model::mark!(
                    "policy-peer-removed-with-address",
                    if has_changed && object.is_none()
                );
            }
        }
    }

    fn needs_namespace(&self, namespace: &Object) -> bool {
        self.selectors.values().flatten().any(|selector| match &selector.namespaces {
            Namespaces::Named(_) => false,
            Namespaces::Selected(selector) => selector.matches(&namespace.facet),
        })
    }

    /// The node knows the addresses of its own pods before the cluster does.
    fn needs_pod(&self, view: &View, pod: &Object) -> bool {
        let namespace = view.get(Namespace::RESOURCE, "", &pod.key.namespace);
        let selects = |selector: &PeerSelector| {
            let in_namespace = match &selector.namespaces {
                Namespaces::Named(name) => **name == *pod.key.namespace,
                Namespaces::Selected(selector) => {
                    namespace.is_some_and(|namespace| selector.matches(&namespace.facet))
                }
            };
            in_namespace && selector.pods.matches(&pod.facet)
        };
        pod.facet.field("spec.nodeName") != Some(&*self.node)
            && address(pod).is_some()
            && self.selectors.values().flatten().any(selects)
    }

    fn sent_keys(&self, resource: &str) -> impl Iterator<Item = Key> {
        self.sent.get(resource).into_iter().flat_map(|sent| sent.keys().cloned())
    }

    /// Sends or removes an object under the name `resource`. Returns whether that was needed.
    fn sync(&mut self, resource: &'static str, key: &Key, object: Option<&Arc<Object>>) -> bool {
        let sent = self.sent.entry(resource).or_default();
        let Some(object) = object else {
            let removed = sent.remove(key).is_some();
            if removed {
                self.deletes.push(NodeUpdate::Delete(Key::new(
                    resource,
                    &key.namespace,
                    &key.name,
                )));
            }
            return removed;
        };

        let before = sent.insert(key.clone(), object.clone());
        let update = match before {
            Some(before) if before.revision == object.revision => return false,
            _ if resource == POLICIES => NodeUpdate::Set(object.clone()),
            Some(before) if is_same_peer(&before, object) => return false,
            _ => NodeUpdate::Peer(resource, peer(object).to_string().into()),
        };
        self.sets.push(update);
        true
    }
}

/// Adds the namespaces and the pods that `selector` selects.
fn add_selected(view: &View, selector: &PeerSelector, keys: &mut BTreeSet<Key>) {
    let namespaces: Vec<Key> = match &selector.namespaces {
        Namespaces::Named(name) => vec![Key::new(Namespace::RESOURCE, "", name)],
        Namespaces::Selected(selector) => {
            let all = view.list(Namespace::RESOURCE, None);
            all.filter(|one| selector.matches(&one.facet)).map(|one| one.key.clone()).collect()
        }
    };
    for namespace in namespaces {
        let pods = view.list(Pod::RESOURCE, Some(&namespace.name));
        keys.extend(
            pods.filter(|pod| selector.pods.matches(&pod.facet)).map(|pod| pod.key.clone()),
        );
        keys.insert(namespace);
    }
}

/// The address that only this pod has. A pod that has ended keeps the address in its status.
fn address(pod: &Object) -> Option<&str> {
    let field = |path| pod.facet.field(path).unwrap_or_default();
    let is_own = field("spec.hostNetwork") != "true"
        && !PodPhase::parse(field("status.phase")).is_terminal();
    Some(field("status.podIP")).filter(|address| is_own && !address.is_empty())
}

/// The ports of a pod cannot change.
fn is_same_peer(old: &Object, new: &Object) -> bool {
    old.uid == new.uid
        && old.facet.labels == new.facet.labels
        && address(old) == address(new)
        && pod_ips(old).skip(1).eq(pod_ips(new).skip(1))
}

/// The fields of a pod or a namespace that policies read.
fn peer(object: &Object) -> Value {
    let Key { namespace, name, .. } = &object.key;
    let labels = object.facet.labels.iter().map(|(key, value)| (&**key, &**value));
    let labels: BTreeMap<&str, &str> = labels.collect();
    let metadata = json!({"namespace": &**namespace, "name": &**name, "labels": labels});
    let Some(address) = address(object) else { return json!({"metadata": metadata}) };

    let pod = object.value();
    let ports: Vec<&Value> =
        network_policy::named_ports(Pod::new(&pod)).map(|port| port.json()).collect();
    let mut status = json!({"podIP": address});
    if let Some(secondary) = pod_ips(object).nth(1) {
        PodStatus::FIELD.pod_ips().set(&mut status, json!([{"ip": address}, {"ip": secondary}]));
    }
    json!({
        "metadata": metadata,
        "spec": {"containers": [{"ports": ports}]},
        "status": status,
    })
}
