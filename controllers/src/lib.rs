//! The Kubernetes controllers, one file each (upstream: kube-controller-manager).
//!
//! A controller is a pure function from a `Context` and a key to writes. It uses no clock, random
//! numbers or I/O, and keeps no state between decisions. `framework/` has the shared code.
//!
//! Each controller's file has the three functions of a [`Controller`]: `keys` says which keys a
//! change affects, `all` lists the keys with which a new leader starts, and `decide` returns the
//! writes for one key. `node_lease.rs` is a small example, and `replica_set.rs` a typical one.
//!
//! Three habits recur in all files:
//! - `keys` runs for every change in the cluster, so it avoids decoding objects. It reads their
//!   facets, or searches their JSON with `Object::mentions`.
//! - A decision stops when its command is full. Its writes queue the key again, and the next
//!   decision continues.
//! - A timer starts at a time that is stored in an object, so it survives a change of leader.
//!   `View::timer_start` corrects a start that lies in the future because the time was set back.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod admission_policy_status;
mod api_service;
mod attach_detach;
mod bind_review;
mod bootstrap;
mod certificate_cleaner;
pub mod cloud;
pub mod cluster_dns;
mod cluster_role_aggregation;
mod cron_job;
mod custom_resource_definition;
mod daemon_set;
mod deployment;
mod disruption;
mod endpoint_slice;
mod endpoint_slice_mirroring;
mod endpoints;
mod ephemeral_volume;
mod event_ttl;
mod flow_schema;
pub mod framework;
mod garbage_collector;
pub mod horizontal_pod_autoscaler;
mod ingress;
mod job;
pub mod limits;
mod memory;
pub mod migration;
mod namespace;
mod node_ipam;
mod node_lease;
mod node_lifecycle;
mod persistent_volume;
mod pod_gc;
mod replica_set;
mod resource_quota;
mod service_account;
mod service_account_token_secret;
mod service_cidr;
pub mod service_load_balancer;
mod stateful_set;
mod storage_protection;
mod token_cleaner;

pub use node_lifecycle::shows_lost_node;

use framework::controller::Controller;

/// Returns all controllers, in the order in which a new leader asks them for their keys.
///
/// A new controller runs once it is in this list. The list can be a constant, because a controller
/// is only a name and three functions, without any state.
#[must_use]
pub fn all() -> &'static [Controller] {
    &[
        bootstrap::CONTROLLER,
        cluster_role_aggregation::CONTROLLER,
        service_account::CONTROLLER,
        service_account_token_secret::CONTROLLER,
        namespace::CONTROLLER,
        custom_resource_definition::CONTROLLER,
        api_service::CONTROLLER,
        admission_policy_status::CONTROLLER,
        flow_schema::CONTROLLER,
        garbage_collector::CONTROLLER,
        node_ipam::CONTROLLER,
        node_lifecycle::CONTROLLER,
        node_lease::CONTROLLER,
        cluster_dns::CONTROLLER,
        pod_gc::CONTROLLER,
        deployment::CONTROLLER,
        replica_set::CONTROLLER,
        replica_set::REPLICATION_CONTROLLER,
        job::CONTROLLER,
        cron_job::CONTROLLER,
        stateful_set::CONTROLLER,
        daemon_set::CONTROLLER,
        ephemeral_volume::CONTROLLER,
        persistent_volume::CONTROLLER,
        storage_protection::CONTROLLER,
        attach_detach::CONTROLLER,
        endpoint_slice::CONTROLLER,
        endpoints::CONTROLLER,
        endpoint_slice_mirroring::CONTROLLER,
        service_cidr::CONTROLLER,
        service_load_balancer::CONTROLLER,
        ingress::CONTROLLER,
        disruption::CONTROLLER,
        horizontal_pod_autoscaler::CONTROLLER,
        resource_quota::CONTROLLER,
        certificate_cleaner::CONTROLLER,
        token_cleaner::CONTROLLER,
        event_ttl::CONTROLLER,
        memory::CONTROLLER,
        bind_review::CONTROLLER,
        cloud::node::CONTROLLER,
        cloud::drain::CONTROLLER,
        cloud::load_balancer::CONTROLLER,
    ]
}
