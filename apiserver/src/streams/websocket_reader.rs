//! Reads a client's WebSocket messages in pieces (RFC 6455, section 5).
//!
//! The Python and JavaScript clients make one message of each write, and Kubernetes takes 32 MiB.
//! The WebSocket library only returns whole messages, so each connection of a tenant could hold
//! that much memory. This reader holds one piece, and so needs no limit for a message.
use super::client_connection::{Incoming, Outgoing};
use crate::limits::INPUT_PIECE_BYTES;
use std::io::{self, Cursor};
use tokio::io::{AsyncReadExt as _, BufReader};
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::frame::{Frame, FrameHeader};

/// The longest payload of a control frame (RFC 6455, section 5.5).
const CONTROL_BYTES_MAX: u64 = 125;

/// A part of a message. A message of up to `INPUT_PIECE_BYTES` has all its bytes in one piece.
pub(super) struct Piece {
    pub(super) bytes: Vec<u8>,
    pub(super) ends_message: bool,
}

pub(super) struct WebSocketReader<'a> {
    incoming: BufReader<&'a mut Incoming>,
    /// Takes the answers to pings.
    outgoing: Outgoing,
    /// The unread part of the current frame's payload.
    bytes_left: u64,
    /// The current frame's mask, rotated so that it begins at the next unread byte.
    mask: [u8; 4],
    /// The last data frame was not the final one of its message.
    expects_continuation: bool,
}

impl<'a> WebSocketReader<'a> {
    pub(super) fn new(incoming: &'a mut Incoming, outgoing: Outgoing) -> Self {
        let incoming = BufReader::new(incoming);
        Self { incoming, outgoing, bytes_left: 0, mask: [0; 4], expects_continuation: false }
    }

    /// Returns the next piece, or `None` if the client has closed the WebSocket in order.
    ///
    /// # Errors
    /// If the connection ends in any other way, or the client violates the protocol.
    pub(super) async fn next(&mut self) -> io::Result<Option<Piece>> {
        let mut bytes = Vec::new();
        loop {
            if self.bytes_left == 0 && !self.begin_data_frame().await? {
                return Ok(None);
            }
            self.read_payload(&mut bytes).await?;
            let ends_message = self.bytes_left == 0 && !self.expects_continuation;
            if ends_message || bytes.len() == INPUT_PIECE_BYTES {
                return Ok(Some(Piece { bytes, ends_message }));
            }
        }
    }

    /// Handles control frames until a data frame begins. Returns false after an orderly close.
    async fn begin_data_frame(&mut self) -> io::Result<bool> {
        loop {
            let header = self.read_header().await?;
            let control = match header.opcode {
                OpCode::Control(control) => control,
                OpCode::Data(data) => {
                    if (data == Data::Continue) != self.expects_continuation {
                        return Err(invalid("the frames of a message are out of order"));
                    }
                    self.expects_continuation = !header.is_final;
                    return Ok(true);
                }
            };
            if !header.is_final || self.bytes_left > CONTROL_BYTES_MAX {
                return Err(invalid("a control frame is fragmented or too long"));
            }

            let mut payload = Vec::new();
            self.read_payload(&mut payload).await?;
            match control {
                Control::Ping => self.outgoing.send_websocket(Frame::pong(payload)).await?,
                Control::Close => return self.check_close(&payload).map(|()| false),
                Control::Pong | Control::Reserved(_) => {}
            }
        }
    }

    /// Fails unless a close frame with this payload means that the client has sent everything.
    fn check_close(&self, payload: &[u8]) -> io::Result<()> {
        if self.expects_continuation {
            return Err(invalid("the close frame is inside a message"));
        }
        match payload.first_chunk().map(|code| CloseCode::from(u16::from_be_bytes(*code))) {
            None | Some(CloseCode::Normal | CloseCode::Away) => Ok(()),
            Some(code) => Err(io::Error::other(format!("the client closed with code {code}"))),
        }
    }

    async fn read_header(&mut self) -> io::Result<FrameHeader> {
        let mut bytes = Vec::new();
        let (header, length) = loop {
            bytes.push(self.incoming.read_u8().await?);
            if let Some(parsed) = FrameHeader::parse(&mut Cursor::new(&bytes)).map_err(invalid)? {
                break parsed;
            }
        };
        if header.rsv1 || header.rsv2 || header.rsv3 {
            return Err(invalid("a frame uses an extension that was not negotiated"));
        }
        self.mask = header.mask.ok_or_else(|| invalid("a frame has no mask"))?;
        self.bytes_left = length;
        Ok(header)
    }

    /// Appends payload to `piece` until the piece is full or the frame ends.
    async fn read_payload(&mut self, piece: &mut Vec<u8>) -> io::Result<()> {
        let start = piece.len();
        let count = self.bytes_left.min((INPUT_PIECE_BYTES - start) as u64);
        piece.resize(start + count as usize, 0);
        let payload = &mut piece[start..];
        self.incoming.read_exact(payload).await?;
        self.bytes_left -= count;

        for (index, byte) in payload.iter_mut().enumerate() {
            *byte ^= self.mask[index % 4];
        }
        self.mask.rotate_left(payload.len() % 4);
        Ok(())
    }
}

/// The error for input that violates the protocol.
pub(super) fn invalid(problem: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid WebSocket input: {problem}"))
}
