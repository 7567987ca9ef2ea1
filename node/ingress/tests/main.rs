//! The crate's integration tests, in one executable so that they are linked only once.
mod proxies;
