//! `Kind` describes a built-in or custom kind as data: names, scope, verbs, subresources and
//! schema. The behavior of a kind is its `kinds::strategy::Strategy`.
use crate::schema::structural::Structural;
use crate::status::{Status, qualified};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One resource in one version, as discovery lists it and the API server serves it.
#[derive(Clone, Debug)]
pub struct Kind {
    /// Empty for the core group.
    pub group: Box<str>,
    pub version: Box<str>,
    pub kind: Box<str>,
    pub list_kind: Box<str>,
    pub plural: Box<str>,
    pub singular: Box<str>,
    pub short_names: Vec<Box<str>>,
    pub categories: Vec<Box<str>>,
    pub namespaced: bool,
    /// The supported verbs, in this order: `create`, `delete`, `deletecollection`, `get`, `list`,
    /// `patch`, `update`, `watch`.
    pub verbs: Vec<Box<str>>,
    pub subresources: Vec<Subresource>,
    /// The response to a successful DELETE: the object, or a Status.
    pub delete_returns: DeleteReturns,
    /// The storage resource (`Key::resource`). All versions of a kind share it, and so do the
    /// Events of both groups.
    pub resource: Box<str>,
    pub schema: Schema,
    /// The printer columns of a custom kind. Built-in kinds have their columns in their strategy.
    pub columns: Vec<PrinterColumn>,
    /// The `selectableFields` of a custom kind, such as `spec.color`.
    pub selectable: Vec<Box<str>>,
    /// The fields of a custom kind that `/scale` reads and writes.
    pub scale: Option<ScalePaths>,
    /// The warning for clients of a deprecated version.
    pub deprecated: Option<Box<str>>,
    /// The storage version of a custom kind, if that version is served.
    pub stored_in: Option<Box<str>>,
    /// Set for a custom kind.
    pub versions: Option<Arc<VersionSchemas>>,
    /// Set if a webhook converts between the versions of a custom kind.
    pub conversion: Option<Arc<ConversionWebhook>>,
    /// The revision of the CustomResourceDefinition, or 0 for a built-in kind. Newer objects have
    /// passed this schema.
    pub defined: u64,
    /// The generation of that definition. A write of its status does not change it.
    pub generation: u64,
}

/// The conversion webhook of a custom kind, and the versions that it converts.
#[derive(Debug)]
pub struct ConversionWebhook {
    pub client_config: Value,
    /// The API version of its ConversionReviews.
    pub review_version: &'static str,
    pub versions: Arc<VersionSchemas>,
}

/// All versions of a custom kind.
#[derive(Debug)]
pub struct VersionSchemas {
    /// The API version in which objects are stored, such as `example.com/v1`.
    pub storage_version: String,
    /// By API version, including those that are not served.
    pub schemas: BTreeMap<String, Arc<Structural>>,
}

/// A subresource such as `/status`, `/scale` or `/log`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subresource {
    pub name: Box<str>,
    pub verbs: Vec<Box<str>>,
    /// Group, version and kind of its body.
    pub group: Box<str>,
    pub version: Box<str>,
    pub kind: Box<str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteReturns {
    Object,
    Status,
}

/// The fields that objects of a kind may have.
#[derive(Clone, Debug)]
pub enum Schema {
    /// A message of `schema::structure`, by name: `api.core.v1.Pod`.
    Message(Box<str>),
    /// The structural schema of a CustomResourceDefinition.
    Custom(Arc<Structural>),
}

/// One column of a custom kind's table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrinterColumn {
    pub name: Box<str>,
    /// `string`, `integer`, `number`, `boolean` or `date`.
    pub kind: Box<str>,
    pub format: Box<str>,
    pub description: Box<str>,
    /// A column of priority 0 is always shown, the others only with `-o wide`.
    pub priority: i64,
    pub json_path: Box<str>,
}

/// JSON paths as in CustomResourceDefinition: `.spec.replicas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScalePaths {
    pub spec_replicas: Box<str>,
    pub status_replicas: Box<str>,
    pub label_selector: Option<Box<str>>,
}

impl Kind {
    /// `apps/v1`, or `v1` for the core group.
    #[must_use]
    pub fn api_version(&self) -> String {
        if self.group.is_empty() {
            self.version.to_string()
        } else {
            format!("{}/{}", self.group, self.version)
        }
    }

    /// `deployments.apps`, as messages name a resource.
    #[must_use]
    pub fn qualified(&self) -> String {
        qualified(&self.group, &self.plural)
    }

    #[must_use]
    pub fn has(&self, verb: &str) -> bool {
        self.verbs.iter().any(|known| &**known == verb)
    }

    /// Whether objects of this kind can be read back. Reviews and bindings cannot.
    #[must_use]
    pub fn stored(&self) -> bool {
        self.has("get")
    }

    #[must_use]
    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|subresource| &*subresource.name == name)
    }

    /// Whether a CustomResourceDefinition defines this kind.
    #[must_use]
    pub fn custom(&self) -> bool {
        matches!(self.schema, Schema::Custom(_))
    }

    /// The name of the protobuf message of a built-in kind.
    #[must_use]
    pub fn message(&self) -> Option<&str> {
        match &self.schema {
            Schema::Message(name) => Some(name),
            Schema::Custom(_) => None,
        }
    }

    /// `deployments.apps "x" not found`.
    #[must_use]
    pub fn not_found(&self, name: &str) -> Status {
        Status::not_found(&self.group, &self.plural, name)
    }
}
