//! Implements openraft's state machine. It applies committed entries to the state, then publishes
//! the new view, the watch events and the outcomes. The same entries produce the same state on
//! every member.
//!
//! What openraft calls a snapshot is a checkpoint here, if this member has made it. One that
//! arrives from the leader is also saved as a base snapshot, because the local log cannot rebuild
//! it.
//!
//! What must stay true:
//! - No entry is skipped. A member that cannot read one stops.
//! - A view is published before its events and outcomes, so a caller can read its own write.
//! - The log is flushed before this member saves its own checkpoint, so that is never ahead of it.
//! - A snapshot from the leader is durable before the entries that it replaces are purged.
use crate::config::Tuning;
use crate::limits::{
    APPLY_BATCH_ENTRIES_MAX, INLINE_APPLY_BYTES_MAX, MEMBERSHIP_WAIT_MAX, NO_SPACE_PAUSE,
    READ_BYTES_MAX, SEAL_WAIT_MAX, SNAPSHOT_SPACE_PAUSE_MAX,
};
use crate::raft::flush::{FlushQueue, until_durable};
use crate::rpc::codec::payload_size;
use crate::snapshot::StateSnapshot;
use crate::snapshot::checkpoint::Checkpoints;
use crate::snapshot::rebuild::{blocking, rebuild, save_base, skip_damage};
use crate::state::{Health, MemberState};
use crate::types::{
    Entry, LogId, Payload, Snapshot, SnapshotMeta, StoredMembership, Types, log_id, term_of,
};
use futures::{FutureExt, Stream, StreamExt};
use model::backoff::doubling;
use model::cluster::{self, Format};
use model::command::{Command, CommandId, Outcome};
use model::injected_bugs::Bug;
use model::record::RecordError;
use model::revision::Millis;
use model::watch_event::WatchEvent;
use openraft::OptionalSend;
use openraft::entry::RaftEntry;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft_rt::WatchSender as _;
use parking_lot::Mutex;
use rt::IgnoreError as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use store::apply::{Applied, apply_entry, outcome};
use store::disk::DiskError;
use store::history::History;
use store::log::error::LogError;
use store::log::frame::{ChainHash, Position};
use store::state::State;

/// openraft's handle, with this state machine.
pub(crate) type Raft = openraft::Raft<Types, StateMachine>;

/// The state machine of one member.
pub(crate) struct StateMachine {
    shared: Arc<MemberState>,
    state: State,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshots: SnapshotStore,
}

/// The newest checkpoint, in memory and on the disk.
#[derive(Clone)]
pub(crate) struct SnapshotStore {
    checkpoints: Checkpoints,
    pub(crate) log: store::log::Log,
    pub(crate) flush_queue: Arc<FlushQueue>,
    pub(crate) history: History,
    pub(crate) tuning: Tuning,
    newest: Arc<Mutex<Option<StateSnapshot>>>,
    /// A checkpoint was requested.
    checkpoint_requested: Arc<AtomicBool>,
    /// The log's time at the newest checkpoint that was saved, or else at this member's start.
    saved_time: Arc<AtomicU64>,
}

impl SnapshotStore {
    pub(crate) fn new(
        checkpoints: Checkpoints,
        log: store::log::Log,
        history: History,
        tuning: Tuning,
    ) -> Self {
        Self {
            checkpoints,
            log,
            flush_queue: Arc::default(),
            history,
            tuning,
            newest: Arc::default(),
            checkpoint_requested: Arc::default(),
            saved_time: Arc::new(AtomicU64::new(rt::wall().0)),
        }
    }

    pub(crate) fn format_max(&self) -> Format {
        self.tuning.format_max
    }

    /// Makes a checkpoint due the next time that Raft checks.
    pub(crate) fn request_checkpoint(&self) {
        self.checkpoint_requested.store(true, Ordering::SeqCst);
    }

    pub(crate) fn newest(&self) -> Option<StateSnapshot> {
        self.newest.lock().clone()
    }

    pub(crate) fn saved_time(&self) -> Millis {
        Millis(self.saved_time.load(Ordering::Relaxed))
    }

    /// Seals the active segment and writes a checkpoint that includes its entries. A start then
    /// needs none of them.
    pub(crate) async fn seal_and_checkpoint(
        &self,
        raft: &Raft,
        shared: &MemberState,
    ) -> io::Result<()> {
        if self.log.has_unsealed_entries() {
            self.log.seal().map_err(io::Error::other)?;
        }
        let last = self.log.reader().next().saturating_sub(1);
        until_durable(&self.flush_queue).await?;
        // Without a quorum, the last entries may never be committed.
        rt::timeout(SEAL_WAIT_MAX, shared.applied.wait(last)).await;

        let applied = shared.applied.reached();
        let is_done = |metrics: &openraft::RaftMetrics<Types>| {
            metrics.snapshot.map_or(0, |made| made.index) >= applied
        };
        // Raft ignores the request while it builds an earlier checkpoint.
        let deadline = rt::now().after(MEMBERSHIP_WAIT_MAX);
        loop {
            self.request_checkpoint();
            raft.trigger().snapshot().await.map_err(io::Error::other)?;
            match raft.wait(Some(SEAL_WAIT_MAX)).metrics(is_done, "a checkpoint").await {
                Ok(_) => return Ok(()),
                Err(error) if rt::now() >= deadline => return Err(io::Error::other(error)),
                Err(_) => {}
            }
        }
    }

    /// The log index of the newest checkpoint, or 0.
    pub(crate) fn index(&self) -> u64 {
        self.newest().and_then(|snapshot| snapshot.meta.last_log_id).map_or(0, |last| last.index)
    }

    /// Returns the log's hash at `index` if the newest checkpoint is there. The log continues from
    /// this hash after a snapshot was installed.
    pub(crate) fn chain_at(&self, index: u64) -> Option<ChainHash> {
        self.newest()
            .filter(|snapshot| snapshot.state.view().index() == index)
            .map(|snapshot| snapshot.chain)
    }

    /// Saves a checkpoint. A failure does not stop the member, because a restart can use an older
    /// checkpoint or the log.
    ///
    /// # Errors
    /// If the log cannot be flushed.
    async fn save(&self, snapshot: StateSnapshot) -> io::Result<()> {
        // A member applies entries that only the others have flushed. If a power loss left the
        // checkpoint ahead of the log, the member would lose all its history before the gap.
        until_durable(&self.flush_queue).await?;
        // Save first: Raft purges the entries that `newest` covers, and a restart without the
        // checkpoint would be slow.
        let saved_time = self.saved_time.clone();
        let time = snapshot.state.view().time();
        let saving = self.checkpoints.clone().save(snapshot.clone()).map(move |saved| {
            if saved.is_ok() {
                saved_time.store(time.0, Ordering::Relaxed);
            }
            if let Err(error) = saved {
                model::mark!("checkpoint-write-failed");
                tracing::warn!(
                    %error,
                    "writing a checkpoint failed; no data is lost, but the next restart will take \
                     longer"
                );
            }
        });
        if self.tuning.injected(Bug::LogPurgedEarly) {
            save_in_background(saving);
        } else {
            saving.await;
        }
        // A newer snapshot may have arrived from the leader meanwhile.
        let mut newest = self.newest.lock();
        if newest.as_ref().is_none_or(|newest| newest.meta.last_log_id <= snapshot.meta.last_log_id)
        {
            let replaced = newest.replace(snapshot);
            // It may be the last owner of most objects, and freeing those would delay heartbeats.
            rt::blocking("free snapshot", move || drop(replaced));
        }
        Ok(())
    }

    /// Saves a snapshot from the leader as a base snapshot, because the local log cannot rebuild
    /// it.
    async fn save_received(
        &self,
        snapshot: StateSnapshot,
        shared: Arc<MemberState>,
    ) -> io::Result<()> {
        let saving = self.clone().save_base_when_it_fits(snapshot.clone(), shared);
        if self.tuning.injected(Bug::LogPurgedEarly) {
            save_in_background(saving.map(drop));
        } else {
            saving.await?;
        }
        let last = snapshot.meta.last_log_id;
        let chain = snapshot.chain;
        self.save(snapshot).await?;
        // The local log may end with entries that were never committed. Raft purges them only after
        // the snapshot is published, and a watch that read the log in between would deliver their
        // changes.
        if let Some(last) = last.filter(|last| last.index >= self.log.reader().next()) {
            model::mark!("snapshot-installed-beyond-log-end");
            let position = Position { index: last.index, term: term_of(&last), leader: 0 };
            self.log.purge(position, Some(chain)).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Saves a base snapshot. It waits while the disk is full, because an error would stop Raft.
    /// Raft takes that for a slow disk: it neither acknowledges the snapshot nor purges the log
    /// meanwhile.
    async fn save_base_when_it_fits(
        self,
        snapshot: StateSnapshot,
        shared: Arc<MemberState>,
    ) -> io::Result<()> {
        let mut failures = 0_u32;
        loop {
            let history = self.history.clone();
            let base = snapshot.clone();
            let saved = blocking("base", move || save_base(&history, &base)).await;
            rt::sleep(self.log.simulated_latency()).await;
            if !saved.as_ref().is_err_and(is_disk_full) || shared.unhealthy_reason().is_some() {
                return saved;
            }

            tracing::warn!("the disk is too full for the snapshot from the leader, will retry");
            shared.measure_disk(&self.log).await;
            rt::sleep(doubling(NO_SPACE_PAUSE, failures, SNAPSHOT_SPACE_PAUSE_MAX)).await;
            failures = failures.saturating_add(1);
        }
    }
}

/// Delays a save without waiting for it, which only an injected bug does. The delay stands for a
/// large state: a simulated one is written at once.
fn save_in_background(saving: impl Future<Output = ()> + Send + 'static) {
    rt::spawn("unfinished checkpoint", rt::sleep(SEAL_WAIT_MAX).then(|()| saving));
}

fn is_disk_full(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<LogError>());
    matches!(cause, Some(LogError::Disk(DiskError::Full)))
}

/// The results of a batch of applied entries. They are delivered after the view is published.
#[derive(Default)]
struct AppliedBatch {
    events: Vec<Arc<WatchEvent>>,
    outcomes: Vec<(CommandId, Outcome)>,
    responders: Vec<ApplyResponder<Types>>,
    entries: usize,
}

impl StateMachine {
    /// Restores the state machine from the newest checkpoint.
    ///
    /// # Errors
    /// If the disk cannot be read.
    pub(crate) fn open(shared: Arc<MemberState>, snapshots: SnapshotStore) -> io::Result<Self> {
        let newest = snapshots.checkpoints.newest();
        let newest = newest
            .inspect_err(|error| {
                tracing::warn!(
                    %error, "reading the checkpoint failed; rebuilding the state from the log"
                )
            })
            .ok()
            .flatten();
        if let Some(newest) = &newest {
            snapshots.saved_time.store(newest.state.view().time().0, Ordering::Relaxed);
        }

        // Raft applies the entries after the restored state. So that state must include all entries
        // that Raft cannot read: the damaged ones, and the purged ones.
        let newest = skip_damage(&snapshots.log, &snapshots.history, newest)?;
        let newest = rebuild(&snapshots.log, &snapshots.history, newest.as_ref())?.or(newest);
        let mut machine = Self {
            shared,
            state: State::default(),
            applied: None,
            membership: StoredMembership::default(),
            snapshots,
        };
        if let Some(snapshot) = newest {
            model::mark!("member-restarted-from-snapshot");
            machine.restore(&snapshot);
            *machine.snapshots.newest.lock() = Some(snapshot);
            machine.publish(AppliedBatch::default());
        }
        Ok(machine)
    }

    /// Replaces the state with a snapshot, and resets all that was derived from the old state. The
    /// caller publishes the new view.
    fn restore(&mut self, snapshot: &StateSnapshot) {
        let members = snapshot.meta.last_membership.nodes().map(|(id, _)| *id).collect();
        self.shared.set_members(snapshot.highest_member, members);
        self.state = snapshot.state.clone();
        self.shared.sizes.reset(&self.state.view());
        let keeps_events = self.applied.is_some()
            && self.snapshots.tuning.injected(Bug::SnapshotHiddenFromWatches);
        self.applied = snapshot.meta.last_log_id;
        self.membership = snapshot.meta.last_membership.clone();
        self.shared.hashes.lock().clear();
        if !keeps_events {
            self.shared.hub.skip_to(self.state.view().revision());
        }
        if let Some(history) = self.shared.history() {
            history.forget();
        }
        self.note(None);
        self.check_format().ignore_error("an unknown format marks the member as unhealthy");
        if let Some(last) = self.applied {
            self.compare(last.index).ignore_error("a mismatch marks the member as unhealthy");
        }
    }

    /// Records the current revision and hash under `index`. Fails if a majority has another hash
    /// there.
    fn compare(&self, index: u64) -> Result<(), io::Error> {
        let revision = self.state.view().revision();
        let hash = self.state.view().hash();
        let noted = self.shared.hashes.lock().note(index, revision, hash);
        noted
            .map_err(|theirs| self.diverged(index, &format!("{hash} here, {theirs} on a majority")))
    }

    /// Gives the history the state, and the entry that has led to it, unless it was restored.
    fn note(&self, entry: Option<(&[Command], &Applied)>) {
        if let Some(history) = self.shared.history() {
            history.note(&self.state, entry.map_or(&[], |(_, applied)| &applied.events));
            history.queue_for_index(&self.state, entry);
        }
    }

    /// Runs long work on another thread, so that Raft's thread continues to send heartbeats.
    async fn run_blocking(
        &mut self,
        work: impl FnOnce(&mut Self) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let mut machine = Self {
            shared: self.shared.clone(),
            state: std::mem::take(&mut self.state),
            applied: self.applied,
            membership: self.membership.clone(),
            snapshots: self.snapshots.clone(),
        };
        let result;
        (result, *self) = blocking("apply", move || Ok((work(&mut machine), machine))).await?;
        result
    }

    /// Applies entries and publishes their results. After an error the member stops, and
    /// acknowledges none of them.
    fn apply_batch(&mut self, entries: Vec<EntryResponder<Types>>) -> io::Result<()> {
        let mut batch = AppliedBatch::default();
        for (entry, responder) in entries {
            self.apply_committed(entry, &mut batch)?;
            batch.responders.extend(responder);
        }
        self.publish(batch);
        Ok(())
    }

    /// Applies one committed entry, and adds its events and outcomes to `batch`, which the caller
    /// publishes. It fails, and marks the member as unhealthy, if this program cannot read the
    /// entry or the new format, or if the new state differs from the majority's.
    fn apply_committed(&mut self, entry: Entry, batch: &mut AppliedBatch) -> Result<(), io::Error> {
        let id = entry.log_id();
        // Raft's own entries have no commands. They still pass through the fold, which advances the
        // view's index.
        let record = match entry.payload {
            Payload::Blank => None,
            Payload::Membership(membership) => {
                self.shared.set_members(0, membership.nodes().map(|(id, _)| *id).collect());
                self.membership = StoredMembership::new(Some(id), membership);
                None
            }
            Payload::Normal(record) => Some(record.bytes),
        };
        let (commands, applied) =
            apply_entry(&mut self.state, id.index, record.as_ref()).map_err(|error| {
                // Skipping the entry would make this member's state differ, so it must stop.
                let is_later = matches!(error, RecordError::Version(_));
                let error = format!("entry {} of the log cannot be read: {error}", id.index);
                let health = if is_later { Health::Outdated } else { Health::Disk };
                self.shared.mark_unhealthy(health(error.clone()));
                io::Error::new(io::ErrorKind::InvalidData, error)
            })?;

        // Only such an event can raise the format, and reading it for each entry would cost time.
        if applied.events.iter().any(|event| &*event.object.key.resource == cluster::RESOURCE) {
            self.check_format()?;
        }
        if self.snapshots.tuning.injected(Bug::CommandAppliedTwice) {
            self.state.forget_outcomes();
        }
        assert_eq!(commands.len(), applied.outcomes.len(), "each command has one outcome");

        // The history and the size limits follow each entry. Outcomes are collected only if a
        // caller waits on this member.
        self.note(Some((&commands, &applied)));
        self.shared.sizes.note(&applied.events);
        batch.events.extend(applied.events);
        if !self.shared.pending.is_empty() {
            batch.outcomes.extend(commands.iter().map(|command| command.id).zip(applied.outcomes));
        }
        self.applied = Some(id);
        batch.entries += 1;
        self.compare(id.index)
    }

    /// Stops the member if the cluster has a format that it cannot read.
    fn check_format(&self) -> Result<(), io::Error> {
        let format = self.state.view().cluster().format;
        let known = self.snapshots.format_max();
        if format <= known {
            return Ok(());
        }
        let error =
            format!("the cluster has format {format}, but this program reads only format {known}");
        self.shared.mark_unhealthy(Health::Outdated(error.clone()));
        Err(io::Error::new(io::ErrorKind::InvalidData, error))
    }

    fn diverged(&self, index: u64, error: &str) -> io::Error {
        self.shared.mark_unhealthy(Health::Diverged { index, reason: error.to_owned() });
        io::Error::other(format!("the state at log index {index} differs: {error}"))
    }

    /// Publishes the view first, so that every watcher, reader and caller who is woken afterwards
    /// can see the change.
    fn publish(&self, batch: AppliedBatch) {
        assert!(batch.responders.len() <= batch.entries, "only applied entries are acknowledged");
        let Some(applied) = self.applied else { return };
        let view = self.state.view();
        let revision = view.revision();
        self.shared.published.publish(view);
        if let Some(last) = batch.events.last() {
            assert_eq!(last.revision, revision, "a batch's events end at the revision of its view");
            self.shared.hub.publish(&batch.events, revision);
        }
        self.shared.applied.raise(applied.index);
        self.shared.revision.raise(revision.0);
        // A new leader waits for this, because it then has all entries of earlier terms.
        self.shared.applied_term.send_if_modified(|term| {
            let grown = *term < term_of(&applied);
            *term = term_of(&applied);
            grown
        });
        for (id, outcome) in batch.outcomes {
            self.shared.pending.complete(id, outcome);
        }
        for responder in batch.responders {
            responder.send(());
        }
    }

    /// Captures the current state for a checkpoint. The state is cloned in O(1), and written later.
    fn builder(&self) -> SnapshotBuilder {
        let index = self.state.view().index();
        let snapshots = self.snapshots.clone();
        let read = snapshots.log.reader().chain_at(index);
        let chain = match read.or_else(|error| snapshots.chain_at(index).map(Some).ok_or(error)) {
            // Only an empty log lacks the last applied entry.
            Ok(chain) => chain.unwrap_or_default(),
            Err(error) => return SnapshotBuilder { snapshot: Err(Arc::new(error)), snapshots },
        };
        self.shared.sizes.note_checkpoint(self.state.view().revision());

        let more = |id: LogId| log_id(term_of(&id), id.index + 1);
        let last = if self.snapshots.tuning.injected(Bug::CheckpointIndexTooHigh) {
            self.applied.map(more)
        } else {
            self.applied
        };
        let meta = SnapshotMeta { last_log_id: last, last_membership: self.membership.clone() };
        let highest_member = self.shared.highest_member();
        let snapshot = StateSnapshot { meta, state: self.state.clone(), chain, highest_member };
        SnapshotBuilder { snapshot: Ok(snapshot), snapshots }
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = StateSnapshot;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut entries = entries.fuse();
        let mut total_bytes = 0;
        while let Some(first) = entries.next().await {
            let mut batch = Vec::new();
            let mut bytes = 0;
            // Entries that are ready share one published view, but none waits for a later one.
            let ready = std::iter::from_fn(|| entries.next().now_or_never().flatten());
            for next in std::iter::once(first).chain(ready).take(APPLY_BATCH_ENTRIES_MAX) {
                let (entry, responder) = next?;
                bytes += payload_size(&entry.payload);
                batch.push((entry, responder));
                if bytes >= READ_BYTES_MAX {
                    break;
                }
            }

            if model::rare_branch!("apply-delayed") {
                rt::sleep(crate::limits::RARE_DELAY).await;
            }
            total_bytes += bytes;
            // A change of thread costs more than a small batch. A large one would delay other
            // tasks.
            if total_bytes <= INLINE_APPLY_BYTES_MAX
                && !model::rare_branch!("apply-on-other-thread")
            {
                self.apply_batch(batch)?;
            } else {
                self.run_blocking(|machine| machine.apply_batch(batch)).await?;
            }
        }
        Ok(())
    }

    /// Returns a builder if a checkpoint is forced, requested or due. The cost of a checkpoint
    /// grows with the state, so one is due only after as many entries as there are objects.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        let view = self.state.view();
        let objects: usize = view.resources().map(|resource| view.count(resource, None)).sum();
        let due =
            self.snapshots.index() + self.snapshots.tuning.checkpoint_entries.max(objects as u64);
        let checkpoint_requested =
            self.snapshots.checkpoint_requested.swap(false, Ordering::SeqCst);
        let is_due = view.index() >= due || model::rare_branch!("checkpoint-taken-early");
        let builder = (force || checkpoint_requested || is_due).then(|| self.builder())?;
        // A failed build would stop Raft, but a later entry can have the checkpoint instead.
        if let Err(error) = &builder.snapshot
            && !force
        {
            tracing::warn!(%error, "cannot read the last applied entry; postponing the checkpoint");
            return None;
        }
        Some(builder)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.builder()
    }

    /// Replaces the state with a snapshot from the leader: saves it, restores it, and publishes it.
    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: StateSnapshot,
    ) -> Result<(), io::Error> {
        let snapshot = StateSnapshot { meta: meta.clone(), ..snapshot };
        // Raft deletes the entries that the snapshot covers, so it must be durable first.
        let saved = self.snapshots.save_received(snapshot.clone(), self.shared.clone()).await;
        saved.inspect_err(|error| {
            self.shared.mark_unhealthy(Health::Disk(format!(
                "saving the snapshot from the leader failed: {error}"
            )));
        })?;
        let restore = move |machine: &mut Self| {
            let earlier = machine.membership.clone();
            machine.restore(&snapshot);
            model::mark!(
                "snapshot-removed-a-voter",
                if earlier.voter_ids().any(|id| machine.membership.get_node(&id).is_none())
            );
            if earlier.log_id() != machine.membership.log_id()
                && machine.snapshots.tuning.injected(Bug::SnapshotMembershipIgnored)
            {
                machine.membership = earlier;
            }
            Ok(())
        };
        self.run_blocking(restore).await?;
        tracing::info!(
            index = self.state.view().index(),
            revision = self.state.view().revision().0,
            "installed a snapshot from the leader; continuing with the entries after it"
        );
        model::mark!(
            "snapshot-installed-with-pending-commands",
            if !self.shared.pending.is_empty()
        );
        // The snapshot skipped entries. Callers that wait for their commands get the outcomes that
        // the state has stored.
        let known = self.shared.pending.ids().into_iter();
        let outcomes =
            known.filter_map(|id| outcome(&self.state, id).map(|outcome| (id, outcome))).collect();
        self.publish(AppliedBatch { outcomes, ..AppliedBatch::default() });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<StateSnapshot>>, io::Error> {
        Ok(self
            .snapshots
            .newest()
            .map(|snapshot| Snapshot { meta: snapshot.meta.clone(), snapshot }))
    }
}

/// Builds a snapshot of the state at the time of its creation, while the state machine continues to
/// apply entries.
pub(crate) struct SnapshotBuilder {
    /// The captured state, or an error if the log's hash cannot be read. A follower would continue
    /// from a wrong hash.
    snapshot: Result<StateSnapshot, Arc<LogError>>,
    snapshots: SnapshotStore,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = StateSnapshot;

    async fn build_snapshot(&mut self) -> Result<Snapshot<StateSnapshot>, io::Error> {
        let snapshot = self.snapshot.clone().map_err(io::Error::other)?;
        self.snapshots.save(snapshot.clone()).await?;
        Ok(Snapshot { meta: snapshot.meta.clone(), snapshot })
    }
}
