//! The `Runtime` for a CRI v1 socket (containerd, CRI-O). State that must survive a restart is
//! stored in labels and annotations of the sandboxes and containers.

/// The gRPC path of a CRI method.
macro_rules! method {
    (image $name:literal) => {
        concat!("/runtime.v1.ImageService/", $name)
    };
    ($name:literal) => {
        concat!("/runtime.v1.RuntimeService/", $name)
    };
}

mod cgroup_driver;
mod client;
mod log_rotation;
mod messages;
mod spec;
mod stream;

use super::cgroup::{self, CGROUPS, Driver};
use super::{forward, oci, stats};
use crate::context::Context as _;
use crate::limits::{CRI_EXEC_MAX, CRI_NETWORK_TRIES, CRI_NETWORK_WAIT, CRI_PULL_WAIT, CRI_WAIT};
use crate::network::cni::CniPaths;
use cgroup_driver::blocking;
use client::CriClient;
use messages as cri;
use node::image::ImageError;
use node::image::reference::Reference;
use node::pod::resources::Limits;
use node::pod::storage::{DiskUsage, FileUsage};
use node::runtime::exec_output::{ExecOutput, OUTPUT_MAX};
use node::runtime::{
    BoxDuplex, ContainerSpec, ContainerStats, ContainerView, Counters, Credentials, ExecSpec,
    ImageInfo, Runtime, RuntimeError, RuntimeFuture, RuntimeInfo, SandboxSpec, SandboxView,
    container_log,
};
use parking_lot::{Mutex, MutexGuard};
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stream::Streams;
use tokio::sync::mpsc::UnboundedReceiver;

pub struct Cri {
    client: Arc<CriClient>,
    runtime_info: RuntimeInfo,
    driver: Driver,
    /// The runtime's CNI directories.
    pub cni: CniPaths,
    /// Limits of resized containers, which the runtime does not report.
    resized: Mutex<BTreeMap<String, Limits>>,
}

impl Cri {
    /// Connects to the socket and reads the runtime's version and status. Rotates the containers'
    /// logs at `log_file_bytes`, or the default size, until the result is dropped.
    ///
    /// # Errors
    /// If no CRI v1 runtime responds there, and `Config` if its cgroup driver cannot work.
    pub async fn open(socket: &Path, log_file_bytes: Option<u64>) -> Result<Self, RuntimeError> {
        let client = Arc::new(CriClient::open(socket));
        let version = cri::VersionRequest { version: "v1".into() };
        let version: cri::VersionResponse = client.call(method!("Version"), version).await?;
        let status: cri::StatusResponse =
            client.call(method!("Status"), cri::StatusRequest { verbose: true }).await?;
        let driver = cgroup_driver::detect(&client, &status).await?;
        let plugins = status.info.get("cniconfig").and_then(|text| serde_json::from_str(text).ok());
        let mut limitations = vec![
            "With a CRI runtime, containers have no process limit. Image volumes, \
             supplementalGroupsPolicy Strict, lifecycle.stopSignal and recursiveReadOnly Enabled \
             are refused."
                .to_owned(),
        ];
        limitations.extend(cgroup::limitations());
        let conditions = status.status.unwrap_or_default().conditions;
        // The agent configures the network later, when it knows the pod CIDR.
        let failed = conditions
            .into_iter()
            .filter(|condition| !condition.status && condition.kind != "NetworkReady");
        limitations.extend(failed.map(|condition| {
            format!(
                "The runtime's condition {} is false: {} {}",
                condition.kind, condition.reason, condition.message
            )
        }));
        // Without an answer, the agent's own disk counts as that of the images.
        let disks: cri::ImageFsInfoResponse =
            client.call(method!(image "ImageFsInfo"), cri::Empty {}).await.unwrap_or_default();
        let disk = disks.image_filesystems.into_iter().find_map(|disk| disk.fs_id);
        let runtime_info = RuntimeInfo {
            app_armor: super::app_armor::is_enabled(),
            user_namespaces: Vec::new(),
            hollow: false,
            name: "cri".into(),
            scheme: version.runtime_name,
            version: version.runtime_version,
            pod_network: true,
            events: false,
            foreign_addresses: true,
            plain_processes: false,
            fixed_user: None,
            needs_approval: false,
            recursive_read_only: false,
            groups_policy: false,
            handlers: Vec::new(),
            // The agent passes no labels to the runtime.
            se_linux: super::se_linux::is_enforcing(),
            image_dir: disk.map(|disk| disk.mountpoint.into()),
            limitations,
        };
        let log_file_bytes = log_file_bytes.unwrap_or(crate::limits::LOG_FILE_MAX);
        rt::spawn_may_block(
            "log rotation",
            log_rotation::run(Arc::downgrade(&client), log_file_bytes),
        );
        Ok(Self {
            client,
            runtime_info,
            driver,
            cni: CniPaths::read(&plugins.unwrap_or_default()),
            resized: Mutex::default(),
        })
    }

    async fn image_status(&self, name: &str) -> Result<Option<cri::CriImage>, RuntimeError> {
        let request =
            cri::ImageStatusRequest { image: Some(cri::ImageSpec { image: name.to_owned() }) };
        let response: cri::ImageStatusResponse =
            self.client.call(method!(image "ImageStatus"), request).await?;
        Ok(response.image)
    }

    async fn pull_image(
        &self,
        name: &str,
        credentials: Option<Credentials>,
    ) -> Result<ImageInfo, RuntimeError> {
        Reference::parse(name).map_err(RuntimeError::InvalidImage)?;
        let sent = credentials.as_ref().map(Credentials::sent_forms).unwrap_or_default();
        let auth = credentials
            .map(|known| cri::AuthConfig { username: known.user, password: known.password });
        let request =
            cri::PullImageRequest { image: Some(cri::ImageSpec { image: name.to_owned() }), auth };
        let pulled =
            self.client.call_within(CRI_PULL_WAIT, method!(image "PullImage"), request).await;
        let pulled: cri::PullImageResponse = pulled.map_err(|error| match error {
            RuntimeError::Config(error) => RuntimeError::InvalidImage(ImageError::Refused(error)),
            error => RuntimeError::Pull(sent.redact(&error.to_string())),
        })?;
        let found = self.image_status(&pulled.image_ref).await?;
        found.map(|image| spec::image(&image)).ok_or_else(|| {
            RuntimeError::Pull(format!("image {name} not found after it was pulled"))
        })
    }

    async fn conditions(&self) -> Result<Vec<cri::RuntimeCondition>, RuntimeError> {
        let status: cri::StatusResponse =
            self.client.call(method!("Status"), cri::StatusRequest { verbose: false }).await?;
        Ok(status.status.unwrap_or_default().conditions)
    }

    /// Waits for `NetworkReady`: the runtime loads a new CNI configuration with a short delay.
    async fn wait_for_network(&self) -> Result<(), RuntimeError> {
        let mut tries = 0;
        loop {
            let all = self.conditions().await?;
            let Some(missing) =
                all.into_iter().find(|one| one.kind == "NetworkReady" && !one.status)
            else {
                return Ok(());
            };
            if tries == CRI_NETWORK_TRIES {
                let error = format!(
                    "the container runtime's network is not ready: {} {}",
                    missing.reason, missing.message
                );
                return Err(RuntimeError::Failed(error));
            }
            tries += 1;
            rt::sleep(CRI_NETWORK_WAIT).await;
        }
    }

    async fn run_pod_sandbox(&self, mut spec: SandboxSpec) -> Result<String, RuntimeError> {
        spec::limit_size(&mut spec, self.driver)?;
        if !spec.host_network {
            self.wait_for_network().await?;
        }
        std::fs::create_dir_all(&spec.log_dir).cannot("create the pod's log directory")?;
        if self.driver == Driver::Systemd {
            // Otherwise systemd would make the slice on demand, and keep its limits after the pod.
            self.limit_pod(spec.clone(), Vec::new()).await?;
        }
        let request = cri::RunSandboxRequest {
            config: Some(spec::sandbox(&spec, self.driver)),
            runtime_handler: spec.runtime_handler.clone().unwrap_or_default(),
        };
        let response: Result<cri::RunSandboxResponse, _> =
            self.client.call(method!("RunPodSandbox"), request).await;
        if response.is_err() {
            self.remove_unused_cgroup(spec).await;
        }
        Ok(response?.pod_sandbox_id)
    }

    async fn limit_pod(
        &self,
        pod: SandboxSpec,
        containers: Vec<ContainerView>,
    ) -> Result<(), RuntimeError> {
        let driver = self.driver;
        blocking(move || cgroup::limit_pod(driver, &pod, &containers)).await?
    }

    /// Removes the pod's cgroup, unless another sandbox of the pod uses it. The runtime removes
    /// only those of the containers.
    async fn remove_unused_cgroup(&self, pod: SandboxSpec) {
        let SandboxSpec { uid, cgroup, .. } = pod;
        let driver = self.driver;
        let removal = async {
            if !self.views(Some(&uid)).await?.iter().any(|other| other.ready) {
                blocking(move || oci::reclaim(driver, &cgroup)).await??;
            }
            Ok::<(), RuntimeError>(())
        };
        if let Err(error) = removal.await {
            tracing::warn!(uid, %error, "cannot remove the cgroup of a pod; it stays");
        }
    }

    async fn status(
        &self,
        id: &str,
        verbose: bool,
    ) -> Result<(cri::SandboxStatus, cri::SandboxStatusResponse), RuntimeError> {
        let request = cri::SandboxRequest { pod_sandbox_id: id.to_owned(), verbose };
        let mut response: cri::SandboxStatusResponse =
            self.client.call(method!("PodSandboxStatus"), request).await?;
        let status = response.status.take().ok_or_else(|| missing(id))?;
        Ok((status, response))
    }

    async fn stop_pod_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let request = cri::SandboxRequest { pod_sandbox_id: id.to_owned(), verbose: false };
        let stop = || self.client.call(method!("StopPodSandbox"), request.clone());
        ignore_not_found(match stop().await {
            // containerd 1.6 sometimes loses the connection to the shim that it is stopping. The
            // call is idempotent. The status has the code `Unknown`, so only its message shows the
            // cause.
            Err(RuntimeError::Failed(error)) if error.contains("ttrpc: closed") => stop().await,
            done => done,
        })
    }

    async fn remove_pod_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let stored = match self.status(id, false).await {
            Err(RuntimeError::NotFound(_)) => return Ok(()),
            Err(error) => return Err(error),
            Ok((status, _)) => spec::stored_spec(&status).ok(),
        };
        self.stop_pod_sandbox(id).await?;
        let request = cri::SandboxRequest { pod_sandbox_id: id.to_owned(), verbose: false };
        let done: Result<cri::Empty, _> =
            self.client.call(method!("RemovePodSandbox"), request).await;
        ignore_not_found(done)?;
        if let Some(stored) = stored {
            self.remove_unused_cgroup(stored).await;
        }
        Ok(())
    }

    async fn create_container(
        &self,
        sandbox: &str,
        spec: ContainerSpec,
    ) -> Result<String, RuntimeError> {
        let (status, _) = self.status(sandbox, false).await?;
        let pod = spec::stored_spec(&status)?;
        let image = self.image_status(&spec.image).await?;
        let image = image
            .ok_or_else(|| RuntimeError::NotFound(format!("image {} not found", spec.image)))?;
        spec::check_non_root(&spec, &image)?;
        cgroup::require_controllers(spec.limits(), None)?;
        if spec.groups_strict {
            // An older runtime would ignore the field and add the groups.
            return Err(RuntimeError::Config(
                "supplementalGroupsPolicy Strict is not supported through a CRI runtime".into(),
            ));
        }
        if !spec.stop_signal.is_empty() {
            return Err(RuntimeError::Config(
                "lifecycle.stopSignal is not supported through a CRI runtime".into(),
            ));
        }
        let ips = spec::sandbox_view(status, Vec::new()).ips;
        let files = write_files(&pod, &spec, &ips).cannot("create the container's files")?;
        let mut config = spec::container(&pod, &spec, &files)?;
        spec::use_image(&mut config, image);
        if !spec.target.is_empty()
            && let Some(target) = spec.target_in(&self.view(sandbox).await?)?
        {
            spec::join_pid_namespace(&mut config, &target.id);
        }
        let request = cri::CreateContainerRequest {
            pod_sandbox_id: sandbox.to_owned(),
            config: Some(config),
            sandbox_config: Some(spec::sandbox(&pod, self.driver)),
        };
        let response: cri::CreateContainerResponse =
            self.client.call(method!("CreateContainer"), request).await?;
        // The runtime has made the pod's cgroup with the sandbox.
        self.limit_pod(pod, self.view(sandbox).await?.containers).await?;
        Ok(response.container_id)
    }

    fn resized(&self) -> MutexGuard<'_, BTreeMap<String, Limits>> {
        self.resized.lock()
    }

    async fn update_resources(&self, id: &str, limits: Limits) -> Result<(), RuntimeError> {
        cgroup::require_controllers(limits, None)?;
        let linux = Some(spec::resources(limits));
        let request = cri::UpdateContainerResourcesRequest { container_id: id.to_owned(), linux };
        let _: cri::Empty = self.client.call(method!("UpdateContainerResources"), request).await?;
        self.resized().insert(id.to_owned(), limits);
        Ok(())
    }

    async fn require_running(&self, id: &str) -> Result<cri::ContainerStatus, RuntimeError> {
        let status = self.client.container_status(id).await?;
        match status.state {
            cri::CONTAINER_RUNNING => Ok(status),
            _ => Err(RuntimeError::State(format!("container {id} is not running"))),
        }
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        let status = match self.client.container_status(id).await {
            Err(RuntimeError::NotFound(_)) => return Ok(()),
            status => status?,
        };
        let last = spec::termination_file_of(&status);
        let request = cri::ContainerRequest { container_id: id.to_owned() };
        let done: Result<cri::Empty, _> =
            self.client.call(method!("RemoveContainer"), request).await;
        ignore_not_found(done)?;
        self.resized().remove(id);
        if let Some(last) = last {
            std::fs::remove_file(last).ignore_error("the file is also removed with the pod's logs");
        }
        container_log::remove(&spec::container_view(status).log)
    }

    async fn views(&self, uid: Option<&str>) -> Result<Vec<SandboxView>, RuntimeError> {
        let filter =
            Some(cri::SandboxFilter { id: String::new(), label_selector: spec::selector(uid) });
        let request = cri::ListSandboxesRequest { filter };
        let found: cri::ListSandboxesResponse =
            self.client.call(method!("ListPodSandbox"), request).await?;
        let mut views = Vec::new();
        for sandbox in found.items {
            match self.view(&sandbox.id).await {
                Ok(view) => views.push(view),
                // It was removed after the list call.
                Err(RuntimeError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        views.sort_by_key(|view| view.attempt);
        Ok(views)
    }

    async fn view(&self, id: &str) -> Result<SandboxView, RuntimeError> {
        let filter = Some(cri::ContainerFilter {
            pod_sandbox_id: id.to_owned(),
            ..cri::ContainerFilter::default()
        });
        let request = cri::ListContainersRequest { filter };
        let found: cri::ListContainersResponse =
            self.client.call(method!("ListContainers"), request).await?;
        let mut containers: Vec<ContainerView> = Vec::new();
        for container in found.containers {
            match self.client.container_status(&container.id).await {
                Ok(status) => {
                    let mut view = spec::container_view(status);
                    view.limits = self.resized().get(&view.id).copied().or(view.limits);
                    containers.push(view);
                }
                Err(RuntimeError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        containers.sort_by(|a, b| (&a.name, a.attempt).cmp(&(&b.name, b.attempt)));
        let (status, _) = self.status(id, false).await?;
        Ok(spec::sandbox_view(status, containers))
    }

    async fn list_stats(
        &self,
        uid: Option<&str>,
    ) -> Result<Vec<cri::CriContainerStats>, RuntimeError> {
        let filter = Some(cri::ContainerStatsFilter { label_selector: spec::selector(uid) });
        let request = cri::ListContainerStatsRequest { filter };
        let found: cri::ListContainerStatsResponse =
            self.client.call(method!("ListContainerStats"), request).await?;
        Ok(found.stats)
    }

    async fn usage(&self, uid: &str) -> Result<DiskUsage, RuntimeError> {
        let mut usage = DiskUsage::default();
        // containerd refuses the call for one container if that has exited.
        for stats in self.list_stats(Some(uid)).await? {
            let name = stats.attributes.and_then(|of| of.metadata).unwrap_or_default().name;
            let layer = stats.writable_layer.unwrap_or_default();
            let [bytes, inodes] =
                [layer.used_bytes, layer.inodes_used].map(|used| used.map_or(0, |used| used.value));
            usage.add_container(&name, FileUsage { bytes, inodes });
        }
        Ok(usage)
    }

    async fn connect(&self, id: &str, port: u16) -> Result<BoxDuplex, RuntimeError> {
        let (status, response) = self.status(id, true).await?;
        if status.state != cri::SANDBOX_READY {
            return Err(RuntimeError::State(format!("sandbox {id} is not running")));
        }
        if spec::stored_spec(&status)?.host_network {
            return forward::to_process(None, port).await;
        }
        let info: serde_json::Value = response
            .info
            .get("info")
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default();
        match info["pid"].as_u64().filter(|pid| *pid > 0) {
            Some(pid) => forward::to_process(Some(pid), port).await,
            None => Err(RuntimeError::State(
                "cannot forward a port: the container runtime does not report the sandbox's PID"
                    .into(),
            )),
        }
    }
}

/// Writes the files of `/etc` and the termination message file into the pod's log directory, with
/// which they are measured and removed.
fn write_files(
    pod: &SandboxSpec,
    spec: &ContainerSpec,
    ips: &[String],
) -> std::io::Result<spec::ContainerFiles> {
    use std::os::unix::fs::PermissionsExt as _;
    // No container has this name.
    let etc = pod.log_dir.join(".etc");
    std::fs::create_dir_all(pod.log_dir.join(&spec.log_path).parent().unwrap_or(&pod.log_dir))?;
    std::fs::create_dir_all(&etc)?;
    oci::write_etc_files(&etc, pod, ips)?;
    let termination_file = if spec.termination_path.starts_with('/') {
        let path = pod.log_dir.join(format!(
            "{}-{}-{:08x}.last",
            spec.name,
            spec.attempt,
            rt::random() >> 32
        ));
        std::fs::write(&path, b"")?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o666))?;
        Some(path)
    } else {
        None
    };
    Ok(spec::ContainerFiles { etc, termination_file })
}

/// Returns `None` for a container without counters, such as one that has exited.
fn container_stats(stats: cri::CriContainerStats) -> Option<ContainerStats> {
    let cri::ContainerAttributes { id, metadata, mut labels } = stats.attributes?;
    let pod_uid = labels.remove(spec::UID)?;
    let cpu_nanos = stats.cpu?.usage_core_nano_seconds?.value;
    // Without a memory cgroup, a runtime reports no memory, or 0.
    let reported = stats.memory.and_then(|memory| memory.working_set_bytes);
    let memory_bytes = match reported {
        Some(bytes) if bytes.value > 0 => bytes.value,
        _ => {
            let root = Path::new(CGROUPS);
            let path = cgroup::find_container(root, &cgroup::find_pod(root, &pod_uid), &id);
            stats::of_cgroup(root, &path)?.memory_bytes
        }
    };
    let counters = Counters { cpu_nanos, memory_bytes };
    Some(ContainerStats { id, pod_uid, name: metadata?.name, counters })
}

fn missing(id: &str) -> RuntimeError {
    RuntimeError::NotFound(format!("{id} not found"))
}

fn ignore_not_found(done: Result<cri::Empty, RuntimeError>) -> Result<(), RuntimeError> {
    match done {
        Ok(_) | Err(RuntimeError::NotFound(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

impl Runtime for Cri {
    fn info(&self) -> RuntimeInfo {
        RuntimeInfo { se_linux: super::se_linux::is_enforcing(), ..self.runtime_info.clone() }
    }

    fn image<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, Option<ImageInfo>> {
        Box::pin(async move { Ok(self.image_status(name).await?.map(|image| spec::image(&image))) })
    }

    fn images(&self) -> RuntimeFuture<'_, Vec<ImageInfo>> {
        Box::pin(async move {
            let request = cri::ListImagesRequest {};
            let found: cri::ListImagesResponse =
                self.client.call(method!(image "ListImages"), request).await?;
            Ok(found.images.iter().map(spec::image).collect())
        })
    }

    fn pull<'a>(
        &'a self,
        name: &'a str,
        credentials: Option<Credentials>,
    ) -> RuntimeFuture<'a, ImageInfo> {
        Box::pin(self.pull_image(name, credentials))
    }

    fn remove_image<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, ()> {
        let request =
            cri::ImageStatusRequest { image: Some(cri::ImageSpec { image: name.into() }) };
        Box::pin(async {
            ignore_not_found(self.client.call(method!(image "RemoveImage"), request).await)
        })
    }

    fn run_sandbox(&self, spec: SandboxSpec) -> RuntimeFuture<'_, String> {
        Box::pin(self.run_pod_sandbox(spec))
    }

    fn stop_sandbox<'a>(&'a self, id: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(self.stop_pod_sandbox(id))
    }

    fn remove_sandbox<'a>(&'a self, id: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(self.remove_pod_sandbox(id))
    }

    fn create<'a>(&'a self, sandbox: &'a str, spec: ContainerSpec) -> RuntimeFuture<'a, String> {
        Box::pin(self.create_container(sandbox, spec))
    }

    fn start<'a>(&'a self, container: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(async move {
            let request = cri::ContainerRequest { container_id: container.to_owned() };
            self.client.call(method!("StartContainer"), request).await.map(|_: cri::Empty| ())
        })
    }

    fn stop<'a>(&'a self, container: &'a str, grace: Duration) -> RuntimeFuture<'a, ()> {
        Box::pin(async move {
            // Round up to whole seconds, because 0 would kill at once.
            let timeout = i64::try_from(grace.as_millis().div_ceil(1_000)).unwrap_or(i64::MAX);
            let request = cri::StopContainerRequest { container_id: container.to_owned(), timeout };
            let wait = grace.saturating_add(CRI_WAIT);
            self.client
                .call_within(wait, method!("StopContainer"), request)
                .await
                .map(|_: cri::Empty| ())
        })
    }

    fn resize<'a>(&'a self, container: &'a str, limits: Limits) -> RuntimeFuture<'a, ()> {
        Box::pin(self.update_resources(container, limits))
    }

    fn remove<'a>(&'a self, container: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(self.remove_container(container))
    }

    fn list<'a>(&'a self, uid: Option<&'a str>) -> RuntimeFuture<'a, Vec<SandboxView>> {
        Box::pin(self.views(uid))
    }

    fn disk_usage<'a>(&'a self, uid: &'a str) -> RuntimeFuture<'a, DiskUsage> {
        Box::pin(self.usage(uid))
    }

    fn stats(&self) -> RuntimeFuture<'_, Vec<ContainerStats>> {
        Box::pin(async move {
            Ok(self.list_stats(None).await?.into_iter().filter_map(container_stats).collect())
        })
    }

    fn exec<'a>(&'a self, container: &'a str, spec: ExecSpec) -> RuntimeFuture<'a, BoxDuplex> {
        Box::pin(async move {
            self.require_running(container).await?;
            let ExecSpec { command: cmd, stdin, tty, .. } = spec;
            let container_id = container.to_owned();
            let request =
                cri::ExecRequest { container_id, cmd, tty, stdin, stdout: true, stderr: !tty };
            let response: cri::StreamResponse = self.client.call(method!("Exec"), request).await?;
            stream::open(&response.url, Streams { stdin, tty }).await
        })
    }

    /// The runtime kills the command of a cancelled `ExecSync`, but not that of a closed stream.
    fn exec_sync<'a>(
        &'a self,
        container: &'a str,
        cmd: Vec<String>,
    ) -> RuntimeFuture<'a, ExecOutput> {
        Box::pin(async move {
            let timeout = i64::try_from(CRI_EXEC_MAX.as_secs()).unwrap_or(i64::MAX);
            let request = cri::ExecSyncRequest { container_id: container.to_owned(), cmd, timeout };
            let wait = CRI_EXEC_MAX + CRI_WAIT;
            let cri::ExecSyncResponse { mut stdout, mut stderr, exit_code: code } =
                self.client.call_within(wait, method!("ExecSync"), request).await?;
            stdout.truncate(OUTPUT_MAX);
            stderr.truncate(OUTPUT_MAX);
            Ok(ExecOutput { code, stdout, stderr })
        })
    }

    fn attach<'a>(&'a self, container: &'a str, stdin: bool) -> RuntimeFuture<'a, BoxDuplex> {
        Box::pin(async move {
            let tty = spec::has_terminal(&self.require_running(container).await?);
            let container_id = container.to_owned();
            let request =
                cri::AttachRequest { container_id, stdin, tty, stdout: true, stderr: !tty };
            let response: cri::StreamResponse =
                self.client.call(method!("Attach"), request).await?;
            stream::open(&response.url, Streams { stdin, tty }).await
        })
    }

    fn forward<'a>(&'a self, sandbox: &'a str, port: u16) -> RuntimeFuture<'a, BoxDuplex> {
        Box::pin(self.connect(sandbox, port))
    }

    fn events(&self) -> Option<UnboundedReceiver<String>> {
        None
    }
}
