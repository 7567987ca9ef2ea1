//! Reads unpacked layers as overlayfs would show them, without a mount. Symlinks are resolved
//! within the image, so no path leads to a file of the host. Only Rutter writes to a layer, so a
//! path that was checked cannot change.
//!
//! If the agent may mount, a whiteout is the character device 0:0, and an opaque directory has an
//! extended attribute. Otherwise, both are the empty `.wh.` files of the OCI image specification.
use super::attributes::{self, Attributes};
use crate::limits::{IMAGE_LOOKUPS_MAX, IMAGE_SYMLINKS_MAX};
use nix::errno::Errno;
use nix::sys::stat::{Mode, SFlag, mknod};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Component, Path, PathBuf};

pub(super) const WHITEOUT_PREFIX: &str = ".wh.";
pub(super) const OPAQUE_MARKER: &str = ".wh..wh..opq";
const OPAQUE_ATTRIBUTE: &CStr = c"trusted.overlay.opaque";

/// The directories of layers, top first.
#[derive(Clone, Copy)]
pub(crate) struct Layers<'a>(pub(crate) &'a [PathBuf]);

/// Which symlinks of a path are followed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Follow {
    All,
    /// All but the last component.
    Parents,
}

/// Where a path leads.
pub(crate) struct Resolved {
    /// Relative to the image's root. No parent in it is a symlink.
    pub(crate) path: PathBuf,
    pub(crate) node: Option<Node>,
}

/// A file, directory or symlink that the image shows.
#[derive(Clone)]
pub(crate) struct Node {
    /// The index of the topmost layer that has it.
    pub(crate) layer: usize,
    pub(crate) meta: Metadata,
    /// The indexes of the layers that add to its content, if it is a directory.
    merged: Vec<usize>,
}

impl Layers<'_> {
    /// Follows `path` from the image's root.
    pub(crate) fn resolve(self, path: &Path, follow: Follow) -> io::Result<Resolved> {
        let root = self.root()?;
        let mut pending = reversed_components(path);
        let mut path = PathBuf::new();
        // One for each component of `path`.
        let mut nodes: Vec<Option<Node>> = Vec::new();
        let mut lookups = 0;
        let mut symlinks = 0;
        while let Some(name) = pending.pop() {
            if name == ".." {
                path.pop();
                nodes.pop();
                continue;
            }

            let parent = nodes.last().unwrap_or(&root).as_ref();
            let merged = parent.map_or(&[][..], |parent| &parent.merged[..]);
            lookups += merged.len().max(1);
            if lookups > IMAGE_LOOKUPS_MAX {
                return Err(Errno::ENAMETOOLONG.into());
            }
            path.push(name);
            let node = self.look_up(&path, merged)?;
            let is_followed = follow == Follow::All || !pending.is_empty();
            let symlink = node.as_ref().filter(|node| is_followed && node.meta.is_symlink());
            let Some(symlink) = symlink else {
                nodes.push(node);
                continue;
            };

            symlinks += 1;
            if symlinks > IMAGE_SYMLINKS_MAX {
                return Err(Errno::ELOOP.into());
            }
            let target = fs::read_link(self.0[symlink.layer].join(&path))?;
            path.pop();
            if target.is_absolute() {
                path.clear();
                nodes.clear();
            }
            pending.extend(reversed_components(&target));
        }
        Ok(Resolved { path, node: nodes.pop().unwrap_or(root) })
    }

    /// Opens the file at `path`; `None` if it is missing or not a regular file.
    pub(crate) fn open(self, path: &Path) -> io::Result<Option<File>> {
        let Resolved { path, node } = self.resolve(path, Follow::All)?;
        let file = node.filter(|node| node.meta.is_file());
        file.map(|file| File::open(self.0[file.layer].join(path))).transpose()
    }

    /// Copies the image's directory `from` to the new directory `to`, without devices. If `from` is
    /// no directory, `to` stays empty.
    pub(crate) fn copy(self, from: &Path, to: &Path) -> io::Result<()> {
        let Resolved { path: top, node } = self.resolve(from, Follow::All)?;
        fs::create_dir(to)?;
        let Some(directory) = node.filter(|node| node.meta.is_dir()) else {
            return fs::set_permissions(to, std::os::unix::fs::PermissionsExt::from_mode(0o755));
        };

        // The first copy of each file that has hard links, by inode.
        let mut copies: BTreeMap<u64, PathBuf> = BTreeMap::new();
        let mut path = top;
        let mut target = to.to_owned();
        let mut levels = vec![(self.names(&path, &directory)?, directory)];
        while let Some((names, directory)) = levels.last_mut() {
            let Some(name) = names.pop_first() else {
                let source = self.0[directory.layer].join(&path);
                Attributes::read(&source, &directory.meta)?.apply(&target)?;
                levels.pop();
                path.pop();
                target.pop();
                continue;
            };
            let inner_path = path.join(&name);
            let inner_target = target.join(&name);
            let Some(node) = self.look_up(&inner_path, &directory.merged)? else { continue };
            let kind = node.meta.file_type();
            if kind.is_dir() {
                fs::create_dir(&inner_target)?;
                levels.push((self.names(&inner_path, &node)?, node));
                path = inner_path;
                target = inner_target;
            } else if let Some(first) = copies.get(&node.meta.ino()) {
                fs::hard_link(first, &inner_target)?;
            } else if !kind.is_char_device() && !kind.is_block_device() {
                copy_file(&self.0[node.layer].join(inner_path), &node.meta, &inner_target)?;
                if node.meta.nlink() > 1 {
                    copies.insert(node.meta.ino(), inner_target);
                }
            }
        }
        Ok(())
    }

    /// Like overlayfs, this merges the roots of all layers, even opaque ones.
    fn root(self) -> io::Result<Option<Node>> {
        let meta = self.0.first().map(fs::metadata).transpose()?;
        Ok(meta.map(|meta| Node { layer: 0, meta, merged: (0..self.0.len()).collect() }))
    }

    /// Finds `path` in `layers`, each of which has the parent of `path` as a directory.
    fn look_up(self, path: &Path, layers: &[usize]) -> io::Result<Option<Node>> {
        let mut found: Option<Node> = None;
        for &layer in layers {
            let is_lowest = layers.last() == Some(&layer);
            let location = self.0[layer].join(path);
            let Some(meta) = metadata(&location)? else {
                if !is_lowest && is_marker(&whiteout_marker(&location)) {
                    break;
                }
                continue;
            };
            if !meta.is_dir() {
                let is_whiteout = meta.file_type().is_char_device() && meta.rdev() == 0;
                let file = (!is_whiteout).then(|| Node { layer, meta, merged: Vec::new() });
                return Ok(found.or(file));
            }
            found.get_or_insert(Node { layer, meta, merged: Vec::new() }).merged.push(layer);
            if !is_lowest && is_opaque(&location)? {
                break;
            }
        }
        Ok(found)
    }

    /// The names that the layers have in a directory, including those of deleted files.
    fn names(self, path: &Path, directory: &Node) -> io::Result<BTreeSet<OsString>> {
        let mut names = BTreeSet::new();
        for &layer in &directory.merged {
            for entry in fs::read_dir(self.0[layer].join(path))? {
                names.insert(entry?.file_name());
            }
        }
        names.retain(|name| !name.as_bytes().starts_with(WHITEOUT_PREFIX.as_bytes()));
        Ok(names)
    }
}

/// Makes a layer hide the file at `location` of the layers below it.
pub(super) fn write_whiteout(location: &Path) -> io::Result<()> {
    if crate::privileges::may_mount() {
        return Ok(mknod(location, SFlag::S_IFCHR, Mode::empty(), 0)?);
    }
    write_marker(&whiteout_marker(location))
}

/// Makes a layer hide what the layers below it have in `directory`.
pub(super) fn write_opaque(directory: &Path) -> io::Result<()> {
    if crate::privileges::may_mount() {
        return Ok(attributes::set_extended(directory, OPAQUE_ATTRIBUTE, b"y")?);
    }
    write_marker(&directory.join(OPAQUE_MARKER))
}

/// Copies anything but a directory to the new path `to`, with its attributes.
pub(super) fn copy_file(from: &Path, meta: &Metadata, to: &Path) -> io::Result<()> {
    if meta.is_file() {
        io::copy(&mut File::open(from)?, &mut File::create_new(to)?)?;
    } else if meta.is_symlink() {
        std::os::unix::fs::symlink(fs::read_link(from)?, to)?;
    } else {
        let kind = SFlag::from_bits_truncate(meta.mode() & SFlag::S_IFMT.bits());
        mknod(to, kind, Mode::empty(), meta.rdev())?;
    }
    Attributes::read(from, meta)?.apply(to)
}

/// Describes a file without following a symlink; `None` if it is missing.
pub(super) fn metadata(location: &Path) -> io::Result<Option<Metadata>> {
    match fs::symlink_metadata(location) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn write_marker(marker: &Path) -> io::Result<()> {
    match File::create_new(marker) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result.map(drop),
    }
}

fn whiteout_marker(location: &Path) -> PathBuf {
    let mut name = OsString::from(WHITEOUT_PREFIX);
    name.push(location.file_name().unwrap_or_default());
    location.with_file_name(name)
}

fn is_marker(location: &Path) -> bool {
    fs::symlink_metadata(location).is_ok_and(|meta| meta.is_file())
}

fn is_opaque(directory: &Path) -> io::Result<bool> {
    let attribute = attributes::extended_value(directory, OPAQUE_ATTRIBUTE)?;
    Ok(attribute.is_some() || is_marker(&directory.join(OPAQUE_MARKER)))
}

/// The names and `..` of a path, last first.
fn reversed_components(path: &Path) -> Vec<OsString> {
    let kept = |part: &Component<'_>| matches!(part, Component::Normal(_) | Component::ParentDir);
    path.components().rev().filter(kept).map(Component::as_os_str).map(OsStr::to_owned).collect()
}
