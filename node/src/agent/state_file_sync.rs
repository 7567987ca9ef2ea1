//! Saves the loop's objects in the state file, and reads them if no member answers when the agent
//! starts. The Services, slices and routes of a large cluster go to a second file, which has its
//! own schedule.
//!
//! Restored objects may be outdated. They start only pods that already have a sandbox here and that
//! `restored.rs` allows. The agent removes no orphan and reports no status until a member has sent
//! all objects again.
use super::context::NodeContext;
use super::events::Event;
use super::loop_event::LoopEvent;
use super::object_cache::ObjectKey;
use super::offline::{OfflineEvent, StateFiles, pods_with_sandboxes, read, save};
use super::pod_manager::PodManager;
use super::pod_state::PodState;
use super::save_schedule::{SaveResult, SaveSchedule};
use super::saved_state::{SavedPod, SavedState};
use super::shutdown;
use crate::limits::{
    ELECTION_WAIT, MEMBER_WAIT, MEMBER_WAIT_STEP, SAVE_SLOW, SAVE_TOGETHER_BYTES_MAX,
};
use api::kinds::core::persistent_volume::node_secrets;
use api::kinds::core::pod::references;
use api::parts::{Choice, Part};
use api::typed::core_v1::{PersistentVolume, Pod, Secret};
use model::revision::Millis;
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) struct StateFileSync {
    files: StateFiles,
    pub(super) saves: SaveSchedule,
    cluster_saves: SaveSchedule,
    /// Whether the first file refers to the second; `None` until it is saved or read.
    is_split: Option<bool>,
    /// The start of the running save, until it is reported as slow.
    saving_since: Option<rt::Instant>,
    /// The file was removed because the part is switched off.
    switched_off: bool,
    member_answered: bool,
    /// The file's interrupted pods whose objects have not arrived yet. `None` until the file is
    /// read: no save may replace it before, and so no end of a pod is reported.
    interrupted: Option<BTreeSet<String>>,
    /// An Event that waits for a session.
    warning: Option<Event>,
}

/// The work that the loop must do after an [`OfflineEvent`].
pub(super) enum FollowUp {
    None,
    /// Use the saved objects. The set has the uids of the pods that have a sandbox.
    Restore(SavedState, BTreeSet<String>),
    /// Send the deferred reports of the pods with these uids.
    Report(BTreeSet<String>),
}

impl StateFileSync {
    pub(super) fn new(files: StateFiles) -> Self {
        Self {
            files,
            cluster_saves: SaveSchedule::default(),
            is_split: None,
            saves: SaveSchedule::default(),
            saving_since: None,
            switched_off: false,
            member_answered: false,
            interrupted: None,
            warning: None,
        }
    }

    /// Records that an object was added, changed or removed.
    pub(super) fn record_change(&mut self, key: &ObjectKey) {
        if self.is_split == Some(true) && key.is_cluster_wide() {
            self.cluster_saves.record_change();
        } else {
            self.saves.record_change();
        }
    }

    /// Records the pods and the layout of the files that were just read.
    pub(super) fn record_read(&mut self, pods: BTreeSet<String>, is_split: bool) {
        self.saves.record_read(pods);
        self.is_split = Some(is_split);
    }

    /// Reads the interrupted pods, which no member knows of, and begins to wait for a member.
    pub(super) fn start(&self, context: &NodeContext) {
        let file = self.files.node.clone();
        context.tasks.spawn("state file read", async move {
            // An unreadable file is reported if the agent needs its objects.
            let saved = read(&*file).await.ok().flatten().unwrap_or_default();
            LoopEvent::Offline(OfflineEvent::Opened(saved))
        });
        self.wait_for_member(Duration::ZERO, context);
    }

    /// Ends the interrupted pods whose objects have arrived.
    pub(super) fn end_interrupted(&mut self, pods: &mut PodManager, context: &NodeContext) {
        let Some(interrupted) = &mut self.interrupted else { return };
        interrupted.retain(|uid| {
            let Some(state) = pods.get_mut(uid) else { return !context.cache_synced };
            model::mark!("interrupted-pod-ended-after-reboot");
            shutdown::end_interrupted(state, context);
            false
        });
    }

    /// Handles the end of a wait, a read or a save. A member's objects are newer than those of the
    /// file, so the file is not used while there is a session or after one has sent all objects.
    pub(super) fn handle(&mut self, event: OfflineEvent, context: &NodeContext) -> FollowUp {
        match event {
            OfflineEvent::Waited(_) | OfflineEvent::Read(..) if context.cache_synced => {}
            OfflineEvent::Waited(waited) => self.wait_for_member(waited, context),
            OfflineEvent::MemberAnswered => self.member_answered = true,
            OfflineEvent::Read(..) if context.outbox.connected => {
                self.wait_for_member(Duration::ZERO, context);
            }
            OfflineEvent::Read(Ok(Some(saved)), sandboxes) => {
                model::mark!("node-started-from-state-file");
                return FollowUp::Restore(saved, sandboxes);
            }
            OfflineEvent::Read(Ok(None), _) => tracing::info!(
                "no member answers and there is no state file; pods start when a member answers"
            ),
            OfflineEvent::Read(Err(error), _) => {
                model::mark!("state-file-unreadable");
                let effect = "pods start only when a member answers, and the file is then \
                    replaced; check the node's disk";
                self.warn("StateFileUnreadable", &error, effect);
            }
            OfflineEvent::Opened(saved) => self.open(saved, context),
            OfflineEvent::PauseEnded => self.saves.end_pause(),
            OfflineEvent::Saved(result) => return self.finish_save(&result),
            OfflineEvent::ClusterPauseEnded => self.cluster_saves.end_pause(),
            OfflineEvent::ClusterSaved(result) => {
                if let SaveResult::Removed(error) | SaveResult::Outdated(error) = &result {
                    let effect = "after a reboot, Services may be outdated or pods may wait for a \
                        member; check the node's disk";
                    self.warn("StateFileNotSaved", error, effect);
                }
                self.cluster_saves.finish(&result);
            }
        }
        FollowUp::None
    }

    /// Takes over the file of the last agent. That agent may have saved Secrets without being asked
    /// to, and they must go even if no member ever answers.
    fn open(&mut self, mut saved: SavedState, context: &NodeContext) {
        self.interrupted = Some(saved.interrupted.clone());
        if saved.remove_unwanted_secrets() {
            self.saves.begin(saved.pods.keys().cloned().collect());
            // This save lacks the objects that have arrived meanwhile.
            self.saves.record_change();
            self.start_save(Some(saved), context);
        }
    }

    fn start_save(&mut self, saved: Option<SavedState>, context: &NodeContext) {
        self.saving_since = Some(rt::now());
        let file = self.files.node.clone();
        context.tasks.spawn("state file save", async move {
            LoopEvent::Offline(OfflineEvent::Saved(save(&*file, saved).await))
        });
    }

    /// Waits one more step, or reads the file if the agent has waited long enough.
    fn wait_for_member(&self, waited: Duration, context: &NodeContext) {
        let limit = if self.member_answered { ELECTION_WAIT } else { MEMBER_WAIT };
        if context.outbox.connected || waited < limit {
            let event = OfflineEvent::Waited(waited + MEMBER_WAIT_STEP);
            return send_after(MEMBER_WAIT_STEP, event, context);
        }

        let files = self.files.clone();
        let runtime = context.interfaces.runtime.clone();
        context.tasks.spawn("state file read", async move {
            let saved = files.read().await;
            LoopEvent::Offline(OfflineEvent::Read(saved, pods_with_sandboxes(&*runtime).await))
        });
    }

    /// Starts the next save or the pause before it, and sends a waiting Event. The loop calls it
    /// after every event, so it only starts tasks and never waits for the disk.
    ///
    /// The result can name pods whose reports have waited for a save, and which the loop must now
    /// send.
    pub(super) fn sync(
        &mut self,
        pods: &PodManager,
        context: &mut NodeContext,
        now: Millis,
    ) -> FollowUp {
        // A save that hangs returns no error, but holds back the reports of ended pods. So it gets
        // a warning, which becomes an Event as soon as there is a session.
        if self.saving_since.take_if(|since| rt::now().since(*since) > SAVE_SLOW).is_some() {
            let error = format!("writing the state file takes more than {} s", SAVE_SLOW.as_secs());
            let effect = "the node cannot report the end of a pod; check its disk";
            self.warn("StateFileNotSaved", &error, effect);
        }
        if context.outbox.connected
            && let Some(event) = self.warning.take()
        {
            context.outbox.record_node_event(&event);
        }

        // A change first starts a pause, in which further changes are collected for the same save.
        self.sync_cluster_file(context);
        if let Some(pause) = self.saves.begin_pause() {
            send_after(pause, OfflineEvent::PauseEnded, context);
        }

        // The old file must be read before it is replaced. Only it knows which pods the last
        // shutdown has interrupted.
        let Some(interrupted) = &self.interrupted else { return FollowUp::None };
        if !self.saves.is_due() {
            return FollowUp::None;
        }

        // If the operator has switched the file off, a save without content removes it.
        let choice = context.cache.choice(Part::StateFile);
        let enabled = choice == Choice::Builtin || choice.saves_secrets();
        let saved = enabled.then(|| state_to_save(pods, interrupted, context, now));

        // When the Services move to or from the second file, that file must follow at once.
        let is_split = saved.as_ref().is_some_and(|saved| saved.is_split);
        if self.is_split.replace(is_split) != Some(is_split) {
            self.cluster_saves.hurry();
            self.sync_cluster_file(context);
        }
        self.saves.begin(saved.iter().flat_map(|saved| saved.pods.keys().cloned()).collect());

        // The file is removed already. The save still counts, so that deferred reports are sent.
        if self.switched_off && !enabled {
            return self.finish_save(&SaveResult::Saved { bytes: 0 });
        }

        self.switched_off = !enabled;
        self.start_save(saved, context);
        FollowUp::None
    }

    /// Starts the next save of the second file, or the pause before it. Removes that file while the
    /// first one does not refer to it.
    fn sync_cluster_file(&mut self, context: &NodeContext) {
        let Some(file) = self.files.cluster.clone() else { return };
        if let Some(pause) = self.cluster_saves.begin_pause() {
            send_after(pause, OfflineEvent::ClusterPauseEnded, context);
        }
        if !self.cluster_saves.is_due() {
            return;
        }

        self.cluster_saves.begin(BTreeSet::new());
        let saved = (self.is_split == Some(true)).then(|| SavedState {
            objects: context.cache.cluster_wide_texts().collect(),
            ..SavedState::default()
        });
        context.tasks.spawn("state file save", async move {
            LoopEvent::Offline(OfflineEvent::ClusterSaved(save(&*file, saved).await))
        });
    }

    /// Warns about a failed save, and returns the reports that have waited for the save.
    fn finish_save(&mut self, result: &SaveResult) -> FollowUp {
        self.saving_since = None;
        match result {
            SaveResult::Saved { .. } => {}
            SaveResult::Removed(error) => {
                model::mark!("state-file-removed-after-failed-save");
                let effect =
                    "after a reboot, pods would wait for a member; free space on the node's disk";
                self.warn("StateFileNotSaved", error, effect);
            }
            SaveResult::Outdated(error) => {
                model::mark!("state-file-left-outdated");
                self.switched_off = false;
                let effect = "the node cannot report the end of a pod; make its disk writable";
                self.warn("StateFileNotSaved", error, effect);
            }
        }
        FollowUp::Report(self.saves.finish(result))
    }

    fn warn(&mut self, reason: &'static str, error: &str, effect: &str) {
        tracing::warn!(error, "the state file is unusable: {effect}");
        self.warning = Some(Event::warning(reason, "", format!("{error}: {effect}")));
    }
}

fn send_after(pause: Duration, event: OfflineEvent, context: &NodeContext) {
    context.tasks.spawn("state file timer", async move {
        rt::sleep(pause).await;
        LoopEvent::Offline(event)
    });
}

/// Collects what an agent needs to run the node's pods without a member. It leaves out the pods
/// that have ended or are terminating, so that they never start again. The file is not encrypted,
/// so it gets Secrets only if the operator asks, and only those that a saved pod or a volume needs.
fn state_to_save(
    pods: &PodManager,
    interrupted: &BTreeSet<String>,
    context: &NodeContext,
    now: Millis,
) -> SavedState {
    let mut saved = SavedState { domain: context.defaults.domain.clone(), ..SavedState::default() };
    // An interrupted pod stays listed until a member has stored its end, also over further reboots.
    saved.interrupted.extend(interrupted.iter().cloned());
    saved.interrupted.extend(pods.select(|state| state.is_interrupted(now)));

    let mut needed = BTreeSet::new();
    for state in pods.iter().filter(|state| runs_after_reboot(state, context, now)) {
        let key = state.key();
        let secrets = context.cache.get(&key).into_iter().flat_map(references::secrets);
        needed.extend(secrets.map(|name| ObjectKey::new(Secret::RESOURCE, &state.namespace, name)));
        needed.insert(key);
        let pod = SavedPod { address: state.address, tokens: state.tokens.saved() };
        saved.pods.insert(state.uid.clone(), pod);
    }

    let secrets = context.cache.list(PersistentVolume::RESOURCE).flat_map(node_secrets);
    needed.extend(secrets.map(|key| ObjectKey::new(&key.resource, &key.namespace, &key.name)));

    let is_needed = |key: &ObjectKey| {
        !matches!(&*key.resource, Pod::RESOURCE | Secret::RESOURCE) || needed.contains(key)
    };
    let objects = context.cache.texts().filter(|(key, _)| is_needed(key));
    saved.objects = objects.map(|(key, json)| (key.resource.clone(), json.clone())).collect();

    saved.has_secrets = context.cache.choice(Part::StateFile).saves_secrets()
        && !pods.iter().any(PodState::lacks_secrets);
    saved.remove_unwanted_secrets();

    // Many Services get a file of their own, so that a change of a pod does not write them again.
    saved.is_split = context.cache.cluster_wide_bytes() > SAVE_TOGETHER_BYTES_MAX;
    if !saved.is_split {
        saved.objects.extend(context.cache.cluster_wide_texts());
    }
    saved
}

/// Returns whether the state file should start the pod again after a reboot.
fn runs_after_reboot(state: &PodState, context: &NodeContext, now: Millis) -> bool {
    if state.should_run(now) {
        return true;
    }
    // Without a member, nothing replaces a server that the shutdown stops, so it must run again.
    let is_stopped_server = state.is_shutting_down(now) && !state.is_interrupted(now);
    is_stopped_server && !context.outbox.connected
}
