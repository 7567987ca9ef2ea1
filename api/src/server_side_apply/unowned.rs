//! The fields that never appear in managed fields.
use crate::server_side_apply::field_set::FieldSet;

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
    UNOWNED.iter().for_each(|path| set.drop_path(path));
}
