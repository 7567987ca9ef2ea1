//! The owner, mode, times and extended attributes of a file in an image. No function follows a
//! symlink at the end of a path.
use nix::errno::Errno;
use nix::fcntl::AT_FDCWD;
use nix::libc;
use nix::sys::stat::{UtimensatFlags, futimens, utimensat};
use nix::sys::time::TimeSpec;
use std::ffi::{CStr, CString};
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::LazyLock;

/// Saves a system call for each file.
static IS_ROOT: LazyLock<bool> = LazyLock::new(|| nix::unistd::geteuid().is_root());

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Attributes {
    pub(super) user: u32,
    pub(super) group: u32,
    pub(super) mode: u32,
    /// `None` leaves the file's times as they are.
    pub(super) times: Option<Times>,
    /// Names and values.
    pub(super) extended: Vec<(CString, Vec<u8>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Times {
    pub(super) accessed: TimeSpec,
    pub(super) modified: TimeSpec,
}

impl Attributes {
    /// Reads the attributes of the file at `path`, which `meta` describes.
    pub(super) fn read(path: &Path, meta: &Metadata) -> io::Result<Self> {
        let mut extended = Vec::new();
        for name in extended_names(path)? {
            extended.extend(extended_value(path, &name)?.map(|value| (name, value)));
        }
        let times = Some(Times::of(meta));
        Ok(Self { user: meta.uid(), group: meta.gid(), mode: meta.mode(), times, extended })
    }

    /// Gives the attributes to a file. Without root, the file keeps its owner and stays readable,
    /// and a directory stays writable.
    pub(super) fn apply(&self, path: &Path) -> io::Result<()> {
        let is_root = *IS_ROOT;
        // A new owner clears the setuid bit and the capabilities, so it comes first.
        if is_root {
            std::os::unix::fs::lchown(path, Some(self.user), Some(self.group))?;
        }

        // `trusted.overlay.redirect` and its relatives would instruct overlayfs.
        let allowed =
            self.extended.iter().filter(|(name, _)| !name.as_bytes().starts_with(b"trusted."));
        for (name, value) in allowed {
            match set_extended(path, name, value) {
                // The file system, the type of the file or the agent's rights exclude it.
                Ok(()) | Err(Errno::EOPNOTSUPP | Errno::EPERM | Errno::EACCES) => {}
                Err(error) => return Err(error.into()),
            }
        }

        let meta = fs::symlink_metadata(path)?;
        if !meta.is_symlink() {
            fs::set_permissions(path, Permissions::from_mode(self.mode_of(&meta)))?;
        }
        self.times.map_or(Ok(()), |times| times.apply(path))
    }

    /// Like `apply`, for a new file or directory that gets no extended attributes. It often has
    /// the right owner and mode already, and asking costs less than a change.
    pub(super) fn apply_to_new_file(&self, file: &File) -> io::Result<()> {
        let is_root = *IS_ROOT;
        let meta = file.metadata()?;
        if is_root && (meta.uid() != self.user || meta.gid() != self.group) {
            std::os::unix::fs::fchown(file, Some(self.user), Some(self.group))?;
        }
        let mode = self.mode_of(&meta);
        if meta.mode() & 0o7777 != mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        self.times.map_or(Ok(()), |times| times.apply_to(file))
    }

    /// The mode, with the rights that an agent without root needs for such a file.
    fn mode_of(&self, meta: &Metadata) -> u32 {
        let needed = match (*IS_ROOT, meta.is_dir()) {
            (true, _) => 0,
            (false, true) => 0o700,
            (false, false) => 0o400,
        };
        self.mode & 0o7777 | needed
    }
}

impl Times {
    pub(super) fn of(meta: &Metadata) -> Self {
        Self {
            accessed: TimeSpec::new(meta.atime(), meta.atime_nsec()),
            modified: TimeSpec::new(meta.mtime(), meta.mtime_nsec()),
        }
    }

    pub(super) fn apply_to(self, file: &File) -> io::Result<()> {
        Ok(futimens(file, &self.accessed, &self.modified)?)
    }

    pub(super) fn apply(self, path: &Path) -> io::Result<()> {
        let flags = UtimensatFlags::NoFollowSymlink;
        Ok(utimensat(AT_FDCWD, path, &self.accessed, &self.modified, flags)?)
    }
}

pub(crate) fn set_extended(path: &Path, name: &CStr, value: &[u8]) -> Result<(), Errno> {
    let path = c_path(path)?;
    // SAFETY: both strings end in a zero byte, and the value has the given length.
    let result = unsafe {
        libc::lsetxattr(path.as_ptr(), name.as_ptr(), value.as_ptr().cast(), value.len(), 0)
    };
    Errno::result(result).map(drop)
}

/// The value of an extended attribute, or `None` if the file lacks it.
pub(crate) fn extended_value(path: &Path, name: &CStr) -> io::Result<Option<Vec<u8>>> {
    let path = c_path(path)?;
    // SAFETY: both strings end in a zero byte, and the buffer has the given length.
    read_sized(|buffer| unsafe {
        libc::lgetxattr(path.as_ptr(), name.as_ptr(), buffer.as_mut_ptr().cast(), buffer.len())
    })
}

pub(crate) fn extended_names(path: &Path) -> io::Result<Vec<CString>> {
    let path = c_path(path)?;
    // SAFETY: the path ends in a zero byte, and the buffer has the given length.
    let list = read_sized(|buffer| unsafe {
        libc::llistxattr(path.as_ptr(), buffer.as_mut_ptr().cast(), buffer.len())
    })?;
    let list = list.unwrap_or_default();
    let names = list.split_inclusive(|byte| *byte == 0);
    names.map(|name| CString::from_vec_with_nul(name.to_vec()).map_err(io::Error::other)).collect()
}

/// Makes a system call twice: with an empty buffer, for which it returns the size, and to fill one.
fn read_sized(call: impl Fn(&mut [u8]) -> isize) -> io::Result<Option<Vec<u8>>> {
    let size = match Errno::result(call(&mut [])) {
        Err(Errno::ENODATA | Errno::EOPNOTSUPP) => return Ok(None),
        result => result?,
    };
    let mut buffer = vec![0; size.unsigned_abs()];
    let size = Errno::result(call(&mut buffer))?;
    buffer.truncate(size.unsigned_abs());
    Ok(Some(buffer))
}

fn c_path(path: &Path) -> Result<CString, Errno> {
    CString::new(path.as_os_str().as_bytes()).map_err(|_| Errno::EINVAL)
}
