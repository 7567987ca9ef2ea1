//! Encodes a channel number and its data as one WebSocket message, binary or base64 text.
use super::websocket_reader::{Piece, WebSocketReader, invalid};
use api::format::base64;
use std::io;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

#[derive(Clone, Copy)]
pub(super) enum ChannelEncoding {
    /// The channel as a byte, then the bytes.
    Binary,
    /// The character `'0' + channel`, then base64.
    Base64,
}

impl ChannelEncoding {
    pub(super) fn of(protocol: &str) -> Self {
        if protocol.contains("base64.") { Self::Base64 } else { Self::Binary }
    }

    pub(super) fn message(self, channel: u8, bytes: &[u8]) -> Frame {
        let (payload, data) = match self {
            Self::Binary => ([&[channel], bytes].concat(), Data::Binary),
            Self::Base64 => {
                let digit = char::from(b'0'.wrapping_add(channel));
                (format!("{digit}{}", base64::encode(bytes)).into_bytes(), Data::Text)
            }
        };
        Frame::message(payload, OpCode::Data(data), true)
    }

    /// The channel of a message that begins with this byte.
    fn channel(self, first: u8) -> u8 {
        match self {
            Self::Binary => first,
            Self::Base64 => first.wrapping_sub(b'0'),
        }
    }
}

/// Decodes a client's messages, piece by piece.
pub(super) struct ChannelReader<'a> {
    socket: WebSocketReader<'a>,
    encoding: ChannelEncoding,
    /// The channel of a message that has begun and not ended.
    channel: Option<u8>,
    /// The characters after the last whole group of four, which base64 decodes together.
    undecoded: Vec<u8>,
}

impl<'a> ChannelReader<'a> {
    pub(super) fn new(socket: WebSocketReader<'a>, encoding: ChannelEncoding) -> Self {
        Self { socket, encoding, channel: None, undecoded: Vec::new() }
    }

    /// Returns the next data and its channel, or `None` if the client has closed in order.
    ///
    /// # Errors
    /// If the connection breaks, or the input is invalid.
    pub(super) async fn next(&mut self) -> io::Result<Option<(u8, Vec<u8>)>> {
        while let Some(mut piece) = self.socket.next().await? {
            let channel = match self.channel {
                Some(channel) => channel,
                // Some clients send empty messages to keep the connection alive.
                None if piece.bytes.is_empty() => continue,
                None => self.encoding.channel(piece.bytes.remove(0)),
            };
            self.channel = if piece.ends_message { None } else { Some(channel) };
            let data = match self.encoding {
                ChannelEncoding::Binary => piece.bytes,
                ChannelEncoding::Base64 => self.decode_base64(&piece)?,
            };
            return Ok(Some((channel, data)));
        }
        Ok(None)
    }

    fn decode_base64(&mut self, piece: &Piece) -> io::Result<Vec<u8>> {
        let mut text = std::mem::take(&mut self.undecoded);
        text.extend(piece.bytes.iter().filter(|byte| !matches!(byte, b'\r' | b'\n')));
        if !piece.ends_message {
            self.undecoded = text.split_off(text.len() - text.len() % 4);
        }
        let text = str::from_utf8(&text).map_err(invalid)?;
        base64::decode(text).ok_or_else(|| invalid("a message is not base64"))
    }
}
