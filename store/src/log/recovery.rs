//! Recovers an existing log: finds the last complete batch, removes a torn write after it, and
//! refuses a log whose last segment is damaged.
//!
//! A torn write was never synced, so this member has not acknowledged it, and removing it is safe.
//! Damaged bytes may have held an acknowledged entry or a vote, so they must never be removed
//! silently.
use crate::base_snapshot;
use crate::disk::Disk;
use crate::disk::compressing::CompressingDisk;
use crate::log::end_mark::EndMark;
use crate::log::error::{LogError, damaged};
use crate::log::frame::{self, Kind, Position};
use crate::log::index::{Damage, LogIndex, Offsets, Segment};
use crate::log::reader::truncated_to;
use crate::log::segment::{ScanEnd, SegmentHeader, later_batch, name, scan, sequence};
use model::injected_bugs::{Bug, injected};

/// Builds the log's state in memory from the files on `disk`. The log must belong to `cluster`, if
/// one is given. It must not end before the end mark `reached`, a position that it is known to have
/// had.
///
/// With `repair`, it also removes what a crash has left unfinished. All checks come before the
/// first such change, so a log that is refused stays as it was.
pub(crate) fn recover(
    disk: &CompressingDisk,
    cluster: Option<u128>,
    reached: EndMark,
    repair: bool,
) -> Result<LogIndex, LogError> {
    let mut sequences: Vec<u64> = disk.list()?.iter().filter_map(|name| sequence(name)).collect();
    sequences.sort_unstable();

    // Find the last segment that has a header. A crash during the creation of a segment leaves one
    // file without it, which is set aside in `begun`. A crash cannot explain a second.
    let mut begun: Option<(u64, Vec<u8>)> = None;
    let (last, bytes, header, start) = loop {
        let Some(&last) = sequences.last() else {
            reached.check(EndMark::default())?;
            if let Some((sequence, bytes)) = begun {
                // This file would have begun with the log's first batch, which has the number 1.
                remove_incomplete_segment(disk, sequence, &bytes, 1, repair)?;
            }
            return Ok(fresh(cluster));
        };
        let bytes = read_whole(disk, &name(last))?;
        match SegmentHeader::read(&name(last), &bytes)? {
            Some((header, start)) => break (last, bytes, header, start),
            None if begun.is_none() => {
                begun = Some((last, bytes));
                sequences.pop();
                if sequences.last().is_some_and(|before| before + 1 != last) {
                    return Err(LogError::Hole { before: name(last) });
                }
            }
            None => return Err(damaged(&name(last), 0, "the segment header is damaged")),
        }
    };

    // Only that segment is scanned, because its header sums up all earlier ones.
    let mut log_index = read_headers(disk, &sequences, &header)?;
    let end = read_last(&mut log_index, last, &header, start, &bytes)?;
    if let Some(wanted) = cluster
        && wanted != log_index.now.cluster
    {
        return Err(LogError::Cluster { wanted, found: log_index.now.cluster });
    }
    // A file that was cut looks like a torn write. Only the end mark shows that it was longer.
    reached.check(EndMark { sequence: last, bytes: end.whole as u64 })?;

    if let Some((sequence, bytes)) = begun {
        remove_incomplete_segment(disk, sequence, &bytes, end.batch, repair)?;
    }
    if repair {
        // The last segment is compressed only if later ones were lost, as in a partial copy.
        disk.expand(&name(last))?;
        if end.torn && !injected(Bug::TornWriteKept) {
            model::mark!("torn-write-truncated");
            tracing::warn!(
                segment = name(last),
                at = end.whole,
                of = bytes.len(),
                "the log ends with an unfinished write from a crash; truncating it and continuing"
            );
            disk.truncate(&name(last), end.whole as u64)?;
        }
        // After a crash of the process, its last writes may still be only in the page cache.
        disk.sync(&name(last))?;
    }
    Ok(log_index)
}

fn fresh(cluster: Option<u128>) -> LogIndex {
    let now = SegmentHeader { cluster: cluster.unwrap_or(0), batch: 1, ..SegmentHeader::default() };
    let mut log_index = LogIndex::default();
    log_index.now = now;
    log_index
}

/// Checks that a crash explains a last file without a header, and deletes it if `repair` is set.
///
/// The header is written together with the batch `batch`. A frame of a later batch proves that the
/// header was synced once, and so has been damaged since.
fn remove_incomplete_segment(
    disk: &dyn Disk,
    sequence: u64,
    bytes: &[u8],
    batch: u64,
    repair: bool,
) -> Result<(), LogError> {
    if later_batch(bytes, 0, batch).is_some() || !SegmentHeader::unfinished(bytes) {
        return Err(LogError::Damaged {
            segment: name(sequence),
            offset: 0,
            what: "the segment header is damaged".into(),
        });
    }
    if repair {
        model::mark!("incomplete-segment-removed");
        tracing::warn!(
            segment = name(sequence),
            "the last log segment is incomplete after a crash; deleting it and continuing"
        );
        disk.remove(&name(sequence))?;
    }
    Ok(())
}

fn read_whole(disk: &dyn Disk, name: &str) -> Result<Vec<u8>, LogError> {
    let length = usize::try_from(disk.len(name)?).unwrap_or(usize::MAX);
    Ok(disk.read_at(name, 0, length)?)
}

/// Reads only the headers of the sealed segments. Their entries are read on demand. `last` is the
/// header of the last of `sequences`.
fn read_headers(
    disk: &CompressingDisk,
    sequences: &[u64],
    last: &SegmentHeader,
) -> Result<LogIndex, LogError> {
    let mut log_index = LogIndex::default();
    for pair in sequences.windows(2) {
        let sequence = pair[0];
        let following = pair[1];
        match read_header(disk, &name(sequence)) {
            Ok(segment) => push(&mut log_index, sequence, segment)?,
            Err(error) if error.lost() => {
                push_unreadable(disk, &mut log_index, sequence, last, error)?
            }
            Err(error) => return Err(error),
        }
        if following != sequence + 1 {
            let error = LogError::Hole { before: name(following) };
            push_unreadable(disk, &mut log_index, sequence + 1, last, error)?;
        }
    }
    Ok(log_index)
}

pub(crate) fn read_header(disk: &CompressingDisk, name: &str) -> Result<Segment, LogError> {
    let bytes = disk.read_at(name, 0, 4096)?;
    let (header, _) = SegmentHeader::read(name, &bytes)?
        .ok_or_else(|| damaged(name, 0, "the segment header is damaged"))?;
    let compressed_bytes = disk.compressed_bytes(name)?;
    Ok(Segment { compressed_bytes, ..Segment::new(name.to_owned(), header, disk.len(name)?) })
}

/// Adds a sealed segment that is missing or has a damaged header. It may have begun with a
/// truncation, so it takes the place of all earlier entries that are not known to be committed.
fn push_unreadable(
    disk: &dyn Disk,
    log_index: &mut LogIndex,
    sequence: u64,
    last: &SegmentHeader,
    error: LogError,
) -> Result<(), LogError> {
    let header = match log_index.segments.last() {
        Some(before) => {
            let next =
                committed_end(disk, before)?.max(LogIndex::first_readable(&log_index.segments));
            SegmentHeader { sequence, next, gap: false, ..before.header.clone() }
        }
        None => {
            let base = base_snapshot::list(disk)?.first().map(|base| base.index + 1);
            let next = if sequence > 1 { base.unwrap_or(0) } else { 0 };
            SegmentHeader { cluster: last.cluster, sequence, next, ..SegmentHeader::default() }
        }
    };
    model::mark!("log-opened-with-unreadable-segment");
    let damage = Damage { from: header.next, error };
    damage.warn();
    let segment = Segment { damage: Some(damage), ..Segment::new(name(sequence), header, 0) };
    push(log_index, sequence, segment)
}

/// The index after the last entry that a sealed segment shows to be committed. This reads the whole
/// segment. If that is damaged too, only its header counts.
fn committed_end(disk: &dyn Disk, segment: &Segment) -> Result<u64, LogError> {
    let after = |last: Option<Position>| last.map_or(0, |last| last.index + 1);
    let at_start = after(segment.header.committed.max(segment.header.purged));
    if !segment.has_header() {
        return Ok(at_start);
    }

    let mut alone = LogIndex::default();
    let scanned = read_whole(disk, &segment.name).and_then(|bytes| {
        let Some((header, start)) = SegmentHeader::read(&segment.name, &bytes)? else {
            return Ok(());
        };
        read_last(&mut alone, header.sequence, &header, start, &bytes).map(drop)
    });
    match scanned {
        Ok(()) => Ok(at_start.max(after(alone.now.committed).min(alone.now.next))),
        Err(error) if error.lost() => Ok(at_start),
        Err(error) => Err(error),
    }
}

/// Adds a segment to the index, if its header fits its file's name and the segment before it.
fn push(log_index: &mut LogIndex, sequence: u64, segment: Segment) -> Result<(), LogError> {
    let damaged = |what: &str| damaged(&segment.name, 0, what);
    if segment.header.sequence != sequence {
        return Err(damaged("its header has the number of another segment"));
    }
    if let Some(before) = log_index.segments.last()
        && (before.header.cluster != segment.header.cluster
            || before.header.batch > segment.header.batch)
    {
        return Err(damaged("it does not follow the segment before it"));
    }
    log_index.segments.push(segment);
    Ok(())
}

/// Scans the last segment, whose batches begin at `start` of `bytes`, and completes `log_index`.
/// Returns where the complete batches end.
///
/// The header has the log's state before the segment: last entry, vote, commit index and purge.
/// Each frame changes that state as it did when it was appended. `scan` passes on only complete
/// batches, so a torn write has no effect.
fn read_last(
    log_index: &mut LogIndex,
    sequence: u64,
    header: &SegmentHeader,
    start: usize,
    bytes: &[u8],
) -> Result<ScanEnd, LogError> {
    let segment = name(sequence);
    // `gap` describes only the beginning of this segment, so the next one must not inherit it.
    let mut now = SegmentHeader { gap: false, ..header.clone() };
    let mut offsets = Offsets { first: header.next, at: Vec::new() };

    let end = scan(&segment, bytes, start, header.batch, &mut |head, offset| {
        let damaged = |what: &str| damaged(&segment, offset as u64, what);
        let position = Position { index: head.index, term: head.term, leader: head.leader };
        match head.kind {
            Kind::Normal | Kind::Blank | Kind::Membership => {
                if head.index != now.next {
                    return Err(damaged("an entry out of order"));
                }
                offsets.push(offset as u64);
                now.next = head.index + 1;
                now.term = head.term;
                now.leader = head.leader;
                now.chain = head.chain;
                // Raft's own entries have no timestamp.
                now.time = if head.time > 0 { head.time } else { now.time };
            }
            Kind::Vote => now.vote = frame::payload(head, &bytes[offset..]).to_vec(),
            // The lowest flag says whether the frame names a position at all.
            Kind::Committed => now.committed = (head.flags & 1 != 0).then_some(position),
            Kind::Truncate => {
                let next = truncated_to(head.flags, head.index);
                // A truncation to before this segment would have begun a new segment.
                if next > now.next || next < offsets.first {
                    return Err(damaged("a truncation refers to a missing entry"));
                }
                model::mark!("truncation-replayed-at-restart");
                offsets.truncate(next);
                // The frame carries the term, time and hash of the last remaining entry.
                now.next = next;
                now.term = head.term;
                now.leader = head.leader;
                now.time = head.time;
                now.chain = head.chain;
            }
            Kind::Purge => now.purged = now.purged.max(Some(position)),
            Kind::Footer | Kind::Segment => {}
        }
        Ok(())
    })?;

    // The segment becomes the active one, and appends continue after its last complete batch.
    now.batch = end.batch;
    let whole = end.whole as u64;
    let last = Segment { offsets: Some(offsets), ..Segment::new(segment, header.clone(), whole) };
    push(log_index, sequence, last)?;
    log_index.start = LogIndex::first_readable(&log_index.segments);
    // `end.batch` is the number of the next batch.
    log_index.flushed = end.batch - 1;

    // Deleted segments had been purged, even if the purge frame did not reach the disk.
    let first =
        log_index.segments.iter().rev().find(|segment| segment.header.next == log_index.start);
    let first = first.filter(|segment| segment.has_header());
    now.purged = now.purged.max(first.and_then(|segment| segment.header.last()));
    now.sequence = sequence;
    log_index.now = now;
    Ok(end)
}
