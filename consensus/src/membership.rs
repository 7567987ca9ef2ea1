//! Membership changes (Raft dissertation, chapter 4): add, remove or replace a member, record its
//! addresses, and transfer leadership. The leader runs them. A new member is a learner until it has
//! caught up. A member id is never used twice.
//!
//! A change may need several entries, and the leader may fail between them. So each change can be
//! repeated, and continues from the membership that it finds. Each proposal is conditional on the
//! membership that was checked, so two concurrent changes cannot bypass each other's checks.
use crate::limits::{JOINT_MEMBERSHIP_MAX, MEMBERSHIP_RETRY_PAUSE, MEMBERSHIP_WAIT_MAX};
use crate::raft::role::RoleWatch;
use crate::raft::state_machine::Raft;
use crate::rpc::codec::MembershipChange;
use crate::state::MemberState;
use crate::types::{MemberInfo, Membership, StoredMembership};
use model::injected_bugs::{Bug, injected};
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition};
use openraft_rt::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The reason why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The change is not allowed. Nothing changed.
    #[error("refused: {0}")]
    Refused(String),
    /// No leader completed the request. A new member may have become a learner, from where a
    /// repeated request continues.
    #[error("no leader completed the membership change, try again: {0}")]
    Unavailable(String),
    /// The change may have happened, or may still happen. List the members, or repeat the request.
    #[error("the outcome of the membership change is unknown, list the members to check: {0}")]
    Unknown(String),
}

/// A member and its right to vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipEntry {
    /// The identity of the member, and its recorded addresses.
    pub info: MemberInfo,
    /// A voter counts towards the majority. Any other member is a learner that is catching up.
    pub voter: bool,
}

/// Decodes the members from the payload of a log entry. Returns `None` if it is not a membership
/// entry.
#[must_use]
pub fn decode_members(payload: &[u8]) -> Option<Vec<MembershipEntry>> {
    serde_json::from_slice(payload).ok().map(|membership| members_of(&membership))
}

/// The members in `membership`, by id.
pub(crate) fn members_of(membership: &Membership) -> Vec<MembershipEntry> {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    membership
        .nodes()
        .map(|(id, info)| MembershipEntry { info: info.clone(), voter: voters.contains(id) })
        .collect()
}

/// Carries out a membership change on the leader. Returns the id of the affected member.
pub(crate) async fn change(
    raft: &Raft,
    shared: &MemberState,
    wanted: MembershipChange,
) -> Result<u64, ChangeError> {
    let work = async {
        loop {
            match try_change(raft, shared, &wanted).await {
                Ok(id) => return Ok(id),
                Err(ChangeBlocked::Error(error)) => return Err(error),
                // Start from the beginning, because the other change may have made this one
                // invalid.
                Err(ChangeBlocked::ConcurrentChange) => {
                    model::mark!("membership-change-waits-for-another");
                    rt::sleep(MEMBERSHIP_RETRY_PAUSE).await
                }
            }
        }
    };
    match rt::timeout(MEMBERSHIP_WAIT_MAX, work).await {
        Some(result) => result,
        None => Err(ChangeError::Unknown(
            "the change timed out; check that the new member is running and reachable".into(),
        )),
    }
}

/// Completes each change of the voters that was interrupted halfway, until Raft stops.
///
/// Such a change first writes a joint membership, which needs a majority of the old voters and one
/// of the new. openraft leaves the second entry to the caller, who may be gone. While the old
/// voters include a lost member, the cluster would then survive no further failure.
pub(crate) async fn finish_interrupted_changes(raft: Raft, mut role: RoleWatch) {
    loop {
        let now = role.borrow_and_update().clone();
        let membership = now.membership_config;
        let new_voters = match membership.membership().get_joint_config().as_slice() {
            [_, .., last] if now.state.is_leader() => Some(last.clone()),
            _ => None,
        };
        let changed = match new_voters {
            Some(_) => rt::timeout(JOINT_MEMBERSHIP_MAX, role.changed()).await,
            None => Some(role.changed().await),
        };
        match (changed, new_voters) {
            (Some(Err(_)), _) => return,
            (None, Some(voters)) if !injected(Bug::JointMembershipKept) => {
                // After a failure, the next round tries again.
                let changes = ChangeMembers::ReplaceAllVoters(voters);
                if propose(&raft, &membership, changes).await.is_ok() {
                    model::mark!("interrupted-membership-change-finished");
                    tracing::info!("completed a change of the members that was interrupted");
                }
            }
            _ => {}
        }
    }
}

/// The reason why one attempt at a change did not finish.
enum ChangeBlocked {
    /// Another change was in progress, or was committed after this one read the membership.
    ConcurrentChange,
    Error(ChangeError),
}

impl From<ChangeError> for ChangeBlocked {
    fn from(error: ChangeError) -> Self {
        Self::Error(error)
    }
}

/// Makes one attempt at a change, from the current membership.
async fn try_change(
    raft: &Raft,
    shared: &MemberState,
    wanted: &MembershipChange,
) -> Result<u64, ChangeBlocked> {
    match wanted {
        MembershipChange::Add(info) => add(raft, shared, info).await,
        // A leader does not remove itself. It transfers leadership, and the next leader makes the
        // change.
        MembershipChange::Remove(id) | MembershipChange::Replace { old: id, .. }
            if id == raft.node_id() && other_voters(raft) > 0 =>
        {
            transfer_leadership(raft, None).await?;
            Err(ChangeError::Unavailable("the leader must first transfer leadership".into()).into())
        }
        MembershipChange::Remove(id) => remove(raft, *id).await,
        MembershipChange::Update(info) => update(raft, info).await,
        MembershipChange::Replace { old, new } => replace(raft, shared, *old, new).await,
        MembershipChange::TransferLeader(to) => Ok(transfer_leadership(raft, *to).await?),
    }
}

/// Proposes `changes` and waits until they are committed. Fails if the membership is no longer
/// `seen`.
async fn propose(
    raft: &Raft,
    seen: &StoredMembership,
    changes: ChangeMembers<u64, MemberInfo>,
) -> Result<(), ChangeBlocked> {
    // A member that loses its vote is removed, and does not stay as a learner.
    let retain = matches!(changes, ChangeMembers::AddNodes(_));
    // The caller's checks hold only for the membership that it has read.
    let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *seen.log_id() };
    match raft.change_membership_if(changes, retain, [unchanged]).await {
        Ok(_) => Ok(()),
        Err(RaftError::APIError(
            ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_)
                | ChangeMembershipError::UncommittedLeaderLog(_),
            ),
        )) => Err(ChangeBlocked::ConcurrentChange),
        Err(error) => Err(unknown(error).into()),
    }
}

fn current(raft: &Raft) -> Arc<StoredMembership> {
    raft.metrics().borrow_watched().membership_config.clone()
}

fn unknown(error: impl std::fmt::Display) -> ChangeError {
    ChangeError::Unknown(error.to_string())
}

/// Counts the voters other than this member.
fn other_voters(raft: &Raft) -> usize {
    let me = *raft.node_id();
    current(raft).voter_ids().filter(|id| *id != me).count()
}

/// Adds a learner and waits until it has caught up. It may have the name of a member in `leaving`.
async fn add_learner(
    raft: &Raft,
    shared: &MemberState,
    info: &MemberInfo,
    leaving: &BTreeSet<u64>,
) -> Result<(), ChangeBlocked> {
    let membership = current(raft);

    // Names are unique, except while a member replaces its predecessor of the same name.
    let namesake = |id: u64, other: &MemberInfo| {
        id != info.id && !leaving.contains(&id) && other.name == info.name
    };
    if let Some((_, other)) = membership.nodes().find(|(id, other)| namesake(**id, other)) {
        let MemberInfo { id, name, .. } = other;
        let error = format!("the name {name} belongs to member {id}: remove that member first");
        return Err(ChangeError::Refused(error).into());
    }

    // The id must be new, or belong to this same member.
    match membership.nodes().find(|(id, _)| **id == info.id) {
        Some((_, there)) if there.name != info.name => {
            let error = format!("id {} belongs to member {}: use a free id", info.id, there.name);
            return Err(ChangeError::Refused(error).into());
        }
        // The member repeats an interrupted join, perhaps from another address.
        Some(_) => {
            model::mark!("adding-of-member-resumed");
            update(raft, info).await?;
            return Ok(wait_until_caught_up(raft, info.id).await?);
        }
        // A new member with an old id has forgotten that id's votes, and could vote twice in a
        // term.
        None if info.id <= shared.highest_member() => {
            let error = format!(
                "id {} was used before; the next free one is {}",
                info.id,
                shared.highest_member() + 1
            );
            return Err(ChangeError::Refused(error).into());
        }
        None => {}
    }

    // A learner receives the log but does not count for the majority, so it delays no commit.
    propose(raft, &membership, ChangeMembers::AddNodes(BTreeMap::from([(info.id, info.clone())])))
        .await?;
    Ok(wait_until_caught_up(raft, info.id).await?)
}

/// Waits until the member has all entries that the leader has now. Before that it could not help to
/// commit.
async fn wait_until_caught_up(raft: &Raft, id: u64) -> Result<(), ChangeError> {
    let mut metrics = raft.metrics();
    let wanted = metrics.borrow_and_update().last_log_index;
    loop {
        {
            let now = metrics.borrow_and_update();
            let Some(reached) = &now.replication else {
                model::mark!("leader-lost-while-learner-catches-up");
                return Err(ChangeError::Unavailable("the leader was lost".into()));
            };
            if reached.get(&id).cloned().flatten().map(|matched| matched.index) >= wanted {
                return Ok(());
            }
        }
        metrics.changed().await.map_err(|_| unknown("this member is stopping"))?;
    }
}

/// Adds a member as a learner, and makes it a voter when it has caught up.
async fn add(raft: &Raft, shared: &MemberState, info: &MemberInfo) -> Result<u64, ChangeBlocked> {
    // A voter with an empty log would raise the quorum without helping to reach it.
    add_learner(raft, shared, info, &BTreeSet::new()).await?;
    let voters = ChangeMembers::AddVoterIds(BTreeSet::from([info.id]));
    propose(raft, &current(raft), voters).await?;
    Ok(info.id)
}

/// Replaces the addresses of a member. Each Raft message names the id of its receiver, so another
/// member at an outdated address cannot vote in this one's place.
async fn update(raft: &Raft, info: &MemberInfo) -> Result<u64, ChangeBlocked> {
    let membership = current(raft);
    let known = membership.nodes().find(|(id, known)| **id == info.id && known.name == info.name);
    let Some((_, known)) = known else {
        let error = format!("the cluster has no member {} with id {}", info.name, info.id);
        return Err(ChangeError::Refused(error).into());
    };
    if known != info {
        let nodes = BTreeMap::from([(info.id, info.clone())]);
        propose(raft, &membership, ChangeMembers::SetNodes(nodes)).await?;
    }
    Ok(info.id)
}

/// Removes a voter or a learner, unless it is the only voter.
async fn remove(raft: &Raft, id: u64) -> Result<u64, ChangeBlocked> {
    let membership = current(raft);
    // The caller may repeat a removal whose answer was lost.
    if !membership.nodes().any(|(other, _)| *other == id) {
        return Ok(id);
    }
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let ids = BTreeSet::from([id]);
    if voters == ids {
        return Err(ChangeError::Refused(
            "the member is the only voter: add another member first".into(),
        )
        .into());
    }
    let changes = if voters.contains(&id) {
        ChangeMembers::RemoveVoters(ids)
    } else {
        ChangeMembers::RemoveNodes(ids)
    };
    propose(raft, &membership, changes).await?;
    Ok(id)
}

/// Lets `new` catch up as a learner, and then gives it the vote of `old`.
async fn replace(
    raft: &Raft,
    shared: &MemberState,
    old: u64,
    new: &MemberInfo,
) -> Result<u64, ChangeBlocked> {
    if old == new.id {
        return Err(ChangeError::Refused("a member cannot replace itself".into()).into());
    }
    let membership = current(raft);
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    // Also remove a learner of the same name, which an interrupted replacement left behind.
    let leaves =
        |id: u64, other: &MemberInfo| id == old || other.name == new.name && !voters.contains(&id);
    let leaving = membership
        .nodes()
        .filter(|(id, other)| **id != new.id && leaves(**id, other))
        .map(|(id, _)| *id);
    let leaving: BTreeSet<u64> = leaving.collect();
    let without_vote: BTreeSet<u64> = leaving.difference(&voters).copied().collect();
    if !without_vote.is_empty() {
        propose(raft, &membership, ChangeMembers::RemoveNodes(without_vote)).await?;
    }

    add_learner(raft, shared, new, &leaving).await?;
    let membership = current(raft);
    // One joint change exchanges both, so the cluster never tolerates fewer failures than before.
    let mut voters: BTreeSet<u64> = membership.voter_ids().collect();
    voters.remove(&old);
    voters.insert(new.id);
    propose(raft, &membership, ChangeMembers::ReplaceAllVoters(voters)).await?;
    Ok(new.id)
}

/// Asks Raft to make `to` the leader, or else another voter. Returns the chosen id, without waiting
/// for its election.
pub(crate) async fn transfer_leadership(raft: &Raft, to: Option<u64>) -> Result<u64, ChangeError> {
    let membership = current(raft);
    let me = *raft.node_id();
    let mut others = membership.voter_ids().filter(|id| *id != me);
    let reached = raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
    let to = match to {
        Some(to) => others.find(|id| *id == to),
        // Choose the voter with the longest log, because it is the most likely to be running.
        None => {
            others.max_by_key(|id| reached.get(id).cloned().flatten().map(|matched| matched.index))
        }
    };
    let Some(to) = to else {
        return Err(ChangeError::Refused(
            "the target of the leadership transfer must be another voter".into(),
        ));
    };
    raft.trigger().transfer_leader(to).await.map_err(unknown)?;
    Ok(to)
}
