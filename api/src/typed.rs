//! Typed views of the built-in kinds, so that the compiler checks the names of fields.
//!
//! JSON stays the stored form. A view borrows a [`Value`](serde_json::Value) and has one method for
//! each field. A missing message, string, list or map reads as empty, and a missing number as
//! `None`. A [`Field`] is the path to a field, with which the field is written or decoded alone.
//!
//! ```ignore
//! use api::typed::PodPhase;
//! use api::typed::core_v1::Pod;
//!
//! let mut json = serde_json::json!({"spec": {"nodeName": "n1"}});
//! Pod::FIELD.status().phase().set(&mut json, PodPhase::Failed);
//!
//! let pod = Pod::new(&json);
//! assert_eq!(pod.spec().node_name(), "n1");
//! assert!(pod.status().phase().is_terminal());
//! ```
//!
//! `tools/tidy/src/typed_views.rs` generates the modules that are named after API groups, and lists
//! the kinds that have a view.
mod enums;
mod field;
mod macros;
mod prelude;
mod values;

pub mod admissionregistration_v1;
pub mod apiregistration_v1;
pub mod apps_v1;
pub mod autoscaling_v2;
pub mod batch_v1;
pub mod certificates_v1;
pub mod coordination_v1;
pub mod core_v1;
pub mod discovery_v1;
pub mod flowcontrol_v1;
pub mod meta_v1;
pub mod networking_v1;
pub mod node_v1;
pub mod policy_v1;
pub mod rbac_v1;
pub mod scheduling_v1;
pub mod scheduling_v1alpha2;
pub mod storage_v1;

pub use enums::*;
pub use field::Field;
pub use values::{Amount, FromJson, IntOrString, List, Map, Rounding, Time};

macros::view! {
    AnyObject;
    api_version "apiVersion": &'a str,
    kind "kind": &'a str,
    metadata "metadata": meta_v1::ObjectMeta<'a>,
}

#[cfg(test)]
mod tests;
