//! The client side of requests to other members. Implements openraft's network over `Transport`.
//!
//! Every request has a time limit. An error says whether the request may have arrived
//! (`PeerError::delivered`), because only a request that did not arrive is known to have had no
//! effect.
use crate::limits::{
    APPENDS_IN_FLIGHT_MAX, FORWARDER_DURATION, HEARTBEAT_MS, HEARTBEAT_REPEATS_MAX,
    SNAPSHOT_CHUNK_WAIT_MAX,
};
use crate::rpc::append_order;
use crate::rpc::append_timeout::InFlightAppends;
use crate::rpc::codec::{
    AppendRequest, Malformed, Request, Response, VoteRequest, decode_response, encode_request,
};
use crate::rpc::commit_notices;
use crate::rpc::transport::{RequestClass, Transport, TransportError};
use crate::snapshot::StateSnapshot;
use crate::state::{Health, MemberState};
use crate::types::{LogId, MemberInfo, Membership, Snapshot, Types, Vote};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse,
    TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The reason why a member sent no response.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error(transparent)]
    Transport(TransportError),
    #[error("the member did not answer within {0:?}")]
    Timeout(Duration),
    #[error(transparent)]
    Malformed(Malformed),
    #[error("member {0} is not known here")]
    UnknownMember(u64),
}

impl PeerError {
    /// Whether the request may have arrived.
    pub(crate) fn delivered(&self) -> bool {
        !matches!(self, Self::Transport(TransportError::Unreachable(_)) | Self::UnknownMember(_))
    }
}

/// Sends requests to the members that this member knows.
#[derive(Clone)]
pub(crate) struct Peers {
    transport: Arc<dyn Transport>,
    shared: Arc<MemberState>,
    known: Arc<Mutex<BTreeMap<u64, MemberInfo>>>,
    /// Bytes of a snapshot in one message.
    part_bytes: usize,
    /// How many clients were made.
    clients: Arc<AtomicU64>,
    /// When each member last forwarded commands to this one.
    forwarded: Arc<Mutex<BTreeMap<u64, rt::Instant>>>,
}

impl Peers {
    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        shared: Arc<MemberState>,
        part_bytes: usize,
    ) -> Self {
        Self {
            transport,
            shared,
            known: Arc::default(),
            part_bytes,
            clients: Arc::default(),
            forwarded: Arc::default(),
        }
    }

    /// Records that the callers of member `from` wait until it has applied their commands.
    pub(crate) fn note_forward(&self, from: u64) {
        self.forwarded.lock().insert(from, rt::now());
    }

    fn has_forwarded_recently(&self, id: u64) -> bool {
        let forwarded = self.forwarded.lock();
        forwarded.get(&id).is_some_and(|at| rt::now().since(*at) < FORWARDER_DURATION)
    }

    /// Replaces the known members.
    pub(crate) fn set_members(&self, membership: &Membership) {
        let mut known = self.known.lock();
        *known = membership.nodes().map(|(id, info)| (*id, info.clone())).collect();
    }

    /// Sends a request to one member, and waits at most `limit` for the response.
    pub(crate) fn call(
        &self,
        to: &MemberInfo,
        request: &Request,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, PeerError>> + Send + use<> {
        self.call_as(request.class(), to, request, limit)
    }

    /// Like `call`, on the stream of `class`. A response that says that this member was removed
    /// also stops the member.
    fn call_as(
        &self,
        class: RequestClass,
        to: &MemberInfo,
        request: &Request,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, PeerError>> + Send + use<> {
        // The follower may apply these entries before this leader does. `Leader::catch_up` waits
        // for this index, so it is recorded before the request leaves.
        if let Request::Append(AppendRequest { committed: Some(committed), .. }) = request {
            self.shared.announced_commit.fetch_max(committed.index, Ordering::SeqCst);
        }
        let call = self.transport.call(to, class, encode_request(request));
        let shared = self.shared.clone();
        async move {
            let bytes = match rt::timeout(limit, call).await {
                None => return Err(PeerError::Timeout(limit)),
                Some(response) => response.map_err(PeerError::Transport)?,
            };
            let response = decode_response(bytes).map_err(PeerError::Malformed)?;
            if let Response::Superseded(generation) = response {
                model::mark!("member-superseded-by-recovery");
                shared.mark_unhealthy(Health::Superseded { generation });
                return Ok(Response::Removed);
            }
            if response == Response::Removed {
                model::mark!("member-learned-of-its-removal");
                // A member that was down during its removal learns of it from its first request.
                shared.mark_unhealthy(Health::Removed);
            }
            Ok(response)
        }
    }

    /// Whether the entry after `previous` is damaged, although Raft still expects to send it.
    fn is_damaged_after(&self, previous: Option<LogId>) -> bool {
        let next = previous.map_or(0, |previous| previous.index + 1);
        self.shared.history().is_some_and(|history| history.reader().is_unpurged_and_missing(next))
    }

    /// Like `call`, at the member's newest address: openraft keeps a client when its member moves.
    fn call_latest(
        &self,
        class: RequestClass,
        to: &MemberInfo,
        request: &Request,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, PeerError>> + Send + 'static {
        let known = self.known.lock();
        let moved = known.get(&to.id).filter(|known| known.link != to.link).cloned();
        drop(known);
        self.call_as(class, moved.as_ref().unwrap_or(to), request, limit)
    }

    /// Like `call`, for the member with the id `to`.
    pub(crate) fn call_id(
        &self,
        to: u64,
        request: &Request,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Response, PeerError>> {
        let known = self.known.lock().get(&to).cloned();
        match known {
            Some(info) => self.call(&info, request, limit).boxed(),
            None => futures::future::ready(Err(PeerError::UnknownMember(to))).boxed(),
        }
    }
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, info: &MemberInfo) -> Peer {
        let client = self.clients.fetch_add(1, Ordering::Relaxed) + 1;
        Peer { peers: self.clone(), info: info.clone(), client, streams: 0 }
    }
}

/// openraft's client for one other member.
pub(crate) struct Peer {
    peers: Peers,
    info: MemberInfo,
    /// The number of this client within this member.
    client: u64,
    /// The number of append streams that this client has started.
    streams: u64,
}

type RpcError = RPCError<Types>;

impl Peer {
    async fn call(&self, request: &Request, limit: Duration) -> Result<Response, RpcError> {
        self.call_as(request.class(), request, limit).await
    }

    /// Sends a request, records whether the member has answered, and converts a failure into
    /// openraft's error.
    async fn call_as(
        &self,
        class: RequestClass,
        request: &Request,
        limit: Duration,
    ) -> Result<Response, RpcError> {
        let contacts = &self.peers.shared.metrics.contacts;
        let began = rt::now();
        let response = self.peers.call_latest(class, &self.info, request, limit).await;
        match &response {
            Ok(Response::Refused(error)) => contacts.failed(&self.info, error),
            Ok(_) => contacts.answered(self.info.id, rt::now().since(began)),
            Err(error) => contacts.failed(&self.info, error),
        }

        match response {
            Ok(Response::Refused(error)) => {
                Err(RPCError::Unreachable(Unreachable::from_string(error)))
            }
            Ok(Response::Removed) => {
                Err(RPCError::Unreachable(Unreachable::from_string("this member was removed")))
            }
            Ok(response) => Ok(response),
            Err(error) if error.delivered() => Err(RPCError::Network(NetworkError::new(&error))),
            Err(error) => Err(RPCError::Unreachable(Unreachable::new(&error))),
        }
    }

    /// Sends a heartbeat, repeats it while it is unanswered, and returns the first result. openraft
    /// sends the next heartbeat only after an answer. The repeats keep the interval at a distant
    /// follower as short as at a near one. They are sent after the original, so any answer proves
    /// as much as the original's.
    async fn heartbeat(&self, request: &Request, limit: Duration) -> Result<Response, RpcError> {
        let mut calls =
            FuturesUnordered::from_iter([self.call_as(request.class(), request, limit)]);
        for repeat in 0..HEARTBEAT_REPEATS_MAX {
            // A lost packet stops the shared stream for a round trip, and two could end the lease.
            let class = if repeat == 1 { RequestClass::Rare } else { request.class() };
            match rt::timeout(Duration::from_millis(HEARTBEAT_MS), calls.next()).await.flatten() {
                Some(response) => return response,
                None => calls.push(self.call_as(class, request, limit)),
            }
        }
        calls.next().await.expect("no call has ended")
    }

    /// Encodes the snapshot on another thread, and sends it in parts. The follower acknowledges
    /// each part, and answers the last one when it has installed the snapshot.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: StateSnapshot,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let failed = |error: &str| StreamingError::Network(NetworkError::from_string(error));
        let packed = rt::blocking("snapshot", move || {
            let mut bytes = Vec::new();
            snapshot.write(&mut bytes).map(|()| Bytes::from(bytes))
        });
        let bytes = packed
            .await
            .map_err(|_| failed("the task that encodes the snapshot was stopped"))?
            .map_err(|error| failed(&error.to_string()))?;
        let total = bytes.len() as u64;
        let mut offset = 0;
        loop {
            let is_tiny = model::rare_branch!("snapshot-part-of-one-byte");
            let end = bytes.len().min(offset + if is_tiny { 1 } else { self.peers.part_bytes });
            let part = bytes.slice(offset..end);
            let request = Request::Snapshot { vote, offset: offset as u64, total, part };
            match self.call(&request, SNAPSHOT_CHUNK_WAIT_MAX).await? {
                Response::SnapshotInstalled { vote } => return Ok(SnapshotResponse { vote }),
                Response::Acknowledged if end < bytes.len() => offset = end,
                _ => return Err(failed("the member sent an unexpected response")),
            }
        }
    }

    async fn request_vote(
        &self,
        pre: bool,
        rpc: openraft::raft::VoteRequest<Types>,
        limit: Duration,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let request = VoteRequest {
            vote: rpc.vote,
            last: rpc.last_log_id,
            transfer: rpc.leadership_transfer_from.is_some(),
        };
        let request = if pre { Request::PreVote(request) } else { Request::Vote(request) };
        match self.call(&request, limit).await? {
            Response::Voted { vote, granted, last } => {
                Ok(VoteResponse { vote, vote_granted: granted, last_log_id: last })
            }
            _ => Err(unexpected_response()),
        }
    }
}

type AppendResults<'s> = Result<BoxStream<'s, Result<AppendResult<Types>, RpcError>>, RpcError>;

/// Sends one append. The future borrows nothing, so that several can be in flight.
fn append(
    peers: Peers,
    info: MemberInfo,
    rpc: AppendEntriesRequest<Types>,
    (stream, sequence): (u64, u64),
    limit: Duration,
) -> impl Future<Output = Result<AppendResult<Types>, RpcError>> + Send {
    let previous = rpc.prev_log_id;
    let last = rpc.entries.last().map(|entry| entry.log_id).or(previous);
    let request = Request::Append(AppendRequest {
        stream,
        sequence,
        vote: rpc.vote,
        previous,
        committed: rpc.leader_commit,
        entries: rpc.entries,
    });
    async move {
        let peer = Peer { peers, info, client: 0, streams: 0 };
        let response = match request.class() {
            RequestClass::Heartbeat => peer.heartbeat(&request, limit).await?,
            _ => peer.call(&request, limit).await?,
        };
        match response {
            Response::Appended => Ok(Ok(last)),
            Response::Conflict(samples) => {
                model::mark!("append-conflicted-with-follower-log");
                let log_id = previous.ok_or_else(unexpected_response)?;
                let hint = (!samples.is_empty()).then(|| ConflictHint::new(samples));
                Ok(Err(AppendError::Conflict { log_id, hint }))
            }
            Response::HigherVote(vote) => {
                model::mark!("append-met-higher-vote");
                Ok(Err(AppendError::HigherVote(vote)))
            }
            _ => Err(unexpected_response()),
        }
    }
}

fn unexpected_response() -> RpcError {
    RPCError::Network(NetworkError::from_string("the member sent an unexpected response"))
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = StateSnapshot;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RpcError> {
        let load = InFlightAppends::default().load(&rpc.entries);
        append(self.peers.clone(), self.info.clone(), rpc, (0, 0), load.limit).await
    }

    /// Pipelines appends: the follower accepts the next one while it writes the previous one to
    /// disk.
    ///
    /// Up to `APPENDS_IN_FLIGHT_MAX` requests are in flight, and their results are returned in
    /// order. The transport may reorder them, so each has a sequence number, by which the follower
    /// restores the order.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, AppendResults<'s>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let peers = self.peers.clone();
        let info = self.info.clone();
        // A new number keeps late requests of an abandoned stream out of this one.
        self.streams += 1;
        let stream = append_order::stream_number(self.client, self.streams);
        let mut sequence = 0;
        let in_flight = InFlightAppends::default();

        // An append with only a new commit index waits briefly for the next one to replace it. A
        // follower that has forwarded commands gets it at once, because its clients wait for it.
        let input = commit_notices::merge(input, {
            let peers = peers.clone();
            let id = info.id;
            move || peers.has_forwarded_recently(id)
        });

        let answers = input.map(move |rpc| {
            let previous = rpc.prev_log_id;

            // If the follower needs damaged entries, only a snapshot helps, which Raft sends after
            // it has purged them. It purges no entries that a stream waits for, so the stream must
            // end.
            let is_stuck = rpc.entries.is_empty() && peers.is_damaged_after(previous);
            // The timeout grows with the bytes that are in flight before this request. `load.limit`
            // is that timeout, and this request's bytes count until `load` is dropped.
            let load = in_flight.load(&rpc.entries);
            let response = append(peers.clone(), info.clone(), rpc, (stream, sequence), load.limit);
            sequence += 1;
            async move {
                let response = response.await;
                drop(load);
                if is_stuck {
                    return Err(RPCError::Network(NetworkError::from_string(
                        "the entries are damaged",
                    )));
                }
                response
            }
        });

        // Any result but full success ends the stream, because the later appends will not match
        // either.
        let ended = false;
        let results = answers.buffered(APPENDS_IN_FLIGHT_MAX).scan(ended, |ended, result| {
            let item = if *ended { None } else { Some(result) };
            *ended = !matches!(&item, Some(Ok(Ok(_))));
            futures::future::ready(item)
        });
        let results: BoxStream<'s, _> = results.boxed();
        futures::future::ready(Ok(results)).boxed()
    }

    async fn vote(
        &mut self,
        rpc: openraft::raft::VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        self.request_vote(false, rpc, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: openraft::raft::VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        self.request_vote(true, rpc, option.hard_ttl()).await
    }

    /// Sends the snapshot in chunks, one at a time, until `cancel` completes.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<StateSnapshot>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = Box::pin(self.send_snapshot(vote, snapshot.snapshot));
        rt::race(async { Err(StreamingError::Closed(cancel.await)) }, sending).await
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        let from = *rpc.from_leader();
        let to = *rpc.to_node_id();
        let last = rpc.last_log_id().copied();
        match self.call(&Request::Transfer { from, to, last }, option.hard_ttl()).await? {
            // After a refusal this member remains the leader.
            Response::Transferred { vote: None } => Ok(Ok(())),
            Response::Transferred { vote: Some(actual) } => {
                Ok(Err(openraft::raft::TransferLeaderError::VoteChanged { expected: from, actual }))
            }
            _ => Err(unexpected_response()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}

/// Pause before a member that could not be reached is tried again.
const BACKOFF: Duration = Duration::from_millis(50);
