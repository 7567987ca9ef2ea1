//! Shows an observer the frames that a process reads in its sessions between a node and a member.
use link::error::LinkError;
use link::peer::Peer;
use link::session::{BoxFuture, Reader, Session, SessionTransport, Writer};
use link::sessions::{IncomingSession, Sessions};
use messages::frame::FrameBuffer;
use parking_lot::Mutex;
use pki::authority::Identity;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, ReadBuf};

/// Takes the frames of a session's first stream.
pub(crate) type FrameObserver = Box<dyn FnMut(&[u8]) + Send + Sync>;
/// Returns the observer of a new session with this peer, if it needs one.
pub(crate) type SessionObserver = Arc<dyn Fn(&Peer) -> Option<FrameObserver> + Send + Sync>;

pub(crate) struct TappedSessions(pub(crate) Arc<dyn Sessions>, pub(crate) SessionObserver);

struct TappedTransport(Arc<dyn SessionTransport>, Mutex<Option<FrameObserver>>);

struct TappedReader {
    reader: Reader,
    frames: FrameBuffer,
    observer: FrameObserver,
}

fn tap(session: Session, observe: &SessionObserver) -> Session {
    match observe(session.peer()) {
        None => session,
        observer => session.wrap(|inner| Arc::new(TappedTransport(inner, observer.into()))),
    }
}

impl Sessions for TappedSessions {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Session, LinkError>> {
        Box::pin(async move { Ok(tap(self.0.connect(address).await?, &self.1)) })
    }

    fn accept(&self) -> BoxFuture<'_, Option<IncomingSession>> {
        Box::pin(async move {
            let incoming = self.0.accept().await?;
            let observe = self.1.clone();
            Some(Box::pin(async move { Ok(tap(incoming.await?, &observe)) }) as IncomingSession)
        })
    }

    fn renew(&self, identity: &Identity) -> Result<(), LinkError> {
        self.0.renew(identity)
    }
}

impl TappedTransport {
    fn tap_first(&self, (writer, reader): (Writer, Reader)) -> (Writer, Reader) {
        let Some(observer) = self.1.lock().take() else { return (writer, reader) };
        (writer, Box::new(TappedReader { reader, frames: FrameBuffer::default(), observer }))
    }
}

impl SessionTransport for TappedTransport {
    fn open(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>> {
        Box::pin(async move { Ok(self.tap_first(self.0.open().await?)) })
    }

    fn accept(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>> {
        Box::pin(async move { Ok(self.tap_first(self.0.accept().await?)) })
    }

    fn closed(&self) -> BoxFuture<'_, LinkError> {
        self.0.closed()
    }

    fn close(&self, why: &str) {
        self.0.close(why);
    }

    fn received(&self) -> u64 {
        self.0.received()
    }
}

impl AsyncRead for TappedReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = into.filled().len();
        let result = std::task::ready!(Pin::new(&mut self.reader).poll_read(context, into));
        self.frames.reserve().extend_from_slice(&into.filled()[before..]);
        while let Ok(Some(frame)) = self.frames.next(messages::limits::FRAME_BYTES_MAX) {
            (self.observer)(&frame);
        }
        Poll::Ready(result)
    }
}
