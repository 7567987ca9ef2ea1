//! Deliberate bugs that a test can switch on, to show that the simulator finds them. The code of
//! each bug is behind a call to [`injected`]. Without the cargo feature `injected-bugs` that call
//! is constant, and the compiler removes the bug.
use std::cell::Cell;

/// Whether this build can inject bugs. False in releases.
pub const ENABLED: bool = cfg!(feature = "injected-bugs");

macro_rules! bugs {
    ($($variant:ident $name:literal $description:literal),* $(,)?) => {
        /// A bug that can be injected.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Bug {
            $(#[doc = $description] $variant,)*
        }

        impl Bug {
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// One line for the documentation.
            #[must_use]
            pub fn description(self) -> &'static str {
                match self { $(Self::$variant => $description,)* }
            }
        }
    };
}

bugs! {
    AcknowledgesBeforeFlush "acknowledges-before-flush" "a member acknowledges entries before they \
        are flushed",
    SkipsSync "skips-sync" "the log appends to a segment without syncing it",
    ForgetsVotes "forgets-votes" "a member does not save its vote, and can vote twice in a term \
        after a restart",
    FoldsTwice "folds-twice" "a retried command is applied twice",
    TrustsUnfinishedCheckpoints "trusts-unfinished-checkpoints" "a member drops log entries before \
        the checkpoint that replaces them is on disk",
    CheckpointSaysMore "checkpoint-says-more" "a checkpoint claims one entry more than it contains",
    ReadsLocally "reads-locally" "a member serves reads from its own state without asking the \
        leader",
    LeaderReadsAlone "leader-reads-alone" "a leader serves reads without confirming its leadership \
        with a majority",
    IgnoresRevision "ignores-revision" "a write succeeds although its revision condition fails",
    CreatesOver "creates-over" "a create overwrites an existing object",
    UidsByTime "uids-by-time" "two objects created in the same millisecond get the same uid",
    WatchBeginsLate "watch-begins-late" "a watch misses the events between its start revision and \
        its creation",
    WakesOne "wakes-one" "an event wakes only the first of the watches that wait for it",
    GivesTwice "gives-twice" "a watch receives the last event of a batch twice",
    RingForgetsItsStart "ring-forgets-its-start" "a watch that falls behind the in-memory events \
        skips the gap",
    PatchesBlindly "patches-blindly" "a patch overwrites concurrent changes",
    DeletesHeld "deletes-held" "a delete ignores finalizers",
    PagesFromPresent "pages-from-present" "later pages of a list are read at the current revision",
    ClaimsNothing "claims-nothing" "a Service gets the lowest free cluster IP without reserving it",
    Surges "surges" "a rolling update starts all new pods at once",
    CollectsYoung "collects-young" "the garbage collector deletes dependents of an owner that is \
        less than a second old",
    EndsNamespaceEarly "ends-namespace-early" "a namespace is removed as soon as it has no pods",
    KeepsGoneEndpoints "keeps-gone-endpoints" "endpoints of deleted pods stay in their \
        EndpointSlices",
    KeepsTaints "keeps-taints" "a node that has recovered keeps its taints",
    CountsBoundOnly "counts-bound-only" "a ReplicaSet counts only bound pods, and creates too many",
    GivesRangesTwice "gives-ranges-twice" "two nodes get the same pod address range",
    ForgetsAssumed "forgets-assumed" "the scheduler ignores the pods that it placed earlier in the \
        same decision",
    SchedulesOnCordoned "schedules-on-cordoned" "the scheduler places pods on cordoned nodes",
    BindsBlindly "binds-blindly" "the scheduler binds a pod that is already bound",
    MissesWhileBusy "misses-while-busy" "a key that changes while its controller runs is not \
        queued again",
    NeverTriesAgain "never-tries-again" "a decision that did not reach the log is not retried",
    LeaderBeginsWithoutAll "leader-begins-without-all" "a new leader reconciles only objects that \
        change after its election",
    NeverSweeps "never-sweeps" "an agent does not remove pods that were deleted while it was down",
    SaysOnce "says-once" "an agent does not resend a pod status that was lost with its session",
    AnswersItself "answers-itself" "an agent registers again on every change of its Node",
    StartsTwice "starts-twice" "an agent starts a container that is already starting",
    ForgetsTheDead "forgets-the-dead" "an agent does not notice that a container has exited",
    MakesAgainEarly "makes-again-early" "a StatefulSet recreates a pod while the old pod of that \
        name may still run",
    ChargesLater "charges-later" "a create charges its quota in a separate, later command",
}

thread_local! {
    static INJECTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Sets or clears the bug of all code that runs on this thread.
///
/// # Panics
/// If a bug is given and the build lacks the feature `injected-bugs`.
pub fn inject(bug: Option<Bug>) {
    assert!(ENABLED || bug.is_none(), "injecting a bug needs the cargo feature `injected-bugs`");
    INJECTED.set(bug);
}

/// Whether `bug` is injected on this thread.
#[inline]
#[must_use]
pub fn injected(bug: Bug) -> bool {
    ENABLED && INJECTED.get() == Some(bug)
}
