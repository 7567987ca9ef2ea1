//! Test support for `real_faults` and `network`: hosts, processes, clients, workload, faults, and
//! the evidence for the invariants.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]
pub(crate) mod client;
pub(crate) mod evidence;
pub(crate) mod faults;
pub(crate) mod processes;
pub(crate) mod topology;
pub(crate) mod workload;
