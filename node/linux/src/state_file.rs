//! The agent's state file on disk.
use futures::future::BoxFuture;
use node::state_file::{StateFile, StateFileError};
use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

const FILE: &str = "state";
const CLUSTER_FILE: &str = "state-cluster";

/// The file `state`, with mode 0600, in the agent's directory.
pub struct DiskStateFile {
    dir: PathBuf,
    name: &'static str,
}

impl DiskStateFile {
    /// `dir` must exist.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), name: FILE }
    }

    /// The file `state-cluster` instead, for the Services and routes of a large cluster.
    #[must_use]
    pub fn cluster(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), name: CLUSTER_FILE }
    }

    /// The next version, until it is complete.
    fn temporary(&self) -> PathBuf {
        self.dir.join(self.name).with_extension("new")
    }

    fn write(&self, content: &[u8]) -> io::Result<()> {
        let temporary = self.temporary();
        unless_missing(std::fs::remove_file(&temporary))?;
        let mut file = File::options().create_new(true).write(true).mode(0o600).open(&temporary)?;
        file.write_all(content)?;
        file.sync_all()?;
        std::fs::rename(temporary, self.dir.join(self.name))?;
        File::open(&self.dir)?.sync_all()
    }

    fn delete(&self) -> io::Result<()> {
        for path in [self.dir.join(self.name), self.temporary()] {
            unless_missing(std::fs::remove_file(path))?;
        }
        File::open(&self.dir)?.sync_all()
    }

    fn change_failed(&self, operation: &'static str, source: io::Error) -> StateFileError {
        StateFileError::Change { operation, path: self.dir.join(self.name), source }
    }
}

impl StateFile for DiskStateFile {
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, StateFileError>> {
        Box::pin(async {
            let path = self.dir.join(self.name);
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
