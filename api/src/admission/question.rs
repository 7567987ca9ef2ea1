//! A write that does not come from a request, as a question to the admission chain.
use crate::user::UserInfo;
use model::answers::Action;
use model::object::key::Key;
use model::object::{Body, Object};
use serde_json::Value;
use std::sync::Arc;

/// The write of a controller or a node to which a webhook or a policy may apply.
#[derive(Clone, Debug)]
pub struct Question {
    pub action: Action,
    pub key: Key,
    /// The author, as webhooks and policies see it.
    pub user: UserInfo,
    /// `None` for `Create`.
    pub old: Option<Arc<Object>>,
    /// `None` for `Delete`.
    pub new: Option<Body>,
    /// The new object has not passed its strategy's `prepare` and the validating plug-ins yet,
    /// because their result depends on what webhooks add.
    pub is_unfinished: bool,
}

/// The result of a question that no plug-in, policy or webhook has refused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// The object to write; `None` if it is that of the question. A new object has its identity.
    pub object: Option<Value>,
    /// The webhooks and policies that changed it.
    pub changed_by: Vec<String>,
}

impl Question {
    /// Decodes the new object. An update has the uid, creation time and revision of the old one.
    /// Null for `Delete`.
    #[must_use]
    pub fn new_value(&self) -> Value {
        match (&self.new, &self.old) {
            (Some(new), Some(old)) => {
                new.join(self.key.clone(), old.uid, old.created, old.revision).value()
            }
            (Some(new), None) => model::json::value(&new.text).expect("a body is valid JSON"),
            (None, _) => Value::Null,
        }
    }
}
