//! Carries SPDY frames over a raw connection or inside WebSocket messages.
use super::client_connection::{Incoming, Outgoing};
use super::websocket_reader::WebSocketReader;
use crate::limits::CHUNK_BYTES;
use bytes::Bytes;
use https::spdy::{Frame, FrameReader};
use std::io;
use tokio::io::AsyncReadExt as _;
use tokio_tungstenite::tungstenite::protocol::frame::Frame as WebSocketFrame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

pub(super) struct SpdyReader<'a> {
    source: SpdySource<'a>,
    frames: FrameReader,
}

enum SpdySource<'a> {
    Connection(&'a mut Incoming),
    WebSocket(WebSocketReader<'a>),
}

#[derive(Clone)]
pub(super) enum SpdySender {
    Connection(Outgoing),
    WebSocket(Outgoing),
}

pub(super) fn over_connection(
    incoming: &mut Incoming,
    outgoing: Outgoing,
) -> (SpdyReader<'_>, SpdySender) {
    let source = SpdySource::Connection(incoming);
    (SpdyReader { source, frames: FrameReader::default() }, SpdySender::Connection(outgoing))
}

pub(super) fn over_websocket(
    incoming: &mut Incoming,
    outgoing: Outgoing,
) -> (SpdyReader<'_>, SpdySender) {
    let source = SpdySource::WebSocket(WebSocketReader::new(incoming, outgoing.clone()));
    (SpdyReader { source, frames: FrameReader::default() }, SpdySender::WebSocket(outgoing))
}

impl SpdyReader<'_> {
    /// Returns the next frame.
    ///
    /// # Errors
    /// If a frame is invalid, or the connection ends. The orderly end of a session is a frame.
    pub(super) async fn next(&mut self) -> io::Result<Frame> {
        loop {
            let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
            if let Some(frame) = self.frames.next_frame().map_err(invalid)? {
                return Ok(frame);
            }
            let bytes = match &mut self.source {
                SpdySource::WebSocket(socket) => socket.next().await?.map(|piece| piece.bytes),
                SpdySource::Connection(incoming) => {
                    let mut bytes = Vec::with_capacity(CHUNK_BYTES / 4);
                    let count = incoming.read_buf(&mut bytes).await?;
                    (count > 0).then_some(bytes)
                }
            };
            self.frames.push(&bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        }
    }
}

impl SpdySender {
    /// Queues one frame.
    ///
    /// # Errors
    /// If the client has disconnected.
    pub(super) async fn send(&self, frame: Bytes) -> io::Result<()> {
        match self {
            Self::Connection(outgoing) => outgoing.send(frame).await,
            Self::WebSocket(outgoing) => {
                let message = WebSocketFrame::message(frame, OpCode::Data(Data::Binary), true);
                outgoing.send_websocket(message).await
            }
        }
    }
}
