//! Makes the scenarios of a search: small new ones, and variations of kept ones.
//!
//! An ordinary seed spends most of its time on eight workloads that repeat themselves for 30 s. The
//! scenarios here have few workloads and few kinds of faults, which then meet more often (Groce and
//! others, "Swarm testing"). Their fault phase is mostly short. That is cheap, and leaves a mistake
//! less time to be covered up by a client's next change.
mod purposes;

use super::coverage::{LONG_FAULT_MILLIS, Reached};
use crate::faults::{self, AGENTS, Fault, PlannedFault, Process, draw_fault};
use crate::scenario::draw::{SERVICE_WORKLOADS, draw_rare_branches};
use crate::scenario::size::Size;
use crate::scenario::{ClientGroup, LOG_WORKLOAD, Scenario, SessionKind};
use crate::workloads::{self, Workload};
use crate::world::random::RandomStream;

/// Variations add up over many generations. These limits keep a scenario small.
const WORKLOADS_MAX: usize = 6;
const FAULTS_MAX: usize = 16;
const RESEEDS_MAX: usize = 6;
/// The limit on the actions of one client, if all its requests were answered at once.
const ACTIONS_MAX: u64 = 200;
/// Faults that end later than this make a run long.
const LONG_MILLIS: u64 = 180_000;

/// The kinds of faults that interrupt a process at a mark.
const INTERRUPTIONS: [&str; 12] = [
    "stop",
    "crash",
    "power-loss",
    "reboot",
    "reboot-isolated",
    "reinstall",
    "pause",
    "isolate",
    "partition",
    "no-send",
    "no-receive",
    "disk-stall",
];

/// The workload whose entries take long to replicate.
const LARGE_OBJECTS: &str = "large-objects";
/// Within these limits, a distant member gets all large objects before it must serve again. QUIC
/// takes reordered datagrams for lost ones, so at a latency of 40 ms it carries only 150 kB/s.
const DISTANT_OBJECTS_MAX: u64 = 10;
const DISTANT_LATENCY_MAX: u64 = 20;
const DISTANT_JITTER_MICROS_MAX: u64 = 200;

/// The workloads that need a quiet cluster. Each has the one other workload that it needs, and the
/// one kind of fault that it allows.
const QUIET_WORKLOADS: [(&str, &str, &str); 2] =
    [("late-pods", "cloud", "cloud-throttled"), ("node-deletions", "rollouts", "pause")];

/// The source of a search's scenarios.
pub(super) struct Generator {
    random: RandomStream,
    /// The workloads that have not had their turn in this round. Independent draws would take four
    /// times as long to use each once.
    waiting_workloads: Vec<&'static Workload>,
    /// The same for the kinds of faults.
    waiting_faults: Vec<&'static Fault>,
}

impl Generator {
    pub(super) fn new(random: RandomStream) -> Self {
        Self { random, waiting_workloads: Vec::new(), waiting_faults: Vec::new() }
    }

    /// Returns the scenario of an ordinary seed.
    pub(super) fn ordinary(&mut self) -> Scenario {
        Scenario::draw(self.seed(), Size::default())
    }

    /// Returns `scenario` with a few changes.
    pub(super) fn vary(&mut self, mut scenario: Scenario) -> Scenario {
        // With the same seed, the clients mostly repeat the actions that have led to a rare state.
        if self.random.chance(500) {
            scenario.seed = self.seed();
            scenario.reseeds.clear();
        }
        for _ in 0..self.random.between(1, 3) {
            match self.random.below(10) {
                0..=1 => self.add_fault(&mut scenario),
                2..=3 => self.change_fault(&mut scenario),
                4 => self.remove_one(&mut scenario.plan),
                5 => self.add_workload(&mut scenario),
                6 => self.remove_one(&mut scenario.client_groups),
                _ => self.change_setting(&mut scenario),
            }
        }
        scenario
    }

    /// Returns a scenario whose run equals that of `scenario` until it has reached `mark`, and goes
    /// on with other random numbers. Often a fault then hits the process that has reached the mark.
    /// In half of the cases, the clients and all later faults end there.
    pub(super) fn branch(&mut self, mut scenario: Scenario, mark: &Reached) -> Scenario {
        let moment = mark.millis + *self.random.pick(&[0, 0, 1, 5, 30]);
        scenario.reseeds.retain(|millis, _| *millis < moment);
        scenario.reseeds.insert(moment, self.seed());
        let ends_here = self.random.chance(500);
        if ends_here {
            let phase = &mut scenario.size.fault_phase_millis;
            *phase = moment.max(1_000).min(*phase);
            scenario.plan.retain(|step| step.at <= moment);
        }
        let without_fault = if ends_here { 600 } else { 200 };
        if moment > scenario.faults_end_millis() || self.random.chance(without_fault) {
            return scenario;
        }

        let process = match mark.process.checked_sub(AGENTS) {
            Some(number) => Process::Agent(number),
            None => Process::Member(mark.process),
        };
        self.interrupt(&mut scenario, process, moment);
        scenario
    }

    /// Interrupts the first member, which leads at the start, while the clients still work.
    fn interrupt_first_leader(&mut self, scenario: &mut Scenario) {
        let moment = self.random.below(scenario.size.fault_phase_millis * 3 / 4);
        self.interrupt(scenario, Process::Member(1), moment);
    }

    /// Interrupts the target of a fault again just after that has ended, while it catches up.
    fn interrupt_a_return(&mut self, scenario: &mut Scenario) {
        let Some(step) = scenario.plan.get(self.position(scenario.plan.len())) else { return };
        let Some(process) = step.targets.first().copied() else { return };
        let moment = step.at + step.lasts + self.random.below(1_000);
        self.interrupt(scenario, process, moment);
    }

    /// Adds a fault that hits `process` at `moment`.
    fn interrupt(&mut self, scenario: &mut Scenario, process: Process, moment: u64) {
        self.interrupt_with(&INTERRUPTIONS, scenario, process, moment);
    }

    /// Like `interrupt`, with a fault of one of these kinds.
    fn interrupt_with(
        &mut self,
        kinds: &[&str],
        scenario: &mut Scenario,
        process: Process,
        moment: u64,
    ) {
        // Only a kind knows which processes it can hit, so this draws until one fits.
        for _ in 0..30 {
            let name = *self.random.pick(kinds);
            let kind = faults::find(name).expect("the kind exists");
            let step = self.draw_fault(scenario.size, kind);
            if let Some(step) = step.filter(|step| step.targets.iter().all(|one| *one == process)) {
                scenario.plan.push(PlannedFault { at: moment, ..step });
                return;
            }
        }
    }

    /// Draws a fault. It outlasts the timeouts more often than that of an ordinary seed.
    fn draw_fault(&mut self, size: Size, kind: &'static Fault) -> Option<PlannedFault> {
        let mut step = draw_fault(&mut self.random, size, kind)?;
        if self.random.chance(250) {
            let (shortest, longest) = kind.lasts;
            step.lasts = self.random.between(LONG_FAULT_MILLIS.clamp(shortest, longest), longest);
        }
        Some(step)
    }

    /// Adds up to four faults of one kind.
    fn add_faults_of(&mut self, kind: &'static Fault, scenario: &mut Scenario) {
        for _ in 0..*self.random.pick(&[1, 1, 2, 4]) {
            scenario.plan.extend(self.draw_fault(scenario.size, kind));
        }
    }

    /// Selects more rare branches than a seed does, because a race often needs two delays.
    fn add_rare_branches(&mut self, scenario: &mut Scenario) {
        for _ in 0..self.random.below(8) {
            scenario.rare_branches.extend(draw_rare_branches(&mut self.random));
        }
    }

    /// Returns a seed that is short enough to type.
    fn seed(&mut self) -> u64 {
        self.random.between(1, 999_999_999)
    }

    /// Draws an ordinary scenario of this size, and scales its settings to a short run. With the
    /// usual sizes, such a run would never close a segment or write a checkpoint.
    fn with_new_settings(&mut self, size: Size) -> Scenario {
        let mut scenario = Scenario::draw(self.seed(), size);
        let random = &mut self.random;
        // A write to the bare log is far cheaper than an action of another workload.
        let actions =
            *random.pick(if size.members_only() { &[30, 80, 200] } else { &[10, 25, 60] });
        scenario.pause = size.fault_phase_millis.div_ceil(actions);
        scenario.segment_bytes = *random.pick(&[1 << 10, 16 << 10, 256 << 10]);
        scenario.checkpoint_entries = *random.pick(&[10, 100, 1_000]);
        scenario.ring_events = *random.pick(&[16, 64, store::limits::RING_EVENTS_MAX]);
        scenario.keep_bytes = *random.pick(&[None, None, Some(1 << 10), Some(64 << 10)]);
        // A slow disk widens the time between a decision and its effect, in which races happen.
        scenario.disk_micros = *random.pick(&[100, 1_000, 5_000, 20_000]);
        // Without elections, the nodes may also be far away.
        if size.members == 1 && random.chance(200) {
            scenario.network_micros = 50_000;
        }
        scenario
    }

    fn add_workloads(&mut self, scenario: &mut Scenario, count: u32) {
        (0..count).for_each(|_| self.add_workload(scenario));
    }

    /// Adds clients of the next workload.
    fn add_workload(&mut self, scenario: &mut Scenario) {
        if scenario.size.members_only() {
            return;
        }
        if self.waiting_workloads.is_empty() {
            let all = workloads::ALL.into_iter();
            self.waiting_workloads =
                all.filter(|work| !workloads::NEVER_SEARCHED.contains(&work.name)).collect();
        }
        let position = self.position(self.waiting_workloads.len());
        let work = self.waiting_workloads.swap_remove(position);
        let count = self.random.between(1, work.clients_max.into()) as u16;
        scenario.client_groups.retain(|group| group.workload != work.name);
        scenario.client_groups.push(ClientGroup { workload: work.name.to_owned(), count });
    }

    /// Draws a kind of fault that can happen in the scenario.
    fn kind_of_fault(&mut self, scenario: &Scenario) -> &'static Fault {
        loop {
            let kind = *self.random.pick(&faults::ALL);
            // Few scenarios have a cloud or webhooks, so those get their faults often.
            let chance = match kind.workload() {
                Some(workload) if scenario.has_workload(workload) => 1_000,
                Some(_) => 0,
                None => 50 + kind.rate / 4,
            };
            if self.random.chance(chance) && kind.target_count(scenario.size).is_some() {
                return kind;
            }
        }
    }

    /// Adds a fault. Half of them begin just when another one has begun or ended.
    fn add_fault(&mut self, scenario: &mut Scenario) {
        let kind = self.kind_of_fault(scenario);
        let Some(mut step) = self.draw_fault(scenario.size, kind) else { return };
        if !scenario.plan.is_empty() && self.random.chance(500) {
            let other = self.random.pick(&scenario.plan);
            step.at = *self.random.pick(&[other.at, other.at + other.lasts]);
            step.at += self.random.below(500);
        }
        scenario.plan.push(step);
    }

    /// Gives a fault another time, duration or target, or repeats it.
    fn change_fault(&mut self, scenario: &mut Scenario) {
        let position = self.position(scenario.plan.len());
        let Some(step) = scenario.plan.get_mut(position) else { return };
        let Some(other) = self.draw_fault(scenario.size, step.fault) else { return };
        match self.random.below(4) {
            0 => step.at = other.at,
            1 if !step.is_permanent => step.lasts = other.lasts,
            2 if !step.is_permanent => {
                *step = PlannedFault { at: step.at, lasts: step.lasts, ..other }
            }
            _ => scenario.plan.push(other),
        }
    }

    /// Draws one setting again.
    fn change_setting(&mut self, scenario: &mut Scenario) {
        let other = self.with_new_settings(scenario.size);
        let phase = &mut scenario.size.fault_phase_millis;
        match self.random.below(13) {
            0 => scenario.pause = other.pause,
            1 => scenario.disk_micros = other.disk_micros,
            2 => scenario.network_micros = other.network_micros,
            3 => scenario.failure_rates = other.failure_rates,
            4 => scenario.sessions = other.sessions,
            5 => scenario.ring_events = other.ring_events,
            6 => scenario.election_millis = other.election_millis,
            7 => {
                scenario.segment_bytes = other.segment_bytes;
                scenario.keep_bytes = other.keep_bytes;
                scenario.checkpoint_entries = other.checkpoint_entries;
            }
            8 => *phase = (*phase / 2).max(1_000),
            9 => *phase = (*phase * 2).min(Size::default().fault_phase_millis),
            _ => scenario.rare_branches = draw_rare_branches(&mut self.random),
        }
    }

    fn remove_one<T>(&mut self, items: &mut Vec<T>) {
        if items.len() > 1 {
            items.remove(self.position(items.len()));
        }
    }

    /// Returns a position in a list of this length, or 0 for an empty list.
    fn position(&mut self, length: usize) -> usize {
        self.random.below(length as u64) as usize
    }
}

fn has_permanent_faults(scenario: &Scenario) -> bool {
    scenario.plan.iter().any(|step| step.is_permanent)
}

/// Whether a made-up scenario is small, and asks only for what a correct cluster can do.
pub(super) fn is_reasonable(scenario: &Scenario) -> bool {
    let is_small = (1..=WORKLOADS_MAX).contains(&scenario.client_groups.len())
        && scenario.plan.len() <= FAULTS_MAX
        && scenario.reseeds.len() <= RESEEDS_MAX
        && scenario.size.fault_phase_millis <= scenario.pause * ACTIONS_MAX;
    // Idle minutes cost little with one member, but ten times as much with the heartbeats of Raft
    // or QUIC. Ordinary seeds and scenario files have those cases.
    let is_long = scenario.has_workload(workloads::slow_deletions::WORKLOAD.name)
        || scenario.faults_end_millis() > LONG_MILLIS;
    let idles_cheaply = scenario.size.members == 1 && scenario.sessions == SessionKind::Simulated;
    let mut needed_workloads = scenario.plan.iter().filter_map(|step| step.fault.workload());
    is_small
        && !may_lose_events(scenario)
        && is_quiet_enough(scenario)
        && (!is_long || idles_cheaply)
        && needed_workloads.all(|workload| scenario.has_workload(workload))
        && (!has_permanent_faults(scenario) || can_serve(scenario))
}

/// Whether the watchers of the bare log, which must get every event, could miss one. A majority has
/// each entry. If one of those members deletes old entries, then only a majority of three can spare
/// another one.
fn may_lose_events(scenario: &Scenario) -> bool {
    let harmful = scenario.plan.iter().filter(|step| !faults::permanent::allows(step));
    let keeps_a_copy = match harmful.collect::<Vec<_>>()[..] {
        [] => true,
        [step] => step.fault.name == "replace" && scenario.size.members >= 5,
        _ => false,
    };
    scenario.size.members_only() && scenario.keep_bytes.is_some() && !keeps_a_copy
}

/// Whether each workload that needs a quiet cluster has one.
fn is_quiet_enough(scenario: &Scenario) -> bool {
    let mut present = QUIET_WORKLOADS.iter().filter(|(name, ..)| scenario.has_workload(name));
    present.all(|(_, companion, fault)| {
        scenario.client_groups.len() == 2
            && scenario.has_workload(companion)
            && scenario.plan.iter().all(|step| step.fault.name == *fault)
    })
}

/// Whether the invariant `service` can judge this scenario, which has permanent faults. It allows
/// no failed request, so nothing else may disturb the healthy processes for long.
fn can_serve(scenario: &Scenario) -> bool {
    let mut latencies = scenario.plan.iter().filter(|step| step.fault.name == "latency");
    let has_bandwidth = latencies.all(|step| step.amount <= DISTANT_LATENCY_MAX)
        && scenario.network_micros <= DISTANT_JITTER_MICROS_MAX
        && scenario.size.fault_phase_millis <= scenario.pause * DISTANT_OBJECTS_MAX;
    let mut workloads = scenario.client_groups.iter().map(|group| &*group.workload);
    workloads.all(|name| match name {
        LARGE_OBJECTS => has_bandwidth,
        _ => name == LOG_WORKLOAD || SERVICE_WORKLOADS.contains(&name),
    }) && scenario.plan.iter().all(faults::permanent::allows)
        && scenario.rare_branches.is_empty()
        && scenario.disk_micros <= 5_000
}
