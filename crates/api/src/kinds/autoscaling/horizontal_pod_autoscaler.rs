//! The kind HorizontalPodAutoscaler.
pub(crate) mod v1;
