//! `Member` is the handle through which other crates submit commands, read views and watch changes.
//!
//! Any member takes writes, and returns an outcome only when its own view has the write. There are
//! two ways to read. `view` costs nothing, but may lag behind the leader. `linearizable` asks a
//! majority, and then has every write that any member acknowledged before the call.
mod disk_alarm;
mod divergence;
mod freshness_check;
mod leader;
mod raft_metrics;
pub(crate) mod raft_node;
pub(crate) mod rpc_server;
mod service_check;
pub(crate) mod standalone;
pub(crate) mod start;
mod storage_metrics;

use crate::backup::export::{self, ExportError};
use crate::history::entries::LogLine;
use crate::history::{Watch, lines, oldest, read_history, scoped_view};
use crate::member::raft_node::{RaftNode, Role, Status};
use crate::member::standalone::StandaloneMember;
use crate::member::start::{Options, StartError};
use crate::membership::{ChangeError, MembershipEntry};
use crate::read_index::Unavailable;
use crate::rpc::codec::MembershipChange;
use crate::snapshot::LogEnd;
use crate::state::clock::ClockReading;
use crate::state::freshness::Freshness;
use crate::state::{Health, Leadership, MemberState};
use crate::submit::{Proposer, SubmitError, timestamps};
use crate::types::MemberInfo;
use crate::types::runtime::WatchReceiver;
use bytes::Bytes;
use futures::future::BoxFuture;
use model::cluster::Format;
use model::command::{Command, Outcome};
use model::revision::{Millis, Revision};
use openraft_rt::WatchReceiver as _;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use store::history::query::{Point, Scope};
use store::log::frame::ChainHash;
use store::replay::Line;
use store::time_jumps::TimeJump;
use store::view::{StateHash, View};
use store::watch::{RevisionTooOld, WatchFilter};

/// One member of the quorum. Cloning it clones the handle.
///
/// # Examples
/// ```
/// use consensus::Member;
/// use model::command::{Change, Condition, Outcome, Write};
/// use model::object::{Body, facet::Facet, key::Key};
/// use store::testing::command;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let member = Member::standalone();
/// let json = serde_json::json!({
///     "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"},
/// });
/// let create = vec![Write {
///     key: Key::new("configmaps", "default", "settings"),
///     condition: Condition::Absent,
///     change: Change::Put(Body::new(&json, Facet::default()).expect("the object is valid")),
/// }];
/// member.submit(command(1, create.clone())).await?;
/// assert!(member.view().get("configmaps", "default", "settings").is_some());
///
/// // A retry has the same id, so it gets the first outcome.
/// let retry = member.submit(command(1, create.clone())).await?;
/// std::assert_matches!(retry, Outcome::Done { .. });
/// // Another command is refused, because the object exists now.
/// let other = member.submit(command(2, create)).await?;
/// std::assert_matches!(other, Outcome::Refused { .. });
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Member {
    shared: Arc<MemberState>,
    kind: Backend,
}

/// A member as the leader of one term. Code that acts on what only a leader knows takes this in
/// place of a `Member`, and so cannot write through a later leader.
#[derive(Clone)]
pub struct Leader {
    member: Member,
    term: u64,
}

#[derive(Clone)]
enum Backend {
    Standalone(Arc<StandaloneMember>),
    Raft(Arc<RaftNode>),
}

impl Member {
    /// Creates a member without peers and with its log in memory, for tests. It applies commands
    /// synchronously.
    #[must_use]
    pub fn standalone() -> Self {
        let standalone = StandaloneMember::default();
        let shared = Arc::new(MemberState::standalone(standalone.history()));
        Self { shared, kind: Backend::Standalone(Arc::new(standalone)) }
    }

    /// Creates a member that serves the committed entries of a log, and refuses commands. Its time
    /// stays that of the last entry. The call blocks.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn stopped(log: store::log::Log) -> Result<Self, store::log_replay::HistoryError> {
        let (standalone, shared) = StandaloneMember::stopped(log)?;
        Ok(Self { shared: Arc::new(shared), kind: Backend::Standalone(Arc::new(standalone)) })
    }

    /// Whether the member serves a stopped log, a fork or a recording. Its objects then name the
    /// servers of another cluster, which must not be called.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        let has = |name| self.view().cluster_object(name).is_some();
        self.shared.is_stopped || has(model::cluster::FORK) || has(model::recording::NAME)
    }

    /// Whether the member has no Raft, and writes only to memory.
    #[must_use]
    pub fn is_standalone(&self) -> bool {
        matches!(self.kind, Backend::Standalone(_))
    }

    /// Starts a member on its log. A new member must then call `bootstrap`, or be added to an
    /// existing cluster.
    ///
    /// # Errors
    /// If the log cannot be opened.
    pub fn start(options: Options) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let reader = options.log.reader();
            let node = loop {
                // Damage in old entries shows only when they are read. The next attempt skips them.
                let missing = reader.missing();
                match RaftNode::start(options.clone()).await {
                    Err(_) if reader.missing() != missing => {}
                    started => break started?,
                }
            };
            Ok(Self { shared: node.shared.clone(), kind: Backend::Raft(Arc::new(node)) })
        })
    }

    fn node(&self) -> Result<&Arc<RaftNode>, ChangeError> {
        match &self.kind {
            Backend::Raft(node) => Ok(node),
            Backend::Standalone(_) => {
                Err(ChangeError::Refused("a standalone member has no membership".into()))
            }
        }
    }

    /// Creates a cluster with this member as its only voter. Does nothing if the log already
    /// belongs to a cluster.
    ///
    /// # Errors
    /// If the log cannot be written.
    pub async fn bootstrap(&self) -> Result<(), ChangeError> {
        self.node()?.bootstrap().await
    }

    /// Adds a running member. It is a learner until it has caught up, and then a voter. The call is
    /// idempotent.
    ///
    /// # Errors
    /// `Refused` if its id or name belongs to another member.
    pub fn add(&self, info: MemberInfo) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { self.node()?.change(MembershipChange::Add(info)).await.map(|_| ()) })
    }

    /// Records the addresses of the member with this id and name. The call is idempotent.
    ///
    /// # Errors
    /// `Refused` if there is no such member, or if the leader's version is too old.
    pub fn update(&self, info: MemberInfo) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { self.node()?.change(MembershipChange::Update(info)).await.map(drop) })
    }

    /// Removes a member. Its id is never used again.
    ///
    /// # Errors
    /// `Refused` if it is the only voter.
    pub fn remove(&self, id: u64) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { self.node()?.change(MembershipChange::Remove(id)).await.map(|_| ()) })
    }

    /// Replaces member `old` with the running member `new` in one step, after `new` has caught up.
    /// Both may have the same name. The call is idempotent.
    ///
    /// # Errors
    /// `Refused` if the new id or name belongs to a third member.
    pub fn replace(&self, old: u64, new: MemberInfo) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            self.node()?.change(MembershipChange::Replace { old, new }).await.map(|_| ())
        })
    }

    /// Asks the leader to transfer leadership to `to`, or to any other voter. `leadership` shows
    /// when the transfer is complete.
    ///
    /// # Errors
    /// `Refused` if there is no such voter.
    pub async fn transfer_leadership(&self, to: Option<u64>) -> Result<(), ChangeError> {
        self.node()?.change(MembershipChange::TransferLeader(to)).await.map(|_| ())
    }

    /// Returns the members as this member knows them, ordered by id.
    #[must_use]
    pub fn members(&self) -> Vec<MembershipEntry> {
        self.node().map_or_else(|_| Vec::new(), |node| node.members())
    }

    /// Waits until the members differ from `known`, and returns them.
    pub async fn members_other_than(&self, known: &[MembershipEntry]) -> Vec<MembershipEntry> {
        if let Ok(node) = self.node()
            && let Some(members) = node.members_other_than(known).await
        {
            return members;
        }
        std::future::pending().await
    }

    /// Returns an id that no member ever had, as far as this member knows.
    #[must_use]
    pub fn free_id(&self) -> u64 {
        let known = self.members().iter().map(|entry| entry.info.id).max().unwrap_or(0);
        self.shared.highest_member().max(known) + 1
    }

    /// Handles an encoded request from member `from`. Returns a response for any input, and never
    /// panics.
    pub fn serve(&self, from: u64, frame: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            match &self.kind {
                Backend::Raft(node) => node.serve(from, frame).await,
                Backend::Standalone(_) => Bytes::new(),
            }
        })
    }

    /// Appends the command to the log and returns its outcome. It retries for some seconds while
    /// the outcome is unknown. On return, this member's view includes the command. A command whose
    /// id was applied before gets the first outcome, without the objects.
    ///
    /// # Errors
    /// See `SubmitError`. The command may have been applied only after `Unknown`.
    pub async fn submit(&self, command: Command) -> Result<Outcome, SubmitError> {
        match &self.kind {
            Backend::Raft(node) => node.submit(command, Proposer::AnyLeader).await,
            Backend::Standalone(standalone) => standalone.submit(&self.shared, command),
        }
    }

    /// The metrics and problems of this member, to which each of its parts adds its own.
    #[must_use]
    pub fn monitor(&self) -> &rt::monitor::Monitor {
        &self.shared.metrics.monitor
    }

    /// The newest view on this member; it may lag behind the leader's.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.shared.published.view()
    }

    /// A view that holds every write acknowledged before the call (read index, Raft dissertation
    /// 6.4).
    ///
    /// # Errors
    /// If no majority answers in time.
    pub async fn linearizable(&self) -> Result<Arc<View>, Unavailable> {
        match &self.kind {
            Backend::Raft(node) => node.reader.linearizable().await,
            Backend::Standalone(_) => Ok(self.view()),
        }
    }

    /// Says whether a majority has confirmed the view in the last seconds.
    #[must_use]
    pub fn freshness(&self) -> Freshness {
        match &self.kind {
            Backend::Raft(node) => node.reader.freshness.get(),
            Backend::Standalone(_) => Freshness::Recent,
        }
    }

    /// Waits until `freshness` is `Stale`, and returns the time since the last confirmation.
    pub async fn stale(&self) -> std::time::Duration {
        match &self.kind {
            Backend::Raft(node) => node.reader.freshness.stale().await,
            Backend::Standalone(_) => std::future::pending().await,
        }
    }

    /// Waits until this member's view holds `revision`, and gives the view. The caller sets the
    /// time limit.
    pub async fn reached(&self, revision: Revision) -> Arc<View> {
        self.shared.revision.wait(revision.0).await;
        self.view()
    }

    /// The view at a past revision, from memory or from the log; `None` if it lies in the future,
    /// outside retention or in damaged history.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub async fn view_at(&self, revision: Revision) -> Result<Option<Arc<View>>, Unavailable> {
        self.scoped_view(Point::Revision(revision), vec![Scope::default()]).await
    }

    /// Like `view_at`, but the view is exact only for the objects in `scopes`, and costs less.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub async fn scoped_view(
        &self,
        point: Point,
        scopes: Vec<Scope>,
    ) -> Result<Option<Arc<View>>, Unavailable> {
        scoped_view(&self.shared, point, scopes).await
    }

    /// Calls `read` on a blocking thread. Only a few such calls run at a time.
    ///
    /// # Errors
    /// If the member keeps no history, or stops.
    pub async fn read_history<T: Send + 'static>(
        &self,
        read: impl FnOnce(&store::history::History) -> T + Send + 'static,
    ) -> Result<T, Unavailable> {
        read_history(&self.shared, read).await
    }

    /// Returns the cluster's time, which the leader gives to its entries: the median of the
    /// members' clocks. It is right even if this machine's clock is wrong.
    #[must_use]
    pub fn now(&self) -> Millis {
        self.shared.now()
    }

    /// Replaces the readings of the other voters' clocks.
    pub fn set_peer_clocks(&self, readings: Vec<ClockReading>) {
        self.shared.clock().peers = readings;
    }

    /// Whether the log's time is ahead, and this member's next entry would set it back.
    #[must_use]
    pub fn must_set_time_back(&self) -> bool {
        let jump = TimeJump { from: self.view().time(), to: self.now() };
        jump.to < jump.from && timestamps::is_due(&self.shared, jump)
    }

    /// Returns the highest format that this member reads.
    #[must_use]
    pub fn format_max(&self) -> Format {
        self.node().map_or(Format::MAX, |node| node.snapshots.format_max())
    }

    /// Returns the first retained revision. Reads and watches cannot start before it.
    #[must_use]
    pub fn oldest(&self) -> Revision {
        oldest(&self.shared)
    }

    /// Whether this member's disk was full when it was last measured.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.shared.disk_alarms.own() != crate::state::disk_alarms::DiskLevel::Available
    }

    /// The retained entries that are known to be damaged, and were not fetched again.
    #[must_use]
    pub fn damaged_entries(&self) -> Vec<std::ops::Range<u64>> {
        self.shared.history().map(|history| history.reader().missing()).unwrap_or_default()
    }

    /// Returns the newest view whose timestamp is not after `time`.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub async fn view_at_time(&self, time: Millis) -> Result<Option<Arc<View>>, Unavailable> {
        self.scoped_view(Point::Time(time), vec![Scope::default()]).await
    }

    /// Returns the revision that was newest at `time` or up to a minute earlier, without reading
    /// the disk. Only the last hour is known; for an unknown time the result is a later revision.
    #[must_use]
    pub fn revision_at(&self, time: Millis) -> Revision {
        self.shared.history().map_or(Revision(0), |history| history.revision_at(time))
    }

    /// Watches the changes after `from`. Recent events come from memory, and older ones from the
    /// log.
    ///
    /// # Errors
    /// `RevisionTooOld` if `from` is no longer retained.
    pub fn watch(&self, filter: WatchFilter, from: Revision) -> Result<Watch, RevisionTooOld> {
        Watch::new(self.shared.clone(), filter, from)
    }

    /// Returns the term if this member is the leader and its view includes all writes of earlier
    /// leaders. Controllers run only then.
    #[must_use]
    pub fn leading(&self) -> Option<u64> {
        let leadership = self.shared.leadership();
        leadership.here.then_some(leadership.term)
    }

    /// Whether this member is a healthy leader whose heartbeat a majority has answered within
    /// `time`. Unlike a read, this does not wait for other tasks. It is no proof of leadership.
    #[must_use]
    pub fn majority_answered_within(&self, time: std::time::Duration) -> bool {
        self.node().map_or(true, |node| node.majority_answered_within(time))
    }

    /// Returns a handle for the current term, under the conditions of `leading`.
    #[must_use]
    pub fn as_leader(&self) -> Option<Leader> {
        Some(Leader { member: self.clone(), term: self.leading()? })
    }

    /// Asks the leader to send no more clients to this member, which is about to stop.
    pub fn withdraw(&self) {
        self.shared.service.is_withdrawn.store(true, Relaxed);
        self.shared.service.check_now.notify_one();
    }

    /// Subscribes to changes of the leader.
    #[must_use]
    pub fn leadership(&self) -> LeadershipWatch {
        LeadershipWatch { receiver: self.shared.leaderships() }
    }

    /// Returns this member's id. A standalone member has id 1.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.node().map_or(1, |node| node.id())
    }

    /// Returns the reason why this member serves no requests, or `None` if it is healthy.
    #[must_use]
    pub fn unhealthy_reason(&self) -> Option<String> {
        self.shared.unhealthy_reason()
    }

    /// Returns this member's role, progress and health.
    #[must_use]
    pub fn status(&self) -> Status {
        match &self.kind {
            Backend::Raft(node) => node.status(),
            Backend::Standalone(_) => {
                let view = self.view();
                Status {
                    id: 1,
                    name: "alone".into(),
                    role: Role::Leader,
                    term: 1,
                    leader: Some(1),
                    last: view.index(),
                    applied: view.index(),
                    revision: view.revision(),
                    hash: (view.index(), view.hash()),
                    health: Health::Healthy,
                }
            }
        }
    }

    /// The revision and the state hash after the entry at `index`, if that is one of the newest:
    /// for comparing members.
    #[must_use]
    pub fn state_at(&self, index: u64) -> Option<(Revision, StateHash)> {
        match &self.kind {
            Backend::Raft(node) => node.state_at(index),
            Backend::Standalone(_) => {
                let view = self.view();
                (view.index() == index).then(|| (view.revision(), view.hash()))
            }
        }
    }

    /// Returns at most `most` entries with their changes, from revision `span.0` to `span.1`
    /// inclusive. With `after`, starts after that log index instead. Returns `None` if the range is
    /// no longer retained.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub async fn lines(
        &self,
        span: (Revision, Revision),
        after: Option<u64>,
        most: usize,
    ) -> Result<Option<Vec<Line>>, Unavailable> {
        lines(&self.shared, span, after, most).await
    }

    /// The entries of the log from index `from` to `to`, both included; a bounded number at once.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn log(&self, from: u64, to: u64) -> Result<Vec<LogLine>, Unavailable> {
        match &self.kind {
            Backend::Raft(node) => node.log(from, to),
            Backend::Standalone(standalone) => standalone.log(from, to),
        }
    }

    /// Waits until this member's view holds the entry at `index`. The caller sets the time limit.
    pub async fn applied(&self, index: u64) {
        self.shared.applied.wait(index).await;
    }

    /// The hash of the log up to the applied entry at `index`, or `None` if it cannot be read. An
    /// old entry is read from the disk.
    #[must_use]
    pub fn chain_at(&self, index: u64) -> Option<ChainHash> {
        let log = self.node().ok()?.log.store();
        log.reader().chain_at(index).ok().flatten()
    }

    /// Encodes the base snapshot from which a copy of the log begins. The call blocks.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn export_base(&self) -> Result<Bytes, ExportError> {
        let reader = self.node().map_err(export::unreadable)?.log.store().reader();
        self.shared.history().map_or(Ok(Bytes::new()), |history| export::base(history, reader))
    }

    /// Encodes some megabytes of the entries after `end`, up to the applied entry at `last`. The
    /// call blocks.
    ///
    /// # Errors
    /// If this member's log does not continue the copy.
    pub fn export_entries(&self, end: LogEnd, last: u64) -> Result<Bytes, ExportError> {
        let node = self.node().map_err(export::unreadable)?;
        export::entries(node.log.store().reader(), end, last)
    }

    /// Whether the member `id` was removed from the cluster.
    #[must_use]
    pub fn was_removed(&self, id: u64) -> bool {
        self.shared.was_removed(id)
    }

    /// Stops serving for ever, because the cluster was recovered without this member.
    pub fn mark_superseded(&self, generation: u64) {
        self.shared.mark_unhealthy(Health::Superseded { generation });
    }

    /// Seals the log's segment, writes a checkpoint of the applied state and waits until it is
    /// durable. Members also do this automatically.
    ///
    /// # Errors
    /// If the member stops or the disk fails.
    pub async fn checkpoint(&self) -> Result<(), Unavailable> {
        match &self.kind {
            Backend::Raft(node) => node.checkpoint().await,
            Backend::Standalone(_) => Ok(()),
        }
    }

    /// Flushes the log, and stops the member. This handle cannot be used to start it again.
    pub async fn stop(&self) {
        if let Backend::Raft(node) = &self.kind {
            node.stop().await;
        }
    }
}

/// A subscription to one member's knowledge of the leader.
pub struct LeadershipWatch {
    receiver: WatchReceiver<Leadership>,
}

impl LeadershipWatch {
    /// Returns the current leader and term.
    #[must_use]
    pub fn now(&self) -> Leadership {
        *self.receiver.borrow_watched()
    }

    /// Waits for a change, including one since the previous call. Never returns after the member
    /// was dropped.
    pub async fn changed(&mut self) -> Leadership {
        if self.receiver.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        *self.receiver.borrow_and_update()
    }
}
