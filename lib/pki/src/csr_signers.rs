//! Kubernetes' built-in signers for CertificateSigningRequests (PKCS #10): each signer's
//! requirements, and the signing. Approval is decided elsewhere.
use crate::authority::Authority;
use crate::error::PkiError;
use crate::subject::{NODE_GROUP, NODE_PREFIX};
use crate::x509_name;
use model::reserved_names::{MEMBER_SERVER_NAME, is_member_host};
use model::revision::Millis;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, SanType};
use rustls_pki_types::SignatureVerificationAlgorithm;
use std::net::IpAddr;
use std::time::Duration;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::FromDer;

/// The built-in signers of certificates.k8s.io that sign automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signer {
    /// `kubernetes.io/kube-apiserver-client`
    Client,
    /// `kubernetes.io/kube-apiserver-client-kubelet`
    KubeletClient,
    /// `kubernetes.io/kubelet-serving`
    KubeletServing,
}

/// The default and maximum lifetime of a certificate.
const LIFETIME_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);
/// Certificates are backdated by this much, for machines whose clocks are behind.
const BACKDATE: Duration = Duration::from_secs(5 * 60);

impl Signer {
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "kubernetes.io/kube-apiserver-client" => Some(Self::Client),
            "kubernetes.io/kube-apiserver-client-kubelet" => Some(Self::KubeletClient),
            "kubernetes.io/kubelet-serving" => Some(Self::KubeletServing),
            _ => None,
        }
    }

    /// Returns the reason why the signer rejects a request, or `None` if it accepts it.
    #[must_use]
    pub fn rejection(self, request: &CertificateRequest, usages: &[&str]) -> Option<String> {
        let (purpose, more) = match self {
            Self::Client | Self::KubeletClient => ("client auth", "key encipherment"),
            Self::KubeletServing => ("server auth", "key encipherment"),
        };
        let known =
            |usage: &&str| *usage == purpose || *usage == more || *usage == "digital signature";
        let signs = self == Self::Client || usages.contains(&"digital signature");
        if !usages.contains(&purpose) || !signs || !usages.iter().all(known) {
            return Some(format!(
                "usages did not match {:?}",
                [more, "digital signature", purpose]
            ));
        }
        if self == Self::Client {
            return None;
        }
        if request.groups != [NODE_GROUP] {
            return Some(format!("subject organization is not {NODE_GROUP}"));
        }
        if !request.name.starts_with(NODE_PREFIX) {
            return Some(format!("subject common name does not begin with {NODE_PREFIX}"));
        }
        match (self, request.hosts, request.others) {
            (_, _, true) => Some("email and URI subjectAltNames are not allowed".into()),
            (Self::KubeletClient, true, _) => {
                Some("DNS and IP subjectAltNames are not allowed".into())
            }
            (Self::KubeletServing, false, _) => Some("DNS or IP subjectAltName is required".into()),
            _ => None,
        }
    }
}

/// The parts of a PKCS #10 request that signers check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateRequest {
    pub name: String,
    pub groups: Vec<String>,
    /// The request has DNS or IP alternative names.
    pub hosts: bool,
    /// The request has other alternative names, such as email addresses or URIs.
    pub others: bool,
}

impl CertificateRequest {
    /// Parses a PKCS #10 request (RFC 2986).
    ///
    /// # Errors
    /// If `pem` is not a certificate request.
    pub fn read(pem: &[u8]) -> Result<Self, PkiError> {
        let bad = |why: String| PkiError::Request(format!("read: {why}"));
        let (_, block) = parse_x509_pem(pem).map_err(|why| bad(why.to_string()))?;
        let (_, request) = X509CertificationRequest::from_der(&block.contents)
            .map_err(|why| bad(why.to_string()))?;
        let subject = &request.certification_request_info.subject;
        // The certificate gets the whole subject, so the approver must see a group in any encoding.
        let groups = subject
            .iter_organization()
            .map(|group| String::from_utf8_lossy(group.as_slice()).into_owned())
            .collect();
        let name = subject
            .iter_common_name()
            .next()
            .and_then(|name| name.as_str().ok())
            .unwrap_or_default()
            .to_owned();
        let mut wanted = Self { name, groups, ..Self::default() };
        for extension in request.requested_extensions().into_iter().flatten() {
            let ParsedExtension::SubjectAlternativeName(names) = extension else { continue };
            for name in &names.general_names {
                use GeneralName::{DNSName, IPAddress};
                if matches!(name, DNSName(_) | IPAddress(_)) {
                    wanted.hosts = true
                } else {
                    wanted.others = true
                }
            }
        }
        Ok(wanted)
    }
}

impl Authority {
    /// Signs a request (PEM) and returns the certificate (PEM), valid for `seconds` but at most one
    /// year. `more` are the algorithms that the caller can verify besides those of ring.
    ///
    /// # Errors
    /// If the request is malformed, is not signed by its own key, or contains a reserved name.
    pub fn grant(
        &self,
        pem: &[u8],
        usages: &[&str],
        seconds: Option<u64>,
        now: Millis,
        more: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<String, PkiError> {
        let bad = |why: String| PkiError::Request(format!("signed: {why}"));
        let (_, block) = parse_x509_pem(pem).map_err(|why| bad(why.to_string()))?;
        let (_, request) = X509CertificationRequest::from_der(&block.contents)
            .map_err(|why| bad(why.to_string()))?;
        let asked = &request.certification_request_info;
        let key = &asked.subject_pki;
        let verifies = |algorithm: &&dyn SignatureVerificationAlgorithm| {
            let signature = &request.signature_value.data;
            x509_name::key_algorithm(key.raw) == Some(&*algorithm.public_key_alg_id())
                && algorithm
                    .verify_signature(&key.subject_public_key.data, asked.raw, signature)
                    .is_ok()
        };
        if let Err(why) = request.verify_signature()
            && !more.iter().any(verifies)
        {
            return Err(bad(format!("{why}; use RSA, Ed25519, or ECDSA with a NIST curve")));
        }
        if model::reserved_names::in_subject(asked.subject.as_raw()) {
            return Err(bad(
                "names that begin with system:rutter: are reserved for members of the cluster"
                    .to_owned(),
            ));
        }
        let hosts = hosts(&request);
        let member = |host: &SanType| {
            matches!(
                host, SanType::DnsName(name) if is_member_host(name.as_str())
            )
        };
        if hosts.iter().any(member) {
            return Err(bad(format!(
                "the DNS name {MEMBER_SERVER_NAME} is reserved for members of the cluster"
            )));
        }
        let mut params = CertificateParams::default();
        params.subject_alt_names = hosts;
        params.is_ca = IsCa::NoCa;
        params.key_usages = usages.iter().filter_map(|usage| key_usage(usage)).collect();
        params.extended_key_usages = usages.iter().filter_map(|usage| purpose(usage)).collect();
        params.use_authority_key_identifier_extension = true;
        let today = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(now.0);
        params.not_before = today - BACKDATE;
        params.not_after = today
            + seconds
                .map_or(LIFETIME_MAX, |seconds| Duration::from_secs(seconds).min(LIFETIME_MAX));
        let serial = blake3::Hasher::new().update(pem).update(&now.0.to_be_bytes()).finalize();
        params.serial_number = Some(serial.as_bytes()[..16].to_vec().into());
        let plain = params
            .signed_by(self.issuer().key(), self.issuer())
            .map_err(|why| bad(why.to_string()))?;
        // rcgen can write neither several groups nor each kind of key.
        x509_name::replace_subject(
            plain.der(),
            &[asked.subject.as_raw(), key.raw].concat(),
            self.issuer().key(),
        )
        .ok_or_else(|| bad("its subject cannot be read".to_owned()))
    }
}

/// The DNS names and addresses that a request names.
fn hosts(request: &X509CertificationRequest<'_>) -> Vec<SanType> {
    let mut hosts = Vec::new();
    for extension in request.requested_extensions().into_iter().flatten() {
        let ParsedExtension::SubjectAlternativeName(names) = extension else { continue };
        // A malformed name is left out of the certificate, so it grants nothing.
        hosts.extend(names.general_names.iter().filter_map(|name| {
            match name {
                GeneralName::DNSName(name) => (*name).try_into().ok().map(SanType::DnsName),
                GeneralName::IPAddress(address) => <[u8; 4]>::try_from(*address)
                    .map(IpAddr::from)
                    .or_else(|_| <[u8; 16]>::try_from(*address).map(IpAddr::from))
                    .ok()
                    .map(SanType::IpAddress),
                _ => None,
            }
        }));
    }
    hosts
}

fn key_usage(usage: &str) -> Option<KeyUsagePurpose> {
    match usage {
        "digital signature" => Some(KeyUsagePurpose::DigitalSignature),
        "key encipherment" => Some(KeyUsagePurpose::KeyEncipherment),
        _ => None,
    }
}

fn purpose(usage: &str) -> Option<ExtendedKeyUsagePurpose> {
    match usage {
        "client auth" => Some(ExtendedKeyUsagePurpose::ClientAuth),
        "server auth" => Some(ExtendedKeyUsagePurpose::ServerAuth),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{DnType, KeyPair};
    use x509_parser::parse_x509_certificate;

    fn request(name: &str, group: &str, hosts: &[&str]) -> String {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).expect("names");
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        if !group.is_empty() {
            params.distinguished_name.push(DnType::OrganizationName, group);
        }
        let key = KeyPair::generate().expect("a key");
        params.serialize_request(&key).expect("a request").pem().expect("PEM")
    }

    #[test]
    fn each_signer_validates_requests_as_kubernetes_does() {
        let client = ["digital signature", "client auth"];
        let table: [(&str, Signer, String, &[&str], Option<&str>); 10] = [
            (
                "kubelet",
                Signer::KubeletClient,
                request("system:node:n", "system:nodes", &[]),
                &client,
                None,
            ),
            (
                "group",
                Signer::KubeletClient,
                request("system:node:n", "g", &[]),
                &client,
                Some("organization"),
            ),
            (
                "name",
                Signer::KubeletClient,
                request("n", "system:nodes", &[]),
                &client,
                Some("common name"),
            ),
            (
                "host",
                Signer::KubeletClient,
                request("system:node:n", "system:nodes", &["a.b"]),
                &client,
                Some("not allowed"),
            ),
            (
                "usage",
                Signer::KubeletClient,
                request("system:node:n", "system:nodes", &[]),
                &["client auth"],
                Some("usages"),
            ),
            (
                "server",
                Signer::KubeletServing,
                request("system:node:n", "system:nodes", &["10.0.0.1"]),
                &["digital signature", "key encipherment", "server auth"],
                None,
            ),
            (
                "no host",
                Signer::KubeletServing,
                request("system:node:n", "system:nodes", &[]),
                &["digital signature", "server auth"],
                Some("required"),
            ),
            ("person", Signer::Client, request("bob", "devs", &[]), &["client auth"], None),
            (
                "too much",
                Signer::Client,
                request("bob", "devs", &[]),
                &["client auth", "server auth"],
                Some("usages"),
            ),
            (
                "nothing",
                Signer::Client,
                request("bob", "devs", &[]),
                &["digital signature"],
                Some("usages"),
            ),
        ];
        for (what, signer, pem, usages, want) in table {
            let wanted = CertificateRequest::read(pem.as_bytes()).expect("a request");
            let message = signer.rejection(&wanted, usages);
            assert_eq!(message.is_some(), want.is_some(), "{what}: {message:?}");
            assert!(message.unwrap_or_default().contains(want.unwrap_or_default()), "{what}");
        }
    }

    #[test]
    fn names_of_members_are_not_signed() {
        let authority = Authority::generate("c", Millis(1_000_000_000_000)).expect("founded");
        let grant = |name: &str, group: &str, hosts: &[&str], usages: &[&str]| {
            authority.grant(
                request(name, group, hosts).as_bytes(),
                usages,
                None,
                Millis(1_800_000_000_000),
                &[],
            )
        };
        let client = ["digital signature", "client auth"];
        let server = ["digital signature", "server auth"];
        for (name, group, hosts, usages) in [
            ("system:rutter:member:m1", "", &[][..], &client),
            ("bob", "system:rutter:member:m1", &[], &client),
            ("system:node:n", "system:nodes", &["n", "member.rutter"], &server),
            ("system:node:n", "system:nodes", &["*.rutter"], &server),
        ] {
            let message = grant(name, group, hosts, usages).expect_err("refused").to_string();
            assert!(
                message.contains("reserved for members of the cluster"),
                "{name} {hosts:?}: {message}"
            );
        }
        assert!(grant("system:node:n", "system:nodes", &["n"], &server).is_ok());
    }

    /// Builds a request with several groups by replacing the subject of a plain request.
    fn of_groups(name: &str, groups: &[&str]) -> String {
        let groups: Vec<String> = groups.iter().map(|group| (*group).to_owned()).collect();
        let authority = Authority::generate("c", Millis(1_000_000_000_000)).expect("founded");
        let key = authority.issuer().key();
        let subject = x509_name::encode(name, &groups);
        let plain = CertificateParams::default().serialize_request(key).expect("a request");
        x509_name::replace_request_subject(plain.der(), &subject, key).expect("a request")
    }

    #[test]
    fn a_certificate_keeps_all_groups_of_the_request() {
        let authority = Authority::generate("c", Millis(1_000_000_000_000)).expect("founded");
        let usages = ["client auth", "digital signature"];
        let now = Millis(1_800_000_000_000);
        let read = |pem: &str| {
            let (_, block) = parse_x509_pem(pem.as_bytes()).expect("PEM");
            let (_, read) = parse_x509_certificate(&block.contents).expect("a certificate");
            let (_, own) = parse_x509_pem(authority.certificate_pem().as_bytes()).expect("PEM");
            let (_, own) = parse_x509_certificate(&own.contents).expect("a certificate");
            read.verify_signature(Some(own.public_key())).expect("signed by the authority");
            let groups = read.subject().iter_organization().filter_map(|group| group.as_str().ok());
            let name = read.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
            (name.unwrap_or_default().to_owned(), groups.map(str::to_owned).collect::<Vec<_>>())
        };
        let many: Vec<String> = (0..20).map(|at| format!("group-{at}")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        for groups in [&[][..], &["devs"], &["devs", "ops", "system:masters"], &many] {
            let pem = of_groups("bob", groups);
            assert_eq!(CertificateRequest::read(pem.as_bytes()).expect("a request").groups, groups);
            let granted =
                authority.grant(pem.as_bytes(), &usages, None, now, &[]).expect("granted");
            assert_eq!(
                read(&granted),
                ("bob".to_owned(), groups.iter().map(|group| (*group).to_owned()).collect())
            );
        }
        let holder = crate::authority::CertificateSubject::Client {
            user: "ann".into(),
            groups: vec!["a".into(), "b".into()],
        };
        let identity = authority.issue(&holder, now).expect("an identity");
        assert_eq!(
            read(&identity.certificate_pem),
            ("ann".to_owned(), vec!["a".to_owned(), "b".to_owned()])
        );
    }

    #[test]
    fn a_certificate_contains_only_what_the_signer_granted() {
        let authority = Authority::generate("c", Millis(1_000_000_000_000)).expect("founded");
        let pem = request("bob", "devs", &["a.b"]);
        let usages = ["client auth", "digital signature"];
        let now = Millis(1_800_000_000_000);
        let certificate =
            authority.grant(pem.as_bytes(), &usages, Some(3_600), now, &[]).expect("granted");
        let (_, block) = parse_x509_pem(certificate.as_bytes()).expect("PEM");
        let (_, read) = parse_x509_certificate(&block.contents).expect("a certificate");
        let validity = read.validity();
        assert_eq!(validity.not_after.timestamp() - validity.not_before.timestamp(), 3_600 + 300);
        assert!(!read.is_ca());
        let purposes = read.extended_key_usage().expect("read").expect("there").value;
        assert!(purposes.client_auth && !purposes.server_auth);
        let long = authority
            .grant(pem.as_bytes(), &usages, Some(u64::from(u32::MAX)), now, &[])
            .expect("granted");
        assert!(long.starts_with("-----BEGIN CERTIFICATE-----"));
        let mut forged = pem.clone();
        forged.replace_range(100..104, "AAAA");
        for bad in [b"".as_slice(), b"x", forged.as_bytes(), &[0xff, 0xfe]] {
            assert!(authority.grant(bad, &usages, None, now, &[]).is_err());
        }
    }

    #[test]
    fn a_group_in_a_legacy_encoding_is_not_hidden_from_the_approver() {
        let mut params = rcgen::CertificateParams::default();
        let group = rcgen::DnValue::BmpString("system:masters".try_into().expect("it is ASCII"));
        params.distinguished_name.push(rcgen::DnType::OrganizationName, group);
        let key = rcgen::KeyPair::generate().expect("a key");
        let pem = params.serialize_request(&key).and_then(|csr| csr.pem()).expect("a request");

        assert_eq!(CertificateRequest::read(pem.as_bytes()).expect("reads").groups.len(), 1);
    }
}
