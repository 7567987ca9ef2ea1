//! The directory in which a search keeps its corpus.
//!
//! | path | content |
//! |---|---|
//! | `scenarios/ID.txt` | a kept scenario file, with what it has reached in a comment |
//! | `failures/ID.txt` | a scenario file that has violated an invariant |
//! | `searches/ID.json` | the totals of one search |
//! | `running/ID-N.txt` | a scenario whose run has not ended, in case that it kills the process |
//! | `unfinished.json` | how far an interrupted search has come |
//!
//! Each file appears whole or not at all, so kill -9 damages nothing. No two machines give one name
//! to different files in these folders, so a merge only copies files.
use super::corpus::Corpus;
use super::coverage::Coverage;
use super::totals::Totals;
use crate::scenario::file::ScenarioFile;
use crate::scenario::{BUG_PREFIX, Scenario};
use model::injected_bugs::{self, Bug};
use rt::durable::{self, Readers};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

const SCENARIOS: &str = "scenarios";
const FAILURES: &str = "failures";
const SEARCHES: &str = "searches";
const RUNNING: &str = "running";
const UNFINISHED: &str = "unfinished.json";
/// The beginning of the comment that has a scenario's coverage, as JSON.
const COVERAGE_PREFIX: &str = "# coverage ";

/// A corpus cannot be read or written.
#[derive(Debug)]
pub struct CorpusError {
    /// The path, and what is wrong with it.
    pub what: String,
    /// What the user can do.
    pub remedy: &'static str,
}

/// A scenario file that has violated an invariant.
#[derive(Clone, Debug, Serialize)]
pub struct SavedFailure {
    pub path: PathBuf,
    pub seed: u64,
    /// The first violated invariant, and what was found.
    pub violation: String,
    /// The name of the bug that was injected.
    pub bug: Option<String>,
}

/// How far a search has come.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SearchStage {
    pub(super) total_millis: u64,
    pub(super) used_millis: u64,
    /// The program and injected bug with which the replays have ended, if they have.
    pub(super) replayed_by: Option<String>,
}

/// A corpus directory that this process has locked.
pub struct CorpusDirectory {
    root: PathBuf,
    _lock: File,
}

impl CorpusDirectory {
    /// Opens a corpus, or creates an empty one.
    ///
    /// # Errors
    /// If the directory cannot be written, has other content, or is in use.
    pub fn open(root: &Path) -> Result<Self, CorpusError> {
        durable::create_directory(root).map_err(|error| io_error(root, error))?;
        let mut entries = std::fs::read_dir(root).map_err(|error| io_error(root, error))?;
        if entries.next().is_some() {
            require_corpus(root)?;
        }
        let lock = File::open(root).map_err(|error| io_error(root, error))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => io_error(root, error),
            TryLockError::WouldBlock => CorpusError {
                what: format!("another search uses {}", root.display()),
                remedy: "wait for it, or name another directory and use --merge later",
            },
        })?;
        // The first folder identifies a corpus.
        for folder in [SEARCHES, SCENARIOS, FAILURES, RUNNING].map(|name| root.join(name)) {
            durable::create_directory(&folder).map_err(|error| io_error(&folder, error))?;
        }
        Ok(Self { root: root.to_owned(), _lock: lock })
    }

    /// Copies what the corpus `other` has and this one lacks. Returns the number of copied files.
    ///
    /// # Errors
    /// If `other` is no corpus, or a file cannot be copied.
    pub fn merge(&self, other: &Path) -> Result<usize, CorpusError> {
        require_corpus(other)?;
        // An interrupted search has not replayed the scenarios that come now.
        if let Some(stage) = self.read_unfinished()? {
            let stage = SearchStage { replayed_by: None, ..stage };
            write(&self.root.join(UNFINISHED), &serde_json::json!(stage).to_string())?;
        }
        let mut copied = 0;
        for folder in [SCENARIOS, FAILURES, SEARCHES, RUNNING] {
            for source in list(&other.join(folder))? {
                let target = self.root.join(folder).join(source.file_name().unwrap_or_default());
                // An earlier merge may have copied the totals of a search that was still running.
                let is_wanted = match folder {
                    SEARCHES => count_runs(&source)? > count_runs(&target)?,
                    _ => !target.exists(),
                };
                if is_wanted {
                    write(&target, &read(&source)?)?;
                    copied += 1;
                }
            }
        }
        Ok(copied)
    }

    /// Reads the kept scenarios. A corpus outlives the code, so a file may name a fault that no
    /// longer exists. Such a file is left out, and `warn` says why.
    pub(super) fn read_corpus(&self, warn: &dyn Fn(&str)) -> Result<Corpus, CorpusError> {
        let mut corpus = Corpus::default();
        for path in list(&self.root.join(SCENARIOS))? {
            let bytes = std::fs::read(&path).map_err(|error| io_error(&path, error))?;
            match parse_kept(&String::from_utf8_lossy(&bytes)) {
                Ok((scenario, coverage)) => corpus.restore(scenario, coverage),
                Err(error) => warn(&format!("{} is left out: {error}", path.display())),
            }
        }
        Ok(corpus)
    }

    /// Reads the scenarios whose runs have not ended. Nothing tells whether such a run has crashed
    /// the process or was only interrupted, so `warn` names each, and its file stays.
    pub(super) fn read_unended(
        &self,
        warn: &dyn Fn(&str),
    ) -> Result<Vec<(PathBuf, Scenario)>, CorpusError> {
        let mut unended = Vec::new();
        for path in list(&self.root.join(RUNNING))? {
            let bytes = std::fs::read(&path).map_err(|error| io_error(&path, error))?;
            let start = format!("the run of {} has not ended", path.display());
            match parse_unended(&String::from_utf8_lossy(&bytes)) {
                Ok(scenario) => {
                    warn(&format!(
                        "{start}, so a search repeats it first; if it crashes, move the file away"
                    ));
                    unended.push((path, scenario));
                }
                Err(error) => warn(&format!("{start}, and cannot be repeated: {error}")),
            }
        }
        Ok(unended)
    }

    /// Sums the totals of all searches so far.
    pub(super) fn read_totals(&self) -> Result<Totals, CorpusError> {
        let mut sum = Totals::default();
        for path in list(&self.root.join(SEARCHES))? {
            sum.add(&read_json(&path)?);
        }
        Ok(sum)
    }

    /// Lists the failures of all searches so far, unless the user has removed their files.
    pub(super) fn read_failures(&self) -> Result<Vec<SavedFailure>, CorpusError> {
        let mut failures = Vec::new();
        for path in list(&self.root.join(FAILURES))? {
            let text = read(&path)?;
            let (seed, violation) = parse_heading(&text).map_err(|error| damaged(&path, error))?;
            failures.push(SavedFailure {
                path,
                seed,
                violation: violation.to_owned(),
                bug: bug_name(&text).map(str::to_owned),
            });
        }
        Ok(failures)
    }

    /// Returns how far the last search has come, unless it has ended.
    pub(super) fn read_unfinished(&self) -> Result<Option<SearchStage>, CorpusError> {
        let path = self.root.join(UNFINISHED);
        path.exists().then(|| read_json(&path)).transpose()
    }

    /// Saves a scenario of the corpus.
    pub(super) fn keep(&self, scenario: &Scenario, coverage: &Coverage) -> Result<(), CorpusError> {
        let file = scenario.to_file("kept by a search");
        let text = format!("{file}{COVERAGE_PREFIX}{}\n", serde_json::json!(coverage));
        write(&self.path_of(SCENARIOS, scenario), &text)
    }

    /// Saves a scenario that has failed. `violation` must be one line.
    pub(super) fn save_failure(
        &self,
        scenario: &Scenario,
        violation: String,
    ) -> Result<SavedFailure, CorpusError> {
        let path = self.path_of(FAILURES, scenario);
        write(&path, &scenario.to_file(&violation))?;
        Ok(SavedFailure {
            path,
            seed: scenario.seed,
            violation,
            bug: scenario.bug.map(|bug| bug.name().to_owned()),
        })
    }

    /// Saves the scenario that a thread of the search with this id is about to run, and returns its
    /// path. The id keeps it from replacing a scenario that has crashed an earlier search.
    pub(super) fn begin_run(
        &self,
        id: u64,
        thread: usize,
        scenario: &Scenario,
    ) -> Result<PathBuf, CorpusError> {
        let path = self.root.join(RUNNING).join(format!("{id:016x}-{thread}.txt"));
        write(&path, &scenario.to_file("this run has not ended"))?;
        Ok(path)
    }

    /// Removes what [`Self::begin_run`] has saved.
    pub(super) fn end_run(path: &Path) -> Result<(), CorpusError> {
        durable::remove(path).map_err(|error| io_error(path, error))
    }

    /// Saves how far the search with this id has come.
    pub(super) fn save_progress(
        &self,
        id: u64,
        totals: &Totals,
        stage: &SearchStage,
    ) -> Result<(), CorpusError> {
        let path = self.root.join(SEARCHES).join(format!("{id:016x}.json"));
        write(&path, &serde_json::json!(totals).to_string())?;

        let path = self.root.join(UNFINISHED);
        if stage.used_millis < stage.total_millis {
            return write(&path, &serde_json::json!(stage).to_string());
        }
        durable::remove(&path).map_err(|error| io_error(&path, error))
    }

    /// Names the file of a scenario after its content.
    fn path_of(&self, folder: &str, scenario: &Scenario) -> PathBuf {
        let hash = blake3::hash(scenario.to_file("").as_bytes()).to_hex();
        self.root.join(folder).join(format!("{}.txt", &hash[..12]))
    }
}

fn require_corpus(root: &Path) -> Result<(), CorpusError> {
    if root.join(SEARCHES).is_dir() {
        return Ok(());
    }
    Err(CorpusError {
        what: format!("{} is not a corpus", root.display()),
        remedy: "name the directory of an earlier search, or give --corpus a new one",
    })
}

/// Parses the first line of a saved scenario into its seed and its remark.
fn parse_heading(text: &str) -> Result<(u64, &str), &'static str> {
    let heading = text.lines().next().and_then(|line| line.strip_prefix("# seed "));
    let parts = heading.and_then(|heading| heading.split_once(": "));
    let parsed = parts.and_then(|(seed, remark)| Some((seed.parse().ok()?, remark)));
    parsed.ok_or("the first line is not `# seed N: …`")
}

/// Returns the name of the bug that was injected into a saved scenario.
fn bug_name(text: &str) -> Option<&str> {
    text.lines().find_map(|line| line.strip_prefix(BUG_PREFIX))
}

fn parse_unended(text: &str) -> Result<Scenario, String> {
    let (seed, _) = parse_heading(text)?;
    let mut scenario = Scenario::drawn(seed, &ScenarioFile::read(text)?);
    if let Some(name) = bug_name(text) {
        let bug = Bug::ALL.iter().find(|bug| injected_bugs::ENABLED && bug.name() == name);
        scenario.bug = Some(*bug.ok_or_else(|| format!("this build has no bug {name}"))?);
    }
    Ok(scenario)
}

fn parse_kept(text: &str) -> Result<(Scenario, Coverage), String> {
    let (seed, _) = parse_heading(text)?;
    let json = text.lines().find_map(|line| line.strip_prefix(COVERAGE_PREFIX));
    let coverage: Coverage = serde_json::from_str(json.ok_or("it has no coverage")?)
        .map_err(|error| format!("its coverage is damaged: {error}"))?;
    if !coverage.is_consistent() {
        return Err("its coverage is damaged".into());
    }
    Ok((Scenario::drawn(seed, &ScenarioFile::read(text)?), coverage))
}

/// Returns the number of runs in the totals of a search, or `None` if there is no such file.
fn count_runs(path: &Path) -> Result<Option<u64>, CorpusError> {
    path.exists().then(|| Ok(read_json::<Totals>(path)?.sum().runs)).transpose()
}

/// Lists the files of a folder, without the temporary files of interrupted writes. The folder may
/// be missing, because git and some archives leave out empty ones.
fn list(folder: &Path) -> Result<Vec<PathBuf>, CorpusError> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(|error| io_error(folder, error))?,
    };
    let mut paths = Vec::new();
    for entry in entries {
        let path = entry.map_err(|error| io_error(folder, error))?.path();
        if path.extension().is_some_and(|extension| extension == "txt" || extension == "json") {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}

fn read(path: &Path) -> Result<String, CorpusError> {
    let bytes = std::fs::read(path).map_err(|error| io_error(path, error))?;
    String::from_utf8(bytes).map_err(|error| damaged(path, error))
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, CorpusError> {
    serde_json::from_str(&read(path)?).map_err(|error| damaged(path, error))
}

fn write(path: &Path, text: &str) -> Result<(), CorpusError> {
    durable::write(path, text.as_bytes(), Readers::All).map_err(|error| io_error(path, error))
}

fn io_error(path: &Path, error: impl Display) -> CorpusError {
    let remedy = "check that this is a directory that you may write, and that the disk has space";
    CorpusError { what: format!("{}: {error}", path.display()), remedy }
}

fn damaged(path: &Path, error: impl Display) -> CorpusError {
    let remedy = "remove that file; the rest of the corpus does not need it";
    CorpusError { what: format!("{} is damaged: {error}", path.display()), remedy }
}
