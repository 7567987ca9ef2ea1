//! Rutter's entries in the runtime configuration of firewalld, through `firewall-cmd`. Since
//! version 2.2 its table accepts changes from no other process.
//!
//! An entry has no owner, so a file remembers which ones Rutter has added. Like those entries, the
//! file lasts until the machine restarts.
mod entries;

use super::fingerprint;
use super::openings::{Openings, PublicPort};
use super::program::{FirewallError, run};
use super::suspects::{FIREWALLD_TABLE, Suspect};
use crate::context::Context as _;
use crate::shim::protocol;
use crate::tree;
use entries::{EntryKind, ZoneEntry, Zones};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const PROGRAM: &str = "firewall-cmd";
const RECORDS: &str = "/run/rutter/firewalld";
const SETTINGS: &str = "/etc/firewalld/firewalld.conf";

pub(super) struct Firewalld {
    /// The file with the entries that this process, or an earlier one with its id, has added.
    record: PathBuf,
    /// `None` while firewalld has no table.
    zones: Option<Zones>,
    /// The hash of firewalld's rules and the openings for which nothing remained to be done.
    settled: Option<(u64, Openings)>,
}

impl Firewalld {
    pub(super) fn new(id: &str) -> Self {
        Self { record: Path::new(RECORDS).join(id), zones: None, settled: None }
    }

    pub(super) async fn open(&mut self, openings: &Openings) -> Result<(), FirewallError> {
        // A kernel that cannot list rules has no nftables, and firewalld then uses iptables.
        let Ok(Some(rules)) = fingerprint::of_table(FIREWALLD_TABLE) else {
            self.zones = None;
            self.settled = None;
            return self.save(&BTreeSet::new());
        };
        // Each call of the program takes a third of a second, so a new Service must cause none.
        if self.settled.as_ref().is_some_and(|(hash, last)| *hash == rules && last == openings) {
            return Ok(());
        }
        let mut added: BTreeSet<ZoneEntry> =
            protocol::read_record(&self.record)?.unwrap_or_default();
        if added.is_empty() && *openings == Openings::default() {
            return Ok(());
        }

        let zones = self.zones.insert(read_zones().await?);
        let wanted = zones.entries_for(openings);
        added.retain(|entry| zones.has(entry));
        let missing: BTreeSet<ZoneEntry> =
            wanted.iter().filter(|entry| !zones.has(entry)).cloned().collect();
        let unused: BTreeSet<ZoneEntry> = added.difference(&wanted).cloned().collect();
        if missing.is_empty() && unused.is_empty() {
            self.settled = Some((rules, openings.clone()));
            return self.save(&added);
        }

        // The record comes first, so that a purge finds the entries after a crash. Pods enter the
        // zone after the rules that restrict them, and leave it before those.
        added.extend(missing.iter().cloned());
        self.save(&added)?;
        for arguments in batches("add", &missing) {
            change(&arguments).await?;
        }
        for arguments in batches("remove", &unused).into_iter().rev() {
            change(&arguments).await?;
        }
        self.save(&added.difference(&unused).cloned().collect())?;
        tracing::info!(added = missing.len(), removed = unused.len(), "updated firewalld");

        // The program succeeds if firewalld has accepted only some entries of a call. If it has
        // accepted any, the rules differ, and the next call tries the others again.
        if fingerprint::of_table(FIREWALLD_TABLE).is_ok_and(|now| now == Some(rules))
            && let Some(entry) = missing.first()
        {
            return Err(FirewallError::Refused(entry.value.clone()));
        }
        Ok(())
    }

    /// The command that opens the port; `None` if firewalld does not close it.
    pub(super) fn command_to_open(&self, port: &PublicPort) -> Option<String> {
        // firewalld accepts every translated connection, as for the published ports of Docker.
        if port.is_translated {
            return None;
        }
        let zone = self.zones.as_ref()?.zone_that_closes(port)?;
        let add = format!("--zone={zone} --add-port={}/{}", port.number, port.protocol.text());
        Some(format!("{PROGRAM} {add} && {PROGRAM} --permanent {add}"))
    }

    /// The setting with which firewalld refuses all connections to Services, if it is on.
    pub(super) fn suspect(&self) -> Option<Suspect> {
        self.zones.as_ref()?;
        // Without the file, the setting is off.
        let settings = std::fs::read_to_string(SETTINGS).ok()?.to_lowercase().replace(' ', "");
        let is_strict = |line| matches!(line, "strictforwardports=yes" | "strictforwardports=true");
        settings.lines().any(is_strict).then(|| Suspect {
            name: "firewalld's setting StrictForwardPorts".into(),
            commands: vec![
                format!("sed -i /^StrictForwardPorts/d {SETTINGS}"),
                format!("{PROGRAM} --reload"),
            ],
        })
    }

    fn save(&self, added: &BTreeSet<ZoneEntry>) -> Result<(), FirewallError> {
        if added.is_empty() {
            return Ok(tree::remove(&self.record).cannot_on("remove", &self.record)?);
        }
        std::fs::create_dir_all(RECORDS).cannot_on("create", Path::new(RECORDS))?;
        Ok(protocol::write_file(&self.record, added).cannot_on("write", &self.record)?)
    }
}

async fn read_zones() -> Result<Zones, FirewallError> {
    let (all, default) = futures::future::join(
        run(PROGRAM, &["--list-all-zones"], ""),
        run(PROGRAM, &["--get-default-zone"], ""),
    )
    .await;
    Ok(Zones::parse(&all?, default?.trim()))
}

async fn change(arguments: &[String]) -> Result<(), FirewallError> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    run(PROGRAM, &arguments, "").await.map(drop)
}

/// The arguments of each call, with the rich rules first. One call takes entries of only one kind
/// and one zone.
fn batches(verb: &str, entries: &BTreeSet<ZoneEntry>) -> Vec<Vec<String>> {
    let mut calls = BTreeMap::<(EntryKind, &str), Vec<String>>::new();
    for ZoneEntry { kind, zone, value } in entries {
        let call = calls.entry((*kind, zone)).or_insert_with(|| vec![format!("--zone={zone}")]);
        call.push(format!("--{verb}-{}={value}", kind.option()));
    }
    calls.into_values().collect()
}
