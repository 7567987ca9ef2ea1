//! The simulated container runtime, which one agent process uses to control a `Machine`. If the
//! agent dies, its running operations may remain half done, as with a real runtime.
use super::host_faults::HostCall;
use crate::adapters::machine::Machine;
use crate::adapters::machine::resources::LAYER_BYTES;
use node::image::reference::Reference;
use node::network::PodNetwork;
use node::pod::resources::Limits;
use node::pod::storage::DiskUsage;
use node::runtime::{
    BoxDuplex, ContainerSpec, ContainerStats, Credentials, ExecSpec, ImageInfo, Runtime,
    RuntimeError, RuntimeFuture, RuntimeInfo, SandboxSpec, SandboxView,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc::UnboundedReceiver;

/// The interval for checking whether a container has stopped.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The channel of an exec's exit (`messages::StreamKind::Exec`).
const EXIT_CHANNEL: u8 = 3;

/// The only port on which no simulated program listens.
pub(crate) const CLOSED_PORT: u16 = 9;

pub struct SimulatedRuntime {
    machine: Machine,
    network: Arc<dyn PodNetwork>,
}

impl SimulatedRuntime {
    #[must_use]
    pub fn new(machine: &Machine, network: Arc<dyn PodNetwork>) -> Self {
        Self { machine: machine.clone(), network }
    }

    /// Sleeps for a random latency, and may fail.
    async fn work(&self, what: &str) -> Result<(), RuntimeError> {
        let (takes, fails) = self.machine.draw_operation(|rates| rates.call_millis);
        rt::sleep(takes).await;
        if fails { Err(RuntimeError::Failed(format!("{what} failed"))) } else { Ok(()) }
    }

    async fn run(&self, spec: SandboxSpec) -> Result<String, RuntimeError> {
        let id = format!("s{}", self.machine.number());
        self.work("creating a sandbox").await?;
        let ips = match spec.host_network {
            true => Vec::new(),
            false => match self.network.attach(&id, &spec).await {
                Ok(attachment) => attachment.ips,
                Err(error) => {
                    if self.network.detach(&id).await.is_err() {
                        // As in the embedded runtime, the agent must stop this sandbox.
                        self.machine.add_sandbox(&id, spec, Vec::new());
                        self.machine.kill_sandbox(&id);
                    }
                    return Err(error.into());
                }
            },
        };
        self.machine.add_sandbox(&id, spec, ips);
        let late = self.work("waiting for the sandbox").await;
        if late.is_err() {
            self.detach(&id).await?;
            self.machine.remove_sandbox(&id);
        }
        late.map(|()| id)
    }

    /// After an error the sandbox is dead, and still needs to be stopped.
    async fn detach(&self, id: &str) -> Result<(), RuntimeError> {
        Ok(self.network.detach(id).await.inspect_err(|_| self.machine.kill_sandbox(id))?)
    }

    async fn halt(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        self.machine.require(id)?;
        if self.machine.running(id) {
            self.machine.terminate(id, grace);
        }
        while self.machine.running(id) {
            rt::sleep(STOP_POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn pull_image(&self, name: &str) -> Result<ImageInfo, RuntimeError> {
        Reference::parse(name).map_err(RuntimeError::InvalidImage)?;
        let _pull = self.machine.lock().pull.clone();
        self.machine.faults().wait(HostCall::Pull(name.into())).await;
        let (takes, fails) = self.machine.draw_operation(|rates| rates.pull_millis);
        rt::sleep(takes).await;
        if fails || self.machine.faults().lock().no_registry {
            return Err(RuntimeError::Pull("the registry does not answer".into()));
        }
        self.machine.lock().images.insert(name.to_owned());
        Ok(info(name))
    }

    /// Simulates an exec, which succeeds if the container is running.
    async fn command(&self, container: &str) -> Result<BoxDuplex, RuntimeError> {
        self.work("running a command").await?;
        self.machine.require(container)?;
        if !self.machine.running(container) {
            return Err(RuntimeError::State("the container does not run".into()));
        }
        let (ours, mut theirs) = tokio::io::duplex(1_024);
        let exit = br#"{"code":0,"error":""}"#;
        let mut frame = vec![EXIT_CHANNEL, 0, 0, 0, u8::try_from(exit.len()).unwrap_or(0)];
        frame.extend_from_slice(exit);
        // The frame fits into the buffer, so this does not wait for a reader.
        let _ = theirs.write_all(&frame).await;
        Ok(Box::new(ours))
    }
}

fn info(name: &str) -> ImageInfo {
    let id = format!("sha256:{:016x}", crate::world::trace::hash(name.as_bytes()));
    let pinned = name == "imported";
    ImageInfo { id, names: vec![name.to_owned()], bytes: LAYER_BYTES, user: None, pinned }
}

fn refused<T: Send + 'static>(what: &'static str) -> RuntimeFuture<'static, T> {
    Box::pin(async move { Err(RuntimeError::State(format!("a simulated runtime has no {what}"))) })
}

impl Runtime for SimulatedRuntime {
    fn info(&self) -> RuntimeInfo {
        let name = "simulated".to_owned();
        RuntimeInfo {
            scheme: name.clone(),
            name,
            version: "1".into(),
            pod_network: true,
            events: true,
            ..RuntimeInfo::default()
        }
    }

    fn image<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, Option<ImageInfo>> {
        Box::pin(async move { Ok(self.machine.lock().images.contains(name).then(|| info(name))) })
    }

    fn images(&self) -> RuntimeFuture<'_, Vec<ImageInfo>> {
        Box::pin(async move {
            self.machine.faults().wait(HostCall::List).await;
            Ok(self.machine.lock().images.iter().map(|name| info(name)).collect())
        })
    }

    fn pull<'a>(&'a self, name: &'a str, _: Option<Credentials>) -> RuntimeFuture<'a, ImageInfo> {
        Box::pin(self.pull_image(name))
    }

    fn remove_image<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(async move {
            self.work("removing an image").await?;
            self.machine.lock().images.remove(name);
            Ok(())
        })
    }

    fn disk_usage<'a>(&'a self, uid: &'a str) -> RuntimeFuture<'a, DiskUsage> {
        Box::pin(async move { Ok(self.machine.disk_usage(uid)) })
    }

    fn run_sandbox(&self, spec: SandboxSpec) -> RuntimeFuture<'_, String> {
        Box::pin(self.run(spec))
    }

    fn stop_sandbox<'a>(&'a self, id: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(async move {
            self.work("stopping a sandbox").await?;
            self.detach(id).await?;
            self.machine.stop_sandbox(id);
            Ok(())
        })
    }

    fn remove_sandbox<'a>(&'a self, id: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(async move {
            self.work("removing a sandbox").await?;
            self.detach(id).await?;
            self.machine.remove_sandbox(id);
            Ok(())
        })
    }

    fn create<'a>(&'a self, sandbox: &'a str, spec: ContainerSpec) -> RuntimeFuture<'a, String> {
        Box::pin(async move {
            self.work("creating a container").await?;
            if !self.machine.lock().images.contains(&spec.image) {
                return Err(RuntimeError::NotFound(format!("image {} not found", spec.image)));
            }
            let not_found = || RuntimeError::NotFound(format!("sandbox {sandbox} not found"));
            self.machine.create(sandbox, spec).ok_or_else(not_found)
        })
    }

    fn start<'a>(&'a self, container: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(async move {
            if let Err(error) = self.work("starting a container").await {
                self.machine.fail_start(container, &error.to_string());
                return Err(error);
            }
            self.machine.start(container)
        })
    }

    fn stop<'a>(&'a self, container: &'a str, grace: Duration) -> RuntimeFuture<'a, ()> {
        Box::pin(self.halt(container, grace))
    }

    /// Simulated programs listen on every port but `CLOSED_PORT`.
    fn probe_tcp<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> futures::future::BoxFuture<'a, std::io::Result<()>> {
        Box::pin(async move {
            self.machine.lock().probes += 1;
            self.machine.lock().probed.insert(host.into());
            if port == CLOSED_PORT {
                return Err(std::io::ErrorKind::ConnectionRefused.into());
            }
            self.work("connecting").await.map_err(|error| std::io::Error::other(error.to_string()))
        })
    }

    fn resize<'a>(&'a self, container: &'a str, limits: Limits) -> RuntimeFuture<'a, ()> {
        Box::pin(async move {
            self.work("changing a container's limits").await?;
            self.machine.require(container)?;
            self.machine.resize(container, limits);
            Ok(())
        })
    }

    fn remove<'a>(&'a self, container: &'a str) -> RuntimeFuture<'a, ()> {
        Box::pin(async move {
            self.work("removing a container").await?;
            let runs = || RuntimeError::State(format!("container {container} is still running"));
            self.machine.remove(container).then_some(()).ok_or_else(runs)
        })
    }

    fn list<'a>(&'a self, uid: Option<&'a str>) -> RuntimeFuture<'a, Vec<SandboxView>> {
        Box::pin(async move {
            let views = self.machine.views(uid);
            self.machine.faults().delay_listing(uid).await;
            Ok(views)
        })
    }

    fn stats(&self) -> RuntimeFuture<'_, Vec<ContainerStats>> {
        Box::pin(async move {
            self.machine.faults().wait(HostCall::Stats).await;
            self.work("reading the containers' counters").await?;
            Ok(self.machine.stats())
        })
    }

    fn exec<'a>(&'a self, container: &'a str, _: ExecSpec) -> RuntimeFuture<'a, BoxDuplex> {
        Box::pin(self.command(container))
    }

    fn attach<'a>(&'a self, _: &'a str, _: bool) -> RuntimeFuture<'a, BoxDuplex> {
        refused("terminal")
    }

    fn forward<'a>(&'a self, _: &'a str, _: u16) -> RuntimeFuture<'a, BoxDuplex> {
        refused("ports")
    }

    fn events(&self) -> Option<UnboundedReceiver<String>> {
        Some(self.machine.listen())
    }
}
