//! Watches each member from inside its process, for the invariants `stall_reported` and
//! `membership_settles`.
use super::Harness;
use super::addresses::name;
use crate::world::clock::Timed;
use crate::world::trace::Node;
use consensus::Member;
use std::time::Duration;

/// A member reports stuck writes five seconds after it has first seen them. It looks every two
/// seconds, and a slow read can delay that first look by five more.
const STALL_SECONDS_MAX: u32 = 15;
/// A leader completes an interrupted change of the voters after three seconds.
const JOINT_SECONDS_MAX: u32 = 8;

impl Harness {
    /// Records it if the member calls itself healthy although its entries have long waited to be
    /// applied. This must run in the member's process, so that a pause does not count.
    pub(super) async fn watch_health(self, node: Node, member: Member) {
        let mut applied = 0;
        let mut stall_seconds = 0;
        loop {
            rt::sleep(Duration::from_secs(1)).await;
            let before = std::mem::replace(&mut applied, member.view().index());
            let is_stalled = applied == before && member.status().last > applied;
            stall_seconds = if is_stalled { stall_seconds + 1 } else { 0 };
            if stall_seconds == STALL_SECONDS_MAX
                && member.monitor().report().text().contains("\nrutter_healthy 1")
            {
                self.lock().hidden_stall.get_or_insert(Timed::now(name(node)));
            }
        }
    }

    /// Returns the first member that `watch_health` has recorded.
    pub(crate) fn hidden_stall(&self) -> Option<Timed<String>> {
        self.lock().hidden_stall.clone()
    }

    /// Records it if the member keeps leading with a joint membership, although it can commit. This
    /// must run in the member's process too.
    pub(super) async fn watch_membership(self, node: Node, member: Member) {
        let mut joint_seconds = 0;
        loop {
            let before = member.status();
            rt::sleep(Duration::from_secs(1)).await;
            let can_commit =
                member.leading() == Some(before.term) && member.view().index() >= before.last;
            // Only a replacement has more voters than the cluster has members: the old and the new.
            let voters = member.members().iter().filter(|entry| entry.voter).count();
            let is_joint = voters > self.scenario.size.members.into();
            joint_seconds = if can_commit && is_joint { joint_seconds + 1 } else { 0 };
            if joint_seconds == JOINT_SECONDS_MAX {
                self.lock().kept_joint_membership.get_or_insert(Timed::now(name(node)));
            }
        }
    }

    /// Returns the first leader that `watch_membership` has recorded.
    pub(crate) fn kept_joint_membership(&self) -> Option<Timed<String>> {
        self.lock().kept_joint_membership.clone()
    }
}
