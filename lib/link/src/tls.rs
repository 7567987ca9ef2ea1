//! The TLS 1.3 configurations of link: mutual authentication for members and nodes, and CA pinning
//! for a joining machine.
use crate::error::LinkError;
use model::reserved_names::MEMBER_SERVER_NAME;
use pki::authority::{AuthorityPin, Identity};
use pki::error::PkiError;
use pki::renewal::Validity;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme, version::TLS13,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use std::sync::Arc;
use std::time::Duration;

/// The ALPN protocol name. A new protocol version needs a new name.
const PROTOCOL: &[u8] = b"rutter/1";

/// The crypto provider used in production.
#[expect(deprecated, reason = "`https::ring_provider` says why ring stays")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    // A stranger would choose the most costly key exchange.
    let kx_groups = vec![rustls::crypto::ring::kx_group::X25519];
    Arc::new(CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() })
}

/// Checks certificate validity against the wall clock of `rt`.
#[derive(Debug)]
struct CertificateClock;

impl TimeProvider for CertificateClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(rt::wall().0)))
    }
}

fn unusable(why: impl std::fmt::Display) -> LinkError {
    LinkError::Pki(PkiError::Certificate(why.to_string()))
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, LinkError> {
    let parsed = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>();
    parsed.map_err(|_| PkiError::not_pem("a certificate").into())
}

fn roots(identity: &Identity) -> Result<Arc<RootCertStore>, LinkError> {
    let mut roots = RootCertStore::empty();
    for authority in certificates(&identity.authority_pem)? {
        roots.add(authority).map_err(unusable)?;
    }
    if roots.is_empty() {
        return Err(unusable("the CA certificate is missing"));
    }
    Ok(Arc::new(roots))
}

/// Returns chain and key. The chain includes the CA certificates, which a joining machine compares
/// with its pin.
fn chain(
    identity: &Identity,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), LinkError> {
    let chain = [certificates(&identity.certificate_pem)?, certificates(&identity.authority_pem)?];
    let key = PrivateKeyDer::from_pem_slice(identity.key_pem.as_bytes())
        .map_err(|_| PkiError::not_pem("its key"))?;
    Ok((chain.concat(), key))
}

/// The server side. A client certificate must be from this cluster; a client without one may only
/// join. It may have expired: a node's certificate counts for as long as its Node exists.
pub(crate) fn server(
    identity: &Identity,
    provider: &Arc<CryptoProvider>,
) -> Result<QuicServerConfig, LinkError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(identity)?, provider.clone())
        .allow_unauthenticated()
        .build();
    let (chain, key) = chain(identity)?;
    let mut config =
        rustls::ServerConfig::builder_with_details(provider.clone(), Arc::new(CertificateClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(Arc::new(AtAnyTime(verifier.map_err(unusable)?)))
            .with_single_cert(chain, key)
            .map_err(unusable)?;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    QuicServerConfig::try_from(config).map_err(unusable)
}

/// The client side of a member or node. The server must be a member of this cluster.
pub(crate) fn client(
    identity: &Identity,
    provider: &Arc<CryptoProvider>,
) -> Result<QuicClientConfig, LinkError> {
    let (chain, key) = chain(identity)?;
    let mut config =
        rustls::ClientConfig::builder_with_details(provider.clone(), Arc::new(CertificateClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_root_certificates(roots(identity)?)
            .with_client_auth_cert(chain, key)
            .map_err(unusable)?;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    QuicClientConfig::try_from(config).map_err(unusable)
}

/// The client side of a joining machine. It has no certificate and trusts the CA that its token
/// pins.
pub(crate) fn joining(pin: AuthorityPin) -> Result<QuicClientConfig, LinkError> {
    let verifier = Arc::new(PinnedCaVerifier { pin, provider: provider() });
    let mut config =
        rustls::ClientConfig::builder_with_details(provider(), Arc::new(CertificateClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    QuicClientConfig::try_from(config).map_err(unusable)
}

/// The server name in every member's certificate.
pub(crate) fn member_name() -> &'static str {
    MEMBER_SERVER_NAME
}

/// Verifies a client's certificate at a time when it was valid.
#[derive(Debug)]
struct AtAnyTime(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for AtAnyTime {
    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[rustls::DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let time = Validity::of_der(end_entity)
            .map_or(now, |valid| UnixTime::since_unix_epoch(Duration::from_millis(valid.begins.0)));
        self.0.verify_client_cert(end_entity, intermediates, time)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

/// Verifies the server normally, with the certificate that matches the pin as the only root.
#[derive(Debug)]
struct PinnedCaVerifier {
    pin: AuthorityPin,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinnedCaVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let pinned = intermediates.iter().find(|certificate| blake3::hash(certificate) == self.pin);
        let Some(authority) = pinned else {
            return Err(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer));
        };
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone())
                .build()
                .map_err(|why| rustls::Error::General(why.to_string()))?;
        verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("QUIC uses TLS 1.3 only".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
