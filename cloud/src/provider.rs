//! The interface of a cloud provider, `rutter.cloud.v1`.
use crate::messages::{Cloud, Instance, LoadBalancer, LoadBalancerSpec, NewInstance};
use futures::future::BoxFuture;

/// The result of a call.
pub type Reply<'a, T> = BoxFuture<'a, Result<T, CloudError>>;

/// A cloud. Every call names the cluster's ID, and concerns only the resources of that cluster.
///
/// Every call may be repeated, and a call that fails may have taken effect. A call of a former
/// leader may arrive late. A list is complete or an error, and may show the cloud as it was up to
/// 30 s ago.
pub trait CloudProvider: Send + Sync + 'static {
    /// Returns what the cloud offers.
    fn describe<'a>(&'a self, cluster: &'a str) -> Reply<'a, Cloud>;

    /// Returns the machines of the cluster, including those that Rutter did not ask for.
    fn list_instances<'a>(&'a self, cluster: &'a str) -> Reply<'a, Vec<Instance>>;

    /// Creates a machine whose agent joins the cluster. If a machine has this node name already,
    /// returns it and creates none. It need not wait until the machine runs.
    fn create_instance<'a>(&'a self, cluster: &'a str, new: NewInstance) -> Reply<'a, Instance>;

    /// Deletes a machine that `create_instance` made, and returns when it no longer runs. An
    /// unknown ID is a success. Any other machine is [`CloudError::Refused`].
    fn delete_instance<'a>(&'a self, cluster: &'a str, id: &'a str) -> Reply<'a, ()>;

    /// Returns the load balancers of the cluster.
    fn list_load_balancers<'a>(&'a self, cluster: &'a str) -> Reply<'a, Vec<LoadBalancer>>;

    /// Creates or updates the one load balancer of a Service. An update keeps its addresses.
    fn ensure_load_balancer<'a>(
        &'a self,
        cluster: &'a str,
        spec: LoadBalancerSpec,
    ) -> Reply<'a, LoadBalancer>;

    /// Deletes the load balancer of a Service. An unknown uid is a success.
    fn delete_load_balancer<'a>(&'a self, cluster: &'a str, service_uid: &'a str) -> Reply<'a, ()>;
}

/// Why a call failed, with the provider's own message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CloudError {
    /// There were too many calls, so all calls pause (gRPC: `RESOURCE_EXHAUSTED`).
    #[error("the cloud provider limits the rate of calls: {0}")]
    Throttled(String),
    /// The call had no effect, and is unlikely to succeed soon: the request is invalid or not
    /// supported, or a zone has no capacity (gRPC: `INVALID_ARGUMENT`, `FAILED_PRECONDITION`,
    /// `PERMISSION_DENIED`, `UNIMPLEMENTED`).
    #[error("the cloud provider refused: {0}")]
    Refused(String),
    /// Any other failure, including a missing or malformed reply. The call may have taken effect.
    #[error("the cloud provider failed: {0}")]
    Failed(String),
}
