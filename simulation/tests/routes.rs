//! The simulated routes pass the contract test of the real ones.
use contracts::routes::{RoutesFixture, range};
use futures::FutureExt as _;
use node::network::routes::RoutesError;
use node::network::routes::{DesiredRoutes, RouteChanges, Routes as _};
use simulation::adapters::services::Applied;

struct Simulated(Applied<DesiredRoutes>);

impl RoutesFixture for Simulated {
    fn apply(&self, desired: &DesiredRoutes) -> Result<Option<String>, RoutesError> {
        self.0.apply(desired).now_or_never().expect("the call does not block")
    }

    fn update(&self, changed: &RouteChanges) -> Result<bool, RoutesError> {
        self.0.update(changed).now_or_never().expect("the call does not block")
    }

    fn remove(&self) -> Result<(), RoutesError> {
        self.0.remove().now_or_never().expect("the call does not block")
    }

    fn flush(&self) {
        self.0.reinstall();
    }

    fn next_hop(&self, pods: u8) -> Option<String> {
        self.0
            .last()?
            .others
            .iter()
            .rfind(|route| route.range == range(pods))
            .map(|route| route.address.to_string())
    }
}

#[test]
fn the_simulated_routes_pass_the_contract_test() {
    contracts::routes::check(&Simulated(Applied::default()));
}
