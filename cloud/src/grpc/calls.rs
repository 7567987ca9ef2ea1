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

grpc::protobuf_messages! {
    struct ClusterRequest {
        #[1, string] cluster: String,
    }

    struct CreateInstanceRequest {
        #[1, string] cluster: String,
        #[2, message, optional] instance: Option<NewInstance>,
    }

    struct DeleteInstanceRequest {
        #[1, string] cluster: String,
        #[2, string] id: String,
    }

    struct EnsureLoadBalancerRequest {
        #[1, string] cluster: String,
        #[2, message, optional] spec: Option<LoadBalancerSpec>,
    }

    struct DeleteLoadBalancerRequest {
        #[1, string] cluster: String,
        #[2, string] service_uid: String,
    }

    struct InstanceList {
        #[1, message, repeated] instances: Vec<Instance>,
    }

    struct LoadBalancerList {
        #[1, message, repeated] load_balancers: Vec<LoadBalancer>,
    }

    struct Deleted {}
}
