//! Retention deletes only old history: reads, restarts, joins and replays stay correct, even if
//! checkpoints fail or are lost.

use crate::net::{Network, Setup, done, put};
use consensus::{Checkpoint, CheckpointStore, Health, Member, RetentionPolicy, Tuning};
use model::command::Condition;
use model::revision::Revision;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use store::disk::memory::MemoryDisk;
use store::history::History;
use store::log::{Options, first_index_of};
use store::replay::replay;
use store::view::StateHash;
use store::watch::WatchFilter;
use testing::{eventually_async, seen};

type Test = Result<(), Box<dyn std::error::Error>>;

const EVERYTHING: WatchFilter =
    WatchFilter { resource: None, namespace: None, name: None, field: None };

/// Small segments, few entries behind a checkpoint, and a log of at most so many bytes.
pub(crate) fn small(bytes: Option<u64>) -> Setup {
    let keep = RetentionPolicy { age: None, bytes, every: Duration::from_millis(50) };
    let tuning = Tuning {
        checkpoint_entries: 60,
        entries_behind: 20,
        ring_events: 16,
        keep,
        ..Tuning::default()
    };
    let log = Options { segment_bytes: 8 << 10, cache_bytes: 0, ..Options::default() };
    Setup { tuning, log, checkpoints: None }
}

pub(crate) async fn write(
    member: &Member,
    numbers: std::ops::Range<u32>,
) -> Vec<(Revision, StateHash)> {
    let mut made = Vec::new();
    for number in numbers {
        let name = format!("a{}", number % 40);
        let condition = if number < 40 { Condition::Absent } else { Condition::Exists };
        let command = put(u128::from(number) + 1, &name, &format!("{number:0100}"), condition);
        let revision = done(&member.submit(command).await.expect("is done"));
        made.push((revision, member.view().hash()));
    }
    made
}

/// Whether the log is within 40 KiB, plus the segments at both ends, plus the size of a base
/// snapshot. Retention never frees less than that size at once.
fn shrunk(disk: &MemoryDisk) -> bool {
    let bytes = |prefix: &str| -> usize {
        disk.contents()
            .iter()
            .filter(|(name, _)| name.starts_with(prefix))
            .map(|(_, bytes)| bytes.len())
            .sum()
    };
    bytes("base-") > 0 && bytes("segment-") <= (40 << 10) + 2 * (8 << 10) + bytes("base-")
}

/// Whether the segments that end at or before the entry `index` are smaller than the newest base
/// snapshot. Retention keeps such a remainder although it has expired.
fn is_too_small_to_delete(disk: &MemoryDisk, index: u64) -> bool {
    let files = disk.contents();
    let base = files.iter().rfind(|(name, _)| name.starts_with("base-") && name.ends_with(".snap"));
    let segments = files.iter().filter(|(name, _)| name.starts_with("segment-"));
    let segments: Vec<_> = segments.map(|(_, bytes)| bytes).collect();
    let expired_bytes: usize = segments
        .windows(2)
        .filter(|pair| first_index_of(pair[1]).is_some_and(|next| next <= index + 1))
        .map(|pair| pair[0].len())
        .sum();
    base.is_some_and(|(_, bytes)| expired_bytes < bytes.len())
}

/// Copies the directory as a killed process leaves it. In this test a stopped member may still have
/// a thread that deletes segments.
pub(crate) fn left(disk: &MemoryDisk) -> MemoryDisk {
    MemoryDisk::from(disk.contents())
}

/// Replays the directory without its member.
fn replayed(disk: &MemoryDisk) -> (Revision, StateHash, Revision) {
    let log = store::replay::open(Arc::new(left(disk))).expect("opens");
    let history = History::open(log.reader().clone()).expect("opens");
    let begun = history.beginning().expect("there is a beginning");
    let from = begun.state.view().revision();
    let view = replay(&log, Some(begun), &mut |_| false).expect("the chain holds").state.view();
    (view.revision(), view.hash(), from)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_deletes_old_entries_and_later_revisions_stay_readable() -> Test {
    let network = Network::default();
    let setup = small(Some(40 << 10));
    let (members, mut disks) =
        network.three_with(&[setup.clone(), setup.clone(), setup.clone()]).await;
    let made = write(&members[0], 0..600).await;
    eventually_async("the logs shrink", async || disks.iter().all(shrunk)).await;
    for member in &members {
        member.linearizable().await?;
        let first = member.oldest();
        assert!(first > Revision(100) && first < made[590].0, "{first}");
        assert!(member.view_at(Revision(first.0 - 1)).await?.is_none(), "before what is kept");
        let mut early = member
            .watch(EVERYTHING, Revision(first.0 - 1))
            .expect("the watch fails only when it is read");
        let behind = early.next().await.expect_err("it is gone");
        assert!(behind.oldest >= first);
        // Retention continues during the test. A read may fail only if its revision was deleted
        // meanwhile.
        for (revision, hash) in made.iter().filter(|(revision, _)| *revision >= first) {
            let mut found = member.view_at(*revision).await;
            if found.is_err() && member.oldest() > first {
                // Retention has replaced the base snapshot during the read, which asks for a retry.
                found = member.view_at(*revision).await;
            }
            match found? {
                Some(view) => assert_eq!(view.hash(), *hash, "{revision}"),
                None => assert!(member.oldest() > *revision, "{revision} is kept"),
            }
        }
        let mut last = member.oldest();
        let mut watch =
            member.watch(EVERYTHING, last).expect("the watch fails only when it is read");
        while last < made[599].0 {
            match watch.next().await {
                Ok(batch) => {
                    for event in batch.events {
                        assert_eq!(event.revision.0, last.0 + 1, "no gap");
                        last = event.revision;
                    }
                }
                Err(behind) => {
                    assert!(
                        behind.oldest > last && member.oldest() >= behind.oldest,
                        "{last} is kept"
                    );
                    last = behind.oldest;
                    watch = member
                        .watch(EVERYTHING, last)
                        .expect("the watch fails only when it is read");
                }
            }
        }
    }
    // Restart from the disks: first as they are, then without checkpoints.
    let hash = members[0].view().hash();
    for lost in [false, true] {
        for id in 1..=3 {
            network.kill(id).await;
        }
        for (id, disk) in (1..).zip(&mut disks) {
            *disk = left(disk);
            assert_eq!(replayed(disk).1, hash, "replay of member {id}");
            if lost {
                for name in
                    disk.contents().into_keys().filter(|name| name.starts_with("checkpoint-"))
                {
                    store::disk::Disk::remove(disk, &name)?;
                }
            }
            network.try_start(id, disk.clone(), &setup).await?;
        }
        let member = network.member(2);
        assert_eq!(member.linearizable().await?.hash(), hash, "lost: {lost}");
        assert!(member.oldest() > Revision(100));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_joined_by_snapshot_needs_no_checkpoint_to_restart() -> Test {
    let network = Network::default();
    let setup = small(Some(40 << 10));
    let (members, disks) = network.three_with(&[setup.clone(), setup.clone(), setup.clone()]).await;
    write(&members[0], 0..400).await;
    eventually_async("the logs shrink", async || disks.iter().all(shrunk)).await;
    let disk = MemoryDisk::default();
    let four = network.try_start(4, disk.clone(), &setup).await?;
    members[0].replace(3, Network::info(4)).await?;
    network.kill(3).await;
    let made = write(&four, 400..460).await;
    assert!(
        four.oldest() > Revision(0) && four.oldest() < made[0].0,
        "{} {}",
        four.oldest(),
        made[0].0
    );
    assert_eq!(four.view_at(made[0].0).await?.expect("it is kept").hash(), made[0].1);
    let hash = four.linearizable().await?.hash();
    network.kill(4).await;
    let disk = left(&disk);
    assert_eq!(
        (replayed(&disk).0, replayed(&disk).1),
        (made[59].0, hash),
        "replay of what began with a snapshot"
    );
    for name in disk.contents().into_keys().filter(|name| name.starts_with("checkpoint-")) {
        store::disk::Disk::remove(&disk, &name)?;
    }
    let four = network.try_start(4, disk.clone(), &setup).await?;
    let view = four.linearizable().await?;
    assert_eq!((view.hash(), view.hash()), (hash, members[0].linearizable().await?.hash()));
    assert_eq!(four.members().len(), 3, "the membership is known without the checkpoint");
    // Retention also works on the new member.
    write(&four, 460..900).await;
    eventually_async("the log shrinks", async || shrunk(&disk)).await;
    network.kill(4).await;
    assert_eq!(replayed(&disk).1, members[0].linearizable().await?.hash());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_follower_catches_up_from_the_log_or_a_snapshot() -> Test {
    let network = Network::default();
    let setup = small(Some(40 << 10));
    let (members, disks) = network.three_with(&[setup.clone(), setup.clone(), setup.clone()]).await;
    write(&members[0], 0..50).await;
    network.kill(3).await;
    let made = write(&members[0], 50..500).await;
    eventually_async("the others' logs shrink", async || disks[..2].iter().all(shrunk)).await;
    let disk = left(&disks[2]);
    let three = network.try_start(3, disk.clone(), &setup).await?;
    assert_eq!(three.reached(made[449].0).await.hash(), made[449].1);
    assert_eq!(three.status().health, Health::Healthy);
    network.kill(3).await;
    assert_eq!(replayed(&disk).1, made[449].1, "its log goes on after the snapshot");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_by_age_deletes_only_old_entries() -> Test {
    let network = Network::default();
    let mut setup = small(None);
    let age = Duration::from_secs(4);
    setup.tuning.keep.age = Some(age);
    let (members, disks) = network.three_with(&[setup.clone(), setup.clone(), setup.clone()]).await;
    let old = write(&members[0], 0..300).await;
    let last_old_index = members[0].view().index();
    rt::sleep(age + Duration::from_secs(1)).await;

    // Retention uses the log's timestamps, so entries expire only when new ones arrive.
    let mut young = Vec::new();
    let mut times = Vec::new();
    for number in 300..360 {
        young.extend(write(&members[0], number..number + 1).await);
        times.push(members[0].view().time());
    }

    for (member, disk) in members.iter().zip(&disks) {
        // Entries that were written slowly expire in several steps, which can leave a remainder.
        eventually_async("old entries are deleted", async || {
            seen(member.oldest(), |oldest| {
                *oldest > old[250].0
                    || (*oldest > old[0].0 && is_too_small_to_delete(disk, last_old_index))
            })
        })
        .await;

        // If the young writes took longer than `age`, the first of them have expired too.
        let now = member.linearizable().await?.time();
        let expired = times[..59].partition_point(|time| now.since(*time) > age);
        let (revision, hash) = young[expired];
        assert!(member.oldest() <= revision, "{} of {revision}", member.oldest());
        assert!(member.view_at(old[0].0).await?.is_none());
        // A read asks for a retry if retention replaces the base snapshot meanwhile.
        let kept = eventually_async("the read succeeds", || member.view_at(revision)).await;
        assert_eq!(kept.expect("it is kept").hash(), hash);
        network.flush(member.status().id);
        assert_eq!(replayed(disk).1, young[59].1);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_retention_keeps_a_short_log_whole() -> Test {
    let network = Network::default();
    let mut setup = small(None);
    setup.tuning.keep =
        RetentionPolicy { every: Duration::from_millis(50), ..RetentionPolicy::default() };
    let (members, disks) = network.three_with(&[setup.clone(), setup.clone(), setup.clone()]).await;
    let made = write(&members[0], 0..300).await;
    rt::sleep(Duration::from_millis(300)).await;
    assert_eq!(members[0].oldest(), Revision(0));
    assert_eq!(members[1].view_at(made[0].0).await?.expect("it is kept").hash(), made[0].1);
    assert_eq!(replayed(&disks[0]).2, Revision(0));
    Ok(())
}

/// A checkpoint store whose calls all fail.
struct Broken;

impl CheckpointStore for Broken {
    fn newest(&self) -> io::Result<Option<Checkpoint>> {
        Err(io::Error::other("the database cannot be read"))
    }

    fn save(&self, _: &Checkpoint) -> io::Result<()> {
        Err(io::Error::other("the database cannot be written"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_checkpoints_stop_no_member_and_lose_no_data() -> Test {
    for bytes in [None, Some(40 << 10)] {
        let network = Network::default();
        let broken = Setup { checkpoints: Some(Arc::new(Broken)), ..small(bytes) };
        let (members, disks) =
            network.three_with(&[broken.clone(), broken.clone(), broken.clone()]).await;
        let made = write(&members[0], 0..400).await;
        if bytes.is_some() {
            eventually_async("the logs shrink", async || disks.iter().all(shrunk)).await;
        }
        for member in &members {
            assert_eq!(member.reached(made[399].0).await.hash(), made[399].1);
            assert_eq!(member.status().health, Health::Healthy);
        }
        for id in 1..=3 {
            network.kill(id).await;
        }
        for (id, disk) in (1..).zip(&disks) {
            network.try_start(id, left(disk), &broken).await?;
        }
        assert_eq!(network.member(1).linearizable().await?.hash(), made[399].1);
        assert_eq!(network.member(1).members().len(), 3);
    }
    Ok(())
}
