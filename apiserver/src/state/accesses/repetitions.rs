//! Decides which accesses are written, so that a program that reads Secrets all day writes little.
//!
//! The first requests of a subject are recorded one by one. Each later record has a window, in
//! which the member leaves out the repetitions, and the windows grow to a day. The record itself
//! says so, which is why a crash loses nothing here. **Each request must be covered by a record:**
//! one of its own, or one whose window and whose objects include it.
use super::limits::{
    EXACT_ACTS_MAX, EXACT_READS_MAX, NAMED_OBJECTS_MAX, REMEMBERED_MAX, REPETITION_MEMORY,
    REPETITION_WINDOWS,
};
use debugger::changes::accesses::stored::{Act, StoredAccess, Subject};
use model::revision::{Millis, Revision};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Repetitions {
    /// By user and act, so that many reads do not cost another user or an exec its object's name.
    recorded: BTreeMap<(String, Act), BTreeMap<Subject, SubjectRecords>>,
    /// The subjects in all these maps.
    count: usize,
}

/// The records of one subject.
#[derive(Clone, Copy, Default)]
struct SubjectRecords {
    count: usize,
    /// The end of the last one's window, or else its time.
    until: Millis,
}

impl Repetitions {
    /// Returns the record to write for a request, or `None` if an earlier one covers it.
    pub(super) fn admit(
        &mut self,
        mut subject: Subject,
        time: Millis,
        revision: Revision,
    ) -> Option<StoredAccess> {
        // Forgetting only costs further records.
        if self.count >= REMEMBERED_MAX {
            *self = Self::default();
        }
        let known = self.recorded.entry((subject.user.clone(), subject.act)).or_default();
        self.count -= known.len();
        if !known.contains_key(&subject) && known.len() >= NAMED_OBJECTS_MAX {
            known.retain(|_, recorded| !recorded.has_expired(time));
            widen(&mut subject, known);
        }
        if !known.contains_key(&subject) {
            known.insert(subject.clone(), SubjectRecords::default());
        }
        self.count += known.len();

        let recorded = known.get_mut(&subject).expect("the subject was inserted");
        if time < recorded.until {
            return None;
        }
        let repeats_until = recorded.add(subject.act, time);
        Some(StoredAccess { time, revision, subject, repeats_until })
    }
}

/// Makes a new subject stand for more objects, if its user has too many.
fn widen(subject: &mut Subject, known: &BTreeMap<Subject, SubjectRecords>) {
    if known.len() >= NAMED_OBJECTS_MAX {
        subject.name = None;
        subject.seconds = None;
    }
    if known.len() >= 2 * NAMED_OBJECTS_MAX && !known.contains_key(subject) {
        subject.namespace = None;
    }
}

impl SubjectRecords {
    fn has_expired(self, time: Millis) -> bool {
        time > self.until + REPETITION_MEMORY
    }

    /// Counts a record, and returns the end of its window.
    fn add(&mut self, act: Act, time: Millis) -> Option<Millis> {
        if self.has_expired(time) {
            self.count = 0;
        }
        let is_routine = matches!(act, Act::SecretRead | Act::Impersonation);
        let exact = if is_routine { EXACT_READS_MAX } else { EXACT_ACTS_MAX };
        let last = REPETITION_WINDOWS.len() - 1;
        let step = self.count.checked_sub(exact);
        let until = step.map(|step| time + REPETITION_WINDOWS[step.min(last)]);

        self.count += 1;
        self.until = until.unwrap_or(time);
        until
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const START: u64 = 1_800_000_000_000;
    const DAY: u64 = 24 * 60 * 60 * 1_000;

    fn subject(user: &str, act: Act, namespace: u64, name: u64) -> Subject {
        Subject {
            user: user.into(),
            impersonator: None,
            act,
            resource: "secrets".into(),
            namespace: Some(format!("n{namespace}")),
            name: Some(format!("s{name}")),
            seconds: None,
        }
    }

    fn covers(record: &StoredAccess, request: &Subject, time: Millis) -> bool {
        let own = &record.subject;
        (record.time..=record.repeats_until.unwrap_or(record.time)).contains(&time)
            && (&own.user, own.act) == (&request.user, request.act)
            && (own.namespace.is_none() || own.namespace == request.namespace)
            && (own.name.is_none() || own.name == request.name)
    }

    #[test]
    fn a_read_in_each_second_is_recorded_once_a_day_after_the_first_day() {
        let mut repetitions = Repetitions::default();
        let mut by_day = [0; 3];
        for time in (0..3 * DAY).step_by(1_000) {
            let read = subject("operator", Act::SecretRead, 0, 0);
            if repetitions.admit(read, Millis(START + time), Revision(1)).is_some() {
                by_day[usize::try_from(time / DAY).expect("a small number")] += 1;
            }
        }
        assert_eq!(by_day, [8, 1, 1]);
    }

    #[test]
    fn each_request_is_covered_however_many_objects_its_user_reads() {
        let mut repetitions = Repetitions::default();
        let mut records = Vec::new();
        for number in 0..6_000 {
            let time = Millis(START + number * 100);
            let read = subject("flood", Act::SecretRead, number % 700, number);
            records.extend(repetitions.admit(read.clone(), time, Revision(1)));
            assert!(records.iter().rev().any(|record| covers(record, &read, time)), "{read:?}");
        }
        let subjects = BTreeSet::from_iter(records.iter().map(|record| &record.subject));
        assert_eq!(subjects.len(), 2 * NAMED_OBJECTS_MAX + 1, "names, namespaces and the cluster");

        let time = Millis(START + 600_000);
        for other in [subject("flood", Act::Exec, 1, 1), subject("ana", Act::SecretRead, 1, 1)] {
            let record = repetitions.admit(other.clone(), time, Revision(1));
            assert_eq!(record.map(|record| record.subject), Some(other));
        }
    }
}
