//! Clusters in one thread from one seed: twins at the ports, faults, workloads, invariants. Members alone (`run`), or the whole
//! cluster with API, controllers and agents (`whole`). It runs the same code as production, and holds nothing that production needs.
pub mod adapters;
pub mod evidence;
pub mod external_run;
pub mod faults;
pub mod find_bug;
mod harness;
pub mod invariants;
mod member_equivalence;
pub mod members_only;
mod minimize;
mod report;
mod run;
pub mod scenario;
mod sweep;
pub mod whole;
pub mod workloads;
pub mod world;

pub use members_only::report::{Failure, Report};
pub use members_only::run::{Keep, Run};
pub use members_only::sweep::{Options, in_fresh_thread, run};
