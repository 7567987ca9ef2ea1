//! Mounts that are attached nowhere: open_tree(2), mount_setattr(2) and move_mount(2), which `nix`
//! does not have.
use nix::errno::Errno;
use nix::{NixPath as _, libc};
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::path::Path;

// linux/mount.h
const MOVE_MOUNT_F_EMPTY_PATH: libc::c_uint = 0x04;
const MOVE_MOUNT_T_SYMLINKS: libc::c_uint = 0x10;
const MOVE_MOUNT_T_EMPTY_PATH: libc::c_uint = 0x40;
const MOVE_MOUNT_SET_GROUP: libc::c_uint = 0x100;
const MOUNT_ATTR_RDONLY: u64 = 1;
const MOUNT_ATTR_IDMAP: u64 = 0x10_0000;

/// Copies the mount of `path` and the mounts below it.
pub(super) fn copy(path: &Path) -> nix::Result<OwnedFd> {
    let flags =
        libc::OPEN_TREE_CLOEXEC | libc::OPEN_TREE_CLONE | libc::AT_RECURSIVE.cast_unsigned();
    // SAFETY: the call reads one C string.
    let result = path.with_nix_path(|path| unsafe {
        libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags)
    })?;
    let fd = RawFd::try_from(Errno::result(result)?).or(Err(Errno::EBADF))?;
    // SAFETY: the descriptor is new and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Makes the top mount of a copy read-only. It needs Linux 5.12.
pub(super) fn make_read_only(copy: &OwnedFd) -> nix::Result<()> {
    set_attributes(copy, [MOUNT_ATTR_RDONLY, 0, 0, 0])
}

/// Makes the top mount of a copy show each owner as the user with that id in the namespace `users`.
pub(super) fn map_ids(copy: &OwnedFd, users: &std::fs::File) -> nix::Result<()> {
    set_attributes(copy, [MOUNT_ATTR_IDMAP, 0, 0, users.as_raw_fd().unsigned_abs().into()])
}

/// Takes the top mount of a copy out of its peer group, so that no mount propagates from it.
pub(super) fn make_private(copy: &OwnedFd) -> nix::Result<()> {
    set_attributes(copy, [0, 0, libc::MS_PRIVATE, 0])
}

/// Puts a private mount into the peer group of another one of its directory. It needs Linux 5.15.
pub(super) fn join_peer_group(private: &OwnedFd, peer: &OwnedFd) -> nix::Result<()> {
    let flags = MOVE_MOUNT_SET_GROUP | MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH;
    let empty = c"".as_ptr();
    // SAFETY: the call reads two C strings.
    let result = unsafe {
        libc::syscall(
            libc::SYS_move_mount,
            peer.as_raw_fd(),
            empty,
            private.as_raw_fd(),
            empty,
            flags,
        )
    };
    Errno::result(result).map(drop)
}

/// `attributes` is a `struct mount_attr`.
fn set_attributes(copy: &OwnedFd, attributes: [u64; 4]) -> nix::Result<()> {
    let fd = copy.as_raw_fd();
    let size = size_of_val(&attributes);
    // SAFETY: the call reads one C string and `size` bytes.
    let result = unsafe {
        let path = c"".as_ptr();
        let flags = libc::AT_EMPTY_PATH;
        libc::syscall(libc::SYS_mount_setattr, fd, path, flags, attributes.as_ptr(), size)
    };
    Errno::result(result).map(drop)
}

/// Mounts a copy at `target`.
pub(super) fn attach(copy: &OwnedFd, target: &Path) -> nix::Result<()> {
    let fd = copy.as_raw_fd();
    let flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_SYMLINKS;
    // SAFETY: the call reads two C strings.
    let result = target.with_nix_path(|target| unsafe {
        libc::syscall(
            libc::SYS_move_mount,
            fd,
            c"".as_ptr(),
            libc::AT_FDCWD,
            target.as_ptr(),
            flags,
        )
    })?;
    Errno::result(result).map(drop)
}
