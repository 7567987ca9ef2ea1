//! The states that the rules can find, and what a person can do about them.
//!
//! A `String` here is a name, or a message of a controller, a node or a program.
use crate::describe::Author;
use crate::why::answer::Container;
use crate::why::gather::repair_step::RepairStep;
use api::facts::FactKind;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::time::Duration;

/// The state of one object.
#[derive(Clone, Debug)]
pub(crate) struct ObjectFinding {
    pub(crate) key: Key,
    pub(crate) state: ObjectState,
}

#[derive(Clone, Debug)]
pub(crate) enum ObjectState {
    // Of any kind.
    Missing,
    Deleted,
    Unremarkable,
    BadCondition {
        name: String,
        status: String,
        message: String,
    },
    /// The text of a fact.
    Measured(String),
    Fought(Fight),

    // Of a deletion.
    Terminating(Duration),
    UsedBy(Vec<Key>),
    WaitsFor(Vec<Key>),
    Finalizers(Vec<String>),
    GotFinalizer {
        name: String,
        user: String,
        revision: Revision,
        last_write: Option<Duration>,
    },

    // Of a pod.
    Completed,
    NeedsLabels(Vec<String>),
    Unscheduled {
        age: Duration,
        message: String,
    },
    Gated(Vec<String>),
    IgnoredByScheduler(String),
    BoundBy {
        binder: Binder,
        profile: String,
        revision: Revision,
    },
    OnLostNode(Option<String>),
    ReadyOn(String),
    PlainProcessOn(String),
    Terminated {
        reason: String,
        message: String,
    },
    CannotStart {
        container: String,
        reason: String,
        message: String,
    },
    ContainerFails {
        container: String,
        restarts: i64,
        end: ContainerEnd,
    },
    ContainerUnready {
        container: String,
        is_init: bool,
        message: String,
    },
    NotStarted {
        node: String,
        age: Duration,
        message: String,
    },
    NotReady,
    PrintsErrors {
        container: String,
        count: usize,
        are_new: bool,
        age: Duration,
    },
    RefusesRequests {
        container: String,
        age: Duration,
    },

    // Of a workload.
    NoTolerableNode,
    ScaledToZero,
    Replicas {
        ready: i64,
        wanted: i64,
        old: Option<usize>,
        hold: Option<RolloutHold>,
    },
    CannotCreatePod(String),
    LostSeveralPods,
    Suspended,
    JobComplete,
    JobFailed(String),
    JobRuns {
        active: i64,
        failed: i64,
    },
    Schedule {
        schedule: String,
        last_job: Option<Duration>,
    },
    SkipsRuns {
        job: Key,
        age: Duration,
    },
    Needs(Key),
    LookupRefused {
        policies: Vec<Key>,
    },
    ConnectionRefused {
        backend: Key,
        port: u16,
        policies: Vec<Key>,
    },

    // Of a node, or of a budget that keeps its pod.
    Tainted(Vec<String>),
    Cordoned {
        pods: usize,
    },
    NodeReady {
        pods: usize,
    },
    LostAmong(usize),
    AllowsNoEviction(Key),

    // Of a claim.
    BoundTo(Key),
    AwaitsConsumer,
    LostVolume(String),
    NoStorageClass,
    AwaitsVolume {
        age: Duration,
        message: String,
    },

    // Of a Service, an Ingress or a NetworkPolicy.
    NoNameServer,
    Alias(String),
    Selects(usize),
    NoExternalAddress(String),
    NoPodWith(Vec<String>),
    NoReadyPodWith(Vec<String>),
    ManualEndpoints(usize),
    DividesAmong(Vec<Key>),
    NoPort(String),
    UnknownPortName {
        name: String,
        pod: Key,
    },
    UndeclaredPort {
        number: i64,
        pod: Key,
        declared: Vec<i64>,
    },
    RoutesTo(Vec<String>),
    AdmitsNothing(Key),
    ClosesPort {
        pod: Key,
        port: i64,
    },
    AdmitsSome(Key),
}

#[derive(Clone, Debug)]
pub(crate) enum ContainerEnd {
    OutOfMemory { limit: Option<String>, after: Option<Duration> },
    Probe(String),
    Exit { code: i64, message: String },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum RolloutHold {
    Paused,
    NotBegun,
}

/// Who has given a pod its node.
#[derive(Clone, Debug)]
pub(crate) enum Binder {
    BuiltIn,
    Creator(Author),
    Other(Author),
}

/// Writers that set one field back and forth.
#[derive(Clone, Debug)]
pub(crate) struct Fight {
    pub(crate) path: String,
    pub(crate) times: usize,
    pub(crate) authors: Vec<Author>,
    pub(crate) first: (Revision, Millis),
    pub(crate) last: Millis,
}

/// What a person can do if no change is to be taken back.
#[derive(Clone, Debug)]
pub(crate) enum Advice {
    Adapt(Key),
    Describe(Key),
    CreateMissing(Key),
    Remedy(FactKind),
    ChooseOneWriter(Key),

    ReadOutput(Container),
    ReadAllOutput(Key),
    RemoveTerminated(Key),
    RemoveGates(Key),
    RaiseMemoryLimit(Key),
    RaiseRequests(Key),
    ReplacePod(RepairStep),
    /// The change of `undone` was taken back, and only a new run can show whether that has helped.
    AwaitNextRun {
        undone: Key,
        revision: Revision,
        is_ready: bool,
        step: Option<RepairStep>,
    },

    StartPod(Key),
    ResumeRollout(Key),
    Resume(Key),
    DeleteHungJob(Key),

    ForceDeletion(Key),
    FinishClaimDeletion {
        claim: Key,
        pods: Vec<Key>,
    },
    /// Each object with the finalizers that it keeps.
    RemoveFinalizers(Vec<(Key, Vec<String>)>),
    RemoveApiService(Key),

    RemoveTaint {
        node: Key,
        taint: String,
    },
    Uncordon(Key),
    FollowNodeReport(Key),
    FreeNodeResource(Key),
    StartKubelet(Key),
    StartAgent(Key),
    RestartKubelet,

    RecreateClaim(Key),
    CorrectSelector(Key),
    CorrectIngress(Key),
    CorrectPort(Key),
    DeletePolicy(Key),
    AdmitPort(Key),

    ExamineServer(Key),
    ExamineOwner(Key),
    ExamineDeletion(Key),
    ExamineRecreated(Key),
}
