//! Runs OCI containers with libcontainer: pod namespaces, overlay root, start, exec and cleanup. It
//! needs the shim's single thread, because libcontainer forks and changes the working directory.
use super::child::ChildProcess;
use super::exec_seccomp::SeccompExecutor;
use super::protocol::{ContainerRecord, SandboxRecord, write_private};
use super::{console, device_filter, pause, propagation, working_directory};
use crate::runtime::cgroup::{self, CGROUPS, unified};
use crate::runtime::oci::PID_NAMESPACE_FILE;
use libcontainer::container::Container;
use libcontainer::container::builder::ContainerBuilder;
use libcontainer::syscall::syscall::SyscallType;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use node::runtime::ExecSpec;
use serde_json::Value;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Where libcontainer keeps its own state, beside the containers.
const STATE: &str = "oci";
/// The host's mount namespace.
static HOST_MOUNT_NAMESPACE: OnceLock<std::fs::File> = OnceLock::new();

/// Moves the shim into the pod's namespaces: what is started from here inherits network, host name,
/// IPC and mounts.
pub(super) fn enter(dir: &Path, record: &SandboxRecord) -> Result<(), String> {
    let context = |what: &'static str| move |error: nix::Error| format!("{what}: {error}");
    if let Some(netns) = &record.netns {
        let file = std::fs::File::open(netns)
            .map_err(|error| format!("cannot open the pod's network namespace: {error}"))?;
        setns(file, CloneFlags::CLONE_NEWNET)
            .map_err(context("cannot enter the pod's network namespace"))?;
    }
    if !record.spec.host_network {
        unshare(CloneFlags::CLONE_NEWUTS)
            .map_err(context("cannot create the pod's UTS namespace"))?;
        nix::unistd::sethostname(&record.spec.hostname)
            .map_err(context("cannot set the pod's host name"))?;
    }
    if !record.spec.host_ipc {
        unshare(CloneFlags::CLONE_NEWIPC)
            .map_err(context("cannot create the pod's IPC namespace"))?;
    }
    let machine = std::fs::File::open("/proc/self/ns/mnt")
        .map_err(|error| format!("cannot open the mount namespace: {error}"))?;
    let _ = HOST_MOUNT_NAMESPACE.set(machine);
    // With a separate mount namespace, the pod's mounts disappear when the shim exits or is killed.
    unshare(CloneFlags::CLONE_NEWNS).map_err(context("cannot create the pod's mount namespace"))?;
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)
        .map_err(context("cannot stop the pod's mounts from propagating to the host"))?;
    if record.spec.share_processes {
        pause::start(&dir.join(PID_NAMESPACE_FILE), &dir.join("shm"))
            .map_err(|error| error.to_string())?;
    }
    if !record.spec.host_ipc {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(Some("shm"), &dir.join("shm"), Some("tmpfs"), flags, Some("mode=1777,size=65536k"))
            .map_err(context("cannot mount the pod's shared memory"))?;
    }
    if record.netns.is_some() {
        // Allow low ports and ping without root, as containerd does.
        let _ = std::fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
        let _ = std::fs::write("/proc/sys/net/ipv4/ping_group_range", "0 2147483647");
    }
    for (name, value) in &record.spec.sysctls {
        let path = Path::new("/proc/sys").join(node::pod::sysctl::swap_separators(name));
        let of_ipc = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];
        let own = name.starts_with("net.") && record.netns.is_some()
            || of_ipc.iter().any(|prefix| name.starts_with(prefix)) && !record.spec.host_ipc;
        if !own || name.contains("..") || name.contains("//") {
            return Err(format!(
                "sysctl {name} is not allowed: it does not belong to a namespace of the pod"
            ));
        }
        std::fs::write(&path, value)
            .map_err(|error| format!("cannot set sysctl {name}: {error}"))?;
    }
    Ok(())
}

pub(super) fn start(dir: &Path, record: &ContainerRecord) -> Result<ChildProcess, String> {
    mount_root(dir, &record.run.lowers, record.spec.privileged)?;
    working_directory::make(&dir.join("rootfs"), &record.spec.mounts, &record.run.cwd);
    let tty = record.spec.tty;
    let listener = if tty {
        Some(console::ConsoleSocket::open(dir).map_err(|error| error.to_string())?)
    } else {
        None
    };
    let (mut ours, mut theirs) = pipes(tty, record.spec.stdin)?;
    let mut builder = container_builder(dir, &record.id)?
        .with_console_socket(listener.as_ref().map(|listener| listener.path.clone()));
    (builder.stdin, builder.stdout, builder.stderr) = theirs.take();
    let built = builder.as_init(dir).with_systemd(false).with_detach(true).build();
    let mut container = built.map_err(|error| error_chain(&error))?;
    // The container's process waits for its start: none of its own code has run yet.
    if !record.spec.privileged && unified() {
        let cgroup = cgroup(dir)
            .ok_or("the container has no cgroup, so its devices cannot be restricted")?;
        device_filter::attach(&Path::new(CGROUPS).join(cgroup.trim_start_matches('/')))?;
    }
    ours.pid = container.pid().ok_or("the container has no process")?.as_raw();
    set_oom_score(ours.pid, record.spec.oom_score);
    let machine = HOST_MOUNT_NAMESPACE.get().ok_or("the machine's mount namespace is not known")?;
    propagation::apply(machine, ours.pid, &record.spec.mounts)?;
    container.start().map_err(|error| error_chain(&error))?;
    if let Some(listener) = listener {
        ours.stdout = Some(listener.receive().map_err(|error| error.to_string())?);
    }
    Ok(ours)
}

pub(super) fn exec(
    dir: &Path,
    record: &ContainerRecord,
    exec: &ExecSpec,
) -> Result<ChildProcess, String> {
    let text = std::fs::read(dir.join("config.json"))
        .map_err(|error| format!("cannot read the bundle: {error}"))?;
    let mut bundle: Value = serde_json::from_slice(&text)
        .map_err(|error| format!("cannot read the bundle: {error}"))?;
    let mut process = bundle["process"].take();
    process["args"] = exec.command.clone().into();
    process["terminal"] = exec.tty.into();
    if exec.tty
        && let Some(env) = process["env"].as_array_mut()
        && !env.iter().any(|text| text.as_str().is_some_and(|text| text.starts_with("TERM=")))
    {
        env.push("TERM=xterm".into());
    }
    let filter = SeccompExecutor::of(&bundle["linux"]["seccomp"], &mut process)?;
    let file = dir.join("exec.json");
    write_private(&file, process.to_string().as_bytes())
        .map_err(|error| format!("cannot write the exec's process spec: {error}"))?;
    let listener = if exec.tty {
        Some(console::ConsoleSocket::open(dir).map_err(|error| error.to_string())?)
    } else {
        None
    };
    let (mut ours, mut theirs) = pipes(exec.tty, exec.stdin)?;
    let mut builder = container_builder(dir, &record.id)?
        .with_console_socket(listener.as_ref().map(|listener| listener.path.clone()));
    if let Some(filter) = filter {
        builder = builder.with_executor(filter);
    }
    (builder.stdin, builder.stdout, builder.stderr) = theirs.take();
    let pid = builder
        .as_tenant()
        .with_detach(true)
        .with_process(Some(file))
        .build()
        .map_err(|error| error_chain(&error))?;
    if let Some(listener) = listener {
        ours.stdout = Some(listener.receive().map_err(|error| error.to_string())?);
    }
    ours.pid = pid.as_raw();
    set_oom_score(ours.pid, record.spec.oom_score);
    Ok(ours)
}

/// Sets `oom_score_adj`. libcontainer would set it on the shim first, so that the shim could be
/// killed before its containers.
fn set_oom_score(pid: i32, score: i32) {
    // Only raise it: lowering needs a capability that many hosts do not grant.
    if score > 0
        && let Err(error) = std::fs::write(format!("/proc/{pid}/oom_score_adj"), score.to_string())
    {
        eprintln!("cannot set oom_score_adj of process {pid}: {error}");
    }
}

/// Removes the container's cgroup and state. Returns true if there was an OOM kill.
pub(super) fn clean_up(dir: &Path, record: &ContainerRecord) -> bool {
    let oom_killed = oom_killed(dir);
    if let Ok(mut container) = Container::load(dir.join(STATE).join(&record.id))
        && let Err(error) = container.delete(true)
    {
        eprintln!("cannot delete container {}: {}", record.id, error_chain(&error));
    }
    oom_killed
}

pub(super) fn discard(dir: &Path) {
    let _ = umount2(&dir.join("rootfs"), MntFlags::MNT_DETACH);
}

fn container_builder(dir: &Path, id: &str) -> Result<ContainerBuilder, String> {
    let state = dir.join(STATE);
    std::fs::create_dir_all(&state)
        .map_err(|error| format!("cannot create the container's state: {error}"))?;
    let builder = ContainerBuilder::new(id.to_owned(), SyscallType::default())
        .with_root_path(state)
        .map_err(|error| error_chain(&error))?;
    builder.validate_id().map_err(|error| error_chain(&error))
}

/// Formats the error with its causes, because libcontainer's outermost message has no details.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let inner_text = inner.to_string();
        if !text.contains(&inner_text) {
            text = format!("{text}: {inner_text}");
        }
        cause = inner.source();
    }
    text
}

/// Mounts the root. Lower directories use relative paths, because mount options are limited to one
/// page. The mount is `nodev` unless the container is privileged.
fn mount_root(dir: &Path, lowers: &[PathBuf], privileged: bool) -> Result<(), String> {
    let rootfs = dir.join("rootfs");
    let parent =
        lowers.first().and_then(|lower| lower.parent()).ok_or("the image has no layers")?;
    std::env::set_current_dir(parent)
        .map_err(|error| format!("cannot enter the image's layers: {error}"))?;
    let names: Vec<String> = lowers
        .iter()
        .map(|lower| lower.strip_prefix(parent).unwrap_or(lower).to_string_lossy().into_owned())
        .collect();
    let (upper, work) = (dir.join("upper"), dir.join("work"));
    let options = format!(
        "lowerdir={},upperdir={},workdir={}",
        names.join(":"),
        upper.display(),
        work.display()
    );
    let flags = if privileged { MsFlags::empty() } else { MsFlags::MS_NODEV };
    let done = mount(Some("overlay"), &rootfs, Some("overlay"), flags, Some(options.as_str()))
        .map_err(|error| format!("cannot mount the container's root: {error}"));
    let _ = std::env::set_current_dir("/");
    done
}

/// The container's ends of its streams.
struct ChildStdio(Option<OwnedFd>, Option<OwnedFd>, Option<OwnedFd>);

impl ChildStdio {
    fn take(&mut self) -> (Option<OwnedFd>, Option<OwnedFd>, Option<OwnedFd>) {
        (self.0.take(), self.1.take(), self.2.take())
    }
}

fn pipes(tty: bool, stdin: bool) -> Result<(ChildProcess, ChildStdio), String> {
    let mut ours = ChildProcess { pid: 0, stdin: None, stdout: None, stderr: None, tty };
    let mut theirs = ChildStdio(None, None, None);
    if tty {
        return Ok((ours, theirs));
    }
    let pipe = || {
        nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC)
            .map_err(|error| format!("cannot create pipes: {error}"))
    };
    let (read, write) = pipe()?;
    (ours.stdout, theirs.1) = (Some(read), Some(write));
    let (read, write) = pipe()?;
    (ours.stderr, theirs.2) = (Some(read), Some(write));
    theirs.0 = if stdin {
        let (read, write) = pipe()?;
        ours.stdin = Some(write);
        Some(read)
    } else {
        let null = std::fs::File::open("/dev/null")
            .map_err(|error| format!("cannot open /dev/null: {error}"))?;
        Some(null.into())
    };
    Ok((ours, theirs))
}

/// Whether the cgroup (v1 or v2) has counted an OOM kill.
fn oom_killed(dir: &Path) -> bool {
    cgroup(dir).iter().flat_map(|path| cgroup::dirs(path)).any(|dir| {
        ["memory.oom_control", "memory.events"].iter().any(|file| {
            let text = std::fs::read_to_string(dir.join(file)).unwrap_or_default();
            text.lines()
                .any(|line| line.strip_prefix("oom_kill ").is_some_and(|count| count.trim() != "0"))
        })
    })
}

/// The container's cgroup, as its bundle names it.
fn cgroup(dir: &Path) -> Option<String> {
    let bundle: Value =
        serde_json::from_slice(&std::fs::read(dir.join("config.json")).ok()?).ok()?;
    bundle["linux"]["cgroupsPath"].as_str().filter(|path| !path.is_empty()).map(str::to_owned)
}
