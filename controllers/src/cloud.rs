//! The decisions about Rutter's own cloud provider. They read what the leader has observed in the
//! cloud (`api::cloud`), and never call the provider.
pub mod drain;
pub mod load_balancer;
pub(crate) mod node;
