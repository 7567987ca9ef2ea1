//! Writes the files of a backup into a new directory, which becomes a volume by one rename.
use crate::image::attributes::set_extended;
use crate::tree;
use messages::volume_copy::{FileEntry, FilePart, decode, parent};
use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::time::TimeSpec;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ffi::{CString, OsStr};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

/// No volume has this name.
const INCOMING: &str = ".incoming";

pub(crate) struct IncomingVolume {
    /// The PersistentVolume.
    pub(crate) volume: Value,
    dir: PathBuf,
    /// What was created, by its path. Only these directories get entries, so no link is followed.
    entries: BTreeMap<String, FileEntry>,
}

impl IncomingVolume {
    /// Removes what earlier attempts for this volume have left. They then fail.
    pub(crate) fn new(root: &Path, name: &str, copy: u32, volume: Value) -> io::Result<Self> {
        let attempts = root.join(INCOMING).join(name);
        tree::remove(&attempts)?;
        fs::create_dir_all(root)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&attempts)?;
        Ok(Self { volume, dir: attempts.join(copy.to_string()), entries: BTreeMap::new() })
    }

    pub(crate) fn put(&mut self, FilePart { entry, offset, content }: FilePart) -> io::Result<()> {
        let place = self.place(&entry.path);
        let about =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", entry.path));
        match self.entries.get(&entry.path) {
            Some(known) if *known == entry => {}
            Some(_) => return Err(about(ErrorKind::AlreadyExists.into())),
            None => {
                self.create(&entry, &place).map_err(about)?;
                self.entries.insert(entry.path.clone(), entry.clone());
            }
        }
        if content.is_empty() {
            return Ok(());
        }
        let bytes = api::format::base64::decode(&content).filter(|_| entry.is_file());
        let bytes = bytes.ok_or(ErrorKind::InvalidInput)?;
        let file = File::options().write(true).open(place);
        file.and_then(|file| file.write_all_at(&bytes, offset)).map_err(about)
    }

    /// Gives all entries their owners, rights and times, and moves the directory to `target`.
    pub(crate) fn commit(&mut self, target: &Path) -> io::Result<()> {
        let disk = File::open(&self.dir)?;
        for entry in self.entries.values().rev() {
            apply_metadata(entry, &self.place(&entry.path)).map_err(|error| {
                io::Error::new(error.kind(), format!("{}: {error}", entry.path))
            })?;
        }
        nix::unistd::syncfs(disk)?;
        rt::durable::rename(&self.dir, target)
    }

    fn create(&self, entry: &FileEntry, place: &Path) -> io::Result<()> {
        let is_known = |path: Option<&str>, is_kind: fn(&FileEntry) -> bool| {
            path.and_then(|path| self.entries.get(path)).is_some_and(is_kind)
        };
        let is_top = entry.path.is_empty() && entry.is_dir();
        if !is_top && !is_known(parent(&entry.path), FileEntry::is_dir) {
            return Err(ErrorKind::InvalidInput.into());
        }
        match entry.link.as_deref() {
            Some(target) if entry.is_symlink() => {
                symlink(OsStr::from_bytes(&decode(target)), place)
            }
            Some(first) if is_known(Some(first), FileEntry::is_file) => {
                fs::hard_link(self.place(first), place)
            }
            Some(_) => Err(ErrorKind::InvalidInput.into()),
            None if entry.is_dir() => fs::create_dir(place),
            None if entry.is_file() => File::create_new(place)?.set_len(entry.size),
            None => {
                let kind = SFlag::from_bits_truncate(entry.mode) & SFlag::S_IFMT;
                Ok(mknod(place, kind, Mode::S_IRUSR, entry.device.unwrap_or(0))?)
            }
        }
    }

    fn place(&self, path: &str) -> PathBuf {
        self.dir.join(OsStr::from_bytes(&decode(path)))
    }
}

impl Drop for IncomingVolume {
    fn drop(&mut self) {
        tree::remove_or_warn(&self.dir);
    }
}

/// A new owner clears setuid bits and capabilities, so it comes first.
fn apply_metadata(entry: &FileEntry, place: &Path) -> io::Result<()> {
    // The pods of an agent without root all run as its own user.
    if nix::unistd::geteuid().is_root() {
        lchown(place, Some(entry.uid), Some(entry.gid))?;
    }
    for (name, value) in &entry.attributes {
        set_extended(place, &CString::new(decode(name))?, &decode(value))?;
    }
    if !entry.is_symlink() {
        fs::set_permissions(place, Permissions::from_mode(entry.mode))?;
    }
    let modified = TimeSpec::new(entry.modified.0, entry.modified.1);
    Ok(utimensat(AT_FDCWD, place, &modified, &modified, UtimensatFlags::NoFollowSymlink)?)
}
