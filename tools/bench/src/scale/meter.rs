//! Measures the CPU time, the memory and the traffic of one phase.
use super::tally::Tally;
use crate::measure::{ratio, round};
use crate::process::{children, cpu_us, cpu_with_children_us, resident};
use serde_json::{Value, json};

/// The measured processes, apart from the benchmark itself.
pub(super) struct Processes {
    pub(super) members: Vec<u32>,
    pub(super) real_node: Option<u32>,
}

/// Totals since the start of the run.
struct Reading {
    at: rt::Instant,
    members_us: Vec<u64>,
    real_node_us: Option<u64>,
    own_us: u64,
    counts: [(&'static str, u64); 5],
}

impl Reading {
    fn take(processes: &Processes, tally: &Tally) -> Self {
        Self {
            at: rt::now(),
            members_us: processes.members.iter().map(|pid| cpu_us(&[*pid])).collect(),
            real_node_us: processes.real_node.map(cpu_with_children_us),
            own_us: cpu_us(&[std::process::id()]),
            counts: [
                ("received_bytes", tally.bytes.get()),
                ("sessions_lost", tally.sessions_lost.get()),
                ("full_syncs", tally.full_syncs.get()),
                ("pods_started", tally.pods_started.get()),
                ("refused_reports", tally.refused_reports.get()),
            ],
        }
    }
}

pub(super) struct PhaseMeter<'a> {
    processes: &'a Processes,
    tally: &'a Tally,
    first: Reading,
    /// The highest resident bytes: of a member, the real agent, its children, and the benchmark.
    peaks: [u64; 4],
}

impl<'a> PhaseMeter<'a> {
    pub(super) fn start(processes: &'a Processes, tally: &'a Tally) -> Self {
        Self { processes, tally, first: Reading::take(processes, tally), peaks: [0; 4] }
    }

    pub(super) fn sample_memory(&mut self) {
        let Processes { members, real_node } = self.processes;
        let now = [
            members.iter().map(|pid| resident(*pid)).max().unwrap_or(0),
            real_node.map_or(0, resident),
            real_node.iter().flat_map(|pid| children(*pid)).map(resident).sum(),
            resident(std::process::id()),
        ];
        for (peak, now) in self.peaks.iter_mut().zip(now) {
            *peak = now.max(*peak);
        }
    }

    /// Returns the phase's result, and the CPU seconds of each member. A killed member has none.
    pub(super) fn finish(mut self) -> (Value, Vec<f64>) {
        self.sample_memory();
        let first = &self.first;
        let last = Reading::take(self.processes, self.tally);
        let seconds = |before: u64, after: u64| after.saturating_sub(before) as f64 / 1e6;
        let [member, agent, children, own] =
            self.peaks.map(|bytes| round(ratio(bytes as f64, MIB)));

        let mut result = json!({
            "seconds": last.at.since(first.at).as_millis() as f64 / 1e3,
            "benchmark_cpu_seconds": seconds(first.own_us, last.own_us),
            "benchmark_peak_mib": own,
            "member_peak_mib": member,
        });
        if let Some((before, after)) = first.real_node_us.zip(last.real_node_us) {
            result["real_node_cpu_seconds"] = seconds(before, after).into();
            result["real_node_peak_mib"] = agent.into();
            result["real_node_children_peak_mib"] = children.into();
        }
        for ((name, before), (_, after)) in first.counts.into_iter().zip(last.counts) {
            result[name] = (after - before).into();
        }
        let members = first.members_us.iter().zip(last.members_us);
        (result, members.map(|(before, after)| seconds(*before, after)).collect())
    }
}

pub(super) const MIB: f64 = 1024.0 * 1024.0;
