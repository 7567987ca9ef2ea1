//! Tells the members from before a recovery to stop. They could otherwise form a
//! majority, and serve the clients and nodes that do not know the recovered cluster. They learn it
//! by themselves only if that has one of the old addresses.
use super::FormerMembers;
use crate::limits::{
    FORMER_MEMBER_PAUSES, FORMER_MEMBER_ROUNDS_MIN, FORMER_MEMBERS_TOLD_FOR, REQUEST_TIMEOUT,
};
use crate::member_protocol::{MemberRequest, MemberResponse};
use crate::peers::Peers;
use consensus::Member;
use futures::future::join_all;
use model::backoff::doubling;
use model::revision::Millis;
use rt::monitor::Metric;

const GENERATION: Metric = Metric::gauge(
    "rutter_cluster_generation",
    "The time of the cluster's last recovery, in seconds since 1970; 0 if there was none.",
);

/// Runs until each former address has answered or belongs to a member again, or the recovery is too
/// long ago. Every member does this after its start.
pub(crate) async fn tell(member: Member, peers: Peers) {
    let generation = member.view().cluster().generation;
    member.monitor().series(&GENERATION, &[]).set(generation / 1_000);
    let Some(FormerMembers { time, mut links, survivors }) = FormerMembers::of(&member.view())
    else {
        return;
    };
    let request = MemberRequest::Recovered { generation, survivors };

    for round in 0.. {
        // A member may still record another address than the one that it has inherited.
        let members = member.members();
        let is_in_use = |link: &String| members.iter().any(|entry| entry.info.link == *link);
        let (in_use, others): (Vec<String>, Vec<String>) = links.into_iter().partition(is_in_use);
        let is_done = others.is_empty() && round >= FORMER_MEMBER_ROUNDS_MIN;
        if is_done || rt::wall().since(Millis(time)) > FORMER_MEMBERS_TOLD_FOR {
            return;
        }
        let asked = others.iter().map(|link| peers.ask(link, &request, REQUEST_TIMEOUT));
        let answers = join_all(asked).await;
        links = in_use;
        for (link, answer) in others.into_iter().zip(answers) {
            if !matches!(answer, Ok(MemberResponse::Status(_))) {
                links.push(link);
            }
        }
        rt::sleep(doubling(FORMER_MEMBER_PAUSES.0, round, FORMER_MEMBER_PAUSES.1)).await;
    }
}

/// Handles `MemberRequest::Recovered`. The ids of a generation begin at its number, so a member
/// with a lower id is a former one.
pub(crate) fn hear(member: &Member, from: &str, generation: u64, survivors: &[u64]) {
    if member.id() >= generation {
        return;
    }
    let survivor = survivor_of(member.view().cluster().generation, survivors);
    if survivor.is_some_and(|id| member.was_removed(id)) {
        tracing::warn!(by = from, generation, "a removed member was recovered; ignoring it");
        return;
    }
    tracing::error!(by = from, generation, "the cluster was recovered without this member");
    member.mark_superseded(generation);
}

/// The member with which the recoveries left `generation`, or the last one if all are older.
fn survivor_of(generation: u64, survivors: &[u64]) -> Option<u64> {
    survivors.iter().find(|id| **id >= generation).or(survivors.last()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_checks_the_survivor_of_its_own_generation() {
        assert_eq!(survivor_of(0, &[3, 101]), Some(3));
        assert_eq!(survivor_of(100, &[3, 101]), Some(101));
        assert_eq!(survivor_of(100, &[3]), Some(3));
        assert_eq!(survivor_of(0, &[]), None);
    }
}
