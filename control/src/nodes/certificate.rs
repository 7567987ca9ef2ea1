//! Renews node certificates over the nodes' sessions. A node whose Node object was deleted gets no
//! renewal and must rejoin with a new token.
use crate::limits::REQUEST_TIMEOUT;
use api::typed::core_v1::Node;
use consensus::Member;
use link::authority::{Authority, CertificateSubject};
use link::error::LinkError;
use link::message::{RenewalRequest, RenewalResponse};
use link::session::{Receiver, Sender, Session};
use std::sync::Arc;

/// Serves the node's certificate requests until the session ends.
pub(crate) async fn serve(
    session: Session,
    node: String,
    member: Member,
    authority: Arc<Authority>,
) {
    while let Ok((sender, receiver)) = session.accept().await {
        let answering = answer(sender, receiver, &session, &node, &member, &authority);
        match rt::timeout(REQUEST_TIMEOUT, answering).await {
            Some(Ok(())) => {}
            Some(Err(error)) => {
                tracing::warn!(
                    node, %error,
                    "cannot serve a node's certificate request; its certificate is unchanged"
                )
            }
            None => tracing::debug!(node, "a node's certificate request timed out"),
        }
    }
}

async fn answer(
    mut sender: Sender,
    mut receiver: Receiver,
    session: &Session,
    node: &str,
    member: &Member,
    authority: &Authority,
) -> Result<(), LinkError> {
    let Some(request) = receiver.json::<RenewalRequest>().await? else { return Ok(()) };
    let known = member.view().get(Node::RESOURCE, "", node).is_some();
    let answer = match request.public_key {
        _ if !known && session.may_register() => RenewalResponse::NotRegistered,
        _ if !known => RenewalResponse::Deleted,
        None => RenewalResponse::Current,
        Some(key) => {
            let certificate = authority.sign(
                &CertificateSubject::Node { name: node.into() },
                &key,
                rt::wall(),
            )?;
            tracing::info!(node, "renewed a node's certificate");
            RenewalResponse::Renewed { certificate }
        }
    };
    sender.json(&answer).await?;
    sender.finish().await
}
