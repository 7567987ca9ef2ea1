//! Which members ran the previous version, and when the log got its first record of version 2.
use crate::world::clock::Nanos;
use crate::world::trace::Node;
use std::collections::BTreeMap;

/// Empty if the run has no rolling upgrade.
#[derive(Clone, Debug, Default)]
pub struct Versions {
    /// When each member last had a program that reads only format 1; the maximum if it still has.
    pub old_until: BTreeMap<Node, Nanos>,
    /// The record's log index, and when the first member applied it.
    pub first_version_2: Option<(u64, Nanos)>,
    pub stage: UpgradeStage,
}

/// How far the operator has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UpgradeStage {
    #[default]
    NotBegun,
    Running,
    Done,
}

impl Versions {
    /// The first `members` members run the previous version.
    pub(crate) fn old(members: u16) -> Self {
        let old_until = (1..=members).map(|number| (Node(number), Nanos::MAX)).collect();
        Self { old_until, ..Self::default() }
    }
}
