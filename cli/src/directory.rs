//! Lists directories, and keeps those with keys out of git. A missing directory is empty, but one
//! that cannot be read is an error.
use crate::failure::Failure;
use rt::durable::{self, Readers};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The folder of this user's named clusters, and of a symbolic link to the directory of each
/// running `rutter up` (XDG Base Directory Specification).
pub(crate) fn state_dir() -> Option<PathBuf> {
    let variable =
        |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let home = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
    Some(home?.join("rutter"))
}

/// The paths in `dir`, sorted by name.
pub(crate) fn entries(dir: &Path) -> Result<Vec<PathBuf>, Failure> {
    let listed: io::Result<Vec<PathBuf>> = match std::fs::read_dir(dir) {
        Ok(entries) => entries.map(|entry| Ok(entry?.path())).collect(),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    };
    let mut paths = listed.map_err(|error| {
        let next = "check that the directory is readable, and use sudo if it belongs to root";
        Failure::new(format!("{}: {error}", dir.display()), next)
    })?;
    paths.sort();
    Ok(paths)
}

/// The directories in `dir`, sorted by name, without the `lost+found` of a file system.
pub(crate) fn folders(dir: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut paths = entries(dir)?;
    paths.retain(|path| path.is_dir() && !path.ends_with("lost+found"));
    Ok(paths)
}

/// Writes a `.gitignore` with `patterns` into a directory that gets keys, because that is often
/// within a user's project. One that exists already is the user's, and stays.
pub(crate) fn exclude_from_git(dir: &Path, patterns: &[&str]) -> io::Result<()> {
    let path = dir.join(".gitignore");
    if path.try_exists()? {
        return Ok(());
    }
    let text = format!("# Rutter keeps private keys here.\n{}\n", patterns.join("\n"));
    durable::write(&path, text.as_bytes(), Readers::All)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_directory_counts_as_empty() {
        let dir = tempfile::tempdir().expect("a directory");
        let nodes = dir.path().join("nodes");
        assert!(folders(&nodes).expect("it may be missing").is_empty());

        std::fs::write(&nodes, "").expect("writes");
        assert!(folders(&nodes).is_err());
    }
}
