//! A simulated worker machine with images, sandboxes and containers. The seed decides when
//! operations fail and containers crash.
//!
//! Containers survive a restart of the agent, as they do under real shims, but not a reboot.
mod hog;
mod output;
pub(crate) mod resources;

use super::host_faults::HostFaults;
use super::load::Load;
use crate::world::World;
use crate::world::clock::Nanos;
use crate::world::random::RandomStream;
use crate::world::trace::{Node, hash};
use hog::{Hog, Resource};
use model::revision::Millis;
use node::agent::pressure::{FreeResources, ResourceMeter};
use node::pod::resources::Limits;
use node::runtime::{
    ContainerExit, ContainerSpec, ContainerStats, ContainerView, Counters, RuntimeError,
    SandboxSpec, SandboxView,
};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// In this namespace, a NetworkPolicy selects every pod from before the pod's creation.
pub const ISOLATED_NAMESPACE: &str = "isolated";

/// The latencies and failure rates of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct FailureRates {
    /// The mean duration of an image pull. The next field covers all other operations.
    pub pull_millis: u64,
    pub call_millis: u64,
    /// Failures for each 1,000 operations. The next field gives crashes for each 1,000 containers.
    pub failing: u64,
    pub crashing: u64,
}

impl FailureRates {
    /// Returns the same latencies without failures or crashes.
    #[must_use]
    pub fn without_failures(self) -> Self {
        Self { failing: 0, crashing: 0, ..self }
    }
}

/// The period in which a container really ran.
#[derive(Clone, Debug, Default)]
pub struct ContainerRun {
    pub machine: Node,
    pub uid: String,
    /// The pod's `namespace/name`.
    pub pod: String,
    pub container: String,
    /// The id of its sandbox.
    pub sandbox: String,
    /// When the first agent since the machine's last boot started.
    pub booted: Nanos,
    pub from: Nanos,
    /// `None` while it is running.
    pub to: Option<Nanos>,
    pub exit_code: Option<i32>,
    /// Its pod is in [`ISOLATED_NAMESPACE`], and was not isolated when the container started.
    pub lacked_isolation: bool,
    /// It uses the disk or the memory up.
    pub is_hog: bool,
    pub stops: Vec<StopRequest>,
}

/// An agent's request to stop a running container or its sandbox.
#[derive(Clone, Debug)]
pub struct StopRequest {
    pub time: Nanos,
    pub grace: Duration,
}

/// A container that has started and is not yet removed, with the inputs of its program.
pub(crate) struct StartedContainer {
    pub(crate) id: String,
    /// The name of its pod.
    pub(crate) pod: String,
    pub(crate) image: String,
    pub(crate) command: Vec<String>,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) started: Millis,
    pub(crate) end: Option<ContainerExit>,
}

/// A shared handle to a machine.
#[derive(Clone)]
pub struct Machine(Arc<Mutex<MachineState>>);

pub(crate) struct MachineState {
    pub(crate) world: World,
    /// The simulated node that runs the containers' tasks.
    host: Node,
    pub(crate) random: RandomStream,
    pub(crate) rates: FailureRates,
    pub(crate) boots: u32,
    /// When the first agent of this boot started; `None` while the machine is off.
    booted: Option<Nanos>,
    /// The number of reinstalls.
    installs: u32,
    pub(crate) images: BTreeSet<String>,
    /// Each running pull holds a clone.
    pub(crate) pull: Arc<()>,
    /// The addresses that agents have isolated in their last update since the boot.
    pub(crate) isolated: BTreeSet<String>,
    sandboxes: BTreeMap<String, Sandbox>,
    made: u64,
    /// The number of TCP probes.
    pub(crate) probes: u64,
    /// The addresses of these probes.
    pub(crate) probed: BTreeSet<String>,
    changed: Option<UnboundedSender<String>>,
    lives: Vec<ContainerRun>,
    faults: HostFaults,
    load: Load,
}

struct Sandbox {
    spec: SandboxSpec,
    ready: bool,
    stopped: bool,
    ips: Vec<String>,
    created: Millis,
    containers: BTreeMap<String, Container>,
}

struct Container {
    spec: ContainerSpec,
    started: Option<Millis>,
    end: Option<ContainerExit>,
    /// The index of the container's run in `lives`.
    life: usize,
    hog: Option<Hog>,
    log: String,
}

impl Machine {
    /// Creates a machine whose containers run as tasks of the given node.
    #[must_use]
    pub fn new(world: &World, host: Node, rates: FailureRates) -> Self {
        Self(Arc::new(Mutex::new(MachineState {
            world: world.clone(),
            host,
            random: world.stream(&format!("machine {}", host.0)),
            rates,
            boots: 1,
            booted: Some(0),
            installs: 0,
            images: BTreeSet::new(),
            pull: Arc::default(),
            isolated: BTreeSet::new(),
            sandboxes: BTreeMap::new(),
            made: 0,
            probes: 0,
            probed: BTreeSet::new(),
            changed: None,
            lives: Vec::new(),
            faults: HostFaults::default(),
            load: Load::default(),
        })))
    }

    /// Lets the machine's containers share a load with those of other machines.
    #[must_use]
    pub fn sharing(self, load: &Load) -> Self {
        self.lock().load = load.clone();
        self
    }

    /// Returns the counters of the running containers.
    pub(crate) fn stats(&self) -> Vec<ContainerStats> {
        let state = self.lock();
        let all = state
            .sandboxes
            .values()
            .flat_map(|sandbox| sandbox.containers.iter().map(move |one| (sandbox, one)));
        let running = all
            .filter(|(_, (_, container))| container.started.is_some() && container.end.is_none());
        let stats = running.map(|(sandbox, (id, container))| {
            let mut counters = state.load.of_container(state.world.time(), state.host, id);
            counters.memory_bytes += state.taken(container, Resource::Memory);
            let pod_uid = sandbox.spec.uid.clone();
            let name = container.spec.name.clone();
            ContainerStats { id: id.clone(), pod_uid, name, counters }
        });
        stats.collect()
    }

    pub(crate) fn faults(&self) -> HostFaults {
        self.lock().faults.clone()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, MachineState> {
        self.0.lock()
    }

    pub fn set_failure_rates(&self, rates: FailureRates) {
        self.lock().rates = rates;
    }

    #[must_use]
    pub fn boots(&self) -> u32 {
        self.lock().boots
    }

    /// Whether the machine has lost power, and no agent has started since.
    pub(crate) fn is_off(&self) -> bool {
        self.lock().booted.is_none()
    }

    /// Stops all sandboxes and containers, as a power cycle does. The caller must kill the agent.
    pub fn reboot(&self) {
        let (world, host) = {
            let mut state = self.lock();
            state.boots += 1;
            state.booted = None;
            state.isolated.clear();
            state.changed = None;
            let ids: Vec<String> = state.sandboxes.keys().cloned().collect();
            for id in ids {
                state.halt(&id, 255, "ContainerStatusUnknown");
            }
            (state.world.clone(), state.host)
        };
        world.kill(host);
    }

    /// Replaces the machine with an empty one. The caller must kill the agent.
    pub fn reinstall(&self) {
        self.reboot();
        let mut state = self.lock();
        state.installs += 1;
        state.images.clear();
        state.sandboxes.clear();
    }

    /// The number of reinstalls.
    #[must_use]
    pub fn installs(&self) -> u32 {
        self.lock().installs
    }

    /// Returns all container runs so far.
    #[must_use]
    pub fn lives(&self) -> Vec<ContainerRun> {
        self.lock().lives.clone()
    }

    /// Returns all sandboxes, or those of one pod.
    #[must_use]
    pub fn views(&self, uid: Option<&str>) -> Vec<SandboxView> {
        let state = self.lock();
        let wanted = state
            .sandboxes
            .iter()
            .filter(|(_, sandbox)| uid.is_none_or(|uid| sandbox.spec.uid == uid));
        let mut views: Vec<SandboxView> = wanted.map(|(id, sandbox)| sandbox.view(id)).collect();
        views.sort_by_key(|view| view.attempt);
        views
    }

    /// Returns the started containers of the pods whose names begin with `prefix`.
    pub(crate) fn started_containers(
        &self,
        namespace: &str,
        prefix: &str,
    ) -> Vec<StartedContainer> {
        let mut found = Vec::new();
        for Sandbox { spec: pod, containers, .. } in self.lock().sandboxes.values() {
            if pod.namespace != namespace || !pod.name.starts_with(prefix) {
                continue;
            }
            for (id, container) in containers {
                let Some(started) = container.started else { continue };
                found.push(StartedContainer {
                    id: id.clone(),
                    pod: pod.name.clone(),
                    image: container.spec.image.clone(),
                    command: container.spec.command.clone(),
                    env: container.spec.env.clone(),
                    started,
                    end: container.end.clone(),
                });
            }
        }
        found
    }

    pub(crate) fn images(&self) -> BTreeSet<String> {
        self.lock().images.clone()
    }

    /// Whether an image pull is running, possibly for a deleted pod.
    pub(crate) fn is_pulling(&self) -> bool {
        Arc::strong_count(&self.lock().pull) > 1
    }

    /// Subscribes to the uids of changed pods, replacing the previous subscriber. Each agent calls
    /// it when it starts.
    pub(crate) fn listen(&self) -> UnboundedReceiver<String> {
        let (sender, receiver) = unbounded_channel();
        let mut state = self.lock();
        state.changed = Some(sender);
        state.booted = state.booted.or(Some(state.world.time()));
        receiver
    }

    /// Draws the duration of the next operation, and whether it fails.
    pub(crate) fn draw_operation(
        &self,
        mean: impl FnOnce(&FailureRates) -> u64,
    ) -> (Duration, bool) {
        let mut state = self.lock();
        let rates = state.rates;
        let micros = state.random.around(mean(&rates) * 1_000);
        (Duration::from_micros(micros), state.random.chance(rates.failing))
    }

    /// Allocates the number of a new sandbox or container.
    pub(crate) fn number(&self) -> u64 {
        let mut state = self.lock();
        state.made += 1;
        state.made
    }

    pub(crate) fn add_sandbox(&self, id: &str, spec: SandboxSpec, ips: Vec<String>) {
        let uid = spec.uid.clone();
        let mut state = self.lock();
        let sandbox = Sandbox {
            spec,
            ready: true,
            stopped: false,
            ips,
            created: rt::wall(),
            containers: BTreeMap::new(),
        };
        state.sandboxes.insert(id.to_owned(), sandbox);
        state.notify(&uid);
    }

    /// Ends the sandbox's containers. It keeps its address.
    pub(crate) fn kill_sandbox(&self, id: &str) {
        self.lock().halt(id, 137, "Error");
    }

    /// Stops the sandbox and its containers. Returns false if it does not exist.
    pub(crate) fn stop_sandbox(&self, id: &str) -> bool {
        let mut state = self.lock();
        state.record_stop(id, Duration::ZERO);
        state.halt(id, 137, "Error");
        let Some(sandbox) = state.sandboxes.get_mut(id) else { return false };
        sandbox.ips.clear();
        sandbox.stopped = true;
        true
    }

    pub(crate) fn remove_sandbox(&self, id: &str) {
        let mut state = self.lock();
        state.halt(id, 137, "Error");
        if let Some(sandbox) = state.sandboxes.remove(id) {
            state.notify(&sandbox.spec.uid);
        }
    }

    /// Creates a container and returns its id, or `None` if the sandbox does not exist.
    pub(crate) fn create(&self, sandbox: &str, spec: ContainerSpec) -> Option<String> {
        let id = format!("{sandbox}.{}", self.number());
        let mut state = self.lock();
        let container = Container {
            spec,
            started: None,
            end: None,
            life: usize::MAX,
            hog: None,
            log: String::new(),
        };
        state.sandboxes.get_mut(sandbox)?.containers.insert(id.clone(), container);
        Some(id)
    }

    /// Starts a container's program.
    pub(crate) fn start(&self, id: &str) -> Result<(), RuntimeError> {
        let mut state = self.lock();
        let state = &mut *state;
        let now = state.world.time();
        let not_found = || container_not_found(id);
        let sandbox = state.sandboxes.get_mut(sandbox_of(id)).ok_or_else(not_found)?;
        if !sandbox.ready {
            return Err(RuntimeError::State("the sandbox is stopped".into()));
        }
        let uid = sandbox.spec.uid.clone();
        let container = sandbox.containers.get_mut(id).ok_or_else(not_found)?;
        if container.started.is_some() || container.end.is_some() {
            return Err(RuntimeError::State(format!("container {id} was already started")));
        }
        container.started = Some(rt::wall());
        container.life = state.lives.len();
        container.hog = Hog::read(&container.spec.command, now);
        let machine = state.host;
        let name = container.spec.name.clone();
        state.load.start(now, machine, id, &sandbox.spec.namespace, &container.spec.command);
        let program = Program::read(&container.spec, &mut state.random, state.rates.crashing);
        state.lives.push(ContainerRun {
            machine,
            uid: uid.clone(),
            pod: format!("{}/{}", sandbox.spec.namespace, sandbox.spec.name),
            container: name,
            booted: state.booted.unwrap_or_default(),
            from: now,
            to: None,
            exit_code: None,
            sandbox: sandbox_of(id).to_owned(),
            is_hog: container.hog.is_some(),
            stops: Vec::new(),
            lacked_isolation: sandbox.spec.namespace == ISOLATED_NAMESPACE
                && !sandbox.ips.iter().all(|address| state.isolated.contains(address)),
        });
        state.world.note_at(
            machine,
            "started",
            hash(uid.as_bytes()),
            u64::from(container.spec.attempt),
        );
        if let Some((after, code)) = program.ends {
            let here = self.clone();
            let id = id.to_owned();
            state.world.spawn_on(machine, "program", async move {
                rt::sleep(after).await;
                // Random crashes stop with the fault phase.
                if program.is_crash && here.lock().rates.crashing == 0 {
                    return;
                }
                let reason = if code == 0 { "Completed" } else { "Error" };
                here.end(&id, code, reason);
            });
        }
        state.notify(&uid);
        Ok(())
    }

    /// Terminates a container that has not started with the reason `StartError`.
    pub(crate) fn fail_start(&self, id: &str, error: &str) {
        let mut state = self.lock();
        let Some(sandbox) = state.sandboxes.get_mut(sandbox_of(id)) else { return };
        let uid = sandbox.spec.uid.clone();
        if let Some(container) =
            sandbox.containers.get_mut(id).filter(|container| container.started.is_none())
        {
            let finished = rt::wall();
            container.end = Some(ContainerExit {
                code: 128,
                signal: 0,
                reason: "StartError".into(),
                message: error.into(),
                finished,
            });
            state.notify(&uid);
        }
    }

    /// Simulates SIGTERM, and SIGKILL after `grace` milliseconds. This continues if the agent dies.
    pub(crate) fn terminate(&self, id: &str, grace: Duration) {
        self.lock().record_stop(id, grace);
        let grace = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        let here = self.clone();
        let mut state = self.lock();
        state.load.stop(state.world.time(), state.host, id);
        let container =
            state.sandboxes.get(sandbox_of(id)).and_then(|sandbox| sandbox.containers.get(id));
        let always_ignores =
            container.is_some_and(|container| container.spec.command == ["ignore-sigterm"]);
        let ignores_sigterm = always_ignores || state.random.chance(100);
        let takes = if ignores_sigterm { grace } else { state.random.below(2_000.min(grace + 1)) };
        let code = if takes >= grace { 137 } else { 143 };
        let machine = state.host;
        let id = id.to_owned();
        state.world.spawn_on(machine, "container exit", async move {
            rt::sleep(Duration::from_millis(takes)).await;
            here.end(&id, code, "Error");
        });
    }

    /// Fails with `NotFound` unless the container exists.
    pub(crate) fn require(&self, id: &str) -> Result<(), RuntimeError> {
        let exists = self
            .lock()
            .sandboxes
            .get(sandbox_of(id))
            .is_some_and(|sandbox| sandbox.containers.contains_key(id));
        if exists { Ok(()) } else { Err(container_not_found(id)) }
    }

    pub(crate) fn running(&self, id: &str) -> bool {
        let state = self.lock();
        let container =
            state.sandboxes.get(sandbox_of(id)).and_then(|sandbox| sandbox.containers.get(id));
        container.is_some_and(|container| container.started.is_some() && container.end.is_none())
    }

    /// Returns whether the container still runs although it was asked to stop.
    pub(crate) fn is_stopping(&self, id: &str) -> bool {
        let state = self.lock();
        let container =
            state.sandboxes.get(sandbox_of(id)).and_then(|sandbox| sandbox.containers.get(id));
        container
            .filter(|container| container.started.is_some() && container.end.is_none())
            .is_some_and(|container| !state.lives[container.life].stops.is_empty())
    }

    pub(crate) fn resize(&self, id: &str, limits: Limits) {
        let mut state = self.lock();
        let Some(sandbox) = state.sandboxes.get_mut(sandbox_of(id)) else { return };
        let uid = sandbox.spec.uid.clone();
        if let Some(container) = sandbox.containers.get_mut(id) {
            container.spec.set_limits(limits);
            state.notify(&uid);
        }
    }

    /// Removes a container. Returns false if it is still running.
    pub(crate) fn remove(&self, id: &str) -> bool {
        if self.running(id) {
            return false;
        }
        if let Some(sandbox) = self.lock().sandboxes.get_mut(sandbox_of(id)) {
            sandbox.containers.remove(id);
        }
        true
    }

    /// Ends the program of a container, if it is running.
    pub(crate) fn end(&self, id: &str, code: i32, reason: &str) {
        self.lock().end(id, code, reason);
    }
}

impl ResourceMeter for Machine {
    fn measure(&self) -> FreeResources {
        self.free_resources()
    }

    fn measures_limits(&self) -> bool {
        true
    }

    fn read_log(&self, file: &Path, offset: u64, bytes_max: u64) -> Option<(u64, Vec<u8>)> {
        self.log_from(file, offset, bytes_max)
    }

    fn counters(&self) -> Option<Counters> {
        let memory_bytes =
            self.stats().iter().map(|container| container.counters.memory_bytes).sum();
        let state = self.lock();
        Some(Counters {
            cpu_nanos: state.load.machine_cpu_nanos(state.world.time(), state.host),
            memory_bytes,
        })
    }
}

fn container_not_found(id: &str) -> RuntimeError {
    RuntimeError::NotFound(format!("container {id} not found"))
}

/// Container ids begin with their sandbox's.
fn sandbox_of(id: &str) -> &str {
    id.split_once('.').map_or(id, |(sandbox, _)| sandbox)
}

impl MachineState {
    /// Records a request to stop the container or the sandbox `id`.
    fn record_stop(&mut self, id: &str, grace: Duration) {
        let time = self.world.time();
        let Some(sandbox) = self.sandboxes.get(sandbox_of(id)) else { return };
        for (own_id, container) in &sandbox.containers {
            let is_meant = own_id == id || sandbox_of(id) == id;
            if is_meant && container.started.is_some() && container.end.is_none() {
                self.lives[container.life].stops.push(StopRequest { time, grace });
            }
        }
    }

    fn notify(&self, uid: &str) {
        if let Some(changed) = &self.changed {
            // The agent may have exited. The next one lists all containers.
            let _ = changed.send(uid.to_owned());
        }
    }

    fn end(&mut self, id: &str, code: i32, reason: &str) {
        let now = self.world.time();
        let Some(sandbox) = self.sandboxes.get_mut(sandbox_of(id)) else { return };
        let uid = sandbox.spec.uid.clone();
        let Some(container) = sandbox.containers.get_mut(id) else { return };
        if container.started.is_none() || container.end.is_some() {
            return;
        }
        self.load.stop(now, self.host, id);
        let signal = if code > 128 && code < 255 { code - 128 } else { 0 };
        container.end = Some(ContainerExit {
            code,
            signal,
            reason: reason.into(),
            message: String::new(),
            finished: rt::wall(),
        });
        if let Some(life) = self.lives.get_mut(container.life) {
            life.to = Some(now);
            life.exit_code = Some(code);
        }
        self.world.note_at(
            self.host,
            "ended",
            hash(uid.as_bytes()),
            u64::from(code.unsigned_abs()),
        );
        self.notify(&uid);
    }

    /// Stops the sandbox and its containers.
    fn halt(&mut self, id: &str, code: i32, reason: &str) {
        let Some(sandbox) = self.sandboxes.get_mut(id) else { return };
        sandbox.ready = false;
        let uid = sandbox.spec.uid.clone();
        let containers: Vec<String> = sandbox.containers.keys().cloned().collect();
        for container in containers {
            self.end(&container, code, reason);
        }
        self.notify(&uid);
    }
}

impl Sandbox {
    fn view(&self, id: &str) -> SandboxView {
        let containers = self.containers.iter().map(|(id, container)| ContainerView {
            id: id.clone(),
            name: container.spec.name.clone(),
            attempt: container.spec.attempt,
            level: container.spec.level,
            round: container.spec.round,
            image: container.spec.image.clone(),
            image_id: format!("sha256:{:016x}", hash(container.spec.image.as_bytes())),
            limits: Some(container.spec.limits()),
            log: self.spec.log_dir.join(&container.spec.log_path),
            resources: container.spec.resources.clone(),
            user: None,
            started: container.started,
            end: container.end.clone(),
        });
        let mut containers: Vec<ContainerView> = containers.collect();
        containers.sort_by(|a, b| (&a.name, a.attempt).cmp(&(&b.name, b.attempt)));
        SandboxView {
            id: id.to_owned(),
            uid: self.spec.uid.clone(),
            name: self.spec.name.clone(),
            namespace: self.spec.namespace.clone(),
            attempt: self.spec.attempt,
            ready: self.ready,
            needs_stop: !self.ready && !self.stopped,
            ips: self.ips.clone(),
            created: self.created,
            containers,
        }
    }
}

/// The behaviour of a container's process.
struct Program {
    /// Whether the exit is a random crash, which the command did not ask for.
    is_crash: bool,
    /// The run time and exit code. `None` if it runs until it is stopped.
    ends: Option<(Duration, i32)>,
}

impl Program {
    /// Parses the container's command.
    ///
    /// - `exit CODE MILLISECONDS` exits with that code.
    /// - `toss CHANCE MILLISECONDS` exits successfully in `CHANCE` of 1,000 cases.
    /// - `fail-first COUNT MILLISECONDS` fails in its first `COUNT` runs, and then succeeds.
    /// - Any other command keeps running, unless it crashes at random.
    fn read(spec: &ContainerSpec, random: &mut RandomStream, crashing: u64) -> Self {
        let words: Vec<&str> = spec.command.iter().map(String::as_str).collect();
        let after = |millis: &str| Duration::from_millis(millis.parse().unwrap_or(0));
        let ends = match words.as_slice() {
            ["exit", code, millis] => Some((after(millis), code.parse().unwrap_or(1))),
            ["fail-first", count, millis] => {
                Some((after(millis), i32::from(spec.attempt < count.parse().unwrap_or(0))))
            }
            ["toss", chance, millis] => {
                let succeeds = random.chance(chance.parse().unwrap_or(0));
                Some((after(millis), i32::from(!succeeds)))
            }
            _ => {
                let ends = random
                    .chance(crashing)
                    .then(|| (Duration::from_millis(random.between(5, 20_000)), 1));
                return Self { is_crash: true, ends };
            }
        };
        Self { is_crash: false, ends }
    }
}
