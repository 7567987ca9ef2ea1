//! Limits the log lines that other machines can cause, so that they cannot fill the disk.
use parking_lot::Mutex;
use std::sync::Arc;

/// Allows a number of lines in each minute. Clones share the count.
#[derive(Clone)]
pub(crate) struct LogRate {
    lines_a_minute: usize,
    /// The start of the current minute, and its lines.
    minute: Arc<Mutex<Option<(rt::Instant, usize)>>>,
}

impl LogRate {
    pub(crate) fn new(lines_a_minute: usize) -> Self {
        Self { lines_a_minute, minute: Arc::default() }
    }

    /// Counts one line, and returns whether it may be logged.
    pub(crate) fn allows(&self, now: rt::Instant) -> bool {
        let mut minute = self.minute.lock();
        minute.take_if(|(began, _)| now.since(*began).as_secs() >= 60);
        let (_, lines) = minute.get_or_insert((now, 0));
        *lines += 1;
        *lines <= self.lines_a_minute
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_writes_few_lines_in_each_minute() {
        let rate = LogRate::new(60);
        let now = rt::now();
        assert_eq!((0..1_000).map(|_| usize::from(rate.allows(now))).sum::<usize>(), 60);
        assert!(rate.allows(now.after(std::time::Duration::from_secs(60))));
    }
}
