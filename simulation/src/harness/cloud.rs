//! Starts and stops the agents as the simulated cloud creates, stops and deletes their machines.
use super::{Harness, NodeHost};
use crate::adapters::cloud::TICK;
use crate::faults::{AGENTS, FaultTarget as _};
use crate::world::trace::Node;

impl Harness {
    /// Runs the cloud's clock from now on, if the scenario has a cloud.
    pub(crate) fn start_cloud(&self) {
        let Some(cloud) = self.cloud.clone() else { return };
        let harness = self.clone();
        self.world.spawn_on(Node::default(), "cloud", async move {
            let mut before = cloud.powered();
            loop {
                rt::sleep(TICK).await;
                cloud.tick(harness.view().map(|view| view.revision()).unwrap_or_default());
                let powered = cloud.powered();
                for number in before.difference(&powered) {
                    harness.kill(Node(AGENTS + number), true);
                    harness.reboot(Node(AGENTS + number));
                }
                for number in powered.difference(&before) {
                    harness.start(Node(AGENTS + number));
                }
                before = powered;
            }
        });
    }

    /// Returns whether a machine exists that Rutter has added.
    pub(crate) fn has_added_machines(&self) -> bool {
        self.existing_hosts().count() > usize::from(self.scenario.size.nodes)
    }

    /// Returns whether the agent's machine is on.
    pub(super) fn is_powered(&self, agent: Node) -> bool {
        self.cloud.as_ref().is_none_or(|cloud| cloud.powered().contains(&(agent.0 - AGENTS)))
    }

    /// Returns the machines that exist, with the names of their Nodes.
    pub(super) fn existing_hosts(&self) -> impl Iterator<Item = (String, &NodeHost)> {
        let exists = |agent: Node| match &self.cloud {
            Some(cloud) => cloud.node(agent.0 - AGENTS).is_some_and(|(_, exists)| exists),
            None => true,
        };
        let hosts = self.hosts.iter().filter(move |(agent, _)| exists(**agent));
        hosts.map(|(agent, host)| (self.node_name(*agent), host))
    }

    /// Returns the name of the agent's Node.
    pub(super) fn node_name(&self, agent: Node) -> String {
        let number = agent.0 - AGENTS;
        let named = self.cloud.as_ref().and_then(|cloud| cloud.node(number));
        named.map_or_else(|| self.scenario.node(number), |(name, _)| name)
    }
}
