//! Decides whether a recovered cluster or its former members must give way. Pure.
//!
//! A recovery may be a drill, while the original cluster is only out of reach. And former members
//! may boot long after a real recovery. Their logs do not tell these cases apart, because both
//! sides may have writes that the other lacks. So a recovered cluster counts as a mere copy until
//! it has visibly taken the place of the original.
//!
//! The member that gives way is this one:
//!
//! - Beside a former member with a majority, a copy stops. So does a cluster that has taken over
//!   while that member ran, or before that member's last write. If it has taken over while that
//!   member was down, the former member stops.
//! - A former member without a majority goes on beside a copy, but serves no writes and no nodes.
//!   It stops beside a cluster that has taken over.
//! - After `--replace-running`, a former member always stops. Without that flag, members do not
//!   give way to a recovery from the directory of a member that they have removed.
//! - The original may itself be recovered later, and take over. An older copy stops when it finds
//!   that cluster with a majority. So does an older cluster from `--replace-running` that was down
//!   during the takeover.
//! - When the calls have ended, a former member that reaches a new one stops in any case.
//!
//! A node stays with the original if one of its members welcomes the node, and otherwise follows a
//! recovered member at a known address. It then saves the new generation, and never follows a
//! member of an earlier one. It receives all objects again, as it does from a member whose
//! revisions have gone back without a recovery.
use model::revision::Millis;
use serde::{Deserialize, Serialize};

/// What a recovered cluster may do to its former members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Standing {
    /// It may be a drill, so it stops no member.
    #[default]
    Copy,
    /// Since this time it has the address of a former member, or one of the original's nodes.
    TookOver(Millis),
    /// The operator has asked to stop even a cluster that runs.
    Replaces,
}

/// What a recovered cluster tells a former member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecoveryClaim {
    pub(crate) generation: u64,
    /// The ids of the members from whose directories it was recovered, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) survivors: Vec<u64>,
    /// The generation of the log from which it was recovered.
    #[serde(default)]
    pub(crate) source: u64,
    #[serde(default)]
    pub(crate) standing: Standing,
    /// That of the caller, by which a later recovery sees whether it has taken the caller's place.
    #[serde(default)]
    pub(crate) absence: Absence,
}

/// The period in which a member did nothing, before its present process.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Absence {
    /// The time of the last entry that it had at its start.
    pub(crate) last_write: Millis,
    pub(crate) started: Millis,
}

impl RecoveryClaim {
    /// The member with which the recoveries left `generation`, or the last one if all are older.
    pub(crate) fn survivor_of(&self, generation: u64) -> Option<u64> {
        let survivors = &self.survivors;
        survivors.iter().find(|id| **id >= generation).or(survivors.last()).copied()
    }

    /// Whether the caller must stop beside a later recovery of its original, which has `later`.
    pub(crate) fn yields_to(&self, later: Standing) -> bool {
        match self.standing {
            Standing::Copy => later != Standing::Copy,
            Standing::TookOver(_) => false,
            // The operator's command was about the cluster that existed at that time.
            Standing::Replaces => later.overrules(self.absence),
        }
    }
}

impl Standing {
    /// Whether a former member must stop even if it has a majority.
    pub(crate) fn overrules(self, absence: Absence) -> bool {
        match self {
            Self::Copy => false,
            // The member was down at that time, and has returned with an older state. So it is the
            // old copy, and a majority of such members must not stop their successor.
            Self::TookOver(time) => absence.last_write < time && time < absence.started,
            Self::Replaces => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_or_a_takeover_during_its_absence_overrules_a_majority() {
        let absence = Absence { last_write: Millis(10), started: Millis(20) };
        for (case, standing, overrules) in [
            ("a drill", Standing::Copy, false),
            ("the member has written since", Standing::TookOver(Millis(5)), false),
            ("the member was down", Standing::TookOver(Millis(15)), true),
            ("the member ran, and was cut off", Standing::TookOver(Millis(25)), false),
            ("--replace-running", Standing::Replaces, true),
        ] {
            assert_eq!(standing.overrules(absence), overrules, "{case}");
        }
    }

    #[test]
    fn a_copy_and_a_replacement_that_was_down_yield_to_a_later_recovery() {
        let absence = Absence { last_write: Millis(10), started: Millis(20) };
        for (standing, later, yields) in [
            (Standing::Copy, Standing::Copy, false),
            (Standing::Copy, Standing::TookOver(Millis(25)), true),
            (Standing::Replaces, Standing::Copy, false),
            (Standing::Replaces, Standing::TookOver(Millis(15)), true),
            (Standing::Replaces, Standing::TookOver(Millis(25)), false),
        ] {
            let claim = RecoveryClaim { standing, absence, ..RecoveryClaim::default() };
            assert_eq!(claim.yields_to(later), yields, "{standing:?} beside {later:?}");
        }
    }

    #[test]
    fn a_claim_without_a_standing_is_that_of_a_copy() {
        let claim: RecoveryClaim = serde_json::from_str(r#"{"generation":7}"#).expect("decodes");
        assert_eq!(claim.standing, Standing::Copy);
    }

    #[test]
    fn a_member_checks_the_survivor_of_its_own_generation() {
        let survivor_of = |generation, survivors: &[u64]| {
            let survivors = survivors.to_vec();
            let claim = RecoveryClaim { survivors, ..RecoveryClaim::default() };
            claim.survivor_of(generation)
        };
        assert_eq!(survivor_of(0, &[3, 101]), Some(3));
        assert_eq!(survivor_of(100, &[3, 101]), Some(101));
        assert_eq!(survivor_of(100, &[3]), Some(3));
        assert_eq!(survivor_of(0, &[]), None);
    }
}
