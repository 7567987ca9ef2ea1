//! The certificate with which members vouch for a user to an aggregated API server (Kubernetes'
//! `front-proxy-client`).
//!
//! It has a CA of its own, which signs nothing else. With the cluster's CA, a client with the right
//! name could pose as any user. Neither link nor the API trusts this CA.
//!
//! Both keys are derived from the cluster's key, and never stored or sent. They are Ed25519, whose
//! signatures are deterministic, so all members compute the same certificates.
use crate::authority::{Authority, ED25519_PREFIX, Identity};
use crate::error::PkiError;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};

/// Derives the client certificate with the common name `name`, its key and its CA. They do not
/// expire, because they have rcgen's default dates, from 1975 to 4096.
///
/// # Errors
/// If the name is not valid in a certificate.
pub fn identity(cluster: &Authority, name: &str) -> Result<Identity, PkiError> {
    derive(cluster, name).map_err(|error| PkiError::Certificate(error.to_string()))
}

fn derive(cluster: &Authority, name: &str) -> Result<Identity, rcgen::Error> {
    let key = |context: &str| {
        let seed = blake3::derive_key(context, cluster.key_pem().as_bytes());
        KeyPair::try_from([&ED25519_PREFIX[..], &seed].concat())
    };
    let params = |name: &str, usage: KeyUsagePurpose| {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.key_usages = vec![usage];
        params
    };

    let authority_key = key("rutter 1 front proxy authority")?;
    let mut authority = params("front-proxy-ca", KeyUsagePurpose::KeyCertSign);
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let authority_pem = authority.self_signed(&authority_key)?.pem();

    let client_key = key("rutter 1 front proxy client")?;
    let mut client = params(name, KeyUsagePurpose::DigitalSignature);
    client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    client.use_authority_key_identifier_extension = true;
    let certificate = client.signed_by(&client_key, &Issuer::new(authority, authority_key))?;
    Ok(Identity {
        authority_pem,
        certificate_pem: certificate.pem(),
        key_pem: client_key.serialize_pem(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::revision::Millis;
    use rustls::server::WebPkiClientVerifier;
    use rustls_pki_types::pem::PemObject as _;
    use rustls_pki_types::{CertificateDer, UnixTime};
    use std::sync::Arc;
    use std::time::Duration;

    const NOW: Millis = Millis(1_800_000_000_000);

    fn accepts(authority: &str, client: &str) -> bool {
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("PEM");
        let mut roots = rustls::RootCertStore::empty();
        roots.add(der(authority)).expect("a CA");
        #[expect(deprecated, reason = "`https::ring_provider` says why ring stays")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        let now = UnixTime::since_unix_epoch(Duration::from_millis(NOW.0));
        verifier.build().expect("a verifier").verify_client_cert(&der(client), &[], now).is_ok()
    }

    #[test]
    fn members_derive_the_same_certificate_and_only_its_own_authority_accepts_it() {
        let [cluster, other] = ["a", "b"].map(|id| Authority::generate(id, NOW).expect("a CA"));
        let of = |cluster: &Authority| identity(cluster, "proxy").expect("an identity");
        let proxy = of(&cluster);
        assert_eq!(proxy, of(&cluster));

        assert!(accepts(&proxy.authority_pem, &proxy.certificate_pem));
        assert!(!accepts(cluster.certificate_pem(), &proxy.certificate_pem));
        assert!(!accepts(&of(&other).authority_pem, &proxy.certificate_pem));
    }
}
