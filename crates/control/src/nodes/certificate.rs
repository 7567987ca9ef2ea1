//! Renews the certificates of nodes, over their own sessions. A node whose Node object was deleted gets none: its machine comes back with a
//! new token only.
use crate::limits::ASK_MAX;
use api::revision::Millis;
use consensus::Member;
use link::authority::{Authority, CertificateSubject};
use link::error::LinkError;
use link::message::{RenewalRequest, RenewalResponse};
use link::session::{Receiver, Sender, Session};
use std::sync::Arc;

/// Answers what the node asks about its certificate, until the session ends.
pub(crate) async fn serve(session: Session, node: String, member: Member, authority: Arc<Authority>) {
    while let Ok((sender, receiver)) = session.accept().await {
        let answering = answer(sender, receiver, &session, &node, &member, &authority);
        match rt::timeout(ASK_MAX, answering).await {
            Some(Ok(())) => {}
            Some(Err(why)) => tracing::warn!(node, %why, "the node's certificate was not renewed"),
            None => tracing::debug!(node, "the node did not say what it wants"),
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
    let Some(asked) = receiver.json::<RenewalRequest>().await? else { return Ok(()) };
    let known = member.view().get("nodes", "", node).is_some();
    let answer = match asked.public_key {
        _ if !known && session.may_register() => RenewalResponse::NotRegistered,
        _ if !known => RenewalResponse::Deleted,
        None => RenewalResponse::Current,
        Some(key) => {
            let certificate =
                authority.sign(&CertificateSubject::Node { name: node.into() }, &key, Millis(rt::wall()))?;
            tracing::info!(node, "the node's certificate is renewed");
            RenewalResponse::Renewed { certificate }
        }
    };
    sender.json(&answer).await?;
    sender.finish().await
}
