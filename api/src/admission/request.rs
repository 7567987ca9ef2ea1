//! The interface of admission plug-ins: request, response and `Plugin`.
use crate::authorization::AuthorizationAttributes;
use crate::kind::Kind;
use crate::status::Status;
use crate::user::UserInfo;
use model::object::reader::ObjectReader;
use model::revision::Millis;
use serde_json::Value;
use std::collections::BTreeMap;

/// The operation that is being admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    /// Exec, attach, port-forward, proxy.
    Connect,
}

impl Operation {
    /// The name in rules and in an AdmissionReview.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

/// Everything about a request except the new object.
pub struct AdmissionRequest<'a> {
    pub operation: Operation,
    /// The kind in the URL. For a subresource, this is the parent kind.
    pub kind: &'a Kind,
    pub subresource: &'a str,
    pub namespace: &'a str,
    /// Empty if the name has not been generated yet.
    pub name: &'a str,
    pub user: &'a UserInfo,
    /// Whether the client runs on the API server's machine.
    pub from_loopback: bool,
    pub now: Millis,
    pub dry_run: bool,
    /// The stored object; `None` on create.
    pub old: Option<&'a Value>,
    pub cluster: &'a dyn ObjectReader,
    /// Authorizes another action for the same user.
    pub may: &'a dyn Fn(&AuthorizationAttributes<'_>) -> bool,
}

impl AdmissionRequest<'_> {
    /// Whether the request is `operation` on this storage resource, without a subresource.
    #[must_use]
    pub fn is(&self, operation: Operation, resource: &str) -> bool {
        self.operation == operation && self.is_for(resource)
    }

    /// Whether the request is for this storage resource, without a subresource.
    #[must_use]
    pub fn is_for(&self, resource: &str) -> bool {
        self.subresource.is_empty() && &*self.kind.resource == resource
    }

    /// Returns an annotation of the request's namespace, or `None` if it is missing.
    #[must_use]
    pub fn namespace_annotation(&self, name: &str) -> Option<String> {
        let namespace = self.cluster.get("namespaces", "", self.namespace)?;
        namespace.value_at(&["metadata", "annotations", name]).as_str().map(str::to_owned)
    }

    /// Builds the 403 of an admission plug-in. An object without a name is identified by its
    /// `generateName`.
    #[must_use]
    pub fn forbidden(&self, object: &Value, detail: &str) -> Status {
        let metadata =
            |field: &str| object["metadata"][field].as_str().filter(|text| !text.is_empty());
        let object_name =
            metadata("name").or_else(|| metadata("generateName")).unwrap_or("Unknown");
        let name = if self.name.is_empty() { object_name } else { self.name };
        Status::forbidden(&self.kind.group, &self.kind.plural, name, detail)
    }
}

/// Warnings and audit annotations from the validating pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdmissionResponse {
    /// For the client.
    pub warnings: Vec<String>,
    /// For the audit log: annotations by their full names.
    pub audit: BTreeMap<String, String>,
}

/// Mutates or rejects an object.
pub type Admit = fn(&AdmissionRequest<'_>, &mut Value) -> Result<(), Status>;
/// Rejects an object, or adds warnings and audit annotations.
pub type Validate = fn(&AdmissionRequest<'_>, &Value, &mut AdmissionResponse) -> Result<(), Status>;

/// A plug-in's name in Kubernetes and its function for each pass. On delete, the functions receive
/// the object being deleted.
#[derive(Clone, Copy, Debug)]
pub struct Plugin {
    pub name: &'static str,
    pub admit: Option<Admit>,
    pub validate: Option<Validate>,
}

/// An annotation of a decoded object; empty if there is none.
#[must_use]
pub fn annotation<'a>(value: &'a Value, name: &str) -> &'a str {
    value["metadata"]["annotations"].get(name).and_then(Value::as_str).unwrap_or_default()
}
