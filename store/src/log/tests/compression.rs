//! A log with compressed segments behaves like one without, and takes less space.
use super::damage::{committed, fetch, verify};
use super::*;
use crate::base_snapshot::{BaseSize, BaseSnapshot};
use crate::history::History;
use model::cluster::Format;

/// Returns the number of files that were compressed.
fn compress(log: &Log, format: Format) -> usize {
    let history = History::open(log.reader().clone()).expect("opens");
    let files = std::iter::from_fn(|| history.next_uncompressed(format));
    files.map(|file| history.compress(file).expect("compresses")).count()
}

fn segment_bytes(disk: &MemoryDisk) -> u64 {
    disk.contents().values().map(|bytes| bytes.len() as u64).sum()
}

#[test]
fn nothing_is_compressed_before_the_format_is_raised() {
    let disk = MemoryDisk::default();
    let log = filled(&disk, 100);
    let before = disk.contents();
    assert_eq!(compress(&log, Format::V2), 0);
    assert_eq!(disk.contents(), before);
    assert_eq!(compress(&log, Format::V3), before.len() - 1, "all but the active segment");
}

#[test]
fn entries_and_hashes_stay_the_same_also_after_a_restart() {
    let disk = MemoryDisk::default();
    let log = filled(&disk, 100);
    let read = |log: &Log| log.reader().entries(0, 100, usize::MAX).expect("reads");
    let before = read(&log);
    let plain_bytes = log.bytes();
    compress(&log, Format::V3);

    for log in [log, open(&disk).expect("opens")] {
        assert_eq!(read(&log), before);
        assert_eq!(log.bytes(), segment_bytes(&disk));
        assert!(log.bytes() * 2 < plain_bytes);
        assert_eq!(log.uncompressed_bytes_from(0), plain_bytes);
        assert_eq!(compress(&log, Format::V3), 0);
    }
    let salvaged = salvage::entries(&disk, 0, ChainHash::default()).expect("reads");
    assert_eq!(salvaged.entries, before);
}

#[test]
fn a_base_snapshot_has_both_sizes_and_counts_as_damaged_when_its_file_is_deleted() {
    let disk = MemoryDisk::default();
    let history = History::open(filled(&disk, 3).reader().clone()).expect("opens");
    let base = BaseSnapshot { note: vec![7; 20_000], ..BaseSnapshot::default() };
    for is_compressed in [false, true] {
        history.save_base(&base).expect("saves");
        let (name, plain) = disk.contents().pop_first().expect("it precedes the segment");
        let file = history.next_uncompressed(Format::V3).expect("the snapshot");
        if is_compressed {
            history.compress(file).expect("compresses");
            let stored_bytes = disk.len(&name).expect("it is there");
            let size = history.base_size().expect("reads");
            assert_eq!(size, BaseSize { content_bytes: plain.len() as u64, stored_bytes });
            assert!(stored_bytes < 1_000);
            assert_eq!(
                history.base_after(0).expect("reads").map(|read| read.note),
                Some(base.note.clone())
            );
            disk.remove(&name).expect("removes");
        } else {
            disk.remove(&name).expect("removes");
            history.compress(file).expect("damage is no error");
        }
        assert_eq!(history.base_size().expect("damage is no error"), BaseSize::default());
        assert!(history.base_indexes().is_empty());
    }
}

#[test]
fn the_limit_of_retention_counts_the_compressed_size() {
    let log = filled(&MemoryDisk::default(), 100);
    let half = Retention { needed_from: u64::MAX, bytes_max: Some(log.bytes() / 2), since: None };
    assert!(log.surplus(&half).is_some());
    compress(&log, Format::V3);
    assert_eq!(log.surplus(&half), None);
}

#[test]
fn damage_to_a_compressed_segment_is_found_by_an_open_log_and_repaired_by_fetching() {
    let intact_disk = MemoryDisk::default();
    let intact = committed(&intact_disk, 90);
    compress(&intact, Format::V3);
    let name = segment::name(2);
    let stored = intact_disk.contents()[&name].clone();

    for at in (0..stored.len()).step_by(7) {
        let disk = MemoryDisk::from(intact_disk.contents());
        let running = open(&disk).expect("opens");
        all(&running).expect("reads");
        let mut damaged = stored.clone();
        damaged[at] ^= 0x55;
        disk.overwrite(&name, &damaged).expect("writes");

        for log in [running, open(&disk).expect("damage in a sealed segment is no error")] {
            verify(&log);
            let missing = log.reader().missing();
            assert!(!missing.is_empty() || all(&log).is_ok(), "byte {at}");
            for entries in missing {
                fetch(&log, &intact, entries);
            }
            compress(&log, Format::V3);
            assert_eq!(all(&log), Ok(entries(0..90, 1)), "byte {at}");
        }
    }
}

#[test]
fn a_sealed_segment_that_is_missing_counts_as_damage_and_does_not_stop_the_compression() {
    let disk = MemoryDisk::default();
    let log = committed(&disk, 90);
    assert!(all(&log).is_ok());
    disk.remove(&segment::name(2)).expect("removes");
    compress(&log, Format::V3);

    assert!(all(&log).is_err_and(|error| error.damaged()));
    assert!(compressed_file::is_compressed(&disk.contents()[&segment::name(1)]));
}

#[test]
fn a_log_that_has_lost_its_active_segment_goes_on_after_a_compressed_one() {
    let disk = MemoryDisk::default();
    compress(&filled(&disk, 100), Format::V3);
    let (newest, _) = disk.contents().pop_last().expect("there are segments");
    disk.remove(&newest).expect("removes");

    let _marks = model::marks::ExpectedMarks::new(&["compressed-segment-became-last"]);
    let log = open(&disk).expect("opens");
    log.append(&entries(log.reader().next()..100, 1)).expect("appends");
    log.flush().expect("flushes");
    assert_eq!(all(&open(&disk).expect("opens")), Ok(entries(0..100, 1)));
}
