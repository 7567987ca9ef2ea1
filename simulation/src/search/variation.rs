//! Makes the scenarios of a search: small new ones, and variations of kept ones.
//!
//! An ordinary seed spends most of its time on eight workloads that repeat themselves for 30 s. The
//! scenarios here have few workloads and few kinds of faults, which then meet more often (Groce and
//! others, "Swarm testing"). Their fault phase is mostly short. That is cheap, and leaves a mistake
//! less time to be covered up by a client's next change.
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
/// The most clients of one workload that compete with each other.
const CROWD_MAX: u64 = 8;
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

/// The kinds of faults after which a node starts with less than it had.
const NODE_RESTARTS: [&str; 3] = ["reboot", "reboot-isolated", "reinstall"];
/// The workloads whose pods ask most of their node.
const NODE_WORKLOADS: [&str; 4] = ["hogs", "containers", "host-ports", "volumes"];

/// The workload whose entries take long to replicate.
const LARGE_OBJECTS: &str = "large-objects";
/// Within these limits, a distant member gets all large objects before it must serve again. QUIC
/// takes reordered datagrams for lost ones, so at a latency of 40 ms it carries only 150 kB/s.
const DISTANT_OBJECTS_MAX: u64 = 10;
const DISTANT_LATENCY_MAX: u64 = 20;
const DISTANT_JITTER_MICROS_MAX: u64 = 200;

/// The workloads whose invariants judge each answer of the API, also a refusal or a timeout.
const ANSWER_WORKLOADS: [&str; 3] = ["audited-writes", "second-opinions", "transactions"];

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

    /// Returns a small scenario that owes nothing to earlier runs. Each has one purpose, because
    /// settings that are drawn independently seldom suit each other.
    pub(super) fn small(&mut self) -> Scenario {
        match self.random.below(38) {
            0..=4 => self.for_the_log(),
            5..=8 => self.for_long_work(),
            9..=11 => self.for_races(),
            12..=16 => self.for_one_kind_of_fault(),
            17..=18 => self.for_a_lost_leader(),
            19 => self.for_a_long_outage(),
            20..=23 => self.for_a_late_interruption(),
            24..=25 => self.for_a_late_fault_of_a_node(),
            26..=28 => self.for_uncertain_answers(),
            29 => self.for_a_distant_member(),
            30 => self.for_a_quiet_cluster(),
            31..=32 => self.for_wrong_clocks(),
            33..=34 => self.for_a_restarted_node(),
            35 => self.for_a_missed_replacement(),
            _ => self.for_permanent_faults(),
        }
    }

    /// Members without nodes, under several kinds of faults.
    fn for_the_log(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3, 3, 3, 5], &[0], &[2, 4, 8, 15]);
        // Reads and writes share rounds and entries only if many are on their way at once.
        if scenario.size.fault_phase_millis <= 2_000 {
            scenario.pause = 10;
            scenario.client_groups[0].count = CROWD_MAX as u16;
            self.add_rare_branches(&mut scenario);
        }
        // Only the last member deletes old entries, so others need its snapshots only if it leads.
        if scenario.keep_bytes.is_some() {
            scenario.election_millis = vec![300; scenario.size.members.into()];
            scenario.election_millis[usize::from(scenario.size.members) - 1] = 100;
            self.interrupt_first_leader(&mut scenario);
            if self.random.chance(500) {
                self.interrupt_a_return(&mut scenario);
            }
        }
        for _ in 0..self.random.between(1, 4) {
            let kind = self.kind_of_fault(&scenario);
            self.add_faults_of(kind, &mut scenario);
            if self.random.chance(400) {
                self.interrupt_a_return(&mut scenario);
            }
        }
        scenario
    }

    /// Two workloads with few faults, and with enough time to reach their later states. A single
    /// member is enough for controllers and agents, and its idle time costs little.
    fn for_long_work(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1], &[2, 2, 3], &[8, 15, 30]);
        scenario.pause = scenario.size.fault_phase_millis / 60;
        self.add_workloads(&mut scenario, 2);
        for _ in 0..self.random.below(4) {
            self.add_fault(&mut scenario);
        }
        scenario
    }

    /// Several workloads, and a process that is interrupted during their last actions. It must then
    /// restore its state alone, because no later change makes it look again.
    fn for_a_late_interruption(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1], &[1, 1, 2], &[2, 4, 8]);
        let end = scenario.size.fault_phase_millis;
        scenario.pause = end / 20;
        self.add_workloads(&mut scenario, 4);
        let process = if self.random.chance(600) { Process::Agent(1) } else { Process::Member(1) };
        let moment = self.random.between(end * 3 / 4, end);
        self.interrupt(&mut scenario, process, moment);
        if self.random.chance(300) {
            self.add_fault(&mut scenario);
        }
        scenario
    }

    /// Several workloads, and a part of a node that fails during their last actions. Only the
    /// agent's own retries can then repair it.
    fn for_a_late_fault_of_a_node(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1], &[1], &[2, 4]);
        let end = scenario.size.fault_phase_millis;
        scenario.pause = end / 20;
        self.add_workloads(&mut scenario, 4);
        while scenario.plan.len() < 2 {
            let kind = *self.random.pick(&faults::ALL);
            let Some(step) = self.draw_fault(scenario.size, kind) else { continue };
            if kind.workload().is_none() && step.targets == [Process::Agent(1)] {
                let at = self.random.between(end / 2, end);
                scenario.plan.push(PlannedFault { at, lasts: step.lasts.max(end - at), ..step });
            }
        }
        if self.random.chance(500) {
            scenario.plan.truncate(1);
        }
        scenario
    }

    /// A node that starts anew while its pods begin and end. Its agent must then find out what the
    /// earlier one has left half done.
    fn for_a_restarted_node(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1], &[1], &[2, 4]);
        scenario.pause = 100;
        let other = *self.random.pick(&NODE_WORKLOADS);
        let groups = [("short-pods", 2), (other, 1)];
        scenario.client_groups =
            groups.map(|(name, count)| ClientGroup { workload: name.into(), count }).into();
        let end = scenario.size.fault_phase_millis;
        let moment = self.random.between(end * 3 / 4, end);
        self.interrupt_with(&NODE_RESTARTS, &mut scenario, Process::Agent(1), moment);
        scenario
    }

    /// Requests that are on their way when the leader is lost. Mostly their member gives up before
    /// a new leader tells it what became of them, or a second member is lost too.
    fn for_uncertain_answers(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3], &[1], &[2, 4]);
        scenario.pause = *self.random.pick(&[20, 100]);
        scenario.disk_micros = *self.random.pick(&[1_000, 20_000]);
        let workload = (*self.random.pick(&ANSWER_WORKLOADS)).to_owned();
        let count = self.random.between(3, CROWD_MAX) as u16;
        scenario.client_groups.push(ClientGroup { workload, count });

        let moment = self.random.between(500, scenario.size.fault_phase_millis * 3 / 4);
        self.interrupt(&mut scenario, Process::Member(1), moment);
        self.interrupt(&mut scenario, Process::Member(3), moment);
        if self.random.chance(600) {
            scenario.plan.truncate(1);
            scenario.rare_branches.insert("submit-gives-up-between-attempts".into(), 500);
        }
        for step in &mut scenario.plan {
            step.lasts = step.lasts.max(self.random.between(0, 2 * LONG_FAULT_MILLIS));
        }
        scenario
    }

    /// A member in another region that must catch up with large entries. Only QUIC limits how fast
    /// they arrive.
    fn for_a_distant_member(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3], &[1], &[2]);
        scenario.sessions = SessionKind::Quic;
        scenario.rare_branches.clear();
        scenario.disk_micros = 1_000;
        scenario.network_micros = DISTANT_JITTER_MICROS_MAX;
        scenario.pause = scenario.size.fault_phase_millis / DISTANT_OBJECTS_MAX;
        scenario.checkpoint_entries = *self.random.pick(&[100, 20_000]);
        scenario.client_groups.push(ClientGroup { workload: LARGE_OBJECTS.into(), count: 1 });
        let latency = self.random.between(10, DISTANT_LATENCY_MAX);
        let lines =
            ["at 0s for 3s crash m2".into(), format!("at 0s for ever latency m2 {latency}")];
        scenario.plan = lines.map(|line| PlannedFault::read(&line).expect("it is valid")).into();
        scenario
    }

    /// A member that is away while another is replaced, and learns of that only from a snapshot. It
    /// takes five members to keep a majority meanwhile.
    fn for_a_missed_replacement(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[5], &[0], &[30]);
        scenario.sessions = SessionKind::Simulated;
        scenario.disk_micros = 1_000;
        scenario.segment_bytes = 1 << 10;
        scenario.keep_bytes = Some(1 << 10);
        scenario.checkpoint_entries = 10;
        scenario.pause = 150;
        // Only the last member deletes old entries, so it must lead.
        scenario.election_millis = vec![1_000, 1_000, 1_000, 1_000, 100];
        let absence = self.random.pick(&["stop", "crash", "isolate"]);
        let lines = [
            "at 0s for 3s stop m1".into(),
            format!("at 4s for {}s {absence} m4", self.random.between(15, 22)),
            "at 5s for 500ms replace m2".into(),
            "at 31s for 100ms stop m4".into(),
        ];
        scenario.plan = lines.map(|line| PlannedFault::read(&line).expect("it is valid")).into();
        scenario
    }

    /// One of the workloads that need a quiet cluster.
    fn for_a_quiet_cluster(&mut self) -> Scenario {
        let (workload, companion, fault) = *self.random.pick(&QUIET_WORKLOADS);
        let kind = faults::find(fault).expect("the kind exists");
        // A cloud answers in seconds.
        let seconds = if kind.workload().is_some() { 30 } else { 4 };
        let mut scenario = self.without_faults(&[1], &[1, 3], &[seconds]);
        scenario.rare_branches.clear();
        scenario.pause = 200;
        let groups =
            [companion, workload].map(|name| ClientGroup { workload: name.into(), count: 1 });
        scenario.client_groups = groups.into();
        self.add_faults_of(kind, &mut scenario);
        scenario
    }

    /// Work that depends on the time, and clocks that go wrong again before the cluster has
    /// followed their correction.
    fn for_wrong_clocks(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1], &[1], &[15, 30]);
        scenario.pause = *self.random.pick(&[250, 1_000]);
        let workload = workloads::cron_jobs::WORKLOAD.name.into();
        scenario.client_groups.push(ClientGroup { workload, count: 1 });
        let kind = faults::find("wrong-clocks").expect("the kind exists");
        let mut at = self.random.below(scenario.size.fault_phase_millis);
        for _ in 0..self.random.between(1, 3) {
            let Some(step) = self.draw_fault(scenario.size, kind) else { continue };
            let next = at + self.random.between(step.lasts - 5_000, step.lasts + 10_000);
            scenario.plan.push(PlannedFault { at, ..step });
            at = next;
        }
        scenario
    }

    /// An outage of all nodes, with pods that last. It would hide the mistakes of other workloads.
    fn for_a_long_outage(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1], &[2, 3], &[4]);
        scenario.client_groups.push(ClientGroup { workload: workloads::ALWAYS.into(), count: 1 });
        scenario.plan = faults::draw_long_outage(&mut self.random, scenario.size);
        scenario
    }

    /// Many clients whose pauses are hardly longer than a write.
    fn for_races(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1, 1, 1, 3], &[1, 2], &[1, 2]);
        scenario.pause = *self.random.pick(&[20, 50]);
        scenario.disk_micros = 5_000;
        self.add_rare_branches(&mut scenario);
        self.add_workloads(&mut scenario, 2);
        for group in &mut scenario.client_groups {
            let usual_max = workloads::find(&group.workload).expect("it exists").clients_max;
            // A workload that allows fewer clients may rely on that.
            let most = if usual_max >= 3 { CROWD_MAX } else { usual_max.into() };
            group.count = self.random.between(usual_max.into(), most) as u16;
        }
        scenario
    }

    /// The next kind of fault, and sometimes a second one.
    fn for_one_kind_of_fault(&mut self) -> Scenario {
        if self.waiting_faults.is_empty() {
            self.waiting_faults = faults::ALL.to_vec();
        }
        let position = self.position(self.waiting_faults.len());
        let kind = self.waiting_faults.swap_remove(position);
        let needs_peers = kind.target_count(Size { members: 1, ..Size::default() }).is_none();
        let members: &[u16] = if needs_peers { &[3] } else { &[1, 1, 1, 3] };
        let mut scenario = self.without_faults(members, &[1, 2, 2], &[2, 4, 8, 30]);
        if let Some(workload) = kind.workload() {
            // A cloud answers in seconds, and so does a faulty webhook.
            scenario.size.fault_phase_millis = Size::default().fault_phase_millis;
            scenario.pause = 300;
            scenario.client_groups.push(ClientGroup { workload: workload.into(), count: 1 });
        } else {
            self.add_workloads(&mut scenario, 2);
        }
        self.add_faults_of(kind, &mut scenario);
        if self.random.chance(500) {
            self.add_fault(&mut scenario);
        } else if scenario.size.members == 1 {
            // The same kind hits again when the cluster has dealt with the first faults.
            let first_count = scenario.plan.len();
            self.add_faults_of(kind, &mut scenario);
            for step in &mut scenario.plan[first_count..] {
                step.at += 2 * LONG_FAULT_MILLIS;
            }
        }
        scenario
    }

    /// Several workloads at once, because an election concerns them all.
    fn for_a_lost_leader(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3], &[1, 2], &[4, 8]);
        scenario.pause = scenario.size.fault_phase_millis / 20;
        self.add_workloads(&mut scenario, 4);
        self.interrupt_first_leader(&mut scenario);
        for _ in 0..self.random.below(3) {
            self.add_fault(&mut scenario);
        }
        scenario
    }

    /// A cluster that must serve while some of its processes stay broken.
    fn for_permanent_faults(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3], &[1, 2], &[2, 4]);
        scenario.rare_branches.clear();
        scenario.disk_micros = 1_000;
        scenario.plan = faults::permanent::draw(&mut self.random, scenario.size);
        // A second fault of a process often makes it fail more plainly, which is the easier case.
        if self.random.chance(500) {
            scenario.plan.retain(|step| step.is_permanent);
            scenario.plan.truncate(1);
        }
        let workload = (*self.random.pick(&SERVICE_WORKLOADS)).to_owned();
        scenario.client_groups.push(ClientGroup { workload, count: 1 });
        scenario
    }

    /// Draws a size from these choices, and settings for it. Only the bare log gets clients.
    fn without_faults(&mut self, members: &[u16], nodes: &[u16], seconds: &[u64]) -> Scenario {
        let size = Size {
            members: *self.random.pick(members),
            nodes: *self.random.pick(nodes),
            fault_phase_millis: 1_000 * *self.random.pick(seconds),
        };
        let mut scenario = self.with_new_settings(size);
        scenario.plan.clear();
        scenario.client_groups.retain(|group| group.workload == LOG_WORKLOAD);
        scenario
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
    // The watchers of the bare log must get every event. So if one member deletes old entries, no
    // fault may destroy those of the others.
    let may_lose_events = scenario.size.members_only()
        && scenario.keep_bytes.is_some()
        && !scenario.plan.iter().all(faults::permanent::allows);
    let mut needed_workloads = scenario.plan.iter().filter_map(|step| step.fault.workload());
    is_small
        && !may_lose_events
        && is_quiet_enough(scenario)
        && (!is_long || idles_cheaply)
        && needed_workloads.all(|workload| scenario.has_workload(workload))
        && (!has_permanent_faults(scenario) || can_serve(scenario))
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
