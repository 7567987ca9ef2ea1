//! Sets a node's conditions to Unknown when it has no session, or when the Lease of a kubelet has
//! expired. It runs on the leader, which has the sessions. A new leader first gives nodes time to
//! reconnect.
use crate::limits::{
    MAJORITY_GRACE, NODE_GRACE, NODE_POLL, RECONNECT_MIN, RECONNECT_PER_NODE, SILENT_NODES_AT_ONCE,
};
use crate::nodes::leases::LeaseMonitor;
use crate::nodes::sessions::SessionTable;
use crate::submit::Actor;
use consensus::{Leader, Member};
use feed::report::{mark_unknown, uses_link};
use feed::updates::NODES;
use model::command::Outcome;
use reconciler::MEMBER_ACTOR;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::view::{ResourceSubset, View};

const LIVENESS: Actor<'static> = Actor { actor: MEMBER_ACTOR, agent: "node-liveness" };

/// The nodes that have a Rutter agent, except those that were found to be Unknown and have not
/// changed since.
#[derive(Default)]
struct MonitoredNodes {
    names: BTreeSet<Arc<str>>,
    seen: ResourceSubset,
}

impl MonitoredNodes {
    /// Takes time only for the Nodes that have changed.
    fn follow(&mut self, view: &View) {
        let nodes = view.part(&[NODES]);
        for (before, after) in self.seen.diff(&nodes) {
            if let Some(node) = before {
                self.names.remove(&node.key.name);
            }
            self.names
                .extend(after.filter(|node| uses_link(node)).map(|node| node.key.name.clone()));
        }
        self.seen = nodes;
    }
}

/// Monitors the nodes during one term.
pub(crate) async fn lead(member: &Member, table: &SessionTable, leader: Leader) {
    let leader = &leader;
    let since = rt::now();
    let mut monitored = MonitoredNodes::default();
    let mut leases = LeaseMonitor::default();
    let mut leaderships = leader.leadership();
    let mut quorum_seen = since;
    while leader.is_current() {
        if rt::timeout(NODE_POLL, leader.confirm()).await.flatten().is_some() {
            quorum_seen = rt::now();
            table.resume();
            check_nodes(leader, table, since, &mut monitored).await;
            check_leases(leader, &mut leases).await;
        } else if rt::now().since(quorum_seen) >= MAJORITY_GRACE
            && !table.is_suspended()
            // Reads are also late while thousands of nodes reconnect, and they must not start over.
            && !member.majority_answered_within(MAJORITY_GRACE)
        {
            tracing::warn!(
                "the leader cannot reach a majority of members; disconnecting its nodes so that \
                 they try other members"
            );
            table.suspend("this member cannot reach a majority");
            // Kubelets cannot renew their Leases now.
            leases = LeaseMonitor::default();
        }
        rt::timeout(NODE_POLL, leaderships.changed()).await;
    }

    // The nodes' reports would contradict the new leader.
    table.close_all("leadership has changed");
    table.resume();
}

async fn check_leases(leader: &Leader, leases: &mut LeaseMonitor) {
    loop {
        let view = leader.view();
        let Some(name) = leases.next_expired(&view, rt::now()) else { return };
        let marked =
            view.get(NODES, "", &name).map(|node| mark_unknown(node, &leader.now().rfc3339()));
        if let Some(Ok(Some(write))) = marked {
            tracing::warn!(
                node = &*name,
                "the Lease of a node without Rutter's agent has expired; setting its conditions \
                 to Unknown"
            );
            // After a conflict or an error, the next round checks the Node again.
            let outcome = leader.submit(LIVENESS.command(view.revision(), vec![write])).await;
            if !matches!(outcome, Ok(Outcome::Done { .. })) {
                return;
            }
        }
        leases.forget(&name);
    }
}

async fn check_nodes(
    leader: &Leader,
    table: &SessionTable,
    elected: rt::Instant,
    monitored: &mut MonitoredNodes,
) {
    let view = leader.view();
    let now = rt::now();
    monitored.follow(&view);
    let nodes = u32::try_from(monitored.names.len()).unwrap_or(u32::MAX);
    let reconnected = elected.after(RECONNECT_MIN + RECONNECT_PER_NODE * nodes);
    let is_silent = |name: &&Arc<str>| {
        table.absent_since(name, reconnected).is_some_and(|since| now.since(since) >= NODE_GRACE)
    };
    let silent: Vec<_> = monitored
        .names
        .iter()
        .filter(is_silent)
        .filter_map(|name| view.get(NODES, "", name))
        .collect();
    // The controllers then change each Service once, and not once for each of its lost nodes.
    for together in silent.chunks(SILENT_NODES_AT_ONCE) {
        let mut submits = Vec::new();
        // A node may have reconnected during the earlier writes.
        for node in together.iter().filter(|node| is_silent(&&node.key.name)) {
            let Ok(Some(write)) = mark_unknown(node, &leader.now().rfc3339()) else {
                monitored.names.remove(&node.key.name);
                continue;
            };
            tracing::warn!(
                node = &*node.key.name, grace = ?NODE_GRACE,
                "node has had no session for the grace period; setting its conditions to Unknown"
            );
            submits.push(leader.submit(LIVENESS.command(view.revision(), vec![write])));
        }
        // After a conflict or an error, the next round checks the Node again.
        futures::future::join_all(submits).await;
        if !leader.is_current() {
            return;
        }
    }
}
