//! Streaming subresources: log, exec, attach, port-forward and proxy. They reach the pod's node
//! through the `nodes` interface. The Raft log records only who has opened one.
//!
//! A stream delivers all its bytes, or ends with an error. Towards the client, each protocol has
//! its own form for that error. Towards the node, only `shutdown` ends the input in order, and a
//! stream that is dropped without it is reset. `docs/internals/design.md` has the design.
mod client_connection;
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
mod recorded_log;
mod spdy_transport;
mod tls;
mod websocket_message;
mod websocket_reader;

use crate::http::request::Response;
use crate::http::websocket::Handshake;
use crate::request::handler::Stream;
use crate::resource::{ResourceRequest, access};
use api::status::{Reason, Status};

/// Dispatches a request for a streaming subresource.
///
/// # Errors
/// 404, 400 if the pod or container cannot be streamed, 405 under `/asof/`, or the node's error.
pub async fn serve(mut request: ResourceRequest, stream: Stream) -> Result<Response, Status> {
    let is_recorded_log = request.state.config.is_recording && stream == Stream::Log;
    if request.past.is_some() && !is_recorded_log {
        return Err(Status::new(
            405,
            Reason::MethodNotAllowed,
            "logs, exec, attach, port-forward and proxy are not available under /asof/",
        ));
    }
    if stream != Stream::Log {
        connect::admit(&mut request).await?;
        access::record_stream(&request, stream).await;
    }
    match stream {
        Stream::Log => log::log(&request).await,
        Stream::Exec | Stream::Attach => {
            let exec = exec::parse(&request, stream).await?;
            match Handshake::of(&request.http) {
                Some(handshake) => exec_websocket::upgrade(&request, exec, &handshake).await,
                None => exec_spdy::upgrade(&request, exec).await,
            }
        }
        Stream::PortForward if port_forward_websocket::is_requested(&request) => {
            port_forward_websocket::upgrade(request).await
        }
        Stream::PortForward => port_forward_spdy::upgrade(request).await,
        Stream::Proxy | Stream::NodeProxy => proxy::proxy(request).await,
    }
}
