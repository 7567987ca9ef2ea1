//! Forwards queries to upstream DNS servers, coalesces identical queries and caches the responses.
//! The caller chooses the servers.
use super::answer::{cache_ttl, is_conclusive, is_response_to, server_failure};
use crate::limits::{DNS_ASKED_MAX, DNS_FRESH_MAX, DNS_KEPT_MAX, DNS_STALE_MAX, DNS_UPSTREAM_WAIT};
use crate::tree;
use futures::FutureExt as _;
use futures::future::{BoxFuture, WeakShared};
use node::dns::config::parse_nameservers;
use parking_lot::Mutex;
use rt::fair::Slots;
use std::collections::{BTreeMap, VecDeque};
use std::io::{Error, Result};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};

pub(super) struct Forwarder {
    /// The machine's `resolv.conf`.
    file: PathBuf,
    /// One for each query that waits for an upstream server.
    slots: Slots,
    state: Mutex<ForwarderState>,
}

#[derive(Default)]
struct ForwarderState {
    machine: Vec<SocketAddr>,
    /// Inode, modification time and size of the file, to detect changes.
    version: Option<(u64, i64, i64, u64)>,
    checked_at: Option<rt::Instant>,
    cached: BTreeMap<Vec<u8>, CachedResponse>,
    /// Cache keys, oldest first.
    order: VecDeque<Vec<u8>>,
    /// The queries in flight. Each ends when its last client leaves. Coalescing also ends a loop in
    /// which an upstream server forwards the query back to this one.
    in_flight: BTreeMap<Vec<u8>, WeakShared<BoxFuture<'static, Option<Vec<u8>>>>>,
}

struct CachedResponse {
    reply: Vec<u8>,
    since: rt::Instant,
    fresh: Duration,
}

impl Forwarder {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { file, slots: Slots::new(DNS_ASKED_MAX), state: Mutex::default() }
    }

    /// The servers in the host's `resolv.conf`. The file is checked at most once a second.
    pub(super) fn host_servers(&self) -> Vec<SocketAddr> {
        let mut state = self.state.lock();
        let now = rt::now();
        if state.checked_at.is_none_or(|checked_at| now.since(checked_at) >= Duration::from_secs(1))
        {
            state.checked_at = Some(now);
            let version = std::fs::metadata(&self.file)
                .ok()
                .map(|file| (file.ino(), file.mtime(), file.mtime_nsec(), file.size()));
            // After a failed read the last servers stay, and the next check reads the file again.
            if version != state.version
                && let Ok(text) = tree::read_text(&self.file)
            {
                state.version = version;
                state.machine = parse_nameservers(&text.unwrap_or_default());
            }
        }
        state.machine.clone()
    }

    /// Resolves the query from the cache or from `servers`. Returns SERVFAIL if none responds.
    pub(super) async fn resolve(
        &self,
        client: IpAddr,
        servers: &[SocketAddr],
        bytes: &[u8],
        tcp: bool,
    ) -> Vec<u8> {
        let key: Vec<u8> =
            [u8::from(tcp)].iter().chain(bytes.get(2..).unwrap_or_default()).copied().collect();
        let cached = |age_max: fn(&CachedResponse) -> Duration| {
            let state = self.state.lock();
            let cached = state.cached.get(&key)?;
            (rt::now().since(cached.since) < age_max(cached)).then(|| with_id(&cached.reply, bytes))
        };
        if let Some(reply) = cached(|cached| cached.fresh) {
            return reply;
        }

        let reply = match self.slots.acquire_busy(client) {
            Some(slot) => slot.run(self.ask(&key, servers, bytes, tcp)).await.flatten(),
            None => None,
        };
        // A stale response is better than none.
        let reply = reply.map(|reply| with_id(&reply, bytes)).or_else(|| cached(|_| DNS_STALE_MAX));
        reply.unwrap_or_else(|| server_failure(bytes))
    }

    /// Joins the query in flight with this key, or starts one.
    async fn ask(
        &self,
        key: &[u8],
        servers: &[SocketAddr],
        bytes: &[u8],
        tcp: bool,
    ) -> Option<Vec<u8>> {
        let query = {
            let mut state = self.state.lock();
            // Queries whose clients were evicted have left their keys.
            if state.in_flight.len() >= 2 * DNS_ASKED_MAX {
                state.in_flight.retain(|_, query| query.upgrade().is_some());
            }
            state.in_flight.get(key).and_then(WeakShared::upgrade).unwrap_or_else(|| {
                let servers = servers.to_vec();
                let bytes = bytes.to_vec();
                let query =
                    async move { try_servers(&servers, &bytes, tcp).await }.boxed().shared();
                state.in_flight.extend(query.downgrade().map(|weak| (key.to_vec(), weak)));
                query
            })
        };
        let reply = query.await;

        let mut state = self.state.lock();
        if state.in_flight.remove(key).is_some()
            && let Some(reply) = &reply
        {
            state.cache_response(key, reply, rt::now());
        }
        reply
    }
}

impl ForwarderState {
    fn cache_response(&mut self, key: &[u8], reply: &[u8], now: rt::Instant) {
        let fresh = Duration::from_secs(u64::from(cache_ttl(reply))).min(DNS_FRESH_MAX);
        if fresh.is_zero() {
            return;
        }
        if self
            .cached
            .insert(key.to_vec(), CachedResponse { reply: reply.to_vec(), since: now, fresh })
            .is_none()
        {
            self.order.push_back(key.to_vec());
        }
        if self.order.len() > DNS_KEPT_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.cached.remove(&oldest);
        }
    }
}

/// Copies the ID of the query into the reply.
fn with_id(reply: &[u8], bytes: &[u8]) -> Vec<u8> {
    let mut reply = reply.to_vec();
    if let (Some(own), Some(id)) = (reply.get_mut(..2), bytes.get(..2)) {
        own.copy_from_slice(id);
    }
    reply
}

/// Tries the servers in order, and a single server twice. Returns an error response only if no
/// server gives a better one.
async fn try_servers(servers: &[SocketAddr], bytes: &[u8], tcp: bool) -> Option<Vec<u8>> {
    let mut last = None;
    for server in servers.iter().cycle().take(servers.len().clamp(2, 4)) {
        match rt::timeout(DNS_UPSTREAM_WAIT, exchange(*server, bytes, tcp)).await {
            Some(Ok(reply)) if is_conclusive(&reply) => return Some(reply),
            Some(Ok(reply)) => last = Some(reply),
            Some(Err(error)) => tracing::debug!(%server, %error, "upstream DNS query failed"),
            None => tracing::debug!(%server, "upstream DNS query timed out"),
        }
    }
    last
}

/// Sends one query and returns its response. Source port and ID are random, against spoofing.
async fn exchange(server: SocketAddr, bytes: &[u8], tcp: bool) -> Result<Vec<u8>> {
    let mut question = bytes.to_vec();
    let id = (rt::random() as u16).to_be_bytes();
    question
        .get_mut(..2)
        .ok_or_else(|| Error::other("the DNS query is too short"))?
        .copy_from_slice(&id);
    if tcp {
        let mut stream = TcpStream::connect(server).await?;
        write(&mut stream, &question).await?;
        return match read(&mut stream).await? {
            Some(reply) if is_response_to(&question, &reply) => Ok(reply),
            _ => Err(Error::other("the DNS response does not match the query")),
        };
    }
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(&question).await?;
    let mut buffer = vec![0; usize::from(u16::MAX)];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if is_response_to(&question, &buffer[..length]) {
            buffer.truncate(length);
            return Ok(buffer);
        }
    }
}

/// Reads one DNS message from a TCP connection; `None` at end of stream.
pub(super) async fn read(stream: &mut TcpStream) -> Result<Option<Vec<u8>>> {
    let mut length = [0; 2];
    if stream.read(&mut length[..1]).await? == 0 {
        return Ok(None);
    }
    stream.read_exact(&mut length[1..]).await?;
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut message).await?;
    Ok(Some(message))
}

pub(super) async fn write(stream: &mut TcpStream, message: &[u8]) -> Result<()> {
    let length = u16::try_from(message.len()).map_err(Error::other)?;
    let whole: Vec<u8> = length.to_be_bytes().iter().chain(message).copied().collect();
    stream.write_all(&whole).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    /// A query for the name `label`.
    fn query(label: &str) -> Vec<u8> {
        let header = [0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, label.len() as u8];
        [&header, label.as_bytes(), &[0, 0, 1, 0, 1]].concat()
    }

    #[tokio::test]
    async fn clients_that_fill_all_slots_do_not_block_another() {
        let bind = async || UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let silent = bind().await;
        let upstream = bind().await;
        let address = |socket: &UdpSocket| [socket.local_addr().expect("an address")];
        let silent_address = address(&silent);
        let upstream_address = address(&upstream);
        let forwarder = Arc::new(Forwarder::new(PathBuf::new()));
        for number in 0..2 * DNS_ASKED_MAX {
            let forwarder = forwarder.clone();
            let client = [10, 0, 0, number as u8 % 5];
            rt::spawn("flood", async move {
                forwarder.resolve(client.into(), &silent_address, &query("slow"), false).await
            });
        }
        while forwarder.slots.taken() < DNS_ASKED_MAX {
            tokio::task::yield_now().await;
        }

        rt::spawn("upstream", async move {
            let mut buffer = [0; 64];
            let (length, client) = upstream.recv_from(&mut buffer).await.expect("a query");
            buffer[2] |= 0x80;
            upstream.send_to(&buffer[..length], client).await.expect("sends");
        });
        let query = query("fast");
        let reply = forwarder.resolve([10, 0, 0, 9].into(), &upstream_address, &query, false).await;
        assert!(is_response_to(&query, &reply) && is_conclusive(&reply), "{reply:?}");
    }

    #[tokio::test]
    async fn an_unreadable_resolv_conf_keeps_the_last_servers() {
        let dir = tempfile::tempdir().expect("a directory");
        let forwarder = Forwarder::new(dir.path().to_owned());
        let servers = parse_nameservers("nameserver 192.0.2.1\n");
        forwarder.state.lock().machine.clone_from(&servers);
        assert_eq!(forwarder.host_servers(), servers);
        assert!(forwarder.state.lock().version.is_none(), "the file is read again");
    }
}
