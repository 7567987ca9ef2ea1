//! Decodes retained log entries for display.
use crate::limits::{LOG_LINES_MAX, READ_BYTES_MAX};
use crate::rpc::entry::entry_of;
use crate::types::{MemberInfo, Payload};
use model::command::Entry;
use model::record;
use store::log::error::LogError;
use store::log::frame::{ChainHash, Frame};
use store::log::reader::Reader;

/// One decoded entry of the log.
#[derive(Clone, Debug)]
pub struct LogLine {
    /// The entry's position in the log, counted from 0.
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
    /// The hash of the log up to and including this entry.
    pub chain: ChainHash,
    /// The decoded payload.
    pub what: Logged,
}

/// The payload of a log entry.
#[derive(Clone, Debug)]
pub enum Logged {
    /// A new leader's first entry.
    Blank,
    /// All voters and learners from this entry on.
    Membership(Vec<MemberInfo>),
    /// A batch of commands.
    Entry(Entry),
    /// The entry cannot be decoded.
    Damaged(String),
}

/// The entries from index `from` to `to`, both included, at most `LOG_LINES_MAX`, as far back as
/// they are retained.
pub(crate) fn lines(reader: &Reader, from: u64, to: u64) -> Result<Vec<LogLine>, LogError> {
    let mut lines: Vec<LogLine> = Vec::new();
    let mut next = from.max(reader.start());
    while next <= to && lines.len() < LOG_LINES_MAX {
        let found = reader.entries(next, to.saturating_add(1), READ_BYTES_MAX)?;
        let Some((last, _)) = found.last() else { break };
        next = last.index + 1;
        lines.extend(found.into_iter().map(|(frame, chain)| line(frame, chain)));
    }
    lines.truncate(LOG_LINES_MAX);
    Ok(lines)
}

fn line(frame: Frame, chain: ChainHash) -> LogLine {
    let index = frame.index;
    let term = frame.term;
    let what = match entry_of(frame).map(|entry| entry.payload) {
        Err(error) => Logged::Damaged(error.to_string()),
        Ok(Payload::Blank) => Logged::Blank,
        Ok(Payload::Membership(members)) => {
            Logged::Membership(members.nodes().map(|(_, info)| info.clone()).collect())
        }
        Ok(Payload::Normal(bytes)) => record::decode(&bytes.bytes)
            .map_or_else(|error| Logged::Damaged(error.to_string()), Logged::Entry),
    };
    LogLine { index, term, chain, what }
}
