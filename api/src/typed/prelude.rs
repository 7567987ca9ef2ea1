//! The names that the generated modules use.
pub(super) use super::enums::*;
pub(super) use super::macros::{kind, view};
pub(super) use super::values::{Amount, IntOrString, List, Map, Time};
pub(super) use serde_json::Value;
