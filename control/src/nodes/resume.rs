//! Decides whether a node's session may continue at the revision that the node has seen. A revision
//! alone does not prove that: a member that was restored from a copy uses revisions a second time.
use consensus::Member;
use messages::LogPosition;

/// The position of the newest view, which the node names in its next session.
pub(super) fn position(member: &Member) -> Option<LogPosition> {
    let view = member.view();
    let chain = member.chain_at(view.index())?.to_string();
    Some(LogPosition { index: view.index(), chain, revision: view.revision().0 })
}

/// Returns `seen`, or 0 if the node needs all objects again. A linearizable read must precede it.
pub(super) async fn revision(
    member: &Member,
    node: &str,
    seen: u64,
    position: Option<LogPosition>,
) -> u64 {
    let view = member.view();
    if seen <= view.cluster().floor.0 {
        model::mark!("node-resumes-from-before-recovery", if seen > 0);
        return 0;
    }
    if model::rare_branch!("node-receives-full-sync") {
        return 0;
    }
    // A member names no position for an entry that a snapshot has replaced.
    let Some(LogPosition { index, chain, .. }) = position else { return seen };
    if index <= view.index() {
        let member = member.clone();
        match rt::blocking("node's position", move || member.chain_at(index)).await {
            Ok(Some(own)) if own.to_string() == chain => return seen,
            Ok(Some(_)) => {}
            Ok(None) | Err(_) => {
                model::mark!("node-position-no-longer-in-log");
                return 0;
            }
        }
    }
    tracing::warn!(
        node,
        revision = seen,
        "a node has seen changes that the log lacks, and receives all objects again; if the \
         members were restored from a copy, stop them and run `rutter recover`, or other clients \
         keep lost objects"
    );
    0
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{MemberInfo, NoTransport, Options};
    use std::sync::Arc;

    #[tokio::test]
    async fn a_node_resumes_only_at_a_position_that_the_log_has() {
        let disk = Arc::new(store::disk::memory::MemoryDisk::default());
        let options = Options {
            info: MemberInfo { id: 1, ..MemberInfo::default() },
            log: store::log::Log::open(disk.clone(), Default::default()).expect("opens"),
            disk,
            checkpoints: None,
            index: None,
            transport: Arc::new(NoTransport),
            raft_tasks: Default::default(),
            tuning: Default::default(),
        };
        let member = Member::start(options).await.expect("starts");
        member.bootstrap().await.expect("founds");
        while member.leading().is_none() {
            rt::sleep(std::time::Duration::from_millis(10)).await;
        }

        let own = position(&member).expect("the log has the entry");
        let other_history = LogPosition { chain: "0".repeat(32), ..own.clone() };
        let ahead = LogPosition { index: own.index + 100, ..own.clone() };
        for (named, resumed) in
            [(Some(own), 7), (None, 7), (Some(other_history), 0), (Some(ahead), 0)]
        {
            assert_eq!(revision(&member, "n1", 7, named.clone()).await, resumed, "{named:?}");
        }
    }
}
