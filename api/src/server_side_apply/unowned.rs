//! The fields that never appear in managed fields.
use crate::server_side_apply::field_set::{FieldSet, PathElement};

/// The object's identity and the metadata that the server sets.
pub(super) const UNOWNED: [&[&str]; 11] = [
    &["apiVersion"],
    &["kind"],
    &["metadata"],
    &["metadata", "name"],
    &["metadata", "namespace"],
    &["metadata", "creationTimestamp"],
    &["metadata", "selfLink"],
    &["metadata", "uid"],
    &["metadata", "generation"],
    &["metadata", "managedFields"],
    &["metadata", "resourceVersion"],
];

pub(super) fn strip(set: &mut FieldSet) {
    strip_below(set, None);
}

fn strip_below(set: &mut FieldSet, parent: Option<&str>) {
    set.below.retain(|step, below| {
        let PathElement::Field(name) = step else { return true };
        let path: &[&str] = match parent {
            Some(parent) => &[parent, name],
            None => &[name],
        };
        if !UNOWNED.contains(&path) {
            return true;
        }
        below.member = false;
        if parent.is_none() {
            strip_below(below, Some(name));
        }
        !below.is_empty()
    });
}
