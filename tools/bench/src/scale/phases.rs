//! Runs the phases, and stops one that is late, loses a process or uses up the machine's memory.
use super::caller::Caller;
use super::fleet::Fleet;
use super::limits::{
    ANSWER_MAX, FAILOVER_MIN, FILL_CLIENTS, GOAL_READINESS, GOAL_ROLLOUT_DELAY, JOINING_NODES_MAX,
    MEMORY_EVERY, MEMORY_LEFT_BYTES_MIN, NODES_PER_SOCKET, POD_PROBE_PAUSE, POLL,
    PROBING_PER_LOST_NODE, PROGRESS_EVERY, QUIET_REVISIONS_MAX, QUIET_WINDOW, REPORTING_NODES_MAX,
    SETTLE_MAX, STARTING_PODS_MAX,
};
use super::meter::{MIB, PhaseMeter, Processes};
use super::objects::{self, PROBE_NAMESPACE, REPORT_NAMESPACE};
use super::observer::Observer;
use super::plan::{NodeRole, Phase, PlannedDeployment, ScaleBench, ScalePlan};
use super::probes::{Probe, Probes, Survivors};
use super::real_node::{REAL_NODE, RealNode};
use super::tally::Tally;
use crate::cluster::Cluster;
use crate::measure::{ratio, round};
use crate::process::{available_memory, cpu_us, resident};
use api::pod_range::Cidr;
use api::typed::PodPhase;
use api::typed::core_v1::{Node, Pod};
use cli::child::last_line;
use cli::client::ApiClient;
use cli::failure::Failure;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

pub(super) struct ScaleRun<'a> {
    flags: &'a ScaleBench,
    plan: &'a ScalePlan,
    /// The directory of the logs.
    home: &'a Path,
    members: Arc<[ApiClient]>,
    processes: Processes,
    killed: Cell<Option<u32>>,
    /// The revision before the rollout, and the number of pods that it has created.
    rollout: Cell<Option<(u64, usize)>>,
    /// As of the end of the last phase.
    last_leadership: Cell<Option<Leadership>>,
    tally: Arc<Tally>,
    fleet: Fleet,
    observer: Observer,
    probes: Arc<Probes>,
    /// What the running phase does at the moment.
    step: RefCell<String>,
}

#[derive(Clone, Copy)]
struct Leadership {
    term: u64,
    /// The leader's index among the members.
    index: usize,
}

const SEE_LOGS: &str = "keep the logs with --logs";

impl<'a> ScaleRun<'a> {
    /// Creates the namespace of the probes, and starts the watches.
    pub(super) async fn prepare(
        flags: &'a ScaleBench,
        plan: &'a ScalePlan,
        cluster: &'a Cluster,
        real_node: Option<&RealNode>,
    ) -> Result<Self, Failure> {
        let members: Arc<[ApiClient]> = cluster.targets()?.into();
        let tally = Arc::default();
        let fleet = Fleet::new(plan, &cluster.layout, Arc::clone(&tally))?;
        let listed = &plan.deployments[0].namespace;
        let run = Self {
            flags,
            plan,
            home: &cluster.layout.dir,
            processes: Processes { members: cluster.pids(), real_node: real_node.map(|it| it.pid) },
            killed: Cell::default(),
            rollout: Cell::default(),
            last_leadership: Cell::default(),
            observer: Observer::start(&members),
            probes: Probes::start(&members, listed, Arc::clone(&tally), fleet.proxies.clone()),
            members,
            tally,
            fleet,
            step: RefCell::default(),
        };

        let creating = async {
            run.create_namespace(PROBE_NAMESPACE).await?;
            run.caller().create(&objects::lease()).await
        };
        let late = || Failure::new("the members did not set up a namespace in time", SEE_LOGS);
        rt::timeout(ANSWER_MAX, creating).await.ok_or_else(late)??;
        Ok(run)
    }

    /// Runs a phase. Returns its figures, and the reason if the run cannot go on.
    pub(super) async fn measure(&self, phase: Phase) -> (Value, Option<Failure>) {
        let limit = self.budget(phase) * self.flags.patience;
        eprintln!("{}: begins, and may take {} s", phase.name(), limit.as_secs());
        let before = match self.last_leadership.get() {
            None => self.leadership().await,
            known => known,
        };
        let mut meter = PhaseMeter::start(&self.processes, &self.tally);
        let began = rt::now();
        self.probes.enable(match phase {
            Phase::Join => &[Probe::Write, Probe::Read],
            Phase::Fill | Phase::Idle => &[Probe::Write, Probe::Read, Probe::List],
            Phase::Endpoints | Phase::Reports | Phase::Failover => &[],
            _ => &Probe::ALL,
        });

        let working = async {
            let late = || {
                let what = format!("not finished after {} s: {}", limit.as_secs(), self.progress());
                Failure::new(what, "raise --patience, or choose a smaller size")
            };
            let mut details = rt::timeout(limit, self.work(phase)).await.ok_or_else(late)??;
            details["work_seconds"] = round(rt::now().since(began).as_secs_f64()).into();
            self.probes.enable(&[]);
            if rt::timeout(SETTLE_MAX, self.settle()).await.is_none() {
                eprintln!("{}: ends while the cluster is busy: {}", phase.name(), self.progress());
            }
            Ok(details)
        };
        let outcome =
            rt::race(working, async { Err(self.supervise(phase, &mut meter).await) }).await;

        let (mut result, members_cpu) = meter.finish();
        *self.probes.survivors.lock() = None;
        self.probes.take_results(&mut result);
        self.count_lost_nodes(phase, &mut result);
        let after = self.leadership().await;
        self.last_leadership.set(after);
        result["elections"] =
            before.zip(after).map(|(old, new)| new.term.saturating_sub(old.term)).into();
        if let Some(Leadership { index, .. }) = after.or(before) {
            let others = members_cpu.iter().sum::<f64>() - members_cpu[index];
            result["leader_cpu_seconds"] = members_cpu[index].into();
            result["followers_cpu_seconds"] = round(others).into();
        }
        result["finished"] = outcome.is_ok().into();
        for (name, value) in outcome.iter().filter_map(Value::as_object).flatten() {
            result[name] = value.clone();
        }
        (result, outcome.err())
    }

    fn budget(&self, phase: Phase) -> Duration {
        let seconds = |seconds: usize| Duration::from_secs(seconds as u64);
        match phase {
            Phase::Join | Phase::DaemonSet => seconds(10 + self.plan.nodes.len() / 100),
            Phase::Fill => {
                seconds(10 + (self.plan.pods() + usize::from(self.flags.spare_services)) / 500)
            }
            Phase::Idle => seconds(1 + self.flags.idle_seconds as usize),
            Phase::Endpoints => (GOAL_READINESS + POD_PROBE_PAUSE) * self.flags.endpoint_changes,
            Phase::Reports => seconds(10 + self.flags.report_seconds as usize),
            Phase::Rollout => seconds(self.flags.rollout_seconds as usize) + GOAL_ROLLOUT_DELAY,
            Phase::Resume | Phase::Failover | Phase::CutOff => seconds(30),
        }
    }

    /// Returns the figures that only this phase has.
    async fn work(&self, phase: Phase) -> Result<Value, Failure> {
        match phase {
            Phase::Join => self.join().await?,
            Phase::Fill => self.fill().await?,
            Phase::Idle => {
                self.set_step("waiting");
                rt::sleep(Duration::from_secs(self.flags.idle_seconds.into())).await;
            }
            Phase::Endpoints => return Ok(self.change_endpoints().await),
            Phase::Reports => return self.repeat_reports().await,
            Phase::Rollout => return self.roll_out().await,
            Phase::Resume => return self.resume_watch().await,
            Phase::DaemonSet => self.run_daemon_set().await?,
            Phase::Failover => return self.kill_leader().await,
            Phase::CutOff => self.cut_off().await,
        }
        Ok(json!({}))
    }

    async fn join(&self) -> Result<(), Failure> {
        self.set_step("starting nodes");
        let ready = || self.observer.lock().ready_nodes.len();
        let roles = self.plan.nodes.chunk_by(|one, next| one.role == next.role);
        let mut started = 0;
        for nodes in roles.flat_map(|nodes| nodes.chunks(NODES_PER_SOCKET)) {
            until(|| started + nodes.len() <= ready() + JOINING_NODES_MAX).await;
            self.fleet.start(started, nodes)?;
            started += nodes.len();
        }
        self.set_step("waiting until all nodes are Ready");
        until(|| ready() == self.all_nodes()).await;

        let mut caller = self.caller();
        if self.processes.real_node.is_some() {
            let node = caller.get(&format!("/api/v1/nodes/{REAL_NODE}")).await?;
            let range = Cidr::parse(Node::new(&node).spec().pod_cidr()).map_err(|error| {
                Failure::new(format!("the real node has no pod CIDR: {error}"), SEE_LOGS)
            })?;
            self.probes.dns_server.get_or_init(|| range.gateway());
        }
        self.set_step("waiting until the agents and the real node's DNS have the first endpoint");
        for object in objects::readiness_objects(self.choose_probe_host().await?) {
            caller.create(&object).await?;
        }
        self.probes.await_readiness().await;
        Ok(())
    }

    async fn fill(&self) -> Result<(), Failure> {
        self.set_step("creating namespaces");
        let namespaces = self.plan.namespaces().map(|name| self.create_namespace(name));
        futures::future::try_join_all(namespaces).await?;

        self.set_step("creating spare Services");
        let mut caller = self.caller();
        for number in 0..self.flags.spare_services {
            let namespace = &self.plan.deployments[0].namespace;
            caller.create(&objects::spare_service(namespace, number)).await?;
        }

        self.set_step("creating Deployments");
        self.probes.enable(&Probe::ALL);
        let queue = RefCell::new(self.plan.deployments.iter());
        let starting = Semaphore::new(STARTING_PODS_MAX);
        let client = async |number| {
            let mut caller = Caller::new(&self.members, number);
            let next = || queue.borrow_mut().next();
            while let Some(deployment) = next() {
                let _pods = starting.acquire_many(deployment.replicas as u32).await;
                for object in objects::workload(deployment) {
                    caller.create(&object).await?;
                }
                self.await_complete(deployment, 1).await;
            }
            Ok::<_, Failure>(())
        };
        futures::future::try_join_all((0..FILL_CLIENTS).map(client)).await.map(drop)
    }

    /// Returns when the namespace admits pods.
    async fn create_namespace(&self, name: &str) -> Result<(), Failure> {
        let mut caller = self.caller();
        caller.create(&objects::namespace(name)).await?;
        let quota = objects::quota(name);
        caller.create(&quota).await?;

        let quota = format!("{}/default", quota.0);
        while caller.get(&quota).await?["status"]["used"].is_null() {
            rt::sleep(POLL).await;
        }
        await_account(&mut caller, name).await
    }

    async fn await_complete(&self, deployment: &PlannedDeployment, generation: u64) {
        until(|| self.observer.lock().is_complete(&deployment.name, generation)).await;
    }

    async fn change_endpoints(&self) -> Value {
        let changes = self.flags.endpoint_changes;
        for number in 1..=changes {
            self.set_step(&format!("change {number} of {changes}"));
            self.probes.change_readiness().await;
            rt::sleep(POD_PROBE_PAUSE).await;
        }
        json!({"endpoint_changes": changes})
    }

    /// Measures the members' CPU time for status reports on which no controller acts.
    async fn repeat_reports(&self) -> Result<Value, Failure> {
        self.set_step("starting a pod on each reporting node");
        let mut caller = self.caller();
        let mut pod_bytes = 0;
        caller.create(&objects::namespace(REPORT_NAMESPACE)).await?;
        await_account(&mut caller, REPORT_NAMESPACE).await?;
        for node in self.plan.with_role(NodeRole::Protocol).take(REPORTING_NODES_MAX) {
            let pod = objects::report_pod(&node.name, self.flags.report_pod_bytes);
            caller.create(&pod).await?;
            pod_bytes = loop {
                let stored = caller.get(&format!("{}/{}", pod.0, node.name)).await?;
                if Pod::new(&stored).status().phase() == PodPhase::Running {
                    break stored.to_string().len();
                }
                rt::sleep(POLL).await;
            };
        }
        self.settle().await;

        self.set_step("reporting");
        let before = cpu_us(&self.processes.members);
        self.tally.is_repeating.send_replace(true);
        rt::sleep(Duration::from_secs(self.flags.report_seconds.into())).await;
        let used = cpu_us(&self.processes.members).saturating_sub(before);
        let reports = self.tally.repeated_reports.get();
        self.tally.is_repeating.send_replace(false);
        let each = round(ratio(used as f64, reports as f64));
        Ok(json!({"reports": reports, "report_pod_bytes": pod_bytes, "report_cpu_us": each}))
    }

    /// Changes the template of one Deployment after another, so that pods are due at the rate.
    async fn roll_out(&self) -> Result<Value, Failure> {
        let mut caller = self.caller();
        let before = revision(&mut caller).await;
        let began = rt::now();
        let wanted = self.flags.rate as usize * self.flags.rollout_seconds as usize;
        let due = |pods: usize| began.after(Duration::from_secs(pods as u64) / self.flags.rate);
        let mut pods = 0;
        let mut generations = BTreeMap::new();
        for deployment in self.plan.deployments.iter().cycle() {
            if pods >= wanted {
                break;
            }
            self.set_step(&format!("{pods} of {wanted} pods are due"));
            rt::sleep_until(due(pods)).await;
            let PlannedDeployment { namespace, name, replicas, .. } = deployment;
            if let Some(earlier) = generations.get(name) {
                self.await_complete(deployment, *earlier).await;
            }

            let metadata = json!({"annotations": {"rollout": pods.to_string()}});
            let patch = json!({"spec": {"template": {"metadata": metadata}}});
            let path = format!("{}/{name}", objects::deployments_path(namespace));
            let patched = caller.patch(&path, &patch).await?;
            generations.insert(name, patched["metadata"]["generation"].as_u64().unwrap_or(0));
            pods += replicas;
        }

        while !generations.is_empty() {
            self.set_step(&format!("waiting for {} Deployments", generations.len()));
            rt::sleep(POLL).await;
            let observed = self.observer.lock();
            generations.retain(|name, generation| !observed.is_complete(name, *generation));
        }
        self.rollout.set(before.map(|revision| (revision, pods)));
        let delay = rt::now().since(due(pods)).as_secs_f64();
        Ok(json!({"rollout_pods": pods, "rollout_delay_seconds": round(delay)}))
    }

    /// Watches all pods from the revision before the rollout, until it has seen each new one.
    async fn resume_watch(&self) -> Result<Value, Failure> {
        let missing = || Failure::new("the revision before the rollout is unknown", SEE_LOGS);
        let (from, pods) = self.rollout.get().ok_or_else(missing)?;
        self.set_step(&format!("watching from revision {from}"));
        let selector = format!("fieldSelector=metadata.namespace!%3D{PROBE_NAMESPACE}");
        let path = format!("/api/v1/pods?watch=true&resourceVersion={from}&{selector}");

        let added = Cell::new(0);
        let mut events = 0;
        let mut line = Vec::new();
        let read = |data: &[u8]| {
            for piece in data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if piece.ends_with(b"\n") {
                    events += 1;
                    added.set(added.get() + usize::from(line.starts_with(br#"{"type":"ADDED""#)));
                    line.clear();
                }
            }
        };
        let watching = async { _ = self.caller().stream(&path, read).await };
        rt::race(watching, until(|| added.get() >= pods)).await;
        if added.get() < pods {
            let what = format!("the watch has ended after {} of {pods} new pods", added.get());
            return Err(Failure::new(what, SEE_LOGS));
        }
        Ok(json!({"resumed_events": events}))
    }

    /// The nodes that have no session with the member of this index.
    async fn survivors(&self, index: usize) -> Result<BTreeSet<String>, Failure> {
        let status = self.caller().get("/rutter/v1/status").await?;
        let member = format!("m{}", index + 1);
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let others = nodes.filter(|node| node["session"]["member"] != member);
        Ok(others.filter_map(|node| Some(node["name"].as_str()?.into())).collect())
    }

    /// Prefers a node that will keep its session in the failover.
    async fn choose_probe_host(&self) -> Result<&str, Failure> {
        let leader = self.leadership().await.map_or(0, |leader| leader.index);
        let survivors = self.survivors(leader).await?;
        let host = self.fleet.probe_candidates.iter().max_by_key(|name| survivors.contains(*name));
        let host = host.expect("at most half of the nodes are agents");
        self.fleet.probe_host.replace(host.clone());
        Ok(host)
    }

    async fn probe_survivors(&self, index: usize) -> Result<(), Failure> {
        let all = self.survivors(index).await?;
        let hosts = self.plan.with_role(NodeRole::Protocol).map(|node| node.name.clone());
        let hosts: Vec<_> = hosts.filter(|name| all.contains(name)).collect();
        eprintln!("{} nodes have their session with another member", all.len());
        *self.probes.survivors.lock() = (!hosts.is_empty()).then_some(Survivors { all, hosts });

        let mut probes = Probe::ALL.to_vec();
        probes.retain(|probe| {
            *probe != Probe::Readiness || self.probes.uses(&self.fleet.probe_host.borrow())
        });
        self.probes.enable(&probes);
        Ok(())
    }

    async fn run_daemon_set(&self) -> Result<(), Failure> {
        let mut caller = self.caller();
        let nodes = self.plan.nodes.len() as u64;
        let daemon_set = objects::daemon_set(&self.plan.deployments[0].namespace);
        caller.create(&daemon_set).await?;
        loop {
            let object = caller.get(&format!("{}/daemon", daemon_set.0)).await?;
            let available = object["status"]["numberAvailable"].as_u64().unwrap_or(0);
            if available >= nodes {
                return Ok(());
            }
            self.set_step(&format!("{available} of {nodes} daemon pods are available"));
            rt::sleep(POD_PROBE_PAUSE).await;
        }
    }

    /// The killed member stays down.
    async fn kill_leader(&self) -> Result<Value, Failure> {
        let leader = self.leadership().await;
        let leader = leader.ok_or_else(|| Failure::new("the cluster has no leader", SEE_LOGS))?;
        self.probe_survivors(leader.index).await?;
        let pid = self.processes.members[leader.index];
        let mut synced = self.tally.sessions_synced.get();
        let began = rt::now();
        self.killed.set(Some(pid));
        kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL)
            .map_err(|error| Failure::new(format!("cannot kill the leader: {error}"), SEE_LOGS))?;

        self.set_step("waiting until the protocol nodes have reconnected");
        let all = (self.plan.nodes.len() - self.fleet.proxies.len()) as u64;
        // By then, every node has noticed the loss.
        let noticed = began.after(link::limits::IDLE_MAX + link::limits::KEEP_ALIVE);
        let mut reconnected = Duration::ZERO;
        while rt::now() < noticed || self.sessions() < all {
            rt::sleep(POLL).await;
            if std::mem::replace(&mut synced, self.tally.sessions_synced.get()) != synced {
                reconnected = rt::now().since(began);
            }
        }

        self.set_step("waiting for the grace period, and until all nodes are Ready");
        rt::sleep_until(began.after(FAILOVER_MIN)).await;
        until(|| self.observer.lock().ready_nodes.len() == self.all_nodes()).await;
        Ok(json!({"reconnect_seconds": round(reconnected.as_secs_f64())}))
    }

    async fn cut_off(&self) {
        self.set_step("waiting until the remote nodes are NotReady");
        self.fleet.cut_off();
        for node in self.plan.with_role(NodeRole::Remote) {
            until(|| !self.observer.lock().ready_nodes.contains(&node.name)).await;
        }

        self.set_step("probing while their endpoints are removed");
        let lost = self.plan.with_role(NodeRole::Remote).count();
        rt::sleep(PROBING_PER_LOST_NODE * u32::try_from(lost).unwrap_or(u32::MAX)).await;
    }

    /// Waits for the work that a phase has caused, so that it does not count for the next one.
    async fn settle(&self) {
        let mut caller = self.caller();
        let mut before = revision(&mut caller).await.unwrap_or(0);
        loop {
            rt::sleep(QUIET_WINDOW).await;
            let after = revision(&mut caller).await.unwrap_or(before);
            let writes = after.saturating_sub(before);
            let running = self.probes.running();
            if writes <= QUIET_REVISIONS_MAX && running.is_empty() {
                return;
            }
            self.set_step(&format!(
                "settling at {writes} writes a second, with probes {running:?}"
            ));
            before = after;
        }
    }

    /// Samples memory and prints the progress. Returns only if the run cannot go on.
    async fn supervise(&self, phase: Phase, meter: &mut PhaseMeter<'_>) -> Failure {
        let began = rt::now();
        let mut printed = rt::now();
        loop {
            meter.sample_memory();
            if let Some(failure) = self.lost_process().or_else(|| self.probes.take_failure()) {
                return failure;
            }
            if available_memory().is_some_and(|bytes| bytes < MEMORY_LEFT_BYTES_MIN) {
                let what = format!("the machine has no memory left: {}", self.progress());
                return Failure::new(what, "choose a smaller size, or fewer --agents");
            }
            if rt::now().since(printed) >= PROGRESS_EVERY {
                printed = rt::now();
                let seconds = printed.since(began).as_secs();
                eprintln!("{} {seconds} s: {}", phase.name(), self.progress());
            }
            rt::sleep(MEMORY_EVERY).await;
        }
    }

    fn lost_process(&self) -> Option<Failure> {
        let members = (1..).map(|number| format!("m{number}")).zip(&self.processes.members);
        let real_node = self.processes.real_node.iter().map(|pid| (REAL_NODE.to_owned(), pid));
        let is_lost = |pid: u32| resident(pid) == 0 && self.killed.get() != Some(pid);
        let (name, _) = members.chain(real_node).find(|(_, pid)| is_lost(**pid))?;
        let line = last_line(&self.home.join(format!("{name}.log")));
        Some(Failure::new(format!("the process {name} has exited: {line}"), SEE_LOGS))
    }

    fn progress(&self) -> String {
        let observed = self.observer.lock();
        let memory = self.processes.members.iter().map(|pid| resident(*pid)).max().unwrap_or(0);
        format!(
            "{}; {} of {} nodes Ready, {} of {} Deployments complete, {} agents behind; protocol \
             nodes have {} sessions, started {} pods, received {:.0} MiB; largest member {:.0} MiB",
            self.step.borrow(),
            observed.ready_nodes.len(),
            self.all_nodes(),
            observed.complete_deployments(),
            self.plan.deployments.len(),
            self.probes.agents_behind(),
            self.sessions(),
            self.tally.pods_started.get(),
            self.tally.bytes.get() as f64 / MIB,
            memory as f64 / MIB,
        )
    }

    fn count_lost_nodes(&self, phase: Phase, result: &mut Value) {
        let mut lost = std::mem::take(&mut self.observer.lock().lost_nodes);
        if phase == Phase::CutOff {
            let remote = self.plan.with_role(NodeRole::Remote);
            result["cut_off_not_ready"] =
                remote.filter(|node| lost.remove(&node.name)).count().into();
        }
        result["not_ready"] = lost.len().into();
    }

    /// `None` if no member names a leader in time.
    async fn leadership(&self) -> Option<Leadership> {
        let mut caller = self.caller();
        let asking = async {
            loop {
                let status = caller.get("/rutter/v1/status").await.ok()?;
                let number = status["leader"].as_str().and_then(|name| name.strip_prefix('m'));
                if let Some(number) = number.and_then(|number| number.parse::<usize>().ok()) {
                    return Some(Leadership { term: status["term"].as_u64()?, index: number - 1 });
                }
                rt::sleep(POD_PROBE_PAUSE).await;
            }
        };
        rt::timeout(ANSWER_MAX, asking).await.flatten()
    }

    /// A client that begins with a member which is running.
    fn caller(&self) -> Caller {
        let is_running = |pid: &u32| self.killed.get() != Some(*pid);
        Caller::new(&self.members, self.processes.members.iter().position(is_running).unwrap_or(0))
    }

    fn set_step(&self, step: &str) {
        self.step.replace(step.to_owned());
    }

    fn all_nodes(&self) -> usize {
        self.plan.nodes.len() + usize::from(self.processes.real_node.is_some())
    }

    /// The protocol nodes that have a session and all their objects.
    fn sessions(&self) -> u64 {
        self.tally.sessions_synced.get().saturating_sub(self.tally.sessions_lost.get())
    }
}

async fn revision(caller: &mut Caller) -> Option<u64> {
    let list = caller.get(&objects::lease().0).await.ok()?;
    list["metadata"]["resourceVersion"].as_str()?.parse().ok()
}

async fn await_account(caller: &mut Caller, namespace: &str) -> Result<(), Failure> {
    let account = format!("{}/default", objects::core_path(namespace, "serviceaccounts"));
    while caller.get(&account).await?["metadata"]["uid"].is_null() {
        rt::sleep(POLL).await;
    }
    Ok(())
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        rt::sleep(POLL).await;
    }
}
