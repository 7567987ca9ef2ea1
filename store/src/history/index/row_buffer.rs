//! The newest rows of the history index, which are not in a file yet.
use crate::history::index::storage::Row;
use std::collections::BTreeMap;

/// The memory that a row needs beside its key and its value.
const ROW_OVERHEAD_BYTES: usize = 96;

/// Rows in the order of their keys.
#[derive(Default)]
pub(super) struct RowBuffer {
    rows: BTreeMap<(u64, Vec<u8>), Vec<u8>>,
    bytes: usize,
}

impl RowBuffer {
    /// Inserts or replaces rows, and returns the estimated size of the buffer afterwards.
    pub(super) fn insert(&mut self, rows: Vec<Row>) -> usize {
        for (key, value) in rows {
            let fixed = ROW_OVERHEAD_BYTES + key.len();
            self.bytes += fixed + value.len();
            if let Some(old) = self.rows.insert(sortable(key), value) {
                self.bytes -= fixed + old.len();
            }
        }
        self.bytes
    }

    /// An estimate of the memory in use.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn rows_from(&self, first: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let rows = self.rows.range(sortable(first.to_vec())..);
        rows.map(|((_, key), value)| (key.as_slice(), value.as_slice()))
    }
}

/// Puts the key's first bytes before it, so that most comparisons follow no pointer.
fn sortable(key: Vec<u8>) -> (u64, Vec<u8>) {
    let head = std::array::from_fn(|position| key.get(position).copied().unwrap_or(0));
    (u64::from_be_bytes(head), key)
}
