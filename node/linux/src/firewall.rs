//! Opens the machine's firewall for pods and for the cluster's other machines.
//!
//! # How it works
//!
//! A packet must pass every table of the kernel, so an `accept` in Rutter's own tables cannot
//! overrule the `drop` of Docker, ufw or firewalld. Rutter therefore adds rules to those firewalls:
//! chains of its own in iptables (`iptables.rs`), and runtime settings in firewalld
//! (`firewalld.rs`). The caller repeats [`Firewall::open`] every few seconds. That runs no program
//! unless the openings or the kernel's rules have changed (`fingerprint.rs`).
//!
//! # What must stay true
//!
//! - A machine whose firewall drops nothing by default gets no rules.
//! - A rule that the administrator has written still decides first.
//! - Nothing is written to a firewall's permanent configuration.
//! - A port that the firewall closes stays closed to strangers, also for a Service.
mod fingerprint;
mod firewalld;
mod iptables;
mod openings;
mod program;
mod suspects;

pub use openings::{Openings, Port};
pub(crate) use openings::{PodOpenings, PublicPort};
pub use program::FirewallError;

use crate::context::Context as _;
use crate::limits::{FIREWALL_EVERY, FIREWALL_PORTS_SHOWN_MAX};
use fingerprint::Fingerprint;
use firewalld::Firewalld;
use iptables::Iptables;
use model::ip_family::IpFamily;
use std::collections::BTreeSet;
use std::path::Path;

/// The rules that one node or member has in the machine's firewalls.
pub struct Firewall {
    iptables: Vec<Iptables>,
    firewalld: Firewalld,
    /// The last call of `open` that has succeeded.
    last: Option<Opened>,
}

struct Opened {
    openings: Openings,
    fingerprint: Fingerprint,
    at: rt::Instant,
}

impl Firewall {
    /// `id` has at most eight letters and digits, and distinguishes the processes of one machine.
    pub(crate) fn new(id: &str, families: impl IntoIterator<Item = IpFamily>) -> Self {
        let iptables = families.into_iter().flat_map(|family| Iptables::all(id, family));
        Self { iptables: iptables.collect(), firewalld: Firewalld::new(id), last: None }
    }

    /// The firewall of the member in `dir`.
    ///
    /// # Errors
    /// If the directory does not exist.
    pub fn of_member(dir: &Path) -> Result<Self, FirewallError> {
        let dir = dir.canonicalize().at(dir)?;
        let id = crate::short_hash::hex_digits(&format!("member {}", dir.display()), 8);
        // Without this directory the kernel has no IPv6, and ip6tables fails.
        let ipv6 = Path::new("/proc/sys/net/ipv6").exists().then_some(IpFamily::Ipv6);
        Ok(Self::new(&id, [IpFamily::Ipv4].into_iter().chain(ipv6)))
    }

    /// Makes the firewalls admit these packets, and no others of this process. Idempotent. Returns
    /// whether the openings or the kernel's rules have changed since the last call.
    ///
    /// # Errors
    /// If a firewall's program fails. The other firewalls are changed all the same.
    pub async fn open(&mut self, openings: &Openings) -> Result<bool, FirewallError> {
        let fingerprint = Fingerprint::read();
        let last = self.last.take();
        let is_changed = last
            .as_ref()
            .is_none_or(|last| last.openings != *openings || last.fingerprint != fingerprint);
        let is_old = last.as_ref().is_some_and(|last| rt::now().since(last.at) >= FIREWALL_EVERY);
        if !is_changed && !(is_old && fingerprint.may_miss_changes()) {
            self.last = last;
            return Ok(false);
        }

        let mut results = Vec::new();
        for iptables in &mut self.iptables {
            results.push(iptables.open(openings).await);
        }
        results.push(self.firewalld.open(openings).await);
        results.into_iter().collect::<Result<(), _>>()?;

        // The fingerprint is from before the writes, so the next call also checks their result,
        // and misses nothing that another program has done meanwhile.
        self.last = Some(Opened { openings: openings.clone(), fingerprint, at: rt::now() });
        Ok(is_changed)
    }

    /// Removes all rules, also those of an earlier process with the same id.
    ///
    /// # Errors
    /// If a firewall's program fails.
    pub async fn remove(&mut self) -> Result<(), FirewallError> {
        self.forget();
        self.open(&Openings::default()).await.map(drop)
    }

    /// Makes the next `open` read the firewalls again.
    pub(crate) fn forget(&mut self) {
        self.last = None;
    }

    /// Names the ports that strangers cannot reach, as of the last `open`, and the command that
    /// opens them.
    pub(crate) fn closed_ports(&self, ports: &[PublicPort]) -> Option<String> {
        let mut closed = BTreeSet::new();
        let mut commands = Vec::new();
        for port in ports {
            let iptables = self.iptables.iter().filter_map(|table| table.command_to_open(port));
            for command in iptables.chain(self.firewalld.command_to_open(port)) {
                let protocol = port.protocol.text();
                closed.insert(format!("{}/{protocol} of {}", port.number, port.service));
                if !commands.contains(&command) {
                    commands.push(command);
                }
            }
            if closed.len() == FIREWALL_PORTS_SHOWN_MAX {
                break;
            }
        }

        let (noun, pronoun) = match closed.len() {
            0 => return None,
            1 => ("the port", "it"),
            FIREWALL_PORTS_SHOWN_MAX => ("at least the ports", "them"),
            _ => ("the ports", "them"),
        };
        Some(format!(
            "the firewall closes {noun} {} to other machines; to open {pronoun}, run `{}`",
            Vec::from_iter(closed).join(", "),
            commands.join(" && ")
        ))
    }

    /// Names the rules that may drop the packets of the pods on `bridge`, and the command that
    /// helps. It lists the kernel's chains, so it is only for a network that fails.
    pub(crate) async fn explain_drops(&self, bridge: &str, pods: &[PodOpenings]) -> String {
        let iptables = self.iptables.iter().flat_map(|table| table.suspects(bridge, pods));
        let mut found: Vec<_> = iptables.chain(self.firewalld.suspect()).collect();
        found.extend(suspects::in_nftables(bridge).await);
        suspects::explain(&found)
    }
}
