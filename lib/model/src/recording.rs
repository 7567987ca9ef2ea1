//! The cluster object that marks a log of `rutter record`: its source, and what it lacks.
use crate::object::{Object, raw};
use crate::revision::Millis;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The name of the cluster object. A fork of a recording keeps it.
pub const NAME: &str = "recording";
/// The author of the objects that existed before the recording.
pub const RECORDER: &str = "system:rutter:record";
/// The author of the changes of Kubernetes' own controllers.
pub const CONTROLLERS: &str = "system:controller:kubernetes";
/// The author of all changes by people and their programs, which a watch does not tell apart.
pub const SOMEBODY: &str = "somebody";
/// The program of a change whose field manager is not known.
pub const UNKNOWN: &str = "unknown";
/// The beginning of the hash that replaces a concealed value. The whole text is valid base64, so
/// that clients can decode it in a field of bytes too.
pub const CONCEALED: &str = "notrecorded/";
/// The gaps that are kept apart, and the gaps and resources that a warning names.
const GAPS_MAX: usize = 32;
const NAMED_MAX: usize = 3;
/// Separates the reasons of gaps that were joined.
const AND: &str = ", and ";

/// Resources are named as in a `Key`. Times are milliseconds since the epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recording {
    /// Tells the source from other clusters.
    pub source: SourceIdentity,
    /// The context of the kubeconfig with which it was last recorded.
    pub context: Option<String>,
    /// The file that has this context, unless that is the one which kubectl reads by default.
    pub kubeconfig: Option<String>,
    /// The only namespace that is recorded.
    pub namespace: Option<String>,
    /// The kinds that are left out, as the user has named them.
    pub omitted: BTreeSet<String>,
    /// Each rule that conceals a field, with the resources in which it has found that field.
    pub concealed: BTreeMap<String, BTreeSet<String>>,
    /// Whether the last start has asked for the output of failed containers.
    pub has_container_logs: bool,
    /// The time of the first start.
    pub began: u64,
    /// The resources that were listed at least once.
    pub resources: BTreeSet<String>,
    /// The resources that cannot be read at present.
    pub interrupted: BTreeMap<String, Interruption>,
    /// By resource: the key of the last object that was too large or too deep to store.
    pub too_large: BTreeMap<String, String>,
    /// The periods in which changes were missed or came late, oldest first.
    pub gaps: Vec<Gap>,
}

/// What the recorder may know about its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceIdentity {
    /// The uid of the namespace `kube-system`.
    pub cluster: Option<String>,
    /// The uid of the recorded namespace.
    pub namespace: Option<String>,
    /// A hash of the server's URL and certificate authority.
    pub server: String,
}

/// A gap that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interruption {
    /// When the source was last heard.
    pub since: u64,
    /// A clause that can follow "because".
    pub reason: String,
}

/// A period whose changes the log has only at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// When the source was last heard.
    pub from: u64,
    /// When it was read again.
    pub to: u64,
    /// As in `Interruption`.
    pub reason: String,
    /// `None` if the gap is in several resources.
    pub resource: Option<String>,
}

impl SourceIdentity {
    /// Whether both can be the same cluster. A namespace may be made anew, and a server may move.
    #[must_use]
    pub fn matches(&self, other: &Self) -> bool {
        if self.cluster.is_some() && other.cluster.is_some() {
            return self.cluster == other.cluster;
        }
        self.server == other.server || self.namespace.is_some() && self.namespace == other.namespace
    }
}

impl Recording {
    /// Decodes the cluster object.
    #[must_use]
    pub fn of(object: Option<&Object>) -> Option<Self> {
        serde_json::from_slice(&object?.bytes).ok()
    }

    /// Whether `object` is that of a recording which has never listed `resource`.
    #[must_use]
    pub fn lacks(object: Option<&Object>, resource: &str) -> bool {
        let listed = object.and_then(|object| raw::get(&object.bytes, &["resources"]));
        listed.is_some_and(|all| {
            !raw::items(all).any(|one| one.get(1..one.len() - 1) == Some(resource.as_bytes()))
        })
    }

    /// Joins gaps that overlap, and the oldest ones if there are too many.
    pub fn add_gap(&mut self, mut gap: Gap) {
        while let Some(mut last) = self.gaps.pop_if(|last| gap.from <= last.to) {
            last.extend(gap);
            gap = last;
        }
        self.gaps.push(gap);
        if self.gaps.len() > GAPS_MAX {
            let second = self.gaps.remove(1);
            self.gaps[0].extend(second);
            self.gaps[0].reason = "the recording was interrupted several times".into();
        }
    }

    /// Returns the gaps that begin before `time`, ended or not. A gap is often noted long after its
    /// beginning, so the description of an earlier moment may lack it.
    pub fn gaps_before(&self, time: Millis) -> impl Iterator<Item = Gap> {
        let open = self.interrupted.iter().filter(|(name, _)| self.resources.contains(*name));
        let open = open.map(move |(name, Interruption { since, reason })| Gap {
            from: *since,
            to: time.0,
            reason: reason.clone(),
            resource: Some(name.clone()),
        });
        self.gaps.iter().cloned().chain(open).filter(move |gap| gap.from < time.0)
    }

    /// Sentences about what the recording lacks of one resource, or of all.
    #[must_use]
    pub fn warnings(&self, resource: Option<&str>) -> Vec<String> {
        let applies = |name: &str| resource.is_none_or(|wanted| wanted == name);
        let only = |name| format!("Only the namespace {name} is recorded.");
        let mut sentences = Vec::from_iter(self.namespace.as_ref().map(only));

        let is_concealing =
            |(_, found): &(&String, &BTreeSet<String>)| found.iter().any(|name| applies(name));
        let rules = self.concealed.iter().filter(is_concealing).map(|(rule, _)| rule.as_str());
        let rules = Vec::from_iter(rules).join(", ");
        if !rules.is_empty() {
            sentences.push(format!("These fields have hashes in place of their values: {rules}."));
        }

        let large = self.too_large.iter().filter(|(name, _)| applies(name)).take(NAMED_MAX);
        sentences.extend(large.map(|(_, key)| {
            format!("Versions that are too large or deep are missing, such as one of {key}.")
        }));

        let mut groups: BTreeMap<_, (u64, Vec<&str>)> = BTreeMap::new();
        for (name, open) in self.interrupted.iter().filter(|(name, _)| applies(name)) {
            let key = (self.resources.contains(name), &open.reason);
            let (since, names) = groups.entry(key).or_insert((open.since, Vec::new()));
            *since = open.since.min(*since);
            names.push(name);
        }
        for ((was_listed, reason), (since, mut names)) in groups {
            let since = was_listed.then(|| format!(" since {}", Millis(since).rfc3339()));
            // The kinds of the core group matter most, and have the shortest names.
            names.sort_by_key(|name| name.len());
            let more = names.len().saturating_sub(NAMED_MAX);
            names.truncate(NAMED_MAX);
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            let since = since.unwrap_or_default();
            sentences.push(format!(
                "Not recorded{since}, because {reason}: {}{more}.",
                names.join(", ")
            ));
        }

        let mut gaps =
            self.gaps.iter().rev().filter(|gap| gap.resource.as_deref().is_none_or(applies));
        sentences.extend(gaps.by_ref().take(NAMED_MAX).map(Gap::sentence));
        let earlier =
            |gap: &Gap| format!("There are more gaps before {}.", Millis(gap.to).rfc3339());
        sentences.extend(gaps.next().map(earlier));
        sentences
    }
}

impl Gap {
    fn extend(&mut self, other: Self) {
        self.from = self.from.min(other.from);
        self.to = self.to.max(other.to);
        for reason in other.reason.split(AND) {
            if !self.reason.contains(reason) {
                self.reason += &format!("{AND}{reason}");
            }
        }
        if self.resource != other.resource {
            self.resource = None;
        }
    }

    /// Says when the gap was, and why.
    #[must_use]
    pub fn sentence(&self) -> String {
        let [from, to] = [self.from, self.to].map(|time| Millis(time).rfc3339());
        let place = self.resource.as_ref().map(|name| format!(" in {name}")).unwrap_or_default();
        format!("The recording has a gap{place} from {from} to {to}, because {}.", self.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_bounded_and_cover_every_interruption() {
        let mut recording = Recording::default();
        for from in (0..1_000).step_by(10) {
            for name in ["pods", "nodes"] {
                let resource = Some(name.into());
                recording.add_gap(Gap { from, to: from + 5, reason: String::new(), resource });
            }
        }
        assert_eq!(recording.gaps.len(), GAPS_MAX);
        for from in (0..1_000).step_by(10) {
            let covers =
                |gap: &Gap| gap.from <= from && from + 5 <= gap.to && gap.resource.is_none();
            assert!(recording.gaps.iter().any(covers), "{from}");
        }
    }

    #[test]
    fn a_long_gap_joins_all_that_it_overlaps() {
        let gap = |from, to, reason: &str| Gap { from, to, reason: reason.into(), resource: None };
        let mut recording = Recording::default();
        for one in [gap(0, 1, "x"), gap(3, 4, "x"), gap(6, 7, "y"), gap(2, 9, "x")] {
            recording.add_gap(one);
        }
        assert_eq!(recording.gaps, [gap(0, 1, "x"), gap(2, 9, "x, and y")]);
    }
}
