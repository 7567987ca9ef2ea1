//! The pod network on a Linux bridge: a network namespace and a veth pair for each pod, with an
//! address from the pod CIDR. Allocations are on disk and survive a restart of the agent.
use super::{links, netns};
use crate::context::Context as _;
use crate::nft;
use node::network::NetworkError;
use node::network::address::Cidr;
use node::network::nft::NftError;
use node::network::{Attachment, NetworkFuture, PodNetwork};
use node::runtime::{HostPort, SandboxSpec};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::PoisonError;

pub struct Bridge {
    dir: PathBuf,
    bridge: String,
    table: String,
    /// The pods' MTU, if it is not the default.
    mtu: Option<u32>,
    range: Mutex<Option<Cidr>>,
    /// The CIDR for which bridge and rules are set up. The lock serializes attachments.
    ready: tokio::sync::Mutex<Option<Cidr>>,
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
            mtu: None,
            range: Mutex::new(None),
            ready: tokio::sync::Mutex::new(None),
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

    /// Creates the bridge, for pods that CNI plug-ins attach.
    ///
    /// # Errors
    /// If the pod CIDR is unknown or the kernel returns an error.
    pub async fn ensure(&self) -> Result<(), NetworkError> {
        let range = self.range()?;
        let mut ready = self.ready.lock().await;
        self.prepare(range).await?;
        *ready = Some(range);
        Ok(())
    }

    #[must_use]
    pub fn with_mtu(self, mtu: Option<u32>) -> Self {
        Self { mtu, ..self }
    }

    fn range(&self) -> Result<Cidr, NetworkError> {
        self.range.lock().unwrap_or_else(PoisonError::into_inner).ok_or(NetworkError::NoPodCidr)
    }

    async fn attach_pod(&self, id: &str, spec: &SandboxSpec) -> Result<Attachment, NetworkError> {
        let range = self.range()?;
        let mut ready = self.ready.lock().await;
        if *ready != Some(range) {
            self.prepare(range).await?;
            *ready = Some(range);
        }
        let ip = self.allocate(id, range, spec.address)?;
        let netns = self.dir.join("netns").join(id);
        netns::make(&netns).await?;
        let (host, inside) = veth_names(id);
        let pod = links::PodInterface { ip, range, mtu: self.mtu };
        links::join(&self.bridge, &host, &inside, &netns, pod).await?;
        if !spec.ports.is_empty() {
            let rules = self.port_rules(id, ip, &spec.ports);
            std::fs::write(self.dir.join("ports").join(id), &rules)
                .cannot("save the hostPort rules")?;
            nft::apply(&rules).await?;
        }
        Ok(Attachment { netns, ips: vec![ip.to_string()] })
    }

    async fn detach_pod(&self, id: &str) {
        let netns = self.dir.join("netns").join(id);
        let allocation = self.allocation(id);
        if !netns.exists() && allocation.is_none() {
            return;
        }
        // The kernel deletes the link with its namespace, but deleting it first frees the address
        // at once.
        if let Err(error) = links::remove(&veth_names(id).0).await {
            tracing::debug!(id, %error, "cannot remove the veth pair of a sandbox");
        }
        netns::remove(&netns);
        let _ = std::fs::remove_file(self.dir.join("ports").join(id));
        if allocation.is_some_and(|(_, ports)| ports) {
            let table = &self.table;
            let drop: String = port_chains(id)
                .iter()
                .map(|chain| {
                    format!("add chain ip {table} {chain}\ndelete chain ip {table} {chain}\n")
                })
                .collect();
            let drop = format!("add table ip {table}\n{drop}");
            if let Err(error) = nft::apply(&drop).await {
                tracing::debug!(id, %error, "cannot remove the hostPort rules of a sandbox");
            }
        }
        if let Some((path, _)) = self.allocation(id) {
            let _ = std::fs::remove_file(path);
        }
    }

    /// Restores the bridge and hostPort rules if their table was deleted.
    async fn restore_rules(&self) -> Result<(), NetworkError> {
        let _lock = self.ready.lock().await;
        if !self.dir.join("netns").exists() || nft::table_exists(&self.table).await {
            return Ok(());
        }
        tracing::warn!(
            "a reboot or another program deleted the nftables table of the pod network; restoring \
             it"
        );
        self.write_rules().await?;
        let files = std::fs::read_dir(self.dir.join("ports")).into_iter().flatten().flatten();
        // After a reboot, the files belong to sandboxes that no longer run.
        for file in
            files.filter(|file| netns::is_namespace(&self.dir.join("netns").join(file.file_name())))
        {
            let rules =
                std::fs::read_to_string(file.path()).cannot("read the saved hostPort rules")?;
            nft::apply(&rules).await?;
        }
        Ok(())
    }

    /// Removes links, namespaces, the bridge and the rules.
    async fn clear(&self) {
        let entries = std::fs::read_dir(self.dir.join("netns")).into_iter().flatten().flatten();
        for id in entries.filter_map(|entry| entry.file_name().into_string().ok()) {
            self.detach_pod(&id).await;
        }
        let _ = links::remove(&self.bridge).await;
        let _ = nft::apply(&format!("add table ip {0}\ndelete table ip {0}\n", self.table)).await;
        let _ = std::fs::remove_dir_all(&self.dir);
    }

    async fn prepare(&self, range: Cidr) -> Result<(), NetworkError> {
        for part in ["netns", "addresses", "ports"] {
            std::fs::create_dir_all(self.dir.join(part))
                .cannot("create the network's directory")?;
        }
        links::bridge(&self.bridge, range).await?;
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
        Ok(self.write_rules().await?)
    }

    /// Writes the rules without creating the bridge. The masquerade rule that Services need applies
    /// to pods on any link.
    ///
    /// # Errors
    /// If nft fails.
    pub async fn write_rules(&self) -> Result<(), NftError> {
        let (table, bridge) = (&self.table, &self.bridge);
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

    /// The hostPort rules of a pod in two chains: one for incoming connections, one for local
    /// processes.
    fn port_rules(&self, id: &str, ip: Ipv4Addr, ports: &[HostPort]) -> String {
        use std::fmt::Write as _;
        let table = &self.table;
        let mut text = format!("add table ip {table}\n");
        // These chains precede those of Services, so that a load balancer does not take the port
        // from the pod.
        for (chain, hook) in
            port_chains(id).iter().zip(["prerouting priority -101", "output priority -101"])
        {
            let _ = writeln!(text, "add chain ip {table} {chain} {{ type nat hook {hook}; }}");
            for port in ports {
                let address = match port.address.as_str() {
                    "" | "0.0.0.0" => String::new(),
                    address if address.parse::<Ipv4Addr>().is_ok() => {
                        format!("ip daddr {address} ")
                    }
                    // The pod has an IPv4 address only.
                    _ => continue,
                };
                let protocol = match port.protocol.as_str() {
                    protocol @ ("udp" | "sctp") => protocol,
                    _ => "tcp",
                };
                let to = format!("fib daddr type local {address}{protocol} dport {}", port.host);
                // Hairpin traffic must be masqueraded.
                let _ =
                    writeln!(text, "add rule ip {table} {chain} ip saddr {ip} {to} {}", nft::MARK);
                let _ = writeln!(
                    text,
                    "add rule ip {table} {chain} {to} dnat to {ip}:{}",
                    port.container
                );
            }
        }
        text
    }

    fn allocation(&self, id: &str) -> Option<(PathBuf, bool)> {
        let entries = std::fs::read_dir(self.dir.join("addresses")).into_iter().flatten().flatten();
        entries
            .map(|entry| entry.path())
            .find(|path| std::fs::read_to_string(path).is_ok_and(|owner| owner == id))
            .map(|path| (path, true))
    }

    fn allocate(
        &self,
        id: &str,
        range: Cidr,
        wanted: Option<Ipv4Addr>,
    ) -> Result<Ipv4Addr, NetworkError> {
        let dir = self.dir.join("addresses");
        if let Some((path, _)) = self.allocation(id)
            && let Some(ip) =
                path.file_name().and_then(|name| name.to_str()).and_then(|name| name.parse().ok())
        {
            return Ok(ip);
        }
        let entries = std::fs::read_dir(&dir).cannot("read the pod IP allocations")?.flatten();
        let used = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
        let last =
            std::fs::read_to_string(self.dir.join("last")).ok().and_then(|text| text.parse().ok());
        let wanted = wanted.filter(|ip| range.is_free(*ip, &used));
        let ip = wanted
            .or_else(|| range.next(&used, last))
            .ok_or(NetworkError::NoFreeAddress { range })?;
        std::fs::write(dir.join(ip.to_string()), id)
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
        let range = Cidr::parse(cidr)?;
        *self.range.lock().unwrap_or_else(PoisonError::into_inner) = Some(range);
        Ok(())
    }

    fn attach<'a>(
        &'a self,
        id: &'a str,
        spec: &'a SandboxSpec,
    ) -> NetworkFuture<'a, Result<Attachment, NetworkError>> {
        Box::pin(self.attach_pod(id, spec))
    }

    fn detach<'a>(&'a self, id: &'a str) -> NetworkFuture<'a, ()> {
        Box::pin(self.detach_pod(id))
    }

    fn restore(&self) -> NetworkFuture<'_, Result<(), NetworkError>> {
        Box::pin(self.restore_rules())
    }

    fn purge(&self) -> NetworkFuture<'_, ()> {
        Box::pin(self.clear())
    }
}

/// Ten hex digits of a hash, because link names have at most 15 characters.
fn short_hash(id: &str) -> String {
    node::image::digest_of(id.as_bytes())["sha256:".len()..][..10].to_owned()
}

/// The chains of a pod's host ports.
fn port_chains(id: &str) -> [String; 2] {
    let mark = short_hash(id);
    [format!("port_{mark}"), format!("local_{mark}")]
}

/// The names of the veth pair: the host's end, and the pod's end before it is renamed to `eth0`.
fn veth_names(id: &str) -> (String, String) {
    let mark = short_hash(id);
    (format!("ru{mark}"), format!("rp{mark}"))
}
