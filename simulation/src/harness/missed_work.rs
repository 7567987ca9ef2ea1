//! Asks the controllers and the scheduler about all their keys, for the invariant `no_missed_work`.
//!
//! The leader decides a key only after an event or a timer has queued it. If it has missed one, the
//! key has a command that nobody submits. Any later change may queue the key again and hide that,
//! so the run looks for such commands before it writes anything itself.
use super::Harness;
use crate::world::clock::Timed;
use crate::world::marks::MarkRecorder;
use crate::world::polling::POLL_INTERVAL;
use controllers::framework::admission::Admission;
use model::command::Condition;
use model::object::key::Key;
use model::revision::Millis;
use reconciler::Reconciler;
use std::time::Duration;
use store::context::Context;
use store::view::View;

/// The clients' last changes have had their effects when nothing was written for this long. Most
/// containers take up to two seconds to stop.
const QUIET: Duration = Duration::from_millis(2_500);
/// Some clusters never become quiet, for example with a container that keeps crashing.
const QUIET_WAIT_MAX: Duration = Duration::from_secs(12);
/// A command counts as missed if it is still there after so many further looks. Together they take
/// twice as long as the longest pause of a key, which follows a webhook's refusal.
const LOOKS: u32 = 30;
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// A decision that has commands.
#[derive(Debug, PartialEq)]
struct Work {
    reconciler: &'static str,
    key: Key,
    /// The first write that is not an Event. Its condition tells new work from the same work. Its
    /// name is left out, because a generated name changes with the view.
    resource: String,
    condition: Condition,
}

/// Waits until the cluster has stopped writing, or has had enough time for that.
pub(crate) async fn await_quiet(harness: &Harness) {
    let began = rt::now();
    let mut changed = began;
    let mut revision = None;
    while rt::now().since(changed) < QUIET && rt::now().since(began) < QUIET_WAIT_MAX {
        let newest = harness.view().map(|view| view.revision());
        if newest.is_none() || newest != revision {
            revision = newest;
            changed = rt::now();
        }
        rt::sleep(POLL_INTERVAL).await;
        harness.restart_failed();
    }
}

/// Describes a decision that stays undone for a minute. Returns at once if there is nothing to do.
/// Members that cannot write are left to the invariant `availability`.
pub(crate) async fn find(harness: &Harness, marks: &MarkRecorder) -> Option<Timed<String>> {
    let look = || {
        let view = harness.view()?;
        // The log's time stands still in an idle cluster, so it would not show a missed timer.
        Some(marks.unobserved(|| open_work(&view, view.time().max(rt::wall()))))
    };
    let time = harness.world.time();
    let mut undone = look()?;
    for _ in 0..LOOKS {
        if undone.is_empty() {
            return None;
        }
        rt::sleep(LOOK_EVERY).await;
        harness.restart_failed();
        let open = look()?;
        undone.retain(|work| open.contains(work));
    }

    let Work { reconciler, key, resource, .. } = undone.first()?;
    let value = format!("{reconciler} would write {resource} for {key}");
    harness.equal().then_some(Timed { time, value })
}

/// Decides all keys as a new leader would at the time `now`.
fn open_work(view: &View, now: Millis) -> Vec<Work> {
    let admission = Admission::of(view);
    let context = Context { leading_since: now, ..Context::at(view, now) };
    let mut open = Vec::new();
    for mut reconciler in Reconciler::builtin() {
        for key in reconciler.all_keys(view) {
            let (decision, questions) = reconciler.decide_with(&admission, context, &key);
            // Only the leader knows what the webhooks have answered.
            if !questions.is_empty() {
                continue;
            }
            // A controller may repeat a warning whenever it runs, but need not run for that.
            let mut writes = decision.commands.iter().flat_map(|command| &command.writes);
            if let Some(write) = writes.find(|write| &*write.key.resource != "events") {
                open.push(Work {
                    reconciler: reconciler.name(),
                    key,
                    resource: write.key.resource.to_string(),
                    condition: write.condition,
                });
            }
        }
    }
    open
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_cluster_lacks_its_namespaces() {
        let open = open_work(&View::default(), Millis(0));
        assert!(open.iter().any(|work| work.resource == "namespaces"), "{open:?}");
    }
}
