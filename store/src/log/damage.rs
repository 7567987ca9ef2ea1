//! Finds and records damage in sealed segments. It costs only the entries from the damage to the
//! end of that segment: the next segment's header has all that is needed to go on.
//!
//! Entries before the damage count only if they were marked as committed, because the unreadable
//! bytes may have truncated the others.
use crate::disk::{Disk as _, DiskError};
use crate::log::error::{LogError, damaged};
use crate::log::frame::{Kind, Position};
use crate::log::index::{Damage, LogIndex, Offsets, Segment};
use crate::log::reader::{Reader, truncated_to};
use crate::log::segment::{SegmentHeader, scan};
use model::injected_bugs::{Bug, injected};
use std::ops::Range;

impl Reader {
    /// The retained entries that cannot be read, as far as the damage is known, in order.
    #[must_use]
    pub fn missing(&self) -> Vec<Range<u64>> {
        self.log_index().missing()
    }

    /// Whether Raft still counts on the entry at `index`, although it is known to be damaged.
    #[must_use]
    pub fn is_unpurged_and_missing(&self, index: u64) -> bool {
        let log_index = self.log_index();
        log_index.now.purged.is_none_or(|purged| purged.index < index)
            && log_index.missing().iter().any(|entries| entries.contains(&index))
    }

    /// The last entry of the last segment with missing entries, and the damage there. A member
    /// needs a state that includes this entry.
    #[must_use]
    pub fn last_damaged(&self) -> Option<(Position, LogError)> {
        let log_index = self.log_index();
        let missing_end = log_index.missing().last()?.end;
        let (_, after, damage) = log_index
            .damaged_segments()
            .filter(|(entries, ..)| entries.start < missing_end)
            .max_by_key(|(entries, ..)| entries.end)?;
        Some((after.last()?, damage.error.clone()))
    }

    /// Whether a read has found damage in the active segment, which must then be sealed.
    #[must_use]
    pub fn is_active_segment_damaged(&self) -> bool {
        self.log_index().is_active_damaged
    }

    /// The names and sizes of the files that no longer change and may have readable entries. The
    /// entries before a file's known damage are still read, so that part can be damaged later.
    #[must_use]
    pub fn sealed_files(&self) -> Vec<(String, u64)> {
        let log_index = self.log_index();
        log_index
            .sealed()
            .filter(|file| file.damage.as_ref().is_none_or(|damage| damage.from > file.header.next))
            .filter(|file| file.damage.is_none() || !injected(Bug::DamagedSegmentNotVerified))
            .map(|file| (file.name.clone(), file.bytes))
            .collect()
    }

    /// Reads the whole file `name` to learn where its entries are, and whether it is damaged. Does
    /// nothing if the file is not a sealed part of the log.
    ///
    /// # Errors
    /// If the disk fails in another way than by losing data.
    pub fn verify(&self, name: &str) -> Result<(), LogError> {
        let Some((file, end)) = self.log_index().sealed_file(name) else { return Ok(()) };
        self.disk.forget(name);
        let mut offsets = Offsets { first: file.header.next, at: Vec::new() };
        let mut committed_end = file.header.next;
        let scanned = self.scan_file(&file, &mut offsets, &mut committed_end).and_then(|()| {
            if offsets.first + (offsets.at.len() as u64) < end {
                return Err(damaged(name, file.bytes, "the file lacks its last entries"));
            }
            Ok(())
        });

        let damage = match scanned {
            Ok(()) => None,
            // The unreadable rest may have truncated entries that were not committed.
            Err(error) if error.lost() => {
                let from = committed_end.min(offsets.first + offsets.at.len() as u64);
                Some(Damage { from, error })
            }
            Err(error) => return Err(error),
        };
        self.log_index().learn(name, offsets, damage);
        Ok(())
    }

    /// Verifies a sealed file, and collects the offsets of its entries and the index after its last
    /// committed entry. Both are arguments, because the caller also needs them after an error.
    fn scan_file(
        &self,
        Segment { name, header, bytes, .. }: &Segment,
        offsets: &mut Offsets,
        committed_end: &mut u64,
    ) -> Result<(), LogError> {
        let bytes = match self.disk.read_at(name, 0, usize::try_from(*bytes).unwrap_or(usize::MAX))
        {
            Err(DiskError::Missing(_)) => return Err(damaged(name, 0, "the file is missing")),
            read => read?,
        };
        let (found, start) = SegmentHeader::read(name, &bytes)?
            .ok_or_else(|| damaged(name, 0, "the segment header is damaged"))?;
        if found != *header {
            return Err(damaged(name, 0, "the segment header has changed"));
        }
        let end = scan(name, &bytes, start, header.batch, &mut |head, offset| {
            match head.kind {
                Kind::Truncate => offsets.truncate(truncated_to(head.flags, head.index)),
                Kind::Committed if head.flags & 1 != 0 => {
                    *committed_end = (head.index + 1).max(*committed_end);
                }
                kind if kind.is_entry() => offsets.push(offset as u64),
                _ => {}
            }
            Ok(())
        })?;
        if end.torn {
            return Err(damaged(name, end.whole as u64, "a sealed segment ends within a batch"));
        }
        Ok(())
    }

    /// Records that a read of the file `name` has failed with `error`.
    pub(super) fn note_failed_read(&self, name: &str, error: &LogError) {
        if !error.damaged() {
            return;
        }
        {
            let mut log_index = self.log_index();
            if log_index.segments.last().is_some_and(|active| active.name == name) {
                log_index.is_active_damaged = true;
            }
        }
        #[expect(clippy::let_underscore_must_use, reason = "the caller reports the first error")]
        let _ = self.verify(name);
    }
}

impl LogIndex {
    /// Returns a sealed file without its offsets, and the index after the last entry that it must
    /// have.
    fn sealed_file(&self, name: &str) -> Option<(Segment, u64)> {
        let copy = |file: &Segment| Segment::new(name.into(), file.header.clone(), file.bytes);
        if let Some(fetched) = self.fetched.iter().find(|fetched| fetched.file.name == name) {
            return Some((copy(&fetched.file), fetched.entries.end));
        }
        let at = self.segments.iter().position(|segment| segment.name == name)?;
        let end = self.header_after(at)?.next;
        Some((copy(&self.segments[at]), if at < self.last_gap() { 0 } else { end }))
    }

    /// The header of the later segment at which the valid entries of the segment `at` end.
    fn header_after(&self, at: usize) -> Option<&SegmentHeader> {
        let later = self.segments[at + 1..].iter().rev().map(|segment| &segment.header);
        later.min_by_key(|header| header.next)
    }

    /// The unreadable entries of each damaged segment, with the header that follows them.
    fn damaged_segments(&self) -> impl Iterator<Item = (Range<u64>, &SegmentHeader, &Damage)> {
        let segments = self.segments.iter().enumerate().skip(self.last_gap());
        segments.filter_map(|(at, segment)| {
            let damage = segment.damage.as_ref()?;
            let after = self.header_after(at)?;
            let entries = damage.from.max(self.start)..after.next;
            (!entries.is_empty()).then_some((entries, after, damage))
        })
    }

    /// Returns the sorted ranges of the entries that no file can supply.
    fn missing(&self) -> Vec<Range<u64>> {
        let (damaged, intact): (Vec<_>, Vec<_>) =
            self.fetched.iter().partition(|fetched| fetched.file.damage.is_some());
        let first = self.first();
        let mut missing: Vec<Range<u64>> = damaged
            .iter()
            .map(|fetched| fetched.entries.start.max(first)..fetched.entries.end.min(self.start))
            .chain(self.damaged_segments().map(|(entries, ..)| entries))
            .collect();

        // Subtract what other members have sent again. For example, the fetched entries 15..20
        // leave 10..15 and 20..30 of the damaged entries 10..30.
        for Range { start, end } in intact.iter().map(|fetched| fetched.entries.clone()) {
            let rests = |lost: &Range<u64>| {
                [lost.start..lost.end.min(start), lost.start.max(end)..lost.end]
            };
            missing = missing.iter().flat_map(rests).filter(|rest| !rest.is_empty()).collect();
        }

        // Join the ranges that touch or overlap.
        missing.retain(|entries| !entries.is_empty());
        missing.sort_by_key(|entries| entries.start);
        missing.dedup_by(|later, earlier| {
            let is_joined = later.start <= earlier.end;
            if is_joined {
                earlier.end = earlier.end.max(later.end);
            }
            is_joined
        });
        missing
    }
}
