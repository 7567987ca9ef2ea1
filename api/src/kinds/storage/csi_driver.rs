//! CSIDriver: the capabilities of a CSI volume driver.
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, immutable, number, one_of, optional_one_of, texts};
use crate::validation::errors::FieldErrors;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "csidrivers.storage.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    // A new driver has no generation.
    prepare: |request, driver| {
        if let Some(old) = request.old.filter(|old| old["spec"] != driver["spec"]) {
            driver["metadata"]["generation"] = json!(number(&old["metadata"], "generation") + 1);
        }
        Ok(())
    },
    columns: COLUMNS,
    unconditional_update: false,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text(
        "AttachRequired",
        "Whether its volumes are attached to a node before they are mounted.",
        |object, _| cells::flag(&object["spec"]["attachRequired"]),
    ),
    Column::text(
        "PodInfoOnMount",
        "Whether the driver receives pod information on mount.",
        |object, _| cells::flag(&object["spec"]["podInfoOnMount"]),
    ),
    Column::text(
        "StorageCapacity",
        "Whether scheduling considers storage capacity.",
        |object, _| cells::flag(&object["spec"]["storageCapacity"]),
    ),
    Column::AGE,
];

fn default(spec: &mut Value) {
    for (field, default) in [
        ("attachRequired", true),
        ("podInfoOnMount", false),
        ("storageCapacity", false),
        ("requiresRepublish", false),
        ("seLinuxMount", false),
    ] {
        set(spec, field, json!(default));
    }
    set(spec, "fsGroupPolicy", json!("ReadWriteOnceWithFSType"));
    set(spec, "volumeLifecycleModes", json!(["Persistent"]));
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    optional_one_of(
        spec,
        "fsGroupPolicy",
        "spec",
        &["File", "None", "ReadWriteOnceWithFSType"],
        errors,
    );
    let mut seen = BTreeSet::new();
    for (index, request) in items(spec, "tokenRequests").iter().enumerate() {
        let path = format!("spec.tokenRequests[{index}]");
        if !seen.insert(text(request, "audience")) {
            errors.duplicate(child_path(&path, "audience"), &text(request, "audience").into());
            continue;
        }
        let seconds = &request["expirationSeconds"];
        let field = child_path(&path, "expirationSeconds");
        match seconds.as_i64() {
            Some(short) if short < 600 => {
                errors.invalid(field, seconds, "may not specify a duration less than 10 minutes");
            }
            Some(long) if long > 1 << 32 => {
                errors.invalid(
                    field,
                    seconds,
                    "may not specify a duration larger than 2^32 seconds",
                );
            }
            _ => {}
        }
    }
    if let Some(flag) = spec.get("serviceAccountTokenInSecrets")
        && seen.is_empty()
    {
        let detail = "serviceAccountTokenInSecrets is set but no tokenRequests are specified";
        errors.invalid("spec.serviceAccountTokenInSecrets", flag, detail);
    }
    for mode in texts(spec, "volumeLifecycleModes") {
        one_of("spec.volumeLifecycleModes", mode, &["Persistent", "Ephemeral"], errors);
    }
    let seconds = &spec["nodeAllocatableUpdatePeriodSeconds"];
    if seconds.as_i64().is_some_and(|seconds| seconds < 10) {
        let detail = "must be greater than or equal to 10 seconds";
        errors.invalid("spec.nodeAllocatableUpdatePeriodSeconds", seconds, detail);
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    // Kubernetes' message has this misspelled path.
    immutable(&old["attachRequired"], &new["attachRequired"], "spec.attachedRequired", errors);
    let modes = "volumeLifecycleModes";
    immutable(&old[modes], &new[modes], "spec.volumeLifecycleModes", errors);
}
