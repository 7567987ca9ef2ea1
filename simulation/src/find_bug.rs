//! Injects a bug and searches for the first seed that detects it.
use crate::evidence::log::Violation;
use crate::run::{Capture, Run, run_scenario};
use crate::scenario::Scenario;
use crate::scenario::file::ScenarioFile;
use crate::sweep::for_each_seed;
use crate::world::watchdog::run_watched;
use model::injected_bugs::{Bug, inject};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// The first seed that failed, and its first violation.
#[derive(Clone, Debug)]
pub struct Detection {
    pub seed: u64,
    pub violation: Violation,
}

/// The scenario in which to search for `bug`. Bugs of the log are searched for without nodes.
#[must_use]
pub fn scenario_for(bug: Bug) -> ScenarioFile {
    let text = match bug {
        Bug::SegmentNotSynced
        | Bug::VoteNotSaved
        | Bug::CommandAppliedTwice
        | Bug::LogPurgedEarly
        | Bug::ReadIndexSkipped => "nodes 0\nfor 10s",
        Bug::AcknowledgedBeforeFlush => include_str!("../scenarios/log-power-loss.txt"),
        Bug::DeadSandboxNotStopped => include_str!("../scenarios/pod-addresses.txt"),
        Bug::VolumeDetachedInUse => include_str!("../scenarios/attachments.txt"),
        Bug::PodStartsBeforePolicies | Bug::PolicyPeerKept => {
            include_str!("../scenarios/network-policies.txt")
        }
        Bug::NewNodeNotTainted => {
            "for 20s\nclient-pause 100ms\nclients 1 cloud\nclients 1 drain\nclients 1 rollouts\n\
             faults cloud-throttled"
        }
        Bug::LeftLoadBalancersKept => include_str!("../scenarios/cloud-late-calls.txt"),
        Bug::OneListTrusted
        | Bug::LoadBalancerClassIgnored
        | Bug::GroupLimitIgnored
        | Bug::DrainSkipped
        | Bug::LocalVolumesIgnored => include_str!("../scenarios/cloud.txt"),
        Bug::WebhooksLostInElection => {
            "for 12s\nclient-pause 200ms\nclients 1 webhooks\nat 4s for 3s stop m1"
        }
        Bug::ChargedBeforeWebhooks => "for 6s\nclient-pause 200ms\nclients 1 webhooks\nfaults none",
        _ => "",
    };
    let mut settings = ScenarioFile::read(text).expect("the built-in scenarios are valid");
    // An unmet expectation does not count as a detection.
    settings.expect_nothing();
    settings
}

/// Runs at most `count` seeds, starting at `from`, and returns the first that fails.
#[must_use]
pub fn find(
    bug: Option<Bug>,
    settings: &ScenarioFile,
    from: u64,
    count: u64,
    threads: usize,
) -> Option<Detection> {
    let failures = Mutex::new(BTreeMap::new());
    for_each_seed(from, count, threads, &|seed| {
        let scenario = Scenario::drawn(seed, settings);
        let run = run_watched(seed, move || {
            inject(bug);
            run_scenario(&scenario, Capture::default())
        });
        let violation =
            run.unwrap_or_else(|stuck| Run::stuck(&stuck)).violations.into_iter().next();
        let mut failures = failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.extend(violation.map(|violation| (seed, violation)));
        failures.is_empty()
    });
    let (seed, violation) =
        failures.into_inner().unwrap_or_else(PoisonError::into_inner).pop_first()?;
    Some(Detection { seed, violation })
}
