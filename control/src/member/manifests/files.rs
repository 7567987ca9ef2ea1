//! A directory of manifests on the machine's disk.
//!
//! Its files are applied with all rights, so it refuses each file that any local user could write
//! or replace. A group may have that right, because an operator chooses its members.
use super::source::{Listing, ManifestSource, Stamp};
use crate::error::Cause;
use model::limits::REQUEST_BYTES_MAX;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

const WRITABLE_BY_OTHERS: u32 = 0o002;
/// In a directory with this bit, only the owner of an entry can rename or remove it.
const STICKY: u32 = 0o1000;

pub(crate) struct ManifestFiles(pub(crate) PathBuf);

impl ManifestSource for ManifestFiles {
    fn place(&self) -> String {
        self.0.display().to_string()
    }

    fn list(&self) -> Listing {
        let mut listing = Listing::default();
        match check_parents(&self.0).and_then(|()| add_directory(&mut listing, &self.0, "")) {
            Ok(()) => listing.is_readable = true,
            Err(error) => {
                listing.errors.push(format!("the directory of manifests cannot be used: {error}"));
            }
        }
        listing.errors.sort();
        listing
    }

    fn read(&self, name: &str, stamp: Stamp) -> Result<String, Cause> {
        // The indentation and comments of YAML are not part of the request.
        if stamp.bytes > 4 * REQUEST_BYTES_MAX as u64 {
            return Err("it is too large for one change; divide it into several files".into());
        }
        let path = self.0.join(name);
        let text = fs::read_to_string(&path)?;
        if stamp_of(&path)? != stamp {
            return Err("it is still being written".into());
        }
        Ok(text)
    }
}

fn add_directory(listing: &mut Listing, directory: &Path, prefix: &str) -> io::Result<()> {
    if fs::metadata(directory)?.mode() & WRITABLE_BY_OTHERS != 0 {
        return Err(writable_by_all(directory));
    }
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        // Editors, rsync and git keep their own files under such names.
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        let name = format!("{prefix}{}", entry.file_name().display());
        if let Err(error) = add_entry(listing, &entry.path(), &name) {
            listing.errors.push(format!("the manifest {name} cannot be used: {error}"));
        }
    }
    Ok(())
}

fn add_entry(listing: &mut Listing, path: &Path, name: &str) -> io::Result<()> {
    if path.is_dir() {
        // A link may lead to a directory that contains it.
        if path.is_symlink() {
            return Err(io::Error::other("links to directories are not followed"));
        }
        return add_directory(listing, path, &format!("{name}/"));
    }
    let lowercase = name.to_ascii_lowercase();
    let is_manifest = [".yaml", ".yml", ".json"].iter().any(|end| lowercase.ends_with(end));
    if is_manifest && !path.with_added_extension("skip").try_exists()? {
        listing.stamps.insert(name.into(), stamp_of(path)?);
    }
    Ok(())
}

fn stamp_of(path: &Path) -> io::Result<Stamp> {
    let metadata = fs::metadata(path)?;
    // Reading a pipe or a device might never end.
    if !metadata.is_file() {
        return Err(io::Error::other("it is no regular file"));
    }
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

/// Fails if any user could put something else in the place of `path`, or of a link's target.
fn check_parents(path: &Path) -> io::Result<()> {
    for path in [std::path::absolute(path)?, path.canonicalize()?] {
        for parent in path.ancestors().skip(1) {
            if fs::metadata(parent)?.mode() & (WRITABLE_BY_OTHERS | STICKY) == WRITABLE_BY_OTHERS {
                return Err(writable_by_all(parent));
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

    #[test]
    fn a_file_that_any_user_could_write_or_replace_is_refused() {
        let root = tempfile::tempdir().expect("a directory");
        let path = |name: &str| root.path().join(name);
        let set_mode = |name, mode| {
            fs::set_permissions(path(name), fs::Permissions::from_mode(mode)).expect("it exists");
        };
        for folder in ["above/dir/sub", "elsewhere"] {
            fs::create_dir_all(path(folder)).expect("creates");
        }
        for file in ["above/dir/a.yaml", "above/dir/sub/b.yaml", "elsewhere/c.yaml"] {
            fs::write(path(file), "").expect("writes");
        }
        symlink(path("elsewhere/c.yaml"), path("above/dir/c.yaml")).expect("links");

        let all = "a.yaml c.yaml sub/b.yaml";
        for (name, mode, listed) in [
            ("above/dir", 0o775, all),
            ("above/dir", 0o777, ""),
            ("above/dir", 0o1777, ""),
            ("above", 0o777, ""),
            ("above", 0o1777, all),
            ("above/dir/sub", 0o777, "a.yaml c.yaml"),
            ("above/dir/a.yaml", 0o666, "c.yaml sub/b.yaml"),
            ("elsewhere", 0o777, "a.yaml sub/b.yaml"),
            ("elsewhere/c.yaml", 0o666, "a.yaml sub/b.yaml"),
        ] {
            set_mode(name, mode);
            let Listing { stamps, errors, .. } = ManifestFiles(path("above/dir")).list();
            assert_eq!(Vec::from_iter(stamps.into_keys()).join(" "), listed, "{name} {mode:o}");
            let is_named = errors.iter().any(|error| error.contains("chmod o-w"));
            assert_eq!(is_named, listed != all, "{name} {mode:o}: {errors:?}");
            set_mode(name, 0o755);
        }
    }
}
