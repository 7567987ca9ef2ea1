//! The sync loop's events for running without a member, and the calls that it makes in
//! separate tasks.
use super::health;
use super::save_schedule::SaveResult;
use super::saved_state::SavedState;
use crate::limits::{MAKE_WAIT_FIRST, RELIST_EVERY};
use crate::runtime::Runtime;
use crate::state_file::StateFile;
use model::backoff::doubling;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(crate) enum OfflineEvent {
    /// The agent has waited for a member for this long.
    Waited(Duration),
    /// A member has accepted a connection.
    MemberAnswered,
    /// The file's content, and the uids of the pods that have a sandbox.
    Read(Result<Option<SavedState>, String>, BTreeSet<String>),
    /// The file as the last agent has left it; empty if it is missing or unreadable.
    Opened(SavedState),
    PauseEnded,
    Saved(SaveResult),
    ClusterPauseEnded,
    ClusterSaved(SaveResult),
}

#[derive(Clone)]
pub(crate) struct StateFiles {
    pub(super) node: Arc<dyn StateFile>,
    /// Holds the Services, slices and routes if they are large.
    pub(super) cluster: Option<Arc<dyn StateFile>>,
}

impl StateFiles {
    /// Returns the content of both files, or `None` if there is no state file.
    pub(super) async fn read(&self) -> Result<Option<SavedState>, String> {
        let Some(mut saved) = read(&*self.node).await? else { return Ok(None) };
        if let (true, Some(file)) = (saved.is_split, &self.cluster) {
            let cluster = read(&**file).await?.ok_or("the state file of Services is missing")?;
            saved.objects.extend(cluster.objects);
        }
        Ok(Some(saved))
    }
}

/// Reads and decodes one file. Returns `None` if there is no file.
pub(super) async fn read(file: &dyn StateFile) -> Result<Option<SavedState>, String> {
    let content = file.read().await.map_err(|error| error.to_string())?;
    content.as_deref().map(SavedState::decode).transpose()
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
            Err(error) => tracing::warn!(%error, "listing the pods to restore failed; will retry"),
        }
        rt::sleep(doubling(MAKE_WAIT_FIRST, failures, RELIST_EVERY)).await;
        failures += 1;
    }
}
