//! The object `authority` of the reserved resource: what the log says about the cluster's CA.
//!
//! Each member's key for receiving a new CA is independent of the CA, and is in no backup. The
//! other members remember it on their disks, because a holder of the CA's key could change it in
//! the log.
use crate::limits::{JOIN_RESERVATION, ROTATION_RESERVATION};
use crate::submit::{Actor, command};
use api::status::Status;
use consensus::{Member, MembershipEntry};
use model::cluster;
use model::command::Outcome;
use model::revision::Millis;
use pki::authority::{Authority, Lineage};
use pki::sealing::SealingKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use store::view::View;

pub(crate) const NAME: &str = "authority";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Record {
    /// The newest CA (PEM); `None` until the first one is rotated or extended.
    pub(crate) certificate: Option<String>,
    pub(crate) lineage: Lineage,
    /// During a rotation: the new key, encrypted for each member id.
    pub(crate) sealed: BTreeMap<u64, String>,
    pub(crate) members: BTreeMap<u64, MemberRecord>,
    /// The ids that are being added to the membership, each with the time of its last request.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) joining: BTreeMap<u64, Millis>,
    /// When a join has last kept a rotation from beginning. Further joins then wait, or a member
    /// that tries again and again could put the rotation off for ever.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rotation_refused: Option<Millis>,
}

/// What a member has recorded about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberRecord {
    /// The public part of its `SealingKey`.
    pub(crate) key: String,
    /// The last step of a rotation that it has saved.
    pub(crate) step: u64,
}

/// The record is ahead of this member, which cannot obtain the key.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log names a certificate authority whose key this member does not have")]
pub(crate) struct MissingKey;

impl Record {
    /// Reads the record of `view`. Only members write the object, so one that does not parse counts
    /// as absent.
    pub(crate) fn read(view: &View) -> Self {
        let object = view.cluster_object(NAME);
        object.and_then(|object| serde_json::from_slice(&object.bytes).ok()).unwrap_or_default()
    }

    /// Makes `authority` the newest CA of the record.
    pub(crate) fn describe(&mut self, authority: &Authority, lineage: Lineage) {
        self.certificate = Some(authority.certificate_pem().to_owned());
        self.lineage = lineage;
    }

    /// The CA that member `id` must use in place of `own`; `None` if it is not behind. A view can
    /// be older than a member's files: while the member starts, and after a recovery.
    pub(crate) fn successor_of(
        &self,
        own: &Authority,
        id: u64,
        key: &SealingKey,
    ) -> Result<Option<Authority>, MissingKey> {
        let known = own.lineage();
        let lineage = self.lineage.clone();
        let Some(certificate) = &self.certificate else { return Ok(None) };

        // With the same key, the news can be the end of a rotation or an extended certificate.
        let is_extended = lineage.extended.is_some() && known.extended.is_none();
        if certificate == own.certificate_pem() {
            let is_newer = lineage.step > known.step || lineage.step == known.step && is_extended;
            return Ok(is_newer.then(|| own.with_lineage(lineage)));
        }
        if lineage.step <= known.step {
            return Ok(None);
        }

        // A rotation has begun, and the log holds the new key encrypted for this member.
        let key = self.sealed.get(&id).and_then(|sealed| key.open(sealed)).ok_or(MissingKey)?;
        let new = Authority::open(certificate, &key).map_err(|_| MissingKey)?;
        Ok(Some(new.replacing(own, lineage)))
    }

    /// Drops the joins that have succeeded, or that are too old to succeed.
    pub(crate) fn forget_ended_joins(&mut self, member: &Member, membership: &[MembershipEntry]) {
        self.joining.retain(|id, asked| {
            let was_added =
                membership.iter().any(|entry| entry.info.id == *id) || member.was_removed(*id);
            !was_added && age(member, *asked) < JOIN_RESERVATION
        });
    }

    /// Returns whether an operator is about to ask for a rotation again.
    pub(crate) fn awaits_rotation(&self, member: &Member) -> bool {
        self.rotation_refused.is_some_and(|at| age(member, at) < ROTATION_RESERVATION)
    }

    /// Replaces the record of `view`, which must be linearizable. Drops the entries of removed
    /// members and of ended joins. Returns false if the record has changed meanwhile.
    pub(crate) async fn write(
        mut self,
        member: &Member,
        view: &View,
        by: Actor<'_>,
        note: &str,
    ) -> Result<bool, Status> {
        let membership = member.members();
        self.members.retain(|id, _| membership.iter().any(|entry| entry.info.id == *id));
        self.forget_ended_joins(member, &membership);
        let fields = serde_json::to_value(self).expect("strings and numbers are valid JSON");
        let write = cluster::write(NAME, fields, view.cluster_object(NAME));
        let write = write.map_err(|error| Status::internal(error.to_string()))?;

        let outcome = command(member, by, view.revision(), note, vec![write]).await;
        let outcome = outcome.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(matches!(outcome, Outcome::Done { .. }))
    }
}

/// Returns how far `moment` is from now. It lies ahead if the cluster's time was set back.
fn age(member: &Member, moment: Millis) -> Duration {
    Duration::from_millis(member.now().0.abs_diff(moment.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::revision::Millis;
    use pki::sealing::seal;

    #[test]
    fn only_a_recipient_follows_a_rotation_and_nobody_follows_an_older_record() {
        let old = Authority::generate("c", Millis(0)).expect("a CA");
        let new = old.successor(1, Millis(0)).expect("a CA");
        let ours = SealingKey::generate();
        let theirs = SealingKey::generate();
        let mut record = Record::default();
        record.describe(&new, new.lineage().clone());
        record.sealed.extend(seal(new.key_pem(), &ours.public().expect("a key")).map(|s| (1, s)));
        let follow = |record: &Record, own: &Authority, key| {
            record.successor_of(own, 1, key).map(|next| next.map(|next| next.to_json()))
        };

        assert_eq!(follow(&record, &old, &ours), Ok(Some(new.to_json())));
        assert_eq!(follow(&record, &old, &theirs), Err(MissingKey), "the old key does not help");
        assert_eq!(follow(&record, &new, &ours), Ok(None));

        let mut ended = Record::default();
        ended.describe(&new, new.finished_lineage(String::new()));
        let finished = new.with_lineage(ended.lineage.clone());
        assert_eq!(follow(&ended, &new, &ours), Ok(Some(finished.to_json())));
        assert_eq!(follow(&ended, &old, &ours), Err(MissingKey));
        assert_eq!(follow(&record, &finished, &ours), Ok(None));

        // A member that was recovered with the old key skips the rotation that it has missed.
        let third = old.successor(3, Millis(0)).expect("a CA");
        record.describe(&third, third.lineage().clone());
        let sealed = seal(third.key_pem(), &theirs.public().expect("a key"));
        record.sealed.insert(1, sealed.expect("seals"));
        assert_eq!(follow(&record, &old, &theirs), Ok(Some(third.to_json())));
    }
}
