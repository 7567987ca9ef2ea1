//! The TLS settings of a client: the servers that it trusts, and its own certificate.
use crate::machine;
use crate::verifier::Verifier;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The server certificates that a client accepts.
#[derive(Clone, Copy)]
pub enum Trust<'a> {
    /// Those that one of these CAs (PEM) has signed, and these themselves.
    Authorities(&'a [u8]),
    /// As `Authorities`, with the CAs of this machine, or the public ones if it has none.
    Machine,
    /// As `Authorities`, with these CAs and those of this machine.
    MachineAnd(&'a [u8]),
    /// All. Only for connections without secrets, or if the user has turned verification off.
    Anyone,
    /// None: every handshake fails.
    Nobody,
}

/// A client certificate and its key, both PEM.
#[derive(Clone, Copy)]
pub struct Identity<'a> {
    pub certificate: &'a [u8],
    pub key: &'a [u8],
}

/// The PEM parser's own errors are dropped, because they quote a line, which may be a whole key.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("a certificate is not valid PEM, which needs its line breaks")]
    Certificate,
    #[error("the private key is not valid PEM, which needs its line breaks")]
    Key,
    #[error("no certificate authority is given")]
    NoAuthority,
    #[error(transparent)]
    Rustls(#[from] rustls::Error),
}

/// The settings for any number of connections. Clones are cheap.
#[derive(Clone)]
pub struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Builds the settings of a client.
    ///
    /// # Errors
    /// If the given CAs or the identity are not usable.
    pub fn new(trust: Trust<'_>, identity: Option<Identity<'_>>) -> Result<Self, TlsError> {
        Self::with_bundles(trust, identity, machine::bundles)
    }

    /// `bundles` lists the files with the CAs of this machine.
    pub(crate) fn with_bundles(
        trust: Trust<'_>,
        identity: Option<Identity<'_>>,
        bundles: impl FnOnce() -> Vec<PathBuf>,
    ) -> Result<Self, TlsError> {
        let verifier = match trust {
            Trust::Authorities(pem) => Some(Verifier::Trusting(authorities(pem)?)),
            Trust::Machine => {
                let roots = machine::roots(&bundles());
                if roots.is_empty() { None } else { Some(Verifier::Trusting(roots)) }
            }
            Trust::MachineAnd(pem) => {
                Some(Verifier::Trusting([authorities(pem)?, machine::roots(&bundles())].concat()))
            }
            Trust::Anyone => Some(Verifier::AcceptingAll),
            Trust::Nobody => Some(Verifier::Trusting(Vec::new())),
        };
        let builder = ClientConfig::builder_with_provider(crate::ecdsa::PROVIDER.clone())
            .with_safe_default_protocol_versions()?;
        let builder = match verifier {
            Some(verifier) => {
                builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
            }
            // Public CAs follow the rules of browsers, so they need none of Go's.
            None => builder.with_root_certificates(RootCertStore {
                roots: webpki_roots::TLS_SERVER_ROOTS.to_vec(),
            }),
        };
        let config = match identity {
            Some(Identity { certificate, key }) => {
                let key = PrivateKeyDer::from_pem_slice(key).or(Err(TlsError::Key))?;
                builder.with_client_auth_cert(certificates(certificate)?, key)?
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Self(Arc::new(config)))
    }

    /// `Trust::Machine` without a client certificate. It reads the machine's CA bundles.
    #[must_use]
    pub fn machine() -> Self {
        Self::new(Trust::Machine, None).expect("no given certificate can be invalid")
    }

    /// `Trust::Anyone` without a client certificate.
    #[must_use]
    pub fn unverified() -> Self {
        static SHARED: LazyLock<Tls> = LazyLock::new(|| {
            Tls::new(Trust::Anyone, None).expect("no given certificate can be invalid")
        });
        SHARED.clone()
    }

    /// Offers this application protocol (ALPN), such as `h2`, before those that it offers already.
    #[must_use]
    pub fn with_protocol(mut self, protocol: &str) -> Self {
        Arc::make_mut(&mut self.0).alpn_protocols.insert(0, protocol.into());
        self
    }

    /// Does the handshake on `stream`. `server` is a DNS name, or an IP address without brackets.
    ///
    /// # Errors
    /// If the name is invalid or the handshake fails.
    pub async fn connect<S>(&self, server: &str, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(server.to_owned()).map_err(io::Error::other)?;
        TlsConnector::from(self.0.clone()).connect(name, stream).await
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().or(Err(TlsError::Certificate))
}

fn authorities(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let authorities = certificates(pem)?;
    if authorities.iter().all(|authority| webpki::anchor_from_trusted_cert(authority).is_err()) {
        return Err(TlsError::NoAuthority);
    }
    Ok(authorities)
}
