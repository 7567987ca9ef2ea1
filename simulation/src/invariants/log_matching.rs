//! All members have the same record at each index (Raft, figure 3: log matching). A log has no
//! holes, and its terms and timestamps never decrease.
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::log::{LogEvidence, MemberLog};

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    let Some(longest) = evidence.logs.iter().max_by_key(|log| log.records.len()) else {
        return Ok(());
    };
    let alone = evidence.logs.iter().map(check_log);
    let compared = evidence.logs.iter().map(|log| compare(log, longest));
    earliest(evidence, alone.chain(compared))
}

/// Finds the first record of `log` that differs from that of the longest log.
fn compare(log: &MemberLog, longest: &MemberLog) -> Result<(), Counterexample> {
    // A log with short retention starts at a later index.
    let first = log
        .records
        .first()
        .zip(longest.records.first())
        .map_or(0, |(own, other)| own.index.saturating_sub(other.index));
    let beside = longest.records.iter().skip(usize::try_from(first).unwrap_or(usize::MAX));
    for (one, two) in log.records.iter().zip(beside) {
        if one != two {
            let a = log.member.0;
            let b = longest.member.0;
            return Err(format!(
                "index {} differs: member {a} has {one:?}, member {b} has {two:?}",
                one.index
            ))
            .at_index(one.index);
        }
    }
    Ok(())
}

fn check_log(log: &MemberLog) -> Result<(), Counterexample> {
    let member = log.member.0;
    let mut term = 0;
    let mut time = model::revision::Millis(0);
    for (offset, record) in log.records.iter().enumerate() {
        if record.index != log.records[0].index + offset as u64 {
            return Err(format!("member {member} has a hole before index {}", record.index))
                .at_index(record.index);
        }
        let stamp = record.entry.as_ref().map_or(time, |entry| entry.time);
        let may_decrease = record.entry.as_ref().is_some_and(|entry| entry.sets_time);
        if record.term < term || stamp < time && !may_decrease {
            return Err(format!(
                "member {member}: the term or timestamp decreases at index {}",
                record.index
            ))
            .at_index(record.index);
        }
        term = record.term;
        time = stamp;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::invariants::log_example;

    #[test]
    fn violations_are_found() {
        let good = log_example::evidence();
        assert_eq!(check(&good), Ok(()));
        let mut other = good.clone();
        other.logs[1].records[2].entry.as_mut().expect("an entry").commands[0].actor =
            "someone else".into();
        assert!(
            check(&other).is_err_and(|found| found.text_at_index(3).contains("index 3 differs"))
        );
        let mut hole = good.clone();
        hole.logs[0].records.remove(1);
        assert!(check(&hole).is_err_and(|found| found.text_at_index(3).contains("hole")));
        let mut back = good;
        back.logs[2].records[3].entry.as_mut().expect("an entry").time = model::revision::Millis(1);
        assert!(check(&back).is_err_and(|found| found.text_at_index(4).contains("decreases")));
    }
}
