//! The subcommands of `rutter`. Each module has its flags and a function that runs it.
pub(crate) mod asof;
pub(crate) mod bench;
pub(crate) mod control;
pub(crate) mod image;
pub(crate) mod ingress;
pub(crate) mod kubeconfig;
pub(crate) mod log;
pub(crate) mod manual;
pub(crate) mod member;
pub(crate) mod node;
pub(crate) mod purge;
pub(crate) mod replay;
pub(crate) mod simulate;
pub(crate) mod status;
pub(crate) mod token;
pub(crate) mod up;
pub(crate) mod why;
