//! The kind Job.
pub(crate) mod policies;
pub(crate) mod status;
