//! Sends the requests of the kubelet port over the agent's newest session.
use crate::limits::KUBELET_MEMBER_WAIT;
use link::error::LinkError;
use link::session::Session;
use messages::{PortRequest, PortResponse};
use parking_lot::Mutex;
use pki::authority::pins;

#[derive(Default)]
pub(super) struct Member {
    session: Mutex<Option<Session>>,
    /// The CAs (PEM) that a member has last named.
    authority: Mutex<Option<String>>,
}

impl Member {
    pub(super) fn set(&self, session: Session) {
        *self.session.lock() = Some(session);
    }

    pub(super) fn set_authority(&self, authority: String) {
        *self.authority.lock() = Some(authority);
    }

    pub(super) fn authority(&self) -> Option<String> {
        self.authority.lock().clone()
    }

    /// Whether a rotation has ended the trust in one of these CAs (PEM).
    pub(super) fn has_retired(&self, authority: &str) -> bool {
        let Some(current) = self.authority() else { return false };
        let trusted = pins(&current);
        !pins(authority).iter().all(|pin| trusted.contains(pin))
    }

    /// Sends a question of the kubelet port to the member.
    ///
    /// # Errors
    /// If there is no session, or the member refuses the request or does not answer in time.
    pub(super) async fn ask(&self, request: &PortRequest) -> Result<PortResponse, LinkError> {
        let session = self.session.lock().clone();
        let session = session.ok_or_else(|| LinkError::Closed("no member has answered".into()))?;
        let asking = async {
            let (mut sender, mut receiver) = session.open().await?;
            sender.json(request).await?;
            sender.finish().await?;
            receiver.json().await
        };
        match rt::timeout(KUBELET_MEMBER_WAIT, asking).await.transpose()?.flatten() {
            Some(PortResponse::Refused(reason)) => Err(LinkError::Refused(reason)),
            Some(response) => Ok(response),
            None => Err(LinkError::Closed("the member did not answer".into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::revision::Millis;
    use pki::authority::Authority;

    #[test]
    fn an_authority_is_retired_only_when_its_rotation_ends() {
        let old = Authority::generate("c", Millis(0)).expect("a CA");
        let both = old.successor(1, Millis(0)).expect("a CA");
        let new = both.with_lineage(both.finished_lineage(String::new()));
        let member = Member::default();
        assert!(!member.has_retired(&old.bundle_pem()));

        member.set_authority(both.bundle_pem());
        assert!(!member.has_retired(&old.bundle_pem()));

        member.set_authority(new.bundle_pem());
        assert!(member.has_retired(&old.bundle_pem()));
        assert!(member.has_retired(&both.bundle_pem()));
        assert!(!member.has_retired(&new.bundle_pem()));
    }
}
