//! A member that runs Raft: its membership changes, its status and its shutdown.
use crate::history::entries::{LogLine, lines};
use crate::limits::{MEMBERSHIP_WAIT_MAX, PEER_SILENCE, RETRY_PAUSE, STOP_FLUSH_WAIT};
use crate::member::rpc_server::RpcServer;
use crate::membership::{ChangeError, MembershipEntry, change, members_of};
use crate::raft::flush::until_durable;
use crate::raft::log_storage::LogStorage;
use crate::raft::network::Peers;
use crate::raft::role::RoleWatch;
use crate::raft::state_machine::{Raft, SnapshotStore};
use crate::read_index::{ReadIndexClient, Unavailable};
use crate::rpc::codec::{MembershipChange, Request, Response};
use crate::state::sizes::Admitted;
use crate::state::{Health, MemberState};
use crate::submit::{Proposer, SubmitError, Submitter};
use crate::types::MemberInfo;
use bytes::Bytes;
use model::command::{Command, Outcome};
use model::revision::Revision;
use openraft_rt::{Instant as _, WatchReceiver};
use rt::IgnoreError as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::view::StateHash;

/// A member's role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The member proposes entries and replicates them.
    Leader,
    /// The member votes, and receives entries from the leader.
    Follower,
    /// The member asks for votes to become the leader.
    Candidate,
    /// The member has no vote: it is catching up, or has not joined yet.
    Learner,
    /// Raft has shut down, on request or after an error.
    Stopped,
}

/// A member's role, progress and health.
#[derive(Clone, Debug)]
pub struct Status {
    /// The id from its [`MemberInfo`].
    pub id: u64,
    /// The name from its [`MemberInfo`].
    pub name: String,
    /// The member's role. One that is cut off may still report that it leads.
    pub role: Role,
    /// The highest term that it has seen.
    pub term: u64,
    /// The id of that term's leader, if it knows one.
    pub leader: Option<u64>,
    /// The last index in its log.
    pub last: u64,
    /// The log index that its view has reached.
    pub applied: u64,
    /// The revision that its view has reached.
    pub revision: Revision,
    /// A log index and the state hash there, the same on every member.
    pub hash: (u64, StateHash),
    /// Whether it serves requests, and if not, why.
    pub health: Health,
}

/// The parts of a running member.
pub(crate) struct RaftNode {
    pub(super) info: MemberInfo,
    pub(super) shared: Arc<MemberState>,
    pub(super) raft: Raft,
    pub(super) role: RoleWatch,
    pub(super) log: LogStorage,
    pub(super) snapshots: SnapshotStore,
    pub(super) peers: Peers,
    pub(super) submitter: Submitter,
    pub(super) reader: ReadIndexClient,
    pub(super) server: RpcServer,
    pub(super) _metrics: [rt::monitor::Registration; 2],
}

impl RaftNode {
    /// Creates a cluster with this member as its only voter. Does nothing if the log already
    /// belongs to a cluster.
    pub(crate) async fn bootstrap(&self) -> Result<(), ChangeError> {
        let unknown = |error: String| ChangeError::Unknown(error);
        if self.raft.is_initialized().await.map_err(|error| unknown(error.to_string()))? {
            return Ok(());
        }
        let members = BTreeMap::from([(self.info.id, self.info.clone())]);
        self.raft.initialize(members).await.map_err(|error| unknown(error.to_string()))
    }

    pub(crate) async fn serve(&self, from: u64, frame: Bytes) -> Bytes {
        self.server.serve(from, frame).await
    }

    pub(crate) fn id(&self) -> u64 {
        self.info.id
    }

    pub(crate) fn members(&self) -> Vec<MembershipEntry> {
        // `role` is copied from these metrics, so it is never ahead of them.
        members_of(self.raft.server_metrics().borrow_watched().membership_config.membership())
    }

    /// Returns `None` if Raft stops first.
    pub(crate) async fn members_other_than(
        &self,
        known: &[MembershipEntry],
    ) -> Option<Vec<MembershipEntry>> {
        let mut metrics = self.role.clone();
        loop {
            // `role` is a copy that lags for a moment, so it only wakes this task. A caller that
            // has the newer members would otherwise be answered at once, again and again.
            drop(metrics.borrow_and_update());
            let members = self.members();
            if members != known {
                return Some(members);
            }
            metrics.changed().await.ok()?;
        }
    }

    /// Carries out a membership change, or forwards it to the leader.
    ///
    /// It returns the id of the affected member. Until the deadline, it repeats each attempt that
    /// no leader has accepted, because an election may be in progress. A refusal is final. So is an
    /// attempt that may have had an effect: the caller gets `Unknown`, and can list the members.
    pub(crate) async fn change(&self, wanted: MembershipChange) -> Result<u64, ChangeError> {
        let deadline = rt::now().after(MEMBERSHIP_WAIT_MAX);
        let mut leaderships = self.shared.leaderships();
        loop {
            let lead = *leaderships.borrow_and_update();
            if let Some(reason) = self.shared.unhealthy_reason() {
                return Err(ChangeError::Unavailable(reason));
            }

            // Each arm returns a final result, or yields the reason for another attempt.
            // `lead.here` says that this member leads and has caught up.
            let left = deadline.since(rt::now());
            let error = match lead.leader {
                _ if lead.here => match change(&self.raft, &self.shared, wanted.clone()).await {
                    Err(ChangeError::Unavailable(error)) => error,
                    done => return done,
                },
                None => "there is no leader".to_owned(),
                // This member is elected, but has not applied the entries of earlier terms yet.
                Some(leader) if leader == self.info.id => "the leader is not ready yet".to_owned(),
                Some(leader) => {
                    match self.peers.call_id(leader, &Request::Change(wanted.clone()), left).await {
                        Ok(Response::Changed { id }) => return Ok(id),
                        Ok(Response::Refused(error)) => return Err(ChangeError::Refused(error)),
                        Ok(Response::NotAccepted(error)) => error,
                        Ok(Response::Removed) => {
                            return Err(ChangeError::Unavailable("this member was removed".into()));
                        }
                        Ok(Response::Unknown(error)) => return Err(ChangeError::Unknown(error)),
                        Ok(_) => {
                            return Err(ChangeError::Unknown(
                                "the leader sent an unexpected response".into(),
                            ));
                        }
                        // The leader may have received the request, and only its answer may be
                        // lost.
                        Err(error) if error.delivered() => {
                            return Err(ChangeError::Unknown(error.to_string()));
                        }
                        Err(error) => error.to_string(),
                    }
                }
            };

            // Pause before the next attempt. A change of the leader ends the pause early.
            let left = deadline.since(rt::now());
            if left.is_zero() {
                return Err(ChangeError::Unavailable(error));
            }
            rt::timeout(left.min(RETRY_PAUSE), leaderships.changed()).await;
        }
    }

    pub(crate) fn status(&self) -> Status {
        let (role, term, leader) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let role = match metrics.state {
                openraft::ServerState::Leader => Role::Leader,
                openraft::ServerState::Follower => Role::Follower,
                openraft::ServerState::Candidate => Role::Candidate,
                openraft::ServerState::Learner => Role::Learner,
                openraft::ServerState::Shutdown => Role::Stopped,
            };
            (role, metrics.current_term, metrics.current_leader)
        };
        let view = self.shared.published.view();
        let newest = self.shared.hashes.lock().newest();
        Status {
            id: self.info.id,
            name: self.info.name.clone(),
            role,
            term,
            leader,
            last: self.log.last().map_or(0, |last| last.index),
            applied: self.shared.applied.reached(),
            revision: view.revision(),
            hash: newest.unwrap_or((view.index(), view.hash())),
            health: self.shared.health(),
        }
    }

    pub(crate) fn majority_answered_within(&self, time: Duration) -> bool {
        super::freshness_check::majority_silence(&self.shared, &self.raft)
            .is_some_and(|silence| silence < time)
    }

    /// The other members that have reported their service, and still answer heartbeats.
    pub(crate) fn serving_followers(&self) -> BTreeSet<u64> {
        let heartbeats = self.raft.metrics().borrow_watched().heartbeat.clone().unwrap_or_default();
        let answering = heartbeats
            .into_iter()
            .filter(|(_, sent)| sent.is_some_and(|sent| sent.elapsed() < PEER_SILENCE));
        answering
            .map(|(id, _)| id)
            .filter(|id| self.shared.service.last_report(*id) == Some(true))
            .collect()
    }

    /// The revision and the state hash after the entry at `index`, if that is one of the newest.
    pub(crate) fn state_at(&self, index: u64) -> Option<(Revision, StateHash)> {
        self.shared.hashes.lock().state_at(index)
    }

    /// Returns at most `LOG_LINES_MAX` entries from index `from` to `to` inclusive, including those
    /// that Raft has purged.
    pub(crate) fn log(&self, from: u64, to: u64) -> Result<Vec<LogLine>, Unavailable> {
        lines(self.log.store().reader(), from, to).map_err(|error| Unavailable(error.to_string()))
    }

    /// Checks a command against full disks and the limits of the state. Its growth counts until the
    /// result is dropped, so the caller keeps that until the command has an outcome.
    fn admit(&self, command: &Command) -> Result<Admitted<'_>, SubmitError> {
        let view = self.shared.published.view();
        let disk = self.shared.disk_alarms.cluster();
        self.shared.sizes.admit(&view, disk, command).map_err(SubmitError::NoSpace)
    }

    /// Submits a command, if the limits admit it.
    pub(crate) async fn submit(
        &self,
        command: Command,
        proposer: Proposer,
    ) -> Result<Outcome, SubmitError> {
        let _admitted = self.admit(&command)?;
        self.submitter.submit(command, proposer).await
    }

    /// Submits those of the independent commands that the limits admit. Returns all results.
    pub(crate) async fn submit_all(
        &self,
        mut commands: Vec<Command>,
        proposer: Proposer,
    ) -> Vec<Result<Outcome, SubmitError>> {
        let mut admissions = Vec::with_capacity(commands.len());
        commands.retain(|command| {
            admissions.push(self.admit(command));
            admissions.last().is_some_and(Result::is_ok)
        });
        let mut results = self.submitter.submit_all(&commands, proposer).await.into_iter();
        let result = |admission: Result<_, SubmitError>| {
            admission.and_then(|_| results.next().expect("each submitted command has a result"))
        };
        admissions.into_iter().map(result).collect()
    }

    /// Writes a checkpoint of the applied state and waits until it is durable.
    pub(crate) async fn checkpoint(&self) -> Result<(), Unavailable> {
        let made = self.snapshots.seal_and_checkpoint(&self.raft, &self.shared).await;
        made.map_err(|error| Unavailable(error.to_string()))
    }

    pub(crate) async fn stop(&self) {
        self.shared.mark_stopped();
        // The newest commit index may still wait for its flush, and the debugger reads a log only
        // up to it.
        let flushed =
            rt::timeout(STOP_FLUSH_WAIT, until_durable(&self.snapshots.flush_queue)).await;
        if !matches!(flushed, Some(Ok(()))) {
            tracing::warn!("until the next start, the debugger may not see the log's last second");
        }
        self.raft.shutdown().await.ignore_error("Raft may have stopped already");
    }
}

#[cfg(test)]
mod tests;
