//! An unnamed network namespace that disappears with the test and its processes. The calling thread
//! never enters it.
use crate::{Need, require};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::process::Command;

/// A handle that keeps a network namespace alive.
pub struct NetworkNamespace(File);

impl NetworkNamespace {
    /// Creates a namespace whose only link is the loopback link, which is down.
    pub fn create() -> Self {
        let made = std::thread::scope(|scope| {
            let work = || {
                unshare(CloneFlags::CLONE_NEWNET).expect("a namespace");
                File::open("/proc/thread-self/ns/net").expect("the namespace")
            };
            scope.spawn(work).join()
        });
        Self(made.expect("a namespace"))
    }

    /// Wraps an existing namespace.
    pub fn of(namespace: File) -> Self {
        Self(namespace)
    }

    /// The path by which other programs can open it.
    pub fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    /// Runs `body` on a thread in the namespace. Child processes inherit the namespace.
    pub fn run<T: Send>(&self, body: impl FnOnce() -> T + Send) -> T {
        let done = std::thread::scope(|scope| {
            let work = || {
                setns(&self.0, CloneFlags::CLONE_NEWNET).expect("enters the namespace");
                body()
            };
            scope.spawn(work).join()
        });
        done.unwrap_or_else(|error| std::panic::resume_unwind(error))
    }
}

/// Whether this machine supports namespaces and nftables. Prints a message if not.
pub fn is_supported() -> bool {
    require(&[Need::Networks])
}

/// Runs a space-separated command, which must succeed.
pub fn must(arguments: &str) {
    let mut arguments = arguments.split(' ');
    let output =
        Command::new(arguments.next().expect("a program")).args(arguments).output().expect("runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
