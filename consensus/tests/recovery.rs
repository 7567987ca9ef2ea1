//! Backups of the log, recoveries from them, and a member that starts from an older copy.
use crate::net::{Network, Setup, done, leader, put};
use consensus::{
    BackupLog, BackupVerifier, ExportError, Extent, Health, Integrity, LogEnd, Member, Moment,
    Recovery, RecoveryError, RepairRequest, RetentionPolicy, Tuning, find_backup_damage,
};
use model::cluster::{Cluster, Format};
use model::command::{Command, CommandId, Condition, Entry};
use model::revision::{Millis, Revision};
use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;
use store::disk::Disk;
use store::disk::memory::MemoryDisk;
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};
use store::time_jumps::{TimeJump, TimeJumps};
use store::watch::WatchFilter;
use testing::eventually_async;

const FLOOR: Revision = Revision(1_000_000);

async fn write(member: &Member, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let name = format!("a{number}");
        let command =
            put(u128::from(number) + 1, &name, &format!("{number:0100}"), Condition::Absent);
        done(&member.submit(command).await.expect("is done"));
    }
}

async fn alone(setup: &Setup) -> Member {
    let member = Network::default().try_start(1, MemoryDisk::default(), setup).await;
    let member = member.expect("starts");
    member.bootstrap().await.expect("founds");
    member
}

/// Opens the backup on `disk`, and continues it.
fn back_up(member: &Member, disk: &MemoryDisk) -> Result<BackupLog, ExportError> {
    let options = Options { segment_bytes: 2 << 10, ..Options::default() };
    let mut log = BackupLog::open(Arc::new(disk.clone()), options).expect("opens");
    if log.end() == LogEnd::default() {
        log.begin(&member.export_base()?).expect("begins");
    }
    log.append(member.export_entries(log.end(), member.view().index())?).expect("appends");
    log.commit().expect("commits");
    Ok(log)
}

fn read(disk: &MemoryDisk, until: Option<Moment>) -> Result<Recovery, RecoveryError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Recovery::of_backup(&disk, None, Extent { until, ..Extent::default() })
}

async fn start_recovered(recovery: &Recovery) -> Member {
    let own = Cluster { format: Format::V2, generation: 100, floor: FLOOR }.write(None);
    let command = Command { id: CommandId(u128::MAX), writes: vec![own], ..Command::default() };
    let entry = Entry { floor: FLOOR, ..Entry::new(recovery.view().time(), 0, vec![command]) };
    let disk = MemoryDisk::default();
    let log = Log::open(Arc::new(disk.clone()), Options::default()).expect("opens");
    recovery.write(&log, &Network::info(100), vec![entry]).expect("writes");
    Network::default().start(100, disk).await
}

#[tokio::test]
async fn a_backup_is_recovered_at_any_revision_and_lost_revisions_expire() {
    let member = alone(&Setup::default()).await;
    let disk = MemoryDisk::default();
    for step in 0..4 {
        write(&member, step * 5..step * 5 + 5).await;
        assert_eq!(back_up(&member, &disk).expect("continues").view().hash(), member.view().hash());
    }
    for revision in (1..=20).map(Revision) {
        let past = member.view_at(revision).await.expect("reads").expect("it is kept");
        let recovery = read(&disk, Some(Moment::Revision(revision))).expect("reads");
        assert_eq!(
            (recovery.view().hash(), recovery.newest().revision()),
            (past.hash(), Revision(20))
        );
    }
    let refused = |moment| read(&disk, Some(moment)).err();
    assert_eq!(refused(Moment::Revision(Revision(21))), Some(RecoveryError::TooLate(Revision(20))));
    assert_matches!(refused(Moment::Time(Default::default())), Some(RecoveryError::TooEarly(_)));

    let recovery = read(&disk, Some(Moment::Revision(Revision(12)))).expect("reads");
    let recovered = start_recovered(&recovery).await;
    write(&recovered, 12..13).await;
    assert_eq!(recovered.view().revision().0, FLOOR.0 + 2);
    assert_eq!(recovered.view().count("configmaps", None), 13);
    for (revision, is_kept, is_watched) in
        [(5, true, false), (12, true, false), (15, false, false), (FLOOR.0 + 1, true, true)]
    {
        let view = recovered.view_at(Revision(revision)).await.expect("reads");
        let watch = recovered.watch(WatchFilter::default(), Revision(revision));
        assert_eq!((view.is_some(), watch.is_ok()), (is_kept, is_watched), "{revision}");
    }

    // The backup has entries that the recovered cluster does not have.
    assert!(matches!(back_up(&recovered, &disk), Err(ExportError::Ahead { .. })));
    write(&recovered, 13..30).await;
    assert!(matches!(back_up(&recovered, &disk), Err(ExportError::Differs { .. })));
}

#[tokio::test]
async fn a_recovery_to_a_time_passes_entries_of_a_clock_that_was_ahead() {
    let member = alone(&Setup::default()).await;
    let disk = MemoryDisk::default();
    write(&member, 0..1).await;
    let view = back_up(&member, &disk).expect("begins").view();
    let after = |seconds: u64| Millis(view.time().0 + seconds * 1_000);
    let creation = |seconds: u64, name: &str| {
        let command = put(u128::from(seconds) + 100, name, "", Condition::Absent);
        Entry::new(after(seconds), 1, vec![command])
    };
    let jump = TimeJumps::record(&view, TimeJump { from: after(86_400), to: after(10) });
    let jump = Command { id: CommandId(u128::MAX), writes: vec![jump], ..Command::default() };
    let jump = Entry { sets_time: true, ..Entry::new(after(10), 1, vec![jump]) };

    let log = Log::open(Arc::new(disk.clone()), Options::default()).expect("opens");
    for entry in [creation(86_400, "ahead"), jump, creation(20, "kept"), creation(40, "lost")] {
        let last = log.reader().last().expect("the log has entries");
        let index = last.index + 1;
        let term = last.term;
        let time = entry.time;
        let payload = model::record::encode(&entry);
        let frame = Frame { index, term, leader: 0, time, kind: Kind::Normal, flags: 0, payload };
        log.append(&[frame]).expect("appends");
    }
    log.save_committed(log.reader().last()).and_then(|()| log.flush()).expect("commits");

    let recovered = read(&disk, Some(Moment::Time(after(30)))).expect("reads").view();
    let exists = |name: &str| recovered.get("configmaps", "default", name).is_some();
    assert_eq!(["ahead", "kept", "lost"].map(exists), [true, true, false]);
}

#[tokio::test]
async fn a_backup_begins_at_a_base_snapshot_and_refuses_a_gap() {
    let keep = RetentionPolicy { age: None, bytes: Some(1), every: Duration::from_millis(20) };
    let tuning = Tuning { checkpoint_entries: 10, entries_behind: 1, keep, ..Tuning::default() };
    let log = Options { segment_bytes: 2 << 10, cache_bytes: 0, ..Options::default() };
    let member = alone(&Setup { tuning, log, checkpoints: None }).await;
    let early = MemoryDisk::default();
    let late = MemoryDisk::default();
    write(&member, 0..1).await;
    back_up(&member, &early).expect("begins");
    write(&member, 1..40).await;
    eventually_async("retention deletes entries", async || member.oldest() > Revision(5)).await;
    member.stop().await;

    let before = early.contents();
    assert!(matches!(back_up(&member, &early), Err(ExportError::Gap { .. })));
    assert_eq!(early.contents(), before);
    // A retention that has begun may still end.
    eventually_async("a new backup begins", async || {
        late.list().into_iter().flatten().for_each(|name| late.remove(&name).expect("removes"));
        back_up(&member, &late).is_ok()
    })
    .await;
    assert_eq!(read(&late, None).expect("reads").view().hash(), member.view().hash());
    let too_early = read(&late, Some(Moment::Revision(Revision(2)))).err();
    assert_matches!(too_early, Some(RecoveryError::TooEarly(_)));
}

/// Verifies all files, and repairs them from `member`.
fn repair(member: &Member, disk: &MemoryDisk, mut log: Option<BackupLog>) -> Integrity {
    let options = Options { segment_bytes: 2 << 10, ..Options::default() };
    let mut verifier = BackupVerifier::new(Arc::new(disk.clone()), options);
    while verifier.step(disk, log.as_mut()).expect("the disk works") {
        while let Some(request) = verifier.wanted() {
            let answer = match request {
                RepairRequest::Base => member.export_base(),
                RepairRequest::Entries(end) => member.export_entries(end, member.view().index()),
            };
            match answer {
                Ok(bytes) => verifier.receive(bytes),
                Err(error) => verifier.give_up(&error.to_string()),
            }
        }
    }
    verifier.integrity()
}

/// Returns a member with 20 revisions, and its backup in four segments.
async fn member_with_backup() -> (Member, MemoryDisk) {
    let member = alone(&Setup::default()).await;
    let disk = MemoryDisk::default();
    for step in 0..4 {
        write(&member, step * 5..step * 5 + 5).await;
        back_up(&member, &disk).expect("continues");
    }
    assert_eq!(disk.contents().len(), 4);
    (member, disk)
}

fn flip_middle(disk: &MemoryDisk, name: &str) {
    let mut bytes = disk.contents()[name].clone();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    disk.overwrite(name, &bytes).expect("writes");
}

#[tokio::test]
async fn every_combination_of_damaged_segments_is_repaired() {
    let (member, intact) = member_with_backup().await;
    let faults: [fn(&MemoryDisk, &str); 4] = [
        |_, _| {},
        flip_middle,
        |disk, name| disk.truncate(name, 700).expect("cuts"),
        |disk, name| disk.remove(name).expect("removes"),
    ];
    // Two bits of the number choose the fault of each segment.
    for combination in 1..256 {
        for is_following in [true, false] {
            let disk = MemoryDisk::from(intact.contents());
            let log = is_following.then(|| back_up(&member, &disk).expect("opens"));
            for (position, name) in intact.contents().keys().enumerate() {
                faults[(combination >> (2 * position)) % 4](&disk, name);
            }

            let case = format!("{combination:08b}, following: {is_following}");
            assert_eq!(repair(&member, &disk, log), Integrity::Intact, "{case}");
            if !is_following {
                // A lost end looks like a shorter backup, which is simply continued.
                back_up(&member, &disk).expect(&case);
            }
            let extent = Extent { all_history: true, ..Extent::default() };
            let recovery = Recovery::of_backup(&(Arc::new(disk) as _), None, extent).expect(&case);
            assert_eq!(recovery.view().hash(), member.view().hash(), "{case}");
        }
    }
}

#[tokio::test]
async fn a_segment_is_not_replaced_by_another_history_and_the_newest_state_survives() {
    let (member, disk) = member_with_backup().await;
    let earlier = read(&disk, Some(Moment::Revision(Revision(19)))).expect("reads");
    let recovered = start_recovered(&earlier).await;
    write(&recovered, 30..32).await;

    let log = back_up(&member, &disk).expect("opens");
    let (last, _) = disk.contents().pop_last().expect("a segment");
    flip_middle(&disk, &last);
    let damaged = disk.contents()[&last].clone();

    assert_eq!(repair(&recovered, &disk, Some(log)), Integrity::Damaged);
    assert_eq!(disk.contents()[&last], damaged);
    assert_eq!(find_backup_damage(&disk).expect("reads").len(), 1);
    assert_eq!(read(&disk, None).expect("reads").view().hash(), member.view().hash());
}

#[tokio::test]
async fn damaged_snapshots_are_replaced() {
    // A cluster that is recovered from a damaged log begins with a base snapshot.
    let (_, first) = member_with_backup().await;
    flip_middle(&first, &first.contents().pop_last().expect("a segment").0);
    let member = start_recovered(&read(&first, None).expect("reads")).await;
    write(&member, 30..32).await;

    let disk = MemoryDisk::default();
    // The repair of the first file writes the checkpoint.
    for prefix in ["base-", "checkpoint-", "segment-"] {
        let log = back_up(&member, &disk).expect("opens");
        let name = disk.contents().into_keys().find(|name| name.starts_with(prefix)).expect(prefix);
        flip_middle(&disk, &name);
        let damaged = disk.contents()[&name].clone();
        assert_eq!(repair(&member, &disk, Some(log)), Integrity::Intact, "{name}");
        assert_ne!(disk.contents().get(&name), Some(&damaged), "{name}");
    }
    let earlier = Revision(member.view().revision().0 - 1);
    let recovery = read(&disk, Some(Moment::Revision(earlier))).expect("reads");
    assert_eq!(recovery.view().revision(), earlier);
}

#[tokio::test]
async fn a_member_stops_before_an_older_copy_overwrites_its_committed_entries() {
    let network = Network::default();
    let (members, disks) = network.three().await;
    network.kill(3).await;
    let copy = MemoryDisk::from(disks[0].contents());
    write(&members[0], 0..5).await;
    members[1].reached(Revision(5)).await;
    write(&members[0], 5..6).await;
    network.kill(1).await;
    network.kill(2).await;

    let majority = [network.start(1, copy).await, network.start(3, disks[2].clone()).await];
    write(&majority[leader(&majority).await], 100..101).await;
    let holder = network.start(2, disks[1].clone()).await;
    eventually_async("it stops", async || holder.status().health != Health::Healthy).await;
    assert_matches!(holder.status().health, Health::Ahead { .. }, "{:?}", holder.status());

    let disk: Arc<dyn Disk> = Arc::new(disks[1].clone());
    let recovered = Recovery::of_member(&disk, None).expect("reads").view();
    assert!(recovered.get("configmaps", "default", "a4").is_some());
}

#[tokio::test]
async fn a_compressed_backup_is_recovered_verified_and_repaired() {
    let member = alone(&Setup::default()).await;
    let disk = MemoryDisk::default();
    for step in 0..6 {
        write(&member, step * 10..step * 10 + 10).await;
        assert!(back_up(&member, &disk).expect("continues").compression_due().is_none());
    }
    crate::history::raise_format(&member).await;
    let mut log = back_up(&member, &disk).expect("continues");
    let plain_bytes = log.bytes();
    while let Some(compress) = log.compression_due() {
        compress().expect("it is in memory");
    }
    assert!(log.bytes() < plain_bytes / 2, "{} of {plain_bytes} bytes", log.bytes());
    assert_eq!(find_backup_damage(&disk), Ok(Vec::new()));

    let early = member.view_at(Revision(15)).await.expect("reads").expect("it is kept").hash();
    let recover_early =
        || read(&disk, Some(Moment::Revision(Revision(15)))).map(|found| found.view().hash());
    assert_eq!(recover_early(), Ok(early));

    let name = "segment-0000000000000002.log";
    let mut bytes = disk.contents()[name].clone();
    bytes[100] ^= 1;
    disk.overwrite(name, &bytes).expect("it is in memory");
    assert_eq!(find_backup_damage(&disk).expect("reads").len(), 1);
    assert!(recover_early().is_err());

    let options = Options { segment_bytes: 2 << 10, ..Options::default() };
    let mut verifier = BackupVerifier::new(Arc::new(disk.clone()), options);
    while verifier.step(&disk, Some(&mut log)).expect("it is in memory") {
        while let Some(RepairRequest::Entries(end)) = verifier.wanted() {
            verifier.receive(member.export_entries(end, member.view().index()).expect("exports"));
        }
    }
    assert_eq!(verifier.integrity(), Integrity::Intact);
    assert_eq!(recover_early(), Ok(early));
}

#[tokio::test]
async fn a_recovery_compresses_the_history_while_it_writes_it() {
    let member = alone(&Setup::default()).await;
    crate::history::raise_format(&member).await;
    let disk = MemoryDisk::default();
    // A recovery copies several mebibytes at once, and the last of them stay in the active segment.
    for number in 1..=32 {
        let command = put(number, &format!("a{number}"), &"x".repeat(512 << 10), Condition::Absent);
        done(&member.submit(command).await.expect("is done"));
        back_up(&member, &disk).expect("continues");
    }

    let options = Options { segment_bytes: 2 << 10, ..Options::default() };
    let log = Log::open(Arc::new(MemoryDisk::default()), options).expect("opens");
    let recovery = read(&disk, None).expect("reads");
    recovery.write(&log, &Network::info(100), Vec::new()).expect("writes");
    let plain_bytes = log.uncompressed_bytes_from(0);
    assert!(log.bytes() < plain_bytes / 2, "{} of {plain_bytes} bytes", log.bytes());
}
