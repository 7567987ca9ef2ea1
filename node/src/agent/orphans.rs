//! Schedules the removal of orphans: pods that have a sandbox or volumes on this node but are not
//! bound to it (kubelet: `HandlePodCleanups`). Pure.
use super::actions::{RemoveError, RunningPod, UnknownPods};
use crate::limits::{ORPHAN_SEARCH_SOON, RELIST_EVERY};
use crate::runtime::RuntimeError;
use model::revision::Millis;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Orphans {
    search_at: Option<Millis>,
    searching: bool,
    /// The uids whose removal is running, or finished after the last search began.
    removing: BTreeSet<String>,
    finished: Vec<String>,
    /// The orphans that have a running container; `None` until a search has succeeded.
    running: Option<Vec<RunningPod>>,
}

impl Orphans {
    pub(crate) fn schedule_search(&mut self, at: Millis) {
        self.search_at = Some(self.search_at.map_or(at, |scheduled| scheduled.min(at)));
    }

    /// Returns the time of the next search, or `None` while one is running.
    pub(crate) fn next_search(&self) -> Option<Millis> {
        if self.searching { None } else { self.search_at }
    }

    /// Marks a search as running if one is due, and returns whether it did.
    pub(crate) fn begin_search(&mut self, now: Millis) -> bool {
        let due = self.next_search().is_some_and(|at| at <= now);
        if due {
            self.search_at = None;
            self.searching = true;
            for uid in self.finished.drain(..) {
                self.removing.remove(&uid);
            }
        }
        due
    }

    /// Returns the uids of the orphans. `is_bound` protects pods that were bound to this node
    /// during the search.
    pub(crate) fn finish_search(
        &mut self,
        found: Result<UnknownPods, RuntimeError>,
        is_bound: impl Fn(&str) -> bool,
        now: Millis,
    ) -> Vec<String> {
        self.searching = false;
        let mut found = match found {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(%error, "listing pods to find orphans failed; will retry");
                let pause = if self.has_searched() { RELIST_EVERY } else { ORPHAN_SEARCH_SOON };
                self.schedule_search(now + pause);
                return Vec::new();
            }
        };
        found.retain(|uid, _| !is_bound(uid));

        // A removal can hang on a volume after the containers have ended, so only another search
        // tells when the successors of these pods may start.
        self.running = Some(found.values().flatten().cloned().collect());
        if self.running().next().is_some() {
            model::mark!("orphan-pod-still-running");
            self.schedule_search(now + ORPHAN_SEARCH_SOON);
        }
        found.into_keys().collect()
    }

    /// Marks the removal of an orphan as running, and returns whether none was running yet.
    pub(crate) fn begin_removal(&mut self, uid: &str) -> bool {
        self.removing.insert(uid.to_owned())
    }

    /// Returns whether a search has succeeded since the agent's start.
    pub(crate) fn has_searched(&self) -> bool {
        self.running.is_some()
    }

    /// Returns the orphans that had a running container in the last successful search.
    pub(crate) fn running(&self) -> impl Iterator<Item = &RunningPod> {
        self.running.iter().flatten()
    }

    pub(crate) fn finish_removal(
        &mut self,
        uid: &str,
        result: Result<(), RemoveError>,
        now: Millis,
    ) {
        self.finished.push(uid.to_owned());
        match result {
            Ok(()) => tracing::info!(uid, "removed a pod that is not assigned to this node"),
            Err(error) => {
                model::mark!("orphan-pod-removal-failed");
                tracing::warn!(
                    uid,
                    %error,
                    "removing a pod that is not assigned to this node failed; will retry"
                );
                self.schedule_search(now + RELIST_EVERY);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unbound_pods_are_removed_and_failures_are_retried() {
        let search = |orphans: &mut Orphans, now| {
            assert!(orphans.begin_search(now));
            let found = [("new".into(), None), ("old".into(), None)];
            let mut uids = orphans.finish_search(Ok(found.into()), |uid| uid == "new", now);
            uids.retain(|uid| orphans.begin_removal(uid));
            uids
        };
        let mut orphans = Orphans::default();
        orphans.schedule_search(Millis(0));
        assert_eq!(search(&mut orphans, Millis(0)), ["old"]);
        orphans.schedule_search(Millis(0));
        assert!(search(&mut orphans, Millis(0)).is_empty(), "the removal is still running");
        orphans.finish_removal("old", Err(RuntimeError::Failed("busy".into()).into()), Millis(0));
        assert!(!orphans.begin_search(Millis((Millis(0) + RELIST_EVERY).0 - 1)));
        assert_eq!(search(&mut orphans, Millis(0) + RELIST_EVERY), ["old"]);
    }
}
