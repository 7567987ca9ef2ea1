//! The simulated DNS server passes the contract test of the real one.
use contracts::dns::DnsFixture;
use futures::FutureExt as _;
use node::dns::DnsError;
use node::dns::zone::{Lookup, RecordData, Zone};
use node::dns::{ClusterDns as _, DnsInputs};
use node::service_objects::ServiceMap;
use simulation::adapters::services::Applied;

struct Simulated(Applied<DnsInputs>);

impl DnsFixture for Simulated {
    async fn apply(&self, inputs: &DnsInputs) -> Result<Option<String>, DnsError> {
        self.0.apply(inputs).await
    }

    async fn update(&self, changed: &ServiceMap) -> Result<Option<String>, DnsError> {
        self.0.update(changed).await
    }

    async fn remove(&self) -> Result<(), DnsError> {
        self.0.remove().await
    }

    fn set_broken(&self, broken: bool) {
        self.0.set_broken(broken);
    }

    fn resolve(&self, name: &str) -> Option<String> {
        let zone = Zone::new(&self.0.last()?);
        let Lookup::Records(records) = zone.find(name) else { return Some("NameError".into()) };
        let Some(RecordData::Address(address)) = records.first() else {
            panic!("{name} has no address")
        };
        Some(address.to_string())
    }
}

#[test]
fn the_simulated_server_passes_the_contract_test() {
    contracts::dns::check(&Simulated(Applied::default()))
        .now_or_never()
        .expect("the call does not block");
}
