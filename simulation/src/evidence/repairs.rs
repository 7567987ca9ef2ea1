//! The repairs of the workload `repairs`, which stores each of them in a ConfigMap.
use super::commands::AppliedCommand;
use model::revision::Revision;
use model::watch_event::EventType;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The name of that ConfigMap, and its key.
pub(crate) const RECORD: &str = "recorded-repair";
/// The names of the users who make the changes begin with this. They may edit all namespaces.
pub(crate) const AUTHOR_PREFIX: &str = "author-";
/// The ConfigMap that only a colleague writes, between the changes that are taken back.
pub(crate) const COLLEAGUES_MAP: &str = "notes";

/// At each of its three revisions, the controllers had nothing left to do in its namespaces.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Repair {
    pub(crate) kind: RepairKind,
    pub(crate) namespaces: Vec<String>,
    /// The state that the repair must bring back.
    pub(crate) earlier: Revision,
    pub(crate) before: Revision,
    pub(crate) after: Revision,
    /// The namespace, the plural and the name of each object in the preview.
    pub(crate) previewed: BTreeSet<[String; 3]>,
    /// The remarks of the preview about what cannot come back.
    pub(crate) lost: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RepairKind {
    /// The undo of one author's work, or of a list of their revisions. It keeps the colleague's.
    Author,
    Revisions,
    Range,
    /// A restore of the namespace to the earlier moment, which deletes nothing.
    Moment,
}

/// Returns the repairs of a run.
pub(crate) fn read(commands: &[AppliedCommand]) -> Vec<Repair> {
    let events = commands.iter().flat_map(|command| &command.changes);
    let records = events.filter(|event| {
        event.event_type == EventType::Added && event.object.key.name.starts_with(RECORD)
    });
    let repairs = records.map(|event| {
        let text = event.object.value_at(&["data", RECORD]);
        let repair = serde_json::from_str(text.as_str().unwrap_or_default());
        repair.expect("only the workload writes a record")
    });
    repairs.collect()
}
