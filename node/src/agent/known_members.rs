//! The link addresses at which the agent looks for a member. Each session brings the membership,
//! and the agent saves it for its next start.
use crate::limits::{MAKE_WAIT_FIRST, MAKE_WAIT_MAX};
use crate::state_file::StateFile;
use model::backoff::doubling;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Notify;

/// The addresses of the members that the node knows. Clones share their state.
#[derive(Clone)]
pub struct KnownMembers(Arc<MemberLists>);

struct MemberLists {
    /// The addresses from `--join`, and those that the node learned when it joined. They stay in
    /// use, because they may be the only way to the members, such as through a port forwarding.
    configured: Vec<String>,
    /// The newest membership.
    learned: Mutex<Vec<String>>,
    changed: Notify,
    file: Arc<dyn StateFile>,
}

impl KnownMembers {
    /// Reads the membership that an earlier agent has saved in `file`.
    pub async fn load(configured: Vec<String>, file: Arc<dyn StateFile>) -> Self {
        let saved = match file.read().await {
            Ok(None) => Ok(Vec::new()),
            Ok(Some(content)) => serde_json::from_slice(&content).map_err(|e| e.to_string()),
            Err(error) => Err(error.to_string()),
        };
        let learned = Mutex::new(saved.unwrap_or_else(|error| {
            tracing::warn!(error, "cannot read the saved members; using the configured ones");
            Vec::new()
        }));
        Self(Arc::new(MemberLists { configured, learned, changed: Notify::new(), file }))
    }

    /// Returns the newest membership, followed by the configured addresses that it lacks.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let learned = self.0.learned.lock();
        let others = self.0.configured.iter().filter(|address| !learned.contains(address));
        learned.iter().chain(others).cloned().collect()
    }

    /// Returns the same as [`Self::addresses`], with each of the two groups in random order.
    pub(super) fn shuffled(&self) -> Vec<String> {
        let learned = self.0.learned.lock().clone();
        let mut others = self.0.configured.clone();
        others.retain(|address| !learned.contains(address));
        [learned, others].map(super::session::dial::shuffled).concat()
    }

    /// Returns the configured addresses, followed by the learned ones that they lack.
    #[must_use]
    pub fn configured_first(&self) -> Vec<String> {
        let mut list = self.0.configured.clone();
        for address in self.addresses() {
            if !list.contains(&address) {
                list.push(address);
            }
        }
        list
    }

    /// Returns whether the newest membership has this link address.
    pub(super) fn is_member(&self, link: &str) -> bool {
        self.0.learned.lock().iter().any(|address| address == link)
    }

    pub(super) fn learn(&self, links: Vec<String>) {
        let mut learned = self.0.learned.lock();
        if *learned != links {
            tracing::info!(members = links.join(","), "learned the addresses of the members");
            *learned = links;
            self.0.changed.notify_one();
        }
    }

    /// Saves each new membership. Runs forever.
    pub(super) async fn save(&self) {
        let mut failures = 0_u32;
        loop {
            if failures == 0 {
                self.0.changed.notified().await;
            }
            let content =
                serde_json::to_vec(&*self.0.learned.lock()).expect("strings have a JSON form");
            let Err(error) = self.0.file.replace(content).await else {
                failures = 0;
                continue;
            };
            tracing::warn!(%error, "cannot save the addresses of the members; will retry");
            rt::sleep(doubling(MAKE_WAIT_FIRST, failures, MAKE_WAIT_MAX)).await;
            failures = failures.saturating_add(1);
        }
    }
}
