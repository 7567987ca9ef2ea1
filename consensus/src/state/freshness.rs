//! Tracks when this member last knew that its view was current.
//!
//! Raft does not tell a member that it is cut off: a follower keeps its view, and a leader even
//! keeps its role. So each successful linearizable read records its time here, and the service
//! check makes such a read regularly. A view that no read has confirmed for too long is stale.
//!
//! Unlike a consistent read, this bound depends on a timer. So it does not count the time for which
//! the machine was suspended.
use crate::limits::{UNCONFIRMED_ELECTIONS_MAX, UNCONFIRMED_MAX};
use model::injected_bugs::{Bug, injected};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::Notify;

/// How far a member can trust its own view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The view lacks at most the writes of the last seconds.
    Recent,
    /// The member has just started, and its view may have any age.
    Unknown,
    /// No majority has confirmed the view for this time, which is longer than an election takes.
    Stale(Duration),
}

pub(crate) struct FreshnessTracker {
    started: rt::Instant,
    /// The view has every write that was acknowledged before this instant.
    confirmed: Mutex<Option<rt::Instant>>,
    unconfirmed_max: Duration,
    became_stale: Notify,
}

impl FreshnessTracker {
    pub(crate) fn new(election_timeout: Duration) -> Self {
        Self {
            started: rt::now(),
            confirmed: Mutex::new(None),
            unconfirmed_max: UNCONFIRMED_MAX.max(election_timeout * UNCONFIRMED_ELECTIONS_MAX),
            became_stale: Notify::new(),
        }
    }

    /// Records that the view has every write that was acknowledged before `instant`.
    pub(crate) fn confirm(&self, instant: rt::Instant) {
        let mut confirmed = self.confirmed.lock();
        *confirmed = (*confirmed).max(Some(instant));
    }

    pub(crate) fn get(&self) -> Freshness {
        let confirmed = *self.confirmed.lock();
        let age = rt::now().since(confirmed.unwrap_or(self.started));
        match confirmed {
            _ if injected(Bug::LostMajorityIgnored) => Freshness::Recent,
            _ if age >= self.unconfirmed_max => Freshness::Stale(age),
            Some(_) => Freshness::Recent,
            None => Freshness::Unknown,
        }
    }

    /// Wakes the callers of `stale`. So thousands of watches need no timers of their own.
    pub(crate) fn announce_stale(&self) {
        self.became_stale.notify_waiters();
    }

    /// Waits until the view is stale, and returns the time since its last confirmation.
    pub(crate) async fn stale(&self) -> Duration {
        loop {
            // This future receives the announcements from its creation on, so none is missed.
            let announced = self.became_stale.notified();
            if let Freshness::Stale(age) = self.get() {
                return age;
            }
            announced.await;
        }
    }
}
