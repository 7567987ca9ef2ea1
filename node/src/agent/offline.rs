//! The sync loop's state and events for running without a leader, and the calls that it makes in
//! separate tasks.
use super::events::Event;
use super::health;
use super::save_schedule::{SaveResult, SaveSchedule};
use super::saved_state::SavedState;
use crate::limits::{MAKE_WAIT_FIRST, RELIST_EVERY};
use crate::pod::backoff::doubling;
use crate::runtime::Runtime;
use crate::state_file::StateFile;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(crate) enum OfflineEvent {
    /// The agent has waited for a leader for this many seconds.
    Waited(u32),
    /// A member has accepted a connection.
    MemberAnswered,
    /// The file's content, and the uids of the pods that have a sandbox.
    Read(Result<Option<SavedState>, String>, BTreeSet<String>),
    PauseEnded,
    Saved(SaveResult),
}

pub(super) struct OfflineState {
    pub(super) file: Arc<dyn StateFile>,
    pub(super) saves: SaveSchedule,
    /// The start of the running save, until it is reported as slow.
    pub(super) saving_since: Option<rt::Instant>,
    /// The cache was filled from the file.
    pub(super) restored: bool,
    /// The file was removed because the part is switched off.
    pub(super) switched_off: bool,
    pub(super) member_answered: bool,
    /// An Event that waits for a session.
    pub(super) warning: Option<Event>,
}

impl OfflineState {
    pub(super) fn new(file: Arc<dyn StateFile>) -> Self {
        let saves = SaveSchedule::default();
        Self {
            file,
            saves,
            saving_since: None,
            restored: false,
            switched_off: false,
            member_answered: false,
            warning: None,
        }
    }
}

/// Writes the file. Removes it if there is nothing to save, or if the write fails.
pub(super) async fn save(file: &dyn StateFile, saved: Option<SavedState>) -> SaveResult {
    let Some(saved) = saved else {
        return file
            .remove()
            .await
            .map_err(|error| error.to_string())
            .map_or_else(SaveResult::Outdated, |()| SaveResult::Saved { bytes: 0 });
    };
    let write = async {
        let content = saved.encode()?;
        let bytes = content.len() as u64;
        file.replace(content).await.map(|()| bytes).map_err(|error| error.to_string())
    };
    match write.await {
        Ok(bytes) => SaveResult::Saved { bytes },
        Err(error) => file
            .remove()
            .await
            .map_err(|error| error.to_string())
            .map_or_else(SaveResult::Outdated, |()| SaveResult::Removed(error)),
    }
}

/// Retries until the runtime answers, because it may still be starting after a reboot.
pub(super) async fn pods_with_sandboxes(runtime: &dyn Runtime) -> BTreeSet<String> {
    let mut failures = 0;
    loop {
        match health::with_timeout(runtime.list(None)).await {
            Ok(views) => return views.into_iter().map(|view| view.uid).collect(),
            Err(error) => tracing::warn!(error, "listing the pods to restore failed; will retry"),
        }
        rt::sleep(Duration::from_millis(doubling(MAKE_WAIT_FIRST, RELIST_EVERY, failures))).await;
        failures += 1;
    }
}
