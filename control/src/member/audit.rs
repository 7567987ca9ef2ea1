//! Writes audit events to a local file as JSON lines, and rotates it by size. If the disk falls
//! behind, new requests wait, or events are dropped and counted by the API server
//! (`--audit-log-mode` of kube-apiserver).
use crate::config::AuditFile;
use crate::error::{Cause, ControlError, PathError};
use crate::limits::{AUDIT_BATCH_WAIT, AUDIT_BYTES_MAX};
use api::audit::Policy;
use apiserver::interfaces::audit_sink::{AuditConfig, Sink};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::Notify;

/// Reads the policy and opens the log file.
///
/// # Errors
/// If the policy is invalid or a file cannot be opened.
pub(crate) fn open(config: &AuditFile) -> Result<AuditConfig, ControlError> {
    let policy = config.policy.as_deref().map(read_policy).transpose()?.unwrap_or_default();
    let log_file = RotatingFile::open(config).map_err(|why| broken(&config.log, why.into()))?;
    let waiting = Arc::new(SharedBuffer::default());
    let taken = waiting.clone();
    rt::blocking("audit", move || write_all(log_file, &taken));
    Ok(AuditConfig {
        policy: Arc::new(policy),
        sink: Arc::new(FileSink { waiting, blocking: config.blocking }),
    })
}

/// Reads and parses the file with the audit policy.
fn read_policy(path: &Path) -> Result<Policy, ControlError> {
    let text = rt::input::read_text(path).map_err(|why| broken(path, why.into()))?;
    Policy::parse(&text).map_err(|why| broken(path, why.into()))
}

fn broken(path: &Path, cause: Cause) -> ControlError {
    ControlError::Audit(PathError::new(path, cause))
}

/// Lines that wait for the writer. The first line wakes it and it then collects a batch, because a
/// wake-up costs a request more than its event does.
#[derive(Default)]
struct SharedBuffer {
    lines: Mutex<Lines>,
    some: Condvar,
    /// Notified when the writer takes a batch.
    taken: Notify,
}

#[derive(Default)]
struct Lines {
    waiting: Vec<u8>,
    /// No more lines will be added.
    closed: bool,
}

impl SharedBuffer {
    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock()
    }

    /// Waits for a batch; `None` when the buffer is closed and empty.
    fn take(&self) -> Option<Vec<u8>> {
        let none = |lines: &mut Lines| lines.waiting.is_empty() && !lines.closed;
        let mut lines = self.lines();
        self.some.wait_while(&mut lines, none);
        self.some.wait_while_for(&mut lines, |lines| !lines.closed, AUDIT_BATCH_WAIT);
        let taken = std::mem::take(&mut lines.waiting);
        drop(lines);
        self.taken.notify_waiters();
        (!taken.is_empty()).then_some(taken)
    }
}

struct FileSink {
    waiting: Arc<SharedBuffer>,
    blocking: bool,
}

impl FileSink {
    fn full(&self) -> bool {
        self.waiting.lines().waiting.len() > AUDIT_BYTES_MAX
    }
}

impl Sink for FileSink {
    fn take(&self, line: Bytes) -> bool {
        let mut lines = self.waiting.lines();
        let first = lines.waiting.is_empty();
        // In blocking mode requests wait before they start, so events of running requests are
        // always accepted.
        if !self.blocking && !first && lines.waiting.len() + line.len() > AUDIT_BYTES_MAX {
            return false;
        }
        lines.waiting.extend_from_slice(&line);
        drop(lines);
        if first {
            self.waiting.some.notify_one();
        }
        true
    }

    fn wait_for_capacity(&self) -> Option<BoxFuture<'_, ()>> {
        (self.blocking && self.full()).then(|| {
            async move {
                loop {
                    let taken = self.waiting.taken.notified();
                    if !self.full() {
                        return;
                    }
                    taken.await;
                }
            }
            .boxed()
        })
    }
}

impl Drop for FileSink {
    fn drop(&mut self) {
        self.waiting.lines().closed = true;
        self.waiting.some.notify_one();
    }
}

/// Writes batches until the buffer is closed.
fn write_all(mut log_file: RotatingFile, waiting: &SharedBuffer) {
    let mut failing = false;
    while let Some(lines) = waiting.take() {
        let written = log_file.write(&lines);
        if let (Err(error), false) = (&written, failing) {
            tracing::warn!(
                path = %log_file.path.display(), %error,
                "cannot write the audit log: events are dropped until it is writable again"
            );
        }
        failing = written.is_err();
    }
}

/// A log file and its backups: `audit.log`, `audit.log.1` (the newest backup), `audit.log.2`, …
struct RotatingFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    bytes_max: u64,
    old: u32,
}

impl RotatingFile {
    fn open(config: &AuditFile) -> io::Result<Self> {
        let file = append(&config.log)?;
        let bytes = file.metadata()?.len();
        Ok(Self {
            path: config.log.clone(),
            file,
            bytes,
            bytes_max: config.bytes_max,
            old: config.old,
        })
    }

    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if self.bytes > 0 && self.bytes.saturating_add(line.len() as u64) > self.bytes_max {
            self.rotate()?;
        }
        self.file.write_all(line)?;
        self.bytes += line.len() as u64;
        Ok(())
    }

    /// Begins an empty file.
    fn rotate(&mut self) -> io::Result<()> {
        // The file is missing if somebody has moved it, or if the last rotation could not create
        // it. Another shift would then only overwrite an old file.
        if self.path.try_exists()? {
            self.shift_files()?;
        }
        self.file = append(&self.path)?;
        self.bytes = 0;
        Ok(())
    }

    /// Renames each file to the next number, the oldest first.
    fn shift_files(&self) -> io::Result<()> {
        let name = |number| numbered(&self.path, number);
        for number in (1..self.old).rev() {
            if name(number).try_exists()? {
                std::fs::rename(name(number), name(number + 1))?;
            }
        }
        if self.old > 0 {
            std::fs::rename(&self.path, name(1))
        } else {
            std::fs::remove_file(&self.path)
        }
    }
}

fn append(path: &Path) -> io::Result<File> {
    // The file may contain request and response bodies.
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}

/// Returns the path of a rotated file, such as `audit.log.2`.
fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(format!(".{number}"));
    PathBuf::from(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_buffer_blocks_requests_or_drops_events() {
        let line = Bytes::from(vec![b'x'; AUDIT_BYTES_MAX + 1]);
        let queue = |blocking| FileSink { waiting: Arc::new(SharedBuffer::default()), blocking };
        let blocking_sink = queue(true);
        let dropping_sink = queue(false);
        assert!(
            blocking_sink.wait_for_capacity().is_none()
                && blocking_sink.take(line.clone())
                && blocking_sink.take(line.clone())
        );
        let mut waiting = blocking_sink.wait_for_capacity().expect("it is full");
        assert!((&mut waiting).now_or_never().is_none());
        assert_eq!(
            blocking_sink.waiting.take().map(|lines| lines.len()),
            Some(2 * line.len()),
            "nothing is lost"
        );
        assert!(waiting.now_or_never().is_some());
        assert!(
            dropping_sink.take(line.clone())
                && !dropping_sink.take(line)
                && dropping_sink.wait_for_capacity().is_none()
        );
    }

    #[test]
    fn rotation_deletes_the_oldest_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = dir.path().join("audit.log");
        let config =
            AuditFile { policy: None, log: log.clone(), bytes_max: 10, old: 2, blocking: true };
        let mut log_file = RotatingFile::open(&config).expect("it opens");
        for line in ["one one\n", "two two\n", "three three three\n", "four\n", "five\n"] {
            log_file.write(line.as_bytes()).expect("it is written");
        }
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap_or_default();
        assert_eq!(read("audit.log"), "four\nfive\n");
        assert_eq!(
            (read("audit.log.1").as_str(), read("audit.log.2").as_str()),
            ("three three three\n", "two two\n")
        );
        assert!(!dir.path().join("audit.log.3").exists());
        drop(log_file);
        RotatingFile::open(&config).expect("it opens again").write(b"six\n").expect("written");
        assert_eq!(read("audit.log"), "six\n", "the size of the existing file counts");

        let mut log_file = RotatingFile::open(&config).expect("it opens again");
        std::fs::remove_file(&log).expect("it exists");
        log_file.write(b"seven seven\n").expect("a missing file is created again");
        assert_eq!(read("audit.log"), "seven seven\n");
        assert_eq!(read("audit.log.2"), "three three three\n", "no old file is lost");
    }
}
