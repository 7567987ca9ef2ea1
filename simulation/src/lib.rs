//! Deterministic simulation: runs the production code of a cluster in one thread, in virtual time,
//! from one seed.
//!
//! A `scenario` says which `workloads` and `faults` a run has. The `harness` starts members and
//! agents in the `world`, on simulated `adapters`. The `invariants` then check the run's
//! `evidence`. Start reading at `run.rs`.
//!
//! One rule holds everywhere: a scenario and its seed decide the whole run. So no code of a run may
//! read a real clock, start a thread, or take a random number that does not come from the seed.
//! That is what lets `sweep.rs` repeat a failure, `minimize.rs` reduce it, and `search.rs` go on
//! from the middle of an earlier run.
pub mod adapters;
pub mod evidence;
pub mod external_run;
pub mod faults;
mod harness;
pub mod invariants;
mod member_equivalence;
mod minimize;
mod report;
mod run;
pub mod scenario;
pub mod scrape;
pub mod search;
mod sweep;
pub mod workloads;
pub mod world;

pub use harness::backup::Backup;
pub use member_equivalence::{Equivalence, compare_members};
pub use minimize::Cause;
pub use report::marks::Mark;
pub use run::{Capture, Run};
pub use scenario::file::ScenarioFile;
pub use scenario::size::Size;
pub use scenario::{Scenario, SessionKind};
pub use sweep::{
    Artifacts, Failure, MinimalFailure, Options, Progress, Report, in_fresh_thread, run,
};
