//! Sessions to the other members, one for each address, opened on demand and reopened after a
//! failure. They carry Raft messages (`Transport`) and `MemberRequest`s.
//!
//! Raft's frequent requests share standing streams, one for each member and class of request. Any
//! other request opens its own stream, and so does a frequent one while its standing stream is not
//! open yet. All callers share one attempt to connect, and its failure counts for
//! `RECONNECT_PAUSE`, so a member that is down causes no flood of handshakes.
pub(crate) mod addresses;
mod announcements;
pub(crate) mod clocks;
pub(crate) mod standing_stream;

use crate::limits::RECONNECT_PAUSE;
use crate::limits::REQUEST_TIMEOUT;
use crate::member_protocol::{MemberRequest, MemberResponse};
use announcements::Announcements;
use bytes::Bytes;
use consensus::{MemberInfo, RequestClass, Transport, TransportError};
use futures::FutureExt;
use futures::future::BoxFuture;
use link::error::LinkError;
use link::peer::Peer;
use link::session::{Receiver, Sender, Session};
use link::sessions::Sessions;
use parking_lot::{Mutex, MutexGuard};
use standing_stream::StandingStream;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;

/// Starts the first frame of a Raft stream, followed by the sender's and the receiver's ID (u64,
/// big endian), because an address may have been reused by another member. Other streams start with
/// a `MemberRequest` as JSON.
pub(crate) const CONSENSUS: u8 = 0;
/// Replaces `CONSENSUS` in the first frame of a standing stream.
pub(crate) const CONSENSUS_STANDING: u8 = 1;

/// The pool of sessions. Clones share their state.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<SessionPool>,
}

struct SessionPool {
    sessions: Arc<dyn Sessions>,
    /// Runs the tasks that Raft's messages depend on.
    raft_tasks: rt::Spawner,
    /// This member's id.
    id: u64,
    slots: Mutex<BTreeMap<String, ConnectionState>>,
    changed: Notify,
    /// The standing streams. An entry is `None` while a stream opens, or if the member's version
    /// does not accept it.
    standing: Mutex<BTreeMap<StreamPurpose, Option<StandingStream>>>,
    /// This member's link address, which it announces on each session that it opens.
    link: OnceLock<String>,
    announcements: Announcements,
}

/// The requests that share a standing stream.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct StreamPurpose {
    to: u64,
    class: RequestClass,
    address: String,
}

enum ConnectionState {
    Connecting,
    Open(Session),
    Failed(rt::Instant, LinkError),
}

impl Peers {
    #[must_use]
    pub fn new(sessions: Arc<dyn Sessions>, raft_tasks: rt::Spawner, id: u64) -> Self {
        Self {
            shared: Arc::new(SessionPool {
                sessions,
                raft_tasks,
                id,
                slots: Mutex::default(),
                changed: Notify::new(),
                standing: Mutex::default(),
                link: OnceLock::new(),
                announcements: Announcements::default(),
            }),
        }
    }

    /// Announces `link` as this member's address, on all present and future sessions.
    pub(crate) fn announce(&self, link: &str) {
        if self.shared.link.set(link.to_owned()).is_err() {
            return;
        }
        for (address, slot) in self.shared.lock().iter() {
            if let ConnectionState::Open(session) = slot {
                self.shared.announce(address, session);
            }
        }
    }

    /// Sends Raft's messages for the session's peer, which has the id `id`, to `link` while the
    /// session lasts.
    pub(crate) fn accept_announcement(&self, id: u64, link: &str, session: &Session) {
        self.shared.announcements.insert(id, link, session.clone());
    }

    /// The link address that the member has announced, or else the recorded one.
    pub(crate) fn address_of(&self, member: &MemberInfo) -> String {
        self.shared.announcements.get(member).unwrap_or_else(|| member.link.clone())
    }

    /// The addresses that other members have announced.
    pub(crate) fn announced(&self) -> Vec<String> {
        self.shared.announcements.all()
    }

    /// The session with the member at `address`. Connecting continues if the caller is cancelled.
    ///
    /// # Errors
    /// If connecting fails, or failed within `RECONNECT_PAUSE`.
    pub async fn session(&self, address: &str) -> Result<Session, LinkError> {
        loop {
            let mut changed = std::pin::pin!(self.shared.changed.notified());
            // Register before the check, so that no notification is missed.
            changed.as_mut().enable();
            if let Some(found) = self.shared.get_or_connect(address) {
                return found;
            }
            changed.await;
        }
    }

    /// Opens a stream to the member at `address` and sends its first frame.
    async fn stream(&self, address: &str, first: &[u8]) -> Result<(Sender, Receiver), LinkError> {
        let (mut sender, receiver) = self.session(address).await?.open().await?;
        sender.frame(first).await?;
        Ok((sender, receiver))
    }

    /// Returns the stream for `purpose` if it is open. Otherwise starts to open it, if necessary.
    fn standing_stream(&self, purpose: &StreamPurpose) -> Option<StandingStream> {
        let mut streams = self.shared.standing();
        if let Some(stream) = streams.get(purpose) {
            return stream.clone();
        }
        streams.insert(purpose.clone(), None);
        drop(streams);

        let peers = self.clone();
        let purpose = purpose.clone();
        self.shared.raft_tasks.spawn("standing stream", async move {
            if let Err(error) = peers.run_standing_stream(&purpose).await {
                tracing::debug!(address = purpose.address, %error, "a stream to a member failed");
            }
            peers.shared.standing().remove(&purpose);
        });
        None
    }

    /// Opens a standing stream, offers it to callers, and drives it until it ends.
    async fn run_standing_stream(&self, purpose: &StreamPurpose) -> Result<(), LinkError> {
        let session = self.session(&purpose.address).await?;
        let (mut sender, mut receiver) = session.open().await?;
        sender.frame(&self.shared.first_frame(CONSENSUS_STANDING, purpose.to)).await?;
        if receiver.frame().await?.is_none() {
            // The member has refused the stream. Calls use single streams until the session ends.
            return Err(session.closed().await);
        }

        let (stream, driver) = StandingStream::new(sender, receiver);
        self.shared.standing().insert(purpose.clone(), Some(stream));
        driver.await
    }

    /// Asks the member at `address` and reads its answer.
    ///
    /// # Errors
    /// If it cannot be reached or does not answer in time.
    pub async fn ask(
        &self,
        address: &str,
        request: &MemberRequest,
        limit: std::time::Duration,
    ) -> Result<MemberResponse, LinkError> {
        let asking = async {
            let (mut sender, mut receiver) = self.open(address, request).await?;
            sender.finish().await?;
            receiver.json().await?.ok_or_else(|| {
                LinkError::Closed("the member closed the stream without a response".into())
            })
        };
        rt::timeout(limit, asking).await.ok_or_else(|| LinkError::Unreachable {
            address: address.into(),
            why: "the request timed out".into(),
        })?
    }

    /// A stream to the member at `address` that begins with `head`; what follows depends on it.
    ///
    /// # Errors
    /// If it cannot be reached.
    pub async fn open(
        &self,
        address: &str,
        head: &MemberRequest,
    ) -> Result<(Sender, Receiver), LinkError> {
        let text = serde_json::to_vec(head)
            .map_err(|why| messages::frame::FrameError::Malformed(why.to_string()))?;
        rt::timeout(REQUEST_TIMEOUT, self.stream(address, &text)).await.ok_or_else(|| {
            LinkError::Unreachable {
                address: address.into(),
                why: "opening a stream timed out".into(),
            }
        })?
    }
}

impl SessionPool {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, ConnectionState>> {
        self.slots.lock()
    }

    fn standing(&self) -> MutexGuard<'_, BTreeMap<StreamPurpose, Option<StandingStream>>> {
        self.standing.lock()
    }

    fn first_frame(&self, kind: u8, to: u64) -> [u8; 17] {
        let mut first = [kind; 17];
        first[1..9].copy_from_slice(&self.id.to_be_bytes());
        first[9..].copy_from_slice(&to.to_be_bytes());
        first
    }

    /// Returns the session or a recent error. Otherwise starts connecting if necessary, and returns
    /// `None`.
    fn get_or_connect(self: &Arc<Self>, address: &str) -> Option<Result<Session, LinkError>> {
        let mut slots = self.lock();
        match slots.get(address) {
            Some(ConnectionState::Open(session)) => return Some(Ok(session.clone())),
            Some(ConnectionState::Connecting) => return None,
            Some(ConnectionState::Failed(at, error)) if rt::now().since(*at) < RECONNECT_PAUSE => {
                return Some(Err(error.clone()));
            }
            Some(ConnectionState::Failed(..)) | None => {}
        }
        slots.insert(address.to_owned(), ConnectionState::Connecting);
        drop(slots);
        self.raft_tasks.spawn("connect", self.clone().maintain(address.to_owned()));
        None
    }

    fn set(&self, address: &str, slot: ConnectionState) {
        self.lock().insert(address.to_owned(), slot);
        self.changed.notify_waiters();
    }

    /// Tells the member at `address` where this one is, and learns which member it is.
    fn announce(&self, address: &str, session: &Session) {
        let Some(link) = self.link.get().cloned() else { return };
        let request = MemberRequest::Announce { id: self.id, link };
        let request = serde_json::to_vec(&request).expect("a request has a JSON form");
        let all = self.announcements.clone();
        let address = address.to_owned();
        let session = session.clone();
        rt::spawn("announce", async move {
            // The next session repeats a lost call.
            if let Ok(response) = session.call(&request).await
                && let Ok(MemberResponse::Announced { id }) = serde_json::from_slice(&response)
            {
                all.insert(id, &address, session);
            }
        });
    }

    /// Connects, and removes the session from the pool when it ends.
    async fn maintain(self: Arc<Self>, address: String) {
        let error = match self.sessions.connect(&address).await {
            Err(error) => error,
            Ok(session) if !matches!(session.peer(), Peer::Member(_)) => {
                session.close("not a member");
                LinkError::ForeignCluster("the peer's certificate is not a member's".into())
            }
            Ok(session) => {
                tracing::debug!(%address, peer = %session.peer(), "connected");
                self.set(&address, ConnectionState::Open(session.clone()));
                self.announce(&address, &session);
                let error = session.closed().await;
                tracing::debug!(%address, %error, "disconnected");
                // The member was reachable, so the next caller may reconnect at once.
                self.lock().remove(&address);
                return;
            }
        };
        self.set(&address, ConnectionState::Failed(rt::now(), error));
    }
}

impl Transport for Peers {
    fn call(
        &self,
        to: &MemberInfo,
        class: RequestClass,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let purpose = StreamPurpose { to: to.id, class, address: self.address_of(to) };
        if class != RequestClass::Rare
            && let Some(stream) = self.standing_stream(&purpose)
        {
            return async move { stream.call(request).await }.boxed();
        }

        let peers = self.clone();
        async move {
            let first = peers.shared.first_frame(CONSENSUS, purpose.to);
            let unreachable = |error: LinkError| TransportError::Unreachable(error.to_string());
            let broken = |error: LinkError| TransportError::Broken(error.to_string());
            let (mut sender, mut receiver) =
                peers.stream(&purpose.address, &first).await.map_err(unreachable)?;
            sender.frame(&request).await.map_err(broken)?;
            sender.finish().await.map_err(broken)?;
            let answer = receiver.frame().await.map_err(broken)?;
            answer.ok_or_else(|| {
                TransportError::Broken("the member closed the stream without a response".into())
            })
        }
        .boxed()
    }
}
