//! `docs/internals/simulation.md` has a row for every fault, workload, invariant and injected bug,
//! with the description from the code.
use model::injected_bugs::Bug;
use simulation::search::find_bug::{Detection, with_table};
use simulation::{faults, invariants, workloads};

fn page() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/internals/simulation.md");
    std::fs::read_to_string(path).expect("the page exists")
}

/// The table row of a fault kind.
fn fault_row(fault: &faults::Fault) -> String {
    let span = simulation::scenario::units::span;
    let most = if fault.amount_max == 0 { "-".to_owned() } else { fault.amount_max.to_string() };
    let name = fault.name;
    let description = fault.description;
    let (least, longest) = fault.lasts;
    format!(
        "| {name} | {description} | {} % | {} to {} | {most} |",
        fault.rate / 10,
        span(least),
        span(longest)
    )
}

#[test]
fn every_fault_workload_and_invariant_has_a_row() {
    let page = page();
    for fault in faults::ALL {
        let row = fault_row(fault);
        assert!(
            page.contains(&format!("\n{row}\n")),
            "docs/internals/simulation.md lacks a row `{row}`"
        );
    }
    let workloads = workloads::ALL.iter().map(|workload| (workload.name, workload.description));
    let properties =
        invariants::ALL.iter().map(|invariant| (invariant.name, invariant.description));
    for (name, description) in workloads.chain(properties) {
        assert!(
            page.contains(&format!("\n| {name} | {description} |")),
            "docs/internals/simulation.md lacks a row `| {name} | {description} |`"
        );
    }
}

#[test]
fn every_injected_bug_has_a_scenario_and_the_table_is_generated_from_them() {
    let all = Detection::read_all(include_str!("../injected-bugs.txt")).expect("it is valid");
    let bugs: Vec<_> = all.iter().map(|detection| detection.bug).collect();
    // The page says why this one has no scenario.
    let wanted = Bug::ALL.iter().copied().filter(|bug| *bug != Bug::LateReportNotCorrected);
    assert_eq!(bugs, wanted.collect::<Vec<_>>());
    assert!(with_table(&page(), &all) == page(), "run tools/scripts/find-bugs");
}
