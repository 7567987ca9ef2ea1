//! Delays an append that only carries a new commit index, so that the next append can replace it.
//! A client that writes without pause then costs each follower one request instead of two.
//!
//! A read on a follower does not wait for this: the heartbeat that confirms its index carries the
//! commit index too.
use crate::limits::COMMIT_NOTICE_DELAY;
use crate::types::{Payload, Types};
use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;

type Append = AppendEntriesRequest<Types>;

/// Returns `appends` without the notices that were replaced. Nothing is delayed while `is_awaited`
/// returns true.
pub(crate) fn merge(
    appends: impl Stream<Item = Append> + Unpin,
    is_awaited: impl Fn() -> bool,
) -> impl Stream<Item = Append> {
    let start = (appends.fuse(), is_awaited, SentAppends::default());
    futures::stream::unfold(start, |(mut appends, is_awaited, mut sent)| async move {
        let mut append = appends.next().await?;
        if append.entries.is_empty()
            && sent.allow_delay()
            && !is_awaited()
            && let Some(Some(next)) = rt::timeout(COMMIT_NOTICE_DELAY, appends.next()).await
        {
            append = next;
        }
        sent.note(&append);
        Some((append, (appends, is_awaited, sent)))
    })
}

/// The log indexes that a stream has sent.
#[derive(Default)]
struct SentAppends {
    committed: Option<u64>,
    /// The newest entry that changes the membership or begins a term.
    leadership: Option<u64>,
}

impl SentAppends {
    /// Whether the next notice may wait. The first append of a stream is a probe or a heartbeat.
    /// And the commit of a membership may end the stream, so a removed member would miss a delayed
    /// notice.
    fn allow_delay(&self) -> bool {
        self.committed.is_some() && self.committed >= self.leadership
    }

    fn note(&mut self, append: &Append) {
        self.committed = append.leader_commit.map(|committed| committed.index);
        let newest =
            append.entries.iter().rfind(|entry| !matches!(entry.payload, Payload::Normal(_)));
        self.leadership = newest.map(|entry| entry.log_id.index).or(self.leadership);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Entry, Record, Vote, log_id};
    use model::revision::Millis;

    fn append(committed: u64, entry: Option<(u64, Payload)>) -> Append {
        let entry = entry.map(|(index, payload)| Entry { log_id: log_id(1, index), payload });
        Append {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: entry.into_iter().collect(),
            leader_commit: Some(log_id(1, committed)),
        }
    }

    /// Returns the commit index and the number of entries of each append that is sent.
    async fn sent(is_awaited: bool, count: usize) -> Vec<(u64, usize)> {
        let record = || Payload::Normal(Record { time: Millis(0), bytes: Default::default() });
        let appends = futures::stream::iter([
            append(1, None),
            append(1, Some((2, Payload::Blank))),
            append(2, None),
            append(2, Some((3, record()))),
            append(3, None),
            append(3, Some((4, record()))),
            append(4, None),
        ]);
        let merged = merge(appends.chain(futures::stream::pending()), || is_awaited).take(count);
        let summary = |one: Append| (one.leader_commit.expect("set").index, one.entries.len());
        merged.map(summary).collect().await
    }

    #[tokio::test]
    async fn the_next_append_replaces_a_notice_unless_the_follower_needs_it() {
        assert_eq!(sent(false, 6).await, [(1, 0), (1, 1), (2, 0), (2, 1), (3, 1), (4, 0)]);
        assert_eq!(sent(true, 7).await[4..], [(3, 0), (3, 1), (4, 0)]);
    }
}
