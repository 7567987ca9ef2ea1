//! Measures the disk usage of a directory. A pod decides what the tree looks like, so every step
//! goes through an open handle: no path is too long, and no symlink is followed.
use crate::limits::VOLUME_DEPTH_MAX;
use crate::tree::{Handle, Level};
use node::pod::storage::FileUsage;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The usage of a tree that is too deep to measure. It exceeds every limit.
const IMMEASURABLE: FileUsage = FileUsage { bytes: 1 << 48, inodes: 1 << 32 };
/// The kernel counts in blocks of this size, whatever the file system's are.
const BLOCK_BYTES: u64 = 512;

/// The files at and under `path` on the same file system. Hard links count once; files that vanish
/// or cannot be read are skipped.
#[must_use]
pub(crate) fn of(path: &Path) -> FileUsage {
    measure(path, |_, meta| meta.blocks() * BLOCK_BYTES)
}

/// Like `of`, with the lengths of the regular files, which do not depend on the file system.
pub(crate) fn lengths(path: &Path) -> FileUsage {
    measure(path, |_, meta| if meta.is_file() { meta.len() } else { 0 })
}

/// Like `of`, with the sum of any number that `bytes` gives for each file.
pub(crate) fn measure(path: &Path, bytes: fn(&Path, &std::fs::Metadata) -> u64) -> FileUsage {
    let Ok(root) = Handle::open(path) else { return FileUsage::default() };
    let device = root.meta.dev();
    let mut usage = FileUsage { bytes: bytes(path, &root.meta), inodes: 1 };
    let mut linked = BTreeSet::new();

    let list = |handle: Handle| {
        let is_own_dir = handle.meta.is_dir() && handle.meta.dev() == device;
        is_own_dir.then(|| Level::list(handle).ok()).flatten()
    };
    let mut levels: Vec<Level> = list(root).into_iter().collect();
    while let Some(level) = levels.last_mut() {
        let Some(Ok(entry)) = level.entries.next() else {
            levels.pop();
            continue;
        };
        let Ok(meta) = entry.metadata() else { continue };
        if meta.dev() != device || meta.nlink() > 1 && !meta.is_dir() && !linked.insert(meta.ino())
        {
            continue;
        }
        usage.bytes = usage.bytes.saturating_add(bytes(&entry.path(), &meta));
        usage.inodes += 1;
        if meta.is_dir() {
            levels.extend(Handle::open(&entry.path()).ok().and_then(list));
        }
        if levels.len() > VOLUME_DEPTH_MAX {
            return IMMEASURABLE;
        }
    }
    usage
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hard_links_count_once_and_symlinks_are_not_followed() {
        let dir = tempfile::tempdir().expect("a directory");
        let inner = dir.path().join("in/deep");
        let outer = dir.path().join("out");
        std::fs::create_dir_all(&inner).expect("makes");
        std::fs::write(&outer, vec![1; 1 << 20]).expect("writes");
        std::fs::write(inner.join("a"), vec![1; 100_000]).expect("writes");
        std::fs::hard_link(inner.join("a"), inner.join("b")).expect("links");
        std::os::unix::fs::symlink(&outer, inner.join("c")).expect("links");
        let used = of(&dir.path().join("in"));
        assert!((100_000..150_000).contains(&used.bytes) && used.inodes == 4, "{used:?}");
        assert_eq!(of(&dir.path().join("none")), FileUsage::default());
    }

    #[test]
    fn neither_a_long_path_nor_a_deep_tree_hides_a_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let tree = dir.path().join("tree");
        let next = dir.path().join("next");
        std::fs::write(&tree, vec![1; 1 << 20]).expect("writes");
        for depth in 1..=VOLUME_DEPTH_MAX + 1 {
            std::fs::create_dir(&next).expect("makes");
            std::fs::rename(&tree, next.join("x".repeat(255))).expect("moves");
            std::fs::rename(&next, &tree).expect("moves");
            if depth == VOLUME_DEPTH_MAX {
                assert!((1 << 20..4 << 20).contains(&of(&tree).bytes));
            }
        }
        assert_eq!(of(&tree), IMMEASURABLE);
        crate::tree::remove(&tree).expect("removes");
    }
}
