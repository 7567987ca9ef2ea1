//! The names that earlier versions used in scenario files and in `--faults`. They are still
//! accepted, and never printed.

/// Pairs of an old name and the current one.
pub(crate) struct OldNames(&'static [(&'static str, &'static str)]);

/// The words of the lines that fix one setting.
pub(crate) const KEYWORDS: OldNames = OldNames(&[
    ("twin", "simulated"),
    ("right", "exact"),
    ("off", "offset"),
    ("ring", "watch-cache"),
    ("pod", "pod-cpu"),
    ("pause", "client-pause"),
    ("machine", "runtime"),
    ("work", "call"),
]);

/// A fault's old name also names its random stream, so a row must never be removed.
pub(crate) const FAULTS: OldNames = OldNames(&[
    ("dull", "stalled-watchers"),
    ("rot", "bit-rot"),
    ("lie", "ignored-fsync"),
    ("lose", "packet-loss"),
    ("jump", "clock-jump"),
    ("fill", "disk-full"),
    ("stall", "disk-stall"),
    ("slow", "slow-network"),
    ("misdirect", "misdirected-write"),
    ("split", "partition"),
    ("blackout", "network-outage"),
    ("migrate", "address-change"),
    ("reboot-alone", "reboot-isolated"),
    ("no-volumes", "failing-volumes"),
]);

/// The workloads of `clients` lines.
pub(crate) const WORKLOADS: OldNames = OldNames(&[
    ("past", "history"),
    ("sets", "stateful-sets"),
    ("balancers", "load-balancers"),
    ("definitions", "custom-resources"),
    ("budgets", "disruption-budgets"),
    ("ports", "host-ports"),
]);

/// The counters of `expect` lines.
pub(crate) const COUNTERS: OldNames = OldNames(&[
    ("answered", "requests answered"),
    ("unanswered", "requests unanswered"),
    ("pods made", "pods created"),
    ("namespaces ended", "namespaces deleted"),
    ("deployments ended", "deployments deleted"),
    ("kinds defined", "crds created"),
    ("containers ended", "containers exited"),
    ("scales written", "scale updates"),
    ("starts", "process starts"),
    ("terms led", "elections won"),
    ("faults begun", "faults injected"),
    ("seconds to rest", "seconds to converge"),
    ("groups bound", "pod groups bound"),
]);

impl OldNames {
    /// Returns the current name for an old one, and any other name unchanged.
    pub(crate) fn current<'a>(&self, name: &'a str) -> &'a str {
        self.0.iter().find(|(old, _)| *old == name).map_or(name, |(_, current)| current)
    }

    /// Returns the old name for a current one, and any other name unchanged.
    pub(crate) fn original<'a>(&self, name: &'a str) -> &'a str {
        self.0.iter().find(|(_, current)| *current == name).map_or(name, |(old, _)| old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Scenario, ScenarioFile};

    /// Files with old names, each with its current version.
    const FILES: [(&str, &str); 3] = [
        (
            include_str!("../../tests/old_scenarios/rotten-disks.txt"),
            include_str!("../../scenarios/bit-rot.txt"),
        ),
        (
            include_str!("../../tests/old_scenarios/7000445-member-enters-late.txt"),
            include_str!("../../seeds/7000445-replacement-member-joins-late.txt"),
        ),
        (
            include_str!("../../tests/old_scenarios/other-names.txt"),
            include_str!("../../tests/old_scenarios/other-names-new.txt"),
        ),
    ];

    #[test]
    fn an_old_file_gives_the_same_scenarios_as_its_current_version() {
        let read = |text| ScenarioFile::read(text).expect("the file is valid");
        for (old, current) in FILES.map(|(old, current)| (read(old), read(current))) {
            for seed in 0..50 {
                assert_eq!(Scenario::drawn(seed, &old), Scenario::drawn(seed, &current));
            }
        }
    }

    #[test]
    fn the_old_files_use_every_old_name() {
        let lines = FILES.iter().flat_map(|(old, _)| old.lines());
        let lines: Vec<String> = lines
            .filter(|line| !line.starts_with('#'))
            .map(|line| format!(" {} ", line.replace(',', " ")))
            .collect();
        for (old, _) in [KEYWORDS, FAULTS, WORKLOADS, COUNTERS].iter().flat_map(|names| names.0) {
            let word = format!(" {old} ");
            assert!(lines.iter().any(|line| line.contains(&word)), "no old file uses `{old}`");
        }
    }
}
