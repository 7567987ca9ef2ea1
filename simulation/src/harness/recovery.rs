//! Acts as the operator who runs `rutter backup` and `rutter recover`, with the production code on
//! disks in memory. The former members return with their old disks. When one has learned of its
//! removal, its machine is emptied and joins as a new member.
use super::Harness;
use super::addresses::{FOUNDER, name};
use super::operator_state::{RecoveryState, Role, StoredBackup};
use crate::adapters::disk::Files;
use crate::adapters::network::Network;
use crate::evidence::RecoveryEvidence;
use crate::faults::{
    Disaster, FaultTarget as _, MIGRATE_ALL, MIGRATE_ONE, ROLLING_UPGRADE, WRONG_CLOCKS,
};
use crate::world::clock::Timed;
use crate::world::trace::Node;
use consensus::{BackupLog, Extent, Health, Member, Moment, Recovery, RecoveryError};
use control::member_protocol::standing::Standing;
use control::recovery::Plan;
use pki::authority::Authority;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::disk::Disk;
use store::disk::memory::MemoryDisk;
use store::log::{Log, Options};
use store::state::State;
use store::view::View;

/// The log's reserve. It is small enough that some runs with a full disk use it up.
const RESERVE_BYTES: u64 = 256 << 10;
/// How long the former members cannot reach the recovered one, and a node stays paused.
const OLD_MAJORITY_LASTS: Duration = Duration::from_secs(4);
const RECOVERY_INTERVAL_MIN: Duration = Duration::from_secs(2);

/// What a recovery has written.
pub(super) struct Recovered {
    pub(super) plan: Plan,
    state: State,
    pub(super) files: Files,
    pub(super) authority: Arc<Authority>,
}

impl Harness {
    /// Returns what runs on the member's machine, or `None` in a run without a recovery.
    fn role(&self, node: Node) -> Option<Role> {
        self.lock().recovery.roles.get(&node).cloned()
    }

    /// Returns whether the member on `node` founds the cluster, or `None` if no member may start
    /// there yet.
    pub(super) fn is_founder(&self, node: Node) -> Option<bool> {
        match self.role(node) {
            Some(Role::Empty | Role::Former { has_returned: false, .. }) => None,
            Some(Role::Joined { founder, .. } | Role::Former { founder, .. }) => Some(founder),
            None => Some(node == FOUNDER),
        }
    }

    /// Returns the id of the member on `node`.
    pub(crate) fn member_id(&self, node: Node) -> u64 {
        match self.role(node) {
            Some(Role::Joined { id, .. } | Role::Former { id, .. }) => id,
            _ => u64::from(node.0),
        }
    }

    /// Remembers the process of a former member. Returns false for any other member.
    pub(super) fn keep_former(&self, node: Node, life: u32, member: &Member) -> bool {
        let mut inner = self.lock();
        let Some(Role::Former { process, .. }) = inner.recovery.roles.get_mut(&node) else {
            return false;
        };
        *process = Some((life, member.clone()));
        true
    }

    /// Continues the backup from the leader, and remembers the revision of its first success.
    pub(super) fn continue_backup(&self, number: u64) {
        let Some(leader) = self.leader() else { return };
        let known = self.lock().recovery.backups.get(&number).map(|backup| backup.disk.clone());
        let disk = known.unwrap_or_default();
        let mut log = BackupLog::open(Arc::new(disk.clone()), self.log_options())
            .expect("the backup is intact");
        let last = leader.view().index();
        if log.end().next == 0 {
            let Ok(base) = leader.export_base() else { return };
            log.begin(&base).expect("the base snapshot is valid");
        }
        // A leader with short retention may lack the next entry.
        while log.end().next <= last
            && let Ok(entries) = leader.export_entries(log.end(), last)
        {
            log.append(entries).expect("the entries continue the backup");
        }
        log.commit().expect("a disk in memory does not fail");
        let backup = StoredBackup {
            disk,
            moment: log.view().revision(),
            authority: self.newest_authority(),
        };
        self.lock().recovery.backups.entry(number).or_insert(backup);
    }

    pub(super) fn log_options(&self) -> Options {
        let segment_bytes = self.scenario.segment_bytes;
        let reserve_bytes = RESERVE_BYTES;
        Options { segment_bytes, reserve_bytes, guards_end: true, ..Options::default() }
    }

    pub(crate) fn was_recovered(&self) -> bool {
        self.lock().recovery.begun.is_some()
    }

    /// Returns whether a member has not yet joined since the last recovery.
    pub(super) fn is_recovering(&self) -> bool {
        let inner = self.lock();
        let has_joined = |(node, role): (&Node, &Role)| {
            matches!(role, Role::Joined { .. }) && inner.entered.contains(node)
        };
        !inner.recovery.roles.iter().all(has_joined)
    }

    /// Returns whether the invariants could still judge this run after a recovery.
    fn may_recover(&self) -> bool {
        let scenario = &self.scenario;
        let inner = self.lock();
        // Generations follow the clock, which must have passed the last recovery.
        let last = inner.recovery.begun.as_ref().map(|state| state.view().time());
        let is_later = last.is_none_or(|last| last + RECOVERY_INTERVAL_MIN < rt::wall());
        let is_intact = inner.lost.is_none() && inner.corruptible.is_none();
        drop(inner);
        // The invariants of these runs need the evidence from before the recovery.
        let needs_past =
            [&ROLLING_UPGRADE, &WRONG_CLOCKS].iter().any(|fault| scenario.has_fault(fault));
        let needs_past = needs_past || scenario.has_cloud() || scenario.uses_log_endpoints();
        // The recovered member looks for the former ones only at their recorded addresses.
        let has_moves = scenario.has_fault(&MIGRATE_ONE) || scenario.has_fault(&MIGRATE_ALL);
        // The Secrets of an earlier moment are lost by design if their key is forgotten. A lost pod
        // keeps its grace period, and that of a slow deletion outlasts the run.
        let is_excluded =
            scenario.has_workload("secrets") || scenario.has_workload("slow-deletions");
        // Damage may reach back to the creation of `kube-system`. A recorder then rightly stops,
        // because the uid of that namespace identifies its source.
        let ends_recording = scenario.has_workload("recording")
            && scenario.plan.iter().any(|step| step.fault.name == "damaged-survivor");
        is_later && is_intact && !needs_past && !has_moves && !is_excluded && !ends_recording
    }

    /// Stops all members, recovers the cluster, and starts those again that are not lost. It does
    /// nothing if the run does not allow a recovery now.
    ///
    /// The former members return with their old disks on purpose. After `--replace-running` they
    /// form a majority of the old cluster, and the run must show that no node goes back to it.
    /// After an ordinary recovery they return one at a time.
    pub(super) fn recover_from(&self, disaster: Disaster) {
        let are_all_lost = matches!(disaster, Disaster::OldBackup(_));
        // `may_recover` says whether the invariants could still judge the run afterwards. A
        // recovery may interrupt another only if it leaves none of that one's members.
        if !self.may_recover() || self.is_rotating() || (self.is_recovering() && !are_all_lost) {
            return;
        }
        let (survivor, paused) = match disaster {
            Disaster::Survivor { member, .. } => (member, None),
            Disaster::Restore { paused, .. } => (FOUNDER, Some(paused)),
            Disaster::OldBackup(_) => (FOUNDER, None),
        };

        let standing = match disaster {
            Disaster::Survivor { flipped_bits: 0, .. } | Disaster::Restore { .. } => {
                Standing::Replaces
            }
            Disaster::Survivor { .. } | Disaster::OldBackup(_) => Standing::Copy,
        };

        // The recovery works on copies, so the cluster is untouched if it turns out impossible.
        let Recovered { plan, mut state, files, authority } =
            match self.recovered_files(disaster, survivor, standing) {
                Ok(Some(recovered)) => recovered,
                // No backup was made, or the damage has left no entry.
                Ok(None) | Err(RecoveryError::Empty) => return,
                Err(error) => panic!("the recovery failed: {error}"),
            };

        // Every member becomes a former one, and the survivor's machine gets the recovered files.
        let members = self.members();
        for node in members.iter().copied() {
            // `false` kills only the process, without a loss of power.
            self.kill(node, false);
            let id = self.member_id(node);
            let founder = self.is_founder(node) == Some(true);
            let has_returned = standing == Standing::Replaces;
            let role = Role::Former { id, founder, has_returned, process: None };
            self.lock().recovery.roles.insert(node, role);
            if are_all_lost {
                self.empty_machine(node);
            }
        }
        self.certificates.lock().authorities.insert(survivor, authority);
        self.devices[&survivor].replace_files(&files);

        // A recovery may lose writes, so the invariants begin anew from the recovered state.
        // Compute that state, and drop the observations of the old history.
        let kept = state.view().revision().0;
        // The membership takes one index, and the plan's entries the next ones.
        for (index, entry) in (state.view().index() + 2..).zip(&plan.entries) {
            store::apply::apply(&mut state, index, entry);
        }
        self.record_lost_volumes(&state.view());
        let observed = self.recorder.with(std::mem::take).observed_states;
        let revision_before = observed.iter().map(|seen| seen.revision.0).max().unwrap_or(0);
        let mut inner = self.lock();
        inner.observed_records.clear();
        let recovery = &mut inner.recovery;
        recovery.begun = Some(state);
        recovery.roles.insert(survivor, Role::Joined { id: plan.founder.id, founder: true });
        recovery.evidence = RecoveryEvidence {
            time: self.world.time(),
            generation: plan.founder.id,
            floor: plan.floor.0,
            revision_before,
            generation_before: recovery
                .evidence
                .generation
                .max(recovery.evidence.generation_before),
            count: recovery.evidence.count + 1,
            revisions_lost: revision_before.saturating_sub(kept),
            ..RecoveryEvidence::default()
        };
        drop(inner);

        // For a while the former members cannot reach the survivor, and so cannot learn of their
        // removal. A paused node misses the recovery, and wakes up with objects of the old history.
        self.change_member_links(survivor, Network::cut);
        if let Some(node) = paused {
            self.world.pause(node);
        }
        for node in &members {
            self.start(*node);
        }
        let harness = self.clone();
        // The task belongs to node 0, which no fault touches.
        self.world.spawn_on(Node::default(), "old majority", async move {
            rt::sleep(OLD_MAJORITY_LASTS).await;
            harness.change_member_links(survivor, Network::restore);
            if let Some(node) = paused {
                harness.world.resume(node);
            }
        });
    }

    fn empty_machine(&self, node: Node) {
        self.devices[&node].replace_files(&Files::new());
        self.certificates.lock().authorities.remove(&node);
        let mut inner = self.lock();
        inner.entered.remove(&node);
        inner.recovery.roles.insert(node, Role::Empty);
    }

    fn record_lost_volumes(&self, recovered: &View) {
        let directories = self.volumes().into_values().flat_map(|volumes| volumes.provisioned());
        let is_lost = |name: &String| recovered.get("persistentvolumes", "", name).is_none();
        let lost: Vec<String> = directories.filter(is_lost).collect();
        self.lock().recovery.lost_volumes.extend(lost);
    }

    /// Runs the production code of `rutter recover` on disks in memory, and returns the files with
    /// which `survivor` founds the recovered cluster. It changes no member's disk. Returns `None`
    /// if there is no backup, or if the run could not go on with the recovered CA.
    pub(super) fn recovered_files(
        &self,
        disaster: Disaster,
        survivor: Node,
        standing: Standing,
    ) -> Result<Option<Recovered>, RecoveryError> {
        let mut target = MemoryDisk::default();
        let mut authority = self.newest_authority();
        let recovery = match disaster {
            // The source is a copy of the survivor's disk, with bits flipped in its newest segment.
            Disaster::Survivor { flipped_bits, .. } => {
                let mut files: BTreeMap<_, _> =
                    self.devices[&survivor].files().into_iter().collect();
                let mut random = self.world.stream("damaged survivor");
                let mut segments =
                    files.iter_mut().filter(|(name, _)| name.starts_with("segment-"));
                if let Some((_, bytes)) =
                    segments.next_back().filter(|(_, bytes)| !bytes.is_empty())
                {
                    for _ in 0..flipped_bits {
                        let at = usize::try_from(random.below(bytes.len() as u64)).unwrap_or(0);
                        bytes[at] ^= 1 << random.below(8);
                    }
                }
                let disk = MemoryDisk::from(files);
                let recovery =
                    Recovery::of_member(&(Arc::new(disk.clone()) as Arc<dyn Disk>), None)?;
                // An intact log is continued in place. A damaged one is written to an empty disk.
                if recovery.damage().is_none() {
                    target = disk;
                }
                recovery
            }
            // The source is a backup that was not continued, with the CA of its own time.
            Disaster::OldBackup(number) => {
                let Some(backup) = self.lock().recovery.backups.remove(&number) else {
                    return Ok(None);
                };
                authority = backup.authority;
                Recovery::of_backup(&(Arc::new(backup.disk) as _), None, Extent::default())?
            }
            // The source is a current backup, of which only the part up to an earlier moment is
            // used.
            Disaster::Restore { backup: number, .. } => {
                self.continue_backup(number);
                let backup = self.lock().recovery.backups.remove(&number);
                let Some(StoredBackup { disk, moment, .. }) = backup else { return Ok(None) };
                let disk: Arc<dyn Disk> = Arc::new(disk);
                let extent = Extent { until: Some(Moment::Revision(moment)), ..Extent::default() };
                Recovery::of_backup(&disk, None, extent)?
            }
        };

        // The CA must be the one that the log records, and must not be in a rotation. An outdated
        // one also needs a run with QUIC, because only that refuses the nodes of the lost CA.
        if !self.may_continue_with(&authority, &recovery.newest()) {
            return Ok(None);
        }

        // Write the entries that begin the new generation. With `None`, the plan records no
        // survivor, as for a backup, whatever the disaster was.
        let plan = Plan::new(&recovery, &name(survivor), None, standing, rt::wall());
        let state = recovery.state();
        let log = Log::open(Arc::new(target.clone()), self.log_options())?;
        if log.reader().last().is_some() {
            recovery.in_place(plan.founder.clone(), plan.entries.clone())(&log)?;
        } else {
            recovery.write(&log, &plan.founder, plan.entries.clone())?;
        }
        let mut files = target.contents();
        // The recovered member needs the keys of the Secrets. No run with a recovery changes them,
        // so any member's file will do.
        let mut all = self.devices.values().flat_map(|device| device.files());
        files.extend(all.find(|(name, _)| name == control::encryption::key_store::KEY_FILE));
        Ok(Some(Recovered { plan, state, files: files.into_iter().collect(), authority }))
    }

    /// Takes the operator's next steps after a recovery: empties the machines of removed members,
    /// and lets one of them join. The run calls it periodically, so it waits for nothing.
    pub(super) fn continue_recovery(&self) {
        let roles = self.lock().recovery.roles.clone();
        if roles.is_empty() {
            return;
        }
        self.readmit_nodes_of_lost_authority();

        // Note each generation that a node saves. The invariant checks that they never go back.
        for (agent, host) in self.hosts.iter() {
            let content = host.generation_file.lock().content.clone().unwrap_or_default();
            let text = String::from_utf8_lossy(&content);
            let saved =
                text.split_whitespace().last().and_then(|number| number.parse::<u64>().ok());
            let mut inner = self.lock();
            let all = inner.recovery.saved_generations.entry(*agent).or_default();
            all.extend(saved.map(Timed::now));
            all.dedup_by_key(|saved| saved.value);
        }

        // The old majority can still give new volumes to the nodes that follow it.
        let begun = self.lock().recovery.begun.as_ref().map(State::view);
        if let Some(begun) = begun
            && roles.values().any(|role| matches!(role, Role::Former { .. }))
        {
            self.record_lost_volumes(&begun);
        }

        // A former member is emptied only when it has learned of its removal by itself, because
        // that is what the run must show. With any other problem it is just restarted.
        for (node, role) in &roles {
            let Role::Former { process: Some((life, member)), .. } = role else { continue };
            let health = member.status().health;
            if *life != self.world.incarnation(*node) || health == Health::Healthy {
                continue;
            }
            // `false` kills only the process, without a loss of power.
            self.kill(*node, false);
            if matches!(health, Health::Superseded { .. }) {
                self.empty_machine(*node);
                self.lock().recovery.evidence.removed += 1;
            }
            self.start(*node);
        }

        self.return_next_former_member();

        // Members join one at a time, so that each gets another id.
        let Some(leader) = self.leader() else { return };
        let joined = roles.values().filter(|role| matches!(role, Role::Joined { .. })).count();
        let voters = leader.members().iter().filter(|entry| entry.voter).count();
        if let Some((node, _)) = roles.iter().find(|(_, role)| matches!(role, Role::Empty))
            && voters == joined
        {
            let role = Role::Joined { id: leader.free_id(), founder: false };
            self.lock().recovery.roles.insert(*node, role);
            self.kill(*node, false);
            self.start(*node);
        }
    }

    /// Boots the machine of the first former member, unless it runs already.
    fn return_next_former_member(&self) {
        let mut inner = self.lock();
        let first = inner.recovery.roles.iter_mut().find_map(|(node, role)| match role {
            Role::Former { has_returned, .. } => {
                Some((*node, std::mem::replace(has_returned, true)))
            }
            Role::Empty | Role::Joined { .. } => None,
        });
        drop(inner);
        if let Some((node, false)) = first {
            self.kill(node, false);
            self.start(node);
        }
    }

    /// Returns the facts for the invariant `recovery`, or `None` if the cluster was not recovered.
    pub(crate) fn recovery_evidence(&self) -> Option<RecoveryEvidence> {
        let inner = self.lock();
        let RecoveryState { begun, roles, evidence, saved_generations, .. } = &inner.recovery;
        begun.as_ref()?;
        let former = roles.iter().filter(|(_, role)| matches!(role, Role::Former { .. }));
        let saved = saved_generations.iter().map(|(agent, saved)| (name(*agent), saved.clone()));
        Some(RecoveryEvidence {
            not_removed: former.map(|(node, _)| name(*node)).collect(),
            saved_generations: saved.collect(),
            ..evidence.clone()
        })
    }
}
