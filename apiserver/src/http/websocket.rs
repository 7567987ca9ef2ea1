//! The WebSocket handshake (RFC 6455, section 4), and send-only streams for logs and watches.
use crate::http::bearer;
use crate::http::request::{Content, Duplex, Request, Response, TEXT, Upgrade};
use api::status::{Reason, Status};
use futures::stream::BoxStream;
use futures::{FutureExt as _, SinkExt as _, StreamExt as _};
use hyper::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, UPGRADE,
};
use std::io;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};

/// Size limit of client messages on a send-only stream.
const CLIENT_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// A control frame has at most 125 bytes, of which the code of a close frame takes two.
const CLOSE_REASON_BYTES_MAX: usize = 123;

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
            Status::new(403, Reason::Forbidden, message)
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
pub fn send_only(messages: BoxStream<'static, Message>) -> Upgrade {
    relay_only(messages.map(Ok).boxed())
}

/// Like `send_only`, for messages whose source can fail. The close frame then has the error.
pub(crate) fn relay_only(messages: BoxStream<'static, io::Result<Message>>) -> Upgrade {
    Box::new(move |client| send(client, messages).boxed())
}

/// The frame that tells the client whether its stream is complete (code 1000) or broken (1011).
pub(crate) fn close_frame(outcome: &io::Result<()>) -> CloseFrame {
    let Err(error) = outcome else {
        return CloseFrame { code: CloseCode::Normal, reason: "".into() };
    };
    let mut reason = error.to_string();
    reason.truncate(reason.floor_char_boundary(CLOSE_REASON_BYTES_MAX));
    CloseFrame { code: CloseCode::Error, reason: reason.into() }
}

async fn send(client: Box<dyn Duplex>, mut messages: BoxStream<'static, io::Result<Message>>) {
    let config = WebSocketConfig::default()
        .max_message_size(Some(CLIENT_MESSAGE_BYTES_MAX))
        .max_frame_size(Some(CLIENT_MESSAGE_BYTES_MAX));
    let socket = WebSocketStream::from_raw_socket(client, Role::Server, Some(config)).await;
    let (mut sink, mut stream) = socket.split();
    let sending = async {
        let outcome = loop {
            match messages.next().await {
                Some(Ok(message)) => sink.send(message).await?,
                Some(Err(error)) => break Err(error),
                None => break Ok(()),
            }
        };
        sink.send(Message::Close(Some(close_frame(&outcome)))).await?;
        sink.close().await
    };
    let listening = async {
        while let Some(message) = stream.next().await {
            if message?.is_close() {
                break;
            }
        }
        Ok(())
    };
    if let Err(error) = rt::race(sending, listening).await {
        tracing::debug!(%error, "a WebSocket broke; dropping it without a close frame");
    }
}
