//! Reads the committed records of a running or stopped member.
use crate::evidence::log::Record;
use consensus::{Logged, Member};
use store::log::Log;
use store::log::frame::Kind;

const BYTES_AT_ONCE: usize = 1 << 20;

/// Returns the member's committed records from index `from` on, as far as it retains them.
#[must_use]
pub fn committed(member: &Member, from: u64) -> Vec<Record> {
    between(member, from, member.view().index())
}

/// Returns the member's committed records in `from..=end`, as far as it retains them.
#[must_use]
pub fn between(member: &Member, from: u64, end: u64) -> Vec<Record> {
    let mut records: Vec<Record> = Vec::new();
    loop {
        let next = records.last().map_or(from, |last| last.index + 1);
        if next > end {
            return records;
        }
        let Ok(lines) = member.log(next, end) else { return records };
        if lines.is_empty() {
            return records;
        }
        records.extend(lines.into_iter().map(|line| {
            let entry = match line.what {
                Logged::Entry(entry) => Some(entry),
                _ => None,
            };
            Record { index: line.index, term: line.term, entry }
        }));
    }
}

/// Returns all records that a stopped member knew to be committed.
///
/// # Errors
/// If the log cannot be read, or retention has removed its first records.
pub fn kept(log: &Log) -> Result<Vec<Record>, String> {
    let end = log.committed().map_or(0, |position| position.index) + 1;
    let reader = log.reader();
    let mut records: Vec<Record> = Vec::new();
    let mut next = reader.start();
    if next > 1 {
        return Err(format!("the log begins at {next}"));
    }
    while next < end {
        let frames = reader.entries(next, end, BYTES_AT_ONCE).map_err(|error| error.to_string())?;
        let Some((last, _)) = frames.last() else { break };
        next = last.index + 1;
        for (frame, _) in frames {
            let entry = match frame.kind {
                Kind::Normal => {
                    Some(model::record::decode(&frame.payload).map_err(|error| error.to_string())?)
                }
                _ => None,
            };
            records.push(Record { index: frame.index, term: frame.term, entry });
        }
    }
    Ok(records)
}
