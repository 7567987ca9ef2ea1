//! What the log says about encryption: the ids of the keys, never the keys.
use model::cluster;
use model::command::{Change, Condition, Write};
use serde::{Deserialize, Serialize};
use store::view::View;

/// The name of the object in `model::cluster::RESOURCE`.
pub const NAME: &str = "encryption";

/// The default stands for a cluster that has no key yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EncryptionState {
    /// The keys that have sealed Secrets and are not forgotten, oldest first. The last one is
    /// active: it seals all writes.
    pub keys: Vec<KeyRecord>,
    /// The ids of the keys that each member must delete.
    pub forgotten: Vec<String>,
    /// `None` if the cluster has never stored a Secret in plain text.
    pub plain_text: Option<PlainText>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    pub id: String,
    /// When it became active, in milliseconds since the epoch.
    pub since: u64,
    /// It comes from `--encryption-provider-config`, so members do not send it to each other.
    pub provided: bool,
}

/// The Secrets from before the format was raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PlainText {
    /// The leader has yet to seal some.
    Current,
    /// Only the history before this revision has some. `time` is that of the revision.
    Before { revision: u64, time: u64 },
}

impl EncryptionState {
    #[must_use]
    pub fn of(view: &View) -> Self {
        let Some(object) = view.cluster_object(NAME) else { return Self::default() };
        serde_json::from_slice(&object.bytes).expect("only `write` stores this object")
    }

    #[must_use]
    pub fn active(&self) -> Option<&KeyRecord> {
        self.keys.last()
    }

    /// Returns the write that replaces the state of `view` with this one.
    #[must_use]
    pub fn write(&self, view: &View) -> Write {
        let fields = serde_json::json!(self);
        cluster::write(NAME, fields, view.cluster_object(NAME)).expect("the lists are bounded")
    }

    /// Returns the write that refuses its command if the state is no longer that of `view`.
    pub(crate) fn unchanged(view: &View) -> Write {
        let current = view.cluster_object(NAME);
        let condition = current.map_or(Condition::Absent, |one| Condition::Revision(one.revision));
        Write { key: cluster::key(NAME), condition, change: Change::Check }
    }
}
