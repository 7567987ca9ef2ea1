//! The contract test of pod addresses. The built-in network, containerd's and the simulated one all
//! pass it.
use api::pod_range::Cidr;

/// A pod network, driven by an agent that restarts before each call.
pub trait Addresses {
    /// Starts a pod while the pod CIDR is `range`, and returns its address.
    fn attach(&mut self, range: &'static str, pod: &str) -> String;
    /// Ends the pod that started last.
    fn detach_newest(&mut self);
}

/// Addresses lie in the node's range, are unique, and are free again when their pods end. No pod
/// may run at the start.
pub fn check(network: &mut impl Addresses) {
    // Each CIDR has five pod addresses.
    for (round, range) in ["10.244.204.0/29", "10.244.205.0/29"].into_iter().enumerate() {
        let staying = network.attach(range, &format!("stays-{round}"));
        for turn in 0..6 {
            let address = network.attach(range, &format!("goes-{round}-{turn}"));
            assert!(
                Cidr::parse(range).expect("a range").holds(address.parse().expect("IPv4")),
                "{address} in {range}"
            );
            assert!(address != staying, "{address} is given twice");
            assert!(
                !address.ends_with(['0', '1', '7']),
                "{address} is the network, the gateway or the broadcast"
            );
            network.detach_newest();
        }
        network.detach_newest();
    }
}
