//! The runtime that is part of the binary: a shim process per pod, state in files. What is particular to an engine stands in
//! `oci` and `process`. It never holds state that is not also on the disk, so a restarted agent sees what runs.
use super::{
    About, Answer, BoxDuplex, ContainerSpec, ContainerView, Credentials, ExecSpec, ImageInfo, Runtime, RuntimeError,
    SandboxSpec, SandboxView,
};
use crate::image::registry;
use crate::image::store::Images;
use crate::limits::SHIM_WAIT;
use crate::network::PodNetwork;
use crate::pod::resources::Limits;
use crate::runtime::{cgroup, container_log, oci, process, termination};
use crate::shim::protocol::{
    self, CONTAINER_FILE, CONTAINERS, ContainerRecord, Engine, LOST_FILE, Reply, Request, Run, SANDBOX_FILE,
    STATE_FILE, SandboxRecord, StateRecord,
};
use crate::usage;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

pub struct Embedded {
    dir: PathBuf,
    /// The binary that is executed as `pod-shim`.
    shim: PathBuf,
    engine: Engine,
    images: Arc<Images>,
    network: Arc<dyn PodNetwork>,
    changed: UnboundedSender<String>,
    changes: Mutex<Option<UnboundedReceiver<String>>>,
    lacks: Vec<String>,
}

impl Embedded {
    /// The runtime with its state below `dir`; follows the shims that already run there.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub async fn open(
        dir: &Path,
        shim: &Path,
        engine: Engine,
        images: Arc<Images>,
        network: Arc<dyn PodNetwork>,
        lacks: Vec<String>,
    ) -> Result<Self, RuntimeError> {
        let dir = dir.join("sandboxes");
        std::fs::create_dir_all(&dir).map_err(failed("making the runtime's directory"))?;
        if engine == Engine::Oci {
            cgroup::prepare();
        }
        let (changed, changes) = unbounded_channel();
        let runtime = Self {
            dir,
            shim: shim.to_owned(),
            engine,
            images,
            network,
            changed,
            changes: Mutex::new(Some(changes)),
            lacks,
        };
        for id in runtime.ids() {
            match runtime.sandbox(&id) {
                Ok(record) => runtime.follow(&id, &record.spec),
                // The agent ended while it made this one: nobody will ever stop it.
                Err(_) if !protocol::alive(&runtime.place(&id)) => {
                    runtime.network.detach(&id).await;
                    remove_tree(&runtime.place(&id))?;
                }
                Err(_) => {}
            }
        }
        Ok(runtime)
    }

    fn ids(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut ids: Vec<_> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        ids.sort();
        ids
    }

    fn place(&self, id: &str) -> PathBuf {
        self.dir.join(id)
    }

    fn sandbox(&self, id: &str) -> Result<SandboxRecord, RuntimeError> {
        protocol::read_file(&self.place(id).join(SANDBOX_FILE))
            .map_err(|_| RuntimeError::NotFound(format!("sandbox {id} is not here")))
    }

    /// A container's sandbox and directory. Container ids begin with their sandbox's.
    fn container(&self, id: &str) -> Result<(String, PathBuf), RuntimeError> {
        let sandbox =
            id.split_once('.').map(|(sandbox, _)| sandbox).filter(|sandbox| !sandbox.is_empty() && !id.contains('/'));
        let dir = sandbox.map(|sandbox| self.place(sandbox).join(CONTAINERS).join(id)).filter(|dir| dir.is_dir());
        match (sandbox, dir) {
            (Some(sandbox), Some(dir)) => Ok((sandbox.to_owned(), dir)),
            _ => Err(RuntimeError::NotFound(format!("container {id} is not here"))),
        }
    }

    /// Layers whose image was replaced and whose containers are gone. Removing them takes as long as the disk does: nobody waits.
    fn remove_unused_layers(&self) {
        let (images, dir, ids) = (self.images.clone(), self.dir.clone(), self.ids());
        rt::blocking("unused-layers", move || {
            let containers =
                ids.iter().flat_map(|id| std::fs::read_dir(dir.join(id).join(CONTAINERS)).into_iter().flatten());
            let records = containers
                .flatten()
                .filter_map(|entry| protocol::read_file::<ContainerRecord>(&entry.path().join(CONTAINER_FILE)).ok());
            match images.remove_unused(&records.flat_map(|record| record.run.lowers).collect()) {
                Ok(0) => {}
                Ok(count) => tracing::info!(count, "removed layers and content of images that nobody needs"),
                Err(why) => {
                    tracing::warn!(why, "unused layers were not removed; they are looked at after the next pull")
                }
            }
        });
    }

    async fn launch(&self, id: &str) -> Result<(), RuntimeError> {
        let dir = self.place(id);
        let log = std::fs::File::create(dir.join("shim.log")).map_err(failed("making the shim's log"))?;
        let mut command = tokio::process::Command::new(&self.shim);
        command
            .arg("pod-shim")
            .arg(&dir)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .env_clear()
            .current_dir("/");
        let mut child = command.spawn().map_err(failed("starting the pod's shim"))?;
        let mut line = String::new();
        let out = child.stdout.take().ok_or_else(|| RuntimeError::Failed("the shim has no output".into()))?;
        let read = rt::timeout(Duration::from_millis(SHIM_WAIT), BufReader::new(out).read_line(&mut line)).await;
        if line.trim() != "ready" {
            let _ = child.start_kill();
            let words = std::fs::read_to_string(dir.join("shim.log")).unwrap_or_default();
            let late = if read.is_none() { "it did not become ready in time" } else { "it ended" };
            return Err(RuntimeError::Failed(format!("the pod's shim: {late}: {}", words.trim())));
        }
        // Who waits for the child keeps it from staying a zombie; it lives on if we go.
        rt::spawn("shim-wait", async move { child.wait().await });
        Ok(())
    }

    async fn ask(&self, sandbox: &str, request: &Request) -> Result<UnixStream, RuntimeError> {
        let dir = self.place(sandbox);
        let talk = async {
            let stream = protocol::connect(&dir)?;
            stream.set_nonblocking(true)?;
            let mut stream = UnixStream::from_std(stream)?;
            let mut line = serde_json::to_vec(request)?;
            line.push(b'\n');
            stream.write_all(&line).await?;
            let reply: Reply = serde_json::from_slice(&read_line(&mut stream).await?)?;
            Ok::<_, std::io::Error>((stream, reply))
        };
        match rt::timeout(Duration::from_millis(SHIM_WAIT), talk).await {
            None => Err(RuntimeError::Failed(format!("the shim of sandbox {sandbox} does not answer"))),
            Some(Err(why)) => Err(RuntimeError::State(format!("the shim of sandbox {sandbox} is gone: {why}"))),
            Some(Ok((stream, Reply::Done))) => Ok(stream),
            Some(Ok((_, Reply::NotFound(why)))) => Err(RuntimeError::NotFound(why)),
            Some(Ok((_, Reply::State(why)))) => Err(RuntimeError::State(why)),
            Some(Ok((_, Reply::Failed(why)))) => Err(RuntimeError::Failed(why)),
        }
    }

    /// Passes on what the shim says has changed, until it is gone; its going is a change too.
    fn follow(&self, id: &str, spec: &SandboxSpec) {
        let (dir, uid, changed) = (self.place(id), spec.uid.clone(), self.changed.clone());
        let (id, cgroup, engine) = (id.to_owned(), spec.cgroup.clone(), self.engine);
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
            let _ = listen.await;
            // A process that is killed closes its files one after another: the lock may go last.
            for _ in 0..SHIM_WAIT / 20 {
                if !protocol::alive(&dir) {
                    break;
                }
                rt::sleep(Duration::from_millis(20)).await;
            }
            if !protocol::alive(&dir) {
                // Its containers have nobody any more who could say how they end.
                match engine {
                    Engine::Oci => oci::reclaim_sandbox(&cgroup, &id),
                    Engine::Process => process::reclaim(&dir),
                }
            }
            let _ = changed.send(uid);
        });
    }

    async fn run(&self, spec: SandboxSpec) -> Result<String, RuntimeError> {
        let id = format!("{}{:08x}", prefix(&spec.uid), rt::random() >> 32);
        let dir = self.place(&id);
        std::fs::create_dir_all(dir.join(CONTAINERS)).map_err(failed("making the sandbox's directory"))?;
        let followed = spec.clone();
        let made = async {
            let address = match (self.engine, spec.host_network) {
                (Engine::Oci, false) => Some(self.network.attach(&id, &spec).await.map_err(RuntimeError::Failed)?),
                _ => None,
            };
            let (netns, ips) = address.map_or((None, Vec::new()), |address| (Some(address.netns), address.ips));
            let record = SandboxRecord {
                id: id.clone(),
                engine: self.engine,
                spec,
                created: rt::wall(),
                ips,
                netns,
                stopped: false,
            };
            if self.engine == Engine::Oci {
                oci::write_pod_files(&dir, &record).map_err(RuntimeError::Failed)?;
            }
            protocol::write_file(&dir.join(SANDBOX_FILE), &record).map_err(failed("keeping the sandbox"))?;
            self.launch(&id).await
        };
        if let Err(why) = made.await {
            self.network.detach(&id).await;
            let _ = std::fs::remove_dir_all(&dir);
            return Err(why);
        }
        self.follow(&id, &followed);
        Ok(id)
    }

    async fn end(&self, id: &str) -> Result<(), RuntimeError> {
        let Ok(mut record) = self.sandbox(id) else { return Ok(()) };
        let dir = self.place(id);
        if protocol::alive(&dir) {
            let _ = self.ask(id, &Request::End).await;
            for _ in 0..SHIM_WAIT / 20 {
                if !protocol::alive(&dir) {
                    break;
                }
                rt::sleep(Duration::from_millis(20)).await;
            }
            if protocol::alive(&dir) {
                return Err(RuntimeError::Failed(format!("the shim of sandbox {id} does not end")));
            }
        }
        // The pod's cgroup may hold the containers of the sandbox that replaced this one.
        let replaced = self.ids().iter().any(|other| {
            other != id && other.starts_with(&prefix(&record.spec.uid)) && protocol::alive(&self.place(other))
        });
        match self.engine {
            Engine::Oci if replaced => oci::reclaim_sandbox(&record.spec.cgroup, id),
            Engine::Oci => oci::reclaim(&record.spec.cgroup),
            Engine::Process => process::reclaim(&dir),
        }
        self.network.detach(id).await;
        if !record.stopped {
            record.stopped = true;
            record.ips.clear();
            protocol::write_file(&dir.join(SANDBOX_FILE), &record).map_err(failed("keeping the sandbox"))?;
        }
        Ok(())
    }

    /// The process namespace of the container whose processes the new one is to see, if it names one.
    fn processes(&self, sandbox: &str, spec: &ContainerSpec) -> Result<Option<PathBuf>, RuntimeError> {
        let view = if spec.target.is_empty() { None } else { self.view(sandbox) };
        let Some(target) = spec.target_in(&view.unwrap_or_default())?.map(|target| target.id.clone()) else {
            return Ok(None);
        };
        let state = self.container(&target)?.1.join(STATE_FILE);
        let state: StateRecord = protocol::read_file(&state).map_err(failed("reading the target container's state"))?;
        Ok(Some(format!("/proc/{}/ns/pid", state.pid).into()))
    }

    async fn make(&self, sandbox: &str, spec: ContainerSpec) -> Result<String, RuntimeError> {
        let record = self.sandbox(sandbox)?;
        let _held = self.images.hold().map_err(RuntimeError::Failed)?;
        let processes = self.processes(sandbox, &spec)?;
        let image = registry::find(&self.images, &spec.image)
            .await?
            .ok_or_else(|| RuntimeError::NotFound(format!("image {} is not here", spec.image)))?;
        let id = format!("{sandbox}.{:016x}", rt::random());
        let dir = self.place(sandbox).join(CONTAINERS).join(&id);
        std::fs::create_dir_all(&dir).map_err(failed("making the container's directory"))?;
        let log = record.spec.log_dir.join(&spec.log_path);
        let made = match self.engine {
            Engine::Oci => oci::resolve(&record, &spec, &image).and_then(|run| {
                let run = Run { processes, ..run };
                let container =
                    ContainerRecord { id: id.clone(), spec, image_id: image.id.clone(), created: rt::wall(), log, run };
                oci::write_bundle(&self.place(sandbox), &dir, &record, &container)?;
                Ok(container)
            }),
            Engine::Process => {
                let (dir, shim, id, created) = (dir.clone(), self.shim.clone(), id.clone(), rt::wall());
                // The image's files are copied.
                let made = rt::blocking("container-files", move || {
                    let run = process::resolve(&spec, &image, &dir, &shim)?;
                    Ok(ContainerRecord { id, spec, image_id: image.id, created, log, run })
                });
                made.await.unwrap_or_else(|_| Err(RuntimeError::Failed("copying the image's files broke off".into())))
            }
        };
        let written = made.and_then(|container| {
            protocol::write_file(&dir.join(CONTAINER_FILE), &container).map_err(failed("keeping the container"))
        });
        if let Err(why) = written {
            let _ = std::fs::remove_dir_all(&dir);
            return Err(why);
        }
        Ok(id)
    }

    async fn halt(&self, id: &str, grace: u64) -> Result<(), RuntimeError> {
        let (sandbox, dir) = self.container(id)?;
        let record: ContainerRecord =
            protocol::read_file(&dir.join(CONTAINER_FILE)).map_err(|why| RuntimeError::NotFound(why.to_string()))?;
        let ended = || {
            let state: Option<StateRecord> = protocol::read_file(&dir.join(STATE_FILE)).ok();
            state.is_none_or(|state| state.end.is_some()) || !protocol::alive(&self.place(&sandbox))
        };
        let soft = if record.run.stop_signal == 0 { nix::libc::SIGTERM } else { record.run.stop_signal };
        let steps = [(soft, grace), (nix::libc::SIGKILL, SHIM_WAIT)];
        for (signal, wait) in steps {
            if ended() {
                return Ok(());
            }
            if wait == 0 {
                continue;
            }
            match self.ask(&sandbox, &Request::Signal { id: id.to_owned(), signal }).await {
                Ok(_) | Err(RuntimeError::State(_)) => {}
                Err(why) => return Err(why),
            }
            let until = rt::now().after(Duration::from_millis(wait));
            let mut pause = 5;
            while !ended() && rt::now() < until {
                rt::sleep(Duration::from_millis(pause)).await;
                pause = (pause * 2).min(100);
            }
        }
        if ended() {
            Ok(())
        } else {
            Err(RuntimeError::Failed(format!("container {id} does not end, even when killed")))
        }
    }

    fn view(&self, id: &str) -> Option<SandboxView> {
        let record = self.sandbox(id).ok()?;
        let dir = self.place(id);
        let alive = protocol::alive(&dir);
        let entries = std::fs::read_dir(dir.join(CONTAINERS)).into_iter().flatten().flatten();
        let mut containers: Vec<ContainerView> =
            entries.filter_map(|entry| view(&entry.path(), alive, self.engine)).collect();
        containers.sort_by(|a, b| (&a.name, a.attempt).cmp(&(&b.name, b.attempt)));
        if self.engine == Engine::Process {
            containers.iter_mut().for_each(|container| container.limits = None);
        }
        Some(SandboxView {
            id: record.id,
            uid: record.spec.uid,
            name: record.spec.name,
            namespace: record.spec.namespace,
            attempt: record.spec.attempt,
            ready: alive && !record.stopped,
            ips: record.ips,
            created: record.created,
            containers,
        })
    }

    async fn forget(&self, id: &str) -> Result<(), RuntimeError> {
        self.end(id).await?;
        remove_tree(&self.place(id))
    }

    fn limit(&self, id: &str, limits: Limits) -> Result<(), RuntimeError> {
        let (sandbox, dir) = self.container(id)?;
        let path = dir.join(CONTAINER_FILE);
        let mut container: ContainerRecord =
            protocol::read_file(&path).map_err(|why| RuntimeError::NotFound(why.to_string()))?;
        if self.engine == Engine::Oci {
            cgroup::limit(&cgroup::dirs(&oci::cgroup(&self.sandbox(&sandbox)?, id)), limits)?;
        }
        container.spec.set_limits(limits);
        protocol::write_file(&path, &container).map_err(failed("keeping the container"))?;
        self.limit_pod(&sandbox);
        Ok(())
    }

    /// Its cgroup is there since its first container was started.
    fn limit_pod(&self, sandbox: &str) {
        if let (Engine::Oci, Ok(record), Some(view)) = (self.engine, self.sandbox(sandbox), self.view(sandbox)) {
            cgroup::limit_pod(&record.spec, &view.containers);
        }
    }

    async fn drop_container(&self, id: &str) -> Result<(), RuntimeError> {
        let Ok((sandbox, dir)) = self.container(id) else { return Ok(()) };
        if protocol::alive(&self.place(&sandbox)) {
            self.ask(&sandbox, &Request::Discard { id: id.to_owned() }).await?;
        }
        if let Ok(record) = protocol::read_file::<ContainerRecord>(&dir.join(CONTAINER_FILE)) {
            container_log::remove(&record.log)?;
        }
        remove_tree(&dir)
    }
}

fn prefix(uid: &str) -> String {
    format!("{}-", uid.replace('.', "_"))
}

fn view(dir: &Path, alive: bool, engine: Engine) -> Option<ContainerView> {
    let record: ContainerRecord = protocol::read_file(&dir.join(CONTAINER_FILE)).ok()?;
    let state: Option<StateRecord> = protocol::read_file(&dir.join(STATE_FILE)).ok();
    let mut end = state.as_ref().and_then(|state| state.end.clone());
    if let (Some(_), None, false) = (&state, &end, alive) {
        // Its shim was lost, by a kill or a reboot: nobody knows how it ended.
        let message = "The container's shim was lost before it could say how the container ended".into();
        let finished = lost_since(dir);
        end = Some(super::End { code: 137, signal: 0, reason: "ContainerStatusUnknown".into(), message, finished });
    }
    if let Some(end) = end.as_mut().filter(|end| end.message.is_empty()) {
        let log = Some(record.log.as_path()).filter(|_| record.spec.termination_log && end.code != 0);
        end.message = termination::message(&dir.join(oci::TERMINATION_FILE), log);
    }
    let limits = Some(record.spec.limits());
    Some(ContainerView {
        id: record.id,
        name: record.spec.name,
        attempt: record.spec.attempt,
        level: record.spec.level,
        limits,
        image: record.spec.image,
        image_id: record.image_id,
        log: record.log,
        resources: record.spec.resources,
        // A plain process may be refused its user.
        user: (engine == Engine::Oci).then(|| super::User {
            uid: record.run.user.into(),
            gid: record.run.group.into(),
            groups: record.run.groups.iter().map(|&group| group.into()).collect(),
        }),
        started: state.map(|state| state.started),
        end,
    })
}

/// When the end of a container that nobody saw was noticed: its directory has a mark since then.
fn lost_since(dir: &Path) -> u64 {
    let mark = dir.join(LOST_FILE);
    // It is there already at every look but the first.
    let _ = std::fs::File::create_new(&mark);
    let noticed = std::fs::metadata(mark).and_then(|meta| meta.modified()).ok();
    noticed
        .and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok())
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0))
}

fn remove_tree(dir: &Path) -> Result<(), RuntimeError> {
    match std::fs::remove_dir_all(dir) {
        Ok(()) => Ok(()),
        Err(why) if why.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(why) => Err(RuntimeError::Failed(format!("removing {}: {why}", dir.display()))),
    }
}

fn failed(doing: &'static str) -> impl Fn(std::io::Error) -> RuntimeError {
    move |why| RuntimeError::Failed(format!("{doing}: {why}"))
}

/// One line, byte by byte: what follows it belongs to the caller.
async fn read_line(stream: &mut UnixStream) -> std::io::Result<Vec<u8>> {
    let mut line = Vec::new();
    loop {
        match stream.read_u8().await? {
            b'\n' => return Ok(line),
            byte if line.len() < crate::limits::SHIM_REQUEST_MAX => line.push(byte),
            _ => return Err(std::io::ErrorKind::InvalidData.into()),
        }
    }
}

impl Runtime for Embedded {
    fn about(&self) -> About {
        let name = match self.engine {
            Engine::Oci => "oci",
            Engine::Process => "process",
        };
        About {
            name: name.into(),
            version: env!("CARGO_PKG_VERSION").into(),
            scheme: "rutter".into(),
            pod_network: self.engine == Engine::Oci,
            events: true,
            lacks: self.lacks.clone(),
        }
    }

    fn image<'a>(&'a self, name: &'a str) -> Answer<'a, Option<ImageInfo>> {
        Box::pin(async move {
            let found = registry::find(&self.images, name).await?;
            Ok(found.map(|image| image.info()))
        })
    }

    fn images(&self) -> Answer<'_, Vec<ImageInfo>> {
        Box::pin(async move { self.images.all().map_err(RuntimeError::Failed) })
    }

    fn layers<'a>(&'a self, name: &'a str) -> Answer<'a, Vec<PathBuf>> {
        Box::pin(async move {
            let found = registry::find(&self.images, name).await?;
            found.map(|image| image.lowers).ok_or_else(|| RuntimeError::NotFound(format!("image {name} is not here")))
        })
    }

    fn pull<'a>(&'a self, name: &'a str, credentials: Option<Credentials>) -> Answer<'a, ImageInfo> {
        Box::pin(async move {
            let pulled = registry::pull(&self.images, name, credentials).await?;
            self.remove_unused_layers();
            Ok(pulled.info())
        })
    }

    fn run_sandbox(&self, spec: SandboxSpec) -> Answer<'_, String> {
        Box::pin(self.run(spec))
    }

    fn stop_sandbox<'a>(&'a self, id: &'a str) -> Answer<'a, ()> {
        Box::pin(self.end(id))
    }

    fn remove_sandbox<'a>(&'a self, id: &'a str) -> Answer<'a, ()> {
        Box::pin(self.forget(id))
    }

    fn create<'a>(&'a self, sandbox: &'a str, spec: ContainerSpec) -> Answer<'a, String> {
        Box::pin(self.make(sandbox, spec))
    }

    fn start<'a>(&'a self, container: &'a str) -> Answer<'a, ()> {
        Box::pin(async move {
            let (sandbox, _) = self.container(container)?;
            self.ask(&sandbox, &Request::Start { id: container.to_owned() }).await?;
            self.limit_pod(&sandbox);
            Ok(())
        })
    }

    fn stop<'a>(&'a self, container: &'a str, grace: u64) -> Answer<'a, ()> {
        Box::pin(self.halt(container, grace))
    }

    fn resize<'a>(&'a self, container: &'a str, limits: Limits) -> Answer<'a, ()> {
        Box::pin(async move { self.limit(container, limits) })
    }

    fn remove<'a>(&'a self, container: &'a str) -> Answer<'a, ()> {
        Box::pin(self.drop_container(container))
    }

    fn list<'a>(&'a self, uid: Option<&'a str>) -> Answer<'a, Vec<SandboxView>> {
        Box::pin(async move {
            // The pod's uid begins the id, so that one pod is looked at without reading the others.
            let mine = |id: &String| uid.is_none_or(|uid| id.starts_with(&prefix(uid)));
            let all = self.ids().into_iter().filter(mine).filter_map(|id| self.view(&id));
            let mut views: Vec<_> = all.filter(|view| uid.is_none_or(|uid| view.uid == uid)).collect();
            views.sort_by_key(|view| view.attempt);
            Ok(views)
        })
    }

    fn written<'a>(&'a self, uid: &'a str) -> Answer<'a, BTreeMap<String, u64>> {
        Box::pin(async move {
            let ids = self.ids().into_iter().filter(|id| id.starts_with(&prefix(uid)));
            let dirs: Vec<PathBuf> = ids.map(|id| self.place(&id).join(CONTAINERS)).collect();
            let sums = rt::blocking("container usage", move || {
                let mut sums = BTreeMap::new();
                for dir in dirs.iter().filter_map(|dir| std::fs::read_dir(dir).ok()).flatten().flatten() {
                    // Only an overlay keeps what was written apart from the image.
                    let Ok(record) = protocol::read_file::<ContainerRecord>(&dir.path().join(CONTAINER_FILE)) else {
                        continue;
                    };
                    *sums.entry(record.spec.name).or_insert(0) += usage::bytes(&dir.path().join("upper"));
                }
                sums
            });
            sums.await.map_err(|_| RuntimeError::Failed("measuring containers broke off".into()))
        })
    }

    fn exec<'a>(&'a self, container: &'a str, spec: ExecSpec) -> Answer<'a, BoxDuplex> {
        Box::pin(async move {
            let (sandbox, _) = self.container(container)?;
            let stream = self.ask(&sandbox, &Request::Exec { id: container.to_owned(), exec: spec }).await?;
            Ok(Box::new(stream) as BoxDuplex)
        })
    }

    fn attach<'a>(&'a self, container: &'a str, stdin: bool) -> Answer<'a, BoxDuplex> {
        Box::pin(async move {
            let (sandbox, _) = self.container(container)?;
            let stream = self.ask(&sandbox, &Request::Attach { id: container.to_owned(), stdin }).await?;
            Ok(Box::new(stream) as BoxDuplex)
        })
    }

    fn forward<'a>(&'a self, sandbox: &'a str, port: u16) -> Answer<'a, BoxDuplex> {
        Box::pin(async move {
            self.sandbox(sandbox)?;
            let stream = self.ask(sandbox, &Request::Forward { port }).await?;
            Ok(Box::new(stream) as BoxDuplex)
        })
    }

    fn events(&self) -> Option<UnboundedReceiver<String>> {
        self.changes.lock().ok()?.take()
    }
}
