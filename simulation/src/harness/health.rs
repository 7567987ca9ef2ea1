//! Compares a member's metrics with its progress, for the invariant `stall_reported`.
use super::Harness;
use super::addresses::name;
use crate::world::clock::Timed;
use crate::world::trace::Node;
use consensus::Member;
use std::time::Duration;

/// A member reports stuck writes five seconds after it has first seen them. It looks every two
/// seconds, and a slow read can delay that first look by five more.
const STALL_SECONDS_MAX: u32 = 15;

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
}
