//! Fetches history from other members: entries that are damaged here, and the entries and base
//! snapshots from before the snapshot with which this member began.
//!
//! Entries are fetched backwards from a hash that this member knows, so the hash chain verifies
//! each message.
use crate::limits::{FETCH_PAUSE_ROUNDS_MAX, SNAPSHOT_BYTES_MAX, SNAPSHOT_CHUNK_WAIT_MAX};
use crate::raft::network::Peers;
use crate::rpc::codec::{Request, Response};
use crate::snapshot::rebuild::{blocking, io_error};
use crate::state::MemberState;
use bytes::Bytes;
use std::io;
use std::ops::Range;
use store::base_snapshot::BaseSnapshot;
use store::history::History;
use store::log::Log;
use store::log::fetched::Excerpt;
use store::log::frame::ChainHash;

/// Answers `Request::Entries`.
pub(crate) async fn serve_entries(
    shared: &MemberState,
    indexes: Range<u64>,
    bytes: usize,
) -> Response {
    let is_applied = |history: &&History| indexes.end <= history.applied().saturating_add(1);
    let Some(history) = shared.history().filter(is_applied).cloned() else {
        return Response::Entries(Bytes::new());
    };
    let read = blocking("send history", move || {
        let excerpt = history.reader().excerpt(indexes, bytes);
        Ok(excerpt.map(|excerpt| excerpt.encode()).unwrap_or_default())
    });
    read.await.map_or_else(refused, |bytes| Response::Entries(bytes.into()))
}

/// Answers `Request::Base`.
pub(crate) async fn serve_base(
    shared: &MemberState,
    indexes: Range<u64>,
    offset: u64,
    bytes: usize,
) -> Response {
    let Some(history) = shared.history().cloned() else { return refused("there is no log") };
    match blocking("send base", move || history.base_part(indexes, offset, bytes).map_err(io_error))
        .await
    {
        Ok(Some((index, part))) => Response::Base { index, part: part.into() },
        Ok(None) => refused("there is no such base snapshot"),
        Err(error) => refused(error),
    }
}

fn refused(error: impl std::fmt::Display) -> Response {
    Response::Refused(error.to_string())
}

/// A part of the history that this member lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Wanted {
    /// The last of these entries.
    Entries(Range<u64>),
    /// The newest base snapshot at one of these indexes.
    Base(Range<u64>),
}

/// Chooses the missing parts of the history, and asks other members for them.
pub(crate) struct Fetcher {
    peers: Peers,
    log: Log,
    history: History,
    /// The end of the log's gap, and the lowest start that the log has had with that gap.
    lowest: (Option<u64>, u64),
    /// What no member could send, and the number of rounds since then.
    failed: (Vec<Wanted>, u64),
}

impl Fetcher {
    pub(crate) fn new(peers: Peers, log: Log, history: History) -> Self {
        Self { peers, log, history, lowest: (None, u64::MAX), failed: (Vec::new(), 0) }
    }

    /// Fetches one file from one of `members`. The log may grow to `bytes_max` by older entries.
    /// Returns whether there may be more to fetch at once.
    pub(crate) async fn step(
        &mut self,
        members: &[u64],
        bytes_max: Option<u64>,
    ) -> io::Result<bool> {
        let wanted = self.wanted(bytes_max);

        // While the same parts are missing, ask in the rounds 0, 1, 2, 4, 8 and so on, up to the
        // longest pause. It may be that no member has them any more.
        let rounds = if self.failed.0 == wanted { self.failed.1 + 1 } else { 0 };
        self.failed = (wanted.clone(), rounds);
        let is_due = rounds.is_power_of_two() && rounds < FETCH_PAUSE_ROUNDS_MAX
            || rounds.is_multiple_of(FETCH_PAUSE_ROUNDS_MAX);
        if !is_due {
            return Ok(false);
        }

        for part in wanted {
            for member in members {
                let is_fetched = match &part {
                    Wanted::Entries(indexes) => {
                        self.fetch_entries(*member, indexes.clone()).await?
                    }
                    Wanted::Base(indexes) => self.fetch_base(*member, indexes.clone()).await?,
                };
                if is_fetched {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Lists what to fetch, in this order: damaged entries, a base snapshot from which the oldest
    /// entries can be replayed, and entries from before the log's start.
    fn wanted(&mut self, bytes_max: Option<u64>) -> Vec<Wanted> {
        let reader = self.log.reader();
        let start = reader.start();
        let gap_end = reader.gap_end();
        let lowest = if self.lowest.0 == gap_end { self.lowest.1.min(start) } else { start };
        self.lowest = (gap_end, lowest);

        let damaged = reader.missing().into_iter().rev();
        let applied = damaged.filter(|entries| entries.end <= self.history.applied() + 1);
        let mut wanted: Vec<Wanted> = applied.map(Wanted::Entries).collect();
        let Some(before_start) = start.checked_sub(1) else { return wanted };
        let oldest_base = self.history.base_indexes().first().copied();
        let bases = before_start..oldest_base.unwrap_or_else(|| self.history.applied());
        if !bases.is_empty() {
            wanted.push(Wanted::Base(bases));
        }

        // A start that has risen again shows that retention wants no older entries.
        let has_space = bytes_max.is_none_or(|max| self.log.bytes() < max);
        if gap_end.is_some() && start == lowest && has_space {
            wanted.push(Wanted::Entries(0..start));
        }
        wanted
    }

    /// Fetches the last entries of `indexes` from `member`, up to about a segment's size, and saves
    /// them as one file. Returns whether any arrived.
    ///
    /// It works backwards, because this member knows only the hash at the end of the range. That
    /// hash verifies the first message, whose own starting hash verifies the next, and so on.
    async fn fetch_entries(&self, member: u64, indexes: Range<u64>) -> io::Result<bool> {
        let Some(mut chain) = self.chain_before(indexes.end).await? else { return Ok(false) };
        let mut end = indexes.end;
        let mut bytes = 0;
        let mut fetched: Option<Excerpt> = None;
        while end > indexes.start && bytes < self.log.segment_bytes() {
            let request = Request::Entries(indexes.start..end);
            let response = self.peers.call_id(member, &request, SNAPSHOT_CHUNK_WAIT_MAX).await;
            let Ok(Response::Entries(sent)) = response else { break };
            let Some(mut earlier) = Excerpt::decode(&sent, end, chain) else {
                // An empty answer only means that the member lacks the entries too.
                if !sent.is_empty() {
                    tracing::warn!(
                        member,
                        end,
                        "a member sent entries of another log; ignoring them"
                    );
                }
                break;
            };
            end = earlier.indexes().start;
            chain = earlier.chain_before();
            bytes += sent.len() as u64;
            if let Some(later) = fetched.take() {
                earlier.append(later);
            }
            fetched = Some(earlier);
        }

        // All that has arrived is verified, so it is saved even if a later request has failed.
        let Some(excerpt) = fetched else { return Ok(false) };
        let reader = self.log.reader().clone();
        blocking("save history", move || reader.save_excerpt(&excerpt).map_err(io::Error::other))
            .await?;
        model::mark!("old-entries-fetched-from-peer");
        tracing::info!(
            member,
            first = end,
            last = indexes.end - 1,
            "fetched old entries of the log"
        );
        Ok(true)
    }

    /// Fetches the newest base snapshot within `indexes` from `member`, and saves it if its hash is
    /// that of this log. Returns whether it was saved.
    async fn fetch_base(&self, member: u64, mut indexes: Range<u64>) -> io::Result<bool> {
        let mut bytes = Vec::new();
        loop {
            let request = Request::Base { indexes: indexes.clone(), offset: bytes.len() as u64 };
            let response = self.peers.call_id(member, &request, SNAPSHOT_CHUNK_WAIT_MAX).await;
            let Ok(Response::Base { index, part }) = response else { return Ok(false) };
            if !indexes.contains(&index) || (bytes.len() + part.len()) as u64 > SNAPSHOT_BYTES_MAX {
                return Ok(false);
            }
            // All further parts must come from the same snapshot.
            indexes = index..index + 1;
            if part.is_empty() {
                break;
            }
            bytes.extend_from_slice(&part);
        }

        let chain = self.chain_before(indexes.end).await?;
        let history = self.history.clone();
        blocking("save fetched base", move || match BaseSnapshot::decode(&mut &*bytes) {
            Ok(base) if base.state.view().index() == indexes.start && Some(base.chain) == chain => {
                model::mark!("base-snapshot-fetched-from-peer");
                history.save_base(&base).map(|()| true).map_err(io_error)
            }
            // The sender finds its own damage, and another member is asked.
            Ok(_) | Err(_) => Ok(false),
        })
        .await
    }

    async fn chain_before(&self, index: u64) -> io::Result<Option<ChainHash>> {
        let reader = self.log.reader().clone();
        blocking("history", move || Ok(reader.chain_before(index))).await
    }
}
