//! Lists the machines that must reach a member, so that its firewall can admit only those.
use crate::join_tokens;
use api::typed::core_v1::Node;
use consensus::Member;
use model::object::Object;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The machines of a cluster, as one member knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machines {
    /// The link address of each other member, as `HOST:PORT`.
    pub members: BTreeSet<String>,
    /// The internal and external addresses of the Nodes.
    pub nodes: BTreeSet<IpAddr>,
    /// Whether a machine with an unknown address may join.
    pub is_join_pending: bool,
}

/// Reads the machines repeatedly, and decodes only the Nodes that have changed.
#[derive(Default)]
pub struct MachineReader {
    nodes: BTreeMap<String, (Arc<Object>, Vec<IpAddr>)>,
}

impl MachineReader {
    /// Uses the member's own view, so it also works without a quorum.
    pub fn read(&mut self, member: &Member) -> Machines {
        let view = member.view();
        let mut before = std::mem::take(&mut self.nodes);
        for node in view.list(Node::RESOURCE, None) {
            let known = before.remove_entry(&*node.key.name);
            let (name, entry) = match known {
                Some((name, entry)) if Arc::ptr_eq(&entry.0, node) => (name, entry),
                _ => (node.key.name.to_string(), (node.clone(), addresses(node))),
            };
            self.nodes.insert(name, entry);
        }

        let members = member.members();
        let others = members.iter().filter(|entry| entry.info.id != member.id());
        Machines {
            members: others.map(|entry| entry.info.link.clone()).collect(),
            nodes: self.nodes.values().flat_map(|(_, addresses)| addresses).copied().collect(),
            is_join_pending: join_tokens::is_join_pending(&view, member.now(), &members),
        }
    }
}

fn addresses(node: &Object) -> Vec<IpAddr> {
    let node = node.value();
    let listed = Node::new(&node).status().addresses().iter();
    // The other entries are names.
    listed.filter_map(|entry| entry.address().parse().ok()).collect()
}
