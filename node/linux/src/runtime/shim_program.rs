//! Chooses the program that runs as a pod's shim.
//!
//! `rutter` can be a shim itself. But the loader relocates 2 MiB of it at each start, because its
//! addresses are random, and no two processes can share those pages. So a release carries the small
//! program `rutter-shim` in a section of its file (`tools/scripts/embed-shim`). The agent copies it
//! into its directory, and starts that. Both run the same code.
//!
//! Fixed addresses, or shims that are forked from one parent, could share those pages, but would
//! give up the randomization. One shim for all pods would end all of them when it fails.
//!
//! If that copy cannot be written or executed, as on a disk with `noexec`, the agent warns and uses
//! `rutter` itself, which needs about 3 MiB more for each pod. A program without the section, as
//! from `make up` or `cargo build`, does that without a warning.
use crate::elf;
use rt::durable::{self, Readers};
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

const SECTION: &str = ".rutter.shim";
const FILE: &str = "rutter-shim";

/// Copies the shim that `binary` carries into the agent's directory, and returns its path. Returns
/// `None` if there is none, or if it cannot be written.
pub(crate) fn install(binary: &Path, dir: &Path) -> Option<PathBuf> {
    let path = dir.join(FILE);
    match copy(binary, &path) {
        Ok(has_shim) => has_shim.then_some(path),
        Err(error) => {
            tracing::warn!(
                path = %path.display(), %error,
                "cannot write the small shim; each new pod needs about 3 MiB more until the agent \
                 is restarted"
            );
            None
        }
    }
}

fn copy(binary: &Path, path: &Path) -> io::Result<bool> {
    let Some(program) = elf::section(&File::open(binary)?, SECTION)? else { return Ok(false) };
    // Running shims keep the file that a new one replaces. An equal file stays, so that old and new
    // shims share its pages.
    if !std::fs::read(path).is_ok_and(|installed| installed == program) {
        durable::write(path, &program, Readers::Owner)?;
    }
    std::fs::set_permissions(path, Permissions::from_mode(0o700))?;
    Ok(true)
}
