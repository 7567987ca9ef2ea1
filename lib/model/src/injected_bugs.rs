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
            /// Every bug, in the order of the documentation.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// The name in flags and reports, such as `skips-sync`.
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
    AcknowledgedBeforeFlush "acknowledged-before-flush"
        "a member acknowledges entries before they are flushed",
    SegmentNotSynced "segment-not-synced"
        "the log appends to a segment without syncing it",
    VoteNotSaved "vote-not-saved"
        "a member does not save its vote, and can vote twice in a term after a restart",
    CommandAppliedTwice "command-applied-twice"
        "a retried command is applied twice",
    LogPurgedEarly "log-purged-early"
        "a member drops log entries before the checkpoint that replaces them is on disk",
    CheckpointIndexTooHigh "checkpoint-index-too-high"
        "a checkpoint claims one entry more than it contains",
    ReadIndexSkipped "read-index-skipped"
        "a member serves reads from its own state without asking the leader",
    LeadershipNotConfirmed "leadership-not-confirmed"
        "a leader serves reads without confirming its leadership with a majority",
    RevisionConditionIgnored "revision-condition-ignored"
        "a write succeeds although its revision condition fails",
    CreateOverwrites "create-overwrites"
        "a create overwrites an existing object",
    UidNotUnique "uid-not-unique"
        "two objects created in the same millisecond get the same uid",
    WatchStartsLate "watch-starts-late"
        "a watch misses the events between its start revision and its creation",
    WatchesNotWoken "watches-not-woken"
        "an event wakes only the first of the watches that wait for it",
    WatchEventRepeated "watch-event-repeated"
        "a watch receives the last event of a batch twice",
    WatchGapSkipped "watch-gap-skipped"
        "a watch that falls behind the in-memory events skips the gap",
    PatchConflictIgnored "patch-conflict-ignored"
        "a patch overwrites concurrent changes",
    FinalizersIgnored "finalizers-ignored"
        "a delete ignores finalizers",
    ListRevisionIgnored "list-revision-ignored"
        "later pages of a list are read at the current revision",
    ClusterIpNotReserved "cluster-ip-not-reserved"
        "a Service gets the lowest free cluster IP without reserving it",
    MaxSurgeIgnored "max-surge-ignored"
        "a rolling update starts all new pods at once",
    NewOwnerIgnored "new-owner-ignored"
        "the garbage collector deletes dependents of an owner that is less than a second old",
    NamespaceRemovedEarly "namespace-removed-early"
        "a namespace is removed as soon as it has no pods",
    EndpointsNotRemoved "endpoints-not-removed"
        "endpoints of deleted pods stay in their EndpointSlices",
    TaintsNotRemoved "taints-not-removed"
        "a node that has recovered keeps its taints",
    UnboundPodsNotCounted "unbound-pods-not-counted"
        "a ReplicaSet counts only bound pods, and creates too many",
    PodCidrAssignedTwice "pod-cidr-assigned-twice"
        "two nodes get the same pod address range",
    AssumedPodsIgnored "assumed-pods-ignored"
        "the scheduler ignores the pods that it placed earlier in the same decision",
    CordonIgnored "cordon-ignored"
        "the scheduler places pods on cordoned nodes",
    PodBoundTwice "pod-bound-twice"
        "the scheduler binds a pod that is already bound",
    DirtyKeyNotRequeued "dirty-key-not-requeued"
        "a key that changes while its controller runs is not queued again",
    DecisionNotRetried "decision-not-retried"
        "a decision that did not reach the log is not retried",
    InitialSyncSkipped "initial-sync-skipped"
        "a new leader reconciles only objects that change after its election",
    NodeServedFromOldView "node-served-from-old-view"
        "a member begins a node's session without a linearizable read",
    OtherSessionsIgnored "other-sessions-ignored"
        "the leader counts only its own sessions as signs of life",
    OrphansNotRemoved "orphans-not-removed"
        "an agent does not remove pods that were deleted while it was down",
    StatusNotResent "status-not-resent"
        "an agent does not resend a pod status that was lost with its session",
    RegistrationRepeated "registration-repeated"
        "an agent registers again on every change of its Node",
    ContainerStartedTwice "container-started-twice"
        "an agent starts a container that is already starting",
    ExitNotNoticed "exit-not-noticed"
        "an agent does not notice that a container has exited",
    DeadSandboxNotStopped "dead-sandbox-not-stopped"
        "an agent replaces a dead sandbox without stopping it, so its address is not released",
    PodStartsBeforePolicies "pod-starts-before-policies"
        "an agent starts a container before the rules of its NetworkPolicies are in effect",
    PolicyPeerKept "policy-peer-kept"
        "a deleted pod's address stays allowed by the NetworkPolicies of other nodes",
    PodRecreatedEarly "pod-recreated-early"
        "a StatefulSet recreates a pod while the old pod of that name may still run",
    QuotaChargedLate "quota-charged-late"
        "a create charges its quota in a separate, later command",
    VolumeDetachedInUse "volume-detached-in-use"
        "a volume is detached from a node that has no pod for it, but still reports it as in use",
    NewNodeNotTainted "new-node-not-tainted"
        "a new Node gets pods before the cloud provider has given it a zone",
    OneListTrusted "one-list-trusted"
        "a Node is deleted as soon as one list of the cloud lacks its machine",
    LoadBalancerClassIgnored "load-balancer-class-ignored"
        "the cloud is asked for the load balancer of a Service that names another implementation",
    LeftLoadBalancersKept "left-load-balancers-kept"
        "a load balancer that a late call has created for a deleted Service stays",
    GroupLimitIgnored "group-limit-ignored"
        "more nodes are added to a group than it may have",
    DrainSkipped "drain-skipped"
        "the machine of an idle node is deleted before its pods have gone",
    LocalVolumesIgnored "local-volumes-ignored"
        "an idle node is removed although it has a local volume",
    WebhooksLostInElection "webhooks-lost-in-election"
        "the controllers of a new leader know no webhooks until a configuration changes",
    ChargedBeforeWebhooks "charged-before-webhooks"
        "a controller's pod is charged to its quota before webhooks have added to it",
    ControllerSkipsValidation "controller-skips-validation"
        "the objects that controllers create are not validated",
    AnswerNotConfirmed "answer-not-confirmed"
        "a leader refuses a write, or finds that it changes nothing, without confirming its view",
    LostMajorityIgnored "lost-majority-ignored"
        "a member that has lost its majority keeps its watches open, and serves its old view",
    TaintsKeptInOutage "taints-kept-in-outage"
        "the time until pods are evicted runs on while all nodes are lost",
    PredecessorNotAwaited "predecessor-not-awaited"
        "an agent starts a pod while it still stops another with that name or claim",
    BackupNotVerified "backup-not-verified"
        "a backup never reads its own files again, so it does not notice their damage",
    TerminatingPodNeglected "terminating-pod-neglected"
        "an agent stops renewing a pod's tokens when its deletion begins",
    ReadIndexNotAwaited "read-index-not-awaited"
        "a member serves a read before it has applied the entry that the leader named",
    LabelIndexNotUpdated "label-index-not-updated"
        "the index of labels misses an update of an object's labels or selector",
    UnselectedObjectKept "unselected-object-kept"
        "a watch sends no event for an object that stops matching its selector",
    DeleteConflictIgnored "delete-conflict-ignored"
        "a delete removes an object that changed after the check of preconditions and finalizers",
    DeletionPolicyChangeMissed "deletion-policy-change-missed"
        "the garbage collector misses that a second delete asks for a foreground deletion",
    VolumeNotReserved "volume-not-reserved"
        "two nodes can mount a volume for one writer if it needs no attaching",
    FreedResourcesNotNoticed "freed-resources-not-noticed"
        "the scheduler does not retry pending pods when a bound pod finishes or is removed",
    LoadBalancerTargetsKept "load-balancer-targets-kept"
        "a load balancer keeps its old targets when nodes are added or removed",
    ResyncKeepsDeleted "resync-keeps-deleted"
        "a full resync leaves an agent the Services, slices and routes that were deleted meanwhile",
    FinishedPodKeepsVolumes "finished-pod-keeps-volumes"
        "the Secrets and tokens of a finished pod stay mounted until the pod is deleted",
    AppendTimeoutFixed "append-timeout-fixed"
        "the timeout of an append ignores its size, so a follower on a slow link never catches up",
    RemovalBackoffSkipped "removal-backoff-skipped"
        "an agent retries the failed removal of a pod without a pause",
    ObjectOutlivesNamespace "object-outlives-namespace"
        "an object whose creation raced with the removal of its namespace stays",
    FinishedPodKeepsAddress "finished-pod-keeps-address"
        "a finished pod whose sandbox was lost keeps its address in its status",
    LogGapNotFlushed "log-gap-not-flushed"
        "a member that gets a snapshot in an idle cluster does not fetch the history before it",
    SessionsKeptWithoutMajority "sessions-kept-without-majority"
        "a member that has lost its majority keeps the sessions of its nodes",
    DamagedSegmentNotVerified "damaged-segment-not-verified"
        "a segment with known damage is not verified again, so further damage is not found",
    StuckWritesNotReported "stuck-writes-not-reported"
        "a member that can commit nothing reports itself as healthy",
    StalledFollowerServes "stalled-follower-serves"
        "a follower with a stalled disk stays in the Service `kubernetes`",
    RemovedMemberListed "removed-member-listed"
        "the Endpoints `kubernetes` list a removed member as serving",
    TimedOutCommandSent "timed-out-command-sent"
        "a member sends a queued command to the log long after its caller has given up",
    TerminatingPodStaysReady "terminating-pod-stays-ready"
        "a terminating pod on a lost node stays ready, so a Service still leads to it",
    DeletedPodsCounted "deleted-pods-counted"
        "a rollout counts the pods that a scale-down deletes as available, and deletes too many",
    FinalPhaseNotSet "final-phase-not-set"
        "a deleted pod with a finalizer gets no final phase unless its node has reported one",
    ReferenceDroppedEarly "reference-dropped-early"
        "a node loses a ConfigMap if one step deletes its last pod and adds another that needs it",
    ReadJoinsRunningRound "read-joins-running-round"
        "a read takes the index of a round that began before it",
    SnapshotHiddenFromWatches "snapshot-hidden-from-watches"
        "watches silently skip the changes that a snapshot from the leader contains",
    PastReadEndsLate "past-read-ends-late"
        "a read at a revision also shows the later changes of the same log entry",
    UpdateReleasesAllocations "update-releases-allocations"
        "an update of a Service releases the cluster IP and the node ports that it still has",
    FinishedPodsBlockScaleDown "finished-pods-block-scale-down"
        "an ordered StatefulSet never scales down past two finished pods",
    DeletedNodeKeepsPods "deleted-node-keeps-pods"
        "the pod garbage collector misses the deletion of a Node, so its pods stay",
    TerminatingPodsNotCounted "terminating-pods-not-counted"
        "the scheduler gives away the resources and ports of a pod that is still terminating",
    ThrottledCallNotRepeated "throttled-call-not-repeated"
        "a call that the cloud has throttled counts as running for ever, and is not repeated",
    FailedServiceUpdateLost "failed-service-update-lost"
        "an agent's retry of a failed update of the Service rules lacks that update's changes",
    InitNotRepeated "init-not-repeated"
        "an agent does not repeat a completed init container in a new sandbox, so the pod hangs",
    LostForwardCalledRefused "lost-forward-called-refused"
        "a forwarded write whose leader was lost is reported as not accepted, but may be applied",
    SnapshotRevisionFromObjects "snapshot-revision-from-objects"
        "a state read from a snapshot takes its newest object's revision, and so forgets deletions",
    BudgetConflictIgnored "budget-conflict-ignored"
        "two concurrent evictions use the same allowance of a PodDisruptionBudget",
    UpdateEndsGracePeriod "update-ends-grace-period"
        "an update of a terminating pod without finalizers removes it before it has stopped",
    RelabeledPodKeepsEndpoint "relabeled-pod-keeps-endpoint"
        "a pod whose labels stop matching a Service stays in its EndpointSlices",
    ClaimReleasedEarly "claim-released-early"
        "a deleted claim is removed while a terminating pod still uses it",
    NodeLabelChangeMissed "node-label-change-missed"
        "the scheduler misses a change of a Node that concerns only its labels",
    DrainNotRechecked "drain-not-rechecked"
        "a drained node's machine is deleted although a pod or a local volume has arrived since",
    ForeignSandboxKept "foreign-sandbox-kept"
        "a pod keeps an address from the old podCIDR after its Node has registered again",
    ReportUidIgnored "report-uid-ignored"
        "a node's report about a deleted pod is written to the new pod of the same name",
    CompressedFileNotSynced "compressed-file-not-synced"
        "a compressed copy replaces an old file of the log before it is synced",
    SecondSetBackIgnored "second-set-back-ignored"
        "a timer starts in the future after the log's time was set back twice",
    ForwardJumpIgnored "forward-jump-ignored"
        "the controllers do not decide again after the log's time has jumped forward",
    RejectedPodKeepsVolumes "rejected-pod-keeps-volumes"
        "a pod that a restarted agent rejects keeps the volumes that the earlier agent has mounted",
    UnknownOutcomeNotAwaited "unknown-outcome-not-awaited"
        "a controller decides again while its command that has timed out can still be applied",
    DecisionOutlivesLoop "decision-outlives-loop"
        "a decision is submitted after the controllers have started again",
    SnapshotMembershipIgnored "snapshot-membership-ignored"
        "a member that installs a snapshot writes its earlier membership into later checkpoints",
    JointMembershipKept "joint-membership-kept"
        "the leader does not complete a change of the voters that was interrupted halfway",
    TornWriteKept "torn-write-kept"
        "a restart leaves a torn write in the log's file, and appends after it",
    RetriedWriteShowsLaterVersion "retried-write-shows-later-version"
        "a write whose command was retried returns a later version that another client wrote",
    SurplusJobPodCounted "surplus-job-pod-counted"
        "a pod that a Job deletes because it is suspended or has too many counts as failed",
    ReleasedDependentMissed "released-dependent-missed"
        "an owner that is being deleted still waits for a dependent that no longer names it",
    ExistingAntiAffinityIgnored "existing-anti-affinity-ignored"
        "the scheduler places a pod beside a pod whose required anti-affinity excludes it",
    LostLoadBalancerNotNoticed "lost-load-balancer-not-noticed"
        "a load balancer that has vanished from the cloud's list is not created again",
    LateReportNotCorrected "late-report-not-corrected"
        "an agent does not repeat a pod's status after a late, older report has replaced it",
    RepeatedInitFailureIgnored "repeated-init-failure-ignored"
        "a pod that never restarts stays Pending if an init container fails in a new sandbox",
    SecondWriterStartedAtBoot "second-writer-started-at-boot"
        "a node that boots without a leader starts a deleted pod beside its replacement",
    LiveClusterYields "live-cluster-yields"
        "a member with a live majority stops when a recovered copy of its cluster calls it",
    FailedManifestEditWins "failed-manifest-edit-wins"
        "an edit of a manifest that has failed overwrites a later edit when its member restarts",
    ManifestAppliedAtEachStart "manifest-applied-at-each-start"
        "a member's start applies an unchanged manifest, and brings back a deleted object",
}

thread_local! {
    static INJECTED: Cell<Option<Bug>> = const { Cell::new(None) };
    static TIMES_REACHED: Cell<u64> = const { Cell::new(0) };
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
    let is_injected = ENABLED && INJECTED.get() == Some(bug);
    if is_injected {
        TIMES_REACHED.set(TIMES_REACHED.get() + 1);
    }
    is_injected
}

/// How often this thread has reached the code of its injected bug. The score of the simulator uses
/// it to say why a bug was missed. The search must not use it, because real bugs give no such hint.
#[must_use]
pub fn times_reached() -> u64 {
    TIMES_REACHED.get()
}
