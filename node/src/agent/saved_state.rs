//! The content of the state file: a line with the format and a CRC-32C of the rest, then one line
//! of JSON with the facts that no object holds, then one line for each object. Pure.
//!
//! The objects are the node's pods with their addresses, ConfigMaps, claims and volumes; all
//! Services and EndpointSlices; the NetworkPolicies and their peers; the Node; and the routes to
//! other nodes. A pod that has finished or is terminating does not come back from the file.
use super::tokens::SavedTokens;
use api::typed::core_v1::Secret;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

const FORMAT: &str = "rutter-node-state 1";

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SavedState {
    /// The cluster's DNS domain.
    pub(crate) domain: String,
    /// The pods that should run, by uid.
    pub(crate) pods: BTreeMap<String, SavedPod>,
    /// The uids of the pods that a shutdown has ended for good, until a member has stored that.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) interrupted: BTreeSet<String>,
    /// The Services, slices and routes are in the second file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_split: bool,
    /// The operator has asked for the pods' Secrets and tokens, and the file has them all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_secrets: bool,
    /// The resource and the JSON of each object, as the member sent them.
    #[serde(skip)]
    pub(crate) objects: Vec<(String, Arc<str>)>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SavedPod {
    pub(crate) address: Option<IpAddr>,
    pub(crate) tokens: SavedTokens,
}

impl SavedState {
    /// Removes the Secrets and tokens unless the operator has asked for them. Returns whether there
    /// were any.
    pub(crate) fn remove_unwanted_secrets(&mut self) -> bool {
        if self.has_secrets {
            return false;
        }
        let count = self.objects.len();
        self.objects.retain(|(resource, _)| resource != Secret::RESOURCE);

        let mut has_removed = self.objects.len() < count;
        for pod in self.pods.values_mut() {
            has_removed |= std::mem::take(&mut pod.tokens) != SavedTokens::default();
        }
        has_removed
    }

    /// Returns the content of the file. It copies the objects without parsing them.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        let facts = serde_json::to_string(self).map_err(|error| error.to_string())?;
        let mut content = first_line(&[]);
        let start = content.len();
        let lines =
            self.objects.iter().map(|(resource, json)| ["\n[\"", resource, "\",", json, "]"]);
        content.reserve_exact(facts.len() + lines.clone().flatten().map(str::len).sum::<usize>());
        content.push_str(&facts);
        content.extend(lines.flatten());
        content.replace_range(..start, &first_line(&content.as_bytes()[start..]));
        Ok(content.into_bytes())
    }

    /// Reads the content of a state file.
    ///
    /// # Errors
    /// If any byte differs from what [`Self::encode`] returned.
    pub(crate) fn decode(content: &[u8]) -> Result<Self, String> {
        let body = content.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        if !content.starts_with(first_line(body).as_bytes()) {
            return Err("the state file is damaged, or has the format of another version".into());
        }
        // The parser's message may quote a Secret.
        let invalid = |error: serde_json::Error| {
            format!("line {} of the state file is invalid", error.line() + 1)
        };
        let mut parser = serde_json::Deserializer::from_slice(body);
        let mut state = Self::deserialize(&mut parser).map_err(invalid)?;
        for object in parser.into_iter::<(String, &RawValue)>() {
            let (resource, json) = object.map_err(invalid)?;
            state.objects.push((resource, json.get().into()));
        }
        Ok(state)
    }
}

fn first_line(body: &[u8]) -> String {
    format!("{FORMAT} {:08x}\n", crc32c::crc32c(body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_earlier_and_later_versions_are_read() {
        for body in [r#"{"domain":"","pods":{}}"#, r#"{"domain":"","pods":{},"later":["u"]}"#] {
            let content = first_line(body.as_bytes()) + body;
            assert_eq!(SavedState::decode(content.as_bytes()), Ok(SavedState::default()));
        }
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_detected() {
        let pod = SavedPod { address: Some(IpAddr::from([10, 244, 0, 2])), ..SavedPod::default() };
        let objects =
            vec![("secrets".into(), "{\"data\":\n{}}".into()), ("routes".into(), "{}".into())];
        let state = SavedState {
            domain: "cluster.local".into(),
            pods: [("u".into(), pod)].into(),
            interrupted: ["job".into()].into(),
            is_split: true,
            has_secrets: true,
            objects,
        };
        let content = state.encode().expect("encodes");
        assert_eq!(SavedState::decode(&content), Ok(state));
        for bit in 0..content.len() * 8 {
            let mut damaged = content.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(
                SavedState::decode(&damaged).is_err()
                    && SavedState::decode(&content[..bit / 8]).is_err(),
                "{bit}"
            );
        }
    }
}
