//! Puts a forecast into words.
use super::answer::{Forecast, ReadyPods, WaitingPods, Workload};
use super::data::VolumeData;
use super::names::names;
use crate::limits::FORECAST_HORIZON;
use std::collections::BTreeMap;

/// Returns the lines of a forecast. `condition` names the change, and `node` is drained or lost.
pub(super) fn of(
    forecast: &Forecast,
    condition: &str,
    namespace: &str,
    node: Option<&str>,
) -> Vec<String> {
    let mut lines = vec![format!("Nothing is changed. If {condition} now:")];
    for workload in &forecast.workloads {
        let mut name = workload.name.clone();
        if workload.namespace != namespace {
            name = format!("{name} in {}", workload.namespace);
        }
        lines.push(format!("  {name}: {}", clauses(workload, node).join("; ")));
    }
    if forecast.omitted > 0 {
        lines.push(format!("  {} more workloads would change", forecast.omitted));
    }
    if forecast.workloads.is_empty() {
        let minutes = FORECAST_HORIZON.as_secs() / 60;
        lines.push(format!("  no pod that you may read would start or stop within {minutes} min"));
    }
    // The losses are among the problems.
    let retained = forecast.data.iter().filter(|data| !data.fate.is_loss());
    lines.extend(retained.map(|data| format!("  {}", placed(data, namespace))));
    lines.extend(forecast.warnings.iter().map(|warning| format!("  {warning}")));

    for (title, all) in [
        ("A problem would begin", &forecast.new_problems),
        ("A problem would end", &forecast.ended_problems),
        ("Not known", &forecast.unknown),
    ] {
        lines.extend(all.iter().map(|text| format!("{title}: {}.", text.trim_end_matches('.'))));
    }
    if !forecast.complete {
        lines.push("This is only the beginning: the forecast has reached its limit.".into());
    }
    if !forecast.skipped.is_empty() {
        lines.push(format!(
            "Not asked: {}.",
            names(forecast.skipped.iter().map(ToString::to_string))
        ));
    }
    lines
}

/// The message about a volume's data, with its namespace unless that is `home`.
pub(super) fn placed(data: &VolumeData, home: &str) -> String {
    if ["", home].contains(&&*data.namespace) {
        return data.message.clone();
    }
    format!("in {}, {}", data.namespace, data.message)
}

fn clauses(workload: &Workload, node: Option<&str>) -> Vec<String> {
    let Workload { stopped, started, pending, blocked, .. } = workload;
    let stops = stopped.values().sum();
    let starts = started.values().sum();
    let nodes = |counts: &BTreeMap<String, usize>| names(counts.keys().cloned());
    let mut clauses = Vec::new();

    let is_move = stops == starts && stopped.keys().all(|from| Some(&**from) == node);
    if is_move && starts > 0 {
        clauses.push(format!("{} would move to {}", pods(starts), nodes(started)));
    } else {
        if stops > 0 {
            let verb = if workload.preempted == stops { "be preempted" } else { "stop" };
            clauses.push(format!("{} would {verb} on {}", pods(stops), nodes(stopped)));
        }
        if starts > 0 {
            clauses.push(format!("{} would start on {}", pods(starts), nodes(started)));
        }
    }
    if let Some(last) = clauses.last_mut()
        && workload.seconds > 0
    {
        *last = match workload.seconds {
            seconds @ ..120 => format!("{last} after {seconds} s"),
            seconds => format!("{last} after {} min", (seconds + 30) / 60),
        };
    }

    let replaced = starts + pending.as_ref().map_or(0, |pending| pending.count);
    if node.is_some() && stops > replaced {
        clauses.push(format!("{} would not be replaced", stops - replaced));
    }
    clauses.extend(pending.as_ref().map(|pods| waiting(pods, "would stay pending")));
    clauses.extend(blocked.as_ref().map(|pods| waiting(pods, "would block the drain")));
    clauses.extend(readiness(workload));
    clauses
}

fn readiness(workload: &Workload) -> Option<String> {
    let ReadyPods { now, lowest, afterwards } = workload.ready;
    let allowed = if workload.budget.is_some() { ", which its budget allows" } else { "" };
    let meanwhile = format!("{lowest} of {now} would be ready meanwhile{allowed}");
    match (lowest < now.min(afterwards), afterwards == now) {
        (false, true) => None,
        (true, true) => Some(meanwhile),
        (true, false) => Some(format!("{meanwhile}, and {afterwards} afterwards")),
        (false, false) => Some(format!("{afterwards} would be ready instead of {now}")),
    }
}

fn waiting(pods: &WaitingPods, verb: &str) -> String {
    let WaitingPods { count, pod, reason } = pods;
    let reason = reason.trim_end_matches('.');
    match count {
        1 => format!("{pod} {verb} ({reason})"),
        _ => format!("{count} pods {verb} ({reason})"),
    }
}

fn pods(count: usize) -> String {
    format!("{count} pod{}", if count == 1 { "" } else { "s" })
}
