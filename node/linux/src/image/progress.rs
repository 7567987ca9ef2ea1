//! Reports how much of an archive or a layer has been read.
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

/// Receives the name of a step, the bytes that it has read, and the bytes that it will read (0 for
/// a pipe).
pub type Progress = dyn Fn(&str, u64, u64) + Send + Sync;

/// Bytes that are read, and reported, at once.
const READ_BYTES: usize = 256 * 1024;

struct ProgressReader<'a> {
    file: File,
    step: &'a str,
    done: u64,
    total: u64,
    progress: &'a Progress,
}

/// Opens a file whose reading is reported to `progress` as `step`.
pub(super) fn open<'a>(
    path: &Path,
    step: &'a str,
    progress: &'a Progress,
) -> io::Result<impl io::BufRead + use<'a>> {
    report(File::open(path)?, step, progress)
}

/// Like `open`, for a file that is open already.
pub(super) fn report<'a>(
    file: File,
    step: &'a str,
    progress: &'a Progress,
) -> io::Result<impl io::BufRead + use<'a>> {
    let total = file.metadata()?.len();
    Ok(BufReader::with_capacity(
        READ_BYTES,
        ProgressReader { file, step, done: 0, total, progress },
    ))
}

impl Read for ProgressReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.done += count as u64;
        (self.progress)(self.step, self.done, self.total);
        Ok(count)
    }
}
