//! Performs one action of a pod's plan through the runtime and volume interfaces. Each action runs
//! in its own task and returns its result to the sync loop.
//!
//! An action decides nothing, and never repeats itself after a failure: the plan asks for it again
//! after a back-off. It reads no state of the loop either, because its `ActionRequest` has a copy
//! of all inputs.
mod credentials;
mod error;
mod images;
mod prober;
pub(super) mod runtime_spec;

pub use error::RemoveError;
pub(crate) use images::PresentImage;

use super::events::Event;
use super::health;
use super::metrics::AgentMetrics;
use super::pull_records::PullRecords;
use super::resolver::{self, PodDefaults};
use super::volume_requests::VolumeRequests;
use crate::devices::Devices;
use crate::image::reference::Reference;
use crate::limits::STOP_GRACE_MIN;
use crate::network::{NetworkError, PodNetwork};
use crate::pod::api_servers::api_servers;
use crate::pod::env::{self, Sources};
use crate::pod::plain_process::{self, ProcessContext, WEB_SERVER_VARIABLES};
use crate::pod::plan::{Action, RunCounts};
use crate::pod::probe::{self, ProbeKind};
use crate::pod::spec::{Container, Pod};
use crate::pod::storage::DiskUsage;
use crate::pod::unsupported::{NodeFeatures, bandwidth_annotation, find_unsupported};
use crate::runtime::{ContainerSpec, Runtime, RuntimeError, SandboxSpec, SandboxView};
use crate::volume::Volumes;
use crate::volume::driver::{self, VolumeDriver};
use crate::volume::plugin_volumes::PluginVolumes;
use error::{SetUpError, SourceError};
use model::injected_bugs::{Bug, injected};
use model::reserved_names::API_SERVERS_VARIABLE;
use prober::{ProbeError, ProbeTarget};
use rt::IgnoreError as _;
use runtime_spec::{StartOptions, log_dir, log_dir_name};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// The interfaces that run pods.
pub struct PodInterfaces {
    pub node: String,
    pub runtime: Arc<dyn Runtime>,
    /// `None` if pods share the host network.
    pub network: Option<Arc<dyn PodNetwork>>,
    pub volumes: Arc<dyn Volumes>,
    pub drivers: Vec<Arc<dyn VolumeDriver>>,
    pub plugins: PluginVolumes,
    pub devices: Option<Arc<dyn Devices>>,
    pub pull_records: PullRecords,
    pub logs: PathBuf,
    pub metrics: AgentMetrics,
}

/// Pods by uid, each with its name if one of its containers has not ended.
pub(crate) type UnknownPods = BTreeMap<String, Option<RunningPod>>;

#[derive(Clone, Debug)]
pub(crate) struct RunningPod {
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl PodInterfaces {
    /// Stops and removes all pods with their volumes, and returns their names as `namespace/name`.
    ///
    /// # Errors
    /// If something could not be removed.
    pub async fn remove_all_pods(&self) -> Result<Vec<String>, RemoveError> {
        let views = self.runtime.list(None).await?;
        // A pod may have more than one sandbox.
        let pods: BTreeMap<String, String> = views
            .into_iter()
            .map(|view| (view.uid, format!("{}/{}", view.namespace, view.name)))
            .collect();

        // CSI drivers run in pods, so those that they serve go first.
        for uid in self.plugins.pods() {
            if let Err(error) = remove(self, &uid, None).await {
                tracing::warn!(uid, %error, "a driver cannot release a volume; unmounting it");
                self.plugins.forget(&uid).await?;
            }
        }
        for uid in pods.keys() {
            remove(self, uid, None).await?;
        }
        for uid in self.pods_with_volumes() {
            remove(self, &uid, None).await?;
        }
        Ok(pods.into_values().collect())
    }

    /// Returns the pods that have a sandbox or volumes on this node and are not `known`.
    pub(crate) async fn unknown_pods(&self, known: &[String]) -> Result<UnknownPods, RuntimeError> {
        let views = health::with_timeout(self.runtime.list(None)).await?;
        let mut pods: UnknownPods =
            self.pods_with_volumes().into_iter().map(|uid| (uid, None)).collect();
        for view in views {
            let may_run = may_run(&view);
            let running = pods.entry(view.uid).or_default();
            if may_run {
                *running = Some(RunningPod { namespace: view.namespace, name: view.name });
            }
        }
        pods.retain(|uid, _| !known.contains(uid));
        Ok(pods)
    }

    /// Returns the uids of the pods that have volumes or devices, perhaps with repetitions. May
    /// block.
    fn pods_with_volumes(&self) -> Vec<String> {
        let published = self.drivers.iter().flat_map(|driver| driver.pods());
        published
            .chain(self.plugins.pods())
            .chain(self.volumes.uids())
            .chain(self.pods_with_devices())
            .collect()
    }

    pub(crate) fn pods_with_devices(&self) -> Vec<String> {
        self.devices.as_ref().map(|devices| devices.pods()).unwrap_or_default()
    }

    /// Returns whether the pod's address comes from the node's podCIDR.
    pub(crate) fn needs_pod_cidr(&self, pod: &Pod) -> bool {
        !pod.spec.host_network
            && self.network.as_ref().is_some_and(|network| network.uses_pod_cidr())
    }

    /// Gives the node's podCIDR to the pod network. May block.
    pub(crate) fn set_pod_cidr(&self, cidr: &str) {
        if let Some(Err(error)) = self.network.as_ref().map(|network| network.set_pod_cidr(cidr)) {
            tracing::warn!(cidr, %error, "cannot use the node's podCIDR; new pods get no address");
        }
    }
}

/// An action and its inputs.
pub(crate) struct ActionRequest {
    pub(crate) pod: Arc<Pod>,
    pub(crate) action: Action,
    /// Why the node must not set up these volumes, or start this container.
    pub(crate) refusal: Option<String>,
    /// `None` on a node that runs containers.
    pub(crate) process: Option<ProcessContext>,
    pub(crate) sources: Sources,
    /// The volumes that `Action::Volumes` publishes.
    pub(crate) volumes: VolumeRequests,
    pub(crate) defaults: PodDefaults,
    pub(crate) pod_cidr: Option<String>,
    /// The address that a new sandbox asks for.
    pub(crate) previous_address: Option<IpAddr>,
    /// The agent has no session with a member.
    pub(crate) offline: bool,
    /// The pod's sandbox and address, if it has them.
    pub(crate) sandbox: String,
    pub(crate) ip: String,
    /// Receives Kubernetes Events, each with the pod's uid.
    pub(crate) events: UnboundedSender<(String, Event)>,
}

/// The result of an action.
#[derive(Debug)]
pub(crate) enum ActionResult {
    Volumes(Result<(), SetUpError>),
    VolumesReleased(Result<(), RemoveError>),
    Sandbox(Result<(), RuntimeError>),
    Image(String, Result<PresentImage, RuntimeError>),
    Started(String, Result<(), RuntimeError>),
    Discarded(String, Result<(), RuntimeError>),
    Probed {
        container: String,
        id: String,
        kind: ProbeKind,
        answer: Result<(), ProbeError>,
    },
    Resized(String, Result<(), RuntimeError>),
    /// The preStop hook of the container with this id has ended.
    PreStopped(String),
    Stopped(String, Result<(), RuntimeError>),
    SandboxStopped(Result<(), RuntimeError>),
    DataRemoved(Result<(), RemoveError>),
    Removed(Result<(), RemoveError>),
}

impl ActionResult {
    fn is_failure(&self) -> bool {
        match self {
            Self::Volumes(result) => result.is_err(),
            Self::Image(_, result) => result.is_err(),
            Self::Probed { answer, .. } => answer.is_err(),
            Self::VolumesReleased(result) | Self::DataRemoved(result) | Self::Removed(result) => {
                result.is_err()
            }
            Self::Sandbox(result)
            | Self::SandboxStopped(result)
            | Self::Started(_, result)
            | Self::Discarded(_, result)
            | Self::Resized(_, result)
            | Self::Stopped(_, result) => result.is_err(),
            Self::PreStopped(_) => false,
        }
    }

    /// Returns the Event for a failed action. Pulls, container starts and probes record their own,
    /// more detailed Events.
    fn failure_event(&self) -> Option<Event> {
        let killing = |error: &dyn std::fmt::Display| format!("error killing pod: {error}");
        let (reason, message) = match self {
            Self::Volumes(Err(error)) => ("FailedMount", error.to_string()),
            Self::VolumesReleased(Err(error)) => ("FailedUnmount", error.to_string()),
            Self::Sandbox(Err(error)) => {
                ("FailedCreatePodSandBox", format!("Failed to create pod sandbox: {error}"))
            }
            Self::Stopped(_, Err(error)) | Self::SandboxStopped(Err(error)) => {
                ("FailedKillPod", killing(error))
            }
            Self::DataRemoved(Err(error)) | Self::Removed(Err(error)) => {
                ("FailedKillPod", killing(error))
            }
            _ => return None,
        };
        Some(Event::warning(reason, "", message))
    }
}

/// Performs the action, and records an Event if it has failed.
pub(crate) async fn perform(
    interfaces: Arc<PodInterfaces>,
    request: ActionRequest,
) -> ActionResult {
    let began = rt::now();
    let result = dispatch(&interfaces, &request).await;
    interfaces.metrics.count_action(&request.action, rt::now().since(began), result.is_failure());
    tracing::debug!(?result, "finished");
    if let Some(event) = result.failure_event() {
        request.record_event(event);
    }
    result
}

/// Makes the calls for one action. The result's variant tells `PodState::finish` which action has
/// ended. It also has a name or an id if several such actions can run at once.
async fn dispatch(interfaces: &PodInterfaces, request: &ActionRequest) -> ActionResult {
    let runtime = &*interfaces.runtime;
    match &request.action {
        Action::Volumes => ActionResult::Volumes(set_up_volumes(interfaces, request).await),
        Action::ReleaseVolumes => ActionResult::VolumesReleased(
            release_volumes(interfaces, &request.pod.metadata.uid).await,
        ),
        Action::RunSandbox { attempt } => {
            ActionResult::Sandbox(run_sandbox(interfaces, request, *attempt).await)
        }
        Action::Image { container } => ActionResult::Image(
            container.clone(),
            ensure_image(interfaces, request, container).await,
        ),
        Action::Start { container, counts } => ActionResult::Started(
            container.clone(),
            start_container(interfaces, request, container, *counts).await,
        ),
        Action::Discard { id } => ActionResult::Discarded(id.clone(), runtime.remove(id).await),
        Action::RemoveSandbox { id } => {
            ActionResult::Discarded(id.clone(), runtime.remove_sandbox(id).await)
        }
        Action::Probe { container, id, kind } => {
            let answer = run_probe(interfaces, request, container, id, *kind).await;
            ActionResult::Probed {
                container: container.clone(),
                id: id.clone(),
                kind: *kind,
                answer,
            }
        }
        // A failed hook does not prevent the stop, so this result has no error.
        Action::PreStop { container, id, grace, reason } => {
            request.record_event(Event::normal("Killing", container, reason.clone()));
            run_pre_stop_hook(interfaces, request, container, id, *grace).await;
            ActionResult::PreStopped(id.clone())
        }
        Action::Stop { container, id, grace, reason } => {
            // The reason is empty if the preStop hook has recorded this Event already.
            if !reason.is_empty() {
                request.record_event(Event::normal("Killing", container, reason.clone()));
            }
            ActionResult::Stopped(id.clone(), runtime.stop(id, *grace).await)
        }
        Action::Resize { id, limits } => {
            ActionResult::Resized(id.clone(), runtime.resize(id, *limits).await)
        }
        Action::StopSandbox { id } => ActionResult::SandboxStopped(runtime.stop_sandbox(id).await),
        Action::RemoveData => {
            ActionResult::DataRemoved(remove_data(interfaces, &request.pod).await)
        }
        Action::Remove => ActionResult::Removed(
            remove(interfaces, &request.pod.metadata.uid, Some(&request.pod)).await,
        ),
    }
}

/// Creates a pod's sandbox. Earlier sandboxes are stopped first, because they still hold their
/// addresses and host ports.
async fn run_sandbox(
    interfaces: &PodInterfaces,
    request: &ActionRequest,
    attempt: u32,
) -> Result<(), RuntimeError> {
    match &request.pod_cidr {
        // The task that applies a new podCIDR may not have run yet.
        Some(cidr) => interfaces.set_pod_cidr(cidr),
        // The network may still have the podCIDR of a deleted Node, which another node has now.
        None if interfaces.needs_pod_cidr(&request.pod) => {
            return Err(NetworkError::NoPodCidr.into());
        }
        None => {}
    }
    if attempt > 0 {
        let message = "Pod sandbox changed, it will be killed and re-created.";
        request.record_event(Event::normal("SandboxChanged", "", message.into()));
    }
    for warning in resolver::pod_dns(&request.pod, &request.defaults).1 {
        request.record_event(Event::warning("DNSConfigForming", "", warning));
    }

    // Build the whole spec first, so that an invalid pod fails before any sandbox is stopped.
    let spec = runtime_spec::sandbox(&request.pod, attempt, &interfaces.logs, &request.defaults)
        .map_err(RuntimeError::Config)?;
    let runtime_handler = match request.pod.spec.runtime_class_name.as_str() {
        "" => None,
        class => {
            let missing = || RuntimeError::Config(format!("RuntimeClass {class:?} not found"));
            Some(request.sources.runtime_handlers.get(class).ok_or_else(missing)?.clone())
        }
    };
    let spec = SandboxSpec { address: request.previous_address, runtime_handler, ..spec };
    let runtime = &*interfaces.runtime;
    for old in runtime.list(Some(&spec.uid)).await? {
        if !injected(Bug::DeadSandboxNotStopped) {
            runtime.stop_sandbox(&old.id).await?;
        }
    }
    runtime.run_sandbox(spec).await.map(drop)
}

/// Measures the pod's disk usage.
pub(crate) async fn disk_usage(interfaces: &PodInterfaces, pod: &Pod) -> DiskUsage {
    let mut used = interfaces.volumes.used(pod, &log_dir(&interfaces.logs, pod));
    match interfaces.runtime.disk_usage(&pod.metadata.uid).await {
        Ok(written) => used.merge(written),
        Err(error) => {
            tracing::warn!(
                pod = pod.metadata.name, %error,
                "measuring the disk usage of containers failed; counting only volumes and logs"
            )
        }
    }
    used
}

/// Removes the pod's containers, sandboxes, volumes and logs. Running containers get the minimum
/// grace period.
///
/// # Errors
/// If something could not be removed.
pub(crate) async fn remove(
    interfaces: &PodInterfaces,
    uid: &str,
    pod: Option<&Pod>,
) -> Result<(), RemoveError> {
    let runtime = &*interfaces.runtime;
    let views = runtime.list(Some(uid)).await?;
    let running = views.iter().flat_map(|view| &view.containers);
    let running =
        running.filter(|container| container.started.is_some() && container.end.is_none());
    // A container that does not stop is killed with its sandbox.
    futures::future::join_all(running.map(|container| runtime.stop(&container.id, STOP_GRACE_MIN)))
        .await;
    let mut logs: BTreeSet<_> = pod.map(|pod| log_dir(&interfaces.logs, pod)).into_iter().collect();
    for view in views {
        logs.insert(interfaces.logs.join(log_dir_name(&view.namespace, &view.name, uid)));
        runtime.stop_sandbox(&view.id).await?;
        runtime.remove_sandbox(&view.id).await?;
    }
    for dir in logs {
        interfaces.volumes.remove_logs(&dir)?;
    }
    release_volumes(interfaces, uid).await
}

/// Removes a pod whose containers have exited. Its files go first, because the runtime may need
/// free space to stop a sandbox.
async fn remove_data(interfaces: &PodInterfaces, pod: &Pod) -> Result<(), RemoveError> {
    const REPEATED: &str = "`remove` repeats this step, and returns its error";
    let uid = &pod.metadata.uid;
    interfaces.volumes.remove(uid).ignore_error(REPEATED);
    interfaces.volumes.remove_logs(&log_dir(&interfaces.logs, pod)).ignore_error(REPEATED);
    for sandbox in interfaces.runtime.list(Some(uid)).await? {
        for container in sandbox.containers {
            interfaces.runtime.remove(&container.id).await.ignore_error(REPEATED);
        }
    }
    remove(interfaces, uid, Some(pod)).await
}

/// Releases the pod's devices and volumes. The pod's own volumes go before the published ones,
/// because its subPaths are mounts of those.
async fn release_volumes(interfaces: &PodInterfaces, uid: &str) -> Result<(), RemoveError> {
    if let Some(devices) = &interfaces.devices {
        devices.release(uid)?;
    }
    interfaces.volumes.remove(uid)?;
    for driver in &interfaces.drivers {
        driver.unpublish(uid).await?;
    }
    Ok(interfaces.plugins.unpublish(uid).await?)
}

impl ActionRequest {
    fn record_event(&self, event: Event) {
        self.events
            .send((self.pod.metadata.uid.clone(), event))
            .ignore_error("the receiver closes only when the agent stops");
    }

    fn probe_target<'a>(
        &'a self,
        interfaces: &'a PodInterfaces,
        container: &'a Container,
        id: &'a str,
    ) -> ProbeTarget<'a> {
        ProbeTarget { runtime: &*interfaces.runtime, container, id, ip: &self.ip }
    }

    fn container(&self, name: &str) -> Result<&Container, RuntimeError> {
        self.pod
            .container(name)
            .ok_or_else(|| RuntimeError::NotFound(format!("the pod has no container {name}")))
    }
}

/// Sets up the pod's volumes. It first collects the layers of image volumes and lets the drivers
/// publish their volumes, because the setup needs these paths.
async fn set_up_volumes(
    interfaces: &PodInterfaces,
    request: &ActionRequest,
) -> Result<(), SetUpError> {
    if let Some(refusal) = &request.refusal {
        return Err(SetUpError::Refused(refusal.clone()));
    }

    let mut images = BTreeMap::new();
    let mut published = BTreeMap::new();
    for volume in &request.pod.spec.volumes {
        let failed =
            |source| SetUpError::Source { volume: volume.name.clone(), source: Box::new(source) };
        if let Some(source) = &volume.image {
            let layers = interfaces.runtime.layers(&source.reference).await;
            images.insert(
                source.reference.clone(),
                layers.map_err(SourceError::Image).map_err(failed)?,
            );
        } else if let Some(wanted) = request.volumes.get(&volume.name) {
            let wanted =
                wanted.as_ref().map_err(|why| failed(SourceError::Claim(why.to_string())))?;
            let path = match driver::find(&interfaces.drivers, &wanted.volume) {
                Ok(driver) => driver.publish(&wanted.volume, &wanted.pod, wanted.read_only).await,
                Err(_) => interfaces.plugins.publish(wanted).await,
            };
            published
                .insert(volume.name.clone(), path.map_err(SourceError::Driver).map_err(failed)?);
        }
    }
    let set_up = match images.is_empty() && published.is_empty() {
        true => interfaces.volumes.set_up(&request.pod, &request.sources).await,
        false => {
            interfaces
                .volumes
                .set_up(&request.pod, &Sources { images, published, ..request.sources.clone() })
                .await
        }
    };
    Ok(set_up?)
}

async fn ensure_image(
    interfaces: &PodInterfaces,
    request: &ActionRequest,
    name: &str,
) -> Result<PresentImage, RuntimeError> {
    let image_request = images::ImageRequest {
        runtime: &*interfaces.runtime,
        pull_records: &interfaces.pull_records,
        pod: &request.pod,
        sources: &request.sources,
        offline: request.offline,
    };
    images::ensure(&image_request, name, |event| request.record_event(event)).await
}

async fn start_container(
    interfaces: &PodInterfaces,
    request: &ActionRequest,
    name: &str,
    counts: RunCounts,
) -> Result<(), RuntimeError> {
    let result = create_and_start(interfaces, request, name, counts).await;
    if let Err(error) = &result {
        request.record_event(Event::warning("Failed", name, format!("Error: {error}")));
    }
    result
}

/// Collects all that the runtime needs to create a container: its variables, mounts and devices. It
/// runs at each start, so a restarted container sees the current ConfigMaps and Secrets.
async fn container_spec(
    interfaces: &PodInterfaces,
    request: &ActionRequest,
    container: &Container,
    counts: RunCounts,
) -> Result<ContainerSpec, RuntimeError> {
    // Refuse a container that asks for a feature which this node lacks, before anything is mounted
    // or allocated for it.
    let runtime = interfaces.runtime.info();
    let features = NodeFeatures {
        se_linux: runtime.se_linux,
        app_armor: runtime.app_armor,
        user_namespaces: !runtime.user_namespaces.is_empty(),
        recursive_read_only: runtime.recursive_read_only,
        devices: !runtime.plain_processes,
        // The network reads its configuration to answer, so it is asked only if that matters.
        bandwidth: bandwidth_annotation(&request.pod).is_some()
            && interfaces.network.as_ref().is_some_and(|network| network.limits_bandwidth()),
    };
    let process = request.process.as_ref();
    let refusal = (request.refusal.clone())
        .or_else(|| plain_process::refusal(&request.pod, container, process?))
        .or_else(|| find_unsupported(&request.pod, container, features));
    if let Some(error) = refusal {
        return Err(RuntimeError::Config(error));
    }

    // The variables come before the mounts, because a `subPathExpr` refers to them.
    let read_file = |volume: &str, path: &str| {
        interfaces.volumes.read_file(&request.pod, volume, path).map_err(|error| error.to_string())
    };
    let mut env = env::resolve_with_files(&request.pod, container, &request.sources, &read_file)
        .map_err(RuntimeError::Config)?;
    if process.is_some_and(|process| process.unapproved.is_some()) {
        env.retain(|(name, _)| WEB_SERVER_VARIABLES.contains(&name.as_str()));
    }
    if runtime.plain_processes {
        // A plain process cannot reach the cluster IP of the Service `kubernetes`.
        env.push((
            API_SERVERS_VARIABLE.into(),
            api_servers(&request.sources.api_service.decode_slices()),
        ));
    }
    if Reference::parse(&container.image).is_ok_and(|reference| reference.is_builtin()) {
        // The built-in image's web page shows the names of its pod and node.
        for (name, value) in
            [("POD_NAME", &request.pod.metadata.name), ("NODE_NAME", &interfaces.node)]
        {
            if !env.iter().any(|(known, _)| known == name) {
                env.push((name.into(), value.clone()));
            }
        }
    }
    let mut mounts = interfaces
        .volumes
        .mounts(&request.pod, container, &env)
        .map_err(|error| RuntimeError::Config(request.sources.redact(&error.to_string())))?;

    let devices = match &interfaces.devices {
        Some(devices) => devices.allocate(&request.pod, container).await?,
        None => Vec::new(),
    };
    for grant in &devices {
        // The container's own variables and mounts come later, and so take precedence.
        env.splice(..0, grant.env.clone());
        mounts.splice(..0, grant.mounts.clone());
    }
    let start = StartOptions { counts, env, mounts, defaults: &request.defaults };
    let spec =
        runtime_spec::container(&request.pod, container, start).map_err(RuntimeError::Config)?;
    if let Some(program) = spec.command.first() {
        request.sources.check_program(program).map_err(RuntimeError::Config)?;
    }
    Ok(ContainerSpec { devices, ..spec })
}

/// Creates and starts a container, and runs its postStart hook. A failed hook stops the container,
/// so that its restart policy applies.
async fn create_and_start(
    interfaces: &PodInterfaces,
    request: &ActionRequest,
    name: &str,
    counts: RunCounts,
) -> Result<(), RuntimeError> {
    let container = request.container(name)?;
    let spec = container_spec(interfaces, request, container, counts).await?;
    let log = log_dir(&interfaces.logs, &request.pod).join(&spec.log_path);
    let id = interfaces.runtime.create(&request.sandbox, spec).await?;
    request.record_event(Event::normal("Created", name, format!("Created container: {name}")));
    // A container that cannot start counts as exited with the reason `StartError`, and its restart
    // policy applies.
    interfaces.runtime.start(&id).await?;
    if let Err(error) = interfaces.volumes.link_log(&request.pod, name, &id, &log) {
        tracing::warn!(%error, "cannot link a container's log; log collectors will miss it");
    }
    request.record_event(Event::normal("Started", name, format!("Started container {name}")));
    if let Some(hook) = &container.lifecycle.post_start
        && let Err(error) =
            prober::run_hook(request.probe_target(interfaces, container, &id), hook).await
    {
        request.record_event(Event::warning(
            "FailedPostStartHook",
            name,
            format!("PostStartHook failed: {error}"),
        ));
        request.record_event(Event::normal("Killing", name, "FailedPostStartHook".into()));
        let grace = request.pod.grace_period();
        let began = rt::now();
        run_pre_stop_hook(interfaces, request, name, &id, grace).await;
        let rest = grace.saturating_sub(rt::now().since(began));
        interfaces.runtime.stop(&id, rest.max(STOP_GRACE_MIN)).await?;
    }
    Ok(())
}

/// Runs one probe of a container, and records an Event for a failure or a warning.
async fn run_probe(
    interfaces: &PodInterfaces,
    request: &ActionRequest,
    name: &str,
    id: &str,
    kind: ProbeKind,
) -> Result<(), ProbeError> {
    let container = request.container(name)?;
    let Some(handler) = kind.of(container) else { return Ok(()) };
    let target = request.probe_target(interfaces, container, id);
    let answer = prober::run_probe(target, handler, probe::timeout(handler)).await;

    let (reason, text) = match &answer {
        Ok(None) => return Ok(()),
        Ok(Some(warning)) => ("ProbeWarning", format!("warning: {warning}")),
        Err(ProbeError::Exit { output, .. }) => ("Unhealthy", format!("failed: {output}")),
        Err(error) => ("Unhealthy", format!("failed: {error}")),
    };
    let mut title = kind.name().to_owned();
    title[..1].make_ascii_uppercase();
    request.record_event(Event::warning(reason, name, format!("{title} probe {text}")));
    answer.map(drop)
}

/// Runs the container's preStop hook for at most `grace`. A failure only causes an Event.
async fn run_pre_stop_hook(
    interfaces: &PodInterfaces,
    request: &ActionRequest,
    name: &str,
    id: &str,
    grace: Duration,
) {
    let Some(container) = request.pod.container(name) else { return };
    let Some(hook) = &container.lifecycle.pre_stop else { return };
    let handler = prober::run_hook(request.probe_target(interfaces, container, id), hook);
    let error = match rt::timeout(grace, handler).await {
        Some(Ok(())) => return,
        Some(Err(error)) => error.to_string(),
        None => format!("it did not end within the grace period of {} s", grace.as_secs()),
    };
    request.record_event(Event::warning(
        "FailedPreStopHook",
        name,
        format!("PreStopHook failed: {error}"),
    ));
}

/// Returns whether a container of the sandbox runs, or is about to. One that was created but not
/// started before a power loss has no end either, but it never starts in its dead sandbox.
fn may_run(sandbox: &SandboxView) -> bool {
    let mut unended = sandbox.containers.iter().filter(|container| container.end.is_none());
    unended.any(|container| container.started.is_some() || sandbox.ready)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{ContainerExit, ContainerView};
    use crate::volume::VolumeError;

    #[test]
    fn a_container_may_run_unless_it_has_ended_or_cannot_start() {
        let created = ContainerView::default();
        let started = ContainerView { started: Some(Default::default()), ..created.clone() };
        let ended = ContainerView { end: Some(ContainerExit::default()), ..started.clone() };
        let table = [
            (&created, true, true),
            (&created, false, false),
            (&started, true, true),
            (&started, false, true),
            (&ended, true, false),
            (&ended, false, false),
        ];
        for (container, ready, expected) in table {
            let containers = vec![container.clone()];
            let sandbox = SandboxView { ready, containers, ..SandboxView::default() };
            assert_eq!(may_run(&sandbox), expected, "{sandbox:?}");
        }
    }

    #[test]
    fn each_failure_has_its_event() {
        let no = || Err(RuntimeError::Failed("no".into()));
        let missing = || VolumeError::Content("configmap \"x\" not found".into()).into();
        let table = [
            (ActionResult::Volumes(Err(missing())), Some("FailedMount")),
            (ActionResult::Sandbox(no()), Some("FailedCreatePodSandBox")),
            (ActionResult::Stopped("c".into(), no()), Some("FailedKillPod")),
            (ActionResult::SandboxStopped(no()), Some("FailedKillPod")),
            (ActionResult::Removed(no().map_err(RemoveError::from)), Some("FailedKillPod")),
            (ActionResult::Volumes(Ok(())), None),
        ];
        for (result, reason) in table {
            assert_eq!(
                result.failure_event().as_ref().map(|event| &*event.reason),
                reason,
                "{result:?}"
            );
        }
        let event = ActionResult::Volumes(Err(missing())).failure_event();
        assert!(event.is_some_and(|event| event.message.contains("\"x\"")));
    }
}
