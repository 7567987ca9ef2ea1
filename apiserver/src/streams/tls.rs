//! TLS to a proxied pod. As in kube-apiserver, the certificate is not verified
//! (InsecureSkipVerify): the pod is identified by its address, and the request contains no
//! credentials.
use crate::http::request::Duplex;
use api::status::Status;
use serde_json::Value;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

/// Performs the handshake on `stream`. The server name is an IP address, so no SNI is sent.
///
/// # Errors
/// 503 if the handshake fails.
pub(super) async fn connect(
    stream: Box<dyn Duplex>,
    address: &Value,
) -> Result<Box<dyn Duplex>, Status> {
    let address = address.as_str().and_then(|address| address.parse().ok());
    let server = address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)).to_string();
    match https::Tls::unverified().connect(&server, stream).await {
        Ok(stream) => {
            let (reader, writer) = tokio::io::split(stream);
            Ok(Box::new(tokio::io::join(OptionalCloseNotify(reader), writer)))
        }
        Err(error) => Err(Status::unavailable(format!("error trying to reach service: {error}"))),
    }
}

/// Accepts the end of a connection without TLS's `close_notify`, which many servers omit and Go
/// does not require. This hides no broken hop, because the node's stream then has another error.
struct OptionalCloseNotify<R>(R);

impl<R: AsyncRead + Unpin> AsyncRead for OptionalCloseNotify<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Ready(match ready!(Pin::new(&mut self.0).poll_read(context, into)) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            result => result,
        })
    }
}
