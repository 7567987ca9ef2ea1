//! Implements `Sessions` and `SessionTransport` with QUIC. One UDP port both accepts and opens
//! connections.
use crate::address_validation;
use crate::datagrams::{self, Datagrams, Socket};
use crate::error::LinkError;
use crate::handshake_rate::{HandshakeRate, Verdict};
use crate::limits::{
    ALL_STREAMS_WINDOW_BYTES, CONNECT_MAX, DATAGRAM_BYTES_MAX, HANDSHAKES_MAX, IDLE_MAX,
    KEEP_ALIVE, MEMBER_STREAMS_MAX, NODE_DATAGRAM_BYTES_MAX, NODE_STREAMS_MAX,
    SESSION_WINDOW_BYTES, STREAM_WINDOW_BYTES, STREAMS_TO_NODE_MAX, UNVALIDATED_HANDSHAKES_MAX,
};
use crate::peer::Peer;
use crate::quinn_runtime::QuinnRuntime;
use crate::session::{BoxFuture, Reader, Session, SessionTransport, StreamWriter, Writer};
use crate::sessions::{IncomingSession, Sessions};
use crate::stateless_reset::{self};
use crate::steering::{self, SocketRole};
use crate::tls;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use pki::authority::{AuthorityPin, Identity, pins, random_seed};
use pki::error::PkiError;
use pki::reset_secret::ResetSecret;
use quinn::{
    AsyncUdpSocket, ClientConfig, ConnectionError, EndpointConfig, MtuDiscoveryConfig,
    Runtime as _, ServerConfig, TransportConfig, TransportErrorCode, VarInt,
};
use rt::IgnoreError as _;
use rt::fair::{Slot, Slots, address_holder};
use rustls::crypto::CryptoProvider;
use rustls_pki_types::CertificateDer;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

/// The TLS alert for a certificate that is expired or not yet valid (RFC 8446, 6.2).
const CERTIFICATE_EXPIRED: u8 = 45;
/// The other alerts that reject a certificate: bad, unknown CA, and a wrong signature.
const CERTIFICATE_REJECTED: [u8; 3] = [42, 48, 51];
const AUTHORITY_RETIRED: &str = "the cluster's certificate authority was replaced";

/// A QUIC endpoint with its TLS identity. Clones share the socket.
#[derive(Clone)]
pub struct Endpoint {
    quinn: quinn::Endpoint,
    trust: Arc<Mutex<Trust>>,
    handshakes: Slots,
    /// Only the members' socket has one. Thousands of nodes may share an address.
    rate: Option<Arc<Mutex<HandshakeRate>>>,
    /// The endpoint of the other socket on this port.
    sibling: Option<quinn::Endpoint>,
}

/// An endpoint's TLS settings, and the sessions that depend on them.
struct Trust {
    client: ClientConfig,
    provider: Arc<CryptoProvider>,
    serves: bool,
    authorities: Vec<AuthorityPin>,
    /// Counts the times that trust in a CA has ended.
    generation: u64,
    sessions: Vec<Weak<QuicTransport>>,
}

/// A handshake that began in a generation of `Trust`.
struct Attempt {
    trust: Arc<Mutex<Trust>>,
    generation: u64,
}

/// An incoming connection before its handshake.
pub struct IncomingConnection {
    incoming: quinn::Incoming,
    handshake: Slot,
    attempt: Attempt,
}

impl Endpoint {
    /// Creates a member's endpoint, which listens on `address` and connects from it.
    ///
    /// # Errors
    /// If the address cannot be bound or the identity is unusable.
    pub fn serve(
        address: SocketAddr,
        identity: &Identity,
        secret: ResetSecret,
    ) -> Result<Self, LinkError> {
        let socket = datagrams::udp(address).and_then(register);
        let socket = socket.map_err(|why| bind_error(address, &why))?;
        Self::with_identity(socket, &tls::provider(), identity, Some(secret))
    }

    /// Like `serve`, and returns a second endpoint on the same port for the sessions with other
    /// members, unless the kernel cannot steer packets. It has its own socket, and its tasks run on
    /// `spawner`. Both endpoints must accept sessions. Renewing or closing one affects both.
    ///
    /// # Errors
    /// If the address cannot be bound or the identity is unusable.
    pub fn serve_members_apart(
        address: SocketAddr,
        identity: &Identity,
        secret: ResetSecret,
        spawner: rt::Spawner,
    ) -> Result<(Self, Option<Self>), LinkError> {
        let bind = |why| bind_error(address, &why);
        let socket = datagrams::udp(address).map_err(bind)?;
        let members_socket = steering::bind_for_members(&socket);
        let provider = tls::provider();
        let socket = register(socket).map_err(bind)?;
        let mut general = Self::with_identity(socket, &provider, identity, Some(secret))?;
        let Ok(socket) = members_socket else { return Ok((general, None)) };

        let runtime = QuinnRuntime::on(spawner);
        let socket = runtime.wrap_udp_socket(socket).map_err(bind)?;
        let serving = Some((server(identity, &provider)?, secret));
        let members = Self {
            quinn: quinn_endpoint(socket, serving, SocketRole::Members, runtime)?,
            trust: general.trust.clone(),
            handshakes: Slots::new(HANDSHAKES_MAX),
            rate: Some(Arc::default()),
            sibling: Some(general.quinn.clone()),
        };
        general.sibling = Some(members.quinn.clone());
        Ok((general, Some(members)))
    }

    /// Creates a node's endpoint, which only connects and needs no open port.
    ///
    /// # Errors
    /// If no socket can be bound or the identity is unusable.
    pub fn dial(identity: &Identity) -> Result<Self, LinkError> {
        Self::with_identity(any_socket()?, &tls::provider(), identity, None)
    }

    /// Creates endpoints for nodes that share one socket at `address`, which saves the socket's
    /// buffers when a process has thousands of nodes. Each has its own certificate and sessions.
    ///
    /// # Errors
    /// If the address cannot be bound or an identity is unusable.
    pub fn dial_many(address: SocketAddr, identities: &[Identity]) -> Result<Vec<Self>, LinkError> {
        let Some(first) = identities.first() else { return Ok(Vec::new()) };
        let socket = datagrams::udp(address).and_then(register);
        let socket = socket.map_err(|why| LinkError::Bind {
            address: address.to_string(),
            why: why.to_string(),
        })?;
        let provider = tls::provider();
        let shared = Self::with_identity(socket, &provider, first, None)?;

        let with_own_trust = |identity: &Identity| {
            let trust = Trust {
                client: client(tls::client(identity, &provider)?, false)?,
                provider: provider.clone(),
                serves: false,
                authorities: pins(&identity.authority_pem),
                generation: 0,
                sessions: Vec::new(),
            };
            Ok(Self { trust: Arc::new(Mutex::new(trust)), ..shared.clone() })
        };
        identities.iter().map(with_own_trust).collect()
    }

    /// Creates an endpoint without a certificate, which trusts the CA with this pin.
    ///
    /// # Errors
    /// If no socket can be bound.
    pub fn join(pin: AuthorityPin) -> Result<Self, LinkError> {
        Self::with_socket(any_socket()?, tls::joining(pin)?, None)
    }

    /// Creates an endpoint on a custom network and crypto provider. With a reset secret, it also
    /// listens, like a member's.
    ///
    /// # Errors
    /// If the identity is unusable.
    pub fn over(
        network: Arc<dyn Datagrams>,
        provider: &Arc<CryptoProvider>,
        identity: &Identity,
        secret: Option<ResetSecret>,
    ) -> Result<Self, LinkError> {
        Self::with_identity(Arc::new(Socket(network)), provider, identity, secret)
    }

    fn with_identity(
        socket: Arc<dyn AsyncUdpSocket>,
        provider: &Arc<CryptoProvider>,
        identity: &Identity,
        secret: Option<ResetSecret>,
    ) -> Result<Self, LinkError> {
        let serving = secret
            .map(|secret| server(identity, provider).map(|server| (server, secret)))
            .transpose()?;
        let endpoint = Self::with_socket(socket, tls::client(identity, provider)?, serving)?;

        let mut trust = lock(&endpoint.trust);
        trust.provider = provider.clone();
        trust.authorities = pins(&identity.authority_pem);
        drop(trust);
        Ok(endpoint)
    }

    /// The endpoint accepts connections if `serving` is set.
    fn with_socket(
        socket: Arc<dyn AsyncUdpSocket>,
        crypto: quinn::crypto::rustls::QuicClientConfig,
        serving: Option<(ServerConfig, ResetSecret)>,
    ) -> Result<Self, LinkError> {
        let serves = serving.is_some();
        let quinn = quinn_endpoint(socket, serving, SocketRole::General, QuinnRuntime::default())?;
        let trust = Trust {
            client: client(crypto, serves)?,
            provider: tls::provider(),
            serves,
            authorities: Vec::new(),
            generation: 0,
            sessions: Vec::new(),
        };
        let handshakes = Slots::new(HANDSHAKES_MAX);
        Ok(Self {
            quinn,
            trust: Arc::new(Mutex::new(trust)),
            handshakes,
            rate: None,
            sibling: None,
        })
    }

    fn with_sibling(&self) -> impl Iterator<Item = &quinn::Endpoint> {
        std::iter::once(&self.quinn).chain(&self.sibling)
    }

    fn attempt(&self) -> Attempt {
        Attempt { trust: self.trust.clone(), generation: lock(&self.trust).generation }
    }

    /// Connects to the member at `address` (`host:port`).
    ///
    /// # Errors
    /// If there is no answer within `CONNECT_MAX`, or the peer is not a member of this cluster.
    pub async fn connect(&self, address: &str) -> Result<Session, LinkError> {
        if let Ok(socket) = address.parse() {
            return self.connect_to(socket).await;
        }
        let no_address = |why: std::io::Error| LinkError::Address {
            address: address.into(),
            why: why.to_string(),
        };
        let found = tokio::net::lookup_host(address).await.map_err(no_address)?;
        let mut last =
            LinkError::Address { address: address.into(), why: "its host has no address".into() };
        for socket in found {
            match self.connect_to(socket).await {
                Ok(session) => return Ok(session),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn connect_to(&self, address: SocketAddr) -> Result<Session, LinkError> {
        let unreachable =
            |why: String| LinkError::Unreachable { address: address.to_string(), why };
        let attempt = self.attempt();
        let client = lock(&self.trust).client.clone();
        let connecting = self.quinn.connect_with(client, address, tls::member_name());
        let connecting = connecting.map_err(|why| unreachable(why.to_string()))?;
        let connection = match rt::timeout(CONNECT_MAX, connecting).await {
            None => {
                return Err(unreachable(format!("no answer in {} seconds", CONNECT_MAX.as_secs())));
            }
            Some(Err(why)) => return Err(handshake_error(address, &why)),
            Some(Ok(connection)) => connection,
        };
        let session = attempt.finish(connection, address)?;
        if matches!(session.peer(), Peer::Member(_)) {
            return Ok(session);
        }
        session.close("not a member");
        Err(LinkError::ForeignCluster(format!("{address} is {}, not a member", session.peer())))
    }

    /// Returns the next incoming connection, or `None` if the endpoint is closed. Finish the
    /// handshake in another task. Under load, only peers with a validated address are returned.
    pub async fn accept(&self) -> Option<IncomingConnection> {
        loop {
            let incoming = self.quinn.accept().await?;
            let address = incoming.remote_address().ip();
            let validated = incoming.remote_address_validated().then_some(address);
            let verdict = self.rate.as_ref().map(|rate| rate.lock().judge(rt::now(), validated));
            if verdict == Some(Verdict::Refuse) {
                incoming.refuse();
                continue;
            }
            let is_busy = self.handshakes.taken() >= UNVALIDATED_HANDSHAKES_MAX;
            if verdict == Some(Verdict::Retry) || is_busy && validated.is_none() {
                model::mark!("quic-handshake-needs-retry-token");
                incoming.retry().ignore_error("the peer is refused if it can get no Retry token");
                continue;
            }
            match self.handshakes.acquire_busy(address_holder(address)) {
                Some(handshake) => {
                    let attempt = self.attempt();
                    return Some(IncomingConnection { incoming, handshake, attempt });
                }
                None => incoming.refuse(),
            }
        }
    }

    /// Returns the socket's address.
    ///
    /// # Errors
    /// If the operating system cannot report it.
    pub fn local_address(&self) -> Result<SocketAddr, LinkError> {
        self.quinn
            .local_addr()
            .map_err(|why| LinkError::Bind { address: "?".into(), why: why.to_string() })
    }

    /// Closes all sessions with a reason, and waits until the peers have been notified.
    pub async fn close(&self, why: &str) {
        for endpoint in self.with_sibling() {
            endpoint.close(VarInt::from_u32(0), why.as_bytes());
        }
        let idle = async {
            for endpoint in self.with_sibling() {
                endpoint.wait_idle().await;
            }
        };
        // Limit the wait, because a peer may be unreachable.
        rt::timeout(CONNECT_MAX, idle).await;
    }
}

impl IncomingConnection {
    /// Finishes the handshake.
    ///
    /// # Errors
    /// If the peer disconnects, or its certificate is not from this cluster.
    pub async fn session(self) -> Result<Session, LinkError> {
        let Self { incoming, handshake, attempt } = self;
        let address = incoming.remote_address();
        let unreachable =
            |why: String| LinkError::Unreachable { address: address.to_string(), why };
        let finished = handshake.run(rt::timeout(CONNECT_MAX, incoming.into_future())).await;
        match finished.ok_or_else(|| unreachable("its address has too many handshakes".into()))? {
            None => Err(unreachable("its handshake took too long".into())),
            Some(Err(why)) => Err(handshake_error(address, &why)),
            Some(Ok(connection)) => attempt.finish(connection, address),
        }
    }
}

impl Sessions for Endpoint {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Session, LinkError>> {
        Box::pin(self.connect(address))
    }

    fn accept(&self) -> BoxFuture<'_, Option<IncomingSession>> {
        Box::pin(async move {
            self.accept().await.map(|connection| Box::pin(connection.session()) as IncomingSession)
        })
    }

    fn renew(&self, identity: &Identity) -> Result<(), LinkError> {
        let mut trust = lock(&self.trust);
        let client = client(tls::client(identity, &trust.provider)?, trust.serves)?;
        if trust.serves {
            let server = server(identity, &trust.provider)?;
            for endpoint in self.with_sibling() {
                endpoint.set_server_config(Some(server.clone()));
            }
        }
        trust.client = client;

        let before = std::mem::replace(&mut trust.authorities, pins(&identity.authority_pem));
        if !before.iter().all(|pin| trust.authorities.contains(pin)) {
            trust.generation += 1;
            for session in trust.sessions.drain(..).filter_map(|session| session.upgrade()) {
                session.close(AUTHORITY_RETIRED);
            }
        }
        Ok(())
    }
}

fn lock(trust: &Mutex<Trust>) -> MutexGuard<'_, Trust> {
    trust.lock()
}

impl Attempt {
    /// Makes a session of the connection, unless trust in a CA has ended during its handshake.
    fn finish(
        self,
        connection: quinn::Connection,
        remote: SocketAddr,
    ) -> Result<Session, LinkError> {
        let transport = Arc::new(QuicTransport(connection));
        let mut trust = lock(&self.trust);
        if trust.generation != self.generation {
            transport.close(AUTHORITY_RETIRED);
            return Err(LinkError::Closed(AUTHORITY_RETIRED.into()));
        }
        // Before the list grows, so that a session costs constant time on average.
        if trust.sessions.len() == trust.sessions.capacity() {
            trust.sessions.retain(|session| session.strong_count() > 0);
            let open = trust.sessions.len();
            trust.sessions.reserve(open);
        }
        trust.sessions.push(Arc::downgrade(&transport));
        // Only members accept sessions.
        let member_streams = if trust.serves { MEMBER_STREAMS_MAX } else { STREAMS_TO_NODE_MAX };
        drop(trust);
        session(transport, remote, member_streams)
    }
}

/// `remote` is the address of the handshake. A forged packet can change the connection's address.
/// The peer may open `member_streams` at once if it is a member.
fn session(
    transport: Arc<QuicTransport>,
    remote: SocketAddr,
    member_streams: u32,
) -> Result<Session, LinkError> {
    let connection = &transport.0;
    let shown = connection
        .peer_identity()
        .and_then(|shown| shown.downcast::<Vec<CertificateDer<'static>>>().ok());
    let peer = match shown.as_deref().and_then(|chain| chain.first()) {
        None => Peer::Anonymous,
        Some(certificate) => match Peer::of_certificate(certificate) {
            Ok(peer) => peer,
            Err(error) => {
                connection.close(VarInt::from_u32(1), error.to_string().as_bytes());
                return Err(error);
            }
        },
    };
    let streams = match peer {
        Peer::Anonymous => 1,
        Peer::Node(_) => NODE_STREAMS_MAX,
        Peer::Member(_) => member_streams,
    };
    if matches!(peer, Peer::Member(_)) {
        connection.set_receive_window(VarInt::from_u32(ALL_STREAMS_WINDOW_BYTES));
    }
    connection.set_max_concurrent_bi_streams(VarInt::from_u32(streams));
    let session = Session::new(peer, &remote.to_string(), transport);
    Ok(match shown.as_deref().and_then(|chain| chain.first()) {
        Some(certificate) => session.with_certificate(certificate),
        None => session,
    })
}

impl StreamWriter for quinn::SendStream {
    fn reset(&mut self) {
        match quinn::SendStream::reset(self, VarInt::from_u32(0)) {
            // A stream that is closed already has no reader to tell.
            Ok(()) | Err(quinn::ClosedStream { .. }) => {}
        }
    }

    fn write_shared<'a>(
        &'a mut self,
        chunks: &'a mut [Bytes],
    ) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(async move { Ok(self.write_all_chunks(chunks).await?) })
    }
}

struct QuicTransport(quinn::Connection);

impl SessionTransport for QuicTransport {
    fn open(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>> {
        Box::pin(async move {
            self.0.set_receive_window(VarInt::from_u32(ALL_STREAMS_WINDOW_BYTES));
            let (send, receive) = self.0.open_bi().await.map_err(|why| self.error(&why))?;
            Ok((Box::new(send) as Writer, Box::new(receive) as Reader))
        })
    }

    fn accept(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>> {
        Box::pin(async move {
            let (send, receive) = self.0.accept_bi().await.map_err(|why| self.error(&why))?;
            Ok((Box::new(send) as Writer, Box::new(receive) as Reader))
        })
    }

    fn closed(&self) -> BoxFuture<'_, LinkError> {
        Box::pin(async move { self.error(&self.0.closed().await) })
    }

    fn close(&self, why: &str) {
        self.0.close(VarInt::from_u32(0), why.as_bytes());
    }

    fn received(&self) -> u64 {
        self.0.stats().udp_rx.datagrams
    }
}

impl QuicTransport {
    /// A client learns only after its handshake that the server has rejected its certificate.
    fn error(&self, why: &ConnectionError) -> LinkError {
        certificate_error(self.0.remote_address(), why)
            .unwrap_or_else(|| LinkError::Closed(reason(why)))
    }
}

fn handshake_error(address: SocketAddr, why: &ConnectionError) -> LinkError {
    certificate_error(address, why).unwrap_or_else(|| match why {
        ConnectionError::TransportError(why) => LinkError::ForeignCluster(format!(
            "the TLS handshake with {address} failed ({})",
            why.reason
        )),
        why => LinkError::Unreachable { address: address.to_string(), why: reason(why) },
    })
}

/// The error if either side has rejected a certificate for its time, or the peer has rejected ours.
fn certificate_error(address: SocketAddr, why: &ConnectionError) -> Option<LinkError> {
    let expired = TransportErrorCode::crypto(CERTIFICATE_EXPIRED);
    let clock = || Some(LinkError::Clock { address: address.to_string(), now: rt::wall() });
    match why {
        ConnectionError::TransportError(error) if error.code == expired => clock(),
        ConnectionError::ConnectionClosed(close) if close.error_code == expired => clock(),
        ConnectionError::ConnectionClosed(close)
            if CERTIFICATE_REJECTED.map(TransportErrorCode::crypto).contains(&close.error_code) =>
        {
            Some(LinkError::Refused(format!(
                "{address} does not accept this machine's certificate: it belongs to another \
                 cluster, or its certificate authority was replaced; join again with a new token"
            )))
        }
        _ => None,
    }
}

fn reason(why: &ConnectionError) -> String {
    match why {
        ConnectionError::ApplicationClosed(close) if !close.reason.is_empty() => {
            String::from_utf8_lossy(&close.reason).into_owned()
        }
        ConnectionError::TimedOut => {
            format!("no packet was received for {} seconds", IDLE_MAX.as_secs())
        }
        other => other.to_string(),
    }
}

fn any_socket() -> Result<Arc<dyn AsyncUdpSocket>, LinkError> {
    let bind =
        |why: std::io::Error| LinkError::Bind { address: "port 0".into(), why: why.to_string() };
    datagrams::any_udp().and_then(register).map_err(bind)
}

/// Registers a socket with the caller's runtime.
fn register(socket: std::net::UdpSocket) -> std::io::Result<Arc<dyn AsyncUdpSocket>> {
    QuinnRuntime::default().wrap_udp_socket(socket)
}

fn bind_error(address: SocketAddr, why: &std::io::Error) -> LinkError {
    let address = address.to_string();
    match why.kind() {
        std::io::ErrorKind::AddrInUse => LinkError::AddressInUse { address },
        _ => LinkError::Bind { address, why: why.to_string() },
    }
}

fn quinn_endpoint(
    socket: Arc<dyn AsyncUdpSocket>,
    serving: Option<(ServerConfig, ResetSecret)>,
    role: SocketRole,
    runtime: QuinnRuntime,
) -> Result<quinn::Endpoint, LinkError> {
    let (server, secret, datagram_bytes) = match serving {
        Some((server, secret)) => (Some(server), secret, DATAGRAM_BYTES_MAX),
        None => (None, ResetSecret(random_seed()), NODE_DATAGRAM_BYTES_MAX),
    };
    let mut config = stateless_reset::endpoint(secret, role);
    let _: &mut EndpointConfig = config
        .rng_seed(Some(random_seed()))
        .max_udp_payload_size(datagram_bytes)
        .map_err(|why| {
            LinkError::Pki(PkiError::Certificate(format!("invalid maximum datagram size: {why}")))
        })?;
    quinn::Endpoint::new_with_abstract_socket(config, server, socket, Arc::new(runtime))
        .map_err(|why| LinkError::Bind { address: "UDP".into(), why: why.to_string() })
}

fn server(identity: &Identity, provider: &Arc<CryptoProvider>) -> Result<ServerConfig, LinkError> {
    let mut config = ServerConfig::new(
        Arc::new(tls::server(identity, provider)?),
        address_validation::key(&random_seed()),
    );
    address_validation::use_runtime_clock(&mut config);
    config.transport_config(Arc::new(transport(NODE_STREAMS_MAX, false)?));
    Ok(config)
}

fn client(
    crypto: quinn::crypto::rustls::QuicClientConfig,
    is_member: bool,
) -> Result<ClientConfig, LinkError> {
    let mut transport = transport(MEMBER_STREAMS_MAX, true)?;
    if !is_member {
        // A node sends little, and the probes of thousands would fill a new leader's socket.
        transport.mtu_discovery_config(None);
    }
    let role = if is_member { SocketRole::Members } else { SocketRole::General };

    let mut config = ClientConfig::new(Arc::new(crypto));
    config.initial_dst_cid_provider(Arc::new(move || role.initial_connection_id()));
    config.transport_config(Arc::new(transport));
    Ok(config)
}

/// The windows are small, because memory per session limits how many nodes one member can serve.
fn transport(streams: u32, keep_alive: bool) -> Result<TransportConfig, LinkError> {
    let mut config = TransportConfig::default();
    let idle = IDLE_MAX.try_into().map_err(|why| {
        LinkError::Pki(PkiError::Certificate(format!(
            "the idle timeout is out of range for QUIC: {why}"
        )))
    })?;
    config.max_idle_timeout(Some(idle));
    config.keep_alive_interval(keep_alive.then_some(KEEP_ALIVE));
    config.max_concurrent_bidi_streams(VarInt::from_u32(streams));
    config.max_concurrent_uni_streams(VarInt::from_u32(0));
    config.stream_receive_window(VarInt::from_u32(STREAM_WINDOW_BYTES));
    config.receive_window(VarInt::from_u32(SESSION_WINDOW_BYTES));
    config.send_window(u64::from(SESSION_WINDOW_BYTES));
    config.datagram_receive_buffer_size(None);
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(DATAGRAM_BYTES_MAX);
    config.mtu_discovery_config(Some(discovery));
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pki::authority::{Authority, CertificateSubject};

    #[tokio::test]
    async fn the_handshakes_of_one_address_do_not_block_another() {
        let authority = Authority::generate("c1", rt::wall()).expect("founds");
        let member = CertificateSubject::Member { name: "m1".into() };
        let member = authority.issue(&member, rt::wall()).expect("issues");
        let endpoint = |address: &str| {
            let address = address.parse().expect("an address");
            Endpoint::serve(address, &member, authority.reset_secret("m1")).expect("serves")
        };
        let serving = Endpoint { handshakes: Slots::new(2), ..endpoint("127.0.0.1:0") };
        let address = serving.local_address().expect("an address");
        let dial = |from: &str| {
            let dialling = endpoint(from);
            rt::spawn("dial", async move { dialling.connect_to(address).await })
        };
        let mut stalled = Vec::new();
        for _ in 0..2 {
            let _never = dial("127.0.0.2:0");
            stalled.push(serving.accept().await.expect("open"));
        }

        let _second = dial("127.0.0.3:0");
        let connection = serving.accept().await.expect("open");
        assert_eq!(connection.incoming.remote_address().ip().to_string(), "127.0.0.3");
        assert!(stalled[0].handshake.is_evicted() && !stalled[1].handshake.is_evicted());
    }

    /// Unfinished handshakes, as from spoofed packets, do not block other peers: those pass address
    /// validation first.
    #[tokio::test(flavor = "multi_thread")]
    async fn many_concurrent_handshakes_require_address_validation() {
        let _marks = model::marks::ExpectedMarks::new(&["quic-handshake-needs-retry-token"]);
        let authority = Authority::generate("c1", rt::wall()).expect("founds");
        let identity =
            |holder: CertificateSubject| authority.issue(&holder, rt::wall()).expect("issues");
        let member = identity(CertificateSubject::Member { name: "m1".into() });
        let address = "127.0.0.1:0".parse().expect("an address");
        let serving =
            Endpoint::serve(address, &member, authority.reset_secret("m1")).expect("serves");
        let address = serving.local_address().expect("an address").to_string();
        let dialling = Endpoint::dial(&identity(CertificateSubject::Node { name: "n1".into() }))
            .expect("dials");
        let dial = || {
            let dialling = dialling.clone();
            let address = address.clone();
            rt::spawn("dial", async move { dialling.connect(&address).await })
        };
        let mut connections = Vec::new();
        for _ in 0..UNVALIDATED_HANDSHAKES_MAX {
            let _never = dial();
            let connection = serving.accept().await.expect("open");
            assert!(!connection.incoming.remote_address_validated());
            connections.push(connection);
        }
        let dialled = dial();
        let connection = serving.accept().await.expect("open");
        assert!(connection.incoming.remote_address_validated());
        let session = connection.session().await.expect("accepts");
        assert_eq!(session.peer(), &Peer::Node("n1".into()));
        assert!(dialled.await.expect("no panic").is_ok());
        drop(connections);
        let _again = dial();
        assert!(
            !serving.accept().await.expect("open").incoming.remote_address_validated(),
            "validation stops when the handshakes end"
        );
    }
}
