//! Everything that the scheduler keeps between decisions. It follows the views by their
//! differences.
//!
//! The cache must always equal one that is built from its view alone, which `Cache::verify` checks.
//! Otherwise a new leader or a replay would make other decisions. So a decision undoes its
//! assumptions, and a bind enters the cache only through a later view.
pub(crate) mod bind_rules;
pub(crate) mod events;
pub(crate) mod queue;

use crate::batch::Batch;
use crate::cluster::node::{NodeInfo, Presence, filters_equally, images};
use crate::cluster::{Cluster, edit_entry};
use crate::id::Id;
use crate::pod::template::Templates;
use crate::pod::{PodInfo, pod_id};
use crate::profile::configuration::{CONFIG_MAP, Configuration};
use api::selector::LabelSelector;
use api::typed::core_v1::{Namespace, Node, Pod, Service};
use bind_rules::BindRules;
use model::command::{Change, Condition};
use model::decision::Decision;
use model::object::key::Key;
use model::object::{Body, Object};
use model::revision::Revision;
use queue::Queue;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::{ResourceSubset, View};

/// The decoded and indexed objects of the last view. It changes only the cost of a decision, never
/// the result.
#[derive(Clone, Debug, Default)]
pub struct Cache {
    /// The objects of the last view, with which the next view is compared.
    seen: ResourceSubset,
    templates: Templates,
    /// The bodies of the pods that the last decision gave a node, by the revision that they
    /// replace.
    expected: BTreeMap<Revision, Body>,
    pub(crate) pods: BTreeMap<Id, Arc<PodInfo>>,
    pub(crate) configuration: Configuration,
    pub(crate) bind_rules: BindRules,
    pub(crate) cluster: Cluster,
    pub(crate) queue: Queue,
    pub(crate) batch: Batch,
}

impl Cache {
    /// Reads a whole view, in O(nodes + pods).
    #[must_use]
    pub fn of(view: &View) -> Self {
        let mut cache = Self::default();
        cache.follow(view);
        cache
    }

    /// Returns how often all decisions so far have looked at a node to filter or score it, apart
    /// from preemption.
    #[must_use]
    pub fn node_visits(&self) -> usize {
        self.batch.indexes.visits
    }

    /// Compares the cache with a rebuild from `view`, which must be the view of its last decision.
    ///
    /// # Errors
    /// The name of the first part that differs.
    pub fn verify(&self, view: &View) -> Result<(), &'static str> {
        let rebuilt = Self::of(view);
        let parts = [
            (Pod::RESOURCE, self.pods == rebuilt.pods),
            ("configuration", self.configuration == rebuilt.configuration),
            ("cluster", self.cluster == rebuilt.cluster),
            ("queue", self.queue == rebuilt.queue),
            ("counters and indexes", self.batch.equals_rebuild(&self.cluster)),
        ];
        parts.into_iter().find(|(_, equal)| !equal).map_or(Ok(()), |(name, _)| Err(name))
    }

    /// Moves the cache from any earlier content to `view`, in O(changed objects).
    pub fn follow(&mut self, view: &View) {
        self.cluster.trim_journal();
        self.batch.drop_outdated(&self.cluster);
        let (resource, namespace, name) = CONFIG_MAP;
        let source = view.get(resource, namespace, name);
        if source != self.configuration.source.as_ref() {
            self.configuration = Configuration::read(source);
            self.batch.profiles_changed();
        }
        self.bind_rules.follow(view);
        let current =
            view.part(&[Namespace::RESOURCE, Service::RESOURCE, Node::RESOURCE, Pod::RESOURCE]);
        for (old, new) in std::mem::take(&mut self.seen).diff(&current) {
            let Some(key) = new.or(old).map(|object| &object.key) else { continue };
            match &*key.resource {
                Pod::RESOURCE => self.set_pod(key, new),
                // No plug-in can see this change, so the node's indexes stay valid.
                Node::RESOURCE
                    if old.zip(new).is_some_and(|(old, new)| {
                        filters_equally(old, new) && images(old) == images(new)
                    }) => {}
                Node::RESOURCE => {
                    self.cluster.set_node(Id::of_text(&*key.name), new.map(NodeInfo::read))
                }
                Service::RESOURCE => self.set_service(key, new),
                _ => self.set_namespace(key, new),
            }
        }
        self.seen = current;
        self.expected.clear();
    }

    /// Remembers the decision's binds, so that the next decision need not read these pods again.
    pub(crate) fn expect_binds(&mut self, decision: &Decision) {
        let writes = decision.commands.iter().flat_map(|command| &command.writes);
        self.expected.extend(writes.filter_map(|write| match (write.condition, &write.change) {
            (Condition::Revision(revision), Change::Put(body))
                if body.facet.field("spec.nodeName").is_some() =>
            {
                Some((revision, body.clone()))
            }
            _ => None,
        }));
    }

    /// Replaces the pod `key` in the queue or on its node. `object` is `None` if it was deleted.
    fn set_pod(&mut self, key: &Key, object: Option<&Arc<Object>>) {
        let id = pod_id(key);
        let new = object.and_then(|object| self.read_pod(id, object)).map(Arc::new);
        let old = match &new {
            Some(pod) => self.pods.insert(id, pod.clone()),
            None => self.pods.remove(&id),
        };
        for (pod, sign) in [(old, -1), (new, 1)] {
            let Some(pod) = pod else { continue };
            match pod.node {
                Some(node) => self.cluster.change_pod(node, &pod, Presence::Bound, sign),
                None => self.queue.change(&pod, sign),
            }
            if let Some(node) = pod.pending.nominated {
                self.cluster.change_pod(node, &pod, Presence::Nominated, sign);
            }
        }
    }

    /// Reads a new revision of a pod, as `PodInfo::read` does. If that is exactly the bind of the
    /// last decision, the known pod is reused, and the JSON is not parsed again.
    fn read_pod(&mut self, id: Id, object: &Arc<Object>) -> Option<PodInfo> {
        if let Some(old) = self.pods.get(&id)
            && old.node.is_none()
            && let Some(expected) = self.expected.get(&old.object.revision)
            && object.has_text(&expected.text)
            && let Some(bound) = old.after_bind(object)
        {
            return Some(bound);
        }
        PodInfo::read(object, &mut self.templates)
    }

    fn set_service(&mut self, key: &Key, object: Option<&Arc<Object>>) {
        edit_entry(&mut self.cluster.summary.services, key.namespace.clone(), |services| {
            match object {
                Some(object) => services.insert(
                    key.name.clone(),
                    LabelSelector::of_map(&Service::FIELD.spec().selector().decode(object)),
                ),
                None => services.remove(&key.name),
            }
        });
    }

    fn set_namespace(&mut self, key: &Key, object: Option<&Arc<Object>>) {
        match object {
            Some(object) => {
                self.cluster.summary.namespaces.insert(key.name.clone(), object.clone())
            }
            None => self.cluster.summary.namespaces.remove(&key.name),
        };
        self.batch.namespaces_changed();
    }
}
