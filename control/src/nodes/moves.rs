//! Asks nodes to move to other members: so that all have equally many, and before this one stops.
use super::presence::{HeardMember, Presence};
use super::sessions::{ConnectedNode, SessionTable};
use crate::limits::{
    DRAIN_MAX, DRAIN_PAUSE, DRAIN_STREAMS_WAIT, MOVE_AGAIN, MOVE_QUIET_MIN, MOVE_TARGET_AGE,
    MOVE_WAIT, MOVES_AT_ONCE, NODE_POLL, SHARE_TOLERANCE_PARTS,
};
use feed::frames;
use messages::ToNode;
use rt::IgnoreError as _;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Moves the sessions beyond this member's share to other members, for ever. It chooses idle nodes,
/// because a move would end a node's streams, and may lose its latest Events. A member that lacks a
/// key gives all its nodes away.
pub(super) async fn balance(
    table: &SessionTable,
    presence: &Presence,
    lacks_keys: impl Fn() -> bool,
) {
    let mut lacked_keys = false;
    loop {
        rt::sleep(NODE_POLL).await;
        // During a rotation, each member lacks the new key for a moment.
        let lacks_keys_now = lacks_keys();
        let is_unfit = lacked_keys && lacks_keys_now;
        lacked_keys = lacks_keys_now;
        table.lacks_keys.store(is_unfit, Relaxed);

        let mut targets = accepting_members(presence, MOVE_TARGET_AGE);
        let counts: Vec<_> = targets.iter().map(|target| target.sessions).collect();
        let excess = if is_unfit { table.count() } else { excess(table.count(), &counts) };
        if excess == 0 {
            continue;
        }

        let sessions = table.all();
        let moving = sessions.values().filter(|node| node.was_asked_within(MOVE_WAIT)).count();
        let idle = sessions.values().filter(|node| {
            (is_unfit || is_idle(node, MOVE_QUIET_MIN)) && !node.was_asked_within(MOVE_AGAIN)
        });
        for node in idle.take(excess.min(MOVES_AT_ONCE).saturating_sub(moving)) {
            ask(node, &mut targets);
        }
    }
}

/// Asks all nodes to move, the idle ones first. Returns when all nodes have moved or had time for
/// it, or no member can take them.
pub(super) async fn drain(table: &SessionTable, presence: &Presence) {
    table.begin_drain();
    let began = rt::now();
    while rt::now().since(began) < DRAIN_MAX {
        let mut targets = accepting_members(presence, Duration::ZERO);
        let (asked, others): (Vec<_>, Vec<_>) =
            table.all().into_values().partition(|node| *node.asked.lock() >= Some(began));
        let is_moving = asked.iter().any(|node| node.was_asked_within(MOVE_WAIT));
        let is_done = others.is_empty() && !is_moving;
        if targets.is_empty() || is_done {
            return;
        }

        let waited = rt::now().since(began);
        table.holds_streams.store(waited + NODE_POLL >= DRAIN_STREAMS_WAIT, Relaxed);
        let has_waited = waited >= DRAIN_STREAMS_WAIT;
        let ready = others.iter().filter(|node| has_waited || is_idle(node, DRAIN_PAUSE));
        for node in ready.take(MOVES_AT_ONCE) {
            ask(node, &mut targets);
        }
        rt::sleep(DRAIN_PAUSE).await;
    }
}

fn is_idle(node: &ConnectedNode, quiet: Duration) -> bool {
    node.streams.are_all_free() && rt::now().since(*node.last_report.lock()) >= quiet
}

/// Returns the other members that have accepted sessions for at least `age`.
pub(super) fn accepting_members(presence: &Presence, age: Duration) -> Vec<HeardMember> {
    let mut members = presence.heard_members();
    members.retain(|member| member.accepts_since.is_some_and(|at| rt::now().since(at) >= age));
    members
}

/// How many of its `own` sessions a member gives to those that have `others`.
fn excess(own: usize, others: &[usize]) -> usize {
    let share = (own + others.iter().sum::<usize>()).div_ceil(others.len() + 1);
    own.saturating_sub(share + share / SHARE_TOLERANCE_PARTS)
}

/// Asks the node to move to the target with the fewest sessions.
fn ask(node: &ConnectedNode, targets: &mut [HeardMember]) {
    let Some(target) = targets.iter_mut().min_by_key(|target| target.sessions) else { return };
    target.sessions += 1;
    *node.asked.lock() = Some(rt::now());
    node.outbox
        .try_send(frames::json(&ToNode::Move { to: target.link.clone() }))
        .ignore_error("a node that does not read stays until its session ends");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sessions_beyond_the_share_move() {
        assert_eq!(excess(3, &[0, 0]), 2);
        assert_eq!(excess(1, &[0, 0]), 0);
        assert_eq!(excess(2, &[1, 1]), 0);
        assert_eq!(excess(9, &[]), 0);
        assert_eq!(excess(1_040, &[980, 980]), 0);
        assert_eq!(excess(1_500, &[1_500, 0]), 450);
    }
}
