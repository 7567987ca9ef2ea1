//! Measures the disk usage of a directory.
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The allocated bytes at and under `path` on the same file system. Hard links count once; files
/// that vanish or cannot be read are skipped.
#[must_use]
pub(crate) fn bytes(path: &Path) -> u64 {
    let Ok(meta) = std::fs::symlink_metadata(path) else { return 0 };
    let (mut sum, mut linked) = (meta.blocks(), BTreeSet::new());
    let mut open = if meta.is_dir() { vec![path.to_owned()] } else { Vec::new() };
    while let Some(dir) = open.pop() {
        for entry in std::fs::read_dir(&dir).into_iter().flatten().flatten() {
            // This does not follow symlinks.
            let Ok(found) = entry.metadata() else { continue };
            if found.dev() != meta.dev()
                || found.nlink() > 1 && !found.is_dir() && !linked.insert(found.ino())
            {
                continue;
            }
            sum += found.blocks();
            if found.is_dir() {
                open.push(entry.path());
            }
        }
    }
    // The kernel counts in blocks of 512 bytes, whatever the file system's are.
    sum * 512
}

#[cfg(test)]
mod tests {
    use super::bytes;

    #[test]
    fn hard_links_count_once_and_symlinks_are_not_followed() {
        let dir = tempfile::tempdir().expect("a directory");
        let (inner, outer) = (dir.path().join("in/deep"), dir.path().join("out"));
        std::fs::create_dir_all(&inner).expect("makes");
        std::fs::write(&outer, vec![1; 1 << 20]).expect("writes");
        std::fs::write(inner.join("a"), vec![1; 100_000]).expect("writes");
        std::fs::hard_link(inner.join("a"), inner.join("b")).expect("links");
        std::os::unix::fs::symlink(&outer, inner.join("c")).expect("links");
        let used = bytes(&dir.path().join("in"));
        assert!((100_000..150_000).contains(&used), "{used}");
        assert_eq!(bytes(&dir.path().join("none")), 0);
    }
}
