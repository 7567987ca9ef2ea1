//! The facet: labels, owners and selectable fields of an object in typed form (Kubernetes:
//! `GetAttrs`). Indexes, selectors and the scheduler read it without parsing JSON. It is computed
//! once, before the write enters the log, and is stored in the record.
//!
//! A new version of an object takes its labels, owners and amounts from the previous version if
//! they are equal, and a new object takes them from another object of its controller. The
//! selectable fields differ for each pod, so they are packed into one allocation.

use crate::object::fields::Fields;
use crate::object::uid::Uid;
use crate::revision::Millis;
use serde_json::Value;
use std::sync::Arc;

/// Labels, fields and amounts are sorted by key. Similar objects [share](Self::share) their lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facet {
    /// `metadata.labels`.
    pub labels: Arc<[(Box<str>, Box<str>)]>,
    /// `metadata.ownerReferences` in their order, without those whose uid is not a UUID.
    pub owners: Arc<[Owner]>,
    /// Values that field selectors may name, as declared by the kind: `spec.nodeName`,
    /// `status.phase`. A kind may add values for its controllers.
    pub fields: Fields,
    /// Amounts by resource name, in thousandths: a pod's effective requests, a node's allocatable.
    pub amounts: Arc<[(Box<str>, i64)]>,
    /// `metadata.deletionTimestamp`, if deletion has begun (milliseconds since the epoch).
    pub deleting: Option<u64>,
    /// `metadata.finalizers` is not empty.
    pub finalizers: bool,
    /// `metadata.generation`; 0 if the object has none.
    pub generation: u64,
}

/// One `metadata.ownerReferences` entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The owner's uid, as the number in a [`Uid`].
    pub uid: u128,
    /// Whether this owner manages the object. At most one does.
    pub controller: bool,
    /// `blockOwnerDeletion`: a foreground deletion of the owner waits for this object.
    pub block: bool,
    /// The owner's kind, without its API group.
    pub kind: Box<str>,
    /// The owner's name. The owner is in the object's namespace, or is cluster-scoped.
    pub name: Box<str>,
}

impl Facet {
    /// Reads the parts that all kinds have. `kinds::facet` adds fields and amounts.
    #[must_use]
    pub fn from_metadata(meta: &Value) -> Self {
        Self {
            labels: labels(&meta["labels"]),
            owners: meta["ownerReferences"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(owner)
                .collect(),
            fields: Fields::default(),
            amounts: Arc::default(),
            deleting: meta["deletionTimestamp"].as_str().and_then(Millis::parse).map(|time| time.0),
            finalizers: meta["finalizers"].as_array().is_some_and(|list| !list.is_empty()),
            generation: meta["generation"].as_u64().unwrap_or(0),
        }
    }

    /// Replaces each list that equals that of `similar` by a reference to it. The value of the
    /// facet stays the same. The pods of one ReplicaSet save 400 bytes each.
    pub fn share(self: &mut Arc<Self>, similar: &Self) {
        if is_copy(&self.labels, &similar.labels) {
            Arc::make_mut(self).labels = similar.labels.clone();
        }
        if is_copy(&self.owners, &similar.owners) {
            Arc::make_mut(self).owners = similar.owners.clone();
        }
        if is_copy(&self.amounts, &similar.amounts) {
            Arc::make_mut(self).amounts = similar.amounts.clone();
        }
    }

    /// Returns the label's value, or `None` if the object lacks the label.
    #[must_use]
    pub fn label(&self, key: &str) -> Option<&str> {
        label(&self.labels, key)
    }

    /// Returns the value of a selectable field such as `spec.nodeName`, if the facet has it.
    #[must_use]
    pub fn field(&self, path: &str) -> Option<&str> {
        self.fields.get(path)
    }

    /// Returns the amount of `resource` in thousandths, or 0 if there is none.
    #[must_use]
    pub fn amount(&self, resource: &str) -> i64 {
        self.amounts.iter().find(|(name, _)| &**name == resource).map_or(0, |(_, amount)| *amount)
    }

    /// Returns the owner that manages the object (upstream: `GetControllerOf`).
    #[must_use]
    pub fn controller(&self) -> Option<&Owner> {
        self.owners.iter().find(|owner| owner.controller)
    }

    /// Returns `metadata.deletionTimestamp`, or `None` if deletion has not begun.
    #[must_use]
    pub fn deleting(&self) -> Option<Millis> {
        self.deleting.map(Millis)
    }
}

/// Returns the value of `key` in a sorted list of labels. A selector and an object can each have
/// tens of thousands.
#[must_use]
pub fn label<'a>(labels: &'a [(Box<str>, Box<str>)], key: &str) -> Option<&'a str> {
    let at = labels.binary_search_by(|(known, _)| (**known).cmp(key)).ok()?;
    Some(&labels[at].1)
}

/// Whether two lists are equal, but each has its own memory.
fn is_copy<T: PartialEq>(list: &Arc<[T]>, other: &Arc<[T]>) -> bool {
    !Arc::ptr_eq(list, other) && list == other
}

/// A map of strings as a sorted list.
#[must_use]
pub fn labels(map: &Value) -> Arc<[(Box<str>, Box<str>)]> {
    let entries = map.as_object().into_iter().flatten();
    entries.filter_map(|(key, value)| Some((key.as_str().into(), value.as_str()?.into()))).collect()
}

fn owner(reference: &Value) -> Option<Owner> {
    let text = |name: &str| reference[name].as_str().unwrap_or_default().into();
    Some(Owner {
        uid: Uid::parse(reference["uid"].as_str()?)?.0,
        controller: reference["controller"].as_bool().unwrap_or(false),
        block: reference["blockOwnerDeletion"].as_bool().unwrap_or(false),
        kind: text("kind"),
        name: text("name"),
    })
}
