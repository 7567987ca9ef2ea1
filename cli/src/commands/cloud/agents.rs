//! The machines of the local cloud: keeps a `rutter node` process for each one that is powered on,
//! and removes the pods of the others.
use crate::commands::up::layout::POLL;
use crate::commands::up::process::{ChildProcess, ProcessSpec};
use crate::failure::Failure;
use cloud::local::state::{CloudDir, CloudState, LocalError, LocalMachine, Power};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;

/// The longest pause after a failure.
const RETRY_MAX: Duration = Duration::from_secs(30);

/// Follows the state until SIGINT or SIGTERM, and then stops the agents. Their pods keep running.
pub(super) async fn supervise(dir: &CloudDir, node_flags: &[String]) -> Result<(), Failure> {
    let published = watch::Sender::new(CloudState::default());
    let mut tasks = BTreeMap::new();
    let following = async {
        loop {
            published.send_replace(dir.read()?);
            tasks.retain(|id, _| published.borrow().machines.values().any(|each| each.id == *id));
            for (name, machine) in &published.borrow().machines {
                tasks.entry(machine.id.clone()).or_insert_with(|| {
                    let dir = dir.clone();
                    let name = name.clone();
                    let flags = node_flags.to_vec();
                    let agent = MachineAgent { dir, name, flags, process: None };
                    rt::spawn("machine", agent.run(machine.id.clone(), published.subscribe()))
                });
            }
            rt::sleep(POLL).await;
        }
    };
    let stopped = async {
        crate::program::stopped().await;
        Ok(())
    };
    let result = rt::race(stopped, following).await;

    drop(published);
    futures::future::join_all(tasks.into_values()).await;
    result
}

/// The agent of one machine. It has its own task, so a slow machine delays no other.
struct MachineAgent {
    dir: CloudDir,
    name: String,
    flags: Vec<String>,
    process: Option<ChildProcess>,
}

impl MachineAgent {
    async fn run(mut self, id: String, state: watch::Receiver<CloudState>) {
        let mut failures = 0;
        // The only error is that the provider has stopped and dropped the sender.
        while state.has_changed().is_ok() {
            let machine = state.borrow().machines.get(&self.name).cloned();
            let Some(machine) = machine.filter(|machine| machine.id == id) else { break };
            match self.step(&machine).await {
                // The name may belong to a new machine now.
                Ok(()) if machine.power == Power::Deleting => break,
                Ok(()) => failures = 0,
                Err(error) => {
                    tracing::warn!(node = self.name, %error, "a machine failed, will retry");
                    failures += 1;
                }
            }
            let mut state = state.clone();
            let closed = async {
                // The error is the awaited event: the provider has stopped.
                while state.changed().await.is_ok() {}
            };
            rt::timeout(model::backoff::doubling(POLL, failures, RETRY_MAX), closed).await;
        }
        self.stop().await;
    }

    async fn step(&mut self, machine: &LocalMachine) -> Result<(), Failure> {
        match (machine.power, &mut self.process) {
            (Power::Running, None) => {
                let members = machine.members.join(",");
                let token = machine.token.clone();
                let flags = &self.flags;
                let spec = ProcessSpec::node(&self.dir.0, &self.name, &members, flags, token);
                self.process = Some(ChildProcess::start(ProcessSpec { log: self.log(), ..spec })?);
            }
            (Power::Running, Some(process)) => {
                if let Some(ended) = process.restart_if_due() {
                    tracing::warn!(node = self.name, "{ended}");
                }
            }
            (Power::Stopping, _) => {
                self.power_off().await?;
                self.dir.edit(|state| match state.machines.get_mut(&self.name) {
                    Some(now) if now.power == Power::Stopping => now.power = Power::Stopped,
                    _ => {}
                })?;
            }
            (Power::Stopped, _) => {}
            (Power::Deleting, _) => {
                self.power_off().await?;
                for path in [self.home(), self.log()] {
                    remove(&path).map_err(|error| LocalError::file(&path, error))?;
                }
                self.dir.edit(|state| state.machines.remove(&self.name))?;
            }
        }
        Ok(())
    }

    /// Stops the agent, and removes its pods, mounts and rules with `rutter purge`.
    async fn power_off(&mut self) -> Result<(), Failure> {
        self.stop().await;
        // The purge reports a directory that cannot be examined.
        if matches!(self.home().try_exists(), Ok(false)) {
            return Ok(());
        }
        let mut purge = ChildProcess::start(ProcessSpec {
            name: format!("the purge of {}", self.name),
            log: self.log(),
            program: None,
            arguments: vec!["purge".into(), format!("--dir={}", self.home().display())],
            token: None,
        })?;
        match purge.child.wait().await {
            Ok(status) if status.success() => Ok(()),
            Ok(_) => purge.check(),
            Err(error) => Err(Failure::new(error, "see the machine's log")),
        }
    }

    async fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.stop().await;
        }
    }

    fn home(&self) -> PathBuf {
        self.dir.0.join("nodes").join(&self.name)
    }

    fn log(&self) -> PathBuf {
        self.home().with_extension("log")
    }
}

/// Removes a tree, unless something is mounted in it, which may show files of the host.
fn remove(path: &Path) -> std::io::Result<()> {
    let inside = format!(" {}/", path.display().to_string().replace(' ', r"\040"));
    if String::from_utf8_lossy(&std::fs::read("/proc/self/mounts")?).contains(&inside) {
        return Err(std::io::Error::other("a file system is mounted in it"));
    }
    node_linux::tree::remove(path)
}
