//! Authentication by client certificate: the common name is the user, and the organizations are the
//! groups.
use super::agent::AgentCertificate;
use api::user::{AGENT, CREDENTIAL, UserInfo};
use data_encoding::HEXLOWER;
use model::revision::Millis;
use ring::digest::{SHA256, digest};
use std::collections::BTreeMap;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The user of a certificate that the caller has verified; `None` if it has no common name.
#[must_use]
pub fn user(der: &[u8]) -> Option<UserInfo> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let subject = certificate.subject();
    let name = subject.iter_common_name().next()?.as_str().ok().filter(|name| !name.is_empty())?;
    // A group in a legacy encoding, such as BMPString, grants no rights.
    let groups: Vec<&str> =
        subject.iter_organization().filter_map(|group| group.as_str().ok()).collect();
    let credential = format!("X509SHA256={}", HEXLOWER.encode(digest(&SHA256, der).as_ref()));
    let mut extra = BTreeMap::from([(CREDENTIAL.into(), vec![credential.into()])]);
    if let Some(agent) = AgentCertificate::of(&certificate) {
        extra.insert(AGENT.into(), agent.to_extra());
    }
    Some(UserInfo { extra, ..UserInfo::new(name, &groups) })
}

/// When a certificate expires; `None` if it is malformed.
#[must_use]
pub fn expiry(der: &[u8]) -> Option<Millis> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let seconds = u64::try_from(certificate.validity().not_after.timestamp()).ok()?;
    Some(Millis(seconds * 1_000))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::user::AUTHENTICATED;

    #[test]
    fn an_invalid_certificate_has_no_user() {
        for der in [&b""[..], b"\x30", b"\x30\x82\xff\xff\x00", &[0x30; 300]] {
            assert_eq!(user(der), None);
        }
    }

    #[test]
    fn a_certificate_gives_user_groups_and_credential_id() {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(rcgen::DnType::CommonName, "bob");
        params.distinguished_name.push(rcgen::DnType::OrganizationName, "devs");
        let key = rcgen::KeyPair::generate().expect("a key");
        let der = params.self_signed(&key).expect("a certificate").der().to_vec();
        let bob = user(&der).expect("a user");
        assert_eq!(
            (&*bob.name, bob.in_group("devs"), bob.in_group(AUTHENTICATED)),
            ("bob", true, true)
        );
        let credential = bob.extra[CREDENTIAL].concat();
        let digits = credential.strip_prefix("X509SHA256=").expect("the digest of a certificate");
        let read: Vec<u8> = (0..32)
            .map(|at| u8::from_str_radix(&digits[2 * at..2 * at + 2], 16).expect("digits"))
            .collect();
        assert_eq!((read.as_slice(), digits.len()), (digest(&SHA256, &der).as_ref(), 64));
    }
}
