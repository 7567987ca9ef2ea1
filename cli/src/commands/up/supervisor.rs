//! The supervisor loop of `rutter up`: restarts children that exit, and replaces members on request
//! or when their data is lost. It never founds a cluster.
use super::layout::{DirectoryState, Layout, POLL};
use super::process::ChildProcess;
use super::{kubeconfig, replace};
use crate::child::last_line;
use crate::failure::{EXIT_DATA_LOST, EXIT_REMOVED, Failure};
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use std::time::Duration;

/// Bounds of the exponential backoff after a failed replacement.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Time for a new member to join and write its identity.
const JOIN_WAIT: Duration = Duration::from_secs(30);

/// Interval between checks for a renewed kubeconfig, a lost directory, or a request to replace a
/// member. The exit of a child is noticed sooner.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The retry state of a member's replacement.
struct ReplacementRetry {
    wait: Duration,
    /// The earliest time of the next attempt.
    next: rt::Instant,
}

/// Supervises the children until SIGINT or SIGTERM, then stops them.
pub(crate) async fn supervise(
    mut children: Vec<ChildProcess>,
    layout: &Layout,
    report: &impl Fn(&str, String),
) -> Result<(), Failure> {
    let mut interrupt = std::pin::pin!(crate::program::stopped());
    let mut replacements = BTreeMap::new();
    let mut removed = Vec::new();
    let mut refreshed = rt::now();
    loop {
        if rt::now().since(refreshed) >= CHECK_EVERY {
            refreshed = rt::now();
            if let Err(error) = kubeconfig::refresh(layout) {
                report("kubeconfig", format!("cannot renew the kubeconfig: {error}"));
            }
        }
        let round = std::pin::pin!(async {
            rt::timeout(CHECK_EVERY, any_exit(&mut children)).await;
            // A child that has exited may have to wait for its restart.
            rt::sleep(POLL).await;
            for child in &mut children {
                let number = layout.number(&child.process.name);
                match number {
                    Some(number) => {
                        supervise_member(
                            child,
                            number,
                            layout,
                            (&mut replacements, &mut removed),
                            report,
                        )
                        .await
                    }
                    None => restart_if_due(child, report),
                }
            }
        });
        if let futures::future::Either::Left(_) =
            futures::future::select(&mut interrupt, round).await
        {
            break;
        }
    }
    report("stopping", "stopping".into());
    // Stop the nodes first, while they can still report to the members.
    let (members, nodes): (Vec<_>, Vec<_>) =
        children.iter_mut().partition(|child| layout.number(&child.process.name).is_some());
    futures::future::join_all(nodes.into_iter().map(ChildProcess::stop)).await;
    for child in members.into_iter().rev() {
        child.stop().await;
    }
    report("stopped", "stopped; run the same command to resume".into());
    Ok(())
}

/// Returns when one of the children is not running.
async fn any_exit(children: &mut [ChildProcess]) {
    let exits: Vec<_> = children.iter_mut().map(|child| Box::pin(child.child.wait())).collect();
    let (status, ..) = futures::future::select_all(exits).await;
    status.ignore_error("the next round asks each child for its status");
}

fn restart_if_due(child: &mut ChildProcess, report: &impl Fn(&str, String)) {
    if let Some(ended) = child.restart_if_due() {
        report("restart", ended);
    }
}

/// Restarts or replaces one member if necessary.
async fn supervise_member(
    child: &mut ChildProcess,
    number: u16,
    layout: &Layout,
    (replacements, removed): (&mut BTreeMap<u16, ReplacementRetry>, &mut Vec<u16>),
    report: &impl Fn(&str, String),
) {
    if let Some(token) = replace::take_request(layout, number) {
        removed.retain(|other| *other != number);
        replacements
            .insert(number, ReplacementRetry { wait: RETRY_MIN, next: rt::now().after(JOIN_WAIT) });
        return report_replacement(
            number,
            "requested by `rutter member replace`",
            replace::replace(child, layout, number, &token).await,
            report,
        );
    }
    let code = child.exit_code();
    if code == Some(EXIT_REMOVED) {
        if !removed.contains(&number) {
            removed.push(number);
            let reason = last_line(&child.process.log);
            report("removed", format!("m{number} will not be restarted: {reason}"));
        }
        return;
    }
    let reason = match layout.directory_state(number) {
        DirectoryState::Empty => "its directory is lost",
        _ if code == Some(EXIT_DATA_LOST) => "its directory is damaged",
        DirectoryState::Member | DirectoryState::Removed | DirectoryState::Unreadable(_) => {
            replacements.remove(&number);
            return restart_if_due(child, report);
        }
    };
    let now = rt::now();
    let state =
        replacements.entry(number).or_insert(ReplacementRetry { wait: RETRY_MIN, next: now });
    if now < state.next {
        return;
    }
    let done = match replace::token(layout, number).await {
        Ok(token) => replace::replace(child, layout, number, &token).await,
        Err(error) => Err(error),
    };
    let wait = if done.is_ok() { JOIN_WAIT } else { state.wait };
    state.next = rt::now().after(wait);
    state.wait = model::backoff::doubling(state.wait, 1, RETRY_MAX);
    report_replacement(number, reason, done, report);
}

fn report_replacement(
    number: u16,
    reason: &str,
    done: Result<(), Failure>,
    report: &impl Fn(&str, String),
) {
    match done {
        Ok(()) => report("replace", format!("replacing m{number} with a new member: {reason}")),
        Err(error) => {
            report("replace", format!("m{number} cannot be replaced yet ({reason}): {error}"))
        }
    }
}
