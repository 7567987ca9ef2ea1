//! Injects each bug in turn and prints the seed that finds it, as rows for `docs/simulation.md`.
//! Optional arguments: the number of seeds to try, and names of bugs.
use model::injected_bugs::Bug;
use simulation::ScenarioFile;
use simulation::find_bug::{find, scenario_for};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Seeds within which a bug must be found.
const SEEDS: u64 = 500;

fn main() {
    let (numbers, names): (Vec<String>, Vec<String>) =
        std::env::args().skip(1).partition(|word| word.parse::<u64>().is_ok());
    let seeds = numbers.first().and_then(|word| word.parse().ok()).unwrap_or(SEEDS);
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut missed = 0;
    if let Some(found) = find(None, &ScenarioFile::default(), 1, seeds, cores) {
        eprintln!("seed {} fails without any bug: {}", found.seed, found.violation);
        std::process::exit(2);
    }
    for bug in Bug::ALL
        .iter()
        .filter(|bug| names.is_empty() || names.iter().any(|name| name == bug.name()))
    {
        match find(Some(*bug), &scenario_for(*bug), 1, seeds, cores) {
            Some(found) => {
                let line = found.violation.found.replace('|', "/");
                eprintln!("{}: {line}", bug.name());
                let alone =
                    if scenario_for(*bug).size.members_only() { " (members only)" } else { "" };
                let (seed, invariant) = (found.seed, found.violation.invariant);
                println!(
                    "| {} | {} | {seed}{alone} | {invariant} |",
                    bug.name(),
                    bug.description()
                );
            }
            None => {
                missed += 1;
                println!("| {} | {} | not within {seeds} | |", bug.name(), bug.description());
            }
        }
    }
    std::process::exit(missed.min(1));
}
