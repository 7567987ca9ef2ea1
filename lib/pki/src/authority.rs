//! The cluster's certificate authority (CA). Keys are ECDSA P-256, which rustls and all Kubernetes
//! clients accept. The caller stores the files and provides the time.
use crate::error::PkiError;
use crate::limits::{NEW_NODE_DAYS, NODE_DAYS, PERSON_DAYS, SERVER_DAYS};
use crate::reset_secret::ResetSecret;
use crate::subject::{MEMBER_PURPOSE, NEW_NODE_PURPOSE, NODE_GROUP, NODE_PREFIX, check_name};
use crate::x509_name;
use model::reserved_names::{AGENT_PURPOSE, MEMBER_PREFIX, MEMBER_SERVER_NAME};
use model::revision::Millis;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SanType, SubjectPublicKeyInfo,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The start of an Ed25519 key in PKCS #8 (RFC 8410, section 7). The seed follows.
pub(crate) const ED25519_PREFIX: [u8; 16] =
    [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];

/// A certificate with its intermediates, its private key, and the trusted CA certificates (the
/// newest first), all in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Identity {
    pub authority_pem: String,
    pub certificate_pem: String,
    pub key_pem: String,
}

impl Identity {
    /// Returns the key (PEM) in the form that clients in all languages read. The Java client
    /// fabric8 takes each key in PKCS #8 for RSA, so a P-256 key gets the form of RFC 5915. Any
    /// other key, and one that has that form already, stays as it is.
    #[must_use]
    pub fn portable_key_pem(&self) -> String {
        use p256::pkcs8::DecodePrivateKey as _;
        if let Ok(pair) = KeyPair::from_pem(&self.key_pem)
            && let Ok(key) = p256::SecretKey::from_pkcs8_der(pair.serialized_der())
        {
            let der = key.to_sec1_der().expect("a valid key can be encoded");
            return crate::x509_name::pem("EC PRIVATE KEY", &der);
        }
        self.key_pem.clone()
    }
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Identity")
    }
}

/// A key pair, generated on the machine that uses it. Only the public key is sent.
pub struct Key {
    pub public_pem: String,
    pub private_pem: String,
}

/// The subject and purpose of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateSubject {
    /// Accepts and opens link sessions.
    Member { name: String },
    /// Opens link sessions and may use the API as a node.
    Node { name: String },
    /// A node that joined with a token. It may also create its Node object.
    NewNode { name: String },
    /// The HTTPS server of one member. `names` are host names and addresses in addition to the
    /// standard ones.
    ApiServer { names: Vec<String> },
    /// The kubelet port of a node. It has no DNS name, because a node chooses its own name.
    KubeletPort { name: String, address: Option<std::net::IpAddr> },
    /// A person or program that uses the API.
    Client { user: String, groups: Vec<String> },
}

/// BLAKE3 of the CA certificate (DER). A join token contains it.
pub type AuthorityPin = [u8; 32];

/// The key for hashing stored join tokens.
pub type TokenKey = [u8; 32];

/// What members must agree on about a CA, besides its certificate. Nothing in it is secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Lineage {
    /// Counts the steps of all rotations, so it is odd during one.
    pub step: u64,
    /// A certificate (PEM) for this CA from the one before it. With it, a client that knows only
    /// that CA accepts the servers of this one.
    pub endorsement: Option<String>,
    /// A certificate (PEM) with the same name and key that is valid at all times.
    pub extended: Option<String>,
    /// The certificates (PEM) of CAs that are no longer trusted, the newest last.
    pub retired: Vec<String>,
}

/// The newest CA and, during a rotation, the one that it replaces.
#[derive(Clone)]
pub struct Authority {
    pub(crate) issuer: Arc<Issuer<'static, KeyPair>>,
    pub(crate) certificate_pem: String,
    pub(crate) key_pem: String,
    pub(crate) lineage: Lineage,
    pub(crate) previous: Option<Arc<Authority>>,
}

/// Names under which every API server is known, whatever the cluster's ranges and domain are.
const API_SERVER_NAMES: [&str; 5] =
    ["localhost", "kubernetes", "kubernetes.default", "kubernetes.default.svc", "127.0.0.1"];

impl Key {
    /// Generates a key pair on the curve P-256.
    ///
    /// # Errors
    /// If the system's random generator fails.
    pub fn generate() -> Result<Self, PkiError> {
        // rcgen's default is P-384, which makes each handshake slower, and for which
        // `Identity::portable_key_pem` has no form.
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256);
        Ok(Self::of(&pair.map_err(certificate_error)?))
    }

    /// Generates a key pair with the algorithm of the private key `replaced` (PEM). An Ed25519 key
    /// comes from `rt` and signs without random numbers, which simulations rely on.
    ///
    /// # Errors
    /// If `replaced` is malformed, or the system's random generator fails.
    pub fn generate_like(replaced: &str) -> Result<Self, PkiError> {
        let replaced = KeyPair::from_pem(replaced).map_err(certificate_error)?;
        if replaced.algorithm() != &rcgen::PKCS_ED25519 {
            return Self::generate();
        }
        Self::of_der(&[&ED25519_PREFIX[..], &random_seed()].concat())
    }

    /// Parses a private key (PKCS #8, PEM).
    ///
    /// # Errors
    /// If the key is malformed or its algorithm is not supported.
    pub fn of_pem(private: &str) -> Result<Self, PkiError> {
        Ok(Self::of(&KeyPair::from_pem(private).map_err(certificate_error)?))
    }

    /// Parses a private key (PKCS #8, DER).
    ///
    /// # Errors
    /// If the key is malformed or its algorithm is not supported.
    pub fn of_der(private: &[u8]) -> Result<Self, PkiError> {
        Ok(Self::of(&KeyPair::try_from(private).map_err(certificate_error)?))
    }

    fn of(key: &KeyPair) -> Self {
        Self { public_pem: key.public_key_pem(), private_pem: key.serialize_pem() }
    }
}

impl Authority {
    /// Generates a self-signed CA for the cluster with the id `cluster`. It is valid at all times,
    /// so a wrong `now` only shows in its name.
    ///
    /// # Errors
    /// If the system's random generator fails.
    pub fn generate(cluster: &str, now: Millis) -> Result<Self, PkiError> {
        let name = format!("rutter@{}", now.0 / 1_000);
        Self::self_signed(&authority_params(&name, cluster), &Key::generate()?)
    }

    pub(crate) fn self_signed(params: &CertificateParams, key: &Key) -> Result<Self, PkiError> {
        let pair = KeyPair::from_pem(&key.private_pem).map_err(certificate_error)?;
        Self::open(&params.self_signed(&pair).map_err(certificate_error)?.pem(), &key.private_pem)
    }

    /// Loads a CA from its certificate and key.
    ///
    /// # Errors
    /// If either is malformed, or they do not match.
    pub fn open(certificate_pem: &str, key_pem: &str) -> Result<Self, PkiError> {
        let key = KeyPair::from_pem(key_pem).map_err(certificate_error)?;
        let der = CertificateDer::from_pem_slice(certificate_pem.as_bytes())
            .map_err(|_| PkiError::not_pem("the CA certificate"))?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(|why| {
            PkiError::Certificate(format!("the CA certificate cannot be parsed: {why}"))
        })?;
        if parsed.public_key().raw != key.subject_public_key_info() {
            return Err(PkiError::Certificate(
                "the CA key does not match the CA certificate".into(),
            ));
        }
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(certificate_error)?;
        Ok(Self {
            issuer: Arc::new(issuer),
            certificate_pem: certificate_pem.to_owned(),
            key_pem: key_pem.to_owned(),
            lineage: Lineage::default(),
            previous: None,
        })
    }

    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    pub(crate) fn issuer(&self) -> &Issuer<'static, KeyPair> {
        &self.issuer
    }

    /// Returns the pin for this cluster's join tokens.
    ///
    /// # Errors
    /// None in practice: the certificate was checked when the CA was loaded.
    pub fn pin(&self) -> Result<AuthorityPin, PkiError> {
        pin(&self.certificate_pem)
    }

    /// Derives the secret with which member `name` resets the sessions from before a restart.
    #[must_use]
    pub fn reset_secret(&self, name: &str) -> ResetSecret {
        let mut hasher = blake3::Hasher::new_derive_key("rutter 1 stateless reset");
        hasher.update(self.key_pem.as_bytes());
        hasher.update(name.as_bytes());
        ResetSecret(*hasher.finalize().as_bytes())
    }

    /// Derives the seed of the key that signs service account tokens. All members have the CA key
    /// and get the same seed.
    #[must_use]
    pub fn token_seed(&self) -> [u8; 32] {
        blake3::derive_key("rutter 1 service account tokens", self.key_pem.as_bytes())
    }

    /// Derives the key for join token hashes, which is the same on every member.
    #[must_use]
    pub fn token_key(&self) -> TokenKey {
        blake3::derive_key("rutter 1 join tokens", self.key_pem.as_bytes())
    }

    /// Generates a key pair and signs a certificate for it.
    ///
    /// # Errors
    /// If a name is not valid in a certificate.
    pub fn issue(&self, holder: &CertificateSubject, now: Millis) -> Result<Identity, PkiError> {
        let key = Key::generate_like(&self.key_pem)?;
        let certificate_pem = self.sign(holder, &key.public_pem, now)?;
        Ok(Identity { authority_pem: self.bundle_pem(), certificate_pem, key_pem: key.private_pem })
    }

    /// Signs a certificate (PEM) for the subject's own public key (PEM).
    ///
    /// # Errors
    /// If the key is malformed or a name is not valid in a certificate.
    pub fn sign(
        &self,
        holder: &CertificateSubject,
        public_pem: &str,
        now: Millis,
    ) -> Result<String, PkiError> {
        self.sign_with(holder, &[], public_pem, now)
    }

    /// Like `sign`, with `uris` as further alternative names. A server's certificate is followed
    /// by the CA's endorsement.
    ///
    /// # Errors
    /// As `sign`.
    pub fn sign_with(
        &self,
        holder: &CertificateSubject,
        uris: &[String],
        public_pem: &str,
        now: Millis,
    ) -> Result<String, PkiError> {
        let public = SubjectPublicKeyInfo::from_pem(public_pem).map_err(|why| {
            PkiError::Certificate(format!("the public key cannot be read: {why}"))
        })?;
        let server = ExtendedKeyUsagePurpose::ServerAuth;
        let client = ExtendedKeyUsagePurpose::ClientAuth;
        let agent = ExtendedKeyUsagePurpose::Other(AGENT_PURPOSE.to_vec());
        let (mut params, names, uses) = match holder {
            CertificateSubject::Member { name } => {
                check_name(name)?;
                // A member has the CA's key, so an expiry would only let a wrong clock split the
                // cluster.
                let params = lasting_params(&format!("{MEMBER_PREFIX}{name}"), &[]);
                let own = ExtendedKeyUsagePurpose::Other(MEMBER_PURPOSE.to_vec());
                (params, vec![MEMBER_SERVER_NAME.to_owned()], vec![server, client, own])
            }
            CertificateSubject::Node { name } => {
                (node(name, now, NODE_DAYS)?, vec![], vec![client, agent])
            }
            CertificateSubject::NewNode { name } => {
                let own = ExtendedKeyUsagePurpose::Other(NEW_NODE_PURPOSE.to_vec());
                (node(name, now, NEW_NODE_DAYS)?, vec![], vec![client, agent, own])
            }
            CertificateSubject::ApiServer { names } => {
                let mut all: Vec<String> =
                    API_SERVER_NAMES.iter().map(|name| (*name).to_owned()).collect();
                all.extend(
                    names.iter().filter(|name| !API_SERVER_NAMES.contains(&name.as_str())).cloned(),
                );
                (params("kube-apiserver", &[], now, SERVER_DAYS), all, vec![server])
            }
            CertificateSubject::KubeletPort { name, address } => {
                let names = address.iter().map(ToString::to_string).collect();
                (node(name, now, NODE_DAYS)?, names, vec![server])
            }
            CertificateSubject::Client { user, groups } => {
                (params(user, groups, now, PERSON_DAYS), vec![], vec![client])
            }
        };
        params.subject_alt_names =
            CertificateParams::new(names).map_err(certificate_error)?.subject_alt_names;
        for uri in uris {
            let uri = uri.as_str().try_into().map_err(certificate_error)?;
            params.subject_alt_names.push(SanType::URI(uri));
        }
        let serves = uses.contains(&ExtendedKeyUsagePurpose::ServerAuth);
        let endorsement = self.lineage.endorsement.as_deref().filter(|_| serves);
        params.extended_key_usages = uses;
        params.key_usages =
            vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&public, self.issuer()).map_err(certificate_error)?;
        match holder {
            CertificateSubject::Client { user, groups } if groups.len() > 1 => {
                let certificate_error =
                    || PkiError::Certificate("failed to add the groups to its subject".into());
                x509_name::replace_subject(
                    certificate.der(),
                    &x509_name::encode(user, groups),
                    self.issuer.key(),
                )
                .ok_or_else(certificate_error)
            }
            _ => Ok(certificate.pem() + endorsement.unwrap_or_default()),
        }
    }
}

/// Computes the pin of a CA certificate.
///
/// # Errors
/// If the input is not a PEM certificate.
pub fn pin(certificate_pem: &str) -> Result<AuthorityPin, PkiError> {
    let der = CertificateDer::from_pem_slice(certificate_pem.as_bytes())
        .map_err(|_| PkiError::not_pem("the CA certificate"))?;
    Ok(blake3::hash(&der).into())
}

/// Computes the pins of all certificates in a bundle (PEM), in order.
#[must_use]
pub fn pins(bundle_pem: &str) -> Vec<AuthorityPin> {
    let certificates = CertificateDer::pem_slice_iter(bundle_pem.as_bytes());
    certificates.flatten().map(|der| blake3::hash(&der).into()).collect()
}

/// A short name for a CA: the start of its pin, in hexadecimal.
#[must_use]
pub fn fingerprint(pin: &AuthorityPin) -> String {
    blake3::Hash::from_bytes(*pin).to_hex()[..16].to_owned()
}

/// Returns the cluster id, which is the organization in the CA certificate.
///
/// # Errors
/// If the certificate is malformed or has no organization.
pub fn cluster_of(certificate_pem: &str) -> Result<String, PkiError> {
    let der = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).ok();
    der.and_then(|der| cluster_of_issuer(&der))
        .ok_or_else(|| PkiError::Certificate("the CA certificate has no cluster id".into()))
}

/// The cluster id of the CA that issued a certificate (DER).
pub fn cluster_of_issuer(der: &[u8]) -> Option<String> {
    let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
    parsed.issuer().iter_organization().next()?.as_str().ok().map(str::to_owned)
}

/// Unpredictable bytes.
pub fn random_seed() -> [u8; 32] {
    let mut seed = [0; 32];
    for word in seed.as_chunks_mut().0 {
        *word = rt::random().to_le_bytes();
    }
    seed
}

/// One intermediate may follow: the endorsement of the next CA.
pub(crate) fn authority_params(name: &str, cluster: &str) -> CertificateParams {
    let mut params = lasting_params(name, &[cluster.to_owned()]);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    params
}

/// Valid from 1970, and without an end (RFC 5280, 4.1.2.5).
fn lasting_params(user: &str, groups: &[String]) -> CertificateParams {
    let mut params = params(user, groups, Millis::EPOCH, 0);
    params.not_after = rcgen::date_time_ymd(9999, 12, 31);
    params
}

fn node(name: &str, now: Millis, days: u64) -> Result<CertificateParams, PkiError> {
    check_name(name)?;
    Ok(params(&format!("{NODE_PREFIX}{name}"), &[NODE_GROUP.to_owned()], now, days))
}

pub(crate) fn params(user: &str, groups: &[String], now: Millis, days: u64) -> CertificateParams {
    let mut params = CertificateParams::default();
    let mut name = rcgen::DistinguishedName::new();
    name.push(DnType::CommonName, user);
    // rcgen supports one organization per name. `x509_name` adds the other groups later.
    if let Some(group) = groups.first() {
        name.push(DnType::OrganizationName, group.as_str());
    }
    params.distinguished_name = name;
    let day = std::time::Duration::from_secs(24 * 3_600);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    // Backdate by one day, for machines whose clocks are behind.
    let today = epoch + std::time::Duration::from_secs(now.0 / 1_000);
    params.not_before = if now.0 / 1_000 > day.as_secs() { today - day } else { epoch };
    params.not_after = today + day * u32::try_from(days).unwrap_or(u32::MAX);
    params
}

pub(crate) fn certificate_error(why: rcgen::Error) -> PkiError {
    match why {
        rcgen::Error::PemError(_) => PkiError::not_pem("a key or certificate"),
        why => PkiError::Certificate(why.to_string()),
    }
}
