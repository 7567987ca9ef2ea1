//! Answers the requests that a node sends on streams of their own: those for its certificates, and
//! the reviews of the clients of its kubelet port.
use crate::authority::NODE_AUTHORITY;
use crate::limits::REQUEST_TIMEOUT;
use crate::nodes::certificate;
use crate::nodes::guard::NodeGuard;
use crate::submit::Actor;
use api::cluster_network::ClusterNetwork;
use api::status::Status;
use apiserver::authentication::signer::Signer;
use apiserver::authentication::x509;
use apiserver::node_access::NodeAccess;
use consensus::Member;
use feed::report::annotate;
use link::error::LinkError;
use link::limits::NODE_STREAMS_MAX;
use link::session::{Receiver, Sender, Session};
use messages::{
    Access, Credential, PortRequest, PortResponse, RenewalRequest, RenewalResponse, Subresource,
};
use model::command::Outcome;
use model::object::Object;
use pki::authority::{Authority, CertificateSubject, fingerprint};
use serde::Deserialize;
use std::sync::{Arc, OnceLock};
use tokio::sync::Semaphore;

/// Serves one session.
pub(super) struct NodeRequests {
    pub(super) session: Session,
    pub(super) node: String,
    pub(super) guard: Arc<NodeGuard>,
    pub(super) member: Member,
    pub(super) authority: Arc<Authority>,
    pub(super) signer: Arc<Signer>,
    pub(super) access: Arc<OnceLock<NodeAccess>>,
}

/// The first message of a node's stream. Any JSON object is a `RenewalRequest`, so that variant
/// comes last.
#[derive(Deserialize)]
#[serde(untagged)]
enum Request {
    Port(PortRequest),
    Renewal(RenewalRequest),
}

impl NodeRequests {
    /// Runs until the session ends.
    pub(super) async fn serve(self) {
        let requests = Arc::new(self);
        // A node can reset a stream and open another while the first request still runs.
        let permits = Arc::new(Semaphore::new(NODE_STREAMS_MAX as usize));
        // The semaphore is never closed, and `accept` fails only when the session has ended.
        while let Ok(permit) = permits.clone().acquire_owned().await
            && let Ok((sender, receiver)) = requests.session.accept().await
        {
            let requests = requests.clone();
            rt::spawn("node request", async move {
                let node = requests.node.as_str();
                match rt::timeout(REQUEST_TIMEOUT, requests.answer(sender, receiver)).await {
                    Some(Ok(())) => {}
                    Some(Err(error)) => {
                        tracing::debug!(node, %error, "cannot answer a node's request");
                    }
                    None => tracing::debug!(node, "a node's request timed out"),
                }
                drop(permit);
            });
        }
    }

    /// Answers one request. A node gets certificates and reviews only while it has its Node.
    async fn answer(&self, mut sender: Sender, mut receiver: Receiver) -> Result<(), LinkError> {
        let Some(request) = receiver.json::<Request>().await? else { return Ok(()) };
        let node = self.guard.check(&self.member.view()).map(Option::<&_>::cloned);
        let known = matches!(node, Ok(Some(_)));
        match request {
            Request::Renewal(request) => {
                let response = match node {
                    Ok(Some(node)) => self.renew(&node, request).await?,
                    Ok(None) => RenewalResponse::NotRegistered,
                    Err(_) => RenewalResponse::Deleted,
                };
                sender.json(&response).await?;
            }
            Request::Port(request) if known => sender.json(&self.for_port(request).await).await?,
            Request::Port(_) => {
                let reason = format!("the cluster has no Node {}", self.node);
                sender.json(&PortResponse::Refused(reason)).await?;
            }
        }
        sender.finish().await
    }

    /// Signs the node's new key, if it has sent one, and tells it the trusted CAs.
    async fn renew(
        &self,
        node: &Object,
        request: RenewalRequest,
    ) -> Result<RenewalResponse, LinkError> {
        let renew =
            |key: String| certificate::renew(&self.authority, node, &key, self.member.now());
        let certificate = request.public_key.map(renew).transpose()?;
        let trust = request.trust;

        let token_header = self.signer.header().to_owned();
        // A rotation waits until each node has both the new CA and tokens of the new signer.
        let has_rotated = self.authority.previous().is_some()
            && trust.authority == fingerprint(&self.authority.pin()?)
            && trust.token_header.as_ref() == Some(&token_header);
        if has_rotated && !self.record_authority(node, &trust.authority).await {
            // The node asks again soon.
            return Ok(RenewalResponse::NotRegistered);
        }
        Ok(RenewalResponse::Checked {
            certificate,
            authority: self.authority.bundle_pem(),
            token_header,
        })
    }

    /// Records that the node no longer needs the old CA. Returns whether that has succeeded.
    async fn record_authority(&self, node: &Object, fingerprint: &str) -> bool {
        let write = match annotate(node, NODE_AUTHORITY, fingerprint) {
            Ok(Some(write)) => write,
            unchanged => return unchanged.is_ok(),
        };
        let actor = format!("system:node:{}", self.node);
        let by = Actor { actor: &actor, agent: "authority" };
        let outcome =
            self.member.submit(by.command(self.member.view().revision(), vec![write])).await;
        matches!(outcome, Ok(Outcome::Done { .. }))
    }

    /// Signs the serving certificate of the node's kubelet port, or reviews a client of that port.
    async fn for_port(&self, request: PortRequest) -> PortResponse {
        match request {
            PortRequest::Certificate { public_key, address } => {
                let api_service = ClusterNetwork::read(&*self.member.view()).api_address();
                let is_own = certificate::may_serve(
                    self.session.remote(),
                    address,
                    api_service,
                    &self.guard.member_addresses(),
                );
                if !is_own {
                    tracing::warn!(
                        node = self.node, %address, remote = self.session.remote(),
                        "a node's address is not that of its session, or is a member's, so the \
                         certificate of its kubelet port names none; its clients must skip \
                         verification"
                    );
                }
                let name = self.node.clone();
                let address = is_own.then_some(address);
                let subject = CertificateSubject::KubeletPort { name, address };
                match self.authority.sign(&subject, &public_key, self.member.now()) {
                    Ok(certificate) => PortResponse::Certificate(certificate),
                    Err(error) => PortResponse::Refused(error.to_string()),
                }
            }
            PortRequest::Review { credential, subresource } => {
                match self.review(credential, subresource).await {
                    Ok(access) => PortResponse::Reviewed(access),
                    Err(status) => PortResponse::Refused(status.message.clone()),
                }
            }
        }
    }

    /// Authenticates a client of the kubelet port, and authorizes it for the subresource `wanted`.
    async fn review(&self, credential: Credential, wanted: Subresource) -> Result<Access, Status> {
        let access = self.access.get().cloned().unwrap_or_default();
        let user = match credential {
            Credential::Token(token) => access.authenticate(&token).await?,
            Credential::Certificate(der) => x509::user(&der),
        };
        Ok(match user {
            None => Access::Unauthenticated,
            Some(user) if access.allows(&user, &self.node, wanted.names())? => Access::Allowed,
            Some(user) => Access::Forbidden { user: user.name.into() },
        })
    }
}
