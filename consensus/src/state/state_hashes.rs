//! Keeps the recent state hashes by log index, so that members can compare them.
use crate::limits::HASHES_KEPT;
use model::revision::Revision;
use std::collections::{BTreeMap, VecDeque};
use store::view::StateHash;

/// The hashes of the newest entries.
#[derive(Default)]
pub(crate) struct StateHashes {
    own: VecDeque<(u64, Revision, StateHash)>,
    /// The majority's hashes at indexes that this member has not reached yet.
    expected: BTreeMap<u64, StateHash>,
}

impl StateHashes {
    /// Records the revision and the hash at `index`. If the majority has another hash there,
    /// returns that as the error.
    pub(crate) fn note(
        &mut self,
        index: u64,
        revision: Revision,
        hash: StateHash,
    ) -> Result<(), StateHash> {
        self.own.push_back((index, revision, hash));
        if self.own.len() > HASHES_KEPT {
            self.own.pop_front();
        }
        while let Some(first) = self.expected.first_entry()
            && *first.key() <= index
        {
            let (at, expected) = first.remove_entry();
            if at == index && expected != hash {
                return Err(expected);
            }
        }
        Ok(())
    }

    pub(crate) fn at(&self, index: u64) -> Option<StateHash> {
        self.state_at(index).map(|(_, hash)| hash)
    }

    /// The revision and the hash after the entry at `index`, if it is one of the newest.
    pub(crate) fn state_at(&self, index: u64) -> Option<(Revision, StateHash)> {
        let position = self.own.binary_search_by_key(&index, |(index, _, _)| *index).ok()?;
        self.own.get(position).map(|(_, revision, hash)| (*revision, *hash))
    }

    pub(crate) fn newest(&self) -> Option<(u64, StateHash)> {
        self.own.back().map(|(index, _, hash)| (*index, *hash))
    }

    /// Records that a majority has `hash` at `index`. If this member has another hash there,
    /// returns that as the error.
    pub(crate) fn expect(&mut self, index: u64, hash: StateHash) -> Result<(), StateHash> {
        match self.at(index) {
            Some(own) if own == hash => Ok(()),
            Some(own) => Err(own),
            None => {
                if self.own.back().is_none_or(|(newest, _, _)| *newest < index) {
                    self.expected.insert(index, hash);
                    while self.expected.len() > HASHES_KEPT {
                        self.expected.pop_first();
                    }
                }
                Ok(())
            }
        }
    }

    /// Forgets this member's hashes, after a snapshot replaced its state.
    pub(crate) fn clear(&mut self) {
        self.own.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_mismatch_is_detected_before_and_after_its_index_is_applied() {
        let mut hashes = StateHashes::default();
        assert_eq!(hashes.note(1, Revision(1), StateHash(10)), Ok(()));
        assert_eq!(hashes.expect(1, StateHash(10)), Ok(()));
        assert_eq!(hashes.expect(1, StateHash(11)), Err(StateHash(10)));
        assert_eq!(hashes.expect(3, StateHash(30)), Ok(()));
        assert_eq!(hashes.note(2, Revision(2), StateHash(20)), Ok(()));
        assert_eq!(hashes.note(3, Revision(3), StateHash(31)), Err(StateHash(30)));
        assert_eq!(hashes.state_at(2), Some((Revision(2), StateHash(20))));
        assert_eq!(hashes.newest(), Some((3, StateHash(31))));
    }
}
