//! The optional parts of the protocol between a node and a member. A peer ends the session when it
//! receives an unknown message, so each side announces its features in its first message.
//!
//! To extend the protocol, add a name to `SUPPORTED`, and send the new message or resource only if
//! the session's features contain that name. Only neighbouring versions run together, so the next
//! version can drop that check, and the one after it the name.
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const SUPPORTED: [&str; 2] = [Features::MANY_STREAMS, Features::IPV6];

/// A set of names, each for messages or resources that an older peer does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Features(BTreeSet<String>);

impl Features {
    /// The agent serves about a thousand streams on each connection. Every agent does, but a member
    /// of the previous version opens only 240 without this name.
    pub const MANY_STREAMS: &str = "many-streams";
    /// The agent routes and filters IPv6. Every agent does, but in a cluster with that family, a
    /// member of the previous version refuses an agent without this name.
    pub const IPV6: &str = "ipv6";
    /// The agent receives the Namespaces of its pods. Only an agent that runs plain processes asks
    /// for them, because it must refuse the pods of a namespace with a Pod Security level.
    pub const NAMESPACES: &str = "namespaces";

    /// The features of this version.
    #[must_use]
    pub fn supported() -> Self {
        Self::of(&SUPPORTED)
    }

    #[must_use]
    pub fn of(names: &[&str]) -> Self {
        Self(names.iter().map(|name| (*name).to_owned()).collect())
    }

    #[must_use]
    pub fn with(mut self, name: &str) -> Self {
        self.0.insert(name.to_owned());
        self
    }

    /// The features that both sets have.
    #[must_use]
    pub fn shared_with(&self, other: &Self) -> Self {
        Self(&self.0 & &other.0)
    }

    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains(name)
    }

    #[must_use]
    pub fn contains_all(&self, other: &Self) -> bool {
        self.0.is_superset(&other.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_features_of_a_newer_peer_are_ignored() {
        let newer: Features = serde_json::from_str(r#"["later", "known"]"#).expect("decodes");
        let shared = Features::of(&["known"]).shared_with(&newer);
        assert_eq!(serde_json::to_string(&shared).expect("encodes"), r#"["known"]"#);
    }
}
