//! Rebuilds a state from the log. A member needs this when its checkpoint is lost, and retention
//! needs it to write a base snapshot.
use crate::limits::READ_BYTES_MAX;
use crate::snapshot::StateSnapshot;
use std::io;
use store::base_snapshot::BaseSnapshot;
use store::history::History;
use store::log::Log;

/// Returns a state that includes all entries that are known to be damaged: `newest`, or else a base
/// snapshot. Then purges these entries, so that Raft never reads them.
///
/// # Errors
/// The damage, if there is no such state.
pub(crate) fn skip_damage(
    log: &Log,
    history: &History,
    newest: Option<StateSnapshot>,
) -> io::Result<Option<StateSnapshot>> {
    let Some((last, error)) = log.reader().last_damaged() else { return Ok(newest) };
    let snapshot = match newest.filter(|newest| last_index(newest) >= Some(last.index)) {
        Some(newest) => newest,
        None => {
            let base = history.base_after(last.index).map_err(io_error)?;
            let base = base.ok_or_else(|| io::Error::other(error))?;
            StateSnapshot::of(base.state, base.chain, &base.note)?
        }
    };
    log.purge(last, None).map_err(io::Error::other)?;
    Ok(Some(snapshot))
}

/// Rebuilds the state at the last purged entry, or else takes a later base snapshot. Returns `None`
/// if `newest` already covers that entry.
///
/// # Errors
/// If the log lacks the required entries or cannot be read.
pub(crate) fn rebuild(
    log: &Log,
    history: &History,
    newest: Option<&StateSnapshot>,
) -> io::Result<Option<StateSnapshot>> {
    let Some(purged) = log.purged() else { return Ok(None) };
    if newest.and_then(last_index) >= Some(purged.index) {
        return Ok(None);
    }
    tracing::warn!(
        to = purged.index,
        "the checkpoint is missing or too old; rebuilding the state from the log"
    );
    let rebuilt = state_at(log, history, newest, purged.index);
    rebuilt.or_else(|error| later_base(log, history, purged.index).ok_or(error)).map(Some)
}

/// Returns a base snapshot after `index` whose last entry is in the log. It has only committed
/// entries, so Raft continues from it as from a checkpoint.
fn later_base(log: &Log, history: &History, index: u64) -> Option<StateSnapshot> {
    // The caller reports why the rebuild has failed, so these errors are dropped.
    let base = history.base_after(index + 1).ok()??;
    let snapshot = StateSnapshot::of(base.state, base.chain, &base.note).ok()?;
    let last = last_index(&snapshot)?;
    let entries = log.reader().entries(last, last + 1, READ_BYTES_MAX).ok()?;
    let (_, chain) = entries.first()?;
    (*chain == snapshot.chain).then_some(snapshot)
}

fn last_index(snapshot: &StateSnapshot) -> Option<u64> {
    snapshot.meta.last_log_id.map(|last| last.index)
}

/// Rebuilds the state after the entry at `index`. Starts from the nearest of `newest`, a base
/// snapshot and the beginning of the log.
///
/// # Errors
/// If the log lacks the required entries or cannot be read.
pub(crate) fn state_at(
    log: &Log,
    history: &History,
    newest: Option<&StateSnapshot>,
    index: u64,
) -> io::Result<StateSnapshot> {
    // The checkpoint `newest` is usable if it is not after `index`, and the log has its next entry.
    let start = log.reader().start();
    let newest = newest
        .filter(|snapshot| last_index(snapshot).is_some_and(|at| at <= index && at + 1 >= start));
    let base = history.base_before(index).map_err(io_error).and_then(|base| {
        base.map(|base| StateSnapshot::of(base.state, base.chain, &base.note)).transpose()
    });
    let base = base.unwrap_or_else(|error| {
        tracing::warn!(
            %error,
            "a base snapshot cannot be read; trying the checkpoint or the beginning of the log"
        );
        None
    });

    // The later of the two leaves fewer entries to apply. The kind `NotFound` tells a starting
    // member that data is lost.
    let nearest = newest.cloned().into_iter().chain(base).max_by_key(last_index);
    let mut snapshot = match nearest {
        Some(snapshot) => snapshot,
        None if start == 0 => StateSnapshot::default(),
        None => {
            let error =
                "the checkpoint is lost, and the log has neither its beginning nor a base snapshot";
            return Err(io::Error::new(io::ErrorKind::NotFound, error));
        }
    };

    // Apply the remaining entries. They are read in parts, so that they need not fit into memory.
    let mut next = last_index(&snapshot).map_or(0, |at| at + 1);
    while next <= index {
        let part =
            log.reader().entries(next, index + 1, READ_BYTES_MAX).map_err(io::Error::other)?;
        if part.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("the log has no entry {next}"),
            ));
        }
        for (frame, chain) in part {
            next = frame.index + 1;
            snapshot.apply(frame, chain)?;
        }
    }
    Ok(snapshot)
}

/// Saves the snapshot durably as a base snapshot beside the log.
///
/// # Errors
/// If the disk fails.
pub(crate) fn save_base(history: &History, snapshot: &StateSnapshot) -> io::Result<()> {
    let base = BaseSnapshot {
        state: snapshot.state.clone(),
        chain: snapshot.chain,
        note: snapshot.note()?,
    };
    history.save_base(&base).map_err(io_error)
}

/// Wraps an error. A `LogError` keeps its type, so that the caller can check whether data was lost.
pub(crate) fn io_error(error: store::log_replay::HistoryError) -> io::Error {
    match error {
        store::log_replay::HistoryError::Log(error) => io::Error::other(error),
        error => io::Error::new(io::ErrorKind::InvalidData, error.to_string()),
    }
}

/// Runs work with the disk on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(
    name: &'static str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let done = rt::blocking(name, work).await;
    done.map_err(|_| io::Error::other(format!("the task `{name}` was stopped")))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::revision::Millis;
    use std::ops::Range;
    use std::sync::Arc;
    use store::disk::memory::MemoryDisk;
    use store::log::Options;
    use store::log::frame::{Frame, Kind, Position};

    fn open() -> (Log, History) {
        let log = Log::open(Arc::new(MemoryDisk::default()), Options::default()).expect("opens");
        let history = History::open(log.reader().clone()).expect("opens");
        (log, history)
    }

    fn append(log: &Log, indexes: Range<u64>) {
        for index in indexes {
            let time = Millis(0);
            let kind = Kind::Blank;
            let payload = bytes::Bytes::new();
            let frame = Frame { index, term: 1, leader: 0, time, kind, flags: 0, payload };
            log.append(&[frame]).expect("appends");
        }
        log.flush().expect("flushes");
    }

    #[test]
    fn a_later_base_replaces_a_lost_checkpoint_only_if_the_log_has_its_last_entry() {
        let (whole, whole_history) = open();
        append(&whole, 0..9);
        let at = |index| state_at(&whole, &whole_history, None, index).expect("rebuilds");
        let (log, history) = open();
        log.purge(Position { index: 4, term: 1, leader: 0 }, Some(at(4).chain)).expect("purges");
        append(&log, 5..9);
        assert!(rebuild(&log, &history, None).is_err(), "there is no base snapshot");

        save_base(&history, &StateSnapshot { chain: at(6).chain, ..at(7) }).expect("saves");
        assert!(rebuild(&log, &history, None).is_err(), "the base snapshot is of another log");

        save_base(&history, &at(7)).expect("saves");
        let rebuilt = rebuild(&log, &history, None).expect("the base snapshot is taken");
        assert_eq!(rebuilt.as_ref().and_then(last_index), Some(7));
    }
}
