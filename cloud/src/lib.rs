//! The interface to a cloud provider, the decisions about its machines and load balancers, and the
//! example provider `local` (upstream: cloud-controller-manager and cluster-autoscaler). The leader
//! runs the decisions in `control/src/cloud_manager.rs`.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod calls;
pub mod description;
pub mod grpc;
pub mod instances;
pub mod limits;
pub mod load_balancers;
pub mod local;
pub mod messages;
pub mod observer;
pub mod provider;
pub mod scaling;
#[cfg(test)]
mod tests;
