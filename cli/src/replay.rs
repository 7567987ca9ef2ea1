//! Opens and replays the log of a stopped member or a backup. It writes nothing, so the directory
//! may be a copy or read-only.
use crate::commands::backup::snapshots;
use crate::directory::{self, folders};
use crate::export;
use crate::failure::Failure;
use crate::output::remark_missing_input;
use control::backup::is_backup;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use store::base_snapshot::BaseSnapshot;
use store::disk::real::RealDisk;
use store::disk::{Disk, DiskError};
use store::history::History;
use store::log::Log;
use store::log_replay::{HistoryError, LogReplay};
use store::replay::Lines;

/// What to replay.
#[derive(Debug)]
pub struct Replay {
    /// The directory of a stopped `rutter up` or of a stopped member, or a copy of it.
    pub dir: PathBuf,
    /// Last revision to replay. Default: the last one known to be committed.
    pub to: Option<u64>,
    /// Whether each entry is reported.
    pub entries: bool,
}

/// Whether a `rutter up` or a member runs in `dir`.
pub(crate) fn in_use(dir: &Path) -> bool {
    let is_locked = matches!(RealDisk::open_read_only(&dir.join("log")), Err(DiskError::Locked(_)));
    crate::os::lock::is_locked(dir) || is_locked && !is_backup(dir)
}

/// Whether `dir` is the directory of `rutter record`, or a file, which can only be an export.
pub(crate) fn is_recording(dir: &Path) -> bool {
    dir.is_file() || dir.join(export::RECORDING_FILE).is_file()
}

/// Whether a process may write the log while this one reads it.
fn may_grow(dir: &Path) -> bool {
    dir.is_dir() && (is_backup(dir) || is_recording(dir))
}

/// Like `open_newest`, and returns the log's path for messages.
pub(crate) fn open(dir: &Path) -> Result<(Log, String), Failure> {
    open_newest(dir).map(|(log, member)| (log, log_path(&member)))
}

fn log_path(dir: &Path) -> String {
    if dir.is_file() { dir.display().to_string() } else { dir.join("log").display().to_string() }
}

/// Opens the log of a stopped member or a backup, and returns it with the member's directory. Of
/// the members of `rutter up` or of a simulated run, it picks the highest commit index.
pub(crate) fn open_newest(dir: &Path) -> Result<(Log, PathBuf), Failure> {
    if dir.is_file() {
        return Ok((open_member(dir)?, dir.to_owned()));
    }
    let dir = &snapshots::log_dir(dir, crate::flags::passphrase::require_from_environment)?;
    let mut members = folders(&dir.join("members"))?;
    if members.is_empty() && !dir.join("log").exists() {
        for member in folders(dir)? {
            let is_simulated =
                member.join("log").is_dir() && directory::entries(&member)?.len() == 1;
            if is_simulated {
                members.push(member);
            }
        }
    }
    // Skip the directories of replaced members, such as `m1.old`.
    members.retain(|member| member.extension().is_none());
    if members.is_empty() {
        members.push(dir.to_owned());
    }

    let mut opened = Vec::new();
    let mut failures = Vec::new();
    for member in members.into_iter().rev() {
        match open_member(&member) {
            Ok(log) => opened.push((log, member)),
            Err(failure) => failures.push((member, failure)),
        }
    }

    // A majority has each committed entry.
    let has_majority = opened.len() > failures.len();
    let committed = |(log, _): &(Log, PathBuf)| log.committed().map(|position| position.index);
    let Some(newest) = opened.into_iter().max_by_key(committed) else {
        let (_, failure) = failures.pop().expect("at least one directory was tried");
        return Err(failure);
    };
    for (member, failure) in failures {
        report_skipped(&member, &failure.what);
    }
    let (log, member) = &newest;
    if !has_majority {
        remark_missing_input("warning: only a minority of the members' logs can be read");
    } else if !may_grow(member)
        && let Err(error) = log.check_end()
    {
        remark_missing_input(&format!("warning: {}: {error}", log_path(member)));
    }
    Ok(newest)
}

/// Tells the user that the newest log was chosen without that of `member`.
pub(crate) fn report_skipped(member: &Path, error: &dyn std::fmt::Display) {
    let member = member.display();
    crate::output::remark(&format!("Skipping {member}, which may have newer changes: {error}"));
}

/// Opens the folder `log` of a stopped member, of an export, or of a backup that may still grow.
pub(crate) fn open_disk(dir: &Path) -> Result<Arc<dyn Disk>, Failure> {
    if dir.is_file() {
        return Ok(Arc::new(export::unpack(dir)?));
    }
    let path = dir.join("log");
    let shown = path.display().to_string();
    let metadata = std::fs::metadata(&path);
    if let Err(error) = &metadata
        && error.kind() == std::io::ErrorKind::PermissionDenied
    {
        return Err(Failure::new(
            format!("{shown}: {error}"),
            "check that the directory is readable",
        ));
    }
    if !metadata.is_ok_and(|metadata| metadata.is_dir()) {
        return Err(Failure::new(
            format!("{shown} does not exist"),
            "give the directory of `rutter up` (.rutter), of a stopped member, a backup or a \
             recording",
        ));
    }
    let open = if may_grow(dir) { RealDisk::open_unlocked } else { RealDisk::open_read_only };
    let disk = open(&path).map_err(|error| {
        let next = match error {
            DiskError::Locked(_) => "stop the member first, or give a copy of its directory",
            _ => "check that the directory is readable",
        };
        Failure::new(format!("{shown}: {error}"), next)
    })?;
    Ok(Arc::new(disk))
}

fn open_member(dir: &Path) -> Result<Log, Failure> {
    let shown = log_path(dir);
    let log = store::replay::open(open_disk(dir)?).map_err(|error| bad(&shown, &error))?;
    if log.reader().last().is_none() && log.purged().is_none() {
        return Err(Failure::new(
            format!("{shown}: the log is empty or missing"),
            "use another member's log, which has the same history; `rutter member replace` \
             replaces this member",
        ));
    }
    Ok(log)
}

pub fn bad(shown: &str, error: &HistoryError) -> Failure {
    let next = match error {
        HistoryError::NotRetained { .. } => "give that revision or a later one",
        HistoryError::Log(error) if error.damaged() => {
            "use another member's log; or run this member for a while, so that it writes a base \
             snapshot after the damage; for a backup, run `rutter backup` again"
        }
        _ => "use another member's log, which has the same history",
    };
    Failure::new(format!("{shown}: {error}"), next)
}

/// The oldest state from which the log can be replayed.
fn oldest_state(log: &Log, shown: &str) -> Result<BaseSnapshot, Failure> {
    History::open(log.reader().clone())
        .and_then(|history| history.beginning())
        .map_err(|error| bad(shown, &error))
}

/// Calls `each` for a stopped member's committed entries from revision `from` to `to`.
///
/// # Errors
/// If the log is missing or unreadable.
pub fn entries(
    dir: &Path,
    from: Option<u64>,
    to: Option<u64>,
    each: &mut dyn FnMut(&Value),
) -> Result<(), Failure> {
    let (log, shown) = open(dir)?;
    let base = oldest_state(&log, &shown)?;
    let oldest = base.state.view().revision();
    if from.is_some_and(|from| from > 1 && from <= oldest.0) {
        return Err(bad(&shown, &HistoryError::NotRetained { oldest }));
    }
    for_each_entry(&log, &base, from, to, each).map_err(|error| bad(&shown, &error))
}

/// Replays the log. With `--entries`, calls `each` for every entry.
///
/// # Errors
/// If the log is missing or unreadable.
pub fn replay(flags: &Replay, each: &mut dyn FnMut(&Value)) -> Result<Value, Failure> {
    let (log, shown) = open(&flags.dir)?;
    let bad = |error: HistoryError| bad(&shown, &error);
    let base = oldest_state(&log, &shown)?;
    let from = base.state.view().revision();
    if flags.to.is_some_and(|to| to < from.0) {
        return Err(bad(HistoryError::NotRetained { oldest: from }));
    }
    let committed = log.committed().map_or(0, |position| position.index);
    if flags.entries {
        for_each_entry(&log, &base, None, flags.to, each).map_err(bad)?;
    }
    let reached = |state: &store::state::State| match flags.to {
        Some(to) => state.view().revision().0 >= to,
        None => state.view().index() >= committed,
    };
    let replayed =
        store::replay::replay(&log, Some(base), &mut |state| reached(state)).map_err(bad)?;
    let skipped: Vec<_> = replayed.skipped.iter().map(|(first, last)| [first.0, last.0]).collect();
    if let Some([first, last]) = skipped
        .iter()
        .find(|[first, last]| flags.to.is_some_and(|to| (*first..*last).contains(&to)))
    {
        return Err(Failure::new(
            format!("{shown}: the entries of revisions {first} to {last} are damaged"),
            "give another revision with --at, or use another member's log",
        ));
    }
    let view = replayed.state.view();
    Ok(json!({
        "from": from.0,
        "revision": view.revision().0,
        "index": view.index(),
        "time": view.time().rfc3339(),
        "hash": view.hash().to_string(),
        "chain": replayed.chain.to_string(),
        "entries": replayed.entries,
        "skipped": skipped,
        "objects": view.all().count(),
    }))
}

/// Calls `each` for the retained, committed entries from revision `from` to `to`.
fn for_each_entry(
    log: &Log,
    base: &BaseSnapshot,
    from: Option<u64>,
    to: Option<u64>,
    each: &mut dyn FnMut(&Value),
) -> Result<(), HistoryError> {
    let committed = log.committed().map_or(0, |position| position.index);
    let replay = LogReplay::new(log.reader().clone(), base.state.clone(), u64::MAX);
    for line in Lines::new(replay).skipping_damage()? {
        let line = line?;
        if line.index > committed
            || line.revisions.is_some_and(|(first, _)| to.is_some_and(|to| first.0 > to))
        {
            break;
        }
        if from.is_none_or(|from| line.revisions.is_some_and(|(_, last)| last.0 >= from)) {
            each(&control::operator::log_line(&line));
        }
    }
    Ok(())
}
