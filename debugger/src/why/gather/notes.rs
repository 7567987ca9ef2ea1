//! What an answer says about its own search: what it has checked, cannot see, or leaves out.
use crate::describe::Author;
use crate::why::gather::finding::Fight;
use api::server_side_apply::difference::FieldPath;
use model::object::key::Key;
use model::revision::Revision;

/// What the search has examined. A Service of `None` is the name server.
#[derive(Clone, Debug)]
pub(crate) enum Checked {
    NoLostRight(Key),
    OnlyReadableServices,
    NoOutput,
    Unreachable(Option<Key>),
    Reachable(Vec<Option<Key>>),
    NeverWorked,
    /// `node` is that of the good pod, if it is another one.
    SameInputs {
        good_pod: Key,
        node: Option<String>,
    },
    NotOnCopy,
    OlderChangesUntried(usize),
    Tried(usize),
}

/// What the examination of a ready object cannot see.
#[derive(Clone, Debug)]
pub(crate) enum Unseen {
    Users,
    WrongAnswers,
    AllMeasurements,
    UnloggedRequests,
    OutputOf(Key),
    OutputBeyond(Vec<Key>),
}

#[derive(Clone, Debug)]
pub(crate) enum Caution {
    NamesDeleted(Key),
    Derived {
        author: Author,
        object: Key,
        source: Key,
        revision: Revision,
    },
    Fought(Key, Fight),
    /// Each input with its ConfigMap or Secret. `deleted` is one of these that is gone.
    StaleInputs {
        pod: Key,
        inputs: Vec<(FieldPath, Option<Key>)>,
        deleted: Option<Key>,
    },
    /// A dependency has this fact.
    DependencyFact(Key, String),
}

/// What an answer lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Omission {
    UnreadableHistory(String),
    UnsearchedUpTo(Revision),
    OlderStates,
    Objects(usize),
    Problems(usize),
    Changes(usize),
    TooMuch,
    LimitedView,
    RefusedEvents(String),
    Output { pods: Vec<Key>, is_past: bool },
    Nodes,
    OtherScheduler,
    AllTrials,
    LongTrial,
    LargeApply,
}
