//! Reads the writes of many versions in few calls. The objects of one view were mostly written
//! shortly before it, and a disk reads that part of the log faster whole than in pieces.
use crate::history::index::rows::{Extent, Version};
use crate::limits::{INDEX_PREFETCH_BYTES_MAX, INDEX_SPAN_BYTES, INDEX_SPAN_GAP_BYTES_MAX};
use crate::log::reader::Reader;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Writes whose checksums match, by their entry's index and their offset in its file.
pub(super) type Prefetched = BTreeMap<(u64, u64), Bytes>;

/// Two or more writes that are near each other in a file, each with its entry's index.
pub(super) struct Span {
    writes: Vec<(u64, Extent)>,
}

impl Span {
    /// Groups the writes of `versions`. It leaves out those that have no neighbour.
    pub(super) fn around<'a>(versions: impl Iterator<Item = &'a Version>) -> Vec<Self> {
        let mut bytes = 0;
        let mut writes: Vec<_> = versions
            .map(|version| (version.index, version.extent))
            .filter(|(_, extent)| extent.length > 0)
            .take_while(|(_, extent)| {
                bytes += extent.length;
                bytes <= INDEX_PREFETCH_BYTES_MAX
            })
            .collect();
        writes.sort_unstable_by_key(|(index, extent)| (*index, extent.offset));

        let mut spans: Vec<Self> = Vec::new();
        for (index, extent) in writes {
            match spans.last_mut().filter(|span| span.is_continued_by(&extent)) {
                Some(span) => span.writes.push((index, extent)),
                None => spans.push(Self { writes: vec![(index, extent)] }),
            }
        }
        spans.retain(|span| span.writes.len() > 1);
        spans
    }

    /// Returns the writes whose checksums match. One that is in another file only seemed near.
    pub(super) fn read(&self, log: &Reader) -> Vec<((u64, u64), Bytes)> {
        let (start, end) = self.offsets();
        let position = |offset: u64| usize::try_from(offset - start).ok();
        let bytes = position(end).and_then(|length| log.bytes_at(self.writes[0].0, start, length));
        let own_bytes = |(index, extent): &(u64, Extent)| {
            let own = bytes.as_ref()?.get(position(extent.offset)?..)?.get(..extent.length)?;
            extent.matches(own).then(|| ((*index, extent.offset), Bytes::copy_from_slice(own)))
        };
        self.writes.iter().filter_map(own_bytes).collect()
    }

    fn is_continued_by(&self, next: &Extent) -> bool {
        let (start, end) = self.offsets();
        let gap = next.offset.checked_sub(end);
        end - start < INDEX_SPAN_BYTES && gap.is_some_and(|gap| gap <= INDEX_SPAN_GAP_BYTES_MAX)
    }

    /// Where the first write begins, and where the last one ends.
    fn offsets(&self) -> (u64, u64) {
        let first = self.writes[0].1;
        let last = self.writes[self.writes.len() - 1].1;
        (first.offset, last.offset.saturating_add(last.length as u64))
    }
}
