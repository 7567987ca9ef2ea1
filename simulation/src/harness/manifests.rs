//! The members' directories of manifests, which outlive their processes.
use super::Harness;
use super::addresses::name;
use crate::adapters::manifests::SimulatedManifests;
use crate::world::trace::Node;
use control::member::manifests::ManifestDirectory;
use control::wiring::WiredMember;
use std::sync::Arc;
use std::time::Duration;

/// The members order edits by the cluster's time, which they know only approximately.
const EDIT_INTERVAL_MIN: Duration = Duration::from_secs(2);

impl Harness {
    /// Lets a starting member apply its directory, if a workload writes to it.
    pub(super) fn follow_manifests(&self, node: Node, wired: &WiredMember) {
        if self.scenario.has_workload("manifests") {
            let directory = ManifestDirectory {
                source: self.manifests_of(node),
                member: wired.member.clone(),
                member_name: name(node),
                api: wired.api.clone(),
                down_since: wired.last_write_before_start(),
            };
            rt::spawn("manifests", directory.run());
        }
    }

    /// Returns the number of edits so far.
    pub(crate) fn manifest_edits(&self) -> u64 {
        self.lock().manifests.edits
    }

    /// Gives the member's file the text for the next edit's number, unless it is too early for one.
    pub(crate) fn edit_manifest(&self, member: Node, text: impl FnOnce(u64) -> String) {
        let now = Duration::from_nanos(self.world.time());
        let mut inner = self.lock();
        if now < inner.manifests.last_edit + EDIT_INTERVAL_MIN {
            return;
        }
        inner.manifests.last_edit = now;
        inner.manifests.edits += 1;
        let text = text(inner.manifests.edits);
        drop(inner);
        self.manifests_of(member).write(text, self.world.wall_of(member));
    }

    fn manifests_of(&self, member: Node) -> Arc<SimulatedManifests> {
        self.lock().manifests.directories.entry(member).or_default().clone()
    }
}
