//! The pod network on a Linux bridge: a network namespace and a veth pair for each pod, with an
//! address from the pod CIDR. Allocations are on disk and survive a restart of the agent.
mod probing;

use super::frame_hook::{self, FrameHook};
use super::host_ports::{self, UdpPorts};
use super::private_address::PrivateAddress;
use super::probe_pods::ProbePods;
use super::{links, netns, source_checks};
use crate::context::Context as _;
use crate::tree;
use crate::{conntrack, nft};
use api::pod_range::{Cidr, Cidrs};
use model::ip_family::{IpFamilies, IpFamily};
use node::network::NetworkError;
use node::network::nft::NftError;
use node::network::{Attachment, NetworkFuture, PodNetwork};
use node::runtime::SandboxSpec;
use node::system_error::SystemError;
use parking_lot::Mutex;
use rt::IgnoreError as _;
use rt::durable::{self, Readers};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub struct Bridge {
    dir: PathBuf,
    bridge: String,
    table: String,
    families: IpFamilies,
    /// The pods' MTU, if it is not the default.
    mtu: Option<u32>,
    private_address: Option<PrivateAddress>,
    range: Mutex<Option<Cidrs>>,
    checks_sources: AtomicBool,
    /// It changes only under the lock of `state`.
    probe_pods: Mutex<Option<Arc<ProbePods>>>,
    /// The lock serializes changes.
    state: tokio::sync::Mutex<State>,
}

/// What this process has set up.
#[derive(Default)]
struct State {
    /// The CIDR of the bridge and its rules.
    ready: Option<Cidrs>,
    /// The blocks of addresses whose sources are checked; `None` if that is unknown.
    checked: Option<BTreeSet<Cidr>>,
    /// Whether the UDP flows of host ports are known to follow the rules.
    flows_match: bool,
    /// Whether packets for unused IPv6 addresses are known to be refused.
    refuses_unused: bool,
}

impl Bridge {
    /// Stores its allocations under `dir`.
    #[must_use]
    pub fn new(dir: &Path, agent: &str, bridge: &str) -> Self {
        let dir = dir.join("network");
        Self {
            dir,
            bridge: bridge.into(),
            table: nft::table("rutter_pods", agent),
            families: IpFamilies::Ipv4,
            mtu: None,
            private_address: None,
            range: Mutex::new(None),
            checks_sources: AtomicBool::new(true),
            probe_pods: Mutex::new(None),
            state: tokio::sync::Mutex::default(),
        }
    }

    /// The name of the bridge device.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.bridge
    }

    /// The pods' MTU, if it is not the default.
    #[must_use]
    pub fn mtu(&self) -> Option<u32> {
        self.mtu
    }

    /// The name of the nftables table, in each family.
    pub(crate) fn table(&self) -> &str {
        &self.table
    }

    /// Makes the next attachment set the bridge up again, with its addresses, ports and rules.
    pub(crate) async fn forget_setup(&self) {
        self.state.lock().await.ready = None;
    }

    /// The last setting of [`PodNetwork::set_source_checks`].
    fn checks_sources(&self) -> bool {
        self.checks_sources.load(Ordering::Relaxed)
    }

    /// Whether an agent has created the bridge, and no purge has removed it.
    pub(crate) fn was_used(&self) -> Result<bool, SystemError> {
        self.dir.join("addresses").try_exists().at(&self.dir)
    }

    /// Creates the bridge, for pods that CNI plug-ins attach.
    ///
    /// # Errors
    /// If the pod CIDR is unknown or the kernel returns an error.
    pub async fn ensure(&self) -> Result<(), NetworkError> {
        let range = self.range()?;
        let mut state = self.state.lock().await;
        self.prepare(range).await?;
        state.ready = Some(range);
        Ok(())
    }

    #[must_use]
    pub fn with_mtu(self, mtu: Option<u32>) -> Self {
        Self { mtu, ..self }
    }

    #[must_use]
    pub fn with_private_address(self, private_address: Option<PrivateAddress>) -> Self {
        Self { private_address, ..self }
    }

    #[must_use]
    pub fn with_families(self, families: IpFamilies) -> Self {
        Self { families, ..self }
    }

    fn range(&self) -> Result<Cidrs, NetworkError> {
        self.range.lock().ok_or(NetworkError::NoPodCidr)
    }

    async fn attach_pod(&self, id: &str, spec: &SandboxSpec) -> Result<Attachment, NetworkError> {
        let range = self.range()?;
        let mut state = self.state.lock().await;
        self.ensure_prepared(&mut state, range).await?;
        let ip = match self.allocate(id, range.pool(), spec.address) {
            Err(NetworkError::NoFreeAddress { .. }) => {
                self.detach_probe_pods().await?;
                self.allocate(id, range.pool(), spec.address)?
            }
            allocated => allocated?,
        };
        let ips = range.pod_addresses(ip);
        self.write_source_checks(&mut state, range).await?;
        self.refuse_unused_addresses(&mut state, range).await?;

        let netns = self.dir.join("netns").join(id);
        netns::make(&netns, spec.first_host_id).await?;
        let host = veth_name(id);
        let pod = links::PodInterface { ip, ranges: range, mtu: self.mtu };
        links::join(&self.bridge, &host, &netns, pod).await?;
        self.check_sources_of(&state, &host).await?;
        if !spec.ports.is_empty() {
            let chains = port_chains(id);
            let rules: String = ips
                .iter()
                .map(|ip| {
                    host_ports::rules(&self.table, &chains, *ip, &spec.ports, self.private_address)
                })
                .collect();
            std::fs::write(self.dir.join("ports").join(id), &rules)
                .cannot("save the hostPort rules")?;
            nft::apply(&rules).await?;
            state.flows_match &= delete_flows(&rules, PortRules::Added).await;
        }
        Ok(Attachment { netns, ips: ips.iter().map(IpAddr::to_string).collect() })
    }

    /// After an error the address stays allocated, because hostPort rules may still lead to it.
    async fn detach_pod(&self, id: &str) -> Result<(), NetworkError> {
        let netns = self.dir.join("netns").join(id);
        let allocation = self.allocation(id)?;
        if !netns.exists() && allocation.is_none() {
            return Ok(());
        }
        // The kernel deletes the link with its namespace, but deleting it first frees the address
        // at once.
        let link = veth_name(id);
        if let Err(error) = links::remove(&link).await {
            tracing::debug!(id, %error, "cannot remove the veth pair of a sandbox");
        }
        if FrameHook::detect().await == FrameHook::Netdev {
            let chain = frame_hook::ingress_chain_name(&self.table, &link);
            nft::apply(&format!("delete chain {chain}\n"))
                .await
                .ignore_error("many kernels delete the chain with its link");
        }
        netns::remove(&netns);

        let saved = self.dir.join("ports").join(id);
        if let Some(rules) = tree::read_text(&saved)? {
            let _lock = self.state.lock().await;
            let mut script = String::new();
            for family in self.families.iter() {
                let table = format!("{} {}", nft::keyword(family), self.table);
                script += &format!("add table {table}\n");
                for chain in port_chains(id) {
                    script += &format!("add chain {table} {chain}\ndelete chain {table} {chain}\n");
                }
            }
            match nft::apply(&script).await {
                // The rules were saved, but such a machine cannot have applied them.
                Err(error) if nft::is_unavailable(&error) => {}
                result => result?,
            }
            delete_flows(&rules, PortRules::Removed).await;
            // Last, so that an agent that stops before this repeats the steps above.
            tree::remove(&saved).cannot_on("remove", &saved)?;
        }
        if let Some(ip) = allocation {
            let file = self.dir.join("addresses").join(ip.to_string());
            tree::remove(&file).cannot_on("remove", &file)?;
        }
        Ok(())
    }

    /// Restores the rules if a table was deleted, and brings the pods that an earlier process has
    /// attached up to date.
    async fn restore_rules(&self) -> Result<(), NetworkError> {
        let mut state = self.state.lock().await;
        if !self.dir.join("netns").try_exists().at(&self.dir)? {
            return Ok(());
        }
        let mut is_complete = true;
        for family in self.families.iter() {
            // A pod that was attached since the deletion has created the table, but not this chain.
            is_complete &= nft::chain_exists(nft::keyword(family), &self.table, "post");
        }
        if !is_complete {
            tracing::warn!(
                "a reboot or another program deleted the nftables table of the pod network; \
                 restoring it"
            );
            state.flows_match = false;
            state.refuses_unused = false;
            self.write_rules().await?;
            nft::apply(&self.saved_port_rules()?).await?;
        }
        if !state.flows_match {
            state.flows_match = delete_flows(&self.saved_port_rules()?, PortRules::Added).await;
        }

        let has_checks = state.checked.as_ref().is_some_and(|blocks| !blocks.is_empty());
        if has_checks && !nft::table_exists(FrameHook::detect().await.family(), &self.table) {
            state.checked = None;
        }
        // The next call after the node has got its range writes the rest.
        let Ok(range) = self.range() else { return Ok(()) };
        if !state.refuses_unused {
            self.refuse_unused_addresses(&mut state, range).await?;
        }
        self.write_source_checks(&mut state, range).await
    }

    /// Lets the node forward IPv6 packets only to those addresses of its range that pods have.
    ///
    /// Each other address would take an entry in the kernel's table of neighbours. A /64 has no end
    /// of them, so any pod of the cluster could fill the table of every node (RFC 6583). The
    /// address of a removed pod stays in the list until the next pod is attached.
    async fn refuse_unused_addresses(
        &self,
        state: &mut State,
        ranges: Cidrs,
    ) -> Result<(), NetworkError> {
        let Some(range) = ranges.of_family(IpFamily::Ipv6) else { return Ok(()) };
        let all = self.addresses()?.into_iter().flat_map(|primary| ranges.pod_addresses(primary));
        let used = all.filter(|ip| range.holds(*ip)).chain([range.gateway()]);
        let used = Vec::from_iter(used.map(|ip| ip.to_string())).join(", ");
        let table = &self.table;
        let bridge = &self.bridge;
        nft::apply(&format!(
            "add table ip6 {table}
            add chain ip6 {table} unused {{ type filter hook forward priority filter; }}
            flush chain ip6 {table} unused
            add rule ip6 {table} unused oifname \"{bridge}\" ip6 daddr {range} \
            ip6 daddr != {{ {used} }} reject with icmpv6 type addr-unreachable\n"
        ))
        .await?;
        state.refuses_unused = true;
        Ok(())
    }

    /// The hostPort rules of all pods.
    fn saved_port_rules(&self) -> Result<String, SystemError> {
        let dir = self.dir.join("ports");
        let mut rules = String::new();
        for id in tree::names(&dir)? {
            // After a reboot, the files belong to sandboxes that no longer run.
            if netns::is_namespace(&self.dir.join("netns").join(&id)) {
                rules.extend(tree::read_text(&dir.join(id))?);
            }
        }
        Ok(rules)
    }

    /// Makes the source checks cover every allocated address, or removes them if they are off.
    async fn write_source_checks(
        &self,
        state: &mut State,
        range: Cidrs,
    ) -> Result<(), NetworkError> {
        let enabled = self.checks_sources();
        let addresses = if enabled { self.addresses()? } else { BTreeSet::new() };
        let blocks: BTreeSet<Cidr> =
            addresses.iter().map(|ip| source_checks::block(*ip, range.pool())).collect();
        let is_current = |checked: &BTreeSet<Cidr>| {
            if enabled { checked.is_superset(&blocks) } else { checked.is_empty() }
        };
        if state.checked.as_ref().is_some_and(is_current) {
            return Ok(());
        }

        links::ignore_router_advertisements(&self.bridge)?;
        let hook = FrameHook::detect().await;
        if blocks.is_empty() {
            nft::remove_or_warn(&hook.delete_table(&self.table)).await;
        } else {
            let mut running = BTreeMap::new();
            let mut ports = Vec::from_iter(self.probe_links().into_iter().map(|(_, link)| link));
            for (ip, id) in self.allocations()? {
                let netns = self.dir.join("netns").join(&id);
                if netns::is_namespace(&netns) {
                    ports.push(veth_name(&id));
                    match links::adopt(&veth_name(&id), &netns, ip).await {
                        Ok(mac) => running.extend(mac.map(|mac| (ip, mac))),
                        // The pod is being detached.
                        Err(_)
                            if links::index(&links::open()?, &veth_name(&id)).await?.is_none() => {}
                        Err(error) => return Err(error),
                    }
                }
            }
            ports.retain(|link| links::has_link(link));
            let rules = source_checks::rules(hook, &self.table, range, &blocks, &running, &ports);
            nft::apply(&rules).await.map_err(NetworkError::SourceChecks)?;
        }
        state.checked = Some(blocks);
        Ok(())
    }

    /// Extends the source checks to a new link, where they do not cover all links by themselves.
    async fn check_sources_of(&self, state: &State, link: &str) -> Result<(), NetworkError> {
        let has_checks = state.checked.as_ref().is_some_and(|blocks| !blocks.is_empty());
        if !has_checks || FrameHook::detect().await == FrameHook::Bridge {
            return Ok(());
        }
        let chain = frame_hook::ingress_chain(&self.table, link);
        nft::apply(&chain).await.map_err(NetworkError::SourceChecks)
    }

    /// Removes links, namespaces, the bridge and the rules.
    async fn clear(&self) {
        for id in tree::names_or_warn(&self.dir.join("netns")) {
            if let Err(error) = self.detach_pod(&id).await {
                tracing::warn!(id, %error, "cannot detach a sandbox; its link may stay");
            }
        }
        if let Err(error) = links::remove(&self.bridge).await {
            tracing::warn!(bridge = self.bridge, %error, "cannot remove the bridge; it stays");
        }
        for family in self.families.iter() {
            nft::remove_or_warn(&nft::delete_table(family, &self.table)).await;
        }
        nft::remove_or_warn(&FrameHook::detect().await.delete_table(&self.table)).await;
        *self.state.lock().await = State::default();
        tree::remove_or_warn(&self.dir);
    }

    /// Sets the bridge up unless it is. If somebody has deleted it, its pods join the new one.
    async fn ensure_prepared(&self, state: &mut State, range: Cidrs) -> Result<(), NetworkError> {
        if state.ready == Some(range) && links::has_link(&self.bridge) {
            return Ok(());
        }
        state.ready = None;
        self.prepare(range).await?;
        let pods = self.allocations()?.into_iter().map(|(_, id)| veth_name(&id));
        for link in pods.chain(self.probe_links().into_iter().map(|(_, link)| link)) {
            match links::rejoin(&self.bridge, &link).await {
                // The pod is being detached, or has not survived a reboot.
                Err(_) if !links::has_link(&link) => {}
                result => result?,
            }
        }
        state.ready = Some(range);
        Ok(())
    }

    async fn prepare(&self, range: Cidrs) -> Result<(), NetworkError> {
        for part in ["netns", "addresses", "ports"] {
            std::fs::create_dir_all(self.dir.join(part))
                .cannot("create the network's directory")?;
        }
        links::bridge(&self.bridge, range).await?;
        if self.families.contains(IpFamily::Ipv4) {
            self.forward_ipv4();
        }
        Ok(self.write_rules().await?)
    }

    fn forward_ipv4(&self) {
        if let Err(error) = std::fs::write("/proc/sys/net/ipv4/ip_forward", "1") {
            tracing::warn!(
                %error, "cannot enable ip_forward: pods cannot reach addresses outside this host"
            );
        }
        let bridge = &self.bridge;
        // A member may serve the API on loopback. Pods reach it through the Service `kubernetes`;
        // the rules drop their direct traffic to loopback.
        if let Err(error) =
            std::fs::write(format!("/proc/sys/net/ipv4/conf/{bridge}/route_localnet"), "1")
        {
            tracing::warn!(
                %error,
                "cannot enable route_localnet: pods cannot reach an API server that listens on \
                 loopback"
            );
        }
    }

    /// Writes the rules without creating the bridge. The masquerade rule that Services need applies
    /// to pods on any link.
    ///
    /// # Errors
    /// If nft fails.
    pub async fn write_rules(&self) -> Result<(), NftError> {
        let table = &self.table;
        let bridge = &self.bridge;
        if self.families.has_ipv6() {
            nft::apply(&format!(
                "add table ip6 {table}
                add chain ip6 {table} post {{ type nat hook postrouting priority srcnat; }}
                flush chain ip6 {table} post
                add rule ip6 {table} post meta mark and 0x4000 == 0x4000 meta mark set meta mark \
                xor 0x4000 masquerade\n"
            ))
            .await?;
        }
        if !self.families.contains(IpFamily::Ipv4) {
            return Ok(());
        }
        nft::apply(&format!(
            "add table ip {table}\nadd chain ip {table} post {{ type nat hook postrouting priority \
             srcnat; }}\nflush chain ip {table} post\n\
             add rule ip {table} post ip saddr 127.0.0.0/8 oifname \"{bridge}\" masquerade\n\
             add rule ip {table} post meta mark and 0x4000 == 0x4000 meta mark set meta mark xor \
             0x4000 masquerade\n\
             add chain ip {table} guard {{ type filter hook input priority filter; }}\nflush chain \
             ip {table} guard\n\
             add rule ip {table} guard iifname \"{bridge}\" ip daddr 127.0.0.0/8 ct status dnat \
             accept\n\
             add rule ip {table} guard iifname \"{bridge}\" ip daddr 127.0.0.0/8 drop\n"
        ))
        .await
    }

    /// The primary addresses of the pods and of the probe pods.
    fn addresses(&self) -> Result<BTreeSet<IpAddr>, SystemError> {
        let names = tree::names(&self.dir.join("addresses"))?;
        // Other names belong to temporary files.
        let saved = names.iter().filter_map(|name| name.parse().ok());
        Ok(saved.chain(self.probe_links().into_iter().map(|(ip, _)| ip)).collect())
    }

    /// Each allocated address with the id of its sandbox.
    fn allocations(&self) -> Result<Vec<(IpAddr, String)>, SystemError> {
        let mut allocations = Vec::new();
        for ip in self.addresses()? {
            let owner = tree::read_text(&self.dir.join("addresses").join(ip.to_string()))?;
            allocations.extend(owner.map(|id| (ip, id)));
        }
        Ok(allocations)
    }

    fn allocation(&self, id: &str) -> Result<Option<IpAddr>, SystemError> {
        Ok(self.allocations()?.into_iter().find(|(_, owner)| owner == id).map(|(ip, _)| ip))
    }

    fn allocate(
        &self,
        id: &str,
        range: Cidr,
        wanted: Option<IpAddr>,
    ) -> Result<IpAddr, NetworkError> {
        let dir = self.dir.join("addresses");
        if let Some(ip) = self.allocation(id)? {
            return Ok(ip);
        }
        let used = self.addresses()?;
        // This file only delays the reuse of addresses. Without it, any free address is right.
        let last =
            std::fs::read_to_string(self.dir.join("last")).ok().and_then(|text| text.parse().ok());
        let wanted = wanted.filter(|ip| range.is_free(*ip, &used));
        let ip = wanted
            .or_else(|| range.next(&used, last))
            .ok_or(NetworkError::NoFreeAddress { range })?;
        durable::write(&dir.join(ip.to_string()), id.as_bytes(), Readers::All)
            .and_then(|()| {
                if wanted.is_some() {
                    Ok(())
                } else {
                    std::fs::write(self.dir.join("last"), ip.to_string())
                }
            })
            .cannot("save a pod IP allocation")?;
        Ok(ip)
    }
}

impl PodNetwork for Bridge {
    fn set_pod_cidr(&self, cidr: &str) -> Result<(), NetworkError> {
        let range = Cidrs::parse(cidr)?;
        *self.range.lock() = Some(range);
        Ok(())
    }

    fn attach<'a>(
        &'a self,
        id: &'a str,
        spec: &'a SandboxSpec,
    ) -> NetworkFuture<'a, Result<Attachment, NetworkError>> {
        Box::pin(self.attach_pod(id, spec))
    }

    fn detach<'a>(&'a self, id: &'a str) -> NetworkFuture<'a, Result<(), NetworkError>> {
        Box::pin(self.detach_pod(id))
    }

    fn uses_pod_cidr(&self) -> bool {
        true
    }

    fn can_check_sources(&self) -> bool {
        true
    }

    fn set_source_checks(&self, enabled: bool) {
        self.checks_sources.store(enabled, Ordering::Relaxed);
    }

    fn restore(&self) -> NetworkFuture<'_, Result<(), NetworkError>> {
        Box::pin(self.restore_rules())
    }

    fn purge(&self) -> NetworkFuture<'_, ()> {
        Box::pin(self.clear())
    }
}

/// What has happened to some hostPort rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PortRules {
    Added,
    Removed,
}

/// Deletes the UDP flows that bypass added rules, or that follow removed ones. Returns whether it
/// has succeeded.
async fn delete_flows(rules: &str, change: PortRules) -> bool {
    let ipv4 = delete_flows_of(IpFamily::Ipv4, rules, change).await;
    let ipv6 = delete_flows_of(IpFamily::Ipv6, rules, change).await;
    ipv4 && ipv6
}

async fn delete_flows_of(family: IpFamily, rules: &str, change: PortRules) -> bool {
    let ports = UdpPorts::parse(rules, family);
    if ports.is_empty() {
        return true;
    }
    let deleted = async {
        let local = conntrack::local_addresses()?;
        conntrack::delete_flows(family, move |flow| {
            ports.target(flow, &local).is_some_and(|target| match change {
                PortRules::Added => flow.target != target,
                PortRules::Removed => flow.target == target,
            })
        })
        .await
    };
    deleted
        .await
        .inspect_err(|error| tracing::warn!(%error, "UDP flows may miss a host port"))
        .is_ok()
}

/// Ten hex digits of a hash, because link names have at most 15 characters.
pub(super) fn short_hash(id: &str) -> String {
    crate::short_hash::hex_digits(id, 10)
}

/// The chains of a pod's host ports.
fn port_chains(id: &str) -> [String; 2] {
    let mark = short_hash(id);
    [format!("port_{mark}"), format!("local_{mark}")]
}

/// The name of the host's end of a sandbox's veth pair.
fn veth_name(id: &str) -> String {
    format!("ru{}", short_hash(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_stays_allocated_while_its_host_port_rules_may_remain() {
        let dir = tempfile::tempdir().expect("a directory");
        let bridge = Bridge::new(dir.path(), "test", "none");
        for part in ["addresses", "ports/pod"] {
            std::fs::create_dir_all(bridge.dir.join(part)).expect("a directory");
        }
        let range = Cidr::parse("10.244.0.0/24").expect("a range");
        let ip = bridge.allocate("pod", range, None).expect("allocates");

        assert!(bridge.detach("pod").await.is_err(), "the rules are unreadable");
        assert_eq!(bridge.allocation("pod").expect("reads"), Some(ip));
    }
}
