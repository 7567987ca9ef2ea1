//! A version of an object, reduced to the fields that a client writes.
use super::kinds;
use super::messages::{Topic, TransactionStatus};
use crate::describe::{self, Detail};
use crate::past::Past;
use api::kinds::registry::KindRegistry;
use api::server_side_apply::difference::{FieldPath, difference};
use api::server_side_apply::revert::revert_managers;
use api::unstructured::{items, set, unset};
use model::object::Object;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

const MANAGED_FIELDS: [&str; 2] = ["metadata", "managedFields"];
const SERVER_METADATA: [&str; 7] = [
    "uid",
    "creationTimestamp",
    "resourceVersion",
    "generation",
    "managedFields",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
];

#[derive(Clone, Debug)]
pub(super) struct Version {
    /// The opened object that gives this version its uid and its managers.
    pub source: Arc<Object>,
    /// Its essential fields, in which some changes may have been taken back.
    pub value: Value,
}

impl Version {
    /// `None` for a Secret whose key is forgotten.
    pub(super) fn open(past: Past<'_>, object: &Arc<Object>) -> Option<Self> {
        let source = past.access.open(object)?;
        Some(Self { value: essential(past.kinds, &source), source })
    }

    /// As `open`, with a remark about a forgotten key.
    pub(super) fn open_or_remark(
        past: Past<'_>,
        object: &Arc<Object>,
        status: &mut TransactionStatus,
    ) -> Option<Self> {
        let version = Self::open(past, object);
        if version.is_none() {
            let name = describe::short_name(past.kinds, &object.key);
            status.remark(Topic::Lost, format!("{name}: its encryption key is forgotten"));
        }
        version
    }

    /// Returns the object that creates this version anew.
    pub(super) fn into_creation(mut self) -> Value {
        let managers = self.source.value_at(&MANAGED_FIELDS);
        let managers = items(&managers, "").iter().filter(|entry| entry["subresource"] != "status");
        set(&mut self.value, &MANAGED_FIELDS, managers.cloned().collect::<Value>());
        self.value
    }

    /// The fields in which `new` differs, apart from the owners and from what the cluster assigns.
    pub(super) fn differing_paths(&self, past: Past<'_>, new: &Self) -> Vec<FieldPath> {
        let key = &self.source.key;
        let mut old = self.value.clone();
        kinds::keep_assigned(key, &new.value, &mut old);
        kinds::keep_owners(&new.value, &mut old);
        let [old, new] =
            [old, new.value.clone()].map(|one| describe::without_hidden(one, Detail::Status));
        let fields = difference(describe::schema(past.kinds, key), &old, &new);
        fields.into_iter().map(|field| field.path).collect()
    }

    /// Whether both have owners of the same kinds and names. An owner that came back has a new uid.
    pub(super) fn has_owners_of(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|version| {
            let owners = version.source.facet.owners.iter();
            BTreeSet::from_iter(owners.map(|owner| (&owner.kind, &owner.name, owner.controller)))
        });
        own == others
    }

    /// As `into_replacement`. If `present` is a later object of this name, it keeps its owners and
    /// what the cluster has assigned to it.
    pub(super) fn into_update(
        mut self,
        past: Past<'_>,
        present: &Self,
        earlier: &Object,
    ) -> Option<Value> {
        if self.source.uid != present.source.uid {
            kinds::keep_assigned(&present.source.key, &present.value, &mut self.value);
            kinds::keep_owners(&present.value, &mut self.value);
        }
        self.into_replacement(past, present, earlier)
    }

    /// Returns the object that replaces `present` by this version; `None` if they are equal. The
    /// changed fields go back to their managers in `earlier`.
    pub(super) fn into_replacement(
        mut self,
        past: Past<'_>,
        present: &Self,
        earlier: &Object,
    ) -> Option<Value> {
        let key = &present.source.key;
        let schema = describe::schema(past.kinds, key);
        if self.value == present.value {
            return None;
        }
        let mut managed = present.value.clone();
        set(&mut managed, &MANAGED_FIELDS, present.source.value_at(&MANAGED_FIELDS));
        revert_managers(schema, &earlier.value(), &managed, &mut self.value);
        Some(self.value)
    }
}

/// Returns an object without its status and the metadata that the server sets.
pub(super) fn essential(kinds: &KindRegistry, object: &Object) -> Value {
    let mut value = object.value();
    for field in SERVER_METADATA {
        unset(&mut value, &["metadata", field]);
    }
    let kind = kinds.by_resource(&object.key.resource);
    if kind.is_some_and(|kind| kind.subresource("status").is_some()) {
        unset(&mut value, &["status"]);
    }
    value
}
