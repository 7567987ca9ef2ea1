//! Serves any [`CloudProvider`].
use super::calls::{self, ClusterRequest, Deleted, InstanceList, LoadBalancerList};
use crate::provider::CloudProvider;
use bytes::Bytes;
use grpc::{Handler, Message as _, Status, decode};
use std::sync::Arc;
use tokio::net::UnixListener;

/// Accepts connections until the future is dropped. The socket's permissions decide who may call.
pub async fn serve(provider: Arc<dyn CloudProvider>, listener: UnixListener) {
    grpc::serve(handler(provider), listener).await;
}

/// Serves one connection, whose client the caller has authenticated. If the client cancels a call,
/// its future is dropped.
pub async fn serve_connection(
    provider: Arc<dyn CloudProvider>,
    stream: impl https::Stream + 'static,
) {
    grpc::serve_connection(handler(provider), Box::new(stream)).await;
}

fn handler(provider: Arc<dyn CloudProvider>) -> Handler {
    Arc::new(move |path, body| Box::pin(dispatch(provider.clone(), path.into(), body)))
}

async fn dispatch(
    provider: Arc<dyn CloudProvider>,
    path: String,
    body: Bytes,
) -> Result<Vec<u8>, Status> {
    match path.strip_prefix(calls::SERVICE) {
        Some(calls::DESCRIBE) => {
            let ClusterRequest { cluster } = decode(body)?;
            Ok(provider.describe(&cluster).await?.encode_to_vec())
        }
        Some(calls::LIST_INSTANCES) => {
            let ClusterRequest { cluster } = decode(body)?;
            Ok(InstanceList { instances: provider.list_instances(&cluster).await? }.encode_to_vec())
        }
        Some(calls::CREATE_INSTANCE) => {
            let calls::CreateInstanceRequest { cluster, instance } = decode(body)?;
            Ok(provider
                .create_instance(&cluster, instance.unwrap_or_default())
                .await?
                .encode_to_vec())
        }
        Some(calls::DELETE_INSTANCE) => {
            let calls::DeleteInstanceRequest { cluster, id } = decode(body)?;
            provider.delete_instance(&cluster, &id).await?;
            Ok(Deleted {}.encode_to_vec())
        }
        Some(calls::LIST_LOAD_BALANCERS) => {
            let ClusterRequest { cluster } = decode(body)?;
            let load_balancers = provider.list_load_balancers(&cluster).await?;
            Ok(LoadBalancerList { load_balancers }.encode_to_vec())
        }
        Some(calls::ENSURE_LOAD_BALANCER) => {
            let calls::EnsureLoadBalancerRequest { cluster, spec } = decode(body)?;
            Ok(provider
                .ensure_load_balancer(&cluster, spec.unwrap_or_default())
                .await?
                .encode_to_vec())
        }
        Some(calls::DELETE_LOAD_BALANCER) => {
            let calls::DeleteLoadBalancerRequest { cluster, service_uid } = decode(body)?;
            provider.delete_load_balancer(&cluster, &service_uid).await?;
            Ok(Deleted {}.encode_to_vec())
        }
        _ => Err(Status::unimplemented(format!("unknown method {path}"))),
    }
}
