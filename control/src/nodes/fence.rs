//! Keeps a late report of a session from overwriting one of the node's next session. All writes of
//! the next session are committed after the node has closed this one.
//!
//! Suppose that a pod's status "not ready" waits in member A, while the node moves to member B and
//! reports "ready". A must not replace that version. So a session replaces a version only if it has
//! written that version itself, or if the node was still in the session after the version was
//! committed. This needs no clock.
//!
//! Usually the node has proved that already: with its reports, it repeats the newest revision that
//! the member has named. Otherwise the member opens a stream to the node first. A node closes a
//! session before it uses the next one, so an answer is the proof.
use crate::limits::{OWN_WRITES_KEPT, REQUEST_TIMEOUT};
use link::session::Session;
use messages::NodeStream;
use model::revision::Revision;
use parking_lot::Mutex;
use std::collections::BTreeSet;

pub(super) struct ReportFence {
    session: Session,
    safe: Mutex<SafeRevisions>,
    /// One check serves all waiting reports.
    checking: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct SafeRevisions {
    /// The node still had this session after this revision was committed.
    confirmed: Revision,
    /// Later writes of this session.
    own: BTreeSet<Revision>,
}

impl ReportFence {
    pub(super) fn new(session: Session) -> Self {
        Self { session, safe: Mutex::default(), checking: tokio::sync::Mutex::default() }
    }

    /// Notes that the node still had this session after `revision` was committed.
    pub(super) fn confirm(&self, revision: Revision) {
        let mut safe = self.safe.lock();
        safe.confirmed = safe.confirmed.max(revision);
        safe.own.retain(|own| *own > revision);
    }

    /// Notes that this session has written the version with this revision.
    pub(super) fn record_write(&self, revision: Revision) {
        let mut safe = self.safe.lock();
        safe.own.insert(revision);
        if safe.own.len() > OWN_WRITES_KEPT {
            safe.own.pop_first();
        }
    }

    /// Whether a report may replace the `version` of an object, which a view at `newest` has. If
    /// that is not known yet, it calls the node: an answer proves that the node is still here.
    pub(super) async fn allows(&self, version: Revision, newest: Revision) -> bool {
        let is_safe = || self.is_safe(version);
        let checking = async {
            let _turn = self.checking.lock().await;
            let head = serde_json::to_vec(&NodeStream::Check { namespace: None })
                .expect("a header has a JSON form");
            if !is_safe() && self.session.call(&head).await.is_ok() {
                self.confirm(newest);
            }
        };
        if !is_safe() {
            rt::timeout(REQUEST_TIMEOUT, checking).await;
        }
        is_safe()
    }

    /// Whether `version` is known not to come from a later session of the node.
    fn is_safe(&self, version: Revision) -> bool {
        let safe = self.safe.lock();
        version <= safe.confirmed || safe.own.contains(&version)
    }
}
