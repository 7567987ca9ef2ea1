//! JSON patch, merge patch and strategic merge patch. Each is a pure function that returns the
//! patched object or an error `Status`.
pub mod json;
pub mod merge;
pub mod strategic;
