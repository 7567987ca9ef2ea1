//! The cluster's certificate authority (CA). Keys are ECDSA P-256, which rustls and all Kubernetes
//! clients accept. The caller stores the files and provides the time.
use crate::error::LinkError;
use crate::limits::{AUTHORITY_DAYS, NEW_NODE_DAYS, NODE_DAYS, PERSON_DAYS, SERVER_DAYS};
use crate::peer::{MEMBER_PURPOSE, NEW_NODE_PURPOSE, NODE_GROUP, NODE_PREFIX, check_name};
use crate::stateless_reset::ResetSecret;
use crate::x509_name;
use model::reserved_names::{AGENT_PURPOSE, MEMBER_PREFIX, MEMBER_SERVER_NAME};
use model::revision::Millis;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SubjectPublicKeyInfo,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

/// A certificate, its private key and the CA certificate, all in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Identity {
    pub authority_pem: String,
    pub certificate_pem: String,
    pub key_pem: String,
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

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate_pem: String,
    key_pem: String,
}

/// Names under which every API server is known inside a cluster.
const API_SERVER_NAMES: [&str; 7] = [
    "localhost",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
    "127.0.0.1",
    "10.96.0.1",
];

impl Key {
    /// Generates a key pair.
    ///
    /// # Errors
    /// If the system's random generator fails.
    pub fn generate() -> Result<Self, LinkError> {
        Ok(Self::of(&KeyPair::generate().map_err(certificate_error)?))
    }

    /// Parses a private key (PKCS #8, PEM).
    ///
    /// # Errors
    /// If the key is malformed or its algorithm is not supported.
    pub fn of_pem(private: &str) -> Result<Self, LinkError> {
        Ok(Self::of(&KeyPair::from_pem(private).map_err(certificate_error)?))
    }

    /// Parses a private key (PKCS #8, DER).
    ///
    /// # Errors
    /// If the key is malformed or its algorithm is not supported.
    pub fn of_der(private: &[u8]) -> Result<Self, LinkError> {
        Ok(Self::of(&KeyPair::try_from(private).map_err(certificate_error)?))
    }

    fn of(key: &KeyPair) -> Self {
        Self { public_pem: key.public_key_pem(), private_pem: key.serialize_pem() }
    }
}

impl Authority {
    /// Generates a self-signed CA for the cluster with the id `cluster`.
    ///
    /// # Errors
    /// If the system's random generator fails.
    pub fn generate(cluster: &str, now: Millis) -> Result<Self, LinkError> {
        let key = KeyPair::generate().map_err(certificate_error)?;
        let mut params = params("rutter", &[cluster.to_owned()], now, AUTHORITY_DAYS);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        let certificate = params.self_signed(&key).map_err(certificate_error)?;
        Self::open(&certificate.pem(), &key.serialize_pem())
    }

    /// Loads a CA from its certificate and key.
    ///
    /// # Errors
    /// If either is malformed, or they do not match.
    pub fn open(certificate_pem: &str, key_pem: &str) -> Result<Self, LinkError> {
        let key = KeyPair::from_pem(key_pem).map_err(certificate_error)?;
        let der = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).map_err(|why| {
            LinkError::Certificate(format!("the CA certificate is not valid PEM: {why}"))
        })?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(|why| {
            LinkError::Certificate(format!("the CA certificate cannot be parsed: {why}"))
        })?;
        if parsed.public_key().raw != key.subject_public_key_info() {
            return Err(LinkError::Certificate(
                "the CA key does not match the CA certificate".into(),
            ));
        }
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(certificate_error)?;
        Ok(Self {
            issuer,
            certificate_pem: certificate_pem.to_owned(),
            key_pem: key_pem.to_owned(),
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
    pub fn pin(&self) -> Result<AuthorityPin, LinkError> {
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
    pub fn issue(&self, holder: &CertificateSubject, now: Millis) -> Result<Identity, LinkError> {
        let key = Key::generate()?;
        let certificate_pem = self.sign(holder, &key.public_pem, now)?;
        Ok(Identity {
            authority_pem: self.certificate_pem.clone(),
            certificate_pem,
            key_pem: key.private_pem,
        })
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
    ) -> Result<String, LinkError> {
        let public = SubjectPublicKeyInfo::from_pem(public_pem).map_err(|why| {
            LinkError::Certificate(format!("the public key cannot be read: {why}"))
        })?;
        let (server, client) =
            (ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth);
        let agent = ExtendedKeyUsagePurpose::Other(AGENT_PURPOSE.to_vec());
        let (mut params, names, uses) = match holder {
            CertificateSubject::Member { name } => {
                check_name(name)?;
                let params = params(&format!("{MEMBER_PREFIX}{name}"), &[], now, AUTHORITY_DAYS);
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
        params.extended_key_usages = uses;
        params.key_usages =
            vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&public, &self.issuer).map_err(certificate_error)?;
        match holder {
            CertificateSubject::Client { user, groups } if groups.len() > 1 => {
                let certificate_error =
                    || LinkError::Certificate("failed to add the groups to its subject".into());
                x509_name::replace_subject(
                    certificate.der(),
                    &x509_name::encode(user, groups),
                    self.issuer.key(),
                )
                .ok_or_else(certificate_error)
            }
            _ => Ok(certificate.pem()),
        }
    }
}

/// Computes the pin of a CA certificate.
///
/// # Errors
/// If the input is not a PEM certificate.
pub fn pin(certificate_pem: &str) -> Result<AuthorityPin, LinkError> {
    let der = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).map_err(|why| {
        LinkError::Certificate(format!("the CA certificate is not valid PEM: {why}"))
    })?;
    Ok(blake3::hash(&der).into())
}

/// Returns the cluster id, which is the organization in the CA certificate.
///
/// # Errors
/// If the certificate is malformed or has no organization.
pub fn cluster_of(certificate_pem: &str) -> Result<String, LinkError> {
    let none = || LinkError::Certificate("the CA certificate has no cluster id".into());
    let der = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).map_err(|_| none())?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(|_| none())?;
    let id = parsed.subject().iter_organization().next().and_then(|id| id.as_str().ok());
    id.map(str::to_owned).ok_or_else(none)
}

fn node(name: &str, now: Millis, days: u64) -> Result<CertificateParams, LinkError> {
    check_name(name)?;
    Ok(params(&format!("{NODE_PREFIX}{name}"), &[NODE_GROUP.to_owned()], now, days))
}

fn params(user: &str, groups: &[String], now: Millis, days: u64) -> CertificateParams {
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

fn certificate_error(why: rcgen::Error) -> LinkError {
    LinkError::Certificate(why.to_string())
}
