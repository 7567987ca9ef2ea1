//! What can speak for or against a candidate, and what that amounts to.
use crate::why::answer::Weight;
use model::object::key::Key;
use std::time::Duration;

/// One piece of evidence. docs/internals/why.md lists the names with their weights.
#[derive(Clone, Debug)]
pub(crate) struct WeighedObservation {
    pub(crate) name: &'static str,
    pub(crate) weight: Weight,
    pub(crate) observation: Observation,
}

#[derive(Clone, Debug)]
pub(crate) enum Observation {
    // From a trial, or from the cluster's own messages.
    TrialEnds,
    TrialEndsTogether,
    TrialAvoids,
    DeletesMissing(Key),
    AsksForMissing(Key),
    ErrorNamesObject,
    NothingPassedSince,
    NotWorkedSince,
    WouldFit(Key),

    // From the way in which a container fails.
    ErrorNamesWord(String),
    ErrorNamesService(Key),
    ErrorAboutVariable(String),
    PullCredentialsRefused,
    ImageNotSupplied,
    OtherRegistry,
    LowersLimit,
    ChangesProbe(&'static str),
    ChangesPassword,
    RequestRefusedFor(String),
    RequestsRefused,
    NoAnswer,
    CommandUsesVariable,
    Unconcerned(FailureClass),

    // From the order of events.
    FirstReaderFailed,
    /// The run without it was replaced before it had lasted this long.
    OnlyReaderFailed(Duration),
    FailedAfter(Duration),
    CloserChange(Duration),
    CompletedWith(Key),
    WorkedWith(Key, Duration),
    FailedWithout(Key),
    ProblemIsOlder,

    // About the outside. A server is an address, or a Service that is another name for one.
    OutsideAddressFails(String),
    OutsideAliasFails(Key),
    RegistryFails,
    TagMoved {
        good: String,
        bad: String,
    },
    FitsLostNode(Key),
    NodeLost,
    CertificateExpired,
    AtLimit(Key),
    MemoryGrew(Duration),
    ReadyServiceFails(Key),
    UnnamedServerFails,
    WritersFight,

    // About a broken dependency. `None` is the name server.
    ClientFailedFirst,
    LookupFailed,
    ClientNames(Key),
    ReachableBefore(Option<Key>),
    SurvivedOutage(Duration),
    OtherServerNamed,
}

/// A kind of failure that only some inputs can cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureClass {
    Connection,
    FileAccess,
    /// Requests get a status from 400 to 499.
    Refusal,
    Memory,
    Login,
    Syntax,
}

/// What the evidence about one candidate amounts to. An earlier variant is stronger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Strength {
    Proved,
    Supported,
    Doubted,
    Excluded,
}

impl Strength {
    /// Evidence is never added up, because many coincidences are no proof.
    pub(crate) fn of(evidence: &[WeighedObservation]) -> Self {
        let has = |weight| evidence.iter().any(|item| item.weight == weight);
        if has(Weight::RulesOut) {
            Self::Excluded
        } else if has(Weight::Proof) {
            Self::Proved
        } else if has(Weight::For) && !has(Weight::Against) {
            Self::Supported
        } else {
            Self::Doubted
        }
    }
}

/// Lets each proof count only as support, because it is behind a link that has no proof.
pub(crate) fn weaken(evidence: &mut [WeighedObservation]) {
    for item in evidence.iter_mut().filter(|item| item.weight == Weight::Proof) {
        item.weight = Weight::For;
    }
}
