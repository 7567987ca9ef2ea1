//! The WebSocket handshake (RFC 6455, section 4), and send-only streams for logs and watches.
use crate::authentication::bearer;
use crate::http::request::{Content, Duplex, Request, Response, TEXT, Upgrade};
use api::status::Status;
use futures::future::{BoxFuture, select};
use futures::stream::BoxStream;
use futures::{SinkExt as _, StreamExt as _};
use hyper::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, UPGRADE,
};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};

/// Size limit of client messages on a send-only stream.
const CLIENT_MESSAGE_BYTES_MAX: usize = 64 * 1024;

/// A client's WebSocket upgrade request.
pub struct Handshake {
    accept: String,
    offered: Vec<String>,
    /// The subprotocol with the client's token, which `offered` does not have.
    token_protocol: Option<String>,
}

impl Handshake {
    /// Returns `None` if the request is not a WebSocket upgrade.
    #[must_use]
    pub fn of(request: &Request) -> Option<Self> {
        let websocket = request
            .header(UPGRADE)
            .is_some_and(|upgrade| upgrade.eq_ignore_ascii_case("websocket"));
        let key = request.headers.get(SEC_WEBSOCKET_KEY).filter(|_| websocket)?;
        let offered = bearer::protocols(&request.headers).map(str::to_owned);
        Some(Self {
            accept: derive_accept_key(key.as_bytes()),
            offered: offered.collect(),
            token_protocol: bearer::token_protocol(&request.headers).map(str::to_owned),
        })
    }

    #[must_use]
    pub fn offers(&self, protocol: &str) -> bool {
        self.offered.iter().any(|offered| offered == protocol)
    }

    /// The first offered subprotocol.
    #[must_use]
    pub fn first(&self) -> &str {
        self.offered.first().map_or("", String::as_str)
    }

    /// The first offered subprotocol that is supported. Offering none counts as `""`.
    ///
    /// # Errors
    /// 403, as from kube-apiserver, if none is supported.
    pub fn choose(&self, ours: &[&'static str]) -> Result<&'static str, Status> {
        let known = |offered: &str| ours.iter().find(|own| **own == offered).copied();
        let chosen = if self.offered.is_empty() {
            known("")
        } else {
            self.offered.iter().find_map(|offered| known(offered))
        };
        chosen.ok_or_else(|| {
            let message = format!(
                "requested protocol(s) are not supported: {:?}; supports {ours:?}",
                self.offered
            );
            Status::new(403, "Forbidden", message)
        })
    }

    /// The 101 response. `run` then takes over the connection.
    #[must_use]
    pub fn accept(&self, protocol: &str, run: Upgrade) -> Response {
        let mut response = Response::new(101, TEXT, Content::Upgrade(run));
        response.headers.remove(hyper::header::CONTENT_TYPE);
        let response = response
            .with(UPGRADE, "websocket")
            .with(CONNECTION, "Upgrade")
            .with(SEC_WEBSOCKET_ACCEPT, &self.accept);
        // A browser closes the connection unless the response names a subprotocol that it offered.
        let protocol = match &self.token_protocol {
            Some(only) if protocol.is_empty() => only.as_str(),
            _ => protocol,
        };
        if protocol.is_empty() { response } else { response.with(SEC_WEBSOCKET_PROTOCOL, protocol) }
    }
}

/// Sends `messages` and closes, or stops when the client closes. Client messages are ignored.
#[must_use]
pub fn send_only(messages: BoxStream<'static, Message>) -> Upgrade {
    Box::new(move |client: Box<dyn Duplex>| {
        Box::pin(send(client, messages)) as BoxFuture<'static, ()>
    })
}

/// Starts the protocol on an upgraded connection. The library's own limit for a message is 64 MiB,
/// so each caller chooses a smaller one.
pub(crate) async fn open_socket(
    client: Box<dyn Duplex>,
    message_bytes_max: usize,
) -> WebSocketStream<Box<dyn Duplex>> {
    let config = WebSocketConfig::default()
        .max_message_size(Some(message_bytes_max))
        .max_frame_size(Some(message_bytes_max));
    WebSocketStream::from_raw_socket(client, Role::Server, Some(config)).await
}

async fn send(client: Box<dyn Duplex>, mut messages: BoxStream<'static, Message>) {
    let socket = open_socket(client, CLIENT_MESSAGE_BYTES_MAX).await;
    let (mut sink, mut stream) = socket.split();
    let sending = async {
        while let Some(message) = messages.next().await {
            if sink.send(message).await.is_err() {
                return;
            }
        }
        // The client may have disconnected.
        let _ = sink
            .send(Message::Close(Some(CloseFrame { code: CloseCode::Normal, reason: "".into() })))
            .await;
        let _ = sink.close().await;
    };
    let listening = async {
        while let Some(Ok(message)) = stream.next().await {
            if message.is_close() {
                return;
            }
        }
    };
    select(std::pin::pin!(sending), std::pin::pin!(listening)).await;
}
