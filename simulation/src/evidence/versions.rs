//! Which members ran the previous version, and when the format was raised.
use crate::world::clock::Nanos;
use crate::world::trace::Node;
use std::collections::BTreeMap;

/// Empty if the run has no rolling upgrade.
#[derive(Clone, Debug, Default)]
pub struct Versions {
    /// When each member last had the older program; the maximum if it still has.
    pub old_until: BTreeMap<Node, Nanos>,
    /// The log index of the raise, and when the first member applied it.
    pub raised: Option<(u64, Nanos)>,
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
