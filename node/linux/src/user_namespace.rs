//! The user namespace of a pod with `hostUsers: false` (KEP-127). It is created together with the
//! pod's network namespace, which keeps it alive.
use crate::context::Context as _;
use crate::tree;
use nix::sched::{CloneFlags, setns, unshare};
use node::system_error::SystemError;
use rt::IgnoreError as _;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The users and the groups of one pod.
pub(crate) const IDS: u32 = 65_536;
/// These ids are above the usual ranges of `/etc/subuid` and of systemd's containers.
const FIRST_ID: u32 = 0x7000_0000;
const RANGES: u32 = 4_000;
/// In a sandbox's directory: the first id of its range.
const RANGE_FILE: &str = "first-id";

/// Returns the first id of a range that no sandbox beside `dir` has.
pub(crate) fn reserve(dir: &Path) -> Result<u32, SystemError> {
    let all = dir.parent().unwrap_or(dir);
    let lock = File::open(all).at(all)?;
    lock.lock().at(all)?;
    let mut taken = BTreeSet::new();
    for sandbox in tree::entries(all)? {
        let text = tree::read_text(&sandbox.join(RANGE_FILE))?;
        // The file is incomplete only if its sandbox has not started, or after a reboot.
        taken.extend(text.and_then(|text| text.parse::<u32>().ok()));
    }

    // The random start keeps agents that share a machine apart.
    let start = (rt::random() % u64::from(RANGES)) as u32;
    let mut ranges = (start..RANGES).chain(0..start).map(|number| FIRST_ID + number * IDS);
    let first = ranges
        .find(|first| !taken.contains(first))
        .ok_or_else(|| io::Error::other("all ranges are in use"))
        .cannot("choose the pod's user ids")?;
    std::fs::write(dir.join(RANGE_FILE), first.to_string()).at(dir)?;
    Ok(first)
}

/// A process that keeps new namespaces until it is dropped. Only a process with one thread can
/// enter a user namespace, and it cannot return.
pub(crate) struct NamespaceHolder(Child);

impl NamespaceHolder {
    /// Creates a user namespace and a network namespace that it owns.
    pub(crate) fn with_network(first_id: u32) -> io::Result<Self> {
        let holder = Self::start(None, CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNET)?;
        for map in ["uid_map", "gid_map"] {
            std::fs::write(holder.file(map), format!("0 {first_id} {IDS}"))?;
        }
        Ok(holder)
    }

    /// Creates `namespaces`, within the user namespace `owner` if there is one.
    pub(crate) fn start(owner: Option<File>, namespaces: CloneFlags) -> io::Result<Self> {
        let enter = move || {
            if let Some(owner) = &owner {
                setns(owner, CloneFlags::CLONE_NEWUSER)?;
            }
            Ok(unshare(namespaces)?)
        };
        let mut command = Command::new("/bin/sh");
        // SAFETY: the closure only makes system calls.
        unsafe { command.pre_exec(enter) };
        command
            .args(["-c", "read line"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .map(Self)
    }

    /// The path of a file such as `ns/net`.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.0.id()).into()
    }
}

impl Drop for NamespaceHolder {
    fn drop(&mut self) {
        // This closes its input, so it ends.
        self.0.wait().ignore_error("the process has ended already");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_range_is_reserved_while_that_of_another_sandbox_is_unreadable() {
        let dir = tempfile::tempdir().expect("a directory");
        let new = dir.path().join("new");
        std::fs::create_dir(&new).expect("a directory");
        assert!(reserve(&new).is_ok());
        std::fs::create_dir_all(dir.path().join("old").join(RANGE_FILE)).expect("a directory");
        assert!(reserve(&new).is_err());
    }
}
