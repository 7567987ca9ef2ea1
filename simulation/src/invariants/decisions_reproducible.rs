//! Every decision in the log is reproducible: the same controller returns the same writes for the
//! same key and view. Explanations and forecasts depend on this.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use debugger::verify::{decide_again, views_read};
use model::answers::Answers;
use model::command::{Change, Command, Write};
use reconciler::{Reconciler, origin};
use std::collections::BTreeMap;
use store::context::Context;
use store::view::View;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    check_with(evidence, &mut Reconciler::builtin())
}

fn check_with(evidence: &Evidence, reconcilers: &mut [Reconciler]) -> Result<(), Counterexample> {
    let views = &evidence.members.reference.views;
    let mut known: BTreeMap<(u64, u64, String), Vec<Vec<Write>>> = BTreeMap::new();
    for record in evidence.members.final_log().iter() {
        let Some(entry) = &record.entry else { continue };
        for command in &entry.commands {
            let Some((reconciler, key)) = origin(&command.agent, reconcilers) else { continue };
            // The decision's view is older than the start of this run.
            if command.read.0 < evidence.members.reference.begun.1 {
                continue;
            }
            let command =
                &with_whole_objects(command, &evidence.members.reference.at(command.read_index));
            let asked = (command.read.0, command.read_index, command.agent.to_string());
            let mut again = || {
                // The leader used its long-lived cache, so this also compares the cache with the
                // plain scheduler.
                let decide = |context: Context<'_>| match reconciler.is_scheduler() {
                    true => scheduler::decide_plainly(context),
                    false => reconciler.decide(context, &key),
                };
                decide_again(command, views_read(views, command, record.index), decide)
            };
            let drafts = match Answers::of_command(command) {
                Some(_) => &again(),
                None => &*known.entry(asked).or_insert_with(again),
            };
            if !drafts.contains(&command.writes) {
                return Err(format!(
                    "the decision {} at index {}, on revision {}, is not reproducible: {} writes \
                     to {:?}",
                    command.agent,
                    record.index,
                    command.read,
                    command.writes.len(),
                    command.writes.first().map(|write| &write.key)
                ))
                .at_index(record.index);
            }
        }
    }
    Ok(())
}

/// Expands the splices of a controller's command. `read` is the view that it read, so this also
/// works for a command that was refused.
fn with_whole_objects(command: &Command, read: &View) -> Command {
    let mut command = command.clone();
    for write in &mut command.writes {
        if let (Change::Splice(splice), Some(old)) = (&write.change, read.get_key(&write.key))
            && let Ok(body) = splice.apply(&old.body())
        {
            write.change = Change::Put(body);
        }
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};
    use controllers::framework::controller::Controller;
    use controllers::framework::objects::ObjectError;
    use model::decision::Decision;
    use model::object::key::Key;

    fn nothing(_: Context<'_>, _: &Key) -> Result<Decision, ObjectError> {
        Ok(Decision::idle())
    }

    /// Reproduces the write of the test's second command.
    fn same(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
        let change = model::command::Change::Put(
            api::kinds::body("pods", &pod("p", "n1", 1)).expect("a body"),
        );
        let write =
            Write { key: key.clone(), condition: model::command::Condition::Exists, change };
        Ok(if view.get_key(key).is_some() {
            Decision::one(vec![write], "")
        } else {
            Decision::idle()
        })
    }

    #[test]
    fn violations_are_found() {
        let builder = LogBuilder::default().put("somebody", "pods", pod("p", "", 1));
        let evidence = builder.put("mover pods/d/p", "pods", pod("p", "n1", 1)).build();
        let reconciler = |decide| {
            Reconciler::Controller(Controller {
                name: "mover",
                keys: |_, _| Vec::new(),
                all: |_| Vec::new(),
                decide,
            })
        };
        assert_eq!(check_with(&evidence, &mut [reconciler(same)]), Ok(()));
        assert!(
            check_with(&evidence, &mut [reconciler(nothing)])
                .is_err_and(|found| found.text_at_index(2).contains("is not reproducible"))
        );
        assert_eq!(check_with(&evidence, &mut []), Ok(()), "no controller issued the command");
    }
}
