//! Streaming subresources: log, exec, attach, port-forward and proxy. They reach the pod's node
//! through the `nodes` interface and write nothing to the Raft log.
mod connect;
mod exec;
mod exec_spdy;
mod exec_websocket;
mod log;
mod node_frames;
mod node_proxy;
mod pod_connection;
mod pod_target;
mod port_forward_spdy;
mod port_forward_websocket;
mod proxy;
mod proxy_html;
mod spdy_transport;
mod tls;
mod websocket_message;

use crate::http::request::Response;
use crate::http::websocket::Handshake;
use crate::request::info::RequestInfo;
use crate::request::resource::ResourceRequest;
use api::status::Status;

/// Whether the target is a streaming subresource.
#[must_use]
pub fn is_stream(target: &RequestInfo) -> bool {
    target.group.is_empty()
        && matches!(
            (target.resource.as_str(), target.subresource.as_str()),
            ("pods", "log" | "exec" | "attach" | "portforward" | "proxy")
                | ("services" | "nodes", "proxy")
        )
}

/// Dispatches a request for a streaming subresource.
///
/// # Errors
/// 404, 400 if the pod or container cannot be streamed, 405 under `/asof/`, or the node's error.
pub async fn serve(mut request: ResourceRequest) -> Result<Response, Status> {
    if request.past.is_some() {
        return Err(Status::new(
            405,
            "MethodNotAllowed",
            "logs, exec, attach, port-forward and proxy are not available under /asof/",
        ));
    }
    if request.target.subresource != "log" {
        connect::admit(&mut request).await?;
    }
    match request.target.subresource.as_str() {
        "log" => log::log(&request).await,
        "exec" | "attach" => {
            let exec = exec::parse(&request).await?;
            match Handshake::of(&request.http) {
                Some(handshake) => exec_websocket::upgrade(&request, exec, &handshake).await,
                None => exec_spdy::upgrade(&request, exec).await,
            }
        }
        "portforward" if port_forward_websocket::is_requested(&request) => {
            port_forward_websocket::upgrade(request).await
        }
        "portforward" => port_forward_spdy::upgrade(request).await,
        _ => proxy::proxy(request).await,
    }
}
