//! What one run of the recorder has left out, although it was asked for it.
use api::container_logs;
use model::object::key::Key;
use model::object::{Body, raw};
use model::recording::Recording;
use std::collections::BTreeSet;

/// The reasons for which a resource is not recorded, as the clauses of an `Interruption`.
pub(crate) const FORBIDDEN: &str = "access was forbidden";
pub(crate) const OMITTED: &str = "a rule leaves it out";
pub(crate) const AGGREGATED: &str = "aggregated APIs are left out";
pub(crate) const UNKNOWN_VERSION: &str = "Rutter lacks the source's version";

/// Resources are named as in a `Key`. Those that no recording has, or that a rule leaves out, are
/// not among them.
#[derive(Debug, Default)]
pub struct RecordingOmissions {
    /// The resources that the user may not list or watch.
    pub forbidden: BTreeSet<String>,
    /// The resources that this run could not list for another reason.
    pub unlisted: BTreeSet<String>,
    /// The resources that were listed, and had a gap at the end.
    pub interrupted: BTreeSet<String>,
    /// The resources of which a version was too large or too deep.
    pub too_large: BTreeSet<String>,
    /// The runs of containers whose output could not be read.
    pub unread_logs: usize,
}

impl RecordingOmissions {
    /// Adds the resources that cannot be read at the end. `listed` are those that the run has had.
    pub(crate) fn add_kinds(&mut self, recording: &Recording, listed: &BTreeSet<String>) {
        for (resource, interruption) in &recording.interrupted {
            let group = match interruption.reason.as_str() {
                OMITTED | AGGREGATED | UNKNOWN_VERSION => continue,
                FORBIDDEN => &mut self.forbidden,
                _ if listed.contains(resource) => &mut self.interrupted,
                _ => &mut self.unlisted,
            };
            group.insert(resource.clone());
        }
    }

    /// Counts the object if it is a container's log that has an error instead of its lines.
    pub(crate) fn add_log(&mut self, key: &Key, body: &Body) {
        if &*key.resource == container_logs::RESOURCE
            && raw::get(&body.text, &["error"]).is_some_and(|error| error != b"null")
        {
            self.unread_logs += 1;
        }
    }
}
