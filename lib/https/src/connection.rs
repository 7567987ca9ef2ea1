//! One HTTP connection, for a client that chooses the stream itself or keeps its own pool.
use crate::dialer::dial_name;
use crate::tls::Tls;
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Incoming};
use hyper::client::conn::{TrySendError, http1, http2};
use hyper::{Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rt::IgnoreError as _;
use std::error::Error;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// A socket or a tunnel, with TLS or without.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// The version of HTTP, and the settings that differ from hyper's.
#[derive(Clone, Copy)]
pub enum Protocol {
    Http1,
    Http1Limited {
        head_bytes_max: usize,
    },
    Http2,
    /// A ping that gets no answer within the interval ends the connection.
    Http2Pinged {
        interval: Duration,
    },
    Http2Windowed {
        stream_bytes: u32,
        connection_bytes: u32,
    },
}

/// Sends the requests of one connection, which closes when this and all responses are dropped.
#[derive(Debug)]
pub enum Sender<B = Full<Bytes>> {
    Http1(http1::SendRequest<B>),
    Http2(http2::SendRequest<B>),
}

/// Opens a TCP connection to one of the addresses of `host`, which is a DNS name or an IP address
/// without brackets.
///
/// # Errors
/// If the server accepts no connection within 30 seconds, or the TLS handshake fails.
pub async fn dial(host: &str, port: u16, tls: Option<&Tls>) -> io::Result<Box<dyn Stream>> {
    let stream = dial_name(host, port).await?;
    Ok(match tls {
        Some(tls) => Box::new(tls.connect(host, stream).await?),
        None => Box::new(stream),
    })
}

/// Starts HTTP on `stream`, and a task that drives it. Requests report the errors of that task.
///
/// # Errors
/// If the preface of HTTP/2 cannot be written.
pub async fn connect<B>(stream: Box<dyn Stream>, protocol: Protocol) -> hyper::Result<Sender<B>>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Unpin + Send + 'static,
{
    let mut http1 = http1::Builder::new();
    let mut http2 = http2::Builder::new(TokioExecutor::new());
    match protocol {
        Protocol::Http1 | Protocol::Http2 => {}
        Protocol::Http1Limited { head_bytes_max } => {
            http1.max_buf_size(head_bytes_max);
        }
        Protocol::Http2Pinged { interval } => {
            http2.timer(TokioTimer::new());
            http2.keep_alive_interval(interval).keep_alive_timeout(interval);
        }
        Protocol::Http2Windowed { stream_bytes, connection_bytes } => {
            http2.initial_stream_window_size(stream_bytes);
            http2.initial_connection_window_size(connection_bytes);
        }
    }

    if matches!(protocol, Protocol::Http1 | Protocol::Http1Limited { .. }) {
        let (sender, connection) = http1.handshake(TokioIo::new(stream)).await?;
        rt::spawn("http connection", connection.with_upgrades());
        return Ok(Sender::Http1(sender));
    }
    let (sender, connection) = http2.handshake(TokioIo::new(stream)).await?;
    rt::spawn("http connection", connection);
    Ok(Sender::Http2(sender))
}

/// The host of a URL. An IPv6 address has no brackets.
pub(crate) fn host_of(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

pub(crate) fn port_of(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(if url.scheme_str() == Some("http") { 80 } else { 443 })
}

impl<B: Body + 'static> Sender<B> {
    /// Sends a request when the connection is free.
    ///
    /// # Errors
    /// If no response head arrives.
    pub async fn send(&mut self, request: Request<B>) -> hyper::Result<Response<Incoming>> {
        self.try_send(request).await.map_err(|error| error.into_error())
    }

    /// Like `send`, for a caller that retries.
    ///
    /// # Errors
    /// The error contains the request if no part of it was sent.
    pub async fn try_send(
        &mut self,
        request: Request<B>,
    ) -> Result<Response<Incoming>, Box<TrySendError<Request<B>>>> {
        match self {
            Self::Http1(sender) => {
                sender.ready().await.ignore_error("a closed connection also fails the next step");
                sender.try_send_request(request).await.map_err(Box::new)
            }
            Self::Http2(sender) => sender.try_send_request(request).await.map_err(Box::new),
        }
    }

    /// Another sender for the same connection; `None` with HTTP/1.1.
    #[must_use]
    pub fn share(&self) -> Option<Self> {
        match self {
            Self::Http1(_) => None,
            Self::Http2(sender) => Some(Self::Http2(sender.clone())),
        }
    }

    /// Whether a request would be sent at once.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_ready(),
            Self::Http2(sender) => sender.is_ready(),
        }
    }

    #[must_use]
    pub fn is_closed(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_closed(),
            Self::Http2(sender) => sender.is_closed(),
        }
    }
}
