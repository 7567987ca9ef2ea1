//! `rutter simulate --list`: what the simulator knows. The manual's site shows the same lists.
use crate::failure::Output;
use crate::output;
use model::injected_bugs::Bug;
use serde_json::{Value, json};
use simulation::faults::{self, Fault};
use simulation::scenario::units::span;
use simulation::{invariants, workloads};

/// The name and the text of each file in `simulation/scenarios`.
pub(super) const SCENARIOS: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/scenarios.rs"));

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum SimulatorList {
    Scenarios,
    Faults,
    Workloads,
    Invariants,
    InjectedBugs,
}

/// Prints one line for each item.
pub(super) fn print(list: SimulatorList, output: Output) {
    let items = items(list);
    let text = |item: &Value, field: &str| item[field].as_str().unwrap_or_default().to_owned();
    let width = items.iter().map(|item| text(item, "name").len()).max().unwrap_or(0);
    for item in &items {
        output::print(output, item, |item| {
            format!("{:width$}  {}\n", text(item, "name"), text(item, "description"))
        });
    }
}

fn items(list: SimulatorList) -> Vec<Value> {
    match list {
        SimulatorList::Scenarios => {
            SCENARIOS.iter().map(|(name, text)| item(name, &first_comment(text))).collect()
        }
        SimulatorList::Faults => faults::ALL.iter().map(|fault| fault_item(fault)).collect(),
        SimulatorList::Workloads => {
            workloads::ALL.iter().map(|load| item(load.name, load.description)).collect()
        }
        SimulatorList::Invariants => {
            invariants::ALL.iter().map(|rule| item(rule.name, rule.description)).collect()
        }
        SimulatorList::InjectedBugs => {
            Bug::ALL.iter().map(|bug| item(bug.name(), bug.description())).collect()
        }
    }
}

fn item(name: &str, description: &str) -> Value {
    json!({"name": name, "description": description})
}

fn fault_item(fault: &Fault) -> Value {
    let (shortest, longest) = fault.lasts;
    json!({
        "name": fault.name,
        "description": fault.description,
        "percentOfSeeds": fault.rate / 10,
        "lasts": format!("{} to {}", span(shortest), span(longest)),
        "largestAmount": (fault.amount_max > 0).then_some(fault.amount_max),
    })
}

/// Returns the comment at the top of a scenario file as one line.
fn first_comment(text: &str) -> String {
    let lines: Vec<_> = text.lines().map_while(|line| line.strip_prefix("# ")).collect();
    lines.join(" ")
}
