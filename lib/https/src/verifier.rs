//! Decides whether a server's certificate is accepted. The verdict is that of Go's `crypto/x509`,
//! because people test their certificates with Kubernetes' own programs.
//!
//! webpki finds the chain, and checks signatures, names and name constraints. It follows the rules
//! of browsers, which differ from Go's in both directions:
//!
//! - Go accepts a certificate that is itself trusted, a server with the CA flag (both come from a
//!   plain `openssl req -x509`), and the usage "any". Without verification it takes version 1 too.
//! - Go also checks the trusted CA itself: its dates, its CA flag, its usages and its path length.
//!
//! The suite `certificates` of `make compat` compares the two for every outgoing connection.
mod ca_flag;

use crate::ecdsa::PROVIDER;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};
use std::cell::Cell;
use std::sync::Arc;
use webpki::{EndEntityCert, RawPublicKeyEntity, VerifiedPath, anchor_from_trusted_cert};
use x509_parser::certificate::X509Certificate;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::X509Version;

const RSA_BYTES_MIN: usize = 2_048 / 8;

/// Both variants check that the server has the key of its certificate.
#[derive(Debug)]
pub(crate) enum Verifier {
    /// Accepts these certificates, and those that they have signed.
    Trusting(Vec<CertificateDer<'static>>),
    AcceptingAll,
}

/// Why a certificate is refused, as a sentence for the user.
#[derive(Debug, thiserror::Error)]
#[error("invalid peer certificate: {0}")]
struct Refusal(String);

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        // rustls would print a `CertificateError::Other` in the form of `Debug`.
        Self::Other(OtherError(Arc::new(refusal)))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Self::Trusting(trusted) = self else { return Ok(ServerCertVerified::assertion()) };
        let server = parse(certificate)?;
        check_certificate(&server, now)?;
        if server.subject_alternative_name().map_err(malformed)?.is_none() {
            return Err(refuse(&server, "has no subject alternative name; issue one that has"));
        }

        if !trusted.iter().any(|known| **known == **certificate) {
            verify_chain(certificate, intermediates, trusted, now)?;
        }
        verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(malformed)?;
        // In TLS 1.2 a scheme does not name the curve, so it stands for several algorithms.
        let schemes = PROVIDER.signature_verification_algorithms.mapping.iter();
        let is_valid = schemes
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok());
        if !is_valid {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &PROVIDER.signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}

/// Searches for a chain from `certificate` to one of `trusted` that both webpki and Go accept.
fn verify_chain(
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), Error> {
    // A machine's bundle may contain old certificates that cannot be parsed. They sign nothing.
    let (anchors, roots): (Vec<_>, Vec<_>) = trusted
        .iter()
        .filter_map(|root| Some((anchor_from_trusted_cert(root).ok()?, root)))
        .unzip();

    let copy = CertificateDer::from(ca_flag::cleared(certificate));
    let algorithms = ca_flag::algorithms(certificate, &copy);
    let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
        algorithms.iter().map(|algorithm| algorithm as _).collect();

    // After a refusal webpki tries further chains, as it must if a bundle has both an expired CA
    // and its renewal. Its errors cannot carry our reason, so that is kept here.
    let refusal = Cell::new(None);
    let check_path = |path: &VerifiedPath<'_>| {
        let index = anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor()));
        let root = roots[index.ok_or(webpki::Error::UnknownIssuer)?];
        check_issuers(path, root, now).map_err(|error| {
            refusal.set(Some(error));
            webpki::Error::UnknownIssuer
        })
    };
    let server = EndEntityCert::try_from(&copy).map_err(malformed)?;
    let found = server.verify_for_usage(
        &algorithms,
        &anchors,
        intermediates,
        now,
        AnyUsage,
        None,
        Some(&check_path),
    );
    match (found, refusal.take()) {
        (Ok(_), _) => Ok(()),
        (Err(_), Some(refusal)) => Err(refusal),
        (Err(webpki::Error::UnknownIssuer), None) => Err(CertificateError::UnknownIssuer.into()),
        (Err(webpki::Error::InvalidSignatureForPublicKey), None) => {
            Err(CertificateError::BadSignature.into())
        }
        (Err(error), None) => Err(Refusal(error.to_string()).into()),
    }
}

/// Checks that each CA of a chain may sign what is below it (RFC 5280, section 6.1.4).
fn check_issuers(
    path: &VerifiedPath<'_>,
    root: &CertificateDer<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let intermediates: Vec<_> = path.intermediate_certificates().map(|ca| ca.der()).collect();
    for (authorities_below, issuer) in (0..).zip(intermediates.iter().chain([root])) {
        let issuer = parse(issuer)?;
        check_certificate(&issuer, now)?;

        let constraints = issuer.basic_constraints().map_err(malformed)?.map(|found| found.value);
        // Version 1 has no extensions, so such a root needs no flag.
        if !constraints.map_or(issuer.version == X509Version::V1, |constraints| constraints.ca) {
            return Err(refuse(&issuer, "has signed another certificate, but lacks CA:TRUE"));
        }
        if issuer.key_usage().map_err(malformed)?.is_some_and(|usage| !usage.value.key_cert_sign())
        {
            return Err(refuse(&issuer, "has signed another certificate, but lacks keyCertSign"));
        }
        let length_max = constraints.and_then(|constraints| constraints.path_len_constraint);
        if length_max.is_some_and(|length_max| authorities_below > length_max) {
            return Err(refuse(&issuer, "has more CAs below it than its path length allows"));
        }
    }
    Ok(())
}

/// The extensions that Go's crypto/x509 accepts as critical (RFC 5280, section 4.2.1).
const MAY_BE_CRITICAL: [&str; 10] = [
    "2.5.29.15", // key usage
    "2.5.29.17", // subject alternative name
    "2.5.29.19", // basic constraints
    "2.5.29.30", // name constraints
    "2.5.29.31", // CRL distribution points
    "2.5.29.32", // certificate policies
    "2.5.29.33", // policy mappings
    "2.5.29.36", // policy constraints
    "2.5.29.37", // extended key usage
    "2.5.29.54", // inhibit anyPolicy
];

/// Makes the checks that apply to each certificate of a chain.
fn check_certificate(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let validity = certificate.validity();
    let now = now.as_secs().cast_signed();
    if now < validity.not_before.timestamp() {
        let problem = format!("is not valid before {}; check the clocks", validity.not_before);
        return Err(refuse(certificate, &problem));
    }
    if now > validity.not_after.timestamp() {
        return Err(refuse(certificate, &format!("expired at {}; renew it", validity.not_after)));
    }

    if certificate.raw_serial().first().is_some_and(|byte| byte.cast_signed() < 0) {
        return Err(refuse(certificate, "has a negative serial number"));
    }
    for extension in certificate.extensions() {
        if extension.critical && !MAY_BE_CRITICAL.contains(&&*extension.oid.to_id_string()) {
            let problem = format!("has the unknown critical extension {}", extension.oid);
            return Err(refuse(certificate, &problem));
        }
    }

    let usage = certificate.extended_key_usage().map_err(malformed)?;
    if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
        return Err(refuse(certificate, "lacks the extended key usage serverAuth"));
    }
    Ok(())
}

/// Turns off webpki's check of usages, which `check_certificate` replaces.
struct AnyUsage;

impl webpki::ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: webpki::KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, Error> {
    Ok(x509_parser::parse_x509_certificate(certificate).map_err(malformed)?.1)
}

/// Returns the key of a certificate of any version. webpki reads only version 3.
fn public_key(certificate: &[u8]) -> Result<SubjectPublicKeyInfoDer<'_>, Error> {
    let certificate = parse(certificate)?;
    // ring would report such a key as a bad signature.
    if let Ok(PublicKey::RSA(key)) = certificate.public_key().parsed()
        && key.modulus.len() < RSA_BYTES_MIN
    {
        return Err(refuse(&certificate, "has an RSA key of fewer than 2,048 bits; replace it"));
    }
    Ok(certificate.tbs_certificate.subject_pki.raw.into())
}

fn refuse(certificate: &X509Certificate<'_>, problem: &str) -> Error {
    Refusal(format!("{:?} {problem}", certificate.subject().to_string())).into()
}

fn malformed(error: impl std::fmt::Display) -> Error {
    Refusal(format!("it cannot be read: {error}")).into()
}
