//! Runs quinn on the tasks, timers and clock of `rt`.
use crate::limits::SOCKET_POLLS_MAX;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct QuinnRuntime {
    spawner: rt::Spawner,
    /// The first task of an endpoint reads its socket.
    has_reader: AtomicBool,
}

impl QuinnRuntime {
    pub(crate) fn on(spawner: rt::Spawner) -> Self {
        Self { spawner, has_reader: false.into() }
    }
}

#[derive(Debug)]
struct Timer(rt::Sleep);

impl Runtime for QuinnRuntime {
    fn new_timer(&self, when: Instant) -> Pin<Box<dyn AsyncTimer>> {
        Box::pin(Timer(rt::sleep_until(rt::from_std(when))))
    }

    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        if self.has_reader.swap(true, Ordering::Relaxed) {
            self.spawner.spawn("quic", future);
        } else {
            self.spawner.spawn("quic", rt::with_long_turns(future, SOCKET_POLLS_MAX));
        }
    }

    fn wrap_udp_socket(
        &self,
        socket: std::net::UdpSocket,
    ) -> std::io::Result<Arc<dyn AsyncUdpSocket>> {
        self.spawner.enter(|| {
            tokio::runtime::Handle::try_current().map_err(std::io::Error::other)?;
            TokioRuntime.wrap_udp_socket(socket)
        })
    }

    fn now(&self) -> Instant {
        rt::to_std(rt::now())
    }
}

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, when: Instant) {
        self.0.reset(rt::from_std(when));
    }

    fn poll(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<()> {
        Pin::new(&mut self.0).poll(context)
    }
}
