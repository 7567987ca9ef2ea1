//! Measures how long a member's view lags behind those of the others, and records what the member
//! still serves then. The invariant `api_fresh` reports these records.
//!
//! A client cannot tell a stale member from a paused one, or from a slow network. So the lag is
//! counted in the member's own process, in seconds during which it ran.
use super::addresses::name;
use crate::evidence::StaleService;
use crate::world::clock::task_time;
use crate::world::trace::Node;
use consensus::Member;
use model::revision::Revision;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The promised bound, and its minimum in election timeouts (guides/operations/outages.md).
const LAG_SECONDS_MAX: u64 = 10;
const LAG_ELECTIONS_MAX: u32 = 7;
/// A member sends its nodes away when a read has taken six election timeouts. The read before that
/// one may have been almost as slow.
const SESSION_LAG_ELECTIONS_MAX: u32 = 14;

/// The lag of one running member.
pub(crate) struct Staleness {
    node: Node,
    member: Member,
    seconds_max: u64,
    session_seconds_max: u64,
    /// A revision that another member has published, and the seconds since then.
    awaited: Mutex<(Revision, u64)>,
    exceeded: Notify,
    records: Arc<Mutex<Vec<StaleService>>>,
}

impl Staleness {
    pub(crate) fn new(
        node: Node,
        member: Member,
        election_timeout: Duration,
        records: Arc<Mutex<Vec<StaleService>>>,
    ) -> Self {
        let seconds_max = LAG_SECONDS_MAX.max((election_timeout * LAG_ELECTIONS_MAX).as_secs());
        Self {
            node,
            member,
            seconds_max,
            session_seconds_max: seconds_max
                .max((election_timeout * SESSION_LAG_ELECTIONS_MAX).as_secs()),
            awaited: Mutex::default(),
            exceeded: Notify::new(),
            records,
        }
    }

    /// Returns whether the member has lacked a revision for longer than the bound.
    pub(crate) fn is_exceeded(&self) -> bool {
        let (revision, seconds) = *self.awaited.lock();
        seconds >= self.seconds_max && self.member.view().revision() < revision
    }

    /// Notes that the member serves `path` now.
    pub(crate) fn note_service(&self, path: &str) {
        if self.is_exceeded() {
            let (missing, seconds) = *self.awaited.lock();
            let service = StaleService {
                time: task_time(),
                member: name(self.node),
                path: path.into(),
                missing,
                seconds,
            };
            self.records.lock().push(service);
        }
    }

    /// Notes that the member still has a session with `node`.
    pub(super) fn note_session(&self, node: &str) {
        let (_, seconds) = *self.awaited.lock();
        if seconds >= self.session_seconds_max {
            self.note_service(&format!("the node {node}"));
        }
    }

    /// Notes a watch for as long as this future is polled. It never completes.
    pub(crate) async fn note_open_watch<T>(&self, path: &str) -> T {
        loop {
            self.exceeded.notified().await;
            self.note_service(path);
        }
    }

    /// Runs for ever in the member's process. `newest` is the highest revision of any member.
    pub(crate) async fn measure(self: Arc<Self>, newest: impl Fn() -> Revision) {
        loop {
            rt::sleep(Duration::from_secs(1)).await;
            let (revision, seconds) = *self.awaited.lock();
            let lags = self.member.view().revision() < revision;
            *self.awaited.lock() = if lags { (revision, seconds + 1) } else { (newest(), 0) };
            if self.is_exceeded() {
                self.exceeded.notify_waiters();
            }
        }
    }
}
