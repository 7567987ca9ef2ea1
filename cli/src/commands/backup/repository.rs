//! Runs the program restic on a backup's repository. Its calls block their thread.
//!
//! A backup in a directory has its log in plain files, and a repository in `volumes`. In S3, or
//! after `local:`, the whole backup is one repository, and each copy of the log is a snapshot.
//!
//! Each repository has a working directory in the user's cache. Whatever is in it can be lost.
use crate::failure::Failure;
use crate::output;
use api::format::digest::sha256_hex;
use model::revision::Millis;
use rt::IgnoreError as _;
use serde::Deserialize;
use serde_json::Value;
use std::collections::VecDeque;
use std::ffi::OsStr;
use std::fs::{DirBuilder, File};
use std::io::{self, BufRead as _, BufReader, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const S3: &str = "s3:";
pub(crate) const LOCAL: &str = "local:";
/// These variables of the user would name another repository or password.
const OVERRIDDEN: [&str; 3] =
    ["RESTIC_REPOSITORY_FILE", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND"];
/// restic would repeat a request for a quarter of an hour. It is stopped when it has reported this
/// many failures within this time.
const RETRIES_MAX: (usize, Duration) = (6, Duration::from_secs(90));
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

pub(crate) struct Repository {
    location: String,
    passphrase: String,
    pub(super) work: PathBuf,
    /// restic gets this as its input. So it keeps the lock if this process is killed before it.
    lock: File,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Snapshot {
    pub(super) id: String,
    time: String,
    #[serde(default)]
    tags: Vec<String>,
}

/// Why a call of restic has failed.
struct ResticError {
    /// All that it has printed, without its progress.
    text: String,
    reason: String,
}

/// Whether the backup at `place` is a repository as a whole.
pub(crate) fn is_repository(place: &Path) -> bool {
    has_scheme(place) || (place.join("config").is_file() && place.join("keys").is_dir())
}

pub(crate) fn has_scheme(place: &Path) -> bool {
    place.to_str().is_some_and(|text| text.starts_with(S3) || text.starts_with(LOCAL))
}

/// Fails if `place` is a directory without a repository. A shared disk that is not mounted looks
/// like that, and a new repository in its place would be lost with the member.
pub(super) fn require_mounted(place: &Path) -> Result<(), Failure> {
    match place.to_str().and_then(|text| text.strip_prefix(LOCAL)) {
        Some(dir) if !is_repository(Path::new(dir)) => Err(Failure::new(
            format!("{dir} does not have the earlier backups"),
            "mount its disk, or begin anew with `rutter backup --to local:DIR`",
        )),
        _ => Ok(()),
    }
}

/// Whether the backup at `place` can have files of volumes.
pub(crate) fn may_have_volumes(place: &Path) -> bool {
    is_repository(place) || place.join("volumes/config").exists()
}

impl Snapshot {
    /// The value of the tag `name=value`.
    pub(super) fn tag(&self, name: &str) -> Option<&str> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))
    }

    pub(super) fn time(&self) -> Option<Millis> {
        Millis::parse(&self.time)
    }
}

impl Repository {
    /// Waits until no other command of this user works on the backup at `place`.
    pub(crate) fn new(place: &Path, passphrase: &str) -> Result<Self, Failure> {
        let text = place.to_string_lossy();
        let location = if text.starts_with(S3) {
            text.into_owned()
        } else {
            let dir = Path::new(text.strip_prefix(LOCAL).unwrap_or(&text));
            let dir = if is_repository(place) { dir.to_owned() } else { dir.join("volumes") };
            let dir = std::path::absolute(&dir)
                .map_err(|error| Failure::new(format!("{text}: {error}"), "name a directory"))?;
            format!("{LOCAL}{}", dir.display())
        };

        let work = cache_dir()?.join(&sha256_hex(&[&location])[..16]);
        let locking = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&work)?;
            let lock = File::open(&work)?;
            if lock.try_lock().is_err() {
                output::remark("waiting for another command that uses this backup");
                lock.lock()?;
            }
            Ok(lock)
        };
        let lock = locking().map_err(|error| unusable(&work, &error))?;
        Ok(Self { location, passphrase: passphrase.into(), work, lock })
    }

    /// All snapshots, oldest first.
    pub(super) fn snapshots(&self) -> Result<Vec<Snapshot>, Failure> {
        self.list().map_err(|error| self.explain(&error))
    }

    /// As `snapshots`, for a backup of `cluster`. It creates a repository that is missing.
    pub(super) fn prepare(&self, cluster: &str) -> Result<Vec<Snapshot>, Failure> {
        let snapshots = match self.list() {
            Err(error) if error.is_missing() => {
                self.run(&["init"], "")?;
                Vec::new()
            }
            result => result.map_err(|error| self.explain(&error))?,
        };
        let mut clusters = snapshots.iter().filter_map(|snapshot| snapshot.tag("cluster"));
        match clusters.find(|other| *other != cluster) {
            Some(other) => Err(Failure::new(
                format!("the backup is of cluster {other}, but the server belongs to {cluster}"),
                "use that cluster's kubeconfig, or another place for the backup",
            )),
            None => Ok(snapshots),
        }
    }

    /// Saves the entries `names` of `dir`, and returns the beginning of the snapshot's id. A file
    /// with the size and the time that it has in `parent` is not read.
    pub(super) fn save(
        &self,
        (dir, names): (&Path, &[&str]),
        parent: Option<&str>,
        tags: &[String],
        subject: &str,
    ) -> Result<String, Failure> {
        let mut words = Vec::from(["backup", "--json", "--host=rutter", "--ignore-inode"]);
        words.extend(parent.map_or(vec!["--force"], |parent| vec!["--parent", parent]));
        words.extend(tags.iter().flat_map(|tag| ["--tag", tag]));
        words.extend(names);
        let (printed, failure) = match self.call_unlocked(dir, &words, subject) {
            Ok(printed) => (printed, None),
            Err(error) => (error.text.clone(), Some(self.explain(&error))),
        };
        // The lines that are no JSON are remarks for people.
        let mut lines = printed.lines().filter_map(|line| serde_json::from_str(line).ok());
        let id = lines.find_map(|line: Value| line["snapshot_id"].as_str().map(str::to_owned));
        match (id, failure) {
            (Some(id), None) => Ok(id),
            (None, None) => Err(Failure::new("restic has named no snapshot", "use 0.14 or later")),
            (id, Some(failure)) => {
                // restic keeps a snapshot also if it lacks files.
                if let Some(id) = id {
                    self.run(&["forget", &id], "").ignore_error("a restore checks each file");
                }
                Err(failure)
            }
        }
    }

    /// Writes the files of a snapshot into `target`.
    pub(super) fn restore(&self, snapshot: &Snapshot, target: &Path) -> Result<(), Failure> {
        let words = ["restore", "--no-lock", &snapshot.id, "--target"].map(OsStr::new);
        let words = [&words[..], &[target.as_os_str()]].concat();
        self.call(&self.work, &words, "").map(drop).map_err(|error| self.explain(&error))
    }

    /// Runs a command of restic. `subject` begins the lines about its progress.
    pub(super) fn run(&self, words: &[&str], subject: &str) -> Result<(), Failure> {
        self.call_unlocked(&self.work, words, subject).map(drop).map_err(|it| self.explain(&it))
    }

    fn list(&self) -> Result<Vec<Snapshot>, ResticError> {
        let words = ["snapshots", "--json", "--no-lock"].map(OsStr::new);
        let text = self.call(&self.work, &words, "")?;
        let found = text.lines().find_map(|line| serde_json::from_str(line).ok());
        let reason = "its list of snapshots cannot be read".into();
        let mut snapshots: Vec<Snapshot> = found.ok_or(ResticError { text, reason })?;
        snapshots.sort_by_key(Snapshot::time);
        Ok(snapshots)
    }

    /// A restic that was killed leaves its lock in the repository. `unlock` removes only those.
    fn call_unlocked(
        &self,
        dir: &Path,
        words: &[&str],
        subject: &str,
    ) -> Result<String, ResticError> {
        let words = Vec::from_iter(words.iter().map(OsStr::new));
        match self.call(dir, &words, subject) {
            Err(error) if error.is_locked() => {
                self.call(dir, &[OsStr::new("unlock")], "")?;
                self.call(dir, &words, subject)
            }
            result => result,
        }
    }

    /// Returns what restic has printed.
    fn call(&self, dir: &Path, words: &[&OsStr], subject: &str) -> Result<String, ResticError> {
        let mut text = String::new();
        match self.follow(dir, words, subject, &mut text) {
            Ok(true) => Ok(text),
            Ok(false) => Err(ResticError { reason: reason_in(&text), text }),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(ResticError { text, reason: NOT_INSTALLED.into() })
            }
            Err(error) => Err(ResticError { text, reason: error.to_string() }),
        }
    }

    /// Runs restic to its end, and returns whether it has succeeded.
    fn follow(
        &self,
        dir: &Path,
        words: &[&OsStr],
        subject: &str,
        text: &mut String,
    ) -> io::Result<bool> {
        let (reader, writer) = io::pipe()?;
        let mut command = Command::new("restic");
        command.args(words).current_dir(dir);
        command.stdin(self.lock.try_clone()?).stdout(writer.try_clone()?).stderr(writer);
        command.env("RESTIC_REPOSITORY", &self.location).env("RESTIC_PASSWORD", &self.passphrase);
        command.env("RESTIC_CACHE_DIR", self.work.join("restic")).env("TMPDIR", &self.work);
        command.env("RESTIC_PROGRESS_FPS", "0.5");
        for name in OVERRIDDEN {
            command.env_remove(name);
        }
        let mut child = command.spawn()?;
        drop(command);

        let mut shown = rt::now();
        let mut retries = VecDeque::new();
        for line in BufReader::new(reader).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            if let Some(percent) = progress_in(&line) {
                if !subject.is_empty() && rt::now().since(shown) >= PROGRESS_EVERY {
                    output::remark(&format!("{subject}: {percent:.0} %"));
                    shown = rt::now();
                }
                continue;
            }
            *text += &line;
            text.push('\n');
            if line.contains(RETRYING) {
                retries.retain(|at| rt::now().since(*at) < RETRIES_MAX.1);
                retries.push_back(rt::now());
                if retries.len() >= RETRIES_MAX.0 {
                    child.kill()?;
                    break;
                }
            }
        }
        Ok(child.wait()?.success())
    }

    fn explain(&self, error: &ResticError) -> Failure {
        let place = self.location.strip_prefix(LOCAL).unwrap_or(&self.location);
        let says = |words: &[&str]| words.iter().any(|word| error.text.contains(word));
        if error.reason == NOT_INSTALLED {
            return Failure::new(NOT_INSTALLED, "install it on this machine");
        }
        if says(&["wrong password"]) {
            let what = format!("the passphrase of {place} is wrong");
            return Failure::new(what, "give the passphrase with which the backup was made");
        }
        let next = if says(&["no space left", "quota", "minimum free", "storage full"]) {
            "free some space there, for example with --keep, and run the command again"
        } else if error.is_locked() {
            "wait for that program's end, and run the command again"
        } else if says(&["repository contains errors", "ciphertext", "not found in", "damaged"]) {
            "keep this backup, whose other files may be intact, and start a new one elsewhere"
        } else if self.location.starts_with(S3) {
            "check the bucket's address, $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY"
        } else {
            "check that directory, its permissions and its disk"
        };
        Failure::new(format!("restic has failed at {place}: {}", error.reason), next)
    }
}

const NOT_INSTALLED: &str = "the program restic is not on PATH";
const RETRYING: &str = "returned error, retrying after";

impl ResticError {
    /// restic says this about a server that it cannot reach too. `init` then has the true reason.
    fn is_missing(&self) -> bool {
        self.text.contains("Is there a repository at") && !self.text.contains("dial tcp")
    }

    fn is_locked(&self) -> bool {
        self.text.contains("already locked")
    }
}

/// The percentage in a line about restic's progress, as JSON or as in `[0:02] 12.50%  1 / 8`.
fn progress_in(line: &str) -> Option<f64> {
    if line.starts_with(r#"{"message_type":"status""#) {
        let status: Value = serde_json::from_str(line).ok()?;
        return Some(status["percent_done"].as_f64().unwrap_or(0.0) * 100.0);
    }
    line.strip_prefix('[')?.split_once("] ")?.1.split_once('%')?.0.trim().parse().ok()
}

/// The line of restic's output that says most about its failure.
fn reason_in(text: &str) -> String {
    let message = |line: &str| {
        let json: Value = serde_json::from_str(line).unwrap_or_default();
        let inner = json["message"].as_str().or(json["error"]["message"].as_str());
        inner.unwrap_or(line).lines().next().unwrap_or_default().to_owned()
    };
    let lines = Vec::from_iter(text.lines().map(message));
    // The last lines often say only that the repository has errors.
    let marks = [RETRYING, "does not match", "contains 1 error", "Fatal: ", "rror"];
    let marked = marks.iter().find_map(|mark| lines.iter().find(|line| line.contains(mark)));
    let line = marked.or(lines.last()).map_or("it was killed", String::as_str);
    let after_pause = line.split_once(RETRYING).and_then(|(_, rest)| rest.split_once(": "));
    after_pause.map_or(line, |(_, reason)| reason).trim_start_matches("Fatal: ").to_owned()
}

/// Follows the XDG Base Directory Specification.
fn cache_dir() -> Result<PathBuf, Failure> {
    let variable =
        |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
    let cache =
        cache.ok_or_else(|| Failure::new("this user has no home directory", CACHE_REMEDY))?;
    Ok(cache.join("rutter/backups"))
}

const CACHE_REMEDY: &str =
    "set $XDG_CACHE_HOME to a writable directory with space for the largest volume";

/// For an error in the working directory.
pub(super) fn unusable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("{}: {error}", path.display()), CACHE_REMEDY)
}

/// Removes a directory that may be missing.
pub(super) fn clear(dir: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
