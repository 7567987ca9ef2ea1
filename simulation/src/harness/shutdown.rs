//! The orderly shutdown of a node's machine.
use super::Harness;
use crate::world::trace::Node;
use node::agent::Agent;

impl Harness {
    /// Runs an agent until it is killed, or has stopped its pods for a shutdown.
    pub(super) async fn run_until_shutdown(&self, node: Node, agent: Agent) {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        self.lock().shutdowns.insert(node, sender);
        agent.with_shutdown(receiver).run().await;

        let harness = self.clone();
        let life = self.world.incarnation(node);
        self.world.spawn_on(Node::default(), "agent exit", async move {
            if harness.world.incarnation(node) == life {
                harness.kill(node, false);
            }
        });
    }

    /// Tells the agent to stop its pods. No other agent starts until `up` is called.
    pub(super) fn begin_shutdown(&self, agent: Node) {
        let sender = {
            let mut inner = self.lock();
            *inner.down.entry(agent).or_insert(0) += 1;
            inner.shutdowns.remove(&agent)
        };
        if let Some(sender) = sender {
            // Another fault may have killed the agent.
            let _ = sender.send(());
        }
    }
}
