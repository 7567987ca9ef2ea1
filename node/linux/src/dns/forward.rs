//! Forwards queries to upstream DNS servers, coalesces identical queries and caches the responses.
//! The caller chooses the servers.
use super::answer::{cache_ttl, is_conclusive, is_response_to, server_failure};
use crate::limits::{
    DNS_ASKED_BY_ONE_MAX, DNS_ASKED_MAX, DNS_FRESH_MAX, DNS_KEPT_MAX, DNS_STALE_MAX,
    DNS_UPSTREAM_WAIT,
};
use node::dns::config::parse_nameservers;
use std::collections::{BTreeMap, VecDeque};
use std::io::{Error, Result};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::oneshot;

pub(super) struct Forwarder {
    /// The machine's `resolv.conf`.
    file: PathBuf,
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
    /// The clients that wait for each query in flight. Coalescing also ends a loop in which an
    /// upstream server forwards the query back to this one.
    in_flight: BTreeMap<Vec<u8>, Vec<oneshot::Sender<Vec<u8>>>>,
    clients: BTreeMap<IpAddr, usize>,
}

struct CachedResponse {
    reply: Vec<u8>,
    since: rt::Instant,
    fresh: Duration,
}

impl Forwarder {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { file, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, ForwarderState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The servers in the host's `resolv.conf`. The file is checked at most once a second.
    pub(super) fn host_servers(&self) -> Vec<SocketAddr> {
        let (mut state, now) = (self.state(), rt::now());
        if state.checked_at.is_none_or(|checked_at| now.since(checked_at) >= Duration::from_secs(1))
        {
            state.checked_at = Some(now);
            let version = std::fs::metadata(&self.file)
                .ok()
                .map(|file| (file.ino(), file.mtime(), file.mtime_nsec(), file.size()));
            if version != state.version {
                state.version = version;
                state.machine =
                    parse_nameservers(&std::fs::read_to_string(&self.file).unwrap_or_default());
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
        let waiting = {
            let mut state = self.state();
            if let Some(cached) =
                state.cached.get(&key).filter(|cached| rt::now().since(cached.since) < cached.fresh)
            {
                return with_id(&cached.reply, bytes);
            }
            let busy = state.clients.get(&client).copied().unwrap_or(0);
            if busy >= DNS_ASKED_BY_ONE_MAX
                || state.clients.values().sum::<usize>() >= DNS_ASKED_MAX
            {
                return server_failure(bytes);
            }
            *state.clients.entry(client).or_default() += 1;
            match state.in_flight.get_mut(&key) {
                Some(others) => {
                    let (sender, receiver) = oneshot::channel();
                    others.push(sender);
                    Some(receiver)
                }
                None => {
                    state.in_flight.insert(key.clone(), Vec::new());
                    None
                }
            }
        };
        let reply = match waiting {
            Some(receiver) => receiver.await.unwrap_or_else(|_| server_failure(bytes)),
            None => self.resolve_upstream(key, servers, bytes, tcp).await,
        };
        let mut state = self.state();
        if let Some(busy) = state.clients.get_mut(&client) {
            *busy -= 1;
            if *busy == 0 {
                state.clients.remove(&client);
            }
        }
        with_id(&reply, bytes)
    }

    async fn resolve_upstream(
        &self,
        key: Vec<u8>,
        servers: &[SocketAddr],
        bytes: &[u8],
        tcp: bool,
    ) -> Vec<u8> {
        let response = try_servers(servers, bytes, tcp).await;
        let (mut state, now) = (self.state(), rt::now());
        let reply = match response {
            Some(reply) => {
                state.cache_response(&key, &reply, now);
                reply
            }
            // A stale response is better than none.
            None => {
                match state
                    .cached
                    .get(&key)
                    .filter(|cached| now.since(cached.since) < DNS_STALE_MAX)
                {
                    Some(cached) => cached.reply.clone(),
                    None => server_failure(bytes),
                }
            }
        };
        for one in state.in_flight.remove(&key).into_iter().flatten() {
            // The client may have stopped waiting.
            let _ = one.send(reply.clone());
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
