//! Completion indexes: sets of them as `status.completedIndexes` writes them (`1,3-5,7`), and the
//! index of a pod.
use model::object::Object;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

/// The annotation and the label of a pod that hold its completion index.
pub(super) const INDEX: &str = "batch.kubernetes.io/job-completion-index";

/// Reads the completion index from a pod's label.
pub(super) fn of(pod: &Object) -> Option<usize> {
    pod.facet.label(INDEX)?.parse().ok()
}

/// A set of indexes. It stores ranges, because a few bytes can name two billion indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Indexes {
    /// The end of each range by its start. Ranges neither overlap nor touch.
    ranges: BTreeMap<usize, usize>,
}

impl Indexes {
    /// Parses the indexes below `end`. Malformed parts are ignored.
    pub(super) fn read(text: &str, end: usize) -> Self {
        let mut indexes = Self::default();
        for part in text.split(',') {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            if let (Ok(first), Ok(last)) = (first.parse::<usize>(), last.parse::<usize>()) {
                indexes.add(first..last.saturating_add(1).min(end));
            }
        }
        indexes
    }

    pub(super) fn len(&self) -> usize {
        self.ranges.iter().map(|(start, end)| end - start).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(super) fn contains(&self, index: usize) -> bool {
        self.ranges.range(..=index).next_back().is_some_and(|(_, end)| index < *end)
    }

    /// Adds an index, and returns whether it is new.
    pub(super) fn insert(&mut self, index: usize) -> bool {
        let is_new = !self.contains(index);
        self.add(index..index + 1);
        is_new
    }

    pub(super) fn union(mut self, other: &Self) -> Self {
        for (start, end) in &other.ranges {
            self.add(*start..*end);
        }
        self
    }

    /// Iterates over the indexes below `end` that are not in the set, in order.
    pub(super) fn missing(&self, end: usize) -> impl Iterator<Item = usize> {
        let starts = std::iter::once(0).chain(self.ranges.values().copied());
        let ends = self.ranges.keys().copied().chain([end]);
        starts.zip(ends).flat_map(move |(start, next)| start..next.min(end))
    }

    /// Adds a range, and merges it with all ranges that it overlaps or touches.
    fn add(&mut self, Range { mut start, mut end }: Range<usize>) {
        if start >= end {
            return;
        }
        while let Some((&other_start, &other_end)) = self.ranges.range(..=end).next_back()
            && other_end >= start
        {
            self.ranges.remove(&other_start);
            start = start.min(other_start);
            end = end.max(other_end);
        }
        self.ranges.insert(start, end);
    }
}

/// Formats the indexes with ranges where possible.
impl fmt::Display for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.ranges.iter().map(format_range).collect::<Vec<_>>().join(","))
    }
}

/// Formats the indexes from `first` to just before `end`, as in `3`, `3,4` or `3-5`.
fn format_range((first, end): (&usize, &usize)) -> String {
    match end - first {
        1 => first.to_string(),
        2 => format!("{first},{}", end - 1),
        _ => format!("{first}-{}", end - 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_sets_round_trip_and_ignore_invalid_parts() {
        for text in ["", "0", "0,1", "0-2", "1,3-5,7", "0,2,4"] {
            assert_eq!(Indexes::read(text, 100).to_string(), text);
        }
        assert_eq!(Indexes::read("0-18446744073709551615", 3).to_string(), "0-2");
        assert_eq!(Indexes::read("a,3-1,-,2", 9).to_string(), "2");
    }

    #[test]
    fn ranges_that_touch_or_overlap_are_merged() {
        let mut indexes = Indexes::read("7,1-2,4-5,2-3,9-20", 12);
        assert_eq!((indexes.to_string().as_str(), indexes.len()), ("1-5,7,9-11", 9));
        assert_eq!(indexes.missing(14).collect::<Vec<_>>(), [0, 6, 8, 12, 13]);
        assert!(indexes.insert(6) && !indexes.insert(6) && !indexes.contains(8));
        assert_eq!(indexes.union(&Indexes::read("8", 12)).to_string(), "1-11");
    }
}
