//! Reports of a run: a text, and marks for the console.
pub(crate) mod marks;
pub(crate) mod text;
