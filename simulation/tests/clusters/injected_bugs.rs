//! The simulator finds injected bugs.
use model::injected_bugs::Bug;
use simulation::evidence::log::Violation;
use simulation::find_bug::{find, scenario_for};

/// The number of seeds to try. The seed that finds a bug shifts when the code changes.
const SEEDS: u64 = 60;

/// The table must have a seed for at least this number of bugs.
const FOUND_MIN: usize = 25;

/// The seed that the table names for a bug; `None` where it says that none was found.
fn seed(page: &str, bug: Bug) -> Option<u64> {
    let row = format!("\n| {} | {} |", bug.name(), bug.description());
    let rest =
        page.split_once(&row).unwrap_or_else(|| panic!("{row} is not in docs/simulation.md")).1;
    let cell = rest.split('|').next().unwrap_or_default().trim();
    if cell.starts_with("not within") {
        return None;
    }
    let seed = cell.split(' ').next().and_then(|word| word.parse().ok());
    Some(seed.unwrap_or_else(|| panic!("the row of {} names no seed", bug.name())))
}

cases! { its_scenario_finds:
    acknowledged_before_flush = Bug::AcknowledgedBeforeFlush,
    segment_not_synced = Bug::SegmentNotSynced,
    vote_not_saved = Bug::VoteNotSaved,
    command_applied_twice = Bug::CommandAppliedTwice,
    read_index_skipped = Bug::ReadIndexSkipped,
    pod_starts_before_policies = Bug::PodStartsBeforePolicies,
}

cases! { its_invariant_finds:
    volume_detached_in_use = (Bug::VolumeDetachedInUse, "volume_one_writer"),
    new_node_not_tainted = (Bug::NewNodeNotTainted, "cloud_zone_first"),
    one_list_trusted = (Bug::OneListTrusted, "cloud_live_machine"),
    load_balancer_class_ignored = (Bug::LoadBalancerClassIgnored, "cloud_own_load_balancers"),
    left_load_balancers_kept = (Bug::LeftLoadBalancersKept, "convergence"),
    group_limit_ignored = (Bug::GroupLimitIgnored, "cloud_node_scaling"),
    drain_skipped = (Bug::DrainSkipped, "cloud_node_scaling"),
    local_volumes_ignored = (Bug::LocalVolumesIgnored, "cloud_node_scaling"),
    webhooks_lost_in_election = (Bug::WebhooksLostInElection, "webhook_admission"),
    charged_before_webhooks = (Bug::ChargedBeforeWebhooks, "webhook_admission"),
}

fn its_invariant_finds((bug, invariant): (Bug, &str)) {
    assert_eq!(violation(bug).invariant, invariant);
}

#[test]
fn a_dead_sandbox_that_is_not_stopped_leaks_its_address() {
    let found = violation(Bug::DeadSandboxNotStopped).found;
    assert!(found.contains("has leaked the address"), "{found}");
}

fn its_scenario_finds(bug: Bug) {
    violation(bug);
}

/// Finds a seed that fails with the bug, and passes without it.
fn violation(bug: Bug) -> Violation {
    let (settings, start) = (scenario_for(bug), rt::now());
    let found =
        find(Some(bug), &settings, 1, SEEDS, 1).unwrap_or_else(|| panic!("{bug:?} was not found"));
    println!(
        "{}: seed {} after {:?}: {}",
        bug.name(),
        found.seed,
        rt::now().since(start),
        found.violation.invariant
    );
    let without_bug = find(None, &settings, found.seed, 1, 1);
    assert!(without_bug.is_none(), "the seed also fails without {bug:?}: {without_bug:?}");
    found.violation
}

#[test]
#[ignore = "takes minutes: run `tools/scripts/find-bugs again`"]
fn every_documented_bug_is_found() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/simulation.md");
    let page = std::fs::read_to_string(path).expect("the page exists");
    let wanted: Vec<(Bug, u64)> =
        Bug::ALL.iter().filter_map(|bug| Some((*bug, seed(&page, *bug)?))).collect();
    assert!(wanted.len() >= FOUND_MIN, "the table finds {} only", wanted.len());
    let mut missed = Vec::new();
    for (bug, from) in wanted {
        match find(Some(bug), &scenario_for(bug), from, SEEDS, 2) {
            Some(found) => {
                println!("{}: seed {}: {}", bug.name(), found.seed, found.violation.invariant)
            }
            None => missed.push(bug.name()),
        }
    }
    assert!(
        missed.is_empty(),
        "not found again: {missed:?}; update the table with tools/scripts/find-bugs"
    );
}
