//! Tells a node the link addresses of the members, so that it finds the cluster after those that it
//! joined have been replaced or have moved.
use super::outbox::enqueue;
use crate::limits::{CHECK_ADAPTED_EVERY, CHECK_MS_MAX, CHECK_MS_MIN, CHECK_PER_NODE_MS};
use bytes::Bytes;
use consensus::Member;
use feed::frames;
use link::error::LinkError;
use messages::ToNode;
use tokio::sync::{Notify, mpsc};

/// Sends each membership after the session's `Welcome`, until the session fails.
pub(super) async fn send(
    member: &Member,
    welcomed: &Notify,
    outbox: &mpsc::Sender<Bytes>,
) -> LinkError {
    welcomed.notified().await;
    let mut members = Vec::new();
    let mut sent_check_ms = None;
    loop {
        let changed = rt::timeout(CHECK_ADAPTED_EVERY, member.members_other_than(&members)).await;
        let has_changed = changed.is_some();
        members = changed.unwrap_or(members);
        let nodes = member.view().count(feed::updates::NODES, None) as u64;
        let interval = (nodes * CHECK_PER_NODE_MS).clamp(CHECK_MS_MIN, CHECK_MS_MAX);
        let check_ms = (members.len() > 1).then_some(interval);
        if !has_changed && check_ms == sent_check_ms {
            continue;
        }

        sent_check_ms = check_ms;
        let links = members.iter().map(|entry| entry.info.link.clone()).collect();
        let frame = frames::json(&ToNode::Members { links, check_ms });
        if let Err(error) = enqueue(outbox, frame).await {
            return error;
        }
    }
}
