//! Makes a test of each file in `simulation/scenarios`, so that a new file needs no line of code.
//! Rust's own harness cannot add tests at run time, so this has a `main`.
//!
//! A scenario has two tests, with one seed each. Every run of CI has the first seeds, and its four
//! parts share the second seeds.
use libtest_mimic::{Arguments, Failed, Trial};
use simulation::{Options, Report, ScenarioFile};
use std::collections::BTreeMap;
use std::path::Path;

/// The longest fault phase in the tests of scenarios.
const FAULT_PHASE_MILLIS_MAX: u64 = 20_000;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let mut tests =
        vec![Trial::test("an_idle_cluster_takes_few_steps", an_idle_cluster_takes_few_steps)];
    for (name, text) in read_scenarios() {
        for (test, seed) in [("first_seed", 1), ("second_seed", 2)] {
            let text = text.clone();
            let name = format!("scenarios::{name}::{test}");
            tests.push(Trial::test(name, move || the_scenario_passes(&text, seed)));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), tests).exit();
}

fn the_scenario_passes(text: &str, seed: u64) -> Result<(), Failed> {
    let mut settings = ScenarioFile::read(text)?;
    settings.size.fault_phase_millis = settings.size.fault_phase_millis.min(FAULT_PHASE_MILLIS_MAX);
    run_and_expect_success(settings, seed);
    Ok(())
}

/// A timer or a controller that polls would add hundreds of steps a second.
fn an_idle_cluster_takes_few_steps() -> Result<(), Failed> {
    let report = run_and_expect_success(ScenarioFile::read(&read_scenarios()["idle"])?, 1);
    assert!(report.steps * 1_000 / report.virtual_millis < 2_000, "{report}");
    Ok(())
}

fn run_and_expect_success(settings: ScenarioFile, seed: u64) -> Report {
    let options = Options { seeds: 1, from_seed: seed, settings, ..Options::default() };
    let report = simulation::run(&options, &|line| println!("{line}"));
    println!("{report}\n{:?}", report.coverage);
    assert!(report.passed(), "{report}");
    report
}

/// Returns the text of each scenario file, by its name with `_` for `-`.
fn read_scenarios() -> BTreeMap<String, String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(&folder).expect("the folder exists") {
        let entry = entry.expect("the folder is readable");
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".txt") {
            let text = std::fs::read_to_string(entry.path()).expect("the file is readable");
            files.insert(name.replace('-', "_"), text);
        }
    }
    assert!(!files.is_empty(), "{} has no scenario", folder.display());
    files
}
