//! HTTP without sockets: the types of requests and responses, their headers, and the WebSocket
//! handshake. The module `listener` connects them to the network.
pub(crate) mod bearer;
pub mod console;
pub(crate) mod forwarding;
pub mod request;
pub(crate) mod unsent;
pub(crate) mod websocket;
