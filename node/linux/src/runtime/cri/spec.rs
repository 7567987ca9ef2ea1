//! Converts between Rutter's runtime types and CRI messages.
use super::super::seccomp::LOCAL_PROFILES;
use super::super::{cgroup, oci, termination};
use super::messages as cri;
use crate::limits::{CRI_ANNOTATION_BYTES_MAX, CRI_SANDBOX_BYTES_MAX};
use crate::runtime::cgroup::Driver;
use crate::runtime::mounts::with_pod_files;
use model::revision::Millis;
use node::pod::resources::Limits;
use node::runtime::{
    Confinement, ContainerExit, ContainerSpec, ContainerView, ImageInfo, Propagation, RuntimeError,
    SandboxSpec, SandboxView, User,
};
use node::system_error::SystemError;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Labels that select a pod's and Rutter's sandboxes. The other labels are for external tools.
pub(super) const UID: &str = "io.kubernetes.pod.uid";
const MANAGED: &str = "rutter.dev/managed";
/// The `SandboxSpec` as JSON, because `CreateContainer` needs the sandbox configuration again.
const SPEC: &str = "rutter.dev/sandbox";
const LEVEL: &str = "rutter.dev/level";
const ROUND: &str = "rutter.dev/round";
const IMAGE: &str = "rutter.dev/image";
/// The container's initial limits.
const LIMITS: &str = "rutter.dev/limits";
/// The container's `resources` as JSON.
const RESOURCES: &str = "rutter.dev/resources";
/// The host path of the container's termination message file.
const TERMINATION_FILE: &str = "rutter.dev/termination";
/// Set for the policy `FallbackToLogsOnError`.
const TERMINATION_LOG: &str = "rutter.dev/termination-log";
/// Set if the container has a terminal, which `Attach` must repeat.
const TTY: &str = "rutter.dev/tty";

/// The label selector for all of Rutter's sandboxes, or for those of one pod.
pub(super) fn selector(uid: Option<&str>) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::from([(MANAGED.to_owned(), "true".to_owned())]);
    labels.extend(uid.map(|uid| (UID.to_owned(), uid.to_owned())));
    labels
}

/// Leaves out large annotations, because the list of all sandboxes must fit into one message.
pub(super) fn limit_size(spec: &mut SandboxSpec, driver: Driver) -> Result<(), RuntimeError> {
    spec.annotations.retain(|_, value| value.len() <= CRI_ANNOTATION_BYTES_MAX);
    if prost::Message::encoded_len(&sandbox(spec, driver)) <= CRI_SANDBOX_BYTES_MAX {
        return Ok(());
    }
    Err(RuntimeError::Config(format!(
        "the pod's labels, annotations, ports and host aliases exceed the limit of \
         {CRI_SANDBOX_BYTES_MAX} bytes for a CRI runtime"
    )))
}

pub(super) fn sandbox(spec: &SandboxSpec, driver: Driver) -> cri::SandboxConfig {
    let mut labels = spec.labels.clone();
    labels.extend(selector(Some(&spec.uid)));
    labels.insert("io.kubernetes.pod.name".into(), spec.name.clone());
    labels.insert("io.kubernetes.pod.namespace".into(), spec.namespace.clone());
    let mut annotations = spec.annotations.clone();
    annotations.insert(SPEC.into(), serde_json::to_string(spec).unwrap_or_default());
    let dns = &spec.dns;
    let dns = cri::CriDnsConfig {
        servers: dns.servers.clone(),
        searches: dns.searches.clone(),
        options: dns.options.clone(),
    };
    let ports = spec.ports.iter().filter(|port| port.host != 0).map(|port| cri::PortMapping {
        protocol: match port.protocol.as_str() {
            "udp" => cri::PROTOCOL_UDP,
            "sctp" => cri::PROTOCOL_SCTP,
            _ => cri::PROTOCOL_TCP,
        },
        container_port: port.container.into(),
        host_port: port.host.into(),
        host_ip: port.address.clone(),
    });
    let security = cri::SandboxSecurity {
        namespace_options: Some(namespaces(spec)),
        privileged: spec.privileged,
        // A container that shares its processes could otherwise leave its own filter through them.
        seccomp: Some(cri::CriSecurityProfile {
            profile_type: cri::PROFILE_RUNTIME_DEFAULT,
            localhost_ref: String::new(),
        }),
    };
    cri::SandboxConfig {
        metadata: Some(cri::SandboxMetadata {
            name: spec.name.clone(),
            uid: spec.uid.clone(),
            namespace: spec.namespace.clone(),
            attempt: spec.attempt,
        }),
        // runc rejects a hostname in the host's UTS namespace.
        hostname: if spec.host_network { String::new() } else { spec.hostname.clone() },
        log_directory: spec.log_dir.display().to_string(),
        dns_config: Some(dns),
        port_mappings: if spec.host_network { Vec::new() } else { ports.collect() },
        labels,
        annotations,
        linux: Some(cri::LinuxSandboxConfig {
            cgroup_parent: driver.pod(&spec.cgroup).unwrap_or_default(),
            security_context: Some(security),
            sysctls: spec.sysctls.iter().cloned().collect(),
        }),
    }
}

/// Reads the `SandboxSpec` from the sandbox's annotation.
pub(super) fn stored_spec(status: &cri::SandboxStatus) -> Result<SandboxSpec, RuntimeError> {
    let text = status.annotations.get(SPEC).map_or("", String::as_str);
    serde_json::from_str(text).map_err(|error| {
        RuntimeError::Failed(format!(
            "sandbox {} was not created by Rutter, or its annotation is corrupt: {error}",
            status.id
        ))
    })
}

fn namespaces(spec: &SandboxSpec) -> cri::NamespaceOption {
    let of = |host: bool, own: i32| if host { cri::NAMESPACE_NODE } else { own };
    let processes =
        if spec.share_processes { cri::NAMESPACE_POD } else { cri::NAMESPACE_CONTAINER };
    cri::NamespaceOption {
        network: of(spec.host_network, cri::NAMESPACE_POD),
        pid: of(spec.host_pid, processes),
        ipc: of(spec.host_ipc, cri::NAMESPACE_POD),
        target_id: String::new(),
    }
}

/// Builds the container's configuration, with mounts for the files in `extra`.
pub(super) fn container(
    pod: &SandboxSpec,
    spec: &ContainerSpec,
    extra: &ContainerFiles,
) -> Result<cri::ContainerConfig, SystemError> {
    let mut annotations = BTreeMap::from([
        (LEVEL.to_owned(), spec.level.to_string()),
        (ROUND.to_owned(), spec.round.to_string()),
        (IMAGE.to_owned(), spec.image.clone()),
        (RESOURCES.to_owned(), spec.resources.to_string()),
        (LIMITS.to_owned(), serde_json::to_string(&spec.limits()).unwrap_or_default()),
    ]);
    if let Some(last) = &extra.termination_file {
        annotations.insert(TERMINATION_FILE.into(), last.display().to_string());
    }
    if spec.termination_log {
        annotations.insert(TERMINATION_LOG.into(), "true".into());
    }
    if spec.tty {
        annotations.insert(TTY.into(), "true".into());
    }
    let all = with_pod_files(spec, &extra.etc, extra.termination_file.as_deref());
    let mut mounts = Vec::new();
    for mount in all.into_iter().filter(|mount| !mount.device) {
        let propagation = match mount.propagation {
            Propagation::None => cri::PROPAGATION_PRIVATE,
            Propagation::HostToContainer => cri::PROPAGATION_FROM_HOST,
            Propagation::Bidirectional => cri::PROPAGATION_BOTH_WAYS,
        };
        mounts.push(cri::CriMount {
            container_path: mount.target,
            host_path: mount.source.display().to_string(),
            readonly: mount.read_only,
            propagation,
        });
    }
    for (name, value) in spec.devices.iter().flat_map(|grant| grant.annotations.clone()) {
        annotations.entry(name).or_insert(value);
    }
    let mut labels = selector(Some(&pod.uid));
    labels.insert("io.kubernetes.pod.name".into(), pod.name.clone());
    labels.insert("io.kubernetes.pod.namespace".into(), pod.namespace.clone());
    labels.insert("io.kubernetes.container.name".into(), spec.name.clone());
    Ok(cri::ContainerConfig {
        metadata: Some(cri::ContainerMetadata { name: spec.name.clone(), attempt: spec.attempt }),
        image: Some(cri::ImageSpec { image: spec.image.clone() }),
        command: spec.command.clone(),
        args: spec.args.clone(),
        working_dir: spec.working_dir.clone(),
        envs: spec
            .env
            .iter()
            .map(|(key, value)| cri::KeyValue { key: key.clone(), value: value.clone() })
            .collect(),
        mounts,
        devices: devices(spec),
        cdi_devices: spec
            .devices
            .iter()
            .flat_map(|grant| grant.cdi_names.clone())
            .map(|name| cri::CriCdiDevice { name })
            .collect(),
        labels,
        annotations,
        log_path: spec.log_path.display().to_string(),
        stdin: spec.stdin,
        stdin_once: spec.stdin_once,
        tty: spec.tty,
        linux: Some(linux(pod, spec, oci::masked_paths()?)),
    })
}

fn devices(spec: &ContainerSpec) -> Vec<cri::CriDevice> {
    let device = |source: &Path, target: &str, permissions: &str| cri::CriDevice {
        container_path: target.into(),
        host_path: source.display().to_string(),
        permissions: permissions.into(),
    };
    let volumes = spec.mounts.iter().filter(|mount| mount.device).map(|mount| {
        device(&mount.source, &mount.target, if mount.read_only { "r" } else { "rw" })
    });
    let files = spec.devices.iter().flat_map(|grant| &grant.files);
    volumes.chain(files.map(|file| device(&file.source, &file.target, &file.permissions))).collect()
}

/// Names the image that was checked, because a pull can move its tag. A runtime takes a group only
/// with a user, so that of the image is named too.
pub(super) fn use_image(config: &mut cri::ContainerConfig, image: cri::CriImage) {
    config.image = Some(cri::ImageSpec { image: image.id });
    let security = config.linux.as_mut().and_then(|linux| linux.security_context.as_mut());
    if let Some(security) = security
        && security.run_as_group.is_some()
        && security.run_as_user.is_none()
    {
        security.run_as_user = image.uid.or(image.username.is_empty().then(Default::default));
        security.run_as_username = image.username;
    }
}

/// Makes the container join the PID namespace of the container `target`.
pub(super) fn join_pid_namespace(config: &mut cri::ContainerConfig, target: &str) {
    let security = config.linux.as_mut().and_then(|linux| linux.security_context.as_mut());
    if let Some(namespaces) = security.and_then(|security| security.namespace_options.as_mut()) {
        namespaces.pid = cri::NAMESPACE_TARGET;
        namespaces.target_id = target.to_owned();
    }
}

pub(super) fn resources(limits: Limits) -> cri::LinuxResources {
    // runc fails on the shares of a missing controller. The value 0 sets none.
    let has_cpu = !cgroup::missing_controllers().contains(&"cpu");
    let shares = if has_cpu { limits.cpu_shares.max(2) } else { 0 };
    cri::LinuxResources {
        cpu_period: if limits.cpu_quota.is_some() { 100_000 } else { 0 },
        cpu_quota: limits.cpu_quota.unwrap_or(0),
        cpu_shares: i64::try_from(shares).unwrap_or(i64::MAX),
        memory_limit_in_bytes: limits.memory_bytes.unwrap_or(0),
        unified: cgroup::unified_settings(),
        ..cri::LinuxResources::default()
    }
}

fn linux(
    pod: &SandboxSpec,
    spec: &ContainerSpec,
    masked_paths: Vec<String>,
) -> cri::LinuxContainerConfig {
    let number = |value: u32| cri::Int64Value { value: value.into() };
    let paths = |list: &[&str]| match spec.privileged {
        true => Vec::new(),
        false => list.iter().map(|&path| path.to_owned()).collect(),
    };
    cri::LinuxContainerConfig {
        resources: Some(cri::LinuxResources {
            oom_score_adj: spec.oom_score.into(),
            ..resources(spec.limits())
        }),
        security_context: Some(cri::ContainerSecurity {
            capabilities: Some(cri::Capability {
                add_capabilities: spec.capabilities_add.clone(),
                drop_capabilities: spec.capabilities_drop.clone(),
            }),
            privileged: spec.privileged,
            namespace_options: Some(namespaces(pod)),
            run_as_user: spec.user.map(number),
            run_as_group: spec.group.map(number),
            run_as_username: String::new(),
            readonly_rootfs: spec.read_only_root,
            supplemental_groups: spec.groups.iter().map(|&group| group.into()).collect(),
            no_new_privs: spec.no_new_privileges,
            seccomp: Some(profile(spec.seccomp.as_ref(), &format!("{LOCAL_PROFILES}/"))),
            apparmor: spec.app_armor.as_ref().map(|wanted| profile(Some(wanted), "")),
            masked_paths: if spec.privileged { Vec::new() } else { masked_paths },
            readonly_paths: paths(&oci::READ_ONLY_PATHS),
        }),
    }
}

fn profile(wanted: Option<&Confinement>, prefix: &str) -> cri::CriSecurityProfile {
    let (profile_type, localhost_ref) = match wanted {
        Some(Confinement::RuntimeDefault) => (cri::PROFILE_RUNTIME_DEFAULT, String::new()),
        Some(Confinement::Localhost(name)) => (cri::PROFILE_LOCALHOST, format!("{prefix}{name}")),
        None | Some(Confinement::Unconfined) => (cri::PROFILE_UNCONFINED, String::new()),
    };
    cri::CriSecurityProfile { profile_type, localhost_ref }
}

/// Files that the agent creates and mounts into a container.
pub(super) struct ContainerFiles {
    /// Holds the files of `/etc`. The runtime has its own, but does not report their size.
    pub(super) etc: PathBuf,
    pub(super) termination_file: Option<PathBuf>,
}

/// Enforces `runAsNonRoot`.
pub(super) fn check_non_root(
    spec: &ContainerSpec,
    image: &cri::CriImage,
) -> Result<(), RuntimeError> {
    if !spec.must_not_be_root {
        return Ok(());
    }
    match (spec.user, &image.uid) {
        (Some(0), _) => {
            Err(RuntimeError::Config("container's runAsUser breaks non-root policy".into()))
        }
        (Some(_), _) => Ok(()),
        (None, Some(uid)) if (1..=i64::from(i32::MAX)).contains(&uid.value) => Ok(()),
        (None, None) if !image.username.is_empty() => Err(RuntimeError::Config(format!(
            "container has runAsNonRoot and image has non-numeric user ({}), cannot verify user is \
             non-root",
            image.username
        ))),
        _ => Err(RuntimeError::Config(
            "container has runAsNonRoot and image will run as root".into(),
        )),
    }
}

pub(super) fn image(image: &cri::CriImage) -> ImageInfo {
    let user = match &image.uid {
        Some(uid) => u32::try_from(uid.value).ok(),
        None if image.username.is_empty() => Some(0),
        None => None,
    };
    // An imported image has no digest of a registry. Older runtimes do not pin their sandbox image.
    let is_pulled = image.repo_digests.iter().any(|digest| !digest.contains("/import-"));
    let is_pause = image.repo_tags.iter().any(|tag| tag.contains("/pause:"));
    ImageInfo {
        pinned: image.pinned || !is_pulled || is_pause,
        id: image.repo_digests.first().unwrap_or(&image.id).clone(),
        names: image.repo_tags.clone(),
        bytes: image.size,
        user,
    }
}

fn millis(nanos: i64) -> Millis {
    Millis(u64::try_from(nanos / 1_000_000).unwrap_or(0))
}

pub(super) fn sandbox_view(
    status: cri::SandboxStatus,
    containers: Vec<ContainerView>,
) -> SandboxView {
    let metadata = status.metadata.unwrap_or_default();
    let network = status.network.unwrap_or_default();
    let ips =
        std::iter::once(network.ip).chain(network.additional_ips.into_iter().map(|more| more.ip));
    SandboxView {
        needs_stop: false,
        id: status.id,
        uid: metadata.uid,
        name: metadata.name,
        namespace: metadata.namespace,
        attempt: metadata.attempt,
        ready: status.state == cri::SANDBOX_READY,
        ips: ips.filter(|ip| !ip.is_empty()).collect(),
        created: millis(status.created_at),
        containers,
    }
}

pub(super) fn container_view(status: cri::ContainerStatus) -> ContainerView {
    let metadata = status.metadata.unwrap_or_default();
    let annotation = |name: &str| status.annotations.get(name).cloned().unwrap_or_default();
    let end = (status.state >= cri::CONTAINER_EXITED).then(|| {
        let file = annotation(TERMINATION_FILE);
        let log = (!annotation(TERMINATION_LOG).is_empty() && status.exit_code != 0)
            .then_some(Path::new(&status.log_path));
        let message = termination::message(Path::new(&file), log);
        ContainerExit {
            code: status.exit_code,
            signal: 0,
            reason: status.reason.clone(),
            message: if message.is_empty() { status.message.clone() } else { message },
            finished: millis(status.finished_at),
        }
    });
    ContainerView {
        id: status.id,
        name: metadata.name,
        attempt: metadata.attempt,
        level: annotation(LEVEL).parse().unwrap_or(0),
        round: annotation(ROUND).parse().unwrap_or(0),
        image: annotation(IMAGE),
        image_id: status.image_ref,
        limits: serde_json::from_str(&annotation(LIMITS)).ok(),
        log: status.log_path.into(),
        resources: serde_json::from_str(&annotation(RESOURCES)).unwrap_or_default(),
        user: status.user.and_then(|user| user.linux).map(|user| User {
            uid: user.uid,
            gid: user.gid,
            groups: user.supplemental_groups,
        }),
        started: Some(millis(status.started_at)).filter(|started| *started > Millis::EPOCH),
        end,
    }
}

pub(super) fn has_terminal(status: &cri::ContainerStatus) -> bool {
    status.annotations.contains_key(TTY)
}

pub(super) fn termination_file_of(status: &cri::ContainerStatus) -> Option<PathBuf> {
    status.annotations.get(TERMINATION_FILE).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sandbox_spec_is_restored_from_its_annotation() {
        let spec = SandboxSpec {
            uid: "u".into(),
            name: "n".into(),
            host_network: true,
            hostname: "h".into(),
            ..SandboxSpec::default()
        };
        let asked = sandbox(&spec, Driver::Cgroupfs);
        assert_eq!(asked.hostname, "", "the machine's own name stays");
        let status =
            cri::SandboxStatus { annotations: asked.annotations, ..cri::SandboxStatus::default() };
        assert_eq!(stored_spec(&status).ok(), Some(spec));
        assert!(stored_spec(&cri::SandboxStatus::default()).is_err());
    }

    #[test]
    fn run_as_non_root_is_enforced() {
        let image = |uid: Option<i64>, name: &str| cri::CriImage {
            uid: uid.map(|value| cri::Int64Value { value }),
            username: name.into(),
            ..cri::CriImage::default()
        };
        let spec =
            |user| ContainerSpec { user, must_not_be_root: true, ..ContainerSpec::default() };
        for (user, image, fine) in [
            (None, image(Some(1 << 32), ""), false),
            (None, image(None, ""), false),
            (None, image(Some(0), ""), false),
            (None, image(Some(7), ""), true),
            (None, image(None, "app"), false),
            (Some(5), image(None, "app"), true),
            (Some(0), image(Some(7), ""), false),
        ] {
            assert_eq!(check_non_root(&spec(user), &image).is_ok(), fine, "{user:?} {image:?}");
        }
        assert!(check_non_root(&ContainerSpec::default(), &image(None, "")).is_ok());
    }

    #[test]
    fn a_sandbox_has_a_limited_size_and_a_seccomp_profile() {
        let large = BTreeMap::from([("a".to_owned(), "\u{1}".repeat(240_000))]);
        let mut spec = SandboxSpec { annotations: large.clone(), ..SandboxSpec::default() };
        limit_size(&mut spec, Driver::Cgroupfs).expect("the annotation is left out");
        assert!(
            sandbox(&spec, Driver::Cgroupfs)
                .linux
                .and_then(|linux| linux.security_context?.seccomp)
                .is_some()
        );
        spec.labels = large;
        assert!(limit_size(&mut spec, Driver::Cgroupfs).is_err());
    }

    #[test]
    fn a_container_gets_the_checked_image_and_its_group() {
        let spec =
            ContainerSpec { group: Some(3), image: "tag".into(), ..ContainerSpec::default() };
        let files = ContainerFiles { etc: PathBuf::new(), termination_file: None };
        let mut config =
            container(&SandboxSpec::default(), &spec, &files).expect("a configuration");
        let uid = Some(cri::Int64Value { value: 7 });
        use_image(&mut config, cri::CriImage { id: "id".into(), uid, ..cri::CriImage::default() });
        assert_eq!(config.image.expect("an image").image, "id");
        let security = config.linux.and_then(|linux| linux.security_context).expect("a context");
        assert_eq!(
            [security.run_as_user, security.run_as_group].map(|id| Some(id?.value)),
            [Some(7), Some(3)]
        );
    }
}
