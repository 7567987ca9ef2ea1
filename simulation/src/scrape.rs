//! Scrapes the members of a simulated cluster while its faults happen, as Prometheus would.
use crate::evidence::ApiWatches;
use crate::faults::FaultTarget as _;
use crate::harness::Harness;
use crate::run::{form, schedule_faults, start_clients};
use crate::scenario::Scenario;
use crate::workloads::Counts;
use crate::world::World;
use crate::world::trace::Node;
use crate::world::watchdog::STACK_BYTES;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);

/// Runs the fault phase until `is_found` accepts the page of a member, and returns the time since
/// the start of that phase. A member that does not answer has the page `up 0`. Nothing is checked,
/// and the run ends at once, so this costs much less than a whole run.
///
/// # Panics
/// If the cluster does not form.
#[must_use]
pub fn first_match(
    scenario: &Scenario,
    is_found: impl Fn(&str) -> bool + Send + 'static,
) -> Option<Duration> {
    let scenario = scenario.clone();
    let run = move || {
        let world = World::new(scenario.seed, scenario.order);
        let harness = Harness::new(&world, &scenario);
        let result = Arc::new(Mutex::new(None));
        let shared = result.clone();
        world.spawn_on(Node::default(), "scrape", async move {
            let found = search(&harness, &scenario, is_found).await;
            *shared.lock() = Some(found);
        });
        let found = || *result.lock();
        world.run(crate::run::RUN_MAX, |_| found().is_some());
        world.enter(|| world.clear());
        found().expect("the cluster forms")
    };
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run);
    thread.expect("a thread starts").join().expect("the cluster forms")
}

async fn search(
    harness: &Harness,
    scenario: &Scenario,
    is_found: impl Fn(&str) -> bool,
) -> Option<Duration> {
    form(harness, usize::from(scenario.size.nodes)).await.expect("the cluster forms");
    start_clients(harness, scenario, &ApiWatches::default(), &Counts::default());
    schedule_faults(harness, scenario);

    let began = rt::now();
    while rt::now().since(began) < Duration::from_millis(scenario.size.fault_phase_millis) {
        let time = rt::now().since(began);
        let targets = harness.members().into_iter().chain(harness.lost_member());
        let pages: Vec<_> = targets.map(|node| harness.scrape(node, INTERVAL)).collect();
        let pages = futures::future::join_all(pages).await;
        harness.restart_failed();
        if pages.iter().any(|page| is_found(page)) {
            return Some(time);
        }
    }
    None
}
