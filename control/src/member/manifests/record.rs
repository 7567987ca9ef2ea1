//! Which version of a manifest is in effect, and which versions the members have. Pure.
//!
//! The record is part of the file's Transaction, so it always agrees with the objects. It is a
//! Secret, because the digest of a file would let its reader guess a password in that file.
use api::format::base64;
use api::typed::core_v1::Secret;
use debugger::describe::MANIFEST_RECORD_TYPE;
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) const NAMESPACE: &str = "kube-system";

/// Why a member looks at a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The file was there when the member started.
    Start,
    /// Somebody has put the file into the directory while the member ran.
    Added,
    /// Somebody has written the file while the member ran.
    Change,
}

/// The version of a file that one member has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ManifestEdit {
    pub(super) digest: String,
    /// When it was written at the latest, in the cluster's time.
    pub(super) time: Millis,
    /// When it was written at the earliest. A file's time does not tell, because `chmod` sets it.
    #[serde(default)]
    pub(super) earliest: Millis,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ManifestRecord {
    /// The member whose version is in effect.
    applied_by: Option<String>,
    /// When that version was written.
    #[serde(default)]
    edited: Millis,
    /// The digest of the version that each member has last applied or left out, by its name.
    digests: BTreeMap<String, String>,
    /// The edits that have failed since then. They keep their time, even if a restart or a tool
    /// gives the file a newer one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    failed: BTreeMap<String, ManifestEdit>,
    /// The member that has written only the first parts of a large version. The objects are then
    /// those of no version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unfinished: Option<String>,
    /// With this, the Transaction fails if another member has written the record meanwhile.
    #[serde(skip)]
    resource_version: Option<String>,
}

/// Returns the key of a file's record. The hash keeps `a/b.yaml` apart from `a-b.yaml`.
pub(super) fn key(file: &str) -> Key {
    let words = file.replace(|character: char| !character.is_ascii_alphanumeric(), "-");
    let hash = blake3::hash(file.as_bytes()).to_hex();
    let name = format!("manifest-{:.60}-{:.12}", words.to_ascii_lowercase(), hash.as_str());
    Key::new(Secret::RESOURCE, NAMESPACE, &name)
}

impl ManifestRecord {
    /// Returns `None` if somebody has written something else into the Secret.
    pub(super) fn of_secret(secret: &Value) -> Option<Self> {
        let secret = Secret::new(secret);
        let bytes = base64::decode(secret.data().get("record")?)?;
        let resource_version = Some(secret.metadata().resource_version().into());
        Some(Self { resource_version, ..serde_json::from_slice(&bytes).ok()? })
    }

    pub(super) fn to_secret(&self, file: &str) -> Value {
        let mut secret = json!({
            "apiVersion": "v1", "kind": "Secret", "type": MANIFEST_RECORD_TYPE,
            "metadata": {"namespace": NAMESPACE, "name": &*key(file).name},
            "data": {"record": base64::encode(json!(self).to_string().as_bytes())},
        });
        if let Some(version) = &self.resource_version {
            Secret::FIELD.metadata().resource_version().set(&mut secret, version.as_str());
        }
        secret
    }

    /// Records the version that `member` has, and returns whether its objects must be written.
    pub(super) fn note(
        &mut self,
        member: &str,
        edit: &ManifestEdit,
        occasion: Occasion,
        now: Millis,
    ) -> bool {
        let failed = self.failed.remove(member);
        let same = failed.as_ref().filter(|failed| failed.digest == edit.digest);
        let &ManifestEdit { time, earliest, .. } = same.unwrap_or(edit);
        let is_in_effect =
            self.unfinished.is_none() && self.digest_in_effect() == Some(&edit.digest);
        let is_edited = match self.digests.insert(member.into(), edit.digest.clone()) {
            // After a failed version, going back to the one before it is an edit too.
            Some(earlier) => earlier != edit.digest || (failed.is_some() && same.is_none()),
            // A new member may come from an old image of a machine, with old files.
            None => failed.is_some() || occasion != Occasion::Start,
        };

        let takes_effect = match self.applied_by.as_deref() {
            None => true,
            // A member's own versions follow each other, whatever its clock says.
            Some(author) if author == member && is_edited => true,
            // A file that is put back is meant to bring its objects back.
            Some(_) if is_edited || (is_in_effect && occasion == Occasion::Added) => {
                // A time in the future is that of a wrong clock, and must not block all edits.
                earliest > self.edited || self.edited > now || injected(Bug::FailedManifestEditWins)
            }
            Some(_) => false,
        };
        if takes_effect {
            self.applied_by = Some(member.into());
            self.unfinished = None;
            self.edited = time.max(self.edited).min(now);
        }

        // The objects of the version in effect may have been changed or deleted on purpose.
        if is_in_effect {
            let is_put_back = takes_effect && occasion == Occasion::Added;
            return is_put_back || injected(Bug::ManifestAppliedAtEachStart);
        }
        takes_effect
    }

    /// Returns the record that accompanies each part of a large version but the last.
    pub(super) fn unfinished_by(self, member: &str) -> Self {
        Self { unfinished: Some(member.into()), ..self }
    }

    /// Returns the same record, to be written over `stored`.
    pub(super) fn replacing(self, stored: &Self) -> Self {
        Self { resource_version: stored.resource_version.clone(), ..self }
    }

    pub(super) fn has_content_of(&self, other: &Self) -> bool {
        *self == other.clone().replacing(self)
    }

    /// Records that the objects of `edit` could not be written.
    pub(super) fn note_failure(&mut self, member: &str, edit: &ManifestEdit, occasion: Occasion) {
        // What a new member has found at its start is no edit, so it needs no time.
        let is_edit = occasion != Occasion::Start || self.digests.contains_key(member);
        if is_edit && !self.has_failed(member, edit) {
            self.failed.insert(member.into(), edit.clone());
        }
    }

    /// Whether an attempt of `member` to apply `edit` has failed.
    pub(super) fn has_failed(&self, member: &str, edit: &ManifestEdit) -> bool {
        self.failed.get(member).is_some_and(|failed| failed.digest == edit.digest)
    }

    /// Returns `edit` with the times that it had when it first failed on `member`, if it has.
    pub(super) fn first_seen<'e>(
        &'e self,
        member: &str,
        edit: &'e ManifestEdit,
    ) -> &'e ManifestEdit {
        self.failed.get(member).filter(|failed| failed.digest == edit.digest).unwrap_or(edit)
    }

    /// Whether any version of the file has been applied.
    pub(super) fn is_applied(&self) -> bool {
        self.applied_by.is_some()
    }

    fn digest_in_effect(&self) -> Option<&String> {
        self.digests.get(self.applied_by.as_ref()?)
    }

    /// Returns the member whose version is in effect, if that differs from the one of `member`.
    pub(super) fn superseded_by(&self, member: &str) -> Option<&str> {
        let other = self.applied_by.as_deref()?;
        (self.digests.get(other) != self.digests.get(member)).then_some(other)
    }
}

#[cfg(test)]
mod tests {
    use super::Occasion::{Added, Change, Start};
    use super::*;

    fn edit(digest: &str, time: u64) -> ManifestEdit {
        ManifestEdit { digest: digest.into(), time: Millis(time), earliest: Millis(time) }
    }

    #[test]
    fn only_the_last_edit_is_written_and_only_once() {
        let mut record = ManifestRecord::default();
        for (event, member, edit, occasion, is_written, superseded_by) in [
            ("the first start", "m1", edit("a", 1), Start, true, None),
            ("a restart", "m1", edit("a", 2), Start, false, None),
            ("a new member with the same file", "m2", edit("a", 3), Start, false, None),
            ("an edit", "m1", edit("b", 4), Change, true, None),
            ("the same text is written again", "m1", edit("b", 5), Change, false, None),
            ("a restart with the old file", "m2", edit("a", 6), Start, false, Some("m1")),
            ("the old file is written again", "m2", edit("a", 7), Change, false, Some("m1")),
            ("the old file is put back", "m2", edit("a", 7), Added, false, Some("m1")),
            ("a new member with the old file", "m3", edit("a", 8), Start, false, Some("m1")),
            ("an edit while the member is down", "m3", edit("c", 9), Start, true, None),
            ("that edit reaches another member", "m2", edit("c", 10), Start, false, None),
            ("an edit that goes back", "m1", edit("a", 11), Change, true, None),
            ("the file is copied to a member", "m4", edit("d", 13), Added, true, None),
            ("an earlier edit is seen late", "m1", edit("e", 12), Start, false, Some("m4")),
            ("the file in effect is put back", "m4", edit("d", 14), Added, true, None),
            ("the answer to that was lost", "m4", edit("d", 14), Added, false, None),
            ("an older file replaces it", "m4", edit("f", 3), Start, true, None),
        ] {
            assert_eq!(record.note(member, &edit, occasion, Millis(99)), is_written, "{event}");
            record = ManifestRecord::of_secret(&record.to_secret("f")).expect("it reads back");
            assert_eq!(record.superseded_by(member), superseded_by, "{event}");
        }
    }

    #[test]
    fn a_failed_edit_keeps_its_time() {
        let now = Millis(99);
        let mut record = ManifestRecord::default();
        record.note("m1", &edit("a", 1), Start, now);
        record.note_failure("m2", &edit("b", 2), Change);
        assert!(record.clone().note("m2", &edit("b", 9), Start, now), "it is still the last one");

        assert!(record.note("m1", &edit("c", 3), Change, now));
        record.note_failure("m2", &edit("b", 9), Start);
        assert!(!record.note("m2", &edit("b", 9), Start, now));
    }

    #[test]
    fn an_edit_during_an_absence_replaces_none_from_that_period() {
        let now = Millis(99);
        let mut record = ManifestRecord::default();
        record.note("m1", &edit("a", 1), Start, now);
        record.note("m2", &edit("a", 1), Start, now);
        let touched = ManifestEdit { earliest: Millis(2), ..edit("b", 9) };
        assert!(record.clone().note("m2", &touched, Start, now));

        assert!(record.note("m1", &edit("c", 5), Change, now));
        assert!(!record.note("m2", &touched, Start, now));
        assert_eq!(record.superseded_by("m2"), Some("m1"));
    }

    #[test]
    fn going_back_from_a_broken_version_is_an_edit() {
        let now = Millis(99);
        let mut record = ManifestRecord::default();
        record.note("m2", &edit("a", 1), Start, now);
        record.note_failure("m2", &edit("broken", 2), Change);
        assert!(record.note("m1", &edit("b", 3), Change, now));
        assert!(record.note("m2", &edit("a", 4), Change, now));
    }

    #[test]
    fn going_back_from_a_version_that_is_written_in_part_writes_the_objects_again() {
        let now = Millis(99);
        let mut record = ManifestRecord::default();
        record.note("m1", &edit("a", 1), Start, now);
        record.note_failure("m1", &edit("large", 2), Change);
        assert!(!record.clone().note("m1", &edit("a", 3), Change, now));

        let mut record = record.unfinished_by("m1");
        assert!(record.note("m1", &edit("a", 3), Change, now));
        assert!(!record.note("m1", &edit("a", 4), Start, now));
    }

    #[test]
    fn an_edit_from_a_clock_that_was_ahead_blocks_no_later_one() {
        let mut record = ManifestRecord::default();
        record.note("m1", &edit("a", 500), Start, Millis(500));
        assert!(record.note("m2", &edit("b", 7), Change, Millis(8)));
    }

    #[test]
    fn each_file_has_a_record_with_a_valid_name_of_its_own() {
        assert_ne!(key("a/b.yaml"), key("a-b.yaml"));
        for file in ["Über uns.yaml", "-.json", &"x/".repeat(300)] {
            assert!(api::validation::names::subdomain(&key(file).name).is_empty(), "{file}");
        }
    }
}
