//! A controller decides a key only on a view that has the commands of its earlier decisions about
//! that key. Otherwise it repeats their work. That does visible harm only where no condition
//! refuses the second write, as with the generated name of a pod. So this checks the cause.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use reconciler::{Reconciler, origin};
use std::collections::{BTreeMap, BTreeSet};

/// The last command about a key.
#[derive(Clone, Copy)]
struct LastCommand {
    /// The index of its entry.
    index: u64,
    /// The index of the view that it was decided on. The commands of one decision share it.
    read_index: u64,
}

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let reconcilers = &mut Reconciler::builtin();
    let mut known_ids = BTreeSet::new();
    let mut last_commands: BTreeMap<&str, LastCommand> = BTreeMap::new();
    let log = evidence.members.final_log();
    for record in log.iter() {
        for command in record.entry.iter().flat_map(|entry| &entry.commands) {
            // A retried command can be in the log again, and then has no effect.
            if origin(&command.agent, reconcilers).is_none() || !known_ids.insert(command.id) {
                continue;
            }
            let this = LastCommand { index: record.index, read_index: command.read_index };
            if let Some(last) = last_commands.insert(&command.agent, this)
                && this.read_index != last.read_index
                && this.read_index < last.index
            {
                return Err(format!(
                    "the decision {} at index {} has read index {}, and so missed the command of \
                     another decision about that key at index {}",
                    command.agent, this.index, this.read_index, last.index
                ))
                .at_index(record.index);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};

    /// Checks a log that has a client's write, and then a command for each of these keys, which was
    /// decided on the view with that index.
    fn check_decisions(decisions: &[(&str, u64)]) -> Result<(), Counterexample> {
        let mut builder = LogBuilder::default().put("somebody", "pods", pod("p", "", 1));
        for (name, _) in decisions {
            builder = builder.put(&format!("job jobs.batch/d/{name}"), "pods", pod("p", "", 1));
        }
        let mut evidence = builder.build();
        let records = evidence.members.logs[0].records.iter_mut().skip(1);
        for (record, (_, read_index)) in records.zip(decisions) {
            record.entry.as_mut().expect("it has a command").commands[0].read_index = *read_index;
        }
        check(&evidence)
    }

    #[test]
    fn violations_are_found() {
        assert_eq!(check_decisions(&[("a", 0), ("a", 0), ("b", 1), ("a", 3)]), Ok(()));
        assert!(
            check_decisions(&[("a", 0), ("a", 1)])
                .is_err_and(|found| found.text_at_index(3).ends_with("that key at index 2"))
        );
    }
}
