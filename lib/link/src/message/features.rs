//! The optional parts of the protocol between a node and a member. A peer ends the session when it
//! receives an unknown message, so each side announces its features in its first message.
//!
//! To extend the protocol, add a [`Feature`] and list it in [`Features::supported`]. Then name it
//! in [`Features::allow_resource`] or `FromNode::feature`, and the sessions drop what the
//! peer does not know. A member that sends a new kind of message asks [`Features::contains`] first.
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Messages or resources that an older peer does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Feature {
    /// NetworkPolicies, and the pods and namespaces that their rules select.
    NetworkPolicies,
    /// CSIDrivers, VolumeAttachments, and the reports of CSI drivers and of expansions.
    VolumePlugins,
    /// `NodeStream::Metrics` and `PortRequest`.
    NodeMetrics,
    /// `ToNode::Members`.
    Members,
    /// `ToNode::Edit`, `ToNode::Batch`, `FromNode::Resync`, and the resumption of a session.
    SharedFeed,
    /// `ToNode::Unchanged`.
    UnchangedPods,
    /// Any feature of a newer version.
    #[serde(other)]
    Unknown,
}

/// A set of features. A peer that announces nothing has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Features(BTreeSet<Feature>);

impl Features {
    /// The features of this version.
    #[must_use]
    pub fn supported() -> Self {
        Self(BTreeSet::from([
            Feature::NetworkPolicies,
            Feature::VolumePlugins,
            Feature::NodeMetrics,
            Feature::Members,
            Feature::SharedFeed,
            Feature::UnchangedPods,
        ]))
    }

    /// This set without `feature`, as an older peer announces it.
    #[must_use]
    pub fn without(mut self, feature: Feature) -> Self {
        self.0.remove(&feature);
        self
    }

    /// The features that both sets have.
    #[must_use]
    pub fn shared_with(&self, other: &Self) -> Self {
        Self(&self.0 & &other.0)
    }

    #[must_use]
    pub fn contains(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }

    #[must_use]
    pub fn contains_all(&self, other: &Self) -> bool {
        self.0.is_superset(&other.0)
    }

    /// Whether a node with these features may be sent objects of `resource`.
    #[must_use]
    pub fn allow_resource(&self, resource: &str) -> bool {
        match resource {
            "networkpolicies.networking.k8s.io" | "peerpods" | "peernamespaces" => {
                self.contains(Feature::NetworkPolicies)
            }
            "csidrivers.storage.k8s.io" | "volumeattachments.storage.k8s.io" => {
                self.contains(Feature::VolumePlugins)
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{FromNode, ToNode};

    #[test]
    fn an_older_peer_has_no_features() {
        let hello = serde_json::from_str(r#"{"hello":{"node":"n","seen":7,"version":"0.1.0"}}"#);
        let Ok(FromNode::Hello { features, seen_features, .. }) = hello else {
            panic!("{hello:?}")
        };
        let welcome = r#"{"welcome":{"member":"m","full":true,"cluster_domain":"d"}}"#;
        let welcome = serde_json::from_str(welcome);
        let Ok(ToNode::Welcome { features: of_member, .. }) = welcome else {
            panic!("{welcome:?}")
        };

        for features in [features, seen_features, of_member] {
            assert_eq!(features, Features::default());
        }
    }

    #[test]
    fn the_features_of_a_newer_peer_are_ignored() {
        let newer: Features =
            serde_json::from_str(r#"["later", "networkPolicies"]"#).expect("decodes");
        let shared = Features::supported().shared_with(&newer);
        assert_eq!(serde_json::to_string(&shared).expect("encodes"), r#"["networkPolicies"]"#);
    }
}
