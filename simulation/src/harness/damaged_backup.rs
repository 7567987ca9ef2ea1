//! Makes a backup, damages its disk, and lets the production code verify and repair it. The
//! invariant `backup_repaired` judges the result.
use crate::evidence::storage::DamagedBackup;
use crate::world::clock::task_time;
use crate::world::random::RandomStream;
use bytes::Bytes;
use consensus::{
    BackupLog, BackupVerifier, ExportError, Extent, Integrity, Member, Recovery, RepairRequest,
};
use std::sync::Arc;
use store::disk::memory::MemoryDisk;
use store::disk::{Disk, DiskError};
use store::log::Options;

/// These small values give even a short log several segments, each with several writes.
const SEGMENT_BYTES: u64 = 32 << 10;
const ENTRIES_AT_ONCE: u64 = 4;
const SECTOR_BYTES: usize = 512;

/// Makes a backup from `member`, damages it `faults` times, and lets the verifier repair it.
/// Returns what a recovery would then lose, and whether the verifier has reported that. Returns
/// `None` if the member cannot serve a backup, which other faults may cause.
pub(super) fn run(
    member: &Member,
    faults: u64,
    random: &mut RandomStream,
) -> Option<DamagedBackup> {
    // Copy the member's log in small pieces, so that the damage can hit many different places.
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::default());
    let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
    let mut log = BackupLog::open(disk.clone(), options).expect("an empty disk opens");
    let last = member.view().index();
    log.begin(&member.export_base().ok()?).expect("the base snapshot is valid");
    while log.end().next <= last {
        let entries = member.export_entries(log.end(), last.min(log.end().next + ENTRIES_AT_ONCE));
        let entries = entries.ok().filter(|entries| !entries.is_empty())?;
        log.append(entries).and_then(|()| log.commit()).expect("the entries continue the backup");
    }
    // Half of the files are compressed, so that the damage hits both forms.
    let compressed = disk.list().expect("a disk in memory does not fail").len() / 2;
    for compress in std::iter::from_fn(|| log.compression_due()).take(compressed) {
        compress().expect("a disk in memory does not fail");
    }
    for _ in 0..faults {
        damage(&*disk, random).expect("a disk in memory does not fail");
    }

    // The verifier asks for what it cannot read. The member may no longer have that, and the
    // invariant must know of such a refusal, because it excuses a failed repair.
    let mut was_refused = false;
    let mut verifier = BackupVerifier::new(disk.clone(), options);
    while verifier.step(&*disk, Some(&mut log)).expect("a disk in memory does not fail") {
        while let Some(request) = verifier.wanted() {
            match answer(member, request) {
                Ok(bytes) => verifier.receive(bytes),
                Err(error) => {
                    was_refused = true;
                    verifier.give_up(&error.to_string());
                }
            }
        }
    }

    // A real recovery tests the result, independently of the verifier's own verdict. With all its
    // history, it reads every entry.
    let extent = Extent { all_history: true, ..Extent::default() };
    // `None` accepts the log of any cluster.
    let loss = match Recovery::of_backup(&disk, None, extent) {
        Ok(recovery) if recovery.view().hash() == log.view().hash() => None,
        Ok(recovery) => Some(format!("it ends at revision {}", recovery.view().revision())),
        Err(error) => Some(error.to_string()),
    };
    Some(DamagedBackup {
        time: task_time(),
        loss,
        is_reported: verifier.integrity() == Integrity::Damaged,
        was_refused,
    })
}

fn answer(member: &Member, request: RepairRequest) -> Result<Bytes, ExportError> {
    match request {
        RepairRequest::Base => member.export_base(),
        RepairRequest::Entries(end) => member.export_entries(end, member.view().index()),
    }
}

/// Flips a bit of one file, fills a sector with zeros, cuts the file, or deletes it.
fn damage(disk: &dyn Disk, random: &mut RandomStream) -> Result<(), DiskError> {
    let names = disk.list()?;
    if names.is_empty() {
        return Ok(());
    }
    let name = random.pick(&names);
    let mut bytes = disk.read_at(name, 0, usize::MAX)?;
    if bytes.is_empty() {
        return Ok(());
    }

    let at = usize::try_from(random.below(bytes.len() as u64)).expect("it is below a length");
    match random.below(4) {
        0 => bytes[at] ^= 1 << random.below(8),
        1 => {
            let sector = bytes.chunks_mut(SECTOR_BYTES).nth(at / SECTOR_BYTES);
            sector.expect("the position is within the file").fill(0);
        }
        2 => bytes.truncate(at),
        _ => return disk.remove(name),
    }
    disk.overwrite(name, &bytes)
}
