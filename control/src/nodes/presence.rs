//! Tells the other members which nodes have a session here, and keeps what they tell.
//!
//! Each member keeps a stream to each other one, on which it receives the sessions that have begun
//! or ended, or an empty report every second. So a new leader already knows which nodes are alive,
//! any member can find a node for an exec, and none of this is written to the log.
use super::sessions::SessionTable;
use crate::limits::{
    PRESENCE_PAUSE_MAX, PRESENCE_PAUSE_MIN, PRESENCE_RECENT, PRESENCE_SILENCE_MAX, RECONNECT_MIN,
    RECONNECT_PAUSE, RECONNECT_PER_NODE, SESSION_END_KEPT,
};
use crate::member_protocol::{MemberRequest, PresenceChange, PresenceReport};
use crate::peers::Peers;
use consensus::{Member, MemberInfo};
use link::error::LinkError;
use link::session::{Receiver, Sender};
use model::backoff::doubling;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The sessions of the other members.
pub(super) struct Presence {
    /// How long a member keeps its sessions without a majority.
    pub(super) majority_grace: Duration,
    known: Mutex<KnownSessions>,
}

#[derive(Default)]
struct KnownSessions {
    members: BTreeMap<u64, MemberSessions>,
    /// When each node's last session ended. After the loss of its member, that is in the future.
    ended: BTreeMap<String, rt::Instant>,
}

struct MemberSessions {
    link: String,
    began: BTreeMap<String, rt::Instant>,
    reported: rt::Instant,
    accepts_since: Option<rt::Instant>,
}

/// Another member, as of a recent report.
pub(super) struct HeardMember {
    pub(super) id: u64,
    pub(super) link: String,
    pub(super) sessions: usize,
    /// Since when it accepts new sessions, if it does.
    pub(super) accepts_since: Option<rt::Instant>,
}

/// Sends reports to one member, until that ends the stream.
pub(super) async fn report(
    member: u64,
    table: &SessionTable,
    (mut sender, mut receiver): (Sender, Receiver),
) -> Result<(), LinkError> {
    let mut cursor = 0;
    let reporting = async {
        loop {
            let changed = table.changed.notified();
            let accepts_sessions = table.accepts_sessions() && !table.lacks_keys.load(Relaxed);
            let changes = table.changes_after(&mut cursor);
            sender.json(&PresenceReport { member, accepts_sessions, changes }).await?;
            if rt::timeout(PRESENCE_PAUSE_MAX, changed).await.is_some() {
                rt::sleep(PRESENCE_PAUSE_MIN).await;
            }
        }
    };
    rt::race(reporting, async { receiver.frame().await.map(drop) }).await
}

impl Presence {
    pub(super) fn new(majority_grace: Duration) -> Self {
        Self { majority_grace, known: Mutex::default() }
    }

    /// How long this many nodes may need to leave a lost member and reach another.
    pub(super) fn reconnect_time(&self, nodes: usize) -> Duration {
        let nodes = u32::try_from(nodes).unwrap_or(u32::MAX);
        self.majority_grace + RECONNECT_MIN + RECONNECT_PER_NODE * nodes
    }

    /// The last moment at which the node may have had a session, if that is recent.
    pub(super) fn heard_until(&self, node: &str) -> Option<rt::Instant> {
        let known = self.known.lock();
        let is_connected = known.members.values().any(|member| member.began.contains_key(node));
        known.ended.get(node).copied().max(is_connected.then(rt::now))
    }

    /// The beginning of the node's newest session, and its member's link address.
    pub(super) fn newest_session(&self, node: &str) -> Option<(rt::Instant, String)> {
        let known = self.known.lock();
        let members = known.members.values();
        members.filter_map(|member| Some((*member.began.get(node)?, member.link.clone()))).max()
    }

    pub(super) fn heard_members(&self) -> Vec<HeardMember> {
        let known = self.known.lock();
        let members = known.members.iter();
        members
            .filter(|(_, member)| rt::now().since(member.reported) < PRESENCE_RECENT)
            .map(|(id, member)| HeardMember {
                id: *id,
                link: member.link.clone(),
                sessions: member.began.len(),
                accepts_since: member.accepts_since,
            })
            .collect()
    }

    pub(super) fn forget_old_ends(&self) {
        let now = rt::now();
        self.known.lock().ended.retain(|_, ended| now.since(*ended) < SESSION_END_KEPT);
    }

    /// Receives the reports of all other members, for ever.
    pub(super) async fn follow(&self, member: &Member, peers: Option<&Peers>) {
        let Some(peers) = peers else { return std::future::pending().await };
        loop {
            let members = member.members();
            let others = members.iter().filter(|entry| entry.info.id != member.id());
            let following = async {
                let streams = others.map(|entry| self.follow_member(peers, &entry.info));
                futures::future::join_all(streams).await;
                std::future::pending().await
            };
            rt::race(following, member.members_other_than(&members)).await;
            for entry in &members {
                self.lose(entry.info.id);
            }
        }
    }

    /// Receives one member's reports for ever, and opens a new stream after each failure.
    async fn follow_member(&self, peers: &Peers, other: &MemberInfo) {
        let mut failures = 0_u32;
        loop {
            if let Err(error) = self.receive(peers, other).await {
                tracing::debug!(member = other.name, %error, "no reports of presence, will retry");
            }
            failures = if self.lose(other.id) { 0 } else { failures.saturating_add(1) };
            rt::sleep(doubling(RECONNECT_PAUSE, failures, PRESENCE_PAUSE_MAX)).await;
        }
    }

    /// Applies the reports of one stream, until it ends or falls silent.
    async fn receive(&self, peers: &Peers, other: &MemberInfo) -> Result<(), LinkError> {
        let link = peers.address_of(other);
        let (_sender, mut receiver) = peers.open(&link, &MemberRequest::Presence).await?;
        loop {
            let report = rt::timeout(PRESENCE_SILENCE_MAX, receiver.json::<PresenceReport>()).await;
            match report.transpose()?.flatten() {
                // A replacement may have the address of its predecessor.
                Some(report) if report.member == other.id => self.apply(&link, report),
                _ => return Ok(()),
            }
        }
    }

    /// Records the sessions that have begun or ended at the member with the address `link`.
    fn apply(&self, link: &str, report: PresenceReport) {
        let now = rt::now();
        let KnownSessions { members, ended } = &mut *self.known.lock();
        let member = members.entry(report.member).or_insert_with(|| MemberSessions {
            link: link.into(),
            began: BTreeMap::new(),
            reported: now,
            accepts_since: None,
        });
        member.reported = now;
        member.accepts_since = report.accepts_sessions.then(|| member.accepts_since.unwrap_or(now));

        // The member may have sent all its nodes away at once.
        let mut extra = Duration::ZERO;
        if !report.accepts_sessions {
            extra = self.reconnect_time(member.began.len());
        }
        for PresenceChange { node, is_connected, age_ms } in report.changes {
            let at = rt::Instant(now.0.saturating_sub(age_ms.saturating_mul(1_000_000)));
            if is_connected {
                member.began.insert(node, at);
            } else {
                let was_known = member.began.remove(&node).is_some();
                record_end(ended, node, if was_known { at.after(extra) } else { at });
            }
        }
    }

    /// Forgets a member's sessions, and counts its nodes as heard until they can have found another
    /// member. Returns whether it had reported.
    fn lose(&self, member: u64) -> bool {
        let mut known = self.known.lock();
        let Some(lost) = known.members.remove(&member) else { return false };
        let reconnected = lost.reported.after(self.reconnect_time(lost.began.len()));
        for node in lost.began.into_keys() {
            record_end(&mut known.ended, node, reconnected);
        }
        true
    }
}

fn record_end(ended: &mut BTreeMap<String, rt::Instant>, node: String, at: rt::Instant) {
    let known = ended.entry(node).or_insert(at);
    *known = at.max(*known);
}
