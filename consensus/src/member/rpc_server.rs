//! The server side of requests from other members. It validates each request and always responds.
//!
//! An unhealthy member refuses all requests, because it must neither vote nor acknowledge entries.
//! A request from a removed member never reaches Raft: its sender learns of the removal, and stops.
use crate::history::fetch::{serve_base, serve_entries};
use crate::limits::{APPEND_WAIT_MAX, READ_ROUND_MAX, SNAPSHOT_BYTES_MAX};
use crate::membership::{ChangeError, change};
use crate::raft::elections::Elections;
use crate::raft::network::Peers;
use crate::raft::state_machine::Raft;
use crate::read_index::ReadIndexClient;
use crate::rpc::append_order::AppendOrder;
use crate::rpc::codec::{
    AppendRequest, MembershipChange, Request, Response, VoteRequest, decode_request,
    encode_response,
};
use crate::rpc::lost_entries::contradicted;
use crate::snapshot::receive::SnapshotReceiver;
use crate::state::{Health, MemberState};
use crate::submit::{ProposalResult, Proposer, Submitter};
use crate::types::{Snapshot, Vote};
use bytes::Bytes;
use futures::FutureExt;
use model::record;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest,
};
use std::fmt::Display;
use std::sync::Arc;
use store::view::StateHash;

/// Handles the requests of other members.
#[derive(Clone)]
pub(crate) struct RpcServer {
    pub(crate) shared: Arc<MemberState>,
    pub(crate) raft: Raft,
    pub(crate) peers: Peers,
    pub(crate) submitter: Submitter,
    pub(crate) reader: ReadIndexClient,
    pub(crate) streams: Arc<AppendOrder>,
    pub(crate) incoming: Arc<SnapshotReceiver>,
    pub(crate) elections: Elections,
    pub(crate) log: store::log::Log,
    /// Bytes of history in one response.
    pub(crate) part_bytes: usize,
}

enum Round {
    PreVote,
    Vote,
}

fn refused(error: impl Display) -> Response {
    Response::Refused(error.to_string())
}

/// Encodes the response to a request that was meant for another member. A replacement may have the
/// address of its predecessor.
#[must_use]
pub fn wrong_member_response(to: u64) -> Bytes {
    encode_response(&Response::Refused(format!("member {to} is no longer at this address")))
}

impl RpcServer {
    /// Handles an encoded request from member `from`.
    pub(crate) async fn serve(&self, from: u64, frame: Bytes) -> Bytes {
        let response = match decode_request(frame) {
            Ok(request) => match self.shared.unhealthy_reason() {
                Some(reason) => Response::Refused(reason),
                None if self.shared.was_removed(from) => {
                    match self.shared.published.view().cluster().generation {
                        generation if from < generation => Response::Superseded(generation),
                        _ => Response::Removed,
                    }
                }
                None => self.handle(from, request).await,
            },
            Err(error) => {
                tracing::warn!(
                    from, %error, "refused a request from a member: it cannot be decoded"
                );
                refused(error)
            }
        };
        encode_response(&response)
    }

    /// Passes a request to the part of this member that answers it. `serve` has checked that this
    /// member is healthy, and that the sender, whose id is `from`, was not removed.
    async fn handle(&self, from: u64, request: Request) -> Response {
        match request {
            // Raft's own protocol.
            Request::Append(append) => self.append(from, append).await,
            Request::Vote(request) => self.vote(Round::Vote, request).await,
            Request::PreVote(request) => self.vote(Round::PreVote, request).await,
            Request::Transfer { from, to, last } => {
                match self
                    .raft
                    .handle_transfer_leader(TransferLeaderRequest::new(from, to, last))
                    .await
                {
                    Ok(Ok(())) => Response::Transferred { vote: None },
                    Ok(Err(TransferLeaderError::VoteChanged { actual, .. })) => {
                        Response::Transferred { vote: Some(actual) }
                    }
                    Ok(Err(error)) => refused(error),
                    Err(error) => refused(error),
                }
            }
            Request::Snapshot { vote, offset, total, part } => {
                self.snapshot(from, vote, (offset, total), part).await
            }

            // The writes and reads of a follower's clients. Only the leader answers them, and no
            // request is passed on: after `NotAccepted` the sender tries again.
            Request::Forward { epoch, record } => {
                // The sender's clients wait for the commit, so it now gets each commit index at
                // once.
                self.peers.note_forward(from);
                // An `epoch` names the only term in which the commands may enter the log.
                self.forward(epoch, &record).await
            }
            Request::ReadIndex if !self.shared.leadership().here => {
                Response::NotAccepted("this member is not the leader".into())
            }
            Request::ReadIndex => match self.reader.index().await {
                Ok(index) => Response::ReadIndex { index },
                Err(error) => Response::NotAccepted(error),
            },

            // History that the sender lacks, or that is damaged there.
            Request::Entries(indexes) => {
                serve_entries(&self.shared, indexes, self.part_bytes).await
            }
            Request::Base { indexes, offset } => {
                serve_base(&self.shared, indexes, offset, self.part_bytes).await
            }

            // Reports about the sender, and changes of the membership.
            Request::DiskFull(level) => {
                self.shared.disk_alarms.receive(from, level);

                // The members may share one disk, so this member measures its own before it
                // answers.
                self.shared.measure_disk(&self.log).await;
                Response::DiskLevel(self.shared.disk_alarms.own())
            }
            Request::Serving(serves) => {
                self.shared.service.receive(from, serves);
                Response::Acknowledged
            }
            Request::Change(wanted) => self.change(wanted).await,

            // The leader's comparison of the members' states.
            Request::Hash { index } => {
                // Give a slightly lagging follower time to reach the index.
                rt::timeout(READ_ROUND_MAX / 4, self.shared.applied.wait(index)).await;
                let hash = self.shared.hashes.lock().at(index);
                Response::Hash { hash: hash.map(|hash| hash.0) }
            }
            Request::MajorityHash { index, hash } => self.compare(index, hash),
        }
    }

    /// Answers a candidate. While this member hears its leader it refuses, so that a member that
    /// was cut off cannot depose a working leader. A leadership transfer is exempt.
    async fn vote(&self, round: Round, request: VoteRequest) -> Response {
        let Some(request) = self.elections.admit(request).await else {
            return Response::Voted { vote: self.elections.vote(), granted: false, last: None };
        };
        let voted = match round {
            Round::PreVote => self.raft.pre_vote(request).await,
            Round::Vote => self.raft.vote(request).await.inspect(|voted| {
                if voted.vote_granted {
                    self.elections.voted();
                }
            }),
        };
        voted.map_or_else(refused, |voted| Response::Voted {
            vote: voted.vote,
            granted: voted.vote_granted,
            last: voted.last_log_id,
        })
    }

    /// Stops this member if its hash at `index` is not the `hash` of a majority.
    fn compare(&self, index: u64, hash: u128) -> Response {
        let theirs = StateHash(hash);
        let known = self.shared.hashes.lock().expect(index, theirs);
        if let Err(own) = known {
            self.shared.mark_unhealthy(Health::Diverged {
                index,
                reason: format!("{own} here, {theirs} on a majority"),
            });
        }
        Response::Acknowledged
    }

    /// Handles Raft's AppendEntries: checks the request, passes it to openraft in the order in
    /// which the leader sent it, and answers when the entries are durable.
    async fn append(&self, from: u64, append: AppendRequest) -> Response {
        // openraft assumes that the entries are consecutive.
        let start = append.previous.map_or(Some(0), |previous| previous.index.checked_add(1));
        let Some(start) =
            start.filter(|start| start.checked_add(append.entries.len() as u64).is_some())
        else {
            return refused("the log index would overflow");
        };
        if !(start..).zip(&append.entries).all(|(index, entry)| entry.log_id.index == index) {
            return refused("the entries are not consecutive");
        }
        // If the request contradicts a committed entry, this member may have the only copy of
        // acknowledged writes, so it stops before openraft could overwrite them.
        if let Some(index) = contradicted(&self.log, &append) {
            self.shared.mark_unhealthy(Health::Ahead { index });
            return refused("the leader lacks committed entries");
        }

        // The election timer restarts before any wait, so that a slow disk causes no election.
        self.elections.heard(&append.vote);
        // Entries that are committed before they arrive show that this member is behind.
        let catches_up = !append.entries.is_empty() && append.committed > append.previous;
        let rpc = AppendEntriesRequest {
            vote: append.vote,
            prev_log_id: append.previous,
            entries: append.entries,
            leader_commit: append.committed,
        };

        // The transport may reorder appends, and openraft would take an early one for a conflict.
        // Stream 0 marks a single request, which needs no order.
        let stream = (append.vote.leader_id.term, append.stream);
        let sequence = append.sequence;
        let ordered = append.stream != 0;
        if ordered && !self.streams.wait(from, stream, sequence).await {
            model::mark!("append-predecessor-never-arrived");
            return refused("an append before this one did not arrive");
        }
        let arrived = rt::now();
        let mut appending = Box::pin(self.raft.append_entries(rpc));
        // The first poll passes the request to Raft. The next request may then follow, before this
        // one is on disk.
        let first = appending.as_mut().now_or_never();
        if ordered {
            self.streams.advance(from, stream, sequence);
        }
        let appended = match first {
            Some(appended) => appended,
            None => appending.await,
        };

        // Even a conflict shows that a leader runs. Only a deposed leader does not count.
        if !matches!(appended, Ok(Err(AppendError::HigherVote(_))) | Err(_)) {
            self.shared.metrics.contacts.heard_leader(arrived);
        }
        match appended {
            Ok(Ok(_)) => {
                if catches_up {
                    // openraft keeps all entries in memory that wait to be applied, so the leader
                    // should send them no faster than that.
                    let applied = self.shared.applied.wait(start.saturating_sub(1));
                    rt::timeout(APPEND_WAIT_MAX / 2, applied).await;
                }
                Response::Appended
            }
            Ok(Err(AppendError::Conflict { hint, .. })) => {
                Response::Conflict(hint.map(|hint| hint.log_ids).unwrap_or_default())
            }
            Ok(Err(AppendError::HigherVote(vote))) => Response::HigherVote(vote),
            Err(error) => refused(error),
        }
    }

    /// Receives one part of a snapshot, and installs the snapshot after its last part. The disk's
    /// space is checked at the first part, which saves a transfer that could not be stored.
    async fn snapshot(
        &self,
        from: u64,
        vote: Vote,
        (offset, total): (u64, u64),
        part: Bytes,
    ) -> Response {
        // A false size is refused below, and must not cause a pause.
        if offset == 0
            && total <= SNAPSHOT_BYTES_MAX
            && let Err(error) = self.incoming.check_space(&self.shared, &self.log, total).await
        {
            return refused(error);
        }
        let incoming = self.incoming.clone();
        let taken = rt::blocking("snapshot", move || incoming.take(from, offset, total, &part));
        let snapshot = match taken.await {
            Ok(Ok(None)) => return Response::Acknowledged,
            Ok(Ok(Some(snapshot))) => snapshot,
            Ok(Err(error)) => return refused(error),
            Err(_) => return refused("the task that decodes the snapshot was stopped"),
        };
        let snapshot = Snapshot { meta: snapshot.meta.clone(), snapshot };
        match self.raft.install_full_snapshot(vote, snapshot).await {
            Ok(taken) => Response::SnapshotInstalled { vote: taken.vote },
            Err(error) => refused(error),
        }
    }

    /// Proposes the commands that a follower has forwarded. The response has no outcomes, because
    /// the follower computes them when it applies the entry.
    async fn forward(&self, epoch: Option<u64>, bytes: &Bytes) -> Response {
        let commands = match record::decode(bytes) {
            Ok(entry) => entry.commands,
            Err(error) => return Response::NotAccepted(error.to_string()),
        };
        let proposer = epoch.map_or(Proposer::AnyLeader, Proposer::PacedInTerm);
        match self.submitter.forwarded(commands, proposer).await {
            ProposalResult::Applied { index } => Response::Forwarded { index },
            ProposalResult::NotAccepted(error) => Response::NotAccepted(error),
            ProposalResult::Unknown(error) => Response::Unknown(error),
        }
    }

    async fn change(&self, wanted: MembershipChange) -> Response {
        if !self.shared.leadership().here {
            return Response::NotAccepted("this member is not the leader".into());
        }
        match change(&self.raft, &self.shared, wanted).await {
            Ok(id) => Response::Changed { id },
            Err(ChangeError::Refused(error)) => Response::Refused(error),
            Err(ChangeError::Unavailable(error)) => Response::NotAccepted(error),
            Err(ChangeError::Unknown(error)) => Response::Unknown(error),
        }
    }
}
