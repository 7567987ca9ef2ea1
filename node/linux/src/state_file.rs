//! The agent's state file on disk.
use futures::future::BoxFuture;
use node::state_file::{StateFile, StateFileError};
use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

const FILE: &str = "state";
/// The next version, until it is complete.
const TEMPORARY: &str = "state.new";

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

    fn change_failed(&self, operation: &'static str, source: io::Error) -> StateFileError {
        StateFileError::Change { operation, path: self.dir.join(FILE), source }
    }
}

impl StateFile for DiskStateFile {
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, StateFileError>> {
        Box::pin(async {
            let path = self.dir.join(FILE);
            unless_missing(std::fs::read(&path))
                .map_err(|source| StateFileError::Read { path, source })
        })
    }

    fn replace(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), StateFileError>> {
        Box::pin(
            async move { self.write(&content).map_err(|error| self.change_failed("write", error)) },
        )
    }

    fn remove(&self) -> BoxFuture<'_, Result<(), StateFileError>> {
        Box::pin(async { self.delete().map_err(|error| self.change_failed("remove", error)) })
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
