//! Mounts a `local` volume in its pod's directory, where backup agents look for it. A volume that
//! is a disk gets a file system if it has no content (kubelet: `pkg/volume/local`).
use crate::context::Context as _;
use crate::limits::LOCAL_DISK_WAIT;
use crate::tree;
use crate::volume::layout::{self, Layout, path_component};
use crate::volume::{mount, program};
use api::typed::core_v1::PersistentVolume;
use node::volume::VolumeError;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

const PLUGIN: &str = "kubernetes.io~local-volume";
/// The exit code of `blkid` if it finds no signature, or cannot read the disk.
const NOTHING_FOUND: i32 = 2;

/// Returns the mount point. `source` is a directory or a disk.
pub(super) async fn add(
    layout: &Layout,
    uid: &str,
    volume: PersistentVolume<'_>,
    source: &Path,
    read_only: bool,
) -> Result<PathBuf, VolumeError> {
    let target = layout.volume(uid, PLUGIN, volume.metadata().name())?;
    if mount::is_listed(&target)? {
        return Ok(target);
    }
    layout::create(&target)?;
    layout.share()?;
    if source.is_dir() {
        mount::bind(&File::open(source).at(source)?.into(), &target)?;
    } else {
        mount_disk(volume, source, &target, read_only).await.cannot_on("mount", source)?;
    }
    Ok(target)
}

/// Unmounts the pod's volumes, and deletes only empty directories.
pub(super) fn remove(layout: &Layout, uid: &str) -> Result<(), VolumeError> {
    let dir = layout.pods().join(path_component(uid)?).join("volumes").join(PLUGIN);
    mount::unmount_below(&dir)?;
    for path in tree::entries(&dir)? {
        layout.remove_empty(&path);
    }
    Ok(())
}

async fn mount_disk(
    volume: PersistentVolume<'_>,
    disk: &Path,
    target: &Path,
    read_only: bool,
) -> io::Result<()> {
    let kind = match volume.spec().local().fs_type() {
        "" => "ext4",
        kind => kind,
    };
    if !kind.bytes().all(|letter| letter.is_ascii_alphanumeric()) {
        return Err(io::Error::other(format!("invalid fsType {kind:?}")));
    }
    // A disk that cannot be read must not pass for an empty one.
    File::open(disk)?.read_exact(&mut vec![0; 1 << 20])?;
    let probe = run("blkid", &["-p"], &[disk]).await?;
    if probe.status.code() == Some(NOTHING_FOUND) && probe.stderr.is_empty() && !read_only {
        check(&run(&format!("mkfs.{kind}"), &[], &[disk]).await?)?;
    }

    // Other machines may read such a disk too. A reader of any other may be followed by a writer.
    let only_readers = volume.spec().access_modes().iter().all(|mode| mode == "ReadOnlyMany");
    let own = if read_only && only_readers { "nodev,ro" } else { "nodev" };
    let options: Vec<_> = [own].into_iter().chain(volume.spec().mount_options()).collect();
    check(&run("mount", &["-t", kind, "-o", &options.join(",")], &[disk, target]).await?)
}

async fn run(name: &str, flags: &[&str], paths: &[&Path]) -> io::Result<program::Output> {
    let mut command = tokio::process::Command::new(name);
    command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").args(flags).args(paths);
    let output = program::run(command, LOCAL_DISK_WAIT).await;
    output.map_err(|error| io::Error::other(format!("{name}: {error}")))
}

fn check(output: &program::Output) -> io::Result<()> {
    if output.status.success() { Ok(()) } else { Err(io::Error::other(output.stderr.trim())) }
}
