//! Three members and three agents, each a process on its own host, started as in
//! `docs/getting-started/machines.md`. Dropping the value kills them and purges their pods.
use super::topology::Topology;
use crate::cluster::{rutter, text};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use testing::eventually;

pub(crate) const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];
pub(crate) const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// The host on which clients and `rutter` commands run.
pub(crate) const CLIENTS: &str = "c";

pub(crate) struct Processes<'a> {
    pub(crate) topology: &'a Topology,
    dir: tempfile::TempDir,
    running: BTreeMap<&'static str, Child>,
}

impl<'a> Processes<'a> {
    /// Founds a cluster and joins all members and nodes.
    pub(crate) fn found(topology: &'a Topology) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut processes = Self { topology, dir, running: BTreeMap::new() };
        processes.begin("m1", &["--found".into()]);
        for (name, role, known) in [
            ("m2", "member", 1),
            ("m3", "member", 2),
            ("n1", "node", 3),
            ("n2", "node", 3),
            ("n3", "node", 3),
        ] {
            let made = processes.ask(&["token", "--role", role]).expect("a token");
            let path = processes.dir.path().join(format!("{name}.token"));
            std::fs::write(&path, made["token"].as_str().expect("a token")).expect("writes");
            let path = path.display().to_string();
            processes.begin(
                name,
                &["--join".into(), processes.links(known), "--token-file".into(), path],
            );
        }
        processes
    }

    pub(crate) fn home(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn kubeconfig(&self, name: &str) -> PathBuf {
        self.home(name).join("admin.kubeconfig")
    }

    /// The link addresses of the first `many` members.
    fn links(&self, many: usize) -> String {
        MEMBERS[..many]
            .iter()
            .map(|name| format!("{}:6543", self.topology.address(name)))
            .collect::<Vec<_>>()
            .join(",")
    }

    fn output_path(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{name}.out"))
    }

    /// The combined output of all runs of this process.
    pub(crate) fn printed(&self, name: &str) -> String {
        std::fs::read_to_string(self.output_path(name)).unwrap_or_default()
    }

    fn begin(&mut self, name: &'static str, more: &[String]) {
        self.start(name, more);
        eventually(&format!("{name} serves"), || {
            let ended = self.running.get_mut(name)?.try_wait().expect("the child can be polled");
            let printed = self.printed(name);
            assert_eq!(ended, None, "{printed}");
            (printed.contains("serves the API") || printed.contains("runs pods")).then_some(())
        });
    }

    /// Starts a process. `more` has the extra arguments of a first start.
    pub(crate) fn start(&mut self, name: &'static str, more: &[String]) {
        let printed =
            File::options().append(true).create(true).open(self.output_path(name)).expect("a file");
        let mut command = Command::new(rutter());
        if MEMBERS.contains(&name) {
            let address = self.topology.address(name);
            command.args([
                "control",
                "--api",
                &format!("{address}:6443"),
                "--link",
                &format!("{address}:6543"),
            ]);
        } else {
            command.args(["node", "--runtime", "process"]);
        }
        command
            .args(["--name", name, "--dir"])
            .arg(self.home(name))
            .args(more)
            .env_remove("KUBECONFIG");
        command.stdin(Stdio::null()).stdout(printed.try_clone().expect("a file")).stderr(printed);
        let child = self.topology.run(name, move || command.spawn()).expect("the process starts");
        assert!(self.running.insert(name, child).is_none(), "{name} runs already");
    }

    pub(crate) fn signal(&self, name: &str, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.running[name].id()).expect("a pid"));
        kill(pid, signal).expect("the process exists");
    }

    /// Sends the signal and waits for the process to exit.
    pub(crate) fn stop(&mut self, name: &str, signal: Signal) {
        self.signal(name, signal);
        let status =
            self.running.remove(name).expect("the process runs").wait().expect("the process exits");
        assert!(
            signal == Signal::SIGKILL || status.success(),
            "{name}: {status}: {}",
            self.printed(name)
        );
    }

    /// Runs a `rutter` command against the first member that responds, and returns its JSON output.
    pub(crate) fn ask(&self, verb: &[&str]) -> Option<Value> {
        let of = |name: &&str| {
            let mut command = Command::new("timeout");
            command.arg("10").arg(rutter()).args(verb).args(["--output", "json", "--kubeconfig"]);
            command.arg(self.kubeconfig(name)).current_dir(self.dir.path());
            let output = self.topology.run(CLIENTS, move || command.output()).expect("rutter runs");
            // The status of a degraded cluster is printed, although the command fails.
            serde_json::from_slice(&output.stdout).ok()
        };
        MEMBERS.iter().filter(|name| self.kubeconfig(name).exists()).find_map(of)
    }

    pub(crate) fn leader(&self) -> &'static str {
        eventually("there is a leader", || {
            let status = self.ask(&["status"])?;
            MEMBERS.into_iter().find(|name| status["leader"] == *name)
        })
    }
}

impl Drop for Processes<'_> {
    fn drop(&mut self) {
        for (name, mut child) in std::mem::take(&mut self.running) {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
            if std::thread::panicking() {
                let printed = self.printed(name);
                let lines: Vec<&str> = printed.lines().collect();
                eprintln!("--- {name}\n{}", lines[lines.len().saturating_sub(20)..].join("\n"));
            }
        }
        for name in NODES.iter().filter(|name| self.home(name).exists()) {
            let purged =
                Command::new(rutter()).args(["purge", "--dir"]).arg(self.home(name)).output();
            let purged = purged.expect("rutter runs");
            if !purged.status.success() {
                eprintln!("{name} is not purged: {}", text(&purged.stderr));
            }
        }
    }
}
