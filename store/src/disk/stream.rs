//! `Read` and `Write` for a file on a `Disk`. The caller creates and syncs the file.
use crate::disk::{Disk, DiskError};
use std::io::{self, Read, Write};
use std::sync::Arc;

/// One file of a disk. Writes append to the file, and each read continues after the previous one.
pub struct Stream {
    disk: Arc<dyn Disk>,
    name: String,
    at: u64,
}

impl Stream {
    /// Reads start at the file's first byte. The file is neither created nor checked here.
    pub fn new(disk: Arc<dyn Disk>, name: impl Into<String>) -> Self {
        Self { disk, name: name.into(), at: 0 }
    }
}

impl From<DiskError> for io::Error {
    /// Wraps the error, so that `io::Error::downcast` can return it.
    fn from(error: DiskError) -> Self {
        Self::other(error)
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.disk.append(&self.name, bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Stream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let part = self.disk.read_at(&self.name, self.at, bytes.len())?;
        bytes[..part.len()].copy_from_slice(&part);
        self.at += part.len() as u64;
        Ok(part.len())
    }
}
