//! A compressed file has the same content as before, whatever happens during its compression.
use super::*;
use crate::disk::compressed_file::read_content;
use crate::disk::memory::MemoryDisk;
use proptest::prelude::*;
use std::assert_matches;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Lines that resemble each other, as the objects in a log do.
fn text(bytes: usize) -> Vec<u8> {
    let line = |number: u64| {
        let uid = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48;
        format!(
            r#"{{"kind":"Pod","metadata":{{"name":"web-{number}","uid":"{uid:x}"}},"spec":{{}}}}"#
        )
    };
    (0..).flat_map(|number| line(number).into_bytes()).take(bytes).collect()
}

fn disk_with(content: &[u8]) -> MemoryDisk {
    MemoryDisk::from(BTreeMap::from([("file".to_owned(), content.to_vec())]))
}

fn compressed(content: &[u8]) -> Vec<u8> {
    let stored = disk_with(content);
    CompressingDisk::new(Arc::new(stored.clone())).compress("file").expect("compresses");
    let mut files = stored.contents();
    assert_eq!(files.len(), 1, "no other file is left");
    files.remove("file").expect("it keeps its name")
}

/// Calls `before_write` with the name of each call that writes, and fails the call if that fails.
struct HookedDisk<Hook> {
    disk: MemoryDisk,
    before_write: Hook,
}

impl<Hook: Fn(&str) -> Result<(), DiskError> + Send + Sync> Disk for HookedDisk<Hook> {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.disk.list()
    }
    fn len(&self, name: &str) -> Result<u64, DiskError> {
        self.disk.len(name)
    }
    fn read_at(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        self.disk.read_at(name, offset, length)
    }
    fn create(&self, name: &str) -> Result<(), DiskError> {
        (self.before_write)("create").and_then(|()| self.disk.create(name))
    }
    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        (self.before_write)("append").and_then(|()| self.disk.append(name, bytes))
    }
    fn sync(&self, name: &str) -> Result<(), DiskError> {
        (self.before_write)("sync").and_then(|()| self.disk.sync(name))
    }
    fn truncate(&self, name: &str, length: u64) -> Result<(), DiskError> {
        (self.before_write)("truncate").and_then(|()| self.disk.truncate(name, length))
    }
    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        (self.before_write)("rename").and_then(|()| self.disk.rename(from, to))
    }
    fn remove(&self, name: &str) -> Result<(), DiskError> {
        (self.before_write)("remove").and_then(|()| self.disk.remove(name))
    }
}

#[test]
fn a_compressing_disk_passes_the_contract_test() {
    let disk = MemoryDisk::default();
    crate::disk::contract_tests::run(&mut || {
        Arc::new(CompressingDisk::new(Arc::new(disk.clone())))
    });
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 32,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_read_gives_the_same_bytes_after_the_compression(
        bytes in prop_oneof![0..10_000_usize, Just(8_192), 130_000..200_000_usize],
        reads in prop::collection::vec((0..=100_usize, 0..20_000_usize), 20),
    ) {
        let plain = disk_with(&text(bytes));
        let stored = disk_with(&compressed(&text(bytes)));
        let disk = CompressingDisk::new(Arc::new(stored.clone()));
        prop_assert_eq!(disk.len("file"), plain.len("file"));
        for (percent, length) in reads.into_iter().chain([(0, usize::MAX), (200, 1)]) {
            let offset = (bytes * percent / 100) as u64;
            let expected = plain.read_at("file", offset, length);
            prop_assert_eq!(&disk.read_at("file", offset, length), &expected);
            prop_assert_eq!(&read_content(&stored, "file", offset, length), &expected);
        }
    }
}

#[test]
fn a_large_file_is_written_in_parts_and_can_be_expanded_again() {
    // Hashes cannot be compressed, so the copy needs several appends.
    let mut content = vec![0; 2 * READ_BYTES + 5];
    blake3::Hasher::new().finalize_xof().fill(&mut content);
    let stored = disk_with(&compressed(&content));
    CompressingDisk::new(Arc::new(stored.clone())).expand("file").expect("expands");
    assert!(stored.contents() == disk_with(&content).contents());
}

#[test]
fn a_flipped_bit_costs_a_block_or_the_file_but_never_gives_other_content() {
    let content = text(140_000);
    let intact = compressed(&content);
    assert!(intact.len() * 5 < content.len(), "{} bytes", intact.len());

    let ends = (0..40).chain(intact.len() - 40..intact.len());
    let mut outcomes = BTreeMap::new();
    for at in ends.chain((0..intact.len()).step_by(53)) {
        let mut damaged = intact.clone();
        damaged[at] ^= 1 << (at % 8);
        let outcome = match read_content(&disk_with(&damaged), "file", 0, usize::MAX) {
            Err(DiskError::Damaged(_)) => "unreadable",
            Err(error) => panic!("byte {at}: {error}"),
            // The reader of such a file then finds no version that it knows.
            Ok(read) if (8..16).contains(&at) && read == damaged => "not recognised",
            Ok(read) => {
                assert_eq!(read.len(), content.len(), "byte {at}");
                let blocks = read.chunks(4_096).zip(content.chunks(4_096));
                let lost: Vec<_> = blocks.filter(|(read, written)| read != written).collect();
                assert!(lost.iter().all(|(read, _)| read.iter().all(|byte| *byte == 0xff)), "{at}");
                // An entry of the table ends one block and begins the next.
                ["harmless", "one block", "two blocks"][lost.len()]
            }
        };
        *outcomes.entry(outcome).or_insert(0) += 1;
    }
    assert!(outcomes["one block"] > outcomes["unreadable"], "{outcomes:?}");
}

#[test]
fn a_compressed_file_that_was_cut_is_damaged() {
    let intact = compressed(&text(20_000));
    for length in 16..intact.len() {
        let read = read_content(&disk_with(&intact[..length]), "file", 0, 1);
        assert_matches!(read, Err(DiskError::Damaged(_)), "{length} bytes: {read:?}");
    }
}

#[test]
fn a_crash_at_any_write_keeps_the_content_and_the_next_attempt_succeeds() {
    let content = text(20_000);
    for writes in 0.. {
        let stored = disk_with(&content);
        let done = AtomicUsize::new(0);
        let before_write = move |_: &str| {
            let has_crashed = done.fetch_add(1, Ordering::Relaxed) >= writes;
            if has_crashed { Err(DiskError::Io("crashed".into())) } else { Ok(()) }
        };
        let crashing = HookedDisk { disk: stored.clone(), before_write };
        let result = CompressingDisk::new(Arc::new(crashing)).compress("file");

        let restarted = CompressingDisk::new(Arc::new(stored.clone()));
        assert!(restarted.read_at("file", 0, usize::MAX) == Ok(content.clone()), "{writes}");
        assert!(restarted.compress("file").expect("compresses").is_some());
        assert_eq!(stored.list(), Ok(vec!["file".into()]));
        if result.is_ok() {
            assert!(writes >= 4, "the copy is created, written, synced and renamed");
            return;
        }
    }
}

#[test]
fn a_copy_that_reads_back_wrong_replaces_nothing() {
    let content = text(20_000);
    let stored = disk_with(&content);
    let same = stored.clone();
    let before_write = move |call: &str| match call {
        "append" => same.append(UNFINISHED, b"a stray write"),
        _ => Ok(()),
    };
    let disk = CompressingDisk::new(Arc::new(HookedDisk { disk: stored.clone(), before_write }));
    let _marks = model::marks::ExpectedMarks::new(&["compressed-copy-read-back-wrong"]);
    assert!(disk.compress("file").is_err());
    assert!(stored.contents() == disk_with(&content).contents());
}

#[test]
fn a_file_that_is_replaced_during_its_compression_keeps_the_new_content() {
    let stored = disk_with(&text(20_000));
    stored.overwrite("other", b"new").expect("writes");
    let own = Arc::new(std::sync::OnceLock::<std::sync::Weak<CompressingDisk>>::new());
    let known = own.clone();
    let before_write = move |call: &str| match known.get().and_then(std::sync::Weak::upgrade) {
        Some(disk) if call == "sync" => disk.rename("other", "file"),
        _ => Ok(()),
    };
    let disk = Arc::new(CompressingDisk::new(Arc::new(HookedDisk { disk: stored, before_write })));
    own.get_or_init(|| Arc::downgrade(&disk));

    assert_eq!(disk.compress("file"), Ok(None));
    assert_eq!(disk.read_at("file", 0, 9), Ok(b"new".to_vec()));
    assert_eq!(disk.list(), Ok(vec!["file".into()]));
}

#[test]
fn a_reader_never_sees_the_other_form_of_a_file() {
    let content = text(9_000);
    let disk = CompressingDisk::new(Arc::new(disk_with(&content)));
    let has_ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !has_ended.load(Ordering::Relaxed) {
                assert_eq!(disk.read_at("file", 100, 50), Ok(content[100..150].to_vec()));
            }
        });
        let rewritten = (0..300).try_for_each(|_| disk.compress("file").and(disk.expand("file")));
        has_ended.store(true, Ordering::Relaxed);
        assert_eq!(rewritten, Ok(()));
    });
}
