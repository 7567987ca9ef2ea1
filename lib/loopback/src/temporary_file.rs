//! A file for another process of the same user, such as a kubeconfig.
use rt::IgnoreError as _;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

/// A file with mode 0600 that is removed on drop.
pub struct TemporaryFile(pub PathBuf);

/// The file could not be written.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
pub struct TemporaryFileError {
    path: PathBuf,
    source: std::io::Error,
}

impl TemporaryFile {
    /// Writes `text` to a new file in the system's temporary directory.
    pub fn new(text: &str) -> Result<Self, TemporaryFileError> {
        let path = std::env::temp_dir().join(format!("rutter-asof-{:016x}", rt::random()));
        let file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let written = file.and_then(|mut file| {
            let temporary = Self(path.clone());
            file.write_all(text.as_bytes()).map(|()| temporary)
        });
        written.map_err(|source| TemporaryFileError { path, source })
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0).ignore_error("the command may have removed it");
    }
}
