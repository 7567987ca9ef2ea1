//! ServiceCIDR: a range of cluster IPs for Services.
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::elements;
use crate::validation::checks::{IMMUTABLE, invalid_each, invalid_without_value, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::ip;
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "servicecidrs.networking.k8s.io",
    validate_create: |_, object, errors| validate_create(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    columns: COLUMNS,
    subresources: &[SubresourceStrategy::STATUS_WITHOUT_LABELS],
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("CIDRs", "The ranges for cluster IPs.", |object, _| {
        cells::join(elements(&object["spec"]["cidrs"]).iter().filter_map(cells::scalar), "<none>")
    }),
    Column::AGE,
];

fn validate_create(spec: &Value, errors: &mut FieldErrors) {
    let path = "spec.cidrs";
    let ranges = texts(spec, "cidrs");
    if ranges.is_empty() {
        errors.required(path, "at least one CIDR required");
        return;
    }
    if ranges.len() > 2 {
        errors.invalid(path, spec, "may only hold up to 2 values");
        return;
    }
    for (index, range) in ranges.iter().enumerate() {
        invalid_each(&format!("{path}[{index}]"), range, ip::check_canonical_cidr(range), errors);
    }
    let families: Vec<bool> = ranges
        .iter()
        .filter_map(|range| ip::parse_cidr(range))
        .map(|(first, _)| first.is_ipv4())
        .collect();
    if families.len() == 2 && families[0] == families[1] {
        let detail = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and \
            2001:db8::/64";
        errors.invalid(path, &spec["cidrs"], detail);
    }
}

/// The only allowed change is adding a CIDR of the second IP family.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let before = texts(old, "cidrs");
    let after = texts(new, "cidrs");
    if before.len() == after.len() || (before.len() == 1 && after.len() == 2) {
        for (index, (before, after)) in before.iter().zip(&after).enumerate() {
            if before != after {
                errors.invalid_text(format!("spec.cidrs[{index}]"), after, IMMUTABLE);
            }
        }
    } else if after.is_empty() {
        invalid_without_value("spec.cidrs", IMMUTABLE, errors);
    } else {
        errors.invalid("spec.cidrs", &new["cidrs"], IMMUTABLE);
    }
}
