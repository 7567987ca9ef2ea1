//! Prepares OCI containers for the shim: the bundle with its runtime spec, and the files that a
//! pod's containers share. Also removes their cgroups.
//!
//! The spec is written as JSON, and not with the types of the crate `oci-spec`. That crate and its
//! macros would add 22 s of CPU time to a first build of 780 s. Instead of the compiler, tests with
//! real runtimes check that the restrictions take effect (`node/linux/tests/`).
use super::cgroup::{self, Driver, ROOT};
use super::mounts::{has_mount_at, with_pod_files};
use super::{app_armor, cdi, container_id, devices, gvisor, seccomp, user};
use crate::context::Context as _;
use crate::image::Image;
use crate::limits::CONTAINER_PROCESSES_MAX;
use crate::shim::protocol::{ContainerRecord, ProcessSpec, SandboxRecord, write_private};
use crate::tree;
use node::pod::resources::Limits;
use node::runtime::{ContainerSpec, Mount, PidLimit, Propagation, RuntimeError, SandboxSpec};
use node::system_error::SystemError;
use rt::IgnoreError as _;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The version of the OCI runtime specification.
pub(super) const VERSION: &str = "1.0.2";
/// The runtime spec in the bundle directory.
pub(crate) const CONFIG_FILE: &str = "config.json";
/// The user and group `nobody`.
pub(crate) const NOBODY: u32 = 65_534;
/// The termination message file in the bundle directory.
pub const TERMINATION_FILE: &str = "termination-log";
/// Where the shim mounts the pod's shared PID namespace, relative to the sandbox's directory.
pub(crate) const PID_NAMESPACE_FILE: &str = "processes";

/// Names in every pod's `/etc/hosts`.
const LOCAL_HOSTS: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n\
    fe00::0\tip6-localnet\n\
    fe00::0\tip6-mcastprefix\nfe00::1\tip6-allnodes\nfe00::2\tip6-allrouters\n";

const CAPABILITIES: [&str; 14] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FSETID",
    "FOWNER",
    "MKNOD",
    "NET_RAW",
    "SETGID",
    "SETUID",
    "SETFCAP",
    "SETPCAP",
    "NET_BIND_SERVICE",
    "SYS_CHROOT",
    "KILL",
    "AUDIT_WRITE",
];
/// Paths that are masked or read-only unless the container is privileged.
const MASKED_PATHS: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];
pub(crate) const READ_ONLY_PATHS: [&str; 5] =
    ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];
/// In the order of the kernel's numbers (capability.h).
const ALL_CAPABILITIES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// Resolves command, user and environment from the container and its image.
///
/// # Errors
/// `Config` if there is no command, or the user is unknown or forbidden.
pub fn resolve(
    sandbox: &SandboxRecord,
    spec: &ContainerSpec,
    image: &Image,
) -> Result<ProcessSpec, RuntimeError> {
    let args = image.command(&spec.command, &spec.args);
    if args.is_empty() {
        return Err(RuntimeError::Config(
            "no command specified: neither the pod nor the image names one".into(),
        ));
    }
    let (user, group, groups) = user::resolve(spec, image)?;
    let mut env = image.environment();
    let mut own = vec![("HOSTNAME".to_owned(), hostname(&sandbox.spec))];
    if spec.tty {
        own.push(("TERM".into(), "xterm".into()));
    }
    for (name, value) in own.iter().chain(&spec.env) {
        env.retain(|(other, _)| other != name);
        env.push((name.clone(), value.clone()));
    }
    let cwd = if spec.working_dir.is_empty() {
        image.config.working_dir.clone()
    } else {
        spec.working_dir.clone()
    };
    let cwd = if cwd.starts_with('/') { cwd } else { format!("/{cwd}") };
    Ok(ProcessSpec {
        args,
        env,
        cwd,
        user,
        group,
        groups,
        lowers: image.lowers.clone(),
        processes: None,
        root: None,
        chroot: false,
        stop_signal: stop_signal(spec, image),
    })
}

/// The stop signal; 0 if neither the pod nor the image sets one.
pub(crate) fn stop_signal(spec: &ContainerSpec, image: &Image) -> i32 {
    parse_signal(if spec.stop_signal.is_empty() {
        &image.config.stop_signal
    } else {
        &spec.stop_signal
    })
}

/// Parses a signal name or number, including real-time signals (systemd stops on `SIGRTMIN+3`).
/// Returns 0 if it is empty or unknown.
fn parse_signal(text: &str) -> i32 {
    let text = text.to_ascii_uppercase();
    let name = text.strip_prefix("SIG").unwrap_or(&text);
    let from = |first: i32, offset: &str| match offset {
        "" => first,
        offset => offset.parse::<i32>().map_or(0, |offset| first.saturating_add(offset)),
    };
    if let Ok(number) = text.parse() {
        number
    } else if let Some(offset) = name.strip_prefix("RTMIN") {
        from(nix::libc::SIGRTMIN(), offset)
    } else if let Some(offset) = name.strip_prefix("RTMAX") {
        from(nix::libc::SIGRTMAX(), offset)
    } else {
        format!("SIG{name}").parse::<nix::sys::signal::Signal>().map_or(0, |signal| signal as i32)
    }
}

/// The path of the container's cgroup in each hierarchy.
#[must_use]
pub fn cgroup(sandbox: &SandboxRecord, container: &str) -> String {
    format!("/{ROOT}/{}/{container}", sandbox.spec.cgroup)
}

/// The paths that a container cannot read unless it is privileged.
pub(super) fn masked_paths() -> Result<Vec<String>, SystemError> {
    let fixed = MASKED_PATHS.iter().map(|&path| path.to_owned());
    Ok(fixed.chain(thermal_throttle_paths(Path::new("/sys/devices/system/cpu"))?).collect())
}

/// The counters of each CPU's throttling, which show the load of other pods (GHSA-6fw5-f8r9-fgfm).
fn thermal_throttle_paths(cpus: &Path) -> Result<Vec<String>, SystemError> {
    let paths = tree::entries(cpus)?.into_iter().map(|cpu| cpu.join("thermal_throttle"));
    Ok(paths.filter(|path| path.exists()).map(|path| path.display().to_string()).collect())
}

/// The limits as `linux.resources` of a runtime spec.
pub(crate) fn resources(limits: Limits, pod_pids: Option<PidLimit>) -> Value {
    let pids = match pod_pids {
        None => CONTAINER_PROCESSES_MAX,
        Some(PidLimit::Unlimited) => -1,
        Some(PidLimit::AtMost(count)) => count.into(),
    };
    // runc fails on any setting of a missing controller, so the defaults are left out. The limits
    // that the pod asks for stay, because it must not run without them.
    let missing = cgroup::missing_controllers();
    let mut resources = json!({});
    if !missing.contains(&"cpu") {
        resources["cpu"] = json!({"shares": limits.cpu_shares.max(2), "period": 100_000});
    }
    if !missing.contains(&"pids") || matches!(pod_pids, Some(PidLimit::AtMost(_))) {
        resources["pids"] = json!({"limit": pids});
    }
    if let Some(quota) = limits.cpu_quota {
        resources["cpu"]["quota"] = quota.into();
    }
    if let Some(bytes) = limits.memory_bytes {
        resources["memory"] = json!({"limit": bytes});
    }
    resources
}

/// Builds the container's OCI runtime spec. `available` lists the capabilities that the host
/// allows; `limits` has the mounts of the container's cgroup.
///
/// # Errors
/// `Config` if the seccomp profile cannot be loaded.
fn runtime_spec(
    pod_dir: &Path,
    dir: &Path,
    sandbox: &SandboxRecord,
    container: &ContainerRecord,
    available: &[String],
    limits: Vec<Value>,
) -> Result<Value, RuntimeError> {
    let spec = &container.spec;
    let run = &container.run;
    let capabilities = capabilities(spec, available);
    let mut namespaces = vec![json!({"type": "mount"})];
    match &sandbox.spec {
        pod if pod.host_pid => {}
        pod if pod.share_processes => {
            namespaces.push(json!({"type": "pid", "path": pod_dir.join(PID_NAMESPACE_FILE)}))
        }
        _ => namespaces.push(match &run.processes {
            Some(path) => json!({"type": "pid", "path": path}),
            None => json!({"type": "pid"}),
        }),
    }
    if cgroup::unified() && !spec.privileged {
        namespaces.push(json!({"type": "cgroup"}));
    }
    let mut process = json!({
        "terminal": spec.tty,
        "user": {"uid": run.user, "gid": run.group, "additionalGids": run.groups},
        "args": run.args, "cwd": run.cwd,
        "env": run.env.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>(),
        "capabilities": {
            "bounding": capabilities, "effective": capabilities, "permitted": capabilities,
        },
    });
    if let Some(profile) = app_armor::profile(spec, sandbox, dir)? {
        process["apparmorProfile"] = profile.into();
    }
    if spec.no_new_privileges {
        process["noNewPrivileges"] = true.into();
    }
    // A score below the agent's needs a capability that many hosts do not grant.
    if spec.oom_score > crate::oom::score() {
        process["oomScoreAdj"] = spec.oom_score.into();
    }
    let mut resources = resources(spec.limits(), sandbox.spec.pids);
    if sandbox.limits_swap
        && let Some(bytes) = spec.memory_bytes
    {
        // This limit covers memory and swap together.
        resources["memory"]["swap"] = bytes.into();
    }
    let unified = cgroup::unified_settings();
    if !unified.is_empty() && !sandbox.is_gvisor() {
        resources["unified"] = json!(unified);
    }
    resources["devices"] = devices::rules(spec)?;
    let mut linux = json!({
        "namespaces": namespaces, "resources": resources,
        "cgroupsPath": cgroup(sandbox, &container.id), "rootfsPropagation": "slave",
    });
    if spec.privileged {
        if !sandbox.spec.own_users {
            linux["devices"] = devices::host_devices(Path::new("/dev"))?.into();
        }
    } else if !spec.unmasked {
        linux["maskedPaths"] = masked_paths()?.into();
        linux["readonlyPaths"] = json!(READ_ONLY_PATHS);
    }
    if let Some(filter) = seccomp::filter(spec, &capabilities)? {
        linux["seccomp"] = filter;
    }
    Ok(json!({"ociVersion": VERSION, "process": process,
        "root": {"path": dir.join("rootfs"), "readonly": spec.read_only_root},
        "mounts": mounts(pod_dir, sandbox, spec, limits)?, "linux": linux}))
}

fn capabilities(spec: &ContainerSpec, available: &[String]) -> Vec<String> {
    let short = |name: &String| name.to_uppercase().trim_start_matches("CAP_").to_owned();
    let all = |list: &[String]| list.iter().any(|name| name.eq_ignore_ascii_case("ALL"));
    let add: Vec<_> = spec.capabilities_add.iter().map(short).collect();
    let drop: Vec<_> = spec.capabilities_drop.iter().map(short).collect();
    let wanted = |name: &str| {
        let listed = |list: &[String]| list.iter().any(|other| other == name);
        // As in containerd, a name takes precedence over `ALL`, and otherwise `drop` over `add`.
        let base = (CAPABILITIES.contains(&name) || all(&add)) && !all(&drop);
        spec.privileged || (base || listed(&add)) && !listed(&drop)
    };
    ALL_CAPABILITIES
        .iter()
        .filter(|name| wanted(name))
        .map(|name| format!("CAP_{name}"))
        .filter(|name| available.contains(name))
        .collect()
}

/// Returns the directory that the pod's containers see as `/dev/shm`.
pub(crate) fn shared_memory(pod_dir: &Path, sandbox: &SandboxRecord) -> PathBuf {
    if sandbox.spec.host_ipc { "/dev/shm".into() } else { pod_dir.join("shm") }
}

/// Adds the pod's files and the termination message to the mounts of the container in `dir`. A
/// symlink in a volume can redirect them, so the shim must check them like any other mount.
pub(super) fn add_pod_files(
    spec: &mut ContainerSpec,
    pod_dir: &Path,
    dir: &Path,
    sandbox: &SandboxRecord,
) {
    if has_mount_at(spec, "/dev") && !has_mount_at(spec, "/dev/shm") {
        let source = shared_memory(pod_dir, sandbox);
        spec.mounts.push(Mount { source, target: "/dev/shm".into(), ..Mount::default() });
    }
    let message = spec.termination_path.starts_with('/').then(|| dir.join(TERMINATION_FILE));
    spec.mounts = with_pod_files(spec, pod_dir, message.as_deref());
    // With this path, a shim of the previous version would assume a further mount.
    spec.termination_path.clear();
}

/// The kernel's file systems, and then the container's own mounts.
fn mounts(
    pod_dir: &Path,
    sandbox: &SandboxRecord,
    spec: &ContainerSpec,
    limits: Vec<Value>,
) -> Result<Vec<Value>, RuntimeError> {
    let special = |target: &str, kind: &str, options: &[&str]| {
        json!({
            "destination": target, "type": kind, "source": kind, "options": options,
        })
    };
    let bound = |target: &str, source: &Path, options: &[&str]| {
        json!({
            "destination": target, "type": "bind", "source": source, "options": options,
        })
    };
    let sys = if spec.privileged { "rw" } else { "ro" };
    let mut mounts = vec![
        special("/proc", "proc", &["nosuid", "noexec", "nodev"]),
        special("/dev", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        special(
            "/dev/pts",
            "devpts",
            &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
        ),
        special("/dev/mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
        special("/sys", "sysfs", &["nosuid", "noexec", "nodev", sys]),
        bound("/dev/shm", &shared_memory(pod_dir, sandbox), &["rbind", "rw", "rprivate"]),
    ];
    if !has_mount_at(spec, cgroup::CGROUPS) {
        mounts.extend(limits);
    }
    let restrictions = crate::volume::mount::restrictions()?;
    mounts.extend(spec.mounts.iter().map(|mount| {
        // A device stays writable on a read-only mount, but its owner and mode cannot be changed.
        let access = match (mount.read_only || mount.device, mount.recursive_read_only) {
            // In gVisor a volume is one mount, whatever the host has mounted below it.
            (true, true) if !sandbox.is_gvisor() => "rro",
            (true, _) => "ro",
            (false, _) => "rw",
        };
        // The shim completes `Bidirectional`.
        let propagation =
            if mount.propagation == Propagation::None { "rprivate" } else { "rslave" };
        // The OCI runtime mounts a volume again with these options alone, so they repeat the
        // restrictions of the volume's own mount.
        let mut options = vec!["rbind", access, propagation];
        if !mount.device
            && let Some(kept) = restrictions.get(&mount.source)
        {
            options.retain(|option| *option != "rw" || !kept.contains(&"ro"));
            options.extend(kept);
        }
        bound(&mount.target, &mount.source, &options)
    }));
    Ok(mounts)
}

/// Writes the files that all containers of the pod share.
///
/// # Errors
/// On an I/O error.
pub fn write_pod_files(dir: &Path, sandbox: &SandboxRecord) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("cannot write the pod's files: {error}");
    std::fs::create_dir_all(dir.join("shm")).map_err(failed)?;
    write_etc_files(dir, &sandbox.spec, &sandbox.ips).map_err(failed)
}

/// Writes the files that each container has in `/etc`.
pub(super) fn write_etc_files(
    dir: &Path,
    pod: &SandboxSpec,
    ips: &[String],
) -> std::io::Result<()> {
    std::fs::write(dir.join("hosts"), hosts(pod, ips).map_err(std::io::Error::other)?)?;
    std::fs::write(dir.join("hostname"), format!("{}\n", hostname(pod)))?;
    std::fs::write(dir.join("resolv.conf"), resolv_conf(&pod.dns))
}

/// The pod's `/etc/hosts` in the kubelet's format (`managedHostsFileContent`,
/// `nodeHostsFileContent`). Other programs check its first line.
pub(crate) fn hosts(spec: &SandboxSpec, ips: &[String]) -> Result<String, SystemError> {
    let mut text = match spec.host_network {
        true => {
            let machine = tree::read_text(Path::new("/etc/hosts"))?.unwrap_or_default();
            format!("# Kubernetes-managed hosts file (host network).\n{machine}")
        }
        false => {
            let own: String =
                ips.iter().map(|ip| format!("{ip}\t{}\n", spec.names.join("\t"))).collect();
            format!("# Kubernetes-managed hosts file.\n{LOCAL_HOSTS}{own}")
        }
    };
    if !spec.host_aliases.is_empty() {
        text += "\n# Entries added by HostAliases.\n";
    }
    for (ip, names) in &spec.host_aliases {
        text += &format!("{ip}\t{}\n", names.join("\t"));
    }
    Ok(text)
}

/// The host name that the pod's programs see.
fn hostname(spec: &SandboxSpec) -> String {
    match spec.host_network {
        true => nix::unistd::gethostname()
            .ok()
            .and_then(|name| name.into_string().ok())
            .unwrap_or_default(),
        false => spec.hostname.clone(),
    }
}

fn resolv_conf(dns: &node::runtime::Dns) -> String {
    let mut text = String::new();
    if !dns.searches.is_empty() {
        text += &format!("search {}\n", dns.searches.join(" "));
    }
    text.extend(dns.servers.iter().map(|server| format!("nameserver {server}\n")));
    if !dns.options.is_empty() {
        text += &format!("options {}\n", dns.options.join(" "));
    }
    text
}

/// Writes the bundle of a container.
///
/// # Errors
/// `Failed` on an I/O error, `Config` if the seccomp profile cannot be loaded.
pub fn write_bundle(
    pod_dir: &Path,
    dir: &Path,
    sandbox: &SandboxRecord,
    container: &ContainerRecord,
) -> Result<(), RuntimeError> {
    let failed = |error: std::io::Error| {
        RuntimeError::Failed(format!("cannot write the container's bundle: {error}"))
    };
    let limits = if sandbox.is_gvisor() {
        Vec::new()
    } else {
        cgroup::view(dir, &cgroup(sandbox, &container.id), container.spec.privileged)
            .map_err(failed)?
    };
    let mut spec = runtime_spec(pod_dir, dir, sandbox, container, &bounding_set()?, limits)?;
    cdi::apply(&mut spec, &container.spec.devices, &cdi::DIRS)?;
    if sandbox.is_gvisor() {
        gvisor::join_sandbox(&mut spec, sandbox);
    }
    let written = ["rootfs", "upper", "work"]
        .iter()
        .try_for_each(|part| std::fs::create_dir_all(dir.join(part)));
    let written =
        written.and_then(|()| std::fs::write(dir.join(TERMINATION_FILE), b"")).and_then(|()| {
            use std::os::unix::fs::PermissionsExt as _;
            std::fs::set_permissions(
                dir.join(TERMINATION_FILE),
                std::fs::Permissions::from_mode(0o666),
            )
        });
    written
        .and_then(|()| write_private(&dir.join(CONFIG_FILE), spec.to_string().as_bytes()))
        .map_err(failed)
}

/// The agent's capability bounding set. Containers can get only these capabilities.
fn bounding_set() -> Result<Vec<String>, SystemError> {
    let mask = crate::privileges::bounding_set().cannot("read the agent's capabilities")?;
    Ok(ALL_CAPABILITIES
        .iter()
        .enumerate()
        .filter(|(bit, _)| mask >> bit & 1 == 1)
        .map(|(_, name)| format!("CAP_{name}"))
        .collect())
}

/// Kills the processes that remain in a pod's cgroup, and removes it.
pub(super) fn reclaim(driver: Driver, cgroup: &str) -> Result<(), SystemError> {
    let Some(path) = driver.pod(cgroup) else { return Ok(()) };
    if driver == Driver::Systemd {
        // On cgroup v1 the directories remain in the hierarchies that systemd does not manage.
        cgroup::slice::stop(&path)?;
    }
    for dir in cgroup::dirs(&path)? {
        for child in child_cgroups(&dir)?.iter().chain([&dir]) {
            kill_and_remove(child)?;
        }
    }
    Ok(())
}

/// Kills the containers of a sandbox whose shim has exited. They are found by their ids, so a
/// newer sandbox of the pod is not affected.
pub(crate) fn reclaim_sandbox(cgroup: &str, sandbox: &str) -> Result<(), SystemError> {
    let Some(path) = Driver::Cgroupfs.pod(cgroup) else { return Ok(()) };
    for dir in cgroup::dirs(&path)? {
        let of_it = |child: &&PathBuf| {
            child
                .file_name()
                .and_then(|name| name.to_str())
                .is_some_and(|name| container_id::is_in(name, sandbox))
        };
        for child in child_cgroups(&dir)?.iter().filter(of_it) {
            kill_and_remove(child)?;
        }
    }
    Ok(())
}

/// Removes the current and former parent cgroups of pods if they are empty.
pub(crate) fn remove_empty_cgroups() -> Result<(), SystemError> {
    for child in ["burstable", "besteffort", ""] {
        for dir in cgroup::dirs(&format!("{ROOT}/{child}"))? {
            std::fs::remove_dir(dir).ignore_error("another node on this host may still use it");
        }
    }

    // A stop would also end the pods of another node on this host.
    let slice = Driver::Systemd.all_pods();
    let mut is_in_use = false;
    for dir in cgroup::dirs(&slice)? {
        is_in_use |= !child_cgroups(&dir)?.is_empty();
    }
    if !is_in_use {
        cgroup::slice::stop(&slice)?;
    }
    Ok(())
}

fn child_cgroups(dir: &Path) -> Result<Vec<PathBuf>, SystemError> {
    Ok(tree::entries(dir)?.into_iter().filter(|path| path.is_dir()).collect())
}

fn kill_and_remove(child: &Path) -> Result<(), SystemError> {
    use nix::libc::{ENODEV, ENOENT, EOPNOTSUPP};
    let processes = match std::fs::read_to_string(child.join("cgroup.procs")) {
        // The cgroup has just been removed, or it is threaded and its parent lists the processes.
        Err(error) if matches!(error.raw_os_error(), Some(ENOENT | ENODEV | EOPNOTSUPP)) => {
            String::new()
        }
        result => result.cannot_on("list the processes of", child)?,
    };
    // The kernel writes one number in each line.
    for pid in processes.lines().filter_map(|line| line.parse().ok()) {
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL)
            .ignore_error("the process may have exited already");
    }
    std::fs::remove_dir(child)
        .ignore_error("it is busy until the processes are reaped; the next reclaim retries");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caps(spec: ContainerSpec) -> Vec<String> {
        let available: Vec<String> = ALL_CAPABILITIES
            .iter()
            .filter(|name| **name != "SYS_RESOURCE")
            .map(|name| format!("CAP_{name}"))
            .collect();
        capabilities(&spec, &available)
    }

    #[test]
    fn capabilities_follow_the_security_context_and_the_bounding_set() {
        assert_eq!(caps(ContainerSpec::default()).len(), 14);
        assert_eq!(
            caps(ContainerSpec {
                capabilities_drop: vec!["ALL".into()],
                ..ContainerSpec::default()
            }),
            Vec::<String>::new()
        );
        let one = ContainerSpec {
            capabilities_drop: vec!["ALL".into()],
            capabilities_add: vec!["NET_ADMIN".into(), "SYS_RESOURCE".into()],
            ..ContainerSpec::default()
        };
        assert_eq!(caps(one), ["CAP_NET_ADMIN"]);
        assert_eq!(caps(ContainerSpec { privileged: true, ..ContainerSpec::default() }).len(), 40);
    }

    #[test]
    fn hosts_have_the_pods_names_and_aliases() {
        let mut spec = node::runtime::SandboxSpec {
            names: vec!["h.s.d.svc.cluster.local".into(), "h".into()],
            host_aliases: vec![("192.0.2.7".into(), vec!["foo.local".into(), "bar.local".into()])],
            ..Default::default()
        };
        let text = hosts(&spec, &["10.244.0.2".into()]).expect("reads");
        assert!(
            text.starts_with("# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n"),
            "{text}"
        );
        let end = "\n10.244.0.2\th.s.d.svc.cluster.local\th\n\n# Entries added by HostAliases.\n\
            192.0.2.7\tfoo.local\tbar.local\n";
        assert!(text.ends_with(end), "{text}");
        spec.host_network = true;
        let text = hosts(&spec, &["192.0.2.1".into()]).expect("reads");
        assert!(text.starts_with("# Kubernetes-managed hosts file (host network).\n"), "{text}");
        assert!(
            text.ends_with("192.0.2.7\tfoo.local\tbar.local\n") && !text.contains("cluster.local"),
            "{text}"
        );
        let machine = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
        assert_eq!(Some(hostname(&spec)), machine);
    }

    #[test]
    fn the_thermal_throttle_of_each_cpu_is_masked() {
        let cpus = tempfile::tempdir().expect("a directory");
        for dir in ["cpu0/thermal_throttle", "cpu1/cache"] {
            std::fs::create_dir_all(cpus.path().join(dir)).expect("creates");
        }
        let expected = cpus.path().join("cpu0/thermal_throttle").display().to_string();
        assert_eq!(thermal_throttle_paths(cpus.path()).expect("lists"), [expected]);
        assert!(thermal_throttle_paths(Path::new("/dev/null")).is_err());
    }

    #[test]
    fn stop_signals_are_parsed_by_name() {
        for (text, number) in [
            ("", 0),
            ("SIGQUIT", 3),
            ("TERM", 15),
            ("9", 9),
            ("SIGNONSENSE", 0),
            ("SIGRTMIN+3", 37),
            ("RTMAX-1", 63),
        ] {
            assert_eq!(parse_signal(text), number, "{text}");
        }
    }

    #[test]
    fn an_unreadable_cgroup_does_not_count_as_empty() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(kill_and_remove(&dir.path().join("removed")).is_ok());
        std::fs::create_dir(dir.path().join("cgroup.procs")).expect("a directory blocks the file");
        assert!(kill_and_remove(dir.path()).is_err());
    }
}
