//! The cloud provider: zones, machines and load balancers (upstream: cloud-controller-manager and
//! cluster-autoscaler).
pub mod grpc;
pub mod messages;
pub mod provider;
