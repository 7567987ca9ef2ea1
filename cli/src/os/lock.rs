//! The lock that lets one `rutter up` use a directory. Others can ask whether it is held without
//! taking it (`F_OFD_GETLK`).
use crate::failure::Failure;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use std::fs::File;
use std::path::Path;

const FILE: &str = "up.lock";
const WHOLE_FILE: libc::flock = crate::named::background::whole_file();

/// Locks `dir` until the result is dropped.
pub(crate) fn lock(dir: &Path) -> Result<File, Failure> {
    let path = dir.join(FILE);
    let file = File::options().create(true).append(true).open(&path).map_err(|error| {
        Failure::new(
            format!("{}: {error}", path.display()),
            "choose a writable directory with --dir",
        )
    })?;
    fcntl(&file, FcntlArg::F_OFD_SETLK(&WHOLE_FILE)).map_err(|_| {
        Failure::new(
            format!("{} is in use by another `rutter up`", dir.display()),
            "stop that one, or choose another --dir",
        )
    })?;
    Ok(file)
}

/// Whether a `rutter up` runs in `dir`.
pub(crate) fn is_locked(dir: &Path) -> bool {
    let mut found = WHOLE_FILE;
    File::open(dir.join(FILE))
        .is_ok_and(|file| fcntl(&file, FcntlArg::F_OFD_GETLK(&mut found)).is_ok())
        && found.l_type == WHOLE_FILE.l_type
}
