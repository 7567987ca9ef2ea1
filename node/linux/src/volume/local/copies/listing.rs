//! Lists the files of a volume while its pods may change them. It follows no symbolic link.
use crate::image::attributes::{extended_names, extended_value};
use crate::limits::VOLUME_PATH_BYTES_MAX;
use crate::tree::{Handle, Level, if_present};
use messages::volume_copy::{FileEntry, encode};
use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

/// The label belongs to the machine's policy.
const MACHINE_ATTRIBUTE: &[u8] = b"security.selinux";

#[derive(Clone, PartialEq, Eq)]
pub(super) struct ListedFile {
    /// It has no stamp yet.
    pub(super) entry: FileEntry,
    pub(super) version: ListedVersion,
}

/// Any write gives a file another version, unless it falls into the same step of the clock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ListedVersion {
    device: u64,
    inode: u64,
    size: u64,
    /// The kernel sets this time, and no program can.
    pub(super) changed: (i64, i64),
}

impl ListedVersion {
    pub(super) fn of(meta: &Metadata) -> Self {
        let changed = (meta.ctime(), meta.ctime_nsec());
        Self { device: meta.dev(), inode: meta.ino(), size: meta.len(), changed }
    }

    /// Lacks the device, whose number may change at a reboot.
    pub(super) fn stamp(self) -> String {
        format!("{}-{}-{}.{}", self.inode, self.size, self.changed.0, self.changed.1)
    }
}

/// Returns all entries in the order of their paths, so that each follows its directory. It leaves
/// out sockets, and the content of file systems that are mounted within.
pub(super) fn list(root: &Path) -> io::Result<Vec<ListedFile>> {
    let top = Handle::open(root)?;
    let device = top.meta.dev();
    let mut files = vec![describe(root, String::new(), &top.meta)?];
    let mut levels = vec![(String::new(), Level::list(top)?)];
    while let Some((prefix, level)) = levels.last_mut() {
        let Some(found) = level.entries.next().transpose()? else {
            levels.pop();
            continue;
        };
        let path = format!("{prefix}{}", encode(found.file_name().as_bytes()));
        if path.len() > VOLUME_PATH_BYTES_MAX {
            let what = format!("it has a path of more than {VOLUME_PATH_BYTES_MAX} bytes");
            return Err(io::Error::other(what));
        }
        // An entry that has just gone is not listed, and its directory has a new version.
        let Some(meta) = if_present(found.metadata())? else { continue };
        if meta.file_type().is_socket() {
            continue;
        }
        let Some(file) = if_present(describe(&found.path(), path.clone(), &meta))? else {
            continue;
        };
        files.push(file);
        if meta.is_dir()
            && meta.dev() == device
            && let Some(inner) = if_present(Handle::open(&found.path()))?
            && inner.meta.is_dir()
        {
            levels.push((path + "/", Level::list(inner)?));
        }
    }

    files.sort_unstable_by(|one, other| one.entry.path.cmp(&other.entry.path));
    let mut first_paths = BTreeMap::new();
    for ListedFile { entry, version } in files.iter_mut().filter(|file| file.entry.is_file()) {
        // `describe` has marked the files with several names.
        if entry.link.take().is_some() {
            let first = first_paths.entry(version.inode).or_insert_with(|| entry.path.clone());
            entry.link = (*first != entry.path).then(|| first.clone());
        }
    }
    Ok(files)
}

fn describe(place: &Path, path: String, meta: &Metadata) -> io::Result<ListedFile> {
    let kind = meta.file_type();
    let link = if kind.is_symlink() {
        Some(encode(fs::read_link(place)?.as_os_str().as_bytes()))
    } else {
        (kind.is_file() && meta.nlink() > 1).then(String::new)
    };
    let mut attributes = BTreeMap::new();
    for name in extended_names(place)?.iter().filter(|name| name.as_bytes() != MACHINE_ATTRIBUTE) {
        let value = extended_value(place, name)?;
        attributes.extend(value.map(|value| (encode(name.as_bytes()), encode(&value))));
    }
    let entry = FileEntry {
        path,
        mode: meta.mode(),
        uid: meta.uid(),
        gid: meta.gid(),
        size: if kind.is_file() { meta.len() } else { 0 },
        modified: (meta.mtime(), meta.mtime_nsec()),
        link,
        device: (kind.is_block_device() || kind.is_char_device()).then(|| meta.rdev()),
        attributes,
        stamp: None,
    };
    Ok(ListedFile { entry, version: ListedVersion::of(meta) })
}
