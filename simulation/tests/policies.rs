//! The simulated filter of NetworkPolicies passes the contract test of the real one.
use contracts::policy::PolicyFixture;
use futures::FutureExt as _;
use node::network::policy::{Connection, PolicyFilter as _, PolicyTable};
use simulation::adapters::policies::SimulatedPolicies;
use simulation::adapters::services::Applied;

struct Simulated(SimulatedPolicies);

impl PolicyFixture for Simulated {
    fn apply(&self, table: &PolicyTable) {
        self.0.apply(table).now_or_never().expect("the call does not block").expect("applies");
    }

    fn flush(&self) {
        self.0.rules.reinstall();
    }

    fn restart_agent(&mut self) {}

    fn passes(&self, connection: Connection, _: bool) -> bool {
        self.0.rules.last().is_none_or(|table| table.allows(connection))
    }
}

#[test]
fn the_simulated_filter_passes_the_contract_test() {
    let filter = SimulatedPolicies { rules: Applied::default(), machine: None };
    contracts::policy::check(&mut Simulated(filter));
}
