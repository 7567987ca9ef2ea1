//! The loop in which all work of the leader runs: controllers, scheduler, node liveness, bootstrap,
//! certificates, encryption, metrics for autoscalers, and the cloud.
//!
//! A task receives a `Leader`, whose commands enter the log only in that term. A plain
//! `Member::submit` would forward them to the next leader, although they rest on what the old one
//! knew, such as which nodes were silent.
//!
//! A command that has timed out can still be applied. The leader appends commands in order, so it
//! then waits for an empty command, after which the view shows what has become of the earlier one.
use crate::limits::RESTART_PAUSE;
use crate::submit::Actor;
use consensus::{Leader, Member, SubmitError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::command::{Command, Outcome};
use model::injected_bugs::{Bug, injected};
use model::revision::Revision;
use reconciler::MEMBER_ACTOR;
use rt::IgnoreError as _;
use std::any::Any;
use std::panic::AssertUnwindSafe;

/// Runs `task` whenever this member leads, and never returns. `name` is for log messages.
///
/// The task must end soon after its term, and may end earlier; it then starts again. It keeps its
/// state in its future, so nothing that it has learned outlasts the term or a panic.
pub(crate) async fn while_leading<'a>(
    member: &Member,
    name: &str,
    task: &(dyn Fn(Leader) -> BoxFuture<'a, ()> + Sync),
) {
    let mut leadership = member.leadership();
    loop {
        let Some(leader) = member.as_leader() else {
            leadership.changed().await;
            continue;
        };
        let term = leader.term();
        if let Err(panic) = AssertUnwindSafe(task(leader)).catch_unwind().await {
            let error = panic_message(&*panic);
            tracing::error!(term, error, "restarting the {name} after a panic");
        }
        // A task that ends at once must not occupy its thread.
        rt::sleep(RESTART_PAUSE).await;
    }
}

/// Appends an entry that only advances the time. This puts a timer into the log, so a replay sees
/// the same time.
pub(crate) async fn tick(leader: &Leader) {
    leader.submit(tick_command()).await.ignore_error("the next iteration of the loop retries");
}

/// Ticks until that succeeds or the term has ended. The leader appends commands in their order, so
/// a command that has timed out before this call is then in the view, or will never be applied.
pub(crate) async fn await_earlier_commands(leader: &Leader) {
    while leader.submit(tick_command()).await.is_err() && leader.is_current() {
        rt::sleep(RESTART_PAUSE).await;
    }
}

/// Submits the independent commands of a decision, and returns their results in order.
///
/// A command that has timed out can still be applied. A decision that does not see it would repeat
/// its work under another name, and create a second pod or machine. So this waits until the view
/// shows whether such a command has taken effect.
pub(crate) async fn submit_decision(
    leader: &Leader,
    commands: Vec<Command>,
) -> Vec<Result<Outcome, SubmitError>> {
    let results = leader.submit_all(commands).await;
    let is_unknown = results.iter().any(|result| matches!(result, Err(SubmitError::Unknown(_))));
    if is_unknown && leader.is_current() && !injected(Bug::UnknownOutcomeNotAwaited) {
        model::mark!("decision-awaits-unknown-outcome");
        await_earlier_commands(leader).await;
    }
    results
}

fn tick_command() -> Command {
    Actor { actor: MEMBER_ACTOR, agent: "tick" }.command(Revision(0), Vec::new())
}

pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("the panic has no message")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test]
    async fn a_task_starts_again_after_a_panic_and_after_its_end() {
        let starts = &AtomicU32::new(0);
        let third_start = &tokio::sync::Notify::new();
        let task = |_| {
            async move {
                match starts.fetch_add(1, Ordering::Relaxed) {
                    0 => panic!("a bug"),
                    1 => {}
                    _ => third_start.notify_one(),
                }
            }
            .boxed()
        };
        rt::race(while_leading(&Member::standalone(), "task", &task), third_start.notified()).await;
        assert_eq!(starts.load(Ordering::Relaxed), 3);
    }
}
