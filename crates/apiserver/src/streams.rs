//! Streaming subresources: log, exec, attach, port-forward and proxy. They reach the pod's node through the `nodes`
//! interface and write nothing to the Raft log.
mod exec;
mod exec_spdy;
mod exec_websocket;
mod links;
mod log;
mod node_frames;
mod node_proxy;
pub mod nodes;
mod pod_connection;
mod pod_target;
mod port_forward_spdy;
mod port_forward_websocket;
mod proxy;
mod spdy;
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
pub fn is(target: &RequestInfo) -> bool {
    target.group.is_empty()
        && matches!(
            (target.resource.as_str(), target.subresource.as_str()),
            ("pods", "log" | "exec" | "attach" | "portforward" | "proxy") | ("services" | "nodes", "proxy")
        )
}

/// # Errors
/// 404, 400 if the pod or container cannot be streamed, 405 under `/asof/`, or the node's error.
pub async fn stream(call: ResourceRequest) -> Result<Response, Status> {
    if call.past.is_some() {
        return Err(Status::new(
            405,
            "MethodNotAllowed",
            "logs, exec, attach, port-forward and proxy are not available under /asof/",
        ));
    }
    match call.target.subresource.as_str() {
        "log" => log::log(&call).await,
        "exec" | "attach" => {
            let asked = exec::asked(&call).await?;
            match Handshake::of(&call.request) {
                Some(handshake) => exec_websocket::channels(&call, asked, &handshake).await,
                None => exec_spdy::remote(&call, asked).await,
            }
        }
        "portforward" if port_forward_websocket::is(&call) => port_forward_websocket::forward(call).await,
        "portforward" => port_forward_spdy::forward(call).await,
        _ => proxy::proxy(call).await,
    }
}
