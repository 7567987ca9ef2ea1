//! Obtains the node's certificate with a join token and renews it over the session. If the Node
//! object was deleted, the agent joins again once, provided that it was started with an unused
//! token.
use super::identity::{NodeIdentity, joining_key};
use crate::limits::{CERTIFICATE_ASK_EVERY, CERTIFICATE_ASK_FIRST};
use link::authority::Key;
use link::error::LinkError;
use link::frame::FrameError;
use link::join::join;
use link::message::{RenewalRequest, RenewalResponse};
use link::quic::Endpoint;
use link::renewal::node_is_due;
use link::session::Session;
use link::token::{Role, Token};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::Mutex;

/// Joins with the token and stores the new identity in `dir`.
///
/// # Errors
/// One line that tells the operator what to fix.
pub async fn join_cluster(
    dir: &Path,
    node: &str,
    members: &[String],
    token: &Token,
    runtime: &str,
) -> Result<NodeIdentity, String> {
    let key = joining_key(dir)?;
    let joined =
        join(members, token, Role::Node, node, &key).await.map_err(|error| error.to_string())?;
    let mut all = members.to_vec();
    all.extend(joined.members.into_iter().filter(|member| !members.contains(member)));
    let identity = NodeIdentity {
        node: node.to_owned(),
        cluster: joined.cluster,
        authority: joined.identity.authority_pem,
        certificate: joined.identity.certificate_pem,
        key: joined.identity.key_pem,
        members: all,
        runtime: runtime.to_owned(),
    };
    identity.write(dir)?;
    Ok(identity)
}

/// Renews the node's certificate while a session lasts.
pub struct Renewal {
    dir: PathBuf,
    endpoint: Endpoint,
    state: Mutex<RenewalState>,
}

struct RenewalState {
    identity: NodeIdentity,
    /// The token from the command line, kept until the leader confirms that the Node exists.
    token: Option<String>,
    /// The deletion of the Node object has been logged.
    deleted: bool,
}

impl Renewal {
    pub fn new(
        dir: &Path,
        endpoint: Endpoint,
        identity: NodeIdentity,
        token: Option<String>,
    ) -> Self {
        Self {
            dir: dir.to_owned(),
            endpoint,
            state: Mutex::new(RenewalState { identity, token, deleted: false }),
        }
    }

    /// Checks the certificate periodically until the session ends.
    pub(crate) async fn run(self: std::sync::Arc<Self>, session: Session) {
        let mut wait = CERTIFICATE_ASK_FIRST;
        while rt::timeout(wait, session.closed()).await.is_none() {
            wait = match self.check(&session).await {
                Ok(wait) => wait,
                Err(error) => {
                    tracing::warn!(error, "renewing the node's certificate failed; will retry");
                    CERTIFICATE_ASK_EVERY
                }
            };
        }
    }

    /// Checks the certificate and renews it if it is due. Returns the time until the next
    /// check.
    async fn check(&self, session: &Session) -> Result<Duration, String> {
        let mut state = self.state.lock().await;
        let due = node_is_due(&state.identity.certificate, rt::wall());
        let key = due.then(Key::generate).transpose().map_err(|error| error.to_string())?;
        match request_certificate(session, key.as_ref()).await.map_err(|error| error.to_string())? {
            RenewalResponse::NotRegistered => return Ok(CERTIFICATE_ASK_FIRST),
            RenewalResponse::Current => {}
            RenewalResponse::Renewed { certificate } => {
                let Some(key) = key else {
                    return Err("the member sent a certificate that was not requested".into());
                };
                let identity =
                    NodeIdentity { certificate, key: key.private_pem, ..state.identity.clone() };
                self.endpoint.renew(&identity.identity()).map_err(|error| error.to_string())?;
                identity.write(&self.dir)?;
                state.identity = identity;
                tracing::info!("renewed the node's certificate");
            }
            RenewalResponse::Deleted => {
                self.rejoin(&mut state, session).await;
                return Ok(CERTIFICATE_ASK_EVERY);
            }
        }
        state.token = None;
        state.deleted = false;
        Ok(CERTIFICATE_ASK_EVERY)
    }

    /// Joins again after the Node object was deleted, if there is an unused token.
    async fn rejoin(&self, state: &mut RenewalState, session: &Session) {
        let node = state.identity.node.clone();
        if let Some(token) = state.token.take().and_then(|token| Token::parse(&token).ok()) {
            let joined = join_cluster(
                &self.dir,
                &node,
                &state.identity.members,
                &token,
                &state.identity.runtime,
            )
            .await;
            match joined.and_then(|identity| {
                self.endpoint
                    .renew(&identity.identity())
                    .map_err(|error| error.to_string())
                    .map(|()| identity)
            }) {
                Ok(identity) => {
                    state.identity = identity;
                    tracing::info!(node, "the node has joined again with its token");
                    return session.close("the node has joined again");
                }
                Err(error) => {
                    tracing::warn!(node, error, "joining again with the node's token failed")
                }
            }
        }
        if !std::mem::replace(&mut state.deleted, true) {
            tracing::warn!(
                node,
                "the Node object was deleted: start the agent with a new token to bring the node \
                 back"
            );
        }
    }
}

async fn request_certificate(
    session: &Session,
    key: Option<&Key>,
) -> Result<RenewalResponse, LinkError> {
    let garbage =
        |error: serde_json::Error| LinkError::Frame(FrameError::Malformed(error.to_string()));
    let request = RenewalRequest { public_key: key.map(|key| key.public_pem.clone()) };
    let answer = session.call(&serde_json::to_vec(&request).map_err(garbage)?).await?;
    serde_json::from_slice(&answer).map_err(garbage)
}
