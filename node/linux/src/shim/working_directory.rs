//! Creates a container's working directory if it is missing, as runc does and libcontainer does
//! not.
use crate::volume::subpath;
use node::runtime::Mount;
use std::path::Path;

/// Creates `cwd` in the volume that contains it (unless that is read-only), or else in `rootfs`. If
/// it is still missing, the container's start reports the error.
pub(super) fn make(rootfs: &Path, mounts: &[Mount], cwd: &str) {
    let cwd = Path::new(cwd);
    let volumes =
        mounts.iter().filter_map(|mount| Some((mount, cwd.strip_prefix(&mount.target).ok()?)));
    let (base, rest) = match volumes.min_by_key(|(_, rest)| rest.components().count()) {
        Some((volume, _)) if volume.read_only => return,
        Some((volume, rest)) => (volume.source.as_path(), rest),
        None => (rootfs, cwd.strip_prefix("/").unwrap_or(cwd)),
    };
    if let Err(error) = subpath::open(base, &rest.to_string_lossy(), true) {
        eprintln!("cannot create the working directory {}: {error}", cwd.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::runtime::Propagation;

    #[test]
    fn the_working_directory_is_created_in_the_innermost_volume_or_the_root() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        for name in ["root", "outer", "inner", "fixed"] {
            std::fs::create_dir(at(name)).expect("made");
        }
        let mount = |source: &str, target: &str, read_only: bool| Mount {
            source: at(source),
            target: target.into(),
            read_only,
            recursive_read_only: false,
            propagation: Propagation::None,
        };
        let mounts = [
            mount("outer", "/data", false),
            mount("inner", "/data/in", false),
            mount("fixed", "/fixed", true),
        ];
        for (cwd, made) in
            [("/app/x", "root/app/x"), ("/data/x", "outer/x"), ("/data/in/x/y", "inner/x/y")]
        {
            make(&at("root"), &mounts, cwd);
            assert!(at(made).is_dir(), "{cwd}");
        }
        make(&at("root"), &mounts, "/fixed/x");
        assert!(!at("fixed/x").exists(), "a read-only volume stays as it is");
        std::os::unix::fs::symlink(at("outer"), at("root/link")).expect("linked");
        make(&at("root"), &[], "/link/out");
        assert!(!at("outer/out").exists(), "a link of the image leads nowhere on the machine");
    }
}
