//! The ways in which a change can be taken back.
use crate::why::answer::HelmRelease;
use model::object::key::Key;
use model::revision::Revision;

/// One command of a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RepairStep {
    /// `operation` covers all that was written with it, and `force` later changes of its fields.
    Undo {
        key: Key,
        revision: Revision,
        operation: bool,
        force: bool,
    },
    /// Without `at`, the object comes back as it was before its last deletion.
    Restore {
        key: Key,
        at: Option<Revision>,
    },
    /// A restored Node would not admit its agent again.
    IssueNodeToken,
    /// A recording lacks the values of a deleted Secret.
    ShowHistory(Key),
    /// They are all in one namespace.
    Delete(Vec<Key>),
    Edit(Key),
    RemoveTaints {
        node: Key,
        taints: Vec<String>,
    },
    Restart(Key),
    HelmHistory {
        namespace: String,
        name: String,
    },
    HelmValues {
        release: HelmRelease,
        version: Option<u64>,
    },
    /// A rollback obeys an annotation on the live object.
    HelmKeep(Key),
    HelmRollback {
        release: HelmRelease,
        version: u64,
    },
    HelmUninstall(HelmRelease),
}

/// How a change is taken back, together with the unit in which it was made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WayBack {
    pub(crate) steps: Vec<RepairStep>,
    pub(crate) side_effects: Vec<SideEffect>,
}

/// What a way back does besides taking back the change, or why it cannot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SideEffect {
    TakesBackTogether(Vec<Key>),
    KeepsData(Vec<Key>),
    LeavesNamespaces(Vec<String>),
    NeedsConcealedValues(Key),
    RollsBack {
        release: HelmRelease,
        version: u64,
    },
    TakesBackLaterVersions,
    Uninstalls(HelmRelease),
    /// These resources may hold data, and were not read.
    MayDeleteUnread(Vec<&'static str>),
    ClaimIsEnlarged {
        release: HelmRelease,
        version: u64,
    },
    ClaimsAreUnread(HelmRelease),
    UninstallWouldDelete {
        release: HelmRelease,
        objects: Vec<Key>,
    },
    VersionsAreUnread(String),
}

/// The way back from one edit.
#[derive(Clone, Debug)]
pub(crate) struct EditWay {
    pub(crate) revision: Revision,
    pub(crate) unit: UnitId,
    pub(crate) is_of_workload: bool,
    pub(crate) changes_security: bool,
    pub(crate) way: WayBack,
}

/// What the edits have in common that one way takes back.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UnitId {
    /// The namespace and the name. The way back from its oldest bad version passes the later ones.
    Release(String, String),
    /// The first revision of an apply or a request.
    Writes(Revision),
}

impl From<RepairStep> for WayBack {
    fn from(step: RepairStep) -> Self {
        Self { steps: vec![step], side_effects: Vec::new() }
    }
}

impl WayBack {
    pub(crate) fn with(mut self, side_effect: SideEffect) -> Self {
        self.side_effects.push(side_effect);
        self
    }
}
