//! Reads by time, timers, and retention by age, in a log whose time has jumped.
use model::cluster::{self};
use model::command::Entry;
use model::record;
use model::revision::Millis;
use proptest::prelude::*;
use serde_json::json;
use std::sync::Arc;
use store::apply::apply;
use store::disk::memory::MemoryDisk;
use store::history::History;
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options, Retention};
use store::state::State;
use store::testing::command;
use store::time_jumps::{CLOCK_TOLERANCE, TimeJump, TimeJumps};

/// Writes an entry at each time, which is a jump if it is marked. The entry at index `n` creates
/// the object `n`.
fn history(times: &[(u64, bool)]) -> History {
    let log = Log::open(Arc::new(MemoryDisk::default()), Options::default()).expect("opens");
    let history = History::open(log.reader().clone()).expect("opens");
    let append = |index, kind, time, payload| {
        let frame = Frame { index, term: 1, leader: 1, time, kind, flags: 0, payload };
        log.append(&[frame]).expect("appends");
    };
    append(0, Kind::Blank, Millis(0), bytes::Bytes::new());

    let mut state = State::default();
    for (index, &(time, sets_time)) in (1_u64..).zip(times) {
        let jump = TimeJump { from: state.view().time(), to: Millis(time) };
        let mut writes = vec![cluster::write(&index.to_string(), json!({}), None).expect("a body")];
        writes.extend(sets_time.then(|| TimeJumps::record(&state.view(), jump)));
        let entry = Entry::new(jump.to, 1, vec![command(index.into(), writes)]);
        let entry = Entry { sets_time, ..entry };
        append(index, Kind::Normal, jump.to, record::encode(&entry));
        let applied = apply(&mut state, index, &entry);
        history.note(&state, &applied.events);
    }
    history
}

fn indexes<const N: usize>(history: &History, times: [u64; N]) -> [u64; N] {
    times.map(|time| history.view_at_time(Millis(time)).expect("is retained").index())
}

#[test]
fn a_time_that_was_ahead_hides_no_later_entries() {
    let times = [(10, false), (20, false), (900, true), (910, false), (40, true), (50, false)];
    let history = history(&times);
    assert_eq!(indexes(&history, [50, 5, 45, 15, 30, 40]), [6, 0, 5, 1, 2, 5]);
}

#[test]
fn a_time_that_was_behind_hides_no_earlier_entries() {
    let times = [(500, false), (600, false), (10, true), (20, false), (700, true), (800, false)];
    assert_eq!(indexes(&history(&times), [550, 15, 650, 700, 600, 900]), [1, 3, 2, 5, 2, 6]);
}

const HOUR: u64 = 3_600_000;

#[test]
fn a_timer_starts_at_the_last_of_two_corrections() {
    let times = [(900 * HOUR, false), (12 * HOUR, true), (10 * HOUR, true), (11 * HOUR, false)];
    let view = history(&times).view_at_time(Millis(11 * HOUR)).expect("is retained");
    assert_eq!(view.timer_start(Millis(900 * HOUR)), Millis(10 * HOUR));
}

proptest! {
    /// Otherwise a controller would wait for a day that the clocks have only shown by mistake.
    #[test]
    fn no_time_of_the_log_starts_a_timer_in_the_future(
        steps in proptest::collection::vec((1..50_u64, any::<bool>()), 1..8),
    ) {
        let mut now = 0;
        let mut times = Vec::new();
        for (hour, is_jump) in steps {
            times.push((hour * HOUR, is_jump || hour * HOUR < now));
            now = hour * HOUR;
        }

        let view = history(&times).view_at_time(Millis(now)).expect("is retained");
        prop_assert_eq!(view.index(), times.len() as u64);
        for (time, _) in times {
            let start = view.timer_start(Millis(time));
            prop_assert!(start <= Millis(now) + CLOCK_TOLERANCE, "{time} starts at {start:?}");
            prop_assert!(time > now || start == Millis(time), "{time} has moved to {start:?}");
        }
    }
}

#[test]
fn a_segment_from_a_time_that_was_ahead_expires_with_the_next() {
    let options = Options { segment_bytes: 4_096, ..Options::default() };
    let log = Log::open(Arc::new(MemoryDisk::default()), options).expect("opens");
    for (index, time) in (0..).zip([10, 900, 910, 20, 30, 40, 50, 60]) {
        let kind = Kind::Normal;
        let time = Millis(time);
        let payload = vec![0; 5_000].into();
        let frame = Frame { index, term: 1, leader: 1, time, kind, flags: 0, payload };
        log.append(&[frame]).and_then(|()| log.flush()).expect("appends");
    }
    let retention = Retention { needed_from: u64::MAX, bytes_max: None, since: Some(Millis(35)) };
    assert_eq!(log.surplus(&retention).map(|(first, _)| first), Some(5));
}
