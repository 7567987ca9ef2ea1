//! TLS to a proxied pod. As in kube-apiserver, the certificate is not verified
//! (InsecureSkipVerify): the pod is identified by its address, and the request contains no
//! credentials.
use crate::http::request::Duplex;
use api::status::Status;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::Value;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, LazyLock};
use tokio_rustls::TlsConnector;

/// Performs the handshake on `stream`. The server name is an IP address, so no SNI is sent.
///
/// # Errors
/// 503 if the handshake fails.
pub(super) async fn connect(
    stream: Box<dyn Duplex>,
    address: &Value,
) -> Result<Box<dyn Duplex>, Status> {
    let broken =
        |error: String| Status::unavailable(format!("error trying to reach service: {error}"));
    let address = address.as_str().and_then(|address| address.parse().ok());
    let name = ServerName::from(address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)));
    let connector = TlsConnector::from(CONFIG.clone().map_err(|error| broken(error.to_string()))?);
    let stream =
        connector.connect(name, stream).await.map_err(|error| broken(error.to_string()))?;
    Ok(Box::new(stream))
}

/// Shared by all connections.
static CONFIG: LazyLock<Result<Arc<ClientConfig>, Error>> =
    LazyLock::new(|| config().map(Arc::new));

fn config() -> Result<ClientConfig, Error> {
    let provider = Arc::new(ring::default_provider());
    let verifier = Arc::new(NoServerVerification(provider.clone()));
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Accepts any certificate, but still verifies the handshake signature.
#[derive(Debug)]
struct NoServerVerification(Arc<CryptoProvider>);

impl ServerCertVerifier for NoServerVerification {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(
            message,
            certificate,
            signed,
            &self.0.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signed,
            &self.0.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
