//! `View` holds all objects at one revision. It is immutable, cloned in O(1) and read without
//! locks.
//!
//! All its maps are persistent: a change copies only the path to the changed item, and shares the
//! rest with earlier views. So an old view costs only the memory of what has changed since, and a
//! comparison of two views skips all that they share.
//!
//! The indexes of owners, fields and labels hold only keys. Labels are indexed by a hash, which two
//! labels may share, so the objects found there must be checked again.
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use model::cluster::{self, Cluster};
use model::object::key::Key;
use model::object::reader::EVENT_DIGEST_BYTES;
use model::object::{Object, Uid, raw};
use model::recording::{self, Recording};
use model::revision::{Millis, Revision};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::{Arc, LazyLock};

/// Incremental hash of a whole state: the sum, modulo 2^128, of each live object's hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateHash(pub u128);

impl StateHash {
    /// The hash of a state with `object` put into it.
    #[must_use]
    pub(crate) fn with(self, object: &Object) -> Self {
        Self(self.0.wrapping_add(object.hash))
    }

    /// The hash of a state with `object` taken out of it.
    #[must_use]
    pub(crate) fn without(self, object: &Object) -> Self {
        Self(self.0.wrapping_sub(object.hash))
    }
}

impl std::fmt::Display for StateHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// All objects at one revision.
///
/// # Examples
/// ```
/// use model::command::{Change, Condition, Write};
/// use model::object::{Body, facet::Facet, key::Key};
/// use model::revision::{Millis, Revision};
/// use store::testing::ViewBuilder;
///
/// let json = serde_json::json!({
///     "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"},
/// });
/// let create = Write {
///     key: Key::new("configmaps", "default", "settings"),
///     condition: Condition::Absent,
///     change: Change::Put(Body::new(&json, Facet::default()).expect("the object is valid")),
/// };
/// let mut builder = ViewBuilder::default();
/// let before = builder.view();
/// builder.apply(Millis(1_000), vec![create]);
/// let after = builder.view();
///
/// assert_eq!(after.revision(), Revision(1));
/// assert!(after.get("configmaps", "default", "settings").is_some());
/// // The write has not changed the earlier view.
/// assert_eq!(before.count("configmaps", None), 0);
/// ```
#[derive(Clone, Debug, Default)]
pub struct View {
    pub(crate) revision: Revision,
    pub(crate) index: u64,
    pub(crate) time: Millis,
    pub(crate) hash: StateHash,
    pub(crate) kinds: OrdMap<Arc<str>, ResourceObjects>,
    /// The uid of each owner, paired with the key of each object that it owns.
    pub(crate) owned: OrdMap<(Uid, Key), ()>,
}

type Objects = OrdMap<Arc<str>, Arc<Object>>;

/// The objects of one resource, by namespace and name, and by the fields that are looked up.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceObjects {
    pub(crate) objects: Objects,
    /// One index for each of `INDEXED_FIELDS`. A key is the field's value, NUL, and the object's
    /// map key.
    pub(crate) fields: [OrdMap<Arc<str>, ()>; INDEXED_FIELDS.len()],
    /// For each label of each object, and for its `lookup_hash`: the `label_hash`, and the
    /// object's map key.
    pub(crate) labels: OrdMap<(u32, Arc<str>), ()>,
    /// The number of objects in each namespace that has any.
    pub(crate) counts: OrdMap<Arc<str>, usize>,
}

static EMPTY: LazyLock<Objects> = LazyLock::new(OrdMap::new);

/// Facet fields by which a view finds objects in O(matches).
pub const INDEXED_FIELDS: [&str; 2] = ["spec.nodeName", "spec.type"];

/// Returns the position of a label in the index. Different labels may share one.
pub(crate) fn label_hash(namespace: &str, key: &str, value: &str) -> u32 {
    let parts = [namespace, "\0", key, "=", value];
    parts.iter().fold(0, |hash, part| crc32c::crc32c_append(hash, part.as_bytes()))
}

/// Resources whose `spec.selector` is compared with each changed pod.
const SELECTING: [&str; 2] = ["services", "poddisruptionbudgets.policy"];

/// The position in the index of labels of the selectors that require this label. Those that require
/// none have that of the empty label.
fn required_label_hash(namespace: &str, key: &str, value: &str) -> u32 {
    !label_hash(namespace, key, value)
}

/// The resource whose objects are also found by the digest at the end of their names.
const EVENTS: &str = "events";

/// Returns the position that an object has in the index of labels apart from those of its labels.
pub(crate) fn lookup_hash(object: &Object) -> Option<u32> {
    let Key { resource, namespace, name } = &object.key;
    if &**resource != EVENTS {
        return selector_hash(object);
    }
    let digest = name.get(name.len().checked_sub(EVENT_DIGEST_BYTES)?..)?;
    Some(label_hash(namespace, "", digest))
}

/// Returns the position of the object's selector, by the first label that it requires.
fn selector_hash(object: &Object) -> Option<u32> {
    if !SELECTING.contains(&&*object.key.resource) {
        return None;
    }
    let selector = raw::get(&object.bytes, &["spec", "selector"])?;
    let nested = raw::get(selector, &["matchLabels"]).filter(|json| json.starts_with(b"{"));
    // Valid labels need no escapes.
    let first = raw::fields(nested.unwrap_or(selector)).find_map(|(key, quoted)| {
        let value = quoted.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
        str::from_utf8(key).ok().zip(str::from_utf8(value).ok())
    });
    let (key, value) = first.unwrap_or_default();
    Some(required_label_hash(&object.key.namespace, key, value))
}

impl ResourceObjects {
    /// The map keys at one position of the index of labels.
    fn labeled(&self, hash: u32) -> impl Iterator<Item = &Arc<str>> {
        let from = self.labels.range((hash, Arc::from(""))..);
        from.map_while(move |((found, at), ())| (*found == hash).then_some(at))
    }
}

/// Returns an object's key in the map of its resource. Names cannot contain NUL, so keys sort by
/// namespace and then by name.
pub(crate) fn map_key(namespace: &str, name: &str) -> String {
    [namespace, "\0", name].concat()
}

/// The longest usual map key: a DNS label, NUL, and a DNS subdomain. Looking up such a key
/// allocates nothing.
const MAP_KEY_BYTES: usize = 63 + 1 + 253;

impl View {
    /// Returns the revision of the newest change in the view.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the log index of the newest entry in the view.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns the log's time after the newest entry in the view.
    #[must_use]
    pub fn time(&self) -> Millis {
        self.time
    }

    /// Returns the hash of all objects, in O(1). Members have the same hash at the same log index.
    #[must_use]
    pub fn hash(&self) -> StateHash {
        self.hash
    }

    /// Returns the cluster's format, generation and floor.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::of(self.cluster_object(cluster::SELF))
    }

    /// Looks up an object of the reserved resource that holds the state of the whole cluster.
    #[must_use]
    pub fn cluster_object(&self, name: &str) -> Option<&Object> {
        self.get(cluster::RESOURCE, "", name).map(AsRef::as_ref)
    }

    /// Describes the log if `rutter record` writes it. A fork of such a log is no recording.
    #[must_use]
    pub fn recording(&self) -> Option<Recording> {
        if self.cluster_object(cluster::FORK).is_some() {
            return None;
        }
        Recording::of(self.cluster_object(recording::NAME))
    }

    /// Whether the view comes from a recording without this resource, so that an absent object may
    /// exist.
    #[must_use]
    pub fn is_unrecorded(&self, resource: &str) -> bool {
        Recording::lacks(self.cluster_object(recording::NAME), resource)
    }

    /// Looks up one object in O(log n). `namespace` is empty for a cluster-scoped resource.
    #[must_use]
    pub fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<&Arc<Object>> {
        let objects = &self.kinds.get(resource)?.objects;
        let mut buffer = [0; MAP_KEY_BYTES];
        let Some(at) = buffer.get_mut(..namespace.len() + 1 + name.len()) else {
            return objects.get(map_key(namespace, name).as_str());
        };
        at[..namespace.len()].copy_from_slice(namespace.as_bytes());
        at[namespace.len() + 1..].copy_from_slice(name.as_bytes());
        objects.get(std::str::from_utf8(at).ok()?)
    }

    /// Like [`get`](Self::get), with the three parts in a key.
    #[must_use]
    pub fn get_key(&self, key: &Key) -> Option<&Arc<Object>> {
        self.get(&key.resource, &key.namespace, &key.name)
    }

    /// The objects of `resource`, in all namespaces or one, ordered by namespace and name.
    pub fn list<'a>(
        &'a self,
        resource: &str,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        self.list_after(resource, namespace, None)
    }

    /// Like `list`, but starts after (namespace, name). Pagination uses it.
    pub fn list_after<'a>(
        &'a self,
        resource: &str,
        namespace: Option<&str>,
        after: Option<(&str, &str)>,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        // Controllers list empty collections for most events, so that case allocates nothing.
        let kind = self.kinds.get(resource);
        let kind = kind
            .filter(|kind| namespace.is_none_or(|namespace| kind.counts.contains_key(namespace)));
        let range = kind.map(|kind| {
            let start = match (after, namespace) {
                (Some((namespace, name)), _) => {
                    Bound::Excluded(Arc::from(map_key(namespace, name)))
                }
                (None, Some(namespace)) => Bound::Included(Arc::from(map_key(namespace, ""))),
                (None, None) => Bound::Unbounded,
            };
            // In a map key, NUL follows the namespace. So the byte 1 sorts after all its names.
            let end = match namespace {
                Some(namespace) => Bound::Excluded(Arc::from(format!("{namespace}\u{1}"))),
                None => Bound::Unbounded,
            };
            kind.objects.range::<_, Arc<str>>((start, end))
        });
        range.into_iter().flatten().map(|(_, object)| object)
    }

    /// Counts the objects that `list` would return, without iterating over them.
    #[must_use]
    pub fn count(&self, resource: &str, namespace: Option<&str>) -> usize {
        let Some(kind) = self.kinds.get(resource) else { return 0 };
        match namespace {
            None => kind.objects.len(),
            Some(namespace) => kind.counts.get(namespace).copied().unwrap_or(0),
        }
    }

    /// The objects of `resource` whose facet field `path` (one of `INDEXED_FIELDS`) has `value`.
    pub fn list_by_field<'a>(
        &'a self,
        resource: &str,
        path: &'static str,
        value: &str,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        let index = INDEXED_FIELDS.iter().position(|indexed| *indexed == path);
        let matches = self.kinds.get(resource).zip(index).map(|(kind, index)| {
            let prefix: Arc<str> = map_key(value, "").into();
            let entries = kind.fields[index].range(prefix.clone()..);
            entries
                .map_while(move |(entry, ())| entry.strip_prefix(&*prefix))
                .filter_map(|at| kind.objects.get(at))
        });
        matches.into_iter().flatten()
    }

    /// The objects of `resource` in a namespace that have all `labels`, ordered by name. The cost
    /// follows the number of objects with the rarest of these labels.
    #[must_use]
    pub fn list_by_labels(
        &self,
        resource: &str,
        namespace: &str,
        labels: &[(&str, &str)],
    ) -> Vec<&Arc<Object>> {
        let Some(kind) = self.kinds.get(resource) else { return Vec::new() };
        let mut rarest: Option<Vec<&Arc<str>>> = None;
        for (key, value) in labels {
            let fewest = rarest.as_ref().map_or(usize::MAX, Vec::len);
            let found: Vec<_> =
                kind.labeled(label_hash(namespace, key, value)).take(fewest).collect();
            if found.len() < fewest {
                rarest = Some(found);
            }
        }

        let Some(rarest) = rarest else { return self.list(resource, Some(namespace)).collect() };
        let matches = |object: &&Arc<Object>| {
            &*object.key.namespace == namespace
                && labels.iter().all(|(key, value)| object.facet.label(key) == Some(value))
        };
        rarest.into_iter().filter_map(|at| kind.objects.get(at)).filter(matches).collect()
    }

    /// The Services or PodDisruptionBudgets that may select `pod`, ordered by name. The caller must
    /// still compare their selectors. The cost follows the pod's labels and the result.
    #[must_use]
    pub fn list_selecting(&self, resource: &str, pod: &Object) -> Vec<&Arc<Object>> {
        let namespace = &pod.key.namespace;
        let kind = self.kinds.get(resource).filter(|kind| kind.counts.contains_key(namespace));
        let Some(kind) = kind else { return Vec::new() };

        let labels = pod.facet.labels.iter().map(|(key, value)| (&**key, &**value));
        let hashes = labels.chain([("", "")]);
        let hashes = hashes.map(|(key, value)| required_label_hash(namespace, key, value));
        let found: BTreeSet<_> = hashes.flat_map(|hash| kind.labeled(hash)).collect();
        let objects = found.into_iter().filter_map(|at| kind.objects.get(at));
        objects.filter(|object| object.key.namespace == *namespace).collect()
    }

    /// Everything that names `owner` in its ownerReferences, of any kind.
    pub fn list_by_owner(&self, owner: Uid) -> impl Iterator<Item = &Arc<Object>> {
        let start = (owner, Key::new("", "", ""));
        let owned = self.owned.range(start..).take_while(move |((uid, _), ())| *uid == owner);
        owned.filter_map(|((_, key), ())| self.get_key(key))
    }

    /// The resources that have objects, in order.
    pub fn resources(&self) -> impl Iterator<Item = &str> {
        self.kinds.keys().map(|resource| &**resource)
    }

    /// The namespaces in which there are objects of a resource.
    pub fn namespaces(&self, resource: &str) -> impl Iterator<Item = &str> {
        let counts = self.kinds.get(resource).into_iter().flat_map(|kind| kind.counts.keys());
        counts.map(|namespace| &**namespace).filter(|namespace| !namespace.is_empty())
    }

    /// Returns each object that differs in `newer` as (before, after), ordered by key, in
    /// O(differences).
    pub fn diff<'a>(
        &'a self,
        newer: &'a Self,
    ) -> impl Iterator<Item = (Option<&'a Arc<Object>>, Option<&'a Arc<Object>>)> {
        let resources: BTreeSet<&Arc<str>> = self.kinds.keys().chain(newer.kinds.keys()).collect();
        resources.into_iter().flat_map(move |resource| {
            let old = self.kinds.get(resource);
            let new = newer.kinds.get(resource);
            let objects =
                |kind: Option<&'a ResourceObjects>| kind.map_or(&*EMPTY, |kind| &kind.objects);
            let old = objects(old);
            let new = objects(new);
            old.diff(new).map(|item| match item {
                DiffItem::Add(_, after) => (None, Some(after)),
                DiffItem::Update { old: (_, before), new: (_, after) } => {
                    (Some(before), Some(after))
                }
                DiffItem::Remove(_, before) => (Some(before), None),
            })
        })
    }

    /// The objects of `resources`, to be compared with those of another view.
    #[must_use]
    pub fn part(&self, resources: &[&'static str]) -> ResourceSubset {
        let objects = |resource: &str| {
            self.kinds.get(resource).map_or_else(|| EMPTY.clone(), |kind| kind.objects.clone())
        };
        ResourceSubset {
            objects: resources.iter().map(|resource| (*resource, objects(resource))).collect(),
        }
    }

    /// Recomputes the hash from all objects. It equals `hash` unless memory or code is faulty.
    #[must_use]
    pub fn rehash(&self) -> StateHash {
        StateHash(
            self.all()
                .map(|object| model::object::hash(&object.key, &object.bytes))
                .fold(0, u128::wrapping_add),
        )
    }

    /// Sets the position of a restored view.
    pub(crate) fn restored(&mut self, index: u64, revision: Revision, time: Millis) {
        self.index = index;
        self.revision = revision;
        self.time = time;
    }

    /// All objects, ordered by key.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.kinds.values().flat_map(|kind| kind.objects.values())
    }
}

/// Admission plug-ins read objects through this interface.
impl model::object::reader::ObjectReader for View {
    fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<Arc<Object>> {
        self.get(resource, namespace, name).cloned()
    }

    fn list(&self, resource: &str, namespace: Option<&str>) -> Vec<Arc<Object>> {
        self.list(resource, namespace).cloned().collect()
    }

    fn event_by_digest(&self, namespace: &str, digest: &str) -> Option<Arc<Object>> {
        let kind = self.kinds.get(EVENTS)?;
        // The search stays in the namespace, because another tenant can choose equal hashes.
        let hash = label_hash(namespace, "", digest);
        let start = (hash, Arc::from(map_key(namespace, "")));
        let end = (hash, Arc::from(format!("{namespace}\u{1}")));
        let ((_, at), ()) =
            kind.labels.range(start..end).find(|((_, at), ())| at.ends_with(digest))?;
        kind.objects.get(at).cloned()
    }
}

/// The objects of some resources at one revision. It keeps nothing else of its view in memory.
#[derive(Clone, Debug, Default)]
pub struct ResourceSubset {
    objects: Vec<(&'static str, Objects)>,
}

impl ResourceSubset {
    /// Whether these resources are unchanged in `view`, in O(resources). It may return false after
    /// a change that was reverted.
    #[must_use]
    pub fn is_current(&self, view: &View) -> bool {
        let same = |(resource, objects): &(&str, Objects)| {
            objects.ptr_eq(view.kinds.get(*resource).map_or(&*EMPTY, |kind| &kind.objects))
        };
        !self.objects.is_empty() && self.objects.iter().all(same)
    }

    /// Returns each object that differs in `newer` as (before, after), in O(differences). Both
    /// subsets must have the same resources.
    pub fn diff<'a>(
        &'a self,
        newer: &'a Self,
    ) -> impl Iterator<Item = (Option<&'a Arc<Object>>, Option<&'a Arc<Object>>)> {
        newer.objects.iter().flat_map(|(resource, new)| {
            let old = self
                .objects
                .iter()
                .find(|(known, _)| known == resource)
                .map_or(&*EMPTY, |(_, old)| old);
            old.diff(new).map(|item| match item {
                DiffItem::Add(_, after) => (None, Some(after)),
                DiffItem::Update { old: (_, before), new: (_, after) } => {
                    (Some(before), Some(after))
                }
                DiffItem::Remove(_, before) => (Some(before), None),
            })
        })
    }
}
