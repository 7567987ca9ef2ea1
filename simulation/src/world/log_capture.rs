//! Captures the `tracing` output of the simulated processes for a failure report. Normal runs skip
//! this cost.
use crate::world::World;
use crate::world::clock::Nanos;
use crate::world::trace::Node;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// How log records are captured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CaptureMode {
    #[default]
    Off,
    /// Keeps the last lines of each process up to this virtual time, except those of openraft.
    Until(Nanos),
}

/// Lines kept for each node.
const LINES_KEPT: usize = 200;

type Lines = Arc<Mutex<BTreeMap<Node, VecDeque<String>>>>;

struct LogCapture {
    world: World,
    mode: CaptureMode,
    lines: Lines,
    spans: AtomicU64,
}

/// Runs `body` and returns the captured lines of each node.
pub(crate) fn capture<T>(
    world: &World,
    mode: CaptureMode,
    body: impl FnOnce() -> T,
) -> (T, Vec<(Node, Vec<String>)>) {
    if mode == CaptureMode::Off {
        return (body(), Vec::new());
    }
    let lines = Lines::default();
    let subscriber =
        LogCapture { world: world.clone(), mode, lines: lines.clone(), spans: AtomicU64::new(1) };
    let result = tracing::subscriber::with_default(subscriber, body);
    let lines = std::mem::take(&mut *lines.lock());
    (result, lines.into_iter().map(|(node, lines)| (node, lines.into())).collect())
}

struct FieldWriter(String);

impl Visit for FieldWriter {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a String cannot fail.
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}

impl Subscriber for LogCapture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::DEBUG
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        // Spans are ignored, but each needs a unique id.
        Id::from_u64(self.spans.fetch_add(1, Ordering::Relaxed))
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut text = FieldWriter(String::new());
        event.record(&mut text);
        let node = self.world.current().unwrap_or_default();
        match self.mode {
            CaptureMode::Off => {}
            CaptureMode::Until(end) if self.world.time() > end => {}
            CaptureMode::Until(_) if event.metadata().target().starts_with("openraft") => {}
            CaptureMode::Until(_) => {
                let time = self.world.time();
                let seconds = time / 1_000_000_000;
                let micros = time / 1_000 % 1_000_000;
                let line = format!(
                    "{seconds}.{micros:06} {} {}:{}",
                    event.metadata().level(),
                    event.metadata().target(),
                    text.0
                );
                let mut lines = self.lines.lock();
                let lines = lines.entry(node).or_default();
                if lines.len() == LINES_KEPT {
                    lines.pop_front();
                }
                lines.push_back(line);
            }
        }
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
