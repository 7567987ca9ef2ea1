//! `rutter simulate --corpus`: runs a search that learns, merges corpora, and reports on one.
use crate::failure::{Failure, Output};
use crate::output;
use api::format::shell;
use model::injected_bugs::Bug;
use simulation::search::{CorpusDirectory, CorpusError, SavedFailure, Technique};
use simulation::search::{Effort, SearchOptions, SearchProgress, SearchReport};
use simulation::world::marks::MarkCounts;
use std::path::{Path, PathBuf};

/// The flags of a sweep that a search cannot follow, because it makes its own scenarios.
const SWEEP_FLAGS: [&str; 12] = [
    "runs",
    "members",
    "nodes",
    "fault_phase_millis",
    "scenario",
    "list",
    "from",
    "faults",
    "twice",
    "minimize",
    "print",
    "log",
];

/// The flags that only a search has.
#[derive(Debug, clap::Args)]
pub(super) struct SearchFlags {
    /// Search for this long, such as 8h: keep the scenarios that reach new rare states, and vary
    /// them. After an interruption, the same command uses the rest of the time.
    #[arg(long = "search", value_name = "TIME", requires = "corpus", value_parser = parse_time)]
    #[arg(conflicts_with_all = SWEEP_FLAGS)]
    search_millis: Option<u64>,
    /// The directory in which a search keeps its scenarios and failures. Without --search, report
    /// what it has.
    #[arg(long, value_name = "DIR", conflicts_with_all = SWEEP_FLAGS)]
    pub(super) corpus: Option<PathBuf>,
    /// First add another corpus, such as that of another machine. Can be repeated.
    #[arg(long, value_name = "DIR", requires = "corpus", conflicts_with_all = SWEEP_FLAGS)]
    merge: Vec<PathBuf>,
    /// Search only with these techniques, to compare them: replay, branch, small, vary, ordinary.
    #[arg(long, value_name = "NAMES", requires = "search_millis", value_delimiter = ',')]
    #[arg(value_parser = parse_technique, conflicts_with_all = SWEEP_FLAGS)]
    techniques: Vec<Technique>,
}

/// The values of the flags that a search shares with a sweep.
pub(super) struct SharedFlags {
    pub(super) threads: usize,
    pub(super) seed: Option<u64>,
    pub(super) keep_going: bool,
    pub(super) bug: Option<Bug>,
    pub(super) lists_marks: bool,
}

/// Parses a duration of at least one second into milliseconds.
pub(super) fn parse_time(text: &str) -> Result<u64, String> {
    let millis = simulation::scenario::units::millis(text)?;
    if millis < 1_000 { Err("at least 1s".into()) } else { Ok(millis) }
}

fn parse_technique(name: &str) -> Result<Technique, String> {
    let found = Technique::ALL.into_iter().find(|technique| technique.name() == name);
    found.ok_or_else(|| format!("use {}", Technique::ALL.map(Technique::name).join(", ")))
}

/// Merges, searches and reports. Fails as long as the corpus has a failure, so that one from before
/// an interruption, or from another machine, cannot be overlooked.
pub(super) fn run(
    corpus: &Path,
    flags: &SearchFlags,
    shared: &SharedFlags,
    output: Output,
) -> Result<(), Failure> {
    if flags.search_millis.is_none() && flags.merge.is_empty() && !corpus.exists() {
        let what = format!("{} does not exist", corpus.display());
        return Err(Failure::new(what, "add --search TIME to begin a corpus there"));
    }
    let directory = CorpusDirectory::open(corpus).map_err(corpus_failure)?;
    for other in &flags.merge {
        let copied = directory.merge(other).map_err(corpus_failure)?;
        eprintln!("new files from {}: {copied}", other.display());
    }

    let techniques = if flags.techniques.is_empty() { &Technique::ALL } else { &*flags.techniques };
    let options = SearchOptions {
        millis: flags.search_millis.unwrap_or(0),
        threads: shared.threads,
        seed: shared.seed.unwrap_or_else(rt::random),
        keep_going: shared.keep_going,
        techniques: techniques.to_vec(),
        bug: shared.bug,
    };
    let report = simulation::search::search(&directory, &options, &|progress| match progress {
        SearchProgress::Status(line) => eprintln!("{line}"),
        SearchProgress::Failed(failure) => eprintln!("{}", format_failure(failure)),
    });
    let report = report.map_err(corpus_failure)?;
    let json = serde_json::to_value(&report)
        .map_err(|error| Failure::new(error, "give the corpus a name in UTF-8"))?;
    output::print(output, &json, |_| format_report(&report, shared.lists_marks));

    if report.failures.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        format!("failed runs in {}: {}", corpus.display(), report.failures.len()),
        "reproduce each with its command and --minimize, and remove its file when it is fixed",
    ))
}

fn corpus_failure(error: CorpusError) -> Failure {
    Failure::new(error.what, error.remedy)
}

/// Says how many marks were reached, after the list of all if that is wanted.
pub(super) fn format_marks(marks: &MarkCounts, with_list: bool) -> String {
    if with_list {
        format!("{}\n{}", marks.table(), marks.summary())
    } else {
        format!("{}; --marks lists them, and names the others", marks.summary())
    }
}

fn format_failure(SavedFailure { path, seed, violation, bug }: &SavedFailure) -> String {
    let mut command = shell::Command::new("rutter simulate --scenario").path(path);
    if let Some(name) = bug {
        command = command.flags(&["--inject"]).word(name);
    }
    let command = command.flags(&["--runs", "1", "--seed"]).word(seed);
    format!("violated {violation}\n  to reproduce: {command}")
}

fn format_report(report: &SearchReport, lists_marks: bool) -> String {
    let heading = ["TECHNIQUE", "RUNS", "CPU SECONDS", "NEW FEATURES", "FAILED"];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    rows.extend(report.totals.techniques.iter().map(|(name, effort)| format_row(name, effort)));
    rows.push(format_row("all", &report.totals.sum()));

    let mut lines = vec![format_marks(&report.totals.marks, lists_marks)];
    lines.push(format!("kept scenarios: {}; pairs: {}", report.scenarios, report.pairs));
    lines.extend(report.failures.iter().map(format_failure));
    format!("{}{}\n", output::columns(&rows), lines.join("\n"))
}

fn format_row(name: &str, effort: &Effort) -> Vec<String> {
    let numbers = [effort.runs, effort.cpu_millis / 1_000, effort.new_features, effort.failures];
    std::iter::once(name.to_owned()).chain(numbers.map(|number| number.to_string())).collect()
}
