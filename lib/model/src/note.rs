//! The note of a command: what its author knew that cannot be computed from the log.
//!
//! The fold never reads a note, so a later version may add fields and variants without a new
//! format. A reader ignores unknown fields, and takes an unknown variant as text.
use crate::answers::AdmissionNote;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// A decoded note. All variants but `Text` are stored as compact JSON, and are distinguished by
/// their required fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Note {
    /// A client's request.
    Request(RequestNote),
    /// A controller's decision that had answers of webhooks or policies.
    Admission(AdmissionNote),
    /// A decision of the built-in scheduler.
    Scheduling {
        /// The version of the scheduler's rules.
        rules: u64,
        /// What it decided, such as the node.
        #[serde(flatten)]
        facts: BTreeMap<String, Value>,
    },
    /// A few words, or nothing.
    #[serde(skip)]
    Text(String),
}

/// Where a request came from, and why it was allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestNote {
    /// The webhooks and policies that changed the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admission: Option<String>,
    /// The request's audit id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit: Option<String>,
    /// The authenticated user, if the request used impersonation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The digest of the preview that a transaction's client has confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The client's IP address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The milliseconds from the request's arrival until the command was submitted, unless 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ms: Option<u32>,
    /// The rule that allowed the request.
    pub rule: String,
    /// The header `Kubectl-Session`, which is the same for all requests of one run of kubectl.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// The request's header `traceparent`, if it was valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
    /// Set if the command is a transaction: `apply`, `restore`, `undo 47810` or `completion`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
}

impl Note {
    /// Decodes `Command::note`.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_else(|_| Self::Text(text.into()))
    }

    /// Returns the text for `Command::note`.
    #[must_use]
    pub fn encode(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            _ => serde_json::to_string(self).expect("a note has only strings, numbers and lists"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn notes_of_earlier_and_later_versions_are_read() {
        let request = r#"{"audit":"1","from":"10.0.0.1","rule":"r"}"#;
        let admission = r#"{"note":"n","began":1,"time":2}"#;
        assert_matches!(Note::parse(request), Note::Request(_));
        assert_matches!(Note::parse(admission), Note::Admission(_));
        assert_matches!(
            Note::parse(r#"{"node":"n","rules":3}"#),
            Note::Scheduling { rules: 3, .. }
        );
        for text in [request, admission, r#"{"mark":"m"}"#, "scaled to 3", ""] {
            assert_eq!(Note::parse(text).encode(), text);
        }
    }
}
