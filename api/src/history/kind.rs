//! The definition of one kind of the group.
use serde_json::Value;

/// Describes one namespaced kind of the group.
pub struct HistoryKind {
    pub kind: &'static str,
    pub plural: &'static str,
    pub verbs: &'static [&'static str],
    /// The `openAPIV3Schema`, which `kubectl explain` shows.
    pub schema: fn() -> Value,
    /// The name and the JSONPath of each column.
    pub columns: &'static [(&'static str, &'static str)],
}
