//! Groups of flags that several subcommands share.
pub(crate) mod addresses;
pub(crate) mod audit;
pub(crate) mod authentication;
pub(crate) mod cloud;
pub(crate) mod cluster;
pub(crate) mod election;
pub(crate) mod images;
pub(crate) mod join_token;
pub(crate) mod network;
pub(crate) mod object;
pub(crate) mod parts;
pub(crate) mod passphrase;
pub(crate) mod registration;
pub(crate) mod resources;
pub(crate) mod retention;
pub(crate) mod scope;
pub(crate) mod when;
