//! Connects to a name that has several addresses (Go: `net.Dialer`; RFC 6555).
//!
//! The resolver's first address decides the preferred family. The other family begins after 300 ms,
//! or when the preferred one has failed. Within a family, the next address begins when one has
//! failed or has had its share of the time. Go closes such an attempt. Here it stays open, so the
//! shares can be short enough for every caller's own deadline, and a slow address still succeeds.
use crate::limits::{DIAL_TIMEOUT, NEXT_ADDRESS_DELAY, OTHER_FAMILY_DELAY};
use futures::stream::{FuturesUnordered, StreamExt as _};
use futures::{FutureExt as _, future::BoxFuture};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// No address accepts a connection. As in Go, this is the failure of the first one.
#[derive(Debug)]
pub struct DialError {
    pub address: SocketAddr,
    pub source: io::Error,
}

/// Connects to one of `addresses`, which are in the resolver's order. The caller limits the time.
///
/// # Errors
/// If all attempts fail.
///
/// # Panics
/// If there is no address.
pub async fn dial_addresses(addresses: &[SocketAddr]) -> Result<TcpStream, DialError> {
    let is_ipv4 = addresses.first().expect("the caller has an address").is_ipv4();
    let (preferred, others): (Vec<_>, Vec<_>) =
        addresses.iter().partition(|address| address.is_ipv4() == is_ipv4);

    let families = [preferred, others].into_iter().filter(|family| !family.is_empty());
    let families = families.map(|family| {
        let attempts = family.into_iter().map(|address| attempt(address).boxed());
        first_success(attempts.collect(), NEXT_ADDRESS_DELAY).boxed()
    });
    first_success(families.collect(), OTHER_FAMILY_DELAY).await
}

/// Resolves `host`, and connects to one of its addresses within `DIAL_TIMEOUT`.
pub(crate) async fn dial_name(host: &str, port: u16) -> io::Result<TcpStream> {
    let dialing = async {
        let addresses = Vec::from_iter(tokio::net::lookup_host((host, port)).await?);
        if addresses.is_empty() {
            return Err(io::Error::other("no such host"));
        }
        dial_addresses(&addresses).await.map_err(|error| error.source)
    };
    rt::timeout(DIAL_TIMEOUT, dialing).await.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
}

async fn attempt(address: SocketAddr) -> Result<TcpStream, DialError> {
    let stream = TcpStream::connect(address).await;
    let stream = stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    stream.map_err(|source| DialError { address, source })
}

/// Starts the next attempt after each failure, and after each `delay` without a result.
async fn first_success(
    attempts: Vec<BoxFuture<'_, Result<TcpStream, DialError>>>,
    delay: Duration,
) -> Result<TcpStream, DialError> {
    let mut waiting = attempts.into_iter().enumerate();
    let mut running = FuturesUnordered::new();
    let mut first_failure = None;
    loop {
        if let Some((index, attempt)) = waiting.next() {
            running.push(attempt.map(move |result| (index, result)));
        }
        match rt::timeout(delay, running.next()).await {
            Some(Some((_, Ok(stream)))) => return Ok(stream),
            Some(Some((0, Err(error)))) => first_failure = Some(error),
            Some(Some(_)) | None => {}
            Some(None) => return Err(first_failure.expect("the first attempt has failed")),
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};

    /// A listener whose queue is full, so that the kernel drops further attempts to connect.
    async fn silent_listener(address: SocketAddr) -> io::Result<(TcpListener, TcpStream)> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(address)?;
        let listener = socket.listen(0)?;
        let queued = TcpStream::connect(listener.local_addr()?).await?;
        Ok((listener, queued))
    }

    #[tokio::test]
    async fn silent_and_closed_addresses_of_either_family_are_passed_over() {
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        let listener = TcpListener::bind(any_port).await.expect("a port");
        let open = listener.local_addr().expect("an address");
        let (listener, _queued) = silent_listener(any_port).await.expect("a port");
        let silent = listener.local_addr().expect("an address");
        // This is an address of IPv6 even on a machine whose loopback interface has none.
        let mapped = std::net::Ipv4Addr::LOCALHOST.to_ipv6_mapped();
        let silent_ipv6 = SocketAddr::from((mapped, silent.port()));
        let closed = SocketAddr::from(([127, 0, 0, 1], 1));

        // The open address must not wait for the shares of a hundred addresses of the other family.
        let other_family = [vec![silent_ipv6; 100], vec![open]].concat();
        for addresses in [&other_family[..], &[closed, silent, open]] {
            let stream = rt::timeout(DIAL_TIMEOUT, dial_addresses(addresses)).await;
            let stream = stream.expect("the open address is tried").expect("it accepts");
            assert_eq!(stream.peer_addr().expect("an address"), open);
        }

        let error = dial_addresses(&[closed, (mapped, 1).into()]).await.expect_err("both refuse");
        assert_eq!(error.address, closed);
    }
}
