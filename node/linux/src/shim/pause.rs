//! The pause process: PID 1 of a pod with `shareProcessNamespace`. It keeps the PID namespace alive
//! and reaps orphans.
use super::mount_tree;
use crate::context::Context as _;
use crate::runtime::oci::NOBODY;
use nix::libc;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{ForkResult, Gid, Uid};
use node::system_error::SystemError;
use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;

/// Executes the shim again from a read-only mount, unless it runs from one. The pause process is a
/// fork of the shim, so a container with `SYS_PTRACE` reaches that file through `/proc/1/exe`.
///
/// # Errors
/// If a system call fails.
pub(super) fn protect_executable() -> Result<(), SystemError> {
    const OPERATION: &str = "run the shim from a read-only mount";
    let own = Path::new("/proc/self/exe");
    if statvfs(own).cannot(OPERATION)?.flags().contains(FsFlags::ST_RDONLY) {
        return Ok(());
    }
    let copy = mount_tree::copy(own).cannot(OPERATION)?;
    mount_tree::make_read_only(&copy).cannot(OPERATION)?;

    let mut arguments = std::env::args_os();
    let mut command = std::process::Command::new(format!("/proc/self/fd/{}", copy.as_raw_fd()));
    Err(command.arg0(arguments.next().unwrap_or_default()).args(arguments).exec()).cannot(OPERATION)
}

/// Reaps orphans until the process is killed. This is also `rutter pod-pause`, the first process of
/// a gVisor sandbox.
pub fn reap_forever() -> ! {
    // Ignoring SIGCHLD makes the kernel reap the children.
    // SAFETY: `SigIgn` runs no code of this process, and the previous handler is discarded.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigIgn) }.expect("SIGCHLD can be ignored");
    loop {
        nix::unistd::pause();
    }
}

/// Starts the process and mounts its PID namespace at `mount_point` for the containers. `empty` is
/// the mount point of its empty root.
///
/// # Errors
/// If a system call fails.
pub(super) fn start(mount_point: &Path, empty: &Path) -> Result<(), SystemError> {
    let own = Path::new("/proc/self/ns/pid");
    let own = File::open(own).at(own)?;
    unshare(CloneFlags::CLONE_NEWPID).cannot("create the pod's PID namespace")?;
    // SAFETY: this process has one thread, so the child may call any function.
    match unsafe { nix::unistd::fork() }.cannot("start the pod's pause process")? {
        ForkResult::Child => {
            let Err(error) = confine(empty);
            eprintln!("cannot confine the pause process, so it exits: {error}");
            std::process::exit(1)
        }
        ForkResult::Parent { .. } => {}
    }
    File::create(mount_point).at(mount_point)?;
    let children = Some("/proc/self/ns/pid_for_children");
    mount(children, mount_point, None::<&str>, MsFlags::MS_BIND, None::<&str>)
        .cannot("mount the pod's PID namespace")?;
    setns(own, CloneFlags::CLONE_NEWPID).cannot("return to the host's PID namespace")
}

/// Drops the host's files, the root user and all capabilities, because containers can see this
/// process. Returns only on failure.
fn confine(empty: &Path) -> nix::Result<std::convert::Infallible> {
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
    mount(Some("pause"), empty, Some("tmpfs"), MsFlags::MS_RDONLY, Some("size=4k"))?;
    nix::unistd::chdir(empty)?;
    // Stack the old root on the new one, then unmount it (pivot_root(2)).
    nix::unistd::pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    nix::unistd::chdir("/")?;
    // SAFETY: this process never uses a descriptor again.
    unsafe { libc::close_range(0, u32::MAX, 0) };
    nix::unistd::setgroups(&[])?;
    let user = Uid::from_raw(NOBODY);
    let group = Gid::from_raw(NOBODY);
    nix::unistd::setresgid(group, group, group)?;
    nix::unistd::setresuid(user, user, user)?;
    nix::sys::prctl::set_dumpable(false)?;
    // Exit with the shim. That also kills all containers in the namespace.
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
    reap_forever()
}
