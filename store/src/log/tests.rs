//! Flushed entries survive every crash, and the log never returns damaged data.
mod compression;
mod damage;

use super::*;
use crate::disk::memory::MemoryDisk;
use crate::log::frame::Kind;
use bytes::Bytes;
use std::assert_matches;

const SMALL: Options = Options {
    cluster: Some(7),
    segment_bytes: 2_048,
    cache_bytes: 0,
    reserve_bytes: 0,
    read_only: false,
    guards_end: false,
};

fn open(disk: &MemoryDisk) -> Result<Log, LogError> {
    Log::open(Arc::new(disk.clone()), SMALL)
}

fn entry(index: u64, term: u64) -> Frame {
    let payload = Bytes::from(format!(
        "entry {index} of term {term} {}",
        "x".repeat((index % 7) as usize * 13)
    ));
    Frame {
        index,
        term,
        leader: 1,
        time: Millis(1_000 + index),
        kind: Kind::Normal,
        flags: 0,
        payload,
    }
}

fn entries(range: std::ops::Range<u64>, term: u64) -> Vec<Frame> {
    range.map(|index| entry(index, term)).collect()
}

fn all(log: &Log) -> Result<Vec<Frame>, LogError> {
    let reader = log.reader();
    let mut found = Vec::new();
    loop {
        let more =
            reader.entries(reader.start() + found.len() as u64, reader.next(), usize::MAX)?;
        if more.is_empty() {
            return Ok(found);
        }
        found.extend(more.into_iter().map(|(frame, _)| frame));
    }
}

/// Batches of three entries until `count`.
fn filled(disk: &MemoryDisk, count: u64) -> Log {
    let log = open(disk).expect("opens");
    for first in (0..count).step_by(3) {
        log.append(&entries(first..count.min(first + 3), 1)).expect("appends");
        log.flush().expect("flushes");
    }
    log
}

#[test]
fn appended_entries_read_back_before_and_after_a_restart() {
    let disk = MemoryDisk::default();
    let log = filled(&disk, 100);
    assert!(disk.contents().len() > 5, "several segments");
    assert_eq!(all(&log).expect("reads"), entries(0..100, 1));
    log.append(&entries(100..102, 2)).expect("appends");
    assert_eq!(log.reader().entry(101), Ok(Some(entry(101, 2))), "readable before the flush");
    assert!(log.dirty());
    let chain = log.reader().chain_at(60).expect("reads");
    drop(log);
    let log = open(&disk).expect("opens");
    assert_eq!(
        all(&log).expect("reads"),
        entries(0..100, 1),
        "exactly the flushed entries survive"
    );
    assert_eq!(log.reader().chain_at(60), Ok(chain));
    assert_eq!(log.reader().last(), Some(Position { index: 99, term: 1, leader: 1 }));
    assert_eq!(log.time(), Millis(1_099));
}

#[test]
fn votes_and_marks_survive_in_the_next_segments() {
    let disk = MemoryDisk::default();
    let log = open(&disk).expect("opens");
    log.save_vote(b"vote 1").expect("saves");
    log.append(&entries(0..4, 1)).expect("appends");
    let committed = Position { index: 2, term: 1, leader: 1 };
    log.save_committed(Some(committed)).expect("saves");
    log.purge(Position { index: 1, term: 1, leader: 1 }, None).expect("purges");
    log.flush().expect("flushes");
    for first in (4..100).step_by(4) {
        log.append(&entries(first..first + 4, 1)).expect("appends");
        log.flush().expect("flushes");
    }
    drop(log);
    let log = open(&disk).expect("opens");
    assert_eq!(log.vote(), b"vote 1");
    assert_eq!(log.committed(), Some(committed));
    assert_eq!(log.purged(), Some(Position { index: 1, term: 1, leader: 1 }));
    assert_eq!(all(&log).expect("reads"), entries(0..100, 1), "purged entries stay as history");
}

#[test]
fn truncated_entries_never_come_back() {
    for keep in [Some(97), Some(60), Some(3), Some(0), None] {
        let disk = MemoryDisk::default();
        let log = filled(&disk, 100);
        let next = keep.map_or(0, |keep| keep + 1);
        log.truncate_after(keep).expect("truncates");
        assert_eq!(log.reader().next(), next);
        assert_eq!(log.reader().entry(next), Ok(None), "discarded at once");
        log.append(&entries(next..next + 5, 2)).expect("appends");
        let mut wanted = entries(0..next, 1);
        wanted.extend(entries(next..next + 5, 2));
        assert_eq!(all(&log).expect("reads"), wanted, "before the flush, cut after {keep:?}");
        log.flush().expect("flushes");
        assert_eq!(all(&log).expect("reads"), wanted, "after the flush, cut after {keep:?}");
        let chain = log.reader().chain_at(next + 4).expect("reads");
        drop(log);
        let log = open(&disk).expect("opens");
        assert_eq!(all(&log).expect("reads"), wanted, "after a restart, cut after {keep:?}");
        assert_eq!(log.reader().chain_at(next + 4), Ok(chain));
        log.append(&entries(next + 5..next + 50, 2)).expect("goes on");
        log.flush().expect("flushes");
        wanted.extend(entries(next + 5..next + 50, 2));
        assert_eq!(all(&log).expect("reads"), wanted);
    }
}

#[test]
fn the_chain_hash_does_not_depend_on_how_entries_were_appended() {
    let one = MemoryDisk::default();
    let two = MemoryDisk::default();
    let log = filled(&one, 20);
    log.truncate_after(Some(9)).expect("truncates");
    log.append(&entries(10..20, 1)).expect("appends");
    let other = open(&two).expect("opens");
    other.append(&entries(0..20, 1)).expect("appends");
    for index in 0..20 {
        assert_eq!(log.reader().chain_at(index), other.reader().chain_at(index));
    }
}

#[test]
fn the_log_continues_after_a_snapshot_beyond_its_end() {
    let disk = MemoryDisk::default();
    let log = filled(&disk, 20);
    let upto = Position { index: 49, term: 3, leader: 2 };
    let chain = ChainHash([5; 16]);
    log.purge(upto, Some(chain)).expect("purges");
    assert_eq!(log.reader().last(), Some(upto));
    assert_eq!(
        log.reader().entry(10),
        Err(LogError::NotRetained { index: 10 }),
        "entries before the snapshot cannot be read"
    );
    log.append(&entries(50..60, 3)).expect("appends");
    log.flush().expect("flushes");
    for again in [false, true] {
        let log = if again { open(&disk).expect("opens") } else { log.clone() };
        assert_eq!(log.reader().start(), 50);
        assert_eq!(all(&log).expect("reads"), entries(50..60, 3));
        assert_eq!(log.reader().chain_at(49), Ok(Some(chain)));
        assert_eq!(log.reader().chain_at(50), Ok(Some(chain.then(&entry(50, 3)))));
    }
    log.truncate_after(Some(49)).expect("truncates to the snapshot");
    assert_eq!(log.reader().last(), Some(upto));
    log.append(&entries(50..53, 4)).expect("appends");
    log.flush().expect("flushes");
    let log = open(&disk).expect("opens");
    assert_eq!(all(&log).expect("reads"), entries(50..53, 4));
    assert_eq!(
        log.delete_old_segments(&Retention { needed_from: 50, ..Retention::default() }),
        Ok(2),
        "the entries before the gap"
    );
    assert_eq!(all(&open(&disk).expect("opens")).expect("reads"), entries(50..53, 4));
}

#[test]
fn retention_deletes_only_the_oldest_segments_beyond_its_limits() {
    let disk = MemoryDisk::default();
    let log = filled(&disk, 100);
    let bytes_max = log.bytes() / 2;
    let half = Retention { needed_from: u64::MAX, bytes_max: Some(bytes_max), since: None };
    assert_eq!(log.delete_old_segments(&half), Ok(0), "Raft may need all of it");
    log.purge(Position { index: 99, term: 1, leader: 1 }, None).expect("purges");
    log.flush().expect("flushes");
    assert_eq!(
        log.delete_old_segments(&Retention { needed_from: 0, ..half }),
        Ok(0),
        "a checkpoint needs all of it"
    );
    assert_eq!(
        log.delete_old_segments(&Retention { bytes_max: None, ..half }),
        Ok(0),
        "nothing asks for it"
    );
    assert!(log.delete_old_segments(&half).expect("retires") > 0);
    assert!(log.bytes() <= bytes_max);
    let start = log.reader().start();
    assert!(start > 0);
    assert_eq!(log.reader().entry(start - 1), Err(LogError::NotRetained { index: start - 1 }));
    let log = open(&disk).expect("opens");
    assert_eq!(log.reader().start(), start);
    assert_eq!(all(&log).expect("reads"), entries(start..100, 1));
    let old = Retention { needed_from: u64::MAX, bytes_max: None, since: Some(Millis(1_080)) };
    assert!(log.delete_old_segments(&old).expect("retires") > 0);
    assert!(log.reader().start() <= 80, "no newer entry was deleted");
}

#[test]
fn deleted_entries_count_as_purged_if_the_purge_marker_was_lost() {
    let disk = MemoryDisk::default();
    let log = filled(&disk, 100);
    log.purge(Position { index: 99, term: 1, leader: 1 }, None).expect("purges");
    let half = Retention { needed_from: u64::MAX, bytes_max: Some(log.bytes() / 2), since: None };
    assert!(log.delete_old_segments(&half).expect("retires") > 0);
    let start = log.reader().start();
    // The process ends before the purge frame is flushed.
    let log = open(&disk).expect("opens");
    assert_eq!(log.purged(), Some(Position { index: start - 1, term: 1, leader: 1 }));
    assert_eq!(all(&log).expect("reads"), entries(start..100, 1));
}

#[test]
fn out_of_order_entries_and_logs_of_other_clusters_are_refused() {
    let disk = MemoryDisk::default();
    let log = filled(&disk, 30);
    assert_eq!(log.append(&entries(31..32, 1)), Err(LogError::Order { wanted: 30, found: 31 }));
    assert_eq!(log.append(&entries(29..30, 1)), Err(LogError::Order { wanted: 30, found: 29 }));
    assert_eq!(log.truncate_after(Some(40)), Err(LogError::Order { wanted: 30, found: 41 }));
    assert_matches!(log.save_vote(&[0; 2_000]), Err(LogError::TooLarge { .. }));
    let stranger = Log::open(Arc::new(disk.clone()), Options { cluster: Some(8), ..SMALL });
    assert_eq!(stranger.err(), Some(LogError::Cluster { wanted: 8, found: 7 }));
    assert!(Log::open(Arc::new(disk.clone()), Options { cluster: None, ..SMALL }).is_ok());
    let mut files = disk.contents();
    files.remove("segment-0000000000000002.log");
    let hole = open(&MemoryDisk::from(files)).and_then(|log| all(&log)).err();
    assert_eq!(hole, Some(LogError::Hole { before: "segment-0000000000000003.log".into() }));
}

/// After a cut at any byte of the last segment, the log has only complete batches and accepts new
/// ones.
#[test]
fn truncation_at_any_byte_recovers_whole_batches() {
    let disk = MemoryDisk::default();
    filled(&disk, 32);
    let files = disk.contents();
    let (last, bytes) = files.last_key_value().expect("segments");
    for cut in 0..=bytes.len() {
        let mut files = files.clone();
        files.insert(last.clone(), bytes[..cut].to_vec());
        let disk = MemoryDisk::from(files);
        let look = Log::open(Arc::new(disk.clone()), Options { read_only: true, ..SMALL })
            .expect("a torn end is no error");
        let log = open(&disk).expect("a torn end is no error");
        assert_eq!(all(&look), all(&log));
        let next = log.reader().next();
        assert!(next.is_multiple_of(3) || next == 32, "half a batch at {cut}");
        assert!(cut < bytes.len() || next == 32);
        assert_eq!(all(&log).expect("reads"), entries(0..next, 1));
        log.append(&entries(next..next + 2, 2)).expect("goes on");
        log.flush().expect("goes on");
        let mut wanted = entries(0..next, 1);
        wanted.extend(entries(next..next + 2, 2));
        assert_eq!(all(&open(&disk).expect("opens")).expect("reads"), wanted, "cut at {cut}");
    }
}

#[test]
fn a_later_version_is_not_taken_for_damage() {
    let disk = MemoryDisk::default();
    filled(&disk, 1);
    let mut files = disk.contents();
    files
        .values_mut()
        .for_each(|bytes| bytes[8..16].copy_from_slice(&[2u32, !2].map(u32::to_le_bytes).concat()));
    let opened = Log::open(Arc::new(MemoryDisk::from(files)), SMALL);
    assert!(matches!(opened, Err(LogError::Version { found: 2, .. })));
}

/// A flipped bit is reported as damage when the log is opened or read, also in the last batch.
#[test]
fn a_flipped_bit_anywhere_is_detected() {
    for count in [32, 1] {
        let disk = MemoryDisk::default();
        filled(&disk, count);
        let files = disk.contents();
        for (name, bytes) in &files {
            for (at, bit) in (0..bytes.len()).flat_map(|at| [(at, at % 8), (at, (at + 5) % 8)]) {
                let mut files = files.clone();
                files.get_mut(name).expect("it is there")[at] ^= 1 << bit;
                match Log::open(Arc::new(MemoryDisk::from(files)), SMALL).and_then(|log| all(&log))
                {
                    Err(error) if error.lost() => {}
                    other => panic!("bit {bit} of byte {at} of {name}: {other:?}"),
                }
            }
        }
    }
}

/// Any part of an unfinished batch may reach the disk. The test zeroes each possible range of
/// sectors.
#[test]
fn a_batch_torn_in_the_middle_is_cut() {
    let disk = MemoryDisk::default();
    let options = Options { segment_bytes: 1 << 20, ..SMALL };
    let log = Log::open(Arc::new(disk.clone()), options).expect("opens");
    log.append(&entries(0..30, 1)).expect("appends");
    log.flush().expect("flushes");
    let before = disk.contents();
    log.append(&entries(30..60, 1)).expect("appends");
    log.flush().expect("flushes");
    let after = disk.contents();
    let (last, bytes) = after.last_key_value().expect("segments");
    let start = before.get(last).map_or(0, Vec::len);
    let sectors: Vec<usize> =
        (start / 512..=bytes.len().div_ceil(512)).map(|sector| sector * 512).collect();
    assert!(
        sectors.len() > 6 && start % 512 != 0,
        "the batch begins within a sector and has several"
    );
    for (number, from) in sectors.iter().enumerate() {
        for to in &sectors[number + 1..] {
            let mut files = after.clone();
            files.get_mut(last).expect("it is there")[(*from).max(start)..(*to).min(bytes.len())]
                .fill(0);
            let log = Log::open(Arc::new(MemoryDisk::from(files)), options)
                .expect("a torn batch is no error");
            assert_eq!(all(&log).expect("reads"), entries(0..30, 1), "lost {from}..{to}");
        }
    }
}

/// Recovery deletes a segment whose creation a power loss interrupted, but not a damaged segment.
#[test]
fn recovery_removes_a_segment_only_if_its_first_write_was_torn() {
    let disk = MemoryDisk::default();
    filled(&disk, 32);
    let files = disk.contents();
    let (last, bytes) = files.last_key_value().expect("segments");
    let whole = {
        // The number of entries in the earlier segments.
        let mut files = files.clone();
        files.remove(last);
        let log = open(&MemoryDisk::from(files)).expect("opens");
        let next = log.reader().next();
        drop(log);
        next
    };
    for lost in [0..bytes.len(), 0..512] {
        let mut files = files.clone();
        let lost_whole = lost.len() == bytes.len();
        files.get_mut(last).expect("it is there")[lost].fill(0);
        match open(&MemoryDisk::from(files)) {
            Ok(log) if lost_whole => assert_eq!(log.reader().next(), whole),
            Err(LogError::Damaged { offset: 0, .. }) if !lost_whole => {}
            other => panic!("{:?}", other.map(|_| "opened")),
        }
    }
}
