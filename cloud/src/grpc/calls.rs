//! The names of the calls, and the messages that hold their arguments and results.
use crate::messages::{Instance, LoadBalancer, LoadBalancerSpec, NewInstance};

/// The path of each call begins with this.
pub(super) const SERVICE: &str = "/rutter.cloud.v1.CloudProvider/";

pub(super) const DESCRIBE: &str = "Describe";
pub(super) const LIST_INSTANCES: &str = "ListInstances";
pub(super) const CREATE_INSTANCE: &str = "CreateInstance";
pub(super) const DELETE_INSTANCE: &str = "DeleteInstance";
pub(super) const LIST_LOAD_BALANCERS: &str = "ListLoadBalancers";
pub(super) const ENSURE_LOAD_BALANCER: &str = "EnsureLoadBalancer";
pub(super) const DELETE_LOAD_BALANCER: &str = "DeleteLoadBalancer";

#[derive(prost::Message)]
pub(super) struct ClusterRequest {
    #[prost(string, tag = "1")]
    pub cluster: String,
}

#[derive(prost::Message)]
pub(super) struct CreateInstanceRequest {
    #[prost(string, tag = "1")]
    pub cluster: String,
    #[prost(message, optional, tag = "2")]
    pub instance: Option<NewInstance>,
}

#[derive(prost::Message)]
pub(super) struct DeleteInstanceRequest {
    #[prost(string, tag = "1")]
    pub cluster: String,
    #[prost(string, tag = "2")]
    pub id: String,
}

#[derive(prost::Message)]
pub(super) struct EnsureLoadBalancerRequest {
    #[prost(string, tag = "1")]
    pub cluster: String,
    #[prost(message, optional, tag = "2")]
    pub spec: Option<LoadBalancerSpec>,
}

#[derive(prost::Message)]
pub(super) struct DeleteLoadBalancerRequest {
    #[prost(string, tag = "1")]
    pub cluster: String,
    #[prost(string, tag = "2")]
    pub service_uid: String,
}

#[derive(prost::Message)]
pub(super) struct InstanceList {
    #[prost(message, repeated, tag = "1")]
    pub instances: Vec<Instance>,
}

#[derive(prost::Message)]
pub(super) struct LoadBalancerList {
    #[prost(message, repeated, tag = "1")]
    pub load_balancers: Vec<LoadBalancer>,
}

#[derive(prost::Message)]
pub(super) struct Deleted {}
