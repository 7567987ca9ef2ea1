//! The simulated pod network passes the contract test of addresses.
use contracts::addresses::{self, Addresses};
use futures::FutureExt as _;
use node::network::PodNetwork as _;
use node::runtime::SandboxSpec;
use simulation::adapters::pod_network::SimulatedPodNetwork;

#[derive(Default)]
struct Machine {
    network: SimulatedPodNetwork,
    pods: Vec<String>,
}

impl Addresses for Machine {
    fn attach(&mut self, range: &'static str, pod: &str) -> String {
        self.network.begin();
        self.network.set_pod_cidr(range).expect("a range");
        self.pods.push(pod.into());
        let attached = self
            .network
            .attach(pod, &SandboxSpec::default())
            .now_or_never()
            .expect("the call does not block");
        attached.expect("an address is free").ips.remove(0)
    }

    fn detach_newest(&mut self) {
        self.network.begin();
        self.network
            .detach(&self.pods.pop().expect("a pod"))
            .now_or_never()
            .expect("the call does not block")
            .expect("detaches");
    }
}

#[test]
fn the_simulated_pod_network_passes_the_contract_test() {
    addresses::check(&mut Machine::default());
}
