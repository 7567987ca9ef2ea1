//! Damages the members' history, and records how they cope with that and with full disks.
use super::Harness;
use crate::evidence::storage::{MemberHistory, StorageEvidence};
use crate::faults::{DAMAGED_HISTORY, FaultTarget as _};
use crate::invariants::history_kept;
use crate::world::clock::Timed;
use crate::world::polling::until_timed;
use crate::world::trace::Node;
use consensus::{Health, Member, Tuning};
use model::revision::Revision;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::disk::memory::MemoryDisk;

/// How often members verify their old files in a run that damages them.
const VERIFY_INTERVAL: Duration = Duration::from_secs(15);
/// How often the free space of a shared disk is copied.
const SHARE_INTERVAL: Duration = Duration::from_millis(200);
/// How long members may take to fetch their history after the cluster has converged.
pub(crate) const FETCH_MAX: Duration = Duration::from_secs(400);

impl Harness {
    /// Returns whether a fault of this run may damage old entries.
    pub(crate) fn damages_history(&self) -> bool {
        let kinds = [DAMAGED_HISTORY.name, "bit-rot", "misdirected-write", "deleted-file"];
        self.scenario.plan.iter().any(|step| kinds.contains(&step.fault.name))
    }

    pub(super) fn with_verification(&self, tuning: Tuning) -> Tuning {
        if self.damages_history() {
            Tuning { verify_every: VERIFY_INTERVAL, ..tuning }
        } else {
            tuning
        }
    }

    pub(super) fn checkpoint_and_flip_bits(&self, node: Node, bits: u64) {
        let (Some(member), harness) = (self.member(node), self.clone()) else { return };
        self.world.spawn_on(node, "damage history", async move {
            // If it fails, the bits flip before an earlier checkpoint.
            let _ = member.checkpoint().await;
            let mut flipped = 0;
            for _ in 0..bits {
                flipped += u64::from(harness.devices[&node].flip_bit_in_history());
            }
            *harness.lock().outcomes.entry("bits flipped in history").or_insert(0) += flipped;
        });
    }

    /// Gives the member's disk the free space of the agent's machine for the time `lasts`. Counts
    /// each time that the member finds it full and then takes writes again.
    pub(super) async fn share_disk(self, node: Node, agent: Node, lasts: Duration) {
        let end = rt::now().after(lasts);
        let mut was_full = false;
        while rt::now() < end {
            let free_bytes = usize::try_from(self.hosts[&agent].machine.free_disk_bytes());
            self.devices[&node].set_free_bytes(free_bytes.ok());
            rt::sleep(SHARE_INTERVAL).await;

            let Some(member) = self.member(node) else { continue };
            let is_full = member.is_disk_full();
            if std::mem::replace(&mut was_full, is_full) && !is_full {
                *self.lock().outcomes.entry("shared disks freed").or_insert(0) += 1;
            }
        }
        self.devices[&node].set_free_bytes(None);
    }

    /// Returns the member whose disk was lost or damaged, so that it was replaced.
    pub(crate) fn lost_member(&self) -> Option<Node> {
        self.lock().lost.map(|(member, _)| member)
    }

    /// Records the members whose log has failed for lack of space.
    pub(crate) fn record_full_disks(&self) {
        for node in self.members() {
            if let Some(Health::Disk(error)) =
                self.member(node).map(|member| member.status().health)
                && error.contains("is full")
            {
                let stop = Timed::now(format!("member {}: {error}", node.0));
                self.lock().full_disk_stops.push(stop);
            }
        }
    }

    /// Returns the oldest revision of any member, or 0 if no member may delete old entries. One
    /// that keeps all entries begins later too, if it got a snapshot and nobody has the older ones.
    pub(crate) fn oldest_retained(&self) -> Revision {
        let members = self.members().into_iter().filter_map(|node| self.member(node));
        let oldest = members.map(|member| member.oldest()).min();
        oldest.filter(|_| self.scenario.keep_bytes.is_some()).unwrap_or_default()
    }

    /// Checks that no member lacks history that another one has.
    pub(crate) fn check_history(&self) -> Result<(), String> {
        history_kept::check_members(&self.histories())
    }

    /// Gives the members time to find all damage, and to fetch what they lack.
    pub(crate) async fn await_history(&self) {
        if self.damages_history() {
            rt::sleep(2 * VERIFY_INTERVAL).await;
        }
        let is_complete = || {
            self.restart_failed();
            self.check_history()
        };
        // The invariant reports what is still missing.
        let missing = until_timed(FETCH_MAX, is_complete).await.err();
        self.lock().history_incomplete_since = missing.map(|missing| missing.time);
    }

    /// Returns the evidence about disks and backups. Call it after the members' logs were read, so
    /// that they know all their damage.
    pub(crate) fn storage_evidence(&self) -> StorageEvidence {
        let stops = std::mem::take(&mut self.lock().full_disk_stops);
        let damaged_backups = std::mem::take(&mut self.lock().recovery.damaged_backups);
        let incomplete_since = self.lock().history_incomplete_since;
        let mut unnoticed_damage = self.members();
        unnoticed_damage.retain(|node| self.damages_history() && self.finds_more_damage(*node));
        let mut unexplained_damage = self.members();
        unexplained_damage.retain(|node| !self.may_lose_synced_data() && self.has_damage(*node));
        StorageEvidence {
            unnoticed_damage,
            unexplained_damage,
            damaged_backups,
            incomplete_since: incomplete_since.unwrap_or_else(|| self.world.time()),
            histories: self.histories(),
            full_disk_stops: stops,
        }
    }

    fn may_lose_synced_data(&self) -> bool {
        let mut faults = self.scenario.plan.iter().map(|step| step.fault.name);
        self.damages_history()
            || faults.any(|name| name.starts_with("ignored-fsync"))
            || self.scenario.from.is_some()
    }

    /// Returns whether a segment of the member is damaged, even if it has fetched those entries.
    fn has_damage(&self, node: Node) -> bool {
        let files = self.devices[&node].files().into_iter();
        let own: BTreeMap<_, _> = files.filter(|(name, _)| !name.starts_with("fetched-")).collect();
        let Ok(log) = store::replay::open(Arc::new(MemoryDisk::from(own))) else { return true };
        let reader = log.reader();
        let is_unreadable =
            reader.sealed_files().iter().any(|(name, _)| reader.verify(name).is_err());
        is_unreadable || !reader.missing().is_empty()
    }

    /// Verifies all sealed files of a member, and returns whether it then knows more damage.
    /// Reading its log would not do, because the entries of a short run are still in memory.
    fn finds_more_damage(&self, node: Node) -> bool {
        let log = self.lock().running.get(&node).and_then(|process| process.log.clone());
        let Some(log) = log else { return false };
        let known = log.reader().missing();
        let files = self.devices[&node].files();
        let is_unreadable = files.iter().any(|(name, _)| log.reader().verify(name).is_err());
        is_unreadable || log.reader().missing() != known
    }

    /// Returns whether a fault may have deleted the member's oldest segment. A member takes the
    /// deletion of that file for retention.
    fn may_lack_oldest_segment(&self, node: Node) -> bool {
        let mut steps = self.scenario.plan.iter().filter(|step| step.fault.name == "deleted-file");
        steps.any(|step| step.amount == 3 && step.nodes().any(|target| target == node))
    }

    fn histories(&self) -> Vec<MemberHistory> {
        let running =
            self.members().into_iter().filter_map(|node| Some((node, self.member(node)?)));
        let running: Vec<(Node, Member)> = running.collect();
        // The member itself may still have a damaged entry in memory, but cannot fetch it there.
        let is_readable = |own: Node, index: &u64| {
            let has =
                |member: &Member| member.log(*index, *index).is_ok_and(|lines| !lines.is_empty());
            running.iter().any(|(node, member)| *node != own && has(member))
        };
        let history = |(node, member): &(Node, Member)| {
            let damaged = member.damaged_entries();
            MemberHistory {
                member: *node,
                oldest_revision: member.oldest().0,
                keeps_all: self.tuning(*node).keep == Tuning::default().keep
                    && !self.may_lack_oldest_segment(*node),
                is_damaged: !damaged.is_empty(),
                lacks: damaged
                    .iter()
                    .map(|entries| entries.end - 1)
                    .find(|index| is_readable(*node, index)),
            }
        };
        running.iter().map(history).collect()
    }
}
