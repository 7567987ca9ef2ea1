//! Rutter's chains in the table `filter` of iptables, where Docker and ufw drop packets. The two
//! back ends, nft and legacy, have separate tables, and a packet must pass both.
mod render;
mod rule;
mod saved;
#[cfg(test)]
mod tests;

use super::fingerprint::has_legacy_table;
use super::openings::{Openings, PodOpenings, PublicPort};
use super::program::{FirewallError, run};
use super::suspects::Suspect;
use model::ip_family::IpFamily;
use node::service_proxy::table::Protocol;
use saved::{CHAIN_PREFIX, FORWARD, INPUT, SavedTable};
use std::io::ErrorKind;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Backend {
    Nft,
    Legacy,
}

/// One table `filter`.
pub(super) struct Iptables {
    backend: Backend,
    family: IpFamily,
    /// Such as `ip6tables-legacy`.
    program: String,
    /// Begins the names of this process's chains.
    prefix: String,
    /// The table at the last reading.
    table: SavedTable,
    /// The chains that were written last, and how iptables has printed them afterwards.
    written: Option<(render::Chains, Vec<String>)>,
}

impl Iptables {
    /// The tables of both back ends.
    pub(super) fn all(id: &str, family: IpFamily) -> [Self; 2] {
        [(Backend::Nft, "nft"), (Backend::Legacy, "legacy")].map(|(backend, suffix)| Self {
            backend,
            family,
            program: format!("{}tables-{suffix}", crate::nft::keyword(family)),
            prefix: format!("{CHAIN_PREFIX}{id}-"),
            table: SavedTable::default(),
            written: None,
        })
    }

    pub(super) async fn open(&mut self, openings: &Openings) -> Result<(), FirewallError> {
        self.table = self.read().await?;
        let chains = render::chains(&self.prefix, self.family, openings, &self.table);
        let present = self.table.lines_of(&self.prefix);
        let is_current = match &self.written {
            Some((written, printed)) => *written == chains && *printed == present,
            None => chains.is_empty() && present.is_empty(),
        };
        if is_current && render::jumps(&self.prefix, &chains, &self.table).is_empty() {
            return Ok(());
        }

        self.written = None;
        let script = render::script(&self.prefix, &chains, &self.table);
        run(&format!("{}-restore", self.program), &["--wait", "--noflush"], &script).await?;
        tracing::info!(program = self.program, chains = chains.len(), "updated the firewall");
        self.table = self.read().await?;
        self.written = Some((chains, self.table.lines_of(&self.prefix)));
        Ok(())
    }

    /// The command that opens the port; `None` if this table does not close it.
    pub(super) fn command_to_open(&self, port: &PublicPort) -> Option<String> {
        let admits = |chain| self.table.admits(chain, port.protocol, port.number);
        // A translated connection passes FORWARD, where Rutter repeats the rules of INPUT.
        if port.family != self.family || admits(INPUT) || (port.is_translated && admits(FORWARD)) {
            return None;
        }
        let number = port.number;
        let protocol = port.protocol.text();
        let closing = self.table.deciding_clause(INPUT, port.protocol, number).conditions;
        // ufw does not know SCTP, and an uncertain rule precedes those of its commands.
        if !self.table.is_of_ufw() || port.protocol == Protocol::Sctp || closing.is_uncertain {
            return Some(format!(
                "{} -I INPUT -p {protocol} --dport {number} -j ACCEPT",
                self.program
            ));
        }
        let rule = format!("{number}/{protocol}");
        Some(if closing.ports.is_some() {
            // `prepend` skips a rule that differs from an existing one only in its action.
            format!("ufw delete deny {rule} && ufw prepend allow {rule}")
        } else {
            format!("ufw allow {rule}")
        })
    }

    /// The built-in chains in which a rule drops the packets of pods before Rutter's rules.
    pub(super) fn suspects(&self, bridge: &str, pods: &[PodOpenings]) -> Vec<Suspect> {
        let Some(pods) = pods.iter().find(|pods| pods.range.family() == self.family) else {
            return Vec::new();
        };
        let program = &self.program;
        let chains = [INPUT, FORWARD].into_iter();
        let dropping =
            chains.filter(|chain| self.table.has_rule_against(chain, bridge, pods.range));
        let suspect = |chain| {
            let accept =
                |matches: &str| format!("{program} -I {chain} -i {bridge} {matches}-j ACCEPT");
            let dns = |protocol| format!("-p {protocol} --dport {} ", node::dns::config::PORT);
            // Pods get no way to the machine's other ports.
            let commands = if chain == INPUT {
                let known = "-m conntrack --ctstate RELATED,ESTABLISHED,DNAT ";
                vec![accept(known), accept(&dns("udp")), accept(&dns("tcp"))]
            } else {
                vec![accept("")]
            };
            Suspect { name: format!("a rule in the chain {chain} of {program}"), commands }
        };
        dropping.map(suspect).collect()
    }

    /// A table that does not exist, or for which the machine has no program, reads as empty. If
    /// such a table drops the packets of pods, the node's checks report that.
    async fn read(&mut self) -> Result<SavedTable, FirewallError> {
        if self.backend == Backend::Legacy && !has_legacy_table(self.family) {
            return Ok(SavedTable::default());
        }
        loop {
            match run(&format!("{}-save", self.program), &["-t", "filter"], "").await {
                Err(FirewallError::NotRun { source, .. })
                    if source.kind() == ErrorKind::NotFound =>
                {
                    // RHEL 8 has only the back end nft, and under the plain name.
                    match self.program.strip_suffix("-nft") {
                        Some(plain) if !has_legacy_table(self.family) => {
                            self.program = plain.to_owned();
                        }
                        _ => return Ok(SavedTable::default()),
                    }
                }
                // No rule can exist in a back end that the kernel lacks.
                Err(FirewallError::Failed { output, .. }) if output.contains("not supported") => {
                    return Ok(SavedTable::default());
                }
                result => return Ok(SavedTable::parse(&result?)),
            }
        }
    }
}
