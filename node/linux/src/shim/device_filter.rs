//! The device rules of a container on cgroup v2, where the kernel asks a BPF program
//! (`BPF_PROG_TYPE_CGROUP_DEVICE`). On v1 libcontainer writes the same rules to the `devices`
//! controller.
use nix::libc;
use std::fs::File;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::path::Path;

/// Character devices that every container may open: major and minor number (`None`: any).
const DEFAULT_DEVICES: [(i32, Option<i32>); 10] = [
    (1, Some(3)),    // null
    (1, Some(5)),    // zero
    (1, Some(7)),    // full
    (1, Some(8)),    // random
    (1, Some(9)),    // urandom
    (5, Some(0)),    // tty
    (5, Some(1)),    // console
    (5, Some(2)),    // ptmx
    (10, Some(200)), // net/tun
    (136, None),     // pts
];

// linux/bpf.h
const PROG_LOAD: libc::c_int = 5;
const PROG_ATTACH: libc::c_int = 8;
const PROG_TYPE_CGROUP_DEVICE: u32 = 15;
const ATTACH_TYPE_CGROUP_DEVICE: u32 = 6;
/// Programs of ancestor cgroups run too.
const ALLOW_MULTI: u32 = 2;
const ACCESS_MKNOD: i32 = 1;
const TYPE_CHARACTER: i32 = 2;

// Instructions, by their names in the kernel's documentation.
const LOAD_WORD: u8 = 0x61;
const MOVE: u8 = 0xbf;
const SET: u8 = 0xb7;
const SHIFT_RIGHT: u8 = 0x74;
const AND: u8 = 0x54;
const JUMP_IF_EQUAL: u8 = 0x15;
const JUMP_IF_DIFFERENT: u8 = 0x55;
const EXIT: u8 = 0x95;

#[derive(Clone, Copy)]
#[repr(C)]
struct Instruction {
    code: u8,
    /// The destination in the low half, the source in the high one.
    registers: u8,
    /// A memory offset or a jump distance.
    offset: i16,
    value: i32,
}

#[repr(C)]
struct LoadAttributes {
    prog_type: u32,
    count: u32,
    instructions: u64,
    license: u64,
    log_level: u32,
    log_size: u32,
    log: u64,
    kernel_version: u32,
    flags: u32,
}

#[repr(C)]
struct AttachAttributes {
    target: u32,
    program: u32,
    attach_type: u32,
    flags: u32,
}

/// Denies the processes of `cgroup` all devices except the default ones.
///
/// # Errors
/// If the kernel rejects the program. Nothing is denied then.
pub(super) fn attach(cgroup: &Path) -> Result<(), String> {
    let failed = |error: std::io::Error| {
        format!("cannot restrict the devices of {}: {error}", cgroup.display())
    };
    let target = File::open(cgroup).map_err(failed)?;
    let program = program();
    let load = LoadAttributes {
        prog_type: PROG_TYPE_CGROUP_DEVICE,
        count: u32::try_from(program.len()).unwrap_or(u32::MAX),
        instructions: program.as_ptr() as u64,
        license: c"Apache-2.0".as_ptr() as u64,
        log_level: 0,
        log_size: 0,
        log: 0,
        kernel_version: 0,
        flags: 0,
    };
    // SAFETY: the attributes are those of this command, and the program they point to lives until
    // the end of this function.
    let loaded = unsafe { bpf(PROG_LOAD, &load) }.map_err(failed)?;
    // SAFETY: the descriptor is new and has no other owner.
    let loaded = unsafe { OwnedFd::from_raw_fd(loaded) };
    let attach = AttachAttributes {
        target: target.as_raw_fd().cast_unsigned(),
        program: loaded.as_raw_fd().cast_unsigned(),
        attach_type: ATTACH_TYPE_CGROUP_DEVICE,
        flags: ALLOW_MULTI,
    };
    // SAFETY: the attributes are those of this command, and both descriptors are open.
    unsafe { bpf(PROG_ATTACH, &attach) }.map_err(failed).map(drop)
}

/// # Safety
/// `attributes` must have the layout that the kernel's `union bpf_attr` has for this command.
unsafe fn bpf<T>(command: libc::c_int, attributes: &T) -> std::io::Result<i32> {
    // SAFETY: the kernel reads only the given number of bytes.
    let answer = unsafe {
        libc::syscall(libc::SYS_bpf, command, std::ptr::from_ref(attributes), size_of::<T>())
    };
    if answer < 0 {
        Err(std::io::Error::last_os_error())
    } else {
        Ok(i32::try_from(answer).unwrap_or(i32::MAX))
    }
}

/// The BPF program. It gets a `struct bpf_cgroup_dev_ctx` (access and type, major, minor) and
/// returns 1 to allow the access.
fn program() -> Vec<Instruction> {
    let step = |code, to: u8, from: u8, offset, value| Instruction {
        code,
        registers: from << 4 | to,
        offset,
        value,
    };
    let end = |answer| [step(SET, 0, 0, 0, answer), step(EXIT, 0, 0, 0, 0)];
    let (context, kind, access, major, minor) = (1, 2, 3, 4, 5);
    let mut program = vec![
        step(LOAD_WORD, kind, context, 0, 0),
        step(MOVE, access, kind, 0, 0),
        step(SHIFT_RIGHT, access, 0, 0, 16),
        step(AND, kind, 0, 0, 0xffff),
        step(LOAD_WORD, major, context, 4, 0),
        step(LOAD_WORD, minor, context, 8, 0),
    ];
    // Always allow `mknod`; opening the device is checked separately.
    program.push(step(JUMP_IF_DIFFERENT, access, 0, 2, ACCESS_MKNOD));
    program.extend(end(1));
    program.push(step(JUMP_IF_EQUAL, kind, 0, 2, TYPE_CHARACTER));
    program.extend(end(0));
    for (of_major, of_minor) in DEFAULT_DEVICES {
        program.push(step(
            JUMP_IF_DIFFERENT,
            major,
            0,
            if of_minor.is_some() { 3 } else { 2 },
            of_major,
        ));
        program.extend(of_minor.map(|number| step(JUMP_IF_DIFFERENT, minor, 0, 2, number)));
        program.extend(end(1));
    }
    program.extend(end(0));
    program
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// The root of a v2 hierarchy, alone or beside those of v1.
    fn unified() -> Option<&'static Path> {
        ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"]
            .map(Path::new)
            .into_iter()
            .find(|root| root.join("cgroup.controllers").exists())
    }

    #[test]
    fn only_usual_devices_can_be_opened() {
        let (Some(root), true) = (unified(), nix::unistd::geteuid().is_root()) else {
            return eprintln!("SKIPPED: needs root and a cgroup v2 hierarchy");
        };
        let cgroup = root.join(format!("rutter-test-{}", std::process::id()));
        std::fs::create_dir(&cgroup).expect("a cgroup");
        let dir = tempfile::tempdir().expect("a directory");
        let script = "echo $$ > $1/cgroup.procs && mknod $2/disk b 7 0 && mknod $2/memory c 1 1 && \
            head -c 1 /dev/zero > /dev/null; head -c 1 $2/disk; head -c 1 $2/memory";
        let run = || {
            let made = Command::new("sh")
                .env("LC_ALL", "C")
                .args(["-c", script, "sh"])
                .args([&cgroup, dir.path()])
                .output();
            for name in ["disk", "memory"] {
                std::fs::remove_file(dir.path().join(name)).expect("the node was made");
            }
            String::from_utf8_lossy(&made.expect("runs").stderr)
                .matches("Operation not permitted")
                .count()
        };
        let before = run();
        let attached = attach(&cgroup);
        let after = run();
        std::fs::remove_dir(&cgroup).expect("nothing runs in it");
        assert_eq!((attached, before, after), (Ok(()), 0, 2));
    }
}
