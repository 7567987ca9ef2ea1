//! Finds the `rutter` program that the benchmarks start.
use cli::failure::Failure;
use nix::unistd::{AccessFlags, access};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

const REMEDY: &str = "give the path of a rutter program with --program";

static CHOSEN: OnceLock<PathBuf> = OnceLock::new();

/// Replaces the default. Fails unless `path` is an executable file.
pub(crate) fn choose(path: &Path) -> Result<(), Failure> {
    CHOSEN.set(executable(path)?).expect("the flag is read once");
    Ok(())
}

/// The absolute path of the chosen program, or else of `rutter` beside this program.
pub(crate) fn program() -> Result<PathBuf, Failure> {
    if let Some(chosen) = CHOSEN.get() {
        return Ok(chosen.clone());
    }
    let own = std::env::current_exe().map_err(|error| Failure::new(error, REMEDY))?;
    executable(&own.with_file_name("rutter"))
}

fn executable(path: &Path) -> Result<PathBuf, Failure> {
    match path.canonicalize() {
        Ok(path) if path.is_file() && access(&path, AccessFlags::X_OK).is_ok() => Ok(path),
        _ => Err(Failure::new(format!("{} is not an executable file", path.display()), REMEDY)),
    }
}
