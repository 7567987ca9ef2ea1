//! Groups of flags that several subcommands share.
pub mod addresses;
pub mod audit;
pub mod authentication;
pub mod backups;
pub(crate) mod cloud;
pub mod cluster;
pub(crate) mod consent;
pub mod election;
pub(crate) mod join_token;
pub(crate) mod launch;
pub(crate) mod object;
pub(crate) mod parts;
pub(crate) mod passphrase;
pub mod retention;
pub(crate) mod scope;
pub mod tasks;
pub(crate) mod undo;
pub(crate) mod when;

// These configure a node.
#[cfg(target_os = "linux")]
pub(crate) mod images;
#[cfg(target_os = "linux")]
pub(crate) mod network;
#[cfg(target_os = "linux")]
pub(crate) mod registration;
#[cfg(target_os = "linux")]
pub(crate) mod resources;
