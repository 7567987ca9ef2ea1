//! Keeps the API's certificate and the administrator's kubeconfig valid while the member runs. Both
//! are issued again when they end soon, when the cluster's time is before their start, and when the
//! CA has changed.
use crate::admin_kubeconfig::AdminKubeconfig;
use crate::authority::CurrentAuthority;
use crate::authority::EXPIRATION;
use crate::error::ControlError;
use crate::limits::{CERTIFICATE_POLL, OLD_CONNECTIONS_GRACE, SERVING_LEFT_MIN, SETUP_RETRY_PAUSE};
use crate::stop::Stop;
use apiserver::listener::{Listener, ServerIdentity};
use consensus::Member;
use futures::FutureExt as _;
use model::revision::Millis;
use pki::authority::{Authority, CertificateSubject, pins};
use pki::renewal::{Validity, validity};
use std::sync::Arc;

const PROBLEM: &str = "certificate-renewal";

/// The API's certificate, and what it was issued from.
pub(crate) struct ServingCertificate {
    pub(crate) identity: ServerIdentity,
    validity: Validity,
    authority: Arc<Authority>,
    names: Vec<String>,
}

impl ServingCertificate {
    /// Issues the certificate from the CA that all clients know, which during a rotation is the old
    /// one. `names` are host names and addresses in addition to the standard ones.
    pub(crate) fn issue(
        authority: Arc<Authority>,
        names: Vec<String>,
        now: Millis,
    ) -> Result<Self, ControlError> {
        let subject = CertificateSubject::ApiServer { names: names.clone() };
        let own = authority.established().issue(&subject, now)?;
        let validity = validity(&own.certificate_pem).expect("an issued certificate can be read");
        let identity = ServerIdentity {
            chain: own.certificate_pem.into_bytes(),
            key: own.key_pem.into_bytes(),
            client_authority: authority.bundle_pem().into_bytes(),
        };
        Ok(Self { identity, validity, authority, names })
    }
}

pub(crate) struct CertificateRenewal {
    pub(crate) authority: CurrentAuthority,
    pub(crate) certificate: ServingCertificate,
    pub(crate) listener: Listener,
    pub(crate) administrator: AdminKubeconfig,
    pub(crate) member: Member,
}

impl CertificateRenewal {
    /// Renews both certificates as needed, until `stop`.
    pub(crate) async fn run(mut self, stop: Stop) {
        while !stop.stopping() {
            let before = self.certificate.authority.clone();
            let authority = self.authority.get();
            let members = self.member.members();
            let serving = self.renew_serving(&authority);
            match serving.and(self.renew_administrator(&authority)) {
                Ok(()) => self.member.monitor().clear_problem(PROBLEM),
                Err(error) => {
                    tracing::warn!(%error, "cannot renew a certificate, will retry");
                    let text = format!("cannot renew a certificate: {error}");
                    self.member.monitor().set_problem(
                        PROBLEM,
                        text,
                        "check its directory and disk",
                    );
                }
            }

            // A client's certificate is checked only when it connects. So when a CA is no longer
            // trusted, the open connections must end.
            let trusted = pins(&self.certificate.authority.bundle_pem());
            if !pins(&before.bundle_pem()).iter().all(|pin| trusted.contains(pin)) {
                rt::sleep(OLD_CONNECTIONS_GRACE).await;
                self.listener.close_connections();
            }

            // The kubeconfig lists the members, so a change of them also begins the next round.
            let changed = self.authority.until(|now| !Arc::ptr_eq(now, &authority));
            let moved = async {
                while self.member.members() == members {
                    rt::sleep(SETUP_RETRY_PAUSE).await;
                }
            };
            stop.unless(rt::timeout(CERTIFICATE_POLL, rt::race(changed.map(drop), moved))).await;
        }
    }

    fn renew_serving(&mut self, authority: &Arc<Authority>) -> Result<(), ControlError> {
        let old = &self.certificate;
        let now = self.member.now();
        if !Arc::ptr_eq(authority, &old.authority) || !old.validity.lasts(now, SERVING_LEFT_MIN) {
            let new = ServingCertificate::issue(authority.clone(), old.names.clone(), now)?;
            let replaced = self.listener.replace_identity(&new.identity);
            replaced.map_err(|error| ControlError::Api(error.into()))?;
            tracing::info!(expires = new.validity.ends.rfc3339(), "renewed the API's certificate");
            self.certificate = new;
        }
        self.report("api", self.certificate.validity);
        Ok(())
    }

    fn renew_administrator(&self, authority: &Authority) -> Result<(), ControlError> {
        self.report(
            "admin",
            self.administrator.ensure(authority, &self.member.members(), self.member.now())?,
        );
        Ok(())
    }

    fn report(&self, certificate: &str, validity: Validity) {
        let series = self.member.monitor().series(&EXPIRATION, &[("certificate", certificate)]);
        series.set(validity.ends.0 / 1_000);
    }
}
