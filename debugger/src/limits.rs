//! The limits on the work and the size of one answer.
use std::time::Duration;

/// The changes in the first page of a scan. Each further page is twice as large.
pub const SCAN_FIRST_PAGE: usize = 32;
/// The pages of one scan: about 32,000 changes.
pub const SCAN_PAGES_MAX: u32 = 10;
/// The pages of one scan that may end at the history's limit of work or memory.
pub const SCAN_SHORT_PAGES_MAX: u32 = 4;
/// The bytes of the objects that one scan reads.
pub const SCAN_BYTES_MAX: usize = 128 << 20;

/// A pause of this length ends an operation.
pub const OPERATION_PAUSE: Duration = Duration::from_secs(5);
/// An operation may last for this many times `OPERATION_PAUSE`, before and after a revision.
pub const OPERATION_STEPS_MAX: usize = 256;
/// The changes of one operation.
pub const OPERATION_CHANGES_MAX: usize = 4_096;
/// The bytes of their objects.
pub const OPERATION_BYTES_MAX: usize = 64 << 20;

/// The items of one page of a list.
pub const PAGE_ITEMS_MAX: usize = 500;
/// A page ends when its items have this many bytes.
pub const PAGE_BYTES_MAX: usize = 8 << 20;
/// The deletions of one page. For each of them, the request is searched.
pub const REQUESTERS_MAX: usize = 64;
/// The lines of an object in `blame`.
pub const BLAME_LINES_MAX: usize = 20_000;
/// The bytes of the paths of those lines.
pub const BLAME_PATH_BYTES_MAX: usize = 8 << 20;
/// The changed fields of one object in an answer.
pub const FIELDS_MAX: usize = 100;
/// The changed fields of one object in a sentence.
pub const SENTENCE_FIELDS_MAX: usize = 4;
/// The characters of a program's name.
pub const PROGRAM_CHARS_MAX: usize = 40;
/// The characters of a value in an answer. Of a longer one, the part that differs is kept.
pub const VALUE_CHARS_MAX: usize = 4_096;
/// The characters of a value in a sentence.
pub const SENTENCE_VALUE_CHARS_MAX: usize = 60;

/// The objects, and the namespaces, among which a similar name is searched.
pub const SIMILAR_NAMES_MAX: usize = 2_000;
/// The characters of two names that are compared.
pub const SIMILAR_CHARS_MAX: usize = 64;
/// The deletions among which a similar name or a deleted kind is searched.
pub const DELETIONS_SEARCHED_MAX: usize = 128;

/// The work of one explanation, in bytes of the objects that it reads and writes.
pub const WHY_BYTES_MAX: usize = 384 << 20;
/// The share of that work for the list of problems, so that the first one can still be explained.
pub const WHY_OVERVIEW_BYTES_MAX: usize = WHY_BYTES_MAX / 4;
/// The share for the search for a problem's beginning.
pub const WHY_EPISODE_BYTES_MAX: usize = WHY_BYTES_MAX / 4;
/// The pairs of a pending pod and a node up to which trials are made. The scheduler of the copy
/// may examine each pair.
pub const WHY_TRIAL_PAIRS_MAX: usize = 500_000;
/// The lost nodes on which a pending pod is tried.
pub const WHY_LOST_NODES_MAX: usize = 3;
/// The last lines of a container's output that are examined. Clients fetch this many.
pub const WHY_OUTPUT_LINES: usize = 200;
/// The lines of output that an answer quotes.
pub const WHY_QUOTED_LINES: usize = 3;
/// The containers of a ready workload whose output is examined.
pub const WHY_CONTAINERS_MAX: usize = 4;
/// A ready container fails if it reports this many errors within `WHY_ERROR_WINDOW`. A single
/// error is a part of an ordinary day.
pub const WHY_REPEATED_ERRORS: usize = 3;
pub const WHY_ERROR_WINDOW: Duration = Duration::from_mins(2);
/// A run has worked if it was ready for twice as long as a failing one, and this much longer. On a
/// busy node, a container that fails at once still counts as ready for some seconds.
pub const WHY_WORKING_RUN: Duration = Duration::from_secs(10);
/// A Job hangs if it has run this many times as long as the longest earlier one of its CronJob.
pub const WHY_HUNG_JOB_FACTOR: u32 = 3;
/// What a look at an object's facet counts as, including the check of the caller's rights.
pub const WHY_LOOKUP_BYTES: usize = 512;
/// What a query of the history counts as, without its results.
pub const WHY_QUERY_BYTES: usize = 128 << 10;
/// What a repeated decision counts as, without its writes.
pub const WHY_DECISION_BYTES: usize = 256 << 10;
/// What each pod and node of the cluster counts as when a scheduler starts.
pub const WHY_TRIAL_OBJECT_BYTES: usize = 1 << 10;
/// The length of a line of owners, or of objects that wait for each other.
pub const WHY_DEPTH_MAX: usize = 8;
/// The objects that are examined below one object.
pub const WHY_BRANCHES_MAX: usize = 8;
/// The references of one object that are followed.
pub const WHY_REFERENCES_MAX: usize = 32;
/// The unhealthy objects that an overview lists.
pub const WHY_OTHERS_MAX: usize = 20;
/// The versions of one object that are searched.
pub const WHY_VERSIONS_MAX: usize = 200;
/// The length of a chain of causes.
pub const WHY_CAUSES_MAX: usize = 8;
/// The revisions before a decision, and before its trigger, that are tried as its reason.
pub const WHY_RECENT_REVISIONS: u64 = 64;
/// The clients' changes that are searched for one object or resource.
pub const WHY_CHANGES_MAX: usize = 256;
/// The earlier objects of one name whose changes are compared.
pub const WHY_REPLACED_OBJECTS_MAX: usize = 8;
/// The fields of a suspect that are shown. Any of them may be the guilty one.
pub const WHY_SUSPECT_FIELDS_MAX: usize = 20;
/// The fields of one change that are compared.
pub const WHY_FIELDS_MAX: usize = 64;
/// The suspects that are tried on a copy of the cluster.
pub const WHY_TRIALS_MAX: usize = 24;
/// The decisions and writes of one trial.
pub const WHY_TRIAL_STEPS_MAX: usize = 4_000;
/// The suspects in an answer.
pub const WHY_SUSPECTS_MAX: usize = 5;
/// The deleted pods of a workload among which the last good pod is searched.
pub const WHY_DELETED_PODS_MAX: usize = 16;
/// The ready pods of a workload, and the failing ones, whose versions are read.
pub const WHY_SIBLINGS_MAX: usize = 4;
/// A container that is ready for this long has started correctly. Its back-off ends then too.
pub const WHY_STABLE_RUN: Duration = Duration::from_mins(10);
/// A container has recovered when it has run this much longer than before its failure.
pub const WHY_SURVIVED_RUN: Duration = Duration::from_secs(5);
/// A good run was ready for twice as long as a failing one, and this much longer.
pub const WHY_LONGER_RUN: Duration = Duration::from_secs(3);
/// A wait of this length is a problem even if nothing reports an error.
pub const WHY_SLOW_START: Duration = Duration::from_mins(2);
/// A status may show a failure this much later than a client meets it.
pub const WHY_REPORT_DELAY: Duration = Duration::from_secs(30);
/// An operator passes on a change within this time.
pub const WHY_OPERATOR_DELAY: Duration = Duration::from_mins(10);
/// A change of this age counts as recent.
pub const WHY_RECENT_CHANGE: Duration = Duration::from_hours(24);
/// Writers fight over a field if they have set it back this many times.
pub const WHY_FIGHT_WRITES: usize = 3;
/// A fight has ended if nobody has set the field back for this long.
pub const WHY_FIGHT_PAUSE: Duration = Duration::from_mins(5);
/// A symptom is recorded at most this long after its onset.
pub const WHY_FACT_DELAY: Duration = Duration::from_secs(130);
/// A node has judged the output of a pod that has run for this long.
pub const WHY_COMPARED_RUN: Duration = Duration::from_secs(25);
/// A fact has whole seconds, and the clock of its node may be a little behind the log's.
pub const WHY_CLOCK_ERROR: Duration = Duration::from_secs(1);
/// A user who keeps setting a field back within this time is taken for a program.
pub const WHY_SCRIPT_DELAY: Duration = Duration::from_secs(10);
/// The length of a line of workloads that need each other.
pub const WHY_NEEDS_DEPTH_MAX: usize = 5;
/// The changes of a namespace among which the beginning of a problem is searched.
pub const WHY_REWOUND_CHANGES_MAX: usize = 1_000;
/// The size of the changes that one search keeps in memory.
pub const WHY_HELD_BYTES_MAX: usize = 8 << 20;
/// A shorter state neither ends an episode nor is one.
pub const WHY_LASTING_STATE: Duration = Duration::from_secs(1);
/// The newest states that are all judged. Of the next so many, every second one is, and so on.
pub const WHY_DENSE_STATES: usize = 32;
/// The messages, and the configuration, in which names and values are searched.
pub const WHY_EVIDENCE_BYTES_MAX: usize = 32 << 10;
/// The length of a finding.
pub const WHY_SENTENCE_BYTES_MAX: usize = 1_024;
/// A line that only sums up a field or another problem.
pub const WHY_SUMMARY_BYTES_MAX: usize = 160;
/// The names or fields that a sentence lists.
pub const WHY_NAMES_MAX: usize = 5;

/// The log entries by which a verified command may follow the view that it has read.
pub const VERIFY_VIEWS_MAX: usize = 4_096;
/// The repeated decisions that are kept for their further commands.
pub const VERIFY_KNOWN_MAX: usize = 256;
/// The differences that a verification describes.
pub const VERIFY_DIFFERENCES_MAX: usize = 100;
/// The fields that each of them names.
pub const VERIFY_FIELDS_MAX: usize = 3;
/// A forecast follows the controllers' timers for this long. Pods tolerate a lost node for five
/// minutes by default.
pub const FORECAST_HORIZON: Duration = Duration::from_mins(15);
/// The time for which one forecast may compute.
pub const FORECAST_TIME_MAX: Duration = Duration::from_secs(10);
/// Its decisions, and the bytes of the objects that they write.
pub const FORECAST_STEPS_MAX: usize = 500_000;
pub const FORECAST_BYTES_MAX: usize = 128 << 20;
/// The decisions with which it replaces one pod, to try the next start of a workload.
pub const FORECAST_REPLACEMENT_STEPS_MAX: usize = 4_000;
/// The time on the copy that the replacement may take. It covers a refused controller's retry.
pub const FORECAST_REPLACEMENT_WAIT: Duration = Duration::from_mins(1);
/// The workloads and the warnings in its answer.
pub const FORECAST_WORKLOADS_MAX: usize = 500;
pub const FORECAST_WARNINGS_MAX: usize = 20;
/// The nodes or servers that one of its sentences names.
pub const FORECAST_NAMES_MAX: usize = 6;

/// The objects that one transaction applies or takes back.
pub const TRANSACTION_OBJECTS_MAX: usize = model::limits::COMMAND_WRITES_MAX;
/// The changed fields of one object that its answer lists.
pub const TRANSACTION_FIELDS_SHOWN_MAX: usize = 100;
/// Those of all its objects.
pub const TRANSACTION_ALL_FIELDS_SHOWN_MAX: usize = 2_000;
/// The objects that its answer lists as written by controllers.
pub const TRANSACTION_EFFECTS_MAX: usize = 2_000;
/// The remarks of one topic in its answer.
pub const TRANSACTION_REMARKS_MAX: usize = 500;
/// The conflicts of its answer.
pub const CONFLICTS_MAX: usize = 100;
/// The body that asks for the merge of an edit. It has two versions of an object, and a text that
/// may be as large as any other body.
pub const EDIT_BYTES_MAX: usize =
    2 * model::limits::STORED_OBJECT_BYTES_MAX + model::limits::REQUEST_BYTES_MAX;
/// The malformed documents that the error about a typed text names.
pub const EDIT_ERRORS_MAX: usize = 10;
/// The indentation of an object that is printed for the console. It grows with the depth of each
/// line, so the size of the object does not limit it.
pub const EDIT_INDENTATION_BYTES_MAX: usize = 16 << 20;
/// The changes that are searched for a user's last one, or for the author of a conflict.
pub const LATER_CHANGES_MAX: usize = 1_000;
/// The bytes that one undo reads to find the authors of its conflicts.
pub const CONFLICT_BYTES_MAX: usize = 128 << 20;
/// What each changed field counts as. It needs far more memory than its text.
pub const CONFLICT_FIELD_BYTES: usize = 512;
/// The fields that one undo merges into objects that were changed since.
pub const MERGED_FIELDS_MAX: usize = 4_096;
/// The updates of one undo that are made again, to find what they have deleted.
pub const CASUALTY_TRIALS_MAX: usize = 64;
/// The garbage collector deletes the dependents of an object within this time after the object.
pub const COLLECTION_DELAY_MAX: Duration = Duration::from_hours(1);
/// The trials of a plan from which those steps are removed that would delete other people's work.
pub const KEEPING_ROUNDS_MAX: usize = 4;
/// The objects of new namespaces for which a preview still runs the controllers. For more, the
/// trial would take seconds, and would only list the pods that they make.
pub const TRIED_CREATIONS_MAX: usize = 256;
/// The objects that come back in one command. It also has their addresses, volumes and quotas.
pub const RESTORED_OBJECTS_MAX: usize = model::limits::COMMAND_WRITES_MAX / 2;
/// The deletions of one round of a reset. With the restored objects, they leave capacity for the
/// addresses and the volumes that the same command writes.
pub const RESET_DELETIONS_MAX: usize = model::limits::COMMAND_WRITES_MAX / 4;
/// Their bytes, without the last one. Encryption makes Secrets larger.
pub const RESTORED_BYTES_MAX: usize = model::limits::ENTRY_BYTES_MAX / 2;
/// The objects that a restore in parts may bring back altogether.
pub const REVIVAL_OBJECTS_MAX: usize = 200_000;
/// The owner references that one undo follows from its deleted objects.
pub const REVIVAL_REFERENCES_MAX: usize = 1_000_000;
/// The length of a chain of owners up to which owners come back before their dependents.
pub const OWNER_DEPTH_MAX: usize = 8;

/// A controller's decision joins the trace of its cause if it follows within this time.
pub const TRACE_CAUSE_AGE_MAX: Duration = Duration::from_secs(60);
/// How long a trace waits for a pod to be bound, to become ready, or to be removed.
pub const TRACE_POD_AGE_MAX: Duration = Duration::from_secs(3_600);
/// A node sends Events and statuses separately, so the Events of a start may follow its end.
pub const TRACE_EVENT_DELAY_MAX: Duration = Duration::from_secs(2);
/// The revisions whose spans are computed together, and share a request to the collector.
pub const TRACE_BATCH_REVISIONS: u64 = 512;
/// The revisions that are read for one trace.
pub const TRACE_REVISIONS_MAX: u64 = 100_000;
/// An answer ends with the batch that exceeds this number of spans.
pub const TRACE_SPANS_MAX: usize = 10_000;
/// The objects that the summary of a span names.
pub const TRACE_OBJECTS_NAMED_MAX: usize = 2;
