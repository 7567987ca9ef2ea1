//! A search that learns from its runs. It keeps the scenarios that have reached something new, and
//! varies those.
//!
//! # How it works
//!
//! Each thread repeats three steps. It makes a scenario with the technique that is furthest behind
//! its share of the CPU time (`totals.rs`, `variation.rs`). It runs that scenario. And it offers
//! what the run has reached (`coverage.rs`) to the corpus (`corpus.rs`), which is saved at once
//! (`directory.rs`).
//!
//! The search as a whole does not repeat, because it weighs real CPU times. Each of its runs does:
//! a scenario is printed as a file and parsed again before it runs, so that file decides the run.
mod corpus;
mod coverage;
mod directory;
pub mod find_bug;
mod totals;
mod variation;

use crate::run::{Capture, Run};
use crate::scenario::Scenario;
use crate::scenario::file::ScenarioFile;
use crate::sweep::in_fresh_thread;
use crate::world::random::RandomStream;
use corpus::{Corpus, Descendant};
use coverage::Coverage;
use directory::SearchStage;
pub use directory::{CorpusDirectory, CorpusError, SavedFailure};
use model::injected_bugs::Bug;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::time::Duration;
pub use totals::{Effort, Technique, Totals};
use variation::Generator;

/// The time between two reports of progress.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// After so many unreasonable variations, a small scenario is drawn in their place.
const ATTEMPTS_MAX: u32 = 20;

/// The settings of a search.
#[derive(Clone, Debug)]
pub struct SearchOptions {
    /// The real time after which no more runs begin.
    pub millis: u64,
    /// Cores to use; at least one.
    pub threads: usize,
    /// The seed of the search's own choices. Machines that search together need different ones.
    pub seed: u64,
    /// Whether the search goes on after a failure.
    pub keep_going: bool,
    /// The techniques to use; at least one.
    pub techniques: Vec<Technique>,
    /// The bug that is injected into every run.
    pub bug: Option<Bug>,
}

/// A notification from a running search.
#[derive(Clone, Copy, Debug)]
pub enum SearchProgress<'a> {
    /// A line about its progress, or a warning.
    Status(&'a str),
    /// A run has failed, and its scenario is saved.
    Failed(&'a SavedFailure),
}

/// The state of a corpus, with the results of all searches that have used it.
#[derive(Clone, Debug, serde::Serialize)]
pub struct SearchReport {
    #[serde(flatten)]
    pub totals: Totals,
    /// The number of kept scenarios.
    pub scenarios: usize,
    /// The number of pairs that they reach.
    pub pairs: usize,
    pub failures: Vec<SavedFailure>,
}

/// Searches until the time has passed, or a run has failed. If the last search in this directory
/// was given the same time and has not used it up, this one uses only the rest. It begins with the
/// runs that earlier searches have not ended, so that a restart cannot hide a crash.
///
/// # Errors
/// If the corpus cannot be read or written, or the chosen techniques have nothing to run.
pub fn search(
    directory: &CorpusDirectory,
    options: &SearchOptions,
    progress: &(dyn Fn(SearchProgress<'_>) + Sync),
) -> Result<SearchReport, CorpusError> {
    let warn = |warning: &str| progress(SearchProgress::Status(warning));
    let mut corpus = directory.read_corpus(&warn)?;
    let unended = directory.read_unended(&warn)?;
    let earlier = directory.read_totals()?;
    let continued = stage_to_continue(directory, options, &warn)?;
    let program = identify_program(options.bug);
    // The same program would only repeat its own runs.
    if program.is_some() && continued.as_ref().is_some_and(|stage| stage.replayed_by == program) {
        corpus.end_replays();
    }
    // With the same seed, a search that continues must not draw the same scenarios again.
    let random = RandomStream::new(options.seed, &format!("search {}", earlier.sum().runs));
    let search = GuidedSearch {
        directory,
        options,
        progress,
        id: rt::random(),
        began: rt::now(),
        program,
        earlier_millis: continued.map_or(0, |stage| stage.used_millis),
        earlier,
        state: Mutex::new(SearchState {
            corpus,
            unended,
            generator: Generator::new(random),
            totals: Totals::default(),
            charged_millis: [0; Technique::ALL.len()],
            next_status: rt::now(),
            is_stopped: false,
            error: None,
        }),
    };
    std::thread::scope(|scope| {
        for thread in 1..=options.threads {
            let search = &search;
            scope.spawn(move || search.work(thread));
        }
    });

    let SearchState { mut corpus, totals, error, .. } = search.state.into_inner();
    error.map_or(Ok(()), Err)?;
    if options.millis > 0 && totals.sum().runs == 0 {
        let what = "the search has run nothing, because nothing is left to replay".into();
        return Err(CorpusError { what, remedy: "give --techniques another technique too" });
    }
    // A search with a bug has kept its scenarios only in memory.
    if options.bug.is_some() {
        corpus = directory.read_corpus(&|_already_printed| ())?;
    }
    Ok(SearchReport {
        totals: directory.read_totals()?,
        scenarios: corpus.len(),
        pairs: corpus.pairs(),
        failures: directory.read_failures()?,
    })
}

/// Returns how far the interrupted search has come that this one continues, if there is one.
fn stage_to_continue(
    directory: &CorpusDirectory,
    options: &SearchOptions,
    warn: &dyn Fn(&str),
) -> Result<Option<SearchStage>, CorpusError> {
    let Some(stage) = directory.read_unfinished()? else { return Ok(None) };
    if options.millis == stage.total_millis {
        return Ok(Some(stage));
    }
    if options.millis > 0 {
        warn(&format!(
            "the last search has used {} of {} s; this one has another time, so it replaces that",
            stage.used_millis / 1_000,
            stage.total_millis / 1_000
        ));
    }
    Ok(None)
}

/// Returns a text that changes with each build of this program, and with the injected bug. Without
/// one, a continued search replays again, which only costs time.
fn identify_program(bug: Option<Bug>) -> Option<String> {
    let file = std::env::current_exe().and_then(std::fs::metadata).ok()?;
    Some(format!("{} bytes, written {:?}, bug {bug:?}", file.len(), file.modified().ok()?))
}

/// What the threads of a search share.
struct GuidedSearch<'a> {
    directory: &'a CorpusDirectory,
    options: &'a SearchOptions,
    progress: &'a (dyn Fn(SearchProgress<'_>) + Sync),
    /// The name of this search's totals in the directory.
    id: u64,
    began: rt::Instant,
    /// See [`identify_program`].
    program: Option<String>,
    /// The time that was used before an interruption.
    earlier_millis: u64,
    /// The totals of the earlier searches in the directory.
    earlier: Totals,
    state: Mutex<SearchState>,
}

/// The part of a search that changes.
struct SearchState {
    corpus: Corpus,
    /// The runs that earlier searches have not ended, with their files.
    unended: Vec<(PathBuf, Scenario)>,
    generator: Generator,
    totals: Totals,
    /// The CPU time of each technique, with an estimate for its runs that have not ended.
    charged_millis: [u64; Technique::ALL.len()],
    next_status: rt::Instant,
    is_stopped: bool,
    error: Option<CorpusError>,
}

/// What a thread runs next.
struct NextRun {
    technique: Technique,
    descendant: Descendant,
    /// The file that an earlier search has saved for this run.
    file: Option<PathBuf>,
}

impl GuidedSearch<'_> {
    /// The loop of one thread. An error stops all threads.
    fn work(&self, thread: usize) {
        while let Some(next) = self.next_run() {
            if let Err(error) = self.run(thread, next) {
                self.state.lock().error.get_or_insert(error);
            }
        }
    }

    /// Runs a scenario and records it. Meanwhile it has a file, in case that it kills the process.
    fn run(&self, thread: usize, next: NextRun) -> Result<(), CorpusError> {
        let scenario = &next.descendant.scenario;
        let file = match next.file {
            Some(file) => file,
            None => self.directory.begin_run(self.id, thread, scenario)?,
        };
        let run = in_fresh_thread(scenario, Capture::default());
        self.record(next.technique, &next.descendant, &run)?;
        CorpusDirectory::end_run(&file)
    }

    /// Returns what to run next, or `None` if the search is over.
    fn next_run(&self) -> Option<NextRun> {
        let mut state = self.state.lock();
        if state.is_stopped || state.error.is_some() || self.options.millis == 0 {
            return None;
        }
        if rt::now() >= state.next_status {
            state.next_status = rt::now().after(STATUS_INTERVAL);
            (self.progress)(SearchProgress::Status(&self.format_status(&state)));
        }
        let next = state.take_unended().or_else(|| state.make_run(self.options))?;
        state.charged_millis[next.technique as usize] += next.technique.usual_millis();
        Some(next)
    }

    /// Counts a run, and saves its scenario if it has failed or has reached something new.
    fn record(
        &self,
        technique: Technique,
        Descendant { scenario, family }: &Descendant,
        run: &Run,
    ) -> Result<(), CorpusError> {
        let Run { cpu_millis, bug_reached, .. } = *run;
        let mut effort = Effort { runs: 1, cpu_millis, bug_reached, ..Effort::default() };
        let mut coverage = Coverage::of(scenario, &run.marks.visits, cpu_millis);
        coverage.family = *family;
        coverage.add_outcomes(&run.evidence);
        let mut state = self.state.lock();

        // A failed scenario is not varied, because that would only find the same bug again.
        let mut failure = None;
        if let Some(violation) = run.violations.first() {
            let line = format!("{}: {}", violation.invariant, violation.found.replace('\n', " "));
            failure = Some(self.directory.save_failure(scenario, line)?);
            effort.failures = 1;
            state.is_stopped |= !self.options.keep_going;
        } else {
            let gain = state.corpus.offer(scenario.clone(), coverage.clone());
            effort.new_features = gain.new_features;
            // What a run has reached with a bug would mislead a later search without it.
            if gain.is_kept && scenario.bug.is_none() {
                self.directory.keep(scenario, &coverage)?;
            }
        }

        let charged = &mut state.charged_millis[technique as usize];
        *charged = *charged + cpu_millis - technique.usual_millis();
        state.totals.techniques.entry(technique.name().to_owned()).or_default().add(&effort);
        state.totals.marks.add(&run.marks.counts);
        let stage = SearchStage {
            total_millis: self.options.millis,
            used_millis: self.used_millis(),
            replayed_by: self.program.clone().filter(|_| state.corpus.have_replays_ended()),
        };
        state.is_stopped |= stage.used_millis >= stage.total_millis;
        self.directory.save_progress(self.id, &state.totals, &stage)?;
        if let Some(failure) = &failure {
            (self.progress)(SearchProgress::Failed(failure));
        }
        Ok(())
    }

    fn used_millis(&self) -> u64 {
        let millis = rt::now().since(self.began).as_millis() as u64;
        self.earlier_millis.saturating_add(millis)
    }

    fn format_status(&self, state: &SearchState) -> String {
        let mut totals = self.earlier.clone();
        totals.add(&state.totals);
        let Effort { runs, failures, .. } = totals.sum();
        format!(
            "{} of {} s: runs={runs} failed={failures} kept={} pairs={}; {}",
            self.used_millis() / 1_000,
            self.options.millis / 1_000,
            state.corpus.len(),
            state.corpus.pairs(),
            totals.marks.summary()
        )
    }
}

impl SearchState {
    /// Takes a run that an earlier search has not ended. It counts as a replay.
    fn take_unended(&mut self) -> Option<NextRun> {
        let (file, scenario) = self.unended.pop()?;
        let descendant = Descendant { family: scenario.seed, scenario };
        Some(NextRun { technique: Technique::Replay, descendant, file: Some(file) })
    }

    /// Makes a run with the technique that is furthest behind its share, and still has one.
    fn make_run(&mut self, options: &SearchOptions) -> Option<NextRun> {
        let mut techniques = options.techniques.clone();
        techniques.sort_by_key(|technique| {
            let after_run = self.charged_millis[*technique as usize] + technique.usual_millis();
            after_run / technique.share()
        });
        techniques.into_iter().find_map(|technique| {
            let mut descendant = self.make_scenario(technique)?;
            descendant.scenario.bug = options.bug;
            Some(NextRun { technique, descendant, file: None })
        })
    }

    /// Makes a scenario that a file can express. While the corpus is empty, the techniques that
    /// vary it draw small scenarios. Returns `None` if nothing is left to replay.
    fn make_scenario(&mut self, technique: Technique) -> Option<Descendant> {
        let has_parent = matches!(technique, Technique::Branch | Technique::Vary);
        let parent = has_parent.then(|| self.corpus.choose()).flatten();
        let mut attempts = 0;
        loop {
            attempts += 1;
            let parent = parent.as_ref().filter(|_| attempts <= ATTEMPTS_MAX);
            let scenario = match (technique, parent.cloned()) {
                (Technique::Replay, _) => return self.corpus.choose_replay(),
                (Technique::Ordinary, _) => self.generator.ordinary(),
                (Technique::Branch, Some((parent, mark))) => {
                    self.generator.branch(parent.scenario, &mark)
                }
                (_, Some((parent, _))) => self.generator.vary(parent.scenario),
                (_, None) => self.generator.small(),
            };
            if (technique == Technique::Ordinary || variation::is_reasonable(&scenario))
                && parent.is_none_or(|(parent, _)| parent.scenario != scenario)
                && let Ok(file) = ScenarioFile::read(&scenario.to_string())
            {
                let family = parent.map_or(scenario.seed, |(parent, _)| parent.family);
                return Some(Descendant {
                    scenario: Scenario::drawn(scenario.seed, &file),
                    family,
                });
            }
        }
    }
}
