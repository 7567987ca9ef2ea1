//! Replaces the CA, and extends a CA certificate that expires. A rotation has two steps. After the
//! first, both CAs are trusted and the new one signs. After the second, only the new one is left.
use crate::authority::{
    Authority, AuthorityPin, Key, Lineage, authority_params, certificate_error, cluster_of, pins,
};
use crate::error::PkiError;
use crate::limits::{AUTHORITY_LEFT_MIN, RETIRED_CERTIFICATES_MAX};
use crate::renewal::validity;
use crate::x509_name;
use model::revision::Millis;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
struct SavedAuthority {
    certificate: String,
    key: String,
    lineage: Lineage,
    previous: Option<Box<SavedAuthority>>,
}

impl Authority {
    #[must_use]
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// The CA that is being replaced; `None` outside of a rotation.
    #[must_use]
    pub fn previous(&self) -> Option<&Arc<Self>> {
        self.previous.as_ref()
    }

    /// The CA that every client knows. It signs the certificates with which members identify
    /// themselves to programs other than Rutter.
    #[must_use]
    pub fn established(&self) -> &Self {
        self.previous.as_deref().unwrap_or(self)
    }

    /// The trusted CAs, the newest first.
    pub fn trusted(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.previous.as_deref())
    }

    /// The trusted certificates (PEM) for link, which ignores when they are valid.
    #[must_use]
    pub fn bundle_pem(&self) -> String {
        self.trusted().map(Self::certificate_pem).collect()
    }

    /// The trusted certificates (PEM) for other programs.
    #[must_use]
    pub fn published_pem(&self) -> String {
        self.trusted().map(Self::published).collect()
    }

    fn published(&self) -> &str {
        self.lineage.extended.as_deref().unwrap_or(&self.certificate_pem)
    }

    /// The certificates (PEM) that were published once, and no longer are.
    #[must_use]
    pub fn withdrawn(&self) -> Vec<String> {
        let extended = self.trusted().filter(|one| one.lineage.extended.is_some());
        let originals = extended.map(|one| one.certificate_pem.clone());
        originals.chain(self.lineage.retired.iter().cloned()).collect()
    }

    /// Whether this is or was a CA of the cluster.
    #[must_use]
    pub fn knows(&self, pin: &AuthorityPin) -> bool {
        pins(&(self.bundle_pem() + &self.lineage.retired.concat())).contains(pin)
    }

    /// Whether the certificate is not valid yet or ends soon, as those of earlier versions can.
    #[must_use]
    pub fn needs_extension(&self, now: Millis) -> bool {
        validity(self.published()).is_some_and(|valid| !valid.lasts(now, AUTHORITY_LEFT_MIN))
    }

    /// Signs a value for `Lineage::extended`. Certificates that the CA has issued stay valid.
    ///
    /// # Errors
    /// If signing fails.
    pub fn extend(&self) -> Result<String, PkiError> {
        let mut params = authority_params("", "");
        params.serial_number = Some(rt::random().into());
        let signed = params.signed_by(self.issuer.key(), self.issuer());
        let signed = signed.map_err(certificate_error)?;

        let with_own_name = || {
            let own = CertificateDer::from_pem_slice(self.certificate_pem.as_bytes()).ok()?;
            let (_, own) = x509_parser::parse_x509_certificate(&own).ok()?;
            x509_name::replace_subject(signed.der(), own.subject().as_raw(), self.issuer.key())
        };
        with_own_name().ok_or_else(|| PkiError::Certificate("its subject cannot be read".into()))
    }

    /// Generates the CA that replaces this one at the odd `step`.
    ///
    /// # Errors
    /// If the system's random generator fails.
    pub fn successor(&self, step: u64, now: Millis) -> Result<Self, PkiError> {
        let name = format!("rutter-{}@{}", step.div_ceil(2), now.0 / 1_000);
        let mut params = authority_params(&name, &cluster_of(&self.certificate_pem)?);
        let next = Self::self_signed(&params, &Key::generate_like(&self.key_pem)?)?;

        params.use_authority_key_identifier_extension = true;
        let endorsement = params.signed_by(next.issuer.key(), self.issuer());
        let endorsement = Some(endorsement.map_err(certificate_error)?.pem());
        let retired = self.lineage.retired.clone();
        Ok(next.replacing(self, Lineage { step, endorsement, extended: None, retired }))
    }

    /// This CA during the rotation in which it replaces `old`.
    #[must_use]
    pub fn replacing(self, old: &Self, lineage: Lineage) -> Self {
        Self { lineage, previous: Some(Arc::new(Self { previous: None, ..old.clone() })), ..self }
    }

    /// The lineage that ends the rotation. `derived` is the old front proxy CA (PEM).
    #[must_use]
    pub fn finished_lineage(&self, derived: String) -> Lineage {
        let mut retired = self.lineage.retired.clone();
        if let Some(old) = &self.previous {
            retired.extend([old.certificate_pem.clone(), derived]);
            retired.extend(old.lineage.extended.clone());
        }
        retired.drain(..retired.len().saturating_sub(RETIRED_CERTIFICATES_MAX));
        Lineage { step: self.lineage.step + 1, retired, ..self.lineage.clone() }
    }

    /// This CA with a later lineage. The previous CA is dropped if its rotation has ended.
    #[must_use]
    pub fn with_lineage(&self, lineage: Lineage) -> Self {
        let previous = if lineage.step == self.lineage.step { self.previous.clone() } else { None };
        Self { lineage, previous, ..self.clone() }
    }

    /// Everything, including the private keys.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(&self.saved()).expect("strings and numbers are valid JSON")
    }

    /// Reads what `to_json` wrote.
    ///
    /// # Errors
    /// If the text is damaged.
    pub fn from_json(text: &str) -> Result<Self, PkiError> {
        let saved = serde_json::from_str(text);
        Self::of_saved(saved.map_err(|why| PkiError::Certificate(why.to_string()))?)
    }

    fn saved(&self) -> SavedAuthority {
        SavedAuthority {
            certificate: self.certificate_pem.clone(),
            key: self.key_pem.clone(),
            lineage: self.lineage.clone(),
            previous: self.previous.as_ref().map(|previous| Box::new(previous.saved())),
        }
    }

    fn of_saved(saved: SavedAuthority) -> Result<Self, PkiError> {
        let previous = saved.previous.map(|previous| Self::of_saved(*previous).map(Arc::new));
        let opened = Self::open(&saved.certificate, &saved.key)?;
        Ok(Self { lineage: saved.lineage, previous: previous.transpose()?, ..opened })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::{CertificateSubject, params};

    const NOW: Millis = Millis(1_800_000_000_000);

    #[test]
    fn a_certificate_that_expires_is_extended_under_its_name_and_key() {
        let mut limited = authority_params("rutter", "c");
        let ten_years = params("", &[], NOW, 3_650);
        limited.not_before = ten_years.not_before;
        limited.not_after = ten_years.not_after;
        let old = Authority::self_signed(&limited, &Key::generate().expect("a key")).expect("a CA");
        let after = |days: u64| Millis(NOW.0 + days * 86_400_000);
        assert!(!old.needs_extension(NOW) && !old.needs_extension(after(3_000)));
        assert!(old.needs_extension(after(3_300)) && old.needs_extension(Millis::EPOCH));

        let extended = old.extend().expect("signs");
        let new =
            old.with_lineage(Lineage { extended: Some(extended.clone()), ..Lineage::default() });
        assert!(!new.needs_extension(after(36_500)) && !new.needs_extension(Millis::EPOCH));
        assert_eq!((new.published_pem(), new.pin()), (extended.clone(), old.pin()));
        assert_eq!(new.withdrawn(), [old.certificate_pem()]);

        let server = old.issue(&CertificateSubject::ApiServer { names: vec![] }, NOW);
        let [server, root] = [server.expect("issues").certificate_pem, extended]
            .map(|pem| CertificateDer::from_pem_slice(pem.as_bytes()).expect("PEM"));
        let [server, root] =
            [&server, &root].map(|der| x509_parser::parse_x509_certificate(der).expect("DER").1);
        assert_eq!(server.issuer().as_raw(), root.subject().as_raw());
        assert_eq!(root.issuer().as_raw(), root.subject().as_raw());
        assert_eq!(server.verify_signature(Some(root.public_key())), Ok(()));
    }

    #[test]
    fn a_rotation_survives_saving_and_its_end_drops_the_old_key() {
        let old = Authority::generate("c", NOW).expect("a CA");
        let next = old.successor(1, NOW).expect("a CA");
        let both = Authority::from_json(&next.to_json()).expect("reads");
        assert_eq!(both.bundle_pem(), [next.certificate_pem(), old.certificate_pem()].concat());
        assert_eq!(both.established().key_pem(), old.key_pem());
        assert_eq!(cluster_of(both.certificate_pem()), Ok("c".into()));

        let new = both.with_lineage(both.finished_lineage(String::new()));
        assert_eq!((new.lineage().step, new.bundle_pem()), (2, next.certificate_pem().into()));
        assert!(new.knows(&old.pin().expect("a pin")) && !new.knows(&[0; 32]));
        let line = old.key_pem().lines().nth(2).expect("a line of the key");
        assert!(both.to_json().contains(line) && !new.to_json().contains(line));
    }
}
