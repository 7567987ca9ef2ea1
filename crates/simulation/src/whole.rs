//! The whole cluster in one thread from one seed: members as production wires them, agents on pretended machines, clients at the API.
//! It runs the same code as production; what is pretended stands in the twins beside it.

pub use crate::harness::backup::Backup;
pub use crate::member_equivalence::{Alike, alike};
pub use crate::run::Run;
pub use crate::scenario::file::ScenarioFile;
pub use crate::scenario::size::Size;
pub use crate::scenario::{Scenario, SessionKind};
pub use crate::sweep::{Failure, Left, Options, Report, Told, in_fresh_thread, run};
