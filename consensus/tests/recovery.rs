//! Backups of the log, recoveries from them, and a member that starts from an older copy.
use crate::net::{Network, Setup, done, leader, put};
use consensus::{
    BackupLog, ExportError, Extent, Health, LogEnd, Member, Moment, Recovery, RecoveryError,
    RetentionPolicy, Tuning,
};
use model::cluster::{Cluster, Format};
use model::command::{Command, CommandId, Condition, Entry};
use model::revision::{Millis, Revision};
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
    assert!(matches!(refused(Moment::Time(Default::default())), Some(RecoveryError::TooEarly(_))));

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
    assert!(matches!(too_early, Some(RecoveryError::TooEarly(_))), "{too_early:?}");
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
    assert!(matches!(holder.status().health, Health::Ahead { .. }), "{:?}", holder.status());

    let disk: Arc<dyn Disk> = Arc::new(disks[1].clone());
    let recovered = Recovery::of_member(&disk, None).expect("reads").view();
    assert!(recovered.get("configmaps", "default", "a4").is_some());
}
