//! Renders a run as a self-contained HTML page: members, nodes, containers, faults and revisions
//! over virtual time.
use crate::evidence::{FAULT_PHASE, ProcessEvent, Transition};
use crate::harness::addresses::name;
use crate::run::Run;
use crate::scenario::Scenario;
use crate::world::clock::Nanos;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const PAGE: &str = include_str!("timeline.html");
/// The text in the template that the run's data replaces.
const PLACEHOLDER: &str = "\"RUN\"";
/// Later containers are not drawn.
const CONTAINERS_MAX: usize = 5_000;

#[must_use]
pub(crate) fn page(scenario: &Scenario, run: &Run) -> String {
    // Text in a script element ends at the first end tag, quoted or not.
    PAGE.replacen(PLACEHOLDER, &to_json(scenario, run).to_string().replace("</", "<\\/"), 1)
}

fn seconds(time: Nanos) -> f64 {
    // Milliseconds are exact as a double for longer than any run.
    (time / 1_000_000) as f64 / 1_000.0
}

fn to_json(scenario: &Scenario, run: &Run) -> Value {
    let process_events = &run.evidence.process_events;
    let phase_change = |what: Transition| {
        process_events
            .iter()
            .find(|mark| mark.process == FAULT_PHASE && mark.what == what)
            .map(|mark| mark.time)
    };
    let (begin, end) = (
        phase_change(Transition::Up).unwrap_or(0),
        phase_change(Transition::Down).unwrap_or(run.time),
    );
    let faults: Vec<Value> = scenario
        .plan
        .iter()
        .map(|step| {
            let from = seconds(begin) + step.at as f64 / 1_000.0;
            let process: Vec<String> = step.targets.iter().map(ToString::to_string).collect();
            json!({
                "label": step.to_string(), "process": process, "from": from,
                "to": from + step.lasts as f64 / 1_000.0,
            })
        })
        .collect();
    let names = |letter: &str, count: u16| {
        (1..=count).map(|number| format!("{letter}{number}")).collect::<Vec<_>>()
    };
    let (members, nodes) = (names("m", scenario.size.members), names("n", scenario.size.nodes));
    let violations: Vec<Value> = run
        .violations
        .iter()
        .map(|one| json!({"invariant": one.invariant, "found": one.found}))
        .collect();
    json!({
        "seed": scenario.seed, "scenario": scenario.to_string(), "steps": run.steps,
        "time": seconds(run.time),
        "faultPhase": [seconds(begin), seconds(end)],
        "violations": violations, "faults": faults, "members": members, "nodes": nodes,
        "spans": spans(process_events, run.time), "containers": containers(run),
        "revisions": revisions(run),
    })
}

/// The bars of the timeline. Open bars are keyed by process and by whether they show leadership.
#[derive(Default)]
struct Bars<'a> {
    open: BTreeMap<(&'a str, bool), (Nanos, String)>,
    done: Vec<Value>,
}

impl<'a> Bars<'a> {
    fn close(&mut self, process: &'a str, leads: bool, to: Nanos) {
        if let Some((from, what)) = self.open.remove(&(process, leads)) {
            let kind = if leads { "leads" } else { "up" };
            self.done.push(json!({
                "process": process, "kind": kind, "label": what, "from": seconds(from),
                "to": seconds(to),
            }));
        }
    }

    fn begin(&mut self, process: &'a str, leads: bool, from: Nanos, what: String) {
        self.close(process, leads, from);
        self.open.insert((process, leads), (from, what));
    }
}

/// Converts process events into bars for uptime and leadership.
fn spans(process_events: &[ProcessEvent], over: Nanos) -> Vec<Value> {
    let mut bars = Bars::default();
    for ProcessEvent { time, process, what } in
        process_events.iter().filter(|mark| mark.process != FAULT_PHASE)
    {
        match what {
            Transition::Up => bars.begin(process, false, *time, "runs".into()),
            Transition::Leads(term) => {
                bars.begin(process, true, *time, format!("leads in term {term}"))
            }
            Transition::Follows => bars.close(process, true, *time),
            Transition::Down => {
                bars.close(process, true, *time);
                bars.close(process, false, *time);
            }
        }
    }
    let left: Vec<_> = bars.open.keys().copied().collect();
    left.into_iter().for_each(|(process, leads)| bars.close(process, leads, over));
    bars.done
}

/// Returns a bar for each container run, with the name of its pod.
fn containers(run: &Run) -> Vec<Value> {
    let events = &run.evidence.members.reference.events;
    let pods: BTreeMap<String, String> = events
        .iter()
        .filter(|event| &*event.object.key.resource == "pods")
        .map(|event| (event.object.uid.to_string(), event.object.key.to_string()))
        .collect();
    let bar = |life: &crate::adapters::machine::ContainerRun| {
        let pod = pods.get(&life.uid).map_or(life.uid.as_str(), String::as_str);
        let to = life.to.unwrap_or(run.time);
        json!({
            "process": name(life.machine), "label": format!("{pod} {}", life.container),
            "from": seconds(life.from), "to": seconds(to),
        })
    };
    run.evidence.lives.iter().take(CONTAINERS_MAX).map(bar).collect()
}

/// The highest revision over time, with at most one point per 100 ms.
fn revisions(run: &Run) -> Vec<Value> {
    let mut points: Vec<(u64, u64)> = Vec::new();
    for observed in &run.evidence.members.history.observed_states {
        let (step, revision) = (observed.time / 100_000_000, observed.revision.0);
        match points.last_mut() {
            Some((last, most)) if *last == step => *most = revision.max(*most),
            Some((_, most)) if *most >= revision => {}
            _ => points.push((step, revision)),
        }
    }
    points.into_iter().map(|(step, revision)| json!([step as f64 / 10.0, revision])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record_event(time: u64, process: &str, what: Transition) -> ProcessEvent {
        ProcessEvent { time: time * 1_000_000_000, process: process.into(), what }
    }

    #[test]
    fn process_events_become_bars() {
        let process_events = [
            record_event(1, "m1", Transition::Up),
            record_event(2, "m1", Transition::Leads(3)),
            record_event(4, "m1", Transition::Down),
            record_event(5, "m1", Transition::Up),
        ];
        let bars = spans(&process_events, 9_000_000_000);
        let actual: Vec<String> = bars
            .iter()
            .map(|bar| format!("{} {} {}-{}", bar["process"], bar["label"], bar["from"], bar["to"]))
            .collect();
        let wanted = [
            r#""m1" "leads in term 3" 2.0-4.0"#,
            r#""m1" "runs" 1.0-4.0"#,
            r#""m1" "runs" 5.0-9.0"#,
        ];
        assert_eq!(actual, wanted);
    }

    #[test]
    fn the_page_has_one_placeholder_and_needs_no_network() {
        assert_eq!(PAGE.matches(PLACEHOLDER).count(), 1);
        assert!(
            !PAGE.contains("http://") && !PAGE.contains("https://"),
            "it works without a network"
        );
    }
}
