//! The call of a handler (`dispatch`), and the handlers other than those in `read`, `write` and
//! `streams`.
pub mod binding;
pub mod component_status;
pub mod dispatch;
pub mod eviction;
pub(crate) mod forward;
pub mod history;
pub(crate) mod large_request;
pub(crate) mod metrics_page;
pub mod non_resource;
mod recording;
pub mod resource_metrics;
pub mod reviews;
pub mod scale;
pub mod token;
mod yaml;
