//! Authenticates and authorizes the clients of a node's kubelet port, which asks over its session
//! (Kubernetes: the kubelet's delegated authentication and authorization). It also admits the
//! objects that a node creates.
use crate::authentication::authenticator::TokenError;
use crate::authorization;
use crate::server::ApiServer;
use crate::state::ServerState;
use crate::write::question;
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use api::user::UserInfo;
use model::command::Write;
use std::sync::{Arc, Weak};
use store::view::View;

/// It does not keep the server alive, because the server holds the node sessions.
#[derive(Clone, Default)]
pub struct NodeAccess(Weak<ServerState>);

impl NodeAccess {
    #[must_use]
    pub fn new(server: &ApiServer) -> Self {
        Self(Arc::downgrade(server.state()))
    }

    /// Returns the user of a bearer token; `None` if the API would not accept the token.
    ///
    /// # Errors
    /// 503 if the server has stopped or its member is unhealthy.
    pub async fn authenticate(&self, token: &str) -> Result<Option<UserInfo>, Status> {
        match self.state()?.authenticators.authenticate(token, &[]).await {
            Ok(found) => Ok(found.map(|info| info.user)),
            Err(TokenError::Unavailable(error)) => Err(Status::unavailable(error.to_string())),
            // The reason for a rejection could leak information.
            Err(_) => Ok(None),
        }
    }

    /// Whether `user` may get one of these subresources of the Node `name`.
    ///
    /// # Errors
    /// As `authenticate`.
    pub fn allows(&self, user: &UserInfo, name: &str, any_of: &[&str]) -> Result<bool, Status> {
        let state = self.state()?;
        let view = state.member().view();
        let node = AuthorizationAttributes {
            verb: "get",
            resource: "nodes",
            name,
            ..AuthorizationAttributes::default()
        };
        Ok(any_of.iter().any(|subresource| {
            let attributes = AuthorizationAttributes { subresource, ..node };
            authorization::authorize_at(&state, &view, user, &attributes).is_ok()
        }))
    }

    /// Passes an object that the node `name` creates through admission webhooks and policies.
    /// Returns the write to submit.
    ///
    /// # Errors
    /// Their refusal; otherwise as `authenticate`.
    pub async fn admit(&self, view: &View, name: &str, write: Write) -> Result<Write, Status> {
        let user = UserInfo::new(&format!("system:node:{name}"), &["system:nodes"]);
        question::admit_create(&self.state()?, view, user, write).await
    }

    fn state(&self) -> Result<Arc<ServerState>, Status> {
        let state = self.0.upgrade().ok_or_else(|| Status::unavailable("no API server runs"))?;
        match state.member().unhealthy_reason() {
            Some(reason) => Err(Status::unavailable(reason)),
            None => Ok(state),
        }
    }
}
