//! RoleBinding: grants a role to subjects in one namespace. ClusterRoleBinding grants it in the
//! whole cluster.
use crate::kinds::field_setters::{items_mut, object_mut, set, set_if_zero};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{elements, items, text};
use crate::validation::checks::{invalid_formatted, one_of};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "rolebindings.rbac.authorization.k8s.io",
    default: |_, object| default(object),
    validate_name: |_, name| names::path_segment(name),
    validate: |_, binding, errors| validate(binding, true, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    columns: COLUMNS,
    create_on_update: true,
    ..Strategy::NONE
};

pub const CLUSTER_STRATEGY: Strategy = Strategy {
    resource: "clusterrolebindings.rbac.authorization.k8s.io",
    validate: |_, binding, errors| validate(binding, false, errors),
    ..STRATEGY
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Role", "The granted role.", |object, _| cells::reference(&object["roleRef"])),
    Column::AGE,
    Column::text("Users", "The users that are bound.", |object, _| subjects_cell(object, "User"))
        .wide(),
    Column::text("Groups", "The groups that are bound.", |object, _| {
        subjects_cell(object, "Group")
    })
    .wide(),
    Column::text("ServiceAccounts", "The service accounts that are bound.", |object, _| {
        subjects_cell(object, "ServiceAccount")
    })
    .wide(),
];

const GROUP: &str = "rbac.authorization.k8s.io";

fn default(value: &mut Value) {
    set_if_zero(object_mut(value, "roleRef"), "apiGroup", json!("rbac.authorization.k8s.io"));
    for subject in items_mut(value, "subjects") {
        if subject["kind"] != "ServiceAccount" {
            set(subject, "apiGroup", json!("rbac.authorization.k8s.io"));
        }
    }
}

/// Validates a RoleBinding or ClusterRoleBinding.
fn validate(value: &Value, namespaced: bool, errors: &mut FieldErrors) {
    let role = &value["roleRef"];
    one_of("roleRef.apiGroup", text(role, "apiGroup"), &[GROUP], errors);
    let kinds: &[&str] = if namespaced { &["Role", "ClusterRole"] } else { &["ClusterRole"] };
    one_of("roleRef.kind", text(role, "kind"), kinds, errors);
    match text(role, "name") {
        "" => errors.required("roleRef.name", ""),
        name => {
            for detail in names::path_segment(name) {
                errors.invalid_text("roleRef.name", name, &detail);
            }
        }
    }
    for (index, subject) in items(value, "subjects").iter().enumerate() {
        validate_subject(subject, &format!("subjects[{index}]"), namespaced, errors);
    }
}

fn validate_subject(subject: &Value, path: &str, namespaced: bool, errors: &mut FieldErrors) {
    let kind = text(subject, "kind");
    let name = text(subject, "name");
    let group = text(subject, "apiGroup");
    if name.is_empty() {
        errors.required(format!("{path}.name"), "");
    }
    match kind {
        "ServiceAccount" => {
            if !name.is_empty() {
                for detail in names::subdomain(name) {
                    errors.invalid_text(format!("{path}.name"), name, &detail);
                }
            }
            one_of(&format!("{path}.apiGroup"), group, &[""], errors);
            // A ClusterRoleBinding has no namespace that the subject could inherit.
            if text(subject, "namespace").is_empty() && !namespaced {
                errors.required(format!("{path}.namespace"), "");
            }
        }
        "User" | "Group" => one_of(&format!("{path}.apiGroup"), group, &[GROUP], errors),
        other => {
            one_of(&format!("{path}.kind"), other, &["ServiceAccount", "User", "Group"], errors)
        }
    }
}

/// `roleRef` is immutable.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if old["roleRef"] != new["roleRef"] {
        invalid_formatted(
            "roleRef",
            &format_role_ref(&new["roleRef"]),
            "cannot change roleRef",
            errors,
        );
    }
}

/// `rbac.RoleRef{APIGroup:…, Kind:…, Name:…}`.
fn format_role_ref(role: &Value) -> String {
    let group = text(role, "apiGroup");
    let kind = text(role, "kind");
    let name = text(role, "name");
    format!("rbac.RoleRef{{APIGroup:{group:?}, Kind:{kind:?}, Name:{name:?}}}")
}

fn subjects_cell(binding: &Value, kind: &str) -> String {
    let found = elements(&binding["subjects"]).iter().filter(|subject| subject["kind"] == kind);
    let name = |subject: &Value| {
        let name = cells::scalar(&subject["name"]).unwrap_or_default();
        if kind == "ServiceAccount" {
            format!("{}/{name}", cells::scalar(&subject["namespace"]).unwrap_or_default())
        } else {
            name
        }
    };
    found.map(name).collect::<Vec<_>>().join(", ")
}
