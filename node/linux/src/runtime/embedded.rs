//! The built-in runtime: one shim process for each pod. `oci` and `process` have the
//! engine-specific parts. All state is on disk, so a restarted agent finds the running containers.
use crate::context::Context as _;
use crate::image::registry;
use crate::image::store::ImageStore;
use crate::limits::SHIM_WAIT;
use crate::runtime::cgroup::Driver;
use crate::runtime::handler::{self, DEFAULT_HANDLER, Handler};
use crate::runtime::shim_client::{self, read_line, wait_for_exit};
use crate::runtime::start_health::StartHealth;
use crate::runtime::{
    cgroup, container_id, container_view, embedded_storage, gvisor, gvisor_root, image_volumes,
    mounts, oci, process, secret_files, stats,
};
use crate::shim::protocol::{
    self, CONTAINER_FILE, CONTAINERS, ContainerRecord, Engine, ProcessSpec, SANDBOX_FILE,
    STATE_FILE, SandboxRecord, ShimRequest, StateRecord,
};
use crate::tree;
use crate::user_namespace;
use futures::future::BoxFuture;
use model::backoff::doubling;
use node::network::PodNetwork;
use node::pod::resources::Limits;
use node::pod::storage::DiskUsage;
use node::runtime::container_log;
use node::runtime::{
    BoxDuplex, ContainerSpec, ContainerStats, ContainerView, Counters, Credentials, ExecSpec,
    ImageInfo, Runtime, RuntimeError, RuntimeFuture, RuntimeInfo, SandboxSpec, SandboxView,
};
use node::system_error::SystemError;
use parking_lot::Mutex;
use rt::IgnoreError as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The record of a sandbox while it is being attached to the network. If the agent exits meanwhile,
/// or cannot undo the attachment, this becomes the record of a dead sandbox. The agent stops that
/// like any other, with retries.
const UNFINISHED_FILE: &str = "unfinished.json";

pub struct Embedded {
    dir: PathBuf,
    /// The program of the built-in image. It is also the shim, unless `small_shim` can be started.
    binary: PathBuf,
    small_shim: Option<PathBuf>,
    /// Whether the node runs only the commands that an administrator has approved.
    pub(crate) needs_approval: bool,
    /// The names in `dir`, so that a call about one pod need not list all. Only this process
    /// changes them.
    known_ids: Mutex<BTreeSet<String>>,
    engine: Engine,
    /// By name.
    handlers: BTreeMap<String, Handler>,
    images: Arc<ImageStore>,
    network: Arc<dyn PodNetwork>,
    changed: UnboundedSender<String>,
    changes: Mutex<Option<UnboundedReceiver<String>>>,
    limitations: Vec<String>,
    pub(crate) starts: Arc<StartHealth>,
}

impl Embedded {
    /// Opens the state under `dir` and reconnects to running shims.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub async fn open(
        dir: &Path,
        binary: &Path,
        engine: Engine,
        images: Arc<ImageStore>,
        network: Arc<dyn PodNetwork>,
        mut limitations: Vec<String>,
    ) -> Result<Self, RuntimeError> {
        let dir = dir.join(embedded_storage::SANDBOXES);
        std::fs::create_dir_all(&dir).cannot("create the runtime's directory")?;
        if engine == Engine::Oci {
            cgroup::prepare();
            limitations.extend(cgroup::limitations());
        }
        let (changed, changes) = unbounded_channel();
        let runtime = Self {
            dir,
            binary: binary.to_owned(),
            small_shim: None,
            needs_approval: false,
            known_ids: Mutex::default(),
            engine,
            handlers: BTreeMap::new(),
            images,
            network,
            changed,
            changes: Mutex::new(Some(changes)),
            limitations,
            starts: Arc::default(),
        };
        for id in runtime.ids()? {
            runtime.known_ids.lock().insert(id.clone());
            if let Err(error) = secret_files::convert(&runtime.sandbox_dir(&id)) {
                tracing::warn!(id, %error, "cannot convert a sandbox; mend it, and restart");
            }
            match runtime.find_sandbox(&id) {
                Ok(Some(record)) => runtime.watch_shim(&id, &record.spec),
                Err(error) => tracing::warn!(id, %error, "cannot read a sandbox; will retry"),
                Ok(None) if protocol::alive(&runtime.sandbox_dir(&id))? => {
                    tracing::warn!(id, "a sandbox has lost its record, and runs until a reboot");
                }
                // The agent exited while it created this sandbox, and nothing else would clean it
                // up.
                Ok(None) => {
                    if runtime.keep_unfinished(&id).is_err() {
                        runtime.network.detach(&id).await?;
                        runtime.remove_sandbox_dir(&id)?;
                    }
                }
            }
        }
        Ok(runtime)
    }

    /// Sets the OCI runtime programs, without which the OCI engine can start no new sandbox.
    #[must_use]
    pub fn with_handlers(self, handlers: BTreeMap<String, Handler>) -> Self {
        Self { handlers, ..self }
    }

    /// Sets the program that new pods get as their shim.
    #[must_use]
    pub fn with_small_shim(self, small_shim: Option<PathBuf>) -> Self {
        Self { small_shim, ..self }
    }

    /// The handler that runs the pod; `None` for plain processes.
    fn handler(&self, pod: &SandboxSpec) -> Result<Option<Handler>, RuntimeError> {
        if self.engine == Engine::Process && pod.runtime_handler.is_none() {
            return Ok(None);
        }
        let name = pod.runtime_handler.as_deref().unwrap_or(DEFAULT_HANDLER);
        let handler = self.handlers.get(name).ok_or_else(|| {
            RuntimeError::Config(format!(
                "no runtime for {name:?} is configured: start the node as root with \
                 --runtime-handler {name}=COMMAND"
            ))
        })?;
        if handler.gvisor {
            gvisor::check_pod(pod)?;
        }
        Ok(Some(handler.clone()))
    }

    /// Runs a step of a pod's start, and asks for a trial pod if it fails.
    fn starting<'a, T: 'a>(&'a self, step: RuntimeFuture<'a, T>) -> RuntimeFuture<'a, T> {
        Box::pin(async move { step.await.inspect_err(|_| self.starts.failed.notify_one()) })
    }

    fn ids(&self) -> Result<Vec<String>, SystemError> {
        let mut ids = tree::names(&self.dir)?;
        ids.sort();
        Ok(ids)
    }

    /// The sandboxes of a pod, whose ids begin with its uid. For a pod without any it reads the
    /// directory, so that the agent's health check notices a broken disk.
    fn ids_of(&self, uid: &str) -> Result<Vec<String>, SystemError> {
        let prefix = prefix(uid);
        let is_own = |id: &String| id.starts_with(&prefix);
        let known: Vec<String> = self
            .known_ids
            .lock()
            .range(prefix.clone()..)
            .take_while(|id| is_own(id))
            .cloned()
            .collect();
        if !known.is_empty() {
            return Ok(known);
        }
        Ok(self.ids()?.into_iter().filter(is_own).collect())
    }

    fn remove_sandbox_dir(&self, id: &str) -> Result<(), RuntimeError> {
        secret_files::release_sandbox(&self.sandbox_dir(id))?;
        remove_tree(&self.sandbox_dir(id))?;
        self.known_ids.lock().remove(id);
        Ok(())
    }

    fn sandbox_dir(&self, id: &str) -> PathBuf {
        self.dir.join(id)
    }

    fn find_sandbox(&self, id: &str) -> Result<Option<SandboxRecord>, SystemError> {
        protocol::read_record(&self.sandbox_dir(id).join(SANDBOX_FILE))
    }

    fn sandbox(&self, id: &str) -> Result<SandboxRecord, RuntimeError> {
        self.find_sandbox(id)?
            .ok_or_else(|| RuntimeError::NotFound(format!("sandbox {id} not found")))
    }

    /// A container's sandbox and directory.
    fn container(&self, id: &str) -> Result<(String, PathBuf), RuntimeError> {
        let missing = || RuntimeError::NotFound(format!("container {id} not found"));
        let sandbox =
            self.known_ids.lock().iter().find(|one| container_id::is_in(id, one)).cloned();
        let sandbox = sandbox.ok_or_else(missing)?;
        let dir = self.sandbox_dir(&sandbox).join(CONTAINERS).join(id);
        if dir.try_exists().at(&dir)? { Ok((sandbox, dir)) } else { Err(missing()) }
    }

    /// Removes unused image layers in the background.
    fn start_layer_removal(&self) {
        let images = self.images.clone();
        let dir = self.dir.clone();
        rt::blocking("unused-layers", move || {
            match embedded_storage::remove_unused_layers(&images, &dir) {
                Ok(0) => {}
                Ok(count) => tracing::info!(count, "removed unused image layers and blobs"),
                Err(error) => {
                    tracing::warn!(%error,
                        "cannot remove unused image layers, will retry after the next pull"
                    )
                }
            }
        });
    }

    async fn start_shim(&self, id: &str) -> Result<(), RuntimeError> {
        shim_client::start(self.small_shim.as_deref(), &self.binary, &self.sandbox_dir(id)).await
    }

    async fn call_shim(
        &self,
        sandbox: &str,
        request: &ShimRequest,
    ) -> Result<UnixStream, RuntimeError> {
        shim_client::call(&self.sandbox_dir(sandbox), sandbox, request).await
    }

    /// Forwards the shim's events, and sends a last one when the shim exits.
    fn watch_shim(&self, id: &str, spec: &SandboxSpec) {
        let dir = self.sandbox_dir(id);
        let uid = spec.uid.clone();
        let changed = self.changed.clone();
        let id = id.to_owned();
        let cgroup = spec.cgroup.clone();
        let engine = self.engine;
        rt::spawn_may_block("shim-events", async move {
            let listen = async {
                let stream = protocol::connect(&dir)?;
                stream.set_nonblocking(true)?;
                let mut stream = UnixStream::from_std(stream)?;
                stream.write_all(b"\"events\"\n").await?;
                loop {
                    read_line(&mut stream).await?;
                    if changed.send(uid.clone()).is_err() {
                        return Ok::<(), std::io::Error>(());
                    }
                }
            };
            listen.await.ignore_error("the lock shows whether the shim has exited");
            // A killed process closes its files one by one, so the lock may outlast the socket.
            wait_for_exit(&dir).await;
            if let Err(error) = reclaim_if_dead(engine, &dir, &cgroup, &id) {
                tracing::warn!(id, %error, "cannot check for containers without a shim");
            }
            changed.send(uid).ignore_error("the agent has stopped");
        });
    }

    async fn create_sandbox(&self, mut spec: SandboxSpec) -> Result<String, RuntimeError> {
        let handler = self.handler(&spec)?;
        handler::check_users(&spec, handler.as_ref())?;
        let id = format!("{}{:08x}", prefix(&spec.uid), rt::random() >> 32);
        let dir = self.sandbox_dir(&id);
        self.known_ids.lock().insert(id.clone());
        std::fs::create_dir_all(dir.join(CONTAINERS)).cannot("create the sandbox's directory")?;
        let followed = spec.clone();
        let made = async {
            spec.first_host_id =
                spec.own_users.then(|| user_namespace::reserve(&dir)).transpose()?;
            let mut record = SandboxRecord {
                id: id.clone(),
                engine: self.engine,
                handler,
                spec,
                created: rt::wall(),
                ips: Vec::new(),
                netns: None,
                stopped: false,
                limits_swap: self.engine == Engine::Oci && cgroup::can_limit_swap()?,
            };
            if self.engine == Engine::Oci && !record.spec.host_network {
                protocol::write_file(&dir.join(UNFINISHED_FILE), &record)
                    .cannot("save the sandbox's record")?;
                let attachment = self.network.attach(&id, &record.spec).await?;
                record.ips = attachment.ips;
                record.netns = Some(attachment.netns);
            }
            if self.engine == Engine::Oci {
                secret_files::prepare_sandbox(&dir)?;
                oci::write_pod_files(&dir, &record).map_err(RuntimeError::Failed)?;
            }
            if record.is_gvisor() {
                let image = registry::find(&self.images, gvisor_root::IMAGE).await?;
                let image = image.expect("the built-in image is always present");
                gvisor_root::write_bundle(&dir, &record, &image)?;
            }
            protocol::write_file(&dir.join(SANDBOX_FILE), &record)
                .cannot("save the sandbox's record")?;
            self.start_shim(&id).await
        };
        if let Err(error) = made.await {
            let killed = gvisor::reclaim(&dir).and(oci::reclaim_sandbox(&followed.cgroup, &id));
            if let Err(error) = killed {
                tracing::warn!(id, %error, "processes of a failed sandbox may remain");
            }
            match self.network.detach(&id).await {
                Ok(()) => {
                    if let Err(error) = self.remove_sandbox_dir(&id) {
                        tracing::warn!(id, %error, "the files of a failed sandbox remain");
                    }
                }
                Err(error) => {
                    tracing::warn!(id, %error, "cannot detach a failed sandbox; will retry");
                    self.keep_unfinished(&id).cannot("save the sandbox's record")?;
                    self.changed.send(followed.uid).ignore_error("the agent has stopped");
                }
            }
            return Err(error);
        }
        self.watch_shim(&id, &followed);
        Ok(id)
    }

    fn keep_unfinished(&self, id: &str) -> std::io::Result<()> {
        let dir = self.sandbox_dir(id);
        rt::durable::rename(&dir.join(UNFINISHED_FILE), &dir.join(SANDBOX_FILE))
    }

    async fn terminate_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let Some(mut record) = self.find_sandbox(id)? else { return Ok(()) };
        let dir = self.sandbox_dir(id);
        if protocol::alive(&dir)? {
            self.call_shim(id, &ShimRequest::End).await.ignore_error("the lock is tested below");
            wait_for_exit(&dir).await;
            if protocol::alive(&dir)? {
                return Err(RuntimeError::Failed(format!(
                    "timed out waiting for the shim of sandbox {id} to exit"
                )));
            }
        }
        gvisor::reclaim(&dir)?;
        // The pod's cgroup may hold the containers of the sandbox that replaced this one.
        let mut replaced = false;
        for other in self.ids_of(&record.spec.uid)? {
            if other != id {
                replaced |= protocol::alive(&self.sandbox_dir(&other))?;
            }
        }
        match self.engine {
            Engine::Oci if replaced => oci::reclaim_sandbox(&record.spec.cgroup, id)?,
            Engine::Oci => oci::reclaim(Driver::Cgroupfs, &record.spec.cgroup)?,
            Engine::Process => process::reclaim(&dir)?,
        }
        secret_files::release_sandbox(&dir)?;
        for file in mounts::POD_FILES {
            // The pod may have filled the disk through these files, and the record needs space.
            remove_tree(&dir.join(file))?;
        }
        self.network.detach(id).await?;
        if !record.stopped {
            record.stopped = true;
            record.ips.clear();
            protocol::write_file(&dir.join(SANDBOX_FILE), &record)
                .cannot("save the sandbox's record")?;
        }
        Ok(())
    }

    /// The PID namespace of the target container, if one is set.
    fn target_pid_namespace(
        &self,
        sandbox: &str,
        spec: &ContainerSpec,
    ) -> Result<Option<PathBuf>, RuntimeError> {
        let view = if spec.target.is_empty() { None } else { self.view(sandbox)? };
        let Some(target) =
            spec.target_in(&view.unwrap_or_default())?.map(|target| target.id.clone())
        else {
            return Ok(None);
        };
        let state = self.container(&target)?.1.join(STATE_FILE);
        let state: StateRecord =
            protocol::read_file(&state).cannot("read the target container's state")?;
        Ok(Some(format!("/proc/{}/ns/pid", state.pid).into()))
    }

    async fn create_container(
        &self,
        sandbox: &str,
        mut spec: ContainerSpec,
    ) -> Result<String, RuntimeError> {
        let record = self.sandbox(sandbox)?;
        if record.is_gvisor() {
            gvisor::check_container(&record.spec, &spec)?;
        }
        if self.engine == Engine::Oci {
            cgroup::require_controllers(spec.limits(), record.spec.pids)?;
        }
        let _store_lock = self.images.hold()?;
        let processes = self.target_pid_namespace(sandbox, &spec)?;
        let image = registry::find(&self.images, &spec.image)
            .await?
            .ok_or_else(|| RuntimeError::NotFound(format!("image {} not found", spec.image)))?;
        let id = container_id::new(sandbox);
        let dir = self.sandbox_dir(sandbox).join(CONTAINERS).join(&id);
        std::fs::create_dir_all(&dir).cannot("create the container's directory")?;
        if self.engine == Engine::Oci {
            image_volumes::add(&mut spec, &image, &dir)
                .inspect_err(|_| tree::remove_or_warn(&dir))?;
            oci::add_pod_files(&mut spec, &self.sandbox_dir(sandbox), &dir, &record);
        }
        secret_files::prepare_container(&dir).inspect_err(|_| discard_container(&dir))?;
        let log = record.spec.log_dir.join(&spec.log_path);
        let made = match self.engine {
            Engine::Oci => oci::resolve(&record, &spec, &image).and_then(|run| {
                let run = ProcessSpec { processes, ..run };
                let container = ContainerRecord {
                    id: id.clone(),
                    spec,
                    image_id: image.id.clone(),
                    created: rt::wall(),
                    log,
                    run,
                };
                oci::write_bundle(&self.sandbox_dir(sandbox), &dir, &record, &container)?;
                Ok(container)
            }),
            Engine::Process => {
                let dir = dir.clone();
                let binary = self.binary.clone();
                let id = id.clone();
                let created = rt::wall();
                // Copying the image's files blocks.
                let made = rt::blocking("container-files", move || {
                    let run = process::resolve(&spec, &image, &dir, &binary)?;
                    Ok(ContainerRecord { id, spec, image_id: image.id, created, log, run })
                });
                made.await.unwrap_or_else(|_| {
                    Err(RuntimeError::Failed(
                        "the task that copies the image's files was aborted".into(),
                    ))
                })
            }
        };
        let written = made.and_then(|container| Ok(secret_files::write_record(&dir, container)?));
        written.inspect_err(|_| discard_container(&dir))?;
        Ok(id)
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        let (sandbox, dir) = self.container(id)?;
        let record = embedded_storage::container_record(&dir, id)?;
        let ended = || -> Result<bool, SystemError> {
            let state: Option<StateRecord> = protocol::read_record(&dir.join(STATE_FILE))?;
            Ok(state.is_none_or(|state| state.end.is_some())
                || !protocol::alive(&self.sandbox_dir(&sandbox))?)
        };
        let soft =
            if record.run.stop_signal == 0 { nix::libc::SIGTERM } else { record.run.stop_signal };
        let steps = [(soft, grace), (nix::libc::SIGKILL, SHIM_WAIT)];
        for (signal, wait) in steps {
            if ended()? {
                return Ok(());
            }
            if wait.is_zero() {
                continue;
            }
            match self.call_shim(&sandbox, &ShimRequest::Signal { id: id.to_owned(), signal }).await
            {
                Ok(_) | Err(RuntimeError::State(_)) => {}
                Err(error) => return Err(error),
            }
            let until = rt::now().after(wait);
            let mut pause = Duration::from_millis(5);
            while !ended()? && rt::now() < until {
                rt::sleep(pause).await;
                pause = doubling(pause, 1, Duration::from_millis(100));
            }
        }
        if ended()? {
            Ok(())
        } else {
            Err(RuntimeError::Failed(format!("container {id} did not exit after SIGKILL")))
        }
    }

    fn view(&self, id: &str) -> Result<Option<SandboxView>, SystemError> {
        let Some(record) = self.find_sandbox(id)? else { return Ok(None) };
        let dir = self.sandbox_dir(id);
        let alive = protocol::alive(&dir)?;
        let mut containers: Vec<ContainerView> = Vec::new();
        for container in tree::entries(&dir.join(CONTAINERS))? {
            containers.extend(container_view::read(&container, alive, self.engine)?);
        }
        containers.sort_by(|a, b| (&a.name, a.attempt).cmp(&(&b.name, b.attempt)));
        if self.engine == Engine::Process {
            containers.iter_mut().for_each(|container| container.limits = None);
        }
        Ok(Some(SandboxView {
            id: record.id,
            uid: record.spec.uid,
            name: record.spec.name,
            namespace: record.spec.namespace,
            attempt: record.spec.attempt,
            ready: alive && !record.stopped,
            needs_stop: !alive && !record.stopped,
            ips: record.ips,
            created: record.created,
            containers,
        }))
    }

    fn container_stats(&self) -> Result<Vec<ContainerStats>, RuntimeError> {
        let mut sandboxes = Vec::new();
        for id in self.ids()? {
            if protocol::alive(&self.sandbox_dir(&id))? {
                sandboxes.extend(self.find_sandbox(&id)?);
            }
        }
        let mut running = Vec::new();
        for sandbox in &sandboxes {
            for (dir, container) in embedded_storage::containers(&self.sandbox_dir(&sandbox.id))? {
                let state = protocol::read_record(&dir.join(STATE_FILE))?;
                if let Some(StateRecord { pid, end: None, .. }) = state {
                    running.push((sandbox, container, pid));
                }
            }
        }
        // The process engine starts each container as the leader of a session.
        let leaders: Vec<i32> = running.iter().map(|(_, _, pid)| *pid).collect();
        let sessions = std::cell::LazyCell::new(|| stats::of_sessions(&leaders));
        let mut counted = BTreeSet::new();
        let measured =
            running.into_iter().filter_map(|(sandbox, ContainerRecord { id, spec, .. }, pid)| {
                let counters = match self.engine {
                    // gVisor has one cgroup for the pod. Its first container gets all usage.
                    Engine::Oci if sandbox.is_gvisor() => {
                        let root = oci::cgroup(sandbox, &gvisor::root_id(sandbox));
                        let all = stats::of_cgroup(Path::new(cgroup::CGROUPS), &root)?;
                        if counted.insert(&sandbox.id) { all } else { Counters::default() }
                    }
                    Engine::Oci => {
                        stats::of_cgroup(Path::new(cgroup::CGROUPS), &oci::cgroup(sandbox, &id))?
                    }
                    Engine::Process => *sessions.get(&pid)?,
                };
                Some(ContainerStats {
                    id,
                    pod_uid: sandbox.spec.uid.clone(),
                    name: spec.name,
                    counters,
                })
            });
        Ok(measured.collect())
    }

    async fn delete_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.terminate_sandbox(id).await?;
        self.remove_sandbox_dir(id)
    }

    async fn update_limits(&self, id: &str, limits: Limits) -> Result<(), RuntimeError> {
        let (sandbox, dir) = self.container(id)?;
        let path = dir.join(CONTAINER_FILE);
        let mut container = embedded_storage::container_record(&dir, id)?;
        let record = self.sandbox(&sandbox)?;
        if record.is_gvisor() {
            return Err(gvisor::refusal("a resize"));
        } else if self.engine == Engine::Oci {
            cgroup::require_controllers(limits, None)?;
            cgroup::check_usage(&cgroup::dirs(&oci::cgroup(&record, id))?, limits)?;
            match self.call_shim(&sandbox, &ShimRequest::Update { id: id.into(), limits }).await {
                // A container that has exited has no limits to change.
                Ok(_) | Err(RuntimeError::State(_)) => {}
                Err(error) => return Err(error),
            }
        }
        container.spec.set_limits(limits);
        protocol::write_file(&path, &container).cannot("save the container's record")?;
        self.limit_pod(&sandbox)
    }

    /// Updates the pod's cgroup, which exists once its first container has started.
    fn limit_pod(&self, sandbox: &str) -> Result<(), RuntimeError> {
        if self.engine != Engine::Oci {
            return Ok(());
        }
        let pod = self.sandbox(sandbox)?.spec;
        let containers = self.view(sandbox)?.map(|view| view.containers).unwrap_or_default();
        cgroup::limit_pod(Driver::Cgroupfs, &pod, &containers)?;
        Ok(cgroup::limit_pod_pids(&pod)?)
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        let (sandbox, dir) = match self.container(id) {
            Err(RuntimeError::NotFound(_)) => return Ok(()),
            found => found?,
        };
        if protocol::alive(&self.sandbox_dir(&sandbox))? {
            self.call_shim(&sandbox, &ShimRequest::Discard { id: id.to_owned() }).await?;
        }
        if let Some(record) = protocol::read_record::<ContainerRecord>(&dir.join(CONTAINER_FILE))? {
            container_log::remove(&record.log)?;
        }
        secret_files::release_container(&dir)?;
        remove_tree(&dir)
    }
}

/// Removes the directory of a container that could not be created.
fn discard_container(dir: &Path) {
    match secret_files::release_container(dir) {
        Ok(()) => tree::remove_or_warn(dir),
        Err(error) => tracing::warn!(%error, "a container's files stay until its sandbox goes"),
    }
}

/// Kills the containers of a shim that has exited, because their exit can no longer be recorded.
fn reclaim_if_dead(engine: Engine, dir: &Path, cgroup: &str, id: &str) -> Result<(), SystemError> {
    if protocol::alive(dir)? {
        return Ok(());
    }
    gvisor::reclaim(dir)?;
    match engine {
        Engine::Oci => oci::reclaim_sandbox(cgroup, id),
        Engine::Process => process::reclaim(dir),
    }
}

fn prefix(uid: &str) -> String {
    format!("{}-", uid.replace('.', "_"))
}

fn remove_tree(dir: &Path) -> Result<(), RuntimeError> {
    Ok(tree::remove(dir).cannot_on("remove", dir)?)
}

impl Runtime for Embedded {
    fn info(&self) -> RuntimeInfo {
        let name = match self.engine {
            Engine::Oci => "oci",
            Engine::Process => "process",
        };
        let runc = self.handlers.values().filter_map(|handler| handler.runc_version.as_ref());
        let runc: std::collections::BTreeSet<_> =
            runc.map(|version| format!("+runc-{version}")).collect();
        let user = nix::unistd::geteuid();
        RuntimeInfo {
            hollow: false,
            name: name.into(),
            version: format!("{}{}", env!("CARGO_PKG_VERSION"), String::from_iter(runc)),
            scheme: "rutter".into(),
            pod_network: self.engine == Engine::Oci,
            events: true,
            foreign_addresses: false,
            plain_processes: self.engine == Engine::Process,
            fixed_user: (!user.is_root()).then(|| (user.as_raw(), nix::unistd::getegid().as_raw())),
            needs_approval: self.needs_approval,
            recursive_read_only: true,
            groups_policy: self.engine == Engine::Oci,
            handlers: self.handlers.keys().cloned().collect(),
            se_linux: super::se_linux::is_enforcing(),
            app_armor: self.engine == Engine::Oci && super::app_armor::is_enabled(),
            user_namespaces: handler::with_user_namespaces(&self.handlers),
            image_dir: None,
            limitations: self.limitations.clone(),
        }
    }

    fn image<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, Option<ImageInfo>> {
        Box::pin(async move {
            let found = registry::find(&self.images, name).await?;
            Ok(found.map(|image| image.info()))
        })
    }

    fn images(&self) -> RuntimeFuture<'_, Vec<ImageInfo>> {
        Box::pin(async move { self.images.all().map_err(RuntimeError::ImageStore) })
    }

    fn layers<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, Vec<PathBuf>> {
        Box::pin(async move {
            let found = registry::find(&self.images, name).await?;
            found
                .map(|image| image.lowers)
                .ok_or_else(|| RuntimeError::NotFound(format!("image {name} not found")))
        })
    }

    fn pull<'a>(
        &'a self,
        name: &'a str,
        credentials: Option<Credentials>,
    ) -> RuntimeFuture<'a, ImageInfo> {
        Box::pin(async move {
            node::image::reference::Reference::parse(name).map_err(RuntimeError::InvalidImage)?;
            let pulled = registry::pull(&self.images, name, credentials).await;
            // The name is valid, and the registry may send other content next time.
            let pulled = pulled.map_err(|error| match error {
                RuntimeError::InvalidImage(error) => RuntimeError::Pull(error.to_string()),
                error => error,
            })?;
            self.start_layer_removal();
            Ok(pulled.info())
        })
    }

    fn remove_image<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(async move { embedded_storage::remove_image(&self.images, &self.dir, name) })
    }

    fn remove_unused_layers(&self) -> RuntimeFuture<'_, ()> {
        let removal = async { embedded_storage::remove_unused_layers(&self.images, &self.dir) };
        Box::pin(async { removal.await.map(drop).map_err(RuntimeError::ImageStore) })
    }

    fn is_image_store_busy(&self) -> bool {
        self.images.is_locked()
    }

    fn run_sandbox(&self, spec: SandboxSpec) -> RuntimeFuture<'_, String> {
        self.starting(Box::pin(self.create_sandbox(spec)))
    }

    fn stop_sandbox<'a>(&'a self, id: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(self.terminate_sandbox(id))
    }

    fn remove_sandbox<'a>(&'a self, id: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(self.delete_sandbox(id))
    }

    fn create<'a>(&'a self, sandbox: &'a str, spec: ContainerSpec) -> RuntimeFuture<'a, String> {
        self.starting(Box::pin(self.create_container(sandbox, spec)))
    }

    fn start<'a>(&'a self, container: &'a str) -> RuntimeFuture<'a, ()> {
        self.starting(Box::pin(async move {
            let (sandbox, _) = self.container(container)?;
            self.call_shim(&sandbox, &ShimRequest::Start { id: container.to_owned() }).await?;
            let limited = self.limit_pod(&sandbox);
            if limited.is_err() {
                // The container must not run without the limits of its pod.
                self.stop_container(container, Duration::ZERO).await?;
            }
            limited
        }))
    }

    fn start_problem(&self) -> Option<String> {
        self.starts.problem.borrow().clone().or_else(|| self.network.problem())
    }

    fn start_problem_changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.starts.changed())
    }

    fn stop<'a>(&'a self, container: &'a str, grace: Duration) -> RuntimeFuture<'a, ()> {
        Box::pin(self.stop_container(container, grace))
    }

    fn resize<'a>(&'a self, container: &'a str, limits: Limits) -> RuntimeFuture<'a, ()> {
        Box::pin(self.update_limits(container, limits))
    }

    fn remove<'a>(&'a self, container: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(self.remove_container(container))
    }

    fn list<'a>(&'a self, uid: Option<&'a str>) -> RuntimeFuture<'a, Vec<SandboxView>> {
        Box::pin(async move {
            let mut views = Vec::new();
            for id in uid.map_or_else(|| self.ids(), |uid| self.ids_of(uid))? {
                views.extend(self.view(&id)?.filter(|view| uid.is_none_or(|uid| view.uid == uid)));
            }
            views.sort_by_key(|view| view.attempt);
            Ok(views)
        })
    }

    fn disk_usage<'a>(&'a self, uid: &'a str) -> RuntimeFuture<'a, DiskUsage> {
        Box::pin(async move {
            let ids = self.ids_of(uid)?;
            let dirs: Vec<PathBuf> = ids.iter().map(|id| self.sandbox_dir(id)).collect();
            Ok(embedded_storage::disk_usage(&dirs)?)
        })
    }

    fn stats(&self) -> RuntimeFuture<'_, Vec<ContainerStats>> {
        Box::pin(async move { self.container_stats() })
    }

    fn exec<'a>(&'a self, container: &'a str, spec: ExecSpec) -> RuntimeFuture<'a, BoxDuplex> {
        Box::pin(async move {
            let (sandbox, _) = self.container(container)?;
            let stream = self
                .call_shim(&sandbox, &ShimRequest::Exec { id: container.to_owned(), exec: spec })
                .await?;
            Ok(Box::new(stream) as BoxDuplex)
        })
    }

    fn attach<'a>(&'a self, container: &'a str, stdin: bool) -> RuntimeFuture<'a, BoxDuplex> {
        Box::pin(async move {
            let (sandbox, _) = self.container(container)?;
            let stream = self
                .call_shim(&sandbox, &ShimRequest::Attach { id: container.to_owned(), stdin })
                .await?;
            Ok(Box::new(stream) as BoxDuplex)
        })
    }

    fn forward<'a>(&'a self, sandbox: &'a str, port: u16) -> RuntimeFuture<'a, BoxDuplex> {
        Box::pin(async move { super::forward::to_sandbox(self.sandbox(sandbox)?, port).await })
    }

    fn events(&self) -> Option<UnboundedReceiver<String>> {
        self.changes.lock().take()
    }
}
