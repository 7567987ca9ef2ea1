//! The read and write halves of a simulated stream, with flow control.
use super::endpoint_state::{CloseGuard, SessionEnd};
use super::ordering::{BiStream, Direction, Frame};
use crate::world::trace::hash;
use bytes::{Buf, Bytes};
use link::limits::STREAM_WINDOW_BYTES;
use link::session::{Reader, StreamWriter, Writer};
use std::io::{Error, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const WINDOW: usize = STREAM_WINDOW_BYTES as usize;

pub(super) fn halves(guard: &Arc<CloseGuard>, streams: BiStream) -> (Writer, Reader) {
    let BiStream { number, out, back } = streams;
    let writer =
        WriteHalf { guard: guard.clone(), direction: out, number: number << 1, done: false };
    let reader = ReadHalf { guard: guard.clone(), direction: back, number: number << 1 | 1 };
    (Box::new(writer), Box::new(reader))
}

struct WriteHalf {
    guard: Arc<CloseGuard>,
    direction: Arc<Direction>,
    number: u64,
    done: bool,
}

impl WriteHalf {
    fn end(&self) -> &Arc<SessionEnd> {
        &self.guard.0
    }

    fn send(&self, number: u64, frame: Frame) {
        let fingerprint = match &frame {
            Frame::Bytes(bytes) => hash(bytes),
            Frame::Fin => 7,
            Frame::Reset => 9,
        };
        let direction = self.direction.clone();
        self.end().send(fingerprint, move |other| other.arrive(&direction, number, frame));
    }

    fn end_with(&mut self, last: Frame) {
        if std::mem::replace(&mut self.done, true) {
            return;
        }
        let number = {
            let mut buffer = self.direction.lock();
            buffer.sent += 1;
            buffer.sent - 1
        };
        self.send(number, last);
    }
}

fn broken(reason: String) -> Error {
    Error::new(ErrorKind::ConnectionReset, reason)
}

impl StreamWriter for WriteHalf {
    fn reset(&mut self) {
        self.end_with(Frame::Reset);
    }
}

impl AsyncWrite for WriteHalf {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        if let Some(reason) = self.end().reason() {
            return Poll::Ready(Err(broken(reason)));
        }
        let (number, length) = {
            let mut buffer = self.direction.lock();
            if buffer.stopped || self.done {
                return Poll::Ready(Err(broken("the stream was stopped".into())));
            }
            let credit = WINDOW.saturating_sub(buffer.unread);
            if credit == 0 {
                buffer.writer = Some(context.waker().clone());
                drop(buffer);
                self.end().wait(self.number, context.waker());
                return Poll::Pending;
            }
            let length = bytes.len().min(credit);
            buffer.unread += length;
            buffer.sent += 1;
            (buffer.sent - 1, length)
        };
        self.send(number, Frame::Bytes(Bytes::copy_from_slice(&bytes[..length])));
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(self.end().reason().map_or(Ok(()), |reason| Err(broken(reason))))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        self.end_with(Frame::Fin);
        Poll::Ready(self.end().reason().map_or(Ok(()), |reason| Err(broken(reason))))
    }
}

impl Drop for WriteHalf {
    fn drop(&mut self) {
        self.end().forget(self.number);
        self.end_with(Frame::Fin);
    }
}

struct ReadHalf {
    guard: Arc<CloseGuard>,
    direction: Arc<Direction>,
    number: u64,
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let mut buffer = self.direction.lock();
        if buffer.is_reset {
            return Poll::Ready(Err(broken("the stream was reset".into())));
        }
        if let Some(first) = buffer.ready.front_mut() {
            let length = first.len().min(into.remaining());
            into.put_slice(&first[..length]);
            first.advance(length);
            if first.is_empty() {
                buffer.ready.pop_front();
            }
            buffer.unread = buffer.unread.saturating_sub(length);
            let writer = buffer.writer.take();
            drop(buffer);
            if let Some(writer) = writer {
                writer.wake();
            }
            return Poll::Ready(Ok(()));
        }
        if buffer.last {
            return Poll::Ready(Ok(()));
        }
        if let Some(reason) = self.guard.0.reason() {
            return Poll::Ready(Err(broken(reason)));
        }
        buffer.reader = Some(context.waker().clone());
        drop(buffer);
        self.guard.0.wait(self.number, context.waker());
        Poll::Pending
    }
}

impl Drop for ReadHalf {
    fn drop(&mut self) {
        let end = &self.guard.0;
        end.forget(self.number);
        let over = {
            let buffer = self.direction.lock();
            buffer.last && buffer.ready.is_empty()
        };
        if !over {
            let direction = self.direction.clone();
            end.send(8, move |_| {
                let mut buffer = direction.lock();
                buffer.stopped = true;
                let writer = buffer.writer.take();
                drop(buffer);
                if let Some(writer) = writer {
                    writer.wake();
                }
            });
        }
    }
}
