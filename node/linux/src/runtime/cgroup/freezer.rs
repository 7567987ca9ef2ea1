//! Pauses all processes of some pods, so that their files can be copied at one instant.
//!
//! A small shell lets them go on when its input ends. So they do not stay paused even if this
//! process is killed.
use super::layout::{CGROUPS, find_pod};
use crate::context::Context as _;
use crate::limits::{FREEZE_POLL, FREEZE_WAIT};
use node::system_error::SystemError;
use rt::IgnoreError as _;
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Its arguments are pairs of a file and the word that thaws its cgroup.
const THAW: &str = r#"read _; while [ $# -gt 0 ]; do echo "$2" >"$1"; shift 2; done"#;

/// The freezer of one pod, in either version of cgroups.
pub(crate) struct Freezer {
    control: PathBuf,
    freeze: &'static str,
    thaw: &'static str,
    /// The file that has the line `frozen` once all processes have stopped.
    state: PathBuf,
    frozen: &'static str,
}

/// Pods that are paused until this is dropped.
pub(crate) struct FrozenPods(Child);

impl Freezer {
    /// `None` if the pod has no cgroup, as with plain processes.
    pub(crate) fn of_pod(uid: &str) -> Option<Self> {
        let root = Path::new(CGROUPS);
        let pod = find_pod(root, uid);
        let pod = pod.trim_start_matches('/');
        let state = root.join("freezer").join(pod).join("freezer.state");
        let first = Self {
            control: state.clone(),
            freeze: "FROZEN",
            thaw: "THAWED",
            state,
            frozen: "FROZEN",
        };
        let second = Self {
            control: root.join(pod).join("cgroup.freeze"),
            freeze: "1",
            thaw: "0",
            state: root.join(pod).join("cgroup.events"),
            frozen: "frozen 1",
        };
        [first, second].into_iter().find(|freezer| freezer.control.exists())
    }

    async fn freeze(&self) -> io::Result<()> {
        let started = rt::now();
        // With version 1, a process that forks can escape, so the request is repeated.
        loop {
            std::fs::write(&self.control, self.freeze)?;
            if std::fs::read_to_string(&self.state)?.lines().any(|line| line == self.frozen) {
                return Ok(());
            }
            if rt::now().since(started) > FREEZE_WAIT {
                return Err(ErrorKind::TimedOut.into());
            }
            rt::sleep(FREEZE_POLL).await;
        }
    }
}

impl FrozenPods {
    pub(crate) async fn new(freezers: &[Freezer]) -> Result<Self, SystemError> {
        let mut guard = Command::new("/bin/sh");
        guard.args(["-c", THAW, "thaw"]);
        for freezer in freezers {
            guard.arg(&freezer.control).arg(freezer.thaw);
        }
        // In a group of its own, Ctrl-C does not reach it.
        guard.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let frozen = Self(guard.spawn().cannot("start /bin/sh")?);

        for freezer in freezers {
            // The pod may have ended since.
            let result = crate::tree::ignore_missing(freezer.freeze().await);
            result.cannot_on("pause the pod of", &freezer.control)?;
        }
        Ok(frozen)
    }
}

impl Drop for FrozenPods {
    fn drop(&mut self) {
        self.0.wait().ignore_error("the wait has closed the shell's input, which thaws the pods");
    }
}
