//! Saves the loop's objects in the state file, and restores them if no leader answers when the
//! agent starts.
//!
//! Restored objects may be outdated. They start only pods that already have a sandbox here, and the
//! agent removes no orphan and reports no status until a leader has sent all objects again.
use super::{LoopEvent, PODS, SyncLoop};
use crate::agent::events::Event;
use crate::agent::network_sync::NetworkPart;
use crate::agent::object_cache::ObjectKey;
use crate::agent::offline::{OfflineEvent, pods_with_sandboxes, save};
use crate::agent::save_schedule::SaveResult;
use crate::agent::saved_state::{SavedPod, SavedState};
use crate::limits::{ELECTION_WAIT_SECONDS, LEADER_WAIT_SECONDS, SAVE_SLOW};
use api::kinds::core::pod::references;
use api::parts::{Choice, Part};
use std::collections::BTreeSet;
use std::time::Duration;

const SECRETS: &str = "secrets";

impl SyncLoop {
    /// Whether the cache is complete, though perhaps outdated.
    pub(super) fn has_objects(&self) -> bool {
        self.cache_synced || self.offline.restored
    }

    pub(super) fn handle_offline(&mut self, event: OfflineEvent) {
        match event {
            OfflineEvent::Waited(_) | OfflineEvent::Read(..) if self.cache_synced => {}
            OfflineEvent::Waited(seconds) => self.wait_for_leader(seconds),
            OfflineEvent::MemberAnswered => self.offline.member_answered = true,
            OfflineEvent::Read(..) if self.connected => self.wait_for_leader(0),
            OfflineEvent::Read(Ok(Some(saved)), sandboxes) => self.restore(saved, &sandboxes),
            OfflineEvent::Read(Ok(None), _) => {
                tracing::info!(
                    "no leader answers and there is no state file; pods start when a leader answers"
                );
            }
            OfflineEvent::Read(Err(error), _) => {
                let effect = "pods start only when a leader answers, and the file is then \
                    replaced; check the node's disk";
                self.warn("StateFileUnreadable", &error, effect);
            }
            OfflineEvent::PauseEnded => self.offline.saves.end_pause(),
            OfflineEvent::Saved(result) => self.finish_save(&result),
        }
    }

    /// Counts single seconds, so that neither a jump of the clock nor a pause of the process
    /// shortens the wait.
    pub(super) fn wait_for_leader(&self, seconds: u32) {
        let limit =
            if self.offline.member_answered { ELECTION_WAIT_SECONDS } else { LEADER_WAIT_SECONDS };
        if self.connected || seconds < limit {
            return self.send_after(
                Duration::from_secs(1),
                OfflineEvent::Waited(seconds.saturating_add(1)),
            );
        }
        let (file, runtime) = (self.offline.file.clone(), self.interfaces.runtime.clone());
        self.spawn("state file read", async move {
            let saved = file
                .read()
                .await
                .map_err(|error| error.to_string())
                .and_then(|content| content.as_deref().map(SavedState::decode).transpose());
            LoopEvent::Offline(OfflineEvent::Read(saved, pods_with_sandboxes(&*runtime).await))
        });
    }

    fn send_after(&self, pause: Duration, event: OfflineEvent) {
        self.spawn("state file timer", async move {
            rt::sleep(pause).await;
            LoopEvent::Offline(event)
        });
    }

    fn restore(&mut self, saved: SavedState, sandboxes: &BTreeSet<String>) {
        self.defaults.domain = saved.domain;
        self.offline.restored = true;
        for key in self.cache.restore(saved.objects) {
            let uid = self.cache.get(&key).and_then(|object| object["metadata"]["uid"].as_str());
            // A pod without a sandbox has never started, or has been removed.
            if uid.is_some_and(|uid| saved.pods.contains_key(uid) && !sandboxes.contains(uid)) {
                self.cache.remove(&key);
            } else {
                self.handle_change(&key);
            }
        }
        self.offline.saves.record_read(saved.pods.keys().cloned().collect());
        for (uid, pod) in saved.pods {
            let Some(state) = self.pods.get_mut(&uid) else { continue };
            state.admission.get_or_insert(Ok(()));
            state.address = state.address.or(pod.address);
            state.tokens.restore(pod.tokens);
        }
        self.network.schedule(&NetworkPart::ALL, rt::wall().0);
        tracing::warn!(
            pods = self.pods.len(),
            "no leader answers; using the objects of the state file until one does"
        );
    }

    /// Starts the next save or the pause before it, and sends a waiting Event.
    pub(super) fn sync_state_file(&mut self, now: u64) {
        if self.offline.saving_since.take_if(|since| rt::now().since(*since) > SAVE_SLOW).is_some()
        {
            let error = format!("writing the state file takes more than {} s", SAVE_SLOW.as_secs());
            self.warn(
                "StateFileNotSaved",
                &error,
                "the node cannot report the end of a pod; check its disk",
            );
        }
        if let Some(event) = self.offline.warning.take_if(|_| self.connected) {
            let object = self.recorder.node_event(&self.interfaces.node, &event, now);
            self.send_event(object);
        }
        if let Some(pause) = self.offline.saves.begin_pause() {
            self.send_after(Duration::from_millis(pause), OfflineEvent::PauseEnded);
        }
        if !self.offline.saves.is_due() {
            return;
        }
        let enabled = self.cache.choice(Part::StateFile) == Choice::Builtin;
        let saved = enabled.then(|| self.state_to_save(now));
        self.offline
            .saves
            .begin(saved.iter().flat_map(|saved| saved.pods.keys().cloned()).collect());
        if std::mem::replace(&mut self.offline.switched_off, !enabled) && !enabled {
            return self.finish_save(&SaveResult::Saved { bytes: 0 });
        }
        self.offline.saving_since = Some(rt::now());
        let file = self.offline.file.clone();
        self.spawn("state file save", async move {
            LoopEvent::Offline(OfflineEvent::Saved(save(&*file, saved).await))
        });
    }

    /// Leaves out the pods that have ended or are terminating, and the Secrets that no other pod
    /// needs.
    fn state_to_save(&self, now: u64) -> SavedState {
        let mut saved =
            SavedState { domain: self.defaults.domain.clone(), ..SavedState::default() };
        let mut needed = BTreeSet::new();
        for (uid, state) in self.pods.iter().filter(|(_, state)| state.should_run(now)) {
            let key = ObjectKey::new(PODS, &state.namespace, &state.name);
            let secrets = self.cache.get(&key).into_iter().flat_map(references::secrets);
            needed.extend(secrets.map(|name| ObjectKey::new(SECRETS, &state.namespace, name)));
            needed.insert(key);
            saved.pods.insert(
                uid.clone(),
                SavedPod { address: state.address, tokens: state.tokens.saved() },
            );
        }
        let is_needed =
            |key: &ObjectKey| !matches!(&*key.resource, PODS | SECRETS) || needed.contains(key);
        let objects = self.cache.texts().filter(|(key, _)| is_needed(key));
        saved.objects = objects.map(|(key, json)| (key.resource.clone(), json.clone())).collect();
        saved
    }

    fn finish_save(&mut self, result: &SaveResult) {
        self.offline.saving_since = None;
        match result {
            SaveResult::Saved { .. } => {}
            SaveResult::Removed(error) => {
                let effect =
                    "after a reboot, pods would wait for a leader; free space on the node's disk";
                self.warn("StateFileNotSaved", error, effect);
            }
            SaveResult::Outdated(error) => {
                self.offline.switched_off = false;
                self.warn(
                    "StateFileNotSaved",
                    error,
                    "the node cannot report the end of a pod; make its disk writable",
                );
            }
        }
        for uid in self.offline.saves.finish(result) {
            self.report_status(&uid);
        }
    }

    fn warn(&mut self, reason: &'static str, error: &str, effect: &str) {
        tracing::warn!(error, "the state file is unusable: {effect}");
        self.offline.warning = Some(Event::warning(reason, "", format!("{error}: {effect}")));
    }
}
