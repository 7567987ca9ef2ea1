//! Searches for a seed that finds each injected bug, and records it in `injected-bugs.txt`.
//! Optional arguments: the number of seeds to try, and names of bugs.
use simulation::search::find_bug::Detection;
use std::fs::{read_to_string, write};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const SEEDS: u64 = 100;
const SCENARIOS: &str = "simulation/injected-bugs.txt";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (numbers, names): (Vec<String>, Vec<String>) =
        std::env::args().skip(1).partition(|word| word.parse::<u64>().is_ok());
    let seeds = numbers.first().and_then(|word| word.parse().ok()).unwrap_or(SEEDS);
    let mut detections = Detection::read_all(&read_to_string(SCENARIOS)?)?;

    let mut missed = 0;
    for detection in &mut detections {
        let name = detection.bug.name();
        let began = rt::now();
        if !names.is_empty() && names.iter().all(|wanted| wanted != name) {
            continue;
        }
        match detection.repeat(seeds) {
            Ok((seed, violation)) => {
                println!("{name}: seed {seed} after {:.1?}: {violation}", rt::now().since(began));
                let old = detection.heading();
                detection.seed = seed;
                write(SCENARIOS, read_to_string(SCENARIOS)?.replace(&old, &detection.heading()))?;
            }
            Err(error) => {
                println!("{error}");
                missed += 1;
            }
        }
    }

    std::process::exit(missed.min(1));
}
