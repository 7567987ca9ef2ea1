//! The metrics and problems that are read from Raft and the log on request.
use crate::limits::SYNC_STALL;
use crate::membership::members_of;
use crate::raft::state_machine::Raft;
use crate::state::MemberState;
use openraft_rt::WatchReceiver as _;
use rt::monitor::{Metric, Registration, Report};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use store::log::Log;

const HAS_LEADER: Metric = Metric::gauge(
    "rutter_has_leader",
    "Whether this member hears from a leader, or leads and hears from a majority.",
);
const HEALTHY: Metric = Metric::gauge("rutter_healthy", "Whether this member serves requests.");
const VOTERS: Metric = Metric::gauge("rutter_voters", "Members that have a vote.");
const REACHABLE: Metric = Metric::gauge(
    "rutter_voters_reachable",
    "On the leader: the voters that answer it, including itself.",
);
const PEER_UP: Metric =
    Metric::gauge("rutter_peer_up", "On the leader: whether another member answers it.");
const PEER_LAG: Metric =
    Metric::gauge("rutter_peer_lag_entries", "On the leader: entries that another member lacks.");
const SYNC_RUNNING: Metric = Metric::gauge(
    "rutter_log_sync_running_seconds",
    "How long the running sync of the log has taken, or 0.",
);
const LOG_BYTES: Metric = Metric::gauge("rutter_log_size_bytes", "The size of the log's segments.");
const OLDEST: Metric =
    Metric::gauge("rutter_oldest_revision", "The first revision that can still be read.");

/// Adds the state of member `me` to its monitor.
pub(crate) fn register(me: u64, shared: &Arc<MemberState>, raft: &Raft, log: &Log) -> Registration {
    let monitor = shared.metrics.monitor.clone();
    let shared = shared.clone();
    let raft = raft.clone();
    let log = log.clone();
    monitor.register(move |report| {
        let has_leader = report_peers(me, &shared, &raft, report);
        report.count(&HAS_LEADER, &[], has_leader.into());
        let cannot_read = shared.service.cannot_read.load(Relaxed);
        let cannot_write = shared.are_writes_stuck();
        let has_failed = shared.unhealthy_reason().is_some();
        report.count(&HEALTHY, &[], (!has_failed && !cannot_read && !cannot_write).into());
        if cannot_read && !has_failed {
            let remedy = "check its disk, and the network to the other members in both directions";
            report.problem("reads-fail", "consistent reads fail", remedy);
        } else if cannot_write && !has_failed {
            report.problem(
                "writes-fail",
                "no write is committed",
                "check the disks of all members",
            );
        }
        report.count(&LOG_BYTES, &[], log.bytes());
        report.count(&OLDEST, &[], crate::history::oldest(&shared).0);

        let running = shared.metrics.sync_running();
        report.value(&SYNC_RUNNING, &[], running.as_secs_f64());
        if running >= SYNC_STALL {
            let text = format!("a write to its disk has not ended after {} s", running.as_secs());
            report.problem("disk-stalled", text, "look for disk errors in the kernel's log");
        }
    })
}

/// Reports the voters and, on a leader, how each other member keeps up. Returns whether the member
/// has a leader. Raft remembers a leader until another is elected, and does not depose a leader
/// that is cut off, so this depends on recent messages.
fn report_peers(me: u64, shared: &MemberState, raft: &Raft, report: &mut Report) -> bool {
    let state = raft.metrics().borrow_watched().clone();
    let members = members_of(state.membership_config.membership());
    let contacts = &shared.metrics.contacts;
    let voters = members.iter().filter(|member| member.voter).count() as u64;
    report.count(&VOTERS, &[], voters);
    for metric in [&REACHABLE, &PEER_UP, &PEER_LAG] {
        report.declare(metric);
    }
    let (true, Some(replication)) = (state.state.is_leader(), state.replication) else {
        return state.current_leader.is_some() && contacts.hears_leader();
    };

    let mut reachable = 1;
    for member in members.iter().filter(|member| member.info.id != me) {
        let labels = [("peer", member.info.name.as_str())];
        let answers = contacts.answers(member.info.id);
        reachable += u64::from(answers && member.voter);
        report.count(&PEER_UP, &labels, answers.into());
        let matched = replication.get(&member.info.id).copied().flatten();
        let matched = matched.map_or(0, |matched| matched.index);
        report.count(&PEER_LAG, &labels, state.last_log_index.unwrap_or(0).saturating_sub(matched));
        if !answers {
            let text = format!("the leader gets no answer from member {}", member.info.name);
            let remedy = format!("check that it runs, and that UDP reaches {}", member.info.link);
            report.problem("peer-down", text, remedy);
        }
    }
    report.count(&REACHABLE, &[], reachable);
    reachable > voters / 2
}
