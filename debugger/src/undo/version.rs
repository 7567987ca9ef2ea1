//! A version of an object, reduced to the fields that a client writes.
use super::kinds;
use super::messages::{Topic, TransactionStatus};
use crate::describe;
use crate::past::Past;
use api::kinds::registry::KindRegistry;
use api::server_side_apply::revert::revert_managers;
use api::unstructured::{items, set, unset};
use model::object::Object;
use serde_json::Value;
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

    /// Returns the object that replaces `present` by this version; `None` if they are equal. The
    /// changed fields go back to their managers in `earlier`.
    pub(super) fn into_update(
        mut self,
        past: Past<'_>,
        present: &Self,
        earlier: &Object,
    ) -> Option<Value> {
        let key = &present.source.key;
        if self.source.uid != present.source.uid {
            kinds::keep_assigned(key, &present.value, &mut self.value);
        }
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
