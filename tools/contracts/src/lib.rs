//! The contract tests of the node's interfaces. The tests of each real and each simulated
//! implementation call them.
#![allow(async_fn_in_trait, reason = "no caller needs a bound on a fixture's futures")]
pub mod addresses;
pub mod dns;
pub mod ingress;
pub mod plugin;
pub mod policy;
pub mod routes;
pub mod runtime;
pub mod service;
pub mod state_file;
pub mod usage;
pub mod volume;
