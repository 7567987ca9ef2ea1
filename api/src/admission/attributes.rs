//! A request as webhooks and policies see it (Kubernetes: `admission.VersionedAttributes`).
use crate::admission::request::Operation;
use crate::kind::Kind;
use crate::status::Status;
use crate::typed::AnyObject;
use crate::typed::core_v1::Namespace;
use crate::user::UserInfo;
use serde_json::{Value, json};
use std::sync::Arc;

/// Owns its parts, so that it can be held across an `await` or sent to another thread.
#[derive(Clone, Debug)]
pub struct Attributes {
    pub operation: Operation,
    /// The kind in the URL. For a subresource, this is the parent kind.
    pub request_kind: Arc<Kind>,
    /// The version of `request_kind` that the objects are in. It differs only after a conversion
    /// for `matchPolicy: Equivalent`.
    pub kind: Arc<Kind>,
    pub subresource: String,
    /// Empty if the kind is cluster-scoped.
    pub namespace: String,
    /// Empty if the name has not been generated yet.
    pub name: String,
    pub user: UserInfo,
    pub dry_run: bool,
    /// `CreateOptions`, `UpdateOptions` or `DeleteOptions`, with `apiVersion` and `kind`. Null for
    /// `Connect`.
    pub options: Value,
    /// Null for `Delete`. For a subresource, this is its body, such as a Scale.
    pub object: Value,
    /// Null for `Create` and `Connect`.
    pub old_object: Value,
}

impl Attributes {
    /// Whether the objects have the kind in the URL. A Scale or an Eviction does not, and is the
    /// same for all versions of its parent.
    #[must_use]
    pub fn has_parent_kind(&self) -> bool {
        self.kind.subresource(&self.subresource).is_none_or(|body| body.kind == self.kind.kind)
    }

    /// The namespace as Kubernetes reports it: a Namespace is in itself.
    #[must_use]
    pub fn scope(&self) -> &str {
        if &*self.kind.resource == Namespace::RESOURCE { &self.name } else { &self.namespace }
    }

    /// Builds the 403 of an admission plug-in. An object without a name is identified by its
    /// `generateName`.
    #[must_use]
    pub fn forbidden(&self, detail: &str) -> Status {
        let metadata = AnyObject::new(&self.object).metadata();
        let names = [self.name.as_str(), metadata.name(), metadata.generate_name()];
        let name = names.into_iter().find(|name| !name.is_empty()).unwrap_or("Unknown");
        Status::forbidden(&self.request_kind.group, &self.request_kind.plural, name, detail)
    }

    /// The `AdmissionRequest` of admission.k8s.io without `uid`, `object` and `oldObject`.
    #[must_use]
    pub fn request(&self) -> Value {
        let resource = |Kind { group, version, plural, .. }: &Kind| {
            let group = &**group;
            let version = &**version;
            let plural = &**plural;
            json!({"group": group, "version": version, "resource": plural})
        };
        let mut request = json!({
            "kind": self.body_kind(&self.kind),
            "resource": resource(&self.kind),
            "requestKind": self.body_kind(&self.request_kind),
            "requestResource": resource(&self.request_kind),
            "operation": self.operation.as_str(),
            "userInfo": self.user.to_value(),
            "dryRun": self.dry_run,
            "options": self.options,
        });

        let optional = [
            ("subResource", self.subresource.as_str()),
            ("requestSubResource", &self.subresource),
            ("name", &self.name),
            ("namespace", self.scope()),
        ];
        for (field, text) in optional.into_iter().filter(|(_, text)| !text.is_empty()) {
            request[field] = text.into();
        }
        request
    }

    fn body_kind(&self, parent: &Kind) -> Value {
        let (group, version, kind) = match parent.subresource(&self.subresource) {
            Some(body) => (&body.group, &body.version, &body.kind),
            None => (&parent.group, &parent.version, &parent.kind),
        };
        json!({"group": &**group, "version": &**version, "kind": &**kind})
    }
}
