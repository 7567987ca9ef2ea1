//! The `spec` and the `status` of Transactions and Restores.
use crate::describe::{Author, VisibleField};
use crate::forecast::effects::VolumeData;
use crate::limits::CONFLICTS_MAX;
use api::server_side_apply::difference::FieldPath;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Has either `apply` or `undo`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct TransactionSpec {
    /// Configurations for server-side apply.
    pub apply: Vec<Value>,
    /// The manager of the applied fields. Default: `kubectl`.
    pub field_manager: Option<String>,
    /// Drop the unknown fields of applied objects with a warning, instead of refusing them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lenient: bool,
    pub undo: Option<UndoSpec>,
    /// Overwrite or delete what is in conflict.
    pub force: bool,
    /// The digest of a dry run. Nothing is written if the result would differ. If an undo with it
    /// was written before, the answer has the revisions of that one.
    pub expect: Option<String>,
}

/// Selects the changes to take back. The default is the caller's last operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct UndoSpec {
    /// The command that made this revision.
    pub revision: Option<u64>,
    /// Clients' changes from `revision` up to this one.
    pub through: Option<u64>,
    /// The whole operation around `revision`.
    pub operation: bool,
    /// Only this object, as `KIND/NAME`. Without `revision`, its last change by a client.
    pub object: Option<String>,
    /// Only this field.
    pub field: Option<FieldPath>,
    /// The commands that made these revisions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<u64>,
    /// A moment. Clients' changes after it, up to `through` or up to now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Only this author's changes of the period, by a name that `rutter log` prints.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The changes of the period in all namespaces, and of the objects without one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all_namespaces: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RestoreSpec {
    /// `KIND/NAME`.
    pub object: String,
    /// A moment. Default: just before the object's last deletion.
    pub at: Option<String>,
    /// Write only as many objects as one command holds.
    pub in_parts: bool,
    /// Allow objects of an earlier namespace of the same name.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub into_new_namespace: bool,
    /// Let controllers delete the claims and the dependents that are in conflict.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// In place of `object`: all objects of the cluster, of which the newer ones are deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reset: Option<ResetSpec>,
    /// As in `TransactionSpec`.
    pub expect: Option<String>,
}

/// One round of a reset.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ResetSpec {
    /// What was created or edited after this revision stays. Default: the newest.
    pub began: Option<u64>,
    /// The claims whose files the client puts back itself, as `NAMESPACE/NAME`.
    pub saved_claims: Vec<String>,
    /// Remove the finalizers of operators from the objects that are being deleted.
    pub remove_finalizers: bool,
}

/// What a transaction or a restore has written, or in a dry run would write.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TransactionStatus {
    /// One sentence about the source of the objects.
    pub summary: String,
    /// Without the objects that stay as they are.
    pub objects: Vec<ObjectChange>,
    /// After an undo or a restore: what controllers and nodes then write, apart from statuses. A
    /// name that they will choose ends with `*`.
    pub effects: Vec<ObjectChange>,
    /// The number of further effects.
    pub more_effects: usize,
    /// The claims and the volumes that go.
    pub data: Vec<VolumeData>,
    /// Something that was asked for cannot be taken back.
    pub partial: bool,
    /// One sentence about what was written, or about a plan without objects.
    pub result: String,
    /// Only a dry run has any, and then no objects. A write fails with 409 instead.
    pub conflicts: Vec<Conflict>,
    pub remarks: Vec<Remark>,
    /// In a recording: the shell commands that make these changes in its source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commands: Option<Vec<String>>,
    pub digest: String,
    /// Selects the same changes again, whatever is written later.
    pub undo: Option<UndoSpec>,
    /// Whose changes the undo of a period or of a list takes back, and what else its author did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selection: Option<crate::changes::selected::Selected>,
    /// The revision whose objects a restore brings back.
    pub at: Option<u64>,
    /// The objects that a restore in parts, or a reset, has left for the next request.
    pub remaining: usize,
    /// The first of the objects whose deletion a reset awaits.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaited: Vec<String>,
    /// The first and the last revision of the command, if it has changed anything.
    pub revisions: Option<[u64; 2]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObjectChange {
    /// Such as `configmap/web`.
    pub object: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Such as `configmaps`.
    pub plural: String,
    pub action: ObjectAction,
    /// The first changed fields of an update.
    pub fields: Vec<VisibleField>,
    /// The number of its other changed fields.
    pub more_fields: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ObjectAction {
    Create,
    Update,
    Delete,
}

/// A later change that the transaction would overwrite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Conflict {
    pub object: String,
    /// Missing if the whole object was created or deleted.
    pub field: Option<String>,
    /// This, `time` and `revision` are missing if the history does not have the change.
    pub author: Option<Author>,
    pub time: Option<String>,
    pub revision: Option<u64>,
    /// All of it in one sentence.
    pub message: String,
}

/// Adds a conflict to those of an answer. The last one that fits says that there are more.
pub(super) fn add_conflict(conflicts: &mut Vec<Conflict>, conflict: Conflict) {
    if conflicts.len() > CONFLICTS_MAX || conflicts.contains(&conflict) {
        return;
    }
    conflicts.push(if conflicts.len() < CONFLICTS_MAX {
        conflict
    } else {
        let message = "further conflicts, which this answer leaves out".into();
        Conflict { message, ..Conflict::default() }
    });
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remark {
    pub topic: Topic,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Topic {
    /// Controllers make these objects again.
    MadeAnew,
    /// This cannot come back.
    Lost,
    /// This comes back, but not as it was.
    Different,
    /// This may give access that was revoked.
    Access,
    /// A conflict in which the other side stays.
    Kept,
    /// The data of a volume comes back, or is set aside.
    Data,
    /// Running pods do not notice the change.
    Restart,
    /// A search has reached its limit.
    Unknown,
    /// The caller may not make the write, so a dry run has skipped some checks.
    Untried,
    /// A conflict that `force` overrides.
    Overwritten,
    /// A warning, such as one of admission.
    #[serde(other)]
    Note,
}
