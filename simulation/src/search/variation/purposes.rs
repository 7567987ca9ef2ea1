//! The small scenarios of a search. Each has one purpose, because settings that are drawn
//! independently seldom suit each other.
use super::{
    DISTANT_JITTER_MICROS_MAX, DISTANT_LATENCY_MAX, DISTANT_OBJECTS_MAX, Generator, LARGE_OBJECTS,
    QUIET_WORKLOADS,
};
use crate::faults::{self, PlannedFault, Process};
use crate::scenario::draw::SERVICE_WORKLOADS;
use crate::scenario::size::Size;
use crate::scenario::{CLOUD_WORKLOAD, ClientGroup, LOG_WORKLOAD, Scenario, SessionKind};
use crate::search::coverage::LONG_FAULT_MILLIS;
use crate::workloads;

/// A function that draws a scenario.
type Purpose = fn(&mut Generator) -> Scenario;

/// The purposes with their weights. Those whose runs are cheap can afford a higher one.
const PURPOSES: [(usize, Purpose); 21] = [
    (8, Generator::for_the_log),
    (4, Generator::for_crowded_reads),
    (12, Generator::for_a_return_to_an_idle_log),
    (4, Generator::for_long_work),
    (3, Generator::for_races),
    (1, Generator::for_restarting_controllers),
    (5, Generator::for_one_kind_of_fault),
    (2, Generator::for_a_lost_leader),
    (1, Generator::for_a_long_outage),
    (4, Generator::for_a_late_interruption),
    (2, Generator::for_a_late_fault_of_a_node),
    (1, Generator::for_a_loss_in_an_idle_cloud),
    (3, Generator::for_uncertain_answers),
    (1, Generator::for_a_distant_member),
    (2, Generator::for_a_quiet_cluster),
    (3, Generator::for_wrong_clocks),
    (2, Generator::for_a_restarted_node),
    (2, Generator::for_a_missed_replacement),
    (4, Generator::for_an_interrupted_replacement),
    (2, Generator::for_permanent_faults),
    (3, Generator::for_a_half_broken_member),
];

/// The most clients of one workload that compete with each other.
const CROWD_MAX: u64 = 8;

/// The kinds of faults after which a node starts with less than it had.
const NODE_RESTARTS: [&str; 3] = ["reboot", "reboot-isolated", "reinstall"];
/// The workloads whose pods ask most of their node.
const NODE_WORKLOADS: [&str; 4] = ["hogs", "containers", "host-ports", "volumes"];

/// The workloads whose invariants judge each answer of the API, also a refusal or a timeout.
const ANSWER_WORKLOADS: [&str; 3] = ["audited-writes", "second-opinions", "transactions"];

/// The kinds of faults that take something out of the cloud.
const CLOUD_LOSSES: [&str; 3] = ["lost-machine", "replaced-machine", "lost-load-balancers"];
/// By this time, the cloud has mostly removed the nodes that its workload no longer needs.
const CLOUD_IDLE_MILLIS: u64 = 150_000;

/// Two amounts of `wrong-clocks`. One after the other, they correct the time in two steps.
const ALL_CLOCKS_DAYS_AHEAD: u64 = 8;
const ALL_CLOCKS_HOURS_AHEAD: u64 = 6;

/// The workloads whose controllers create and delete the most pods.
const BUSY_WORKLOADS: [&str; 2] = ["rollouts", "disruption-budgets"];

/// The kinds of faults that keep a member away, and leave its data alone.
const ABSENCES: [&str; 3] = ["stop", "crash", "isolate"];

/// The kinds of faults under which a member still runs, and may believe that it is healthy.
const PARTIAL_FAILURES: [&str; 3] = ["disk-stall", "no-send", "no-receive"];

impl Generator {
    /// Returns a small scenario that owes nothing to earlier runs.
    pub(in crate::search) fn small(&mut self) -> Scenario {
        let lots = PURPOSES.iter().flat_map(|(weight, make)| std::iter::repeat_n(make, *weight));
        let make = *self.random.pick(&Vec::from_iter(lots));
        make(self)
    }

    /// Members without nodes, under several kinds of faults.
    fn for_the_log(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3, 3, 3, 5], &[0], &[2, 4, 8, 15]);
        if scenario.keep_bytes.is_some() {
            let_last_member_succeed(&mut scenario);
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

    /// Many reads and writes of the bare log at once, which then share rounds and entries. Few rare
    /// branches lie on their way, so most are selected.
    fn for_crowded_reads(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3], &[0], &[1, 2]);
        scenario.pause = 10;
        scenario.client_groups[0].count = CROWD_MAX as u16;
        for name in crate::world::marks::branch_names() {
            if self.random.chance(700) {
                scenario.rare_branches.insert(name.into(), *self.random.pick(&[100, 500]));
            }
        }
        if self.random.chance(500) {
            self.add_fault(&mut scenario);
        }
        scenario
    }

    /// A member that returns after the last write, and needs a snapshot. No later entry makes it
    /// finish what it has left undone. Sometimes it crashes while it takes that snapshot in.
    fn for_a_return_to_an_idle_log(&mut self) -> Scenario {
        let mut scenario = self.with_frequent_snapshots(3, 4);
        scenario.pause = 50;
        let absence = self.random.pick(&ABSENCES);
        let seconds = self.random.between(4, 10);
        let mut lines = vec![format!("at 1s for {seconds}s {absence} m1")];
        if self.random.chance(400) {
            let moment = 1_000 * (1 + seconds) + self.random.below(1_000);
            lines.push(format!("at {moment}ms for 1s crash m1"));
        }
        scenario.plan = plan_of(lines);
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

    /// A cloud that loses something after the last node has come or gone. No other change then
    /// makes the cluster look at it.
    fn for_a_loss_in_an_idle_cloud(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1], &[2], &[8, 15]);
        scenario.sessions = SessionKind::Simulated;
        scenario.pause = 300;
        scenario.client_groups.push(ClientGroup { workload: CLOUD_WORKLOAD.into(), count: 1 });
        let name = *self.random.pick(&CLOUD_LOSSES);
        let step = self.draw_fault(scenario.size, faults::find(name).expect("the kind exists"));
        scenario.plan.extend(step.map(|step| PlannedFault { at: CLOUD_IDLE_MILLIS, ..step }));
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
        if self.random.chance(500) {
            self.interrupt_with(&NODE_RESTARTS, &mut scenario, Process::Agent(1), moment);
        } else {
            // The members do not learn what the agent has done in its last moments.
            let silence = end / 2;
            scenario.plan = plan_of([
                format!("at {}ms for {silence}ms no-send n1", moment - silence),
                format!("at {moment}ms for 1s stop n1"),
            ]);
        }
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
        scenario.plan = plan_of(lines);
        scenario
    }

    /// A member that is away while another is replaced, and learns of that only from a snapshot. It
    /// takes five members to keep a majority meanwhile.
    fn for_a_missed_replacement(&mut self) -> Scenario {
        let mut scenario = self.with_frequent_snapshots(5, 30);
        scenario.pause = 150;
        let absence = self.random.pick(&ABSENCES);
        let lines = [
            "at 0s for 3s stop m1".into(),
            format!("at 4s for {}s {absence} m4", self.random.between(15, 22)),
            "at 5s for 500ms replace m2".into(),
            "at 31s for 100ms stop m4".into(),
        ];
        scenario.plan = plan_of(lines);
        scenario
    }

    /// A loss of power in one of the steps of a replacement, which a slow network and slow disks
    /// stretch to half a second. Mostly the new member then stays away, and cannot ask again.
    fn for_an_interrupted_replacement(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3], &[0], &[2]);
        scenario.sessions = SessionKind::Simulated;
        scenario.keep_bytes = None;
        scenario.network_micros = 10_000;
        scenario.disk_micros = 20_000;
        let moment = self.random.between(1_200, 1_700);
        let mut lines = vec![
            "at 1s for 100ms replace m2".into(),
            format!("at {moment}ms for 100ms power-loss"),
        ];
        if self.random.chance(700) {
            lines.push(format!("at {moment}ms for 15s partition m2 1"));
        }
        scenario.plan = plan_of(lines);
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
        // After the clients' last change, only the jump itself makes the controllers decide again.
        let end = scenario.size.fault_phase_millis;
        let mut at = if self.random.chance(500) { end } else { self.random.below(end) };
        for _ in 0..self.random.between(1, 3) {
            let Some(step) = self.draw_fault(scenario.size, kind) else { continue };
            let next = at + self.random.between(step.lasts - 5_000, step.lasts + 10_000);
            scenario.plan.push(PlannedFault { at, ..step });
            at = next;
        }
        if let [first, second, ..] = &mut scenario.plan[..]
            && self.random.chance(400)
        {
            first.amount = ALL_CLOCKS_DAYS_AHEAD;
            second.amount = ALL_CLOCKS_HOURS_AHEAD;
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

    /// Controllers that start again while their earlier decisions are still on the way to the log.
    fn for_restarting_controllers(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[1], &[1], &[8]);
        scenario.pause = 100;
        scenario.disk_micros = 5_000;
        scenario.client_groups =
            BUSY_WORKLOADS.map(|name| ClientGroup { workload: name.into(), count: 2 }).into();
        scenario.rare_branches.insert("decision-delayed".into(), 900);
        scenario.rare_branches.insert("controllers-restart-early".into(), 300);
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

    /// A member that half works for ever, in a cluster with so little work that nothing else makes
    /// it fail.
    fn for_a_half_broken_member(&mut self) -> Scenario {
        let mut scenario = self.without_faults(&[3], &[1], &[2]);
        scenario.sessions = SessionKind::Simulated;
        scenario.rare_branches.clear();
        scenario.disk_micros = 1_000;
        scenario.pause = 1_000;
        scenario.client_groups.push(ClientGroup { workload: "counters".into(), count: 1 });
        let kind = *self.random.pick(&PARTIAL_FAILURES);
        let member = self.random.between(1, 3);
        scenario.plan = plan_of([format!("at 1s for ever {kind} m{member}")]);
        scenario
    }

    /// Draws a bare log in which a member needs a snapshot after a short absence, once the first
    /// leader is lost.
    fn with_frequent_snapshots(&mut self, members: u16, seconds: u64) -> Scenario {
        let mut scenario = self.without_faults(&[members], &[0], &[seconds]);
        scenario.sessions = SessionKind::Simulated;
        scenario.disk_micros = 1_000;
        scenario.segment_bytes = 1 << 10;
        scenario.keep_bytes = Some(1 << 10);
        scenario.checkpoint_entries = 10;
        let_last_member_succeed(&mut scenario);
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
}

/// Reads faults from lines of a scenario file.
fn plan_of(lines: impl IntoIterator<Item = String>) -> Vec<PlannedFault> {
    lines.into_iter().map(|line| PlannedFault::read(&line).expect("it is valid")).collect()
}

/// Lets the last member win the elections. Only it deletes old entries, so the others need its
/// snapshots only if it leads.
fn let_last_member_succeed(scenario: &mut Scenario) {
    scenario.election_millis = vec![1_000; scenario.size.members.into()];
    scenario.election_millis[usize::from(scenario.size.members) - 1] = 100;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ScenarioFile;
    use crate::search::variation::is_reasonable;
    use crate::world::random::RandomStream;

    /// The search drops other scenarios in silence, so a purpose could go unused for ever.
    #[test]
    fn each_purpose_often_gives_a_scenario_that_the_search_accepts() {
        let generator = &mut Generator::new(RandomStream::new(1, "purposes"));
        for (position, (_, make)) in PURPOSES.iter().enumerate() {
            let accepted = (0..100)
                .map(|_| make(generator))
                .filter(|one| is_reasonable(one) && ScenarioFile::read(&one.to_string()).is_ok())
                .count();
            assert!(accepted >= 25, "purpose {position} has {accepted} of 100");
        }
    }
}
