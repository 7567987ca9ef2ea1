//! Starts and stops the processes of every real cluster of these tests.
use super::topology::Topology;
use super::{rutter, text};
use model::ip_family::IpFamilies;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use testing::{Process, TIMEOUT, eventually, seen};

/// Each machine has a name, a folder of that name, and at most one process. Dropping the value
/// kills the processes, and removes their pods and mounts.
pub(crate) struct Machines {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) topology: Arc<Topology>,
    /// Without hosts, member n serves the API on this port plus n.
    pub(super) port: u16,
    /// The flags of every member.
    pub(super) flags: Vec<String>,
    pub(super) nodes: BTreeSet<String>,
    pub(super) mounts: Vec<PathBuf>,
    running: BTreeMap<String, Process>,
    /// For each machine, the output of the processes before its newest one.
    earlier_output: BTreeMap<String, String>,
}

impl Machines {
    /// Machines that share the test's network. Starts nothing yet.
    pub(crate) fn new(port: u16, flags: &[&str]) -> Self {
        Self {
            dir: tempfile::tempdir().expect("a directory"),
            topology: Arc::default(),
            port,
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            nodes: BTreeSet::new(),
            mounts: Vec::new(),
            running: BTreeMap::new(),
            earlier_output: BTreeMap::new(),
        }
    }

    /// Machines with a network namespace each; `None` if the test must skip.
    pub(crate) fn on_hosts(names: &[&'static str]) -> Option<Self> {
        Self::on_hosts_with(names, IpFamilies::Ipv4)
    }

    pub(crate) fn on_hosts_with(names: &[&'static str], families: IpFamilies) -> Option<Self> {
        let mut machines = Self::new(0, &[]);
        machines.topology = Arc::new(Topology::open(names, families)?);
        Some(machines)
    }

    pub(crate) fn home(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A client that uses `kubeconfig`, and is ended after the tests' timeout.
    pub(crate) fn client(&self, program: &Path, kubeconfig: &Path) -> Command {
        let mut command = Command::new("timeout");
        command.arg(TIMEOUT.as_secs().to_string()).arg(program);
        command.env("KUBECONFIG", kubeconfig).env("HOME", self.dir.path());
        command
    }

    /// Runs a command on the machine until it ends.
    pub(crate) fn run(&self, name: &str, command: &mut Command) -> Output {
        command.current_dir(self.dir.path());
        self.topology.run(name, || command.output()).expect("the program runs")
    }

    /// Starts the machine's process.
    pub(crate) fn spawn(&mut self, name: &str, command: &mut Command) {
        let earlier = self.printed(name);
        self.earlier_output.entry(name.to_owned()).or_default().push_str(&earlier);
        let output = std::fs::File::create(self.output_path(name)).expect("a file");
        command.stdin(Stdio::null()).stdout(output.try_clone().expect("a file")).stderr(output);
        command.env("HOME", self.dir.path()).env_remove("XDG_STATE_HOME").env_remove("KUBECONFIG");
        command.current_dir(self.dir.path());

        let process = self.topology.run(name, || Process::spawn(command));
        assert!(self.running.insert(name.to_owned(), process).is_none(), "{name} runs already");
    }

    /// Starts `rutter` with the machine's folder as `--dir`.
    pub(crate) fn spawn_rutter(&mut self, name: &str, arguments: &[&str]) {
        self.spawn(name, Command::new(rutter()).args(arguments).arg("--dir").arg(self.home(name)));
    }

    /// Like `spawn_rutter`, then `await_serving`.
    pub(crate) fn serve(&mut self, name: &str, arguments: &[&str]) {
        self.spawn_rutter(name, arguments);
        self.await_serving(name);
    }

    /// Waits until a member or an agent reports that it serves.
    pub(crate) fn await_serving(&mut self, name: &str) {
        self.await_output(name, &["serves the API", "runs pods", "runs no pods"]);
    }

    /// Waits until the process prints one of the phrases, and returns its output.
    pub(super) fn await_output(&mut self, name: &str, phrases: &[&str]) -> String {
        eventually(&format!("{name} prints one of {phrases:?}"), || {
            assert_eq!(self.ended(name), None, "{name}: {}", self.printed(name));
            seen(self.printed(name), |all| phrases.iter().any(|phrase| all.contains(phrase)))
        })
    }

    pub(crate) fn is_running(&self, name: &str) -> bool {
        self.running.contains_key(name)
    }

    /// The exit code, if the process has exited since the last call.
    pub(crate) fn ended(&mut self, name: &str) -> Option<i32> {
        let status = self.running.get_mut(name)?.0.try_wait().expect("the child can be polled")?;
        self.running.remove(name);
        Some(status.code().unwrap_or(-1))
    }

    /// The output of the machine's newest process.
    pub(crate) fn printed(&self, name: &str) -> String {
        let path = self.output_path(name);
        // One test links it to a device that has no end.
        if path.is_file() { text(&std::fs::read(path).expect("reads")) } else { String::new() }
    }

    /// The output of all processes so far.
    pub(crate) fn all_output(&self) -> String {
        let of = |(name, earlier)| format!("--- {name}\n{earlier}{}", self.printed(name));
        self.earlier_output.iter().map(|(name, earlier)| of((name.as_str(), earlier))).collect()
    }

    pub(crate) fn pid(&self, name: &str) -> Pid {
        Pid::from_raw(i32::try_from(self.running[name].0.id()).expect("a pid"))
    }

    pub(crate) fn signal(&self, name: &str, signal: Signal) {
        kill(self.pid(name), signal).expect("the process exists");
    }

    /// Sends SIGKILL, and waits for the process to exit.
    pub(crate) fn kill(&mut self, name: &str) {
        self.running.remove(name).expect("the process runs");
    }

    /// Sends SIGTERM, after which the process must exit with success.
    pub(crate) fn stop(&mut self, name: &str) {
        let status = self.stop_with(name, Signal::SIGTERM);
        assert!(status.success(), "{name}: {status}: {}", self.printed(name));
    }

    pub(super) fn stop_with(&mut self, name: &str, signal: Signal) -> std::process::ExitStatus {
        self.signal(name, signal);
        self.running.remove(name).expect("the process runs").0.wait().expect("the process exits")
    }

    /// Removes the pods and networks that a stopped agent has left.
    pub(crate) fn purge(&self, name: &str) {
        let mut purge = Command::new(rutter());
        let output = self.run(name, purge.args(["purge", "--dir"]).arg(self.home(name)));
        assert!(output.status.success() || std::thread::panicking(), "{}", text(&output.stderr));
    }

    fn output_path(&self, name: &str) -> PathBuf {
        self.home(&format!("{name}.out"))
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        self.running.clear();
        if std::thread::panicking() {
            eprintln!("{}", self.all_output());
        }
        for name in &self.nodes {
            self.purge(name);
        }
        for home in &self.mounts {
            // The test may have unmounted it.
            let _ = Command::new("umount").arg("-l").arg(home).output();
        }
    }
}
