//! Damage in a sealed segment costs only entries of that segment, fetched entries replace them, and
//! the reserve outlasts a full disk.
use super::*;
use crate::disk::{DiskError, DiskSpace};
use crate::log::fetched::Excerpt;
use std::collections::BTreeMap;
use std::ops::Range;

/// Like `filled`, and marks each batch as committed in the next.
pub(super) fn committed(disk: &MemoryDisk, count: u64) -> Log {
    let log = open(disk).expect("opens");
    for first in (0..count).step_by(3) {
        log.append(&entries(first..first + 3, 1)).expect("appends");
        log.flush().expect("flushes");
        log.save_committed(log.reader().last()).expect("saves");
    }
    log
}

fn verified(disk: &MemoryDisk) -> Log {
    let log = open(disk).expect("damage in a sealed segment is no error");
    verify(&log);
    log
}

pub(super) fn verify(log: &Log) {
    for (name, _) in log.reader().sealed_files() {
        log.reader().verify(&name).expect("the disk works");
    }
}

pub(super) fn fetch(to: &Log, from: &Log, indexes: Range<u64>) {
    let chain = to.reader().chain_before(indexes.end).expect("the hash is known");
    let sent = from.reader().excerpt(indexes.clone(), usize::MAX).expect("it has them").encode();
    let excerpt = Excerpt::decode(&sent, indexes.end, chain).expect("they lead to the hash");
    to.reader().save_excerpt(&excerpt).expect("saves");
}

#[test]
fn damage_in_a_sealed_segment_costs_few_entries_until_they_are_fetched() {
    let disk = MemoryDisk::default();
    let intact = committed(&disk, 90);
    let files = disk.contents();
    let mut cases = Vec::new();
    for (number, (name, bytes)) in files.iter().enumerate().take(files.len() - 1) {
        let with = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut files = files.clone();
            change(files.get_mut(name).expect("it is there"));
            files
        };
        cases.extend((0..bytes.len()).step_by(97).map(|at| with(&|bytes| bytes[at] ^= 4)));
        cases.push(with(&|bytes| bytes.truncate(bytes.len() / 2)));
        if number > 0 {
            cases.push(files.clone().into_iter().filter(|(other, _)| other != name).collect());
        }
    }

    for files in cases {
        let disk = MemoryDisk::from(files);
        let log = verified(&disk);
        let [lost] = &log.reader().missing()[..] else { panic!("{:?}", log.reader().missing()) };
        assert!(lost.end - lost.start <= 27, "at most two segments: {lost:?}");
        assert_eq!(log.reader().last_damaged().map(|(last, _)| last.index), Some(lost.end - 1));
        for index in 0..90 {
            match log.reader().entry(index) {
                Ok(found) => assert_eq!(found, Some(entry(index, 1))),
                Err(error) => assert!(error.damaged() && lost.contains(&index), "{error}"),
            }
        }

        fetch(&log, &intact, lost.clone());
        for log in [log.clone(), verified(&disk)] {
            assert_eq!((all(&log), log.reader().missing()), (Ok(entries(0..90, 1)), Vec::new()));
        }
    }
}

#[test]
fn a_lost_segment_costs_only_the_uncommitted_entries_of_the_one_before() {
    let disk = MemoryDisk::default();
    let intact = committed(&disk, 90);
    let first_entry =
        |sequence: usize| intact.reader().log_index().segments[sequence - 1].header.next;
    disk.remove(&segment::name(3)).expect("removes");

    // The last batch of a segment is marked as committed only in the next.
    let lost = first_entry(3) - 3..first_entry(4);
    assert_eq!(verified(&disk).reader().missing(), [lost]);
}

#[test]
fn verification_finds_new_damage_before_known_damage() {
    let _marks = model::marks::ExpectedMarks::new(&["damaged-segment-damaged-again"]);
    let intact = committed(&MemoryDisk::default(), 90);
    let disk = MemoryDisk::default();
    let log = committed(&disk, 90);
    let (name, mut bytes) = disk.contents().pop_first().expect("a segment");
    for at in [bytes.len() * 7 / 8, bytes.len() / 4] {
        bytes[at] ^= 4;
        disk.remove(&name).and_then(|()| disk.create(&name)).expect("replaces");
        disk.append(&name, &bytes).expect("writes");
        verify(&log);
        let lost = log.reader().missing().pop().expect("the damage is found");
        fetch(&log, &intact, lost);
    }
    assert_eq!(all(&log), Ok(entries(0..90, 1)));
}

#[test]
fn damage_does_not_bring_back_truncated_entries() {
    let disk = MemoryDisk::default();
    let log = Log::open(Arc::new(disk.clone()), Options { segment_bytes: 1 << 20, ..SMALL });
    let log = log.expect("opens");
    log.append(&entries(0..9, 1)).expect("appends");
    log.save_committed(Some(entry(2, 1).position())).and_then(|()| log.flush()).expect("flushes");
    let truncation_at = disk.contents().values().map(Vec::len).sum::<usize>();
    log.truncate_after(Some(4)).and_then(|()| log.append(&entries(5..9, 2))).expect("appends");
    log.seal().and_then(|()| log.flush()).expect("flushes");

    let mut files = disk.contents();
    files.values_mut().next().expect("a segment")[truncation_at + 20] ^= 1;
    let log = verified(&MemoryDisk::from(files));
    assert_eq!(log.reader().missing().pop(), Some(3..9));
    assert!(log.reader().entry(5).is_err());
}

#[test]
fn fetched_entries_extend_the_log_backwards_and_expire_first() {
    let source = committed(&MemoryDisk::default(), 60);
    let disk = MemoryDisk::default();
    let log = open(&disk).expect("opens");
    log.purge(entry(49, 1).position(), source.reader().chain_before(50)).expect("purges");
    log.append(&entries(50..60, 1)).and_then(|()| log.flush()).expect("appends");

    let chain = log.reader().chain_before(50).expect("known");
    let other = open(&MemoryDisk::default()).expect("opens");
    other.append(&entries(0..50, 2)).expect("appends");
    let foreign = other.reader().excerpt(0..50, usize::MAX).expect("it has them").encode();
    assert_eq!(Excerpt::decode(&foreign, 50, chain), None, "another log's entries");
    assert_eq!(Excerpt::decode(&foreign[..100], 50, chain), None);

    fetch(&log, &source, 20..50);
    fetch(&log, &source, 0..20);
    let log = verified(&disk);
    assert_eq!(all(&log), Ok(entries(0..60, 1)));
    let less = Retention { needed_from: u64::MAX, bytes_max: Some(log.bytes() - 1), since: None };
    assert_eq!(log.delete_old_segments(&less), Ok(1));
    assert_eq!(all(&open(&disk).expect("opens")), Ok(entries(20..60, 1)));
}

/// A disk whose files can grow only within their reserve while it is full.
#[derive(Default)]
struct SharedDisk {
    files: MemoryDisk,
    is_full: std::sync::atomic::AtomicBool,
    reserved: Mutex<BTreeMap<String, u64>>,
}

impl SharedDisk {
    fn fill(&self, is_full: bool) {
        self.is_full.store(is_full, std::sync::atomic::Ordering::SeqCst);
    }
}

impl Disk for SharedDisk {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.files.list()
    }
    fn create(&self, name: &str) -> Result<(), DiskError> {
        self.files.create(name)
    }
    fn len(&self, name: &str) -> Result<u64, DiskError> {
        self.files.len(name)
    }
    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.reserve(name, 0..self.len(name)? + bytes.len() as u64)?;
        self.files.append(name, bytes)
    }
    fn read_at(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        self.files.read_at(name, offset, length)
    }
    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.files.sync(name)
    }
    fn truncate(&self, name: &str, length: u64) -> Result<(), DiskError> {
        self.files.truncate(name, length)
    }
    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.files.rename(from, to)
    }
    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.files.remove(name)
    }
    fn space(&self) -> Option<DiskSpace> {
        let is_full = self.is_full.load(std::sync::atomic::Ordering::SeqCst);
        Some(DiskSpace { total_bytes: 1 << 30, free_bytes: if is_full { 0 } else { 1 << 29 } })
    }
    fn reserve(&self, name: &str, bytes: Range<u64>) -> Result<(), DiskError> {
        let mut reserved = self.reserved.lock();
        let until = reserved.entry(name.to_owned()).or_default();
        if bytes.end > *until && self.space().is_some_and(|space| space.free_bytes == 0) {
            return Err(DiskError::Full);
        }
        *until = bytes.end.max(*until);
        Ok(())
    }
}

#[test]
fn a_log_on_a_full_disk_uses_its_reserve_then_waits_and_goes_on_with_space() {
    let _marks = model::marks::ExpectedMarks::new(&["log-reserve-exhausted"]);
    let disk = Arc::new(SharedDisk::default());
    let options = Options { reserve_bytes: 32 << 10, ..SMALL };
    let write = |log: &Log| {
        log.append(&[entry(log.reader().next(), 1)]).expect("appends");
        log.flush()
    };
    write(&Log::open(disk.clone(), options).expect("opens")).expect("there is space");

    disk.fill(true);
    let log = Log::open(disk.clone(), options).expect("opens on a full disk");
    let error = std::iter::repeat_with(|| write(&log)).find_map(Result::err);
    assert_eq!(error, Some(LogError::NoSpace));
    assert!(log.bytes() > 24 << 10, "the reserve was used");
    assert!(log.space().reserve_left.is_some_and(|left| left < 4_096));

    disk.fill(false);
    log.flush().expect("there is space again");
    log.measure_space();
    assert_eq!(log.space().reserve_left, None);
    assert_eq!(all(&open(&disk.files).expect("opens")), Ok(entries(0..log.reader().next(), 1)));
}
