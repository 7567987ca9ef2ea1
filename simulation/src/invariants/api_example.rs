//! Builds small logs and their evidence, for the tests of the cluster invariants.
use crate::evidence::Evidence;
use crate::evidence::commands;
use crate::evidence::log::{LogEvidence, MemberLog, Record};
use crate::world::trace::Node;
use model::command::{Change, Command, CommandId, Condition, Entry, Write};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Clone, Default)]
pub(crate) struct LogBuilder {
    records: Vec<Record>,
    existing: BTreeSet<Key>,
    revision: u64,
}

impl LogBuilder {
    /// Appends a write that is based on the newest revision.
    pub(crate) fn put(self, actor: &str, resource: &str, value: Value) -> Self {
        self.put_all(actor, 0, vec![(resource, value)])
    }

    /// Appends one command with several writes, based on a view that is `behind` revisions old.
    pub(super) fn put_all(mut self, actor: &str, behind: u64, objects: Vec<(&str, Value)>) -> Self {
        let mut writes = Vec::new();
        for (resource, mut value) in objects {
            // The checks go by the resource, so a test may leave these two fields out.
            for field in ["apiVersion", "kind"] {
                if value[field].is_null() {
                    value[field] = "unused".into();
                }
            }
            let text = |field: &str| value["metadata"][field].as_str().unwrap_or_default();
            let key = Key::new(resource, text("namespace"), text("name"));
            let change = Change::Put(api::kinds::body(resource, &value).expect("a body"));
            let condition = if self.existing.insert(key.clone()) {
                Condition::Absent
            } else {
                Condition::Exists
            };
            writes.push(Write { key, condition, change });
        }
        self.write(actor, behind, writes);
        self
    }

    /// Returns `dependent` with an existing object of its namespace as its controller.
    pub(crate) fn owned_by(&self, resource: &str, name: &str, mut dependent: Value) -> Value {
        let view = self.clone().build().members.reference.at(u64::MAX);
        let namespace = api::unstructured::text(&dependent, "/metadata/namespace");
        let uid = view.get(resource, namespace, name).expect("the owner exists").uid.to_string();
        dependent["metadata"]["ownerReferences"] = owner("Owner", name, &uid);
        dependent
    }

    pub(crate) fn delete(
        mut self,
        actor: &str,
        resource: &str,
        namespace: &str,
        name: &str,
    ) -> Self {
        let key = Key::new(resource, namespace, name);
        self.existing.remove(&key);
        self.write(
            actor,
            0,
            vec![Write { key, condition: Condition::Exists, change: Change::Delete }],
        );
        self
    }

    fn write(&mut self, actor: &str, behind: u64, writes: Vec<Write>) {
        let index = self.records.len() as u64 + 1;
        let command = Command {
            id: CommandId(u128::from(index)),
            actor: actor.into(),
            agent: actor.into(),
            cause: Revision(0),
            read: Revision(self.revision - behind),
            read_index: 0,
            note: "".into(),
            writes,
        };
        self.revision += command.writes.len() as u64;
        let entry = Entry::new(Millis(index * 1_000), 1, vec![command]);
        self.records.push(Record { index, term: 1, entry: Some(entry) });
    }

    pub(crate) fn build(self) -> Evidence {
        let logs = vec![MemberLog { member: Node(1), records: self.records }];
        let mut members = LogEvidence { logs, ..LogEvidence::default() };
        members.fold();
        Evidence { commands: commands::read(&members), members, ..Evidence::default() }
    }
}

/// Builds an object from its other fields, such as `spec` and `status`.
pub(crate) fn named(namespace: &str, name: &str, mut fields: Value) -> Value {
    fields["metadata"]["namespace"] = namespace.into();
    fields["metadata"]["name"] = name.into();
    fields
}

/// Builds a pod that requests `millis` millicores. It is bound unless `node` is empty.
pub(super) fn pod(name: &str, node: &str, millis: u64) -> Value {
    let requests = json!({"cpu": format!("{millis}m")});
    let mut pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "d", "name": name},
        "spec": {"containers": [{"name": "c", "resources": {"requests": requests}}]},
        "status": {"phase": "Pending"},
    });
    if !node.is_empty() {
        pod["spec"]["nodeName"] = node.into();
    }
    pod
}

/// A node of one core and ten pods.
pub(super) fn node(name: &str, spec: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": spec,
        "status": {"allocatable": {"cpu": "1", "memory": "1Gi", "pods": "10"}}})
}

/// Returns the uid that the store assigned to an object.
pub(super) fn uid(evidence: &Evidence, resource: &str, namespace: &str, name: &str) -> String {
    let view = evidence.members.reference.at(u64::MAX);
    view.get(resource, namespace, name).map(|object| object.uid.to_string()).unwrap_or_default()
}

/// An owner reference to a controller.
pub(super) fn owner(kind: &str, name: &str, uid: &str) -> Value {
    json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": uid, "controller": true}])
}
