//! One run: forms the cluster, runs the workloads under faults, lets the cluster recover, and
//! checks the invariants.
//!
//! # How it works
//!
//! `run_phases` is the script of a run, and is itself a simulated task:
//!
//! 1. The cluster forms, without faults.
//! 2. In the fault phase, the clients work while faults begin and end.
//! 3. All faults end, and the cluster must converge within a time limit.
//! 4. The converged cluster is left alone, and must write nothing.
//!
//! `run_world` drives the executor until the script has ended, and collects the evidence. The
//! script reports no violation itself. It only records what has happened, and `run_scenario` gives
//! that to the invariants afterwards. So a check cannot change the run that it judges.
use super::evidence::{ApiWatches, Evidence, PodCare, ServiceEvidence, Transition, idle_period};
use super::evidence::{commands, counters};
use super::faults::{self, FaultTarget, permanent};
use super::harness::Harness;
use super::harness::addresses::{CLIENTS, LOG_WATCHERS, WATCH_SELECTORS, WATCHERS};
use super::harness::watch_client::ApiWatcher;
use super::harness::{convergence, service};
use super::scenario::Scenario;
use super::scenario::expectations;
use super::workloads::log_watch::LogWatcher;
use super::workloads::{Counts, WorkloadClient, log, slow_deletions, timers};
use super::{invariants, workloads};
use crate::adapters::cloud::{IDLE_SECONDS, SimulatedCloud};
use crate::adapters::disk::Files;
use crate::evidence::log::{LogEvidence, Recovery, Violation};
use crate::world::clock::Nanos;
use crate::world::log_capture::{self, CaptureMode};
use crate::world::polling::{POLL_INTERVAL, until};
use crate::world::trace::{Node, Trace};
use crate::world::watchdog::Stuck;
use crate::world::{Step, World};
use consensus::Logged;
use model::command::{Change, Command};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const SECOND: Nanos = 1_000_000_000;
/// The limit of a run's virtual time, in addition to its fault phase.
pub(crate) const RUN_MAX: Nanos = 3_600 * SECOND;
/// Time limits for forming and for converging. A container's restart backoff alone can take five
/// minutes.
const FORM_MAX: Duration = Duration::from_secs(120);
const CONVERGE_MAX: Duration = Duration::from_secs(900);
/// Without nodes: the time limit for an election after the last fault, and then for all members to
/// catch up.
const MEMBERS_RECOVERY_MAX: Duration = Duration::from_secs(60);
/// The timers of a suspended member stood still. After it resumes, it needs this long to finish the
/// writes that it began, and to follow the jump of its wall clock.
const RESUME_MAX: Duration = Duration::from_secs(40);
/// The largest error that a seed draws for a clock without a fault.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(2);

/// The client that writes before and after the workloads.
const SETUP_CLIENT: Node = Node(299);

/// Optional data to capture during a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Capture {
    /// Keeps a window of trace events that starts after this event number.
    pub window: Option<u64>,
    /// How to handle the log lines of the processes.
    pub records: CaptureMode,
    /// Keeps the files on the members' disks at the end.
    pub disks: bool,
}

/// One run's result.
#[derive(Clone, Debug)]
pub struct Run {
    pub violations: Vec<Violation>,
    pub trace: Trace,
    pub evidence: Evidence,
    /// Virtual time at the end.
    pub time: Nanos,
    /// The number of polls and timers.
    pub steps: u64,
    pub faults: u64,
    /// Messages delivered and lost.
    pub messages: (u64, u64),
    /// The last log lines of each process, if they were captured.
    pub lines: Vec<(Node, Vec<String>)>,
    /// Coverage counters.
    pub coverage: BTreeMap<&'static str, u64>,
    /// The files of each member, by member name, if they were captured.
    pub disks: BTreeMap<String, Files>,
}

impl Run {
    /// Returns the result of a run that the watchdog gave up on.
    pub(crate) fn stuck(stuck: &Stuck) -> Self {
        Self {
            violations: vec![Violation::new(invariants::NO_PANIC_NO_LIVELOCK, stuck.to_string())],
            trace: Trace::default(),
            evidence: Evidence::default(),
            time: stuck.time,
            steps: 0,
            faults: 0,
            messages: (0, 0),
            lines: Vec::new(),
            coverage: BTreeMap::new(),
            disks: BTreeMap::new(),
        }
    }
}

/// The result of the recovery phase.
#[derive(Default)]
struct RecoveryResult {
    recovery: Recovery,
    convergence_error: Option<String>,
    idle_writes: Vec<String>,
    timers: Vec<(&'static str, bool)>,
    pod_care: Vec<PodCare>,
    service: ServiceEvidence,
}

/// Runs a scenario in the calling thread. The thread should be new, because thread-local state
/// would leak between runs.
#[must_use]
pub(crate) fn run_scenario(scenario: &Scenario, capture: Capture) -> Run {
    let world = World::new(scenario.seed, scenario.order);
    world.with_trace(|trace| trace.window = capture.window);
    let harness = Harness::new(&world, scenario);
    let ((mut evidence, steps, messages), lines) =
        log_capture::capture(&world, capture.records, || run_world(&world, &harness, scenario));
    let disks = if capture.disks { harness.disks() } else { BTreeMap::new() };
    evidence.members.panics = world.panics();
    evidence.members.fold();
    if let Some(recovery) = harness.recovery_evidence() {
        evidence.begin_at(recovery);
    }
    evidence.commands = commands::read(&evidence.members);
    let mut violations = invariants::check(&evidence);
    let trace = world.with_trace(|trace| trace.clone());
    let time = world.time();
    // The tasks and the world refer to each other. Dropping the tasks breaks the reference cycle.
    world.enter(|| world.clear());
    let mut coverage = counters::count(scenario, &evidence, time);
    coverage.extend(harness.disk_counters());
    harness.forget_processes();
    violations.extend(expectations::check(&scenario.expected, &coverage));
    let faults = scenario.plan.len() as u64;
    Run { violations, trace, evidence, time, steps, faults, messages, lines, coverage, disks }
}

/// Drives the executor until the run's phases are over. Returns the evidence, the number of steps,
/// and the numbers of delivered and lost messages. A run that ends in a livelock or exceeds its
/// time still returns its evidence, so that the invariants can report it.
fn run_world(world: &World, harness: &Harness, scenario: &Scenario) -> (Evidence, u64, (u64, u64)) {
    let watches = ApiWatches::default();
    let counts = Counts::default();
    let over = Arc::new(AtomicBool::new(false));
    let found = Arc::new(Mutex::new(RecoveryResult::default()));

    // The phases must sleep in virtual time, so they run as a task. It belongs to node 0, which no
    // fault touches, and hands its result over through `found`.
    {
        let harness = harness.clone();
        let scenario = scenario.clone();
        let watches = watches.clone();
        let counts = counts.clone();
        let over = over.clone();
        let found = found.clone();
        world.spawn_on(Node::default(), "scenario", async move {
            let what = run_phases(&harness, &scenario, &watches, &counts).await;
            *found.lock() = what;
            over.store(true, Ordering::Relaxed);
        });
    }

    // Members have the numbers below `CLIENTS`. Each is observed after every poll of its tasks, so
    // that the invariants also see a state that has lasted only for a moment.
    let mut steps = 0;
    let last = world.run(RUN_MAX + scenario.size.fault_phase_millis * 1_000_000, |step| {
        steps += 1;
        if let Step::Ran(node) = step
            && (1..CLIENTS).contains(&node.0)
        {
            harness.observe(node);
        }
        over.load(Ordering::Relaxed)
    });

    // Collect the evidence. Calls into the members need the world, because they use `rt`.
    let RecoveryResult { recovery, convergence_error, idle_writes, timers, pod_care, service } =
        std::mem::take(&mut *found.lock());
    let livelock = match last {
        Step::Livelock(task) => Some(task.to_owned()),
        _ => None,
    };
    let logs = world.enter(|| harness.logs());
    let history = harness.recorder.with(std::mem::take);
    let members = LogEvidence {
        history,
        logs,
        recovery,
        livelock,
        diverged: harness.diverged(),
        begun: harness.initial_state(),
        ..LogEvidence::default()
    };
    // These are all runs of containers, on all machines.
    let lives = harness.machines().values().flat_map(|machine| machine.lives()).collect();
    let count = |number: &AtomicU64| number.load(Ordering::Relaxed);

    // Some faults make things legitimate that would otherwise be violations, such as an expired
    // watch or token. The evidence tells the invariants which of them this run had.
    let clocks_were_wrong = faults::MOVE_CLOCKS.iter().any(|fault| scenario.has_fault(fault));
    let evidence = Evidence {
        members,
        watches: watches.with(std::mem::take),
        watches_may_expire: scenario.keep_bytes.is_some()
            || harness.replaced()
            || harness.damages_history(),
        clocks_were_wrong,
        tokens_may_expire: clocks_were_wrong || scenario.has_fault(&faults::ROTATE_AUTHORITY),
        stale_services: harness.stale_services(),
        storage: world.enter(|| harness.storage_evidence()),
        api_calls: harness.api_calls.take(),
        lives,
        volume_uses: harness
            .volumes()
            .into_iter()
            .map(|(node, volumes)| (node, volumes.uses()))
            .collect(),
        mounts: harness.mount_events(),
        cloud: harness.cloud.as_ref().map(SimulatedCloud::history),
        process_events: harness.process_events(),
        convergence_error,
        idle_writes,
        timers,
        pod_care,
        service,
        versions: harness.versions(),
        sessions: harness.session_evidence(),
        answered: count(&counts.answered),
        unanswered: count(&counts.unanswered),
        ..Evidence::default()
    };
    (evidence, steps, harness.network.counts())
}

/// Leads the cluster through the phases of a run: forming, faults, recovery and rest. No phase
/// fails the run by itself. The result says what was observed, and the invariants judge it.
async fn run_phases(
    harness: &Harness,
    scenario: &Scenario,
    watches: &ApiWatches,
    counts: &Counts,
) -> RecoveryResult {
    let nodes = usize::from(scenario.size.nodes);
    if let Err(error) = form(harness, nodes).await {
        return RecoveryResult {
            // `false` says that no final write has succeeded.
            recovery: observe_recovery(harness, false),
            convergence_error: Some(format!("the cluster did not form: {error}")),
            ..RecoveryResult::default()
        };
    }
    let mut worker = WorkloadClient::new(SETUP_CLIENT, harness, scenario, counts, watches);

    // Objects with timers must exist before the clocks go wrong, to show that they work afterwards.
    let has_timers = nodes > 0 && scenario.has_fault(&faults::WRONG_CLOCKS);
    if has_timers {
        timers::create(&mut worker).await;
    }

    // The fault phase. If some faults are permanent, the cluster must serve while they last, so
    // that is observed at the same time.
    let working = start_clients(harness, scenario, watches, counts);
    harness.set_failure_rates(scenario.failure_rates);
    schedule_faults(harness, scenario);
    // For node 0, `Up` and `Down` mark the beginning and the end of the fault phase.
    harness.record_event(Node::default(), Transition::Up);
    let (end, service) =
        futures::future::join(await_faults(harness, scenario), service::observe(harness)).await;

    // The recovery. The cluster can come to rest only after the last write, so the clients, an
    // upgrade and a member that was suspended must finish first.
    harness.heal();
    harness.record_event(Node::default(), Transition::Down);
    let done = until(CONVERGE_MAX, || {
        harness.restart_failed();
        let is_done = working.load(Ordering::Relaxed) == 0 && !harness.is_upgrading();
        if is_done { Ok(()) } else { Err("clients".into()) }
    });
    // The clients' own timeouts bound this wait.
    let _ = done.await;
    if scenario.has_fault(&faults::SUSPEND) {
        rt::sleep(RESUME_MAX).await;
    }
    let timers =
        if has_timers { timers::observe(harness, &mut worker, end).await } else { Vec::new() };
    let pod_care = match scenario.has_workload(slow_deletions::WORKLOAD.name) {
        true => slow_deletions::observe(harness, &mut worker).await,
        false => Vec::new(),
    };
    // `wrote` says whether the cluster has accepted a write after the faults.
    let (wrote, mut converged) = if scenario.size.members_only() {
        recover_members(harness, worker).await
    } else {
        recover_cluster(harness, worker).await
    };

    // The rest. A write now shows a loop, such as two controllers that undo each other's work.
    let idle_writes = if converged.is_ok() {
        watch_for_writes(harness, idle_period(scenario.size)).await
    } else {
        Vec::new()
    };
    // Retention reads old files from time to time, so it can find bit rot only now.
    if converged.is_ok() && harness.reports_injected_damage() {
        let replaced = || {
            harness.restart_failed();
            convergence::check_members(harness)
        };
        converged = until(CONVERGE_MAX, replaced).await;
    }

    // Before the members are compared, they get time to fetch the history that they lack.
    if converged.is_ok() {
        harness.await_history().await;
        if !harness.equal() {
            // An entry for a controller's timer may be on its way to the followers.
            rt::sleep(POLL_INTERVAL).await;
        }
    }
    harness.record_divergence();
    RecoveryResult {
        recovery: observe_recovery(harness, wrote),
        convergence_error: converged.err(),
        idle_writes,
        timers,
        pod_care,
        service,
    }
}

/// Acts as the operator until the last fault has ended, and returns the time of that end.
async fn await_faults(harness: &Harness, scenario: &Scenario) -> rt::Instant {
    let plan = permanent::with_durations(&scenario.plan);
    let last = plan.iter().map(|step| step.at + step.lasts).max().unwrap_or(0);
    let end = rt::now().after(Duration::from_millis(last.max(scenario.size.fault_phase_millis)));
    while rt::now() < end {
        rt::sleep(POLL_INTERVAL).await;
        harness.record_divergence();
        harness.record_full_disks();
        harness.restart_failed();
    }
    end
}

/// Returns whether a write to the log succeeded, and whether the members then became equal.
async fn recover_members(
    harness: &Harness,
    mut worker: WorkloadClient,
) -> (bool, Result<(), String>) {
    let has_leader = || {
        harness.restart_failed();
        harness.leader().map(drop).ok_or_else(|| "no member leads".to_owned())
    };
    let wrote =
        until(MEMBERS_RECOVERY_MAX, has_leader).await.is_ok() && log::probe(&mut worker.log).await;
    await_log_time(harness).await;
    let converged = || {
        harness.restart_failed();
        convergence::check_members(harness)
    };
    (wrote, until(MEMBERS_RECOVERY_MAX, converged).await)
}

/// Waits until the log's time is not ahead of the wall clock. After wrong clocks, the leader sets
/// it back with an entry.
async fn await_log_time(harness: &Harness) {
    let is_on_time = || match harness.leader() {
        Some(leader) if leader.view().time() > rt::wall() + CLOCK_ERROR_MAX => Err(String::new()),
        _ => Ok(()),
    };
    // The invariants report a time that stays ahead.
    let _ = until(MEMBERS_RECOVERY_MAX, is_on_time).await;
}

/// Returns whether writes through the API succeeded, and whether the cluster then converged.
async fn recover_cluster(
    harness: &Harness,
    mut worker: WorkloadClient,
) -> (bool, Result<(), String>) {
    await_log_time(harness).await;
    let began = rt::now();
    let mut wrote = false;
    while !wrote && rt::now().since(began) < CONVERGE_MAX {
        wrote = worker.prepare_convergence().await
            && (!harness.was_recovered() || workloads::volumes::clean_up(&mut worker).await);
        rt::sleep(POLL_INTERVAL).await;
        harness.restart_failed();
    }
    let converged = || {
        harness.restart_failed();
        convergence::check(harness)
    };
    let mut result = until(CONVERGE_MAX, converged).await;
    // An idle node with pods is drained only after a while, and then the next one.
    let revision = || harness.view().map(|view| view.revision());
    while result.is_ok() && harness.has_added_machines() && rt::now().since(began) < CONVERGE_MAX {
        let before = revision();
        rt::sleep(Duration::from_secs((3 * IDLE_SECONDS).into())).await;
        if revision() == before {
            break;
        }
        result = until(CONVERGE_MAX, converged).await;
    }
    // A backup may contain pods that fit nowhere. The scheduler delays the last update of their
    // message.
    let unbound = |pod: &Arc<model::object::Object>| {
        pod.facet.field("spec.nodeName").is_none_or(str::is_empty)
    };
    if harness.view().is_some_and(|view| view.list("pods", None).any(unbound)) {
        rt::sleep(2 * Duration::from_millis(scheduler::limits::MESSAGE_MILLIS)).await;
    }
    (wrote, result)
}

/// Starts the members, then the agents, and waits until all are ready.
pub(crate) async fn form(harness: &Harness, nodes: usize) -> Result<(), String> {
    for node in harness.members() {
        // Members join one at a time, so that their ids are assigned in order.
        harness.start(node);
        until(FORM_MAX, || {
            harness
                .member(node)
                .map(|_| ())
                .ok_or_else(|| format!("member {} did not join", node.0))
        })
        .await?;
    }
    let members = harness.members().len();
    until(FORM_MAX, || {
        let membership = harness.leader().map(|leader| leader.members()).unwrap_or_default();
        let voters = membership.iter().filter(|membership_entry| membership_entry.voter).count();
        let run = harness.members().iter().filter(|node| harness.member(**node).is_some()).count();
        if voters == members && run == members {
            Ok(())
        } else {
            Err(format!("{voters} of {members} members vote"))
        }
    })
    .await?;
    if nodes == 0 {
        let created = log::create_namespaces(&mut harness.log_client(SETUP_CLIENT)).await;
        return if created { Ok(()) } else { Err("the first write failed".into()) };
    }
    harness.start_cloud();
    harness.heal();
    until(FORM_MAX, || match harness.view() {
        Some(view) => convergence::check_nodes(&view, nodes, harness.exempt()),
        None => Err("no member leads".into()),
    })
    .await
}

fn observe_recovery(harness: &Harness, wrote: bool) -> Recovery {
    Recovery { leader: harness.leader().is_some(), wrote, members: harness.final_states() }
}

/// Returns whether the command only deletes Events. They expire after an hour even in an idle
/// cluster (kube-apiserver's `--event-ttl`).
fn only_expires_events(command: &Command) -> bool {
    command
        .writes
        .iter()
        .all(|write| &*write.key.resource == "events" && write.change == Change::Delete)
}

/// Returns whether the command only writes Events of the ingress proxy, which repeats the Event
/// about an invalid Secret every five minutes.
fn repeats_ingress_event(command: &Command) -> bool {
    command.actor.ends_with(":rutter-ingress")
        && command.writes.iter().all(|write| &*write.key.resource == "events")
}

/// Waits, and describes the commands that the idle cluster wrote in that time.
async fn watch_for_writes(harness: &Harness, period: Duration) -> Vec<String> {
    let Some(before) = harness.view().map(|view| view.index()) else {
        return vec!["no member leads".into()];
    };
    rt::sleep(period).await;
    let Some(leader) = harness.leader() else { return vec!["no member leads any more".into()] };
    let lines = leader.log(before + 1, leader.view().index()).unwrap_or_default();
    let is_unexpected =
        |command: &Command| !only_expires_events(command) && !repeats_ingress_event(command);
    let entries = lines.into_iter().filter_map(|line| match line.what {
        Logged::Entry(entry) => Some(entry),
        _ => None,
    });
    let commands = entries.flat_map(|entry| entry.commands);
    commands.filter(is_unexpected).map(|command| describe_command(&command)).collect()
}

/// Names the author of a command and the objects that it writes.
fn describe_command(command: &Command) -> String {
    let keys: Vec<String> = command.writes.iter().map(|write| write.key.to_string()).collect();
    format!("{} ({}): {} {}", command.actor, command.agent, keys.join(" "), command.note)
}

/// Starts clients and watchers. Returns a counter of the clients that are still running. The
/// recovery waits until it is zero.
pub(crate) fn start_clients(
    harness: &Harness,
    scenario: &Scenario,
    watches: &ApiWatches,
    counts: &Counts,
) -> Arc<AtomicU64> {
    let working = Arc::new(AtomicU64::new(
        scenario.client_groups.iter().map(|group| u64::from(group.count)).sum(),
    ));

    // Each client is a host of its own, and works for the length of the fault phase.
    let client_groups = scenario
        .client_groups
        .iter()
        .flat_map(|group| (0..group.count).map(|_| group.workload.as_str()));
    for (number, work) in (1..).zip(client_groups) {
        let Ok(work) = workloads::find(work) else { continue };
        let node = Node(CLIENTS + number);
        let worker = WorkloadClient::new(node, harness, scenario, counts, watches);
        let working = working.clone();
        let span = Duration::from_millis(scenario.size.fault_phase_millis);
        let pause = scenario.pause;
        harness.world.spawn_on(node, "client", async move {
            worker.work(work, rt::now().after(span), pause).await;
            working.fetch_sub(1, Ordering::Relaxed);
        });
    }

    // Watchers are not counted. They run until the end, so that the invariants can compare what
    // they have received with the whole log.
    if !scenario.size.members_only() {
        for (number, label) in (1..).zip(WATCH_SELECTORS) {
            let node = Node(WATCHERS + number);
            harness.world.spawn_on(
                node,
                "watcher",
                ApiWatcher::of_pods(harness.api_client(node), watches, label).work(),
            );
        }
    }
    if scenario.has_workload(workloads::ingress::WORKLOAD.name) {
        harness.start_ingress();
    }
    if scenario.uses_log_endpoints() {
        for node in LOG_WATCHERS {
            let watcher =
                LogWatcher::new(node, &harness.world, &harness.log_endpoints, &harness.recorder);
            harness.world.spawn_on(
                node,
                "log watcher",
                watcher.work(harness.initial_state().view().revision()),
            );
        }
    }
    working
}

/// Starts a task for each fault of the plan, which begins the fault at its time and later ends it.
pub(crate) fn schedule_faults(harness: &Harness, scenario: &Scenario) {
    let active: Arc<Mutex<BTreeMap<usize, faults::PlannedFault>>> = Arc::default();
    for (number, step) in permanent::with_durations(&scenario.plan).into_iter().enumerate() {
        let here = harness.clone();
        let active = active.clone();
        harness.world.spawn_on(Node::default(), "fault", async move {
            rt::sleep(Duration::from_millis(step.at)).await;
            (step.fault.begin)(&here, &step);
            active.lock().insert(number, step.clone());
            rt::sleep(Duration::from_millis(step.lasts)).await;
            let others: Vec<faults::PlannedFault> = {
                let mut active = active.lock();
                active.remove(&number);
                active.values().filter_map(|other| other.rest_after(&step)).collect()
            };
            (step.fault.undo)(&here, &step);
            // `undo` may have reset a state that an overlapping fault still needs.
            for other in &others {
                (other.fault.begin)(&here, other);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::command::{CommandId, Condition, Write};
    use model::object::key::Key;
    use model::revision::Revision;

    #[test]
    fn an_idle_cluster_may_only_delete_events() {
        let command = |writes: &[(&str, Change)]| {
            let write = |(resource, change): &(&str, Change)| Write {
                key: Key::new(resource, "default", "a"),
                condition: Condition::Exists,
                change: change.clone(),
            };
            Command {
                id: CommandId(1),
                actor: "a".into(),
                agent: "b".into(),
                cause: Revision(0),
                read: Revision(0),
                read_index: 0,
                note: "".into(),
                writes: writes.iter().map(write).collect(),
            }
        };
        let put = || {
            Change::Put(crate::harness::log_client::body(
                &Key::new("events", "default", "a"),
                CommandId(1),
            ))
        };
        assert!(only_expires_events(&command(&[
            ("events", Change::Delete),
            ("events", Change::Delete)
        ])));
        assert!(
            !only_expires_events(&command(&[("events", put())]))
                && !only_expires_events(&command(&[("pods", Change::Delete)]))
        );
        assert!(!only_expires_events(&command(&[
            ("events", Change::Delete),
            ("pods", Change::Delete)
        ])));
    }
}
