//! Clusters under faults: random scenarios, all scenario files, all regression seeds, and equal
//! traces in two processes.
use simulation::run;
use simulation::{Options, Report, Scenario, ScenarioFile, Size, in_fresh_thread};
use std::path::PathBuf;

/// Seeds that are run in two processes.
const TWICE: std::ops::Range<u64> = 1_000..1_050;
/// The longest fault phase for a scenario file in this test, in milliseconds.
const SPAN_MAX: u64 = 20_000;

fn sweep(options: Options) -> Report {
    let report = run(&Options { threads: 2, ..options }, &|line| println!("{line}"));
    println!("{report}\n{:?}", report.coverage);
    report
}

/// Reads the text files of a folder in the repository's `simulation` directory.
fn files(folder: &str) -> Vec<(PathBuf, String)> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(folder);
    let found = std::fs::read_dir(&folder).expect("the folder is there");
    let mut paths: Vec<PathBuf> =
        found.map(|entry| entry.expect("the input is valid").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "txt"));
    paths.sort();
    paths
        .into_iter()
        .map(|path| {
            let text = std::fs::read_to_string(&path).expect("the input is valid");
            (path, text)
        })
        .collect()
}

#[test]
fn random_scenarios() {
    let report = sweep(Options {
        seeds: 12,
        from_seed: 1,
        settings: ScenarioFile::of(Size::default()),
        ..Options::default()
    });
    assert!(report.passed(), "{report}");
    assert!(report.faults > 20, "{report}");
}

#[test]
fn every_scenario_file() {
    let scenarios = files("scenarios");
    assert!(scenarios.len() > 5, "{scenarios:?}");
    for (path, text) in scenarios {
        println!("{}", path.display());
        let mut settings =
            ScenarioFile::read(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        settings.size.span = settings.size.span.min(SPAN_MAX);
        let report = sweep(Options { seeds: 2, from_seed: 1, settings, ..Options::default() });
        assert!(report.passed(), "{}: {report}", path.display());
    }
}

/// With openraft's tick always on and polling controllers, this cluster takes 2,600 steps a second
/// instead of 1,500.
#[test]
fn a_quiet_cluster_takes_few_steps() {
    let settings = ScenarioFile::read(include_str!("../scenarios/quiet.txt")).expect("a scenario");
    let report = sweep(Options { seeds: 1, from_seed: 1, settings, ..Options::default() });
    assert!(report.passed() && report.steps * 1_000 / report.virtual_millis < 2_000, "{report}");
}

#[test]
fn every_seed_that_once_failed() {
    let kept = files("seeds");
    assert!(!kept.is_empty());
    for (path, text) in kept {
        println!("{}", path.display());
        let seed =
            text.strip_prefix("# seed ").and_then(|rest| rest.split(':').next()?.parse().ok());
        let from_seed =
            seed.unwrap_or_else(|| panic!("{} does not begin with `# seed N:`", path.display()));
        let settings =
            ScenarioFile::read(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let report = sweep(Options { seeds: 1, from_seed, settings, ..Options::default() });
        assert!(report.passed(), "{}: {report}", path.display());
    }
}

/// The child process of the next test.
#[test]
#[ignore = "started by the test below"]
fn prints_traces() {
    let size = Size { members: 3, nodes: 1, span: 3_000 };
    for seed in TWICE {
        let run = in_fresh_thread(&Scenario::draw(seed, size), simulation::Capture::default());
        println!("\nseed={seed} trace={:016x} steps={}", run.trace.digest(), run.steps);
    }
}

#[test]
fn fifty_seeds_give_the_same_traces_in_two_processes() {
    let this = std::env::current_exe().expect("a test has a path");
    let start = || {
        let mut command = std::process::Command::new(&this);
        command.args(["--exact", "clusters::prints_traces", "--ignored", "--nocapture"]);
        command.stdout(std::process::Stdio::piped()).spawn().expect("it runs")
    };
    let both = [start(), start()].map(|child| {
        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.lines().filter(|line| line.starts_with("seed=")).map(str::to_owned).collect::<Vec<_>>()
    });
    assert_eq!(both[0].len(), 50, "{both:?}");
    assert_eq!(both[0], both[1]);
}
