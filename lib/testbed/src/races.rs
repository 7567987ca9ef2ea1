//! Finds the races of an operator: runs its test several times without a fault, then once with each
//! fault, and reports the faults after which the cluster ends differently.
//!
//! `search` leads the runs. Each is a `trial` in a cluster of its own, in which a `proxy` injects
//! one `fault`. `end_state` compares the objects at the end, without those that `ignore` leaves
//! out, and `findings` names the writes that have led to a difference.
mod end_state;
mod fault;
mod findings;
mod ignore;
mod options;
mod proxy;
mod report;
mod search;
mod trial;

pub use fault::Fault;
pub use findings::{FaultFinding, Symptom};
pub use ignore::IgnoreRule;
pub use options::SearchOptions;
pub use report::{Progress, SearchReport, Verdict};
pub use search::search;
