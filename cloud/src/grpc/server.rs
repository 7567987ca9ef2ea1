//! Serves any [`CloudProvider`].
use super::calls::{self, ClusterRequest, Deleted, InstanceList, LoadBalancerList};
use super::wire::{self, decode, encode};
use crate::limits::ACCEPT_PAUSE;
use crate::provider::{CloudError, CloudProvider};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixListener;

/// Accepts connections until the future is dropped. The socket's permissions decide who may call.
pub async fn serve(provider: Arc<dyn CloudProvider>, listener: UnixListener) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                rt::spawn("cloud connection", serve_connection(provider.clone(), stream));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection, will retry");
                rt::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves one connection, whose client the caller has authenticated. If the client cancels a call,
/// its future is dropped.
pub async fn serve_connection<S>(provider: Arc<dyn CloudProvider>, stream: S)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let service = hyper::service::service_fn(move |request| {
        let provider = provider.clone();
        async move {
            let reply = dispatch(&*provider, request).await;
            let trailers = std::future::ready(Some(Ok(wire::trailers(reply.as_ref().err()))));
            let body = Full::new(reply.unwrap_or_default()).with_trailers(trailers);
            Response::builder().header(CONTENT_TYPE, wire::MEDIA_TYPE).body(body)
        }
    });
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    if let Err(error) = server.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "a connection ended");
    }
}

async fn dispatch(
    provider: &dyn CloudProvider,
    request: Request<Incoming>,
) -> Result<Bytes, CloudError> {
    let (head, body) = request.into_parts();
    let body = wire::read(body).await?.to_bytes();
    match head.uri.path().strip_prefix(calls::SERVICE) {
        Some(calls::DESCRIBE) => {
            let ClusterRequest { cluster } = decode(&body)?;
            Ok(encode(&provider.describe(&cluster).await?))
        }
        Some(calls::LIST_INSTANCES) => {
            let ClusterRequest { cluster } = decode(&body)?;
            Ok(encode(&InstanceList { instances: provider.list_instances(&cluster).await? }))
        }
        Some(calls::CREATE_INSTANCE) => {
            let calls::CreateInstanceRequest { cluster, instance } = decode(&body)?;
            Ok(encode(&provider.create_instance(&cluster, instance.unwrap_or_default()).await?))
        }
        Some(calls::DELETE_INSTANCE) => {
            let calls::DeleteInstanceRequest { cluster, id } = decode(&body)?;
            provider.delete_instance(&cluster, &id).await?;
            Ok(encode(&Deleted {}))
        }
        Some(calls::LIST_LOAD_BALANCERS) => {
            let ClusterRequest { cluster } = decode(&body)?;
            let load_balancers = provider.list_load_balancers(&cluster).await?;
            Ok(encode(&LoadBalancerList { load_balancers }))
        }
        Some(calls::ENSURE_LOAD_BALANCER) => {
            let calls::EnsureLoadBalancerRequest { cluster, spec } = decode(&body)?;
            Ok(encode(&provider.ensure_load_balancer(&cluster, spec.unwrap_or_default()).await?))
        }
        Some(calls::DELETE_LOAD_BALANCER) => {
            let calls::DeleteLoadBalancerRequest { cluster, service_uid } = decode(&body)?;
            provider.delete_load_balancer(&cluster, &service_uid).await?;
            Ok(encode(&Deleted {}))
        }
        _ => Err(CloudError::Refused(format!("unknown method {}", head.uri.path()))),
    }
}
