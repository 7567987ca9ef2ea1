//! The interfaces through which the API server reaches the rest of its member. The crate `control`
//! implements them, and passes them in `ServerConfig`.
pub mod audit_sink;
pub mod metrics_source;
pub mod nodes;
pub mod operator;
