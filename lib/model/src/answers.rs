//! What admission webhooks and policies have said about the writes of one decision, and how the log
//! records it.
//!
//! An answer is an input of the decision, like the view and the time. A command's note holds enough
//! to build that input again, so a replay calls no webhook.
use crate::command::Command;
use crate::object::Body;
use crate::object::key::Key;
use crate::revision::{Millis, Revision};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A controller's write, as admission sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// The object is new.
    Create,
    /// More than its status changes.
    Update,
    /// An update of the subresource `scale`.
    Scale,
    /// Its deletion begins.
    Delete,
    /// The scheduler wants to give a pod a node. Admission sees a Binding.
    Bind,
}

/// The answers for one key of one controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// The revision of the first decision that asked; `None` until then. Generated names derive
    /// from it, so that each later decision asks about the same objects.
    pub began: Option<Revision>,
    /// The writes that may happen.
    pub admitted: BTreeMap<Key, Admitted>,
    /// The writes that may not happen, with the reason.
    pub refused: BTreeMap<(Key, Action), String>,
}

/// No question was asked.
pub static NO_ANSWERS: Answers =
    Answers { began: None, admitted: BTreeMap::new(), refused: BTreeMap::new() };

/// The answer that allows a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admitted {
    /// Identifies the question. The answer holds for no other.
    pub digest: String,
    /// The object to write; `None` if it is that of the question.
    pub object: Option<Body>,
    /// The webhooks and policies that changed it.
    pub changed_by: Vec<String>,
}

/// The note of a command whose decision had answers, stored as compact JSON. The admitted objects
/// are the command's writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionNote {
    /// The controller's own note.
    pub note: String,
    /// `Answers::began`.
    pub began: u64,
    /// The time of the decision, in milliseconds since the epoch.
    pub time: u64,
    /// The writes of this command that were questions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub admitted: Vec<AdmittedWrite>,
    /// The refusals that this command depends on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<RefusedWrite>,
}

/// A write of the command that admission has allowed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AdmittedWrite {
    /// Such as `pods/default/web-x7k2p`.
    pub key: String,
    /// `Admitted::digest`.
    pub digest: String,
    /// `Admitted::changed_by`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed_by: Vec<String>,
}

/// A write that is not in the command, because admission has refused it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedWrite {
    /// What the controller wanted to do.
    pub action: Action,
    /// The storage resource, such as `replicasets.apps`.
    pub resource: String,
    /// Empty for a cluster-scoped object.
    pub namespace: String,
    /// The object's name.
    pub name: String,
    /// It names the webhook or policy.
    pub message: String,
}

impl Action {
    /// The verb in lower case, such as `create`.
    #[must_use]
    pub fn verb(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Scale => "scale",
            Self::Delete => "delete",
            Self::Bind => "bind",
        }
    }
}

impl Answers {
    /// The reason for which this write was refused, if it was.
    #[must_use]
    pub fn refusal(&self, key: &Key, action: Action) -> Option<&str> {
        self.refused.get(&(key.clone(), action)).map(String::as_str)
    }

    /// The answers and the time with which `command` was decided; `None` if it had no answers.
    /// The command's splices must be expanded.
    #[must_use]
    pub fn of_command(command: &Command) -> Option<(Self, Millis)> {
        let note = AdmissionNote::parse(&command.note)?;
        let writes: BTreeMap<_, _> =
            command.writes.iter().map(|write| (write.key.to_string(), write)).collect();
        let admitted = note.admitted.into_iter().filter_map(|admitted| {
            let AdmittedWrite { key, digest, changed_by } = admitted;
            let write = writes.get(&key)?;
            let object = write.change.body().cloned();
            Some((write.key.clone(), Admitted { digest, object, changed_by }))
        });
        let refused = note.refused.into_iter().map(|one| ((one.key(), one.action), one.message));

        let began = Some(Revision(note.began));
        let answers = Self { began, admitted: admitted.collect(), refused: refused.collect() };
        Some((answers, Millis(note.time)))
    }
}

impl AdmissionNote {
    /// `None` for any other note.
    #[must_use]
    pub fn parse(note: &str) -> Option<Self> {
        serde_json::from_str(note).ok()
    }
}

impl RefusedWrite {
    /// The record of one entry of `Answers::refused`.
    #[must_use]
    pub fn new(key: &Key, action: Action, message: &str) -> Self {
        let resource = key.resource.to_string();
        let namespace = key.namespace.to_string();
        Self { action, resource, namespace, name: key.name.to_string(), message: message.into() }
    }

    /// The key of the object.
    #[must_use]
    pub fn key(&self) -> Key {
        Key::new(&self.resource, &self.namespace, &self.name)
    }
}
