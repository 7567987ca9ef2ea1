//! The agent's state file on disk.
use futures::future::BoxFuture;
use node::state_file::{StateFile, StateFileError};
use rt::durable::{self, Readers};
use std::io::{self, ErrorKind};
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

    fn path(&self) -> PathBuf {
        self.dir.join(self.name)
    }

    fn change_failed(&self, operation: &'static str, source: io::Error) -> StateFileError {
        StateFileError::Change { operation, path: self.path(), source }
    }
}

impl StateFile for DiskStateFile {
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, StateFileError>> {
        Box::pin(async {
            let path = self.path();
            unless_missing(std::fs::read(&path))
                .map_err(|source| StateFileError::Read { path, source })
        })
    }

    fn replace(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), StateFileError>> {
        Box::pin(async move {
            durable::write(&self.path(), &content, Readers::Owner)
                .map_err(|error| self.change_failed("write", error))
        })
    }

    fn remove(&self) -> BoxFuture<'_, Result<(), StateFileError>> {
        Box::pin(async {
            durable::remove(&self.path()).map_err(|error| self.change_failed("remove", error))
        })
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
