//! `docs/simulation.md` has a row for every fault, workload, invariant and injected bug, with the
//! description from the code.
use simulation::{faults, invariants, workloads};

fn page() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/simulation.md");
    std::fs::read_to_string(path).expect("the page exists")
}

/// The table row of a fault kind.
fn fault_row(fault: &faults::Fault) -> String {
    let span = simulation::scenario::units::span;
    let most = if fault.amount_max == 0 { "-".to_owned() } else { fault.amount_max.to_string() };
    let (name, description, (least, longest)) = (fault.name, fault.description, fault.lasts);
    format!(
        "| {name} | {description} | {} % | {} to {} | {most} |",
        fault.rate / 10,
        span(least),
        span(longest)
    )
}

#[test]
fn every_fault_workload_invariant_and_bug_has_a_row() {
    let page = page();
    for fault in faults::ALL {
        let row = fault_row(fault);
        assert!(page.contains(&format!("\n{row}\n")), "docs/simulation.md lacks a row `{row}`");
    }
    let workloads = workloads::ALL.iter().map(|workload| (workload.name, workload.description));
    let properties =
        invariants::ALL.iter().map(|invariant| (invariant.name, invariant.description));
    let bugs = model::injected_bugs::Bug::ALL.iter().map(|bug| (bug.name(), bug.description()));
    for (name, description) in workloads.chain(properties).chain(bugs) {
        assert!(
            page.contains(&format!("\n| {name} | {description} |")),
            "docs/simulation.md lacks a row `| {name} | {description} |`"
        );
    }
}
