//! IPAddress: records that an IP address is allocated. The name of the object is the address.
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::validation::checks::{immutable, optional_name, require_name};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, names};
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "ipaddresses.networking.k8s.io",
    validate_name: |_, name| ip::check_canonical(name),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    selectable_fields: &[
        SelectableField::at("spec.parentRef.name"),
        SelectableField::at("spec.parentRef.resource"),
    ],
    columns: COLUMNS,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("ParentRef", "The object that uses the address.", |object, _| {
        cells::text_or(&object["spec"]["parentRef"]["name"], "")
    }),
    Column::AGE,
];

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let parent = &spec["parentRef"];
    let path = "spec.parentRef";
    if !parent.is_object() {
        errors.required(path, "");
        return;
    }
    optional_name(parent, "group", path, names::subdomain, errors);
    require_name(parent, "resource", path, names::path_segment, errors);
    require_name(parent, "name", path, names::path_segment, errors);
    optional_name(parent, "namespace", path, names::path_segment, errors);
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    immutable(&old["parentRef"], &new["parentRef"], "spec.parentRef", errors);
}
