//! Mounts the layers of an image with overlayfs, as the root of a container or as a volume.
use nix::fcntl::OFlag;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// Mounts `lowers`, top first, at `dir/rootfs`, with the writable layer `dir/upper` and with
/// `dir/work`. It changes the working directory to `/`, so only the shim may call it.
pub(crate) fn mount_root(dir: &Path, lowers: &[PathBuf], flags: MsFlags) -> io::Result<()> {
    // This becomes the mode of the container's `/`, which must not depend on the umask.
    std::fs::set_permissions(dir.join("upper"), Permissions::from_mode(0o755))?;

    let upper = open(&dir.join("upper"))?;
    let work = open(&dir.join("work"))?;
    let options = format!(",upperdir={},workdir={},index=off", upper.as_raw_fd(), work.as_raw_fd());
    mount_layers("overlay", &dir.join("rootfs"), lowers, flags, &options)
}

/// Mounts at least two `lowers`, top first, read-only.
pub(crate) fn mount_volume(mount_point: &Path, lowers: &[PathBuf]) -> io::Result<()> {
    let flags = MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    let source: String = lowers.iter().map(|lower| short_name(lower)).collect();
    let mount_in_own_directory = || {
        // The agent's other threads keep their working directory.
        unshare(CloneFlags::CLONE_FS)?;
        mount_layers(&source, mount_point, lowers, flags, "")
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, mount_in_own_directory)?;
        thread.join().expect("mounting does not panic")
    })
}

/// Whether a volume in the mount table `mounts` may use the layer.
pub(crate) fn is_in_volume(mounts: &str, layer: &Path) -> bool {
    mounts.contains(&short_name(layer))
}

/// How the source of a volume's mount names a layer. 500 such names fit into one page.
fn short_name(layer: &Path) -> String {
    layer.file_name().unwrap_or_default().to_string_lossy().chars().take(8).collect()
}

/// The options of a mount must fit into one page. So they name each directory by the number of a
/// file descriptor, relative to `/proc/self/fd`.
fn mount_layers(
    source: &str,
    mount_point: &Path,
    lowers: &[PathBuf],
    flags: MsFlags,
    more_options: &str,
) -> io::Result<()> {
    let mount_point = std::path::absolute(mount_point)?;
    let opened = lowers.iter().map(|lower| open(lower)).collect::<io::Result<Vec<_>>>()?;
    let numbers: Vec<String> = opened.iter().map(|lower| lower.as_raw_fd().to_string()).collect();
    let options = format!("lowerdir={}{more_options}", numbers.join(":"));

    std::env::set_current_dir("/proc/self/fd")?;
    let mounted = mount(Some(source), &mount_point, Some("overlay"), flags, Some(options.as_str()));
    std::env::set_current_dir("/")?;
    Ok(mounted?)
}

fn open(directory: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(OFlag::O_PATH.bits()).open(directory)
}
