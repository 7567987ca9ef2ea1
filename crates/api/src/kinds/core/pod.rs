//! The kind Pod.
pub(crate) mod affinity;
pub(crate) mod columns;
pub(crate) mod containers;
pub(crate) mod defaults;
pub(crate) mod environment;
pub(crate) mod os;
pub(crate) mod probes;
pub mod qos;
pub(crate) mod requests;
pub mod resources;
pub(crate) mod security_context;
pub(crate) mod update;
pub(crate) mod validation;
pub(crate) mod volumes;
