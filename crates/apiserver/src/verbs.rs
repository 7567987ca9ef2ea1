//! The verbs: a call in, a response out. Each is read, decide, one command; what they share is in the rooms beside them.
pub mod create;
pub mod delete;
pub mod patch;
pub mod update;
