//! Runs containers through an OCI runtime program: `create`, `start`, `exec`, `update`, `kill` and
//! `delete`. The shim is a subreaper, so it becomes the parent of each process that the runtime
//! leaves behind.
//!
//! The shim never waits for such a call, because a container can make it hang.
use super::call::{self, Call, Scratch};
use super::child::{ChildProcess, Exit, reap_one};
use super::console::ConsoleSocket;
use super::error::ShimError;
use super::protocol::{self, ContainerRecord, STATE_FILE, SandboxRecord, StateRecord};
use super::stdio::Pipes;
use super::users::PodUsers;
use super::{mount_targets, oci, propagation};
use crate::context::Context as _;
use crate::runtime::handler::Handler;
use crate::runtime::oci::{CONFIG_FILE, cgroup, reclaim_sandbox};
use crate::runtime::{gvisor, oci as bundle};
use nix::poll::poll;
use node::pod::resources::Limits;
use node::runtime::{ExecSpec, Mount};
use rt::IgnoreError as _;
use serde_json::Value;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

const PID_FILE: &str = "pid";
const INNER_PID_FILE: &str = "inner-pid";
/// The output of `runsc wait`, in the container's bundle.
const EXIT_FILE: &str = "exit.json";
/// The pause between two checks for exited children while the event loop does not run.
const REAP_EVERY_MS: u8 = 10;
/// The checks for gVisor's processes before the shim exits.
const LAST_REAPS: usize = 200;

pub(super) struct OciEngine {
    dir: PathBuf,
    sandbox: SandboxRecord,
    handler: Handler,
    host_mount_namespace: File,
    users: Option<PodUsers>,
    /// The process of the pod's gVisor sandbox.
    pub(super) gvisor_pid: Option<i32>,
}

/// The state of a request to an engine.
pub(super) enum Progress {
    /// The caller reaps the call, and then passes the operation to [`OciEngine::advance`].
    Running(Box<Operation>),
    Started(ChildProcess),
    Done,
}

/// One or more calls of the runtime, one after the other.
pub(super) struct Operation {
    pub(super) call: Call,
    scratch: Scratch,
    step: Step,
}

enum Step {
    Create(ProcessIo, NewContainer),
    Start(ProcessIo, NewContainer),
    /// The directory holds the command's spec.
    Exec(ProcessIo, Scratch),
    /// A call that starts no process.
    Other,
}

struct NewContainer {
    id: String,
    bundle: PathBuf,
    mounts: Vec<Mount>,
    /// It must not start outside its cgroup.
    limited: bool,
}

struct ProcessIo {
    pipes: Pipes,
    console: Option<ConsoleSocket>,
}

impl OciEngine {
    /// Sets up the pod's namespaces, or its gVisor sandbox.
    pub(super) fn open(dir: &Path, sandbox: &SandboxRecord) -> Result<Self, ShimError> {
        let handler = sandbox.handler.clone().ok_or(ShimError::NoHandler)?;
        let own = Path::new("/proc/self/ns/mnt");
        let mut engine = Self {
            dir: dir.to_owned(),
            sandbox: sandbox.clone(),
            handler,
            host_mount_namespace: File::open(own).at(own)?,
            users: PodUsers::open(sandbox)?,
            gvisor_pid: None,
        };
        if engine.handler.gvisor {
            oci::enter_mount_namespace(dir, sandbox)?;
            engine.gvisor_pid = Some(engine.start_gvisor()?);
        } else {
            oci::enter(dir, sandbox, engine.users.as_ref())?;
        }
        Ok(engine)
    }

    /// Ends the gVisor sandbox, and reaps its processes so that their cgroup can be removed.
    pub(super) fn close(&self) {
        if !self.handler.gvisor {
            return;
        }
        gvisor::reclaim(&self.dir).ignore_error("the agent repeats this when the shim has exited");
        let flags = Some(nix::sys::wait::WaitPidFlag::WNOHANG);
        for _ in 0..LAST_REAPS {
            if nix::sys::wait::waitpid(None, flags).is_err() {
                return;
            }
            pause();
        }
    }

    pub(super) fn start(
        &self,
        dir: &Path,
        record: &ContainerRecord,
    ) -> Result<Progress, ShimError> {
        let spec = &record.spec;
        let mapped = self.users.as_ref().map(|users| users.map_layers(dir, record)).transpose()?;
        oci::mount_root(dir, mapped.as_ref().unwrap_or(&record.run.lowers), spec.privileged)
            .map_err(ShimError::Oci)?;
        let shm = bundle::shared_memory(&self.dir, &self.sandbox);
        mount_targets::check(&dir.join("rootfs"), &shm, spec)?;
        if let Some(users) = &self.users {
            users.map_spec(dir)?;
        }

        let limited = spec.limits().is_bounded() || self.sandbox.spec.limits.is_bounded();
        let container = NewContainer {
            id: record.id.clone(),
            bundle: dir.to_owned(),
            mounts: spec.mounts.clone(),
            // The limits of a gVisor pod are those of its root container.
            limited: limited && !self.handler.gvisor,
        };
        let scratch = Scratch::create(&self.dir)?;
        let streams = ProcessIo::open(&self.sandbox, &scratch, spec.stdin, spec.tty)?;
        self.create(scratch, streams, container)
    }

    pub(super) fn exec(
        &self,
        dir: &Path,
        id: &str,
        exec: &ExecSpec,
    ) -> Result<Progress, ShimError> {
        let config = dir.join(CONFIG_FILE);
        let mut spec: Value = protocol::read_file(&config).cannot_on("read", &config)?;
        let mut process = spec["process"].take();
        process["args"] = exec.command.clone().into();
        process["terminal"] = exec.tty.into();
        if exec.tty
            && let Some(env) = process["env"].as_array_mut()
            && !env.iter().any(|text| text.as_str().is_some_and(|text| text.starts_with("TERM=")))
        {
            env.push("TERM=xterm".into());
        }

        let scratch = Scratch::create(&self.dir)?;
        // The command's spec has the container's variables, so it stays beside them in memory.
        let in_memory = config.canonicalize().at(&config)?;
        let arguments = Scratch::create(in_memory.parent().unwrap_or(dir))?;
        let file = arguments.0.join("process.json");
        protocol::write_argument(&file, &process).cannot_on("write", &file)?;
        let streams = ProcessIo::open(&self.sandbox, &scratch, exec.stdin, exec.tty)?;
        let mut command = self.command(&scratch, "exec");
        command.args(["--detach", "--process"]).arg(file);
        if self.handler.gvisor {
            command.arg("--internal-pid-file").arg(scratch.0.join(INNER_PID_FILE));
        }
        streams.add_to(&mut command, &scratch)?;
        command.arg(id);
        run(command, scratch, Step::Exec(streams, arguments))
    }

    pub(super) fn update(&self, id: &str, limits: Limits) -> Result<Progress, ShimError> {
        let mut resources = bundle::resources(limits, self.sandbox.spec.pids);
        // An absent limit would stay as it is. A missing controller has none.
        let missing = crate::runtime::cgroup::missing_controllers();
        if !missing.contains(&"cpu") {
            resources["cpu"]["quota"] = limits.cpu_quota.unwrap_or(-1).into();
        }
        if !missing.contains(&"memory") {
            resources["memory"]["limit"] = limits.memory_bytes.unwrap_or(-1).into();
        }
        if self.sandbox.limits_swap {
            resources["memory"]["swap"] = resources["memory"]["limit"].clone();
        }

        let scratch = Scratch::create(&self.dir)?;
        let file = scratch.0.join("resources.json");
        protocol::write_argument(&file, &resources).cannot_on("write", &file)?;
        let mut command = self.command(&scratch, "update");
        command.arg("--resources").arg(file).arg(id);
        run(command, scratch, Step::Other)
    }

    /// Calls `verb`, which starts no process.
    pub(super) fn call(&self, verb: &str, arguments: &[&str]) -> Result<Progress, ShimError> {
        let scratch = Scratch::create(&self.dir)?;
        let mut command = self.command(&scratch, verb);
        command.args(arguments);
        run(command, scratch, Step::Other)
    }

    /// Continues an operation whose call has exited.
    pub(super) fn advance(&self, operation: Operation, exit: Exit) -> Result<Progress, ShimError> {
        let Operation { call, scratch, step } = operation;
        if exit.code != 0 {
            let pipes = match &step {
                Step::Create(streams, _) | Step::Start(streams, _) | Step::Exec(streams, _) => {
                    Some(&streams.pipes)
                }
                Step::Other => None,
            };
            return Err(call.error(exit.code, &scratch, pipes));
        }
        match step {
            Step::Create(streams, container) => {
                self.prepare_start(&container, scratch.read_pid(PID_FILE)?)?;
                let mut command = self.command(&scratch, "start");
                // gVisor takes the streams from this call, and runc from the previous one.
                streams.pipes.connect(command.arg(&container.id))?;
                run(command, scratch, Step::Start(streams, container))
            }
            Step::Start(streams, container) => {
                let pid = match self.gvisor_pid {
                    Some(_) => self.start_waiter(&container)?,
                    None => scratch.read_pid(PID_FILE)?,
                };
                Ok(Progress::Started(streams.into_child(pid)?))
            }
            Step::Exec(streams, arguments) => {
                drop(arguments);
                let mut child = streams.into_child(scratch.read_pid(PID_FILE)?)?;
                if self.handler.gvisor {
                    child.inner_pid = Some(scratch.read_pid(INNER_PID_FILE)?);
                }
                Ok(Progress::Started(child))
            }
            Step::Other => Ok(Progress::Done),
        }
    }

    /// The exit of the container in `dir`, given that of the shim's child.
    pub(super) fn container_exit(&self, dir: &Path, child: Exit) -> Exit {
        if !self.handler.gvisor {
            return child;
        }
        // There is no report if the whole sandbox was killed.
        let report = protocol::read_file::<Value>(&dir.join(EXIT_FILE)).unwrap_or_default();
        let code = report["exitStatus"].as_i64().and_then(|code| i32::try_from(code).ok());
        Exit { code: code.unwrap_or(128 + nix::libc::SIGKILL), signal: 0 }
    }

    /// Whether the cgroup (v1 or v2) that limits the container has counted an OOM kill.
    pub(super) fn oom_killed(&self, id: &str) -> bool {
        let id = if self.handler.gvisor { &gvisor::root_id(&self.sandbox) } else { id };
        // After an error the exit code is still right, and only its reason is less precise.
        let dirs = crate::runtime::cgroup::dirs(&cgroup(&self.sandbox, id)).unwrap_or_default();
        dirs.iter().any(|dir| {
            ["memory.oom_control", "memory.events"].iter().any(|file| {
                let text = std::fs::read_to_string(dir.join(file)).unwrap_or_default();
                let mut counts = text.lines().filter_map(|line| line.strip_prefix("oom_kill "));
                counts.any(|count| count.trim() != "0")
            })
        })
    }

    /// Kills the processes that `delete` has left, such as those of an interrupted `create`.
    pub(super) fn reclaim(&self, id: &str) {
        if let Err(error) = reclaim_sandbox(&self.sandbox.spec.cgroup, id) {
            eprintln!("processes may remain until the pod is stopped: {error}");
        }
    }

    fn command(&self, scratch: &Scratch, verb: &str) -> Command {
        call::command(&self.handler, &self.dir, &scratch.0, verb)
    }

    fn create(
        &self,
        scratch: Scratch,
        streams: ProcessIo,
        container: NewContainer,
    ) -> Result<Progress, ShimError> {
        let mut command = self.command(&scratch, "create");
        streams.add_to(command.arg("--bundle").arg(&container.bundle), &scratch)?;
        command.arg(&container.id);
        run(command, scratch, Step::Create(streams, container))
    }

    /// Runs between `create` and `start`, when none of the container's own code has run yet.
    fn prepare_start(&self, container: &NewContainer, pid: i32) -> Result<(), ShimError> {
        if self.handler.gvisor && self.gvisor_pid.is_none() {
            // The agent kills this process if the shim is lost.
            let state =
                StateRecord { pid, ticks: protocol::start_ticks(pid), ..Default::default() };
            let file = container.bundle.join(STATE_FILE);
            protocol::write_file(&file, &state).cannot_on("write", &file)?;
            if let Some(netns) = &self.sandbox.netns {
                oci::hide_core_sysctls(netns)?;
            }
        }
        if container.limited {
            let file = PathBuf::from(format!("/proc/{pid}/cgroup"));
            let cgroups = std::fs::read_to_string(&file).cannot_on("read", &file)?;
            if !cgroups.contains(&cgroup(&self.sandbox, &container.id)) {
                return Err(ShimError::NoCgroup { handler: self.handler.name.clone() });
            }
        }
        Ok(propagation::share(&self.host_mount_namespace, pid, &container.mounts)?)
    }

    /// Starts the root container, and returns the pid of its sandbox. It blocks, because the shim
    /// serves no request yet.
    fn start_gvisor(&self) -> Result<i32, ShimError> {
        let root = NewContainer {
            id: gvisor::root_id(&self.sandbox),
            bundle: self.dir.join(gvisor::ROOT_BUNDLE),
            mounts: Vec::new(),
            limited: self.sandbox.spec.total_limits.is_bounded(),
        };
        let scratch = Scratch::create(&self.dir)?;
        let streams =
            ProcessIo { pipes: Pipes::open(false, &scratch.0.join("null"))?, console: None };
        let mut progress = self.create(scratch, streams, root)?;
        loop {
            let operation = match progress {
                Progress::Running(operation) => operation,
                Progress::Started(child) => return Ok(child.pid),
                Progress::Done => unreachable!("a start ends with a process"),
            };
            let exit = loop {
                match reap_one() {
                    Some((pid, exit)) if pid == operation.call.pid => break exit,
                    _ => pause(),
                }
                operation.call.enforce_deadline();
            };
            progress = self.advance(*operation, exit)?;
        }
    }

    /// A container in a gVisor sandbox is no process of the node. `runsc wait` stands in for it.
    fn start_waiter(&self, container: &NewContainer) -> Result<i32, ShimError> {
        let file = container.bundle.join(EXIT_FILE);
        let mut command = call::command(&self.handler, &self.dir, &container.bundle, "wait");
        command.arg(&container.id).stdout(File::create(&file).cannot_on("create", &file)?);
        Ok(call::spawn(&mut command)?)
    }
}

impl ProcessIo {
    fn open(
        sandbox: &SandboxRecord,
        scratch: &Scratch,
        stdin: bool,
        tty: bool,
    ) -> Result<Self, ShimError> {
        let console = tty.then(|| ConsoleSocket::open(&scratch.0)).transpose()?;
        let pipes = Pipes::open(stdin, &scratch.0.join("null"))?;
        if let Some(root) = sandbox.spec.first_host_id {
            pipes.set_owner(root)?;
        }
        Ok(Self { pipes, console })
    }

    /// Adds the streams and the flags that `create` and `exec` have in common.
    fn add_to(&self, command: &mut Command, scratch: &Scratch) -> Result<(), ShimError> {
        command.arg("--pid-file").arg(scratch.0.join(PID_FILE));
        if let Some(console) = &self.console {
            command.arg("--console-socket").arg(&console.path);
        }
        Ok(self.pipes.connect(command)?)
    }

    fn into_child(self, pid: i32) -> Result<ChildProcess, ShimError> {
        let Some(console) = self.console else {
            return Ok(ChildProcess { pid, ..self.pipes.ours });
        };
        Ok(ChildProcess { pid, stdout: Some(console.receive()?), tty: true, ..Default::default() })
    }
}

fn run(command: Command, scratch: Scratch, step: Step) -> Result<Progress, ShimError> {
    Ok(Progress::Running(Box::new(Operation { call: Call::start(command)?, scratch, step })))
}

fn pause() {
    poll(&mut [], REAP_EVERY_MS).ignore_error("an interrupted pause is only shorter");
}
