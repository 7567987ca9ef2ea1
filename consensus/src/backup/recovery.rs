//! Makes a cluster of one member from the log of a surviving member or of a backup (etcd:
//! `--force-new-cluster` and `snapshot restore`).
//!
//! A `Recovery` first only reads, so that the caller can report what is lost. It then appends a
//! membership of one member and the caller's entries, in a higher term and in one atomic write.
use crate::limits::READ_BYTES_MAX;
use crate::rpc::codec::{decode_vote, encode_payload, encode_vote};
use crate::snapshot::checkpoint::{Checkpoint, Checkpoints};
use crate::snapshot::rebuild::save_base;
use crate::snapshot::{LogEnd, StateSnapshot};
use crate::state::divergence_marker;
use crate::types::{MemberInfo, Membership, Payload, Vote, term_of};
use bytes::Bytes;
use model::command::Entry;
use model::revision::{Millis, Revision};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use store::disk::{Disk, DiskError};
use store::history::History;
use store::log::error::LogError;
use store::log::frame::{ChainHash, Frame, Kind, Position};
use store::log::{Log, Options, salvage};
use store::log_replay::HistoryError;
use store::time_jumps::{self, TimeJumps, range_of};
use store::view::View;

/// The last moment whose changes a recovery keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The last revision to keep. An entry that also made a later revision is left out as a whole.
    Revision(Revision),
    /// The latest timestamp of an entry to keep. If the clock was set back, a time that occurred
    /// twice means its later occurrence.
    Time(Millis),
}

impl Moment {
    /// Whether all changes of `view` were made up to this moment. `jumps` are those of the whole
    /// log.
    fn includes(self, view: &View, jumps: &TimeJumps) -> bool {
        match self {
            Self::Revision(revision) => view.revision() <= revision,
            // Times are ordered only between two jumps of the clock.
            Self::Time(time) => (range_of(view), view.time()) <= (jumps.range_at(time), time),
        }
    }
}

/// Which part of a backup is recovered.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extent {
    /// The last moment to keep, or `None` for the backup's end.
    pub until: Option<Moment>,
    /// The backup must have the entries before this index, even if it has not marked them as
    /// committed.
    pub next_min: u64,
    /// Copies all history, and not only the entries since the nearest snapshot.
    pub all_history: bool,
}

/// Damage that a recovery has read around.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The first error that was found.
    pub error: String,
    /// At least this many entries after the recovered state are lost.
    pub entries: u64,
    /// The latest timestamp that can be read.
    pub until: Millis,
}

/// The reason why a log cannot be recovered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// Existing bytes are corrupt.
    #[error("{0}")]
    Damaged(String),
    /// Files or entries are missing.
    #[error("the log has a gap: {0}")]
    Gap(String),
    /// No entry can be read.
    #[error("the log is empty, or damaged at its beginning")]
    Empty,
    /// The member's state cannot be trusted.
    #[error("this member's state was found to differ from the other members' {0}")]
    Diverged(String),
    /// The moment is older than the log.
    #[error("the backup begins after that moment, at revision {}", (.0).0.max(1))]
    TooEarly(Revision),
    /// The moment is a revision that the log has not reached.
    #[error("the backup ends before that moment, at revision {0}")]
    TooLate(Revision),
    /// The disk failed, or the data is of another cluster or of a later version.
    #[error("{0}")]
    Other(String),
}

impl From<HistoryError> for RecoveryError {
    fn from(error: HistoryError) -> Self {
        let text = error.to_string();
        match error {
            HistoryError::Log(LogError::Hole { .. }) => Self::Gap(text),
            error if error.damaged() => Self::Damaged(text),
            HistoryError::Log(error) if error.lost() => Self::Gap(text),
            HistoryError::NoBaseSnapshot => Self::Gap(text),
            _ => Self::Other(text),
        }
    }
}

impl From<LogError> for RecoveryError {
    fn from(error: LogError) -> Self {
        HistoryError::from(error).into()
    }
}

impl From<DiskError> for RecoveryError {
    fn from(error: DiskError) -> Self {
        HistoryError::from(error).into()
    }
}

impl From<io::Error> for RecoveryError {
    fn from(error: io::Error) -> Self {
        Self::Other(error.to_string())
    }
}

/// A log that was read for a recovery. Its calls block.
pub struct Recovery {
    /// The log, and the state from which a new log begins. `None` if the log is damaged: a new log
    /// then has no history.
    history: Option<(Log, StateSnapshot)>,
    recovered: StateSnapshot,
    /// The state at the end of the log, which may be later than the recovered one.
    newest: StateSnapshot,
    damage: Option<Damage>,
}

impl Recovery {
    /// Reads a stopped member's log. It keeps uncommitted entries, because a leader may have
    /// acknowledged them.
    ///
    /// # Errors
    /// If nothing can be read, or the member has diverged.
    pub fn of_member(
        disk: &Arc<dyn Disk>,
        checkpoint: Option<Checkpoint>,
    ) -> Result<Self, RecoveryError> {
        // A recovery would make this member's wrong state that of the whole cluster.
        if let Some(reason) = divergence_marker::read(&**disk)? {
            return Err(RecoveryError::Diverged(reason));
        }
        let checkpoint = match checkpoint {
            // The log may do without an invalid checkpoint.
            Some(kept) => StateSnapshot::of(kept.state, kept.chain, &kept.note).ok(),
            None => Checkpoints::new(disk.clone(), None).newest()?,
        };
        // A missing last segment must count as damage, so that the operator learns of the loss.
        let guarded = Options { guards_end: true, ..Options::default() };
        let intact = Source::open(disk, guarded, checkpoint.clone()).and_then(|source| {
            let (start, newest) = source.newest(source.log.reader().next())?;
            Self::new(Some((source.log, start)), newest)
        });
        match intact {
            Err(error @ (RecoveryError::Damaged(_) | RecoveryError::Gap(_))) => {
                Self::salvage(disk, checkpoint, &error)
            }
            result => result,
        }
    }

    /// Reads the log of a backup of `cluster`, or of any cluster if that is `None`.
    ///
    /// It always rebuilds the newest state first, because the members, the cluster's own objects
    /// and the jumps of the clock come from there. If `extent` asks for an earlier moment or for
    /// all history, it then folds the log a second time.
    ///
    /// # Errors
    /// If the log is empty, has a gap, does not have the moment, or is damaged before it. Also if
    /// the disk fails, or if the data is of another cluster or of a later version.
    pub fn of_backup(
        disk: &Arc<dyn Disk>,
        cluster: Option<u128>,
        extent: Extent,
    ) -> Result<Self, RecoveryError> {
        let checkpoint = Checkpoints::new(disk.clone(), None).newest()?;
        let options = Options { cluster, ..Options::default() };
        let (source, intact) = match Source::open(disk, options, checkpoint.clone()) {
            Ok(source) => {
                // Entries after the committed one are from a write that the backup has not
                // finished. Those before `next_min` count all the same, because the caller requires
                // them.
                let committed = source.log.committed().max(source.log.purged());
                let next = committed.map_or(0, |last| last.index + 1).max(extent.next_min);
                let intact = source.newest(next);
                (Ok(source), intact)
            }
            // The newest state may still be salvaged, but no earlier moment can be.
            Err(error) => (Err(error.clone()), Err(error)),
        };

        // If bytes are damaged, keep the entries before them. Any other error, such as a gap, ends
        // the recovery.
        let mut recovery = match intact {
            Ok((start, newest)) => {
                Self::new(source.as_ref().ok().map(|source| (source.log.clone(), start)), newest)?
            }
            Err(error @ RecoveryError::Damaged(_)) => Self::salvage(disk, checkpoint, &error)?,
            Err(error) => return Err(error),
        };
        if extent.until.is_none() && !extent.all_history {
            return Ok(recovery);
        }

        // The second fold needs a log that could be opened, and that has reached the moment.
        let source = source?;
        let revision = recovery.newest().revision();
        let next = recovery.newest.end().next;
        if matches!(extent.until, Some(Moment::Revision(wanted)) if wanted > revision) {
            return Err(RecoveryError::TooLate(revision));
        }
        let newest = recovery.newest();
        let jumps = TimeJumps::of(newest.cluster_object(time_jumps::NAME));
        let fits = |view: &View| extent.until.is_none_or(|moment| moment.includes(view, &jumps));

        // The new cluster's history begins at `start`. The nearest snapshot is the fastest choice,
        // and the log's beginning keeps the most.
        let nearest = if extent.all_history { None } else { source.nearest(next, &fits)? };
        let start = nearest.map_or_else(|| source.beginning(), Ok)?;
        recovery.recovered = source.fold(start.clone(), next, Some(&fits))?;
        let view = recovery.view();
        // The fold stops before it passes the moment, so only its start can have been too late.
        // Revision 0 means that the moment lies before the first write.
        if !fits(&view) || view.revision() == Revision(0) {
            return Err(RecoveryError::TooEarly(view.revision()));
        }
        recovery.history = Some((source.log, start));
        Ok(recovery)
    }

    /// Creates a recovery that keeps all of `newest`. A state without members has no usable entry.
    fn new(
        history: Option<(Log, StateSnapshot)>,
        newest: StateSnapshot,
    ) -> Result<Self, RecoveryError> {
        if newest.meta.last_membership.nodes().next().is_none() {
            return Err(RecoveryError::Empty);
        }
        Ok(Self { history, recovered: newest.clone(), newest, damage: None })
    }

    /// Starts from the newest snapshot that can be read, and applies the entries up to the first
    /// damaged one.
    fn salvage(
        disk: &Arc<dyn Disk>,
        checkpoint: Option<StateSnapshot>,
        error: &RecoveryError,
    ) -> Result<Self, RecoveryError> {
        let base = salvage::newest_base(disk)?;
        let base = base.map(|base| StateSnapshot::of(base.state, base.chain, &base.note));
        let snapshots = checkpoint.into_iter().chain(base.transpose()?);
        let mut state = snapshots.max_by_key(|snapshot| snapshot.end().next).unwrap_or_default();
        let salvaged = salvage::entries(&**disk, state.end().next, state.chain)?;
        for (frame, chain) in salvaged.entries {
            state.apply(frame, chain)?;
        }
        let damage = Damage {
            error: error.to_string(),
            entries: (salvaged.last_index + 1).saturating_sub(state.end().next),
            until: salvaged.last_time,
        };
        Ok(Self { damage: Some(damage), ..Self::new(None, state)? })
    }

    /// The objects that the recovered cluster has.
    #[must_use]
    pub fn view(&self) -> View {
        self.recovered.state.view()
    }

    /// The recovered objects and outcomes.
    #[must_use]
    pub fn state(&self) -> store::state::State {
        self.recovered.state.clone()
    }

    /// The term and the index of the last recovered entry. Of two logs, the one with the higher
    /// pair has all committed entries of the other (Raft, section 5.4.1).
    #[must_use]
    pub fn last(&self) -> (u64, u64) {
        self.recovered.meta.last_log_id.map_or((0, 0), |last| (term_of(&last), last.index))
    }

    /// The objects at the end of the log. They differ from `view` if a moment was given.
    #[must_use]
    pub fn newest(&self) -> View {
        self.newest.state.view()
    }

    /// The members at the end of the log.
    #[must_use]
    pub fn members(&self) -> Vec<MemberInfo> {
        self.newest.meta.last_membership.nodes().map(|(_, info)| info.clone()).collect()
    }

    /// The highest member id that the log knows.
    #[must_use]
    pub fn highest_member(&self) -> u64 {
        self.newest.highest_member
    }

    /// Returns the damage that the recovery has read around, or `None` if no damage was found.
    #[must_use]
    pub fn damage(&self) -> Option<&Damage> {
        self.damage.as_ref()
    }

    /// Closes the log that was read, and returns the work of continuing it in place. That work
    /// needs the same log, opened for writing. It is only for an undamaged member.
    pub fn in_place(
        self,
        founder: MemberInfo,
        entries: Vec<Entry>,
    ) -> impl FnOnce(&Log) -> Result<(), RecoveryError> {
        assert!(self.damage.is_none(), "a damaged log is not continued");
        let end = self.recovered.end();
        move |log| {
            // The log was unlocked for a moment, in which a member may have run.
            if LogEnd::of(log)? != end {
                return Err(RecoveryError::Other("the log has changed since it was read".into()));
            }
            found(log, &founder, entries)
        }
    }

    /// Writes the recovered cluster into the empty log `to`.
    ///
    /// # Errors
    /// If a disk fails.
    pub fn write(
        &self,
        to: &Log,
        founder: &MemberInfo,
        entries: Vec<Entry>,
    ) -> Result<(), RecoveryError> {
        let history = History::open(to.reader().clone())?;
        let end = self.recovered.end().next;
        let format = self.view().cluster().format;
        if let Some((from, start)) = self.history.as_ref().filter(|(_, at)| at.end().next < end) {
            cover(to, &history, start)?;
            while to.reader().next() < end {
                let entries = read(from, to.reader().next(), end)?;
                let frames: Vec<Frame> = entries.into_iter().map(|(frame, _)| frame).collect();
                to.append(&frames).and_then(|()| to.flush())?;
                // The disk may have space only for the compressed history.
                while let Some(file) = history.next_uncompressed(format) {
                    history.compress(file)?;
                }
            }
        }
        // The member starts from this snapshot, without applying the entries once more.
        cover(to, &history, &self.recovered)?;
        found(to, founder, entries)
    }
}

/// Saves a base snapshot, and records in the log that it covers all entries up to its last one. A
/// shorter log continues after that entry.
pub(crate) fn cover(log: &Log, history: &History, snapshot: &StateSnapshot) -> std::io::Result<()> {
    let Some(last) = snapshot.meta.last_log_id else { return Ok(()) };
    save_base(history, snapshot)?;
    let position = Position { index: last.index, term: term_of(&last), leader: 0 };
    log.purge(position, Some(snapshot.chain)).map_err(std::io::Error::other)
}

/// Appends the membership of `founder` alone and `entries`, and commits them.
fn found(log: &Log, founder: &MemberInfo, entries: Vec<Entry>) -> Result<(), RecoveryError> {
    let voters = vec![BTreeSet::from([founder.id])];
    let alone = Membership::new(voters, BTreeMap::from([(founder.id, founder.clone())]));
    let (_, _, membership) = encode_payload(&Payload::Membership(alone.map_err(io::Error::other)?));
    // A backup has no vote.
    let voted = decode_vote(log.vote().into()).map_or(0, |vote| vote.leader_id.term);
    // In a known term, a former member could have other entries with the same ids.
    let term = log.reader().last().map_or(0, |last| last.term).max(voted) + 1;
    let frame = |index, kind, time, payload: Bytes| Frame {
        index,
        term,
        leader: 0,
        time,
        kind,
        flags: 0,
        payload,
    };

    let next = log.reader().next();
    let mut frames = vec![frame(next, Kind::Membership, Millis(0), membership)];
    for (index, entry) in (next + 1..).zip(entries) {
        let time = entry.time;
        let record = model::record::encode(&Entry { epoch: term, ..entry });
        frames.push(frame(index, Kind::Normal, time, record));
    }
    log.append(&frames)?;
    log.save_vote(&encode_vote(&Vote::new(term, founder.id)))?;
    // The founder is a majority by itself, so all that it has is committed.
    log.save_committed(log.reader().last())?;
    Ok(log.flush()?)
}

/// Reads some entries of `next..end`, and at least one.
pub(super) fn read(
    log: &Log,
    next: u64,
    end: u64,
) -> Result<Vec<(Frame, ChainHash)>, RecoveryError> {
    let entries = log.reader().entries(next, end, READ_BYTES_MAX)?;
    if entries.is_empty() {
        return Err(RecoveryError::Gap(format!("entry {next} is missing")));
    }
    Ok(entries)
}

/// A log with its snapshots.
pub(crate) struct Source {
    pub(crate) log: Log,
    pub(crate) history: History,
    checkpoint: Option<StateSnapshot>,
}

impl Source {
    pub(super) fn open(
        disk: &Arc<dyn Disk>,
        options: Options,
        newest: Option<StateSnapshot>,
    ) -> Result<Self, RecoveryError> {
        let options = Options { read_only: true, ..options };
        Self::of(Log::open(disk.clone(), options)?, newest)
    }

    pub(crate) fn of(log: Log, checkpoint: Option<StateSnapshot>) -> Result<Self, RecoveryError> {
        let next = log.reader().next();
        // A checkpoint beyond the log's end proves that the log has lost entries.
        if checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.end().next > next) {
            return Err(RecoveryError::Gap(format!("entry {next} is missing")));
        }
        Ok(Self { history: History::open(log.reader().clone())?, log, checkpoint })
    }

    /// Returns the nearest snapshot before the entry `next`, and the state before that entry.
    pub(crate) fn newest(
        &self,
        next: u64,
    ) -> Result<(StateSnapshot, StateSnapshot), RecoveryError> {
        let start = self.nearest(next, &|_| true)?.map_or_else(|| self.beginning(), Ok)?;
        Ok((start.clone(), self.fold(start, next, None)?))
    }

    /// Returns the checkpoint, or else the newest base snapshot, that is before the entry `next`
    /// and `fits`.
    pub(super) fn nearest(
        &self,
        mut next: u64,
        fits: &dyn Fn(&View) -> bool,
    ) -> Result<Option<StateSnapshot>, RecoveryError> {
        if let Some(checkpoint) = &self.checkpoint
            && (self.log.reader().start()..=next).contains(&checkpoint.end().next)
            && fits(&checkpoint.state.view())
        {
            return Ok(Some(checkpoint.clone()));
        }
        while let Some(last) = next.checked_sub(1)
            && let Some(base) = self.history.base_before(last)?
        {
            if fits(&base.state.view()) {
                return Ok(Some(StateSnapshot::of(base.state, base.chain, &base.note)?));
            }
            next = base.state.view().index();
        }
        Ok(None)
    }

    pub(super) fn beginning(&self) -> Result<StateSnapshot, RecoveryError> {
        let base = self.history.beginning()?;
        if base.note.is_empty() {
            return Ok(StateSnapshot::default());
        }
        Ok(StateSnapshot::of(base.state, base.chain, &base.note)?)
    }

    /// Applies the entries before the index `end`, as long as the result `fits`.
    pub(super) fn fold(
        &self,
        mut state: StateSnapshot,
        end: u64,
        fits: Option<&dyn Fn(&View) -> bool>,
    ) -> Result<StateSnapshot, RecoveryError> {
        while state.end().next < end {
            for (frame, chain) in read(&self.log, state.end().next, end)? {
                // Checksums cannot show that a snapshot and the entries are of different logs.
                if state.chain.then(&frame) != chain {
                    return Err(HistoryError::Chain { index: frame.index }.into());
                }
                // A clone makes the next change slower, so there is none without a limit.
                let before = fits.map(|fits| (fits, state.clone()));
                state.apply(frame, chain)?;
                if let Some((fits, before)) = before
                    && !fits(&state.state.view())
                {
                    return Ok(before);
                }
            }
        }
        Ok(state)
    }
}
