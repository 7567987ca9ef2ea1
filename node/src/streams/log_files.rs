//! Reads a container's log files as one byte stream, oldest first, across rotations.
use crate::limits::{LOG_FILE_MAX, LOG_OPEN_FILES_MAX};
use crate::runtime::container_log;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub(super) struct LogFiles {
    path: PathBuf,
    /// The files still to be read, in order.
    files: VecDeque<File>,
    /// Device and inode of the newest opened file.
    newest: Option<(u64, u64)>,
}

impl LogFiles {
    /// Opens the log at `path` and its rotated file. A missing log is empty until it is created.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let mut rotated = Self { path: path.to_owned(), files: VecDeque::new(), newest: None };
        rotated.advance()?;
        Ok(rotated)
    }

    /// Reads the next bytes of the open files. Returns 0 at the current end of the log.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(file) = self.files.front_mut() {
            match file.read(buffer) {
                Ok(0) if self.files.len() > 1 => {
                    self.files.pop_front();
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                other => return other,
            }
        }
        Ok(0)
    }

    /// Reads like `read`, and continues with the files that rotations create.
    ///
    /// # Errors
    /// Also if the reader is so slow that a file may have been deleted before it was opened.
    pub(super) fn follow(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.files.len() < LOG_OPEN_FILES_MAX {
            self.advance()?;
        }
        let count = self.read(buffer)?;
        if count == 0 && self.may_lack_later_files()? {
            return Err(io::Error::other("the log was deleted before its client had read it"));
        }
        Ok(count)
    }

    /// Returns whether the newest open file is deleted, and is large enough to have been rotated
    /// before.
    fn may_lack_later_files(&self) -> io::Result<bool> {
        let Some(newest) = self.files.back() else { return Ok(false) };
        let metadata = newest.metadata()?;
        Ok(metadata.nlink() == 0 && metadata.len() >= LOG_FILE_MAX)
    }

    /// Opens the new file after a rotation. The old file is finished first, because it may have
    /// grown.
    fn advance(&mut self) -> io::Result<()> {
        let Some((file, newest)) =
            open(&self.path)?.filter(|(_, number)| self.newest != Some(*number))
        else {
            // A CRI runtime creates the new file some time after the old one was renamed.
            if self.newest.is_none()
                && let Some((file, number)) = open(&container_log::rotated(&self.path))?
            {
                self.files.push_back(file);
                self.newest = Some(number);
            }
            return Ok(());
        };
        let older = open(&container_log::rotated(&self.path))?;
        let older = older.filter(|(_, number)| *number != newest && self.newest != Some(*number));
        // The files have no numbers, so two rotations cannot be told from three, which lose a file.
        if older.is_some() && self.newest.is_some() {
            return Err(io::Error::other("the log is rotated faster than its client reads it"));
        }
        self.files.extend(older.map(|(file, _)| file));
        self.files.push_back(file);
        self.newest = Some(newest);
        Ok(())
    }

    /// Passes all current bytes to `take`, then rewinds.
    pub(super) fn scan(&mut self, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let mut buffer = vec![0; crate::limits::STREAM_FRAME_MAX];
        for file in &mut self.files {
            loop {
                match file.read(&mut buffer) {
                    Ok(0) => break,
                    Ok(count) => take(&buffer[..count]),
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            file.rewind()?;
        }
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<Option<(File, (u64, u64))>> {
    match File::open(path) {
        Ok(file) => {
            let meta = file.metadata()?;
            Ok(Some((file, (meta.dev(), meta.ino()))))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    fn rest(rotated: &mut LogFiles) -> String {
        let mut text = Vec::new();
        let mut buffer = [0; 3];
        loop {
            match rotated.follow(&mut buffer).expect("reads") {
                0 => return String::from_utf8(text).expect("text"),
                count => text.extend_from_slice(&buffer[..count]),
            }
        }
    }

    #[test]
    fn a_deleted_log_ends_in_order_only_if_it_cannot_have_been_rotated() {
        for (length, is_complete) in [(100, true), (LOG_FILE_MAX, false)] {
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join("0.log");
            File::create(&path).and_then(|file| file.set_len(length)).expect("writes");
            let mut reader = LogFiles::open(&path).expect("opens");
            container_log::remove(&path).expect("removes");

            let mut buffer = vec![0; 1 << 20];
            let mut reads = std::iter::repeat_with(|| reader.follow(&mut buffer));
            let end = reads.find(|count| !matches!(count, Ok(1..))).expect("the file ends");
            assert_eq!(end.is_ok(), is_complete);
        }
    }

    #[test]
    fn a_log_is_read_across_rotations() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("0.log");
        let write = |text: &str| {
            let mut file = File::options().create(true).append(true).open(&path).expect("opens");
            file.write_all(text.as_bytes()).expect("writes");
        };
        let rotate = || std::fs::rename(&path, path.with_extension("log.1")).expect("renames");
        let mut reader = LogFiles::open(&path).expect("opens");
        assert_eq!(rest(&mut reader), "");
        write("one ");
        assert_eq!(rest(&mut reader), "one ");
        write("two ");
        rotate();
        write("three ");
        assert_eq!(rest(&mut reader), "two three ");
        let mut stalled = LogFiles::open(&path).expect("opens");
        write("four ");
        rotate();
        write("five ");
        assert_eq!(reader.follow(&mut [0]).expect("reads"), 1);
        rotate();
        write("six ");
        assert_eq!(rest(&mut reader), "our five six ");
        assert!(stalled.follow(&mut [0]).is_err(), "a file may have been lost");
        // A new reader starts with the rotated file, and can scan ahead.
        let mut late = LogFiles::open(&path).expect("opens");
        let mut seen = Vec::new();
        late.scan(|bytes| seen.extend_from_slice(bytes)).expect("reads");
        assert_eq!((seen.as_slice(), rest(&mut late).as_str()), (&b"five six "[..], "five six "));

        rotate();
        let mut between = LogFiles::open(&path).expect("opens");
        assert_eq!(rest(&mut between), "six ", "the new file does not exist yet");
        write("seven");
        assert_eq!(rest(&mut between), "seven");
    }
}
