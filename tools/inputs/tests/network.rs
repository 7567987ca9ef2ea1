//! Real sockets for the tests of memory: the API server's listener, its clients, and other servers
//! that answer in pieces of a chosen size.
use crate::server::Server;
use apiserver::listener::{HttpServer, ServerIdentity};
use https::{Identity, Tls, Trust};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

pub type Connection = Box<dyn https::Stream>;

/// Signs the certificates of servers at 127.0.0.1 and of users.
pub struct Authority {
    pub pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub fn new() -> Self {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let pem = parameters.self_signed(&key).expect("a certificate").pem();
        Self { pem, issuer: Issuer::new(parameters, key) }
    }

    /// Returns a certificate and its key.
    fn issue(&self, name: &str, group: &str) -> (Vec<u8>, Vec<u8>) {
        let mut parameters = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.distinguished_name.push(DnType::OrganizationName, group);
        let key = KeyPair::generate().expect("a key");
        let certificate = parameters.signed_by(&key, &self.issuer).expect("a certificate");
        (certificate.pem().into(), key.serialize_pem().into())
    }

    pub fn acceptor(&self) -> TlsAcceptor {
        let (certificate, key) = self.issue("server", "servers");
        let config = rustls::ServerConfig::builder_with_provider(https::PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .expect("the provider has the versions")
            .with_no_client_auth()
            .with_single_cert(
                vec![CertificateDer::from_pem_slice(&certificate).expect("PEM")],
                PrivateKeyDer::from_pem_slice(&key).expect("PEM"),
            );
        Arc::new(config.expect("the key fits")).into()
    }
}

/// An API server that listens on a port.
pub struct Listening {
    http: HttpServer,
    authority: Authority,
}

impl Listening {
    pub async fn new(server: &Server) -> Self {
        let authority = Authority::new();
        let (chain, key) = authority.issue("server", "servers");
        let identity =
            ServerIdentity { chain, key, client_authority: authority.pem.clone().into() };
        let address = "127.0.0.1:0".parse().expect("an address");
        let http = HttpServer::start(address, &identity, server.api.clone()).await;
        Self { http: http.expect("it listens"), authority }
    }

    /// The TLS settings of a user.
    pub fn user(&self, name: &str, group: &str) -> Tls {
        let (certificate, key) = self.authority.issue(name, group);
        let identity = Identity { certificate: &certificate, key: &key };
        Tls::new(Trust::Authorities(self.authority.pem.as_bytes()), Some(identity)).expect("valid")
    }

    pub async fn connect(&self, user: &Tls) -> Connection {
        https::dial("127.0.0.1", self.http.address().port(), Some(user)).await.expect("it connects")
    }
}

/// Writes `bytes` so that the peer, which runs in the same thread, reads each piece by itself.
pub async fn write_in_pieces(
    connection: &mut Connection,
    bytes: &[u8],
    piece_bytes: usize,
) -> io::Result<()> {
    for piece in bytes.chunks(piece_bytes) {
        connection.write_all(piece).await?;
        connection.flush().await?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// The status code of the next response, or `None` if the server closes the connection instead.
pub async fn status_code(connection: &mut Connection) -> Option<u16> {
    let mut start = [0; "HTTP/1.1 200".len()];
    connection.read_exact(&mut start).await.ok()?;
    String::from_utf8_lossy(&start[9..]).parse().ok()
}

/// Types and flags of the frames of HTTP/2 (RFC 9113, section 6).
pub const DATA: u8 = 0;
const HEADERS: u8 = 1;
pub const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// A frame of stream 1.
pub fn http2_frame(frame_type: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[frame_type, flags, 0, 0, 0, 1], payload].concat()
}

/// Starts HTTP/2, and sends the head of a SelfSubjectReview.
pub async fn begin_http2_review(connection: &mut Connection) {
    let mut block = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "https"),
        (":authority", "x"),
        (":path", "/apis/authentication.k8s.io/v1/selfsubjectreviews"),
    ] {
        // A literal field without indexing (RFC 7541, section 6.2.2).
        block.extend([0, name.len() as u8]);
        block.extend(name.bytes());
        block.push(value.len() as u8);
        block.extend(value.bytes());
    }
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let empty_settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let start =
        [&preface[..], &empty_settings, &http2_frame(HEADERS, END_HEADERS, &block)].concat();
    write_in_pieces(connection, &start, usize::MAX).await.expect("written");
}

/// Returns the text of the first DATA frame.
pub async fn first_http2_data(connection: &mut Connection) -> String {
    loop {
        let mut head = [0; 9];
        connection.read_exact(&mut head).await.expect("a frame");
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        connection.read_exact(&mut payload).await.expect("its payload");
        if head[3] == DATA {
            return String::from_utf8_lossy(&payload).into_owned();
        }
    }
}

/// Starts a server that answers each request with `body`.
pub async fn answering(body: String, piece_bytes: usize, tls: Option<TlsAcceptor>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("it listens");
    let address = listener.local_addr().expect("an address");
    rt::spawn("test server", async move {
        while let Ok((socket, _)) = listener.accept().await {
            // A client may close the connection when it has seen enough.
            let _ = answer(socket, body.as_bytes(), piece_bytes, tls.as_ref()).await;
        }
    });
    address
}

async fn answer(
    socket: TcpStream,
    body: &[u8],
    piece_bytes: usize,
    tls: Option<&TlsAcceptor>,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let connection: Connection = match tls {
        Some(tls) => Box::new(tls.accept(socket).await?),
        None => Box::new(socket),
    };
    answer_on(connection, body, piece_bytes).await
}

/// Waits for a request, answers it with `body`, and waits until the client closes the connection.
pub async fn answer_on(connection: Connection, body: &[u8], piece_bytes: usize) -> io::Result<()> {
    let mut reader = BufReader::new(connection);
    while reader.read_line(&mut String::new()).await? > "\r\n".len() {}

    let mut connection = reader.into_inner();
    let head =
        format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
    connection.write_all(head.as_bytes()).await?;
    write_in_pieces(&mut connection, body, piece_bytes).await?;
    tokio::io::copy(&mut connection, &mut tokio::io::sink()).await.map(drop)
}
