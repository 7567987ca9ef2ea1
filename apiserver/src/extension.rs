//! Calls to other people's servers: webhooks, aggregated API servers and token issuers.
pub(crate) mod admission;
pub mod client;
pub(crate) mod conversion_cache;
pub(crate) mod endpoints;
pub mod https_client;
pub(crate) mod outbound_https;
mod pool;
pub mod webhook_client;
