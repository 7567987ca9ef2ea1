//! `rutter simulate --search` and the score, as programs.
//!
//! Which scenarios a search runs depends on real CPU times. These tests use only the technique
//! `small` with a fixed seed, whose scenarios do not, so that they cannot meet a new bug by chance.
use crate::cluster::{rutter, text};
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

const FIXED: &str = "--techniques small --threads 1 --seed 1";

fn command(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(rutter());
    command.arg("simulate").args(arguments.split(' ')).current_dir(folder);
    command
}

fn simulate(folder: &Path, arguments: &str) -> Output {
    command(folder, arguments).output().expect("rutter runs")
}

/// Returns the numbers of runs and of kept scenarios that a command reports.
fn counts(folder: &Path, arguments: &str) -> [u64; 2] {
    let output = simulate(folder, &format!("{arguments} --output json"));
    let report: Value = serde_json::from_slice(&output.stdout).expect("the report is JSON");
    [&report["techniques"]["small"]["runs"], &report["scenarios"]]
        .map(|count| count.as_u64().expect("a number"))
}

/// Starts a long search, and kills it after its status line of this number. Returns that line.
fn kill_after_line(folder: &Path, number: usize) -> String {
    let mut search = command(folder, &format!("--search 1h --corpus a --keep-going {FIXED}"));
    let mut search = search.stderr(Stdio::piped()).spawn().expect("rutter runs");
    let lines = BufReader::new(search.stderr.as_mut().expect("a pipe")).lines();
    let line = lines.map_while(Result::ok).filter(|line| line.contains(" runs=")).nth(number);
    let second = simulate(folder, "--search 1s --corpus a");
    search.kill().expect("the search can be killed");
    search.wait().expect("the search ends");
    assert!(text(&second.stderr).contains("another search uses a"), "{second:?}");
    line.expect("the search reports its progress")
}

#[test]
fn a_killed_search_continues_and_corpora_merge() {
    let folder = tempfile::tempdir().expect("a directory");
    let folder = folder.path();
    kill_after_line(folder, 1);
    let [runs, kept] = counts(folder, "--corpus a");
    assert!(kept > 0);
    let status = kill_after_line(folder, 0);
    assert!(!status.starts_with("0 of"), "{status}");
    assert!(status.contains(&format!(" runs={runs} ")), "{status}");
    assert!(status.contains(&format!(" kept={kept} ")), "{status}");

    // This program has made the whole corpus, so a replay would only repeat its runs.
    std::fs::remove_dir_all(folder.join("a/running")).expect("the folder exists");
    let replays = simulate(folder, "--search 1h --corpus a --techniques replay");
    assert_eq!(replays.status.code(), Some(1), "{replays:?}");
    assert!(text(&replays.stderr).contains("nothing is left to replay"), "{replays:?}");

    let first = counts(folder, "--corpus a");
    let second = counts(folder, "--search 1s --corpus b --techniques small --threads 1 --seed 2");
    for _ in 0..2 {
        let merged = counts(folder, "--corpus b --merge a");
        assert_eq!(merged, [first[0] + second[0], first[1] + second[1]]);
    }

    // After a merge, the interrupted search has something to replay again.
    counts(folder, "--corpus a --merge a");
    let stage = std::fs::read_to_string(folder.join("a/unfinished.json")).expect("it stays");
    assert!(stage.contains(r#""replayedBy":null"#), "{stage}");

    // A search with another time is a new one, which replays.
    let other = simulate(folder, "--search 1s --corpus a --techniques replay --threads 1");
    assert!(other.status.success(), "{other:?}");
    assert!(text(&other.stderr).contains(" of 3600 s; this one has another time"), "{other:?}");
    assert!(text(&other.stdout).contains(&format!("kept scenarios: {};", first[1])), "{other:?}");
}

#[test]
fn a_failure_repeats_from_its_command_and_stays_in_the_corpus() {
    let folder = tempfile::tempdir().expect("a directory");
    let folder = folder.path();
    let flags = format!("--search 10m --corpus a --inject watch-event-repeated {FIXED}");
    let search = simulate(folder, &flags);
    let report = simulate(folder, "--corpus a");
    assert_eq!(report.status.code(), Some(1));
    assert!(text(&search.stdout).contains("kept scenarios: 0;"), "{search:?}");

    let report = text(&report.stdout);
    let (found, arguments) =
        report.split_once("\n  to reproduce: rutter simulate ").expect("a command is printed");
    let (_, violation) = found.split_once("violated ").expect("the violation is named");
    let (_, counterexample) = violation.split_once(": ").expect("it has a counterexample");
    let again = simulate(folder, arguments.trim());
    assert!(text(&again.stdout).contains(counterexample), "{again:?}");
}

/// A run that has crashed a search must not be forgotten when somebody starts the search again.
#[test]
fn a_run_that_has_not_ended_is_named_and_the_next_search_begins_with_it() {
    let folder = tempfile::tempdir().expect("a directory");
    let folder = folder.path();
    // A failure stands in for the crash: it shows that the run was repeated, and with its bug.
    simulate(folder, &format!("--search 10m --corpus a --inject watch-event-repeated {FIXED}"));
    let mut failures = std::fs::read_dir(folder.join("a/failures")).expect("it exists");
    let failure = failures.next().expect("the bug is found").expect("it is listed").path();
    let [unended, damaged] = ["a/running/1.txt", "a/running/2.txt"].map(|name| folder.join(name));
    std::fs::rename(&failure, &unended).expect("it is moved");
    std::fs::write(&damaged, "nonsense").expect("it is written");

    let warnings = text(&simulate(folder, "--corpus a").stderr);
    assert!(warnings.contains("a/running/1.txt has not ended, so a search repeats"), "{warnings}");
    assert!(warnings.contains("a/running/2.txt has not ended, and cannot be"), "{warnings}");

    let merged = text(&simulate(folder, "--corpus b --merge a").stderr);
    assert!(merged.contains("b/running/1.txt has not ended"), "{merged}");

    let search = simulate(folder, &format!("--search 5s --corpus a {FIXED}"));
    assert_eq!(search.status.code(), Some(1), "{search:?}");
    assert!(failure.exists() && !unended.exists() && damaged.exists(), "{search:?}");
}

#[test]
fn the_score_has_a_table_and_a_plot_and_measures_again_only_for_another_corpus() {
    let folder = tempfile::tempdir().expect("a directory");
    let flags = "--bugs watch-event-repeated --searches guided --techniques small";
    for left in ["1 of 1 bugs are left", "0 of 1 bugs are left"] {
        let progress = score(folder.path(), flags);
        assert!(progress.contains(left), "{progress}");
    }
    let table = std::fs::read_to_string(folder.path().join("score.tsv")).expect("it is written");
    assert!(table.contains("Guided search: 1 of 1 measured bugs were found."), "{table}");
    assert!(folder.path().join("score.svg").exists());

    // The corpus gets other scenarios, and has still had no CPU time.
    let scenarios = folder.path().join("corpus/scenarios");
    std::fs::create_dir_all(&scenarios).expect("it can be created");
    std::fs::write(scenarios.join("other.txt"), "# seed 1\nnodes 0\n").expect("it is written");
    let progress = score(folder.path(), flags);
    assert!(progress.contains("1 of 1 bugs are left"), "{progress}");
}

/// A score takes hours, and nobody watches it.
#[test]
fn a_crash_or_a_failure_without_a_bug_fails_the_score_only_after_the_other_bugs() {
    let folder = tempfile::tempdir().expect("a directory");
    let program = folder.path().join("crashing");
    // The last pattern is the run without the bug, whose scenario file has the bug in its name.
    let script = r#"#!/bin/sh
case "$*" in
  *drain-skipped*) printf 'thread 1 panicked at disk.rs:1:\nno such file\nnote\n'; exit 101 ;;
  *--inject*) echo 'seed 1 violated `node_capacity`' ;;
  *vote-not-saved*) exit 1 ;;
esac
"#;
    std::fs::write(&program, script).expect("it is written");
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("it is ours");

    let flags = "--searches seeds --jobs 1 --bugs drain-skipped vote-not-saved cordon-ignored";
    let output = run_score(&program, folder.path(), flags);
    let progress = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{progress}");
    assert!(progress.contains("panicked at disk.rs:1: no such file"), "{progress}");
    assert!(progress.contains("vote-not-saved: this fails without a bug too"), "{progress}");
    assert!(progress.contains("no result for drain-skipped, vote-not-saved;"), "{progress}");
    let table = std::fs::read_to_string(folder.path().join("score.tsv")).expect("it is written");
    assert!(table.contains("Independent seeds: 1 of 1 measured bugs were found."), "{table}");
    assert!(table.contains("\ncordon-ignored\tseeds\t"), "{table}");
    assert!(!table.contains("drain-skipped"), "{table}");
}

#[test]
fn the_score_refuses_damaged_results_a_missing_program_and_a_trial_on_the_recorded_table() {
    let folder = tempfile::tempdir().expect("a directory");
    let folder = folder.path();
    let assert_refused = |output: Output, reason: &str| {
        assert!(!output.status.success() && text(&output.stderr).contains(reason), "{output:?}");
    };
    let flags = "--searches seeds --limit 1 --bugs drain-skipped";
    assert_refused(run_score(Path::new("missing"), folder, flags), "there is no program missing");
    let header = "bug\tsearch\tseconds\truns\tinvariant\ttechnique\tmissed\tsetup\n";
    let damaged_rows = [
        "drain-skipped\tseeds\t1.0",
        "drain-skipped\tseeds\t1.0\t1\t\t\t\tprogram 1",
        "drain-skipped\tseeds\tsoon\t1\tconvergence\t\t\tprogram 1",
        "drain-skipped\tother\t1.0\t1\tconvergence\t\t\tprogram 1",
    ];
    let tables = damaged_rows.map(|row| format!("{header}{row}\n"));
    for table in tables.iter().map(String::as_str).chain(["", "bug\tsearch\n"]) {
        std::fs::write(folder.join("score.tsv"), table).expect("it is written");
        assert_refused(run_score(&rutter(), folder, flags), "score.tsv is damaged");
    }
    for rule in ["--limit=5", "--techniques=small", "--corpus-seconds=0"] {
        let output = score_command(Path::new("missing"), folder).arg(rule).output();
        assert_refused(output.expect("Python runs"), "add --table");
    }
}

/// Runs a score that must succeed, and returns its progress.
fn score(folder: &Path, flags: &str) -> String {
    let output = run_score(&rutter(), folder, flags);
    assert!(output.status.success(), "{output:?}");
    text(&output.stderr)
}

/// Runs the score's script with a corpus that it does not fill.
fn run_score(program: &Path, folder: &Path, flags: &str) -> Output {
    let mut command = score_command(program, folder);
    command.args(["--corpus-seconds", "0", "--table", "score.tsv"]);
    command.args(flags.split(' ')).output().expect("Python runs")
}

fn score_command(program: &Path, folder: &Path) -> Command {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/bench/simulator_score.py");
    let mut command = Command::new("python3");
    command.args(["-B", script]).arg(program).args(["--corpus", "corpus"]).current_dir(folder);
    command
}
