//! Test support: a real `rutter up` with its own ports and directory, and stock kubectl.
pub(crate) mod machines;
pub(crate) mod members;
pub(crate) mod topology;

use machines::Machines;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use testing::Need;

/// The name of the process `rutter up`.
const UP: &str = "up";

pub(crate) struct Cluster {
    pub(crate) machines: Machines,
    pub(crate) port: u16,
    pub(crate) user: User,
}

/// The rights with which a cluster runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum User {
    /// Those of the test.
    Own,
    Nobody,
    /// Root with the default capabilities of a Docker container.
    ContainerRoot,
    /// Root in a mount namespace in which this shell command has broken something.
    RootAfter(&'static str),
}

impl User {
    pub(crate) fn command(self, program: &Path) -> Command {
        let mut command = Command::new("env");
        match self {
            Self::Own => &mut command,
            Self::Nobody => command.uid(NOBODY).gid(NOBODY),
            Self::ContainerRoot => command.args(["setpriv", "--inh-caps=-all", CONTAINER_LIMITS]),
            Self::RootAfter(script) => command
                .args(["unshare", "--mount", "sh", "-ec"])
                .arg(format!("{script}; exec \"$0\" \"$@\"")),
        };
        command.arg(program);
        command
    }
}

const CONTAINER_LIMITS: &str = "--bounding-set=-all,+audit_write,+chown,+dac_override,+fowner,\
    +fsetid,+kill,+mknod,+net_bind_service,+net_raw,+setfcap,+setgid,+setpcap,+setuid,+sys_chroot";

/// The beginning of the notice that `rutter up` prints when it runs no containers.
pub(crate) const PLAIN_PROCESSES: &str = "Pods are plain processes of this machine";

/// The conventional uid of `nobody`.
const NOBODY: u32 = 65_534;

pub(crate) fn rutter() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_rutter"))
}

/// `make test` builds it beside `rutter`.
pub(crate) fn rutter_bench() -> PathBuf {
    rutter().with_file_name("rutter-bench")
}

/// kubectl of one minor version, if `tools/scripts/kubectl-versions` has fetched it.
pub(crate) fn kubectl_binary(minor: u32) -> Option<PathBuf> {
    Some(testing::tool(&format!("kubectl-1.{minor}"))).filter(|path| path.exists())
}

/// The kubectl that `tools/scripts/install` has fetched, or else found on the machine.
pub(crate) fn any_kubectl() -> PathBuf {
    let path = kubectl_binary(35).unwrap_or_else(|| testing::tool("kubectl"));
    assert!(path.exists(), "kubectl is missing: run tools/scripts/install test");
    path
}

impl Cluster {
    /// Starts `rutter up` and waits until it says that the cluster is up.
    pub(crate) fn start(port: u16, arguments: &[&str]) -> Self {
        Self::start_in(tempfile::tempdir().expect("a directory"), port, arguments)
    }

    /// As `start`, in a directory that the caller has prepared.
    pub(crate) fn start_in(dir: tempfile::TempDir, port: u16, arguments: &[&str]) -> Self {
        let mut cluster = Self { machines: Machines::new(port, arguments), port, user: User::Own };
        cluster.machines.dir = dir;
        cluster.up();
        cluster
    }

    /// As `start`, with the rights of `user`.
    pub(crate) fn start_as(user: User, port: u16) -> Self {
        let mut cluster = Self { machines: Machines::new(port, &[]), port, user };
        if user == User::Nobody {
            std::fs::copy(rutter(), cluster.program()).expect("copied");
            for path in [cluster.dir(), &cluster.program()] {
                std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY)).expect("a new owner");
            }
        }
        cluster.up();
        cluster
    }

    /// The path of `rutter`. The user `nobody` has a copy, because it may not reach the build.
    pub(crate) fn program(&self) -> PathBuf {
        if self.user == User::Nobody { self.path("rutter") } else { rutter() }
    }

    /// What `rutter up` has printed.
    pub(crate) fn printed(&self) -> String {
        self.machines.printed(UP)
    }

    /// Starts or resumes the cluster.
    pub(crate) fn up(&mut self) {
        let mut command = self.user.command(&self.program());
        command.args(["up", "--api-port", &self.port.to_string(), "--dir"]).arg(self.home());
        self.machines.spawn(UP, command.args(&self.machines.flags));
        let printed = self.machines.await_output(UP, &["The cluster is up"]);

        // The fallback must not hide an error of the container runtime.
        let fell_back =
            printed.contains(PLAIN_PROCESSES) && !printed.contains("(--runtime process)");
        assert!(!(fell_back && self.user == User::Own && Need::Containers.is_met()), "{printed}");
    }

    /// Stops the cluster with SIGINT, as Ctrl-C does.
    pub(crate) fn stop(&mut self) {
        if self.machines.is_running(UP) {
            let status = self.machines.stop_with(UP, Signal::SIGINT);
            assert!(status.success(), "rutter up ended with {status}");
        }
    }

    /// Sends SIGKILL to this cluster's processes that run one of the given subcommands, and returns
    /// their number.
    pub(crate) fn kill(&mut self, verbs: &[&str]) -> usize {
        let home = self.home().display().to_string();
        let processes = std::fs::read_dir("/proc").expect("/proc").flatten();
        let of_this_cluster = processes.filter_map(|process| {
            let pid: i32 = process.file_name().to_str()?.parse().ok()?;
            let line = std::fs::read(process.path().join("cmdline")).ok()?;
            let words: Vec<&str> = line
                .split(|byte| *byte == 0)
                .filter_map(|word| std::str::from_utf8(word).ok())
                .collect();
            let ours = words.get(1).is_some_and(|verb| verbs.contains(verb))
                && words.iter().any(|word| word.starts_with(&home));
            ours.then_some(pid)
        });
        let pids: Vec<i32> = of_this_cluster.collect();
        // Between fork and exec, a child has the command line of its parent.
        let read = |pid: i32, file| std::fs::read_to_string(format!("/proc/{pid}/{file}")).ok();
        let is_original = |pid: &&i32| {
            let status = read(**pid, "status").unwrap_or_default();
            let parent = pids.iter().find(|parent| status.contains(&format!("PPid:\t{parent}\n")));
            let is_up =
                |parent: &i32| read(*parent, "cmdline").is_some_and(|line| line.contains("\0up\0"));
            !status.is_empty() && parent.is_none_or(is_up)
        };
        let count = pids.iter().filter(is_original).count();
        for pid in &pids {
            // The process may have exited already.
            let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(*pid), Signal::SIGKILL);
        }
        if verbs.contains(&"up") {
            self.machines.kill(UP);
        }
        count
    }

    pub(crate) fn dir(&self) -> &Path {
        self.machines.dir.path()
    }

    pub(crate) fn home(&self) -> PathBuf {
        self.dir().join("home")
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir().join(name)
    }

    pub(crate) fn kubeconfig(&self) -> PathBuf {
        self.home().join("kubeconfig")
    }

    /// Runs kubectl and returns its standard output. Panics if it fails.
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> String {
        let output = self.try_kubectl(&any_kubectl(), arguments);
        let out = text(&output.stdout);
        let err = text(&output.stderr);
        assert!(output.status.success(), "kubectl {arguments:?}: {}\n{out}{err}", output.status);
        out
    }

    pub(crate) fn try_kubectl(&self, binary: &Path, arguments: &[&str]) -> Output {
        self.machines
            .client(binary, &self.kubeconfig())
            .args(arguments)
            .output()
            .expect("kubectl runs")
    }

    /// Runs `rutter` and returns its JSON output.
    pub(crate) fn rutter(&self, arguments: &[&str]) -> Value {
        json_output(arguments, &self.try_rutter(arguments))
    }

    pub(crate) fn try_rutter(&self, arguments: &[&str]) -> Output {
        let mut command = self.machines.client(&rutter(), &self.kubeconfig());
        self.machines.run(UP, command.args(arguments).arg("--output=json"))
    }

    /// `rutter status` as JSON, also of a degraded cluster.
    pub(crate) fn status(&self) -> Value {
        serde_json::from_slice(&self.try_rutter(&["status"]).stdout).expect("a member answers")
    }

    /// (name, pid, leads) of each member.
    pub(crate) fn members(&self) -> Vec<(String, i32, bool)> {
        let status = self.status();
        let members = status["members"].as_array().cloned().unwrap_or_default();
        let one = |member: &Value| {
            let pid = i32::try_from(member["pid"].as_i64().unwrap_or(0)).expect("a pid");
            (
                member["name"].as_str().unwrap_or_default().to_owned(),
                pid,
                member["role"] == "leader",
            )
        };
        members.iter().map(one).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", logs(&self.home(), 30));
        }
        if self.machines.is_running(UP) {
            self.machines.stop_with(UP, Signal::SIGTERM);
        }
        let _ = Command::new(rutter()).args(["purge", "--dir"]).arg(self.home()).output();
    }
}

/// The JSON that a successful `rutter` command has printed.
fn json_output(arguments: &[&str], output: &Output) -> Value {
    assert!(output.status.success(), "rutter {arguments:?}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

/// The last lines of each process's log.
pub(crate) fn logs(home: &Path, lines_max: usize) -> String {
    let folders = [home.to_owned(), home.join("nodes")];
    let entries = folders.into_iter().flat_map(std::fs::read_dir).flatten().flatten();
    let logs = entries
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    logs.map(|path| {
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        format!(
            "--- {}\n{}\n",
            path.display(),
            lines[lines.len().saturating_sub(lines_max)..].join("\n")
        )
    })
    .collect()
}

/// The common (revision, hash), if the cluster has the expected number of members and they all
/// agree.
pub(crate) fn agreed(status: &Value, many: usize) -> Option<(u64, String)> {
    let members = status["members"].as_array()?;
    let hashes: Vec<(u64, &str)> = members
        .iter()
        .map(|member| Some((member["hashRevision"].as_u64()?, member["hash"].as_str()?)))
        .collect::<Option<_>>()?;
    let first = hashes.first()?;
    (hashes.len() == many && hashes.iter().all(|hash| hash == first))
        .then(|| (first.0, first.1.to_owned()))
}

/// Counts the processes whose environment contains `mark`.
pub(crate) fn count_marked_processes(mark: &str) -> usize {
    let processes = std::fs::read_dir("/proc")
        .expect("/proc")
        .flatten()
        .map(|process| process.path().join("environ"));
    let environments = processes.filter_map(|environment| std::fs::read(environment).ok());
    environments
        .filter(|all| all.split(|byte| *byte == 0).any(|one| one == mark.as_bytes()))
        .count()
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
