//! Finds the runs of bytes that two canonical JSON texts share. It pairs the fields of objects by
//! name, and the items of lists by equal bytes or else by position. At both ends of each pair it
//! compares bytes, so the result is right for any input.
use super::piece::Piece;
use crate::object::raw;
use std::collections::BTreeMap;

/// A shorter run is inserted, because a piece would take about as many bytes.
const RUN_BYTES_MIN: usize = 12;
/// Deeper values are compared only at their ends. Each level reads its text once more.
const DEPTH_MAX: usize = 10;

/// Returns the pieces that make `new` from `old`, and their inserted bytes.
pub(super) fn pieces(old: &[u8], new: &[u8]) -> (Vec<Piece>, Vec<u8>) {
    let mut search = Search { old, new, done: 0, pieces: Vec::new(), inserted: Vec::new() };
    search.pair(old, new, 0);
    search.insert_until(new.len());
    (search.pieces, search.inserted)
}

struct Search<'a> {
    old: &'a [u8],
    new: &'a [u8],
    /// The bytes of `new` that the pieces describe.
    done: usize,
    pieces: Vec<Piece>,
    inserted: Vec<u8>,
}

impl Search<'_> {
    /// Compares two values, which are slices of the two texts.
    fn pair(&mut self, old: &[u8], new: &[u8], depth: usize) {
        let old_start = offset(self.old, old);
        let new_start = offset(self.new, new);
        let new_end = new_start + new.len();
        if new_end > self.done {
            self.keep_around(old_start, new_start);
        }
        if new_end <= self.done {
            return;
        }

        if depth < DEPTH_MAX && old.first() == new.first() {
            self.pair_children(old, new, depth + 1);
        }
        self.keep_around(old_start + old.len(), new_end);
    }

    fn pair_children(&mut self, old: &[u8], new: &[u8], depth: usize) {
        let is_list = new.starts_with(b"[");
        let known: Vec<_> = children(old).collect();
        let mut positions: Option<BTreeMap<&[u8], usize>> = None;
        let mut next = 0;
        for (name, value) in children(new) {
            let found = if known.get(next).is_some_and(|(known, _)| *known == name) {
                Some(next)
            } else {
                let index = || known.iter().map(|(name, _)| *name).zip(0..).collect();
                positions.get_or_insert_with(index).get(name).copied()
            };
            let Some(at) = found.or(is_list.then_some(next)) else { continue };
            let Some((_, old_value)) = known.get(at) else { continue };
            self.pair(old_value, value, depth);
            next = at + 1;
        }
    }

    /// Keeps the run of equal bytes around these two offsets, as far as no piece covers it yet.
    fn keep_around(&mut self, old_at: usize, new_at: usize) {
        let covered = self.done.saturating_sub(new_at);
        let old_at = old_at + covered;
        let new_at = new_at + covered;
        let Some((old_before, old_after)) = self.old.split_at_checked(old_at) else { return };
        let new_before = self.new[self.done..new_at].iter().rev();
        let before = old_before.iter().rev().zip(new_before).take_while(|(a, b)| a == b).count();
        let after = common_prefix(old_after, &self.new[new_at..]);
        if before + after < RUN_BYTES_MIN {
            return;
        }

        self.insert_until(new_at - before);
        let from = narrow(old_at - before);
        let keep = narrow(before + after);
        self.pieces.push(Piece { from, keep, insert: 0 });
        self.done = new_at + after;
    }

    fn insert_until(&mut self, end: usize) {
        let bytes = &self.new[self.done..end];
        let insert = narrow(bytes.len());
        match self.pieces.last_mut() {
            Some(last) => last.insert += insert,
            None if insert > 0 => self.pieces.push(Piece { insert, ..Piece::default() }),
            None => {}
        }
        self.inserted.extend_from_slice(bytes);
        self.done = end;
    }
}

/// The names and values of an object's fields or of a list's items. An item is its own name.
fn children(json: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    raw::fields(json).chain(raw::items(json).map(|item| (item, item)))
}

fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    const BLOCK: usize = 32;
    let blocks = one.as_chunks::<BLOCK>().0.iter().zip(other.as_chunks::<BLOCK>().0);
    let start = blocks.take_while(|(a, b)| a == b).count() * BLOCK;
    start + one[start..].iter().zip(&other[start..]).take_while(|(a, b)| a == b).count()
}

fn offset(text: &[u8], part: &[u8]) -> usize {
    part.as_ptr().addr() - text.as_ptr().addr()
}

fn narrow(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a body is smaller than 4 GiB")
}
