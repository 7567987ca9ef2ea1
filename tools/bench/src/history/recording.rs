//! Writes and applies the log of `rutter-bench history`, and counts the CPU time of its index.
use crate::process::{CpuMeter, thread_cpu_us};
use cli::failure::Failure;
use model::cluster::Format;
use model::command::{Command, Entry};
use model::record;
use model::revision::Millis;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::apply::apply_entry;
use store::disk::real::RealDisk;
use store::history::History;
use store::history::index::{Indexer, Progress, RocksDbIndex};
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};
use store::splicing::as_stored;
use store::state::State;
use store::view::View;

/// The directory of the index.
pub(super) const INDEX: &str = "index";
/// A member that takes 10,000 writes a second indexes this many at once.
const STEP_REVISIONS: u64 = 2_500;
/// With this time between commands, 10 million of them take a month.
const COMMAND_INTERVAL_MS: u64 = 250;

pub(super) struct Recording {
    log: Log,
    state: State,
    history: History,
    indexer: Indexer,
    unindexed: u64,
    /// The CPU time of the process, and that of this thread at the start.
    cpu: (CpuMeter, u64),
    /// The time that this thread has spent on the index.
    index_time: Duration,
}

impl Recording {
    /// Begins a log in `path` with the entries of `beginning`.
    pub(super) fn continuing(path: &Path, beginning: &History) -> Result<Self, Failure> {
        let disk = Arc::new(RealDisk::open(&path.join("log")).map_err(failure)?);
        let log = Log::open(disk, Options::default()).map_err(failure)?;
        let (history, indexer) = open_history(path, &log)?;
        let mut recording = Self {
            log,
            state: State::default(),
            history,
            indexer,
            unindexed: 0,
            cpu: (CpuMeter::start(&[std::process::id()]), thread_cpu_us()),
            index_time: Duration::ZERO,
        };
        for (frame, _) in beginning.reader().entries(0, u64::MAX, usize::MAX).map_err(failure)? {
            recording.append_frame(&frame)?;
        }
        Ok(recording)
    }

    pub(super) fn view(&self) -> View {
        self.state.view()
    }

    pub(super) fn log_bytes(&self) -> u64 {
        self.log.bytes()
    }

    pub(super) fn append(&mut self, commands: Vec<Command>) -> Result<(), Failure> {
        let view = self.view();
        let time = Millis(view.time().0 + COMMAND_INTERVAL_MS * commands.len() as u64);
        let entry = Entry::new(time, 1, as_stored(&commands, &view));
        let payload = record::encode(&entry);
        let index = view.index() + 1;
        let kind = Kind::Normal;
        self.append_frame(&Frame { index, term: 1, leader: 0, time, kind, flags: 0, payload })
    }

    /// Closes the index. Returns the microseconds of CPU that it has taken, including RocksDB's
    /// threads, and the log with its newest state.
    pub(super) fn finish(mut self) -> Result<(u64, Log, State), Failure> {
        self.index()?;
        let Self { log, state, history, indexer, cpu: (process, thread), index_time, .. } = self;
        drop((history, indexer));
        let own_us = thread_cpu_us().saturating_sub(thread);
        let background_us = process.used_us().unwrap_or(0).saturating_sub(own_us);
        Ok((background_us + index_time.as_micros() as u64, log, state))
    }

    fn append_frame(&mut self, frame: &Frame) -> Result<(), Failure> {
        self.log.append(std::slice::from_ref(frame)).map_err(failure)?;
        let (commands, applied) =
            apply_entry(&mut self.state, frame.index, frame.record()).map_err(failure)?;
        self.history.note(&self.state, &applied.events);

        let started = rt::now();
        self.history.queue_for_index(&self.state, Some((&commands, &applied)));
        self.index_time += rt::now().since(started);

        self.unindexed += applied.events.len() as u64;
        if self.unindexed >= STEP_REVISIONS {
            self.index()?;
        }
        Ok(())
    }

    fn index(&mut self) -> Result<(), Failure> {
        self.log.flush().map_err(failure)?;
        let started_us = thread_cpu_us();
        while self.indexer.step().map_err(failure)? == Progress::Behind {}
        self.index_time += Duration::from_micros(thread_cpu_us().saturating_sub(started_us));
        self.unindexed = 0;
        Ok(())
    }
}

/// Opens the history of a finished recording, with empty caches.
pub(super) fn reopen(path: &Path, log: &Log, state: &State) -> Result<History, Failure> {
    let (history, mut indexer) = open_history(path, log)?;
    history.note(state, &[]);
    history.queue_for_index(state, None);
    while indexer.step().map_err(failure)? == Progress::Behind {}
    Ok(history)
}

/// Compresses the whole log, and returns the microseconds of CPU that this has taken.
pub(super) fn compress(log: &Log) -> Result<u64, Failure> {
    log.seal().and_then(|()| log.flush()).map_err(failure)?;
    let history = History::open(log.reader().clone()).map_err(failure)?;
    let started_us = thread_cpu_us();
    while let Some(file) = history.next_uncompressed(Format::MAX) {
        history.compress(file).map_err(failure)?;
    }
    Ok(thread_cpu_us().saturating_sub(started_us))
}

pub(super) fn failure(error: impl std::fmt::Display) -> Failure {
    Failure::new(error.to_string(), "check the free disk space, or lower --revisions")
}

fn open_history(path: &Path, log: &Log) -> Result<(History, Indexer), Failure> {
    let mut history = History::open(log.reader().clone()).map_err(failure)?;
    let indexer = history.attach_index(Arc::new(RocksDbIndex::new(path.join(INDEX))));
    Ok((history, indexer))
}
