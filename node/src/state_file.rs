//! The interface to the one file in which an agent saves its objects, so that it can start while no
//! member answers. The kubelet has no equivalent. The agent encodes and verifies the content
//! itself.
use futures::future::BoxFuture;
use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

const FILE: &str = "state";
/// The next version, until it is complete.
const TEMPORARY: &str = "state.new";

/// Stores one byte string, which contains Secrets, across reboots. Calls may block. The agent never
/// runs two changes at once. Each error names the file and the cause.
pub trait StateFile: Send + Sync {
    /// Returns the content, or `None` if there is no file.
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, String>>;
    /// Replaces the content. After `Ok` it survives a power loss. Otherwise the file has the old or
    /// the new content.
    fn replace(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), String>>;
    /// Removes the file, even from a full disk. After `Ok` a power loss does not bring it back.
    /// Idempotent.
    fn remove(&self) -> BoxFuture<'_, Result<(), String>>;
}

/// The file `state`, with mode 0600, in the agent's directory.
pub struct DiskStateFile {
    dir: PathBuf,
}

impl DiskStateFile {
    /// `dir` must exist.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    fn write(&self, content: &[u8]) -> io::Result<()> {
        let temporary = self.dir.join(TEMPORARY);
        unless_missing(std::fs::remove_file(&temporary))?;
        let mut file = File::options().create_new(true).write(true).mode(0o600).open(&temporary)?;
        file.write_all(content)?;
        file.sync_all()?;
        std::fs::rename(temporary, self.dir.join(FILE))?;
        File::open(&self.dir)?.sync_all()
    }

    fn delete(&self) -> io::Result<()> {
        for name in [FILE, TEMPORARY] {
            unless_missing(std::fs::remove_file(self.dir.join(name)))?;
        }
        File::open(&self.dir)?.sync_all()
    }

    fn describe(&self, verb: &str, error: &io::Error) -> String {
        format!("cannot {verb} {}: {error}", self.dir.join(FILE).display())
    }
}

impl StateFile for DiskStateFile {
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, String>> {
        Box::pin(async {
            unless_missing(std::fs::read(self.dir.join(FILE)))
                .map_err(|error| self.describe("read", &error))
        })
    }

    fn replace(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(
            async move { self.write(&content).map_err(|error| self.describe("write", &error)) },
        )
    }

    fn remove(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.delete().map_err(|error| self.describe("remove", &error)) })
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
