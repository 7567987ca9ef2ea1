//! Sends one node its own objects as soon as they change, and the shared feed once in each round.
//!
//! A node's own objects are its pods, what they refer to, and its Node. The shared feed has what
//! all nodes need (`shared`). A delivery begins with `Welcome` and the objects that the node lacks,
//! and then follows their changes. In a new session, the node gets only the names of its unchanged
//! pods. A new pod does not wait for the round: the Services of its namespace are sent first,
//! because its environment names them.
//!
//! The message `Through` names the revision from which the node may resume in its next session. It
//! must never be ahead of what was sent, so it is the lower of the positions of the two sources.
use super::guard::{self, NodeGuard};
use super::outbox::enqueue;
use super::secrets::SecretFeed;
use super::sessions::SessionTable;
use super::shared::{self, SharedFeed, SharedPosition, SharedStart};
use super::watches::{self, Watches};
use super::{members, resume};
use crate::limits::{
    ROUNDS_PER_IDLE_THROUGH, ROUNDS_PER_WATCH_POSITION, SHARED_PAUSE_MIN, THROUGH_EVERY,
};
use api::cluster_network::ClusterNetwork;
use apiserver::encryption::Keys;
use bytes::Bytes;
use consensus::Member;
use feed::frames;
use feed::policies::PolicyFeed;
use feed::updates::{BOUND, CLUSTER_WIDE, Feed, NodeUpdate, PODS};
use link::error::LinkError;
use messages::{Features, PodVersion, ToNode};
use model::object::key::Key;
use model::revision::Revision;
use std::collections::BTreeSet;
use std::convert::Infallible;
use store::watch::{RevisionTooOld, WatchFilter};
use tokio::sync::{Notify, Semaphore, mpsc};

/// The sources and the destination of one session's updates.
pub(super) struct Delivery<'a> {
    pub(super) member: &'a Member,
    pub(super) member_name: &'a str,
    pub(super) keys: &'a Keys,
    pub(super) table: &'a SessionTable,
    pub(super) shared: &'a SharedFeed,
    /// Few sessions at a time read all their objects, so that thousands of returning nodes leave
    /// time for other work.
    pub(super) first_syncs: &'a Semaphore,
    pub(super) node: &'a str,
    /// The revision that the node had when the session began.
    pub(super) seen: Revision,
    /// The number of the session, which gives its time in a round.
    pub(super) number: u64,
    pub(super) guard: &'a NodeGuard,
    pub(super) features: &'a Features,
    pub(super) outbox: mpsc::Sender<Bytes>,
}

/// Why a feed ends.
enum FeedError {
    /// The node needs its objects again, and the shared ones that changed after this revision.
    Behind(Revision),
    Lost(LinkError),
}

impl From<LinkError> for FeedError {
    fn from(error: LinkError) -> Self {
        Self::Lost(error)
    }
}

/// What the node has received since the last `Welcome`.
struct Delivered<'a> {
    own: Feed,
    policies: PolicyFeed,
    secrets: SecretFeed<'a>,
    watches: Watches,
    /// The resources that are watched for `policies`; `None` before the first watch.
    policy_resources: Option<&'static [&'static str]>,
    shared: SharedPosition,
    /// When to send the steps after `shared`, if there are any.
    shared_due: Option<rt::Instant>,
    through: Revision,
    through_sent: rt::Instant,
    /// How far `watches` were, and when that was read.
    own_through: Option<(Revision, rt::Instant)>,
}

/// Why the session's task goes on.
enum FeedEvent {
    Changed(Result<BTreeSet<Key>, RevisionTooOld>),
    SharedDue,
}

/// Builds the first message of a delivery. `full` announces that all objects follow.
pub(super) fn welcome(member: &Member, name: &str, full: bool, features: &Features) -> ToNode {
    let view = member.view();
    ToNode::Welcome {
        member: name.into(),
        full,
        cluster_domain: ClusterNetwork::read(&*view).domain.into(),
        features: features.clone(),
        generation: view.cluster().generation,
    }
}

impl Delivery<'_> {
    /// Sends the node's updates, until the session fails. A node that falls behind the history in
    /// memory gets its objects again in the same session: if it were disconnected, it would try
    /// other members first and appear dead meanwhile.
    pub(super) async fn run(&self) -> LinkError {
        let welcomed = Notify::new();
        let mut seen = self.seen;
        let objects = async {
            loop {
                match self.run_from(seen, &welcomed).await {
                    Ok(never) => match never {},
                    Err(FeedError::Behind(revision)) => seen = revision,
                    Err(FeedError::Lost(error)) => return error,
                }
            }
        };
        let members = members::send(self.member, &welcomed, &self.outbox);
        rt::race(objects, rt::when_woken(members)).await
    }

    /// Brings a node that has the revision `seen` up to date, and then sends it each change.
    async fn run_from(&self, seen: Revision, welcomed: &Notify) -> Result<Infallible, FeedError> {
        // Every session would otherwise keep the memory of this future.
        let mut state = match Box::pin(self.begin(seen, welcomed)).await {
            // Only a `Through` completes a full resync.
            Err(FeedError::Behind(revision)) => return Err(FeedError::Behind(revision.min(seen))),
            begun => begun?,
        };
        loop {
            let event = rt::timeout(THROUGH_EVERY, self.next_event(&mut state)).await;
            if state.secrets.has_new_key() {
                model::mark!("node-feed-restarted-for-new-key");
                return Err(FeedError::Behind(state.shared.through));
            }

            let has_sent = match event {
                Some(FeedEvent::Changed(Ok(keys))) => {
                    let updates = self.own_updates(&mut state, Some(keys))?;
                    Box::pin(self.send_own(&mut state, updates)).await?
                }
                Some(FeedEvent::Changed(Err(_))) => {
                    return Err(FeedError::Behind(state.shared.through));
                }
                Some(FeedEvent::SharedDue) => self.send_shared(&mut state).await?,
                // Even an idle node gets a newer revision at times, so that it can resume later.
                None => {
                    self.guard.check(&self.member.view()).map_err(guard::refused)?;
                    let pause = shared::round(self.table.count()) * ROUNDS_PER_IDLE_THROUGH;
                    rt::now().since(state.through_sent) >= pause
                        && self.through(&mut state) > state.through
                }
            };
            if has_sent {
                self.send_through(&mut state).await?;
                if model::rare_branch!("node-feed-restarts-early") {
                    return Err(FeedError::Behind(state.shared.through));
                }
            }
        }
    }

    /// Sends `Welcome`, the shared objects that the node lacks, and all its own objects. `seen` is
    /// the revision that the node has, or 0. Returns the state from which later changes are sent.
    async fn begin(&self, seen: Revision, welcomed: &Notify) -> Result<Delivered<'_>, FeedError> {
        // 1. Read the shared feed, once it has caught up with the view. This comes before
        //    `Welcome`, which says whether the node can resume. If `seen` is too old for that, the
        //    caller begins again with revision 0.
        let newest = self.member.view().revision();
        self.shared.reached(newest).await;
        self.guard.check(&self.member.view()).map_err(guard::refused)?;

        let resumes = seen > Revision(0) && seen <= newest;
        let start = if resumes { SharedStart::Revision(seen) } else { SharedStart::Nothing };
        let read = self.shared.read(start).await;
        let (shared_frames, shared) = read.ok_or(FeedError::Behind(Revision(0)))?;
        let welcome = welcome(self.member, self.member_name, !resumes, self.features);
        enqueue(&self.outbox, frames::json(&welcome)).await?;
        welcomed.notify_one();

        let mut own = Feed::new(self.node);
        own.sends_namespaces = self.features.contains(Features::NAMESPACES);
        let mut state = Delivered {
            own,
            policies: PolicyFeed::new(self.node),
            secrets: SecretFeed::new(self.keys),
            watches: Watches::default(),
            policy_resources: None,
            shared,
            shared_due: None,
            through: Revision(0),
            through_sent: rt::now(),
            own_through: None,
        };

        // 2. Read the node's own objects. Only a few sessions do so at a time, because thousands of
        //    nodes may return at once. The semaphore is never closed.
        let turn = self.first_syncs.acquire().await;
        rt::yield_now().await;
        let mut updates = self.own_updates(&mut state, None)?;
        drop(turn);

        // 3. Send both. A node cannot resume a session that ends between these frames and
        //    `Through`, so they are not sent before the wait for the turn.
        self.send_frames(shared_frames).await?;

        // Of the pods that a resuming node already has, it gets only the names.
        if resumes {
            model::mark!("node-feed-resumed");
            updates.extend(state.own.missing_slice(&self.member.view()));
            let pods = take_unchanged_pods(&mut updates, self.seen);
            enqueue(&self.outbox, frames::json(&ToNode::Unchanged { pods })).await?;
        }
        self.send_own(&mut state, updates).await?;
        self.send_through(&mut state).await?;
        Ok(state)
    }

    /// Waits until an own object changes, or it is this session's turn to send new shared steps.
    async fn next_event(&self, state: &mut Delivered<'_>) -> FeedEvent {
        let Delivered { watches, shared, shared_due, .. } = state;
        let due = async {
            if shared_due.is_none() {
                self.shared.has_step_after(*shared).await;
            }
            let when = *shared_due.get_or_insert_with(|| self.next_turn());
            if when > rt::now() {
                rt::sleep_until(when).await;
            }
            FeedEvent::SharedDue
        };
        let changed = async {
            let events = watches.next().await;
            FeedEvent::Changed(
                events.map(|events| events.iter().map(|event| event.object.key.clone()).collect()),
            )
        };
        rt::race(due, changed).await
    }

    /// Returns when this session may next send the shared feed. The sessions take their turns
    /// evenly over a round, so that sending causes no burst of work.
    fn next_turn(&self) -> rt::Instant {
        let now = rt::now();
        let round = shared::round(self.table.count());
        if round <= SHARED_PAUSE_MIN {
            return now;
        }
        // Multiples of the golden ratio are spread evenly. The wait depends only a little on the
        // length of the round, which changes with each session.
        let fraction = u128::from(self.number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let round = round.as_nanos().next_multiple_of(SHARED_PAUSE_MIN.as_nanos());
        let wait = (((fraction * round) >> 64) + round - u128::from(now.0) % round) % round;
        rt::Instant(now.0.saturating_add(u64::try_from(wait).unwrap_or(u64::MAX)))
    }

    /// Returns the updates that follow from the `changed` keys, or all own objects for `None`. It
    /// also adapts the watches, for example when a new pod names another Secret.
    fn own_updates(
        &self,
        state: &mut Delivered<'_>,
        changed: Option<BTreeSet<Key>>,
    ) -> Result<Vec<NodeUpdate>, FeedError> {
        // The newest view includes everything that the watches have delivered.
        let view = self.member.view();
        self.guard.check(&view).map_err(guard::refused)?;
        let mut updates = match changed {
            Some(keys) => state.own.changed(&view, keys),
            None => state.own.full(&view),
        };
        state.policies.extend(&view, &state.own, &mut updates);

        let resources = Some(state.policies.resources());
        if state.own.take_references_changed() || state.policy_resources != resources {
            state.policy_resources = resources;
            let followed = state.watches.follow(self.member, self.filters(state), view.revision());
            followed.map_err(|_| FeedError::Behind(state.shared.through))?;
        }
        Ok(updates)
    }

    /// Returns the watches that cover the node's own objects.
    fn filters(&self, state: &Delivered<'_>) -> BTreeSet<WatchFilter> {
        let field = Some(("spec.nodeName".into(), self.node.into()));
        let bound = BOUND
            .map(|resource| WatchFilter { field: field.clone(), ..watches::of_resource(resource) });
        let whole = CLUSTER_WIDE.iter().chain(state.policies.resources());
        let whole = whole.map(|resource| watches::of_resource(resource));
        state.own.named_keys().map(watches::of_key).chain(bound).chain(whole).collect()
    }

    /// Queues the updates of own objects, with their Secrets opened. Returns whether there was
    /// anything to send.
    async fn send_own(
        &self,
        state: &mut Delivered<'_>,
        mut updates: Vec<NodeUpdate>,
    ) -> Result<bool, FeedError> {
        // A pod's environment names the Services of its namespace, so they must arrive first.
        let needed = self.shared.needed_by(&self.member.view(), &state.own.take_new_namespaces());
        if needed > self.shared.refresh(state.shared).through {
            self.shared.reached(needed).await;
            self.send_shared(state).await?;
        }

        let has_updates = !updates.is_empty();
        state.secrets.open(&mut updates).await;
        for update in updates {
            let frame = match update {
                NodeUpdate::Set(object) => frames::set(&object.key.resource, &object.bytes),
                NodeUpdate::Peer(resource, peer) => frames::set(resource, &peer),
                NodeUpdate::Delete(key) => frames::gone(&key.resource, &key),
            };
            enqueue(&self.outbox, frame).await?;
        }
        Ok(has_updates)
    }

    /// Queues the steps of the shared feed that the node lacks. Returns whether there was anything
    /// to send.
    async fn send_shared(&self, state: &mut Delivered<'_>) -> Result<bool, FeedError> {
        let start = SharedStart::Position(state.shared);
        let read = self.shared.read(start).await;
        let (frames, position) = read.ok_or(FeedError::Behind(Revision(0)))?;
        state.shared = position;

        // While steps keep coming, they need not wake every session before its turn.
        let has_frames = !frames.is_empty();
        let turn = self.next_turn();
        state.shared_due = (has_frames && turn > rt::now()).then_some(turn);
        self.send_frames(frames).await?;
        Ok(has_frames)
    }

    async fn send_frames(&self, frames: Vec<Bytes>) -> Result<(), LinkError> {
        for frame in frames {
            enqueue(&self.outbox, frame).await?;
        }
        Ok(())
    }

    /// Returns the revision up to which all changes are queued for the node.
    fn through(&self, state: &mut Delivered<'_>) -> Revision {
        state.shared = self.shared.refresh(state.shared);
        let now = rt::now();
        let round = shared::round(self.table.count());
        // Reading every watch costs as much as sending. An earlier revision only makes the next
        // session repeat a few changes.
        let recent = state.own_through.filter(|(_, at)| {
            round > SHARED_PAUSE_MIN && now.since(*at) < round * ROUNDS_PER_WATCH_POSITION
        });
        let (own, _) =
            state.own_through.insert(recent.unwrap_or_else(|| (state.watches.through(), now)));
        state.shared.through.min(*own)
    }

    async fn send_through(&self, state: &mut Delivered<'_>) -> Result<(), LinkError> {
        state.through = self.through(state);
        state.through_sent = rt::now();
        let position = resume::position(self.member);
        let through =
            ToNode::Through { revision: state.secrets.resumable(state.through), position };
        enqueue(&self.outbox, frames::json(&through)).await
    }
}

/// Removes the pods that a node with all changes up to `seen` already has.
fn take_unchanged_pods(updates: &mut Vec<NodeUpdate>, seen: Revision) -> Vec<PodVersion> {
    let mut pods = Vec::new();
    updates.retain(|update| match update {
        NodeUpdate::Set(pod) if &*pod.key.resource == PODS && pod.revision <= seen => {
            let namespace = pod.key.namespace.to_string();
            let name = pod.key.name.to_string();
            pods.push(PodVersion { namespace, name, revision: pod.revision.0 });
            false
        }
        _ => true,
    });
    pods
}
