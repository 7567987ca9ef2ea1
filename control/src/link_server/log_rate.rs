//! Limits the log lines that strangers can cause, so that they cannot fill the disk.
use crate::limits::STRANGER_LINES_A_MINUTE;
use parking_lot::Mutex;
use std::sync::Arc;

/// The start of the current minute, and its lines.
#[derive(Clone, Default)]
pub(crate) struct LogRate(Arc<Mutex<Option<(rt::Instant, usize)>>>);

impl LogRate {
    /// Counts one line, and returns whether it may be logged.
    pub(crate) fn allows(&self, now: rt::Instant) -> bool {
        let mut minute = self.0.lock();
        minute.take_if(|(began, _)| now.since(*began).as_secs() >= 60);
        let (_, lines) = minute.get_or_insert((now, 0));
        *lines += 1;
        *lines <= STRANGER_LINES_A_MINUTE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_writes_few_lines_in_each_minute() {
        let rate = LogRate::default();
        let now = rt::now();
        assert_eq!((0..1_000).map(|_| usize::from(rate.allows(now))).sum::<usize>(), 60);
        assert!(rate.allows(now.after(std::time::Duration::from_secs(60))));
    }
}
