//! The crate's integration tests, in one executable so that they are linked only once.
mod excerpts;
mod field_ownership;
mod patches;
mod quantities;
mod selectors;
mod strategic_merge_patch;
