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
use super::faults::{self, FaultTarget, PlannedFault, permanent};
use super::harness::Harness;
use super::harness::addresses::{CLIENTS, LOG_WATCHERS, WATCH_SELECTORS, WATCHERS};
use super::harness::storage::FETCH_MAX;
use super::harness::watch_client::ApiWatcher;
use super::harness::{convergence, missed_work, service};
use super::scenario::Scenario;
use super::scenario::expectations;
use super::workloads::log_watch::LogWatcher;
use super::workloads::{Counts, WorkloadClient, log, slow_deletions, timers};
use super::{invariants, workloads};
use crate::adapters::cloud::{IDLE_SECONDS, SimulatedCloud};
use crate::adapters::disk::Files;
use crate::evidence::counterexample::{Counterexample, Onset};
use crate::evidence::log::{LogEvidence, Recovery};
use crate::evidence::violation::Violation;
use crate::world::clock::{Nanos, Timed};
use crate::world::log_capture::{self, CaptureMode};
use crate::world::marks::{MarkRecorder, ReachedMarks};
use crate::world::polling::{POLL_INTERVAL, until, until_timed};
use crate::world::trace::{Node, Trace};
use crate::world::watchdog::Stuck;
use crate::world::{Step, World};
use consensus::Logged;
use model::command::{Change, Command};
use model::injected_bugs;
use nix::sys::time::TimeValLike;
use nix::time::ClockId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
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

/// The check for convergence can pass just after a change, while the controllers' reactions to it
/// are still on their way through a webhook or to the disk. They get this much of the idle period.
const LAST_REACTIONS: Duration = Duration::from_secs(1);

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
    /// The last log lines of each process, if they were captured.
    pub lines: Vec<(Node, Vec<String>)>,
    /// Coverage counters.
    pub coverage: BTreeMap<&'static str, u64>,
    /// The files of each member, by member name, if they were captured.
    pub disks: BTreeMap<String, Files>,
    /// The marks of rare states that it has reached.
    pub marks: ReachedMarks,
    /// How often it has reached the code of its injected bug.
    pub bug_reached: u64,
    /// Its real CPU time. Only this field differs between two runs of a scenario.
    pub cpu_millis: u64,
}

impl Run {
    /// Returns the result of a run that the watchdog gave up on.
    pub(crate) fn stuck(stuck: &Stuck) -> Self {
        let evidence = Evidence::default();
        let found = Counterexample { onset: Onset::Time(stuck.time), text: stuck.to_string() };
        Self {
            violations: vec![Violation::new(invariants::NO_PANIC_NO_LIVELOCK, found, &evidence)],
            trace: Trace::default(),
            evidence,
            time: stuck.time,
            steps: 0,
            faults: 0,
            lines: Vec::new(),
            coverage: BTreeMap::new(),
            disks: BTreeMap::new(),
            marks: ReachedMarks::default(),
            bug_reached: 0,
            cpu_millis: 0,
        }
    }
}

/// The result of the recovery phase.
#[derive(Default)]
struct RecoveryResult {
    recovery: Recovery,
    convergence_error: Option<Timed<String>>,
    idle_writes: Vec<Counterexample>,
    timers: Vec<(&'static str, Timed<bool>)>,
    pod_care: Vec<PodCare>,
    missed_work: Option<Timed<String>>,
    service: ServiceEvidence,
}

/// Runs a scenario in the calling thread. The thread should be new, because thread-local state
/// would leak between runs.
#[must_use]
pub(crate) fn run_scenario(scenario: &Scenario, capture: Capture) -> Run {
    injected_bugs::inject(scenario.bug);
    let world = World::new(scenario.seed, scenario.order);
    world.with_trace(|trace| trace.window = capture.window);
    if let CaptureMode::Until(end) = capture.records {
        world.with_trace(|trace| trace.last_until = Some(end));
    }
    let harness = Harness::new(&world, scenario);
    let marks = MarkRecorder::start(&world, scenario.rare_branches.clone());
    let ((mut evidence, steps), lines) = log_capture::capture(&world, capture.records, || {
        run_world(&world, &harness, scenario, &marks)
    });
    let marks = marks.finish();
    let bug_reached = injected_bugs::times_reached();
    let disks = if capture.disks { harness.disks() } else { BTreeMap::new() };
    evidence.members.panics = world.panics();
    evidence.members.fold();
    if let Some(recovery) = harness.recovery_evidence() {
        evidence.begin_at(recovery);
    }
    evidence.commands = commands::read(&evidence.members);
    let violations = invariants::check(&evidence).into_iter();
    let mut violations: Vec<_> =
        violations.map(|violation| violation.with_faults(&scenario.plan)).collect();
    let trace = world.with_trace(|trace| trace.clone());
    let time = world.time();
    // The tasks and the world refer to each other. Dropping the tasks breaks the reference cycle.
    world.enter(|| world.clear());
    let mut coverage = counters::count(scenario, &evidence, time);
    coverage.extend(harness.fault_counters());
    harness.forget_processes();
    violations.extend(expectations::check(&scenario.expected, &coverage));
    let faults = scenario.plan.len() as u64;
    Run {
        violations,
        trace,
        evidence,
        time,
        steps,
        faults,
        lines,
        coverage,
        disks,
        marks,
        bug_reached,
        cpu_millis: thread_cpu_millis(),
    }
}

/// Returns the CPU time of this thread so far.
fn thread_cpu_millis() -> u64 {
    let time = ClockId::CLOCK_THREAD_CPUTIME_ID.now().expect("a thread can read its own clock");
    time.num_milliseconds().unsigned_abs()
}

/// Drives the executor until the run's phases are over. Returns the evidence and the number of
/// steps. A run that ends in a livelock or exceeds its time still returns its evidence, so that the
/// invariants can report it.
fn run_world(
    world: &World,
    harness: &Harness,
    scenario: &Scenario,
    marks: &MarkRecorder,
) -> (Evidence, u64) {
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
        let marks = marks.clone();
        let over = over.clone();
        let found = found.clone();
        world.spawn_on(Node::default(), "scenario", async move {
            let what = run_phases(&harness, &scenario, &watches, &counts, &marks).await;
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
    let RecoveryResult {
        missed_work,
        recovery,
        convergence_error,
        idle_writes,
        timers,
        pod_care,
        service,
    } = std::mem::take(&mut *found.lock());
    let livelock = match last {
        Step::Livelock(task) => Some(Timed { time: world.time(), value: task.to_owned() }),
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
        oldest_retained: world.enter(|| harness.oldest_retained()),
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
        has_shutdowns: scenario.has_fault(&faults::SHUTDOWN),
        cloud_calls_may_be_late: !scenario.rare_branches.is_empty()
            || scenario.plan.iter().any(|step| step.fault.name != "cloud-throttled"),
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
        missed_work,
        hidden_stall: harness.hidden_stall(),
        stopped_by_copies: harness.stopped_by_copies(),
        kept_joint_membership: harness.kept_joint_membership(),
        write_periods: harness.write_periods(),
        versions: harness.versions(),
        sessions: harness.session_evidence(),
        answered: count(&counts.answered),
        unanswered: count(&counts.unanswered),
        ..Evidence::default()
    };
    (evidence, steps)
}

/// Leads the cluster through the phases of a run: forming, faults, recovery and rest. No phase
/// fails the run by itself. The result says what was observed, and the invariants judge it.
async fn run_phases(
    harness: &Harness,
    scenario: &Scenario,
    watches: &ApiWatches,
    counts: &Counts,
    marks: &MarkRecorder,
) -> RecoveryResult {
    let nodes = usize::from(scenario.size.nodes);
    if let Err(error) = form(harness, nodes).await {
        return RecoveryResult {
            recovery: observe_recovery(harness, Err(harness.world.time())),
            convergence_error: Some(Timed::now(format!("the cluster did not form: {error}"))),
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
    marks.begin_fault_phase(scenario.size.fault_phase_millis);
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
    let mut missed_work = None;
    if nodes > 0 {
        await_log_time(harness).await;
        missed_work::await_quiet(harness).await;
        missed_work = missed_work::find(harness, marks).await;
    }
    let writes_began = harness.world.time();
    // `wrote` says whether the cluster has accepted a write after the faults.
    let (wrote, mut converged) = if scenario.size.members_only() {
        recover_members(harness, worker).await
    } else {
        recover_cluster(harness, worker).await
    };

    // A controller whose command has failed in the last fault may pause this long before its retry.
    // If that only writes an Event, nothing else shows that it is still to come.
    if nodes > 0 {
        rt::sleep_until(end.after(control::limits::RETRY_MAX)).await;
    }

    // The rest. A write now shows a loop, such as two controllers that undo each other's work.
    let idle_writes = if converged.is_ok() {
        watch_for_writes(harness, idle_period(scenario.size)).await
    } else {
        Vec::new()
    };
    if nodes > 0 && converged.is_ok() && missed_work.is_none() {
        missed_work = missed_work::find(harness, marks).await;
    }
    // Retention reads old files from time to time, so it can find bit rot only now.
    if converged.is_ok() && harness.reports_injected_damage() {
        converged = await_convergence(harness, CONVERGE_MAX, convergence::check_members).await;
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
        recovery: observe_recovery(harness, if wrote { Ok(()) } else { Err(writes_began) }),
        missed_work,
        convergence_error: converged.err(),
        idle_writes,
        timers,
        pod_care,
        service,
    }
}

/// Acts as the operator until the last fault has ended, and returns the time of that end.
async fn await_faults(harness: &Harness, scenario: &Scenario) -> rt::Instant {
    let end = rt::now().after(Duration::from_millis(scenario.faults_end_millis()));
    while rt::now() < end {
        rt::sleep(POLL_INTERVAL).await;
        harness.record_divergence();
        harness.record_full_disks();
        harness.restart_failed();
    }
    end
}

/// Returns whether a write to the log succeeded, and whether the members became equal before and
/// after it.
async fn recover_members(
    harness: &Harness,
    mut worker: WorkloadClient,
) -> (bool, Result<(), Timed<String>>) {
    let has_leader = || {
        harness.restart_failed();
        harness.leader().map(drop).ok_or_else(|| "no member leads".to_owned())
    };
    let has_leader = until(MEMBERS_RECOVERY_MAX, has_leader).await.is_ok();
    // A write would hide it if a member catches up only with the next entry.
    let mut idle =
        await_convergence(harness, MEMBERS_RECOVERY_MAX, convergence::check_members).await;
    if idle.is_ok() && !harness.damages_history() {
        idle = await_convergence(harness, FETCH_MAX, Harness::check_history).await;
    }

    let wrote = has_leader && log::probe(&mut worker.log).await;
    await_log_time(harness).await;
    let equal = await_convergence(harness, MEMBERS_RECOVERY_MAX, convergence::check_members).await;
    (wrote, idle.and(equal))
}

/// Acts as the operator until `check` passes. After `limit`, returns its last reason, with the time
/// since which that has held.
async fn await_convergence(
    harness: &Harness,
    limit: Duration,
    check: fn(&Harness) -> Result<(), String>,
) -> Result<(), Timed<String>> {
    let poll = || {
        harness.restart_failed();
        harness.record_availability();
        check(harness)
    };
    until_timed(limit, poll).await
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
) -> (bool, Result<(), Timed<String>>) {
    let began = rt::now();
    let mut wrote = false;
    while !wrote && rt::now().since(began) < CONVERGE_MAX {
        wrote = worker.prepare_convergence().await
            && (!harness.was_recovered() || workloads::volumes::clean_up(&mut worker).await);
        rt::sleep(POLL_INTERVAL).await;
        harness.restart_failed();
    }
    let mut result = await_convergence(harness, CONVERGE_MAX, convergence::check).await;
    // An idle node with pods is drained only after a while, and then the next one.
    let revision = || harness.view().map(|view| view.revision());
    while result.is_ok() && harness.has_added_machines() && rt::now().since(began) < CONVERGE_MAX {
        let before = revision();
        rt::sleep(Duration::from_secs((3 * IDLE_SECONDS).into())).await;
        if revision() == before {
            break;
        }
        result = await_convergence(harness, CONVERGE_MAX, convergence::check).await;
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

/// Returns the final state of the members. If no write has succeeded after the faults, `write` has
/// the time since which the run has waited for one.
fn observe_recovery(harness: &Harness, write: Result<(), Nanos>) -> Recovery {
    let failing_since = write.err().or_else(|| harness.record_availability());
    Recovery {
        leader: harness.leader().is_some(),
        wrote: write.is_ok(),
        failing_since: failing_since.unwrap_or_else(|| harness.world.time()),
        members: harness.final_states(),
    }
}

/// Returns whether the command only deletes objects that expire even in an idle cluster: Events
/// (kube-apiserver's `--event-ttl`), and the join tokens of machines that a cloud has added.
fn only_expires_objects(command: &Command) -> bool {
    let cleans_tokens = command.actor.ends_with(":token_cleaner");
    command.writes.iter().all(|write| {
        write.change == Change::Delete && (cleans_tokens || &*write.key.resource == "events")
    })
}

/// Returns whether the command only writes Events of the ingress proxy, which repeats the Event
/// about an invalid Secret every five minutes.
fn repeats_ingress_event(command: &Command) -> bool {
    command.actor.ends_with(":rutter-ingress")
        && command.writes.iter().all(|write| &*write.key.resource == "events")
}

/// Returns whether an entry up to `index` has this command, so that a later copy changes nothing. A
/// member that was cut off can learn a command's outcome while its own copy waits for a connection.
fn is_logged(command: &Command, member: &consensus::Member, index: u64) -> bool {
    let mut lines = (1..=index).rev().map_while(|index| member.log(index, index).ok()).flatten();
    lines.any(|line| {
        let Logged::Entry(entry) = line.what else { return false };
        entry.commands.iter().any(|earlier| earlier.id == command.id)
    })
}

/// Waits, and describes the commands that the idle cluster wrote in that time.
async fn watch_for_writes(harness: &Harness, period: Duration) -> Vec<Counterexample> {
    let now =
        |text: &str| Counterexample { onset: Onset::Time(harness.world.time()), text: text.into() };
    rt::sleep(LAST_REACTIONS).await;
    let Some(before) = harness.view().map(|view| view.index()) else {
        return vec![now("no member leads")];
    };
    // A member whose last batch of accesses has failed in a fault writes it again, after a timeout.
    let half = (period - LAST_REACTIONS) / 2;
    rt::sleep(half).await;
    let last_retry = harness.view().map_or(before, |view| view.index());
    rt::sleep(half).await;
    let Some(leader) = harness.leader() else { return vec![now("no member leads any more")] };
    let lines = leader.log(before + 1, leader.view().index()).unwrap_or_default();
    let is_unexpected = |command: &Command| {
        !only_expires_objects(command)
            && !repeats_ingress_event(command)
            && !is_logged(command, &leader, before)
    };
    // The members follow a corrected clock only after a while, so the log's time may still make one
    // jump, back or forward. A second would show a loop.
    let mut may_jump = harness.scenario.has_fault(&faults::CLOCK_JUMP);
    let mut writes = Vec::new();
    for line in lines {
        let Logged::Entry(entry) = line.what else { continue };
        let onset = Onset::Index(line.index);
        for command in entry.commands.into_iter().filter(is_unexpected) {
            // A recorder and an ingress proxy never rest, and each new watch of Secrets is a read.
            let has_accesses = line.index <= last_retry
                || harness.recording.is_running()
                || harness.scenario.has_workload("ingress");
            if has_accesses && &*command.agent == apiserver::state::accesses::AGENT {
                continue;
            }
            if entry.sets_time && &*command.agent == "clock" && std::mem::take(&mut may_jump) {
                continue;
            }
            writes.push(Counterexample { onset, text: describe_command(&command) });
        }
    }
    writes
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

/// Begins each fault of the plan at its time, and changes the random numbers at the scenario's
/// moments.
///
/// One task waits for all of these. A task for each would change the order of the other tasks from
/// the start. This way, a search can add a fault to a run, which stays the same until then.
pub(crate) fn schedule_faults(harness: &Harness, scenario: &Scenario) {
    let plan = permanent::with_durations(&scenario.plan);
    let reseeds = scenario.reseeds.clone();
    let moments: BTreeSet<u64> =
        plan.iter().map(|step| step.at).chain(reseeds.keys().copied()).collect();
    let began = rt::now();
    let here = harness.clone();
    harness.world.spawn_on(Node::default(), "faults", async move {
        let active = ActiveFaults::default();
        for moment in moments {
            rt::sleep_until(began.after(Duration::from_millis(moment))).await;
            if let Some(seed) = reseeds.get(&moment) {
                here.world.reseed(*seed);
            }
            for (number, step) in plan.iter().enumerate().filter(|(_, step)| step.at == moment) {
                (step.fault.begin)(&here, step);
                active.lock().insert(number, step.clone());
                let ending = end_fault(here.clone(), active.clone(), number, step.clone());
                here.world.spawn_on(Node::default(), "fault", ending);
            }
        }
    });
}

/// The faults that have begun and not ended, by their positions in the plan.
type ActiveFaults = Arc<Mutex<BTreeMap<usize, PlannedFault>>>;

/// Waits for the duration of a fault that has just begun, and undoes it.
async fn end_fault(harness: Harness, active: ActiveFaults, number: usize, step: PlannedFault) {
    rt::sleep(Duration::from_millis(step.lasts)).await;
    let others: Vec<PlannedFault> = {
        let mut active = active.lock();
        active.remove(&number);
        active.values().filter_map(|other| other.rest_after(&step)).collect()
    };
    (step.fault.undo)(&harness, &step);
    // `undo` may have reset a state that an overlapping fault still needs.
    for other in &others {
        (other.fault.begin)(&harness, other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::command::{CommandId, Condition, Write};
    use model::object::key::Key;
    use model::revision::Revision;

    #[test]
    fn an_idle_cluster_may_only_delete_what_expires() {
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
        assert!(only_expires_objects(&command(&[
            ("events", Change::Delete),
            ("events", Change::Delete)
        ])));
        assert!(
            !only_expires_objects(&command(&[("events", put())]))
                && !only_expires_objects(&command(&[("pods", Change::Delete)]))
        );
        assert!(!only_expires_objects(&command(&[
            ("events", Change::Delete),
            ("pods", Change::Delete)
        ])));

        let deletes_secret = command(&[("secrets", Change::Delete)]);
        assert!(!only_expires_objects(&deletes_secret));
        let actor = "system:controller:token_cleaner".into();
        assert!(only_expires_objects(&Command { actor, ..deletes_secret }));
    }
}
