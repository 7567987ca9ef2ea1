//! The text report of a failed run: the violations, the entries and log lines that led to the
//! earliest one, and the command that reproduces the run.
use crate::evidence::log::Record;
use crate::evidence::violation::{Violation, first_moment};
use crate::invariants::describe;
use crate::minimize::{Minimal, SEEDS_PER_CANDIDATE};
use crate::run::Run;
use crate::scenario::Scenario;
use std::fmt::Write as _;

/// The number of log lines shown for each process, and of entries for each member.
const LINES: usize = 25;
const ENTRIES: usize = 8;
/// The number of trace events shown for each process.
const TRACE_EVENTS: usize = 5;

/// Formats the report. `rerun` is a second run of the scenario, with log lines captured up to the
/// earliest moment of its violations.
pub(crate) fn format_failure(
    scenario: &Scenario,
    violations: &[Violation],
    rerun: &Run,
    command: &str,
) -> String {
    let mut text = format!("seed {} failed\n", scenario.seed);
    text.extend(violations.iter().map(format_violation));

    let moment = first_moment(&rerun.violations);
    let until = if moment.is_some() { "the earliest moment" } else { "the end" };
    // A moment before a recovery has no index, and none of the remaining entries led to it.
    let last_index = moment.map_or(Some(u64::MAX), |moment| moment.index);
    // Member 0 stands for all entries as they were first applied. It comes last, and is shown only
    // if the members have lost or deleted them.
    let mut shown = Vec::new();
    for log in &rerun.evidence.members.logs {
        let end = log.records.partition_point(|record| Some(record.index) <= last_index);
        let records = &log.records[end.saturating_sub(ENTRIES)..end];
        let source = match log.member.0 {
            0 if shown.contains(&records) => continue,
            0 => "as first applied".to_owned(),
            member => format!("member {member}"),
        };
        shown.push(records);
        let _ = writeln!(text, "  {source}, entries up to {until}:");
        for record in records {
            let _ = writeln!(text, "    {}", format_entry(record));
        }
    }
    for (node, lines) in &rerun.lines {
        let _ = writeln!(text, "  process {}, lines up to {until}:", node.0);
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

/// Formats the result of a minimization, with the violations of the minimal run.
pub(crate) fn format_minimal(minimal: &Minimal, violations: &[Violation]) -> String {
    let Minimal { scenario, summary, causes } = minimal;
    let mut text = format!("minimized: {summary}\n");
    text.extend(violations.iter().map(format_violation));
    if causes.is_empty() {
        text.push_str("  no fault and no rare branch is necessary\n");
    }

    let necessary =
        format!("necessary (without any one, {SEEDS_PER_CANDIDATE} seeds kept the invariant)");
    let untried = "perhaps needless (the search ended before it had tried without them)";
    for (is_necessary, heading) in [(true, necessary.as_str()), (false, untried)] {
        let mut group = causes.iter().filter(|cause| cause.is_necessary == is_necessary).peekable();
        if group.peek().is_some() {
            let _ = writeln!(text, "  {heading}:");
        }
        for cause in group {
            let _ = writeln!(text, "    {}: {}", cause.line, cause.description);
        }
    }
    let _ = write!(text, "as a scenario file, with seed {}:\n{scenario}", scenario.seed);
    text
}

/// Formats what was found, when, and under which faults.
fn format_violation(violation: &Violation) -> String {
    let Violation { invariant, found, faults, .. } = violation;
    let mut text = format!("  invariant: {invariant}: {}\n", describe(invariant));
    let _ = writeln!(text, "  found: {found}\n  moment: {}", violation.describe_moment());
    for fault in faults {
        let _ = writeln!(text, "    {fault}");
    }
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
    lines.extend(plan.iter().map(|step| format!("  {step}: {}", step.description())));

    let names: Vec<_> = crate::invariants::ALL.iter().map(|invariant| invariant.name).collect();
    lines.push(format!("{} invariants held, as far as these clients exercise them:", names.len()));
    lines.extend(names.chunks(4).map(|row| format!("  {}", row.join(" "))));
    lines.join("\n")
}
