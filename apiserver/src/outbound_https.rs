//! An HTTPS client for token webhooks and OIDC issuers: JSON, one connection per request, limited
//! in time and size. It follows no redirects and trusts only the given CAs.
use crate::limits::{OUTBOUND_RESPONSE_BYTES_MAX, OUTBOUND_TIMEOUT};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use serde_json::Value;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

#[derive(Clone)]
pub struct HttpsClient {
    tls: Arc<ClientConfig>,
}

/// A client certificate and its key, both PEM.
pub type ClientIdentity<'a> = (&'a [u8], &'a [u8]);

impl HttpsClient {
    /// Creates a client that trusts the CA certificates in `authorities` (PEM).
    ///
    /// # Errors
    /// If a certificate or the key is invalid.
    pub fn new(authorities: &[u8], identity: Option<ClientIdentity<'_>>) -> Result<Self, String> {
        let chain = |pem: &[u8]| -> Result<Vec<CertificateDer<'static>>, String> {
            CertificateDer::pem_slice_iter(pem)
                .collect::<Result<_, _>>()
                .map_err(|error| format!("invalid certificate: {error}"))
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(chain(authorities)?);
        if roots.is_empty() {
            return Err("no certificate authority is given".into());
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| error.to_string())?.with_root_certificates(roots);
        let mut tls = match identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let key = PrivateKeyDer::from_pem_slice(key)
                    .map_err(|error| format!("invalid private key: {error}"))?;
                builder
                    .with_client_auth_cert(chain(certificate)?, key)
                    .map_err(|error| error.to_string())?
            }
        };
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self { tls: Arc::new(tls) })
    }

    /// Sends a POST with `body`, or a GET without one, and returns the JSON response.
    ///
    /// # Errors
    /// On connection failure, timeout, a status other than 2xx, or invalid JSON.
    pub async fn request_json(
        &self,
        url: &str,
        body: Option<&Value>,
        bearer: Option<&str>,
    ) -> Result<Value, String> {
        let exchange = self.exchange(url, body, bearer);
        let response = rt::timeout(OUTBOUND_TIMEOUT, exchange).await;
        response
            .unwrap_or_else(|| Err("request timed out".into()))
            .map_err(|error| format!("{url}: {error}"))
    }

    async fn exchange(
        &self,
        url: &str,
        body: Option<&Value>,
        bearer: Option<&str>,
    ) -> Result<Value, String> {
        let describe = |error: &dyn std::fmt::Display| error.to_string();
        let uri: Uri =
            url.parse().map_err(|error: hyper::http::uri::InvalidUri| describe(&error))?;
        let host = uri
            .host()
            .filter(|_| uri.scheme_str() == Some("https"))
            .ok_or("the URL must begin with https://")?;
        let plain = host.trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(443);
        let socket = TcpStream::connect((plain, port)).await.map_err(|error| describe(&error))?;
        let name = ServerName::try_from(plain.to_owned()).map_err(|error| describe(&error))?;
        let stream = TlsConnector::from(self.tls.clone())
            .connect(name, socket)
            .await
            .map_err(|error| describe(&error))?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|error| describe(&error))?;
        // The task ends with the request, which reports any connection error.
        drop(rt::spawn("outbound https", async move { drop(connection.await) }));
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let authority = uri.authority().map_or(host, |authority| authority.as_str());
        let mut request = Request::builder().method(method).uri(path).header(HOST, authority);
        request =
            request.header(ACCEPT, "application/json").header(CONTENT_TYPE, "application/json");
        if let Some(bearer) = bearer {
            request = request.header(AUTHORIZATION, format!("Bearer {bearer}"));
        }
        let bytes = Bytes::from(body.map(Value::to_string).unwrap_or_default());
        let request = request.body(Full::new(bytes)).map_err(|error| describe(&error))?;
        let response = sender.send_request(request).await.map_err(|error| describe(&error))?;
        let code = response.status();
        let read = Limited::new(response.into_body(), OUTBOUND_RESPONSE_BYTES_MAX).collect().await;
        let bytes = read.map_err(|error| describe(&error))?.to_bytes();
        if !code.is_success() {
            return Err(format!("the server returned {code}"));
        }
        serde_json::from_slice(&bytes)
            .map_err(|error| format!("the response is not valid JSON: {error}"))
    }
}
