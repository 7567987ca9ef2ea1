//! The simulated container runtime passes the contract test of the real ones.
use contracts::runtime::Host;
use node::network::PodNetwork as _;
use node::runtime::{ContainerSpec, Runtime, SandboxSpec};
use simulation::adapters::machine::{FailureRates, Machine};
use simulation::adapters::pod_network::SimulatedPodNetwork;
use simulation::adapters::runtime::SimulatedRuntime;
use simulation::world::trace::Node;
use simulation::world::{Order, World};
use std::sync::Arc;

const IMAGE: &str = "busybox";
const RUN_NANOS_MAX: u64 = 600_000_000_000;

struct Simulated(Machine, SimulatedPodNetwork);

impl Host for Simulated {
    async fn connect(&self) -> Box<dyn Runtime> {
        Box::new(SimulatedRuntime::new(&self.0, Arc::new(self.1.clone())))
    }

    fn sandbox(&self, name: &str) -> SandboxSpec {
        SandboxSpec {
            uid: name.into(),
            name: "test".into(),
            namespace: "default".into(),
            ..SandboxSpec::default()
        }
    }

    fn container(&self, name: &str, exit_code: Option<i32>) -> ContainerSpec {
        let command = exit_code
            .map(|code| vec!["exit".into(), code.to_string(), "10".into()])
            .unwrap_or_default();
        ContainerSpec {
            name: name.into(),
            image: IMAGE.into(),
            command,
            log_path: name.into(),
            ..ContainerSpec::default()
        }
    }
}

#[test]
fn the_simulated_runtime_passes_the_contract_test() {
    let world = World::new(1, Order::Random);
    let rates = FailureRates { pull_millis: 50, call_millis: 5, failing: 0, crashing: 0 };
    let host = Simulated(Machine::new(&world, Node(1), rates), SimulatedPodNetwork::default());
    host.1.set_pod_cidr("10.244.0.0/24").expect("a range");
    let (passed, result) = tokio::sync::mpsc::unbounded_channel();
    world.spawn_on(Node(1), "test", async move {
        host.connect().await.pull(IMAGE, None).await.expect("pulls");
        contracts::runtime::check(&host).await;
        passed.send(()).expect("the receiver outlives the world");
    });
    world.run(RUN_NANOS_MAX, |_| result.is_closed());
    assert!(!result.is_empty(), "{:?}", world.panics());
}
