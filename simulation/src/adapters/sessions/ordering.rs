//! Restores the order of frames in each direction of a simulated stream.
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

/// The outgoing and the incoming direction of a stream.
pub(super) struct BiStream {
    pub(super) number: u64,
    pub(super) out: Arc<Direction>,
    pub(super) back: Arc<Direction>,
}

pub(super) enum Frame {
    Bytes(Bytes),
    /// The end of the stream (FIN).
    Fin,
    /// The abort of the stream (RESET_STREAM).
    Reset,
}

/// One direction of a stream.
#[derive(Default)]
pub(super) struct Direction(Mutex<StreamBuffer>);

#[derive(Default)]
pub(super) struct StreamBuffer {
    pub(super) sent: u64,
    /// The number of bytes sent but not yet read.
    pub(super) unread: usize,
    /// Frames that arrived out of order.
    pub(super) early: BTreeMap<u64, Frame>,
    pub(super) next: u64,
    pub(super) ready: VecDeque<Bytes>,
    pub(super) last: bool,
    /// The writer has aborted the stream.
    pub(super) is_reset: bool,
    /// The reader was dropped.
    pub(super) stopped: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
    /// The stream number and the reverse direction, which the peer gets with the first frame.
    pub(super) opens: Option<(u64, Arc<Direction>)>,
}

impl BiStream {
    /// Creates a stream. The peer learns of it with the first frame.
    pub(super) fn new(number: u64) -> Self {
        let out = Arc::new(Direction::default());
        let back = Arc::new(Direction::default());
        out.lock().opens = Some((number, back.clone()));
        Self { number, out, back }
    }
}

impl Direction {
    pub(super) fn lock(&self) -> MutexGuard<'_, StreamBuffer> {
        self.0.lock()
    }

    /// Receives a frame. Returns the stream if this opens it.
    pub(super) fn arrive(self: &Arc<Self>, number: u64, frame: Frame) -> Option<BiStream> {
        let mut buffer = self.lock();
        buffer.early.insert(number, frame);
        let mut opens = None;
        loop {
            let next = buffer.next;
            let Some(frame) = buffer.early.remove(&next) else { break };
            buffer.next += 1;
            opens = opens.or_else(|| buffer.opens.take());
            match frame {
                Frame::Bytes(bytes) => buffer.ready.push_back(bytes),
                Frame::Fin => buffer.last = true,
                Frame::Reset => buffer.is_reset = true,
            }
        }
        let reader = buffer.reader.take();
        drop(buffer);
        if let Some(reader) = reader {
            reader.wake();
        }
        opens.map(|(number, out)| BiStream { number, out, back: self.clone() })
    }
}
