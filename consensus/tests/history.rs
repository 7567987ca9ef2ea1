//! Damage in old files costs only their history, and members fetch the history that they lack.
use crate::net::{Network, Setup};
use crate::retention::{left, small, write};
use consensus::{Health, Member};
use model::cluster::{Cluster, Format};
use model::command::{Command, CommandId};
use model::revision::Revision;
use std::time::Duration;
use store::disk::Disk as _;
use store::disk::compressed_file::is_compressed;
use store::disk::memory::MemoryDisk;
use store::view::StateHash;
use testing::eventually_async;

/// Raft purges nothing by itself, and no checkpoint is due.
fn keeping_all() -> Setup {
    let mut setup = small(None);
    setup.tuning.checkpoint_entries = 100_000;
    setup.tuning.entries_behind = 100_000;
    setup
}

/// Flips a bit in the middle of the file with this number among those whose names have `prefix`.
fn flip_bit(disk: &MemoryDisk, prefix: &str, number: usize) {
    let mut files = disk.contents().into_iter().filter(|(name, _)| name.starts_with(prefix));
    let (name, mut bytes) = files.nth(number).expect("the file exists");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    let written = disk.create("new").and_then(|()| disk.append("new", &bytes));
    written.and_then(|()| disk.rename("new", &name)).expect("it is in memory");
}

fn count(disk: &MemoryDisk, prefix: &str) -> usize {
    disk.list().expect("it is in memory").iter().filter(|name| name.starts_with(prefix)).count()
}

/// Returns how many of the revisions cannot be read. All others must have their hash.
async fn unreadable(member: &Member, made: &[(Revision, StateHash)]) -> usize {
    let mut count = 0;
    for (revision, hash) in made {
        match member.view_at(*revision).await.expect("damage is no error") {
            Some(view) => assert_eq!(view.hash(), *hash, "{revision}"),
            None => count += 1,
        }
    }
    count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_member_starts_with_a_damaged_segment_and_loses_only_that_history() {
    let network = Network::default();
    let setup = keeping_all();
    let disk = MemoryDisk::default();
    let member = network.try_start(1, disk.clone(), &setup).await.expect("starts");
    member.bootstrap().await.expect("founds");
    let mut made = write(&member, 0..200).await;
    member.checkpoint().await.expect("it is written");
    eventually_async("a base snapshot is written", async || count(&disk, "base-") == 1).await;
    made.extend(write(&member, 200..260).await);
    member.checkpoint().await.expect("it is written");
    network.kill(1).await;

    let disk = left(&disk);
    flip_bit(&disk, "segment-", 0);
    let member = network.try_start(1, disk.clone(), &setup).await.expect("starts");
    made.extend(write(&member, 260..270).await);
    assert_eq!(member.damaged_entries().len(), 1);
    assert_eq!(unreadable(&member, &made[..3]).await, 0, "before the damage");
    assert_eq!(unreadable(&member, &made[100..101]).await, 1);
    assert_eq!(unreadable(&member, &made[199..]).await, 0, "from the next base snapshot on");
    let lines = member.lines((Revision(1), made[269].0), None, 1_000).await;
    let lines = lines.expect("reads").expect("the start is retained");
    assert_eq!(lines.iter().filter(|line| line.damaged_before > 0).count(), 1);
    assert_eq!(lines.last().and_then(|line| line.revisions), Some((made[269].0, made[269].0)));
    assert_eq!(member.status().health, Health::Healthy);

    // The base snapshot replaces the checkpoints.
    network.kill(1).await;
    let files = left(&disk).contents().into_iter();
    let files = files.filter(|(name, _)| !name.starts_with("checkpoint-"));
    let disk = MemoryDisk::from(files.collect::<std::collections::BTreeMap<_, _>>());
    let member = network.try_start(1, disk, &setup).await.expect("starts");
    assert_eq!(member.reached(made[269].0).await.hash(), made[269].1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verification_finds_damage_and_another_member_sends_the_entries_again() {
    let mut setup = keeping_all();
    setup.tuning.verify_every = Duration::from_millis(100);
    let (members, disks) = Network::default().three_with(&[(); 3].map(|()| setup.clone())).await;
    let made = write(&members[0], 0..200).await;
    members[1].reached(made[199].0).await;

    flip_bit(&disks[1], "segment-", 2);
    eventually_async("the entries are fetched", async || count(&disks[1], "fetched-") > 0).await;
    eventually_async("all can be read", async || members[1].damaged_entries().is_empty()).await;
    assert_eq!(members[1].log(0, 200).expect("reads").len(), 201);
    assert_eq!(members[1].status().health, Health::Healthy);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_damaged_entries_sends_a_new_member_a_snapshot() {
    let network = Network::default();
    let setup = keeping_all();
    let disk = MemoryDisk::default();
    let first = network.try_start(1, disk.clone(), &setup).await.expect("starts");
    first.bootstrap().await.expect("founds");
    // The only verification of this test must be over.
    rt::sleep(4 * setup.tuning.keep.every).await;
    let made = write(&first, 0..200).await;
    flip_bit(&disk, "segment-", 2);

    let second = network.try_start(2, MemoryDisk::default(), &setup).await.expect("starts");
    first.add(Network::info(2)).await.expect("joins");
    assert_eq!(second.reached(made[199].0).await.hash(), made[199].1);
    assert_eq!(first.status().health, Health::Healthy);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_gets_the_history_that_the_others_retain() {
    for bytes in [None, Some(100 << 10)] {
        let network = Network::default();
        let mut setup = small(bytes);
        setup.tuning.snapshot_part_bytes = 4_096;
        let (members, _) = network.three_with(&[(); 3].map(|()| setup.clone())).await;
        let made = write(&members[0], 0..400).await;
        eventually_async("retention has run", async || {
            bytes.is_none() || members[0].oldest().0 > 0
        })
        .await;

        let disk = MemoryDisk::default();
        let setup = small(None);
        let new = network.try_start(4, disk.clone(), &setup).await.expect("starts");
        members[0].replace(3, Network::info(4)).await.expect("joins");
        new.reached(made[399].0).await;
        let oldest = || members[0].oldest().min(members[1].oldest());
        eventually_async("the history is fetched", async || new.oldest() <= oldest()).await;
        assert!(count(&disk, "fetched-") > 0);

        network.kill(4).await;
        let new = network.try_start(4, left(&disk), &setup).await.expect("starts");
        new.reached(made[399].0).await;
        let retained: Vec<_> = made.iter().copied().filter(|(at, _)| *at >= oldest()).collect();
        assert!(retained.len() > 100);
        assert_eq!(unreadable(&new, &retained).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_is_sealed_regularly_unless_the_member_is_idle() {
    let mut setup = keeping_all();
    let disk = MemoryDisk::default();
    setup.tuning.seal_every = Duration::from_millis(100);
    let member = Network::default().try_start(1, disk.clone(), &setup).await.expect("starts");
    member.bootstrap().await.expect("founds");
    write(&member, 0..3).await;
    let name = format!("checkpoint-{:020}", member.view().index());
    eventually_async("there is a checkpoint", async || disk.contents().contains_key(&name)).await;

    let segments = count(&disk, "segment-");
    rt::sleep(4 * setup.tuning.seal_every).await;
    assert!(count(&disk, "segment-") <= segments + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_checkpoint_is_replaced_without_a_new_segment() {
    let mut setup = Setup { tuning: keeping_all().tuning, ..Setup::default() };
    let disk = MemoryDisk::default();
    setup.tuning.checkpoint_every = Duration::from_millis(100);
    let member = Network::default().try_start(1, disk.clone(), &setup).await.expect("starts");
    member.bootstrap().await.expect("founds");
    for numbers in [0..3, 3..6] {
        write(&member, numbers).await;
        let name = format!("checkpoint-{:020}", member.view().index());
        eventually_async("there is a checkpoint", async || disk.contents().contains_key(&name))
            .await;
    }
    assert_eq!(count(&disk, "segment-"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_compress_old_files_once_the_format_is_raised_and_repair_them() {
    let mut setup = keeping_all();
    setup.tuning.verify_every = Duration::from_millis(100);
    let (members, disks) = Network::default().three_with(&[(); 3].map(|()| setup.clone())).await;
    let made = write(&members[0], 0..200).await;
    members[1].reached(made[199].0).await;
    members[1].checkpoint().await.expect("it is written");
    let disk = &disks[1];
    let plain_files = || {
        let files = disk.contents().into_iter().filter(|(name, _)| name.contains('.'));
        files.filter(|(_, bytes)| !is_compressed(bytes)).count()
    };
    // The round of maintenance that has written the snapshot, and the next, compress nothing.
    eventually_async("a base snapshot is written", async || count(disk, "base-") == 1).await;
    rt::sleep(2 * setup.tuning.keep.every).await;
    assert!(!disk.contents().values().any(|bytes| is_compressed(bytes)));

    raise_format(&members[0]).await;
    eventually_async("only the active segment is plain", async || plain_files() == 1).await;
    assert_eq!(unreadable(&members[1], &made).await, 0);

    flip_bit(disk, "segment-", 2);
    eventually_async("the entries are fetched", async || count(disk, "fetched-") > 0).await;
    eventually_async("they are compressed too", async || plain_files() == 1).await;
    eventually_async("all can be read", async || members[1].damaged_entries().is_empty()).await;
    assert_eq!(members[1].log(0, 200).expect("reads").len(), 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_waits_for_the_compression_of_a_long_history() {
    let mut setup = keeping_all();
    setup.tuning.keep.every = Duration::from_secs(3_600);
    let disk = MemoryDisk::default();
    let member = Network::default().try_start(1, disk.clone(), &setup).await.expect("starts");
    member.bootstrap().await.expect("founds");
    raise_format(&member).await;
    write(&member, 0..900).await;
    member.checkpoint().await.expect("it is written");
    member.stop().await;

    // Each round has time for only one file, and the log fits only when most are compressed.
    let disk = left(&disk);
    let plain_bytes: usize = disk.contents().values().map(Vec::len).sum();
    setup.tuning.keep.bytes = Some(plain_bytes as u64 / 2);
    setup.tuning.keep.every = Duration::from_nanos(1);
    let member = Network::default().try_start(1, disk.clone(), &setup).await.expect("starts");
    let plain_segments = || {
        let segments = disk.contents().into_iter().filter(|(name, _)| name.starts_with("segment-"));
        segments.filter(|(_, bytes)| !is_compressed(bytes)).count()
    };
    eventually_async("only the active segment is plain", async || plain_segments() == 1).await;
    assert_eq!(member.oldest(), Revision(0));
    member.stop().await;
}

pub(crate) async fn raise_format(member: &Member) {
    let writes = vec![Cluster { format: Format::MAX, ..Cluster::default() }.write(None)];
    let command = Command { id: CommandId(u128::MAX), writes, ..Command::default() };
    crate::net::done(&member.submit(command).await.expect("is done"));
}
