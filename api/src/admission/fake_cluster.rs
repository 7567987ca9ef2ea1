//! A cluster of a few objects, for tests of plug-ins.
use super::attributes::Attributes;
use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use super::{admit, validate};
use crate::kind::Kind;
use crate::kinds::registry::KindRegistry;
use crate::status::Status;
use crate::user::UserInfo;
use model::object::reader::ObjectReader;
use model::object::{Object, Uid};
use model::revision::{Millis, Revision};
use serde_json::Value;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct FakeCluster {
    objects: Vec<Arc<Object>>,
}

impl FakeCluster {
    /// Adds an object, created one second after the previous one.
    pub(super) fn with(mut self, resource: &str, value: &Value) -> Self {
        let text = |field: &str| value["metadata"][field].as_str().unwrap_or_default().to_owned();
        let key = model::object::key::Key::new(resource, &text("namespace"), &text("name"));
        let mut value = value.clone();
        let kind = kind(resource);
        value["apiVersion"] = kind.api_version().into();
        value["kind"] = (*kind.kind).into();
        let body = crate::kinds::body(resource, &value).expect("an object");
        let number = u64::try_from(self.objects.len()).expect("few") + 1;
        self.objects.push(Arc::new(body.join(
            key,
            Uid(number.into()),
            Millis(number * 1_000),
            Revision(number),
        )));
        self
    }

    /// Runs both passes of `plugins` on a new object.
    pub(super) fn create(
        &self,
        plugins: &[&Plugin],
        resource: &str,
        object: &mut Value,
    ) -> Result<AdmissionResponse, Status> {
        self.admit_and_validate(plugins, resource, "", None, object)
    }

    /// Runs both passes on an update, or on a create if `old` is `None`.
    pub(super) fn admit_and_validate(
        &self,
        plugins: &[&Plugin],
        resource: &str,
        subresource: &str,
        old: Option<&Value>,
        object: &mut Value,
    ) -> Result<AdmissionResponse, Status> {
        let kind = kind(resource);
        let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default().to_owned();
        let namespace = text("namespace");
        let name = text("name");
        let request = AdmissionRequest {
            operation: if old.is_some() { Operation::Update } else { Operation::Create },
            kind,
            subresource,
            namespace: &namespace,
            name: &name,
            user: &UserInfo::new("bob", &[]),
            from_loopback: false,
            now: Millis(0),
            dry_run: false,
            old,
            cluster: self,
            may: &|_| true,
        };
        admit(plugins, &request, object)?;
        validate(plugins, &request, object)
    }
}

pub(super) fn kind(resource: &str) -> &'static Kind {
    crate::kinds::builtin().iter().find(|kind| &*kind.resource == resource).expect("a kind")
}

/// Bob's request to create `object` in the namespace `shop`, at a path such as `pods/exec`.
pub(super) fn attributes(path: &str, object: Value) -> Attributes {
    let (name, subresource) = path.split_once('/').unwrap_or((path, ""));
    let kind = KindRegistry::new([]).by_name(name).expect("a kind").clone();
    Attributes {
        operation: Operation::Create,
        subresource: subresource.into(),
        namespace: if kind.namespaced { "shop" } else { "" }.into(),
        name: object["metadata"]["name"].as_str().unwrap_or_default().into(),
        request_kind: kind.clone(),
        kind,
        user: UserInfo::new("bob", &[]),
        dry_run: false,
        options: Value::Null,
        object,
        old_object: Value::Null,
    }
}

impl ObjectReader for FakeCluster {
    fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<Arc<Object>> {
        let is = |object: &&Arc<Object>| {
            let key = &object.key;
            (&*key.resource, &*key.namespace, &*key.name) == (resource, namespace, name)
        };
        self.objects.iter().find(is).cloned()
    }

    fn list(&self, resource: &str, namespace: Option<&str>) -> Vec<Arc<Object>> {
        let is = |object: &&Arc<Object>| {
            &*object.key.resource == resource
                && namespace.is_none_or(|namespace| &*object.key.namespace == namespace)
        };
        self.objects.iter().filter(is).cloned().collect()
    }
}
