//! Reports of a run, as text and as a timeline.
pub(crate) mod text;
pub(crate) mod timeline;
