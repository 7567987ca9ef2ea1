//! `Strategy`: the behavior of one kind, as a struct of pure functions (Kubernetes: `pkg/registry/*/*/strategy.go`).
//! Each kind fills it in and takes the remaining fields from `Strategy::NONE`.
use crate::kind::Kind;
use crate::kinds::selectable_fields::SelectableField;
use crate::quantity::Amounts;
use crate::table::column::Column;
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::borrow::Cow;

/// Validates one object.
pub type Validate = fn(&Kind, &Value, &mut FieldErrors);
/// Validates the change from the old object (first) to the new one (second).
pub type ValidateUpdate = fn(&Kind, &Value, &Value, &mut FieldErrors);

/// One strategy serves all versions of a storage resource. A function that takes a `Kind` receives the object in that
/// version. Selectable fields, amounts, columns and quotas read the storage version.
pub struct Strategy {
    /// The storage resource of a built-in kind (`Kind::resource`), such as `deployments.apps`.
    pub resource: &'static str,
    /// Fills in missing fields. It must be idempotent.
    pub default: fn(&Kind, &mut Value),
    /// The fields that a status has before its first update: those that Kubernetes' encoder never omits.
    pub default_status: fn(&Kind) -> Value,
    /// Returns the reasons why a name is invalid.
    pub validate_name: fn(&Kind, &str) -> Vec<String>,
    /// Whether any finalizer may lack a `domain/` prefix. Otherwise only the standard finalizers may.
    pub unqualified_finalizers: bool,
    /// Runs on create, and on an update that changes more than metadata and status.
    pub validate: Validate,
    /// Runs on create, after `validate`.
    pub validate_create: Validate,
    /// Runs on each update of the object itself or of its scale, after `validate`.
    pub validate_update: ValidateUpdate,
    /// The subresources that have rules of their own. `Kind::subresources` says which ones are served.
    pub subresources: &'static [SubresourceStrategy],
    /// A served version whose fields differ from those of the storage version.
    pub conversion: Option<Conversion>,
    /// The fields that a field selector may name besides name and namespace, sorted by path.
    pub selectable_fields: &'static [SelectableField],
    /// Computes `Facet::amounts`, which the scheduler reads.
    pub amounts: fn(&Value) -> Vec<(Box<str>, i64)>,
    /// The columns of `kubectl get`. If there are none, a table shows the name and `Kind::columns` or the creation time.
    pub columns: &'static [Column],
    pub quota: QuotaEvaluator,
    /// The path of the pod template, such as `spec.template`.
    pub pod_template: Option<&'static str>,
}

impl Strategy {
    /// The behavior of a kind that has no rules of its own.
    pub const NONE: Self = Self {
        resource: "",
        default: |_, _| {},
        default_status: |_| Value::Null,
        validate_name: |_, name| names::subdomain(name),
        unqualified_finalizers: false,
        validate: |_, _, _| {},
        validate_create: |_, _, _| {},
        validate_update: |_, _, _, _| {},
        subresources: &[],
        conversion: None,
        selectable_fields: &[],
        amounts: |_| Vec::new(),
        columns: &[],
        quota: QuotaEvaluator::Count,
        pod_template: None,
    };

    /// Returns the kind's rules for a subresource, or the generic rules if it has none.
    #[must_use]
    pub fn subresource(&self, name: &str) -> &'static SubresourceStrategy {
        let generic = if name == "status" { &SubresourceStrategy::STATUS } else { &SubresourceStrategy::NONE };
        self.subresources.iter().find(|subresource| subresource.name == name).unwrap_or(generic)
    }
}

/// The rules for an update through a subresource such as `/status`.
pub struct SubresourceStrategy {
    pub name: &'static str,
    /// Runs instead of `Strategy::validate` and `Strategy::validate_update`.
    pub validate_update: ValidateUpdate,
}

impl SubresourceStrategy {
    pub const NONE: Self = Self { name: "", validate_update: |_, _, _, _| {} };
    pub const STATUS: Self = Self { name: "status", ..Self::NONE };
}

/// Converts between one served group version and the storage version.
pub struct Conversion {
    pub group: &'static str,
    pub version: &'static str,
    pub to_storage: fn(Value) -> Value,
    pub from_storage: fn(Value) -> Value,
    /// The selectable fields of the served version, each with its path in the storage version.
    pub field_labels: &'static [(&'static str, &'static str)],
}

impl Conversion {
    #[must_use]
    pub fn applies_to(&self, kind: &Kind) -> bool {
        *kind.group == *self.group && *kind.version == *self.version
    }

    /// Returns an object of `kind` in the storage version. It is copied only if it must be converted.
    #[must_use]
    pub fn storage_form<'a>(&self, kind: &Kind, object: &'a Value) -> Cow<'a, Value> {
        if self.applies_to(kind) { Cow::Owned((self.to_storage)(object.clone())) } else { Cow::Borrowed(object) }
    }
}

/// How a ResourceQuota counts the objects of a kind.
#[derive(Clone, Copy)]
pub enum QuotaEvaluator {
    /// The objects are never counted.
    Exempt,
    /// Each object counts under `count/<resource>`.
    Count,
    /// Each object counts under `count/<resource>` and under `<resource>`.
    CountWithAlias,
    /// Each object counts under `count/<resource>`, and its content counts too.
    Usage {
        /// Whether a name in `spec.hard` belongs to this kind. A name that no kind tracks is a resource of pods.
        tracks: fn(&str) -> bool,
        /// Adds the usage of one object.
        usage: fn(&Value, &mut Amounts),
    },
}
