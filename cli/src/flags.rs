//! Groups of flags that several subcommands share.
pub mod addresses;
pub mod audit;
pub mod authentication;
pub(crate) mod cloud;
pub mod cluster;
pub mod election;
pub(crate) mod images;
pub(crate) mod join_token;
pub(crate) mod network;
pub(crate) mod object;
pub(crate) mod parts;
pub(crate) mod passphrase;
pub(crate) mod registration;
pub(crate) mod resources;
pub mod retention;
pub(crate) mod scope;
pub(crate) mod when;
