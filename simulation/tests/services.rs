//! The simulated Service proxy passes the contract test of the real ones.
use contracts::service::{Client, NODE, OUTSIDE, Objects, ProxyFixture};
use futures::FutureExt as _;
use node::service_proxy::{ServiceProxy as _, UnservedPort};
use simulation::adapters::services::{SimulatedServices, Source};

struct Simulated(SimulatedServices);

impl ProxyFixture for Simulated {
    fn pods(&self) -> [String; 2] {
        ["10.244.0.2".into(), "10.244.1.2".into()]
    }

    fn apply(&self, objects: &Objects) -> Vec<UnservedPort> {
        self.0
            .apply(&objects.table())
            .now_or_never()
            .expect("the call does not block")
            .expect("applies")
    }

    fn update(&self, objects: &Objects) -> Vec<UnservedPort> {
        let updated = self.0.update(&objects.changed()).now_or_never();
        updated.expect("the call does not block").expect("updates")
    }

    fn remove(&self) {
        self.0.remove().now_or_never().expect("the call does not block").expect("removes");
    }

    fn reached(&self, client: Client, address: &str, port: u16) -> Vec<usize> {
        let [node, outside, address] =
            [NODE, OUTSIDE, address].map(|address| address.parse().expect("an address"));
        let source =
            if client == Client::Outside { Source::Outside(outside) } else { Source::Node(node) };
        let endpoints = self.0.connect(source, address, port).unwrap_or_default();
        (0..2)
            .filter(|index| {
                endpoints.iter().any(|endpoint| endpoint.ip.to_string() == self.pods()[*index])
            })
            .collect()
    }

    fn healthy(&self, port: u16) -> Option<bool> {
        self.0.healthy(port)
    }

    fn hold_port(&mut self, port: Option<u16>) {
        self.0.hold_port(port);
    }
}

#[test]
fn the_simulated_proxy_passes_the_contract_test() {
    let mut proxy = Simulated(SimulatedServices::default());
    contracts::service::check(&mut proxy);
    contracts::service::check_cluster_ips_and_node_ports(&proxy);
}
