//! The TLS settings of the kubelet port. The key stays in memory, and the member signs it when a
//! client comes, so a cluster without clients pays nothing.
use super::member::Member;
use crate::limits::{KUBELET_CERTIFICATE_AGE, KUBELET_CERTIFICATE_PAUSE};
use messages::{PortRequest, PortResponse};
use model::revision::Millis;
use pki::authority::Key;
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

pub(super) struct ServingCertificate {
    state: Mutex<Issued>,
}

struct Issued {
    /// The CAs (PEM) that sign the certificates of clients.
    authority: String,
    acceptor: Option<TlsAcceptor>,
    renew_at: rt::Instant,
    /// The wall clock at the last request. A certificate from before a jump may not be valid now.
    requested: Millis,
}

impl ServingCertificate {
    pub(super) fn new(authority: String) -> Self {
        Self {
            state: Mutex::new(Issued {
                authority,
                acceptor: None,
                renew_at: rt::now(),
                requested: rt::wall(),
            }),
        }
    }

    /// Returns the acceptor and the CAs (PEM) that it trusts; `None` until the member has signed a
    /// first certificate.
    pub(super) async fn acceptor(
        &self,
        member: &Member,
        address: IpAddr,
    ) -> Option<(TlsAcceptor, String)> {
        let mut state = self.state.lock().await;
        if let Some(authority) = member.authority().filter(|new| *new != state.authority) {
            *state =
                Issued { authority, acceptor: None, renew_at: rt::now(), requested: rt::wall() };
        }
        let jump = Duration::from_millis(rt::wall().0.abs_diff(state.requested.0));
        if state.renew_at <= rt::now() || jump > KUBELET_CERTIFICATE_AGE {
            state.requested = rt::wall();
            let pause = match Self::request(member, &state.authority, address).await {
                Ok(config) => {
                    state.acceptor = Some(Arc::new(config).into());
                    KUBELET_CERTIFICATE_AGE
                }
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "cannot get a certificate for the kubelet port; will retry for a later \
                         client"
                    );
                    KUBELET_CERTIFICATE_PAUSE
                }
            };
            state.renew_at = rt::now().after(pause);
        }
        Some((state.acceptor.clone()?, state.authority.clone()))
    }

    async fn request(
        member: &Member,
        authority: &str,
        address: IpAddr,
    ) -> Result<ServerConfig, Box<dyn Error + Send + Sync>> {
        let key = Key::generate()?;
        let request = PortRequest::Certificate { public_key: key.public_pem, address };
        let PortResponse::Certificate(certificate) = member.ask(&request).await? else {
            return Err("the member's answer is no certificate".into());
        };

        let provider = https::PROVIDER.clone();
        let mut roots = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(authority.as_bytes()) {
            roots.add(root?)?;
        }
        let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let chain =
            CertificateDer::pem_slice_iter(certificate.as_bytes()).collect::<Result<_, _>>()?;
        Ok(ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(clients.allow_unauthenticated().build()?)
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.private_pem.as_bytes())?)?)
    }
}
