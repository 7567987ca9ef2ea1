//! The HTTP client for registries. It trusts the host's CA certificates, including private CAs, and
//! follows `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
use bytes::Bytes;
use http_body_util::Empty;
use hyper::{Request, Response, Uri, body::Incoming};
use hyper_rustls::{ConfigBuilderExt as _, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::{HttpConnector, proxy::Tunnel};
use hyper_util::client::legacy::{Client, Error};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioExecutor;
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use rustls::{ClientConfig, RootCertStore};
use std::path::PathBuf;
use std::sync::Arc;

/// Paths of the CA bundle in Linux distributions.
const BUNDLES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

pub(super) struct HttpClient {
    tls: ClientConfig,
    proxies: Matcher,
    direct: Client<HttpsConnector<HttpConnector>, Empty<Bytes>>,
}

impl HttpClient {
    /// Reads the certificates and the environment.
    pub(super) fn open() -> Self {
        Self::new(roots(&bundles()), Matcher::from_env())
    }

    /// Trusts the built-in public CAs if `roots` is empty.
    fn new(roots: RootCertStore, proxies: Matcher) -> Self {
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
        let builder = builder
            .with_safe_default_protocol_versions()
            .expect("the provider has the default versions");
        let builder = if roots.is_empty() {
            builder.with_webpki_roots()
        } else {
            builder.with_root_certificates(roots)
        };
        let tls = builder.with_no_client_auth();
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls.clone())
            .https_or_http()
            .enable_http1()
            .build();
        Self { tls, proxies, direct: Client::builder(TokioExecutor::new()).build(connector) }
    }

    /// Sends the request, through a proxy by `CONNECT` if the environment names one for its
    /// address.
    pub(super) async fn request(
        &self,
        mut request: Request<Empty<Bytes>>,
    ) -> Result<Response<Incoming>, Error> {
        let Some(proxy) = self.proxies.intercept(request.uri()) else {
            return self.direct.request(request).await;
        };
        // The tunnel defaults to port 443.
        if request.uri().scheme_str() == Some("http") && request.uri().port().is_none() {
            *request.uri_mut() = with_port(request.uri(), 80);
        }
        let tunnel = Tunnel::new(proxy.uri().clone(), HttpConnector::new());
        let tunnel = match proxy.basic_auth() {
            Some(value) => tunnel.with_auth(value.clone()),
            None => tunnel,
        };
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(self.tls.clone())
            .https_or_http()
            .enable_http1();
        Client::builder(TokioExecutor::new())
            .build(connector.wrap_connector(tunnel))
            .request(request)
            .await
    }
}

fn with_port(uri: &Uri, port: u16) -> Uri {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let made = format!("http://{}:{port}{path}", uri.host().unwrap_or_default()).parse();
    made.unwrap_or_else(|_| uri.clone())
}

/// The files of `SSL_CERT_FILE` and `SSL_CERT_DIR`, as OpenSSL reads them, or the distribution's.
fn bundles() -> Vec<PathBuf> {
    let file = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let file = file.or_else(|| BUNDLES.iter().map(PathBuf::from).find(|path| path.is_file()));
    let dirs = std::env::var_os("SSL_CERT_DIR").unwrap_or_default();
    let listed = std::env::split_paths(&dirs)
        .filter_map(|dir| std::fs::read_dir(dir).ok())
        .flatten()
        .flatten();
    file.into_iter().chain(listed.map(|entry| entry.path())).collect()
}

fn roots(bundles: &[PathBuf]) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    for path in bundles {
        match CertificateDer::pem_file_iter(path) {
            // Skip old certificates in a bundle that cannot be parsed.
            Ok(found) => _ = roots.add_parsable_certificates(found.filter_map(Result::ok)),
            Err(error) => {
                tracing::warn!(
                    path = %path.display(), %error, "cannot read a CA bundle, skipping it"
                )
            }
        }
    }
    roots
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt as _;
    use link::authority::{Authority, CertificateSubject};
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    /// Starts the registry `registry.test` with a certificate from a private CA.
    async fn registry(authority: &Authority) -> std::net::SocketAddr {
        let holder = CertificateSubject::ApiServer { names: vec!["registry.test".into()] };
        let own = authority.issue(&holder, rt::wall()).expect("a certificate");
        let certificate =
            CertificateDer::from_pem_slice(own.certificate_pem.as_bytes()).expect("a certificate");
        let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).expect("a key");
        let config =
            rustls::ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
                .with_safe_default_protocol_versions()
                .expect("versions")
                .with_no_client_auth()
                .with_single_cert(vec![certificate], key)
                .expect("an identity");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("an address");
        drop(rt::spawn("registry", async move {
            let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
            while let Ok((stream, _)) = listener.accept().await {
                // A client that does not know the authority ends the handshake.
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let _ = stream.read(&mut [0; 4_096]).await;
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi").await;
            }
        }));
        address
    }

    /// Starts a proxy that connects every `CONNECT` to `target`.
    async fn proxy(target: std::net::SocketAddr) -> std::net::SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("an address");
        drop(rt::spawn("proxy", async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = [0; 4_096];
                let length = stream.read(&mut head).await.unwrap_or(0);
                assert!(
                    head[..length].starts_with(b"CONNECT registry.test:443 "),
                    "{}",
                    String::from_utf8_lossy(&head)
                );
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await;
                let mut onward = TcpStream::connect(target).await.expect("connects");
                let _ = tokio::io::copy_bidirectional(&mut stream, &mut onward).await;
            }
        }));
        address
    }

    #[tokio::test]
    async fn a_company_registry_is_reached_through_its_proxy_and_trusted_by_its_authority() {
        let authority = Authority::generate("company", rt::wall()).expect("founds");
        let proxy = proxy(registry(&authority).await).await;
        let own = authority
            .issue(&CertificateSubject::ApiServer { names: vec![] }, rt::wall())
            .expect("a certificate");
        let dir = tempfile::tempdir().expect("a directory");
        let bundle = dir.path().join("ca.crt");
        std::fs::write(&bundle, own.authority_pem).expect("writes");
        let ask = async |roots: RootCertStore| {
            let http = HttpClient::new(
                roots,
                Matcher::builder().https(format!("http://{proxy}")).no("other.test").build(),
            );
            http.request(
                Request::get("https://registry.test/v2/").body(Empty::new()).expect("a request"),
            )
            .await
        };
        let answer = ask(roots(&[bundle]))
            .await
            .expect("an answer")
            .into_body()
            .collect()
            .await
            .expect("a body");
        assert_eq!(answer.to_bytes(), "hi");
        assert!(
            ask(RootCertStore::empty()).await.is_err(),
            "an authority that only the company knows"
        );
    }
}
