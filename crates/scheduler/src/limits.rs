//! Limits and scoring constants of the scheduler.

/// Commands in one decision. The next decision continues with the rest of the queue.
pub const COMMANDS_MAX: usize = 512;
/// Nodes that a command's note lists for each filter failure, and among the best scores.
pub const EXPLAINED_NODES: usize = 5;
/// Milliseconds before a pod's message is written again when only its counts have changed.
pub const MESSAGE_MILLIS: u64 = 10_000;
/// The best score a scorer gives.
pub const SCORE_MAX: i64 = 100;
/// CPU that scorers count for a pod that requests none, in thousandths (Kubernetes' `DefaultMilliCPURequest`).
pub const SCORED_CPU: i64 = 100;
/// Memory that scorers count for a pod that requests none, in thousandths of a byte (Kubernetes' `DefaultMemoryRequest`, 200 MB).
pub const SCORED_MEMORY: i64 = 200 * 1024 * 1024 * 1_000;
