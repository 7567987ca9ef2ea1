//! A directory of manifests on the machine's disk.
//!
//! Its files are applied with all rights, so it refuses each file that any local user could write
//! or replace. A group may have that right, because an operator chooses its members.
use super::source::{Listing, ManifestSource, Stamp};
use super::walk::{self, Walk};
use crate::error::Cause;
use crate::limits::MANIFEST_FILE_BYTES_MAX;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

const WRITABLE_BY_OTHERS: u32 = 0o002;
/// In a directory with this bit, only the owner of an entry can rename or remove it.
const STICKY: u32 = 0o1000;

pub(crate) struct ManifestFiles {
    root: PathBuf,
    /// The paths of the last listing, by name. A name is text, and a path need not be.
    paths: Mutex<BTreeMap<String, PathBuf>>,
}

impl ManifestFiles {
    pub(crate) fn new(root: PathBuf) -> Self {
        Self { root, paths: Mutex::default() }
    }
}

impl ManifestSource for ManifestFiles {
    fn place(&self) -> String {
        self.root.display().to_string()
    }

    fn list(&self) -> Listing {
        let walk = check_parents(&self.root)
            .and_then(|()| walk::manifests_if(&self.root, check_directory));
        let Walk { files, mut errors, hidden } = match walk {
            Ok(walk) => walk,
            Err(error) => {
                let errors = vec![format!("the directory of manifests cannot be used: {error}")];
                return Listing { errors, ..Listing::default() };
            }
        };
        let mut stamps = BTreeMap::new();
        for (name, path) in &files {
            match stamp_of(path) {
                Ok(stamp) => {
                    stamps.insert(name.clone(), stamp);
                }
                Err(error) => errors.push((name.clone(), error)),
            }
        }
        *self.paths.lock() = files;

        let sentence = |(name, error)| format!("the manifest {name} cannot be used: {error}");
        let mut errors = Vec::from_iter(errors.into_iter().map(sentence));
        errors.sort();
        let warnings = hidden.iter().map(|name| hidden_warning(name)).collect();
        Listing { stamps, errors, warnings, is_readable: true }
    }

    fn read(&self, name: &str, stamp: Stamp) -> Result<Vec<u8>, Cause> {
        let path = self.paths.lock().get(name).cloned().ok_or("it has been removed")?;
        let bytes = rt::input::read_file_within(&path, MANIFEST_FILE_BYTES_MAX)?;
        let bytes = bytes.ok_or_else(|| {
            let limit = MANIFEST_FILE_BYTES_MAX >> 20;
            format!("it is larger than the limit of {limit} MiB; divide it into several files")
        })?;
        if stamp_of(&path)? != stamp {
            return Err("it is still being written".into());
        }
        Ok(bytes)
    }
}

fn hidden_warning(name: &str) -> String {
    format!(
        "No manifest in the directory {name} is applied, because its name begins with a dot. \
         Rename it, or create the file {name}.skip to end this warning."
    )
}

/// Fails if any user could put a file into `directory`, or something else in its place.
fn check_directory(directory: &Path) -> io::Result<()> {
    if fs::metadata(directory)?.mode() & WRITABLE_BY_OTHERS != 0 {
        return Err(writable_by_all(directory));
    }
    if directory.is_symlink() { check_parents(directory) } else { Ok(()) }
}

fn stamp_of(path: &Path) -> io::Result<Stamp> {
    let metadata = fs::metadata(path)?;
    if metadata.mode() & WRITABLE_BY_OTHERS != 0 {
        return Err(writable_by_all(path));
    }

    // A link that is bent to an older file is an edit too.
    let entry = fs::symlink_metadata(path)?;
    if entry.is_symlink() {
        check_parents(path)?;
    }
    let changed = change_time(&metadata).max(change_time(&entry));
    Ok(Stamp { inode: metadata.ino(), bytes: metadata.len(), changed })
}

fn change_time(metadata: &fs::Metadata) -> Duration {
    let part = |number: i64| u64::try_from(number).unwrap_or_default();
    Duration::from_secs(part(metadata.ctime())) + Duration::from_nanos(part(metadata.ctime_nsec()))
}

/// Fails if any user could put something else in the place of `path`, or of a link to it.
fn check_parents(path: &Path) -> io::Result<()> {
    let mut pending = vec![std::path::absolute(path)?];
    let mut followed = BTreeSet::new();
    while let Some(path) = pending.pop() {
        for entry in path.ancestors() {
            let Some((parent, name)) = entry.parent().zip(entry.file_name()) else { continue };
            let real_parent = parent.canonicalize()?;
            let mode = fs::metadata(&real_parent)?.mode();
            if mode & (WRITABLE_BY_OTHERS | STICKY) == WRITABLE_BY_OTHERS {
                return Err(writable_by_all(&real_parent));
            }
            // A link may lead to another, and a user who replaces that one decides the target.
            let link = real_parent.join(name);
            if link.is_symlink() && followed.insert(link.clone()) {
                pending.push(real_parent.join(fs::read_link(link)?));
            }
        }
    }
    Ok(())
}

fn writable_by_all(path: &Path) -> io::Error {
    io::Error::other(format!(
        "every local user can write to {}, and so could administer the cluster; check its content, \
         then run `chmod o-w` on it",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    /// Other systems refuse such names.
    #[cfg(target_os = "linux")]
    #[test]
    fn files_whose_names_are_latin_1_are_read_and_kept_apart() {
        use std::os::unix::ffi::OsStrExt as _;

        let root = tempfile::tempdir().expect("a directory");
        let path = |name: &[u8]| root.path().join(std::ffi::OsStr::from_bytes(name));
        fs::create_dir(path(b"gr\xfcn")).expect("creates");
        fs::write(path(b"gr\xfcn/\xe4.yaml"), "a").expect("writes");
        fs::write(path(b"gr\xfcn/\xf6.yaml"), "o").expect("writes");

        let files = ManifestFiles::new(root.path().into());
        let stamps = files.list().stamps;
        for (name, content) in [(r"gr\xfcn/\xe4.yaml", b"a"), (r"gr\xfcn/\xf6.yaml", b"o")] {
            assert_eq!(files.read(name, stamps[name]).expect(name), content);
        }
    }

    #[test]
    fn a_file_that_any_user_could_write_or_replace_is_refused() {
        let root = tempfile::tempdir().expect("a directory");
        let path = |name: &str| root.path().join(name);
        let set_mode = |name, mode| {
            fs::set_permissions(path(name), fs::Permissions::from_mode(mode)).expect("it exists");
        };
        for folder in ["above/dir/sub", "elsewhere", "between", "far/linked"] {
            fs::create_dir_all(path(folder)).expect("creates");
        }
        for file in
            ["above/dir/a.yaml", "above/dir/sub/b.yaml", "elsewhere/c.yaml", "far/linked/d.yaml"]
        {
            fs::write(path(file), "").expect("writes");
        }
        symlink(path("elsewhere/c.yaml"), path("above/dir/c.yaml")).expect("links");
        symlink("../far/linked", path("between/hop")).expect("links");
        symlink(path("between/hop"), path("above/dir/to")).expect("links");

        let all = "a.yaml c.yaml sub/b.yaml to/d.yaml";
        let unlinked = "a.yaml c.yaml sub/b.yaml";
        for (name, mode, listed) in [
            ("above/dir", 0o775, all),
            ("above/dir", 0o777, ""),
            ("above/dir", 0o1777, ""),
            ("above", 0o777, ""),
            ("above", 0o1777, all),
            ("above/dir/sub", 0o777, "a.yaml c.yaml to/d.yaml"),
            ("above/dir/a.yaml", 0o666, "c.yaml sub/b.yaml to/d.yaml"),
            ("elsewhere", 0o777, "a.yaml sub/b.yaml to/d.yaml"),
            ("elsewhere/c.yaml", 0o666, "a.yaml sub/b.yaml to/d.yaml"),
            ("between", 0o777, unlinked),
            ("far", 0o777, unlinked),
            ("far/linked", 0o1777, unlinked),
            ("far/linked/d.yaml", 0o666, unlinked),
        ] {
            set_mode(name, mode);
            let Listing { stamps, errors, .. } = ManifestFiles::new(path("above/dir")).list();
            assert_eq!(Vec::from_iter(stamps.into_keys()).join(" "), listed, "{name} {mode:o}");
            let is_named = errors.iter().any(|error| error.contains("chmod o-w"));
            assert_eq!(is_named, listed != all, "{name} {mode:o}: {errors:?}");
            set_mode(name, 0o755);
        }
    }
}
