//! Opens a member's ports in the machine's firewall, for the other machines of its cluster.
//!
//! Nobody knows the address of a machine before it joins. So the link port, which admits only a
//! certificate or a token, is open to anybody for as long as a token waits for its machine.
use control::config::{Config, StartMode};
use control::member::RunningMember;
use control::member::machines::{MachineReader, Machines};
use node::service_proxy::table::Protocol;
use node_linux::firewall::{Firewall, Openings, Port};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::DirBuilderExt as _;
use std::time::Duration;

/// How often the member looks for new machines, tokens and changes of the firewall. A machine that
/// joins tries for longer than this.
const POLL: Duration = Duration::from_millis(500);
/// How long the addresses of members that advertise a name are kept.
const RESOLVE_EVERY: Duration = Duration::from_secs(30);

pub(super) struct MemberFirewall {
    firewall: Firewall,
    /// Whether this process has changed the rules. Until then they may be those of a member that
    /// still runs in the directory.
    has_opened: bool,
    /// The last error, so that a lasting one is logged once.
    error: Option<String>,
}

impl MemberFirewall {
    /// `None` if no other machine can reach the member, or if it may not change the firewall.
    pub(super) async fn begin(config: &Config) -> Option<Self> {
        if config.link.ip().is_loopback() || !node_linux::privileges::may_change_network() {
            return None;
        }
        // The member's start reports what is wrong with its directory.
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&config.dir).ok()?;
        let firewall = Firewall::of_member(&config.dir).ok()?;
        let mut own = Self { firewall, has_opened: false, error: None };

        // The first start of a new member ends only after the leader has reached it.
        let has_started = config.dir.join("admin.kubeconfig").exists();
        if matches!(config.begin, StartMode::Join { .. }) && !has_started {
            let for_anybody = [Port::bound(Protocol::Udp, config.link)].into();
            own.open(&Openings { for_anybody, ..Openings::default() }).await;
        }
        Some(own)
    }

    /// Follows the cluster's machines. Never ends.
    pub(super) async fn follow(&mut self, running: &RunningMember) {
        let mut reader = MachineReader::default();
        let mut known: Option<(Machines, rt::Instant)> = None;
        let mut openings = Openings::default();
        loop {
            let machines = reader.read(running.member());
            let is_current = |(last, at): &(Machines, rt::Instant)| {
                *last == machines && rt::now().since(*at) < RESOLVE_EVERY
            };
            if !known.as_ref().is_some_and(is_current) {
                openings = openings_for(&machines, running.link(), running.api()).await;
                known = Some((machines, rt::now()));
            }
            self.open(&openings).await;
            rt::sleep(POLL).await;
        }
    }

    /// Closes the ports of a member that has stopped.
    pub(super) async fn end(mut self) {
        if self.has_opened
            && let Err(error) = self.firewall.remove().await
        {
            tracing::warn!(%error, "the member's ports stay open; `rutter purge` closes them");
        }
    }

    async fn open(&mut self, openings: &Openings) {
        self.has_opened = true;
        let error = self.firewall.open(openings).await.err().map(|error| error.to_string());
        if let Some(error) = error.as_ref().filter(|new| self.error.as_ref() != Some(new)) {
            tracing::warn!(error, "cannot open the member's ports in the firewall; will retry");
        }
        self.error = error;
    }
}

async fn openings_for(machines: &Machines, link: SocketAddr, api: SocketAddr) -> Openings {
    let link = Port::bound(Protocol::Udp, link);
    let mut openings = Openings { machines: machines.nodes.clone(), ..Openings::default() };
    for member in &machines.members {
        openings.machines.extend(resolve(member).await);
    }
    openings.for_machines.insert(link);
    if !api.ip().is_loopback() {
        openings.for_machines.insert(Port::bound(Protocol::Tcp, api));
    }
    if machines.is_join_pending {
        openings.for_anybody.insert(link);
    }
    openings
}

async fn resolve(member: &str) -> BTreeSet<IpAddr> {
    match tokio::net::lookup_host(member).await {
        Ok(addresses) => addresses.map(|address| address.ip()).collect(),
        Err(error) => {
            tracing::warn!(member, %error, "the firewall may refuse this member; will retry");
            BTreeSet::new()
        }
    }
}
