//! Reads single commands and writes of a record, without decoding the others if its version allows.
use super::v2::{self, Outline};
use super::{error::RecordError, v1};
use crate::cluster::Format;
use crate::command::{Command, Write};
use bytes::Bytes;
use std::ops::Range;

/// An entry whose writes are counted over all its commands.
pub struct LazyEntry(Parts);

enum Parts {
    Encoded(Bytes, Outline),
    /// The commands without their writes, each with its positions in the writes.
    Decoded(Vec<(Command, Range<usize>)>, Vec<Write>),
}

impl LazyEntry {
    /// Finds the parts of a record.
    ///
    /// # Errors
    /// If the record is invalid. An invalid part may be noticed only when it is read.
    pub fn new(record: &Bytes) -> Result<Self, RecordError> {
        if let Some(outline) = Outline::of_version_2(record) {
            return Ok(Self(Parts::Encoded(record.clone(), outline)));
        }
        if record.first() != Some(&Format::V1.0) {
            return Err(RecordError::Damaged("its parts cannot be found".into()));
        }
        let mut commands = Vec::new();
        let mut writes = Vec::new();
        for mut command in v1::decode(record)?.commands {
            let first = writes.len();
            writes.append(&mut command.writes);
            commands.push((command, first..writes.len()));
        }
        Ok(Self(Parts::Decoded(commands, writes)))
    }

    /// Returns `None` if the write is missing or invalid.
    #[must_use]
    pub fn write(&self, position: usize) -> Option<Write> {
        match &self.0 {
            Parts::Encoded(record, outline) => {
                v2::decode_write(&record.slice(outline.writes.get(position)?.clone()))
            }
            Parts::Decoded(_, writes) => writes.get(position).cloned(),
        }
    }

    /// Returns the command of the write at `position` without its writes, and their positions.
    #[must_use]
    pub fn command_of(&self, position: usize) -> Option<(Command, Range<usize>)> {
        fn find<T: Clone>(all: &[(T, Range<usize>)], position: usize) -> Option<(T, Range<usize>)> {
            all.get(all.partition_point(|(_, writes)| writes.end <= position)).cloned()
        }
        match &self.0 {
            Parts::Encoded(record, outline) => {
                let (command, writes) = find(&outline.commands, position)?;
                Some((v2::decode_command(&record.slice(command))?, writes))
            }
            Parts::Decoded(commands, _) => find(commands, position),
        }
    }
}
