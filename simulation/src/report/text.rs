//! The text report of a failed run: the violations, the last entries of each member, the last log
//! lines of each process, and the command that reproduces the run.
use crate::evidence::log::{Record, Violation};
use crate::invariants::describe;
use crate::run::Run;
use crate::scenario::Scenario;
use crate::world::trace::Node;
use std::fmt::Write as _;

/// The number of log lines shown for each process, and of entries for each member.
const LINES: usize = 25;
const ENTRIES: usize = 8;
/// The number of trace events shown for each process.
const TRACE_EVENTS: usize = 5;

/// Formats the report. `rerun` is a second run of the scenario, with log lines captured.
pub(crate) fn format_failure(
    scenario: &Scenario,
    violations: &[Violation],
    rerun: &Run,
    command: &str,
) -> String {
    let mut text = format!("seed {} failed\n", scenario.seed);
    for Violation { invariant, found } in violations {
        let _ =
            writeln!(text, "  invariant: {invariant}: {}\n  found: {found}", describe(invariant));
    }
    for log in rerun.evidence.members.logs.iter().filter(|log| log.member != Node::default()) {
        let _ = writeln!(text, "  member {}, last entries:", log.member.0);
        for record in &log.records[log.records.len().saturating_sub(ENTRIES)..] {
            let _ = writeln!(text, "    {}", format_entry(record));
        }
    }
    for (node, lines) in &rerun.lines {
        let _ = writeln!(text, "  process {}, last lines:", node.0);
        for line in &lines[lines.len().saturating_sub(LINES)..] {
            let _ = writeln!(text, "    {line}");
        }
        let events: Vec<_> = rerun.trace.last_of(*node).collect();
        for event in &events[events.len().saturating_sub(TRACE_EVENTS)..] {
            let _ = writeln!(text, "    {event}");
        }
    }
    let _ = writeln!(text, "  scenario:");
    for line in scenario.to_string().lines() {
        let _ = writeln!(text, "    {line}");
    }
    let seed = scenario.seed;
    let _ = writeln!(text, "  to reproduce: {command} --runs 1 --seed {seed}");
    let _ = write!(
        text,
        "  to inspect: add `--log run-{seed}`, then `rutter console --dir run-{seed}`"
    );
    text
}

fn format_entry(record: &Record) -> String {
    let Some(entry) = &record.entry else {
        return format!("{} (term {}): blank or membership entry", record.index, record.term);
    };
    let mut text = format!("{} (term {}):", record.index, record.term);
    for command in &entry.commands {
        let _ = write!(text, " {} ({}):", command.actor, command.agent);
        for write in &command.writes {
            let _ = write!(text, " {}", write.key);
        }
        let _ = write!(text, ";");
    }
    text
}

/// Lists the clients, the faults and the invariants of a run that has passed.
pub(crate) fn format_story(scenario: &Scenario) -> String {
    let crate::Size { members, nodes, .. } = scenario.size;
    let mut lines = vec![format!("members: {members}, nodes: {nodes}")];
    let clients =
        scenario.client_groups.iter().map(|group| format!("{} {}", group.count, group.workload));
    lines.push(format!("clients: {}", clients.collect::<Vec<_>>().join(", ")));

    let plan = crate::faults::permanent::with_durations(&scenario.plan);
    lines.push(if plan.is_empty() { "faults: none" } else { "faults:" }.into());
    lines.extend(plan.iter().map(|step| format!("  {step}: {}", step.fault.description)));

    let names: Vec<_> = crate::invariants::ALL.iter().map(|invariant| invariant.name).collect();
    lines.push(format!("{} invariants held, as far as these clients exercise them:", names.len()));
    lines.extend(names.chunks(4).map(|row| format!("  {}", row.join(" "))));
    lines.join("\n")
}
