//! Applies faults to the processes, disks, machines and network of the harness.
use super::addresses::{LOG_WATCHERS, MACHINES, WATCH_SELECTORS, WATCHERS};
use super::{Harness, RunningProcess};
use crate::adapters::cloud::SimulatedCloud;
use crate::adapters::disk::Device;
use crate::adapters::network::Network;
use crate::adapters::state_file::SimulatedStateFile;
use crate::adapters::volumes::VolumeFault;
use crate::adapters::webhook::SimulatedWebhooks;
use crate::evidence::Transition;
use crate::faults::{AGENTS, Disaster, FaultTarget, MEMBERS_MIN, PlannedFault, REPLACEMENT_OFFSET};
use crate::world::World;
use crate::world::trace::Node;
use consensus::Health;
use std::time::Duration;

impl FaultTarget for Harness {
    fn world(&self) -> &World {
        &self.world
    }

    fn network(&self) -> &Network {
        &self.network
    }

    fn members(&self) -> Vec<Node> {
        self.devices.keys().copied().filter(|node| self.is_in_use(*node)).collect()
    }

    fn lose(&self, member: Node) {
        {
            let mut inner = self.lock();
            // Only one member may lose data in a run.
            if inner.lost.is_some()
                || inner.recovery.begun.is_some()
                || inner.corruptible.is_some_and(|corruptible| corruptible != member)
            {
                return;
            }
            inner.lost = Some((member, false));
        }
        self.kill(member, true);
    }

    fn replace(&self, member: Node) {
        let replaced = {
            let mut inner = self.lock();
            let now = inner.lost == Some((member, false));
            inner.lost = if now { Some((member, true)) } else { inner.lost };
            now
        };
        if replaced {
            self.start(Node(member.0 + REPLACEMENT_OFFSET));
        }
    }

    fn allow_corruption(&self, member: Node) -> bool {
        let mut inner = self.lock();
        let is_intact = inner.lost.is_none() && inner.recovery.begun.is_none();
        if !is_intact || self.scenario.size.members < MEMBERS_MIN {
            return false;
        }
        // The first member that a fault names stays the only one.
        *inner.corruptible.get_or_insert(member) == member
    }

    fn fill_shared_disk(&self, member: Node, agent: Node, within: Duration, lasts: Duration) {
        if self.hosts.get(&agent).is_some_and(|host| host.machine.fill_disk(within)) {
            self.world.spawn_on(
                Node::default(),
                "shared disk",
                self.clone().share_disk(member, agent, lasts),
            );
        }
    }

    fn damage_history(&self, member: Node, bits: u64) {
        self.checkpoint_and_flip_bits(member, bits);
    }

    fn back_up(&self, backup: u64) {
        self.continue_backup(backup);
    }

    fn damage_backup(&self, step: &PlannedFault) {
        let Some(leader) = self.leader() else { return };
        let mut random = self.world.stream(&format!("damaged backup {}", step.at));
        let result = super::damaged_backup::run(&leader, step.amount, &mut random);
        self.lock().recovery.damaged_backups.extend(result);
    }

    fn has_started(&self, member: Node) -> bool {
        self.member(member).is_some()
    }

    fn recover(&self, disaster: Disaster) {
        self.recover_from(disaster);
    }

    fn drill(&self, step: &PlannedFault) {
        self.begin_drill(step);
    }

    fn down(&self, node: Node, power: bool) {
        *self.lock().down.entry(node).or_insert(0) += 1;
        self.kill(node, power);
    }

    fn up(&self, node: Node) {
        if let Some(count) = self.lock().down.get_mut(&node) {
            *count = count.saturating_sub(1);
        }
        self.start(node);
    }

    fn start(&self, node: Node) {
        let is_member = self.devices.contains_key(&node);
        if (is_member && !self.is_in_use(node)) || (!is_member && !self.is_powered(node)) {
            return;
        }
        let life = self.world.incarnation(node);
        {
            let mut inner = self.lock();
            let runs = inner.running.get(&node).is_some_and(|running| running.life == life);
            if runs || inner.down.get(&node).is_some_and(|count| *count > 0) {
                return;
            }
            inner.failed.remove(&node);
            inner.running.insert(node, RunningProcess { life, ..RunningProcess::default() });
        }
        self.record_event(node, Transition::Up);
        let harness = self.clone();
        if is_member {
            self.world.spawn_on(
                node,
                "boot",
                async move { harness.start_member(node, life).await },
            );
        } else {
            self.world.spawn_on(node, "agent", async move { harness.run_agent(node).await });
        }
    }

    fn device(&self, node: Node) -> Option<&Device> {
        self.devices.get(&node)
    }

    fn state_file(&self, agent: Node) -> Option<&SimulatedStateFile> {
        Some(&self.hosts.get(&agent)?.state_file)
    }

    fn reboot(&self, agent: Node) {
        if let Some(host) = self.hosts.get(&agent) {
            host.machine.reboot();
            host.plugin.reboot();
            // Rules, routes and the name server do not survive a reboot.
            host.services.reinstall();
            for routes in &host.routes {
                routes.reinstall();
            }
            host.policies.reinstall();
            host.names.reinstall();
        }
    }

    fn shut_down(&self, agent: Node) {
        self.begin_shutdown(agent);
    }

    fn migrate(&self, agent: Node) {
        self.quic.sockets.migrate(agent);
        let migrations = self.quic.sockets.migrations();
        self.lock().outcomes.insert("socket migrations", migrations);
    }

    fn change_address(&self, node: Node) {
        self.move_machine(node);
    }

    fn delay(&self, times: u64) {
        self.network.set_mean(self.scenario.network_micros * 1_000 * times);
    }

    fn jump(&self, node: Node, millis: i64) {
        let machine = (node.0 > AGENTS).then(|| Node(node.0 - AGENTS + MACHINES));
        for node in [Some(node), machine].into_iter().flatten() {
            self.world.set_clock(node, |clock| clock.wall_offset_millis += millis);
        }
    }

    fn all_processes(&self) -> Vec<Node> {
        self.devices.keys().chain(self.hosts.keys()).copied().collect()
    }

    fn upgrade(&self, step: &PlannedFault) {
        self.begin_upgrade(step);
    }

    fn reinstall(&self, agent: Node) {
        if let Some(host) = self.hosts.get(&agent) {
            host.machine.reinstall();
            self.certificates.forget_identity(agent);
            host.state_file.lock().content = None;
            host.cluster_file.lock().content = None;
            host.generation_file.lock().content = None;
            self.lock().recovery.saved_generations.remove(&agent);
            self.forget_members(agent);
            host.network.reinstall();
            host.services.reinstall();
            for routes in &host.routes {
                routes.reinstall();
            }
            host.policies.reinstall();
            host.names.reinstall();
            host.volumes.reinstall();
            host.plugin.reinstall();
        }
    }

    fn break_volumes(&self, agent: Node, fault: Option<VolumeFault>) {
        if let Some(host) = self.hosts.get(&agent) {
            host.volumes.set_fault(fault);
            host.plugin.set_fault(fault);
        }
    }

    fn break_network(&self, agent: Node, broken: bool) {
        if let Some(host) = self.hosts.get(&agent) {
            host.network.set_broken(broken);
        }
    }

    fn break_network_plugin(&self, agent: Node, broken: bool) {
        if let Some(host) = self.hosts.get(&agent) {
            host.network.set_plugin_fails(broken);
        }
    }

    fn die_after(&self, node: Node, polls: u64) {
        let harness = self.clone();
        self.world.run_after_polls(node, polls, move || harness.kill(node, false));
    }

    fn break_network_updates(&self, agent: Node, broken: bool) {
        if let Some(host) = self.hosts.get(&agent) {
            host.services.rules.set_broken(broken);
            for routes in &host.routes {
                routes.set_broken(broken);
            }
            host.policies.set_broken(broken);
            host.names.set_broken(broken);
        }
    }

    fn flush_rules(&self, agent: Node) {
        if let Some(host) = self.hosts.get(&agent) {
            host.services.rules.reinstall();
            for routes in &host.routes {
                routes.reinstall();
            }
            host.policies.reinstall();
        }
    }

    fn hold_port(&self, agent: Node, port: Option<u16>) {
        if let Some(host) = self.hosts.get(&agent) {
            host.services.hold_port(port);
        }
    }

    fn cloud(&self) -> Option<&SimulatedCloud> {
        self.cloud.as_ref()
    }

    fn webhooks(&self) -> &SimulatedWebhooks {
        &self.webhooks
    }

    fn destroy_added_machine(&self) {
        // The pods of these workloads could never run again, so the cluster would not converge.
        if ["volumes", "stateful-sets"].iter().any(|name| self.scenario.has_workload(name)) {
            return;
        }
        if let Some(cloud) = &self.cloud {
            cloud.destroy_added();
        }
    }

    fn agents(&self) -> Vec<Node> {
        self.hosts.keys().copied().collect()
    }

    fn pass_days(&self, days: u64) {
        self.world.shift_wall_clocks(days * 86_400_000);
        self.certificates.record_expiry();
    }

    fn rotate_authority(&self) {
        self.begin_rotation();
    }

    fn watchers(&self) -> Vec<Node> {
        (WATCHERS + 1..).map(Node).take(WATCH_SELECTORS.len()).chain(LOG_WATCHERS).collect()
    }

    fn change_links(&self, between: &dyn Fn(Node, Node) -> bool, change: fn(&Network, Node, Node)) {
        let all = self.all_processes();
        for from in &all {
            for to in all.iter().filter(|to| *to != from && between(*from, **to)) {
                change(&self.network, *from, *to);
            }
        }
    }

    fn revive(&self, node: Node) {
        if self.member(node).is_some_and(|member| member.status().health != Health::Healthy) {
            self.kill(node, false);
        }
        self.start(node);
    }
}
