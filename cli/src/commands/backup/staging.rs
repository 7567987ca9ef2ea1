//! Lays the files of one volume out on this machine, so that restic can save them.
//!
//! restic does not read a file that has the size and the time that it has in the parent snapshot.
//! So only changed files are fetched, and each other one is a *placeholder*: a hole of that size,
//! with that time. After the snapshot, the fetched files become placeholders too.
//!
//! A snapshot has the tree `files`, and the manifest `files.jsonl` with a `SavedFile` on each line.
//! A restore follows the manifest, because it is exact also where this process cannot give a file
//! its owner, and because its hashes show that no placeholder was ever read.
use super::repository::{Snapshot, clear};
use messages::volume_copy::{FileEntry, decode, parent};
use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use rt::durable::{self, Readers};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, BufWriter, ErrorKind, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

pub(super) const FILES: &str = "files";
pub(super) const MANIFEST: &str = "files.jsonl";
/// The id of the snapshot that the manifest in the tree describes.
const PARENT: &str = "parent";
const NOBODY: u32 = 65_534;
/// The coarsest clock of a file system, in seconds.
const CLOCK_STEP: i64 = 2;

#[derive(Serialize, Deserialize)]
pub(super) struct SavedFile {
    #[serde(flatten)]
    pub(super) entry: FileEntry,
    /// Of a regular file's content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) blake3: Option<String>,
    /// The time of the file in the tree, if that is not its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    staged: Option<(i64, i64)>,
}

pub(super) struct Staging {
    dir: PathBuf,
    pub(super) parent: Option<String>,
    /// The manifest of the parent, by path.
    last: BTreeMap<String, SavedFile>,
    /// The files of this run, by path.
    fetched: BTreeMap<String, FetchedFile>,
    count: usize,
    /// Whether this process is root, with the right to give files away.
    is_privileged: bool,
}

pub(super) struct FetchedFile {
    pub(super) place: PathBuf,
    pub(super) stamp: Option<String>,
    pub(super) blake3: String,
}

impl SavedFile {
    fn time(&self) -> (i64, i64) {
        self.staged.unwrap_or(self.entry.modified)
    }
}

pub(super) fn read_manifest(tree: &Path) -> io::Result<Vec<SavedFile>> {
    let lines = fs::read(tree.join(MANIFEST))?;
    Ok(serde_json::Deserializer::from_slice(&lines).into_iter().collect::<Result<_, _>>()?)
}

/// The place of an entry in the tree of a snapshot.
pub(super) fn place_in(tree: &Path, entry: &FileEntry) -> PathBuf {
    tree.join(FILES).join(OsStr::from_bytes(&decode(&entry.path)))
}

impl Staging {
    /// Continues from the last snapshot that was made in `dir`, if it is among `snapshots`.
    pub(super) fn open(dir: PathBuf, snapshots: &[Snapshot]) -> io::Result<Self> {
        clear(&dir.join("fetched"))?;
        fs::create_dir_all(dir.join("fetched"))?;
        let id = fs::read_to_string(dir.join(PARENT)).ok().filter(|id| !id.is_empty());
        let parent = id.and_then(|id| snapshots.iter().find(|one| one.id.starts_with(&id)));
        let manifest = parent.and_then(|_| read_manifest(&dir.join("tree")).ok());
        let parent = manifest.as_ref().and(parent).map(|snapshot| snapshot.id.clone());
        let last = manifest.into_iter().flatten().map(|file| (file.entry.path.clone(), file));
        let is_privileged = lchown(dir.join("fetched"), Some(NOBODY), None).is_ok()
            && nix::unistd::geteuid().is_root();
        Ok(Self {
            dir,
            parent,
            last: last.collect(),
            fetched: BTreeMap::new(),
            count: 0,
            is_privileged,
        })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn tree(&self) -> PathBuf {
        self.dir.join("tree")
    }

    /// Whether the parent has this version of a regular file.
    pub(super) fn has(&self, entry: &FileEntry) -> bool {
        let last = self.last.get(&entry.path).filter(|last| last.entry.size == entry.size);
        entry.stamp.is_some() && last.is_some_and(|last| last.entry.stamp == entry.stamp)
    }

    /// Returns the place for the content of a file.
    pub(super) fn new_place(&mut self) -> PathBuf {
        self.count += 1;
        self.dir.join("fetched").join(self.count.to_string())
    }

    pub(super) fn add(&mut self, path: &str, file: FetchedFile) -> io::Result<()> {
        self.fetched.insert(path.into(), file).map_or(Ok(()), |old| fs::remove_file(old.place))
    }

    /// Makes the tree that of the final list, writes its manifest, and returns that.
    pub(super) fn arrange(&mut self, entries: Vec<FileEntry>) -> io::Result<Vec<SavedFile>> {
        check(&entries)?;
        // From here on, the tree has another manifest than the parent.
        durable::write(&self.dir.join(PARENT), b"", Readers::Owner)?;
        let tree = self.tree();
        fs::create_dir_all(&tree)?;
        let places = entries.iter().map(|entry| (place_in(&tree, entry), entry));
        remove_others(&tree.join(FILES), &places.collect())?;

        let mut inodes = BTreeSet::new();
        let files = entries.into_iter().map(|entry| self.lay_out(&tree, entry, &mut inodes));
        let files = files.collect::<io::Result<Vec<_>>>()?;
        // An entry changes the time of its directory, so the directories come last.
        for file in files.iter().rev() {
            if file.entry.is_file() || file.entry.is_dir() || file.entry.is_symlink() {
                self.apply_metadata(&place_in(&tree, &file.entry), file)?;
            }
        }

        let mut manifest = BufWriter::new(File::create(tree.join(MANIFEST))?);
        for file in &files {
            serde_json::to_writer(&mut manifest, file)?;
            manifest.write_all(b"\n")?;
        }
        manifest.into_inner()?.sync_all()?;
        self.last.clear();
        Ok(files)
    }

    /// Notes the new snapshot as the next parent, and frees the space of the fetched files.
    pub(super) fn finish(&self, snapshot: &str, files: &[SavedFile]) -> io::Result<()> {
        let tree = self.tree();
        for file in files.iter().filter(|file| file.entry.is_file()) {
            if self.fetched.contains_key(&file.entry.path) {
                let place = place_in(&tree, &file.entry);
                make_placeholder(&place, file.entry.size)?;
                self.apply_metadata(&place, file)?;
            }
        }
        clear(&self.dir.join("fetched"))?;
        durable::write(&self.dir.join(PARENT), snapshot.as_bytes(), Readers::Owner)
    }

    /// Removes the plain files of a run that has failed.
    pub(super) fn abandon(&self) -> io::Result<()> {
        let is_arranged = fs::read(self.dir.join(PARENT)).is_ok_and(|id| id.is_empty());
        clear(&if is_arranged { self.dir.clone() } else { self.dir.join("fetched") })
    }

    /// Creates the entry in the tree, without its metadata. `inodes` are those of earlier entries.
    fn lay_out(
        &self,
        tree: &Path,
        entry: FileEntry,
        inodes: &mut BTreeSet<u64>,
    ) -> io::Result<SavedFile> {
        let place = place_in(tree, &entry);
        let present = fs::symlink_metadata(&place).ok();
        // On a disk that ignores case, a file would replace another, or be written through a link.
        if present.as_ref().is_some_and(|meta| inodes.contains(&meta.ino())) {
            let what = format!("this disk takes {} for another name in its directory", entry.path);
            return Err(io::Error::other(what));
        }
        let mut file = SavedFile { entry, blake3: None, staged: None };
        let entry = &file.entry;
        if entry.is_dir() && present.is_none() {
            fs::create_dir(&place)?;
        } else if let Some(target) = entry.link.as_ref().filter(|_| entry.is_symlink()) {
            symlink(OsStr::from_bytes(&decode(target)), &place)?;
        } else if entry.is_file() {
            let last = self.last.get(&entry.path);
            match self.fetched.get(&entry.path).filter(|fetched| fetched.stamp == entry.stamp) {
                Some(fetched) => {
                    fs::rename(&fetched.place, &place)?;
                    file.blake3 = Some(fetched.blake3.clone());
                    // restic would take other content with the same size and time for unchanged.
                    let alike = last.filter(|last| {
                        last.entry.size == entry.size
                            && last.blake3 != file.blake3
                            && last.time().0.abs_diff(entry.modified.0) <= CLOCK_STEP as u64
                    });
                    file.staged = alike.map(|last| (last.time().0 + 2 * CLOCK_STEP, 0));
                }
                None => {
                    let last = last.filter(|_| self.has(entry)).ok_or(ErrorKind::InvalidData)?;
                    if present.is_none_or(|meta| meta.len() != entry.size) {
                        make_placeholder(&place, entry.size)?;
                    }
                    file.blake3.clone_from(&last.blake3);
                    file.staged = Some(last.time()).filter(|time| *time != entry.modified);
                }
            }
        }
        inodes.extend(fs::symlink_metadata(&place).map(|meta| meta.ino()));
        Ok(file)
    }

    fn apply_metadata(&self, place: &Path, file: &SavedFile) -> io::Result<()> {
        let entry = &file.entry;
        let meta = fs::symlink_metadata(place)?;
        let has_other_owner = (meta.uid(), meta.gid()) != (entry.uid, entry.gid);
        // The root of a container may lack that user.
        let is_given = self.is_privileged
            && has_other_owner
            && lchown(place, Some(entry.uid), Some(entry.gid)).is_ok();
        // Without privileges, restic must be able to read the file, and systemd may forbid setuid.
        let mode = match (self.is_privileged, entry.is_dir()) {
            (true, _) => entry.mode,
            (false, true) => entry.mode & !0o6_000 | 0o700,
            (false, false) => entry.mode & !0o6_000 | 0o600,
        };
        if !entry.is_symlink() && (is_given || meta.mode() != mode) {
            fs::set_permissions(place, Permissions::from_mode(mode))?;
        }
        if (meta.mtime(), meta.mtime_nsec()) != file.time() {
            let time = TimeSpec::new(file.time().0, file.time().1);
            utimensat(AT_FDCWD, place, &time, &time, UtimensatFlags::NoFollowSymlink)?;
        }
        Ok(())
    }
}

fn make_placeholder(place: &Path, size: u64) -> io::Result<()> {
    File::create(place)?.set_len(size)
}

/// A node must not make this process write outside the tree. So each entry is in a directory that
/// comes before it, and has its path alone.
fn check(entries: &[FileEntry]) -> io::Result<()> {
    let is_dir = |path: &str| {
        let position = entries.binary_search_by(|entry| entry.path.as_str().cmp(path));
        position.is_ok_and(|position| entries[position].is_dir())
    };
    let is_valid = entries.is_sorted_by(|one, next| one.path < next.path)
        && is_dir("")
        && entries[1..].iter().all(|entry| parent(&entry.path).is_some_and(is_dir));
    if is_valid { Ok(()) } else { Err(io::Error::other("the node's list of files is no tree")) }
}

/// Removes what is at or below `root`, unless `wanted` has such a directory or regular file there.
fn remove_others(root: &Path, wanted: &BTreeMap<PathBuf, &FileEntry>) -> io::Result<()> {
    let stays = |place: &Path, meta: &Metadata| {
        wanted.get(place).is_some_and(|entry| {
            (entry.is_dir() && meta.is_dir()) || (entry.is_file() && meta.is_file())
        })
    };
    let mut dirs = Vec::from_iter(root.exists().then(|| root.to_owned()));
    while let Some(dir) = dirs.pop() {
        for found in fs::read_dir(dir)? {
            let found = found?;
            let place = found.path();
            let meta = found.metadata()?;
            match (stays(&place, &meta), meta.is_dir()) {
                (true, true) => dirs.push(place),
                (true, false) => {}
                (false, true) => fs::remove_dir_all(place)?,
                (false, false) => fs::remove_file(place)?,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_leads_out_of_its_tree_is_refused() {
        let entry =
            |path: &str, mode| FileEntry { path: path.into(), mode, ..FileEntry::default() };
        let [dir, file, link] = [0o040_755, 0o100_644, 0o120_777];
        assert!(check(&[entry("", dir), entry("a", dir), entry("a/b", file)]).is_ok());
        for others in [
            [entry("a", link), entry("a/b", file)],
            [entry("a", dir), entry("a", link)],
            [entry("..", dir), entry("../b", file)],
            [entry("/", dir), entry("/etc", dir)],
        ] {
            assert!(check(&[&[entry("", dir)], &others[..]].concat()).is_err(), "{others:?}");
        }
        assert!(check(&[]).is_err() && check(&[entry("", link)]).is_err());
    }
}
