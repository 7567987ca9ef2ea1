//! Decides when the state file is written, and defers the report of a pod's end while the file
//! could start that pod again. Pure.
//!
//! Suppose that the node reports the end of `db-0`, and its replacement starts on another node. If
//! this node then rebooted without a member, and its file still named `db-0`, two copies would run.
//! So the report waits until a file without that pod is on the disk.
//!
//! # What must stay true
//!
//! - At most one save runs at a time.
//! - `on_disk` has every pod that the file may name after a power loss. During a save, these are
//!   the pods of both the old and the new file.
use crate::limits::{MAKE_WAIT_MAX, SAVE_BYTES_PER_SECOND, SAVE_PAUSE_MIN};
use model::backoff::doubling;
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct SaveSchedule {
    /// The pods that the file may name after a power loss. `None`: any pod, because an earlier
    /// agent wrote the file.
    on_disk: Option<BTreeSet<String>>,
    /// The pods of the running save.
    saving: Option<BTreeSet<String>>,
    /// The pods whose reports wait for the next save.
    deferred: BTreeSet<String>,
    changed: bool,
    /// The next save needs no further pause.
    due: bool,
    pausing: bool,
    /// The size of the last file.
    bytes: u64,
    /// Consecutive failures.
    failures: u32,
}

/// The result of a save.
#[derive(Debug)]
pub(crate) enum SaveResult {
    Saved {
        bytes: u64,
    },
    /// The write failed, and the outdated file was removed.
    Removed(String),
    /// The outdated file may still exist.
    Outdated(String),
}

impl SaveSchedule {
    pub(crate) fn record_change(&mut self) {
        self.changed = true;
    }

    /// Records the pods of a file that was just read.
    pub(crate) fn record_read(&mut self, pods: BTreeSet<String>) {
        self.on_disk = Some(pods);
        self.changed = false;
    }

    /// Records that a pod must not start again. If the file names it, the next save starts at once.
    pub(crate) fn record_end(&mut self, uid: &str) {
        if self.saving.as_ref().or(self.on_disk.as_ref()).is_some_and(|pods| pods.contains(uid)) {
            self.hurry();
        }
    }

    /// Returns whether the report of the pod's end must wait. If so, [`Self::finish`] returns the
    /// uid.
    pub(crate) fn defer_report(&mut self, uid: &str) -> bool {
        let deferred = self.on_disk.as_ref().is_none_or(|pods| pods.contains(uid));
        if deferred {
            self.deferred.insert(uid.to_owned());
            if self.saving.is_none() {
                self.hurry();
            }
        }
        deferred
    }

    /// Makes the next save start without a pause, unless the last one has failed.
    pub(crate) fn hurry(&mut self) {
        self.changed = true;
        self.due |= self.failures == 0;
    }

    /// Returns the time after which to call [`Self::end_pause`], if a pause must start now.
    pub(crate) fn begin_pause(&mut self) -> Option<Duration> {
        if !self.changed || self.due || self.pausing || self.saving.is_some() {
            return None;
        }
        self.pausing = true;
        let for_size = Duration::from_millis(self.bytes * 1_000 / SAVE_BYTES_PER_SECOND);
        Some(doubling(SAVE_PAUSE_MIN, self.failures, MAKE_WAIT_MAX).max(for_size))
    }

    pub(crate) fn end_pause(&mut self) {
        self.pausing = false;
        self.due = self.changed;
    }

    pub(crate) fn is_due(&self) -> bool {
        self.due && self.saving.is_none()
    }

    /// Returns whether a save is running, or starts without a pause.
    pub(crate) fn is_busy(&self) -> bool {
        self.due || self.saving.is_some()
    }

    /// Marks a save of these pods as running.
    pub(crate) fn begin(&mut self, pods: BTreeSet<String>) {
        assert!(self.saving.is_none(), "two saves of one file never overlap");
        if let Some(on_disk) = &mut self.on_disk {
            on_disk.extend(pods.iter().cloned());
        }
        self.saving = Some(pods);
        self.changed = false;
        self.due = false;
    }

    /// Records the result of the running save. Returns the pods whose reports were deferred, which
    /// the caller must try again.
    pub(crate) fn finish(&mut self, result: &SaveResult) -> BTreeSet<String> {
        let saved = self.saving.take();
        assert!(saved.is_some(), "only a running save has a result");
        self.failures = self.failures.saturating_add(1);
        match result {
            SaveResult::Saved { bytes } => {
                self.on_disk = saved;
                self.bytes = *bytes;
                self.failures = 0;
            }
            SaveResult::Removed(_) => {
                self.on_disk = Some(BTreeSet::new());
                self.changed = true;
            }
            SaveResult::Outdated(_) => self.changed = true,
        }
        std::mem::take(&mut self.deferred)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAVED: SaveResult = SaveResult::Saved { bytes: 1 };

    fn pod_a() -> BTreeSet<String> {
        ["a".into()].into()
    }

    #[test]
    fn a_report_waits_until_no_version_of_the_file_names_its_pod() {
        let mut schedule = SaveSchedule::default();
        assert!(
            schedule.defer_report("a") && schedule.is_due(),
            "the file of an earlier agent may name any pod"
        );
        schedule.begin(BTreeSet::new());
        assert_eq!(schedule.finish(&SAVED), pod_a());
        assert!(!schedule.defer_report("a"));
        schedule.begin(pod_a());
        assert!(schedule.defer_report("a") && !schedule.defer_report("b") && !schedule.is_due());
        schedule.finish(&SAVED);
        assert!(schedule.defer_report("a") && schedule.is_due());
        schedule.begin(BTreeSet::new());
        schedule.finish(&SaveResult::Outdated("read-only".into()));
        assert!(schedule.defer_report("a") && !schedule.is_due());
        assert_eq!(schedule.begin_pause(), Some(2 * SAVE_PAUSE_MIN));
        schedule.end_pause();
        schedule.begin(BTreeSet::new());
        schedule.finish(&SaveResult::Removed("full".into()));
        assert!(!schedule.defer_report("a"));
        assert_eq!(schedule.begin_pause(), Some(4 * SAVE_PAUSE_MIN));
    }

    #[test]
    fn only_the_end_of_a_saved_pod_skips_the_pause() {
        let mut schedule = SaveSchedule::default();
        schedule.begin(pod_a());
        schedule.finish(&SaveResult::Saved { bytes: 20 * SAVE_BYTES_PER_SECOND });
        schedule.record_end("b");
        assert_eq!(
            (schedule.begin_pause(), schedule.is_due()),
            (None, false),
            "nothing has changed"
        );
        schedule.record_change();
        assert_eq!(
            (schedule.begin_pause(), schedule.begin_pause(), schedule.is_due()),
            (Some(Duration::from_secs(20)), None, false)
        );
        schedule.record_end("a");
        assert!(schedule.is_due());
    }
}
