//! Code that several controllers share.
//!
//! Begin with `controller`, which defines a controller and the steps that complete each decision.
//! `writes` builds single writes, and `admission` and `quota` check them.
pub mod admission;
mod allocations;
pub(crate) mod binds;
pub mod controller;
pub(crate) mod controller_revisions;
pub mod events;
pub(crate) mod failure_backoff;
pub(crate) mod fields;
pub(crate) mod namespaces;
pub mod objects;
pub(crate) mod owner_lookup;
pub(crate) mod owner_references;
pub(crate) mod pods;
pub mod previews;
pub mod quota;
pub(crate) mod retry_rejected;
pub mod selectors;
pub(crate) mod service_endpoints;
pub mod writes;
