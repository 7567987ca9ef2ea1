//! `Strategy`: the behavior of one kind, as a struct of pure functions (Kubernetes:
//! `pkg/registry/*/*/strategy.go`). Each kind fills it in and takes the remaining fields from
//! `Strategy::NONE`.
use crate::admission::request::AdmissionRequest;
use crate::kind::Kind;
use crate::kinds::selectable_fields::SelectableField;
use crate::quantity::Amounts;
use crate::quota::scope::Scope;
use crate::status::{Cause, Status};
use crate::table::column::Column;
use crate::typed::AnyObject;
use crate::validation::annotations::AnnotationRule;
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::object::facet::Facet;
use model::object::key::Key;
use model::object::reader::ObjectReader;
use model::revision::Millis;
use serde_json::Value;
use std::borrow::Cow;

/// Validates one object.
pub type Validate = fn(&Kind, &Value, &mut FieldErrors);
/// Validates the change from the old object (first) to the new one (second).
pub type ValidateUpdate = fn(&Kind, &Value, &Value, &mut FieldErrors);
/// Completes `spec` with unique values and returns those that the stored object does not have yet.
/// The last argument gives random numbers.
pub type Allocate =
    fn(&AdmissionRequest<'_>, &mut Value, fn() -> u64) -> Result<Vec<Allocation>, Status>;
/// Returns an object's grace period, given the one that the client requested.
pub type GraceSeconds = fn(&Value, Option<u64>) -> u64;
/// Returns the objects to create together with the new object of this name.
pub type InitialObjects = fn(&dyn ObjectReader, &str) -> Vec<(Key, Value)>;

/// One strategy serves all versions of a storage resource. A function that takes a `Kind` receives
/// the object in that version. Selectable fields, amounts, columns and quotas read the storage
/// version.
pub struct Strategy {
    /// The storage resource of a built-in kind (`Kind::resource`), such as `deployments.apps`.
    pub resource: &'static str,
    /// Fills in missing fields. It must be idempotent.
    pub default: fn(&Kind, &mut Value),
    /// The fields that a status has before its first update: those that Kubernetes' encoder never
    /// omits.
    pub default_status: fn(&Kind) -> Value,
    /// Whether a create keeps the client's status although the kind has `/status`.
    pub status_on_create: bool,
    /// Whether a PUT creates an object that does not exist.
    pub create_on_update: bool,
    /// Whether a PUT may omit the `resourceVersion`.
    pub unconditional_update: bool,
    /// Whether `metadata.generation` counts the changes outside metadata and status.
    pub generation: bool,
    /// Overwrites fields that the client may not set. Runs before defaults, managed fields and
    /// admission, on create and on an update of the object itself or of its scale.
    pub reset_fields: fn(&AdmissionRequest<'_>, &mut Value),
    /// Kubernetes' `PrepareForCreate` and `PrepareForUpdate`. Runs between mutating admission and
    /// validation, but not for subresources.
    pub prepare: fn(&AdmissionRequest<'_>, &mut Value) -> Result<(), Status>,
    /// Runs on each update (old, new) after managed fields are recorded, so the client does not own
    /// the changes.
    pub update_unmanaged_fields: fn(&Value, &mut Value),
    /// Returns the reasons why a name is invalid.
    pub validate_name: fn(&Kind, &str) -> Vec<String>,
    /// Whether a finalizer's name may lack a domain.
    pub unqualified_finalizers: bool,
    /// The rules for the annotations that restrict something. They apply to each new value.
    pub annotations: &'static [AnnotationRule],
    /// Runs on create, and on an update that changes more than metadata and status.
    pub validate: Validate,
    /// Runs on create, after `validate`.
    pub validate_create: Validate,
    /// Runs on each update of the object itself or of its scale, after `validate`.
    pub validate_update: ValidateUpdate,
    /// Compiles or evaluates CEL, after all other validation, also for a subresource. It gets the
    /// old and the new object, stops when the effort is exhausted, and returns warnings.
    pub validate_expressions:
        fn(&Kind, Option<&Value>, &Value, &cel::Effort, &mut FieldErrors) -> Vec<String>,
    /// The warnings for the client that writes this valid object.
    pub warnings: fn(&Value) -> Vec<String>,
    /// Runs between validation and validating admission, and again after a conflict.
    pub allocate: Option<Allocate>,
    /// The keys of an object's allocations. They are deleted when the object no longer has them.
    pub allocated_keys: fn(&Value) -> Vec<Key>,
    pub initial_objects: InitialObjects,
    pub delete: DeleteStrategy,
    /// The subresources that have rules of their own. `Kind::subresources` says which ones are
    /// served.
    pub subresources: &'static [SubresourceStrategy],
    /// A served version whose fields differ from those of the storage version.
    pub conversion: Option<Conversion>,
    /// The fields that a field selector may name besides name and namespace, sorted by path.
    pub selectable_fields: &'static [SelectableField],
    /// Further fields of the facet, which controllers read and selectors cannot name. Objects from
    /// old logs lack them.
    pub internal_fields: &'static [SelectableField],
    /// Computes `Facet::amounts`, which the scheduler reads.
    pub amounts: fn(&Value) -> Vec<(Box<str>, i64)>,
    /// The columns of `kubectl get`. If there are none, a table shows the name and `Kind::columns`
    /// or the creation time.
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
        status_on_create: false,
        create_on_update: false,
        unconditional_update: true,
        generation: false,
        reset_fields: |_, _| {},
        prepare: |_, _| Ok(()),
        update_unmanaged_fields: |_, _| {},
        validate_name: |_, name| names::subdomain(name),
        unqualified_finalizers: false,
        annotations: &[],
        validate: |_, _, _| {},
        validate_create: |_, _, _| {},
        validate_update: |_, _, _, _| {},
        validate_expressions: |_, _, _, _, _| Vec::new(),
        warnings: |_| Vec::new(),
        allocate: None,
        allocated_keys: |_| Vec::new(),
        initial_objects: |_, _| Vec::new(),
        delete: DeleteStrategy::NONE,
        subresources: &[],
        conversion: None,
        selectable_fields: &[],
        internal_fields: &[],
        amounts: |_| Vec::new(),
        columns: &[],
        quota: QuotaEvaluator::Count,
        pod_template: None,
    };

    /// Returns the kind's rules for a subresource, or the generic rules if it has none.
    #[must_use]
    pub fn subresource(&self, name: &str) -> &'static SubresourceStrategy {
        let generic = if name == "status" {
            &SubresourceStrategy::STATUS
        } else {
            &SubresourceStrategy::NONE
        };
        self.subresources.iter().find(|subresource| subresource.name == name).unwrap_or(generic)
    }
}

/// The rules for an update through a subresource such as `/status`.
pub struct SubresourceStrategy {
    pub name: &'static str,
    /// Copies the fields that the subresource may change from the request's body into a copy of the
    /// stored object.
    pub copy_fields: fn(&AdmissionRequest<'_>, &Value, &mut Value),
    /// The fields of the metadata that the subresource may change.
    pub metadata: &'static [&'static str],
    /// Restores fields of the old object (first) that the client may not change or omit. Runs after
    /// the fields are copied.
    pub reset_fields: fn(&Value, &mut Value),
    /// Runs instead of `Strategy::validate` and `Strategy::validate_update`.
    pub validate_update: ValidateUpdate,
}

impl SubresourceStrategy {
    pub const NONE: Self = Self {
        name: "",
        copy_fields: |_, _, _| {},
        metadata: &[],
        reset_fields: |_, _| {},
        validate_update: |_, _, _, _| {},
    };
    pub const STATUS: Self = Self {
        name: "status",
        copy_fields: |_, requested, new| copy_field(requested, new, "status"),
        metadata: &["annotations", "labels", "managedFields"],
        ..Self::NONE
    };
    /// A `/status` that cannot change labels.
    pub const STATUS_WITHOUT_LABELS: Self =
        Self { metadata: &["annotations", "managedFields"], ..Self::STATUS };
}

/// The rules for deleting an object.
pub struct DeleteStrategy {
    /// The reason why the object of this name cannot be deleted. As in Kubernetes, deleting the
    /// collection ignores it.
    pub protection: fn(&str) -> Option<&'static str>,
    /// `None` if the kind has no graceful deletion.
    pub grace_seconds: Option<GraceSeconds>,
    /// Whether dependents are orphaned if the client names no propagation policy.
    pub orphans_by_default: bool,
    /// The warning for a client that names no propagation policy.
    pub propagation_warning: Option<&'static str>,
    /// A finalizer that the object gets when its deletion begins.
    pub finalizer: Option<&'static str>,
    /// Whether a finalizer outside `metadata.finalizers` blocks the removal.
    pub is_blocked: fn(&Value) -> bool,
    /// Runs after the deletion timestamp is set, with the current time.
    pub mark_terminating: fn(&mut Value, Millis),
}

impl DeleteStrategy {
    pub const NONE: Self = Self {
        protection: |_| None,
        grace_seconds: None,
        orphans_by_default: false,
        propagation_warning: None,
        finalizer: None,
        is_blocked: |_| false,
        mark_terminating: |_, _| {},
    };

    /// Adds the kind's finalizer, unless the object has it or its deletion has begun.
    pub fn add_finalizer(&self, object: &mut Value) {
        let metadata = AnyObject::new(object).metadata();
        if let Some(finalizer) = self.finalizer
            && !metadata.deletion_timestamp().is_set()
            && !metadata.finalizers().contains(finalizer)
        {
            AnyObject::FIELD.metadata().finalizers().push(object, finalizer);
        }
    }
}

/// A value that only one object may have, such as a cluster IP. The owner's command creates
/// `object` if `key` does not exist.
pub struct Allocation {
    pub key: Key,
    pub object: Value,
    /// The server chose the value, so it may choose another after a conflict.
    pub random: bool,
    /// The error if the value is already allocated.
    pub conflict: Cause,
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

    /// Returns an object of `kind` in the storage version. It is copied only if it must be
    /// converted.
    #[must_use]
    pub fn storage_form<'a>(&self, kind: &Kind, object: &'a Value) -> Cow<'a, Value> {
        if self.applies_to(kind) {
            Cow::Owned((self.to_storage)(object.clone()))
        } else {
            Cow::Borrowed(object)
        }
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
    Usage(&'static UsageEvaluator),
}

/// The quota rules of a kind whose usage depends on the content of its objects (Kubernetes:
/// `quota.Evaluator`).
pub struct UsageEvaluator {
    /// Whether a name in `spec.hard` belongs to this kind. A name that no kind tracks is a resource
    /// of pods.
    pub tracks: fn(&str) -> bool,
    /// Adds the usage of one object.
    pub usage: fn(&Value, &mut Amounts),
    /// Whether an object is in a scope. If this is `None`, quotas with scopes ignore the kind.
    pub matches_scope: Option<fn(&Scope, &Value) -> bool>,
    /// Describes the resources in `spec.hard` that a new object must specify but does not. Empty if
    /// there are none.
    pub missing_resources: fn(&Amounts, &Value) -> String,
    /// Lets a recount decode only one of the objects that have the same usage.
    pub classes: Option<UsageClasses>,
}

/// The parts of a facet that determine an object's usage, apart from scopes.
pub struct UsageClasses {
    /// Describes the amounts that the object uses.
    pub field: SelectableField,
    /// Whether the object has released these amounts.
    pub is_finished: fn(&Facet) -> bool,
}

impl UsageEvaluator {
    pub const NONE: Self = Self {
        tracks: |_| false,
        usage: |_, _| {},
        matches_scope: None,
        missing_resources: |_, _| String::new(),
        classes: None,
    };
}

/// Gives `field` of `to` the value that it has in `from`, or removes it if it is missing or null
/// there.
pub(crate) fn copy_field(from: &Value, to: &mut Value, field: &str) {
    let Some(fields) = to.as_object_mut() else { return };
    match &from[field] {
        Value::Null => fields.remove(field),
        value => fields.insert(field.into(), value.clone()),
    };
}
