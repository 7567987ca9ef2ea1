//! Maps each minute of the last hour to its newest revision. The map is in memory, and is rebuilt
//! from the stored outcomes after a start.
use crate::limits::TIMELINE_MINUTES;
use crate::state::State;
use model::revision::{Millis, Revision};
use std::collections::VecDeque;

/// The last revision of each minute that had an entry, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    minutes: VecDeque<(u64, Revision)>,
}

const MINUTE_MS: u64 = 60_000;

impl Timeline {
    /// Records the revision of a new state, and forgets the minutes that are too old.
    pub(crate) fn note(&mut self, state: &State) {
        let minute = state.view.time.0 / MINUTE_MS;
        let revision = state.view.revision;
        if self.minutes.back().is_some_and(|(last, _)| *last > minute) {
            // The log's time was set back.
            self.minutes.clear();
        }
        if self.minutes.is_empty() {
            self.recall(state, minute);
        }
        match self.minutes.back_mut() {
            Some(last) if last.0 == minute => last.1 = revision,
            _ => self.minutes.push_back((minute, revision)),
        }
        while self.minutes.get(1).is_some_and(|(next, _)| next + TIMELINE_MINUTES < minute) {
            self.minutes.pop_front();
        }
    }

    /// Fills in the minutes before `now` from the outcomes of `state`, as far back as they reach.
    fn recall(&mut self, state: &State, now: u64) {
        for minute in now.saturating_sub(TIMELINE_MINUTES + 1)..now {
            let Some(revision) = state.outcomes.revision_before(Millis((minute + 1) * MINUTE_MS))
            else {
                continue;
            };
            if self.minutes.back().is_none_or(|(_, last)| *last != revision) {
                self.minutes.push_back((minute, revision));
            }
        }
    }

    /// Returns the newest revision at the start of the minute of `time`. If that is unknown,
    /// returns the first known revision.
    pub(crate) fn revision_at(&self, time: Millis) -> Revision {
        let minute = time.0 / MINUTE_MS;
        let before = self.minutes.iter().rev().find(|(at, _)| *at < minute);
        before.or(self.minutes.front()).map_or(Revision(0), |(_, revision)| *revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::StoredOutcome;
    use model::command::CommandId;

    fn enter(state: &mut State, minute: u64, revision: u64) {
        state.view.time = Millis(minute * MINUTE_MS + 30_000);
        state.view.revision = Revision(revision);
        let done = StoredOutcome::Done { first: Revision(revision), last: Revision(revision) };
        state.outcomes.keep(CommandId(revision.into()), done, state.view.time);
    }

    #[test]
    fn the_timeline_maps_minutes_to_revisions_across_a_restart() {
        let mut state = State::default();
        let mut timeline = Timeline::default();
        for (minute, revision) in [(1_000, 5), (1_000, 7), (1_010, 8), (1_050, 20)] {
            enter(&mut state, minute, revision);
            timeline.note(&state);
        }
        let mut again = Timeline::default();
        again.note(&state);
        for timeline in [&timeline, &again] {
            for (minute, want) in
                [(999, 0), (1_000, 0), (1_001, 7), (1_010, 7), (1_011, 8), (1_050, 8), (1_051, 20)]
            {
                assert_eq!(
                    timeline.revision_at(Millis(minute * MINUTE_MS + 1)),
                    Revision(want),
                    "minute {minute}"
                );
            }
        }
        enter(&mut state, 1_075, 30);
        timeline.note(&state);
        assert_eq!(
            timeline.revision_at(Millis(1_015 * MINUTE_MS)),
            Revision(8),
            "the revision at the start of the hour is kept"
        );
        assert_eq!(timeline.minutes.front(), Some(&(1_010, Revision(8))), "and nothing before it");
    }

    #[test]
    fn a_time_before_the_stored_outcomes_gives_the_first_known_revision() {
        let mut state = State::default();
        let mut timeline = Timeline::default();
        state.outcomes.dropped = 3;
        enter(&mut state, 1_000, 50);
        timeline.note(&state);
        assert_eq!(timeline.revision_at(Millis(990 * MINUTE_MS)), Revision(50));
    }
}
