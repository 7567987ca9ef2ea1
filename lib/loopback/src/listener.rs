//! A port on 127.0.0.1 for the Kubernetes clients that a command starts. All users of the machine
//! can reach it, so each request needs a random token, which only the clients' kubeconfig has.
use crate::forwarding::{
    ProxyResponse, is_same_secret, new_secret, next_connection, read_body, refusal,
};
use api::status::{Reason, Status};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use model::limits::REQUEST_BYTES_MAX;
use pki::authority::{Authority, CertificateSubject};
use rt::IgnoreError as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

pub type Answering = BoxFuture<'static, Result<ProxyResponse, Status>>;

pub struct LoopbackListener {
    listener: TcpListener,
    address: SocketAddr,
    /// The JavaScript client refuses a server without TLS, and kubectl sends it no token.
    tls: TlsAcceptor,
    /// The certificate of a CA that exists only for this port.
    authority_pem: String,
    token: String,
}

impl LoopbackListener {
    pub async fn bind() -> Result<Self, Box<dyn Error + Send + Sync>> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;

        let authority = Authority::generate("rutter-loopback", rt::wall())?;
        let own =
            authority.issue(&CertificateSubject::ApiServer { names: Vec::new() }, rt::wall())?;
        let certificate = CertificateDer::from_pem_slice(own.certificate_pem.as_bytes())?;
        let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes())?;
        let config = rustls::ServerConfig::builder_with_provider(https::PROVIDER.clone())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)?;
        let tls = Arc::new(config).into();
        Ok(Self { listener, address, tls, authority_pem: own.authority_pem, token: new_secret() })
    }

    /// The field `cluster` of a kubeconfig. The server's URL ends with `path`.
    pub fn cluster(&self, path: &str) -> Value {
        let server = format!("https://{}{path}", self.address);
        let authority = api::format::base64::encode(self.authority_pem.as_bytes());
        json!({"server": server, "certificate-authority-data": authority})
    }

    /// The field `user` of a kubeconfig.
    pub fn user(&self) -> Value {
        json!({"token": self.token})
    }

    /// Serves connections forever. `new_handler` returns the handler of one connection, which gets
    /// only the requests with the token, without their credentials.
    pub async fn serve<H>(self, new_handler: impl Fn() -> H)
    where
        H: Fn(Request<Bytes>) -> Answering + Send + Sync + 'static,
    {
        let credential: Arc<str> = format!("Bearer {}", self.token).into();
        loop {
            let socket = next_connection(&self.listener).await;
            socket.set_nodelay(true).ignore_error("a failure only costs latency");
            let handler = Arc::new(new_handler());
            let credential = credential.clone();
            let service = hyper::service::service_fn(move |request: Request<Incoming>| {
                let handler = handler.clone();
                let credential = credential.clone();
                let answer = async move { handler(admit(&credential, request).await?).await };
                answer.map(|answer| Ok::<_, Infallible>(answer.unwrap_or_else(refusal))).boxed()
            });

            let handshake = self.tls.accept(socket);
            // The client sees a failed connection itself, so the result is not awaited.
            rt::spawn("loopback connection", async move {
                let stream = TokioIo::new(handshake.await?);
                let serving =
                    http1::Builder::new().serve_connection(stream, service).with_upgrades();
                serving.await.map_err(std::io::Error::other)
            });
        }
    }
}

/// Checks the token, and then reads the body and removes the headers of this hop.
async fn admit(credential: &str, request: Request<Incoming>) -> Result<Request<Bytes>, Status> {
    let (mut head, body) = request.into_parts();
    let given = head.headers.get(header::AUTHORIZATION);
    if !given.is_some_and(|given| is_same_secret(given.as_bytes(), credential.as_bytes())) {
        return Err(Status::new(401, Reason::Unauthorized, "use the token of KUBECONFIG"));
    }
    for name in [header::HOST, header::AUTHORIZATION, header::TRANSFER_ENCODING] {
        head.headers.remove(name);
    }
    Ok(Request::from_parts(head, read_body(body, REQUEST_BYTES_MAX).await?))
}
