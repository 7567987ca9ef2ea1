//! Unpacks a layer into a lower directory for overlayfs (OCI image specification, "Layer Filesystem
//! Changeset"). Where the specification is silent, it does what containerd does (`archive/tar.go`).
//! Every path is resolved within the layer, so a hostile layer cannot write anywhere else.
//!
//! These cases differ from containerd 1.6:
//! - A hard link to a file of a lower layer is accepted, as the specification allows. The layer
//!   gets a copy of the file, which both names share.
//! - So are a whiteout for a name that the same layer has written, a file that replaces a directory
//!   of the same layer, and an unlisted directory deep below a file of a lower layer.
//! - An unlisted directory always gets the time of unpacking. No specification defines that time.
//! - An extended attribute that the agent may not set is skipped, and the name of a global PAX
//!   header is ignored, because an agent without root must unpack the same images. Such an agent
//!   keeps no owners and no devices, and makes each file readable.
//!
//! These are containerd's choices:
//!
//! - A directory that a layer does not list gets the mode, owner and extended attributes that it
//!   has in the nearest lower layer. It hides a symlink of that name in a lower layer.
//! - An entry for the root itself has no effect, nor has an opaque whiteout there.
//! - Extended attributes whose names begin with `trusted.` are dropped.
use super::attributes::{Attributes, Times};
use super::budget::Budget;
use super::hasher::Hasher;
use super::layers::{self, Follow, Layers, OPAQUE_MARKER, Resolved, WHITEOUT_PREFIX};
use super::tar_reader::{Entry, Kind, TarReader};
use crate::limits::IMAGE_FILE_COST_BYTES;
use crate::tree;
use flate2::bufread::MultiGzDecoder;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, SFlag, mkdirat, mknod};
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

/// Bytes that are decompressed at once. gzip copies the last 32 KiB of each part, and a larger part
/// would leave the CPU's cache.
const BUFFER_BYTES: usize = 256 * 1024;
/// The directories that need no lookup. With the longest paths, they take 16 MiB.
const KNOWN_DIRECTORIES_MAX: usize = 4_096;
/// Characters of a path in an error.
const PATH_SHOWN: usize = 200;

/// Unpacks `blob` into the new directory `layers[0]`. The other layers are those below it, top
/// first. Returns the digest of the uncompressed archive (the DiffID).
pub(super) fn layer(blob: impl BufRead, layers: &[PathBuf], budget: &Budget) -> io::Result<String> {
    let inner = decompressed(blob)?;
    let mut measured = MeasuredReader { inner, hasher: Hasher::new(), budget };

    create_directory(&layers[0])?;
    let mut unpacker = Unpacker { layers, budget, parent: None, real: BTreeSet::new() };
    let mut archive = TarReader::new(BufReader::with_capacity(BUFFER_BYTES, &mut measured));
    while let Some(entry) = archive.next_entry()? {
        unpacker.add(&entry, &mut archive).map_err(|error| {
            let path: String = entry.path.to_string_lossy().chars().take(PATH_SHOWN).collect();
            io::Error::new(error.kind(), format!("{path:?}: {error}"))
        })?;
    }
    unpacker.leave_parent()?;

    // The digest also covers bytes after the end of the archive.
    io::copy(&mut measured, &mut io::sink())?;
    Ok(measured.hasher.digest())
}

/// Reads a tar archive that is plain, or compressed with gzip or zstd.
pub(super) fn decompressed<'a>(mut blob: impl BufRead + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let head = blob.fill_buf()?.first_chunk().copied().unwrap_or([0; 4]);
    Ok(match head {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(blob)),
        // A zstd file may start with a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd] | [0x50..=0x5f, 0x2a, 0x4d, 0x18] => {
            Box::new(super::zstd::Decoder::new(blob))
        }
        _ => Box::new(blob),
    })
}

/// Counts and hashes the decompressed bytes.
struct MeasuredReader<'a, R> {
    inner: R,
    hasher: Hasher,
    budget: &'a Budget,
}

impl<R: Read> Read for MeasuredReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.budget.spend(count as u64).map_err(io::Error::other)?;
        self.hasher.update(&buffer[..count]);
        Ok(count)
    }
}

struct Unpacker<'a> {
    /// The new layer, then those below it.
    layers: &'a [PathBuf],
    budget: &'a Budget,
    /// The directory of the last entry, if `create_plain` has made that. Most entries follow a
    /// sibling, and such an entry cannot change where the path of an existing directory leads.
    parent: Option<Parent>,
    /// Paths in the new layer of which each part is known to be a directory, so that they need no
    /// lookup. A removal empties the set.
    real: BTreeSet<OsString>,
}

/// A directory that gets new entries.
struct Parent {
    /// As the archive names it.
    path: PathBuf,
    /// Without symlinks.
    real: PathBuf,
    /// A call with this handle need not walk the path again.
    handle: File,
    /// Its times before these entries.
    times: Times,
}

impl Unpacker<'_> {
    fn add(&mut self, entry: &Entry, content: &mut TarReader<impl BufRead>) -> io::Result<()> {
        self.spend(IMAGE_FILE_COST_BYTES)?;
        let path = normalize(&entry.path);
        // An entry for the root has no effect.
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };

        let parent = self.enter_parent(parent)?;
        let hidden = name.as_bytes().strip_prefix(WHITEOUT_PREFIX.as_bytes());
        let is_created = hidden.is_none() && create_plain(&parent.handle, name, entry, content)?;
        if is_created && entry.kind == Kind::File {
            return Ok(());
        }

        let real = parent.real.join(name);
        let location = self.layers[0].join(&real);
        match hidden {
            Some(_) if name == OPAQUE_MARKER => {
                layers::write_opaque(location.parent().expect("it has a name"))?;
            }
            Some(b"" | b"." | b"..") => return Err(io::Error::other("the whiteout names no file")),
            Some(hidden) => self.whiteout(&location.with_file_name(OsStr::from_bytes(hidden)))?,
            None if is_created => {}
            None => self.create(&location, entry, content)?,
        }
        if hidden.is_none() && entry.kind == Kind::Directory {
            self.remember(real);
        }
        if is_created { Ok(()) } else { self.leave_parent() }
    }

    /// Opens the directory `path`, and remembers its times for `leave_parent`.
    fn enter_parent(&mut self, path: &Path) -> io::Result<&Parent> {
        if self.parent.as_ref().is_none_or(|parent| parent.path.as_os_str() != path.as_os_str()) {
            self.leave_parent()?;
            let real = self.directory(path)?;
            let handle = File::open(self.layers[0].join(&real))?;
            let times = Times::of(&handle.metadata()?);
            self.remember(real.clone());
            self.parent = Some(Parent { path: path.to_owned(), real, handle, times });
        }
        Ok(self.parent.as_ref().expect("it was entered"))
    }

    /// Gives the directory of the last entries its times back.
    fn leave_parent(&mut self) -> io::Result<()> {
        self.parent.take().map_or(Ok(()), |parent| parent.times.apply_to(&parent.handle))
    }

    fn remember(&mut self, real: PathBuf) {
        if self.real.len() >= KNOWN_DIRECTORIES_MAX {
            self.real.clear();
        }
        self.real.insert(real.into());
    }

    fn remove(&mut self, location: &Path) -> io::Result<()> {
        self.real.clear();
        tree::remove(location)
    }

    fn whiteout(&mut self, location: &Path) -> io::Result<()> {
        // containerd applies the lowest layer without overlayfs.
        if self.layers.len() == 1 {
            return self.remove(location);
        }
        // A whiteout hides only the files of lower layers.
        match layers::metadata(location)? {
            None => layers::write_whiteout(location),
            Some(meta) if meta.is_dir() => layers::write_opaque(location),
            Some(_) => Ok(()),
        }
    }

    fn create(
        &mut self,
        location: &Path,
        entry: &Entry,
        content: &mut TarReader<impl BufRead>,
    ) -> io::Result<()> {
        match layers::metadata(location)? {
            Some(meta) if meta.is_dir() && entry.kind == Kind::Directory => {
                return entry.attributes.apply(location);
            }
            Some(_) => self.remove(location)?,
            None => {}
        }

        match &entry.kind {
            Kind::Directory => fs::create_dir(location)?,
            Kind::File => content.write_content(&mut File::create_new(location)?)?,
            Kind::SparseFile { size, extents } => {
                self.spend(*size)?;
                let mut file = File::create_new(location)?;
                file.set_len(*size)?;
                content.write_extents(extents, &mut file)?;
            }
            Kind::Symlink(target) => std::os::unix::fs::symlink(target, location)?,
            Kind::HardLink(target) => fs::hard_link(self.link_target(target)?, location)?,
            Kind::Special(kind, device) => match mknod(location, *kind, Mode::empty(), *device) {
                // Only root of the host can create a device.
                Err(Errno::EPERM) if *kind != SFlag::S_IFIFO => return Ok(()),
                result => result?,
            },
        }
        entry.attributes.apply(location)
    }

    /// Returns the location of a hard link's target. A file of a lower layer is first copied into
    /// this one, because the link's attributes must not change a layer that other images share.
    fn link_target(&self, target: &Path) -> io::Result<PathBuf> {
        let Resolved { path, node } = Layers(self.layers).resolve(target, Follow::Parents)?;
        let (Some(file), Some(parent)) = (node.filter(|node| !node.meta.is_dir()), path.parent())
        else {
            return Err(io::Error::other("the target of the hard link is missing or a directory"));
        };

        let location = self.layers[0].join(&path);
        if file.layer > 0 {
            self.spend(IMAGE_FILE_COST_BYTES + file.meta.len())?;
            let original = self.layers[file.layer].join(&path);
            let copy = || layers::copy_file(&original, &file.meta, &location);
            keeping_times(&self.layers[0].join(self.directory(parent)?), copy)?;
        }
        Ok(location)
    }

    /// Returns the path without symlinks of a directory, and creates it if the layer has not listed
    /// it. Only the symlinks of this layer are followed: a directory hides one of a lower layer.
    fn directory(&self, path: &Path) -> io::Result<PathBuf> {
        if self.real.contains(path.as_os_str()) {
            return Ok(path.to_owned());
        }
        let root = &self.layers[0];
        let Resolved { path, node } = Layers(&self.layers[..1]).resolve(path, Follow::All)?;
        if node.is_some_and(|node| node.meta.is_dir()) {
            return Ok(path);
        }

        let mut created = PathBuf::new();
        for name in &path {
            let parent = root.join(&created);
            created.push(name);
            match layers::metadata(&root.join(&created))? {
                Some(meta) if meta.is_dir() => {}
                Some(_) => return Err(Errno::ENOTDIR.into()),
                None => keeping_times(&parent, || self.create_unlisted(&created))?,
            }
        }
        Ok(path)
    }

    /// Creates a directory with the attributes that it has in the nearest lower layer. overlayfs
    /// shows only those of the topmost directory.
    fn create_unlisted(&self, path: &Path) -> io::Result<()> {
        let location = self.layers[0].join(path);
        self.spend(IMAGE_FILE_COST_BYTES)?;
        create_directory(&location)?;

        for lower in &self.layers[1..] {
            self.spend(0)?;
            let resolved = Layers(std::slice::from_ref(lower)).resolve(path, Follow::All)?;
            let original = lower.join(resolved.path);
            match layers::metadata(&original) {
                Ok(None) => continue,
                Ok(Some(meta)) if meta.is_dir() => {
                    let attributes = Attributes::read(&original, &meta)?;
                    return Attributes { times: None, ..attributes }.apply(&location);
                }
                Err(error) if error.kind() != ErrorKind::NotADirectory => return Err(error),
                // The directory replaces a file or a whiteout.
                _ => break,
            }
        }
        Ok(())
    }

    fn spend(&self, bytes: u64) -> io::Result<()> {
        self.budget.spend(bytes).map_err(io::Error::other)
    }
}

/// Creates a regular file or a directory without extended attributes, with fewer system calls than
/// other entries need. Returns false, and does nothing, for another entry or if the name is taken.
fn create_plain(
    parent: &File,
    name: &OsStr,
    entry: &Entry,
    content: &mut TarReader<impl BufRead>,
) -> io::Result<bool> {
    if !entry.attributes.extended.is_empty() {
        return Ok(false);
    }
    let mode = Mode::from_bits_truncate(entry.attributes.mode & 0o777);
    let open = |flags| openat(parent, name, flags | OFlag::O_CLOEXEC, mode);
    let opened = match entry.kind {
        Kind::File => open(OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL),
        // Without root, only a readable directory can be opened.
        Kind::Directory => {
            mkdirat(parent, name, mode | Mode::S_IRWXU).and_then(|()| open(OFlag::O_DIRECTORY))
        }
        _ => return Ok(false),
    };
    let mut file = match opened {
        Err(Errno::EEXIST) => return Ok(false),
        opened => File::from(opened?),
    };
    if entry.kind == Kind::File {
        content.write_content(&mut file)?;
    }
    entry.attributes.apply_to_new_file(&file)?;
    Ok(true)
}

/// Creates a directory with mode 0755, whatever the umask is.
pub(super) fn create_directory(location: &Path) -> io::Result<()> {
    fs::create_dir(location)?;
    fs::set_permissions(location, Permissions::from_mode(0o755))
}

/// Changes the content of a directory, but not its times.
fn keeping_times(directory: &Path, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let times = Times::of(&fs::symlink_metadata(directory)?);
    change()?;
    times.apply(directory)
}

/// Removes `/`, `.` and `..` from a path. The parent of the root is the root.
pub(super) fn normalize(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir => {
                normal.pop();
            }
            _ => {}
        }
    }
    normal
}

#[cfg(test)]
mod tests;
