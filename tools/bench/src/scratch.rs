//! A temporary directory on a real disk, removed on drop.
use cli::failure::Failure;
use std::path::{Path, PathBuf};

pub(crate) struct ScratchDir(PathBuf);

impl ScratchDir {
    pub(crate) fn create() -> Result<Self, Failure> {
        // Not in /tmp, which may be a tmpfs where fsync is free.
        let path = std::env::current_dir()
            .unwrap_or_default()
            .join(format!(".rutter-bench-{:x}", rt::random()));
        let bad = |error| {
            Failure::new(
                format!("{}: {error}", path.display()),
                "run the benchmark in a writable directory",
            )
        };
        std::fs::create_dir_all(&path).map_err(bad)?;
        Ok(Self(path))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // If this fails, the directory's name shows that it can be removed by hand.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
