//! The simulated `store::disk::Disk`: in-memory files that track which bytes are durable.
//!
//! A power loss keeps durable data and tears, reorders or loses the rest. Only injected faults
//! damage durable data. Calls return at once and accumulate latency, for which the caller then
//! sleeps.
use crate::world::World;
use crate::world::clock::Nanos;
use crate::world::random::RandomStream;
use crate::world::trace::{Node, hash};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use std::vec::Drain;
use store::disk::{Disk, DiskError, DiskSpace};

/// The unit of atomic writes. A torn write loses whole blocks, or keeps only a prefix of its bytes.
const BLOCK_BYTES: usize = 512;
/// The size that a disk reports.
const TOTAL_BYTES: u64 = 64 << 30;
/// A disk device. It outlives the processes of its node.
#[derive(Clone)]
pub struct Device(Arc<Mutex<DiskState>>);

/// One process's handle to the device. After a crash, every call fails.
pub struct SimulatedDisk {
    device: Device,
    incarnation: u32,
}

struct DiskState {
    world: World,
    node: Node,
    random: RandomStream,
    incarnation: u32,
    files: BTreeMap<u64, File>,
    files_made: u64,
    /// The directory as a reader sees it.
    names: BTreeMap<String, u64>,
    /// The durable directory, without `changes`.
    durable_names: BTreeMap<String, u64>,
    /// Pending directory changes in order. Each has the time at which it becomes durable, together
    /// with all earlier ones.
    changes: Vec<(Nanos, DirectoryChange)>,
    latency: Nanos,
    mean: Nanos,
    stalled_until: Nanos,
    /// The end of the stall that the calls in `latency` have met.
    blocked_until: Nanos,
    free_bytes: Option<usize>,
    read_only: bool,
    /// The number of writes and syncs until an injected power loss.
    writes_until_power_loss: Option<u32>,
    /// Syncs succeed but make nothing durable.
    ignoring_syncs: bool,
    /// The next append is misdirected.
    misdirect: bool,
    /// The intended file and offset of each misdirected write.
    missed: Vec<(u64, usize)>,
    /// Synced data may be lost in a way that a reader cannot detect.
    silent_loss: bool,
    bytes_lost: u64,
    /// The segment in which a bit of the history has flipped last.
    rotting: Option<u64>,
}

enum DirectoryChange {
    Create(String, u64),
    /// `synced` is the file, and the length up to which it was synced before.
    Rename {
        from: String,
        to: String,
        synced: (u64, usize),
    },
    Remove(String),
}

#[derive(Default)]
struct File {
    bytes: Vec<u8>,
    /// Pending syncs as (time, length), in the order of their calls. At that time the first
    /// `length` bytes become durable.
    pending_syncs: Vec<(Nanos, usize)>,
    kept: usize,
    /// The length up to which the file can grow without free space.
    reserved: usize,
}

/// The files of a disk: names and bytes.
pub type Files = Vec<(String, Vec<u8>)>;

impl Device {
    /// An empty device of `node`, whose writes and syncs take about `mean`.
    #[must_use]
    pub fn new(world: &World, node: Node, mean: Nanos) -> Self {
        Self(Arc::new(Mutex::new(DiskState {
            world: world.clone(),
            node,
            random: world.stream(&format!("disk {}", node.0)),
            incarnation: 0,
            files: BTreeMap::new(),
            files_made: 0,
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            changes: Vec::new(),
            latency: 0,
            mean,
            stalled_until: 0,
            blocked_until: 0,
            free_bytes: None,
            read_only: false,
            writes_until_power_loss: None,
            ignoring_syncs: false,
            misdirect: false,
            missed: Vec::new(),
            silent_loss: false,
            bytes_lost: 0,
            rotting: None,
        })))
    }

    /// Adds files that are already durable, in the place of any with the same names.
    pub fn preload(&self, files: &Files) {
        let mut state = self.lock();
        for (name, bytes) in files {
            state.commit_changes_of(name);
            let id = state.files_made;
            state.files_made += 1;
            state
                .files
                .insert(id, File { bytes: bytes.clone(), kept: bytes.len(), ..File::default() });
            state.names.insert(name.clone(), id);
            state.durable_names.insert(name.clone(), id);
        }
    }

    /// Replaces all files with durable ones.
    pub fn replace_files(&self, files: &Files) {
        let mut state = self.lock();
        state.files.clear();
        state.names.clear();
        state.durable_names.clear();
        state.changes.clear();
        drop(state);
        self.preload(files);
    }

    /// Opens the disk for a new process.
    #[must_use]
    pub fn open(&self) -> Arc<dyn Disk> {
        let mut state = self.lock();
        state.incarnation += 1;
        Arc::new(SimulatedDisk { device: self.clone(), incarnation: state.incarnation })
    }

    /// Simulates a process exit: the handle becomes invalid, but unsynced data remains in the page
    /// cache.
    pub fn stop(&self) {
        let mut state = self.lock();
        state.incarnation += 1;
        state.latency = 0;
        state.writes_until_power_loss = None;
    }

    /// Simulates a power loss. The seed decides whether unsynced data is torn, kept or lost.
    pub fn lose_power(&self) {
        self.lock().lose_power();
    }

    /// Calls that begin before `until` end after it.
    pub fn stall(&self, until: Nanos) {
        self.lock().stalled_until = until;
    }

    /// Sets the free space in bytes. `None` is unlimited.
    pub fn set_free_bytes(&self, free_bytes: Option<usize>) {
        self.lock().free_bytes = free_bytes;
    }

    /// Refuses every write from now on, or allows it again.
    pub fn set_read_only(&self, read_only: bool) {
        self.lock().read_only = read_only;
    }

    /// Schedules a power loss that kills the node during a write or sync, after `writes` more of
    /// them. `None` cancels it.
    pub fn lose_power_after(&self, writes: Option<u32>) {
        self.lock().writes_until_power_loss = writes;
    }

    /// While `ignoring` is true, syncs succeed but make nothing durable.
    pub fn set_ignoring_syncs(&self, ignoring: bool) {
        self.lock().ignoring_syncs = ignoring;
    }

    /// If true, the next append overwrites a random position on the device and leaves zeros at its
    /// intended position.
    pub fn set_misdirect(&self, misdirect: bool) {
        self.lock().misdirect = misdirect;
    }

    /// Whether synced data may be lost in a way that looks like an unfinished write.
    #[must_use]
    pub fn lost_data_silently(&self) -> bool {
        self.lock().silent_loss
    }

    /// Resets the record of undetectable data loss.
    pub fn clear_silent_loss(&self) {
        self.lock().silent_loss = false;
    }

    /// Flips one random bit in a file. Returns false if all files are empty.
    pub fn flip_bit(&self) -> bool {
        let mut state = self.lock();
        let state = &mut *state;
        let full: Vec<u64> =
            state.names.values().copied().filter(|id| !state.files[id].bytes.is_empty()).collect();
        if full.is_empty() {
            return false;
        }
        let id = *state.random.pick(&full);
        let Some(file) = state.files.get_mut(&id) else { return false };
        let at = usize::try_from(state.random.below(file.bytes.len() as u64)).unwrap_or(0);
        file.bytes[at] ^= 1 << state.random.below(8);
        state.world.note("bit flipped", id, at as u64);
        true
    }

    /// Flips one random bit in a segment that a durable checkpoint has made unnecessary. Returns
    /// false if there is no such segment.
    pub fn flip_bit_in_history(&self) -> bool {
        let mut state = self.lock();
        state.settle();
        let state = &mut *state;
        let durable = state.durable_names.iter().filter_map(|(name, id)| {
            let file = state.files.get(id).filter(|file| file.kept > 0)?;
            Some((name, *id, &file.bytes[..file.kept]))
        });
        let index = |(name, ..): (&String, _, _)| name.strip_prefix("checkpoint-")?.parse().ok();
        let Some(checkpoint): Option<u64> = durable.clone().filter_map(index).max() else {
            return false;
        };
        let segments: Vec<_> = durable.filter(|(name, ..)| name.starts_with("segment-")).collect();
        let is_covered =
            |bytes| store::log::first_index_of(bytes).is_some_and(|first| first <= checkpoint + 1);
        let old = segments.iter().rposition(|(.., bytes)| is_covered(bytes)).unwrap_or(0);
        if old == 0 {
            return false;
        }

        // Damage is seldom alone, because a bad part of a disk grows.
        let rotting = segments[..old].iter().find(|(_, id, _)| Some(*id) == state.rotting);
        let (_, id, bytes) = match rotting {
            Some(segment) if state.random.chance(600) => *segment,
            _ => *state.random.pick(&segments[..old]),
        };
        state.rotting = Some(id);
        let at = usize::try_from(state.random.below(bytes.len() as u64)).unwrap_or(0);
        let Some(file) = state.files.get_mut(&id) else { return false };
        file.bytes[at] ^= 1 << state.random.below(8);
        state.world.note("bit flipped", id, at as u64);
        true
    }

    /// All files as a process that opened the disk now would find them, by name.
    #[must_use]
    pub fn files(&self) -> Files {
        let state = self.lock();
        state.names.iter().map(|(name, id)| (name.clone(), state.files[id].bytes.clone())).collect()
    }

    /// The total number of bytes lost in power losses.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.lock().bytes_lost
    }

    fn lock(&self) -> MutexGuard<'_, DiskState> {
        self.0.lock()
    }
}

impl DiskState {
    /// Makes the syncs and directory changes durable whose time has come.
    ///
    /// Each task waits only for its own calls, so a later call can end before an earlier one. It
    /// then takes the earlier ones with it, as a commit of a file system's journal does.
    fn settle(&mut self) {
        let now = self.world.time();
        for file in self.files.values_mut() {
            for (_, length) in drain_due(&mut file.pending_syncs, now) {
                file.kept = file.kept.max(length);
            }
        }
        let due: Vec<_> = drain_due(&mut self.changes, now).collect();
        for (_, change) in due {
            self.make_durable(&change);
        }
    }

    /// Makes the pending changes of a name durable now, with all earlier ones. Otherwise they would
    /// later remove or replace a newer file of that name.
    fn commit_changes_of(&mut self, name: &str) {
        let last = self.changes.iter().rposition(|(_, change)| change.concerns(name));
        let committed: Vec<_> = self.changes.drain(..last.map_or(0, |last| last + 1)).collect();
        for (_, change) in committed {
            self.make_durable(&change);
        }
    }

    fn make_durable(&mut self, change: &DirectoryChange) {
        // A sync returns here before it is done. On a real disk it has ended when the rename
        // begins, so it survives if the rename does.
        if let DirectoryChange::Rename { synced: (id, length), .. } = change
            && let Some(file) = self.files.get_mut(id)
        {
            file.kept = file.kept.max(file.bytes.len().min(*length));
        }
        if let Some(id) = change.apply(&mut self.durable_names) {
            self.files.remove(&id);
        }
    }

    fn lose_power(&mut self) {
        self.settle();
        self.silent_loss |= self.ignoring_syncs;
        self.incarnation += 1;
        self.latency = 0;
        self.writes_until_power_loss = None;
        let kept = self.random.below(self.changes.len() as u64 + 1);
        let changes = std::mem::take(&mut self.changes);
        for (_, change) in changes.iter().take(usize::try_from(kept).unwrap_or(0)) {
            self.make_durable(change);
        }
        let ids: BTreeSet<u64> = self.durable_names.values().copied().collect();
        self.files.retain(|id, _| ids.contains(id));
        self.names = self.durable_names.clone();
        for file in self.files.values_mut() {
            let before = file.bytes.len();
            file.tear(&mut self.random);
            self.bytes_lost += (before - file.bytes.len()) as u64;
        }
        self.world.note("power lost", u64::from(self.node.0), self.bytes_lost);
    }

    /// Adds the latency of a writing call. Returns the time at which its effect can be durable.
    fn write(&mut self, what: &'static str, name: &str, size: usize) -> Result<Nanos, DiskError> {
        self.settle();
        if self.read_only {
            return Err(DiskError::ReadOnly);
        }
        let now = self.world.time();
        self.blocked_until = self.blocked_until.max(self.stalled_until);
        self.latency += self.random.around(self.mean) + size as u64 / 2;
        self.world.note(what, hash(name.as_bytes()), size as u64);
        // Use half the latency, because the caller's clock may run slightly faster than virtual
        // time.
        Ok(now + (self.blocked_until.saturating_sub(now) + self.latency) / 2)
    }

    /// Counts down to the scheduled power loss. It happens after a write is done but before it is
    /// durable.
    fn count_down(&mut self) -> Result<(), DiskError> {
        let Some(left) = self.writes_until_power_loss else { return Ok(()) };
        self.writes_until_power_loss = left.checked_sub(1);
        if left > 0 {
            return Ok(());
        }
        self.lose_power();
        self.world.kill(self.node);
        Err(crashed())
    }

    /// Performs a misdirected append: the file grows by zeros, and the bytes overwrite other data.
    fn misdirected_append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.misdirect = false;
        let id =
            self.names.get(name).copied().ok_or_else(|| DiskError::Missing(name.to_owned()))?;
        let file = self.files.get_mut(&id).expect("every directory entry has a file");
        self.missed.push((id, file.bytes.len()));
        file.bytes.resize(file.bytes.len() + bytes.len(), 0);
        let hosts: Vec<u64> =
            self.names.values().copied().filter(|id| !self.files[id].bytes.is_empty()).collect();
        let host = *self.random.pick(&hosts);
        let Some(file) = self.files.get_mut(&host) else { return Ok(()) };
        let blocks = file.bytes.len().div_ceil(BLOCK_BYTES) as u64;
        let at = usize::try_from(self.random.below(blocks)).unwrap_or(0) * BLOCK_BYTES;
        let free_bytes = bytes.len().min(file.bytes.len() - at);
        file.bytes[at..at + free_bytes].copy_from_slice(&bytes[..free_bytes]);
        self.world.note("misdirected write", host, at as u64);
        Ok(())
    }

    fn file(&mut self, name: &str) -> Result<&mut File, DiskError> {
        let id = self.names.get(name).ok_or_else(|| DiskError::Missing(name.to_owned()))?;
        Ok(self.files.get_mut(id).expect("every directory entry has a file"))
    }

    /// Frees the space that is allocated after the end of a file.
    fn release(&mut self, name: &str) -> Result<(), DiskError> {
        let file = self.file(name)?;
        let freed = file.reserve_left();
        file.reserved = 0;
        self.free_bytes = self.free_bytes.map(|free_bytes| free_bytes + freed);
        Ok(())
    }

    fn change(
        &mut self,
        what: &'static str,
        name: &str,
        change: DirectoryChange,
    ) -> Result<(), DiskError> {
        let durable_at = self.write(what, name, 0)?;
        change.apply(&mut self.names);
        self.changes.push((durable_at, change));
        self.count_down()
    }
}

impl DirectoryChange {
    fn concerns(&self, name: &str) -> bool {
        match self {
            Self::Create(changed, _) | Self::Remove(changed) => changed == name,
            Self::Rename { from, to, .. } => from == name || to == name,
        }
    }

    /// Returns the file that this change unlinks, if any.
    fn apply(&self, names: &mut BTreeMap<String, u64>) -> Option<u64> {
        match self {
            Self::Create(name, id) => names.insert(name.clone(), *id),
            Self::Rename { from, to, .. } => {
                names.remove(from).and_then(|id| names.insert(to.clone(), id))
            }
            Self::Remove(name) => names.remove(name),
        }
    }
}

impl File {
    fn reserve_left(&self) -> usize {
        self.reserved.saturating_sub(self.bytes.len())
    }

    /// Applies a power loss to the unsynced bytes: keeps all, none or a prefix, or zeroes random
    /// blocks.
    fn tear(&mut self, random: &mut RandomStream) {
        self.pending_syncs.clear();
        let open = self.bytes.len() - self.kept;
        if open == 0 {
            return;
        }
        match random.below(4) {
            0 => self.bytes.truncate(self.kept),
            1 => {}
            2 => {
                let more = usize::try_from(random.below(open as u64 + 1)).unwrap_or(0);
                self.bytes.truncate(self.kept + more);
            }
            _ => {
                let mut start = self.kept;
                let end = self.bytes.len();
                while start < end {
                    let next = ((start / BLOCK_BYTES + 1) * BLOCK_BYTES).min(end);
                    if random.chance(500) {
                        self.bytes[start..next].fill(0);
                    }
                    start = next;
                }
            }
        }
        // The surviving bytes are durable now.
        self.kept = self.bytes.len();
    }
}

/// Removes the pending calls up to the last one whose time has come.
fn drain_due<T>(pending: &mut Vec<(Nanos, T)>, now: Nanos) -> Drain<'_, (Nanos, T)> {
    let end = pending.iter().rposition(|(when, _)| *when <= now).map_or(0, |last| last + 1);
    pending.drain(..end)
}

fn crashed() -> DiskError {
    DiskError::Io("the node has crashed".into())
}

impl SimulatedDisk {
    fn state(&self) -> Result<MutexGuard<'_, DiskState>, DiskError> {
        let state = self.device.lock();
        if state.incarnation == self.incarnation { Ok(state) } else { Err(crashed()) }
    }
}

impl Disk for SimulatedDisk {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        Ok(self.state()?.names.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> Result<(), DiskError> {
        let mut state = self.state()?;
        if state.names.contains_key(name) {
            return Err(DiskError::Exists(name.to_owned()));
        }
        let id = state.files_made;
        state.files_made += 1;
        state.files.insert(id, File::default());
        state.change("disk create", name, DirectoryChange::Create(name.to_owned(), id))
    }

    fn len(&self, name: &str) -> Result<u64, DiskError> {
        Ok(self.state()?.file(name)?.bytes.len() as u64)
    }

    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        let mut state = self.state()?;
        state.file(name)?;
        state.write("disk append", name, bytes.len())?;
        let reserved = state.file(name)?.reserve_left().min(bytes.len());
        let taken = (bytes.len() - reserved).min(state.free_bytes.unwrap_or(usize::MAX));
        state.free_bytes = state.free_bytes.map(|free_bytes| free_bytes - taken);
        let fits = reserved + taken;
        if state.misdirect && fits > 0 {
            state.misdirected_append(name, &bytes[..fits])?;
        } else {
            state.file(name)?.bytes.extend_from_slice(&bytes[..fits]);
        }
        state.count_down()?;
        if fits < bytes.len() { Err(DiskError::Full) } else { Ok(()) }
    }

    fn read_at(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        let mut state = self.state()?;
        let bytes = &state.file(name)?.bytes;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        Ok(bytes[start..start.saturating_add(length).min(bytes.len())].to_vec())
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        let mut state = self.state()?;
        state.file(name)?;
        let durable_at = state.write("disk sync", name, 0)?;
        if !state.ignoring_syncs {
            let file = state.file(name)?;
            file.pending_syncs.push((durable_at, file.bytes.len()));
        }
        state.count_down()
    }

    fn overwrite(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        let mut state = self.state()?;
        let id = state.names.get(name).copied().unwrap_or(state.files_made);
        state.files_made = state.files_made.max(id + 1);
        state.files.insert(id, File { bytes: bytes.to_vec(), ..File::default() });
        state.names.insert(name.to_owned(), id);
        // Earlier syncs have returned before they are done, so this must not survive a power loss.
        state.durable_names.remove(name);
        Ok(())
    }

    fn truncate(&self, name: &str, length: u64) -> Result<(), DiskError> {
        let mut state = self.state()?;
        state.file(name)?;
        state.write("disk truncate", name, 0)?;
        state.release(name)?;
        let id = state.names.get(name).copied().unwrap_or_default();
        state.silent_loss |=
            state.missed.iter().any(|(file, at)| *file == id && *at as u64 >= length);
        let file = state.file(name)?;
        // Truncation is durable at once. Undoing it would require keeping the removed bytes and
        // their sync state.
        file.bytes.truncate(usize::try_from(length).unwrap_or(usize::MAX));
        file.pending_syncs.clear();
        file.kept = file.bytes.len();
        state.count_down()
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        let mut state = self.state()?;
        let length = state.file(from)?.pending_syncs.last().map_or(0, |(_, length)| *length);
        let synced = (state.names[from], length);
        let change = DirectoryChange::Rename { from: from.to_owned(), to: to.to_owned(), synced };
        state.change("disk rename", from, change)
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        let mut state = self.state()?;
        state.file(name)?;
        let id = state.names.get(name).copied().unwrap_or_default();
        state.silent_loss |= state.missed.contains(&(id, 0));
        state.change("disk remove", name, DirectoryChange::Remove(name.to_owned()))
    }

    fn space(&self) -> Option<DiskSpace> {
        let free_bytes = self.state().ok()?.free_bytes.map_or(TOTAL_BYTES, |bytes| bytes as u64);
        Some(DiskSpace { total_bytes: TOTAL_BYTES, free_bytes })
    }

    fn reserve(&self, name: &str, bytes: Range<u64>) -> Result<(), DiskError> {
        let mut state = self.state()?;
        let file = state.file(name)?;
        let allocated = file.reserved.max(file.bytes.len());
        let needed = usize::try_from(bytes.end).unwrap_or(usize::MAX).saturating_sub(allocated);
        let left = state.free_bytes.map(|free_bytes| free_bytes.checked_sub(needed));
        state.free_bytes = left.map(|left| left.ok_or(DiskError::Full)).transpose()?;
        state.file(name)?.reserved = allocated + needed;
        Ok(())
    }

    fn release(&self, name: &str) -> Result<(), DiskError> {
        self.state()?.release(name)
    }

    fn simulated_latency(&self) -> Duration {
        let Ok(mut state) = self.state() else { return Duration::ZERO };
        let blocked = std::mem::take(&mut state.blocked_until).saturating_sub(state.world.time());
        Duration::from_nanos(blocked + std::mem::take(&mut state.latency))
    }
}

#[cfg(test)]
mod tests;
