//! The present addresses of the machines, and the operator who names them with `--join` to the
//! processes that cannot find a member otherwise.
use super::Harness;
use super::addresses::{api, in_family, info, link};
use super::operator_state::AgentAddresses;
use crate::faults::{AGENTS, FaultTarget as _};
use crate::world::trace::Node;
use consensus::MemberInfo;
use control::config::AddressSettings;
use model::ip_family::IpFamily;
use node::agent::{KnownMembers, NodeAddress};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::sync::mpsc::{self, UnboundedReceiver};

/// The counter of the agents that the operator has restarted because they knew no member.
const AGENTS_REDIRECTED: &str = "agents given --join";
/// The counter of the members that the operator has restarted because they knew no other member.
const MEMBERS_REDIRECTED: &str = "members given --join";
/// The second byte of a machine's address stays below the Service range.
const NETWORKS: u64 = 90;

impl Harness {
    fn moves(&self, node: Node) -> u64 {
        self.lock().migrations.moves.get(&node).copied().unwrap_or(0)
    }

    /// Returns the member with its present addresses. Clients keep using its first API address, as
    /// if that were a name.
    pub(crate) fn info(&self, member: Node) -> MemberInfo {
        let network = format!("10.{}.", self.moves(member) % NETWORKS);
        let moved = |address: String| address.replacen("10.0.", &network, 1);
        let mut api: SocketAddr = moved(api(member).to_string()).parse().expect("is an address");
        api.set_ip(in_family(api.ip(), self.scenario.cluster_families().primary()));
        MemberInfo {
            id: self.member_id(member),
            link: moved(link(member)),
            api: api.to_string(),
            ..info(member)
        }
    }

    /// Returns the present link addresses of the members.
    pub(super) fn links(&self) -> Vec<String> {
        self.members().into_iter().map(|member| self.info(member).link).collect()
    }

    /// Returns the present address of an agent's machine. A reinstalled machine has a new one too.
    pub(super) fn node_ip(&self, agent: Node, family: IpFamily) -> IpAddr {
        let number = agent.0 - AGENTS;
        let changes = u64::from(self.hosts[&agent].machine.installs()) + self.moves(agent);
        let ipv4 = format!("10.{}.{}.{}", changes % NETWORKS, 1 + number / 250, 1 + number % 250);
        in_family(ipv4.parse().expect("is an address"), family)
    }

    pub(super) fn node_address(&self, agent: Node) -> NodeAddress {
        let families = self.scenario.cluster_families();
        NodeAddress {
            ip: self.node_ip(agent, families.primary()).to_string(),
            kubelet_port: 0,
            secondary_ip: families.secondary().map(|family| self.node_ip(agent, family)),
        }
    }

    pub(super) fn move_machine(&self, node: Node) {
        *self.lock().migrations.moves.entry(node).or_insert(0) += 1;
        if self.hosts.contains_key(&node) {
            self.migrate(node);
            let address = self.node_address(node);
            let moves =
                self.lock().migrations.agents.get(&node).and_then(|agent| agent.moves.clone());
            // An agent that is down finds the address at its start.
            let _ = moves.map(|moves| moves.send(address));
        }
    }

    /// Returns whether a member is still at its first address, which all others know.
    fn has_any_member_stayed(&self) -> bool {
        let has_stayed = |node: Node| node.0 <= self.scenario.size.members && self.moves(node) == 0;
        self.members().into_iter().any(has_stayed)
    }

    /// Returns the flags of a member. It gets `--join` only if no member is at its first address.
    pub(super) fn address_settings(&self, member: Node) -> AddressSettings {
        let mut hints = Vec::new();
        if !self.has_any_member_stayed() {
            hints = self.links();
            self.lock().migrations.redirected.insert(member);
        }
        AddressSettings { hints, network: self.scenario.network(), ..AddressSettings::default() }
    }

    /// Restarts a member with `--join`, as its warning asks, if it knows the present address of no
    /// other member. This happens when the last member that had stayed is lost before it has passed
    /// on the new addresses. If that member only moves, it gets `--join` itself and finds the rest,
    /// unless one of them is cut off meanwhile.
    pub(super) fn redirect_lost_members(&self) {
        if self.has_any_member_stayed() {
            return;
        }
        let is_replaced = matches!(self.lock().lost, Some((_, true)));
        let links = self.links();
        for node in self.members() {
            let Some(member) = self.member(node) else { continue };
            let own_id = self.member_id(node);
            let mut others = member.members().into_iter().filter(|other| other.info.id != own_id);
            let knows_another = others.any(|other| links.contains(&other.info.link));
            let is_lost = !knows_another && (is_replaced || self.was_missed(node));
            if is_lost && !self.lock().migrations.redirected.contains(&node) {
                self.kill(node, false);
                *self.lock().outcomes.entry(MEMBERS_REDIRECTED).or_insert(0) += 1;
                self.start(node);
            }
        }
    }

    /// Returns whether the other members have recorded their new addresses, and so have ended their
    /// search, without this one. If no other fault has hindered them, they must have found it.
    fn was_missed(&self, member: Node) -> bool {
        let may_be_cut_off =
            self.scenario.plan.iter().any(|step| !step.fault.name.starts_with("migrate-"));
        let recorded = self.leader().map(|leader| leader.members()).unwrap_or_default();
        let is_recorded = |node: Node| recorded.iter().any(|entry| entry.info == self.info(node));
        let outdated = self.members().into_iter().filter(|node| !is_recorded(*node));
        may_be_cut_off && outdated.eq([member])
    }

    /// Returns the changes of the machine's address from now on, for an agent that starts.
    pub(super) fn follow_moves(&self, agent: Node) -> UnboundedReceiver<NodeAddress> {
        let (sender, moves) = mpsc::unbounded_channel();
        self.lock().migrations.agents.entry(agent).or_default().moves = Some(sender);
        moves
    }

    /// Returns the members that an agent knows at its start. It joins with all that exist then.
    pub(super) async fn known_members(&self, agent: Node) -> KnownMembers {
        let links = self.links();
        let (configured, file) = {
            let mut state = self.lock();
            let own = state.migrations.agents.entry(agent).or_default();
            if own.configured.is_empty() {
                own.configured = links;
            }
            (own.configured.clone(), own.file.clone())
        };
        KnownMembers::load(configured, Arc::new(file)).await
    }

    pub(super) fn forget_members(&self, agent: Node) {
        self.lock().migrations.agents.remove(&agent);
    }

    /// Restarts the agents that have the present address of no member on their disk.
    pub(super) fn redirect_lost_agents(&self) {
        let links = self.links();
        let is_lost = |own: &AgentAddresses| {
            let saved = || String::from_utf8(own.file.lock().content.clone()?).ok();
            let is_saved = |link: &String| saved().is_some_and(|saved| saved.contains(link));
            !links.iter().any(|link| own.configured.contains(link) || is_saved(link))
        };
        let lost: Vec<Node> = {
            let state = self.lock();
            let agents = state.migrations.agents.iter();
            let running = agents.filter(|(agent, _)| state.running.contains_key(agent));
            running.filter(|(_, own)| is_lost(own)).map(|(agent, _)| *agent).collect()
        };
        for agent in lost {
            self.kill(agent, false);
            let mut state = self.lock();
            *state.outcomes.entry(AGENTS_REDIRECTED).or_insert(0) += 1;
            state.migrations.agents.entry(agent).or_default().configured.clone_from(&links);
            drop(state);
            self.start(agent);
        }
    }
}
