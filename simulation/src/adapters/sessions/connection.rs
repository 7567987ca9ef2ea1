//! Implements `SessionTransport` for one end of a simulated session.
use super::endpoint_state::{CloseGuard, SessionEnd, SessionState};
use super::ordering::BiStream;
use super::stream::halves;
use crate::world::trace::Node;
use link::error::LinkError;
use link::session::{BoxFuture, Reader, SessionTransport, Writer};
use std::sync::Arc;

/// One end of a session. Its streams also keep the session open.
pub(super) struct Connection(Arc<CloseGuard>);

impl Connection {
    pub(super) fn new(guard: CloseGuard) -> Self {
        Self(Arc::new(guard))
    }

    /// The node at the other end.
    pub(super) fn there(&self) -> Node {
        self.0.0.there.node
    }

    fn end(&self) -> &Arc<SessionEnd> {
        &self.0.0
    }

    async fn ended(&self) -> LinkError {
        self.wait_for(|state| state.reason.clone().map(LinkError::Closed)).await
    }

    /// Waits until `look` returns a value.
    async fn wait_for<T>(&self, look: impl Fn(&mut SessionState) -> Option<T>) -> T {
        loop {
            let mut changed = std::pin::pin!(self.end().changed.notified());
            // Register before checking, so that no notification is missed.
            changed.as_mut().enable();
            if let Some(found) = look(&mut self.end().lock()) {
                return found;
            }
            changed.await;
        }
    }
}

impl SessionTransport for Connection {
    fn open(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>> {
        Box::pin(async move {
            let number = {
                let mut state = self.end().lock();
                if let Some(reason) = &state.reason {
                    return Err(LinkError::Closed(reason.clone()));
                }
                state.streams += 1;
                state.streams
            };
            // The two sides use different stream numbers, as in QUIC.
            let own = u64::from(self.end().here.node.0) << 48;
            Ok(halves(&self.0, BiStream::new(own | number)))
        })
    }

    fn accept(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>> {
        Box::pin(async move {
            let found = self.wait_for(|state| match &state.reason {
                Some(reason) => Some(Err(LinkError::Closed(reason.clone()))),
                None => state.arrived.pop_front().map(Ok),
            });
            Ok(halves(&self.0, found.await?))
        })
    }

    fn closed(&self) -> BoxFuture<'_, LinkError> {
        Box::pin(self.ended())
    }

    fn close(&self, reason: &str) {
        self.end().close(reason);
    }

    fn received(&self) -> u64 {
        self.end().lock().last_received
    }
}
