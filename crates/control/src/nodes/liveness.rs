//! Sets a node's conditions to Unknown when it has no session. It runs on the leader, which has the sessions. A new
//! leader first gives nodes time to reconnect.
use crate::controller_manager::MEMBER_ACTOR;
use crate::limits::{MAJORITY_GRACE, NODE_GRACE, NODE_POLL};
use crate::nodes::report::{mark_unknown, uses_link};
use crate::nodes::sessions::SessionTable;
use crate::nodes::updates::NODES;
use crate::submit::{Actor, submit};
use api::revision::{Millis, Revision};
use consensus::Member;
use std::collections::BTreeMap;
use std::sync::Arc;

const LIVENESS: Actor<'static> = Actor { actor: MEMBER_ACTOR, agent: "node-liveness" };

/// Runs forever.
pub(crate) async fn run(member: &Member, table: &SessionTable) {
    let mut leading: Option<(u64, rt::Instant)> = None;
    // Nodes that needed no write, with the revision that was checked.
    let mut checked: BTreeMap<Arc<str>, Revision> = BTreeMap::new();
    let (mut leaderships, mut quorum_seen) = (member.leadership(), rt::now());
    loop {
        // Disconnect nodes as soon as leadership is lost: their reports would contradict the new leader.
        let _ = rt::timeout(NODE_POLL, leaderships.changed()).await;
        let term = member.leading();
        if leading.map(|(term, _)| term) != term {
            if leading.is_some() {
                table.close_all("leadership has changed");
            }
            leading = term.map(|term| (term, rt::now()));
            checked.clear();
            quorum_seen = rt::now();
            table.resume();
        }
        let Some((term, since)) = leading else { continue };
        if let Some(Ok(_)) = rt::timeout(NODE_POLL, member.linearizable()).await {
            quorum_seen = rt::now();
            table.resume();
            check_nodes(member, table, (term, since), &mut checked).await;
        } else if rt::now().since(quorum_seen) >= MAJORITY_GRACE && !table.is_suspended() {
            tracing::warn!(
                "the leader cannot reach a majority of members; disconnecting its nodes so that they try other members"
            );
            table.suspend("this member cannot reach a majority");
        }
    }
}

async fn check_nodes(
    member: &Member,
    table: &SessionTable,
    leading: (u64, rt::Instant),
    checked: &mut BTreeMap<Arc<str>, Revision>,
) {
    let view = member.view();
    let now = rt::now();
    for node in view.list(NODES, None) {
        let name = &node.key.name;
        let silent = table.absent_since(name, leading.1).is_some_and(|since| now.since(since) >= NODE_GRACE);
        if !silent || checked.get(name) == Some(&node.revision) {
            continue;
        }
        let wanted =
            if uses_link(&node.value()) { mark_unknown(node, &Millis(rt::wall()).rfc3339()) } else { Ok(None) };
        match wanted {
            Ok(Some(write)) => {
                tracing::warn!(node = &**name, grace = ?NODE_GRACE, "node has had no session for the grace period; setting its conditions to Unknown");
                // After a conflict or an error, the next round checks the Node again.
                let _ = submit(member, LIVENESS, view.revision(), vec![write]).await;
            }
            Ok(None) | Err(_) => {
                checked.insert(name.clone(), node.revision);
            }
        }
        if member.leading() != Some(leading.0) {
            return;
        }
    }
}
