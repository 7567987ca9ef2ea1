//! The crate's integration tests, in one executable so that they are linked only once.
mod ingress_contract;
mod proxies;
