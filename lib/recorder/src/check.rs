//! Checks that a resource's recording equals its source.
//!
//! A watch alone cannot show that. After a restore of the source's etcd, kube-apiserver accepts a
//! watch from a version that now lies in the future, and never sends the changes before it. So a
//! watcher also lists its resource: after each broken watch, and from time to time.
//!
//! The watch goes on during a check, so that no change is lost or recorded late. An object that it
//! delivers meanwhile is right. Any other object must equal the list, or the watch must soon
//! deliver it.
//!
//! After an outage, the gap ends only when this check has passed. If the check finds missed
//! changes, or its lists keep failing, a gap begins with the last check that has passed.
use crate::backlog::Observation;
use crate::delivered::hashed;
use crate::limits::{
    CATCH_UP_MAX, CHECK_EVERY, CHECK_FAILURES_MAX, CHECK_REST_FACTOR, RETRY_MAX, WRITE_PAUSE,
};
use crate::watcher::Watcher;
use client::ApiError;
use client::reflector::{self, CollectionChange};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

enum Verdict {
    Equal,
    Different,
    /// The watch has failed, so a difference would mean nothing.
    Unknown,
}

impl Watcher {
    /// Repeats the check, and ends an interruption when it passes. Returns when the recording
    /// differs from the source; a gap is open then, and the caller must list again.
    pub(crate) async fn check_until_difference(&self, path: &str) {
        let mut last_equal = rt::wall();
        let mut rest = Duration::ZERO;
        let mut failed_lists = 0;
        loop {
            self.await_next_check(rest).await;
            let turn = self.inbox.checks.acquire().await;
            let began = rt::now();
            let began_wall = rt::wall();
            let verdict = self.compare(path).await;
            drop(turn);
            self.state.lock().delivered.end_check();
            rest = rt::now().since(began) * CHECK_REST_FACTOR;

            failed_lists = if verdict.is_err() { failed_lists + 1 } else { 0 };
            let verdict = verdict.unwrap_or_else(|error| {
                tracing::debug!(resource = self.resource, %error, "check failed, will retry");
                Verdict::Unknown
            });
            // A watch that nothing can confirm may have been wrong since the last check.
            if failed_lists >= CHECK_FAILURES_MAX && !self.state.lock().is_interrupted {
                let reason = "its objects could not be compared with those of the source";
                self.interrupt(&mut self.state.lock(), last_equal, reason.into());
            }

            match verdict {
                Verdict::Equal => {
                    last_equal = began_wall;
                    let mut state = self.state.lock();
                    state.is_unchecked = false;
                    if std::mem::take(&mut state.is_interrupted) {
                        model::mark!("recorder-watch-resumed");
                        self.inbox.push(&self.resource, Observation::Resumed);
                    }
                }
                Verdict::Different => {
                    model::mark!("recorder-differs-from-source");
                    let mut state = self.state.lock();
                    let reason = "the source had other objects, as after a restore";
                    self.interrupt(&mut state, last_equal, reason.into());
                    // Another cluster may have taken the address, which a failure makes it ask.
                    state.failures = 1;
                    return;
                }
                Verdict::Unknown => {
                    rt::sleep(RETRY_MAX).await;
                    self.check_wanted.notify_one();
                }
            }
        }
    }

    /// Waits until a check is due. It leaves the source alone for the time `rest`, unless an
    /// interruption can end.
    async fn await_next_check(&self, rest: Duration) {
        let began = rt::now();
        let mut due = rest.max(CHECK_EVERY);
        loop {
            let left = due.saturating_sub(rt::now().since(began));
            let is_wanted = rt::timeout(left, self.check_wanted.notified()).await.is_some();
            let state = self.state.lock();
            if state.failures > 0 {
                // The next watch that begins asks for a check.
                due = rt::now().since(began) + CHECK_EVERY;
            } else if state.is_interrupted || !is_wanted {
                return;
            } else {
                due = rest;
            }
        }
    }

    async fn compare(&self, path: &str) -> Result<Verdict, ApiError> {
        let (restarts, watched_from) = {
            let mut state = self.state.lock();
            state.delivered.begin_check();
            (state.restarts, state.watched_from)
        };
        let listed = Mutex::new(BTreeMap::new());
        let collect = |change: CollectionChange<'_>| {
            if let CollectionChange::Listed(all) = change {
                *listed.lock() = all.map(|value| hashed(&self.listed_object(value))).collect();
            }
        };
        let version = reflector::list(self, path, &collect).await?;
        // Even if all objects are equal, such a watch would miss the next changes.
        let is_in_future = version.parse::<u64>().is_ok_and(|version| version < watched_from);

        let mut differences = self.state.lock().delivered.differences(&listed.into_inner());
        let deadline = rt::now().after(CATCH_UP_MAX);
        loop {
            {
                let state = self.state.lock();
                differences.retain(|key| !state.delivered.has_changed(key));
                if state.restarts != restarts || state.failures > 0 {
                    return Ok(Verdict::Unknown);
                }
            }
            if is_in_future || rt::now() >= deadline {
                return Ok(Verdict::Different);
            }
            if differences.is_empty() {
                return Ok(Verdict::Equal);
            }
            rt::sleep(WRITE_PAUSE).await;
        }
    }
}
