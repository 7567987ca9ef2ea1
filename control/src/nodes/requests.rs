//! Answers the requests that a node sends on streams of their own: those for its certificates, and
//! the reviews of the clients of its kubelet port.
use crate::limits::REQUEST_TIMEOUT;
use crate::nodes::certificate;
use api::status::Status;
use api::typed::core_v1::Node;
use apiserver::authentication::x509;
use apiserver::node_access::NodeAccess;
use consensus::Member;
use link::authority::{Authority, CertificateSubject};
use link::error::LinkError;
use link::limits::NODE_STREAMS_MAX;
use link::message::{
    Access, Credential, PortRequest, PortResponse, RenewalRequest, RenewalResponse, Subresource,
};
use link::session::{Receiver, Sender, Session};
use serde::Deserialize;
use std::sync::{Arc, OnceLock};
use tokio::sync::Semaphore;

/// Serves one session.
pub(super) struct NodeRequests {
    pub(super) session: Session,
    pub(super) node: String,
    pub(super) member: Member,
    pub(super) authority: Arc<Authority>,
    pub(super) access: Arc<OnceLock<NodeAccess>>,
}

/// Any JSON object is a `RenewalRequest`, so that variant comes last.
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

    async fn answer(&self, mut sender: Sender, mut receiver: Receiver) -> Result<(), LinkError> {
        let Some(request) = receiver.json::<Request>().await? else { return Ok(()) };
        let known = self.member.view().get(Node::RESOURCE, "", &self.node).is_some();
        match request {
            Request::Renewal(request) => {
                let response = match (known, self.session.may_register()) {
                    (true, _) => certificate::renew(&self.authority, &self.node, request)?,
                    (false, true) => RenewalResponse::NotRegistered,
                    (false, false) => RenewalResponse::Deleted,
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

    async fn for_port(&self, request: PortRequest) -> PortResponse {
        match request {
            PortRequest::Certificate { public_key, address } => {
                let is_own = certificate::may_serve(self.session.remote(), address);
                if !is_own {
                    tracing::warn!(
                        node = self.node, %address, remote = self.session.remote(),
                        "a node's session does not come from its address, so the certificate of \
                         its kubelet port names none; its clients must skip verification"
                    );
                }
                let (name, address) = (self.node.clone(), is_own.then_some(address));
                let subject = CertificateSubject::KubeletPort { name, address };
                match self.authority.sign(&subject, &public_key, rt::wall()) {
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
