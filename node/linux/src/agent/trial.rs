//! The trial pod, which shows whether this machine can start pods. It runs the built-in image with
//! the real runtime, but has its own directory, and a bridge in a network namespace of its own.
//!
//! A starting agent runs it only if no pod runs. It does not cover CRI runtimes, CNI plug-ins or
//! further runtime handlers.
use crate::context::Context as _;
use crate::image::builtin::WITHOUT_BINARY;
use crate::image::store::ImageStore;
use crate::limits::{
    TRIAL_EXIT_POLL, TRIAL_EXIT_WAIT, TRIAL_FAILURES_MAX, TRIAL_PAUSE_MAX, TRIAL_PAUSE_MIN,
};
use crate::network::bridge::Bridge;
use crate::network::netns;
use crate::runtime::cgroup::missing_controllers;
use crate::runtime::embedded::Embedded;
use crate::runtime::handler::Handler;
use crate::runtime::start_health::StartHealth;
use crate::shim::protocol::Engine;
use model::backoff::doubling;
use node::network::PodNetwork as _;
use node::runtime::{ContainerSpec, Mount, Runtime as _, RuntimeError, SandboxSpec};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The name of the trial's directory, bridge, pod and container.
const NAME: &str = "trial";
const IMAGE: &str = "rutter.dev/hello";
/// A range for documentation (RFC 5737).
const POD_CIDR: &str = "192.0.2.0/24";
/// Limits that the trial's container never reaches: one core, in microseconds of each 100 ms, and
/// 512 MiB.
const CPU_QUOTA: i64 = 100_000;
const MEMORY_BYTES: i64 = 512 << 20;

#[derive(Clone)]
pub(super) struct Trial {
    /// The agent's directory.
    pub(super) dir: PathBuf,
    pub(super) binary: PathBuf,
    pub(super) engine: Engine,
    pub(super) handlers: BTreeMap<String, Handler>,
    pub(super) images: Arc<ImageStore>,
    /// False if CNI plug-ins attach pods, which the trial does not call.
    pub(super) has_bridge: bool,
}

impl Trial {
    /// Runs the pod to its end, and removes it. If it has worked, `passed` is called in between.
    pub(super) async fn run(
        &self,
        passed: impl FnOnce() + Send + 'static,
    ) -> Result<(), RuntimeError> {
        if self.engine == Engine::Process {
            return self.run_here(passed).await;
        }
        let trial = self.clone();
        netns::inside(None, move || async move { Ok(trial.run_here(passed).await) }).await?
    }

    /// Runs a trial whenever a pod has failed to start, and repeats it until it passes. Never ends.
    pub(super) async fn monitor(self, starts: Arc<StartHealth>) {
        loop {
            if starts.problem.borrow().is_none() {
                starts.failed.notified().await;
            }

            let mut failures = 0;
            while let Err(error) = self.run(|| ()).await {
                let pause = doubling(TRIAL_PAUSE_MIN, failures, TRIAL_PAUSE_MAX);
                tracing::warn!(%error, ?pause, "the trial pod has failed, will retry");
                failures += 1;
                if failures == TRIAL_FAILURES_MAX {
                    tracing::error!(%error, "no pod can start; the node is NotReady until one can");
                    starts.problem.send_replace(Some(error.to_string()));
                }
                rt::sleep(pause).await;
            }

            if starts.problem.send_replace(None).is_some() {
                tracing::info!("the trial pod has run; the node accepts pods");
            }
            rt::sleep(TRIAL_PAUSE_MAX).await;
        }
    }

    /// Removes the pod, also that of an agent that was killed during its trial.
    pub(super) async fn remove(&self) -> Result<(), RuntimeError> {
        let dir = self.dir.join(NAME);
        if !dir.exists() {
            return Ok(());
        }
        let runtime = self.open().await?;
        for sandbox in runtime.list(None).await? {
            runtime.remove_sandbox(&sandbox.id).await?;
        }
        Ok(crate::tree::remove(&dir).cannot_on("remove", &dir)?)
    }

    async fn run_here(&self, passed: impl FnOnce()) -> Result<(), RuntimeError> {
        self.remove().await?;
        let result = self.run_pod().await.map(|()| passed());
        if let Err(error) = self.remove().await {
            tracing::warn!(%error, "cannot remove the trial pod; the next trial or purge does");
        }
        match result {
            // The handler refuses this pod's settings, which says nothing about other pods.
            Err(RuntimeError::Config(_)) => Ok(()),
            result => result,
        }
    }

    async fn open(&self) -> Result<Embedded, RuntimeError> {
        let dir = self.dir.join(NAME);
        let bridge = Arc::new(Bridge::new(&dir, NAME, NAME));
        bridge.set_pod_cidr(POD_CIDR)?;
        // The cluster may have turned these off, and the agent learns that only later. The probe
        // pods then try them.
        bridge.set_source_checks(false);

        let images = self.images.clone();
        let runtime = Embedded::open(&dir, &self.binary, self.engine, images, bridge, Vec::new());
        Ok(runtime.await?.with_handlers(self.handlers.clone()))
    }

    async fn run_pod(&self) -> Result<(), RuntimeError> {
        let runtime = self.open().await?;
        // Agents that share a machine also share its cgroups.
        let uid = format!("{NAME}{:08x}", rt::random() >> 32);
        let pod = SandboxSpec {
            name: NAME.into(),
            host_network: !self.has_bridge,
            log_dir: self.dir.join(NAME).join("logs"),
            cgroup: uid.clone(),
            uid,
            ..SandboxSpec::default()
        };
        // Real pods have limits. A missing controller is only a warning, so its limit is not tried.
        let missing = missing_controllers();
        let can_limit = |controller| self.engine == Engine::Oci && !missing.contains(&controller);
        let binary = Mount {
            source: self.binary.clone(),
            target: "/rutter".into(),
            read_only: true,
            ..Mount::default()
        };
        let (image, mounts) = match self.engine {
            Engine::Oci => (WITHOUT_BINARY, vec![binary]),
            Engine::Process => (IMAGE, Vec::new()),
        };
        let container = ContainerSpec {
            name: NAME.into(),
            image: image.into(),
            mounts,
            command: vec!["/rutter".into(), "--version".into()],
            cpu_shares: 1_024,
            cpu_quota: can_limit("cpu").then_some(CPU_QUOTA),
            memory_bytes: can_limit("memory").then_some(MEMORY_BYTES),
            oom_score: 1_000,
            log_path: "0.log".into(),
            ..ContainerSpec::default()
        };

        // The first look at the image writes it to the disk. `create` reports an error of that.
        let (sandbox, _image) = futures::join!(runtime.run_sandbox(pod), runtime.image(image));
        let container = runtime.create(&sandbox?, container).await?;
        runtime.start(&container).await?;

        let problem = match rt::timeout(TRIAL_EXIT_WAIT, exit_code(&runtime)).await.transpose()? {
            Some(0) => return Ok(()),
            Some(code) => format!("a container of {IMAGE} has exited with {code}"),
            None => format!("a container of {IMAGE} did not exit in time"),
        };
        Err(RuntimeError::Failed(problem))
    }
}

/// Waits until the runtime's only container has exited.
async fn exit_code(runtime: &Embedded) -> Result<i32, RuntimeError> {
    loop {
        let sandboxes = runtime.list(None).await?;
        let container = sandboxes.first().and_then(|sandbox| sandbox.containers.first());
        if let Some(end) = container.and_then(|container| container.end.as_ref()) {
            return Ok(end.code);
        }
        rt::sleep(TRIAL_EXIT_POLL).await;
    }
}
