//! Runs the production code of `rutter ingress` while a container of the proxy runs on a simulated
//! machine. It calls the API as the proxy's ServiceAccount, so it depends on the roles that the
//! controller writes.
use super::cluster_api::{ClientFactory, SimulatedApi};
use crate::adapters::ingress::SimulatedIngress;
use crate::adapters::machine::Machine;
use crate::world::World;
use crate::world::trace::Node;
use api::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};
use futures::future::{AbortHandle, abortable};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The namespace of the workload `ingress`.
pub(crate) const NAMESPACE: &str = "ingress";
/// The namespace in which the workload competes for the same hosts.
pub(crate) const OTHER_NAMESPACE: &str = "ingress-other";
/// The key that the workload puts into a Secret to break it, in base64.
pub(crate) const BROKEN_KEY: &str = "AAAA";
/// The interval for finding containers that have started or ended.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A silent response ends after this time, in place of the pings of HTTP/2.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);

/// The proxies of all pods that have run, by uid.
#[derive(Clone, Default)]
pub(crate) struct IngressPods(Arc<Mutex<BTreeMap<String, IngressPod>>>);

struct IngressPod {
    proxy: SimulatedIngress,
    /// The machine, the container and the task of the running program.
    process: Option<(Machine, String, AbortHandle)>,
}

impl IngressPods {
    /// Returns the proxies whose containers run.
    pub(crate) fn running(&self) -> Vec<SimulatedIngress> {
        let runs = |pod: &&IngressPod| {
            pod.process.as_ref().is_some_and(|(machine, id, _)| machine.running(id))
        };
        self.0.lock().values().filter(runs).map(|pod| pod.proxy.clone()).collect()
    }

    /// Starts the task that starts and ends the ingress program with the proxy's containers.
    pub(super) fn supervise(
        &self,
        world: &World,
        machines: Vec<(Node, Machine)>,
        clients: ClientFactory,
    ) {
        let pods = self.clone();
        let shared = world.clone();
        world.spawn_on(Node::default(), "ingress pods", async move {
            loop {
                rt::sleep(POLL_INTERVAL).await;
                pods.end_programs();
                for (node, machine) in &machines {
                    pods.start_programs(&shared, *node, machine, &clients);
                }
            }
        });
    }

    fn end_programs(&self) {
        for pod in self.0.lock().values_mut() {
            if let Some((_, _, task)) = pod.process.take_if(|(machine, id, _)| !machine.running(id))
            {
                task.abort();
                pod.proxy.kill();
            }
        }
    }

    fn start_programs(
        &self,
        world: &World,
        node: Node,
        machine: &Machine,
        clients: &ClientFactory,
    ) {
        let mut pods = self.0.lock();
        for sandbox in
            machine.views(None).into_iter().filter(|sandbox| sandbox.name.starts_with(PROXY_NAME))
        {
            let Some(container) =
                sandbox.containers.into_iter().find(|container| machine.running(&container.id))
            else {
                continue;
            };
            let pod = pods.entry(sandbox.uid).or_insert_with(|| IngressPod {
                proxy: SimulatedIngress::on(machine),
                process: None,
            });
            if pod.process.is_none() {
                let api = SimulatedApi {
                    user: format!("system:serviceaccount:{PROXY_NAMESPACE}:{PROXY_NAME}"),
                    silence_max: SILENCE_TIMEOUT,
                    node,
                    clients: clients.clone(),
                    requests: 0.into(),
                };
                let proxy = pod.proxy.clone();
                let (program, task) =
                    abortable(
                        async move { node_ingress::sync::run(&api, &proxy, &proxy, true).await },
                    );
                world.spawn_on(node, "ingress", async { _ = program.await });
                pod.process = Some((machine.clone(), container.id, task));
            }
        }
    }
}
