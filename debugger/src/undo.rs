//! Plans transactions: `apply`, `undo` and `restore`. A plan lists whole objects, which the API
//! server passes through authorization, admission and quotas, and writes as one command.
//!
//! An undo selects changes (`selection`), merges their reverse into the present (`reversal`), and
//! brings back what they have deleted (`revival`), also through controllers (`casualties`). A
//! restore only revives, and a reset also deletes what is newer (`reset`). All then run the
//! controllers on a copy, to complete their preview (`consequences`).
mod access;
mod belongings;
mod casualties;
mod conflicts;
mod consequences;
mod differences;
pub mod edit;
pub(crate) mod helm;
pub(crate) mod kinds;
pub mod kubectl;
pub mod messages;
pub mod plan;
mod recorded;
mod reset;
mod restarts;
pub mod restore;
pub mod retry;
mod reversal;
mod revival;
mod secrets;
mod selection;
mod supposed;
#[cfg(test)]
mod tests;
mod version;
mod volumes;

pub use conflicts::of_apply as conflicts_of_apply;
pub(crate) use kinds::gitops_tool;
pub use kinds::{NAMESPACE_LIMITS, gives_access};
pub use plan::Caller;
pub(crate) use reversal::LAST_APPLIED;
pub use reversal::plan;
pub(crate) use selection::{can_be_undone, operation_around};
