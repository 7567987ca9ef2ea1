//! `rutter simulate`: runs one simulated cluster for each seed, under faults. Fails if a run
//! violates an invariant.
mod lists;
mod search;

use crate::directory::entries;
use crate::failure::{Failure, Output};
use crate::output;
use crate::replay;
use api::format::shell;
use model::injected_bugs::{self, Bug};
use simulation::{Backup, Progress, Scenario, ScenarioFile, Size};
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct Simulate {
    /// Number of runs. Each run uses the next seed.
    #[arg(long, default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
    /// The first seed [default: 1]. With --search, the seed of its choices [default: random].
    #[arg(long)]
    seed: Option<u64>,
    /// Members of each cluster [default: 3].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    members: Option<u16>,
    /// Nodes of each cluster [default: 3]. With 0, members run without API, controllers and
    /// scheduler, and clients write straight into the log.
    #[arg(long, value_parser = clap::value_parser!(u16).range(0..=8_192))]
    nodes: Option<u16>,
    /// Length of the fault phase, in virtual time [default: 30s].
    #[arg(long = "for", value_name = "TIME", value_parser = search::parse_time)]
    fault_phase_millis: Option<u64>,
    /// A built-in scenario such as drain, or a file. The seed chooses the settings that it leaves
    /// open. Flags that change the size or the faults disable its `expect` lines.
    #[arg(long, value_name = "NAME|FILE")]
    scenario: Option<PathBuf>,
    /// List the built-in scenarios, or something else that the simulator knows, and exit.
    #[arg(long, value_name = "WHAT", num_args = 0..=1, default_missing_value = "scenarios")]
    list: Option<lists::SimulatorList>,
    /// Start from a real cluster's log: the directory of a stopped member, or a copy of it. The
    /// simulated nodes get the names of the real ones.
    #[arg(long, value_name = "DIR", conflicts_with = "nodes")]
    from: Option<PathBuf>,
    /// Use only these faults: names separated by commas, `all`, `none` or `permanent`.
    #[arg(long)]
    faults: Option<String>,
    /// Run each seed twice and compare the traces.
    #[arg(long)]
    twice: bool,
    /// Continue after a run has failed.
    #[arg(long)]
    keep_going: bool,
    /// Search for a smaller scenario that violates the same invariant, and save it as
    /// minimal-SEED.txt.
    #[arg(long)]
    minimize: bool,
    /// Print the scenario of the first seed and exit.
    #[arg(long)]
    print: bool,
    /// Save the members' log files, the faults and the violations in this directory, from the first
    /// failed run or else the last run. `rutter console --dir DIR` shows them.
    #[arg(long, value_name = "DIR")]
    log: Option<PathBuf>,
    /// Number of parallel runs [default: the number of cores].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=THREADS_MAX))]
    threads: Option<u16>,
    /// List how often each mark of a rare state was reached, and name those that never were.
    #[arg(long)]
    marks: bool,
    /// Switch on a deliberate bug, to see how the simulator finds it. A release has none.
    #[arg(long, value_name = "BUG", value_parser = parse_bug, hide = !injected_bugs::ENABLED)]
    inject: Option<Bug>,
    #[command(flatten)]
    search: search::SearchFlags,
}

/// The file in the directory of `--log` that has the faults and the violations.
pub(crate) const MARKS_FILE: &str = "marks.json";

/// More threads bring no benefit, and the kernel may refuse them.
const THREADS_MAX: i64 = 1_024;

/// A file takes precedence over a built-in scenario of the same name.
fn read_scenario(path: &Path) -> Result<String, Failure> {
    let error = match rt::input::read_text(path) {
        Ok(text) => return Ok(text),
        Err(error) => error,
    };
    match lists::SCENARIOS.iter().find(|(name, _)| path == Path::new(name)) {
        Some((_, text)) if !path.is_file() => Ok((*text).to_owned()),
        _ => {
            let next = "name a file, or a scenario of `rutter simulate --list`";
            Err(Failure::new(format!("{}: {error}", path.display()), next))
        }
    }
}

/// Looks up an injected bug by its name.
fn parse_bug(name: &str) -> Result<Bug, String> {
    if !injected_bugs::ENABLED {
        return Err("this build has no injected bugs; use that of `make up`".into());
    }
    let found = Bug::ALL.iter().copied().find(|bug| bug.name() == name);
    found.ok_or_else(|| "there is no such bug; `--list injected-bugs` lists them".into())
}

impl Simulate {
    /// The seed of the first run of a sweep.
    fn first_seed(&self) -> u64 {
        self.seed.unwrap_or(1)
    }

    /// Reads the scenario file and overrides its settings with the flags.
    fn load_scenario(&self) -> Result<ScenarioFile, Failure> {
        let mut settings = match &self.scenario {
            None => ScenarioFile::default(),
            Some(path) => {
                let text = read_scenario(path)?;
                let wrong = |error| {
                    Failure::new(format!("{}: {error}", path.display()), "correct that line")
                };
                ScenarioFile::read(&text).map_err(wrong)?
            }
        };
        settings.bug = self.inject;
        let Size { members, nodes, fault_phase_millis } = settings.size;
        settings.size = Size {
            members: self.members.unwrap_or(members),
            nodes: self.nodes.unwrap_or(nodes),
            fault_phase_millis: self.fault_phase_millis.unwrap_or(fault_phase_millis),
        };
        if self.members.is_some()
            || self.nodes.is_some()
            || self.fault_phase_millis.is_some()
            || self.faults.is_some()
        {
            settings.expect_nothing();
        }
        if let Some(names) = &self.faults {
            settings.draw_from(names).map_err(|error| Failure::new(error, "correct --faults"))?;
        }
        if let Some(dir) = &self.from {
            let (log, shown) = replay::open(dir)?;
            let unusable = |error| {
                Failure::new(format!("{shown}: {error}"), "give the directory of another member")
            };
            // Without the keys, the Secrets of the backup cannot be read.
            let keys = rt::input::read_text(dir.join(control::encryption::key_store::KEY_FILE));
            let backup = Backup::read(&log, keys.ok()).map_err(unusable)?;
            eprintln!("from {shown}: {backup}");
            settings = settings.from(backup);
        }
        settings.validate().map_err(|error| {
            Failure::new(error, "correct the scenario file, or do not override its size")
        })
    }

    /// The command that runs `scenario` from the same backup, without `--runs` and `--seed`.
    fn command_for_scenario(&self, scenario: &Path) -> String {
        let mut arguments =
            vec!["rutter simulate".to_owned(), format!("--scenario {}", shell::path(scenario))];
        arguments.extend(self.from.as_deref().map(|dir| format!("--from {}", shell::path(dir))));
        arguments.extend(self.inject.map(|bug| format!("--inject {}", bug.name())));
        arguments.join(" ")
    }

    /// The command that repeats this invocation, without `--runs` and `--seed`.
    fn command(&self) -> String {
        let mut arguments = vec!["rutter simulate".to_owned()];
        arguments.extend(
            self.scenario.as_deref().map(|path| format!("--scenario {}", shell::path(path))),
        );
        arguments.extend(self.from.as_deref().map(|dir| format!("--from {}", shell::path(dir))));
        arguments.extend(self.members.map(|count| format!("--members {count}")));
        arguments.extend(self.nodes.map(|count| format!("--nodes {count}")));
        arguments.extend(self.fault_phase_millis.map(|millis| format!("--for {millis}ms")));
        arguments
            .extend(self.faults.as_ref().map(|names| format!("--faults {}", shell::quote(names))));
        arguments.extend(self.inject.map(|bug| format!("--inject {}", bug.name())));
        arguments.extend(self.twice.then(|| "--twice".to_owned()));
        arguments.join(" ")
    }
}

pub(crate) fn run(flags: &Simulate, output: Output) -> Result<(), Failure> {
    if let Some(list) = flags.list {
        lists::print(list, output);
        return Ok(());
    }
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = flags.threads.map_or(cores, usize::from);
    if let Some(corpus) = &flags.search.corpus {
        let shared = search::SharedFlags {
            threads,
            seed: flags.seed,
            keep_going: flags.keep_going,
            bug: flags.inject,
            lists_marks: flags.marks,
        };
        return search::run(corpus, &flags.search, &shared, output);
    }
    let settings = flags.load_scenario()?;
    let seed = flags.first_seed();
    if seed.checked_add(flags.runs - 1).is_none() {
        let what = format!("{} runs from seed {seed} exceed the largest seed", flags.runs);
        return Err(Failure::new(what, "give a smaller --seed or fewer --runs"));
    }
    if flags.print {
        return print(&Scenario::drawn(seed, &settings), output);
    }
    check_output_paths(flags)?;
    sweep(flags, settings, threads, output)
}

/// Checks that the output paths are writable, so that the results of a long run are not lost.
fn check_output_paths(flags: &Simulate) -> Result<(), Failure> {
    if let Some(directory) = &flags.log
        && directory.is_dir()
        && !entries(directory)?.is_empty()
    {
        let what = format!("{} exists and is not empty", directory.display());
        return Err(Failure::new(what, "name another directory with --log, or remove this one"));
    }
    if let Some(directory) = &flags.log {
        std::fs::create_dir_all(directory).map_err(|error| write_failure(directory, &error))?;
    }
    if flags.minimize {
        let here = Path::new(".");
        nix::unistd::access(here, nix::unistd::AccessFlags::W_OK).map_err(|error| {
            let what = format!(
                "cannot write minimal-SEED.txt in the current directory: {}",
                std::io::Error::from(error)
            );
            Failure::new(what, "run it in a directory that can be written")
        })?;
    }
    Ok(())
}

fn write_failure(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("{}: {error}", path.display()), "name a path that can be written")
}

fn print(scenario: &Scenario, output: Output) -> Result<(), Failure> {
    output::print(output, &serde_json::to_value(scenario).unwrap_or_default(), |_| {
        scenario.to_string()
    });
    Ok(())
}

/// Runs all seeds and prints one line for each.
fn sweep(
    flags: &Simulate,
    settings: ScenarioFile,
    threads: usize,
    output: Output,
) -> Result<(), Failure> {
    let options = simulation::Options {
        seeds: flags.runs,
        from_seed: flags.first_seed(),
        threads,
        twice: flags.twice,
        failures_max: if flags.keep_going { usize::MAX } else { 1 },
        minimize: flags.minimize,
        save_artifacts: flags.log.is_some(),
        settings,
        command: flags.command(),
    };
    let report = simulation::run(&options, &|progress| show_progress(flags, output, progress));
    output::print(output, &report.json(), |_| {
        // One run says little about what the simulator can reach.
        if flags.runs == 1 && !flags.marks {
            return format!("{report}\n");
        }
        format!("{}\n{report}\n", search::format_marks(&report.marks, flags.marks))
    });
    if let Some(artifacts) = &report.artifacts {
        save_artifacts(flags, artifacts)?;
        let failure = report.failures.get(&artifacts.seed);
        let run = match failure.and_then(|failure| failure.minimal.as_ref()) {
            Some(_) => format!("the minimal run for seed {}", artifacts.seed),
            None => format!("seed {}", artifacts.seed),
        };
        print_artifact_paths(flags, &run);
    }
    for (failed, failure) in &report.failures {
        let Some(minimal) = &failure.minimal else { continue };
        let path = minimal_path(*failed);
        std::fs::write(&path, &minimal.scenario).map_err(|error| write_failure(&path, &error))?;
        let command =
            format!("{} --runs 1 --seed {}", flags.command_for_scenario(&path), minimal.seed);
        eprintln!("to reproduce: {command}");
        if report.artifacts.as_ref().is_none_or(|saved| saved.seed != *failed) {
            eprintln!("to inspect: {command} --log minimal-{failed}");
            eprintln!("and then: rutter console --dir minimal-{failed}");
        }
    }
    if report.passed() {
        return Ok(());
    }
    let failed: Vec<String> = report.failures.keys().map(u64::to_string).collect();
    let advice = format!(
        "reproduce one with `{} --runs 1 --seed N`; --minimize reduces it",
        flags.command()
    );
    Err(Failure::new(format!("seeds that failed: {}", failed.join(", ")), advice))
}

/// The file for the minimized scenario of `seed`.
fn minimal_path(seed: u64) -> PathBuf {
    format!("minimal-{seed}.txt").into()
}

/// Prints progress. Writes artifacts at once, because the user may interrupt a long minimization.
fn show_progress(flags: &Simulate, output: Output, progress: Progress<'_>) {
    let written = match progress {
        Progress::Line(line) if output == Output::Text => {
            return output::write(output, &format!("{line}\n"));
        }
        Progress::Line(line) | Progress::Status(line) => return eprintln!("{line}"),
        Progress::Artifacts(artifacts) => save_artifacts(flags, artifacts),
        Progress::Minimized(seed, text) => {
            let path = minimal_path(seed);
            std::fs::write(&path, text).map_err(|error| write_failure(&path, &error))
        }
    };
    if let Err(error) = written {
        // The write is repeated at the end, and a failure then fails the command.
        eprintln!("{error}");
    }
}

/// Writes the marks and the members' logs, if the flags ask for them.
fn save_artifacts(flags: &Simulate, artifacts: &simulation::Artifacts) -> Result<(), Failure> {
    let Some(directory) = &flags.log else { return Ok(()) };
    let path = directory.join(MARKS_FILE);
    let marks = serde_json::json!(artifacts.marks);
    std::fs::write(&path, format!("{marks:#}\n")).map_err(|error| write_failure(&path, &error))?;

    // The directory was empty, so these members are of an earlier run of this sweep. That run may
    // have had a replacement member, whose log the console would take for one of this run.
    for entry in entries(directory)? {
        let number = entry.file_name().and_then(|name| name.to_str()?.strip_prefix('m'));
        if number.is_some_and(|number| number.parse::<u16>().is_ok()) {
            std::fs::remove_dir_all(&entry).map_err(|error| write_failure(&entry, &error))?;
        }
    }
    for (member, files) in &artifacts.disks {
        let folder = directory.join(member).join("log");
        std::fs::create_dir_all(&folder).map_err(|error| write_failure(&folder, &error))?;
        for (name, bytes) in files {
            let path = folder.join(name);
            std::fs::write(&path, bytes).map_err(|error| write_failure(&path, &error))?;
        }
    }
    Ok(())
}

/// Says how to open the directory of `--log`. `run` names the run that it holds.
fn print_artifact_paths(flags: &Simulate, run: &str) {
    if let Some(directory) = &flags.log {
        let directory = shell::path(directory);
        eprintln!(
            "the members' logs of {run} are in {directory}: open them with `rutter console \
             --dir {directory}`, or read one with `rutter log --dir {directory}/m1`"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        flags: Simulate,
    }

    #[test]
    fn the_printed_command_repeats_the_flags() {
        let flags = |arguments: &[&str]| {
            let line = ["simulate"].iter().chain(arguments);
            <Line as clap::Parser>::try_parse_from(line).expect("the input is valid").flags
        };
        let one = flags(&[
            "--scenario",
            "my file.txt",
            "--from",
            "it's/m1",
            "--faults",
            "stop,cut",
            "--twice",
        ]);
        assert_eq!(
            one.command(),
            concat!(
                r"rutter simulate --scenario 'my file.txt' --from 'it'\''s/m1'",
                " --faults stop,cut --twice"
            )
        );
        assert_eq!(
            one.command_for_scenario(Path::new("minimal-3.txt")),
            r"rutter simulate --scenario minimal-3.txt --from 'it'\''s/m1'"
        );
        assert_eq!(flags(&["--for", "5s"]).command(), "rutter simulate --for 5000ms");
    }
}
